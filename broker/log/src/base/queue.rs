//! A blocking work queue for the volume's threads. It needs no bound of its own, because its users never queue an item twice.

use std::{
    collections::VecDeque,
    sync::{Condvar, Mutex, PoisonError},
};

use crate::base::lock;

pub(crate) struct Queue<T> {
    state: Mutex<State<T>>,
    changed: Condvar,
}

struct State<T> {
    items: VecDeque<T>,
    urgent: VecDeque<T>,
    /// Whether the last item that was taken has passed others.
    has_passed: bool,
    /// The number of waiting threads. It avoids the system call of a wake-up when no thread waits.
    waiting: usize,
    closed: bool,
}

impl<T> State<T> {
    fn len(&self) -> usize {
        self.items.len() + self.urgent.len()
    }

    /// Urgent and other items take turns, so that a steady flow of urgent ones cannot starve the others.
    fn pop(&mut self) -> Option<T> {
        if self.items.is_empty() {
            return self.urgent.pop_front();
        }
        self.has_passed = !self.has_passed && !self.urgent.is_empty();
        if self.has_passed {
            self.urgent.pop_front()
        } else {
            self.items.pop_front()
        }
    }
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Self {
            state: Mutex::new(State {
                items: VecDeque::new(),
                urgent: VecDeque::new(),
                has_passed: false,
                waiting: 0,
                closed: false,
            }),
            changed: Condvar::new(),
        }
    }
}

impl<T> Queue<T> {
    pub(crate) fn push(&self, item: T) {
        self.add(|state| state.items.push_back(item));
    }

    /// The item passes those that are not urgent.
    pub(crate) fn push_urgent(&self, item: T) {
        self.add(|state| state.urgent.push_back(item));
    }

    /// Whether an item waits because all threads are busy.
    pub(crate) fn has_backlog(&self) -> bool {
        let state = lock(&self.state);
        state.len() > state.waiting
    }

    fn add(&self, insert: impl FnOnce(&mut State<T>)) {
        let mut state = lock(&self.state);
        if state.closed {
            return;
        }
        insert(&mut state);
        let wakes = state.len() <= state.waiting;
        drop(state);
        if wakes {
            self.changed.notify_one();
        }
    }

    pub(crate) fn pop(&self) -> Option<T> {
        lock(&self.state).pop()
    }

    pub(crate) fn pop_all(&self) -> Vec<T> {
        let State { items, urgent, .. } = &mut *lock(&self.state);
        urgent.drain(..).chain(items.drain(..)).collect()
    }

    /// Waits until there is an item. Returns false when the queue is closed.
    pub(crate) fn wait(&self) -> bool {
        let mut state = lock(&self.state);
        state.waiting += 1;
        let woken = self
            .changed
            .wait_while(state, |state| state.len() == 0 && !state.closed);
        let mut state = woken.unwrap_or_else(PoisonError::into_inner);
        state.waiting -= 1;
        !state.closed
    }

    /// Drops all items, including those that are pushed later.
    pub(crate) fn close(&self) {
        lock(&self.state).closed = true;
        self.pop_all();
        self.changed.notify_all();
    }

    pub(crate) fn is_closed(&self) -> bool {
        lock(&self.state).closed
    }
}

#[cfg(test)]
mod tests {
    use std::iter;

    use super::*;

    #[test]
    fn urgent_items_keep_their_order_and_take_turns_with_the_others() {
        let queue = Queue::default();
        ["a", "b"].into_iter().for_each(|item| queue.push(item));
        ["1", "2", "3", "4"]
            .into_iter()
            .for_each(|item| queue.push_urgent(item));
        let taken = Vec::from_iter(iter::from_fn(|| queue.pop()));
        assert_eq!(taken, ["1", "a", "2", "b", "3", "4"]);
    }
}
