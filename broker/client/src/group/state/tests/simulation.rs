//! Two real members at a [real shard](RealShard). Each start of a job is checked against a model of its key.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::{Duration, Instant},
};

use felix_wire::{Frame, Generation, GroupJoined, GroupKind, MemberId, ShardId};

use super::real_shard::{INCARNATION, RealShard, Task};
use crate::group::{
    arrival::decode,
    state::{Next, Settings, Started, State, TICK, Verdict},
};

pub(super) struct Worker {
    id: MemberId,
    pub(super) state: State,
    task: Task,
    to_shard: VecDeque<Frame>,
    to_member: VecDeque<Frame>,
    is_waiting: bool,
    pub(super) jobs: Vec<Started>,
    /// Its acks since the shard had last stored all.
    recent_acks: Vec<u64>,
    /// It was told of a gain, and no other member has begun a job since.
    has_current_state: bool,
}

#[derive(Default)]
pub(super) struct KeyModel {
    pub(super) offsets: Vec<u64>,
    /// How many of them are done. A repeat lowers it, because all later records then have to repeat too.
    pub(super) done: usize,
}

pub(super) struct Simulation {
    pub(super) shard: RealShard,
    pub(super) workers: Vec<Worker>,
    pub(super) keys: BTreeMap<u8, KeyModel>,
    /// The redriven records, and whether each was done since. They are outside of their key's order.
    pub(super) redriven: BTreeMap<u64, bool>,
    pub(super) now: Instant,
    /// The second member asks for no key order.
    has_member_in_rounds: bool,
    settings: Settings,
    must_not_repeat: BTreeSet<u64>,
    members: u128,
    ticks: u32,
}

pub(super) fn key_of(job: &Started) -> u8 {
    job.record.key.as_ref().unwrap()[0]
}

impl Simulation {
    /// The first member has the shard.
    pub(super) fn new(settings: Settings, has_member_in_rounds: bool) -> Self {
        let mut this = Self {
            shard: RealShard::new(ShardId(0), 1),
            workers: Vec::new(),
            keys: BTreeMap::new(),
            redriven: BTreeMap::new(),
            now: Instant::now(),
            has_member_in_rounds,
            settings,
            must_not_repeat: BTreeSet::new(),
            members: 0,
            ticks: 0,
        };
        this.workers = vec![this.start_worker(), this.start_worker()];
        this.assign(0, true);
        this
    }

    fn start_worker(&mut self) -> Worker {
        self.members += 1;
        let id = MemberId(self.members);
        let mut state = State::new(self.settings, 1);
        state.joined(0, &JOINED, self.now);
        Worker {
            id,
            state,
            task: self.shard.join(id, false),
            to_shard: VecDeque::new(),
            to_member: VecDeque::new(),
            is_waiting: false,
            jobs: Vec::new(),
            recent_acks: Vec::new(),
            has_current_state: false,
        }
    }

    /// The order must not depend on assignments, so both members may have the shard, or neither.
    pub(super) fn assign(&mut self, index: usize, has_shard: bool) {
        self.workers[index]
            .state
            .assign(&has_shard.then_some(ShardId(0)).into_iter().collect());
    }

    pub(super) fn publish(&mut self, keys: &[u8]) {
        for batch in keys.chunks(100) {
            for (offset, key) in (self.shard.publish(batch)..).zip(batch) {
                self.keys.entry(*key).or_default().offsets.push(offset);
            }
        }
    }

    pub(super) fn redrive(&mut self, number: usize) {
        self.store_all();
        let offset = self.must_not_repeat.iter().nth(number).copied();
        if let Some(offset) = offset.filter(|offset| !self.redriven.contains_key(offset))
            && self.shard.redrive(offset)
        {
            self.redriven.insert(offset, false);
        }
    }

    /// The broker acknowledges the next job of a key. Returns false if it has missed that.
    pub(super) fn finish(&mut self, key: u8, offset: u64) -> bool {
        self.keys.get_mut(&key).unwrap().done += 1;
        self.must_not_repeat.insert(offset);
        self.shard.repair(offset, felix_core::Repair::Finish)
    }

    /// Replaces a member by a new one, without telling the shard.
    pub(super) fn kill(&mut self, index: usize) {
        // A session begins with the task's first poll.
        self.poll(index);
        let fresh = self.start_worker();
        for offset in std::mem::replace(&mut self.workers[index], fresh).recent_acks {
            self.must_not_repeat.remove(&offset);
        }
    }

    /// Loses the frames in flight.
    pub(super) fn reconnect(&mut self, index: usize) {
        let worker = &mut self.workers[index];
        worker.state.disconnected(0);
        worker.to_shard.clear();
        worker.to_member.clear();
        worker.task = self.shard.join(worker.id, true);
        worker.state.joined(0, &JOINED, self.now);
    }

    pub(super) fn fail_over(&mut self) {
        self.shard.fail_over();
        self.reconnect(0);
        self.reconnect(1);
    }

