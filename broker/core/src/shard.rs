//! One shard as its leader sees it: accepts batches, assigns offsets, releases acks, and serves cursors from the ring.

mod backlog;
mod client_access;
mod conditions;
mod control;
mod fence;
mod filters;
mod groups;
mod hosted;
mod ids;
mod last_errors;
mod read;
mod recovery;
mod repairs;
mod replicated;
mod transactions;

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::time::Duration;

use felix_wire::{
    Ack, AckEntry, Batch, BatchHeader, ErrorCode, Gap, Incarnation, IncomingBatch, Nanos, Offset, Origin,
    ProducerEpoch, ProducerId, Reached, Refusal, Sequence, ShardId, Stamp, Term,
};

use crate::acks::Acks;
use crate::attach::{Attach, AttachError, begin};
use crate::control::ControlStates;
use crate::cursor::{Cursor, CursorId, Delivery};
use crate::cursors::{Cursors, Dropped};
use crate::effect::{Effect, PublisherId};
use crate::filters::Filters;
use crate::groups::Groups;
use crate::history::History;
use crate::known_ids::KnownIds;
use crate::limits::Limits;
use crate::producers::{Producers, Verdict};
use crate::recent_keys::RecentKeys;
use crate::ring::cost;
use crate::state_size::StateSize;
use crate::transactions::TransactionRefusal;
pub use client_access::ClientAccess;
pub use groups::{GroupAccess, Requester};
pub use read::{LogStart, Source};
pub use replicated::{ReplicatedState, StateUpdate};

/// The configuration of a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShardConfig {
    /// The incarnation of the stream.
    pub incarnation: Incarnation,
    /// The shard's number in the stream.
    pub shard: ShardId,
    /// The leader's term.
    pub term: Term,
    /// The durability that an ack reports once the batch is synced.
    pub reached: Reached,
    /// The ring's budget in bytes, each batch counted with [`BATCH_OVERHEAD`](crate::BATCH_OVERHEAD).
    pub ring_bytes: u64,
    /// The other limits.
    pub limits: Limits,
}

/// The outcome of [`Shard::publish`].
#[derive(Debug)]
#[must_use]
pub enum Publish {
    /// The batch was accepted or refused; an [`Effect::Ack`] says which, now or later.
    Taken,
    /// An earlier attempt has stored the batch, or another batch its id; an [`Effect::Ack`] says where.
    Known,
    /// The batch was refused because of its producer's transaction. The reason holds once an [`Effect::Ack`] says `Fenced`.
    Refused(TransactionRefusal),
    /// The ring is full of batches that are not synced yet, or one of them has the same id. Try again after [`Effect::WakePublishers`].
    Wait(IncomingBatch),
    /// The key of a batch with a condition may have changed. Once the tail has reached `until`, run a [`KeySearch`](crate::KeySearch) from
    /// the condition's version on, [add its finding](IncomingBatch::add_finding), and try again.
    Search {
        /// The batch.
        batch: IncomingBatch,
        /// The shard has no record of the key from this offset on.
        until: Offset,
    },
}

/// Backpressure: whether a publisher may read its next batch from the network. A batch that has been read is in memory already and
/// is accepted. So publishers that read at the same time may each exceed by one batch what a blocking subscription allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// The publisher may read.
    Open,
    /// The publisher waits for [`Effect::WakePublishers`], holding neither bytes nor a memory permit.
    Wait,
}

/// A no-op control batch. Its Raft commit proves that its writer still led the quorum shard.
pub fn leader_batch(now: Nanos) -> IncomingBatch {
    IncomingBatch::control(now, b"leader", &[]).expect("the record is small")
}

/// What is known of a batch whose records were not read.
#[derive(Clone, Copy, Debug)]
pub struct UnreadBatch {
    /// Its producer and sequence number.
    pub origin: Origin,
    /// The number of its records.
    pub records: u64,
    /// Whether it announces an id.
    pub has_id: bool,
}

impl UnreadBatch {
    /// The batch that has this header.
    pub fn of(header: &BatchHeader) -> Self {
        Self {
            origin: header.origin,
            records: header.offsets(),
            has_id: header.has_id,
        }
    }
}

