//! Counts the memory that all shards hold together, in their rings and for slow subscriptions, and reclaims some when the budget is
//! used up.
//!
//! Shards free memory in this order: the state of producers that left long ago, what the cache of unpacked batches has borrowed, the
//! rings of idle streams, all rings, the state of other producers, then the windows of subscriptions that may lose records. Producers
//! always keep a part of the budget. What is left belongs to subscriptions that must not lose anything, and to writes that QUIC cannot
//! take yet. Publishers wait until that is free, or are refused.
//!
//! Other state is never freed, so it has [`limits`]. A broker can still get more of it: by an upgrade, a lower budget, or shards that
//! move to it. That excess does not count towards the budget, so state alone never keeps a publisher or a reader waiting.

mod limits;
mod shard_memory;
mod writes;

use std::{
    cmp::Reverse,
    collections::BTreeMap,
    fmt::Debug,
    sync::{
        Arc, Weak,
        atomic::{
            AtomicBool, AtomicU64,
            Ordering::{Relaxed, SeqCst},
        },
    },
};

use felix_wire::Nanos;
use parking_lot::Mutex;
use tokio::sync::{Notify, futures::Notified};

use crate::base::{clock::Clock, memory::shares, metrics::MemoryKind};
use limits::fair_share;
pub(crate) use limits::{Shortages, StateBytes, StateLimits};
pub(crate) use shard_memory::ShardMemory;
use writes::Written;
pub use writes::{Batches, HeldByWrite};

/// For this time, in ns, the state of a producer that has left is worth more than records in rings. By default a client resends a batch
/// for half as long.
const PRODUCER_RETENTION_NANOS: u64 = 120 * 1_000_000_000;

/// A shard or a cache whose memory is counted here, and which can free some of it.
pub(crate) trait Holder: Debug + Send + Sync {
    /// When a batch was last published. Rings shrink in this order.
    fn last_published(&self) -> Nanos;
    /// Bytes held beside the ring: for slow subscriptions, and of producers that have left.
    fn bytes_beside_ring(&self) -> u64;
    /// What counts towards the limit of each of [`MemoryKind::ALL`].
    fn bytes_by_kind(&self) -> [u64; MemoryKind::ALL.len()];
    /// Bytes of the producers that have left, in the core's table and in that of the replicated state.
    fn producer_bytes(&self) -> [u64; 2];
    /// Forgets producers that left before `gone_before`, until `bytes` are freed. Each table keeps about `keep` bytes.
    fn forget_producers(&self, gone_before: Nanos, bytes: u64, keep: u64);
    /// Evicts about `bytes` from the ring, which may grow again.
    fn shrink_ring(&self, bytes: u64);
    /// Frees `bytes`, also from the windows of slow subscriptions, which get a gap.
    fn release_backlog(&self, bytes: u64);
    /// The same, also from subscriptions that lack only the newest batch.
    fn release_memory(&self, bytes: u64);
    /// Publishers have begun to wait for memory.
    fn notify_backpressure(&self);
}

/// The account. Clones share it.
#[derive(Clone, Debug)]
pub struct MemoryAccount(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    budget: u64,
    /// What is held, without the state beyond its limit.
    used: AtomicU64,
    /// The part of `used` that waiting writes hold.
    in_writes: AtomicU64,
    /// The part of `used` that unsent replies hold.
    in_replies: AtomicU64,
    /// The part of `used` that the log's buffers for direct I/O take.
    in_log_buffers: AtomicU64,
    /// The sum of the shards' [`StateBytes`], in the order of [`StateBytes::to_array`].
    state: [AtomicU64; 6],
    /// For each stream that has a shard here, the sum of the shards' [`StateBytes::of_groups`].
    streams: Mutex<BTreeMap<String, Weak<AtomicU64>>>,
    /// What the streams count towards the reserve.
    reserved: AtomicU64,
    /// The part of `used` that is not synced yet.
    unsynced: AtomicU64,
    written: Mutex<Written>,
    /// Whether the holders may be able to free something. False after they were asked, until something is added.
    may_reclaim: AtomicBool,
    /// Whether a publisher has found no memory since the account became full.
    keeps_publishers_out: AtomicBool,
    /// Whether a publisher has found no memory since [`MemoryAccount::take_has_kept_out`] was last called.
    has_kept_out: AtomicBool,
    /// How often the newest batches had to go while waiting writes held much.
    displacements: AtomicU64,
    holders: Mutex<Vec<Weak<dyn Holder>>>,
    /// Notified when the account is no longer full.
    freed: Notify,
    clock: Clock,
}

