//! A group mirrors the shard, and acknowledges, postpones and releases in any order. It ends with the table of the full history or
//! with a gap, and gets no gap for deletions that its first snapshot had replaced the values of. The shard stores that snapshot's
//! horizon for groups and names.

use std::{collections::BTreeMap, time::Duration};

use felix_core::{
    ClientAccess, Consumer, ConsumerId, GroupAccess, GroupConfig, GroupLogLimits, MemberProgress, NameStart,
    SnapshotCursor, split_into_runs,
};
use felix_wire::{
    Batch, DELIVER_AT_HEADER, Frame, Gap, Generation, GroupKind, Header, JoinGroup, MemberCredit, MemberId,
    Nanos, Offset, Outcome, Settlement, ShardId, ShardSet, Start, StreamName, Subscribe, SubscriptionName,
};
use proptest::prelude::*;

use super::{Step, World, step, with_deletions};

const DELAY: Duration = Duration::from_secs(100);

fn name() -> SubscriptionName {
    SubscriptionName::new("mirror").unwrap()
}

/// A shard with a group, and its one member.
struct Mirror {
    world: World,
    kind: GroupKind,
    now: Duration,
    consumer: Consumer,
    /// The offset of each job that the member holds, its key, and whether it deletes that.
    jobs: Vec<(Offset, Vec<u8>, bool)>,
    received: u64,
    /// The latest record that it has handled for each key.
    latest: BTreeMap<Vec<u8>, (Offset, bool)>,
    gaps: Vec<Gap>,
}

impl Mirror {
    fn new(world: World, kind: GroupKind) -> Self {
        let consumer = Consumer {
            id: ConsumerId(0),
            group: name(),
            generation: Generation(1),
            member: MemberId(1),
        };
        let config = GroupConfig {
            generation: consumer.generation,
            kind,
            window: None,
            start: Some(Start::Earliest),
        };
        let mut mirror = Self {
            world,
            kind,
            now: Duration::from_secs(1),
            consumer,
            jobs: Vec::new(),
            received: 0,
            latest: BTreeMap::new(),
            gaps: Vec::new(),
        };
        let created = mirror.groups(|groups, _| groups.create(&name(), config, Offset::ZERO));
        created.unwrap();
        mirror.join();
        mirror
    }

