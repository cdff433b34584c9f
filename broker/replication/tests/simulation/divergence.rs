//! Divergence: a disk silently loses acknowledged batches, a leader is elected without them, and the replica that has them returns.

use bytes::{BufMut, Bytes};
use crc_fast::CrcAlgorithm;
use felix_replication::{Message, ReplicaId, Role};
use felix_wire::Offset;

use crate::{
    cluster::Cluster,
    machine::FakeMachine,
    scenarios::{SECOND, pass, three},
};

/// Broker 0 has committed ten batches that the others lack, and is cut off. Broker 2 leads, and has committed `further` batches.
fn after_a_silent_loss(further: usize) -> Cluster {
    let mut cluster = three();
    let kept = cluster.shards[0].end();
    cluster.isolate(2);
    (0..10).for_each(|_| cluster.get_ack(0));
    pass(&mut cluster, SECOND);
    cluster.isolate(0);
    pass(&mut cluster, 2 * SECOND);
    cluster.kill(1, None, 0);
    cluster.brokers[1].replace_disk(1);
    cluster.network.cut.clear();
    cluster.isolate(0);
    cluster.shards[0].give_up_from(kept);
    cluster.shards[0].may_diverge = true;
    (0..further).for_each(|_| cluster.get_ack(0));
    assert_eq!(cluster.leader(0), Some(2));
    cluster
}

/// The third replica dies and a batch is published, so an ack would need the diverged replica. `meanwhile` runs next.
fn assert_diverged_replica_does_not_count(cluster: &mut Cluster, meanwhile: impl FnOnce()) {
    let acks = cluster.shards[0].outcomes.acks.len();
    cluster.kill(1, None, u64::MAX);
    cluster.publish(0);
    cluster.step();
    meanwhile();
    pass(cluster, 10 * SECOND);
    let shard = &cluster.shards[0];
    assert_eq!(
        shard.outcomes.acks.len(),
        acks,
        "one disk has acknowledged a batch"
    );
    assert_eq!(shard.diverged, [ReplicaId(1)]);
}

#[test]
fn a_diverged_replica_leaves_its_group_and_keeps_its_files() {
    // The leader's log is shorter than that of the replica, or longer.
    for further in [1, 20] {
        let mut cluster = after_a_silent_loss(further);
        let replica = cluster.replica(0, 0).unwrap();
        let offsets = replica.log.status().offsets;
        cluster.network.cut.clear();
        pass(&mut cluster, 3 * SECOND);
        assert_diverged_replica_does_not_count(&mut cluster, || {});
        let state = replica.state();
        assert_eq!(
            (state.replica().status().role, state.replica().applied_offset()),
            (Role::Diverged, Offset::ZERO)
        );
        assert_eq!(replica.log.status().offsets, offsets);
    }
}

#[test]
fn a_diverged_replica_is_rebuilt_once_its_folder_is_gone() {
    let mut cluster = after_a_silent_loss(1);
    cluster.network.cut.clear();
    cluster.run_until("the divergence", |cluster| !cluster.shards[0].diverged.is_empty());
    cluster.kill(0, None, 0);
    cluster.brokers[0].machine = FakeMachine::new(2);
    cluster.shards[0].damaged_replica = Some(ReplicaId(1));
    cluster.check_history();
    assert_eq!(cluster.counts.lost_replicas, 1);
}

/// The response of replica 1 to replica 3 if it does not notice the divergence, when an append is not beyond its commit index.
fn unsuspecting_response(term: u64, committed: u64, rejects: bool) -> Message {
    let mut bytes = vec![1, u8::from(rejects), 0];
    bytes.put_u128_le(1);
    bytes.put_u32_le(0);
    for field in [1, 3, term, committed, 0, committed, 0, 0, 0, 0] {
        bytes.put_u64_le(field);
    }
    bytes.put_u32_le(crc_fast::checksum(CrcAlgorithm::Crc32Iscsi, &bytes) as u32);
    Message::decode(&mut Bytes::from(bytes)).unwrap()
}

#[test]
fn a_leader_does_not_count_a_diverged_follower_that_does_not_notice() {
    // The follower's commit index is that of the leader's new batch, lies beyond the leader's log, or lies before that batch.
    for (beyond, rejects) in [(1, false), (5, false), (0, true)] {
        let mut cluster = after_a_silent_loss(1);
        let shard = &cluster.shards[0];
        let leader = cluster.replica(2, 0).unwrap();
        let committed = shard.read_batches.len() as u64;
        let term = leader.state().replica().serving_term().unwrap();
        let response = unsuspecting_response(term.0, committed + beyond, rejects);
        assert_diverged_replica_does_not_count(&mut cluster, || {
            leader.drive(|driver| driver.receive(0, response));
        });
    }
}
