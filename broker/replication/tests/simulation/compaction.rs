//! Compaction of a simulated shard, and readers that keep a table of its keys. Whenever a reader has passed the ends of its
//! snapshots, its table has to equal that of the full history.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use felix_core::{Delivery, Plan, Round, RoundSettings, Snapshot, SnapshotCursor};
use felix_log::{Read, Reader, ShardState};
use felix_wire::{Batch, GapReason, Nanos, Offset, Term};

use crate::{
    cluster::{Cluster, STEP},
    dice::Dice,
    model::{Counts, Shard},
    replica::SimReplica,
};

type Table = BTreeMap<Vec<u8>, (Offset, Vec<u8>)>;

fn apply(table: &mut Table, batch: &Batch, offsets: std::ops::Range<Offset>) {
    for record in batch
        .try_records()
        .unwrap()
        .flatten()
        .filter(|_| !batch.is_control())
    {
        let offset = record.offset(batch.base_offset());
        let key = record.key.unwrap().to_vec();
        if offsets.contains(&offset) {
            table.remove(&key);
            table.extend((!record.deletes).then(|| (key, (offset, record.value.to_vec()))));
        }
    }
}

/// What the broker's cursor does. Nothing is returned while the log cannot be read, or waits for a repair.
fn read(replica: &SimReplica, cursor: &mut SnapshotCursor, next: Offset, shard: &mut Shard) -> Polled {
    let log = &replica.log;
    let state = replica.state();
    let tail = state.replica().core().tail();
    let snapshot = state.replica().core().snapshot();
    let snapshot: Arc<Snapshot> = snapshot.cloned().unwrap_or_default();
    drop(state);
    let mut polled = Polled::default();
    if next >= tail || !matches!(log.state(), ShardState::Open | ShardState::Full) {
        return polled;
    }
    let plan = cursor.plan(&snapshot, next, log.first_offset());
    if plan != Plan::Log && next < snapshot.horizon() {
        polled.horizon = snapshot.end();
    }
    let out = &mut polled.deliveries;
    let from = match plan {
        Plan::Log | Plan::History(_) => next,
        Plan::Part(at) => at,
        Plan::Deliver(delivery) => {
            out.push(delivery);
            return polled;
        }
    };
    match Reader::new(log.clone()).read(from, 1000) {
        Ok(Read::Batches(batches)) if batches.is_empty() => {}
        Ok(Read::Batches(batches)) if from != next => cursor.unpack(&snapshot, next, &batches, out),
        Ok(Read::Batches(batches)) => {
            for batch in batches
                .into_iter()
                .take_while(|batch| batch.next_offset() <= tail)
            {
                shard.record_read(&batch);
                out.push(Delivery::from_offset(next, batch));
            }
        }
        Ok(Read::Gap(gap)) if gap.reason != GapReason::Damaged || log.lost_until(from).is_some() => {
            // The other replicas may have removed old history that is damaged here.
            let is_history = gap.reason == GapReason::Damaged && from < snapshot.horizon();
            assert!(is_history, "a key is lost: {gap:?}");
            out.push(Delivery::Gap(gap));
        }
        Ok(Read::Gap(_)) | Err(_) => {}
    }
    polled
}

#[derive(Default)]
struct Polled {
    deliveries: Vec<Delivery>,
    horizon: Offset,
}

#[derive(Default)]
struct TableReader {
    cursor: SnapshotCursor,
    next: Offset,
    horizon: Offset,
    table: Table,
    has_gap: bool,
    sleeps_until: u64,
}

impl TableReader {
    fn late_joiner() -> Self {
        Self {
            cursor: SnapshotCursor::LATE_JOINER,
            ..Self::default()
        }
    }

    fn poll(&mut self, replica: &SimReplica, shard: &mut Shard, counts: &mut Counts) {
        // A leader that was replaced refuses a reader that is in a later snapshot.
        let own = replica.state().replica().core().snapshot().map(|own| own.end());
        if self.next.max(own.unwrap_or_default()) < self.horizon {
            return;
        }
        let polled = read(replica, &mut self.cursor, self.next, shard);
        self.horizon = self.horizon.max(polled.horizon);
        for delivery in &polled.deliveries {
            match delivery {
                Delivery::Batch { from, to, batch } => {
                    assert_eq!(*from, self.next);
                    apply(&mut self.table, batch, *from..*to);
                }
                Delivery::Gap(gap) => {
                    assert_eq!(gap.from, self.next);
                    self.has_gap = true;
                    counts.expiry_gaps += usize::from(gap.reason == GapReason::NotKept);
                }
            }
            self.next = delivery.end().unwrap();
        }
        if !polled.deliveries.is_empty() && self.next >= self.horizon && !self.has_gap {
            let mut expected = Table::new();
            for (_, batch) in shard.read_batches.range(..self.next) {
                apply(&mut expected, batch, Offset::ZERO..self.next);
            }
            assert!(self.table == expected, "a reader's table is wrong");
            counts.checked_tables += 1;
        }
    }
}

struct Running {
    term: Term,
    round: Round,
    cursor: SnapshotCursor,
}

pub(crate) struct Compaction {
    dice: Dice,
    settings: RoundSettings,
    running: Option<Running>,
    readers: [TableReader; 3],
}

