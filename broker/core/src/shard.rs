//! One shard: the ordered log of a stream, as its leader sees it.

mod named;
mod read;
mod recall;
mod tables;

use alloc::vec::Vec;

use felix_wire::{
    Ack, AckEntry, Batch, ErrorCode, Gap, Incarnation, IncomingBatch, Nanos, Offset, Origin, ProducerEpoch,
    ProducerId, Reached, Refusal, ShardId, Stamp, Term,
};

use crate::acks::Acks;
use crate::attach::{Attach, AttachError, begin};
use crate::cursor::{Cursor, CursorId, Delivery};
use crate::cursors::{Cursors, Dropped};
use crate::effect::{Effect, PublisherId};
use crate::history::History;
use crate::limits::Limits;
use crate::names::NamedSubscriptions;
use crate::producers::{Producers, Verdict};
use crate::ring::cost;
pub use read::{LogStart, Source};
pub use tables::{Fact, Tables};

/// What a shard is made with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShardConfig {
    /// The life of the stream.
    pub incarnation: Incarnation,
    /// Which shard of it.
    pub shard: ShardId,
    /// The leader's term.
    pub term: Term,
    /// What an answer says once the log has said that a batch is safe.
    pub reached: Reached,
    /// The ring's budget in bytes, each batch counted with [`BATCH_OVERHEAD`](crate::BATCH_OVERHEAD).
    pub ring_bytes: u64,
    /// The other bounds.
    pub limits: Limits,
}

/// What became of a publish.
#[derive(Debug)]
#[must_use]
pub enum Publish {
    /// The batch was taken or refused; an [`Effect::Answer`] says which, now or later.
    Taken,
    /// An earlier try has stored it; an [`Effect::Answer`] says where.
    Known,
    /// The ring is full of what is not safe yet. Try again after [`Effect::WakePublishers`].
    Wait(IncomingBatch),
}

/// Whether a publisher may read its next batch. What has been read is in memory already and is taken, so publishers that
/// read at the same time may together exceed by a batch each what a blocking subscription allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Room {
    /// It may.
    Open,
    /// It waits for [`Effect::WakePublishers`], holding neither bytes nor a permit for them.
    Wait,
}

/// The control batch whose commit proves that its writer still led the quorum shard.
pub fn leader_batch(now: Nanos) -> IncomingBatch {
    IncomingBatch::control(now, b"leader", &[]).expect("the record is small")
}

/// The state of one shard.
#[derive(Debug)]
pub struct Shard {
    config: ShardConfig,
    history: History,
    /// That of the last batch.
    last_term: Term,
    /// The latest one that a batch was given. The batch may have been cut since.
    last_append_time: Nanos,
    /// What every copy of a quorum shard has synced.
    synced_by_all: Offset,
    producers: Producers,
    names: NamedSubscriptions,
    acks: Acks,
    cursors: Cursors,
    publishers_wait: bool,
    /// A publisher that was told to wait has its batch in memory already.
    batch_waits: bool,
    /// How often a publisher was told to wait.
    waits: u64,
    log_failed: bool,
}

impl Shard {
    /// An empty shard.
    pub fn new(config: ShardConfig) -> Self {
        Self {
            config,
            history: History::new(Offset::ZERO, config.term),
            last_term: config.term,
            last_append_time: Nanos(0),
            synced_by_all: Offset::ZERO,
            producers: Producers::new(config.limits.max_producers),
            names: NamedSubscriptions::default(),
            acks: Acks::default(),
            cursors: Cursors::new(),
            publishers_wait: false,
            batch_waits: false,
            waits: 0,
            log_failed: false,
        }
    }

    /// Says whether a publisher may read its next batch, which it asks before it takes memory for that. If it may not, it is woken later.
    pub fn ask_for_room(&mut self) -> Room {
        let waits = !self.log_failed
            && (self.cursors.find_blocking(self.history.end())
                || self.history.unsafe_bytes() > self.config.ring_bytes / 2
                || self.acks.len() >= self.config.limits.max_waiting_answers);
        self.publishers_wait |= waits;
        self.waits += u64::from(waits);
        if waits { Room::Wait } else { Room::Open }
    }

