//! A durable compacted shard with a log in memory: rounds, retention, crashes and damage, and readers that keep a table.

mod damaged_parts;
mod groups_and_names;
mod interrupted_rounds;
mod starts_by_time;

use std::{collections::BTreeMap, ops::Range, sync::Arc, time::Duration};

use bytes::BytesMut;
use felix_core::{
    Delivery, Effect, LogStartOffsets, Plan, PublisherId, Round, RoundFailure, RoundSettings, Shard,
    Snapshot, SnapshotCursor, UnfinishedSnapshot, cut_history, split_into_runs,
};
use felix_wire::{
    Batch, BatchBuilder, Gap, GapReason, Header, IncomingBatch, Lost, Nanos, Offset, ProducerEpoch,
    ProducerId, Stamp, Term,
};
use proptest::prelude::*;

use crate::support::{origin, shard};

const DELETION_RETENTION: Duration = Duration::from_nanos(10);

/// Each key's offset, and all else of its record.
type Table = BTreeMap<Vec<u8>, (Offset, String)>;

fn apply(table: &mut Table, batch: &Batch, offsets: Range<Offset>) {
    for record in batch
        .try_records()
        .unwrap()
        .map(Result::unwrap)
        .filter(|_| !batch.is_control())
    {
        let offset = record.offset(batch.base_offset());
        let key = record.key.unwrap().to_vec();
        let rest = format!(
            "{:?} {:?} {:?}",
            record.timestamp,
            Vec::from_iter(record.headers),
            record.value
        );
        if offsets.contains(&offset) {
            table.remove(&key);
            table.extend((!record.deletes).then_some((key, (offset, rest))));
        }
    }
}

#[derive(Clone, Debug)]
enum Step {
    /// Keys, and whether each is deleted.
    Publish(Vec<(u8, bool)>),
    Sync,
    /// This many steps of a round.
    Compact(u8),
    /// The round fails, and the next one continues its parts.
    FailRound,
    /// The disk has this much space for a snapshot.
    Space(Option<u64>),
    /// Removes up to this many batches.
    Retain(usize),
    SaveState,
    Crash,
    Read(usize),
    Reconnect(usize),
    Join(usize),
}

fn step() -> impl Strategy<Value = Step> {
    let records = prop::collection::vec((0..12_u8, prop::bool::weighted(0.3)), 1..6);
    prop_oneof![
        6 => records.prop_map(Step::Publish),
        3 => Just(Step::Sync),
        6 => (1..30_u8).prop_map(Step::Compact),
        3 => Just(Step::FailRound),
        1 => prop::option::of(0..1500_u64).prop_map(Step::Space),
        3 => (1..40_usize).prop_map(Step::Retain),
        1 => Just(Step::SaveState),
        2 => Just(Step::Crash),
        9 => (0..3_usize).prop_map(Step::Read),
        2 => (0..3_usize).prop_map(Step::Reconnect),
        1 => (0..3_usize).prop_map(Step::Join),
    ]
}

#[derive(Default)]
struct Reader {
    cursor: SnapshotCursor,
    next: Offset,
    horizon: Offset,
    table: Table,
    gaps: Vec<Gap>,
    /// Whether it reads as a group does.
    wants_runs: bool,
}

impl Reader {
    fn late_joiner() -> Self {
        Self {
            cursor: SnapshotCursor::LATE_JOINER,
            ..Self::default()
        }
    }
}

struct World {
    shard: Shard,
    /// Every batch, also those that retention has removed.
    history: Vec<Batch>,
    first: Offset,
    damaged: Option<Offset>,
    state_file: (Offset, Vec<u8>),
    round: Option<(Round, SnapshotCursor)>,
    unfinished: Option<UnfinishedSnapshot>,
    space: Option<u64>,
    /// Whether any round was asked for a partial snapshot.
    has_shortened: bool,
    settings: RoundSettings,
    producers: u128,
}

