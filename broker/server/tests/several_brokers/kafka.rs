//! Kafka's clients find the leaders of a cluster, and an idempotent producer stores nothing twice across a failover.

use std::{io::ErrorKind, net::SocketAddr};

use kafka_protocol::{
    ResponseError,
    messages::{
        AlterPartitionReassignmentsRequest, BrokerId, CreateTopicsRequest, DeleteTopicsRequest,
        MetadataRequest,
        alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic},
        create_topics_request::CreatableTopic,
        delete_topics_request::DeleteTopicState,
        metadata_request::MetadataRequestTopic,
    },
};
use serde_json::json;
use tokio::net::TcpStream;

use super::test_cluster::{TestCluster, until};
use crate::{
    kafka::client::{Kafka, LATEST, idempotent, topic},
    support::STREAM,
};

pub(super) const KAFKA_PORT: u16 = 15_002;

/// The address of the leader of partition 0, if this broker knows one.
pub(super) async fn leader(kafka: &mut Kafka) -> Option<SocketAddr> {
    let metadata = kafka.metadata().await;
    let leader = metadata.topics.first()?.partitions[0].leader_id;
    let broker = metadata.brokers.iter().find(|broker| broker.node_id == leader)?;
    Some(format!("{}:{}", broker.host, broker.port).parse().unwrap())
}

pub(super) async fn start(cluster: &mut TestCluster, number: u8) {
    let address = cluster.address(number, KAFKA_PORT).to_string();
    cluster.flags.insert("kafka-bind", address);
    cluster.start(number).await;
}

pub(super) async fn three_brokers() -> TestCluster {
    let mut cluster = TestCluster::new();
    cluster.flags.insert("kafka-manage-topics", "true".to_owned());
    cluster.flags.insert("kafka-plaintext", "true".to_owned());
    for number in 0..3 {
        start(&mut cluster, number).await;
    }
    assert_eq!(cluster.call(0, hyper::Method::POST, "cluster/found").await.0, 200);
    cluster.until_healthy().await;
    cluster
}

