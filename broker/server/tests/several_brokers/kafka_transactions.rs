//! A transaction outlives the leader of its shard and its coordinator.

use std::net::SocketAddr;

use kafka_protocol::{ResponseError, records::Record};
use serde_json::json;
use tokio::net::TcpStream;

use super::{
    kafka::{KAFKA_PORT, cluster_and_leader, leader, start},
    test_cluster::{Syncs, TestCluster, until},
};
use crate::{
    kafka::{
        client::{Kafka, LATEST},
        transactor::{ABORT, COMMIT, Transactor, produce_with_retry},
    },
    support::STREAM,
};

/// `None` if the broker was killed.
async fn try_connect(address: SocketAddr) -> Option<Kafka> {
    TcpStream::connect(address).await.ok()?;
    Some(Kafka::connect(address).await)
}

/// Repeats a step at the coordinator that `seed` names, until it succeeds.
async fn at_coordinator(
    seed: SocketAddr,
    producer: &mut Transactor,
    step: impl AsyncFn(&mut Transactor) -> Result<(), ResponseError>,
) {
    let attempt = async || {
        producer.member.kafka = Kafka::connect(seed).await;
        let address = producer.coordinator().await.ok()?.parse().unwrap();
        producer.member.kafka = try_connect(address).await?;
        producer.member.committed().await.ok()?;
        // The coordinator closes a connection that is older than its term.
        producer.member.kafka = try_connect(address).await?;
        Some(step(producer).await)
    };
    until(attempt, |outcome| *outcome == Some(Ok(()))).await;
}

/// Repeats a step at the shard's leader, until it succeeds.
async fn at_leader<T: std::fmt::Debug>(
    seed: SocketAddr,
    step: impl AsyncFn(&mut Kafka) -> Result<T, ResponseError>,
) -> T {
    let attempt = async || {
        let address = leader(&mut Kafka::connect(seed).await).await?;
        Some(step(&mut try_connect(address).await?).await)
    };
    let outcome = until(attempt, |outcome| matches!(outcome, Some(Ok(_)))).await;
    outcome.unwrap().unwrap()
}

async fn produce(seed: SocketAddr, records: &[Record]) -> i64 {
    at_leader(seed, async |kafka| produce_with_retry(kafka, records).await).await
}

/// Waits until `read_committed` gets the record at `last`, and returns the numbers up to there.
async fn read_up_to(seed: SocketAddr, last: i64) -> Vec<u64> {
    let mut numbers = Vec::new();
    let mut next = 0;
    while next <= last {
        let fetch = async |kafka: &mut Kafka| {
            kafka.reads_committed = true;
            kafka.send_fetch(next, 30_000, 1 << 20).await;
            kafka.fetched().await
        };
        let fetched = at_leader(seed, fetch).await;
        numbers.extend(fetched.numbers().into_iter().map(|(_, number)| number));
        next = fetched.records.last().unwrap().offset + 1;
    }
    numbers
}

#[tokio::test]
async fn an_open_transaction_commits_after_its_leader_and_its_coordinator_were_killed() {
    let (mut cluster, first) = cluster_and_leader().await;
    let seed = cluster.address((first + 1) % 3, KAFKA_PORT);
    let mut producer = Transactor::new(Kafka::connect(seed).await, "bank");
    // The second epoch aborts the transaction of the first.
    for numbers in [10..11, 11..12] {
        at_coordinator(seed, &mut producer, Transactor::init).await;
        at_coordinator(seed, &mut producer, Transactor::add).await;
        produce(seed, &producer.batch(numbers)).await;
    }
    // After its own abort, any batch of the producer could be late.
    at_coordinator(seed, &mut producer, async |producer| producer.end(ABORT).await).await;
    at_coordinator(seed, &mut producer, Transactor::add).await;
    produce(seed, &producer.batch(1..2)).await;
    at_coordinator(seed, &mut producer, async |producer| {
        producer.send_offset(7).await
    })
    .await;
    let repeated = producer.batch(2..3);
    let offset = produce(seed, &repeated).await;

    cluster.kill(first).await;
    assert_eq!(produce(seed, &repeated).await, offset);
    let last = produce(seed, &producer.batch(3..4)).await;
    start(&mut cluster, first).await;
    cluster.until_healthy().await;
    let coordinator = cluster.leaders(first, "__kafka_groups").await[0];
    cluster.kill(coordinator).await;
    let seed = cluster.address((coordinator + 1) % 3, KAFKA_PORT);
    // A producer of librdkafka that hangs leaves its new connection idle, and needs its end.
    at_coordinator(seed, &mut producer, Transactor::add).await;
    assert!(producer.member.kafka.is_closed().await);
    let commit = async |producer: &mut Transactor| {
        producer.end(COMMIT).await?;
        assert_eq!(producer.member.committed().await?, 7);
        Ok(())
    };
    at_coordinator(seed, &mut producer, commit).await;
    assert_eq!(read_up_to(seed, last).await, [1, 2, 3]);
}

#[tokio::test]
async fn a_commit_without_its_sync_has_an_unknown_outcome_and_is_repeated_after_a_kill() {
    let mut cluster = TestCluster::new().with_faulty_disks();
    let address = cluster.address(0, KAFKA_PORT);
    let bind = format!("--kafka-bind={address}");
    let flags = [bind.as_str(), "--kafka-plaintext=true"];
    cluster.set_syncs(0, Syncs::Normal);
    cluster.start_with(0, &flags).await;
    cluster.put_stream(0, STREAM, json!({"class": "durable"})).await;
    let mut producer = Transactor::ready(Kafka::connect(address).await, "bank").await;
    producer.write(0..1).await;
    producer.end(ABORT).await.unwrap();
    let last = producer.write(1..2).await;
    producer.send_offset(7).await.unwrap();

    cluster.set_syncs(0, Syncs::Hang);
    assert_eq!(
        producer.end(COMMIT).await,
        Err(ResponseError::CoordinatorNotAvailable)
    );
    producer.member.kafka.reads_committed = true;
    assert!(producer.member.kafka.read_all().await.is_empty());
    cluster.kill(0).await;
    cluster.set_syncs(0, Syncs::Normal);
    cluster.start_with(0, &flags).await;
    at_coordinator(address, &mut producer, async |producer| {
        producer.end(COMMIT).await
    })
    .await;
    assert_eq!(producer.member.committed().await, Ok(7));
    assert_eq!(read_up_to(address, last).await, [1]);
    assert_eq!(producer.member.kafka.offset(LATEST).await, Ok(last + 1));
}
