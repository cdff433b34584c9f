//! A simulated consumer group of a shard. Its members resume at any replica that serves, even a deposed one. No record is skipped, and
//! none is dispatched by a later leader once its ack was reported as stored. No scheduled record comes early.

mod key_order;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    ops::Range,
    sync::{Arc, Weak},
    time::Duration,
};

use felix_core::{
    Consumer, ConsumerId, Delivery, GroupAccess, GroupConfig, GroupLogLimits, GroupRefusal, MemberProgress,
};
use felix_log::{Read, Reader};
use felix_wire::{
    Batch, DELIVER_AT_HEADER, Frame, GapReason, Generation, GroupKind, Jobs, JoinGroup, MemberCredit,
    MemberId, Nanos, Offset, Outcome, Settlement, ShardId, ShardSet, Start, StreamName, Subscribe,
    SubscriptionName, Term,
};

use crate::{cluster::STEP, dice::Dice, key_model::Worker, model::Shard, replica::SimReplica};
use key_order::KeyOrder;

const PREFETCH: u64 = 6;
const SESSION_TIMEOUT: Duration = Duration::from_secs(3);

fn name() -> SubscriptionName {
    SubscriptionName::new("workers").unwrap()
}

/// A replica that serves, at one moment.
struct Leader<'a> {
    replica: &'a Arc<SimReplica>,
    term: Term,
    now: Duration,
}

impl Leader<'_> {
    fn groups<T>(&self, operation: impl FnOnce(&mut GroupAccess<'_>) -> T) -> T {
        self.replica
            .drive(|driver| operation(&mut driver.client_access().groups(self.now)))
    }

    fn wall_time(&self) -> Nanos {
        Nanos(self.now.as_nanos() as u64)
    }

    /// The first offset that the group has not acknowledged.
    fn position(&self) -> Option<Offset> {
        let tail = self.tail();
        let state = self.replica.state();
        let report = state.replica().core().groups().reports(tail).next();
        report.map(|report| report.position)
    }

    fn tail(&self) -> Offset {
        self.replica.state().replica().core().tail()
    }

    /// Appends what is due. Returns the offset at which it is committed, unless the replica accepts no batch now.
    fn write(&self) -> Option<Offset> {
        self.replica.drive(|driver| {
            if let Some(batch) = driver.replica().core().due_control_batch(self.wall_time()) {
                driver.append_control(batch, Nanos(1)).ok()?;
            }
            Some(driver.replica().core().control_written_to())
        })
    }

    /// Nothing is returned while the log cannot be read, or waits for a repair.
    fn read(&self, from: Offset) -> Vec<Delivery> {
        let log = &self.replica.log;
        let tail = self.tail();
        match Reader::new(log.clone()).read(from, 4000) {
            Ok(Read::Batches(batches)) => {
                let committed = batches
                    .into_iter()
                    .take_while(|batch| batch.next_offset() <= tail);
                committed
                    .map(|batch| Delivery::from_offset(from, batch))
                    .collect()
            }
            Ok(Read::Gap(gap)) if gap.reason != GapReason::Damaged || log.lost_until(from).is_some() => {
                vec![Delivery::Gap(gap)]
            }
            Ok(Read::Gap(_)) | Err(_) => Vec::new(),
        }
    }
}

/// What the members have done and been told.
#[derive(Default)]
struct History {
    /// The value of each record that a member has got.
    dispatched: BTreeMap<Offset, Vec<u8>>,
    /// A member with key order has begun a job.
    has_begun: bool,
    acked: BTreeSet<Offset>,
    gaps: Vec<Range<Offset>>,
    /// The acks that were reported as stored, with the term of the first leader that did so.
    stored: BTreeMap<Offset, Term>,
    /// The acks that an ordered group may ignore or undo, because an earlier record was unacknowledged or another member's.
    out_of_turn: BTreeSet<Offset>,
    /// The scheduled records that were dispatched, and the jobs that members have claimed.
    scheduled: BTreeSet<Offset>,
    claimed: BTreeSet<Offset>,
    /// The first term in which a join was committed.
    created_in: Option<Term>,
}