impl MemoryAccount {
    pub(crate) fn new(budget: u64) -> Self {
        Self(Arc::new(Inner {
            budget,
            used: AtomicU64::new(0),
            in_writes: AtomicU64::new(0),
            in_replies: AtomicU64::new(0),
            in_log_buffers: AtomicU64::new(0),
            state: Default::default(),
            streams: Mutex::default(),
            reserved: AtomicU64::new(0),
            unsynced: AtomicU64::new(0),
            written: Mutex::default(),
            may_reclaim: AtomicBool::new(true),
            keeps_publishers_out: AtomicBool::new(false),
            has_kept_out: AtomicBool::new(false),
            displacements: AtomicU64::new(0),
            holders: Mutex::default(),
            freed: Notify::new(),
            clock: Clock::start(),
        }))
    }

    /// Bytes that may be held.
    pub(crate) fn budget(&self) -> u64 {
        self.0.budget
    }

    /// Bytes that are held.
    pub(crate) fn used(&self) -> u64 {
        let held = self.state_limits().state.held;
        self.counted() + held.saturating_sub(shares::STATE.of(self.0.budget))
    }

    /// The part of the budget that the state of groups, named subscriptions and ids leaves for everything else.
    pub(crate) fn room_beside_state(&self) -> u64 {
        self.0.budget
            - self
                .state_limits()
                .state
                .held
                .min(shares::STATE.of(self.0.budget))
    }

    fn counted(&self) -> u64 {
        self.0.used.load(Relaxed)
    }

    /// Whether more is held than the budget allows.
    pub fn is_full(&self) -> bool {
        self.counted() > self.0.budget
    }

    /// Whether anybody has found no memory since the last call.
    pub(crate) fn take_has_kept_out(&self) -> bool {
        self.0.has_kept_out.swap(false, Relaxed)
    }

    /// Whether publishers wait for memory, or were refused for lack of it. A full account blocks nobody while nobody publishes.
    pub fn keeps_publishers_out(&self) -> bool {
        self.is_full() && self.0.keeps_publishers_out.load(Relaxed)
    }

