//! What users did with version 0.5.0 beyond 0.4.0: compression, tables, due times, and reasons in dead letters.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "a failed expectation is how a test fails"
)]
use std::time::{Duration, SystemTime};

use felix_broker::{EmbeddedBroker, EmbeddedConfig, embedded};
use felix_client::{
    Client, DEAD_LETTER_HEADER, Delivery, GroupEvent, Job, Member, Publisher, Received, Record, Start,
};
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

async fn publish(publisher: &Publisher, record: Record<'_>) {
    let ack = within(publisher.send(record)).await.unwrap();
    within(ack).await.unwrap();
}

async fn first_record(client: &Client, stream: &str) -> Received {
    let subscription = client.subscribe(stream).start(Start::Earliest);
    let mut subscription = within(subscription.open()).await.unwrap();
    let Some(Delivery::Record(record)) = within(subscription.next()).await.unwrap() else {
        panic!("{stream} does not begin with a record");
    };
    record
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_of_a_compressed_stream_arrive_as_they_were_sent() {
    for codec in ["zstd", "lz4"] {
        let spec = json!({"class": "durable", "compression": codec, "deduplicationWindow": 1000});
        let (broker, client) = start(spec).await;
        let publisher = client.publisher("orders").linger(Duration::from_millis(5));
        let publisher = within(publisher.open()).await.unwrap();
        let value = "beer ".repeat(1000);
        publish(&publisher, Record::new(value.clone())).await;
        assert_eq!(publisher.deduplication_window(), Some(1000));
        assert_eq!(first_record(&client, "orders").await.value, value);
        within(client.close()).await;
        within(broker.shutdown()).await;
    }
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
async fn a_job_has_its_due_time_and_its_dead_letter_has_the_reason() {
    let (broker, client) = start(json!({"class": "durable"})).await;
    let spec = serde_json::from_value(json!({"class": "durable"})).unwrap();
    broker.put_stream("orders-dead", spec).await.unwrap();
    let member = client
        .subscribe("orders")
        .group("billing")
        .dead_letters("orders-dead", 1);
    let member = within(member.open()).await.unwrap();
    let publisher = within(client.publisher("orders").open()).await.unwrap();
    let due = SystemTime::UNIX_EPOCH + Duration::from_secs(1_700_000_000);
    publish(&publisher, Record::new("beer").deliver_at(due)).await;

    let job = next_job(&member).await;
    assert_eq!(job.deliver_at(), Some(due));
    job.nack_with_reason("sold out");
    let letter = first_record(&client, "orders-dead").await;
    let header = letter.headers.get(DEAD_LETTER_HEADER).unwrap();
    let header: Value = serde_json::from_slice(header).unwrap();
    assert_eq!(header["reason"], "sold out");
    within(member.close()).await.unwrap();
    within(client.close()).await;
    within(broker.shutdown()).await;
}
