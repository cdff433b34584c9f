//! Compares a shard with a model that is too simple to be wrong: the model keeps the whole history, evaluates every policy at each
//! step, and has no optimizations. Publishers retry, skip and fence each other; the log syncs at once, late, in pieces, or fails;
//! subscriptions attach, read a little, and detach.

use std::{
    collections::{BTreeMap, VecDeque},
    ops::Range,
};

use crate::support::{INCARNATION, batch, cost, origin, shard};
use felix_core::{Admission, Attach, CursorId, Delivery, Effect, Publish, PublisherId, Shard, sync_at_once};
use felix_wire::{
    Ack, AckEntry, Batch, ErrorCode, Gap, GapReason, Incarnation, IncomingBatch, Lost, Nanos, Offset, Origin,
    ProducerEpoch, ProducerId, Reached, Refusal, SlowPolicy, Start,
};
use proptest::prelude::*;
use proptest::sample::Index;

/// The ring's budget at first, and the smallest and largest one that it is changed to.
const RING: u64 = 5_000;
const RINGS: Range<u64> = 2_500..7_500;
/// Each of these producers has an open publisher all the time.
const PRODUCERS: Range<u128> = 0..3;
/// Three records of 300 bytes, their heads, the batch's header and its cost beside.
const LARGEST_BATCH: u64 = 1_400;

/// One thing that happens to a shard.
#[derive(Clone, Debug)]
enum Step {
    Publish {
        producer: u128,
        kind: Sent,
        records: u32,
        value_len: usize,
    },
    Sync(Index),
    Fail,

    Attach {
        start: Wanted,
        policy: SlowPolicy,
        window: u64,
    },
    Poll {
        cursor: Index,
        credit: u64,
    },
    Detach(Index),
    Resize(u64),
    GiveWay,
}

#[derive(Clone, Debug)]
enum Sent {
    Next,
    Again(Index),
    TooFar,
    OldEpoch,
    NewEpoch,
    Damaged,
}

#[derive(Clone, Debug)]
enum Wanted {
    Latest,
    Earliest,
    Offset(Index),
    FormerLife,
}

fn step() -> impl Strategy<Value = Step> {
    let sent = prop_oneof![
        12 => Just(Sent::Next),
        2 => any::<Index>().prop_map(Sent::Again),
        1 => Just(Sent::TooFar),
        1 => Just(Sent::OldEpoch),
        1 => Just(Sent::NewEpoch),
        1 => Just(Sent::Damaged),
    ];
    let wanted = prop_oneof![
        3 => Just(Wanted::Latest),
        2 => Just(Wanted::Earliest),
        2 => any::<Index>().prop_map(Wanted::Offset),
        1 => Just(Wanted::FormerLife),
    ];
    let policy = prop_oneof![
        1 => Just(SlowPolicy::Block),
        4 => Just(SlowPolicy::DropNew),
        4 => Just(SlowPolicy::DropOld),
    ];
    prop_oneof![
        60 => (PRODUCERS, sent, 1..4_u32, 0..300_usize).prop_map(|(producer, kind, records, value_len)| {
            Step::Publish { producer, kind, records, value_len }
        }),
        20 => any::<Index>().prop_map(Step::Sync),

        4 => (wanted, policy, 1..4_000_u64).prop_map(|(start, policy, window)| {
            Step::Attach { start, policy, window }
        }),
        20 => (any::<Index>(), 0..3_000_u64).prop_map(|(cursor, credit)| Step::Poll { cursor, credit }),
        2 => any::<Index>().prop_map(Step::Detach),
        2 => RINGS.prop_map(Step::Resize),
        1 => Just(Step::GiveWay),
    ]
}

/// A batch in the model's history.
#[derive(Clone)]
struct Kept {
    base: u64,
    next: u64,
    start_bytes: u64,
    end_bytes: u64,
    origin: Origin,
    /// The batch from the shard's `Effect::Write`.
    batch: Batch,
}

/// The model of a subscription: what it ought to be delivered.
struct Reader {
    id: CursorId,
    policy: SlowPolicy,
    window: u64,
    /// The next offset, and where its batch begins in bytes.
    next: u64,
    next_bytes: u64,
    initial_backlog: u64,
    /// For `drop_old` after memory was short: its window until the next gap. It keeps what others pin anyway.
    shrunk_to: Option<u64>,
    /// Bytes that were not synced yet when it was attached: publishers were not blocked for these.
    unsafe_before: u64,
    /// For `drop_new`, and for `drop_old` after memory was short: everything from here on is dropped until all earlier batches are
    /// read.
    full_at: Option<u64>,
    opening_gaps: VecDeque<Gap>,
}

