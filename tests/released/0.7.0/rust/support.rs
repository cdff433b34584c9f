//! What the programs share.

use std::time::Duration;

use felix_broker::{EmbeddedBroker, EmbeddedConfig, StreamClass, StreamSpec, embedded};
use felix_client::{
    Client, Delivery, GroupEvent, Job, Member, Publisher, Receipt, Received, Record, Start, Subscription,
};
use serde_json::Value;

/// Longest wait for anything that is expected to happen.
pub(super) const PATIENCE: Duration = Duration::from_secs(60);

pub(super) fn memory() -> StreamSpec {
    StreamSpec {
        class: StreamClass::Memory,
        ..StreamSpec::default()
    }
}

pub(super) async fn within<T>(expected: impl Future<Output = T>) -> T {
    tokio::time::timeout(PATIENCE, expected).await.unwrap()
}

pub(super) async fn connect(broker: &EmbeddedBroker) -> Client {
    let builder = Client::builder(&broker.addr().to_string())
        .ca_pem(broker.ca_pem())
        .server_name("localhost")
        .connect_timeout(PATIENCE)
        .delivery_timeout(PATIENCE)
        .unread_bytes(1 << 20)
        .agent("orders/1.0")
        .near_shard("orders", 0);
    within(builder.connect()).await.unwrap()
}

/// A broker with the stream `orders`, and its client.
pub(super) async fn start(spec: Value) -> (EmbeddedBroker, Client) {
    let broker = embedded(EmbeddedConfig::default()).await.unwrap();
    let spec = serde_json::from_value(spec).unwrap();
    broker.put_stream("orders", spec).await.unwrap();
    let client = Client::builder(&broker.addr().to_string())
        .ca_pem(broker.ca_pem())
        .server_name("localhost");
    let client = within(client.connect()).await.unwrap();
    (broker, client)
}

pub(super) async fn next_job(member: &Member) -> Job {
    match within(member.next()).await.unwrap() {
        Some(GroupEvent::Job(job)) => job,
        Some(GroupEvent::Gap(gap)) => panic!("{gap}"),
        None => panic!("the member has ended"),
    }
}

pub(super) async fn publish(publisher: &Publisher, record: Record<'_>) -> Receipt {
    let ack = within(publisher.send(record)).await.unwrap();
    within(ack).await.unwrap()
}

pub(super) async fn next_record(subscription: &mut Subscription) -> Received {
    let Some(Delivery::Record(record)) = within(subscription.next()).await.unwrap() else {
        panic!("the next delivery is no record");
    };
    record
}

pub(super) async fn first_record(client: &Client, stream: &str) -> Received {
    let subscription = client.subscribe(stream).start(Start::Earliest);
    let mut subscription = within(subscription.open()).await.unwrap();
    let Some(Delivery::Record(record)) = within(subscription.next()).await.unwrap() else {
        panic!("{stream} does not begin with a record");
    };
    record
}
