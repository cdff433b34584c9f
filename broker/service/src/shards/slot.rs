//! One shard on this broker, leader or follower: its backend behind one lock, and the wake-ups for the tasks that wait for it.
//!
//! A slot lives as long as its log, through any number of terms. Clients reach it only through a
//! [`ShardHandle`](super::shard::ShardHandle), which is good for one term. No task waits while a slot is locked.

mod credit;
mod holder;
mod listener;
mod size;
mod state;

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, MutexGuard, OnceLock, Weak,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use arc_swap::ArcSwapOption;
use felix_admin::PublishedBytes;
use felix_catalogue::StreamSpec;
use felix_core::{
    Admission, AttachError, ConsumerId, CursorId, FilterId, Limits, Publish, PublishCredit, PublisherId,
    Shard, ShardConfig,
};
use felix_log::{Retention, ShardKey, ShardLog, Volume};
use felix_wire::{AckEntry, IdWindow, Incarnation, KeyFilter, Nanos, SubscriptionName, Term};
use tokio::sync::Notify;

use crate::{
    base::fatal,
    shards::{
        backend::{Backend, memory::MemoryBackend, quorum::QuorumBackend},
        disk_reads::ReadState,
        jumps::RecordsNearJumps,
        mailbox::{Mailbox, wake},
        memory_account::ShardMemory,
        searched::Searched,
        size_limit::{SizeLimit, retention_bytes},
        token_bucket::{RateLimited, TokenBucket},
    },
};
pub(super) use credit::Credit;
pub(crate) use credit::CreditSignals;
use state::{State, WakeUps};

/// Why this broker no longer serves a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ended {
    /// The shard's incarnation is over: its stream was deleted, or its records were given up.
    Incarnation,
    /// The term is over, and the shard goes on under the next leader.
    Term,
}

/// One term in which this broker serves the shard. The slot and the handles of that term share it.
#[derive(Debug)]
pub(super) struct Leadership {
    term: Term,
    /// Set under the slot's lock, and also read without it.
    ended: OnceLock<Ended>,
}

impl Leadership {
    pub(super) fn ended(&self) -> Option<Ended> {
        self.ended.get().copied()
    }
}

/// What the tasks of a shard wait for. All terms share these, so a task may be woken without a reason.
#[derive(Debug, Default)]
pub(super) struct Signals {
    /// There is more to read.
    pub(super) readers: Notify,
    /// Publishers that had to wait may try again.
    pub(super) publishers: Notify,
    /// Publishers have to wait, for this shard or for memory.
    pub(super) backpressure: Notify,
    /// A named subscription has got another holder, or was deleted.
    pub(super) claims: Notify,
    /// The term or the incarnation has ended. That also wakes the readers, publishers and claims.
    pub(super) ended: Notify,
}

#[derive(Debug)]
pub(crate) struct ShardSlot {
    state: Mutex<State>,
    pub(super) incarnation: Incarnation,
    /// `None` for a memory stream.
    pub(super) log: Option<Arc<ShardLog>>,
    /// Whether the backend is a replica. The log asks that while the slot may be locked.
    pub(super) is_replicated: bool,
    pub(super) is_compacted: bool,
    size_limit: ArcSwapOption<SizeLimit>,
    pub(super) signals: Signals,
    pub(super) memory: ShardMemory,
    /// It covers only committed records, so it holds in all terms.
    pub(super) timestamps: parking_lot::Mutex<Searched>,
    /// It holds in all terms too.
    pub(super) records_near_jumps: parking_lot::Mutex<RecordsNearJumps>,
    /// When the last batch was published, in nanoseconds since 1970.
    last_published: AtomicU64,
}

impl ShardSlot {
    /// The slot of a memory stream's shard. No slot may be locked meanwhile.
    pub(super) fn in_memory(config: ShardConfig, memory: ShardMemory) -> Arc<Self> {
        let backend = Backend::Memory(MemoryBackend::new(config));
        let slot = Arc::new(Self::new(backend, None, None, memory));
        slot.memory.register(Arc::<Self>::downgrade(&slot));
        slot
    }

