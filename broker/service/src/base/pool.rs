//! A [`Pool`] counts bytes, or things of one size, up to a limit. A user takes a [`Permit`] at once or waits for it, and a dropped permit
//! is returned. A pool can be a part of another one, and can take permits back from idle holders.

mod idlers;

use std::{
    iter::successors,
    sync::{
        Arc,
        atomic::{
            AtomicUsize,
            Ordering::{Relaxed, SeqCst},
            fence,
        },
    },
};

use tokio::sync::{Notify, Semaphore, SemaphorePermit};

pub use idlers::{IdleHolder, IdleHolders};

/// Clones share the count.
#[derive(Clone, Debug)]
pub struct Pool {
    counter: Arc<Counter>,
    idlers: Option<Arc<IdleHolders>>,
}

#[derive(Debug)]
struct Counter {
    /// It is never closed.
    free: Semaphore,
    limit: usize,
    /// The number of tasks that wait.
    waiting: AtomicUsize,
    /// How often a user has found too few units free.
    shortages: AtomicUsize,
    returned: Notify,
    /// The pool of which this is a part.
    parent: Option<Pool>,
}

/// A number of a pool's units, which are returned when this is dropped.
#[derive(Debug)]
pub struct Permit {
    counter: Arc<Counter>,
    number: usize,
}

impl Pool {
    /// A pool with this many permits.
    pub fn new(limit: usize) -> Self {
        Self::below(None, limit.min(Semaphore::MAX_PERMITS))
    }

    /// A pool with a permit for each of these bytes.
    pub fn of_bytes(limit: u64) -> Self {
        Self::new(usize::try_from(limit).unwrap_or(usize::MAX))
    }

    /// A pool for one kind of user, whose permits count in this pool too. Its `limit` is a ceiling, and sets nothing aside.
    pub fn part(&self, limit: usize) -> Self {
        Self::below(Some(self.clone()), limit.min(self.limit()))
    }

    fn below(parent: Option<Self>, limit: usize) -> Self {
        let counter = Counter {
            free: Semaphore::new(limit),
            limit,
            waiting: AtomicUsize::new(0),
            shortages: AtomicUsize::new(0),
            returned: Notify::new(),
            parent,
        };
        Self {
            counter: Arc::new(counter),
            idlers: None,
        }
    }

    /// Makes the pool ask `idlers` before it refuses. They take locks of sessions and shards, so whoever acquires must hold no lock.
    pub(crate) fn reclaiming(mut self, idlers: &Arc<IdleHolders>) -> Self {
        self.idlers = Some(Arc::clone(idlers));
        self
    }

    /// Takes one unit, unless the limit is reached.
    pub fn try_acquire(&self) -> Option<Permit> {
        self.try_acquire_many(1)
    }

    /// Takes `number` units, all or none. It never overtakes a task that waits in [`Self::acquire`].
    pub fn try_acquire_many(&self, number: usize) -> Option<Permit> {
        if number > self.limit() {
            return None;
        }
        while let Err(full) = self.try_take(number) {
            full.counter.shortages.fetch_add(1, Relaxed);
            if !full.idlers.as_ref()?.reclaim() {
                return None;
            }
        }
        Some(self.permit(number))
    }

    /// Takes `number` units if at most `ceiling` are in use then. It asks no idle holder.
    pub fn try_acquire_within(&self, number: usize, ceiling: usize) -> Option<Permit> {
        self.try_take(number).ok()?;
        let permit = self.permit(number);
        (self.count() <= ceiling).then_some(permit)
    }

    /// Waits for `number` units, first come, first served. Whoever wants more than the limit gets all.
    pub async fn acquire(&self, number: usize) -> Permit {
        let number = u32::try_from(number.min(self.limit())).unwrap_or(u32::MAX);
        if let Some(permit) = self.try_acquire_many(number as usize) {
            return permit;
        }
        let mut taken = Vec::new();
        let mut next = Some(self);
        while let Some(Self { counter, .. }) = next {
            let _waiting = Waiting::new(counter);
            taken.extend(counter.free.acquire_many(number).await);
            next = counter.parent.as_ref();
        }
        taken.into_iter().for_each(SemaphorePermit::forget);
        self.permit(number as usize)
    }

    /// Waits until at most `ceiling` units are in use. It takes none.
    pub(crate) async fn wait_until_within(&self, ceiling: usize) {
        let _waiting = Waiting::new(&self.counter);
        loop {
            let returned = self.counter.returned.notified();
            if self.count() <= ceiling {
                return;
            }
            returned.await;
        }
    }

    /// A permit for nothing, which can grow.
    pub fn empty_permit(&self) -> Permit {
        self.permit(0)
    }

    /// Makes one of this pool's permits stand for at least `number`, if that many are free. Returns whether it does.
    pub(crate) fn try_grow(&self, permit: &mut Permit, number: usize) -> bool {
        let missing = number.saturating_sub(permit.number);
        let has_grown = self.try_take(missing).is_ok();
        if has_grown {
            permit.number += missing;
        }
        has_grown
    }

    /// Whether the permit is from this very pool, and not from one of its parts.
    pub fn has_issued(&self, permit: &Permit) -> bool {
        Arc::ptr_eq(&self.counter, &permit.counter)
    }

