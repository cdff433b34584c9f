//! Tests of the decision whether a broker may stop.

use felix_catalogue::{BrokerStatus, BrokerStatuses, LeaderStatus, ReplicaStatus};

use crate::world::World;

/// Of five brokers, those that may stop while the third replica of a shard moves to broker 4. The lists in `group` name brokers:
/// the voters of the shard, its outgoing voters, and those that have caught up.
fn may_stop(group: Option<[&[u64]; 3]>, catalogue_voters: &[u64], stopping: u64) -> Vec<u64> {
    let (mut world, at) = World::with_one_shard();
    world.start(4);
    world.start(5);
    world.0.set_draining(3, true).unwrap();
    world.plan();
    let leader_status = group.map(|lists| {
        let [voters, outgoing, caught_up] = lists.map(|node_ids| {
            node_ids
                .iter()
                .map(|node_id| world.replicas(&at).on(*node_id).unwrap().id)
                .collect()
        });
        LeaderStatus {
            voters,
            outgoing,
            caught_up,
            ..LeaderStatus::default()
        }
    });
    let mut replicas = vec![(
        at,
        ReplicaStatus {
            leader_status,
            ..ReplicaStatus::default()
        },
    )];
    let statuses = BrokerStatuses::new((1..=5).map(|node_id| {
        (
            node_id,
            BrokerStatus {
                is_stopping: node_id == stopping,
                replicas: std::mem::take(&mut replicas),
            },
        )
    }));
    (1..=5)
        .filter(|node_id| {
            statuses
                .reason_not_to_stop(&world.0, catalogue_voters, *node_id)
                .is_none()
        })
        .collect()
}

const ALL: &[u64] = &[1, 2, 3, 4, 5];
const OLD: &[u64] = &[1, 2, 3];
const NEW: &[u64] = &[1, 2, 4];

#[test]
fn a_shard_needs_two_voters_that_have_caught_up() {
    assert_eq!(may_stop(Some([OLD, &[], OLD]), ALL, 0), ALL);
    assert_eq!(may_stop(Some([OLD, &[], NEW]), ALL, 0), [3, 4, 5]);
    assert_eq!(may_stop(None, ALL, 0), [5]);
}

#[test]
fn both_halves_of_a_joint_change_count() {
    assert_eq!(may_stop(Some([NEW, OLD, &[1, 2, 3, 4]]), ALL, 0), ALL);
    assert_eq!(may_stop(Some([NEW, OLD, NEW]), ALL, 0), [3, 4, 5]);
    assert_eq!(may_stop(Some([NEW, OLD, OLD]), ALL, 0), [3, 4, 5]);
}

#[test]
fn a_broker_that_stops_counts_neither_for_shards_nor_for_the_catalogue() {
    assert_eq!(may_stop(Some([OLD, &[], OLD]), ALL, 2), [2, 4, 5]);
    assert_eq!(may_stop(Some([OLD, &[], OLD]), &[1, 4, 5], 5), [2, 3, 5]);
}

#[test]
fn a_failed_replica_does_not_block_the_restart_that_cures_it() {
    let (world, at) = World::with_one_shard();
    let statuses = BrokerStatuses::new((1..=3).map(|node_id| {
        let replicas = vec![(
            at.clone(),
            ReplicaStatus {
                has_failed: node_id < 3,
                ..ReplicaStatus::default()
            },
        )];
        (
            node_id,
            BrokerStatus {
                replicas,
                ..BrokerStatus::default()
            },
        )
    }));
    assert_eq!(
        [1, 2, 3].map(|node_id| statuses.reason_not_to_stop(&world.0, OLD, node_id).is_none()),
        [true, true, false]
    );
}