struct World {
    shard: Shard,
    memory: bool,
    ring: u64,
    history: Vec<Kept>,
    /// Number of batches of the history that are synced.
    synced: usize,
    /// Number of batches of the history that the ring has evicted, so that the newest fit.
    evicted: usize,
    failed: bool,
    readers: Vec<Reader>,
    /// Per publisher, in order: the synced offset that each ack needs, and the ack.
    expected: BTreeMap<u64, VecDeque<(u64, AckEntry)>>,
    /// Batches as they were sent, per producer, in its present epoch.
    sent: BTreeMap<u128, Vec<(Origin, u32, usize)>>,
    epochs: BTreeMap<u128, u32>,
    reported: [u64; 2],
    waiting: bool,
}

impl World {
    fn new(memory: bool) -> Self {
        let mut shard = shard(RING);
        PRODUCERS.for_each(|producer| shard.open_publisher(ProducerId(producer), ProducerEpoch(1), false));
        Self {
            shard,
            memory,
            ring: RING,
            history: Vec::new(),
            synced: 0,
            evicted: 0,
            failed: false,
            readers: Vec::new(),
            expected: BTreeMap::new(),
            sent: BTreeMap::new(),
            epochs: PRODUCERS.map(|producer| (producer, 1)).collect(),
            reported: [0; 2],
            waiting: false,
        }
    }

    fn end(&self) -> (u64, u64) {
        self.history
            .last()
            .map_or((0, 0), |kept| (kept.next, kept.end_bytes))
    }

    fn tail(&self) -> (u64, u64) {
        self.history[..self.synced]
            .last()
            .map_or((0, 0), |kept| (kept.next, kept.end_bytes))
    }

    fn take(&mut self, step: &Step) {
        match step {
            Step::Publish {
                producer,
                kind,
                records,
                value_len,
            } => {
                self.publish(*producer, kind, *records, *value_len);
            }
            Step::Sync(index) => self.sync(index),
            Step::Fail => self.fail(),

            Step::Attach {
                start,
                policy,
                window,
            } => self.attach(start, *policy, *window),
            Step::Poll { cursor, credit } => self.poll(cursor, *credit),
            Step::Detach(index) => self.detach(index),
            Step::Resize(ring) => self.resize(*ring),
            Step::GiveWay => self.release_memory(),
        }
        self.check();
    }

    fn publish(&mut self, producer: u128, kind: &Sent, records: u32, value_len: usize) {
        if self.shard.admit() == Admission::Wait {
            return;
        }
        if matches!(kind, Sent::Damaged) {
            return self.refuse(producer);
        }
        let epoch = self.epochs[&producer];
        let sent = self.sent.entry(producer).or_default();
        let next = sent
            .last()
            .map_or(0, |(origin, records, _)| origin.sequence.0 + u64::from(*records));
        let (origin, records, value_len) = match kind {
            Sent::Next => (origin(producer, epoch, next), records, value_len),
            Sent::Again(index) if !sent.is_empty() => sent[index.index(sent.len())],
            Sent::Again(_) | Sent::TooFar | Sent::Damaged => {
                (origin(producer, epoch, next + 1), records, value_len)
            }
            Sent::OldEpoch => (
                origin(producer, epoch.saturating_sub(1), next),
                records,
                value_len,
            ),
            Sent::NewEpoch => (origin(producer, epoch + 1, 0), records, value_len),
        };
        let batch = batch(origin, records, value_len);
        let mut effects = Vec::new();
        let judged = self.check_sequence(origin, records, next, epoch);
        let may_wait = judged == Ok(None);
        let must_wait = may_wait && self.must_wait(&batch);
        let publish = self
            .shard
            .publish(PublisherId(producer as u64), batch, Nanos(7), &mut effects);
        assert_eq!(matches!(publish, Publish::Wait(_)), must_wait);
        assert_eq!(matches!(publish, Publish::Known), matches!(judged, Ok(Some(_))));
        self.waiting |= must_wait;
        if must_wait {
            assert_eq!(effects, []);
            return;
        }
        let tail = self.tail().0;
        let end = self.end().0;
        let (until, entry) = match judged {
            Err(refusal) => (tail, Err(refusal)),
            Ok(Some(base)) => (base + u64::from(records), stored(base)),
            Ok(None) => {
                self.record_sent(producer, origin, records, value_len);
                self.record_stored(origin, &mut effects);
                (end + u64::from(records), stored(end))
            }
        };
        self.expected
            .entry(producer as u64)
            .or_default()
            .push_back((until, entry));
        if self.memory {
            sync_at_once(&mut self.shard, &mut effects);
            self.see_synced(self.history.len());
        }
        self.check_effects(effects);
    }

