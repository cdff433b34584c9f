//! Tests of placement with zones: no zone has the majority of a shard if that can be avoided, and the moves come to an end.

use std::collections::BTreeSet;

use felix_catalogue::{
    Catalogue, Domain, ShardEntry,
    StreamClass::{Durable, Quorum},
};
use proptest::{collection::vec, prelude::*, sample::select};

use crate::{
    planning::{check, event, happen, spread},
    world::{World, assert_refused},
};

impl World {
    fn in_zones(zones: &[&str]) -> Self {
        let mut world = Self::new(zones.len() as u64);
        world.set_zones(zones);
        world
    }

    /// Gives the brokers from 1 on these zones, if they are members.
    fn set_zones(&mut self, zones: &[&str]) {
        for (broker, zone) in (1..).zip(zones) {
            if self.0.members().contains_key(&broker) {
                self.0.set_zone(broker, Some(zone)).unwrap();
            }
        }
    }

    fn zone(&self, broker: u64) -> &str {
        self.0.members()[&broker].zone.as_deref().unwrap()
    }

    pub(crate) fn staying(&self) -> Vec<u64> {
        let staying = self.0.members().iter().filter(|(_, member)| !member.draining);
        staying.map(|(node_id, _)| *node_id).collect()
    }

    /// The wanted replicas of each quorum shard are in three zones, or in all that there are.
    #[track_caller]
    fn assert_spread(&self) {
        let count =
            |brokers: &[u64]| BTreeSet::from_iter(brokers.iter().map(|broker| self.zone(*broker))).len();
        for shard in self.0.shards_of(Quorum) {
            assert!(
                count(&wanted(shard)) >= count(&self.staying()).min(3),
                "{shard:?}"
            );
        }
    }

    /// Like [`Self::run_until_stable`], but the shards have to be spread after each step.
    fn run_and_stay_spread(&mut self) {
        for _ in 0..5 {
            self.plan();
            self.assert_spread();
            self.finish();
            // A folder that is still there must not send a replica to a worse zone.
            self.plan();
            self.assert_spread();
            self.remove_folders();
        }
        self.run_until_stable();
        self.assert_spread();
    }

    /// Brokers of one zone have even shares of the replicas, and all brokers of the durable shards.
    fn assert_balanced(&self) {
        let held = Vec::from_iter(self.staying().into_iter().zip(self.held(Quorum)));
        for (broker, _) in &held {
            let in_zone = held
                .iter()
                .filter(|(other, _)| self.zone(*other) == self.zone(*broker));
            assert!(
                spread(&Vec::from_iter(in_zone.map(|(_, count)| *count))) <= 1,
                "{held:?}"
            );
        }
        assert!(spread(&self.held(Durable)) <= 1);
    }
}

pub(crate) fn wanted(shard: &ShardEntry) -> [u64; 3] {
    shard
        .replicas
        .as_ref()
        .unwrap()
        .wanted
        .map(|replica| replica.broker)
}

/// The zones of this many brokers, out of 1 to 4.
fn layout(brokers: std::ops::RangeInclusive<usize>) -> impl Strategy<Value = Vec<&'static str>> {
    (1..=4_usize).prop_flat_map(move |zones| vec(select(&["a", "b", "c", "d"][..zones]), brokers.clone()))
}

pub(crate) fn streams() -> impl Strategy<Value = Vec<u16>> {
    vec(1..16_u16, 1..5)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn shards_are_spread_from_the_start_and_while_brokers_leave(zones in layout(3..=9), streams in streams()) {
        let mut world = World::in_zones(&zones);
        for shards in streams {
            world.put(Quorum, shards).unwrap();
            world.assert_spread();
        }
        world.run_and_stay_spread();
        for broker in (4..=zones.len() as u64).rev() {
            world.assert_balanced();
            if broker % 3 == 0 {
                world.silence(broker);
                world.give_up(broker).unwrap();
                world.assert_spread();
            } else {
                world.0.set_draining(broker, true).unwrap();
            }
            world.run_and_stay_spread();
            world.0.remove_broker(broker, false).unwrap();
        }
    }

    #[test]
    fn moves_repair_an_older_placement_and_end(zones in layout(3..=9), streams in streams()) {
        let mut world = World::new(zones.len() as u64);
        for shards in streams {
            world.put(Quorum, shards).unwrap();
        }
        world.set_zones(&zones);
        let moves: usize = world.run_until_stable().iter().sum();
        world.assert_spread();
        world.assert_balanced();
        let shards = world.shards().len();
        let has_three_zones = BTreeSet::from_iter(&zones).len() >= 3;
        assert!(moves <= 3 * shards, "{moves} moves of {shards} shards");
        assert_eq!(world.0.shards_with_majority_in_one(Domain::Zone), if has_three_zones { 0 } else { shards });
    }

    #[test]
    fn moves_end_with_spread_shards_whatever_happens(
        first in layout(9..=9),
        last in layout(9..=9),
        brokers in 3..=9_usize,
        events in vec(event(), 0..50),
    ) {
        let mut world = World::in_zones(&first[..brokers]);
        world.put(Quorum, 7).unwrap();
        for event in events {
            let before = world.0.clone();
            happen(&mut world, event);
            check(&before, &world.0);
        }
        world.run_until_stable();
        world.0.members().clone().into_keys().for_each(|broker| world.start(broker));
        prop_assume!(world.staying().len() >= 3);
        world.set_zones(&last);
        world.run_until_stable();
        assert_eq!(world.0.moving_shards(), 0);
        world.assert_spread();
        world.assert_balanced();
        assert!(world.0.members().iter().all(|(node_id, member)| !member.draining || world.0.is_emptied(*node_id)));
    }
}

