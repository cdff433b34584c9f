//! DeleteRecords, and what Kafka's consumers and Felix's readers see afterwards.

use std::path::Path;

use felix_broker::{EmbeddedBroker, settings::Settings};
use felix_client::{Delivery, GapReason, GroupEvent, Start};
use hyper::Method;
use kafka_protocol::ResponseError;
use serde_json::{Value, json};

use super::{
    client::{EARLIEST, Kafka, LATEST, batch, broker_of, plaintext},
    offsets::{append_control_batch, not_kept},
};
use crate::{
    authentication::setup::{api, get, start, until},
    groups::workers::next_job,
    stored_logs_open::copy,
    support::{STREAM, client_of, next, within},
};

const OUT_OF_RANGE: ResponseError = ResponseError::OffsetOutOfRange;

pub(super) fn manage(settings: &mut Settings) {
    settings.kafka_manage_topics = Some(true);
}

async fn broker_in(directory: &Path) -> (EmbeddedBroker, Kafka) {
    let broker = start(|config| {
        plaintext(config);
        manage(&mut config.settings);
        config.data_dir = Some(directory.to_owned());
    })
    .await;
    let kafka = Kafka::of(&broker).await;
    (broker, kafka)
}

/// Creates the stream as one of Kafka's clients.
async fn put_topic(broker: &EmbeddedBroker, spec: Value) {
    let body = json!({"owner": "kafka", "spec": crate::support::memory_unless_named(spec)});
    let (status, response) = api(broker)
        .call(Method::PUT, "/api/v1/streams/orders", Some(body))
        .await;
    assert!(matches!(status, 200 | 201), "{response}");
}

pub(super) async fn broker_with_topic(set: fn(&mut Settings), spec: Value) -> (EmbeddedBroker, Kafka) {
    let broker = start(|config| {
        plaintext(config);
        set(&mut config.settings);
    })
    .await;
    put_topic(&broker, spec).await;
    let kafka = Kafka::of(&broker).await;
    (broker, kafka)
}

async fn shard(broker: &EmbeddedBroker) -> Value {
    get(broker, "streams/orders/shards").await["shards"][0].take()
}

/// The stream had the records 0 to 9 in one batch, and the first four are deleted.
async fn begins_at_4(broker: &EmbeddedBroker, kafka: &mut Kafka) {
    assert_eq!(
        [kafka.offset(EARLIEST).await, kafka.offset(LATEST).await],
        [Ok(4), Ok(10)]
    );
    assert_eq!(
        kafka.offset(0).await,
        Ok(4),
        "a search by time finds no deleted record"
    );
    assert_eq!(kafka.fetch(3).await, Err(OUT_OF_RANGE));
    assert_eq!(kafka.read_all().await, [4, 5, 6, 7, 8, 9]);
    let shard = shard(broker).await;
    assert_eq!([&shard["firstOffset"], &shard["records"]], [4, 6]);
}

#[tokio::test]
async fn a_deletion_ends_within_a_batch_and_survives_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let (broker, mut kafka) = broker_in(directory.path()).await;
    put_topic(&broker, json!({"class": "durable"})).await;
    kafka.produce(&batch(0..10, 8)).await.unwrap();
    assert_eq!(kafka.delete_records(4).await, Ok(4));
    for repeated in [4, 2, 0] {
        assert_eq!(kafka.delete_records(repeated).await, Ok(4));
    }
    for wrong in [11, -2, i64::MAX] {
        assert_eq!(kafka.delete_records(wrong).await, Err(OUT_OF_RANGE));
    }
    assert_eq!(
        shard(&broker).await["nextOffset"],
        11,
        "only the first request has written"
    );
    begins_at_4(&broker, &mut kafka).await;
    assert_eq!(not_kept(&broker), Some(1));
    within(broker.shutdown()).await;

    let (broker, mut kafka) = broker_in(directory.path()).await;
    begins_at_4(&broker, &mut kafka).await;
}

#[tokio::test]
async fn the_stored_sample_keeps_its_deletion_with_and_without_its_state_file() {
    for has_state_file in [true, false] {
        let directory = copy("deleted-records-1");
        if !has_state_file {
            crate::stored_logs_open::remove_state_file(directory.path());
        }
        let (broker, mut kafka) = broker_in(directory.path()).await;
        begins_at_4(&broker, &mut kafka).await;
    }
}

