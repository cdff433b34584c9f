//! The run queue of a driver: the connections that have something to send, and the waker with which any thread wakes the driver.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::task::Waker;

use crate::connection::Shared;
use crate::lock;

/// The run queue of one driver. A connection is in it at most once, which its [`Status`](crate::connection::Status) ensures.
#[derive(Default)]
pub(crate) struct RunQueue(Mutex<Inner>);

/// One FIFO queue of connections for each priority. Each queue has its own budget of bytes in an iteration of the driver.
#[derive(Default)]
pub(crate) struct Queues([VecDeque<Arc<Shared>>; 2]);

/// Which of the two queues a connection waits in.
#[derive(Clone, Copy)]
pub(crate) enum Priority {
    High,
    Normal,
}

impl Queues {
    pub(crate) const fn of(&mut self, priority: Priority) -> &mut VecDeque<Arc<Shared>> {
        &mut self.0[priority as usize]
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.iter().all(VecDeque::is_empty)
    }
}

#[derive(Default)]
struct Inner {
    connections: Queues,
    /// Whether something has happened since the driver last emptied the run queue.
    has_work: bool,
    /// Set while the driver sleeps.
    driver: Option<Waker>,
}

impl RunQueue {
    /// Schedules a connection for the driver's next iteration.
    pub(crate) fn add(&self, connection: Arc<Shared>, priority: Priority) {
        self.push(Some(connection), priority);
    }

    /// Requests an iteration, because something has changed at the endpoint.
    pub(crate) fn wake_driver(&self) {
        self.push(None, Priority::Normal);
    }

    fn push(&self, connection: Option<Arc<Shared>>, priority: Priority) {
        let mut inner = lock(&self.0);
        inner.connections.of(priority).extend(connection);
        inner.has_work = true;
        let driver = inner.driver.take();
        drop(inner);
        if let Some(driver) = driver {
            driver.wake();
        }
    }

    /// Moves the connections to the end of the driver's own queue. The driver counts as awake from here on.
    pub(crate) fn take_into(&self, queue: &mut Queues) {
        let mut inner = lock(&self.0);
        for priority in [Priority::High, Priority::Normal] {
            queue.of(priority).append(inner.connections.of(priority));
        }
        inner.has_work = false;
        inner.driver = None;
    }

    /// Registers the driver's waker so that it can sleep. Returns `false` if there is new work already.
    pub(crate) fn try_sleep(&self, driver: &Waker) -> bool {
        let mut inner = lock(&self.0);
        if !inner.has_work {
            inner.driver = Some(driver.clone());
        }
        !inner.has_work
    }
}