impl World {
    fn new(table_bytes: usize, part_bytes: usize, expires: bool) -> Self {
        Self {
            shard: shard(1 << 20),
            history: Vec::new(),
            first: Offset::ZERO,
            damaged: None,
            state_file: (Offset::ZERO, Vec::new()),
            round: None,
            unfinished: None,
            space: None,
            has_shortened: false,
            settings: RoundSettings {
                table_bytes,
                // Twelve keys always fit, and a long backlog does not.
                max_marks: 24,
                part_bytes,
                seed: [7; 16],
                deletion_retention: expires.then_some(DELETION_RETENTION),
                keeps_deletions_from: Offset(u64::MAX),
                now: Nanos(1),
            },
            producers: 0,
        }
    }

    fn snapshot(&self) -> Arc<Snapshot> {
        self.shard.snapshot().cloned().unwrap_or_default()
    }

    fn publish(&mut self, records: &[(u8, bool)]) {
        self.publish_with(records, None);
    }

    /// Each record also gets `header`.
    fn publish_with(&mut self, records: &[(u8, bool)], header: Option<Header<'_>>) {
        self.producers += 1;
        self.settings.now.0 += 1;
        let mut builder = BatchBuilder::new(BytesMut::new(), 1 << 20);
        for &(key, deletes) in records {
            let time = Nanos(u64::from(key) * 1000 + 7);
            let value = self.producers.to_le_bytes();
            let own = Header {
                name: "h",
                value: &value,
            };
            let mut headers = vec![own; usize::from(key % 3)];
            headers.extend(header);
            let headers = headers.into_iter();
            if deletes {
                builder.push_deletion(time, &[key], headers).unwrap();
            } else {
                builder
                    .push(time, Some(&[key]), headers, &value[..usize::from(key)])
                    .unwrap();
            }
        }
        let sealed = builder.seal(origin(self.producers, 0, 0)).unwrap();
        let batch = IncomingBatch::check(BytesMut::from(&sealed.batch()[..]), 1 << 20).unwrap();
        self.shard
            .open_publisher(ProducerId(self.producers), ProducerEpoch(0), false);
        let mut effects = Vec::new();
        drop(
            self.shard
                .publish(PublisherId(0), batch, self.settings.now, &mut effects),
        );
        let Some(Effect::Write(batch)) = effects.into_iter().next() else {
            panic!("the batch is refused")
        };
        self.history.push(batch);
    }

    fn sync(&mut self) {
        self.shard.synced_to(self.shard.end(), &mut Vec::new());
    }

    fn crash(&mut self) {
        let tail = self.shard.tail();
        let (saved_to, summary) = &self.state_file;
        self.history.retain(|batch| batch.next_offset() <= tail);
        self.shard = shard(1 << 20);
        self.round = None;
        self.unfinished = None;
        self.shard.load_summary(summary);
        for batch in &self.history {
            if batch.base_offset() >= self.first.max(*saved_to) {
                self.shard.replay_batch(batch);
            }
        }
        self.shard.resume(tail, Term(1), self.settings.now);
    }

    fn retain(&mut self, batches: usize) {
        let ends = self.history.iter().map(Batch::next_offset);
        let removable = ends.filter(|end| self.first < *end && *end <= self.snapshot().horizon());
        self.first = removable.take(batches).last().unwrap_or(self.first);
    }

    /// Up to three batches of the log; none if the first is damaged.
    fn read_log(&self, from: Offset) -> Vec<Batch> {
        assert!(from >= self.first, "retention has removed what a reader needs");
        let later = self.history.iter().filter(|batch| batch.next_offset() > from);
        let is_readable = |batch: &&Batch| {
            batch.next_offset() <= self.shard.tail() && Some(batch.base_offset()) != self.damaged
        };
        later.take_while(is_readable).take(3).cloned().collect()
    }

    /// The deliveries from `next` on, and the horizon if they come from the snapshot.
    fn read(&self, cursor: &mut SnapshotCursor, next: Offset) -> (Vec<Delivery>, Offset) {
        let snapshot = self.snapshot();
        let mut out = Vec::new();
        let plan = cursor.plan(&snapshot, next, self.first);
        let is_snapshot = plan != Plan::Log && next < snapshot.horizon();
        match plan {
            Plan::Log => out.extend(
                self.read_log(next)
                    .into_iter()
                    .map(|batch| Delivery::from_offset(next, batch)),
            ),
            Plan::Deliver(delivery) => out.push(delivery),
            Plan::Part(at) => {
                cursor.unpack(&snapshot, next, &self.read_log(at), &mut out);
                if out.is_empty() {
                    return self.read(cursor, next);
                }
            }
            Plan::History(end) => {
                let read = self.shard.committed_read(next, self.read_log(next));
                cut_history(next..end, read.into_deliveries(), &mut out);
            }
        }
        (out, if is_snapshot { snapshot.end() } else { Offset::ZERO })
    }

