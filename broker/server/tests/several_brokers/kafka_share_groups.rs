//! What a share consumer was confirmed is synced, and its dead letters reach the shards of other brokers.

use std::time::Duration;

use felix_client::{Delivery, Start};
use kafka_protocol::records::Record;
use serde_json::json;
use tokio::time::timeout;

use super::{
    kafka::{KAFKA_PORT, cluster_and_leader, leader, start, three_brokers},
    test_cluster::{Syncs, TestCluster, until},
};
use crate::{
    kafka::{
        client::{Kafka, batch},
        member::Member,
        share_consumer::{ACCEPT, EARLIEST, REJECT, ShareConsumer, configure, counted, dead_letters},
    },
    support::{STREAM, metric, next},
};

const GROUP: &str = "workers";
const DEAD_LETTERS: &str = r#"felix_group_dead_letters_total{stream="orders",group="workers"}"#;

#[tokio::test]
async fn an_acceptance_is_not_confirmed_before_its_sync() {
    let mut cluster = TestCluster::new().with_faulty_disks();
    let address = cluster.address(0, KAFKA_PORT);
    cluster.set_syncs(0, Syncs::Normal);
    cluster
        .start_with(0, &[&format!("--kafka-bind={address}"), "--kafka-plaintext=true"])
        .await;
    cluster.put_stream(0, STREAM, json!({"class": "durable"})).await;
    let mut consumer = ShareConsumer::new(Kafka::connect(address).await, GROUP, "first").await;
    until(async || consumer.fetch(1, 300).await, Result::is_ok)
        .await
        .unwrap();
    consumer.kafka.produce(&batch(0..1, 8)).await.unwrap();
    let jobs = consumer.jobs(1).await;

    cluster.set_syncs(0, Syncs::Hang);
    let mut confirmation = Box::pin(consumer.acknowledge(&jobs, ACCEPT));
    timeout(Duration::from_millis(300), &mut confirmation)
        .await
        .unwrap_err();
    cluster.set_syncs(0, Syncs::Normal);
    confirmation.await.unwrap();
}

#[tokio::test]
#[ignore = "it waits for three brokers and an election; the long check `groups` of make test-long runs it"]
async fn only_unconfirmed_records_come_again_after_a_failover() {
    const REJECTED: usize = 20;
    let (mut cluster, first) = cluster_and_leader().await;
    cluster
        .put_stream(0, "dead", json!({"class": "quorum", "shards": 3}))
        .await;
    let other = (first + 1) % 3;
    let mut kafka = Kafka::connect(cluster.address(first, KAFKA_PORT)).await;
    until(
        async || configure(&mut kafka, GROUP, &[EARLIEST, dead_letters("dead")]).await,
        Result::is_ok,
    )
    .await
    .unwrap();
    let with_key = |record: Record| Record {
        key: record.value.clone(),
        ..record
    };
    kafka
        .produce(&Vec::from_iter(batch(0..22, 8).into_iter().map(with_key)))
        .await
        .unwrap();
    let mut consumer = ShareConsumer::new(kafka, GROUP, "first").await;
    let jobs = consumer.jobs(22).await;
    cluster.stable_leaders("dead").await;
    consumer.acknowledge(&jobs[..REJECTED], REJECT).await.unwrap();
    let client = cluster[first].client().await;
    let mut stored = client
        .subscribe("dead")
        .start(Start::Earliest)
        .open()
        .await
        .unwrap();
    let mut letters = [0; 3];
    for _ in 0..REJECTED {
        let Delivery::Record(letter) = next(&mut stored).await else {
            panic!("a gap")
        };
        letters[letter.shard as usize] += 1;
    }
    assert!(!letters.contains(&0), "{letters:?}");
    let counted_letters = async || metric(&cluster[first].metrics_text().await, DEAD_LETTERS);
    until(counted_letters, |count| *count == Some(REJECTED as u64)).await;
    consumer
        .acknowledge(&jobs[REJECTED..=REJECTED], ACCEPT)
        .await
        .unwrap();
    cluster.kill(first).await;

    let mut known = Kafka::connect(cluster.address(other, KAFKA_PORT)).await;
    let former = cluster.address(first, KAFKA_PORT);
    let next = until(
        async || leader(&mut known).await,
        |found| found.is_some_and(|address| address != former),
    )
    .await;
    let mut consumer = ShareConsumer::new(Kafka::connect(next.unwrap()).await, GROUP, "first").await;
    assert_eq!(counted(&consumer.jobs(1).await), [(21, 1)]);
    assert_eq!(consumer.fetch(5, 0).await, Ok(vec![]));
}

#[tokio::test]
#[ignore = "it waits for three brokers and a restart; the long check `groups` of make test-long runs it"]
async fn a_new_group_counts_a_gap_for_the_memory_shard_that_it_loses() {
    let mut cluster = three_brokers().await;
    cluster
        .put_stream(0, STREAM, json!({"class": "memory", "shards": 3}))
        .await;
    let victim = cluster.leaders(0, STREAM).await[1];
    let address = cluster.address(victim, KAFKA_PORT);
    let fetch = async || {
        let mut kafka = Kafka::connect(address).await;
        kafka.partition = 1;
        let mut consumer = ShareConsumer::new(kafka, GROUP, "first").await;
        until(async || consumer.fetch(1, 300).await, Result::is_ok)
            .await
            .unwrap();
    };
    fetch().await;
    cluster.kill(victim).await;
    start(&mut cluster, victim).await;
    cluster.until_healthy().await;
    fetch().await;
    let gaps = "felix_kafka_gaps_total{reason=\"former_incarnation\"}";
    assert_eq!(cluster.metric(victim, gaps).await, 1);
}

#[tokio::test]
#[ignore = "it waits for three brokers and an election; the long check `groups` of make test-long runs it"]
async fn a_group_that_goes_on_at_committed_offsets_takes_consumers_while_shard_0_is_away() {
    let mut cluster = three_brokers().await;
    cluster
        .put_stream(0, STREAM, json!({"class": "durable", "shards": 3}))
        .await;
    let leaders = cluster.leaders(0, STREAM).await;
    let addresses = [0, 1, 2].map(|partition| cluster.address(leaders[partition], KAFKA_PORT));
    let connect = async |address| {
        let mut kafka = Kafka::connect(address).await;
        kafka.partition = 1;
        kafka
    };
    let mut producer = connect(addresses[1]).await;
    let produced = until(async || producer.produce(&batch(0..3, 8)).await, Result::is_ok).await;
    // Each broker is tried, because any may be the coordinator.
    let commit = async || {
        let mut outcomes = Vec::new();
        for address in addresses {
            let mut former = Member::new(connect(address).await, GROUP);
            former.coordinator().await.ok();
            outcomes.push(former.commit(produced.unwrap() + 2).await);
        }
        outcomes
    };
    until(commit, |outcomes| outcomes.contains(&Ok(()))).await;
    let join = async |id, brokers: &[_]| {
        let mut outcomes = Vec::new();
        for address in brokers {
            outcomes.push(
                ShareConsumer::new(connect(*address).await, GROUP, id)
                    .await
                    .join()
                    .await,
            );
        }
        outcomes
    };
    let is_assigned = |outcomes: &Vec<_>| outcomes.contains(&Ok(vec![0, 1, 2]));
    until(async || join("first", &addresses).await, is_assigned).await;

    cluster.kill(leaders[0]).await;
    until(async || join("second", &addresses[1..]).await, is_assigned).await;
    let mut consumer = ShareConsumer::new(producer, GROUP, "second").await;
    assert_eq!(counted(&consumer.jobs(1).await), [(2, 1)]);
}