impl History {
    /// The first record below `end` that is neither acknowledged nor in a gap.
    fn first_open(&self, shard: &Shard, end: Offset) -> Option<Offset> {
        let batches = shard
            .read_batches
            .range(..end)
            .filter(|(_, batch)| !batch.is_control());
        let read = batches.map(|(base, batch)| (*base, batch.header().offsets()));
        let published = shard
            .outcomes
            .acks
            .range(..end)
            .map(|(base, (_, records))| (*base, *records));
        let offsets = read
            .chain(published)
            .flat_map(|(base, records)| (0..records).map(move |index| base.plus(index)));
        let mut open = offsets.filter(|offset| *offset < end && !self.acked.contains(offset));
        open.find(|offset| !self.gaps.iter().any(|gap| gap.contains(offset)))
    }
}

/// A member's QUIC stream, and the broker's task for it.
struct Stream {
    replica: Weak<SimReplica>,
    term: Term,
    consumer: Consumer,
    phase: Phase,
    received: u64,
    settles: u64,
}

#[derive(Clone, Copy)]
enum Phase {
    /// The join waits to be appended.
    Joined,
    /// The join waits for the commit of the log below this offset.
    Written(Offset),
    Open,
}

struct Member {
    id: MemberId,
    stream: Option<Stream>,
    resumes: bool,
    jobs: VecDeque<Offset>,
    /// The acks that were not reported as stored, with the number of their frame.
    unstored: VecDeque<(u64, Offset)>,
    /// With key order, it has the jobs and the acks instead.
    worker: Worker,
    /// When the latest leader last heard of it, or began to lead.
    heard_at: Duration,
}

pub(crate) struct Group {
    kind: GroupKind,
    members: [Member; 2],
    history: History,
    /// Set if the members have key order.
    keys: Option<KeyOrder>,
    /// The group has its own, so that it takes no choice away from the cluster.
    dice: Dice,
    /// The smaller one makes the group defer its failures.
    allowance: u64,
    /// Whether members die and jobs fail.
    pub(crate) has_faults: bool,
    /// Whether a growth has added its shard.
    has_parent: bool,
    /// Whether the ancestors of that shard have confirmed their cuts.
    pub(crate) may_pass_ancestors: bool,
    /// The highest position that a leader has found synced.
    pub(crate) synced_position: Offset,
    /// A leader's term, a position, and the offset at which that is synced.
    unsynced_position: Option<(Term, Offset, Offset)>,
}

impl Group {
    pub(crate) fn new(mut dice: Dice) -> Self {
        Self {
            kind: dice.pick(&[GroupKind::Shared, GroupKind::Ordered]),
            members: [(); 2].map(|()| Member::new(&mut dice)),
            history: History::default(),
            keys: None,
            allowance: dice.pick(&[2000, 16 << 20]),
            dice,
            has_faults: true,
            has_parent: false,
            may_pass_ancestors: false,
            synced_position: Offset::ZERO,
            unsynced_position: None,
        }
    }

    pub(crate) fn ordered(dice: Dice, has_parent: bool) -> Self {
        Self {
            kind: GroupKind::Ordered,
            has_parent,
            ..Self::new(dice)
        }
    }

    /// Called in each step for each replica that serves.
    pub(crate) fn contact_leader(&mut self, replica: &Arc<SimReplica>, term: Term, step: u64, shard: &Shard) {
        let leader = Leader {
            replica,
            term,
            now: STEP * step as u32,
        };
        leader.groups(|groups| {
            groups.set_wall_time(leader.wall_time());
            groups.set_log_limits(&GroupLogLimits {
                allowance: self.allowance,
                retention_age: Duration::from_secs(10),
                first_offset: Offset::ZERO,
            });
        });
        self.prepare_keys(&leader);
        // Each death stops the shard for a session timeout, and keys get stuck only while it works.
        let lifetime = if self.keys.is_some() { 3000 } else { 300 };
        for number in 0..self.members.len() {
            if self.has_faults && self.dice.one_in(lifetime) {
                self.replace_member(number, leader.now);
            }
            let member = &mut self.members[number];
            if member.is_served_by(&leader) {
                match self.run_member(number, &leader, shard) {
                    Ok(()) => {}
                    Err(GroupRefusal::SessionExpired) => self.members[number].stream = None,
                    Err(refusal) => panic!("a member that follows the protocol is refused: {refusal}"),
                }
            } else if !member.is_served() || self.dice.one_in(10) {
                member.join(&leader, self.kind, &mut self.dice);
            }
        }
        if self.dice.one_in(20) {
            leader.groups(|groups| groups.tick());
            let written = leader.position().zip(leader.write());
            self.unsynced_position = written.map(|(position, end)| (term, position, end));
            self.check_position(&leader, shard);
        }
        if let Some((written_in, position, end)) = self.unsynced_position
            && written_in == term
            && end <= leader.tail()
        {
            self.synced_position = self.synced_position.max(position);
        }
    }

