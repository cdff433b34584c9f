//! Volumes that were copied, restored or lost, and one that an earlier version has written.

use std::{fs, path::Path};

use hyper::Method;
use serde_json::json;

use super::{
    records::{Stored, from_the_start, publisher, receive_all, send, shards_of},
    test_cluster::{TestCluster, copy_volume, until},
};
use crate::support::{STREAM, next_number};

const MARKS: &str = "cluster/marks";
/// A stream whose one shard is on the only voter.
const ON_THE_VOTER: &str = "audit";

async fn trust_volume(cluster: &TestCluster, broker: u8) -> u16 {
    cluster.call(broker, Method::POST, "cluster/trust-volume").await.0
}

#[tokio::test]
async fn clones_of_a_volume_are_refused_and_the_original_serves_on() {
    let mut cluster = TestCluster::new().with_three_brokers().await;
    cluster
        .put_stream(0, STREAM, json!({"class": "durable", "shards": 3}))
        .await;
    let frozen_copy = |cluster: &TestCluster, to| {
        cluster.signal(2, rustix::process::Signal::STOP);
        copy_volume(&cluster.volume(2), &cluster.volume(to));
        cluster.signal(2, rustix::process::Signal::CONT);
    };
    frozen_copy(&cluster, 3);
    cluster.start(3).await;
    cluster.until_problem(3, "refused", "copy").await;
    cluster.stop(3).await;
    cluster.until_healthy().await;

    // Only records are added after this copy. The catalogue stays as it is.
    frozen_copy(&cluster, 3);
    let stored = send(&publisher(&cluster[0].client().await, STREAM).await, 0..50, 8).await;
    cluster.stop(2).await;
    assert!(felix_broker::check(&cluster.volume(2), &mut Vec::new()).unwrap());
    for broker in [0, 1] {
        cluster.stop(broker).await;
        cluster.start(broker).await;
    }
    cluster.start(3).await;
    cluster.until_problem(3, "refused", "is an older copy").await;
    assert_eq!(trust_volume(&cluster, 3).await, 409);
    cluster.stop(3).await;
    // An outdated clone is still rejected when it has lost its sync counters, the file `cluster/marks`.
    fs::write(cluster.volume(3).join(MARKS), "torn").unwrap();
    cluster.start(3).await;
    cluster
        .until_problem(3, "refused", "cluster/marks is missing or damaged")
        .await;
    cluster.stop(3).await;
    cluster.start(2).await;
    cluster.until_healthy().await;
    receive_all(
        &mut from_the_start(&cluster[1].client().await, STREAM).await,
        stored,
    )
    .await;
}

#[tokio::test]
async fn a_volume_without_its_sync_counters_serves_again_when_a_person_trusts_it() {
    let mut cluster = TestCluster::new().with_three_brokers().await;
    cluster
        .put_stream(0, STREAM, json!({"class": "durable", "shards": 3}))
        .await;
    let stored = send(&publisher(&cluster[0].client().await, STREAM).await, 0..50, 8).await;
    assert_eq!(trust_volume(&cluster, 2).await, 409);
    cluster.stop(2).await;
    fs::remove_file(cluster.volume(2).join(MARKS)).unwrap();
    let start_in_vain = async |cluster: &mut TestCluster| {
        cluster.start(2).await;
        cluster
            .until_problem(2, "refused", "POST /api/v1/cluster/trust-volume")
            .await;
    };
    start_in_vain(&mut cluster).await;
    // A restart alone neither lets it in nor hides the remedy.
    cluster.stop(2).await;
    start_in_vain(&mut cluster).await;

    assert_eq!(trust_volume(&cluster, 2).await, 200);
    cluster
        .until_problem(2, "refused", "the newest; restart the broker")
        .await;
    assert_eq!(trust_volume(&cluster, 2).await, 200, "the call may be repeated");
    cluster.stop(2).await;
    copy_volume(&cluster.volume(2), &cluster.volume(3));
    cluster.start(2).await;
    cluster.until_healthy().await;
    receive_all(
        &mut from_the_start(&cluster[1].client().await, STREAM).await,
        stored,
    )
    .await;

    // The trust does not outlast that start.
    cluster.stop(2).await;
    cluster.start(3).await;
    cluster.until_problem(3, "refused", "is an older copy").await;
}