#[test]
fn a_shard_counts_until_its_move_is_finished() {
    let (mut world, _) = World::with_one_shard();
    world.start(4);
    assert_eq!(world.0.shards_with_majority_in_one(Domain::Zone), 0);
    world.set_zones(&["a", "A", "b", "c"]);
    world.plan();
    assert_eq!(
        (
            world.0.moving_shards(),
            world.0.shards_with_majority_in_one(Domain::Zone)
        ),
        (1, 1)
    );
    world.finish();
    assert_eq!(world.0.shards_with_majority_in_one(Domain::Zone), 0);
}

#[test]
fn a_full_or_dead_target_sends_no_replica_to_a_worse_zone() {
    for is_dead in [false, true] {
        let mut world = World::in_zones(&["a", "b", "b", "c"]);
        world.put(Quorum, 4).unwrap();
        world.start(5);
        world.0.set_zone(5, Some("a")).unwrap();
        world.plan();
        assert_eq!(world.0.moving_shards(), 2);
        if is_dead {
            world.silence(5);
        }
        world.0.plan_moves_avoiding(&world.up(), &[5].into());
        world.finish();
        assert_eq!(world.held(Quorum), [4, 2, 2, 4, 0]);
    }
}

#[test]
fn a_drain_waits_for_a_restarting_broker_in_the_best_zone_but_not_for_a_silent_one() {
    let (mut world, at) = World::with_one_shard();
    world.start(4);
    world.start(5);
    world.set_zones(&["a", "b", "c", "a", "c"]);
    world.0.set_draining(3, true).unwrap();
    world.0.plan_moves(&[1, 2, 3, 4].into());
    assert_eq!(world.0.moving_shards(), 0);
    world.silence(5);
    world.run_until_stable();
    assert_eq!(wanted(world.0.shard(&at).unwrap()), [1, 2, 4]);
    world.start(5);
    world.run_until_stable();
    world.assert_spread();
}

#[test]
fn a_zone_is_checked_and_survives_a_restart() {
    let mut world = World::new(3);
    assert!(!serde_json::to_string(&world.0).unwrap().contains("zone"));
    world.set_zones(&["eu-west-1a"]);
    let before = world.0.clone();
    for name in ["", "west 1", &"a".repeat(64)] {
        assert_refused(world.0.set_zone(1, Some(name)), "1 to 63 letters");
    }
    assert_refused(world.0.set_zone(4, Some("a")), "no broker has this id");
    world.0.set_zone(1, Some("eu-west-1a")).unwrap();
    assert_eq!(world.0, before);
    world.0.record_running(1, 2, &before.members()[&1].contact);
    assert_eq!(world.zone(1), "eu-west-1a");
    world.0.set_zone(1, None).unwrap();
    assert!(!serde_json::to_string(&world.0).unwrap().contains("zone"));
}

/// Broker 3 had no zone when the sample was written, and the shard was placed before the others had one.
#[test]
fn the_stored_sample_with_zones_is_read_and_repaired() {
    let stored = include_str!("../../../../tests/released/catalogue-zones/document.json");
    let mut world = World(serde_json::from_str::<Catalogue>(stored).unwrap());
    let zones = Vec::from_iter(world.0.members().values().map(|member| member.zone.as_deref()));
    assert_eq!(zones, [Some("a"), Some("a"), None, Some("b")]);
    assert_eq!(world.0.shards_with_majority_in_one(Domain::Zone), 1);
    assert_eq!(world.run_until_stable().iter().sum::<usize>(), 1);
    assert_eq!(world.0.shards_with_majority_in_one(Domain::Zone), 0);
}