    /// A publisher of this producer was opened, which comes before its first batch. Until it is closed, the shard does not forget
    /// the producer, so the caller bounds the number of publishers: one takes 1.7 kB at most. Of one that has `sent_before` in
    /// this epoch and is forgotten nothing is taken: it might be stored already.
    pub fn open_publisher(&mut self, producer: ProducerId, epoch: ProducerEpoch, sent_before: bool) {
        self.producers.enter(producer, epoch, sent_before);
    }

    /// A publisher of this producer was closed at the time `now`. Those who were told to wait have to ask again: whether any is
    /// left, nobody knows here.
    pub fn close_publisher(&mut self, producer: ProducerId, now: Nanos) {
        self.producers.leave(producer, now);
        self.publishers_wait = false;
    }

    /// Forgets producers whose last publisher was closed before a point in time, until they take `bytes` less. Of what they send
    /// again nobody can say any more whether it is stored.
    pub fn forget_producers(&mut self, gone_before: Nanos, bytes: u64) {
        self.producers.forget(gone_before, bytes);
    }

    /// Takes a batch of `publisher` at the time `now`: refuses it, knows it already, or gives it a place and asks for
    /// it to be written.
    pub fn publish(
        &mut self,
        publisher: PublisherId,
        batch: IncomingBatch,
        now: Nanos,
        effects: &mut Vec<Effect>,
    ) -> Publish {
        let origin = batch.header().origin;
        let records = batch.header().offsets();
        let verdict = if self.log_failed {
            Verdict::Refuse(ErrorCode::LogFailed.into())
        } else {
            self.producers.judge(origin, records)
        };
        let budget = self.config.ring_bytes;
        let needs_majority = self.config.reached == Reached::Quorum;
        match verdict {
            // A deposed leader lacks what its successors have stored, which may include this batch. So the refusal waits for the
            // commit of a new batch, which only the current leader can get.
            Verdict::Refuse(refusal) if needs_majority && refusal.code == ErrorCode::SequenceGap => {
                if !self.has_room_for_control() {
                    return self.make_wait(batch);
                }
                effects.push(Effect::Write(self.append(leader_batch(now), now)));
                self.answer(publisher, self.end(), Err(refusal), effects);
            }
            Verdict::Refuse(refusal) => self.refuse(publisher, refusal, effects),
            Verdict::Duplicate(base) => {
                self.answer(publisher, base.plus(records), self.stored(base), effects);
                return Publish::Known;
            }
            // Asked only now: one that was stored when the ring was larger is known all the same.
            Verdict::Next if cost(batch.len()) > budget => {
                let refusal = Refusal {
                    code: ErrorCode::BatchTooLarge,
                    detail: budget,
                };
                self.refuse_unread(publisher, (origin, records), refusal, effects);
            }
            Verdict::Next if !self.has_room_for(batch.len()) => return self.make_wait(batch),
            Verdict::Next => {
                let base = self.end();
                effects.push(Effect::Write(self.append(batch, now)));
                self.producers.note(origin, records, base);
                self.answer(publisher, self.end(), self.stored(base), effects);
            }
        }
        Publish::Taken
    }

    /// Refuses a batch whatever the shard knows of it: a damaged one, or one that comes after the end of the stream.
    pub fn refuse(&mut self, publisher: PublisherId, refusal: Refusal, effects: &mut Vec<Effect>) {
        self.answer(publisher, self.tail(), Err(refusal), effects);
    }

    /// Answers a batch of so many records that there is no room to read. Only the expected one is refused with `refusal`, and
    /// what misses it: one that is stored already is not refused, or its producer would give its sequences to other records.
    pub fn refuse_unread(
        &mut self,
        publisher: PublisherId,
        (origin, records): (Origin, u64),
        refusal: Refusal,
        effects: &mut Vec<Effect>,
    ) {
        let refusal = match self.producers.judge(origin, records) {
            Verdict::Duplicate(base) => {
                return self.answer(publisher, base.plus(records), self.stored(base), effects);
            }
            Verdict::Refuse(own) if own.code != ErrorCode::SequenceGap => own,
            Verdict::Refuse(_) | Verdict::Next => refusal,
        };
        self.refuse(publisher, refusal, effects);
    }

