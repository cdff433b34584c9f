//! The account of the memory that all shards hold together, in their rings and for slow subscriptions, and the one reclaimer that
//! asks them to give way when it is used up.
//!
//! Shards give up memory in this order: what they remember of publishers that left long ago, the rings of idle streams, all rings, what
//! they remember of other publishers, then the windows of subscriptions that may lose records. What is left belongs to subscriptions
//! that must not lose anything, and to writes that QUIC has no room for. Publishers wait until it is free, or are refused.

mod writes;

use std::{
    cmp::Reverse,
    fmt::Debug,
    sync::{
        Arc, Mutex, PoisonError, Weak,
        atomic::{
            AtomicBool, AtomicU64,
            Ordering::{Relaxed, SeqCst},
        },
    },
};

use felix_wire::Nanos;
use tokio::sync::{Notify, futures::Notified};

use crate::base::clock::Clock;
pub(crate) use writes::Batches;
use writes::Written;

/// When the account is full, rings give up memory until only this part of the budget is used. So they are asked rarely.
const RELIEF: (u64, u64) = (7, 8);
/// Everything else gives up memory only until this part is used, because users notice it: subscriptions lose records, and a publisher
/// that comes back may hear that the outcome of a batch is unknown.
const WINDOWS_RELIEF: (u64, u64) = (31, 32);
/// For how long it is worth more to remember a producer that has left than to keep records in rings, in ns. A client sends a batch
/// again for half as long, unless its user says otherwise.
const REMEMBERED: u64 = 120 * 1_000_000_000;
/// Names of subscriptions never give way, so they may take only one of so many parts of the budget.
const NAMES_PART: u64 = 8;

/// Batches that wait for the disk may take one of so many parts of the budget, so that a slow disk does not stop memory streams.
const UNSYNCED_PART: u64 = 4;

/// Somebody whose memory is counted here and who can give some of it up.
pub(crate) trait Holder: Debug + Send + Sync {
    /// When a batch was last stored. Rings give way in this order.
    fn last_published(&self) -> Nanos;
    /// Bytes held beside the ring: for slow subscriptions, and of producers that have left.
    fn bytes_beside_ring(&self) -> u64;
    /// Forgets producers that left before a point in time, until they take so many bytes less.
    fn forget_producers(&self, gone_before: Nanos, bytes: u64);
    /// Makes the ring smaller by about so many bytes for now.
    fn shrink_ring(&self, bytes: u64);
    /// Gives up so many bytes, of slow subscriptions' windows too, which are told so by a gap.
    fn give_way(&self, bytes: u64);
    /// Publishers have begun to wait for memory.
    fn hear_that_publishers_wait(&self);
}

/// The account. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct MemoryAccount(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    budget: u64,
    used: AtomicU64,
    /// Of `used`, what writes hold.
    in_writes: AtomicU64,
    /// Of `used`, what names of subscriptions take.
    in_names: AtomicU64,
    /// Of `used`, what waits for the disk.
    unsynced: AtomicU64,
    written: Mutex<Written>,
    /// Whether it is worth asking the holders. After they were asked it is not, until something is added.
    may_give: AtomicBool,
    /// Whether a publisher has found no room since the account became full.
    keeps_publishers_out: AtomicBool,
    holders: Mutex<Vec<Weak<dyn Holder>>>,
    /// Woken when the account is no longer used up.
    freed: Notify,
    clock: Clock,
}

