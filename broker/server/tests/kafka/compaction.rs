//! Consumers of a compacted topic whose history has left the log.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use felix_client::{Receipt, Record, SubscribeError, TableError};
use serde_json::{Value, json};

use super::client::{Kafka, batch, broker_with, plaintext};
use crate::{
    authentication::setup::{put_stream, start},
    support::{STREAM, client_of, metric, number_of, within},
};

const EARLIEST: i64 = -2;
const LATEST: i64 = -1;

fn spec(compaction: &Value) -> Value {
    json!({"class": "durable", "compaction": compaction, "retention": {"bytes": 1 << 20}})
}

/// Returns its offset. Without a number it is a deletion.
async fn produce(kafka: &mut Kafka, key: &'static str, number: Option<u64>, bytes: usize) -> i64 {
    let first = number.unwrap_or(0);
    let mut records = batch(first..first + 1, bytes);
    records[0].key = Some(key.into());
    records[0].value.take_if(|_| number.is_none());
    kafka.produce(&records).await.unwrap()
}

/// Updates one key until the record at `offset` is gone. Returns the offset of the last update.
async fn until_removed(kafka: &mut Kafka, offset: i64) -> i64 {
    within(async {
        while kafka.fetch(offset).await.unwrap().records[0].offset == offset {
            produce(kafka, "busy", Some(0), 100_000).await;
        }
    })
    .await;
    produce(kafka, "busy", Some(9), 8).await
}

/// The offset and the number of each key, read as Kafka Connect does: up to the latest offset.
async fn table(kafka: &mut Kafka) -> BTreeMap<String, (i64, Option<u64>)> {
    let mut next = kafka.offset(EARLIEST).await.unwrap();
    let end = kafka.offset(LATEST).await.unwrap();
    assert_eq!(next, 0);
    let mut table = BTreeMap::new();
    while next < end {
        let fetched = kafka.fetch(next).await.unwrap();
        assert_eq!((fetched.records.is_empty(), fetched.high_watermark), (false, end));
        for record in fetched.records {
            assert!(record.offset >= next);
            next = record.offset + 1;
            let key = String::from_utf8(record.key.unwrap().into()).unwrap();
            table.insert(key, (record.offset, record.value.map(|value| number_of(&value))));
        }
    }
    let last = kafka.fetch(next).await.unwrap();
    assert_eq!((last.records.len(), last.high_watermark, next), (0, end, end));
    table
}

#[tokio::test]
async fn records_keep_their_offsets_and_a_fetch_gets_the_next_one() {
    let directory = tempfile::tempdir().unwrap();
    let start = || {
        start(|config| {
            plaintext(config);
            config.data_dir = Some(directory.path().to_owned());
        })
    };
    let broker = start().await;
    put_stream(&broker, spec(&json!({}))).await;
    let mut kafka = Kafka::of(&broker).await;
    for (key, number) in [
        ("a", Some(0)),
        ("b", Some(1)),
        ("c", Some(2)),
        ("a", Some(3)),
        ("c", None),
        ("busy", Some(5)),
    ] {
        produce(&mut kafka, key, number, 8).await;
    }
    let last = until_removed(&mut kafka, 5).await;
    let expected = [
        ("a", (3, Some(3))),
        ("b", (1, Some(1))),
        ("busy", (last, Some(9))),
        ("c", (4, None)),
    ];
    let expected = BTreeMap::from(expected.map(|(key, record)| (key.to_owned(), record)));
    assert_eq!(table(&mut kafka).await, expected);
    assert_eq!(kafka.fetch(2).await.unwrap().records[0].offset, 3);
    assert_eq!(kafka.offset(1).await, Ok(1), "a time before all records");

    broker.shutdown().await;
    let broker = start().await;
    assert_eq!(table(&mut Kafka::of(&broker).await).await, expected);
}

#[tokio::test]
async fn a_consumer_passes_over_an_expired_deletion() {
    let broker = start(plaintext).await;
    put_stream(&broker, spec(&json!({"deletionRetentionSeconds": 1}))).await;
    let mut kafka = Kafka::of(&broker).await;
    for (key, number) in [("a", Some(0)), ("b", Some(1)), ("b", None), ("c", Some(3))] {
        produce(&mut kafka, key, number, 8).await;
    }
    until_removed(&mut kafka, 2).await;
    assert_eq!(kafka.fetch(1).await.unwrap().records[0].offset, 3);
    assert!(table(&mut kafka).await.keys().eq(["a", "busy", "c"]));
    let series = "felix_subscribe_skipped_total{reason=\"not_kept\"}";
    assert_eq!(metric(&broker.metrics_text(), series), Some(0));
}