    /// The program handles the changes of its shard, and asks for a job. Returns whether it got one.
    pub(super) fn take(&mut self, index: usize) -> bool {
        let worker = &mut self.workers[index];
        while let Some((shard, is_gained)) = worker.state.take_shard_change() {
            assert!(worker.jobs.is_empty(), "the shard changes during a job");
            worker.has_current_state = is_gained;
            worker.state.end_shard_change(shard);
        }
        let Some(Next::Job(job)) = worker.state.take_or_wait(&mut worker.is_waiting, self.now) else {
            return false;
        };
        let offset = job.record.offset;
        assert!(worker.has_current_state, "{offset} begins without a gain");
        assert!(worker.jobs.len() < self.settings.keys_at_once);
        assert!(
            worker.jobs.iter().all(|other| key_of(other) != key_of(&job)),
            "two jobs of one key"
        );
        if !self.redriven.contains_key(&offset) {
            assert!(!self.must_not_repeat.contains(&offset), "{offset} repeats");
            let model = self.keys.get_mut(&key_of(&job)).unwrap();
            let place = model.offsets.binary_search(&offset).unwrap();
            assert!(place <= model.done, "{offset} overtakes");
            model.done = place;
        }
        worker.jobs.push(job);
        let other = &mut self.workers[1 - index];
        assert!(other.jobs.is_empty(), "two members work on one shard");
        other.has_current_state = false;
        true
    }

    pub(super) fn settle(&mut self, index: usize, job: usize, verdict: Verdict) {
        let worker = &mut self.workers[index];
        let job = worker.jobs.remove(job);
        let offset = job.record.offset;
        if matches!(verdict, Verdict::Ack) {
            if let Some(is_done) = self.redriven.get_mut(&offset) {
                *is_done = true;
            } else {
                self.keys.get_mut(&key_of(&job)).unwrap().done += 1;
                self.must_not_repeat.insert(offset);
                worker.recent_acks.push(offset);
            }
        }
        worker.state.settle(job.key, verdict);
    }

    /// The member's task writes its frames, and the shard reads one. Returns whether there was one.
    pub(super) fn send(&mut self, index: usize) -> bool {
        if self.workers[index].state.has_to_rejoin(0) {
            self.reconnect(index);
        }
        let worker = &mut self.workers[index];
        let mut frames = Vec::new();
        while let Some(shard) = worker.state.pop_due() {
            worker.state.take_frames(shard, &mut frames, self.now);
        }
        worker.to_shard.extend(frames);
        let Some(mut frame) = worker.to_shard.pop_front() else {
            return false;
        };
        if let Frame::MemberOptions(options) = &mut frame {
            options.key_order &= index == 0 || !self.has_member_in_rounds;
        }
        self.shard.handle(&worker.task, frame).unwrap();
        true
    }

    pub(super) fn poll(&mut self, index: usize) -> bool {
        let worker = &mut self.workers[index];
        let Some(frames) = self.shard.poll(&mut worker.task) else {
            return false;
        };
        worker.to_member.extend(frames);
        true
    }

    pub(super) fn receive(&mut self, index: usize) -> bool {
        let Worker { state, to_member, .. } = &mut self.workers[index];
        let Some(frame) = to_member.pop_front() else {
            return false;
        };
        if !matches!(frame, Frame::Assignment(_)) {
            deliver(state, 0, frame, self.now);
        }
        true
    }

    /// Moves frames until there are none.
    pub(super) fn exchange(&mut self) {
        for _ in 0..100_000 {
            if [0, 1].map(|index| self.send(index) | self.poll(index) | self.receive(index)) == [false; 2] {
                return;
            }
        }
        panic!("the frames never end");
    }

    fn store_all(&mut self) {
        for worker in &mut self.workers {
            worker.state.flush();
            worker.recent_acks.clear();
        }
        self.exchange();
        self.shard.store();
    }

    /// The shard stores the group once a second, and no frame takes longer.
    pub(super) fn tick(&mut self) {
        self.now += TICK;
        self.ticks += 1;
        self.shard.pass(TICK);
        for worker in &mut self.workers {
            worker.state.tick(self.now);
        }
        if self.ticks.is_multiple_of(20) {
            self.store_all();
        }
    }

    /// Both programs work for a while. A job goes on as long as `decide` has no verdict, and takes at least one tick.
    pub(super) fn work(&mut self, time: Duration, mut decide: impl FnMut(&Started) -> Option<Verdict>) {
        let end = self.now + time;
        while self.now < end {
            for index in 0..2 {
                for job in (0..self.workers[index].jobs.len()).rev() {
                    if let Some(verdict) = decide(&self.workers[index].jobs[job]) {
                        self.settle(index, job, verdict);
                    }
                }
                self.take(index);
                self.exchange();
                while self.take(index) {}
            }
            self.tick();
        }
    }

    pub(super) fn unfinished_keys(&self) -> Vec<u8> {
        let unfinished = self
            .keys
            .iter()
            .filter(|(_, model)| model.done < model.offsets.len());
        unfinished.map(|(key, _)| *key).collect()
    }
}

/// Does what the member's task does with a frame of its shard.
#[expect(clippy::wildcard_enum_match_arm, reason = "these shards send no other frame")]
pub(super) fn deliver(state: &mut State, shard: usize, frame: Frame, now: Instant) {
    match frame {
        Frame::Jobs(jobs) => {
            let arrival = decode(ShardId(shard as u32), jobs, GroupKind::Ordered, &state.settings);
            state.receive(shard, arrival.unwrap(), now);
        }
        Frame::GroupStatus(status) => state.status(shard, status),
        Frame::KeyOrder => state.begin_key_order(shard),
        Frame::JobTerms(terms) => state.add_terms(shard, terms),
        Frame::BeginJob(job) => state.confirm_job(shard, job),
        Frame::JobChanged(change) => state.change_job(shard, change),
        Frame::NewHolder => state.become_holder(shard),
        Frame::Assignment(assignment) => state.assign(&assignment.shards),
        other => panic!("the shard has sent {other:?}"),
    }
}

pub(super) const JOINED: GroupJoined = GroupJoined {
    generation: Generation(1),
    incarnation: INCARNATION,
    max_reply_bytes: 0,
    owner: None,
};