    fn compact(&mut self) {
        let tail = self.shard.tail();
        let now = self.settings.now;
        if self.shard.control_written_to() > tail {
            return self.sync();
        }
        let Some((mut round, mut cursor)) = self.round.take() else {
            let old = self.snapshot();
            if tail > old.horizon() {
                let mut round = Round::new(&old, tail, &self.settings);
                if let Some(unfinished) = self.unfinished.take() {
                    round.resume(unfinished);
                }
                let cursor = round.cursor();
                self.round = Some((round, cursor));
            }
            return;
        };
        if let Some((space, bytes)) = self.space.zip(round.bytes_to_write()) {
            round.allow_partial(space);
            if !round.measure() && bytes > space {
                if let Some(other) = round.without_earlier_parts() {
                    round = other;
                    cursor = round.cursor();
                } else {
                    self.has_shortened |= round.partial().is_some();
                    round.shorten();
                }
            }
        }
        if let Some(batch) = round.due_batch(now).unwrap() {
            round.appended(self.shard.end(), batch.len());
            self.history.push(self.shard.append_control(batch, now));
        } else if let Some(next) = round.wanted() {
            let was_indexing = round.is_indexing();
            let deliveries = self.read(&mut cursor, next).0;
            match round.repairing(&cursor) {
                Some(repairing) => round = repairing,
                None => _ = round.take(&deliveries),
            }
            if round.is_indexing() != was_indexing || round.wanted() < Some(next.plus(1)) {
                cursor = round.cursor();
            }
        } else {
            return;
        }
        self.round = Some((round, cursor));
    }

    fn fail_round(&mut self) {
        if let Some((round, _)) = self.round.take() {
            self.unfinished = round.into_unfinished();
        }
    }

    fn run_round(&mut self) {
        self.sync();
        self.round = None;
        self.compact();
        while self.round.is_some() {
            self.compact();
        }
        self.retain(usize::MAX);
    }

    fn table_at(&self, end: Offset) -> Table {
        let mut table = Table::new();
        self.history
            .iter()
            .for_each(|batch| apply(&mut table, batch, Offset::ZERO..end));
        table
    }

    fn poll(&self, reader: &mut Reader) {
        let (mut deliveries, horizon) = self.read(&mut reader.cursor, reader.next);
        reader.horizon = reader.horizon.max(horizon);
        if reader.wants_runs {
            deliveries = split_into_runs(deliveries);
        }
        for delivery in deliveries {
            match &delivery {
                Delivery::Batch { from, to, batch } => {
                    assert!(*from == reader.next && from < to, "the offsets do not go on");
                    assert!(
                        batch.is_control() || batch.next_offset() == *to,
                        "Kafka would get too much"
                    );
                    let is_dense = batch.header().offsets() == batch.record_count().into();
                    assert!(
                        is_dense || !reader.wants_runs,
                        "a group would wait for an absent record"
                    );
                    Batch::check(batch.bytes().clone()).unwrap();
                    apply(&mut reader.table, batch, *from..*to);
                }
                Delivery::Gap(gap) => {
                    assert_eq!(gap.from, reader.next, "the offsets do not go on");
                    reader.gaps.push(*gap);
                }
            }
            reader.next = delivery.end().unwrap();
        }
        if reader.next >= reader.horizon && reader.gaps.is_empty() {
            assert_eq!(reader.table, self.table_at(reader.next));
        }
    }

    fn catch_up(&self, mut reader: Reader) -> Reader {
        while reader.next < self.shard.tail() {
            self.poll(&mut reader);
        }
        reader
    }

