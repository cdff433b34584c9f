//! What the server does around a shard with groups: its log, its clock, and one task for each QUIC stream of a member.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use felix_core::{
    Admission, Answer, ClientAccess, Consumer, ConsumerId, Delivery, Effect, GroupAccess, GroupConfig,
    GroupLogLimits, GroupRefusal, GroupReport, GroupView, MemberProgress, MemoryPressure, NotRedriven,
    Publish, PublisherId, Redrive, RequestTime, Requester, Shard, ShardCondition, ShardConfig, StopReason,
    sync_at_once,
};
use felix_wire::{
    Batch, BatchBuilder, Codec, DELIVER_AT_HEADER, ErrorCode, FetchIsolated, Frame, Gap, GapReason,
    Generation, GroupKind, Header, IncomingBatch, JoinGroup, Lost, MemberCredit, MemberId, Nanos, Offset,
    Outcome, PlainBatch, ProducerEpoch, ProducerId, Reached, Reply, Settlement, ShardId, ShardSet,
    SlowPolicy, Stamp, Start, StreamName, Subscribe, SubscriptionName, Term,
};

use crate::support::{INCARNATION, batch, config, origin};

pub(super) const WALL_TIME: Nanos = Nanos(1);
pub(super) const SESSION_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) fn name(number: usize) -> SubscriptionName {
    SubscriptionName::new(&format!("g{number}")).unwrap()
}

/// The first join of a member to group 0.
pub(super) fn join_frame(member: u128, kind: GroupKind) -> JoinGroup {
    JoinGroup {
        group: name(0),
        kind,
        generation: Generation(1),
        member: MemberId(member),
        session_timeout_ms: SESSION_TIMEOUT.as_millis() as u32,
        resumes: false,
        assigned: ShardSet::default(),
        subscribe: Subscribe {
            incarnation: INCARNATION,
            ..Subscribe::new(StreamName::new("orders").unwrap(), ShardId(0), Start::Earliest)
        },
    }
}

pub(super) fn settlement(outcome: Outcome, from: u64, count: u32) -> Settlement {
    Settlement {
        outcome,
        from: Offset(from),
        count,
        delay_ms: None,
    }
}

/// The offsets of a batch in `jobs`, after the checks of a client.
pub(super) fn offsets(batch: &Bytes) -> Vec<u64> {
    let batch = Batch::check(batch.clone()).unwrap();
    assert!(!batch.is_control(), "a control batch is dispatched");
    batch
        .try_records()
        .unwrap()
        .map(|record| record.unwrap().offset(batch.base_offset()).0)
        .collect()
}

/// The offset and the attempt of each job in the frames.
pub(super) fn jobs_in(frames: &[Frame]) -> Vec<(u64, u32)> {
    let mut found = Vec::new();
    for frame in frames {
        let Frame::Jobs(jobs) = frame else { continue };
        for entry in &jobs.batches {
            found.extend(
                offsets(&entry.batch)
                    .into_iter()
                    .map(|offset| (offset, entry.attempt)),
            );
        }
    }
    found
}

/// The server's task for one QUIC stream of a member.
#[derive(Debug)]
pub(super) struct Task {
    pub(super) consumer: Consumer,
    pub(super) progress: MemberProgress,
    pub(super) has_left: bool,
    poll_at: Duration,
}

pub(super) struct Leader {
    pub(super) shard: Shard,
    pub(super) now: Duration,
    pub(super) log: Vec<Batch>,
    /// Retention has removed the log below this offset.
    pub(super) first: Offset,
    /// What is added to `now` to get the wall time.
    pub(super) wall_offset: Duration,
    pub(super) limits: GroupLogLimits,
    /// Whether the broker has found a catalogue below level 7.
    pub(super) expects_older_leaders: bool,
    /// The records of all batches that groups have read from the log.
    pub(super) records_read: u64,
    /// The stream's number of shards.
    pub(super) shards: u32,
    /// What requesters have been sent.
    pub(super) answers: Vec<(PublisherId, Answer)>,
    /// The policy of a memory stream; `None` for a stream with a log.
    policy: Option<SlowPolicy>,
    /// A summary, and the offset up to which it covers the log.
    summary: Option<(Vec<u8>, Offset)>,
    woken: BTreeSet<ConsumerId>,
    refusal: Option<ErrorCode>,
    tasks: u64,
    epoch: u32,
    sequence: u64,
}

