//! The broker's real core with an ordered group, and a log in memory.

use std::{collections::BTreeSet, time::Duration};

use bytes::BytesMut;
use felix_core::{
    ClientAccess, Consumer, ConsumerId, Delivery, Effect, GroupAccess, GroupConfig, GroupLogLimits,
    GroupRefusal, GroupReport, Limits, MemberProgress, MemoryPressure, Publish, PublisherId, Redrive, Repair,
    Shard, ShardConfig,
};
use felix_wire::{
    Batch, BatchBuilder, Frame, Generation, GroupKind, Incarnation, IncomingBatch, JoinGroup, MemberId,
    Nanos, Offset, Origin, ProducerEpoch, ProducerId, Reached, Reject, Sequence, ShardId, ShardSet, Start,
    StreamName, Subscribe, SubscriptionName, Term,
};

pub(super) const INCARNATION: Incarnation = Incarnation(7);

fn group() -> SubscriptionName {
    SubscriptionName::new("workers").unwrap()
}

/// The broker's task for a QUIC stream of a member.
pub(super) struct Task {
    pub(super) consumer: Consumer,
    progress: MemberProgress,
    poll_at: Duration,
}

pub(super) struct RealShard {
    shard: Shard,
    log: Vec<Batch>,
    now: Duration,
    origin: Origin,
    woken: BTreeSet<ConsumerId>,
    tasks: u64,
    shards: u32,
    /// The rejections that the core has taken.
    pub(super) rejected: Vec<Reject>,
}

impl RealShard {
    pub(super) fn new(id: ShardId, shards: u32) -> Self {
        let config = ShardConfig {
            incarnation: INCARNATION,
            shard: id,
            term: Term(1),
            reached: Reached::Synced,
            ring_bytes: 4096,
            limits: Limits::default(),
        };
        let mut this = Self {
            shard: Shard::new(config),
            log: Vec::new(),
            now: Duration::from_secs(1000),
            origin: Origin {
                producer: ProducerId(1),
                epoch: ProducerEpoch(0),
                sequence: Sequence(0),
            },
            woken: BTreeSet::new(),
            tasks: 0,
            shards,
            rejected: Vec::new(),
        };
        this.shard.open_publisher(ProducerId(1), ProducerEpoch(0), false);
        this.pass(Duration::ZERO);
        let config = GroupConfig {
            generation: Generation(1),
            kind: GroupKind::Ordered,
            window: None,
            start: Some(Start::Earliest),
        };
        this.groups(|groups| groups.create(&group(), config, Offset::ZERO))
            .unwrap();
        this.store();
        this
    }

    fn wall(&self) -> Nanos {
        Nanos(self.now.as_nanos() as u64)
    }

    pub(super) fn groups<T>(&mut self, operation: impl FnOnce(&mut GroupAccess<'_>) -> T) -> T {
        let mut effects = Vec::new();
        let outcome = operation(&mut ClientAccess::new(&mut self.shard, &mut effects).groups(self.now));
        self.execute(effects);
        outcome
    }

    fn execute(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            if let Effect::Write(batch) = effect {
                self.log.push(batch);
            } else if let Effect::WakeMember(id) = effect {
                self.woken.insert(id);
            }
        }
    }

    pub(super) fn pass(&mut self, time: Duration) {
        self.now += time;
        let wall = self.wall();
        self.groups(|groups| {
            groups.set_wall_time(wall);
            groups.set_log_limits(&GroupLogLimits {
                allowance: 1 << 30,
                retention_age: Duration::from_hours(24),
                first_offset: Offset::ZERO,
            });
            groups.tick();
        });
    }

    /// Stores one record for each key, and returns the first offset.
    pub(super) fn publish(&mut self, keys: &[u8]) -> u64 {
        let mut builder = BatchBuilder::new(BytesMut::new(), 1 << 20);
        for key in keys {
            builder
                .push(self.wall(), Some(&[*key][..]), [].into_iter(), b"job")
                .unwrap();
        }
        let sealed = builder.seal(self.origin).unwrap();
        let batch = IncomingBatch::check(BytesMut::from(&sealed.batch()[..]), 1 << 20).unwrap();
        let first = self.shard.end().0;
        let mut effects = Vec::new();
        let _: Publish = self
            .shard
            .publish(PublisherId(0), batch, self.wall(), &mut effects);
        assert_eq!(self.shard.end().0, first + keys.len() as u64);
        self.origin.sequence.0 += keys.len() as u64;
        self.shard.synced_to(self.shard.end(), &mut effects);
        self.execute(effects);
        first
    }

    pub(super) fn store(&mut self) {
        while let Some(batch) = self.shard.due_control_batch(self.wall()) {
            let appended = self.shard.append_control(batch, self.wall());
            self.log.push(appended);
        }
        let mut effects = Vec::new();
        self.shard.synced_to(self.shard.end(), &mut effects);
        self.execute(effects);
    }