    /// Makes a slot with its log, and starts to open the log. No slot may be locked meanwhile.
    pub(super) fn with_log(
        volume: &Volume,
        credit_signals: &Arc<CreditSignals>,
        key: ShardKey,
        spec: &StreamSpec,
        memory: ShardMemory,
        backend: impl FnOnce(Arc<ShardLog>, &Weak<Self>) -> Backend,
    ) -> (Arc<Self>, Arc<ShardLog>) {
        let mut made = None;
        let slot = Arc::new_cyclic(|slot: &Weak<Self>| {
            let log = made.insert(volume.log(key, retention(spec), slot.clone()));
            let backend = backend(Arc::clone(log), slot);
            let credit_signals = spec.compaction.is_some().then(|| Arc::clone(credit_signals));
            Self::new(backend, Some(Arc::clone(log)), credit_signals, memory)
        });
        let log = made.expect("new_cyclic has run the closure");
        slot.memory.register(Arc::<Self>::downgrade(&slot));
        slot.set_rate_limit(spec);
        slot.size_limit.store(SizeLimit::of(spec).map(Arc::new));
        log.set_sync_interval(spec.sync_interval());
        volume.open(&log);
        (slot, log)
    }

    /// Only a compacted shard has `credit_signals`.
    fn new(
        backend: Backend,
        log: Option<Arc<ShardLog>>,
        credit_signals: Option<Arc<CreditSignals>>,
        memory: ShardMemory,
    ) -> Self {
        let is_compacted = credit_signals.is_some();
        let mut state = State::new(backend, credit_signals);
        // The window of ids counts before it has an id.
        state.count(&memory);
        Self {
            incarnation: state.backend.core().incarnation(),
            is_replicated: matches!(state.backend, Backend::Quorum(_)),
            state: Mutex::new(state),
            log,
            is_compacted,
            size_limit: ArcSwapOption::empty(),
            signals: Signals::default(),
            memory,
            records_near_jumps: parking_lot::Mutex::default(),
            timestamps: parking_lot::Mutex::default(),
            last_published: AtomicU64::new(0),
        }
    }

    /// The present term, if this broker serves the shard.
    pub(super) fn leadership(&self) -> Option<Arc<Leadership>> {
        self.lock().state.leadership.clone()
    }

    /// Locks the slot for a client of one term. Fails once that term is over.
    pub(super) fn lock_for(&self, leadership: &Arc<Leadership>) -> Result<Locked<'_>, Ended> {
        let locked = self.lock();
        match &locked.state.leadership {
            Some(present) if Arc::ptr_eq(present, leadership) => Ok(locked),
            Some(_) | None => Err(leadership.ended().unwrap_or(Ended::Term)),
        }
    }

    /// Gives the replica of a quorum shard an input, in whichever term. `None` once the replica is closed.
    pub(super) fn with_replica<T>(&self, input: impl FnOnce(&mut QuorumBackend) -> T) -> Option<T> {
        self.lock().update(|backend| match backend {
            Backend::Quorum(quorum) if !quorum.driver.is_closed() => Some(input(quorum)),
            Backend::Quorum(_) | Backend::Memory(_) | Backend::Durable(_) => None,
        })
    }

    /// Applies the stream's rate limit. A changed rate begins with a full bucket, because a debt from the former rate could last very long
    /// at the new one.
    pub(super) fn set_rate_limit(&self, spec: &StreamSpec) {
        let limit = spec.publish_bytes_per_second;
        let mut locked = self.lock();
        if locked.state.bucket.as_ref().map(TokenBucket::bytes_per_second) != limit {
            locked.state.bucket = limit.map(|limit| TokenBucket::new(limit, Instant::now()));
            drop(locked);
            self.signals.publishers.notify_waiters();
        }
    }

    /// Returns what a publisher has taken from the rate limit and not used. The bucket outlives a term, so this also works after the
    /// publisher's term has ended.
    pub(super) fn leave_rate_limit(&self, publisher: PublisherId, reserved: u32) {
        if let Some(bucket) = &mut self.lock().state.bucket {
            bucket.leave(publisher);
            bucket.refund(reserved.into());
        }
    }

    /// Applies a changed retention, rate limit, window of ids and size of the ring. Publishers are woken, because they are told the retention
    /// and the largest batch, which depends on that size.
    pub(super) fn change_spec(&self, spec: &StreamSpec) {
        if let Some(log) = &self.log {
            log.set_retention(retention(spec));
            self.size_limit.store(SizeLimit::of(spec).map(Arc::new));
            self.signals.publishers.notify_waiters();
        }
        self.set_rate_limit(spec);
        let mut locked = self.lock();
        // The ratio of a new codec would otherwise be lost in the count of earlier batches.
        locked.state.published = PublishedBytes::default();
        locked.state.ring_bytes = spec.ring_bytes;
        locked
            .state
            .backend
            .client_access()
            .set_ring_bytes(spec.ring_bytes);
        let window = limits(spec).id_window;
        locked.state.backend.client_access().set_id_window(window);
        let mut wake_ups = WakeUps::default();
        wake_ups
            .mailboxes
            .extend(locked.state.mailboxes.values().cloned());
        locked.unlock(None, wake_ups);
    }

    pub(super) fn record_publish(&self, now: Nanos) {
        // A clock that was set back must not make a busy shard look idle.
        self.last_published.fetch_max(now.0, Relaxed);
    }

    fn lock(&self) -> Locked<'_> {
        Locked {
            slot: self,
            state: self.state.lock().unwrap_or_else(fatal::poisoned),
        }
    }
}