    /// Whether every record of the shard is acknowledged or was told as a gap.
    pub(crate) fn is_done(&self, shard: &Shard) -> bool {
        self.is_done_below(shard, Offset(u64::MAX)) && !self.owes_jobs()
    }

    pub(crate) fn is_done_below(&self, shard: &Shard, end: Offset) -> bool {
        self.history.first_open(shard, end).is_none()
    }

    pub(crate) fn has_dispatched(&self) -> bool {
        self.history.has_begun || !self.history.dispatched.is_empty()
    }

    /// Members have got only committed records. Returns how many of their acks were reported as stored.
    pub(crate) fn check_records(&self, shard: &Shard) -> usize {
        for (offset, value) in &self.history.dispatched {
            let batch = shard.read_batches.range(..=offset).next_back();
            let Some((base, batch)) = batch.filter(|(_, batch)| *offset < batch.next_offset()) else {
                assert!(shard.may_have_gaps, "a job is not in the log");
                continue;
            };
            let plain = felix_compression::unpack(batch).unwrap();
            let record = plain
                .records()
                .nth(base.distance_to(*offset) as usize)
                .unwrap()
                .unwrap();
            assert!(
                !batch.is_control() && record.value == value,
                "a job is not in the log"
            );
        }
        self.history.stored.len()
    }

    fn check_position(&self, leader: &Leader<'_>, shard: &Shard) {
        let position = leader.position();
        let must_exist = self.history.created_in.is_some_and(|term| term <= leader.term);
        assert!(position.is_some() || !must_exist, "a group is gone");
        let skipped = position.and_then(|position| self.history.first_open(shard, position));
        assert_eq!(skipped, None, "a group has skipped a record");
    }

    fn run_member(&mut self, number: usize, leader: &Leader<'_>, shard: &Shard) -> Result<(), GroupRefusal> {
        let member = &mut self.members[number];
        let stream = member.stream.as_mut().unwrap();
        let waits = self.has_parent
            && leader
                .groups(|groups| groups.wait_for_ancestors(&stream.consumer, ShardId(0)))?
                .is_some();
        if waits && self.may_pass_ancestors {
            leader.groups(|groups| groups.end_wait_for_ancestors(&stream.consumer))?;
        }
        match stream.phase {
            Phase::Joined => stream.phase = leader.write().map_or(Phase::Joined, Phase::Written),
            Phase::Written(end) if end <= leader.tail() => {
                stream.phase = Phase::Open;
                self.history.created_in.get_or_insert(leader.term);
                if self.keys.is_some() {
                    return self.resume_with_keys(number, leader);
                }
                // In a range of scheduled records that is due, a claim takes a record back that another member has acknowledged.
                self.history.claimed.extend(member.jobs.front());
                member.resume(leader)?;
                member.note_acks_out_of_turn(leader, self.kind, &mut self.history);
            }
            Phase::Written(_) => {}
            Phase::Open if self.keys.is_some() => self.work_with_keys(number, leader)?,
            Phase::Open => {
                let fails = self.has_faults && self.dice.one_in(10);
                member.work(leader, &mut self.history, fails)?;
                member.note_acks_out_of_turn(leader, self.kind, &mut self.history);
                for frame in member.poll(leader)? {
                    self.receive(number, frame, leader, shard);
                }
            }
        }
        Ok(())
    }