    /// Has the shard refuse a batch without seeing it.
    fn refuse(&mut self, producer: u128) {
        let refusal = Refusal::from(ErrorCode::InvalidBatch);
        let expected = self.expected.entry(producer as u64).or_default();
        expected.push_back((
            self.history[..self.synced].last().map_or(0, |kept| kept.next),
            Err(refusal),
        ));
        let mut effects = Vec::new();
        self.shard
            .refuse(PublisherId(producer as u64), refusal, &mut effects);
        self.check_effects(effects);
    }

    /// What the rules say about a batch: refused, a duplicate, or the next one.
    fn check_sequence(
        &self,
        origin: Origin,
        records: u32,
        next: u64,
        epoch: u32,
    ) -> Result<Option<u64>, Refusal> {
        let refuse = |code, detail| Err(Refusal { code, detail });
        if self.failed {
            return refuse(ErrorCode::LogFailed, 0);
        }
        let sequence = origin.sequence.0;
        if origin.epoch.0 < epoch {
            return refuse(ErrorCode::Fenced, u64::from(epoch));
        }
        let next = if origin.epoch.0 > epoch { 0 } else { next };
        if sequence == next {
            return Ok(None);
        }
        if sequence > next {
            return refuse(ErrorCode::SequenceGap, next);
        }
        let known = self.history.iter().rev().find(|kept| kept.origin == origin);
        assert!(known.is_none_or(|kept| kept.next - kept.base == u64::from(records)));
        known.map_or_else(
            || refuse(ErrorCode::DuplicateForgotten, 0),
            |kept| Ok(Some(kept.base)),
        )
    }

    fn record_sent(&mut self, producer: u128, origin: Origin, records: u32, value_len: usize) {
        self.epochs.insert(producer, origin.epoch.0);
        let sent = self.sent.entry(producer).or_default();
        if origin.sequence.0 == 0 {
            sent.clear();
        }
        sent.push((origin, records, value_len));
    }

    fn record_stored(&mut self, origin: Origin, effects: &mut [Effect]) {
        let Some(Effect::Write(batch)) = effects.first() else {
            panic!("a batch is to be written")
        };
        let (base, start_bytes) = self.end();
        assert_eq!(batch.base_offset(), Offset(base), "offsets are dense");
        assert_eq!(batch.header().origin, origin);
        let end_bytes = start_bytes + batch.len() as u64 + felix_core::BATCH_OVERHEAD;
        let next = batch.next_offset().0;
        self.history.push(Kept {
            base,
            next,
            start_bytes,
            end_bytes,
            origin,
            batch: batch.clone(),
        });
        self.evict_beyond();
    }

    /// The ring keeps the newest batches that fit, and those that are not synced.
    fn evict_beyond(&mut self) {
        let end = self.end().1;
        let kept = self
            .history
            .partition_point(|kept| end - kept.start_bytes > self.ring);
        self.evicted = self.evicted.max(kept.min(self.synced));
    }

    fn resize(&mut self, ring: u64) {
        self.ring = ring;
        self.shard.set_ring_bytes(ring);
        self.evict_beyond();
        // A publisher that waits for a ring that has since grown is woken by the next sync.
        self.waiting &= self.is_not_admitted();
    }

    /// Memory is so short that only unsynced batches are kept, and those that blocking subscriptions need.
    fn release_memory(&mut self) {
        self.shard.release_memory(u64::MAX);
        self.evicted = self.synced;
        let (tail, tail_bytes) = self.tail();
        let blocks = |reader: &&Reader| reader.policy == SlowPolicy::Block && reader.next < tail;
        let blocking = self.readers.iter().filter(blocks);
        // Other subscriptions do not lose what a blocking one pins anyway.
        let held = blocking.map(|reader| reader.next_bytes).min();
        let history = &self.history[..self.synced];
        for reader in &mut self.readers {
            let behind_loss = match reader.pending_loss(history) {
                Some((from, to)) if from == reader.next => history.iter().find(|kept| kept.base == to),
                _ => None,
            };
            let holds_from = behind_loss.map_or(reader.next_bytes, |kept| kept.start_bytes);
            let frees = held.is_none_or(|held| holds_from < held);
            if reader.policy == SlowPolicy::Block || reader.next == tail || !frees {
                continue;
            }
            match held {
                Some(held) if reader.policy == SlowPolicy::DropOld && reader.full_at.is_none() => {
                    reader.shrunk_to = Some(tail_bytes - held);
                }
                _ => reader.full_at = Some(reader.next),
            }
        }
        assert!(self.shard.pinned_bytes() == 0 || held.is_some());
    }