    /// The units in use, with those that are kept for a waiting task.
    pub fn count(&self) -> usize {
        self.limit() - self.free()
    }

    /// How many permits can be taken now.
    pub fn free(&self) -> usize {
        self.counter.free.available_permits()
    }

    /// How many permits it has in all.
    pub fn limit(&self) -> usize {
        self.counter.limit
    }

    /// Whether the next user would have to wait.
    pub fn is_full(&self) -> bool {
        self.free() == 0
    }

    /// Whether a task waits for the whole pool, of which this may be a part.
    pub fn is_short(&self) -> bool {
        match &self.counter.parent {
            Some(parent) => parent.is_short(),
            None => self.own_is_short(),
        }
    }

    /// How often a user has found too little free in the whole pool. Unlike [`Self::is_short`], it shows users that do not wait.
    pub(crate) fn shortages(&self) -> usize {
        match &self.counter.parent {
            Some(parent) => parent.shortages(),
            None => self.counter.shortages.load(Relaxed),
        }
    }

    /// Whether a task waits because of this part's own limit.
    pub fn own_is_short(&self) -> bool {
        self.counter.waiting.load(Relaxed) > 0
    }

    /// Counts `number` here and in all pools above, or returns the pool that lacks them.
    fn try_take(&self, number: usize) -> Result<(), &Self> {
        let units = u32::try_from(number).map_err(|_| self)?;
        let own = self.counter.free.try_acquire_many(units).map_err(|_| self)?;
        if let Some(parent) = &self.counter.parent {
            parent.try_take(number)?;
        }
        own.forget();
        Ok(())
    }

    fn permit(&self, number: usize) -> Permit {
        let counter = Arc::clone(&self.counter);
        Permit { counter, number }
    }
}

impl Permit {
    /// How many of the pool's permits this holds.
    pub const fn number(&self) -> usize {
        self.number
    }

    /// Returns all but `number` of the units.
    pub fn shrink_to(&mut self, number: usize) {
        let spare = self.number.saturating_sub(number);
        self.number -= spare;
        for counter in successors(Some(&self.counter), |part| Some(&part.parent.as_ref()?.counter)) {
            counter.free.add_permits(spare);
            // With the fence in `Waiting::new`, either a new waiter sees the units, or this sees the waiter.
            fence(SeqCst);
            if counter.waiting.load(Relaxed) > 0 {
                counter.returned.notify_waiters();
            }
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}

/// Counts one waiting task until it is dropped.
struct Waiting<'a>(&'a Counter);

impl<'a> Waiting<'a> {
    fn new(counter: &'a Counter) -> Self {
        counter.waiting.fetch_add(1, Relaxed);
        fence(SeqCst);
        Self(counter)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.waiting.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::{
        pin::Pin,
        task::{Context, Waker},
    };

    use super::*;

    fn is_ready(future: &mut Pin<Box<impl Future>>) -> bool {
        let mut cx = Context::from_waker(Waker::noop());
        future.as_mut().poll(&mut cx).is_ready()
    }

    #[test]
    fn a_part_has_its_own_limit_and_that_of_the_whole() {
        let all = Pool::new(100);
        let [one, other] = [all.part(60), all.part(60)];
        let mut held = one.try_acquire_many(60).unwrap();
        assert!(one.try_acquire().is_none() && other.try_acquire_many(41).is_none());
        assert!(all.try_acquire_within(11, 70).is_none() && all.try_acquire_within(10, 70).is_some());
        held.shrink_to(10);
        assert!(one.try_grow(&mut held, 20) && !one.try_grow(&mut held, 61));
        assert_eq!([&all, &one, &other].map(Pool::count), [20, 20, 0]);
        drop(held);
        assert_eq!([&all, &one].map(Pool::count), [0, 0]);
    }

    #[test]
    fn waiters_are_visible_and_are_not_overtaken() {
        let all = Pool::new(100);
        let [one, other] = [all.part(50), all.part(50)];
        let held = one.try_acquire_many(50).unwrap();
        let _also_held = all.try_acquire_many(40).unwrap();
        let mut waiting = Box::pin(one.acquire(1));
        assert!(!is_ready(&mut waiting) && one.own_is_short());
        assert!(!one.is_short() && !other.own_is_short());
        drop(waiting);
        let mut waiting = Box::pin(other.acquire(20));
        assert!(!is_ready(&mut waiting) && one.is_short() && !one.own_is_short());
        assert!(all.try_acquire().is_none());
        drop(held);
        assert!(is_ready(&mut waiting) && !all.is_short());
    }

    #[test]
    fn a_cancelled_wait_keeps_nothing() {
        let all = Pool::new(100);
        let part = all.part(50);
        let _held = all.try_acquire_many(90).unwrap();
        assert!(!is_ready(&mut Box::pin(part.acquire(20))));
        assert_eq!([&all, &part].map(Pool::count), [90, 0]);
    }

    #[test]
    fn a_wait_for_a_ceiling_ends_when_enough_is_returned() {
        let pool = Pool::new(100);
        let mut held = pool.try_acquire_many(90).unwrap();
        let mut waiting = Box::pin(pool.wait_until_within(50));
        for (left, is_enough) in [(90, false), (51, false), (50, true)] {
            held.shrink_to(left);
            assert_eq!(is_ready(&mut waiting), is_enough);
        }
    }
}
