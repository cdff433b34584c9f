//! Tests of placement with nodes: no node has two replicas of a shard if that can be avoided, and the moves come to an end.

use std::collections::BTreeSet;

use felix_catalogue::{Announcement, Catalogue, ChangeError, Domain, Release, StreamClass::Quorum};
use proptest::{collection::vec, prelude::*, sample::select};

use crate::{
    planning::{check, event, happen},
    world::{World, assert_refused},
    zones::{streams, wanted},
};

/// The nodes of the brokers from 1 on. The first letter of a node is its zone, and `x` is none.
type Layout = Vec<&'static str>;

impl World {
    fn finalized(brokers: usize) -> Self {
        let mut world = Self::new(brokers as u64);
        let level = Release::CURRENT.level();
        world
            .0
            .finalize_upgrade(|_| Some(Announcement { boot_id: 1, level }));
        world
    }

    fn locate(&mut self, nodes: &[&str]) {
        for (broker, node) in (1..).zip(nodes) {
            if self.0.members().contains_key(&broker) {
                let zone = Some(&node[..1]).filter(|zone| *zone != "x");
                self.0.set_zone(broker, zone).unwrap();
                self.0.set_node(broker, Some(node)).unwrap();
            }
        }
    }

    /// In how many zones and on how many nodes these brokers are, up to three.
    fn places(&self, brokers: &[u64]) -> [usize; 2] {
        let members = || brokers.iter().map(|broker| &self.0.members()[broker]);
        let zones =
            BTreeSet::from_iter(members().map(|member| member.zone.as_ref().or(member.node.as_ref())));
        let nodes = BTreeSet::from_iter(members().map(|member| &member.node));
        [zones.len().min(3), nodes.len().min(3)]
    }

    fn places_of_shards(&self) -> Vec<[usize; 2]> {
        self.0
            .shards_of(Quorum)
            .map(|shard| self.places(&wanted(shard)))
            .collect()
    }

    #[track_caller]
    fn assert_apart(&self) {
        let best = self.places(&self.staying());
        let places = self.places_of_shards();
        assert!(
            places.iter().all(|places| *places == best),
            "{places:?} of {best:?}"
        );
    }

    /// Moves until nothing changes. No step may leave a shard in fewer zones or on fewer nodes.
    fn run_without_harm(&mut self) {
        for _ in 0..100 {
            let (version, before) = (self.0.version(), self.places_of_shards());
            self.plan();
            for (before, after) in before.iter().zip(self.places_of_shards()) {
                assert!(
                    after[0] >= before[0] && after[1] >= before[1],
                    "{before:?} to {after:?}"
                );
            }
            self.finish();
            self.remove_folders();
            if self.0.version() == version {
                return;
            }
        }
        panic!("the moves do not end");
    }
}

fn layout(brokers: std::ops::RangeInclusive<usize>) -> impl Strategy<Value = Layout> {
    let nodes = select(vec![
        vec!["x1"],
        vec!["x1", "x2"],
        vec!["x1", "x2", "x3"],
        vec!["x1", "x2", "x3", "x4", "x5"],
        vec!["a1", "a2", "a3"],
        vec!["a1", "a2", "b1"],
        vec!["a1", "a2", "b1", "b2", "c1"],
        vec!["a1", "a2", "x1", "x2"],
    ]);
    nodes.prop_flat_map(move |nodes| vec(select(nodes), brokers.clone()))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(60))]

    #[test]
    fn replicas_are_apart_from_the_start_and_while_brokers_join_and_leave(nodes in layout(4..=9), streams in streams()) {
        let mut world = World::finalized(3);
        for (broker, shards) in (4..=nodes.len() as u64).zip(streams.iter().cycle()) {
            world.locate(&nodes);
            world.put(Quorum, *shards).unwrap();
            world.assert_apart();
            world.start(broker);
            world.locate(&nodes);
            world.run_without_harm();
            world.assert_apart();
        }
        if nodes.len() > 4 {
            world.silence(4);
            world.give_up(4).unwrap();
            world.assert_apart();
        }
        for broker in world.staying().into_iter().skip(3) {
            world.0.set_draining(broker, true).unwrap();
        }
        world.run_until_stable();
        world.assert_apart();
    }

    #[test]
    fn replicas_move_apart_whatever_has_happened(
        first in layout(9..=9),
        last in layout(9..=9),
        brokers in 3..=9_usize,
        events in vec(event(), 0..30),
    ) {
        let mut world = World::finalized(brokers);
        world.put(Quorum, 7).unwrap();
        world.locate(&first);
        for event in events {
            let before = world.0.clone();
            happen(&mut world, event);
            check(&before, &world.0);
        }
        world.0.members().clone().into_keys().for_each(|broker| world.start(broker));
        prop_assume!(world.staying().len() >= 3);
        world.run_until_stable();
        world.locate(&last);
        world.run_without_harm();
        world.assert_apart();
        assert_eq!(world.0.moving_shards(), 0);
    }
}

#[test]
fn a_fourth_broker_on_three_nodes_takes_replicas_only_from_its_neighbour() {
    let mut world = World::finalized(3);
    world.locate(&["x1", "x2", "x3"]);
    world.put(Quorum, 12).unwrap();
    world.start(4);
    assert!(world.0.awaits_node(4) && !world.0.awaits_node(1));
    world.put(Quorum, 4).unwrap();
    assert_eq!(world.held(Quorum), [16, 16, 16, 0]);
    world.0.set_node(4, Some("x2")).unwrap();
    assert_eq!(world.run_until_stable().iter().sum::<usize>(), 8);
    assert_eq!(world.held(Quorum), [16, 8, 16, 8]);
}

#[test]
fn brokers_on_one_node_are_balanced() {
    let mut world = World::finalized(3);
    world.put(Quorum, 12).unwrap();
    world.start(4);
    world.locate(&["x1"; 4]);
    world.run_until_stable();
    assert_eq!(world.held(Quorum), [9; 4]);
    assert_eq!(world.0.shards_with_majority_in_one(Domain::Node), 12);
}

#[test]
fn a_node_is_checked_and_needs_a_finalized_upgrade() {
    let mut held = World::new(3);
    assert_eq!(
        held.0.set_node(1, Some("n")),
        Err(ChangeError::NotFinalized { field: "node" })
    );
    assert!(!serde_json::to_string(&held.0).unwrap().contains("node"));
    let mut world = World::finalized(3);
    for name in ["", "node 1", &"a".repeat(254)] {
        assert_refused(world.0.set_node(1, Some(name)), "1 to 253 letters");
    }
    assert_refused(world.0.set_node(4, Some("n")), "no broker has this id");
}

/// The shard was placed before the brokers had nodes.
#[test]
fn the_stored_sample_with_nodes_is_read_and_repaired() {
    let stored = include_str!("../../../../tests/released/catalogue-nodes/document.json");
    let mut world = World(serde_json::from_str::<Catalogue>(stored).unwrap());
    let nodes = Vec::from_iter(world.0.members().values().map(|member| member.node.as_deref()));
    assert_eq!(nodes, [Some("x1"), Some("x1"), Some("x2"), Some("x3")]);
    assert_eq!(world.0.shards_with_majority_in_one(Domain::Node), 1);
    assert_eq!(world.run_until_stable().iter().sum::<usize>(), 1);
    assert_eq!(world.0.shards_with_majority_in_one(Domain::Node), 0);
}
