//! The catalogue reverts the move of a replica, so the wanted replicas are those of an earlier time.

use felix_replication::{Members, ReplicaId};

use crate::scenarios::{SECOND, pass, started, without_failures};

#[test]
fn a_deposed_leader_does_not_confirm_a_reverted_move() {
    let mut cluster = started(without_failures(0, 4, 1));
    cluster.brokers[0].sleeps_until = u64::MAX;
    cluster.isolate(0);
    cluster.shards[0].wanted.remove(&ReplicaId(1));
    cluster.shards[0].add_replica(3);
    let moved = Members::of([2, 3, 4].map(ReplicaId).into());
    cluster.run_until("the new voters", |cluster| {
        let replica = cluster.replica(cluster.leader(0).unwrap(), 0).unwrap();
        replica.state().replica().status().members == moved
    });
    cluster.shards[0].turn_move_back();
    cluster.brokers[0].sleeps_until = 0;
    pass(&mut cluster, 2 * SECOND);
    assert!(
        cluster.shards[0].placed.contains_key(&ReplicaId(4)),
        "a voter is deleted"
    );
    cluster.network.cut.clear();
    cluster.check_history();
}

#[test]
fn a_leader_confirms_a_move_that_was_reverted_before_it_began() {
    let mut cluster = started(without_failures(0, 4, 1));
    cluster.shards[0].wanted.remove(&ReplicaId(3));
    cluster.shards[0].add_replica(3);
    cluster.shards[0].turn_move_back();
    cluster.run_until("the removal of the new replica", |cluster| {
        cluster.shards[0].is_steady()
    });
    assert_eq!(cluster.shards[0].leaders.len(), 1);
}