    /// Completes when the account is no longer full. Call this before checking whether it is.
    pub(crate) fn freed(&self) -> Notified<'_> {
        self.0.freed.notified()
    }

    /// Adds a holder, which is asked to free memory from now on.
    pub(crate) fn register(&self, holder: Weak<dyn Holder>) {
        let mut holders = self.0.holders.lock();
        // Holders that are gone are removed only when the list would have to grow, so that adding one of many costs little.
        if holders.len() == holders.capacity() {
            holders.retain(|known| known.strong_count() > 0);
        }
        holders.push(holder);
    }

    /// Bytes that the journal's index and write buffer take.
    pub(crate) fn log_buffers(&self) -> u64 {
        self.0.in_log_buffers.load(Relaxed)
    }

    /// Sets [`Self::log_buffers`].
    pub(crate) fn set_log_buffers(&self, bytes: u64) {
        self.change(self.0.in_log_buffers.swap(bytes, Relaxed), bytes);
    }

    /// The limits of the state as they stand on this broker. A shard asks its [`ShardMemory`] instead.
    pub(crate) fn state_limits(&self) -> StateLimits {
        StateLimits {
            budget: self.0.budget,
            state: StateBytes::from_array(self.0.state.each_ref().map(|sum| sum.load(Relaxed))),
            followers: Shortages::default(),
            reserved: self.0.reserved.load(Relaxed),
            stream: None,
        }
    }

    /// The account as a new shard of this stream sees it.
    pub(crate) fn for_shard_of(&self, stream: &str) -> ShardMemory {
        let mut streams = self.0.streams.lock();
        let bytes = streams.get(stream).and_then(Weak::upgrade).unwrap_or_else(|| {
            let bytes = Arc::default();
            streams.retain(|_, known| known.strong_count() > 0);
            streams.insert(stream.to_owned(), Arc::downgrade(&bytes));
            bytes
        });
        ShardMemory::new(self.clone(), bytes)
    }

    /// Whether any shard that this broker leads has a named subscription or a group.
    pub(crate) fn has_control_state(&self) -> bool {
        self.state_limits().state.led_control > 0
    }

    /// Records a change in the state of a shard of `stream`. All shards share the counters, so only those that change are touched.
    fn change_state_of(&self, stream: &AtomicU64, before: StateBytes, after: StateBytes) {
        if before.of_groups() != after.of_groups() {
            let more = after.of_groups().wrapping_sub(before.of_groups());
            let was = stream.fetch_add(more, Relaxed);
            let counted = |bytes: u64| bytes.min(shares::RESERVE_OF_ONE.of(self.0.budget));
            let more_reserved = counted(was.wrapping_add(more)).wrapping_sub(counted(was));
            self.0.reserved.fetch_add(more_reserved, Relaxed);
        }
        let [held, others @ ..] = &self.0.state;
        let pairs = before.to_array().into_iter().zip(after.to_array()).skip(1);
        for (sum, (before, after)) in others.iter().zip(pairs) {
            if before != after {
                sum.fetch_add(after.wrapping_sub(before), Relaxed);
            }
        }
        if before.held != after.held {
            let more = after.held.wrapping_sub(before.held);
            let limit = shares::STATE.of(self.0.budget);
            let was = held.fetch_add(more, Relaxed);
            self.change(was.min(limit), was.wrapping_add(more).min(limit));
        }
    }

    /// Records a change in the bytes that a holder has beside its [`StateBytes`].
    pub(crate) fn change(&self, before: u64, after: u64) {
        let budget = self.0.budget;
        if after > before {
            let more = after - before;
            if self.0.used.fetch_add(more, Relaxed) + more > budget {
                self.mark_reclaimable();
            }
            return;
        }
        let less = before - after;
        let was = self.0.used.fetch_sub(less, SeqCst);
        if was > budget && was - less <= budget {
            self.mark_reclaimable();
            self.0.keeps_publishers_out.store(false, SeqCst);
            self.0.freed.notify_waiters();
        }
    }

    /// Like [`Self::change`], for unsent replies.
    pub(crate) fn change_replies(&self, before: u64, after: u64) {
        self.0.in_replies.fetch_add(after.wrapping_sub(before), Relaxed);
        self.change(before, after);
    }

    pub(crate) fn is_full_for_replies(&self, ceiling: shares::Fraction) -> bool {
        self.0.in_replies.load(Relaxed) > ceiling.of(self.0.budget) || self.is_full()
    }

    /// Records a change in a shard's unsynced bytes.
    pub(crate) fn change_unsynced(&self, before: u64, after: u64) {
        self.0.unsynced.fetch_add(after.wrapping_sub(before), Relaxed);
    }

    /// Whether the unsynced bytes exceed their part of the budget.
    pub(crate) fn disk_is_behind(&self) -> bool {
        self.0.unsynced.load(Relaxed) > shares::UNSYNCED.of(self.0.budget)
    }

    /// Records that holders can free something which they could not before.
    pub(crate) fn mark_reclaimable(&self) {
        self.0.may_reclaim.store(true, Relaxed);
    }

    /// If the account is full, asks the holders to free memory until it is not, or they can free no more. Waits briefly for another
    /// thread that does the same. No holder may be locked by the caller.
    pub(crate) fn reclaim(&self) {
        if self.is_full() {
            self.reclaim_from(&mut self.0.holders.lock());
        }
    }

    /// Starts the request of a publisher that needs memory to read a batch. It lasts until it is dropped.
    pub(crate) const fn request_memory(&self) -> MemoryRequest<'_> {
        MemoryRequest(Some(self))
    }

    fn reclaim_from(&self, holders: &mut Vec<Weak<dyn Holder>>) {
        // The flag is cleared before the holders are asked, so that what is added meanwhile is reclaimed the next time.
        if !self.is_full() || !self.0.may_reclaim.swap(false, Relaxed) {
            return;
        }
        holders.retain(|holder| holder.strong_count() > 0);
        let mut all: Vec<Arc<dyn Holder>> = holders.iter().filter_map(Weak::upgrade).collect();
        all.sort_by_cached_key(|holder| holder.last_published());
        let long_ago = Nanos(self.0.clock.now().0.saturating_sub(PRODUCER_RETENTION_NANOS));
        // An idle producer of Kafka cannot tell that it was forgotten, so a busy shard must not displace those of a quiet one.
        let tables = all.iter().flat_map(|holder| holder.producer_bytes());
        let keep = fair_share(tables.collect(), shares::FORMER_PRODUCERS.of(self.0.budget));
        let forget =
            |gone_before| move |holder: &dyn Holder, bytes| holder.forget_producers(gone_before, bytes, keep);
        let is_enough = self.reclaim_until(&all, shares::AFTER_RECLAIM, forget(long_ago))
            || self.reclaim_until(&all, shares::AFTER_RECLAIM, |holder, bytes| {
                holder.shrink_ring(bytes)
            })
            || self.reclaim_until(&all, shares::AFTER_LOSSY_RECLAIM, forget(Nanos(u64::MAX)));
        if is_enough {
            return;
        }
        let mut largest_first = all.clone();
        largest_first.sort_by_cached_key(|holder| Reverse(holder.bytes_beside_ring()));
        let is_enough = self.reclaim_until(&largest_first, shares::AFTER_LOSSY_RECLAIM, |holder, bytes| {
            holder.release_backlog(bytes);
        });
        if !is_enough && self.writes_hold_much() {
            self.0.displacements.fetch_add(1, Relaxed);
        }
        // The batch that has just filled the account goes last, because even a fast subscription has not read it yet.
        self.reclaim_until(&all, shares::AFTER_LOSSY_RECLAIM, |holder, bytes| {
            holder.release_memory(bytes);
        });
    }

    /// Asks one holder after the other to free the excess, until only a fraction of the budget is used. Returns whether that was
    /// reached.
    fn reclaim_until(
        &self,
        holders: &[Arc<dyn Holder>],
        target: shares::Fraction,
        give_up: impl Fn(&dyn Holder, u64),
    ) -> bool {
        let excess = || self.counted().saturating_sub(target.of(self.0.budget));
        let mut holders = holders.iter();
        while excess() > 0 {
            let Some(holder) = holders.next() else {
                return false;
            };
            give_up(&**holder, excess());
        }
        true
    }
}