/// Three brokers with a quorum stream, and the leader of its shard.
pub(super) async fn cluster_and_leader() -> (TestCluster, u8) {
    let cluster = three_brokers().await;
    cluster.put_stream(0, STREAM, json!({"class": "quorum"})).await;
    let first = cluster.stable_leaders(STREAM).await[0];
    (cluster, first)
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
        Err(ResponseError::NotLeaderOrFollower),
        "it must not overtake the batch that another broker has refused"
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

#[tokio::test]
async fn a_broker_without_a_majority_does_not_call_the_id_of_a_topic_unknown() {
    let mut cluster = three_brokers().await;
    let mut kafka = Kafka::connect(cluster.address(0, KAFKA_PORT)).await;
    let id = "00000000-0000-0000-0000-000000000007".parse().unwrap();
    let topic = MetadataRequestTopic::default().with_name(None).with_topic_id(id);
    let request = MetadataRequest::default().with_topics(Some(vec![topic]));
    let mut error = async || kafka.call(&request, 12).await.topics[0].error_code;
    until(&mut error, |code| *code == ResponseError::UnknownTopicId.code()).await;
    cluster.kill(1).await;
    cluster.kill(2).await;
    assert_eq!(error().await, ResponseError::LeaderNotAvailable.code());
    let topic = DeleteTopicState::default().with_name(None).with_topic_id(id);
    let deleted = kafka
        .call(&DeleteTopicsRequest::default().with_topics(vec![topic]), 6)
        .await;
    assert_eq!(
        deleted.responses[0].error_code,
        ResponseError::NotController.code()
    );
}

async fn reassign(kafka: &mut Kafka, replicas: &[BrokerId]) -> Option<ResponseError> {
    let partition = ReassignablePartition::default().with_replicas(Some(replicas.to_vec()));
    let topic = ReassignableTopic::default()
        .with_name(topic())
        .with_partitions(vec![partition]);
    let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
    ResponseError::try_from_code(kafka.call(&request, 0).await.responses[0].partitions[0].error_code)
}

#[tokio::test]
async fn topics_and_streams_without_a_class_wait_for_the_third_broker() {
    let mut cluster = TestCluster::new();
    cluster.flags.insert("kafka-manage-topics", "true".to_owned());
    cluster.flags.insert("kafka-plaintext", "true".to_owned());
    for number in 0..2 {
        start(&mut cluster, number).await;
    }
    assert_eq!(cluster.call(0, hyper::Method::POST, "cluster/found").await.0, 200);
    until(
        async || cluster[0].get_plain("/readyz").await.0,
        |status| *status == 200,
    )
    .await;
    let mut kafka = Kafka::connect(cluster.address(0, KAFKA_PORT)).await;
    let new = CreatableTopic::default()
        .with_name(topic())
        .with_num_partitions(1)
        .with_replication_factor(-1);
    let request = CreateTopicsRequest::default().with_topics(vec![new]);
    let mut create =
        async || ResponseError::try_from_code(kafka.call(&request, 4).await.topics[0].error_code);
    let put = async |cluster: &TestCluster| {
        let body = Some(json!({"owner": "test"}));
        cluster[0]
            .api()
            .call(hyper::Method::PUT, "/api/v1/streams/jobs", body)
            .await
            .1
    };
    assert_eq!(create().await, Some(ResponseError::RequestTimedOut));
    let refused = until(
        async || put(&cluster).await,
        |response| response["code"] != "NoMajority",
    )
    .await;
    assert_eq!(
        (&refused["code"], &refused["retry"]),
        (&json!("TooFewBrokers"), &json!("retry"))
    );
    cluster.put_stream(0, "named", json!({"class": "durable"})).await;

    start(&mut cluster, 2).await;
    until(create, Option::is_none).await;
    let topic = cluster.get(0, &format!("streams/{STREAM}")).await;
    for created in [topic, put(&cluster).await] {
        assert_eq!(created["stream"]["spec"]["class"], "quorum", "{created}");
    }
}

#[tokio::test]
async fn a_new_topic_has_the_declared_factor_and_takes_the_producers_of_a_former_one() {
    let mut cluster = three_brokers().await;
    let mut kafka = Kafka::connect(cluster.address(0, KAFKA_PORT)).await;
    let new = CreatableTopic::default()
        .with_name(topic())
        .with_num_partitions(1)
        .with_replication_factor(2);
    let created = kafka
        .call(&CreateTopicsRequest::default().with_topics(vec![new]), 4)
        .await;
    assert_eq!(created.topics[0].error_code, 0);
    let first = cluster.stable_leaders(STREAM).await[0];
    let mut producer = Kafka::connect(cluster.address(first, KAFKA_PORT)).await;
    let offset = until(
        async || producer.produce(&idempotent(0, 7..9)).await,
        Result::is_ok,
    )
    .await;

    let mut kafka = Kafka::connect(cluster.address((first + 1) % 3, KAFKA_PORT)).await;
    let all = Vec::from_iter(kafka.metadata().await.brokers.iter().map(|broker| broker.node_id));
    let refused = Some(ResponseError::InvalidReplicaAssignment);
    for (replicas, error, listed) in [
        (&all[..1], refused, 2),
        (&[all[0], BrokerId(77)], refused, 2),
        (&all[..], None, 3),
        (&all[..2], None, 2),
    ] {
        assert_eq!(reassign(&mut kafka, replicas).await, error);
        assert_eq!(
            kafka.metadata().await.topics[0].partitions[0].replica_nodes.len(),
            listed
        );
    }

    cluster.kill(first).await;
    let former = cluster.address(first, KAFKA_PORT);
    let next = until(
        async || leader(&mut kafka).await,
        |next| next.is_some_and(|next| next != former),
    )
    .await;
    let mut producer = Kafka::connect(next.unwrap()).await;
    let again = until(
        async || producer.produce(&idempotent(0, 7..9)).await,
        Result::is_ok,
    )
    .await;
    assert_eq!(again, offset);
    let partition = &producer.metadata().await.topics[0].partitions[0];
    assert_eq!(partition.replica_nodes.len(), 2);
    assert_eq!(partition.isr_nodes[0], partition.leader_id);
}

/// After an orderly close, a producer of franz-go would fail for good.
#[tokio::test]
async fn a_broker_that_does_not_serve_yet_resets_connections() {
    let mut cluster = TestCluster::new();
    cluster.flags.insert("kafka-plaintext", "true".to_owned());
    start(&mut cluster, 0).await;
    let address = cluster.address(0, KAFKA_PORT);
    let first_read = async || TcpStream::connect(address).await?.peek(&mut [0]).await;
    let error = async || first_read().await.err().map(|error| error.kind());
    let error = until(error, |error| *error != Some(ErrorKind::ConnectionRefused)).await;
    assert_eq!(error, Some(ErrorKind::ConnectionReset));
}
