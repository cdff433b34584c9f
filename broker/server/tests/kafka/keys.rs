//! Records with keys in streams of several shards, and `partitioner: kafka`.

use std::{fs, path::Path};

use felix_client::{PublishError, Record, Start};
use felix_wire::Partitioner;
use kafka_protocol::ResponseError;
use serde_json::json;

use super::client::{batch, broker_with};
use crate::{
    authentication::setup::{get, put, put_stream, start},
    support::{STREAM, client_of, next_number, within},
};

fn keyed(number: u64) -> Vec<kafka_protocol::records::Record> {
    let mut records = batch(number..number + 1, 8);
    records[0].key = Some("a".into());
    records
}

#[tokio::test]
async fn keys_are_refused_where_a_subscription_by_key_would_miss_them() {
    let (_broker, mut kafka) = broker_with(json!({"shards": 2})).await;
    let response = kafka.call(&kafka.produce_request(&keyed(0)), 8).await;
    let refused = &response.responses[0].partition_responses[0];
    assert_eq!(refused.error_code, ResponseError::InvalidRecord.code());
    assert!(
        refused
            .error_message
            .as_ref()
            .unwrap()
            .contains("partitioner: kafka")
    );
    kafka.produce(&batch(1..2, 8)).await.unwrap();
    assert_eq!(kafka.read_all().await, [1]);
}

#[tokio::test]
async fn felix_hashes_as_java_does_and_finds_a_key_in_every_shard() {
    let (broker, mut kafka) = broker_with(json!({"shards": 8, "partitioner": "kafka"})).await;
    let client = client_of(&broker).await;
    let mut subscription = within(client.subscribe(STREAM).key("a").start(Start::Earliest).open())
        .await
        .unwrap();
    for partition in 0..8 {
        kafka.partition = partition;
        kafka.produce(&keyed(partition as u64)).await.unwrap();
        assert_eq!(next_number(&mut subscription).await, partition as u64);
    }
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    for key in ["", "a", "ab", "abc", "123456789"] {
        let ack = within(within(publisher.send(Record::new("").key(key))).await.unwrap())
            .await
            .unwrap();
        assert_eq!(ack.shard, Partitioner::Kafka.shard_of_key(key.as_bytes(), 8).0);
    }
}

#[tokio::test]
async fn a_publisher_stops_when_its_stream_comes_back_with_another_partitioner() {
    let (broker, _) = broker_with(json!({"shards": 2})).await;
    let publisher = within(client_of(&broker).await.publisher(STREAM).open())
        .await
        .unwrap();
    broker.delete_stream(STREAM).await.unwrap();
    put_stream(&broker, json!({"shards": 2, "partitioner": "kafka"})).await;
    // The first record may have gone to the former stream, with an unknown outcome.
    let send = async || publisher.send(Record::new("").key("a")).await?.await;
    assert!(within(send()).await.is_err());
    assert!(matches!(
        within(send()).await,
        Err(PublishError::ShardsChanged { .. })
    ));
}

#[tokio::test]
async fn a_stored_partitioner_stays_and_cannot_change() {
    let directory = tempfile::tempdir().unwrap();
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/catalogue-partitioner");
    for file in ["catalogue.json", "identity.json"] {
        fs::copy(sample.join(file), directory.path().join(file)).unwrap();
    }
    let broker = start(|config| config.data_dir = Some(directory.path().to_owned())).await;
    let stream = get(&broker, "streams/orders").await["stream"].take();
    assert_eq!(stream["spec"]["partitioner"], "kafka");
    let (_, response) = put(
        &broker,
        "streams/orders",
        json!({"owner": stream["owner"], "spec": {"shards": 4}}),
    )
    .await;
    assert_eq!(response["field"], "spec.partitioner", "{response}");
}
