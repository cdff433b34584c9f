//! Transactions together with key filters, compaction and the size limit of a shard.

use felix_client::Start;
use serde_json::json;

use super::{
    client::broker_with,
    transactor::{ABORT, COMMIT, Transactor, produce_with_retry},
};
use crate::support::{STREAM, client_of, next_number, numbered, read_until, until_metric, within};

const LARGE: usize = 500_000;

/// Returns whether the record was stored.
async fn produce(producer: &mut Transactor, key: &'static str, number: u64, bytes: usize) -> bool {
    let mut records = producer.batch(number..number + 1);
    records[0].key = Some(key.into());
    records[0].value = Some(numbered(number, bytes).into());
    produce_with_retry(&mut producer.member.kafka, &records)
        .await
        .is_ok()
}

async fn begin_with(producer: &mut Transactor, key: &'static str, number: u64) {
    producer.add().await.unwrap();
    assert!(produce(producer, key, number, 8).await);
}

#[tokio::test]
async fn a_filter_and_the_last_records_wait_for_an_open_transaction() {
    let (broker, kafka) = broker_with(json!({"class": "durable"})).await;
    let mut producer = Transactor::ready(kafka, "bank").await;
    let client = client_of(&broker).await;
    let filtered = || client.subscribe(STREAM).key("ann");
    let mut parked = within(filtered().open()).await.unwrap();
    for (number, outcome) in [(0, ABORT), (1, COMMIT), (2, ABORT)] {
        begin_with(&mut producer, "ann", number).await;
        producer.end(outcome).await.unwrap();
    }
    begin_with(&mut producer, "ann", 3).await;
    let mut last = within(filtered().start(Start::Last(1)).until_end().open())
        .await
        .unwrap();
    let mut following = within(filtered().start(Start::Last(1)).open()).await.unwrap();
    assert_eq!(next_number(&mut following).await, 1);
    assert!(!following.is_caught_up().unwrap());
    producer.end(COMMIT).await.unwrap();
    assert_eq!(next_number(&mut last).await, 3);
    assert!(within(last.next()).await.unwrap().is_none());
    assert_eq!(read_until(&mut parked, 3).await, (vec![1, 3], None));
}

#[tokio::test]
async fn compaction_neither_blocks_a_large_transaction_nor_keeps_its_aborted_values() {
    let spec = json!({"class": "durable", "compaction": {}, "retention": {"bytes": 1 << 20}});
    let (broker, kafka) = broker_with(spec).await;
    let mut producer = Transactor::ready(kafka, "bank").await;
    begin_with(&mut producer, "ann", 0).await;
    assert!(produce(&mut producer, "ann", 1, 8).await);
    producer.end(COMMIT).await.unwrap();
    producer.add().await.unwrap();
    // This is more than the credit of publishers between two rounds.
    for _ in 0..24 {
        assert!(produce(&mut producer, "ann", 2, LARGE).await);
    }
    producer.end(ABORT).await.unwrap();
    begin_with(&mut producer, "ann", 3).await;
    until_metric(&broker, "felix_compaction_rounds_total", |rounds| rounds > 0).await;
    producer.end(ABORT).await.unwrap();
    begin_with(&mut producer, "bob", 4).await;
    producer.end(COMMIT).await.unwrap();
    let client = client_of(&broker).await;
    let mut all = within(client.subscribe(STREAM).start(Start::Earliest).open())
        .await
        .unwrap();
    assert_eq!(read_until(&mut all, 4).await, (vec![1, 4], None));
}

#[tokio::test]
async fn a_full_shard_ends_its_open_transaction_and_begins_no_other() {
    let (broker, kafka) = broker_with(json!({"class": "durable", "maxBytes": 16 << 20})).await;
    let mut producer = Transactor::ready(kafka, "bank").await;
    begin_with(&mut producer, "ann", 0).await;
    while produce(&mut producer, "ann", 1, LARGE).await {}
    producer.end(COMMIT).await.unwrap();
    let client = client_of(&broker).await;
    let mut all = within(client.subscribe(STREAM).start(Start::Earliest).open())
        .await
        .unwrap();
    assert_eq!(next_number(&mut all).await, 0);
    assert!(producer.add().await.is_err());
    producer.end(ABORT).await.unwrap();
    producer.init().await.unwrap();
}

#[tokio::test]
async fn a_named_subscription_keeps_no_lag_for_aborted_records_and_skips_no_others() {
    let (broker, kafka) = broker_with(json!({"class": "durable"})).await;
    let mut producer = Transactor::ready(kafka, "bank").await;
    for (number, outcome) in [(0, ABORT), (1, COMMIT), (2, ABORT)] {
        begin_with(&mut producer, "ann", number).await;
        producer.end(outcome).await.unwrap();
    }
    let client = client_of(&broker).await;
    let audit = || client.subscribe(STREAM).name("audit").start(Start::Earliest);
    let mut uncommitted = within(audit().open()).await.unwrap();
    assert_eq!(next_number(&mut uncommitted).await, 1);
    let mut named = within(audit().open()).await.unwrap();
    assert_eq!(next_number(&mut named).await, 1);
    named.commit().await.unwrap();
    let series = format!(r#"felix_subscription_lag_records{{stream="{STREAM}",name="audit"}}"#);
    until_metric(&broker, &series, |lag| lag == 0).await;
    begin_with(&mut producer, "ann", 3).await;
    producer.end(ABORT).await.unwrap();
    until_metric(&broker, &series, |lag| lag == 0).await;
}
