//! Members with key order work, fail, leave and die at random, while the shard crashes and redrives. One key always fails. All
//! other keys finish meanwhile, and that key does once it is mended. `model::keys` checks each job.

use std::cell::Cell;
use std::time::Duration;

use felix_wire::{Batch, GroupKind, JoinGroup, Offset};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::{Config, TestRunner};

use super::leader::{Leader, Task, join_frame};
use super::model::keys::{Key, KeyCounts, KeyModel, Link, Worker};
use super::world::SMALL_RING;

const MEMBERS: usize = 2;
const STUCK: Key = Some(0);

#[derive(Clone, Debug)]
enum Step {
    Publish(Vec<u8>),
    /// The member reads its frames, begins jobs, and ends one.
    Work {
        member: usize,
        job: usize,
        fails: bool,
    },
    /// The member ends a job before it has read its frames.
    EndJob {
        member: usize,
        fails: bool,
    },
    Rejoin(usize),
    /// The member ends its jobs and leaves, but does not wait until its acks are stored.
    Leave(usize),
    Die(usize),
    Redrive(usize),
    Write,
    Store,
    Summarize,
    Crash {
        survivors: usize,
        uses_summary: bool,
    },
    Pass(u64),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let fails = proptest::bool::weighted(0.1);
    let step = prop_oneof![
        8 => vec(0..4_u8, 1..6).prop_map(Step::Publish),
        50 => (0..MEMBERS, 0..3_usize, fails).prop_map(|(member, job, fails)| Step::Work { member, job, fails }),
        4 => (0..MEMBERS, any::<bool>()).prop_map(|(member, fails)| Step::EndJob { member, fails }),
        3 => (0..MEMBERS).prop_map(Step::Rejoin),
        4 => (0..MEMBERS).prop_map(Step::Leave),
        1 => (0..MEMBERS).prop_map(Step::Die),
        3 => (0..100_usize).prop_map(Step::Redrive),
        5 => select(vec![Step::Write, Step::Write, Step::Store, Step::Store, Step::Summarize]),
        4 => (0..2_usize, any::<bool>()).prop_map(|(survivors, uses_summary)| Step::Crash { survivors, uses_summary }),
        8 => select(vec![10, 200, 2000, 2000]).prop_map(Step::Pass),
    ];
    vec(step, 0..200)
}

#[derive(Default)]
struct Member {
    /// 0 until its first join.
    id: u128,
    task: Option<Task>,
    worker: Worker,
}

struct World {
    leader: Leader,
    model: KeyModel,
    members: [Member; MEMBERS],
    ids: u128,
}

impl World {
    fn new(ring_bytes: u64) -> Self {
        let mut leader = Leader::new(None, ring_bytes);
        leader.create(0, GroupKind::Ordered).unwrap();
        let mut world = Self {
            leader,
            model: KeyModel::default(),
            members: Default::default(),
            ids: 0,
        };
        world.model.stuck = Some(STUCK);
        (0..MEMBERS).for_each(|member| world.join(member));
        world
    }

    /// Lets a member that is connected send frames.
    fn send(&mut self, member: usize, frames: impl FnOnce(&mut Worker, Link<'_, '_>, &mut KeyModel)) {
        if let Member {
            task: Some(Task { consumer, .. }),
            worker,
            ..
        } = &mut self.members[member]
        {
            self.leader
                .groups(|groups| frames(worker, Link { groups, consumer }, &mut self.model));
        }
    }

    fn join(&mut self, member: usize) {
        let own = &mut self.members[member];
        let resumes = own.id != 0;
        if !resumes {
            self.ids += 1;
            own.id = self.ids;
        }
        let join = JoinGroup {
            resumes,
            ..join_frame(own.id, GroupKind::Ordered)
        };
        own.task = Some(self.leader.join(&join).unwrap());
        self.leader.store_groups();
        self.send(member, |worker, link, model| worker.resume(link, model).unwrap());
    }

    fn work(&mut self, member: usize, job: usize, fails: bool) {
        let Member { task, worker, .. } = &mut self.members[member];
        let Some(task) = task else {
            return self.join(member);
        };
        for frame in self.leader.run(task) {
            worker.receive(&frame, &mut self.model, self.leader.now);
        }
        worker.begin_jobs(&mut self.model, self.leader.now);
        self.end_job(member, job, fails);
        self.send(member, |worker, link, _| worker.give_credit(link).unwrap());
    }

