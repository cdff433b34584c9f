//! A blocking work queue for the volume's threads. It needs no bound of its own, because its users never queue an item twice.

use std::{
    collections::VecDeque,
    mem,
    sync::{Condvar, Mutex, PoisonError},
};

use crate::base::lock;

pub(crate) struct Queue<T> {
    state: Mutex<State<T>>,
    changed: Condvar,
}

struct State<T> {
    items: VecDeque<T>,
    /// The number of waiting threads. It avoids the system call of a wake-up when no thread waits.
    waiting: usize,
    closed: bool,
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Self {
            state: Mutex::new(State {
                items: VecDeque::new(),
                waiting: 0,
                closed: false,
            }),
            changed: Condvar::new(),
        }
    }
}

impl<T> Queue<T> {
    pub(crate) fn push(&self, item: T) {
        let mut state = lock(&self.state);
        if state.closed {
            return;
        }
        state.items.push_back(item);
        let wakes = state.items.len() <= state.waiting;
        drop(state);
        if wakes {
            self.changed.notify_one();
        }
    }

    pub(crate) fn pop(&self) -> Option<T> {
        lock(&self.state).items.pop_front()
    }

    /// Waits until there is an item. Returns false when the queue is closed.
    pub(crate) fn wait(&self) -> bool {
        let mut state = lock(&self.state);
        state.waiting += 1;
        let woken = self
            .changed
            .wait_while(state, |state| state.items.is_empty() && !state.closed);
        let mut state = woken.unwrap_or_else(PoisonError::into_inner);
        state.waiting -= 1;
        !state.closed
    }

    /// Drops all items, including those that are pushed later.
    pub(crate) fn close(&self) {
        lock(&self.state).closed = true;
        let _dropped_after_the_lock = mem::take(&mut lock(&self.state).items);
        self.changed.notify_all();
    }

    pub(crate) fn is_closed(&self) -> bool {
        lock(&self.state).closed
    }
}
