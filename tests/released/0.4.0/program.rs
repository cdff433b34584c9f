//! What users did with version 0.4.0 beyond 0.3.0: compacted streams, ids, and jobs for later.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "a failed expectation is how a test fails"
)]
use std::{
    collections::BTreeMap,
    time::{Duration, SystemTime},
};

use felix_broker::{EmbeddedBroker, EmbeddedConfig, embedded};
use felix_client::{Client, Delivery, GroupEvent, Job, Member, Record, Start};
use serde_json::{Value, json};

async fn within<T>(expected: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(60), expected)
        .await
        .unwrap()
}

async fn start(spec: Value) -> (EmbeddedBroker, Client) {
    let broker = embedded(EmbeddedConfig::default()).await.unwrap();
    let spec = serde_json::from_value(spec).unwrap();
    broker.put_stream("orders", spec).await.unwrap();
    let client = Client::builder(&broker.addr().to_string())
        .ca_pem(broker.ca_pem())
        .server_name("localhost");
    let client = within(client.connect()).await.unwrap();
    (broker, client)
}

async fn next_job(member: &Member) -> Job {
    match within(member.next()).await.unwrap() {
        Some(GroupEvent::Job(job)) => job,
        Some(GroupEvent::Gap(gap)) => panic!("{gap}"),
        None => panic!("the member has ended"),
    }
}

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
async fn jobs_for_later_come_at_their_time() {
    let (broker, client) = start(json!({"class": "durable"})).await;
    let member = within(client.subscribe("orders").group("billing").open())
        .await
        .unwrap();
    let publisher = within(client.publisher("orders").open()).await.unwrap();
    let tomorrow = SystemTime::now() + Duration::from_hours(24);
    for record in [Record::new("wine").deliver_at(tomorrow), Record::new("beer")] {
        within(within(publisher.send(record)).await.unwrap())
            .await
            .unwrap();
    }
    let job = next_job(&member).await;
    assert_eq!(job.record().value, "beer");
    job.postpone(SystemTime::now() + Duration::from_millis(100))
        .unwrap();
    let job = next_job(&member).await;
    assert!(job.record().value == "beer" && job.attempt() == 1);
    job.ack();
    within(member.close()).await.unwrap();
    within(client.close()).await;
    within(broker.shutdown()).await;
}
