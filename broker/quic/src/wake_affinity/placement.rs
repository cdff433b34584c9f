//! Decides which runtime watches the socket and the timer of a driver that may be borrowed.

use std::time::{Duration, Instant};

use tokio::runtime::{Handle, Id};

use super::Home;

/// The least time between two moves to a borrower, because each takes several system calls. A move to the home never waits.
pub(super) const MOVE_INTERVAL: Duration = Duration::from_millis(5);

/// Where a driver's socket and timer are registered.
pub(crate) struct Placement {
    home: Id,
    watcher: Id,
    last_left: Option<Instant>,
}

impl Placement {
    /// For a driver whose home is the current runtime.
    pub(crate) fn new() -> Self {
        let home = Handle::current().id();
        Self {
            home,
            watcher: home,
            last_left: None,
        }
    }

    /// Returns the runtime of the calling thread, if the caller has to move there now.
    pub(crate) fn follow_thread(&mut self, now: impl FnOnce() -> Instant) -> Option<Handle> {
        let here = Home::of_this_thread()?;
        let id = here.runtime.id();
        if id == self.watcher {
            return None;
        }
        if id != self.home {
            let now = now();
            if self.last_left.is_some_and(|left| now < left + MOVE_INTERVAL) {
                return None;
            }
            self.last_left = Some(now);
        }
        self.watcher = id;
        Some(here.runtime.clone())
    }
}