    fn run(&mut self, step: &Step, readers: &mut [Reader; 3]) {
        match *step {
            Step::Publish(ref records) => self.publish(records),
            Step::Sync => self.sync(),
            Step::Compact(steps) => (0..steps).for_each(|_| self.compact()),
            Step::FailRound => self.fail_round(),
            Step::Space(bytes) => self.space = bytes,
            Step::Retain(batches) => self.retain(batches),
            Step::SaveState => self.state_file = (self.shard.tail(), self.shard.summary()),
            Step::Crash => self.crash(),
            Step::Read(number) => self.poll(&mut readers[number]),
            Step::Reconnect(number) => {
                let cursor = &mut readers[number].cursor;
                *cursor = SnapshotCursor::resume(cursor.first_horizon());
            }
            Step::Join(number) => readers[number] = Reader::late_joiner(),
        }
        readers[0].wants_runs = true;
        let snapshot = self.snapshot();
        assert!(
            self.has_shortened || snapshot.end() == snapshot.horizon(),
            "a snapshot is partial although no round was shortened"
        );
    }
}

proptest! {
    #[test]
    fn a_reader_has_the_table_of_the_full_history_or_a_gap(
        steps in prop::collection::vec(step(), 1..150),
        (table_bytes, part_bytes) in (prop_oneof![Just(60), Just(1000)], 140..400_usize),
        expires: bool,
    ) {
        let mut world = World::new(table_bytes, part_bytes, expires);
        let mut readers = Default::default();
        steps.iter().for_each(|step| world.run(step, &mut readers));
        for reader in readers {
            let gaps = world.catch_up(reader).gaps;
            prop_assert!(gaps.iter().all(|gap| expires && gap.reason == GapReason::NotKept));
        }
        prop_assert_eq!(world.catch_up(Reader::late_joiner()).gaps, []);
    }
}

proptest! {
    #[test]
    fn a_snapshot_with_wrong_numbers_is_ignored_or_read_to_its_end(
        changes in prop::collection::vec((any::<prop::sample::Index>(), prop_oneof![0..30_u64, any::<u64>()]), 1..4),
    ) {
        let world = with_deletions();
        let last = world.history.last().unwrap().try_records().unwrap().next().unwrap().unwrap();
        let mut numbers = last.value.as_chunks::<8>().0.to_vec();
        for (index, number) in changes {
            *index.get_mut(&mut numbers) = number.to_le_bytes();
        }
        let mut shard = shard(1 << 20);
        shard.append_control(IncomingBatch::control(Nanos(1), b"snapshot", numbers.as_flattened()).unwrap(), Nanos(1));
        shard.synced_to(shard.end(), &mut Vec::new());
        if let Some(snapshot) = shard.snapshot() {
            let mut out = Vec::new();
            SnapshotCursor::default().unpack(snapshot, Offset::ZERO, &world.history, &mut out);
            let ends = out.iter().map(Delivery::end);
            prop_assert!(ends.is_sorted_by(|one, next| one < next));
        }
    }
}

/// A shard with twelve keys, of which the first three are deleted, after a round. Each part has one record.
fn with_deletions() -> World {
    let mut world = World::new(1000, 140, true);
    world.publish(&Vec::from_iter((0..12).map(|key| (key, false))));
    world.publish(&[(0, true), (1, true), (2, true)]);
    world.run_round();
    world
}

fn records_of_snapshot(world: &World) -> u32 {
    let mut cursor = SnapshotCursor::LATE_JOINER;
    let mut next = Offset::ZERO;
    let mut records = 0;
    while next < world.snapshot().horizon() {
        for delivery in world.read(&mut cursor, next).0 {
            next = delivery.end().unwrap();
            if let Delivery::Batch { batch, .. } = delivery {
                records += if batch.is_control() {
                    0
                } else {
                    batch.record_count()
                };
            }
        }
    }
    records
}

#[test]
fn deletions_expire_after_their_time_unless_no_record_follows() {
    let mut world = with_deletions();
    world.publish(&[(5, false)]);
    world.run_round();
    assert_eq!(records_of_snapshot(&world), 12, "they are too young");
    world.settings.now.0 += 100;
    world.run_round();
    assert_eq!(records_of_snapshot(&world), 12, "one might be the last record");
    world.publish(&[(5, false)]);
    world.run_round();
    assert_eq!(records_of_snapshot(&world), 9);
}

