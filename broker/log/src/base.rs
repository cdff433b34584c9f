//! What all layers use: the interface to the operating system, a work queue, a fair mutex, and the sizes of files.

pub(crate) mod fair_mutex;
pub(crate) mod machine;
pub(crate) mod queue;
pub(crate) mod sizes;

use std::sync::{Mutex, MutexGuard};

/// Locks a mutex, and panics if it is poisoned. So a panic under a lock spreads until it reaches a thread of the volume, which
/// aborts the process.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(|poisoned| {
        assert!(std::thread::panicking(), "a panic has left a log half changed");
        poisoned.into_inner()
    })
}