    fn groups<T>(&mut self, operation: impl FnOnce(&mut GroupAccess<'_>, &Consumer) -> T) -> T {
        let limits = GroupLogLimits {
            allowance: 16 << 20,
            retention_age: Duration::from_hours(1),
            first_offset: self.world.first,
        };
        let mut effects = Vec::new();
        let mut groups = ClientAccess::new(&mut self.world.shard, &mut effects).groups(self.now);
        groups.set_wall_time(Nanos(self.now.as_nanos() as u64));
        groups.set_log_limits(&limits);
        operation(&mut groups, &self.consumer)
    }

    fn store(&mut self) {
        let world = &mut self.world;
        let now = Nanos(self.now.as_nanos() as u64);
        while let Some(batch) = world.shard.due_control_batch(now) {
            world.history.push(world.shard.append_control(batch, Nanos(1)));
        }
        world.sync();
    }

    /// The member begins again without its jobs.
    fn join(&mut self) {
        let join = JoinGroup {
            group: name(),
            kind: self.kind,
            generation: self.consumer.generation,
            member: self.consumer.member,
            session_timeout_ms: u32::MAX,
            resumes: false,
            assigned: ShardSet::default(),
            subscribe: Subscribe::new(StreamName::new("users").unwrap(), ShardId(0), Start::Earliest),
        };
        let id = ConsumerId(self.consumer.id.0 + 1);
        self.consumer = self.groups(|groups, _| groups.join(id, &join, 1)).unwrap();
        self.jobs.clear();
        self.received = 0;
        self.store();
    }

    /// A new leader takes over. It lacks what was not stored, unless the state file has it.
    fn fail_over(&mut self) {
        self.world.sync();
        self.world.state_file = (self.world.shard.tail(), self.world.shard.summary());
        self.world.crash();
        self.join();
    }

    fn first_horizon(&self) -> Offset {
        self.world.shard.groups().first_horizon(&name())
    }

    /// Takes up to so many more jobs.
    fn receive(&mut self, jobs: u64) {
        let credit = MemberCredit {
            records: self.received + jobs,
            bytes: u64::MAX,
        };
        self.groups(|groups, consumer| groups.credit(consumer, credit))
            .unwrap();
        for _ in 0..10_000 {
            let output = self.groups(|groups, consumer| groups.poll(consumer, MemberProgress::default()));
            let output = output.unwrap();
            if let Some(from) = output.read_from {
                let mut cursor = SnapshotCursor::default().begun_at(self.first_horizon());
                let deliveries = split_into_runs(self.world.read(&mut cursor, from).0);
                self.groups(|groups, consumer| groups.supply(consumer, deliveries))
                    .unwrap();
            } else if output.is_empty() {
                return;
            }
            output.into_frames().for_each(|frame| self.take(frame));
        }
        panic!("the member polls without end");
    }

    fn take(&mut self, frame: Frame) {
        if let Frame::Gap(gap) = frame {
            self.gaps.push(gap);
        } else if let Frame::Jobs(jobs) = frame {
            for entry in jobs.batches {
                let batch = Batch::check(entry.batch).unwrap();
                for record in batch.try_records().unwrap().map(Result::unwrap) {
                    let offset = record.offset(batch.base_offset());
                    self.jobs
                        .push((offset, record.key.unwrap().to_vec(), record.deletes));
                    self.received += 1;
                }
            }
        }
    }

    /// Settles a job. An ordered group takes its first one, and cannot postpone.
    fn settle(&mut self, index: usize, outcome: Outcome) {
        let (index, outcome) = match (self.kind, index.checked_rem(self.jobs.len())) {
            (_, None) => return,
            (GroupKind::Shared, Some(index)) => (index, outcome),
            (GroupKind::Ordered | GroupKind::Responders, Some(_)) => (0, Outcome::Ack),
        };
        let (from, key, deletes) = self.jobs.remove(index);
        if outcome == Outcome::Ack {
            let latest = self.latest.entry(key).or_insert((from, deletes));
            *latest = (from, deletes).max(*latest);
        }
        let settlement = Settlement {
            outcome,
            from,
            count: 1,
            delay_ms: Some(DELAY.as_millis() as u32),
        };
        self.groups(|groups, consumer| groups.settle(consumer, &[settlement]))
            .unwrap();
    }

    /// Handles all that is left, and checks the outcome.
    fn finish(&mut self) {
        self.world.sync();
        self.now += 2 * DELAY;
        loop {
            self.receive(1000);
            if self.jobs.is_empty() {
                break;
            }
            while !self.jobs.is_empty() {
                self.settle(0, Outcome::Ack);
            }
        }
        let world = &self.world;
        let report = world.shard.groups().reports(world.shard.tail()).next().unwrap();
        assert_eq!((report.lag, report.postponed), (0, 0));
        if self.gaps.is_empty() {
            let kept = self.latest.iter().filter(|(_, (_, deletes))| !deletes);
            let table = world.table_at(world.shard.tail());
            assert_eq!(
                Vec::from_iter(kept.map(|(key, (offset, _))| (key, offset))),
                Vec::from_iter(table.iter().map(|(key, (offset, _))| (key, offset)))
            );
        }
        let expired = self.first_horizon()..world.snapshot().expired_below();
        for gap in &self.gaps {
            assert!(expired.contains(&gap.from), "{gap:?} is no expired deletion");
        }
    }

    fn let_deletions_expire(&mut self) {
        for _ in 0..2 {
            self.world.settings.now.0 += 100;
            self.world.publish(&[(11, false)]);
            self.world.run_round();
        }
    }

    /// Does what the server's tick does: it drops the batches of postponed jobs.
    fn tick(&mut self) {
        self.groups(|groups, _| groups.tick());
    }
}

#[derive(Clone, Debug)]
enum Action {
    Shard(Step),
    Receive(u64),
    Settle(usize, Outcome),
    Expire,
    Wait,
    ReleaseMemory(u64),
}

fn action() -> impl Strategy<Value = Action> {
    let outcomes = vec![
        Outcome::Ack,
        Outcome::Ack,
        Outcome::Ack,
        Outcome::Postpone,
        Outcome::Nack,
    ];
    prop_oneof![
        12 => step().prop_map(Action::Shard),
        5 => (1..6_u64).prop_map(Action::Receive),
        12 => (0..6_usize, prop::sample::select(outcomes)).prop_map(|(index, outcome)| Action::Settle(index, outcome)),
        1 => Just(Action::Expire),
        1 => Just(Action::Wait),
        1 => prop_oneof![Just(300), Just(u64::MAX)].prop_map(Action::ReleaseMemory),
    ]
}

proptest! {
    #[test]
    fn a_group_has_the_table_of_the_full_history_or_a_gap(
        before in prop::collection::vec(step(), 0..60),
        actions in prop::collection::vec(action(), 1..120),
        kind in prop_oneof![3 => Just(GroupKind::Shared), 1 => Just(GroupKind::Ordered)],
    ) {
        let mut world = World::new(1000, 200, true);
        before.iter().for_each(|step| world.run(step, &mut Default::default()));
        let mut mirror = Mirror::new(world, kind);
        for action in actions {
            match action {
                Action::Shard(Step::Crash) => mirror.fail_over(),
                Action::Shard(Step::Join(_)) => mirror.join(),
                Action::Shard(Step::Reconnect(_)) => mirror.store(),
                Action::Shard(Step::Read(_)) => mirror.tick(),
                Action::Shard(step) => mirror.world.run(&step, &mut Default::default()),
                Action::Receive(jobs) => mirror.receive(jobs),
                Action::Settle(index, outcome) => mirror.settle(index, outcome),
                Action::Expire => mirror.let_deletions_expire(),
                Action::Wait => mirror.now += DELAY,
                Action::ReleaseMemory(bytes) => mirror.world.shard.release_memory(bytes),
            }
        }
        mirror.finish();
    }
}

#[test]
fn a_postponed_deletion_that_expires_is_a_gap_although_a_later_one_is_acknowledged() {
    let mut mirror = Mirror::new(World::new(1000, 200, true), GroupKind::Shared);
    mirror
        .world
        .publish(&[(0, false), (1, false), (0, true), (1, true)]);
    mirror.world.sync();
    mirror.receive(4);
    let postponed = mirror.jobs[2].0;
    for outcome in [Outcome::Ack, Outcome::Ack, Outcome::Postpone, Outcome::Ack] {
        mirror.settle(0, outcome);
    }
    mirror.tick();
    mirror.let_deletions_expire();
    mirror.finish();
    let gaps = Vec::from_iter(mirror.gaps.iter().map(|gap| (gap.from, gap.to)));
    assert_eq!(gaps, [(postponed, Some(postponed.plus(1)))]);
}

/// The gaps of a group whose scheduled jobs wait while deletions between them expire, which it has acknowledged.
fn gaps_among_scheduled_jobs(schedules_deletion: bool) -> Vec<Gap> {
    let mut mirror = Mirror::new(World::new(1000, 200, true), GroupKind::Shared);
    let millis = DELAY.as_millis().to_string();
    let later = Some(Header {
        name: DELIVER_AT_HEADER,
        value: millis.as_bytes(),
    });
    mirror.world.publish_with(&[(0, false)], later);
    mirror.world.publish(&[(1, false), (1, true), (2, false)]);
    mirror.world.publish_with(&[(2, schedules_deletion)], later);
    mirror.world.publish(&[(3, true)]);
    mirror.world.publish_with(&[(4, false)], later);
    mirror.world.sync();
    mirror.receive(10);
    assert_eq!(mirror.jobs.len(), 4);
    (0..4).for_each(|_| mirror.settle(0, Outcome::Ack));
    mirror.store();
    mirror.let_deletions_expire();
    mirror.fail_over();
    mirror.finish();
    mirror.gaps
}

#[test]
fn expired_deletions_among_scheduled_jobs_are_a_gap_only_if_one_was_scheduled() {
    assert_eq!(gaps_among_scheduled_jobs(false), []);
    assert!(!gaps_among_scheduled_jobs(true).is_empty());
}

#[test]
fn a_group_in_its_first_snapshot_gets_no_gap_after_a_failover_or_a_reset() {
    let mut mirror = Mirror::new(with_deletions(), GroupKind::Shared);
    mirror.receive(2);
    mirror.let_deletions_expire();
    assert_eq!(mirror.world.snapshot().expired_below(), Offset(15));
    mirror.fail_over();
    mirror.finish();

    mirror.world.publish(&[(4, true)]);
    mirror.let_deletions_expire();
    mirror.groups(|groups, consumer| groups.leave(consumer)).unwrap();
    let reset = mirror.groups(|groups, _| groups.reset(&name(), Start::Earliest, Offset::ZERO));
    reset.unwrap();
    mirror.latest.clear();
    mirror.join();
    // Without a new state file, recovery reads the group's entry in the log.
    mirror.world.crash();
    mirror.join();
    mirror.finish();
    assert_eq!(mirror.gaps, []);
}

#[test]
fn first_horizons_survive_a_crash_and_fall_with_a_damaged_part() {
    let mut mirror = Mirror::new(with_deletions(), GroupKind::Shared);
    let horizon = mirror.world.snapshot().horizon();
    // Only the start of a new name counts.
    for first_horizon in [horizon, Offset(99)] {
        let start = NameStart {
            cutoff: Offset::ZERO,
            offset: Offset::ZERO,
            first_horizon,
        };
        let shard = &mut mirror.world.shard;
        let prepared = shard
            .names()
            .prepare_takeover(&name(), shard.end(), start, Nanos(1));
        let batch = shard.append_control(prepared.unwrap().1.unwrap(), Nanos(1));
        mirror.world.history.push(batch);
    }
    for expected in [horizon, Offset(3)] {
        mirror.world.shard.lower_first_horizons(expected);
        mirror.store();
        let recoveries: [fn(&mut Mirror); 2] = [|mirror| mirror.world.crash(), Mirror::fail_over];
        for recover in recoveries {
            recover(&mut mirror);
            let of_name = mirror.world.shard.names().first_horizon(&name());
            assert_eq!([mirror.first_horizon(), of_name], [expected; 2]);
        }
    }
}
