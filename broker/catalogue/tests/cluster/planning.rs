//! Tests of the planner: brokers end up with even shares of the shards, whatever happens on the way.

use std::collections::BTreeSet;

use felix_catalogue::{
    Catalogue, ReplicaStatus,
    StreamClass::{self, Durable, Memory, Quorum},
};
use proptest::{collection::vec, prelude::*, sample::select};

use crate::world::{World, applied_status, assert_refused};

#[derive(Clone, Copy, Debug)]
pub(crate) enum Event {
    Put(StreamClass, u16),
    Start(u64),
    Silence(u64),
    Drain(u64, bool),
    Remove(u64),
    LoseVolume(u64),
    LoseReplicas(u64),
    Plan,
    Finish,
    RemoveFolders,
}

fn stream() -> impl Strategy<Value = (StreamClass, u16)> {
    (select(vec![Memory, Durable, Quorum]), 1..20_u16)
}

pub(crate) fn event() -> impl Strategy<Value = Event> {
    (1..8_u64, stream()).prop_flat_map(|(node_id, (class, shards))| select(events(node_id, class, shards)))
}

fn events(node_id: u64, class: StreamClass, shards: u16) -> Vec<Event> {
    use Event::*;
    let of_brokers = [
        Start(node_id),
        Start(node_id),
        Silence(node_id),
        Drain(node_id, true),
        Drain(node_id, false),
        Remove(node_id),
    ];
    let of_shards = [Put(class, shards), Plan, Plan, Plan, Finish, RemoveFolders];
    let losses = [LoseVolume(node_id), LoseReplicas(node_id)];
    [&of_brokers[..], &of_shards, &losses].concat()
}

pub(crate) fn happen(world: &mut World, event: Event) {
    match event {
        Event::Put(class, shards) => drop(world.put(class, shards)),
        Event::Start(node_id) => world.start(node_id),
        // Enough brokers have to stay up to record the silence.
        Event::Silence(_) | Event::LoseVolume(_) if world.up().len() < 3 => {}
        Event::Silence(node_id) => world.silence(node_id),
        Event::Drain(node_id, draining) => drop(world.0.set_draining(node_id, draining)),
        Event::Remove(node_id) => drop(world.0.remove_broker(node_id, false)),
        Event::LoseVolume(node_id) => {
            world.silence(node_id);
            world.give_up(node_id).ok();
        }
        Event::LoseReplicas(node_id) => {
            for (at, shard) in world.shards() {
                let id = shard
                    .replicas
                    .and_then(|replicas| replicas.on(node_id))
                    .map_or(0, |replica| replica.id);
                world.0.record_replica_status(
                    &at,
                    &ReplicaStatus {
                        id,
                        is_lost: true,
                        ..ReplicaStatus::default()
                    },
                );
            }
        }
        Event::Plan => world.plan(),
        Event::Finish => world.finish(),
        Event::RemoveFolders => world.remove_folders(),
    }
}

pub(crate) fn check(before: &Catalogue, after: &Catalogue) {
    assert!(after == before || after.version() > before.version());
    for (at, shard) in after.stored_shards() {
        let is_dropped = |node_id| {
            after.members()[&node_id]
                .dropped
                .contains(&(at.incarnation.clone(), at.shard))
        };
        assert_eq!(
            BTreeSet::from_iter(shard.holders()).len(),
            shard.holders().count()
        );
        assert!(
            !shard.holders().any(is_dropped),
            "a folder in use is to be removed"
        );
        let Some(former) = before.shard(&at) else { continue };
        assert!(
            former.holders().all(|node_id| shard.is_held_by(node_id)
                || after.has_removed(node_id)
                || is_dropped(node_id))
        );
        if let (Some(former), Some(replicas)) = (&former.replicas, &shard.replicas) {
            assert!(
                replicas
                    .wanted
                    .iter()
                    .any(|replica| replica.broker == shard.broker)
            );
            assert!(
                replicas.all().all(
                    |replica| former.on(replica.broker) == Some(replica) || replica.id > before.version()
                ),
                "an id comes again"
            );
            assert!(
                replicas.is_applied()
                    || former
                        .all()
                        .all(|replica| shard.is_held_by(replica.broker) || after.has_removed(replica.broker))
            );
        }
    }
}

pub(crate) fn spread(counts: &[usize]) -> usize {
    counts.iter().max().unwrap() - counts.iter().min().unwrap()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn moves_end_with_balanced_shards_and_empty_drained_brokers(events in vec(event(), 0..80)) {
        let mut world = World::new(3);
        for event in [Event::Put(Quorum, 7), Event::Put(Durable, 7)].into_iter().chain(events) {
            let before = world.0.clone();
            happen(&mut world, event);
            check(&before, &world.0);
        }
        world.run_until_stable();
        (1..=9).for_each(|node_id| world.start(node_id));
        prop_assume!(world.preferred().len() >= 3);
        world.run_until_stable();
        assert_eq!(world.0.moving_shards(), 0);
        assert!(spread(&world.held(Quorum)) <= 1 && spread(&world.held(Durable)) <= 1);
        assert!(world.0.members().iter().all(|(node_id, member)| !member.draining || world.0.is_emptied(*node_id)));
    }

    #[test]
    fn new_streams_need_no_moves(brokers in 3..=9_u64, streams in vec(stream(), 0..12)) {
        let mut world = World::new(brokers);
        for (class, shards) in streams {
            world.put(class, shards).unwrap();
            assert_eq!(world.run_until_stable().iter().sum::<usize>(), 0);
        }
    }
}

