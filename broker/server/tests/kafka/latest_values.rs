//! Gets, tables and conditions on a stream whose keys Kafka's producers write to any shard.

use felix_client::{Client, Record, SubscribeError};
use felix_wire::{BatchBuilder, ErrorCode, Frame, Get, Nanos, Offset, Origin, ProducerId, ShardId, Version};
use hyper::Method;
use serde_json::json;

use super::client::{Kafka, batch, broker_with};
use crate::{
    authentication::setup::{api, put_stream},
    conditions::{code_of, put_if, value_of, version_of},
    support::{STREAM, client_of, wire, within},
};

/// Its timestamp is older than those of Felix's publishers. Without a value it is a deletion.
async fn produce(kafka: &mut Kafka, shard: u32, key: &'static str, value: Option<&'static str>) {
    let mut records = batch(0..1, 8);
    records[0].key = Some(key.into());
    records[0].value = value.map(Into::into);
    records[0].timestamp = 1_600_000_000_000;
    kafka.partition = shard.try_into().unwrap();
    kafka.produce(&records).await.unwrap();
}

/// Returns its shard.
async fn publish(client: &Client, key: &str, value: &str) -> u32 {
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    let ack = within(publisher.send(Record::new(value).key(key))).await.unwrap();
    within(ack).await.unwrap().shard
}

#[tokio::test]
async fn gets_and_tables_take_the_record_that_was_stored_last() {
    let spec =
        |shards| json!({"class": "durable", "compaction": {}, "shards": shards, "partitioner": "kafka"});
    let (broker, mut kafka) = broker_with(spec(1)).await;
    let client = client_of(&broker).await;
    let running = within(client.table(STREAM).open()).await.unwrap();
    let expect = async |expected: Option<&str>| {
        assert_eq!(value_of(&client, "tea").await.as_deref(), expected);
        within(running.wait_until_current()).await.unwrap();
        for table in [&running, &within(client.table(STREAM).open()).await.unwrap()] {
            assert_eq!(table.get("tea").unwrap().as_deref(), expected.map(str::as_bytes));
        }
    };
    publish(&client, "tea", "1").await;
    put_stream(&broker, spec(3)).await;
    for shard in 0..3 {
        for value in [Some("of Kafka"), None] {
            publish(&client, "tea", "of Felix").await;
            expect(Some("of Felix")).await;
            produce(&mut kafka, shard, "tea", value).await;
            expect(value).await;
        }
    }
}

#[tokio::test]
async fn a_deleted_record_uncovers_no_older_one_in_another_shard() {
    let (broker, mut kafka) =
        broker_with(json!({"class": "durable", "shards": 2, "partitioner": "kafka"})).await;
    let client = client_of(&broker).await;
    produce(&mut kafka, 0, "tea", Some("old")).await;
    produce(&mut kafka, 1, "tea", Some("new")).await;
    produce(&mut kafka, 0, "wine", Some("later")).await;
    let path = format!("/api/v1/streams/{STREAM}/delete-records");
    let body = json!({"all": true, "shard": 1});
    let (status, response) = api(&broker).call(Method::POST, &path, Some(body)).await;
    assert_eq!(status, 200, "{response}");
    let refused = within(client.get(STREAM, "tea")).await;
    assert!(
        matches!(refused, Err(SubscribeError::KeyMayBeReplaced)),
        "{refused:?}"
    );
    assert_eq!(value_of(&client, "wine").await.unwrap(), "later");
}

#[tokio::test]
async fn a_key_of_kafka_is_found_after_a_stream_with_felixs_partitioner_has_grown() {
    const KEYS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];
    let spec = |shards| json!({"class": "durable", "compaction": {}, "shards": shards});
    let (broker, mut kafka) = broker_with(spec(1)).await;
    let client = client_of(&broker).await;
    let free = version_of(&client, "a").await;
    for key in KEYS {
        produce(&mut kafka, 0, key, Some("ann")).await;
    }
    drop(kafka);
    let grow = || broker.put_stream(STREAM, serde_json::from_value(spec(4)).unwrap());
    // The broker refuses that until it has noticed that the producer is gone.
    within(async { while grow().await.is_err() {} }).await;
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    for key in KEYS {
        assert_eq!(value_of(&client, key).await.unwrap(), "ann");
        let refusal = code_of(put_if(&publisher, free, key, "bob").await);
        assert!([ErrorCode::Conflict, ErrorCode::VersionExpired].contains(&refusal));
    }
}

#[tokio::test]
async fn the_broker_refuses_conditions_and_a_get_of_one_shard() {
    let (broker, _) = broker_with(json!({"class": "durable", "shards": 2, "partitioner": "kafka"})).await;
    let metadata = within(client_of(&broker).await.metadata(STREAM)).await.unwrap();
    let (_endpoint, connection, _send, _recv) = wire::greeted(&broker).await;
    let (mut send, mut recv) = wire::publisher(&connection).await;
    let condition = Frame::Condition(Version {
        incarnation: metadata.incarnation,
        shard: ShardId(0),
        offset: Offset::ZERO,
    });
    let mut claim = BatchBuilder::new(bytes::BytesMut::new(), 1000);
    claim
        .push(Nanos(1), Some(b"12A"), [].into_iter(), b"bob")
        .unwrap();
    let origin = Origin {
        producer: ProducerId(7),
        ..Origin::default()
    };
    send.write_all(&wire::encoded(&condition)).await.unwrap();
    send.write_all(claim.seal(origin).unwrap().frame()).await.unwrap();
    assert_eq!(
        wire::responses(&mut recv, 1).await,
        [Err(ErrorCode::ConditionsNotAllowed)]
    );

    let get = Frame::Get(Get {
        stream: metadata.stream,
        shard: ShardId(0),
        incarnation: metadata.incarnation,
        shards: 2,
        has_moved: false,
        key: "12A".into(),
        asks_all_shards: false,
    });
    let (mut send, mut recv) = within(connection.open_bi()).await.unwrap();
    send.write_all(&wire::encoded(&get)).await.unwrap();
    let response = wire::read_frame(&mut recv).await;
    assert!(
        matches!(&response, Frame::Error(error) if error.message.contains("upgrade it")),
        "{response:?}"
    );
}
