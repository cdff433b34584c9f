//! Real members at several real shards, with the real assignment. Some keys fail slowly or hang, and all others have to finish.

use std::{
    collections::{BTreeMap, VecDeque},
    ops::Range,
    time::{Duration, Instant},
};

use felix_wire::{Frame, MemberId, ShardId};
use proptest::prelude::*;

use super::{
    ORDERED,
    real_shard::{RealShard, Task},
    simulation::{JOINED, deliver, key_of},
};
use crate::group::state::{Next, Settings, Started, State, TICK, Verdict};

const SECOND: Duration = Duration::from_secs(1);
const SETTINGS: Settings = Settings {
    keys_at_once: 4,
    ack_timeout: Duration::from_hours(1),
    ..ORDERED
};

struct Worker {
    state: State,
    /// One for each shard that it has not left.
    tasks: Vec<Option<Task>>,
    is_waiting: bool,
    /// Each with the time at which it began.
    jobs: Vec<(Started, Instant)>,
}

struct Cluster {
    shards: Vec<RealShard>,
    workers: Vec<Worker>,
    /// The offsets that are not done, for each key.
    open: BTreeMap<u8, VecDeque<u64>>,
    /// The keys whose jobs fail after a second, and those whose jobs do not end.
    failing: Range<u8>,
    hanging: Range<u8>,
    now: Instant,
    members: u128,
}

impl Cluster {
    fn new(shards: u32) -> Self {
        Self {
            shards: Vec::from_iter((0..shards).map(|id| RealShard::new(ShardId(id), shards))),
            workers: Vec::new(),
            open: BTreeMap::new(),
            failing: 0..0,
            hanging: 0..0,
            now: Instant::now(),
            members: 0,
        }
    }

    fn join(&mut self, settings: Settings) {
        self.members += 1;
        let mut state = State::new(settings, self.shards.len() as u32);
        let tasks = self.shards.iter_mut().enumerate().map(|(index, shard)| {
            state.joined(index, &JOINED, self.now);
            Some(shard.join(MemberId(self.members), false))
        });
        let tasks = tasks.collect();
        self.workers.push(Worker {
            state,
            tasks,
            is_waiting: false,
            jobs: Vec::new(),
        });
    }

    fn publish(&mut self, keys: Range<u8>) {
        let count = self.shards.len();
        for key in keys {
            let offset = self.shards[usize::from(key) % count].publish(&[key]);
            self.open.entry(key).or_default().push_back(offset);
        }
    }

    fn exchange(&mut self) {
        let mut has_moved = true;
        while std::mem::take(&mut has_moved) {
            for Worker { state, tasks, .. } in &mut self.workers {
                while let Some(index) = state.pop_due() {
                    let mut frames = Vec::new();
                    state.take_frames(index, &mut frames, self.now);
                    for frame in frames {
                        let has_left = frame == Frame::LeaveGroup;
                        self.shards[index]
                            .handle(tasks[index].as_ref().unwrap(), frame)
                            .unwrap();
                        tasks[index].take_if(|_| has_left);
                        has_moved = true;
                    }
                }
                for (index, task) in tasks.iter_mut().enumerate() {
                    let frames = task.as_mut().and_then(|task| self.shards[index].poll(task));
                    has_moved |= frames.is_some();
                    frames
                        .into_iter()
                        .flatten()
                        .for_each(|frame| deliver(state, index, frame, self.now));
                }
            }
        }
    }

    fn begin_jobs(&mut self, index: usize) {
        loop {
            let worker = &mut self.workers[index];
            let Some(Next::Job(job)) = worker.state.take_or_wait(&mut worker.is_waiting, self.now) else {
                return;
            };
            let key = key_of(&job);
            assert_eq!(self.open[&key][0], job.record.offset, "key {key} is out of order");
            let mut held = self.workers.iter().flat_map(|worker| &worker.jobs);
            assert!(
                held.all(|(other, _)| key_of(other) != key),
                "key {key} has two jobs"
            );
            self.workers[index].jobs.push((job, self.now));
        }
    }