/// A publisher's request for memory. It may be the only one that waits, so its end clears [`MemoryAccount::keeps_publishers_out`].
#[derive(Debug)]
pub(crate) struct MemoryRequest<'a>(Option<&'a MemoryAccount>);

impl MemoryRequest<'_> {
    /// Reclaims memory if needed, and returns whether some is free. If not, subscriptions are woken to check whether they are the
    /// reason.
    pub(crate) fn poll(&self) -> bool {
        let Some(account) = self.0.filter(|account| account.is_full()) else {
            return true;
        };
        let inner = &account.0;
        // The lock is held until the result is certain, because a batch may be refused on it.
        let mut holders = inner.holders.lock();
        account.reclaim_from(&mut holders);
        if !account.is_full() {
            return true;
        }
        let was_known = inner.keeps_publishers_out.swap(true, SeqCst);
        if inner.used.load(SeqCst) <= inner.budget {
            // A thread that freed memory in between may have cleared the flag too early. Other waiting publishers ask again.
            inner.keeps_publishers_out.store(false, SeqCst);
            inner.freed.notify_waiters();
            return true;
        }
        inner.has_kept_out.store(true, Relaxed);
        if !was_known {
            let holders = holders.iter().filter_map(Weak::upgrade);
            holders.for_each(|holder| holder.notify_backpressure());
        }
        false
    }

    /// The publisher's batch is refused for lack of memory. Publishers count as kept out until memory is free.
    pub(crate) fn give_up(mut self) {
        self.0 = None;
    }
}