    /// The log is safe up to `offset`: answers are released, readers see more.
    pub fn synced_to(&mut self, offset: Offset, effects: &mut Vec<Effect>) {
        assert!(offset <= self.end(), "the log cannot be safe beyond its end");
        if !self.history.make_safe(offset) {
            return;
        }
        self.let_go_beyond(self.config.ring_bytes);
        self.acks.release(self.tail(), effects);
        effects.push(Effect::WakeReaders);
        self.wake_publishers(effects);
    }

    /// The log failed and takes no more. What was not safe is unknown, for good.
    pub fn sync_failed(&mut self, effects: &mut Vec<Effect>) {
        self.log_failed = true;
        self.cut(self.tail(), ErrorCode::LogFailed, effects);
    }

    /// The log was cut at `offset`, which is not below the tail: another leader never saw what lay behind.
    pub fn truncate_to(&mut self, offset: Offset, effects: &mut Vec<Effect>) {
        assert!(offset >= self.tail(), "what is safe is never cut");
        self.cut(offset, ErrorCode::OutcomeUnknown, effects);
    }

    /// A new term begins; batches from here on carry it.
    pub fn begin_term(&mut self, term: Term) {
        assert!(term >= self.config.term, "terms never go back");
        self.config.term = term;
    }

    /// Attaches a subscription and says from which offset on it answers: a gap before what is kept is the first answer.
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
            // Its offsets are those of a former life; of this one all are answered for.
            Some(gap) if gap.to.is_none() => Offset::ZERO,
            Some(gap) => gap.from,
        };
        let cursor = Cursor::new(&attach, next, &self.history, opening_gap, self.cursors.pinned());
        Ok((self.cursors.attach(cursor, &self.history), from))
    }

    /// Hands out what the subscription is to be told next: batches of at most `credit` bytes (but one at least, if
    /// there is any credit) and gaps. Nothing means: wait for [`Effect::WakeReaders`].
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

    /// Whether [`Self::poll`] would hand out something if there were credit.
    pub fn has_more(&self, cursor: CursorId) -> bool {
        self.cursors.has_more(cursor, &self.history)
    }

    /// Ends a subscription.
    pub fn detach(&mut self, cursor: CursorId, effects: &mut Vec<Effect>) {
        if self.cursors.detach(cursor, &self.history) {
            self.wake_publishers(effects);
        }
    }

    /// What a subscription has lost and has not been told yet.
    pub fn open_gap(&self, cursor: CursorId) -> Option<Gap> {
        self.cursors.open_gap(cursor, &self.history)
    }

    /// Records dropped under each policy since the shard began, told or not.
    pub fn dropped(&self) -> Dropped {
        self.cursors.dropped(&self.history)
    }

    /// Changes the ring's budget. What lies beyond it is let go, now or as soon as it is safe.
    pub fn set_ring_bytes(&mut self, ring_bytes: u64) {
        self.config.ring_bytes = ring_bytes;
        self.let_go_beyond(ring_bytes);
    }

    /// The offset behind the last readable record.
    pub const fn tail(&self) -> Offset {
        self.history.tail().offset
    }

    /// The offset behind the last record.
    pub const fn end(&self) -> Offset {
        self.history.end().offset
    }

    /// The oldest readable batch of the ring.
    pub fn oldest_in_ring(&self) -> Option<&Batch> {
        self.history.oldest_safe().map(|oldest| &oldest.batch)
    }

    /// The life of the stream.
    pub const fn incarnation(&self) -> Incarnation {
        self.config.incarnation
    }

    /// Bytes in the ring, within its budget.
    pub fn ring_bytes(&self) -> u64 {
        self.history.ring().bytes()
    }

    /// Bytes in the ring that the log has yet to make safe.
    pub const fn unsafe_bytes(&self) -> u64 {
        self.history.unsafe_bytes()
    }

    /// Bytes that the ring has let go and slow subscriptions still hold. A batch that several hold counts once, what each
    /// needs to hold it for each.
    pub fn pinned_bytes(&self) -> u64 {
        self.cursors.pinned().get()
    }

    /// Bytes that the shard holds in all: ring, what slow subscriptions hold beside it, names, and what it remembers of producers that
    /// have no publisher.
    pub fn held_bytes(&self) -> u64 {
        self.ring_bytes() + self.pinned_bytes() + self.producers.absent_bytes() + self.names.bytes()
    }

    /// Memory is short: lets the ring go, then shortens the windows of slow subscriptions, largest first, until the shard
    /// holds `bytes` less. What they lose is a gap and counted, as under their policies; those that make publishers wait
    /// lose nothing.
    pub fn give_way(&mut self, bytes: u64) {
        let aim = self.held_bytes().saturating_sub(bytes);
        self.let_go_beyond(0);
        let excess = self.held_bytes().saturating_sub(aim);
        if excess > 0 {
            self.cursors.give_way(excess, &self.history);
        }
    }

    /// Whether a publisher was told to wait and not yet to go on.
    pub const fn publishers_wait(&self) -> bool {
        self.publishers_wait
    }

    /// Whether publishers wait because of this subscription, which makes publishers wait: it lags by half its window at least
    /// and publishers have waited since `seen`, or, where `memory_is_short`, it holds something beside the ring. `seen`
    /// becomes what it is now; it begins as 0.
    pub fn holds_back(&self, cursor: CursorId, seen: &mut u64, memory_is_short: bool) -> bool {
        let waited = self.publishers_wait || self.waits != *seen;
        *seen = self.waits;
        (waited && self.cursors.is_half_full(cursor, self.history.end()))
            || (memory_is_short && self.cursors.pins_for_publishers(cursor))
    }

    /// Whether the ring can take the batch by letting go of what is safe.
    const fn has_room_for(&self, batch_len: usize) -> bool {
        self.history.unsafe_bytes() + cost(batch_len) <= self.config.ring_bytes
    }

    const fn make_wait(&mut self, batch: IncomingBatch) -> Publish {
        self.publishers_wait = true;
        self.batch_waits = true;
        Publish::Wait(batch)
    }

    /// Gives the batch its place at the end, for which older ones may have to go.
    fn append(&mut self, batch: IncomingBatch, now: Nanos) -> Batch {
        self.let_go_beyond(self.config.ring_bytes.saturating_sub(cost(batch.len())));
        self.last_append_time = self.last_append_time.max(now);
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
        });
        self.last_term = self.config.term;
        self.history.push(batch.clone());
        batch
    }

    /// Lets the oldest safe batches go until the ring holds at most `bytes`.
    fn let_go_beyond(&mut self, bytes: u64) {
        while self.ring_bytes() > bytes
            && let Some(oldest) = self.history.oldest_safe()
        {
            self.cursors.keep(oldest, &self.history);
            self.history.let_go_oldest();
        }
    }

    const fn stored(&self, base_offset: Offset) -> AckEntry {
        Ok(Ack {
            base_offset,
            reached: self.config.reached,
        })
    }

    /// Gives an answer when the log is safe up to `until`, in the order of the batches.
    fn answer(&mut self, publisher: PublisherId, until: Offset, entry: AckEntry, effects: &mut Vec<Effect>) {
        self.acks.push(publisher, until, entry);
        self.acks.release(self.tail(), effects);
    }

    /// Forgets all from `offset` on.
    fn cut(&mut self, offset: Offset, code: ErrorCode, effects: &mut Vec<Effect>) {
        self.history.cut_behind(offset);
        self.last_term = self.history.last_term();
        self.producers.truncate(self.end());
        self.names.cut(self.end());
        self.acks.fail_behind(self.end(), code);
        self.acks.release(self.tail(), effects);
        self.wake_publishers(effects);
    }

    fn wake_publishers(&mut self, effects: &mut Vec<Effect>) {
        if self.publishers_wait {
            self.publishers_wait = false;
            // Whoever has a batch in memory asks again in any case: it may fit now, room for further ones or not.
            let batch_waits = core::mem::take(&mut self.batch_waits);
            if self.ask_for_room() == Room::Open || batch_waits {
                effects.push(Effect::WakePublishers);
            }
        }
    }
}