impl Compaction {
    /// Called in each step for each replica that serves.
    pub(crate) fn contact_leader(
        &mut self,
        (replica, term): (&SimReplica, Term),
        step: u64,
        shard: &mut Shard,
        counts: &mut Counts,
    ) {
        // Leaders stamp their first batches by their own clocks, which jump.
        let stamped = shard.read_batches.values().next_back().map(Batch::append_time);
        self.settings.now =
            Nanos(self.settings.now.max(stamped.unwrap_or_default()).0 + STEP.as_nanos() as u64);
        self.running.take_if(|running| running.term < term);
        for _ in 0..self.dice.index(4) {
            counts.rounds += usize::from(self.compact(replica, term, shard));
        }
        for reader in self
            .readers
            .iter_mut()
            .filter(|reader| reader.sleeps_until <= step)
        {
            if self.dice.one_in(if reader.has_gap { 10 } else { 200 }) {
                *reader = TableReader::late_joiner();
            } else if self.dice.one_in(30) {
                reader.cursor = SnapshotCursor::resume(reader.cursor.first_horizon());
                reader.sleeps_until = step + self.dice.pick(&[0, 0, 20, 200]);
            }
            reader.poll(replica, shard, counts);
        }
    }

    /// Does one step of a round, and returns whether that has ended.
    fn compact(&mut self, replica: &SimReplica, term: Term, shard: &mut Shard) -> bool {
        let state = replica.state();
        let core = state.replica().core();
        let is_synced = core.control_written_to() <= core.tail();
        let Some(running) = self.running.as_mut().filter(|running| running.term == term) else {
            let old = core.snapshot().cloned().unwrap_or_default();
            if self.running.is_none()
                && is_synced
                && core.records_end() > old.horizon()
                && self.dice.one_in(20)
            {
                let round = Round::new(&old, core.tail(), &self.settings);
                let cursor = SnapshotCursor::LATE_JOINER;
                self.running = Some(Running { term, round, cursor });
            }
            return false;
        };
        let at = core.end();
        let now = self.settings.now;
        drop(state);
        if let Some(batch) = running.round.due_batch(now).unwrap() {
            let length = batch.len();
            if replica.drive(|driver| driver.append_control(batch, now)).is_ok() {
                running.round.appended(at, length);
            }
        } else if let Some(next) = running.round.wanted() {
            let deliveries = read(replica, &mut running.cursor, next, shard).deliveries;
            let has_gap = deliveries
                .iter()
                .any(|delivery| matches!(delivery, Delivery::Gap(_)));
            assert!(!has_gap, "a round has lost records");
            running.round.take(&deliveries);
        } else {
            self.running = None;
        }
        self.running.is_none()
    }
}

impl Cluster {
    pub(crate) fn compact_first_shard(&mut self) {
        let shard = &mut self.shards[0];
        let dice = &mut self.dice;
        shard.use_short_retention();
        shard.is_compacted = true;
        shard
            .producers
            .iter_mut()
            .for_each(|producer| producer.has_keys = true);
        self.compaction = Some(Compaction {
            settings: RoundSettings {
                table_bytes: dice.pick(&[200, 2000]),
                max_marks: 100,
                part_bytes: dice.pick(&[200, 1000]),
                seed: [dice.any() as u8; 16],
                deletion_retention: dice.pick(&[None, Some(Duration::from_millis(500))]),
                keeps_deletions_from: Offset(u64::MAX),
                now: Nanos(0),
            },
            dice: Dice::new(dice.any()),
            running: None,
            readers: Default::default(),
        });
    }

    /// Lets each replica of a compacted shard lead in turn. A late joiner has to get the whole table from it, without a gap.
    pub(crate) fn check_tables(&mut self) {
        if self.compaction.take().is_none() {
            return;
        }
        self.shards[0].leader_stays = true;
        for (id, broker) in self.shards[0].placed.clone() {
            let mut reader = TableReader::late_joiner();
            let end = self.shards[0].end();
            self.run_until("a late joiner", |cluster| {
                let serves = |replica: &Arc<SimReplica>| replica.state().replica().serving_term().is_some();
                if let Some(replica) = cluster.replica(broker, 0).filter(serves) {
                    reader.poll(&replica, &mut cluster.shards[0], &mut cluster.counts);
                } else if let Some(leader) = cluster.leader(0).and_then(|leader| cluster.replica(leader, 0)) {
                    leader.drive(|driver| driver.transfer_leadership(Some(id)));
                }
                assert!(!reader.has_gap, "a late joiner gets a gap");
                reader.next >= end.max(reader.horizon)
            });
        }
    }
}

#[test]
fn a_follower_that_has_missed_two_rounds_serves_every_key() {
    let mut cluster = Cluster::new(Dice::new(1), 3, 1);
    cluster.compact_first_shard();
    cluster.get_ack(0);
    let away = (cluster.leader(0).unwrap() + 1) % 3;
    let had = cluster.shards[0].end();
    cluster.kill(away, None, u64::MAX);
    let rounds = cluster.counts.rounds;
    cluster.run_until("retention to pass the follower", |cluster| {
        if cluster.now.is_multiple_of(4) {
            cluster.publish(0);
        }
        let leader = cluster.leader(0).and_then(|leader| cluster.replica(leader, 0));
        cluster.counts.rounds > rounds + 2
            && leader.is_some_and(|leader| leader.log.first_offset() > had.plus(50))
    });
    cluster.brokers[away].sleeps_until = 0;
    cluster.check_history();
    cluster.check_tables();
    assert!(cluster.counts.snapshots > 0, "the follower has got the whole log");
}