    fn end_job(&mut self, member: usize, job: usize, fails: bool) {
        let now = self.leader.now;
        self.send(member, |worker, link, model| {
            worker.end_job((job, fails), link, model, now).unwrap();
        });
    }

    fn die(&mut self, member: usize) {
        self.send(member, |_, link, _| link.groups.disconnect(link.consumer));
        let dead = std::mem::take(&mut self.members[member]);
        dead.worker.die(&mut self.model);
    }

    /// No session of a living member expires, because only then may two members work on one key.
    fn pass(&mut self, millis: u64) {
        for member in 0..MEMBERS {
            if self.members[member].task.is_none() {
                self.join(member);
            }
            self.send(member, |worker, link, _| worker.give_credit(link).unwrap());
        }
        self.leader.pass(Duration::from_millis(millis));
    }

    fn take(&mut self, step: Step) {
        match step {
            Step::Publish(keys) => {
                let offsets = self.leader.store_records(keys.len() as u32);
                for (offset, key) in offsets.zip(keys) {
                    self.model.publish(Offset(offset), Some(key));
                }
            }
            Step::Work { member, job, fails } => self.work(member, job, fails),
            Step::EndJob { member, fails } => self.end_job(member, 0, fails),
            Step::Rejoin(member) => self.join(member),
            Step::Leave(member) => {
                while self.members[member].task.is_some() && self.members[member].worker.has_jobs() {
                    self.end_job(member, 0, false);
                }
                self.send(member, |_, link, _| link.groups.leave(link.consumer).unwrap());
                self.die(member);
            }
            Step::Die(member) => self.die(member),
            Step::Redrive(index) => {
                let index = index.checked_rem(self.model.keys.len()).unwrap_or(0);
                if let Some(&offset) = self.model.keys.keys().nth(index)
                    && self.leader.redrive(&[offset.0]).unwrap().busy.is_empty()
                {
                    self.model.redrive(offset);
                    self.leader.store_groups();
                    self.model.store_redrive();
                }
            }
            Step::Write => _ = self.leader.write_due(),
            Step::Store => self.leader.store_groups(),
            Step::Summarize => self.leader.summarize(),
            Step::Crash {
                survivors,
                uses_summary,
            } => {
                let tail = self.leader.shard.tail();
                let ends = self.leader.log.iter().map(Batch::next_offset);
                let end = ends.filter(|end| *end > tail).take(survivors).last();
                self.leader.crash(end.unwrap_or(tail), uses_summary);
                self.model.fail_over();
                self.members.iter_mut().for_each(|member| member.task = None);
            }
            Step::Pass(millis) => self.pass(millis),
        }
    }

    /// The members work until only the stuck key has jobs, and all their acks are stored.
    fn drain(&mut self) {
        for _ in 0..100 {
            self.pass(1000);
            self.leader.store_groups();
            for turn in 0..10 * MEMBERS {
                self.work(turn % MEMBERS, 0, false);
            }
            let mut workers = self.members.iter().map(|member| &member.worker);
            let is_stored = workers.all(|worker| worker.unstored_acks() == 0);
            let has_lag = self.model.stuck.is_none() && self.leader.report(0).unwrap().lag > 0;
            if self.model.unfinished().next().is_none() && is_stored && !has_lag {
                return;
            }
        }
        panic!(
            "a key never finishes, or not in order: {:?}",
            Vec::from_iter(self.model.unfinished())
        );
    }
}

#[test]
fn through_failovers_handovers_and_redrives() {
    let counts = Cell::new(KeyCounts::default());
    let mut runner = TestRunner::new(Config::with_source_file(file!()));
    let inputs = (select(vec![SMALL_RING, 1 << 20]), steps());
    let outcome = runner.run(&inputs, |(ring_bytes, steps)| {
        let mut world = World::new(ring_bytes);
        steps.into_iter().for_each(|step| world.take(step));
        world.drain();
        world.model.stuck = None;
        world.drain();
        assert!(!world.model.has_job(STUCK), "a job runs although all are done");
        world.model.counts.add(counts.get());
        counts.set(world.model.counts);
        Ok(())
    });
    outcome.unwrap_or_else(|failure| panic!("{failure}"));
    let counts = counts.get();
    assert!(
        counts.has_each_case() && counts.repeats > 0,
        "the steps miss a case: {counts:?}"
    );
}
