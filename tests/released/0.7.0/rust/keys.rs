//! Compacted streams, ids, tables and conditional writes.

use std::collections::BTreeMap;

use felix_client::{Delivery, Record, Start};
use serde_json::json;

use super::support::{publish, start, within};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_is_built_from_records_that_are_stored_once() {
    let spec = json!({"class": "durable", "compaction": {}, "deduplicationWindow": 1000});
    let (broker, client) = start(spec).await;
    let publisher = within(client.publisher("orders").open()).await.unwrap();
    for (id, record, is_duplicate) in [
        ("1", Record::new("4").key("beer"), false),
        ("2", Record::new("7").key("wine"), false),
        ("1", Record::new("5").key("beer"), true),
        ("3", Record::deletion("wine"), false),
    ] {
        let ack = within(publisher.send_with_id(id, record)).await.unwrap();
        assert_eq!(within(ack).await.unwrap().duplicate, is_duplicate);
    }
    let subscription = client.subscribe("orders").start(Start::Earliest);
    let mut subscription = within(subscription.open()).await.unwrap();
    let mut table = BTreeMap::new();
    while let Some(delivery) = within(subscription.next_until_caught_up()).await.unwrap() {
        let Delivery::Record(record) = delivery else {
            panic!("a gap");
        };
        if record.deletes {
            table.remove(&record.key);
        } else {
            table.insert(record.key, record.value);
        }
    }
    assert!(subscription.is_caught_up().unwrap());
    assert_eq!(Vec::from_iter(table.into_values()), ["4"]);
    within(client.close()).await;
    within(broker.shutdown()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_has_the_latest_values_and_reports_changes() {
    let (broker, client) = start(json!({"class": "durable", "compaction": {}})).await;
    let publisher = within(client.publisher("orders").open()).await.unwrap();
    for (key, value) in [("beer", "4"), ("wine", "7"), ("tea", "2"), ("beer", "5")] {
        publish(&publisher, Record::new(value).key(key)).await;
    }
    let table = client.table("orders").key("beer").prefix("w");
    let table = within(table.open()).await.unwrap();
    assert_eq!(table.get("beer").unwrap().unwrap(), "5");
    let (snapshot, changes) = table.watch().unwrap();
    assert_eq!(
        snapshot,
        [("beer".into(), "5".into()), ("wine".into(), "7".into())]
    );

    publish(&publisher, Record::deletion("wine")).await;
    let change = within(changes.next()).await.unwrap().unwrap();
    assert_eq!((change.key, change.value), ("wine".into(), None));
    assert_eq!(table.len().unwrap(), 1);
    table.close();
    assert!(within(changes.next()).await.unwrap().is_none());
    within(client.close()).await;
    within(broker.shutdown()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_waits_for_a_write() {
    let (broker, client) = start(json!({"class": "durable", "compaction": {}})).await;
    let table = within(client.table("orders").open()).await.unwrap();
    let publisher = within(client.publisher("orders").open()).await.unwrap();
    let receipt = publish(&publisher, Record::new("4").key("beer")).await;
    within(table.wait_for(receipt)).await.unwrap();
    assert_eq!(table.get("beer").unwrap().unwrap(), "4");
    assert_eq!(table.partitioner_warning(), None);
    within(client.close()).await;
    within(broker.shutdown()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_one_of_two_claims_wins() {
    let (broker, client) = start(json!({"class": "durable", "compaction": {}})).await;
    let publisher = within(client.publisher("orders").open()).await.unwrap();
    let table = within(client.table("orders").open()).await.unwrap();
    let seat = within(client.get("orders", "12A")).await.unwrap();
    assert!(seat.value.is_none() && !seat.after_gap);
    let claim = async |version, name: &'static str| {
        let ack = within(publisher.send_if_unchanged(version, Record::new(name).key("12A"))).await;
        within(ack.unwrap()).await
    };
    let receipt = claim(seat.version, "ann").await.unwrap();
    let error = claim(seat.version, "bob").await.unwrap_err();
    assert!(error.is_conflict() && error.needs_new_version(), "{error}");
    claim(receipt.version, "ann and cy").await.unwrap();

    within(table.wait_until_current()).await.unwrap();
    let entry = table.entry("12A").unwrap();
    assert_eq!(entry.value.unwrap(), "ann and cy");
    claim(entry.version, "cy").await.unwrap();
    assert_eq!(
        within(client.get("orders", "12A")).await.unwrap().value.unwrap(),
        "cy"
    );
    within(client.close()).await;
    within(broker.shutdown()).await;
}
