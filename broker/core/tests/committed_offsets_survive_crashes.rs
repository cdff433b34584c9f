//! Named subscriptions and their committed offsets are stored in the log: no crash skips a record or lowers a generation, and idle
//! shards write nothing.

use std::collections::BTreeMap;

use crate::support::{batch, origin, shard};
use felix_core::{Claim, Effect, MAX_NAMED_SUBSCRIPTIONS, NameRefusal, PublisherId, Shard};
use felix_wire::{Batch, Generation, IncomingBatch, Nanos, Offset, SubscriptionName, Term};
use proptest::{collection::vec, prelude::*};

const NOW: Nanos = Nanos(1);

fn name(number: usize) -> SubscriptionName {
    SubscriptionName::new(&format!("n{number}")).unwrap()
}

/// A shard 0 and its log.
struct World {
    shard: Shard,
    log: Vec<Batch>,
    /// A summary, and the offset up to which it covers the log.
    saved: Option<(Vec<u8>, Offset)>,
    producers: u128,
}

impl World {
    fn new() -> Self {
        Self {
            shard: shard(1 << 20),
            log: Vec::new(),
            saved: None,
            producers: 0,
        }
    }

    fn publish(&mut self) {
        self.producers += 1;
        let origin = origin(self.producers, 0, 0);
        let mut effects = Vec::new();
        self.shard.open_publisher(origin.producer, origin.epoch, false);
        drop(
            self.shard
                .publish(PublisherId(0), batch(origin, 2, 1), NOW, &mut effects),
        );
        let Effect::Write(batch) = effects.remove(0) else {
            panic!("it is not taken")
        };
        self.log.push(batch);
    }

    fn append(&mut self, batch: Option<IncomingBatch>) {
        self.log
            .extend(batch.map(|batch| self.shard.append_control(batch, NOW)));
    }

    fn take_over(&mut self, name: &SubscriptionName) -> Result<Claim, NameRefusal> {
        let shard = &self.shard;
        let (claim, batch) = shard
            .names()
            .prepare_takeover(name, shard.end(), shard.tail().into(), NOW)?;
        self.append(batch);
        Ok(claim)
    }

    fn tick(&mut self) {
        self.append(self.shard.due_control_batch(NOW));
    }

    fn sync(&mut self) {
        self.shard.synced_to(self.shard.end(), &mut Vec::new());
    }

    /// Removes all synced batches, if the named subscriptions allow it.
    fn retain(&mut self) {
        let tail = self.shard.tail();
        if self.shard.prepare_removal_below(tail) {
            self.log.retain(|batch| batch.base_offset() >= tail);
        }
    }

    fn crash(&mut self, keeps_summary: bool) {
        let end = self.shard.tail();
        self.log.retain(|batch| batch.next_offset() <= end);
        self.shard = shard(1 << 20);
        let (summary, from) = self.saved.take().filter(|_| keeps_summary).unwrap_or_default();
        self.shard.load_summary(&summary);
        for batch in self.log.iter().filter(|batch| batch.base_offset() >= from) {
            self.shard
                .replay_batch(&Batch::check(batch.bytes().clone()).unwrap());
        }
        self.shard.resume(end, Term(1), NOW);
    }

    fn lags(&self) -> Vec<u64> {
        self.shard
            .names()
            .list(self.shard.tail())
            .map(|(_, _, lag)| lag)
            .collect()
    }
}

#[test]
fn control_batches_after_the_last_record_do_not_count_for_the_end_of_the_records() {
    let mut world = World::new();
    let sync = |world: &mut World| world.shard.synced_to(world.shard.end(), &mut Vec::new());
    world.publish();
    world.take_over(&name(0)).unwrap();
    world.take_over(&name(1)).unwrap();
    sync(&mut world);
    assert_eq!(
        (world.shard.records_end(), world.shard.tail()),
        (Offset(2), Offset(4))
    );
    world.shard.remove_below(Offset(3));
    world.publish();
    world.take_over(&name(2)).unwrap();
    sync(&mut world);
    assert_eq!(world.shard.records_end(), Offset(6));
}

proptest! {
    #[test]
    fn no_crash_skips_a_record_or_loses_a_name(steps in vec((0..9, 0..2_usize), 0..120)) {
        let mut world = World::new();
        // For each name, the claim that a client has received, and the offset below which it has processed everything.
        let mut reported = BTreeMap::<SubscriptionName, (Claim, Offset)>::new();
        for (step, number) in steps {
            let name = name(number);
            let tail = world.shard.tail();
            match step {
                0 => world.publish(),
                1 => world.tick(),
                2 => world.sync(),
                3 => world.retain(),
                4 => world.saved = Some((world.shard.summary(), tail)),
                5 => world.crash(number == 0),
                6 => prop_assert!(world.take_over(&name).is_ok()),
                7 => {
                    let claim = world.take_over(&name).unwrap();
                    world.sync();
                    prop_assert!(reported.values().all(|(former, _)| former.generation < claim.generation));
                    reported.entry(name).or_insert((claim, tail)).0 = claim;
                }
                _ => if let Some((claim, done)) = reported.get_mut(&name)
                    && world.shard.commit_offset(&name, claim.generation, tail).is_ok()
                {
                    *done = tail;
                },
            }
            for (name, (claim, done)) in &reported {
                let names = world.shard.names();
                prop_assert!(names.claim(name).unwrap().generation >= claim.generation);
                let position = names.committed_offset(name, *claim).unwrap();
                let mut passed = world.log.iter().filter(|batch| (*done..position).contains(&batch.base_offset()));
                prop_assert!(position <= world.shard.end() && passed.all(Batch::is_control));
            }
        }
    }
}