/// When a batch of requests has arrived.
#[derive(Clone, Copy, Debug)]
pub struct RequestTime {
    /// The wall time, with which the batch is stamped.
    pub wall: Nanos,
    /// The time of the clock that the groups' timeouts use.
    pub monotonic: Duration,
}

/// The state of one shard.
#[derive(Debug)]
pub struct Shard {
    config: ShardConfig,
    history: History,
    /// The term of the last batch.
    last_term: Term,
    /// The latest append time that was assigned. Its batch may have been lost in a failed sync.
    last_append_time: Nanos,
    /// The offset up to which every replica of a quorum shard has synced.
    synced_by_all: Offset,
    producers: Producers,
    ids: KnownIds,
    /// See [`ClientAccess::let_ids_grow`].
    ids_may_grow: bool,
    /// `None` unless the shard has had a condition lately.
    recent_keys: Option<Box<RecentKeys>>,
    control: ControlStates,
    acks: Acks,
    cursors: Cursors,
    filters: Filters,
    publishers_wait: bool,
    /// A waiting publisher has its batch in memory already.
    batch_waits: bool,
    /// How often a publisher was made to wait.
    waits: u64,
    log_failed: bool,
}

impl Shard {
    /// An empty shard.
    pub fn new(config: ShardConfig) -> Self {
        Self {
            config,
            history: History::new(Offset::ZERO),
            last_term: config.term,
            last_append_time: Nanos(0),
            synced_by_all: Offset::ZERO,
            producers: Producers::new(config.limits.max_producers),
            ids: KnownIds::default(),
            ids_may_grow: true,
            recent_keys: None,
            control: ControlStates::default(),
            acks: Acks::default(),
            cursors: Cursors::new(),
            filters: Filters::default(),
            publishers_wait: false,
            batch_waits: false,
            waits: 0,
            log_failed: false,
        }
    }

    /// Decides whether a publisher may read its next batch. The publisher asks before it reserves memory for the batch. If it has
    /// to wait, [`Effect::WakePublishers`] follows later.
    pub fn admit(&mut self) -> Admission {
        let waits = !self.log_failed
            && (self.cursors.find_blocking(self.history.end())
                || self.history.unsynced_bytes() > self.config.ring_bytes / 2
                || self.acks.len() >= self.config.limits.max_pending_acks);
        self.publishers_wait |= waits;
        self.waits += u64::from(waits);
        if waits { Admission::Wait } else { Admission::Open }
    }

    /// Registers a publisher of this producer, before its first batch. The shard does not forget the producer until the publisher
    /// is closed, so the caller limits the number of publishers: each takes at most 1.7 kB. If the producer has `sent_before` in
    /// this epoch and was forgotten, all its batches are refused, because they might be duplicates.
    pub fn open_publisher(&mut self, producer: ProducerId, epoch: ProducerEpoch, sent_before: bool) {
        self.producers.enter(producer, epoch, sent_before);
    }

    /// Lets a producer with an open publisher go on at `origin`, unless the shard has a batch of it. Batches before that count as forgotten
    /// duplicates, though they may never have been stored.
    pub fn adopt_producer(&mut self, origin: Origin) {
        self.producers.adopt(origin);
    }

    /// A producer that the shard does not know has stored nothing after this time. `None` if it has stored nothing at all.
    pub const fn forgotten_until(&self) -> Option<Nanos> {
        self.producers.forgotten_until()
    }

    /// Whether the shard may still have the offsets of all that a producer with an open publisher has stored since it became known. After
    /// a long absence it has only those of the last five batches, which are all that a Kafka client can retry.
    pub fn remembers_all_batches(&self, producer: ProducerId) -> bool {
        self.producers.remembers_all_batches(producer)
    }

    /// Whether the shard knows a producer with an open publisher in this epoch, and has no batch of it.
    pub fn is_new_producer(&self, producer: ProducerId, epoch: ProducerEpoch) -> bool {
        self.producers.is_new(producer, epoch)
    }