impl Drop for MemoryRequest<'_> {
    fn drop(&mut self) {
        // Other waiting publishers ask again, and set the flag again.
        if let Some(account) = self.0
            && account.0.keeps_publishers_out.swap(false, SeqCst)
        {
            account.0.freed.notify_waiters();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{pin::pin, sync::Barrier, thread};

    use felix_core::{PublisherId, Shard};
    use felix_wire::{ProducerId, SlowPolicy};

    use super::*;
    use crate::shards::shard::tests::{of, publish, shard, unread};

    #[test]
    fn named_subscriptions_leave_most_of_the_budget_to_records() {
        let memory = MemoryAccount::new(8000).for_shard_of("orders");
        memory.change_state(StateBytes::default(), StateBytes::of_control(900));
        assert!(memory.fits_control_state(100) && !memory.fits_control_state(101));
        memory.change_state(StateBytes::of_control(900), StateBytes::of_control(400));
        assert!(memory.fits_control_state(600) && !memory.fits_control_state(601));
    }

    #[test]
    fn state_beyond_its_limit_keeps_no_publisher_out() {
        let memory = MemoryAccount::new(8000).for_shard_of("orders");
        let states = [5000, 20_000].map(StateBytes::of_control);
        for state in states {
            memory.change_state(StateBytes::default(), state);
        }
        assert_eq!(memory.used(), 25_000);
        memory.change(0, 2000);
        assert!(memory.request_memory().poll() && !memory.take_has_kept_out());
        memory.change(2000, 2001);
        assert!(!memory.request_memory().poll() && memory.take_has_kept_out());
        for state in states {
            memory.change_state(state, StateBytes::default());
        }
        assert_eq!(memory.used(), 2001);
    }

    #[test]
    fn the_idle_producer_of_a_quiet_shard_outlasts_full_memory_and_the_producers_of_a_busy_shard() {
        let memory = MemoryAccount::new(64_000);
        let quiet = shard(&memory);
        let busy = shard(&memory);
        publish(&quiet);
        quiet.close_publisher(PublisherId(1), ProducerId(1), Nanos(1));
        let idle = quiet.holder().producer_bytes();
        for producer in 2..100 {
            busy.open_publisher(PublisherId(2), &of(producer));
            busy.close_publisher(PublisherId(2), ProducerId(producer), Nanos(2));
        }
        memory.change(0, 64_000);
        assert!(!memory.request_memory().poll());
        assert!(idle[0] > 0 && quiet.holder().producer_bytes() == idle);
        assert!((3000..=4000).contains(&(memory.used() - 64_000)));
    }

    #[test]
    fn rings_shrink_also_after_a_panic_during_a_reclaim() {
        let memory = MemoryAccount::new(100);
        thread::scope(|scope| {
            let panicking = scope.spawn(|| {
                let _reclaiming = memory.0.holders.lock();
                panic!("during a reclaim, as this test wants it");
            });
            panicking.join().unwrap_err();
        });
        let shard = shard(&memory);
        publish(&shard);
        assert!(!memory.is_full(), "{} bytes are kept", memory.used());
    }

    #[test]
    fn nobody_loses_records_where_rings_are_enough() {
        let ample = MemoryAccount::new(1 << 20);
        let _alone = unread(&ample, SlowPolicy::DropNew);
        let batch = ample.used();
        let memory = MemoryAccount::new(10 * batch);
        let (slow, _subscription) = unread(&memory, SlowPolicy::DropNew);
        // With it, windows hold nine tenths of the share.
        memory.change(0, 8 * batch);
        let idle = [shard(&memory), shard(&memory)];
        idle.iter().for_each(publish);
        assert!(!memory.is_full());
        assert_eq!(slow.read_core(Shard::dropped).drop_new, 0);
        memory.change(0, 2 * batch);
        assert!(memory.request_memory().poll());
        assert_eq!(slow.read_core(Shard::dropped).drop_new, 1, "now they are not");
    }

    #[test]
    fn a_producer_that_has_just_left_blocks_no_publisher() {
        let memory = MemoryAccount::new(100);
        let shard = shard(&memory);
        publish(&shard);
        shard.close_publisher(PublisherId(1), ProducerId(1), memory.0.clock.now());
        assert!(memory.used() > 100);
        assert!(memory.request_memory().poll());
    }

    #[test]
    fn shards_are_asked_and_subscriptions_woken_only_where_something_can_be_given_up() {
        let memory = MemoryAccount::new(100);
        let idle = shard(&memory);
        let gone = shard(&memory);
        let woken = pin!(idle.readers().notified());
        // Held for subscriptions that lose nothing.
        memory.change(0, 101);
        assert!(!memory.request_memory().poll());
        assert!(!woken.enable(), "a subscription is woken for nothing");
        // Each reclaim removes the holders that are gone.
        let known = || memory.0.holders.lock().len();
        drop(gone);
        assert!(!memory.request_memory().poll());
        let _write = memory.hold(1);
        assert!(!memory.request_memory().poll());
        assert_eq!(
            known(),
            2,
            "they are asked again although nothing was added that they can give"
        );
        memory.change(0, 1);
        assert!(!memory.request_memory().poll());
        assert_eq!(known(), 1, "what was added is not asked for");
    }

    #[test]
    fn nobody_is_refused_during_a_reclaim() {
        let memory = MemoryAccount::new(100);
        memory.change(0, 101);
        let reclaiming = memory.0.holders.lock();
        let begun = Barrier::new(2);
        thread::scope(|scope| {
            let second = scope.spawn(|| {
                begun.wait();
                memory.request_memory().poll()
            });
            begun.wait();
            // Time enough to return if it does not wait.
            for _ in 0..1000 {
                thread::yield_now();
                assert!(!second.is_finished(), "it does not wait for the reclaim");
            }
            memory.change(101, 0);
            drop(reclaiming);
            assert!(second.join().unwrap(), "it is refused although memory is free");
        });
    }
}
