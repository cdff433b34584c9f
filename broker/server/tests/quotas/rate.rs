//! A stream's rate limit delays or refuses batches, tells the client, and loses and doubles nothing.

use std::time::Instant;

use felix_broker::EmbeddedBroker;
use felix_client::{Client, PublishError, Record, Start};
use felix_wire::{ErrorCode, Frame, Reserve};
use serde_json::{Value, json};

use crate::{
    authentication::setup::{put_stream, start, until, with},
    support::{STREAM, client_of, metric, next_number, numbered, publish_with, wire, within},
};

/// The lowest limit. With it, the records of a test would need far longer than the test's timeout.
pub(crate) const TRICKLE: u64 = 1024;
pub(crate) const THROTTLED: &str = "felix_publish_throttled_total{stream=\"orders\"}";

pub(crate) fn limited(spec: &Value, bytes_per_second: u64) -> Value {
    with(spec.clone(), "publishBytesPerSecond", bytes_per_second)
}

pub(super) async fn broker_with(spec: Value) -> EmbeddedBroker {
    let broker = start(|_| {}).await;
    put_stream(&broker, spec).await;
    broker
}

/// Publishes 4 MiB to a stream that is limited to [`TRICKLE`], has the limit lifted once the publisher was told, and reads all.
pub(crate) async fn is_paced_until_lifted(client: &Client, lift: impl Future<Output = ()>) {
    const RECORDS: u64 = 1024;
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    let lifting = async {
        until(async || publisher.throttled() == Some(TRICKLE)).await;
        lift.await;
    };
    tokio::join!(publish_with(&publisher, 0..RECORDS, 4096), lifting);
    // A doubled record would come before this one.
    publish_with(&publisher, RECORDS..RECORDS + 1, 8).await;
    let mut subscription = within(client.subscribe(STREAM).start(Start::Earliest).open())
        .await
        .unwrap();
    for number in 0..=RECORDS {
        assert_eq!(next_number(&mut subscription).await, number);
    }
}

#[tokio::test]
async fn a_paced_publisher_is_told_and_goes_on_when_the_limit_is_lifted() {
    for class in ["memory", "durable"] {
        let spec = json!({"class": class});
        let broker = broker_with(limited(&spec, TRICKLE)).await;
        assert_eq!(metric(&broker.metrics_text(), THROTTLED), Some(0));
        is_paced_until_lifted(&client_of(&broker).await, put_stream(&broker, spec)).await;
        assert!(metric(&broker.metrics_text(), THROTTLED) > Some(0));
    }
}

#[tokio::test]
async fn publishers_share_a_limit_that_is_set_while_they_are_open() {
    const RATE: u64 = 256 << 10;
    let broker = broker_with(json!({})).await;
    let client = client_of(&broker).await;
    let open = async || {
        within(client.publisher(STREAM).batch_bytes(8 << 10).open())
            .await
            .unwrap()
    };
    let one = open().await;
    let other = open().await;
    let began = Instant::now();
    put_stream(&broker, limited(&json!({}), RATE)).await;
    tokio::join!(
        publish_with(&one, 0..256, 1024),
        publish_with(&other, 0..256, 1024)
    );
    // These are the bytes of two seconds, less the burst of one second and the last batch.
    assert!(began.elapsed().as_secs_f64() > 0.9, "{:?}", began.elapsed());
}

#[tokio::test]
async fn a_paced_client_that_reads_nothing_stops_no_other_publisher() {
    let broker = broker_with(limited(&json!({}), TRICKLE)).await;
    let has_throttled =
        async |batches| until(async || metric(&broker.metrics_text(), THROTTLED) >= Some(batches)).await;
    let client = client_of(&broker).await;
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    // This leaves a debt of minutes.
    publish_with(&publisher, 0..1, 200 << 10).await;
    // This client waits first, and its window is too small for the notice.
    let (_endpoint, connection, _send, _recv) = wire::greeted_by(&broker, wire::narrow(&broker, 4)).await;
    let (mut send, mut recv) = wire::publisher(&connection).await;
    let batch = wire::batch(7, 0, b"stalled");
    let bytes = batch.len().try_into().unwrap();
    let reserve = wire::encoded(&Frame::Reserve(Reserve { bytes }));
    within(send.write_all(&[&reserve[..], &batch].concat()))
        .await
        .unwrap();
    has_throttled(1).await;
    let lifting = async {
        has_throttled(2).await;
        put_stream(&broker, json!({})).await;
    };
    tokio::join!(publish_with(&publisher, 1..2, 8), lifting);
    // The other publisher did not have to wait until the broker reset this QUIC stream.
    while !matches!(wire::read_frame(&mut recv).await, Frame::Acks(_)) {}
}

#[tokio::test]
async fn a_stream_that_sheds_refuses_with_the_limit_and_stores_only_what_it_acknowledged() {
    for class in ["memory", "durable"] {
        let spec = json!({"class": class, "overload": "shed"});
        let broker = broker_with(limited(&spec, TRICKLE)).await;
        sheds_until_lifted(&client_of(&broker).await, put_stream(&broker, spec)).await;
        assert_eq!(metric(&broker.metrics_text(), THROTTLED), Some(1));
    }
}

/// The stream sheds, and is limited to [`TRICKLE`] until `lift` has run.
pub(crate) async fn sheds_until_lifted(client: &Client, lift: impl Future<Output = ()>) {
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    // A batch larger than the burst passes, and leaves a debt of minutes.
    publish_with(&publisher, 0..1, 200 << 10).await;
    let ack = within(publisher.send(Record::new(numbered(99, 8))))
        .await
        .unwrap();
    let refused = within(ack).await.unwrap_err();
    assert!(
        matches!(
            refused,
            PublishError::Refused {
                code: ErrorCode::RateLimited,
                detail: TRICKLE
            }
        ),
        "{refused}"
    );
    lift.await;
    publish_with(&publisher, 1..3, 200 << 10).await;
    let mut subscription = within(client.subscribe(STREAM).start(Start::Earliest).open())
        .await
        .unwrap();
    for number in 0..3 {
        assert_eq!(next_number(&mut subscription).await, number);
    }
}

#[tokio::test]
async fn only_stored_batches_use_up_the_rate_and_a_retry_is_acknowledged_at_the_limit() {
    let broker = broker_with(limited(&json!({"overload": "shed"}), TRICKLE)).await;
    let (_endpoint, connection, _send, _recv) = wire::greeted(&broker).await;
    let (mut send, mut recv) = wire::publisher_of(&connection, 7).await;
    for sequence in [5, 0, 0, 1] {
        within(send.write_all(&wire::batch(7, sequence, &numbered(0, 200 << 10))))
            .await
            .unwrap();
    }
    assert_eq!(
        wire::responses(&mut recv, 4).await,
        [
            Err(ErrorCode::SequenceGap),
            Ok(0),
            Ok(0),
            Err(ErrorCode::RateLimited)
        ]
    );
}