    /// The sequence that the shard expects next of a producer with an open publisher; `None` if it does not know the producer.
    pub fn next_sequence(&self, producer: ProducerId, epoch: ProducerEpoch) -> Option<Sequence> {
        self.producers.next_sequence(producer, epoch)
    }

    /// A publisher of this producer was closed at the time `now`. Waiting publishers have to call [`Self::admit`] again, because
    /// the shard does not know whether the closed one was the only one that waited.
    pub fn close_publisher(&mut self, producer: ProducerId, now: Nanos) {
        self.producers.leave(producer, now, self.tail());
        self.publishers_wait = false;
    }

    /// Forgets producers whose last publisher was closed before `gone_before`, until `bytes` are freed. If they send a batch again,
    /// the shard can no longer tell whether it is a duplicate.
    pub fn forget_producers(&mut self, gone_before: Nanos, bytes: u64) {
        let bytes = self.control.transactions.forget_ended(gone_before, bytes);
        self.producers.forget(gone_before, bytes);
    }

    /// Handles a batch of `publisher` at the time `now`: refuses it, recognizes it as a duplicate, or assigns its offsets and asks
    /// for it to be written.
    pub fn publish(
        &mut self,
        publisher: PublisherId,
        batch: IncomingBatch,
        now: Nanos,
        effects: &mut Vec<Effect>,
    ) -> Publish {
        let origin = batch.header().origin;
        let records = batch.header().offsets();
        let id = batch.id();
        let verdict = if self.log_failed {
            Verdict::Refuse(ErrorCode::LogFailed.into())
        } else {
            match self.control.transactions.check(&batch, &mut self.producers) {
                Ok(verdict) => id.map_or(verdict, |id| self.check_id(id, verdict)),
                Err(reason) => return self.refuse_in_transaction(publisher, batch, reason, now, effects),
            }
        };
        if let Some(failure) = self.check_condition(&batch, verdict, now) {
            return self.handle_condition_failure(publisher, batch, failure, now, effects);
        }
        let budget = self.config.ring_bytes;
        let needs_majority = self.config.reached == Reached::Quorum;
        match verdict {
            // A deposed leader lacks what its successors have stored, which may include this batch. So the refusal waits for the
            // Raft commit of a new batch, which only the current leader can get.
            Verdict::Refuse(refusal) if needs_majority && refusal.code == ErrorCode::SequenceGap => {
                return self.respond_as_leader(publisher, batch, Err(refusal), now, effects);
            }
            // It may also lack the markers of transactions.
            Verdict::Refuse(refusal)
                if needs_majority
                    && refusal.code == ErrorCode::Fenced
                    && batch.transaction_connection().is_some() =>
            {
                return self.respond_as_leader(publisher, batch, Err(refusal), now, effects);
            }
            Verdict::Duplicate(base) if needs_majority && batch.transaction_connection().is_some() => {
                return self.respond_as_leader(publisher, batch, self.stored(base), now, effects);
            }
            Verdict::Refuse(refusal) => self.refuse(publisher, refusal, effects),
            Verdict::Duplicate(base) => {
                self.respond(publisher, base.plus(records), self.stored(base), effects);
                return Publish::Known;
            }
            Verdict::KnownId(first) => return self.acknowledge_duplicate(publisher, batch, first, effects),
            // The size is checked after deduplication, so that a batch that was stored when the ring was larger is still
            // acknowledged.
            Verdict::Next if cost(batch.len()) > budget => {
                let refusal = Refusal {
                    code: ErrorCode::BatchTooLarge,
                    detail: budget,
                };
                self.refuse_unread(publisher, UnreadBatch::of(batch.header()), refusal, effects);
            }
            Verdict::Next if !self.has_capacity_for(batch.len()) => return self.make_wait(batch),
            Verdict::Next => {
                let base = self.end();
                if let Some(keys) = batch.keys() {
                    self.filters.key_lists.push(base, keys.clone());
                }
                effects.push(Effect::Write(self.append(batch, now)));
                self.producers.record(origin, records, base);
                self.record_id(id, base);
                self.respond(publisher, self.end(), self.stored(base), effects);
            }
        }
        Publish::Taken
    }