    /// Whether a batch that has been read has to wait, computed from the whole history.
    fn must_wait(&self, batch: &IncomingBatch) -> bool {
        self.end().1 - self.tail().1 + cost(batch) > self.ring
    }

    /// Whether publishers have to wait before they read.
    fn is_not_admitted(&self) -> bool {
        let end = self.end().1;
        let tail = self.tail().1;
        let blocks = |reader: &Reader| {
            reader.policy == SlowPolicy::Block
                && end - reader.next_bytes >= reader.window + reader.initial_backlog
        };
        !self.failed && (self.readers.iter().any(blocks) || end - tail > self.ring / 2)
    }

    fn sync(&mut self, index: &Index) {
        let to = self.synced + index.index(self.history.len() - self.synced + 1);
        let offset = self.history[..to].last().map_or(0, |kept| kept.next);
        let mut effects = Vec::new();
        self.shard.synced_to(Offset(offset), &mut effects);
        self.see_synced(to);
        self.check_effects(effects);
    }

    /// The tail moves, and with it what slow readers have lost.
    fn see_synced(&mut self, synced: usize) {
        while self.synced < synced {
            self.synced += 1;
            self.evict_beyond();
            let tail = self.tail().1;
            let history = &self.history[..self.synced];
            for reader in self
                .readers
                .iter_mut()
                .filter(|reader| reader.policy == SlowPolicy::DropNew)
            {
                if reader.full_at.is_none() && reader.lags(tail) {
                    let unread: Vec<_> = history.iter().filter(|kept| kept.next > reader.next).collect();
                    let fits = |kept: &&&Kept| kept.end_bytes <= reader.next_bytes + reader.window;
                    let last = unread.iter().rev().find(fits).unwrap_or(&unread[0]);
                    // A window that one batch overflows keeps that batch: nothing is lost yet.
                    reader.full_at = (last.end_bytes < tail).then_some(last.next);
                }
            }
        }
    }

    fn fail(&mut self) {
        let mut effects = Vec::new();
        self.shard.sync_failed(&mut effects);
        self.failed = true;
        self.forget_from(self.synced, ErrorCode::LogFailed);
        self.check_effects(effects);
    }

    fn forget_from(&mut self, kept: usize, code: ErrorCode) {
        let lost = self.history.split_off(kept);
        let end = self.end().0;
        for batch in lost.iter().rev() {
            let producer = batch.origin.producer.0;
            let sent = self.sent.get_mut(&producer).unwrap();
            if batch.origin.epoch.0 == self.epochs[&producer] {
                sent.pop();
            }
        }
        for (until, entry) in self
            .expected
            .values_mut()
            .flatten()
            .filter(|(until, _)| *until > end)
        {
            *until = end;
            // This includes refusals, because they may depend on what was truncated.
            *entry = Err(code.into());
        }
    }