impl MemoryAccount {
    pub(crate) fn new(budget: u64) -> Self {
        Self(Arc::new(Inner {
            budget,
            used: AtomicU64::new(0),
            in_writes: AtomicU64::new(0),
            in_names: AtomicU64::new(0),
            unsynced: AtomicU64::new(0),
            written: Mutex::default(),
            may_give: AtomicBool::new(true),
            keeps_publishers_out: AtomicBool::new(false),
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
        self.0.used.load(Relaxed)
    }

    /// Whether more is held than the budget allows.
    pub(crate) fn is_full(&self) -> bool {
        self.used() > self.0.budget
    }

    /// Whether publishers wait for room, or were refused for want of it. An account that is full while nobody publishes is in
    /// nobody's way.
    pub(crate) fn keeps_publishers_out(&self) -> bool {
        self.is_full() && self.0.keeps_publishers_out.load(Relaxed)
    }

    /// Wakes when the account is no longer full. To be made before looking whether it is.
    pub(crate) fn freed(&self) -> Notified<'_> {
        self.0.freed.notified()
    }

    /// Adds a holder, who is asked to give way from now on.
    pub(crate) fn register(&self, holder: Weak<dyn Holder>) {
        let mut holders = self.0.holders.lock().unwrap_or_else(PoisonError::into_inner);
        // Holders that are gone are removed only when the list would have to grow, so that adding one of many costs little.
        if holders.len() == holders.capacity() {
            holders.retain(|known| known.strong_count() > 0);
        }
        holders.push(holder);
    }

    /// Whether names of subscriptions may take so many bytes more.
    pub(crate) fn has_room_for_names(&self, bytes: u64) -> bool {
        self.0.in_names.load(Relaxed) + bytes <= self.0.budget / NAMES_PART
    }

    /// Notes that the names of a holder went from so many bytes to another number.
    pub(crate) fn change_names(&self, before: u64, after: u64) {
        self.0.in_names.fetch_add(after.wrapping_sub(before), Relaxed);
    }

    /// Notes that a holder went from so many bytes to another number.
    pub(crate) fn change(&self, before: u64, after: u64) {
        let budget = self.0.budget;
        if after > before {
            let more = after - before;
            if self.0.used.fetch_add(more, Relaxed) + more > budget {
                self.expect_more();
            }
            return;
        }
        let less = before - after;
        let was = self.0.used.fetch_sub(less, SeqCst);
        if was > budget && was - less <= budget {
            self.expect_more();
            self.0.keeps_publishers_out.store(false, SeqCst);
            self.0.freed.notify_waiters();
        }
    }

    /// Notes that what a shard has waiting for the disk went from so many bytes to another number.
    pub(crate) fn change_unsynced(&self, before: u64, after: u64) {
        self.0.unsynced.fetch_add(after.wrapping_sub(before), Relaxed);
    }

    /// Whether more waits for the disk than should.
    pub(crate) fn disk_is_behind(&self) -> bool {
        self.0.unsynced.load(Relaxed) > self.0.budget / UNSYNCED_PART
    }

    /// Notes that holders can give up something which they could not before.
    pub(crate) fn expect_more(&self) {
        self.0.may_give.store(true, Relaxed);
    }

    /// Asks holders to give way if the account is full, until it is not or they have no more to give. Waits for whoever is doing the
    /// same, which is short. Not to be called while a holder is locked.
    pub(crate) fn reclaim(&self) {
        if self.is_full() {
            self.reclaim_from(&mut self.0.holders.lock().unwrap_or_else(PoisonError::into_inner));
        }
    }

    /// A publisher wants to read a batch and asks for room until the request is dropped.
    pub(crate) const fn ask_for_room(&self) -> RoomRequest<'_> {
        RoomRequest(Some(self))
    }

    fn reclaim_from(&self, holders: &mut Vec<Weak<dyn Holder>>) {
        // Noted before they are asked, so that what is added meanwhile is asked for the next time.
        if !self.is_full() || !self.0.may_give.swap(false, Relaxed) {
            return;
        }
        holders.retain(|holder| holder.strong_count() > 0);
        let mut all: Vec<Arc<dyn Holder>> = holders.iter().filter_map(Weak::upgrade).collect();
        all.sort_by_cached_key(|holder| holder.last_published());
        let long_ago = Nanos(self.0.clock.now().0.saturating_sub(REMEMBERED));
        let forget =
            |gone_before| move |holder: &dyn Holder, bytes| holder.forget_producers(gone_before, bytes);
        let is_enough = self.relieve(&all, RELIEF, forget(long_ago))
            || self.relieve(&all, RELIEF, |holder, bytes| holder.shrink_ring(bytes))
            || self.relieve(&all, WINDOWS_RELIEF, forget(Nanos(u64::MAX)));
        if !is_enough {
            all.sort_by_cached_key(|holder| Reverse(holder.bytes_beside_ring()));
            self.relieve(&all, WINDOWS_RELIEF, |holder, bytes| holder.give_way(bytes));
        }
    }

    /// Lets one holder after the other give up what is too much, until only a part of the budget is used. Says whether it came to
    /// that.
    fn relieve(
        &self,
        holders: &[Arc<dyn Holder>],
        (part, of): (u64, u64),
        give_up: impl Fn(&dyn Holder, u64),
    ) -> bool {
        let excess = || self.used().saturating_sub(self.0.budget / of * part);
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

/// A publisher's request for room. It may be the only one that is kept out, so its end is noted.
#[derive(Debug)]
pub(crate) struct RoomRequest<'a>(Option<&'a MemoryAccount>);

impl RoomRequest<'_> {
    /// Looks for room, for which holders give way. Says whether there is some. If not, subscriptions hear that they may be the
    /// reason.
    pub(crate) fn look(&self) -> bool {
        let Some(account) = self.0.filter(|account| account.is_full()) else {
            return true;
        };
        let inner = &account.0;
        // Held until the answer is certain: a batch may be refused for it.
        let mut holders = inner.holders.lock().unwrap_or_else(PoisonError::into_inner);
        account.reclaim_from(&mut holders);
        if !account.is_full() {
            return true;
        }
        let was_known = inner.keeps_publishers_out.swap(true, SeqCst);
        if inner.used.load(SeqCst) <= inner.budget {
            // Whoever made room in between may have looked before. Others who wait ask again.
            inner.keeps_publishers_out.store(false, SeqCst);
            inner.freed.notify_waiters();
            return true;
        }
        if !was_known {
            let holders = holders.iter().filter_map(Weak::upgrade);
            holders.for_each(|holder| holder.hear_that_publishers_wait());
        }
        false
    }

    /// The publisher's batch is refused for want of room, which counts until there is room.
    pub(crate) fn give_up(mut self) {
        self.0 = None;
    }
}

impl Drop for RoomRequest<'_> {
    fn drop(&mut self) {
        // Others who wait ask again, and are noted again.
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

    use felix_core::PublisherId;
    use felix_wire::{ProducerId, SlowPolicy};

    use super::*;
    use crate::shards::shard::tests::{publish, shard, unread};

    #[test]
    fn names_leave_most_of_the_budget_to_records() {
        let memory = MemoryAccount::new(8000);
        memory.change_names(0, 900);
        assert!(memory.has_room_for_names(100) && !memory.has_room_for_names(101));
        memory.change_names(900, 400);
        assert!(memory.has_room_for_names(600) && !memory.has_room_for_names(601));
    }

    #[test]
    fn rings_give_way_also_after_a_panic_while_room_was_made() {
        let memory = MemoryAccount::new(100);
        thread::scope(|scope| {
            let panicking = scope.spawn(|| {
                let _making_room = memory.0.holders.lock().unwrap();
                panic!("while it makes room, as this test wants it");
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
        assert_eq!(slow.dropped().drop_new, 0);
        memory.change(0, 2 * batch);
        assert!(memory.ask_for_room().look());
        assert_eq!(slow.dropped().drop_new, 1, "now they are not");
    }

    #[test]
    fn who_has_just_left_is_in_no_publishers_way() {
        let memory = MemoryAccount::new(100);
        let shard = shard(&memory);
        publish(&shard);
        shard.leave_publisher(PublisherId(1), ProducerId(1), memory.0.clock.now());
        assert!(memory.used() > 100);
        assert!(memory.ask_for_room().look());
    }

    #[test]
    fn shards_are_asked_and_subscriptions_woken_only_where_something_can_be_given_up() {
        let memory = MemoryAccount::new(100);
        let (idle, gone) = (shard(&memory), shard(&memory));
        let woken = pin!(idle.readers().notified());
        // Held for subscriptions that lose nothing.
        memory.change(0, 101);
        assert!(!memory.ask_for_room().look());
        assert!(!woken.enable(), "a subscription is woken for nothing");
        // Whoever asks the shards forgets those that are gone.
        let known = || memory.0.holders.lock().unwrap().len();
        drop(gone);
        assert!(!memory.ask_for_room().look());
        let _write = memory.hold(1);
        assert!(!memory.ask_for_room().look());
        assert_eq!(
            known(),
            2,
            "they are asked again although nothing was added that they can give"
        );
        memory.change(0, 1);
        assert!(!memory.ask_for_room().look());
        assert_eq!(known(), 1, "what was added is not asked for");
    }

    #[test]
    fn nobody_is_refused_while_room_is_being_made() {
        let memory = MemoryAccount::new(100);
        memory.change(0, 101);
        let making_room = memory.0.holders.lock().unwrap();
        let begun = Barrier::new(2);
        thread::scope(|scope| {
            let second = scope.spawn(|| {
                begun.wait();
                memory.ask_for_room().look()
            });
            begun.wait();
            // Time enough to answer if it does not wait.
            for _ in 0..1000 {
                thread::yield_now();
                assert!(!second.is_finished(), "it does not wait for room");
            }
            memory.change(101, 0);
            drop(making_room);
            assert!(second.join().unwrap(), "it is refused although there is room");
        });
    }
}