    /// Refuses a batch without checking for a duplicate: a damaged batch, or one that comes after the end of the stream.
    pub fn refuse(&mut self, publisher: PublisherId, refusal: Refusal, effects: &mut Vec<Effect>) {
        self.respond(publisher, self.tail(), Err(refusal), effects);
    }

    /// Responds to a batch whose body was skipped because there is no capacity for it. Only a batch with the next sequence number
    /// or a later one gets `refusal`. A duplicate is acknowledged; if it were refused, its producer would reuse its sequence
    /// numbers for other records.
    pub fn refuse_unread(
        &mut self,
        publisher: PublisherId,
        UnreadBatch {
            origin,
            records,
            has_id,
        }: UnreadBatch,
        refusal: Refusal,
        effects: &mut Vec<Effect>,
    ) {
        let refusal = match self.producers.check_sequence(origin, records) {
            // The producer of a transaction sends the batch again, or aborts.
            _ if self.control.transactions.knows(origin.producer) => refusal,
            Verdict::Duplicate(base) => {
                return self.respond(publisher, base.plus(records), self.stored(base), effects);
            }
            // Its id was a duplicate, and only the id leads to the offset. So the producer has to send it once more.
            Verdict::Refuse(own) if has_id && own.code == ErrorCode::DuplicateForgotten => refusal,
            Verdict::Refuse(own) if own.code != ErrorCode::SequenceGap => own,
            Verdict::Refuse(_) | Verdict::Next | Verdict::KnownId(_) => refusal,
        };
        self.refuse(publisher, refusal, effects);
    }

    /// The log is synced up to `offset`: releases acks, and moves the tail that readers see.
    pub fn synced_to(&mut self, offset: Offset, effects: &mut Vec<Effect>) {
        assert!(offset <= self.end(), "the log cannot be synced beyond its end");
        let former_tail = self.history.tail();
        if !self.history.sync_to(offset) {
            return;
        }
        self.control.transactions.sync_to(self.history.tail().offset);
        // This comes before the eviction, so that the cursors which it wakes pin their batches.
        self.filters
            .wake_matching(former_tail, &self.history, &mut self.cursors, effects);
        self.evict_beyond(self.config.ring_bytes);
        self.acks.release(self.tail(), effects);
        effects.push(Effect::WakeReaders);
        if !self.groups().is_empty() {
            self.with_groups(effects, Groups::on_synced);
        }
        self.wake_publishers(effects);
    }

    /// The log has failed and accepts no more. The outcome of the unsynced batches stays unknown.
    pub fn sync_failed(&mut self, effects: &mut Vec<Effect>) {
        self.log_failed = true;
        let tail = self.tail();
        self.history.drop_unsynced();
        self.filters.key_lists.remove_below(Offset(u64::MAX));
        self.producers.truncate(tail);
        self.ids.truncate(tail);
        self.control.truncate(tail);
        self.acks.fail_unsynced(tail);
        self.acks.release(tail, effects);
        self.wake_publishers(effects);
    }

    /// Attaches a subscription. Returns its cursor, and the first offset that its deliveries cover. If the ring no longer has that
    /// offset, the first delivery is a gap.
    pub fn attach(&mut self, attach: Attach) -> Result<(CursorId, Offset), AttachError> {
        let limit = self.config.limits.max_cursors;
        if self.cursors.len() >= limit {
            return Err(AttachError::TooMany { limit });
        }
        let attach = Attach {
            window: attach.window.min(self.config.ring_bytes).max(1),
            ..attach
        };
        let (next, opening_gap) = begin(&attach, self.config.incarnation, &self.history)?;
        let from = match opening_gap {
            None => next.offset,
            // The gap's offsets belong to a former incarnation. The current one is covered from offset 0.
            Some(gap) if gap.to.is_none() => Offset::ZERO,
            Some(gap) => gap.from,
        };
        let cursor = Cursor::new(&attach, next, &self.history, opening_gap, self.cursors.pinned());
        Ok((self.cursors.attach(cursor, &self.history), from))
    }