/// Two stopped brokers and the records of their stream. Only the first one votes, and it has lost its sync counters.
async fn only_voter_without_sync_counters() -> (TestCluster, Stored) {
    let mut cluster = TestCluster::new();
    cluster.start(0).await;
    assert_eq!(cluster.call(0, Method::POST, "cluster/found").await.0, 200);
    cluster.until_view(0, |view| view["state"] == "serving").await;
    cluster
        .put_stream(0, ON_THE_VOTER, json!({"class": "durable"}))
        .await;
    cluster.start(1).await;
    cluster.until_view(1, |view| view["state"] == "serving").await;
    cluster
        .put_stream(0, STREAM, json!({"class": "durable", "shards": 2}))
        .await;
    let publisher = publisher(&cluster[0].client().await, STREAM).await;
    let mut stored = Stored::new();
    // Each record takes a sync, so the syncs of a few starts do not make up for the lost count.
    for number in 0..100 {
        stored.extend(send(&publisher, number..number + 1, 8).await);
    }
    cluster.stop(0).await;
    fs::remove_file(cluster.volume(0).join(MARKS)).unwrap();
    cluster.stop(1).await;
    (cluster, stored)
}

/// The only voter writes its catalogue at a start without anybody's consent.
#[tokio::test]
async fn slow_test_the_only_voter_writes_no_sync_counters_before_it_is_let_in() {
    let (mut cluster, _) = only_voter_without_sync_counters().await;
    // A peer that starts later dials first, so the voter has that peer's sync counter to store.
    for broker in 0..2 {
        cluster.start(broker).await;
    }
    cluster
        .until_problem(0, "refused", "POST /api/v1/cluster/trust-volume")
        .await;
    cluster.stop(0).await;
    assert!(!cluster.volume(0).join(MARKS).exists());
}

#[tokio::test]
async fn slow_test_the_only_voter_that_has_served_alone_can_be_trusted_once_its_new_sync_counters_are_deleted()
 {
    let (mut cluster, stored) = only_voter_without_sync_counters().await;
    cluster.start(0).await;
    cluster.until_view(0, |view| view["state"] == "serving").await;
    send(
        &publisher(&cluster[0].client().await, ON_THE_VOTER).await,
        0..1,
        8,
    )
    .await;
    cluster.stop(0).await;
    let start_both = async |cluster: &mut TestCluster, problem| {
        cluster.start(1).await;
        cluster.start(0).await;
        cluster.until_problem(0, "refused", problem).await;
    };
    start_both(&mut cluster, "is an older copy").await;
    assert_eq!(trust_volume(&cluster, 0).await, 409);
    cluster.stop(0).await;
    cluster.stop(1).await;

    fs::remove_file(cluster.volume(0).join(MARKS)).unwrap();
    start_both(&mut cluster, "POST /api/v1/cluster/trust-volume").await;
    assert_eq!(trust_volume(&cluster, 0).await, 200);
    cluster.stop(0).await;
    cluster.start(0).await;
    for broker in 0..2 {
        cluster
            .until_view(broker, |view| view["state"] == "serving")
            .await;
    }
    receive_all(
        &mut from_the_start(&cluster[1].client().await, STREAM).await,
        stored,
    )
    .await;
}

