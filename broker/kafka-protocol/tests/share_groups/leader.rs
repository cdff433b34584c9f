//! The shard of one partition with its log. A failover replaces it by one that is recovered from the synced batches.

use std::{collections::BTreeSet, mem, time::Duration};

use bytes::BytesMut;
use felix_core::{
    ClientAccess, Consumer, ConsumerId, Delivery, Effect, GroupAccess, GroupConfig, GroupLogLimits, Limits,
    Publish, PublisherId, Shard, ShardConfig, Users,
};
use felix_wire::{
    Batch, BatchBuilder, Generation, GroupKind, Incarnation, IncomingBatch, JoinGroup, MemberId, Nanos,
    Offset, Origin, ProducerEpoch, ProducerId, Reached, Sequence, ShardId, ShardSet, Start, StreamName,
    Subscribe, SubscriptionName, Term,
};

use super::World;

const LOG_LIMITS: GroupLogLimits = GroupLogLimits {
    allowance: 16 << 20,
    retention_age: Duration::from_hours(24),
    first_offset: Offset::ZERO,
};

pub(super) struct Leader {
    partition: usize,
    pub(super) term: Term,
    shard: Shard,
    synced: Vec<Batch>,
    unsynced: Vec<Batch>,
    /// A summary, and the number of batches that it covers.
    summary: (Vec<u8>, usize),
    pub(super) woken: BTreeSet<ConsumerId>,
    now: Duration,
    joins: u64,
    sequence: u64,
}

impl Leader {
    /// A leader whose group is stored.
    pub(super) fn new(partition: usize, world: &mut World) -> Self {
        let mut leader = Self {
            partition,
            term: Term(1),
            shard: empty_shard(Term(1)),
            synced: Vec::new(),
            unsynced: Vec::new(),
            summary: (Vec::new(), 0),
            woken: BTreeSet::new(),
            now: world.now,
            joins: 0,
            sequence: 0,
        };
        let config = GroupConfig {
            generation: Generation(1),
            kind: GroupKind::Shared,
            window: None,
            start: Some(Start::Earliest),
        };
        leader.tick();
        let created =
            leader.groups(|groups| groups.create_for(Users::ShareConsumers, &group(), config, Offset::ZERO));
        created.unwrap();
        leader.store();
        leader.sync(1, world);
        leader.fail_over();
        leader
    }

