//! A model of the shards, the network and the program around one member's [`State`]. It checks the member's promises at each step.

use std::{
    collections::{BTreeSet, VecDeque},
    time::{Duration, Instant},
};

use bytes::Bytes;
use felix_wire::{
    Frame, Generation, GroupJoined, GroupStatus, Incarnation, MemberCredit, Nanos, Outcome, Settlement,
};

use crate::{
    group::state::{Arrival, JobKey, Next, Prefetched, Settings, State, Verdict},
    record::{Received, ReceivedHeaders},
};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Phase {
    Waiting,
    Held,
    Acked,
}

#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) phase: Phase,
    pub(super) failures: u32,
    is_isolated: bool,
    /// If it is isolated, the number of the fetch that has last returned it.
    fetch: Option<u64>,
    is_stored: bool,
}

enum ToMember {
    Jobs(Arrival),
    Status(GroupStatus),
}

/// One QUIC stream, as its shard sees it.
#[derive(Default)]
pub(super) struct Stream {
    to_shard: VecDeque<Frame>,
    to_member: VecDeque<ToMember>,
    limit: MemberCredit,
    dispatched: MemberCredit,
    settle_frames: u64,
    told: GroupStatus,
    pub(super) has_left: bool,
}

#[derive(Default)]
pub(super) struct ModelShard {
    pub(super) log: Vec<Entry>,
    pub(super) stream: Stream,
    pub(super) settlements: Vec<Settlement>,
}

pub(super) struct ModelJob {
    pub(super) key: JobKey,
    pub(super) id: (usize, u64),
    fetch: Option<u64>,
    deadline: Instant,
}

pub(super) struct World {
    pub(super) state: State,
    pub(super) shards: Vec<ModelShard>,
    pub(super) jobs: Vec<ModelJob>,
    pub(super) now: Instant,
    pub(super) record_bytes: u64,
    pub(super) expires_in_ms: u32,
    /// The keys of each shard's records, which repeat in this order.
    pub(super) keys: Vec<Option<u8>>,
    /// For each task of the program, whether it waits in `next`.
    waits: [bool; 4],
    fetches: u64,
    /// The records that the program has acknowledged, and those that may repeat because a job of theirs took too long.
    acked: BTreeSet<(usize, u64)>,
    late: BTreeSet<(usize, u64)>,
}

impl World {
    pub(super) fn new(settings: Settings, shards: u32) -> Self {
        let mut world = Self {
            state: State::new(settings, shards),
            shards: (0..shards).map(|_| ModelShard::default()).collect(),
            jobs: Vec::new(),
            now: Instant::now(),
            record_bytes: 100,
            expires_in_ms: 0,
            keys: vec![None],
            waits: [false; 4],
            fetches: 0,
            acked: BTreeSet::new(),
            late: BTreeSet::new(),
        };
        (0..shards as usize).for_each(|shard| world.join(shard, 1));
        world.assign(u32::MAX);
        world
    }

    pub(super) fn assign(&mut self, mask: u32) {
        if self.state.settings.is_ordered {
            let shards = (0..32).filter(|shard| mask >> shard & 1 == 1);
            self.state.assign(&shards.map(felix_wire::ShardId).collect());
        }
    }

    pub(super) fn join(&mut self, shard: usize, incarnation: u128) {
        let answer = GroupJoined {
            generation: Generation(1),
            incarnation: Incarnation(incarnation),
            max_reply_bytes: 1000,
            owner: None,
        };
        self.state.joined(shard, &answer, self.now);
        let stream = &mut self.shards[shard].stream;
        stream.to_member.push_back(ToMember::Status(stream.told));
    }

    /// Loses the frames in flight. A new leader also lacks the acks that were not stored.
    pub(super) fn cut(&mut self, index: usize, is_failover: bool) {
        self.state.disconnected(index);
        let shard = &mut self.shards[index];
        shard.stream = Stream::default();
        for entry in &mut shard.log {
            if entry.phase == Phase::Held || (is_failover && !entry.is_stored) {
                entry.phase = Phase::Waiting;
            }
        }
    }

    pub(super) fn publish(&mut self, shard: usize, records: usize, is_isolated: bool) {
        let entry = Entry {
            phase: Phase::Waiting,
            failures: 0,
            is_isolated,
            fetch: None,
            is_stored: false,
        };
        self.shards[shard].log.extend(std::iter::repeat_n(entry, records));
    }

    /// One task of the program calls `next`, or polls its call again. Returns whether it got a job.
    pub(super) fn next(&mut self, task: usize) -> bool {
        let started = match self.state.take_or_wait(&mut self.waits[task], self.now) {
            Some(Next::Job(started)) => started,
            None | Some(Next::Exhausted(_) | Next::Gap(_) | Next::End(_)) => return false,
        };
        let id = (started.record.shard as usize, started.record.offset);
        let fetch = self.shards[id.0].log[id.1 as usize].fetch;
        self.check_start(id, fetch);
        self.jobs.push(ModelJob {
            key: started.key,
            id,
            fetch,
            deadline: self.now + self.state.settings.ack_timeout,
        });
        true
    }