#[test]
fn a_thousand_shards_go_from_three_to_five_brokers_and_back_without_a_needless_move() {
    let mut world = World::new(3);
    (0..20).for_each(|_| world.put(Quorum, 50).unwrap());
    world.put(Durable, 60).unwrap();
    world.start(4);
    world.start(5);
    let steps = world.run_until_stable();
    assert_eq!((steps.iter().sum(), steps.iter().max()), (1224, Some(&40)));
    assert!(steps.len() < 50, "{steps:?}");
    assert_eq!(
        [world.held(Quorum), world.preferred(), world.held(Durable)],
        [[600; 5], [200; 5], [12; 5]]
    );
    for broker in [5, 4] {
        world.0.set_draining(broker, true).unwrap();
        assert_refused(world.0.remove_broker(broker, false), "still being drained");
        world.run_until_stable();
        assert_refused(world.0.remove_broker(broker, true), "still being drained");
        world.0.remove_broker(broker, false).unwrap();
    }
    assert_eq!(
        (world.held(Durable), spread(&world.preferred())),
        (vec![20; 3], 1)
    );
    assert_refused(world.0.set_draining(3, true), "need 3");
}

#[test]
fn a_move_goes_elsewhere_if_its_target_dies_and_a_late_status_changes_nothing() {
    let (mut world, at) = World::with_one_shard();
    world.start(4);
    world.start(5);
    world.0.set_draining(3, true).unwrap();
    world.plan();
    let late = applied_status(&world.replicas(&at));
    world.silence(4);
    world.plan();
    world.0.record_replica_status(&at, &late);
    assert!(!world.0.is_emptied(3));
    world.run_until_stable();
    assert_eq!(Vec::from_iter(world.0.shard(&at).unwrap().holders()), [1, 2, 5]);
}

#[test]
fn moves_are_reverted_if_their_only_target_dies_or_is_drained() {
    for event in [Event::Silence(4), Event::Drain(4, true)] {
        let mut world = World::new(3);
        world.put(Quorum, 8).unwrap();
        world.start(4);
        world.plan();
        happen(&mut world, event);
        world.plan();
        assert_eq!(world.0.moving_shards(), 6);
        world.finish();
        world.remove_folders();
        assert!(world.0.is_emptied(4));
    }
}

#[test]
fn a_quorum_stream_needs_three_brokers() {
    assert_refused(
        World::new(2).put(Quorum, 1),
        "needs 3 brokers, and the cluster has 2",
    );
}

#[test]
fn a_draining_broker_tries_each_target_in_turn() {
    let mut world = World::new(4);
    world.put(Durable, 1).unwrap();
    let (at, shard) = world.shards().remove(0);
    world.0.set_draining(shard.broker, true).unwrap();
    let mut tried = BTreeSet::new();
    for _ in 0..3 {
        world.plan();
        let moving = world.0.shard(&at).unwrap().moving.unwrap();
        assert!(tried.insert(moving.to));
        world.0.fail_move(&at, moving.since);
        world.remove_folders();
    }
}

#[test]
fn a_new_stream_avoids_a_broker_that_is_away_but_not_yet_silent() {
    for (class, brokers, held) in [
        (Durable, 3, &[3, 0, 3][..]),
        (Memory, 3, &[3, 0, 3]),
        (Quorum, 4, &[6, 0, 6, 6]),
        (Quorum, 3, &[6, 6, 6]),
    ] {
        let mut world = World::new(brokers);
        world.put_avoiding(class, 6, &[2]).unwrap();
        assert_eq!(world.held(class), held, "{class:?}");
    }
}

#[test]
fn a_full_target_gives_its_new_replicas_back_and_gets_no_others() {
    let mut world = World::new(3);
    world.put(Quorum, 4).unwrap();
    world.start(4);
    world.plan();
    assert_eq!(world.0.moving_shards(), 3);
    for _ in 0..3 {
        world.0.plan_moves_avoiding(&world.up(), &[4].into());
        world.finish();
        world.remove_folders();
        assert_eq!(world.held(Quorum), [4, 4, 4, 0]);
    }
    world.run_until_stable();
    assert_eq!(world.held(Quorum), [3; 4]);
}

#[test]
fn a_drain_waits_for_a_full_target_only_if_it_has_no_other() {
    for (brokers, target) in [(4, 4), (5, 5)] {
        let (mut world, at) = World::with_one_shard();
        (4..=brokers).for_each(|broker| world.start(broker));
        world.0.set_draining(3, true).unwrap();
        for _ in 0..2 {
            world.0.plan_moves_avoiding(&world.up(), &[4].into());
            assert_eq!(
                world.replicas(&at).wanted.map(|replica| replica.broker),
                [1, 2, target]
            );
        }
    }
}

/// The checksum was recorded before the planner knew zones. It covers each placement after each event.
#[test]
fn a_cluster_without_zones_keeps_its_placement() {
    let mut random = 1_u64;
    let mut checksum = 0_u64;
    let mut below = |bound: u64| {
        random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (random >> 33) % bound
    };
    for brokers in (3..=9).cycle().take(42) {
        let mut world = World::new(brokers);
        for _ in 0..100 {
            let class = [Memory, Durable, Quorum][below(3) as usize];
            let events = events(1 + below(9), class, 1 + below(12) as u16);
            happen(&mut world, events[below(events.len() as u64) as usize]);
            for shard in world.0.streams().values().flat_map(|entry| &entry.shards) {
                for broker in shard.holders().chain([shard.broker]) {
                    checksum = checksum.wrapping_mul(31).wrapping_add(broker);
                }
            }
        }
    }
    assert_eq!(checksum, 5_848_016_621_127_349_738);
}