    fn receive(&mut self, number: usize, frame: Frame, leader: &Leader<'_>, shard: &Shard) {
        if let Frame::Jobs(jobs) = frame {
            self.receive_jobs(number, jobs, leader, shard);
        } else if let Frame::Gap(gap) = frame {
            assert!(shard.may_have_gaps, "a group has lost records: {gap:?}");
            self.history.gaps.push(gap.from..gap.to.unwrap());
        } else if let Frame::GroupStatus(status) = frame {
            let unstored = &mut self.members[number].unstored;
            while let Some((_, offset)) = unstored.pop_front_if(|(frame, _)| *frame <= status.stored) {
                if !self.history.out_of_turn.contains(&offset) {
                    self.history.stored.entry(offset).or_insert(leader.term);
                }
            }
        }
    }

    fn receive_jobs(&mut self, number: usize, jobs: Jobs, leader: &Leader<'_>, shard: &Shard) {
        let member = &mut self.members[number];
        for (index, entry) in jobs.batches.into_iter().enumerate() {
            let batch = Batch::check(entry.batch).unwrap();
            let records = Vec::from_iter(batch.try_records().unwrap().map(Result::unwrap));
            if self.kind == GroupKind::Ordered && index == 0 {
                let overtaken = self
                    .history
                    .first_open(shard, records[0].offset(batch.base_offset()));
                assert_eq!(overtaken, None, "an ordered group dispatches out of order");
            }
            for mut record in records {
                let offset = record.offset(batch.base_offset());
                if self.kind == GroupKind::Shared
                    && let Some(header) = record.headers.find(|header| header.name == DELIVER_AT_HEADER)
                {
                    let time: u128 = str::from_utf8(header.value).unwrap().parse().unwrap();
                    assert!(time <= leader.now.as_millis(), "a scheduled record comes early");
                    self.history.scheduled.insert(offset);
                }
                let is_stored = self
                    .history
                    .stored
                    .get(&offset)
                    .is_some_and(|stored_in| *stored_in < leader.term);
                let may_repeat = self.history.claimed.contains(&offset) && !self.history.scheduled.is_empty();
                assert!(
                    !is_stored || may_repeat,
                    "a record comes again after its ack was stored"
                );
                self.history.dispatched.insert(offset, record.value.to_vec());
                member.jobs.push_back(offset);
                member.stream.as_mut().unwrap().received += u64::from(!jobs.isolated);
            }
        }
    }
}

impl Member {
    fn new(dice: &mut Dice) -> Self {
        Self {
            id: MemberId(dice.any().into()),
            stream: None,
            resumes: false,
            jobs: VecDeque::new(),
            unstored: VecDeque::new(),
            worker: Worker::default(),
            heard_at: Duration::ZERO,
        }
    }

    fn is_served(&self) -> bool {
        self.stream.as_ref().is_some_and(|stream| {
            let replica = stream.replica.upgrade();
            replica.is_some_and(|replica| replica.state().replica().serving_term() == Some(stream.term))
        })
    }

    fn is_served_by(&self, leader: &Leader<'_>) -> bool {
        let stream = self.stream.as_ref();
        stream.is_some_and(|stream| {
            stream.replica.as_ptr() == Arc::as_ptr(leader.replica) && stream.term == leader.term
        })
    }

    /// The broker is not told, as if the connection were cut. Only a task that is still joining ends, because the session timeout does
    /// not run until it has.
    fn abandon_stream(&mut self, now: Duration) {
        if let Some(stream) = self.stream.take()
            && !matches!(stream.phase, Phase::Open)
            && let Some(replica) = stream.replica.upgrade()
        {
            replica.drive(|driver| driver.client_access().groups(now).disconnect(&stream.consumer));
        }
    }