impl Drop for ShardSlot {
    fn drop(&mut self) {
        self.lock().state.uncount(&self.memory);
    }
}

pub(super) fn limits(spec: &StreamSpec) -> Limits {
    Limits {
        id_window: IdWindow::at_least(spec.deduplication_window.unwrap_or(0)),
        ..Limits::default()
    }
}

pub(super) fn retention(spec: &StreamSpec) -> Retention {
    Retention {
        age: spec.retention_age(),
        bytes: retention_bytes(spec),
        keeps_unfinished: spec.keeps_unfinished(),
    }
}

/// The mailbox of the publisher that has locked the slot, and the list to which its acks go directly.
pub(super) type Caller<'a> = (&'a Mailbox, &'a mut Vec<AckEntry>);

/// A locked slot. Each method that changes the backend consumes it and ends in [`Self::unlock`], so no ack or wake-up is left behind.
pub(super) struct Locked<'a> {
    slot: &'a ShardSlot,
    state: MutexGuard<'a, State>,
}

impl Locked<'_> {
    pub(super) fn backend(&self) -> &Backend {
        &self.state.backend
    }

    pub(super) fn core(&self) -> &Shard {
        self.state.backend.core()
    }

    pub(super) fn published_bytes(&self) -> PublishedBytes {
        self.state.published
    }

    /// See [`Shard::admit`]. It runs for each batch, and causes no ack, wake-up or change of memory, so it skips [`Self::unlock`].
    pub(super) fn admit(mut self) -> Admission {
        if self.credit_is(PublishCredit::is_used_up) {
            return Admission::Wait;
        }
        self.state.backend.client_access().admit()
    }

    /// False for a shard without a limit.
    pub(super) fn credit_is(&self, test: impl FnOnce(PublishCredit) -> bool) -> bool {
        self.state.credit.as_ref().is_some_and(|credit| test(credit.left))
    }

    /// Whoever adds credit has to wake the publishers.
    pub(super) fn credit(&mut self) -> &mut Option<Credit> {
        &mut self.state.credit
    }

    /// Charges a batch to the rate limit, if there is one.
    pub(super) fn charge(&mut self, publisher: PublisherId, bytes: u32) -> Result<(), RateLimited> {
        let bucket = self.state.bucket.as_mut();
        bucket.map_or(Ok(()), |bucket| {
            bucket.take(publisher, bytes.into(), Instant::now())
        })
    }

    /// See [`TokenBucket::take_or_queue`].
    pub(super) fn charge_or_queue(mut self, publisher: PublisherId, bytes: u32) -> Result<(), Duration> {
        let bucket = self.state.bucket.as_mut();
        bucket.map_or(Ok(()), |bucket| {
            bucket.take_or_queue(publisher, bytes.into(), Instant::now())
        })
    }

    /// Like [`Self::update_as`], for a batch of `bytes` that was charged. A batch that the core does not append is refunded. Otherwise
    /// the batches behind a refused one, which all fail with a sequence gap, could use up the rate.
    pub(super) fn publish_as(
        mut self,
        caller: Caller<'_>,
        bytes: PublishedBytes,
        publish: impl FnOnce(&mut Backend) -> Publish,
    ) -> Publish {
        let state = &mut *self.state;
        let end = state.backend.core().end();
        let published = publish(&mut state.backend);
        let is_appended = state.backend.core().end() != end;
        if is_appended {
            state.published.plain += bytes.plain;
            state.published.stored += bytes.stored;
        }
        if let Some(credit) = &mut state.credit
            && is_appended
        {
            credit.spend(bytes.stored);
        }
        if let Some(bucket) = &mut state.bucket
            && !is_appended
            && !matches!(published, Publish::Wait(_) | Publish::Search { .. })
        {
            bucket.refund(bytes.stored);
        }
        self.unlock(Some(caller), WakeUps::default());
        published
    }

    /// Changes the backend, and unlocks.
    pub(super) fn update<T>(mut self, change: impl FnOnce(&mut Backend) -> T) -> T {
        let outcome = change(&mut self.state.backend);
        self.unlock(None, WakeUps::default());
        outcome
    }

    /// Does the same for a publisher, which takes its acks along and need not be woken for them.
    pub(super) fn update_as<T>(mut self, caller: Caller<'_>, change: impl FnOnce(&mut Backend) -> T) -> T {
        let outcome = change(&mut self.state.backend);
        self.unlock(Some(caller), WakeUps::default());
        outcome
    }

    /// Acks for the publisher of this mailbox go there until it is removed, or the term ends.
    pub(super) fn add_mailbox(&mut self, mailbox: Arc<Mailbox>) {
        self.state.mailboxes.insert(mailbox.publisher, mailbox);
    }

    pub(super) fn mailbox(&self, publisher: PublisherId) -> Option<Arc<Mailbox>> {
        self.state.mailboxes.get(&publisher).cloned()
    }

    pub(super) fn remove_mailbox(&mut self, publisher: PublisherId) {
        self.state.mailboxes.remove(&publisher);
    }

    /// `woken` is notified for this member of a group until it is removed, or the term ends.
    pub(super) fn add_member(&mut self, id: ConsumerId, woken: &Arc<Notify>) {
        self.state.members.insert(id, Arc::clone(woken));
    }

    pub(super) fn remove_member(&mut self, id: ConsumerId) {
        self.state.members.remove(&id);
    }

    pub(super) fn group_readers(&mut self) -> &mut BTreeMap<SubscriptionName, ReadState> {
        &mut self.state.group_readers
    }

    /// See [`Shard::add_filter`]. `woken` is notified for the filter until it is removed, or the term ends.
    pub(super) fn add_filter(
        &mut self,
        filter: KeyFilter,
        cursor: Option<CursorId>,
        woken: &Arc<Notify>,
    ) -> Result<FilterId, AttachError> {
        let id = self.state.backend.client_access().add_filter(filter, cursor)?;
        self.state.filters.insert(id, Arc::clone(woken));
        Ok(id)
    }

    pub(super) fn remove_filter(mut self, id: FilterId) {
        self.state.filters.remove(&id);
        self.update(|backend| backend.client_access().remove_filter(id));
    }

    /// Ends the incarnation: frees the ring and wakes all clients. The term goes on, so that batches which wait for their sync are
    /// still acknowledged.
    pub(super) fn end_incarnation(mut self) {
        let mut wake_ups = WakeUps::default();
        self.state.end(Ended::Incarnation, &mut wake_ups);
        self.state.backend.client_access().set_ring_bytes(0);
        self.unlock(None, wake_ups);
    }

    /// Completes a change. Acks are delivered under the lock, so that they keep their order. Tasks are woken afterwards.
    fn unlock(self, caller: Option<Caller<'_>>, mut wake_ups: WakeUps) {
        let Self { slot, mut state } = self;
        // A publisher that sees the end of the term relies on finding the term's last acks in its mailbox.
        state.deliver_effects(caller, &mut wake_ups);
        state.follow_term(&mut wake_ups);
        let has_synced = state.count(&slot.memory);
        drop(state);

        let signals = &slot.signals;
        wake(&wake_ups.mailboxes);
        wake_ups.tasks.iter().for_each(|task| task.notify_one());
        if wake_ups.readers || wake_ups.has_ended {
            signals.readers.notify_waiters();
        }
        // Publishers may wait because all shards together have too much that is not synced, of which the core knows nothing.
        if wake_ups.publishers || wake_ups.has_ended || has_synced {
            signals.publishers.notify_waiters();
        }
        if wake_ups.has_ended {
            signals.ended.notify_waiters();
            signals.claims.notify_waiters();
        }
        if has_synced {
            // Publishers may wait for memory that the ring could not free until now.
            slot.memory.mark_reclaimable();
            slot.memory.reclaim();
        }
    }
}
