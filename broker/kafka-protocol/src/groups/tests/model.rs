//! Clients that follow Kafka's protocol, in random order, with crashes, pauses and failovers.

use proptest::{collection::vec, prelude::*};

use super::*;

const CLIENTS: usize = 4;
const PARTITIONS: u8 = 6;

#[derive(Debug, Clone, Default)]
enum Next {
    #[default]
    Join,
    Sync(JoinGroupResponse),
    Heartbeat,
    /// For the answer to this waiter.
    Wait(usize),
}

#[derive(Debug, Clone, Default)]
struct Consumer {
    membership: Membership,
    partitions: Bytes,
    next: Next,
}

struct Model {
    world: World,
    consumers: [Consumer; CLIENTS],
    /// The waiters that have no answer yet, also those of crashed clients.
    open: Vec<usize>,
    waiters: usize,
}

/// Odd clients are static.
fn started(number: usize) -> Consumer {
    let instance = (number % 2 == 1).then(|| number.to_string());
    Consumer {
        membership: membership(-1, ids("", instance.as_deref())),
        ..Consumer::default()
    }
}

fn assign(response: &JoinGroupResponse) -> Vec<(String, Bytes)> {
    let count = response.members.len();
    let turn = usize::try_from(response.generation).unwrap();
    let part = |(number, (ids, _)): (usize, &(MemberRef, Bytes))| {
        let own = (0..PARTITIONS).filter(|partition| (usize::from(*partition) + turn) % count == number);
        (ids.member_id.clone(), own.collect())
    };
    response.members.iter().enumerate().map(part).collect()
}

impl Model {
    fn step(&mut self, number: usize) {
        let consumer = &mut self.consumers[number];
        let waiter = self.waiters;
        let membership = consumer.membership.clone();
        let answers = match &consumer.next {
            Next::Wait(_) => return,
            Next::Heartbeat => {
                if let Err(error) = self.world.heartbeat(&membership) {
                    self.refuse(number, error);
                }
                return;
            }
            Next::Join => {
                let join = JoinGroupRequest {
                    takes_id_first: number == 0,
                    ..request(membership.member)
                };
                self.world.join(waiter, join)
            }
            Next::Sync(response) => self.world.sync(waiter, membership, assign(response)),
        };
        consumer.next = Next::Wait(waiter);
        consumer.partitions = Bytes::new();
        self.open.push(waiter);
        self.waiters += 1;
        self.deliver(answers);
    }

    fn refuse(&mut self, number: usize, error: ErrorCode) {
        if error == ErrorCode::UnknownMemberId || error == ErrorCode::FencedInstanceId {
            self.consumers[number] = started(number);
        }
        self.consumers[number].next = Next::Join;
    }

    fn deliver(&mut self, answers: BTreeMap<usize, Answer>) {
        for (waiter, answer) in answers {
            let index = self.open.iter().position(|open| *open == waiter);
            self.open.remove(index.expect("a waiter is answered once"));
            let waits = |consumer: &Consumer| matches!(consumer.next, Next::Wait(own) if own == waiter);
            let Some(number) = self.consumers.iter().position(waits) else {
                continue;
            };
            let consumer = &mut self.consumers[number];
            match answer {
                Answer::Refused(error) => self.refuse(number, error),
                Answer::Assigned(partitions) if partitions == restore_guard::NO_PARTITIONS => {
                    consumer.next = Next::Heartbeat
                }
                Answer::Assigned(partitions) => {
                    (consumer.partitions, consumer.next) = (partitions, Next::Heartbeat)
                }
                Answer::Joined(response) => {
                    consumer.membership.member.member_id = response.member_id.clone();
                    consumer.membership.generation = response.generation;
                    consumer.next = if response.error == ErrorCode::None {
                        Next::Sync(response)
                    } else {
                        Next::Join
                    };
                }
            }
        }
    }

    fn pass(&mut self, millis: i32) {
        let answers = self.world.pass(millis);
        self.deliver(answers);
    }

    fn restore(&mut self) {
        let world = &mut self.world;
        world
            .groups
            .admit_restore(GROUP, "orders", world.now, world.room)
            .unwrap();
        self.pass(0);
    }

    fn fail_over(&mut self) {
        self.world.fail_over();
        let lost = |waiter: &usize| (*waiter, Answer::Refused(ErrorCode::NotCoordinator));
        self.deliver(self.open.iter().map(lost).collect());
    }

    /// The partitions of all consumers whose commit would be accepted.
    fn committable(&mut self) -> Vec<u8> {
        let group = self.world.groups.get(GROUP).and_then(Group::classic);
        let is_current = |consumer: &&Consumer| {
            group.is_some_and(|group| {
                group.generation == consumer.membership.generation
                    && group.members.contains_key(&consumer.membership.member.member_id)
            })
        };
        let current = self.consumers.iter().filter(is_current);
        let mut partitions = Vec::from_iter(current.flat_map(|consumer| consumer.partitions.to_vec()));
        partitions.sort_unstable();
        partitions
    }

    /// A commit is accepted only from a member of the present generation. It renews the session, so it is a step of its own.
    fn commit(&mut self, number: usize) {
        let Consumer {
            membership,
            partitions,
            ..
        } = self.consumers[number].clone();
        if !partitions.is_empty() && self.world.commit(&membership).is_ok() {
            let group = self.world.group().classic().unwrap();
            assert_eq!(group.generation, membership.generation);
            assert_eq!(group.members[&membership.member.member_id].assignment, partitions);
        }
    }
}

proptest! {
    #[test]
    fn no_partition_has_two_owners_and_a_calm_group_assigns_all(steps in vec((0..20, 0..CLIENTS), 0..300)) {
        let mut model = Model {
            world: World::new(),
            consumers: std::array::from_fn(started),
            open: Vec::new(),
            waiters: 0,
        };
        for (step, number) in steps {
            match step {
                0 => model.consumers[number] = started(number),
                1 => {
                    let member = std::mem::replace(&mut model.consumers[number], started(number)).membership.member;
                    model.world.groups.leave(GROUP, &member, model.world.now).ok();
                    model.pass(0);
                }
                2 if number == 0 => model.fail_over(),
                2 if number == 1 => model.restore(),
                3 => model.pass(SESSION_MS / 2),
                4 | 5 => model.pass(500),
                6 | 7 => model.commit(number),
                _ => model.step(number),
            }
            let owned = model.committable();
            prop_assert!(owned.windows(2).all(|pair| pair[0] != pair[1]), "{owned:?}");
        }
        for _ in 0..100 {
            (0..CLIENTS).for_each(|number| model.step(number));
            model.pass(1000);
        }
        prop_assert_eq!(model.committable(), Vec::from_iter(0..PARTITIONS));
        prop_assert_eq!(model.world.group().classic().unwrap().members.len(), CLIENTS);
        prop_assert_eq!(&model.open, &[]);
        model.pass(SESSION_MS);
        prop_assert_eq!(model.world.group().state(), "Empty");
    }
}