    fn check_start(&self, id: (usize, u64), fetch: Option<u64>) {
        let settings = self.state.settings;
        let running: Vec<_> = self.jobs.iter().filter(|job| job.deadline > self.now).collect();
        assert!(running.len() < settings.max_in_flight);
        let is_companion = |job: &&ModelJob| job.fetch == fetch;
        assert!(
            running.iter().all(is_companion),
            "an isolated record runs beside another"
        );
        if !self.late.contains(&id) {
            assert!(!self.acked.contains(&id), "{id:?} is repeated");
            assert!(running.iter().all(|job| job.id != id), "{id:?} runs twice");
        }
        if settings.is_ordered {
            let is_same_key = |offset: &u64| self.key_of(*offset) == self.key_of(id.1);
            let of_shard = running.iter().filter(|job| job.id.0 == id.0);
            let offsets: Vec<_> = of_shard.map(|job| job.id.1).collect();
            assert!(
                offsets.len() < settings.keys_at_once,
                "too many jobs of one shard"
            );
            assert!(!offsets.iter().any(is_same_key), "two jobs of one key");
            let mut earlier = (0..id.1).filter(is_same_key);
            assert!(
                earlier.all(|before| self.acked.contains(&(id.0, before))),
                "{id:?} overtakes"
            );
        }
    }

    fn key_of(&self, offset: u64) -> Option<u8> {
        self.keys[offset as usize % self.keys.len()]
    }

    pub(super) fn cancel(&mut self, task: usize) {
        if std::mem::take(&mut self.waits[task]) {
            self.state.stop_waiting();
        }
    }

    pub(super) fn settle(&mut self, index: usize, verdict: Verdict) {
        let job = self.jobs.remove(index);
        if matches!(verdict, Verdict::Ack | Verdict::Reply(_)) {
            self.acked.insert(job.id);
        }
        self.state.settle(job.key, verdict);
    }

    pub(super) fn tick(&mut self, millis: u64) {
        self.now += Duration::from_millis(millis);
        let late = self.jobs.iter().filter(|job| job.deadline <= self.now);
        self.late.extend(late.map(|job| job.id));
        self.state.tick(self.now);
    }

    /// The member's tasks write their frames.
    pub(super) fn write(&mut self) {
        while let Some(shard) = self.state.pop_due() {
            let mut frames = Vec::new();
            self.state.take_frames(shard, &mut frames, self.now);
            self.shards[shard].stream.to_shard.extend(frames);
            self.state.frames_written(shard);
        }
    }

    /// The member reads one frame of a shard. Returns whether there was one.
    pub(super) fn read(&mut self, shard: usize) -> bool {
        match self.shards[shard].stream.to_member.pop_front() {
            Some(ToMember::Jobs(arrival)) => self.state.receive(shard, arrival, self.now),
            Some(ToMember::Status(status)) => self.state.status(shard, status),
            None => return false,
        }
        let held = self.state.buffer.records() + self.state.in_progress.len();
        assert!(held <= self.state.settings.max_in_flight);
        true
    }

    /// A shard handles one frame, dispatches what it can, and perhaps stores its state. Returns whether there was a frame.
    pub(super) fn serve(&mut self, index: usize, stores: bool) -> bool {
        let frame = self.shards[index].stream.to_shard.pop_front();
        let has_frame = frame.is_some();
        if let Some(Frame::FetchIsolated(fetch)) = frame {
            self.fetches += 1;
            self.dispatch(index, Some(usize::from(fetch.more.min(2)) + 1));
        } else if let Some(frame) = frame {
            self.shards[index].apply(frame);
        }
        self.dispatch(index, None);
        let is_ordered = self.state.settings.is_ordered;
        let shard = &mut self.shards[index];
        let mut status = GroupStatus {
            stored: shard.stream.told.stored,
            backlog: shard.available(false, is_ordered).len() as u32,
            isolated: shard.available(true, is_ordered).len() as u32,
        };
        if stores {
            status.stored = shard.stream.settle_frames;
            for entry in &mut shard.log {
                entry.is_stored = entry.phase == Phase::Acked;
            }
        }
        let summary = |status: GroupStatus| (status.stored, status.backlog > 0, status.isolated > 0);
        if summary(std::mem::replace(&mut shard.stream.told, status)) != summary(status) {
            shard.stream.to_member.push_back(ToMember::Status(status));
        }
        has_frame
    }

