//! A non-blocking counting semaphore: a [`Limiter`] gives out [`Permit`]s up to a limit, and a dropped permit is returned.

use std::{
    fmt::Debug,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

/// Gets permits back from holders that can do without them.
pub(crate) trait Reclaim: Debug + Send + Sync {
    /// Makes one holder drop its permits. Returns false if it has found none.
    fn reclaim(&self) -> bool;
}

/// The number of permits in use, and their limit. Clones share the count.
#[derive(Clone, Debug)]
pub(crate) struct Limiter {
    count: Arc<AtomicUsize>,
    limit: usize,
    holders: Option<Arc<dyn Reclaim>>,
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
            holders: None,
        }
    }

    /// A limiter that asks `holders` before it refuses. They take locks of sessions and shards, so whoever acquires must hold no lock.
    pub(crate) fn reclaiming(limit: usize, holders: Arc<dyn Reclaim>) -> Self {
        Self {
            holders: Some(holders),
            ..Self::new(limit)
        }
    }

    /// Takes one permit, unless the limit is reached.
    pub(crate) fn try_acquire(&self) -> Option<Permit> {
        self.try_acquire_many(1)
    }

    /// Takes `number` permits, all or none.
    pub(crate) fn try_acquire_many(&self, number: usize) -> Option<Permit> {
        loop {
            let permit = self.try_acquire_within(number, self.limit);
            if permit.is_some() || number > self.limit || !self.holders.as_ref()?.reclaim() {
                return permit;
            }
        }
    }

    /// Takes `number` permits if at most `ceiling` are in use then. It reclaims none.
    pub(crate) fn try_acquire_within(&self, number: usize, ceiling: usize) -> Option<Permit> {
        let more = |count| (count + number <= ceiling.min(self.limit)).then_some(count + number);
        self.count.fetch_update(Relaxed, Relaxed, more).ok()?;
        let count = Arc::clone(&self.count);
        Some(Permit { count, number })
    }

    /// A permit for nothing, which can grow.
    pub(crate) fn empty_permit(&self) -> Permit {
        let count = Arc::clone(&self.count);
        Permit { count, number: 0 }
    }

    /// Makes one of this limiter's permits stand for at least `number`, if that many are free. Returns whether it does.
    pub(crate) fn try_grow(&self, permit: &mut Permit, number: usize) -> bool {
        let missing = number.saturating_sub(permit.number);
        let more = |count| (count + missing <= self.limit).then_some(count + missing);
        let has_grown = self.count.fetch_update(Relaxed, Relaxed, more).is_ok();
        if has_grown {
            permit.number += missing;
        }
        has_grown
    }

    pub(crate) fn has_issued(&self, permit: &Permit) -> bool {
        Arc::ptr_eq(&self.count, &permit.count)
    }

    pub(crate) fn count(&self) -> usize {
        self.count.load(Relaxed)
    }

    pub(crate) const fn limit(&self) -> usize {
        self.limit
    }
}

impl Permit {
    pub(crate) const fn number(&self) -> usize {
        self.number
    }

    /// Returns all but `number` of the permits.
    pub(crate) fn shrunk_to(mut self, number: usize) -> Self {
        self.shrink_to(number);
        self
    }

    /// Like [`Self::shrunk_to`], in place.
    pub(crate) fn shrink_to(&mut self, number: usize) {
        let spare = self.number.saturating_sub(number);
        self.count.fetch_sub(spare, Relaxed);
        self.number -= spare;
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
