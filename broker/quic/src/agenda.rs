//! The connections that wait for a driver's next turn, and the way to wake that driver from any thread.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::task::Waker;

use crate::connection::Shared;
use crate::lock;

/// The agenda of one driver. A connection is on it once at most, which its own state ensures.
#[derive(Default)]
pub(crate) struct Agenda(Mutex<Inner>);

/// Connections in the order in which they are served. Each of the two lines gets its own part of a turn.
#[derive(Default)]
pub(crate) struct Lines([VecDeque<Arc<Shared>>; 2]);

/// In which line a connection waits.
#[derive(Clone, Copy)]
pub(crate) enum Line {
    Preferred,
    Usual,
}

impl Lines {
    pub(crate) const fn of(&mut self, line: Line) -> &mut VecDeque<Arc<Shared>> {
        &mut self.0[line as usize]
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.iter().all(VecDeque::is_empty)
    }
}

#[derive(Default)]
struct Inner {
    connections: Lines,
    /// Whether something has happened since the driver took the agenda last.
    has_news: bool,
    /// Is set while the driver sleeps.
    driver: Option<Waker>,
}

impl Agenda {
    /// Asks for a turn for a connection.
    pub(crate) fn add(&self, connection: Arc<Shared>, line: Line) {
        self.tell(Some(connection), line);
    }

    /// Asks for a turn, because something has changed at the endpoint.
    pub(crate) fn wake_driver(&self) {
        self.tell(None, Line::Usual);
    }

    fn tell(&self, connection: Option<Arc<Shared>>, line: Line) {
        let mut inner = lock(&self.0);
        inner.connections.of(line).extend(connection);
        inner.has_news = true;
        let driver = inner.driver.take();
        drop(inner);
        if let Some(driver) = driver {
            driver.wake();
        }
    }

    /// Moves the connections to the end of the driver's own queue. The driver counts as awake from here on.
    pub(crate) fn take_into(&self, queue: &mut Lines) {
        let mut inner = lock(&self.0);
        for line in [Line::Preferred, Line::Usual] {
            queue.of(line).append(inner.connections.of(line));
        }
        inner.has_news = false;
        inner.driver = None;
    }

    /// Lets the driver sleep until there is news. Returns `false` if there is some already.
    pub(crate) fn try_sleep(&self, driver: &Waker) -> bool {
        let mut inner = lock(&self.0);
        if !inner.has_news {
            inner.driver = Some(driver.clone());
        }
        !inner.has_news
    }
}
