//! Damaged batches of a quorum shard are repaired from its other replicas.

use std::{fs, path::PathBuf};

use serde_json::json;

use super::{
    records::{Stored, from_the_start, publisher, receive, receive_all, send},
    test_cluster::{TestCluster, until},
};
use crate::support::{STREAM, logs, numbered};

/// Each record has a batch of its own, which is large enough to stay in its shared file.
const RECORD_BYTES: usize = 70_000;
const LAG: &str = "felix_replication_lag_records";
const REPAIRED: &str = "felix_repaired_batches_total";

fn folder(cluster: &TestCluster, broker: u8) -> PathBuf {
    let mut entries = fs::read_dir(cluster.volume(broker).join("logs"))
        .unwrap()
        .map(|entry| entry.unwrap().path());
    entries.find(|path| path.is_dir()).unwrap()
}

/// Waits until a broker's files have an intact copy of a record, and returns where they have one.
async fn until_stored(cluster: &TestCluster, broker: u8, record: u64) -> Vec<(PathBuf, u64)> {
    let value = numbered(record, RECORD_BYTES);
    let copies = async || logs::find(&cluster.volume(broker), &value);
    until(copies, |copies| !copies.is_empty()).await
}

/// Changes a byte in the middle of a record, as soon as a broker has it.
async fn damage(cluster: &TestCluster, broker: u8, record: u64) {
    for (path, at) in until_stored(cluster, broker, record).await {
        logs::damage(&path, at + RECORD_BYTES as u64 / 2);
    }
}

async fn fill(cluster: &TestCluster, broker: u8) -> Stored {
    let orders = publisher(&cluster[broker].client().await, STREAM).await;
    let mut stored = Stored::new();
    for number in 0..20 {
        stored.extend(send(&orders, number..number + 1, RECORD_BYTES).await);
    }
    stored
}

/// A stream whose ring is too small for its first records. The leader comes first among the brokers.
async fn one_shard() -> (TestCluster, [u8; 3]) {
    let cluster = TestCluster::new().with_little_memory().with_three_brokers().await;
    cluster
        .put_stream(
            0,
            STREAM,
            json!({"class": "quorum", "ringBytes": 256 << 10, "slowSubscriber": {"windowBytes": 64 << 10}}),
        )
        .await;
    let leader = cluster.stable_leaders(STREAM).await[0];
    (cluster, [0, 1, 2].map(|next| (leader + next) % 3))
}

#[tokio::test]
async fn a_subscriber_gets_a_gap_only_for_what_no_replica_has() {
    let (mut cluster, brokers @ [leader, _, last]) = one_shard().await;
    let mut stored = fill(&cluster, leader).await;
    cluster.until_metric(leader, LAG, 0).await;
    for (record, replicas) in [(1, 1), (3, 2), (5, 3), (6, 2)] {
        for broker in &brokers[..replicas] {
            damage(&cluster, *broker, record).await;
        }
    }
    cluster.stop(last).await;
    let mut reader = from_the_start(&cluster[leader].client().await, STREAM).await;
    let mut rest = stored.split_off(&3);
    receive_all(&mut reader, stored).await;
    // The second replica finds its damage when the leader requests the batch. By then the leader has all responses that it can get.
    cluster
        .until_metric(brokers[1], "felix_log_damaged_shards", 1)
        .await;
    cluster.start(last).await;
    rest.remove(&5);
    assert_eq!(receive(&mut reader, rest).await, [0]);
    cluster.until_metric(leader, REPAIRED, 3).await;
}

#[tokio::test]
async fn a_leader_repairs_what_it_cannot_read_for_a_follower() {
    let (mut cluster, [leader, _, behind]) = one_shard().await;
    cluster.stop(behind).await;
    let mut stored = fill(&cluster, leader).await;
    // These push the first records out of the leader's memory, so it has to read them however soon the follower is back.
    let orders = publisher(&cluster[leader].client().await, STREAM).await;
    stored.extend(send(&orders, 20..130, RECORD_BYTES).await);
    damage(&cluster, leader, 2).await;
    cluster.start(behind).await;
    cluster.until_metric(leader, REPAIRED, 1).await;
    cluster.until_metric(leader, LAG, 0).await;
    cluster.until_fully_replicated().await;
    receive_all(
        &mut from_the_start(&cluster[leader].client().await, STREAM).await,
        stored,
    )
    .await;
}

#[tokio::test]
async fn a_replica_that_starts_with_damage_gets_its_records_back() {
    let (mut cluster, [leader, damaged, _]) = one_shard().await;
    fill(&cluster, leader).await;
    cluster.until_metric(leader, LAG, 0).await;
    cluster.stop(damaged).await;
    damage(&cluster, damaged, 2).await;
    // Without its state file, the broker reads the whole log at the start.
    fs::remove_file(folder(&cluster, damaged).join("state")).ok();
    cluster.start(damaged).await;
    until_stored(&cluster, damaged, 2).await;
    cluster.until_metric(damaged, "felix_log_damaged_shards", 0).await;
    cluster.until_fully_replicated().await;
    cluster.stop(damaged).await;
    assert!(felix_broker::check(&cluster.volume(damaged), &mut std::io::stdout()).unwrap());
}

/// That is the advice for a replica that has diverged. The shared files still have its batches.
#[tokio::test]
async fn slow_test_a_replica_whose_folder_was_removed_is_rebuilt() {
    let (mut cluster, [leader, wiped, other]) = one_shard().await;
    let mut stored = fill(&cluster, leader).await;
    until_stored(&cluster, wiped, 19).await;
    cluster.kill(wiped).await;
    fs::remove_dir_all(folder(&cluster, wiped)).unwrap();
    cluster.start(wiped).await;
    cluster.until_metric(wiped, "felix_quorum_copies", 1).await;
    cluster.until_fully_replicated().await;

    // Only the rebuilt replica has the next record beside the leader, so it wins the election.
    cluster.kill(other).await;
    let orders = publisher(&cluster[leader].client().await, STREAM).await;
    stored.extend(send(&orders, 20..21, RECORD_BYTES).await);
    cluster.kill(leader).await;
    cluster.start(other).await;
    let mut reader = from_the_start(&cluster[wiped].client().await, STREAM).await;
    receive_all(&mut reader, stored).await;
    assert_eq!(
        logs::find(&cluster.volume(wiped), &numbered(19, RECORD_BYTES)).len(),
        1
    );
}
