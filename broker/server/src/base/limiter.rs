//! A non-blocking counting semaphore: a [`Limiter`] gives out [`Permit`]s up to a limit, and a dropped permit is returned.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

/// The number of permits in use, and their limit. Clones share the count.
#[derive(Clone, Debug)]
pub(crate) struct Limiter {
    count: Arc<AtomicUsize>,
    limit: usize,
}

/// One or several permits, which are returned when this is dropped.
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

    /// Takes one permit, unless the limit is reached.
    pub(crate) fn try_acquire(&self) -> Option<Permit> {
        self.try_acquire_many(1)
    }

    /// Takes `number` permits, all or none.
    pub(crate) fn try_acquire_many(&self, number: usize) -> Option<Permit> {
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
    /// Returns all but `number` of the permits.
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
    fn the_limit_holds_and_permits_come_back() {
        let limiter = Limiter::new(2);
        let first = limiter.try_acquire().unwrap();
        let _second = limiter.clone().try_acquire().unwrap();
        assert!(limiter.try_acquire().is_none());
        drop(first);
        assert_eq!(limiter.count(), 1);
        assert!(limiter.try_acquire_many(2).is_none());
        assert!(limiter.try_acquire_many(1).is_some());
    }
}