#[tokio::test]
async fn a_deletion_does_not_expire_while_a_former_shard_may_have_its_key() {
    let mut spec = spec(&json!({"deletionRetentionSeconds": 1}));
    spec["partitioner"] = "kafka".into();
    let (broker, mut kafka) = broker_with(spec.clone()).await;
    produce(&mut kafka, "tea", Some(0), 8).await;
    spec["shards"] = 2.into();
    put_stream(&broker, spec).await;
    kafka.partition = 1;
    produce(&mut kafka, "tea", None, 8).await;
    // Its retention passes.
    tokio::time::sleep(Duration::from_secs(2)).await;
    // The second round would remove a deletion that the first has kept.
    for _ in 0..2 {
        let busy = produce(&mut kafka, "busy", Some(0), 8).await;
        until_removed(&mut kafka, busy).await;
    }
    let entry = within(client_of(&broker).await.get(STREAM, "tea")).await.unwrap();
    assert!(entry.record.unwrap().deletes);
}

/// The deletion is older than its retention when the first round removes its value.
#[tokio::test]
async fn slow_test_a_deletion_outlasts_its_value_in_a_quiet_shard() {
    let broker = start(plaintext).await;
    let compaction = json!({"deletionRetentionSeconds": 63});
    let retention = json!({"ageSeconds": 60, "bytes": 1 << 20});
    let spec = json!({"class": "durable", "compaction": compaction, "retention": retention});
    put_stream(&broker, spec).await;
    let mut kafka = Kafka::of(&broker).await;
    produce(&mut kafka, "a", Some(0), 8).await;
    produce(&mut kafka, "a", None, 8).await;
    tokio::time::sleep(Duration::from_secs(64)).await;
    let mut served_at = Instant::now();
    within(async {
        loop {
            let asked_at = Instant::now();
            match kafka.fetch(0).await.unwrap().records[0].offset {
                0 => served_at = asked_at,
                1 => {}
                _ => return,
            }
            produce(&mut kafka, "busy", Some(0), 100_000).await;
        }
    })
    .await;
    assert!(served_at.elapsed() >= Duration::from_secs(3));
}

#[tokio::test]
async fn a_table_and_a_get_refuse_a_key_whose_order_compaction_has_dropped() {
    let mut spec = spec(&json!({}));
    spec["shards"] = 2.into();
    spec["partitioner"] = "kafka".into();
    let (broker, mut kafka) = broker_with(spec).await;
    let client = client_of(&broker).await;
    kafka.partition = 1;
    let busy = produce(&mut kafka, "busy", Some(0), 8).await;
    produce(&mut kafka, "tea", Some(1), 8).await;
    kafka.partition = 0;
    produce(&mut kafka, "tea", Some(2), 8).await;
    // Compaction gives the older record the time of a later one.
    kafka.partition = 1;
    produce(&mut kafka, "wine", Some(3), 8).await;
    until_removed(&mut kafka, busy).await;
    let refused = within(client.get(STREAM, "tea")).await;
    assert!(
        matches!(refused, Err(SubscribeError::KeyWithoutOrder)),
        "{refused:?}"
    );
    let refused = within(client.table(STREAM).open()).await;
    assert!(
        matches!(refused, Err(TableError::KeyWithoutOrder { .. })),
        "{refused:?}"
    );

    kafka.partition = 0;
    produce(&mut kafka, "tea", Some(4), 8).await;
    let value = within(client.get(STREAM, "tea")).await.unwrap().value.unwrap();
    assert_eq!(number_of(&value), 4);
    assert_eq!(
        within(client.table(STREAM).open())
            .await
            .unwrap()
            .get("tea")
            .unwrap(),
        Some(value)
    );
}

#[tokio::test]
async fn a_table_warns_of_a_key_in_two_shards_and_takes_the_later_record() {
    let spec = json!({"class": "durable", "compaction": {}, "shards": 4, "partitioner": "kafka"});
    let (broker, mut kafka) = broker_with(spec).await;
    let client = client_of(&broker).await;
    let running = within(client.table(STREAM).open()).await.unwrap();
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    let ack = within(publisher.send(Record::deletion("tea"))).await.unwrap();
    let deletion = within(ack).await.unwrap();
    within(running.wait_for(deletion)).await.unwrap();
    assert_eq!(running.partitioner_warning(), None);

    let shard = (deletion.shard + 1) % 4;
    kafka.partition = shard.try_into().unwrap();
    let offset = produce(&mut kafka, "tea", Some(3), 8).await.try_into().unwrap();
    within(running.wait_for(Receipt::of_any_stream(shard, offset, deletion.reached)))
        .await
        .unwrap();
    let value = within(client.get(STREAM, "tea")).await.unwrap().value;
    assert!(value.is_some());
    for table in [running, within(client.table(STREAM).open()).await.unwrap()] {
        assert_eq!(table.get("tea").unwrap(), value);
        assert!(table.partitioner_warning().unwrap().contains("murmur2_random"));
    }
}
