//! Kafka's clients find the leaders of a cluster, and an idempotent producer stores nothing twice across a failover.

use std::net::SocketAddr;

use kafka_protocol::{ResponseError, records::Record};
use serde_json::json;

use super::test_cluster::{TestCluster, until};
use crate::{
    kafka::{
        client::{Kafka, LATEST, idempotent},
        sizes::with_headers,
    },
    support::STREAM,
};

const KAFKA_PORT: u16 = 15_002;

/// The address of the leader of partition 0, if this broker knows one.
async fn leader(kafka: &mut Kafka) -> Option<SocketAddr> {
    let metadata = kafka.metadata().await;
    let leader = metadata.topics.first()?.partitions[0].leader_id;
    let broker = metadata.brokers.iter().find(|broker| broker.node_id == leader)?;
    Some(format!("{}:{}", broker.host, broker.port).parse().unwrap())
}

async fn start(cluster: &mut TestCluster, number: u8) {
    let address = cluster.address(number, KAFKA_PORT).to_string();
    cluster.flags.insert("kafka-bind", address);
    cluster.start(number).await;
}

/// Three brokers with a quorum stream, and the leader of its shard.
async fn cluster_and_leader() -> (TestCluster, u8) {
    let mut cluster = TestCluster::new();
    cluster.flags.insert("kafka-plaintext", "true".to_owned());
    for number in 0..3 {
        start(&mut cluster, number).await;
    }
    assert_eq!(cluster.call(0, hyper::Method::POST, "cluster/found").await.0, 200);
    cluster.until_healthy().await;
    cluster.put_stream(0, STREAM, json!({"class": "quorum"})).await;
    let first = cluster.stable_leaders(STREAM).await[0];
    (cluster, first)
}

/// The two brokers that restart have never heard which release the third one runs.
#[tokio::test]
async fn a_null_header_waits_for_a_broker_that_is_down_and_stays_null() {
    let (mut cluster, _) = cluster_and_leader().await;
    for number in 0..3 {
        cluster.kill(number).await;
    }
    for number in 0..2 {
        start(&mut cluster, number).await;
    }
    for number in 0..2 {
        let status = async || cluster[number].get_plain("/readyz").await.0;
        until(status, |status| *status == 200).await;
    }
    let mut known = Kafka::connect(cluster.address(0, KAFKA_PORT)).await;
    let mut store = async |records: &[Record]| {
        let address = leader(&mut known).await;
        let mut kafka = Kafka::connect(address.ok_or(ResponseError::LeaderNotAvailable)?).await;
        let offset = kafka.produce(records).await?;
        Ok::<_, ResponseError>(kafka.fetch(offset).await?.records.remove(0).headers)
    };
    until(async || store(&with_headers(0)).await, Result::is_ok)
        .await
        .unwrap();
    let sent = with_headers(1);
    let has_moved = |stored: &Result<_, _>| {
        matches!(
            stored,
            Err(ResponseError::NotLeaderOrFollower | ResponseError::LeaderNotAvailable)
        )
    };
    let refused = until(async || store(&sent).await, |stored| !has_moved(stored)).await;
    assert_eq!(refused, Err(ResponseError::RequestTimedOut));

    start(&mut cluster, 2).await;
    let stored = until(async || store(&sent).await, Result::is_ok).await;
    assert_eq!(stored.unwrap(), sent[0].headers);
}

#[tokio::test]
async fn a_producer_follows_the_leader_and_stores_each_batch_once() {
    let (mut cluster, first) = cluster_and_leader().await;
    let mut other = Kafka::connect(cluster.address((first + 1) % 3, KAFKA_PORT)).await;
    assert_eq!(other.metadata().await.brokers.len(), 3);
    assert_eq!(
        other.produce(&idempotent(0, 0..2)).await,
        Err(ResponseError::NotLeaderOrFollower)
    );
    assert_eq!(other.fetch(0).await, Err(ResponseError::NotLeaderOrFollower));
    let address = leader(&mut other).await.unwrap();
    assert_eq!(address, cluster.address(first, KAFKA_PORT));
    assert_eq!(
        Kafka::connect(address).await.produce(&idempotent(0, 2..3)).await,
        Err(ResponseError::UnknownProducerId),
        "as a producer from before the stream was created gets it"
    );
    let offset = Kafka::connect(address)
        .await
        .produce(&idempotent(0, 0..2))
        .await
        .unwrap();

    cluster.kill(first).await;
    let next = until(
        async || leader(&mut other).await,
        |next| next.is_some_and(|next| next != address),
    )
    .await;
    let mut kafka = Kafka::connect(next.unwrap()).await;
    let again = until(async || kafka.produce(&idempotent(0, 0..2)).await, Result::is_ok).await;
    assert_eq!(again, Ok(offset));
    assert_eq!(
        kafka.offset(LATEST).await,
        Ok(offset + 2),
        "the batch of the new leader is no lag"
    );
    kafka.produce(&idempotent(0, 2..3)).await.unwrap();
    assert_eq!(kafka.read_all().await, [0, 1, 2]);
}