#[test]
fn a_deletion_outlasts_its_value_although_the_first_round_comes_late() {
    let mut world = World::new(1000, 140, true);
    let mut log_start_offsets = LogStartOffsets::default();
    let history = Duration::from_nanos(2);
    world.publish(&[(0, false), (0, true)]);
    // The first round removes the value, and the deletion has to stay for 8 ns from then on.
    for (pause, records) in [(100, 2), (0, 2), (5, 2), (0, 1)] {
        world.settings.now.0 += pause;
        world.publish(&[(1, false)]);
        world.settings.keeps_deletions_from = log_start_offsets.keeps_deletions_from(
            &world.snapshot(),
            DELETION_RETENTION,
            history,
            world.settings.now,
        );
        world.run_round();
        log_start_offsets.note(world.first, world.settings.now);
        assert_eq!(records_of_snapshot(&world), records, "{:?}", world.settings.now);
    }
}

#[test]
fn only_a_reader_that_may_hold_a_deleted_value_gets_a_gap() {
    let mut world = World::new(1000, 140, true);
    world.publish(&Vec::from_iter((0..12).map(|key| (key, false))));
    world.sync();
    let early = world.catch_up(Reader::default());
    let mut world = with_deletions();
    let mut late = Reader::late_joiner();
    while late.table.is_empty() {
        world.poll(&mut late);
    }
    assert!(late.next < Offset(12));
    world.settings.now.0 += 100;
    world.publish(&[(5, false)]);
    world.run_round();

    late.cursor = SnapshotCursor::resume(late.cursor.first_horizon());
    assert_eq!(world.catch_up(late).gaps, []);
    let gap = Gap {
        from: Offset(14),
        to: Some(Offset(15)),
        reason: GapReason::NotKept,
        lost: Lost::Unknown,
    };
    assert_eq!(world.catch_up(early).gaps, [gap]);
}

#[test]
fn a_reader_gets_its_gap_although_the_log_has_the_last_expired_deletion() {
    let mut world = World::new(1000, 140, true);
    world.publish(&[(0, false), (1, false)]);
    world.sync();
    let early = world.catch_up(Reader::default());
    for record in [(0, true), (2, false), (1, true)] {
        world.publish(&[record]);
    }
    world.run_round();
    world.settings.now.0 += 100;
    world.publish(&[(3, false)]);
    world.run_round();
    // Retention has removed only the first deletion.
    world.first = Offset(3);
    assert_eq!(world.catch_up(early).gaps.len(), 1);
}

#[test]
fn measuring_finds_that_deletions_make_a_snapshot_smaller() {
    let mut world = World::new(1000, 1000, false);
    world.publish(&[(11, false), (12, false), (14, false)]);
    world.run_round();
    world.publish(&[(12, true), (14, true)]);
    world.sync();
    let old = world.snapshot();
    let mut cursor = SnapshotCursor::LATE_JOINER;
    let mut round = Round::new(&old, world.shard.tail(), &world.settings);
    let mut pass = |round: &mut Round| {
        while let Some(next) = round.wanted() {
            round.take(&world.read(&mut cursor, next).0);
            if round.wanted() == Some(Offset::ZERO) {
                break;
            }
        }
        round.bytes_to_write().unwrap()
    };
    assert!(pass(&mut round) > old.bytes());
    assert!(round.measure());
    let measured = pass(&mut round);
    assert!(!round.measure(), "it measures again");
    assert!(
        round.due_batch(Nanos(1)).unwrap().is_none(),
        "measuring has packed records"
    );
    world.round = Some((round, cursor));
    while world.round.is_some() {
        world.compact();
    }
    world.sync();
    assert_eq!(records_of_snapshot(&world), 3);
    let written = world.snapshot().bytes();
    assert!(written < old.bytes() && (written..written + 256).contains(&measured));
    world.catch_up(Reader::late_joiner());
}

