//! Counting things that come and go, up to a limit, without a chance to forget the going.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

/// How many of something there are, and how many there may be. Clones count together.
#[derive(Clone, Debug)]
pub(crate) struct Limiter {
    count: Arc<AtomicUsize>,
    limit: usize,
}

/// One or several that are there until this is dropped.
#[derive(Debug)]
pub(crate) struct Permit {
    count: Arc<AtomicUsize>,
    number: usize,
}

impl Limiter {
    pub(crate) fn new(limit: usize) -> Self {
        Self {
            count: Arc::default(),
            limit,
        }
    }

    /// Counts one more, unless there are as many as there may be.
    pub(crate) fn enter(&self) -> Option<Permit> {
        self.enter_many(1)
    }

    /// Counts so many more, all or none.
    pub(crate) fn enter_many(&self, number: usize) -> Option<Permit> {
        let more = |count| (count + number <= self.limit).then_some(count + number);
        self.count.fetch_update(Relaxed, Relaxed, more).ok()?;
        let count = Arc::clone(&self.count);
        Some(Permit { count, number })
    }

    pub(crate) fn count(&self) -> usize {
        self.count.load(Relaxed)
    }

    pub(crate) const fn limit(&self) -> usize {
        self.limit
    }
}

impl Permit {
    /// Gives back all but `number` of them.
    pub(crate) fn shrunk_to(mut self, number: usize) -> Self {
        let spare = self.number.saturating_sub(number);
        self.count.fetch_sub(spare, Relaxed);
        self.number -= spare;
        self
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.count.fetch_sub(self.number, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_holds_and_places_come_back() {
        let gauge = Limiter::new(2);
        let first = gauge.enter().unwrap();
        let _second = gauge.clone().enter().unwrap();
        assert!(gauge.enter().is_none());
        drop(first);
        assert_eq!(gauge.count(), 1);
        assert!(gauge.enter_many(2).is_none());
        assert!(gauge.enter_many(1).is_some());
    }
}