#[test]
fn subscribers_that_commit_control_batches_cause_no_more_of_them() {
    let mut world = World::new();
    let claims = [0, 1].map(|number| world.take_over(&name(number)).unwrap());
    world.publish();
    world.sync();
    assert_eq!(world.lags(), [2, 2]);
    for number in [0, 1, 0, 1, 0, 1] {
        let tail = world.shard.tail();
        world
            .shard
            .commit_offset(&name(number), claims[number].generation, tail)
            .unwrap();
        world.tick();
        world.sync();
    }
    world.crash(false);
    world.tick();
    assert_eq!((world.log.len(), world.lags()), (5, vec![0, 0]));
}

#[test]
fn retention_waits_until_committed_offsets_are_synced_further_on() {
    let mut world = World::new();
    let claim = world.take_over(&name(0)).unwrap();
    world.sync();
    for step in [World::tick, World::sync] {
        assert!(!world.shard.prepare_removal_below(Offset(1)));
        step(&mut world);
    }
    assert!(world.shard.prepare_removal_below(Offset(1)));
    world.log.remove(0);
    world.crash(false);
    assert_eq!(
        world.shard.names().committed_offset(&name(0), claim),
        Some(Offset(2))
    );
}

#[test]
fn a_takeover_with_a_limit_is_possible_only_until_the_next_one() {
    let mut world = World::new();
    let check = |world: &World, limit| world.shard.names().check_takeover(&name(0), Generation(limit));
    let mut limit = 1;
    for _ in 0..3 {
        assert_eq!(check(&world, limit), Ok(()));
        let claim = world.take_over(&name(0)).unwrap();
        assert_eq!(check(&world, limit), Err(NameRefusal::Superseded));
        assert_eq!(check(&world, 0), Ok(()), "older clients send no limit");
        limit = claim.generation.0 + 1;
    }
}

#[test]
fn another_shard_refuses_lower_generations_and_replaces_what_a_deletion_has_left() {
    let mut world = World::new();
    let mut claim = |created, generation| {
        let claim = Claim {
            created: Generation(created),
            generation: Generation(generation),
        };
        let batch = world
            .shard
            .names()
            .prepare_claim(&name(0), claim, world.shard.tail().into(), NOW)?;
        world.append(batch);
        world.publish();
        world.sync();
        Ok(world.shard.names().committed_offset(&name(0), claim).unwrap().0)
    };
    assert_eq!((claim(5, 5), claim(5, 7)), (Ok(1), Ok(1)));
    assert_eq!(claim(5, 6), Err(NameRefusal::Superseded));
    assert_eq!(claim(9, 9), Ok(7));
    assert!(
        world
            .shard
            .names()
            .prepare_deletion(&name(0), Generation(5), NOW)
            .is_none()
    );
    assert_eq!(
        world.shard.commit_offset(&name(0), Generation(9), Offset(10)),
        Err(NameRefusal::BeyondEnd)
    );
}

#[test]
fn names_are_limited_and_all_fit_one_batch_however_small_the_ring() {
    let mut world = World::new();
    for number in 0..MAX_NAMED_SUBSCRIPTIONS {
        world.take_over(&name(number)).unwrap();
    }
    assert_eq!(
        world.take_over(&name(MAX_NAMED_SUBSCRIPTIONS)),
        Err(NameRefusal::TooMany)
    );
    let created = world.take_over(&name(0)).unwrap().created;
    world.append(world.shard.names().prepare_deletion(&name(0), created, NOW));
    world.take_over(&name(MAX_NAMED_SUBSCRIPTIONS)).unwrap();
    world.sync();
    world.shard.set_ring_bytes(1 << 10);
    world.retain();
    world.log.clear();
    world.tick();
    assert!(!world.shard.can_append_control());
    world.sync();
    world.crash(false);
    assert_eq!(world.lags(), [0; MAX_NAMED_SUBSCRIPTIONS]);
}

#[test]
fn the_stored_bytes_are_those_of_the_manual() {
    let numbers = |numbers: &[u64]| Vec::from_iter(numbers.iter().flat_map(|number| number.to_le_bytes()));
    let mut world = World::new();
    world.take_over(&name(7)).unwrap();
    world.publish();
    world.take_over(&name(7)).unwrap();
    world.sync();
    let entry = [b"\x02n7".to_vec(), numbers(&[1, 4, 1])].concat();
    let record = world.log[2].try_records().unwrap().next().unwrap().unwrap();
    assert_eq!((record.key.unwrap(), record.value), (&b"names"[..], &entry[..]));
    let section = [
        vec![2, 0, 0, 0, 52, 0, 0, 0],
        numbers(&[3, 4]),
        entry,
        numbers(&[3]),
        vec![0],
        // The size of the control batches.
        vec![7, 0, 0, 0, 16, 0, 0, 0],
        numbers(&[4, world.shard.bytes_beside_records(Offset::ZERO, u64::MAX)]),
    ];
    assert!(world.shard.summary().ends_with(&section.concat()));
}
