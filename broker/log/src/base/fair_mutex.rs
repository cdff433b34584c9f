//! A mutex for threads of which one locks it again and again. With a plain mutex, that thread would have it again before a waiting
//! one has woken up.

use std::sync::{Mutex, MutexGuard};

use crate::base::lock;

#[derive(Debug, Default)]
pub(crate) struct FairMutex<T> {
    /// Held by the thread that gets `value` next.
    next: Mutex<()>,
    value: Mutex<T>,
}

impl<T> FairMutex<T> {
    pub(crate) fn lock(&self) -> MutexGuard<'_, T> {
        let _next = lock(&self.next);
        lock(&self.value)
    }
}