#[tokio::test]
async fn a_wiped_volume_is_a_new_broker_and_the_old_one_can_be_given_up() {
    let mut cluster = TestCluster::new().with_three_brokers().await;
    cluster
        .put_stream(0, STREAM, json!({"class": "durable", "shards": 3}))
        .await;
    let old = cluster.get(0, "cluster").await["brokerId"].take();
    let lost = shards_of(&cluster.current_leaders(0, STREAM).await, 0);
    let path = format!("cluster/brokers/{}", old.as_str().unwrap());
    let remove = async |cluster: &TestCluster| cluster.change(1, Method::DELETE, &path, None).await.1;
    assert!(
        remove(&cluster).await["message"]
            .as_str()
            .unwrap()
            .contains("not known to be down")
    );
    cluster.stop(0).await;
    fs::rename(cluster.volume(0), cluster.volume(3)).unwrap();
    cluster.start(0).await;
    cluster.until_healthy().await;
    assert_ne!(cluster.get(0, "cluster").await["brokerId"], old);
    assert_eq!(
        cluster.get(0, "streams/orders").await["stream"]["waitingShards"],
        json!(lost)
    );
    assert!(
        remove(&cluster).await["message"]
            .as_str()
            .unwrap()
            .contains("has shards of orders")
    );
    cluster
        .change(2, Method::DELETE, "streams/orders?owner=test", None)
        .await;
    assert_eq!(remove(&cluster).await["brokers"].as_array().unwrap().len(), 3);
    cluster.start(3).await;
    cluster.until_problem(3, "refused", "was removed").await;
}

#[tokio::test]
async fn after_the_loss_of_two_volumes_a_person_decides() {
    let mut cluster = TestCluster::new().with_three_brokers().await;
    cluster.put_stream(0, STREAM, json!({"class": "durable"})).await;
    let last = cluster.current_leaders(0, STREAM).await[0];
    let stored = send(&publisher(&cluster[last].client().await, STREAM).await, 0..50, 8).await;
    assert_eq!(cluster.call(last, Method::POST, "cluster/recover").await.0, 409);
    for broker in 0..3 {
        cluster.kill(broker).await;
    }
    cluster.start(last).await;
    let wiped = [(last + 1) % 3, (last + 2) % 3];
    for broker in wiped {
        fs::remove_dir_all(cluster.volume(broker)).unwrap();
        cluster.start(broker).await;
        cluster.until_problem(broker, "waiting", "has a catalogue").await;
    }
    cluster
        .until_problem(last, "starting", "waits for a majority")
        .await;
    assert_eq!(
        cluster.call(wiped[0], Method::POST, "cluster/found").await.1["code"],
        "AlreadyFounded"
    );
    assert_eq!(cluster.call(last, Method::POST, "cluster/recover").await.0, 200);
    cluster.until_healthy().await;
    receive_all(
        &mut from_the_start(&cluster[wiped[0]].client().await, STREAM).await,
        stored,
    )
    .await;
}

#[tokio::test]
async fn the_first_format_opens() {
    sample_opens("cluster-1").await;
}

/// Here `orders` is a quorum stream, and one replica of each shard has moved.
#[tokio::test]
async fn the_format_of_level_two_opens() {
    sample_opens("cluster-2").await;
}

/// A sample has three volumes with the stream `orders` of three shards and the records 0 to 8, and the memory stream `prices`.
async fn sample_opens(name: &str) {
    let sample = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../../tests/released")
        .join(name);
    let mut cluster = TestCluster::new().with_sample_clock();
    for broker in 0..3 {
        copy_volume(&sample.join(broker.to_string()), &cluster.volume(broker));
        assert!(felix_broker::check(&cluster.volume(broker), &mut Vec::new()).unwrap());
        cluster.start(broker).await;
    }
    cluster.until_healthy().await;
    until(
        async || cluster.metric(1, "felix_streams").await,
        |streams| *streams == 2,
    )
    .await;
    let mut orders = from_the_start(&cluster[0].client().await, STREAM).await;
    let mut numbers = Vec::new();
    while numbers.len() < 9 {
        numbers.push(next_number(&mut orders).await);
    }
    numbers.sort_unstable();
    assert_eq!(numbers, Vec::from_iter(0..9));
}