    /// Appends the subscription's next deliveries to `out`: gaps, and batches of at most `credit` plain bytes (but at least one batch
    /// if there is any credit). If there are none, wait for [`Effect::WakeReaders`].
    pub fn poll(
        &mut self,
        cursor: CursorId,
        credit: u64,
        out: &mut Vec<Delivery>,
        effects: &mut Vec<Effect>,
    ) {
        if self.cursors.poll(cursor, credit, &self.history, out) {
            self.wake_publishers(effects);
        }
    }

    /// Whether [`Self::poll`] would return something if there were credit.
    pub fn has_more(&self, cursor: CursorId) -> bool {
        self.cursors.has_more(cursor, &self.history)
    }

    /// Ends a subscription.
    pub fn detach(&mut self, cursor: CursorId, effects: &mut Vec<Effect>) {
        if self.cursors.detach(cursor, &self.history) {
            self.wake_publishers(effects);
        }
    }

    /// The gap for records that a subscription has lost, if it has not been delivered yet.
    pub fn pending_gap(&self, cursor: CursorId) -> Option<Gap> {
        self.cursors.pending_gap(cursor, &self.history)
    }

    /// Records dropped under each policy since the shard began, whether or not their gaps were delivered.
    pub fn dropped(&self) -> Dropped {
        self.cursors.dropped(&self.history)
    }

    /// Changes the ring's budget. Batches beyond it are evicted, now or as soon as they are synced.
    pub fn set_ring_bytes(&mut self, ring_bytes: u64) {
        self.config.ring_bytes = ring_bytes;
        self.evict_beyond(ring_bytes);
    }

    /// The offset after the last readable record (Kafka's high watermark).
    pub const fn tail(&self) -> Offset {
        self.history.tail().offset
    }

    /// The offset after the last record, synced or not (Kafka's log end offset).
    pub const fn end(&self) -> Offset {
        self.history.end().offset
    }

    /// The oldest readable batch of the ring.
    pub fn oldest_in_ring(&self) -> Option<&Batch> {
        self.history.oldest_synced().map(|oldest| &oldest.batch)
    }

    /// The incarnation of the stream.
    pub const fn incarnation(&self) -> Incarnation {
        self.config.incarnation
    }

    /// Bytes in the ring, within its budget.
    pub fn ring_bytes(&self) -> u64 {
        self.history.ring().bytes()
    }

    /// Bytes in the ring that the log has not synced yet.
    pub const fn unsynced_bytes(&self) -> u64 {
        self.history.unsynced_bytes()
    }

    /// Bytes that the ring has evicted and slow subscriptions still pin. A batch counts once, plus an overhead for each
    /// subscription that pins it.
    pub fn pinned_bytes(&self) -> u64 {
        self.cursors.pinned().get()
    }

    /// All bytes that the shard holds: the ring with the keys of its newest batches, the batches of slow subscriptions and of groups,
    /// control state, ids, and the state of producers without a publisher.
    pub fn held_bytes(&self) -> u64 {
        let batches = self.ring_bytes() + self.pinned_bytes() + self.groups().record_bytes();
        let state = self.producers.absent_bytes() + self.ids.bytes() + self.control.bytes();
        let recent_keys = self.recent_keys.as_ref().map_or(0, |keys| keys.bytes());
        batches + self.filters.key_lists.bytes() + recent_keys + state
    }

    /// The part of [`Self::held_bytes`] that is not records.
    pub fn state_size(&self) -> StateSize {
        StateSize::of(&self.control, &self.ids, &self.producers)
    }

    /// Memory is short: evicts the ring, forgets recent keys, then shrinks the windows of slow subscriptions, largest first, until `bytes` are freed.
    /// The records that they lose are counted and reported as gaps, as under their policies. Subscriptions with the policy `block`
    /// lose nothing. Last, groups drop the batches that they keep for redelivery.
    pub fn release_memory(&mut self, bytes: u64) {
        self.release(bytes, |_, _| true);
    }

    /// Like [`Self::release_memory`], but spares the subscriptions that lack only the newest batch. They may have had no time to read it.
    pub fn release_backlog(&mut self, bytes: u64) {
        self.release(bytes, Cursor::pins_backlog);
    }