    /// A new leader begins with what the log has.
    pub(super) fn fail_over(&mut self) {
        let config = self.shard.config();
        let end = self.shard.end();
        self.shard = Shard::new(config);
        for batch in &self.log {
            self.shard.replay_batch(batch);
        }
        self.shard.resume(end, config.term, self.wall());
        self.origin.epoch.0 += 1;
        self.origin.sequence = Sequence(0);
        self.shard.open_publisher(ProducerId(1), self.origin.epoch, false);
        self.pass(Duration::ZERO);
    }

    /// Returns whether the group has taken the record.
    pub(super) fn redrive(&mut self, offset: u64) -> bool {
        let redrive = Redrive {
            offsets: &[Offset(offset)],
            first_in_log: Offset::ZERO,
            postponed_pressure: MemoryPressure::Low,
        };
        let left = self.groups(|groups| groups.redrive(&group(), redrive)).unwrap();
        self.store();
        left.busy.is_empty()
    }

    /// Returns false if the repair has missed the job.
    pub(super) fn repair(&mut self, offset: u64, repair: Repair) -> bool {
        let found = self.groups(|groups| groups.find_job(&group(), Offset(offset)));
        let repair = |found| {
            self.groups(|groups| groups.repair(&group(), found, repair))
                .unwrap()
        };
        found.unwrap().is_some_and(repair)
    }

    pub(super) fn report(&self) -> GroupReport {
        self.shard.groups().reports(self.shard.tail()).next().unwrap()
    }

    pub(super) fn join(&mut self, member: MemberId, resumes: bool) -> Task {
        let join = JoinGroup {
            group: group(),
            kind: GroupKind::Ordered,
            generation: Generation(1),
            member,
            session_timeout_ms: super::SETTINGS.session_timeout.as_millis() as u32,
            resumes,
            assigned: ShardSet::default(),
            subscribe: Subscribe {
                incarnation: INCARNATION,
                ..Subscribe::new(
                    StreamName::new("jobs").unwrap(),
                    self.shard.config().shard,
                    Start::Earliest,
                )
            },
        };
        self.tasks += 1;
        let id = ConsumerId(self.tasks);
        let shards = self.shards;
        let consumer = self.groups(|groups| groups.join(id, &join, shards)).unwrap();
        self.store();
        Task {
            consumer,
            progress: MemberProgress::default(),
            poll_at: Duration::ZERO,
        }
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "these members send no other frame")]
    pub(super) fn handle(&mut self, task: &Task, frame: Frame) -> Result<(), GroupRefusal> {
        let own = &task.consumer;
        if let Frame::Reject(reject) = frame {
            let found = self.groups(|groups| groups.reject(own, reject.offset))?;
            self.rejected.extend(found.map(|_| reject));
            return Ok(());
        }
        self.groups(|groups| match frame {
            Frame::MemberOptions(options) => groups.set_options(own, options),
            Frame::MemberCredit(credit) => groups.credit(own, credit),
            Frame::Settle(settle) => groups.settle(own, &settle.settlements),
            Frame::FetchIsolated(fetch) => groups.fetch_isolated(own, fetch),
            Frame::BeginJob(job) => groups.begin_job(own, job),
            Frame::StuckKey(stuck) => groups.set_stuck_key(own, stuck),
            Frame::LeaveGroup => groups.leave(own),
            Frame::Failure(failure) => {
                groups.note_failure(own, failure.offset, &failure.reason);
                Ok(())
            }
            other => panic!("a member has sent {other:?}"),
        })
    }

    /// One poll. `None` unless the task was woken or its time has come, so a missing wake-up shows as a stall.
    pub(super) fn poll(&mut self, task: &mut Task) -> Option<Vec<Frame>> {
        if !self.woken.remove(&task.consumer.id) && task.poll_at > self.now {
            return None;
        }
        let output = self
            .groups(|groups| groups.poll(&task.consumer, task.progress))
            .unwrap();
        let polls_again = output.read_from.is_some() || !output.is_empty();
        task.poll_at = if polls_again {
            Duration::ZERO
        } else {
            output.poll_at
        };
        if let Some(from) = output.read_from {
            let batches = self.log.iter().filter(|batch| batch.next_offset() > from).take(4);
            let read = batches
                .map(|batch| Delivery::from_offset(from, batch.clone()))
                .collect();
            self.groups(|groups| groups.supply(&task.consumer, read)).unwrap();
        }
        let frames = Vec::from_iter(output.into_frames());
        for frame in &frames {
            if let Frame::Jobs(jobs) = frame
                && !jobs.isolated
            {
                task.progress.sent_bytes += jobs
                    .batches
                    .iter()
                    .map(|entry| entry.batch.len() as u64)
                    .sum::<u64>();
            }
        }
        Some(frames)
    }
}
