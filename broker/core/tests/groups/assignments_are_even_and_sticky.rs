//! Shard 0 of an ordered group assigns each shard to one member. Shares are even, and no more shards move than have to.

use std::time::Duration;

use felix_wire::{Assignment, Frame, GroupKind, JoinGroup, ShardId, ShardSet};
use proptest::collection::vec;
use proptest::prelude::*;

use super::leader::{Leader, Task, join_frame};

#[derive(Clone, Copy, Debug)]
enum Step {
    Join,
    Leave(usize),
    Die(usize),
    Reconnect(usize),
    /// The members find the new leader in turn, beginning with this one.
    Failover(usize),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        3 => Just(Step::Join),
        1 => (0..9_usize).prop_map(Step::Leave),
        1 => (0..9_usize).prop_map(Step::Die),
        1 => (0..9_usize).prop_map(Step::Reconnect),
        1 => (0..9_usize).prop_map(Step::Failover),
    ]
}

struct Member {
    task: Task,
    assignment: Option<Assignment>,
}

impl Member {
    fn shards(&self) -> ShardSet {
        self.assignment
            .clone()
            .map(|assignment| assignment.shards)
            .unwrap_or_default()
    }

    fn resume(&mut self, leader: &mut Leader) {
        let join = JoinGroup {
            resumes: true,
            assigned: self.shards(),
            ..join_frame(self.task.consumer.member.0, GroupKind::Ordered)
        };
        self.task = leader.open(&join, 0);
    }

    /// Reads its frames, and returns how many shards it has lost in them.
    fn read(&mut self, leader: &mut Leader) -> usize {
        let mut lost = 0;
        for frame in leader.run(&mut self.task) {
            let Frame::Assignment(new) = frame else { continue };
            lost += self
                .shards()
                .iter()
                .filter(|shard| !new.shards.contains(*shard))
                .count();
            if let Some(former) = self.assignment.replace(new.clone()) {
                assert!(
                    new.generation > former.generation || new == former,
                    "the generation does not rise"
                );
            }
        }
        lost
    }
}

fn take(leader: &mut Leader, members: &mut Vec<Member>, step: Step, id: u128) {
    let count = members.len();
    match step {
        Step::Join => members.push(Member {
            task: leader.open(&join_frame(id, GroupKind::Ordered), 0),
            assignment: None,
        }),
        _ if count == 0 => {}
        Step::Leave(index) => {
            let task = members.remove(index % count).task;
            leader.groups(|groups| groups.leave(&task.consumer)).unwrap();
        }
        Step::Die(index) => {
            members.remove(index % count);
            for _ in 0..2 {
                leader.pass(Duration::from_secs(2));
                members
                    .iter()
                    .for_each(|member| leader.credit(&member.task, 0).unwrap());
            }
        }
        Step::Reconnect(index) => members[index % count].resume(leader),
        Step::Failover(first) => {
            leader.store_groups();
            leader.crash(leader.shard.end(), false);
            members.rotate_left(first % count);
            for member in members {
                member.resume(leader);
                assert_eq!(member.read(leader), 0, "a failover moves shards");
            }
        }
    }
}

proptest! {
    #[test]
    fn whoever_joins_and_goes(shards in 1..20_u32, steps in vec(step(), 1..25)) {
        let mut leader = Leader::with_group(None, GroupKind::Ordered);
        leader.shards = shards;
        let mut members = Vec::new();
        for (id, step) in (1..).zip(steps) {
            // Multiplied, so that the order of the ids is not that of the joins.
            take(&mut leader, &mut members, step, id * 37 % 101);
            let moved: usize = members.iter_mut().map(|member| member.read(&mut leader)).sum();
            if members.is_empty() {
                continue;
            }
            let shares = Vec::from_iter(members.iter().map(Member::shards));
            let mut all = Vec::from_iter(shares.iter().flat_map(ShardSet::iter));
            all.sort_unstable();
            prop_assert_eq!(all, Vec::from_iter((0..shards).map(ShardId)));
            let least = shards as usize / members.len();
            prop_assert!(shares.iter().all(|share| (least..=least + 1).contains(&share.len())), "{shares:?}");
            let needed = if matches!(step, Step::Join) && members.len() > 1 { least } else { 0 };
            prop_assert_eq!(moved, needed, "{:?} moves the wrong number of shards", step);
        }
    }
}