    /// Answers a fetch with up to `fetched` records, or else uses the credit.
    fn dispatch(&mut self, index: usize, fetched: Option<usize>) {
        let is_isolated = fetched.is_some();
        let is_ordered = self.state.settings.is_ordered;
        let shard = &mut self.shards[index];
        let Stream {
            limit, dispatched, ..
        } = shard.stream;
        let by_bytes = limit
            .bytes
            .saturating_sub(dispatched.bytes)
            .div_ceil(self.record_bytes);
        let credit = limit.records.saturating_sub(dispatched.records).min(by_bytes);
        let mut offsets = shard.available(is_isolated, is_ordered);
        offsets.truncate(fetched.unwrap_or(credit as usize));
        let bytes = offsets.len() as u64 * self.record_bytes;
        if !is_isolated {
            if offsets.is_empty() {
                return;
            }
            shard.stream.dispatched.records += offsets.len() as u64;
            shard.stream.dispatched.bytes += bytes;
        } else if offsets.is_empty() {
            shard.stream.told.isolated = 0;
        }
        let records = offsets.into_iter().map(|offset| {
            shard.log[offset].phase = Phase::Held;
            shard.log[offset].fetch = is_isolated.then_some(self.fetches);
            let record = record(index, offset, self.keys[offset % self.keys.len()]);
            Prefetched {
                key_hash: self.state.settings.key_hash(&record),
                stored_at: Nanos(0),
                due_at: None,
                record,
                attempt: 1 + shard.log[offset].failures,
                expires_in_ms: self.expires_in_ms,
            }
        });
        let records = records.collect();
        shard.stream.told.backlog = shard.available(false, is_ordered).len() as u32;
        shard.stream.to_member.push_back(ToMember::Jobs(Arrival {
            is_isolated,
            backlog: shard.stream.told.backlog,
            bytes,
            records,
            early: Vec::new(),
        }));
    }

    /// Moves frames until there are none. No time passes.
    pub(super) fn exchange(&mut self) {
        for _ in 0..10_000 {
            self.write();
            let mut has_moved = false;
            for shard in 0..self.shards.len() {
                has_moved |= self.serve(shard, true) | self.read(shard);
            }
            if !has_moved {
                return;
            }
        }
        panic!("the frames never end");
    }

    /// One task acknowledges all that it can get without a timer. Returns how often it had to wait for the shards.
    pub(super) fn work(&mut self) -> usize {
        let mut waits = 0;
        loop {
            if !self.next(0) {
                waits += 1;
                self.exchange();
                if !self.next(0) {
                    return waits;
                }
            }
            self.settle(self.jobs.len() - 1, Verdict::Ack);
        }
    }

    pub(super) fn count(&self, phase: Phase) -> usize {
        let entries = self.shards.iter().flat_map(|shard| &shard.log);
        entries.filter(|entry| entry.phase == phase).count()
    }
}

impl ModelShard {
    /// The offsets that could be dispatched now.
    fn available(&self, is_isolated: bool, is_ordered: bool) -> Vec<usize> {
        let entries = self.log.iter().enumerate();
        let open = entries.filter(|(_, entry)| entry.phase != Phase::Acked);
        let fits =
            |(_, entry): &(usize, &Entry)| entry.phase == Phase::Waiting && entry.is_isolated == is_isolated;
        if !is_ordered {
            open.filter(fits).map(|(offset, _)| offset).collect()
        } else if self.log.iter().any(|entry| entry.phase == Phase::Held) {
            Vec::new()
        } else {
            open.take_while(fits).map(|(offset, _)| offset).collect()
        }
    }

    fn apply(&mut self, frame: Frame) {
        assert!(!self.stream.has_left, "{frame:?} after leaving");
        if let Frame::MemberCredit(limit) = frame {
            self.stream.limit = limit;
        } else if let Frame::Reply(reply) = frame {
            self.stream.settle_frames += 1;
            self.log[reply.offset.0 as usize].phase = Phase::Acked;
        } else if let Frame::Settle(settle) = frame {
            self.stream.settle_frames += 1;
            settle.settlements.into_iter().for_each(|one| self.settle(one));
        } else if !matches!(frame, Frame::MemberOptions(_) | Frame::Failure(_)) {
            assert_eq!(frame, Frame::LeaveGroup);
            self.stream.has_left = true;
            self.stream.limit = MemberCredit::default();
            let held = self.log.iter_mut().filter(|entry| entry.phase == Phase::Held);
            held.for_each(|entry| entry.phase = Phase::Waiting);
        }
    }

    fn settle(&mut self, settlement: Settlement) {
        self.settlements.push(settlement);
        let range = settlement.range();
        let entries = self.log[range.start.0 as usize..range.end.0 as usize].iter_mut();
        for entry in entries.filter(|entry| entry.phase != Phase::Acked) {
            entry.failures += u32::from(settlement.outcome == Outcome::Nack && entry.phase == Phase::Held);
            entry.phase = match settlement.outcome {
                Outcome::Ack => Phase::Acked,
                Outcome::Nack | Outcome::Postpone | Outcome::Release => Phase::Waiting,
                Outcome::Claim => Phase::Held,
                Outcome::ConfirmGaps => panic!("this shard sends no gaps"),
            };
        }
    }
}

fn record(shard: usize, offset: usize, key: Option<u8>) -> Received {
    Received {
        shard: shard as u32,
        offset: offset as u64,
        timestamp: Nanos(0),
        key: key.map(|key| vec![key].into()),
        value: Bytes::new(),
        deletes: false,
        headers: ReceivedHeaders::default(),
    }
}
