//! A shard at its `maxBytes` refuses records, loses none, and goes on when it has room again.

use felix_broker::EmbeddedBroker;
use felix_client::Record;
use hyper::Method;
use kafka_protocol::ResponseError;
use serde_json::{Value, json};

use super::teams::put_spec;
use crate::{
    authentication::setup::{api, get, start, until},
    kafka::client::{Kafka, batch, plaintext},
    support::{STREAM, client_of, numbered, until_metric, within},
};

const VALUE_BYTES: usize = 100_000;

async fn storage(broker: &EmbeddedBroker) -> Value {
    get(broker, "streams/orders").await["stream"]["storage"].take()
}

#[tokio::test]
async fn a_full_shard_goes_on_after_a_higher_limit_or_a_deletion() {
    let broker = start(plaintext).await;
    let limit =
        async |bytes: Value| put_spec(&broker, STREAM, json!({"class": "durable", "maxBytes": bytes})).await;
    limit(json!(1 << 20)).await;
    let mut kafka = Kafka::of(&broker).await;
    for number in 0..11 {
        kafka
            .produce(&batch(number..number + 1, VALUE_BYTES))
            .await
            .unwrap();
    }
    let client = client_of(&broker).await;
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    let held = within(publisher.send(Record::new(numbered(11, 8))))
        .await
        .unwrap();
    until_metric(
        &broker,
        r#"felix_publish_requests_total{result="StorageFull"}"#,
        |count| count > 0,
    )
    .await;
    // An older client leaves the field out.
    put_spec(&broker, STREAM, json!({"class": "durable"})).await;
    assert_eq!(
        kafka.produce(&batch(0..1, 8)).await,
        Err(ResponseError::KafkaStorageError)
    );
    assert_eq!(storage(&broker).await["fullShards"], json!([0]));
    assert_eq!(get(&broker, "broker").await["storage"]["full"], false);
    limit(Value::Null).await;
    assert_eq!(within(held).await.map(drop).ok(), Some(()));
    assert_eq!(
        get(&broker, "streams/orders/shards").await["shards"][0]["firstOffset"],
        0
    );

    limit(json!(1 << 20)).await;
    assert_eq!(storage(&broker).await["fullShards"], json!([0]));
    api(&broker)
        .call(
            Method::POST,
            "/api/v1/streams/orders/delete-records",
            Some(json!({"all": true})),
        )
        .await;
    until(async || kafka.produce(&batch(0..1, 8)).await.is_ok()).await;
}

#[tokio::test]
async fn a_full_compacted_shard_takes_deletions_and_shrinks() {
    let broker = start(|_| {}).await;
    let spec = |bytes: u64| json!({"class": "durable", "compaction": {}, "maxBytes": bytes});
    put_spec(&broker, STREAM, spec(64 << 20)).await;
    let client = client_of(&broker).await;
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    let store = async |record| {
        within(within(publisher.send(record)).await.unwrap())
            .await
            .unwrap()
    };
    for key in 0..50 {
        store(Record::new(numbered(key, VALUE_BYTES)).key(numbered(key, 8))).await;
    }
    put_spec(&broker, STREAM, spec(4 << 20)).await;
    until(async || storage(&broker).await["fullShards"] == json!([0])).await;
    for key in 1..50 {
        store(Record::deletion(numbered(key, 8))).await;
    }
    // Updates of a few keys may add up to many times the limit.
    for number in 0..100 {
        store(Record::new(numbered(number, VALUE_BYTES)).key(numbered(0, 8))).await;
    }
}