    fn join(&mut self, leader: &Leader<'_>, kind: GroupKind, dice: &mut Dice) {
        self.abandon_stream(leader.now);
        let config = GroupConfig {
            generation: Generation(1),
            kind,
            window: None,
            start: Some(Start::Earliest),
        };
        let join = JoinGroup {
            group: name(),
            kind,
            generation: config.generation,
            member: self.id,
            session_timeout_ms: SESSION_TIMEOUT.as_millis() as u32,
            resumes: self.resumes,
            assigned: ShardSet::default(),
            subscribe: Subscribe::new(StreamName::new("orders").unwrap(), ShardId(0), Start::Earliest),
        };
        let consumer = leader.groups(|groups| {
            groups.create(&name(), config, Offset::ZERO)?;
            groups.join(ConsumerId(dice.any()), &join, 1)
        });
        self.stream = Some(Stream {
            replica: Arc::downgrade(leader.replica),
            term: leader.term,
            consumer: consumer.unwrap(),
            phase: Phase::Joined,
            received: 0,
            settles: 0,
        });
    }

    /// Sends the unstored acks again, and claims the job in progress.
    fn resume(&mut self, leader: &Leader<'_>) -> Result<(), GroupRefusal> {
        self.resumes = true;
        self.jobs.truncate(1);
        for index in 0..self.unstored.len() {
            self.unstored[index].0 = self.settle(leader, Outcome::Ack, self.unstored[index].1)?;
        }
        if let Some(&job) = self.jobs.front() {
            self.settle(leader, Outcome::Claim, job)?;
        }
        self.give_credit(leader)
    }

    fn note_acks_out_of_turn(&self, leader: &Leader<'_>, kind: GroupKind, history: &mut History) {
        if let Some(position) = leader.position().filter(|_| kind == GroupKind::Ordered) {
            let acked = self.unstored.iter().map(|(_, offset)| *offset);
            history
                .out_of_turn
                .extend(acked.filter(|offset| *offset >= position));
        }
    }

    /// Processes one job. After a nack it releases the rest, as an ordered group demands.
    fn work(&mut self, leader: &Leader<'_>, history: &mut History, fails: bool) -> Result<(), GroupRefusal> {
        match self.jobs.pop_front() {
            Some(job) if fails => {
                let rest = std::mem::take(&mut self.jobs);
                self.settle(leader, Outcome::Nack, job)?;
                for job in rest {
                    self.settle(leader, Outcome::Release, job)?;
                }
            }
            Some(job) => {
                history.acked.insert(job);
                let sent = self.settle(leader, Outcome::Ack, job);
                self.unstored.push_back((sent.unwrap_or(u64::MAX), job));
                sent?;
            }
            None => {
                let consumer = &self.stream.as_ref().unwrap().consumer;
                leader
                    .groups(|groups| groups.fetch_isolated(consumer, felix_wire::FetchIsolated::default()))?;
            }
        }
        self.give_credit(leader)
    }

    /// Returns the number of the frame.
    fn settle(&mut self, leader: &Leader<'_>, outcome: Outcome, from: Offset) -> Result<u64, GroupRefusal> {
        let stream = self.stream.as_mut().unwrap();
        let settlement = Settlement {
            outcome,
            from,
            count: 1,
            delay_ms: Some(100),
        };
        leader.groups(|groups| groups.settle(&stream.consumer, &[settlement]))?;
        stream.settles += 1;
        Ok(stream.settles)
    }

    fn give_credit(&self, leader: &Leader<'_>) -> Result<(), GroupRefusal> {
        let stream = self.stream.as_ref().unwrap();
        let credit = MemberCredit {
            records: stream.received + PREFETCH.saturating_sub(self.jobs.len() as u64),
            bytes: u64::MAX,
        };
        leader.groups(|groups| groups.credit(&stream.consumer, credit))
    }

    /// Polls until the task has to wait or has read the log.
    fn poll(&self, leader: &Leader<'_>) -> Result<Vec<Frame>, GroupRefusal> {
        let consumer = &self.stream.as_ref().unwrap().consumer;
        let mut frames = Vec::new();
        loop {
            let mut output = leader.groups(|groups| groups.poll(consumer, MemberProgress::default()))?;
            if let Some(from) = output.read_from {
                let deliveries = leader.read(from);
                leader.groups(|groups| groups.supply(consumer, deliveries))?;
            }
            if output.is_empty() {
                return Ok(frames);
            }
            for batch in output.compressed_batches() {
                *batch = felix_compression::unpack(batch).unwrap().into_batch();
            }
            frames.extend(output.into_frames());
        }
    }
}