    fn attach(&mut self, wanted: &Wanted, policy: SlowPolicy, window: u64) {
        let (tail, tail_bytes) = self.tail();
        let oldest = self.history[..self.synced].get(self.evicted);
        let earliest = oldest.map_or((tail, tail_bytes), |kept| (kept.base, kept.start_bytes));
        let (start, incarnation) = match wanted {
            Wanted::Latest => (Start::Latest, Incarnation(0)),
            Wanted::Earliest => (Start::Earliest, Incarnation(0)),
            Wanted::Offset(index) => (
                Start::Offset(Offset(index.index(tail as usize + 1) as u64)),
                INCARNATION,
            ),
            Wanted::FormerLife => (Start::Offset(Offset(tail + 5)), Incarnation(6)),
        };
        let mut opening_gaps = VecDeque::new();
        let not_kept = |from: Offset| Gap {
            from,
            to: Some(Offset(earliest.0)),
            reason: GapReason::NotKept,
            lost: Lost::AtMost(earliest.0 - from.0),
        };
        let (next, next_bytes) = match start {
            Start::Latest => (tail, tail_bytes),
            Start::Earliest | Start::Time(_) => earliest,
            Start::Offset(from) if incarnation != INCARNATION => {
                let reason = GapReason::FormerIncarnation;
                opening_gaps.push_back(Gap {
                    from,
                    to: None,
                    reason,
                    lost: Lost::Unknown,
                });
                if earliest.0 > 0 {
                    opening_gaps.push_back(not_kept(Offset(0)));
                }
                earliest
            }
            Start::Offset(from) if from.0 < earliest.0 => {
                opening_gaps.push_back(not_kept(from));
                earliest
            }
            Start::Offset(from) => {
                let holder = self.history[..self.synced].iter().find(|kept| kept.next > from.0);
                (from.0, holder.map_or(tail_bytes, |kept| kept.start_bytes))
            }
        };
        let (id, from) = self
            .shard
            .attach(Attach {
                start,
                incarnation,
                policy,
                window,
            })
            .unwrap();
        // Evicted offsets are covered too, by the gap. Offsets of a former incarnation do not count in this one.
        let answered = opening_gaps.iter().find(|gap| gap.to.is_some());
        assert_eq!(from, answered.map_or(Offset(next), |gap| gap.from));
        let initial_backlog = tail_bytes - next_bytes;
        let window = window.min(self.ring);
        self.readers.push(Reader {
            id,
            policy,
            window,
            next,
            next_bytes,
            initial_backlog,
            shrunk_to: None,
            unsafe_before: self.history.last().map_or(0, |kept| kept.end_bytes) - tail_bytes,
            full_at: None,
            opening_gaps,
        });
    }

    fn poll(&mut self, index: &Index, credit: u64) {
        if self.readers.is_empty() {
            return;
        }
        let at = index.index(self.readers.len());
        let mut out = Vec::new();
        let mut effects = Vec::new();
        let id = self.readers[at].id;
        let has_more = self.shard.has_more(id);
        self.shard.poll(id, credit, &mut out, &mut effects);
        assert_eq!(!out.is_empty(), has_more && credit > 0);
        let bytes = out.iter().map(|delivery| match delivery {
            Delivery::Batch { batch, .. } => batch.len() as u64,
            Delivery::Gap(_) => 0,
        });
        let bytes: Vec<_> = bytes.collect();
        let all: u64 = bytes.iter().sum();
        assert!(
            all <= credit || bytes.iter().filter(|bytes| **bytes > 0).count() == 1,
            "credit is respected"
        );
        if credit > 0 && out.is_empty() {
            assert_eq!(self.expect_next(at), None, "a reader is not left waiting");
        }
        for delivery in out {
            assert_eq!(Some(delivery), self.expect_next(at));
        }
        self.check_effects(effects);
    }

    /// The next delivery that a reader ought to get.
    fn expect_next(&mut self, at: usize) -> Option<Delivery> {
        let (tail, tail_bytes) = self.tail();
        let reader = &mut self.readers[at];
        if let Some(gap) = reader.opening_gaps.pop_front() {
            return Some(Delivery::Gap(gap));
        }
        let history = &self.history[..self.synced];
        if let Some((from, to)) = reader.pending_loss(history)
            && from == reader.next
        {
            let reason = if reader.policy == SlowPolicy::DropNew {
                GapReason::DropNew
            } else {
                GapReason::DropOld
            };
            self.reported[usize::from(reader.policy == SlowPolicy::DropOld)] += to - from;
            let holder = history.iter().find(|kept| kept.base == to);
            reader.next = to;
            reader.next_bytes = holder.map_or(tail_bytes, |kept| kept.start_bytes);
            reader.full_at = None;
            reader.initial_backlog = 0;
            reader.shrunk_to = None;
            let lost = Lost::Exactly(to - from);
            return Some(Delivery::Gap(Gap {
                from: Offset(from),
                to: Some(Offset(to)),
                reason,
                lost,
            }));
        }
        if reader.next == tail {
            return None;
        }
        let kept = history.iter().find(|kept| kept.next > reader.next)?;
        let from = Offset(reader.next);
        reader.next = kept.next;
        reader.next_bytes = kept.end_bytes;
        reader.initial_backlog = reader.initial_backlog.min(tail_bytes - kept.end_bytes);
        Some(Delivery::Batch {
            from,
            to: Offset(kept.next),
            batch: kept.batch.clone(),
        })
    }

    fn detach(&mut self, index: &Index) {
        if self.readers.is_empty() {
            return;
        }
        let reader = self.readers.swap_remove(index.index(self.readers.len()));
        if let Some((from, to)) = reader.pending_loss(&self.history[..self.synced]) {
            self.reported[usize::from(reader.policy == SlowPolicy::DropOld)] += to - from;
        }
        let mut effects = Vec::new();
        self.shard.detach(reader.id, &mut effects);
        self.check_effects(effects);
    }