impl Leader {
    pub(super) fn new(policy: Option<SlowPolicy>, ring_bytes: u64) -> Self {
        let reached = policy.map_or(Reached::Synced, |_| Reached::InMemory);
        let mut shard = Shard::new(ShardConfig {
            reached,
            ..config(ring_bytes)
        });
        shard.open_publisher(ProducerId(1), ProducerEpoch(0), false);
        Self {
            shard,
            now: Duration::from_secs(100),
            log: Vec::new(),
            first: Offset::ZERO,
            wall_offset: Duration::from_secs(1_000_000),
            limits: GroupLogLimits {
                allowance: 16 << 20,
                retention_age: Duration::from_hours(7 * 24),
                first_offset: Offset::ZERO,
            },
            expects_older_leaders: false,
            records_read: 0,
            shards: 1,
            answers: Vec::new(),
            policy,
            summary: None,
            woken: BTreeSet::new(),
            refusal: None,
            tasks: 0,
            epoch: 0,
            sequence: 0,
        }
    }

    /// A leader with a large ring and group 0.
    pub(super) fn with_group(policy: Option<SlowPolicy>, kind: GroupKind) -> Self {
        let mut leader = Self::new(policy, 64 << 20);
        leader.create(0, kind).unwrap();
        leader
    }

    /// The successor of a leader whose upgrade to 0.7.0 was not finalized, at the moment of that one's last batch. A sample has a
    /// summary and then the batches of the log, each after its length `u32`.
    pub(super) fn of_sample(name: &str, uses_summary: bool) -> Self {
        let folder = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../../tests/released/groups-states-1"
        );
        let mut bytes = Bytes::from(std::fs::read(format!("{folder}/{name}")).unwrap());
        let mut parts = std::iter::from_fn(|| {
            let length = bytes.try_get_u32_le().ok()?;
            Some(bytes.split_to(length as usize))
        });
        let summary = parts.next().unwrap().to_vec();
        let mut leader = Self::new(None, 1 << 20);
        leader.log = parts.map(|batch| Batch::check(batch).unwrap()).collect();
        let end = leader.log.last().unwrap().next_offset();
        leader.summary = Some((summary, end));
        // The producer of the sample has had at most this epoch.
        leader.epoch = 1;
        leader.expects_older_leaders = true;
        leader.crash(end, uses_summary);
        leader
    }

    pub(super) fn wall_time(&self) -> Nanos {
        Nanos((self.now + self.wall_offset).as_nanos() as u64)
    }

    /// Tells the groups the wall time and the limits of the log.
    fn prepare(&mut self) {
        let wall = self.wall_time();
        let has_log = self.has_log();
        self.limits.first_offset = self.first;
        let limits = self.limits;
        self.groups(|groups| {
            groups.set_wall_time(wall);
            if has_log {
                groups.set_log_limits(&limits);
            }
        });
    }

    pub(super) const fn has_log(&self) -> bool {
        self.policy.is_none()
    }

    /// Creates a group that begins at offset 0, as shard 0 would.
    pub(super) fn create(&mut self, number: usize, kind: GroupKind) -> Result<Generation, GroupRefusal> {
        let config = self
            .shard
            .groups()
            .lookup(&name(number), self.now)
            .resolve(GroupConfig {
                generation: Generation::NEW,
                kind,
                window: self.policy.map(|policy| (policy, u64::MAX)),
                start: Some(Start::Earliest),
            })?;
        self.prepare();
        self.groups(|groups| groups.create(&name(number), config, Offset::ZERO))?;
        Ok(config.generation)
    }

    pub(super) fn groups<T>(&mut self, operation: impl FnOnce(&mut GroupAccess<'_>) -> T) -> T {
        let mut effects = Vec::new();
        let mut groups = ClientAccess::new(&mut self.shard, &mut effects).groups(self.now);
        if self.expects_older_leaders {
            groups.expect_older_leaders();
        }
        let outcome = operation(&mut groups);
        self.execute(effects);
        outcome
    }

    fn execute(&mut self, mut effects: Vec<Effect>) {
        if !self.has_log() {
            sync_at_once(&mut self.shard, &mut effects);
        }
        for effect in effects {
            if let Effect::Write(batch) = effect {
                self.log.push(batch);
            } else if let Effect::WakeMember(id) = effect {
                self.woken.insert(id);
            } else if let Effect::Answer { requester, answer } = effect {
                self.answers.push((requester, answer));
            } else if let Effect::Ack {
                entry: Err(refusal), ..
            } = effect
            {
                self.refusal = Some(refusal.code);
            }
        }
    }

    /// Publishes one batch, and returns its offsets. There are none if the publisher has to wait.
    pub(super) fn publish(
        &mut self,
        records: u32,
        requester: Option<&Requester>,
    ) -> Result<Range<u64>, ErrorCode> {
        self.publish_batch(
            batch(origin(1, self.epoch, self.sequence), records, 20),
            requester,
        )
    }

    /// Publishes one batch, whose records are for so many milliseconds from now. With `None` a record has no time.
    pub(super) fn schedule(&mut self, delays_ms: impl IntoIterator<Item = Option<u64>>) -> Range<u64> {
        let mut builder = BatchBuilder::new(BytesMut::new(), 1 << 20);
        for delay in delays_ms {
            let time = delay.map(|delay| (self.wall_time().0 / 1_000_000 + delay).to_string());
            let headers = time.iter().map(|time| Header {
                name: DELIVER_AT_HEADER,
                value: time.as_bytes(),
            });
            builder.push(WALL_TIME, None, headers, b"job").unwrap();
        }
        let sealed = builder.seal(origin(1, self.epoch, self.sequence)).unwrap();
        let batch = IncomingBatch::check(BytesMut::from(&sealed.batch()[..]), 1 << 20).unwrap();
        self.publish_batch(batch, None).unwrap()
    }

    /// Publishes and syncs 20 records of 1000 bytes, as a compressed batch with a payload of this length. Returns its plain form.
    pub(super) fn store_compressed(&mut self, payload_len: usize) -> PlainBatch {
        let plain = batch(origin(1, self.epoch, self.sequence), 20, 1000);
        let payload = vec![0; payload_len];
        let compressed = plain.with_payload(Codec::Zstd, &[&payload[..]]).unwrap();
        let stamp = Stamp {
            base_offset: Offset(self.publish_batch(compressed, None).unwrap().start),
            ..Stamp::default()
        };
        self.sync_to(self.shard.end());
        plain.stamp(&stamp).into_plain().unwrap()
    }

    pub(super) fn publish_batch(
        &mut self,
        batch: IncomingBatch,
        requester: Option<&Requester>,
    ) -> Result<Range<u64>, ErrorCode> {
        let from = self.shard.end().0;
        let mut effects = Vec::new();
        if self.shard.admit() == Admission::Open {
            let _: Publish = match requester {
                None => self.shard.publish(PublisherId(0), batch, WALL_TIME, &mut effects),
                Some(requester) => self.shard.publish_requests(
                    requester,
                    batch,
                    RequestTime {
                        wall: WALL_TIME,
                        monotonic: self.now,
                    },
                    &mut effects,
                ),
            };
        }
        self.execute(effects);
        self.sequence += self.shard.end().0 - from;
        let offsets = from..self.shard.end().0;
        self.refusal.take().map_or(Ok(offsets), Err)
    }

    /// Publishes one batch and syncs it.
    pub(super) fn store_records(&mut self, records: u32) -> Range<u64> {
        let offsets = self.publish(records, None).unwrap();
        self.sync_to(self.shard.end());
        offsets
    }

    pub(super) fn append_control(&mut self, batch: IncomingBatch) {
        let now = self.wall_time();
        self.log.push(self.shard.append_control(batch, now));
    }

    /// Appends the control batch that is due. Returns false if there is none.
    pub(super) fn write_due(&mut self) -> bool {
        let due = self.shard.due_control_batch(self.wall_time());
        due.map(|batch| self.append_control(batch)).is_some()
    }

    pub(super) fn sync_to(&mut self, offset: Offset) {
        let mut effects = Vec::new();
        self.shard.synced_to(offset, &mut effects);
        self.execute(effects);
    }

    /// Writes and syncs all that is due.
    pub(super) fn store_groups(&mut self) {
        while self.write_due() {}
        self.sync_to(self.shard.end());
    }

    pub(super) fn pass(&mut self, time: Duration) {
        self.now += time;
        self.prepare();
        self.groups(|groups| groups.tick());
    }

    /// Removes the log below `offset`, where a synced batch ends, if the groups allow it.
    pub(super) fn remove_below(&mut self, offset: Offset) -> bool {
        let may_remove = self.shard.prepare_removal_below(offset);
        if may_remove {
            self.log.retain(|batch| batch.base_offset() >= offset);
            self.shard.remove_below(offset);
            self.first = offset;
        }
        may_remove
    }

    pub(super) fn summarize(&mut self) {
        self.summary = Some((self.shard.summary(), self.shard.tail()));
    }

    /// Recovers from a log that ends at `end`. Returns the offset of the summary, if one was used.
    pub(super) fn crash(&mut self, end: Offset, uses_summary: bool) -> Option<Offset> {
        self.log.retain(|batch| batch.next_offset() <= end);
        let config = self.shard.config();
        self.shard = Shard::new(config);
        let summary = self
            .summary
            .take()
            .filter(|(_, covered)| uses_summary && *covered >= self.first);
        let (bytes, covered) = summary.clone().unwrap_or_default();
        self.shard.load_summary(&bytes);
        let mut replayed_to = covered.max(self.first);
        for batch in self.log.iter().filter(|batch| batch.base_offset() >= covered) {
            if batch.base_offset() > replayed_to {
                self.shard.replay_hole();
            }
            self.shard.replay_batch(batch);
            replayed_to = batch.next_offset();
        }
        self.shard.resume(end, Term(config.term.0), WALL_TIME);
        self.epoch += 1;
        self.sequence = 0;
        self.shard
            .open_publisher(ProducerId(1), ProducerEpoch(self.epoch), false);
        self.pass(Duration::ZERO);
        summary.map(|(_, covered)| covered)
    }

    pub(super) fn report(&self, number: usize) -> Option<GroupReport> {
        let mut reports = self.shard.groups().reports(self.shard.tail());
        reports.find(|report| report.name == name(number))
    }

    /// A look into group 0.
    pub(super) fn view(&self) -> GroupView<'_> {
        self.shard.groups().view(&name(0)).unwrap()
    }

    pub(super) fn stop_reason(&self) -> Option<StopReason> {
        self.view().stop_reason(ShardCondition {
            lag: self.view().report(self.shard.tail()).lag,
            stable: self.shard.stable_offset(),
            tail: self.shard.tail(),
            has_log_failed: false,
        })
    }

    /// The bytes of the batches that groups keep or pin.
    pub(super) fn kept_bytes(&self) -> u64 {
        self.shard.held_bytes() - self.shard.ring_bytes() - self.shard.control_bytes()
    }

    /// The caller stores the group before the task's first poll.
    pub(super) fn join(&mut self, join: &JoinGroup) -> Result<Task, GroupRefusal> {
        self.tasks += 1;
        let id = ConsumerId(self.tasks);
        let shards = self.shards;
        Ok(Task {
            consumer: self.groups(|groups| groups.join(id, join, shards))?,
            progress: MemberProgress::default(),
            has_left: false,
            poll_at: Duration::ZERO,
        })
    }

    /// Joins, stores that, and gives credit for so many records.
    pub(super) fn open(&mut self, join: &JoinGroup, records: u64) -> Task {
        let task = self.join(join).unwrap();
        self.store_groups();
        self.credit(&task, records).unwrap();
        task
    }

    pub(super) fn credit(&mut self, task: &Task, records: u64) -> Result<(), GroupRefusal> {
        self.groups(|groups| {
            groups.credit(
                &task.consumer,
                MemberCredit {
                    records,
                    bytes: u64::MAX,
                },
            )
        })
    }

    pub(super) fn settle(&mut self, task: &Task, settlements: &[Settlement]) -> Result<(), GroupRefusal> {
        self.groups(|groups| groups.settle(&task.consumer, settlements))
    }

    pub(super) fn redrive(&mut self, offsets: &[u64]) -> Result<NotRedriven, GroupRefusal> {
        let redrive = Redrive {
            offsets: &Vec::from_iter(offsets.iter().copied().map(Offset)),
            first_in_log: self.first,
            postponed_pressure: MemoryPressure::Low,
        };
        self.groups(|groups| groups.redrive(&name(0), redrive))
    }

    /// Returns the requester that gets the reply, if one does.
    pub(super) fn reply(&mut self, task: &Task, offset: Offset) -> Result<Option<PublisherId>, GroupRefusal> {
        let value = Bytes::new();
        self.groups(|groups| groups.reply(&task.consumer, Reply { offset, value }))?;
        let mut replies = self
            .answers
            .extract_if(.., |(_, answer)| matches!(answer, Answer::Reply(_)));
        Ok(replies.next().map(|(requester, _)| requester))
    }

    pub(super) fn fetch_isolated(&mut self, task: &Task, more: u16) -> Result<(), GroupRefusal> {
        self.groups(|groups| groups.fetch_isolated(&task.consumer, FetchIsolated { more }))
    }

    /// Takes the offsets of the requests that were shed.
    pub(super) fn take_shed(&mut self) -> Vec<u64> {
        let offsets = |(_, answer)| match answer {
            Answer::Shed(shed) => shed.from.0..shed.to.0,
            Answer::Reply(_) => panic!("a reply without a reply frame"),
        };
        self.answers.drain(..).flat_map(offsets).collect()
    }

    /// A task polls only if it was woken or its time has come, so a missing wake-up shows as a stall.
    pub(super) fn is_due(&self, task: &Task) -> bool {
        !task.has_left && (self.woken.contains(&task.consumer.id) || task.poll_at <= self.now)
    }

    /// One poll, and the read of the log that it asks for.
    pub(super) fn poll(&mut self, task: &mut Task) -> Result<Vec<Frame>, GroupRefusal> {
        self.woken.remove(&task.consumer.id);
        let output = self.groups(|groups| groups.poll(&task.consumer, task.progress))?;
        let polls_again = output.read_from.is_some() || !output.is_empty();
        task.poll_at = if polls_again {
            Duration::ZERO
        } else {
            output.poll_at
        };
        task.has_left = output.has_left;
        if let Some(from) = output.read_from {
            let deliveries = self.read(from);
            for delivery in &deliveries {
                if let Delivery::Batch { batch, .. } = delivery {
                    self.records_read += u64::from(batch.record_count());
                }
            }
            self.groups(|groups| groups.supply(&task.consumer, deliveries))?;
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
        Ok(frames)
    }

    /// All frames that the task writes before it has to wait.
    pub(super) fn run(&mut self, task: &mut Task) -> Vec<Frame> {
        let mut frames = Vec::new();
        for _ in 0..1000 {
            if !self.is_due(task) {
                return frames;
            }
            frames.extend(self.poll(task).unwrap());
        }
        panic!("a task polls without end");
    }

    pub(super) fn read(&self, from: Offset) -> Vec<Delivery> {
        assert!(
            self.has_log() && from < self.shard.tail(),
            "the log does not have offset {from}"
        );
        if from < self.first {
            return vec![Delivery::Gap(Gap {
                from,
                to: Some(self.first),
                reason: GapReason::NotKept,
                lost: Lost::AtMost(from.distance_to(self.first)),
            })];
        }
        let readable = self
            .log
            .iter()
            .filter(|batch| batch.next_offset() > from && batch.next_offset() <= self.shard.tail());
        readable
            .take(2)
            .map(|batch| Delivery::from_offset(from, batch.clone()))
            .collect()
    }
}