#[test]
fn a_round_never_writes_more_than_it_has_estimated_although_values_grow() {
    let log = [one_record(0, 7, Nanos(1), 1), one_record(1, 7, Nanos(1), 900)];
    let mut round = Round::new(
        &Snapshot::default(),
        Offset(2),
        &World::new(1000, 1000, false).settings,
    );
    round.take(&log);
    let estimate = round.bytes_to_write().unwrap();
    round.take(&log);
    assert!(round.due_batch(Nanos(1)).unwrap().unwrap().len() as u64 <= estimate);
}

#[test]
fn neither_measuring_nor_control_batches_earn_publishers_more_credit() {
    let stamp = Stamp {
        base_offset: Offset(1),
        ..Stamp::default()
    };
    let control = IncomingBatch::control(Nanos(1), b"other", &[0; 5000]).unwrap();
    let log = [
        one_record(0, 7, Nanos(1), 900),
        Delivery::from_offset(Offset(1), control.stamp(&stamp)),
    ];
    for measures in [false, true] {
        let mut round = Round::new(
            &Snapshot::default(),
            Offset(2),
            &World::new(1000, 1000, false).settings,
        );
        let noted = round.take(&log);
        assert!((900..1200).contains(&noted), "{noted}");
        let mut later = 0;
        if measures {
            round.measure();
        }
        while round.wanted().is_some() {
            later += round.take(&log);
        }
        assert!(later.abs_diff(noted) <= 1, "{later} after {noted}");
    }
}

#[test]
fn records_whose_timestamps_are_far_apart_share_a_part() {
    let time = |number: u64| Nanos([0, u64::MAX, 1 << 63, 5][number as usize % 4]);
    let log = Vec::from_iter((0..100).map(|number| one_record(number, number, time(number), 1)));
    let settings = World::new(4000, 4000, false).settings;
    let mut round = Round::new(&Snapshot::default(), Offset(100), &settings);
    round.take(&log);
    round.take(&log);
    let stored = round
        .due_batch(Nanos(1))
        .unwrap()
        .unwrap()
        .stamp(&Stamp::default());
    let value = stored.try_records().unwrap().next().unwrap().unwrap().value;
    IncomingBatch::check_compacted(BytesMut::from(value)).unwrap();
    let part = Batch::check(stored.bytes().slice_ref(value)).unwrap();
    let times = part
        .try_records()
        .unwrap()
        .map(|record| record.unwrap().timestamp);
    assert_eq!(Vec::from_iter(times), Vec::from_iter((0..100).map(time)));
}

#[test]
fn rounds_that_fail_again_and_again_write_each_part_once() {
    let mut world = World::new(1000, 140, false);
    world.publish(&Vec::from_iter((0..12).map(|key| (key, false))));
    world.sync();
    while world.shard.snapshot().is_none() {
        let batches = world.history.len();
        while world.history.len() == batches {
            world.compact();
        }
        world.fail_round();
        world.sync();
        assert!(
            world.history.len() <= 14,
            "the log has more than a batch, twelve parts and their list"
        );
    }
    assert_eq!(records_of_snapshot(&world), 12);
    world.retain(usize::MAX);
    assert_eq!(world.catch_up(Reader::late_joiner()).table.len(), 12);
}

#[test]
fn a_disk_without_space_gets_an_empty_snapshot_of_the_records_that_were_replaced() {
    let mut world = World::new(1000, 1000, false);
    (0..60).for_each(|number| world.publish(&[(number % 12, false)]));
    world.space = Some(0);
    world.run_round();
    let snapshot = world.snapshot();
    assert_eq!(
        (snapshot.bytes(), world.first, snapshot.end()),
        (0, Offset(48), Offset(60))
    );
    assert_eq!(world.catch_up(Reader::late_joiner()).table.len(), 12);
}

fn one_record(offset: u64, key: u64, timestamp: Nanos, value_bytes: usize) -> Delivery {
    let mut builder = BatchBuilder::new(BytesMut::new(), 1 << 11);
    let value = vec![0; value_bytes];
    builder
        .push(timestamp, Some(&key.to_le_bytes()), std::iter::empty(), &value)
        .unwrap();
    let sealed = builder.seal(origin(1, 0, 0)).unwrap();
    let batch = IncomingBatch::check(BytesMut::from(&sealed.batch()[..]), 1 << 11).unwrap();
    let stamp = Stamp {
        base_offset: Offset(offset),
        ..Stamp::default()
    };
    Delivery::from_offset(Offset(offset), batch.stamp(&stamp))
}