    /// Checks that acks come in order and not before their sync, and that waiting tasks are woken.
    fn check_effects(&mut self, effects: Vec<Effect>) {
        let tail = self.tail().0;
        let mut woken = false;
        for effect in effects {
            match effect {
                Effect::Ack { publisher, entry } => {
                    let (until, expected) = self.expected.get_mut(&publisher.0).unwrap().pop_front().unwrap();
                    assert!(until <= tail, "an ack before its batch is synced");
                    assert_eq!(entry, expected);
                }
                Effect::WakePublishers => woken = true,
                Effect::Write(_)
                | Effect::Answer { .. }
                | Effect::WakeReaders
                | Effect::WakeFilter(_)
                | Effect::WakeMember(_) => {}
            }
        }
        if self.waiting && !self.is_not_admitted() {
            assert!(woken, "a publisher is not left waiting");
            self.waiting = false;
        }
    }

    /// Checks the invariants after every step.
    fn check(&mut self) {
        assert_eq!(
            (self.shard.tail(), self.shard.end()),
            (Offset(self.tail().0), Offset(self.end().0))
        );
        let unsynced_bytes = self.end().1 - self.tail().1;
        assert!(self.shard.ring_bytes() <= self.ring.max(unsynced_bytes));
        let admission = if self.is_not_admitted() {
            Admission::Wait
        } else {
            Admission::Open
        };
        assert_eq!(self.shard.admit(), admission);
        self.waiting |= admission == Admission::Wait;
        let mut dropped = self.reported;
        for reader in &self.readers {
            let loss = reader.pending_loss(&self.history[..self.synced]);
            let gap = self.shard.pending_gap(reader.id);
            assert_eq!(gap.map(|gap| (gap.from.0, gap.to.unwrap().0)), loss);
            dropped[usize::from(reader.policy == SlowPolicy::DropOld)] +=
                loss.map_or(0, |(from, to)| to - from);
        }
        let counted = self.shard.dropped();
        assert_eq!([counted.drop_new, counted.drop_old], dropped);
        // Beside its allowed lag, a cursor may pin the batch that overflows its window and the one that the ring evicted for it.
        let allowed = self
            .readers
            .iter()
            .map(|reader| reader.window + reader.initial_backlog + reader.unsafe_before + 2 * LARGEST_BATCH);
        let windows: u64 = allowed.sum();
        assert!(
            self.shard.pinned_bytes() <= windows,
            "cursors hold their windows and no more"
        );
        if self.synced == self.history.len() {
            assert!(
                self.expected.values().all(VecDeque::is_empty),
                "all acks are released"
            );
        }
    }
}

impl Reader {
    fn lags(&self, tail_bytes: u64) -> bool {
        let allowed = self.shrunk_to.unwrap_or(self.window + self.initial_backlog);
        tail_bytes - self.next_bytes > allowed
    }

    fn pending_loss(&self, history: &[Kept]) -> Option<(u64, u64)> {
        let last = history.last()?;
        if let Some(from) = self.full_at {
            return Some((from, last.next));
        }
        if self.policy != SlowPolicy::DropOld || !self.lags(last.end_bytes) {
            return None;
        }
        let window = self.shrunk_to.unwrap_or(self.window);
        let fits = |kept: &&Kept| last.end_bytes - kept.start_bytes <= window;
        let to = history.iter().find(fits).unwrap_or(last).base;
        (to > self.next).then_some((self.next, to))
    }
}

fn stored(base: u64) -> AckEntry {
    Ok(Ack {
        base_offset: Offset(base),
        reached: Reached::InMemory,
        duplicate: false,
        ancestor: None,
    })
}

proptest! {
    #[test]
    fn a_log_that_syncs_at_once(steps in prop::collection::vec(step(), 1..150)) {
        let mut world = World::new(true);
        steps.iter().for_each(|step| world.take(step));
    }

    #[test]
    fn a_log_that_syncs_late_and_fails(
        steps in prop::collection::vec(step(), 1..150),
        after in prop::collection::vec(step(), 0..20),
        fails in any::<bool>(),
    ) {
        let mut world = World::new(false);
        steps.iter().for_each(|step| world.take(step));
        if fails {
            world.take(&Step::Fail);
        }
        after.iter().for_each(|step| world.take(step));
    }
}