#[tokio::test]
async fn only_readers_that_have_missed_a_record_get_a_gap() {
    let (broker, mut kafka) = broker_with_topic(manage, json!({"class": "durable"})).await;
    kafka.produce(&batch(0..5, 8)).await.unwrap();
    let client = client_of(&broker).await;
    let from = |start| client.subscribe(STREAM).start(start);
    drop(within(from(Start::Earliest).name("behind").open()).await.unwrap());
    append_control_batch(&broker, "idle").await;
    let last = kafka.produce(&batch(5..6, 8)).await.unwrap();
    assert_eq!(kafka.delete_records(last).await, Ok(last));

    assert_eq!(kafka.offset(EARLIEST).await, Ok(5));
    assert_eq!(kafka.fetch(5).await.unwrap().numbers(), [(last, 5)]);
    let is_last =
        |delivery| matches!(delivery, Delivery::Record(record) if record.offset == last.cast_unsigned());
    for start in [Start::Earliest, Start::Offset(5)] {
        assert!(is_last(
            next(&mut within(from(start).open()).await.unwrap()).await
        ));
    }
    let member = within(from(Start::Earliest).group("workers").open())
        .await
        .unwrap();
    assert_eq!(next_job(&member).await.record().offset, last.cast_unsigned());
    assert_eq!(not_kept(&broker), Some(0));

    let mut behind = within(from(Start::Latest).name("behind").open()).await.unwrap();
    let Delivery::Gap(gap) = next(&mut behind).await else {
        panic!("the subscription has missed records");
    };
    assert_eq!((gap.from, gap.to, gap.reason), (0, Some(5), GapReason::NotKept));
    assert!(is_last(next(&mut behind).await));
    assert_eq!(not_kept(&broker), Some(5));
    let member = within(from(Start::Offset(2)).group("late").open()).await.unwrap();
    let event = within(member.next()).await.unwrap();
    assert!(matches!(event, Some(GroupEvent::Gap(gap)) if (gap.from, gap.to) == (2, Some(5))));
    assert_eq!(not_kept(&broker), Some(8));
}

#[tokio::test]
async fn deleting_up_to_the_high_watermark_frees_the_disk_and_leaves_an_idle_consumer_in_range() {
    let (broker, mut kafka) = broker_with_topic(manage, json!({"class": "durable"})).await;
    assert_eq!(kafka.delete_records(-1).await, Ok(0));
    kafka.produce(&batch(0..10, 10_000)).await.unwrap();
    assert_eq!(kafka.delete_records(-1).await, Ok(10));
    until(async || shard(&broker).await["bytes"].as_u64() < Some(10_000)).await;

    let shard = shard(&broker).await;
    assert_eq!([&shard["firstOffset"], &shard["records"]], [10, 0]);
    assert_eq!(
        [kafka.offset(EARLIEST).await, kafka.offset(LATEST).await],
        [Ok(10); 2]
    );
    assert_eq!(kafka.delete_records(-1).await, Ok(10));
    assert_eq!(kafka.fetch(9).await, Err(OUT_OF_RANGE));
    let offset = kafka.produce(&batch(10..11, 8)).await.unwrap();
    assert_eq!(kafka.fetch(10).await.unwrap().numbers(), [(offset, 10)]);
}

#[tokio::test]
async fn it_needs_the_right_and_a_plain_log_that_clients_have_created() {
    let durable = json!({"class": "durable"});
    for (_broker, mut kafka) in [
        broker_of(manage, durable.clone()).await,
        broker_with_topic(|_| {}, durable).await,
        broker_with_topic(manage, json!({"class": "memory"})).await,
        broker_with_topic(manage, json!({"class": "durable", "compaction": {}})).await,
    ] {
        let mut records = batch(0..1, 8);
        records[0].key = Some("key".into());
        kafka.produce(&records).await.unwrap();
        assert_eq!(
            kafka.delete_records(-1).await,
            Err(ResponseError::PolicyViolation)
        );
        assert_eq!(kafka.read_all().await, [0]);
    }
}