    fn release(&mut self, bytes: u64, may_shrink: fn(&Cursor, &History) -> bool) {
        let target = self.held_bytes().saturating_sub(bytes);
        self.evict_beyond(0);
        // A busy shard keeps its keys. Each condition would otherwise search again for every new batch.
        if self.held_bytes() > target && self.tail() == self.end() {
            self.recent_keys = None;
        }
        let excess = self.held_bytes().saturating_sub(target);
        if excess > 0 {
            self.cursors.release_memory(excess, &self.history, may_shrink);
        }
        let excess = self.held_bytes().saturating_sub(target);
        self.control.groups.release_memory(excess);
    }

    /// Whether a publisher was made to wait and has not been woken yet.
    pub const fn publishers_wait(&self) -> bool {
        self.publishers_wait
    }

    /// Whether publishers wait because of this subscription, which needs the policy `block`. That is so if it lags by at least half
    /// its window and publishers have waited since the last call, or if `memory_is_short` and it pins batches. `seen` is the
    /// caller's copy of the count of waits: it begins as 0, and each call updates it.
    pub fn blocks_publishers(&self, cursor: CursorId, seen: &mut u64, memory_is_short: bool) -> bool {
        let waited = self.publishers_wait || self.waits != *seen;
        *seen = self.waits;
        (waited && self.cursors.is_half_full(cursor, self.history.end()))
            || (memory_is_short && self.cursors.pins_for_publishers(cursor))
    }

    /// Whether the batch fits into the ring after evicting synced batches.
    const fn has_capacity_for(&self, batch_len: usize) -> bool {
        self.history.unsynced_bytes() + cost(batch_len) <= self.config.ring_bytes
    }

    const fn make_wait(&mut self, batch: IncomingBatch) -> Publish {
        self.publishers_wait = true;
        self.batch_waits = true;
        Publish::Wait(batch)
    }

    /// Assigns the batch its offsets and appends it to the ring, which may evict older ones.
    fn append(&mut self, batch: IncomingBatch, now: Nanos) -> Batch {
        self.evict_beyond(self.config.ring_bytes.saturating_sub(cost(batch.len())));
        self.last_append_time = self.last_append_time.max(now);
        assert!(
            self.config.term >= self.last_term,
            "the terms of a log never go back"
        );
        self.note_keys(&batch, now);
        let base_offset = self.end();
        let batch = batch.stamp(&Stamp {
            incarnation: self.config.incarnation,
            shard: self.config.shard,
            term: self.config.term,
            previous_term: self.last_term,
            base_offset,
            append_time: self.last_append_time,
            synced: match self.config.reached {
                Reached::InMemory => Offset::ZERO,
                Reached::Synced => self.tail(),
                Reached::Quorum => self.synced_by_all,
            },
            id_window: self.config.limits.id_window,
        });
        self.last_term = self.config.term;
        self.history.push(batch.clone());
        batch
    }

    /// Evicts the oldest synced batches until the ring holds at most `bytes`.
    fn evict_beyond(&mut self, bytes: u64) {
        while self.ring_bytes() > bytes
            && let Some(oldest) = self.history.oldest_synced()
        {
            self.cursors.before_eviction(oldest, &self.history);
            self.history.evict_oldest();
        }
    }

    const fn stored(&self, base_offset: Offset) -> AckEntry {
        Ok(Ack {
            base_offset,
            reached: self.config.reached,
            duplicate: false,
            ancestor: None,
        })
    }

    /// Queues an ack or refusal. It is released in the order of the batches, once the log is synced up to `until`.
    fn respond(&mut self, publisher: PublisherId, until: Offset, entry: AckEntry, effects: &mut Vec<Effect>) {
        self.acks.push(publisher, until, entry);
        self.acks.release(self.tail(), effects);
    }

    fn wake_publishers(&mut self, effects: &mut Vec<Effect>) {
        if self.publishers_wait {
            self.publishers_wait = false;
            // A publisher that has a batch in memory is woken in any case: its batch may fit now, even if no further one is
            // admitted.
            let batch_waits = core::mem::take(&mut self.batch_waits);
            if self.admit() == Admission::Open || batch_waits {
                effects.push(Effect::WakePublishers);
            }
        }
    }
}