    pub(super) fn groups<T>(&mut self, operation: impl FnOnce(&mut GroupAccess<'_>) -> T) -> T {
        let mut effects = Vec::new();
        let outcome = operation(&mut ClientAccess::new(&mut self.shard, &mut effects).groups(self.now));
        self.execute(effects);
        outcome
    }

    pub(super) fn host(&mut self, member: MemberId) -> Consumer {
        let join = JoinGroup {
            group: group(),
            kind: GroupKind::Shared,
            generation: Generation::NEW,
            member,
            session_timeout_ms: 0,
            resumes: false,
            assigned: ShardSet::default(),
            subscribe: Subscribe::new(StreamName::new("jobs").unwrap(), ShardId(0), Start::Earliest),
        };
        self.joins += 1;
        let id = ConsumerId(self.joins);
        self.groups(|groups| groups.host(id, &join, 1)).unwrap()
    }

    pub(super) fn publish(&mut self, world: &mut World) {
        let records = 1 + world.below(6) as u64;
        let mut builder = BatchBuilder::new(BytesMut::new(), 1024);
        for _ in 0..records {
            builder
                .push(self.wall_time(), None, [].into_iter(), b"job")
                .unwrap();
        }
        let origin = Origin {
            producer: self.producer(),
            epoch: ProducerEpoch(0),
            sequence: Sequence(self.sequence),
        };
        self.sequence += records;
        let sealed = builder.seal(origin).unwrap();
        let batch = IncomingBatch::check(BytesMut::from(&sealed.batch()[..]), 1024).unwrap();
        let mut effects = Vec::new();
        let now = self.wall_time();
        let _: Publish = self.shard.publish(PublisherId(0), batch, now, &mut effects);
        self.execute(effects);
    }

    /// Writes what the group has changed, and returns the offset up to which the log has to be synced for that.
    pub(super) fn store(&mut self) -> Offset {
        let now = self.wall_time();
        while let Some(batch) = self.shard.due_control_batch(now) {
            self.unsynced.push(self.shard.append_control(batch, now));
        }
        self.shard.control_written_to()
    }

    pub(super) fn synced_to(&self) -> Offset {
        self.synced.last().map_or(Offset::ZERO, Batch::next_offset)
    }

    /// May write and sync some batches, and may fail over.
    pub(super) fn step(&mut self, world: &mut World) {
        self.now = world.now;
        self.tick();
        if world.chance(0.1) {
            self.store();
        }
        if world.draw_fault() && world.chance(0.3) {
            world.trace(format_args!("partition {} fails over", self.partition));
            // The next leader may have batches that this one never saw synced.
            let count = world.below(self.unsynced.len() + 1);
            self.sync(count, world);
            self.fail_over();
        } else if world.chance(0.7) {
            self.sync(self.unsynced.len(), world);
            if world.chance(0.02) {
                self.summary = (self.shard.summary(), self.synced.len());
            }
        }
    }

    /// Gives the group two batches of the log.
    pub(super) fn read(&mut self, consumer: &Consumer, from: Offset) {
        let later = self.synced.iter().filter(|batch| batch.next_offset() > from);
        let deliveries = Vec::from_iter(
            later
                .take(2)
                .map(|batch| Delivery::from_offset(from, batch.clone())),
        );
        self.groups(|groups| groups.supply(consumer, deliveries)).unwrap();
    }

    pub(super) fn is_drained(&self) -> bool {
        let last = self
            .synced
            .iter()
            .chain(&self.unsynced)
            .rfind(|batch| !batch.is_control());
        let end = last.map_or(Offset::ZERO, Batch::next_offset);
        let mut reports = self.shard.groups().reports(self.shard.tail());
        reports.next().unwrap().position >= end
    }

    fn sync(&mut self, count: usize, world: &mut World) {
        for batch in self.unsynced.drain(..count) {
            for offset in (batch.base_offset().0..batch.next_offset().0).filter(|_| !batch.is_control()) {
                let kind = world.draw_kind();
                world.history.publish((self.partition, offset), kind);
            }
            self.synced.push(batch);
        }
        let mut effects = Vec::new();
        let end = self.synced_to();
        self.shard.synced_to(end, &mut effects);
        self.execute(effects);
    }

    fn fail_over(&mut self) {
        let next = Term(self.term.0 + 1);
        let former = mem::replace(&mut self.term, next);
        let mut shard = empty_shard(next);
        let (summary, covered) = &self.summary;
        shard.load_summary(summary);
        for batch in &self.synced[*covered..] {
            shard.replay_batch(batch);
        }
        shard.resume(self.synced_to(), former, self.wall_time());
        shard.open_publisher(self.producer(), ProducerEpoch(0), false);
        self.shard = shard;
        self.unsynced.clear();
        self.sequence = 0;
        self.tick();
    }

    fn tick(&mut self) {
        let wall = self.wall_time();
        self.groups(|groups| {
            groups.set_wall_time(wall);
            groups.set_log_limits(&LOG_LIMITS);
            groups.tick();
        });
    }

    fn execute(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            if let Effect::Write(batch) = effect {
                self.unsynced.push(batch);
            } else if let Effect::WakeMember(id) = effect {
                self.woken.insert(id);
            }
        }
    }

    fn producer(&self) -> ProducerId {
        ProducerId(self.term.0.into())
    }

    fn wall_time(&self) -> Nanos {
        Nanos((self.now + Duration::from_secs(1_000_000)).as_nanos() as u64)
    }
}

fn group() -> SubscriptionName {
    SubscriptionName::new("workers").unwrap()
}

fn empty_shard(term: Term) -> Shard {
    Shard::new(ShardConfig {
        incarnation: Incarnation(1),
        shard: ShardId(0),
        term,
        reached: Reached::Quorum,
        ring_bytes: 1 << 20,
        limits: Limits::default(),
    })
}