    fn end_jobs(&mut self, index: usize) {
        let worker = &mut self.workers[index];
        for (job, began) in std::mem::take(&mut worker.jobs) {
            let key = key_of(&job);
            let fails = self.failing.contains(&key);
            if self.now >= began + worker.state.settings.ack_timeout {
                // The program never settles it, and its retry may begin.
                continue;
            }
            if self.hanging.contains(&key) || (fails && self.now < began + SECOND) {
                worker.jobs.push((job, began));
            } else if fails {
                worker.state.settle(job.key, Verdict::Nack(Some(SECOND)));
            } else {
                self.open.get_mut(&key).unwrap().pop_front();
                worker.state.settle(job.key, Verdict::Ack);
            }
        }
    }

    fn work(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            for index in 0..self.workers.len() {
                self.end_jobs(index);
                self.exchange();
                self.begin_jobs(index);
            }
            self.now += TICK;
            for shard in &mut self.shards {
                shard.pass(TICK);
                shard.store();
            }
            for worker in &mut self.workers {
                worker.state.tick(self.now);
            }
        }
    }

    #[track_caller]
    fn assert_unfinished(&self, keys: Range<u8>) {
        let unfinished = self.open.iter().filter(|(_, offsets)| !offsets.is_empty());
        assert_eq!(
            Vec::from_iter(unfinished.map(|(key, _)| *key)),
            Vec::from_iter(keys)
        );
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]

    #[test]
    fn healthy_keys_finish_beside_many_that_fail_slowly_and_one_that_hangs(
        shards in 1..4_u32,
        failing in 0..60_u8,
        changes_member: bool,
    ) {
        let mut cluster = Cluster::new(shards);
        let settings = Settings { ack_timeout: 2 * SECOND, ..SETTINGS };
        cluster.join(settings);
        cluster.failing = 1..1 + failing;
        cluster.publish(1..1 + failing);
        // First attempts get half of the four jobs. Each failing key needs its own, or it would still be ahead of the healthy ones.
        cluster.work(35 * SECOND);
        if changes_member {
            cluster.workers[0].state.close();
            cluster.join(settings);
        }
        cluster.hanging = 0..1;
        cluster.publish(0..1);
        (0..3).for_each(|_| cluster.publish(100..150));
        cluster.work(12 * SECOND);
        cluster.assert_unfinished(0..1 + failing);
        (cluster.failing, cluster.hanging) = (0..0, 0..0);
        cluster.work(6 * SECOND);
        cluster.assert_unfinished(0..0);
    }
}

#[test]
fn a_closing_member_keeps_only_the_shard_of_its_slow_job() {
    for (keys_at_once, slow) in [(4, 0), (4, 1), (1, 0)] {
        let settings = Settings {
            keys_at_once,
            ..SETTINGS
        };
        let mut cluster = Cluster::new(4);
        cluster.join(settings);
        cluster.hanging = slow..slow + 1;
        cluster.publish(0..4);
        cluster.work(SECOND);
        cluster.workers[0].state.close();
        cluster.join(settings);
        cluster.publish(0..4);
        cluster.work(SECOND);
        cluster.assert_unfinished(slow..slow + 1);
        cluster.hanging = 0..0;
        cluster.work(SECOND);
        cluster.assert_unfinished(0..0);
    }
}

#[test]
fn slow_jobs_that_go_alone_stop_other_keys_only_for_seconds() {
    let mut cluster = Cluster::new(2);
    cluster.hanging = 0..2;
    cluster.publish(0..2);
    for _ in 0..3 {
        cluster.join(SETTINGS);
        cluster.work(5 * SECOND);
        assert_eq!(cluster.workers.remove(0).jobs.len(), 2);
    }
    cluster.join(SETTINGS);
    cluster.work(4 * SECOND);
    cluster.publish(2..20);
    cluster.work(SECOND);
    cluster.assert_unfinished(0..20);
    cluster.work(5 * SECOND);
    cluster.assert_unfinished(0..2);
    assert_eq!(cluster.workers[0].jobs.len(), 1);
    cluster.hanging = 0..0;
    cluster.work(SECOND);
    cluster.assert_unfinished(0..0);
}