#[test]
fn a_shard_with_too_many_parts_is_refused_before_any_is_written() {
    let outcome = |keys: u64| {
        let log = Vec::from_iter((0..keys).map(|key| one_record(key, key, Nanos(1), 0)));
        // Each record becomes a part.
        let settings = World::new(2 << 20, 1, false).settings;
        let mut round = Round::new(&Snapshot::default(), Offset(keys), &settings);
        loop {
            round.take(&log);
            if let Some(due) = round.due_batch(Nanos(1)).transpose() {
                return due.map(drop);
            }
        }
    };
    assert_eq!(
        [outcome(1 << 16), outcome((1 << 16) + 1)],
        [Ok(()), Err(RoundFailure::TooLarge)]
    );
}

/// Twelve keys with two values each, of which the table takes three at a time.
fn with_a_small_table() -> World {
    let mut world = World::new(60, 1000, false);
    world.settings.max_marks = 1000;
    (0..24).for_each(|number| world.publish(&[(number % 12, false)]));
    world.sync();
    world
}

/// Runs a round without appending anything. `before_pass` may change the log.
fn first_due_batch(world: &mut World, before_pass: impl Fn(&mut World, usize)) -> Result<(), RoundFailure> {
    let mut round = Round::new(&world.snapshot(), world.shard.tail(), &world.settings);
    let mut cursor = SnapshotCursor::LATE_JOINER;
    let mut passes = 0;
    while let Some(next) = round.wanted() {
        if next == Offset::ZERO {
            passes += 1;
            before_pass(world, passes);
        }
        let mut deliveries = world.read(&mut cursor, next).0;
        if deliveries.is_empty() {
            deliveries.push(Delivery::Gap(Gap {
                from: next,
                to: Some(next.plus(1)),
                reason: GapReason::Damaged,
                lost: Lost::Unknown,
            }));
        }
        round.take(&deliveries);
    }
    round.due_batch(Nanos(1)).map(drop)
}

#[test]
fn one_round_compacts_more_keys_than_its_table_holds() {
    let mut world = with_a_small_table();
    world.run_round();
    world.sync();
    assert_eq!(
        (world.snapshot().horizon(), records_of_snapshot(&world)),
        (Offset(24), 12)
    );

    (0..4).for_each(|key| world.publish(&[(key, false)]));
    world.sync();
    world.settings.max_marks = 22;
    assert_eq!(
        first_due_batch(&mut world, |_, _| {}),
        Err(RoundFailure::TooManyKeys)
    );
}

#[test]
fn damage_between_two_passes_fails_the_round_before_a_mark_hits_the_wrong_record() {
    for (pass, expected) in [
        (1, Ok(())),
        (7, Err(RoundFailure::Damaged)),
        (9, Err(RoundFailure::Damaged)),
    ] {
        let damage = |world: &mut World, passes| world.damaged = (passes >= pass).then_some(Offset(1));
        assert_eq!(
            first_due_batch(&mut with_a_small_table(), damage),
            expected,
            "pass {pass}"
        );
    }
}

#[test]
fn a_damaged_part_stays_a_gap_at_its_offsets() {
    let mut world = with_deletions();
    // The third part has key 5, at offset 5.
    world.damaged = Some(Offset(17));
    for _ in 0..3 {
        let reader = world.catch_up(Reader::late_joiner());
        let gaps = reader
            .gaps
            .iter()
            .map(|gap| (gap.from.0, gap.to.unwrap().0, gap.reason));
        assert_eq!(Vec::from_iter(gaps), [(5, 6, GapReason::Damaged)]);
        let mut expected = world.table_at(reader.next);
        expected.remove(&[5][..]);
        assert_eq!(reader.table, expected);
        world.publish(&[(7, false)]);
        world.run_round();
    }
}
