//! Paced publishers share the rate limit by bytes, and block nothing else on their connection.

use std::time::Duration;

use felix_broker::EmbeddedBroker;
use felix_client::{ErrorCode, ErrorKind, PublishError, Record, TrySendError};
use felix_wire::{Frame, RateLimit, Reserve, Skipped, StreamName};
use quinn::RecvStream;
use serde_json::{Value, json};

use super::rate::{THROTTLED, TRICKLE, broker_with, limited};
use crate::{
    authentication::setup::{put_stream, until},
    support::{STREAM, client_of, metric, next_number, numbered, publish, publish_with, wire, within},
};

const FLOOD_THROTTLED: &str = "felix_publish_throttled_total{stream=\"flood\"}";

async fn put_flood(broker: &EmbeddedBroker, spec: Value) {
    let spec = serde_json::from_value(crate::support::memory_unless_named(spec)).unwrap();
    broker.put_stream("flood", spec).await.unwrap();
}

async fn reaches(broker: &EmbeddedBroker, series: &str, value: u64) {
    until(async || metric(&broker.metrics_text(), series) >= Some(value)).await;
}

/// The next frame that is no repeated notice of the throttling.
async fn next_frame(recv: &mut RecvStream) -> Frame {
    loop {
        let frame = wire::read_frame(recv).await;
        if !matches!(frame, Frame::Throttled(_)) {
            return frame;
        }
    }
}

#[tokio::test]
async fn a_flooder_gets_back_pressure_and_a_small_record_passes_it() {
    let broker = broker_with(limited(&json!({}), TRICKLE)).await;
    let client = client_of(&broker).await;
    let open = async || within(client.publisher(STREAM).open()).await.unwrap();
    let flooder = open().await;
    let polite = open().await;
    // This leaves a debt of minutes.
    publish_with(&flooder, 0..1, 500 << 10).await;
    let waiting = flooder.try_send(&Record::new(numbered(1, 100 << 10))).unwrap();
    assert!(matches!(
        flooder.try_send(&Record::new("x")),
        Err(TrySendError::Full)
    ));
    // Another client waits too.
    let (_endpoint, connection, _send, _recv) = wire::greeted(&broker).await;
    let (mut send, _acks) = wire::publisher(&connection).await;
    within(send.write_all(&wire::batch(7, 0, &numbered(0, 500 << 10))))
        .await
        .unwrap();
    let reserve = Frame::Reserve(Reserve { bytes: 501 << 10 });
    within(send.write_all(&wire::encoded(&reserve))).await.unwrap();
    reaches(&broker, THROTTLED, 2).await;

    let ack = within(polite.send(Record::new("x"))).await.unwrap();
    assert_eq!(within(ack).await.unwrap().offset, 1);
    put_stream(&broker, json!({})).await;
    within(waiting).await.unwrap();
}

#[tokio::test]
async fn a_request_that_has_waited_half_its_timeout_for_the_limit_is_not_sent() {
    let broker = broker_with(limited(&json!({}), TRICKLE)).await;
    let client = client_of(&broker).await;
    // This leaves a debt of minutes.
    publish(&client, 0..1, 500 << 10).await;
    let requester = client.requester(STREAM).timeout(Duration::from_secs(1));
    let requester = within(requester.open()).await.unwrap();
    let ask = async || {
        requester
            .request(Record::new(numbered(0, 100 << 10)))
            .await
            .unwrap_err()
    };
    // On a slow machine, the requester may learn of the limit too late for the first round.
    until(async || {
        let (one, other) = tokio::join!(ask(), ask());
        let cause = "waited 500ms for the stream's rate limit of 1024";
        [one, other]
            .iter()
            .any(|error| error.kind() == ErrorKind::Retry && error.to_string().contains(cause))
    })
    .await;
}

#[tokio::test]
async fn a_paced_publisher_is_refused_once_its_stream_sheds() {
    let broker = broker_with(limited(&json!({}), TRICKLE)).await;
    let client = client_of(&broker).await;
    let publisher = within(client.publisher(STREAM).buffer_bytes(1).open())
        .await
        .unwrap();
    // Each record takes long enough for another notice of the throttling.
    let record = || Record::new(numbered(0, 3 << 10));
    until(async || {
        drop(publisher.try_send(&record()));
        publisher.throttled().is_some()
    })
    .await;
    put_stream(&broker, limited(&json!({"overload": "shed"}), TRICKLE)).await;
    until(async || {
        let outcome = publisher.send(record()).await.unwrap().await;
        matches!(outcome, Err(PublishError::Refused { code, .. }) if code == ErrorCode::RateLimited)
    })
    .await;
}

#[tokio::test]
async fn a_flood_of_many_shards_blocks_no_other_stream_and_is_not_sent_again_and_again() {
    // Their waiting records are more than the largest window of a connection, with all parking permits.
    const SHARDS: u64 = 32;
    const BYTES: usize = 800 << 10;
    let broker = broker_with(json!({})).await;
    let spec = json!({"shards": SHARDS});
    put_flood(&broker, spec.clone()).await;
    let client = client_of(&broker).await;
    let flood = within(client.publisher("flood").open()).await.unwrap();
    let mut subscription = within(client.subscribe(STREAM).open()).await.unwrap();
    put_flood(&broker, limited(&spec, TRICKLE)).await;
    // Records without a key go to the shards in turn. These leave a debt of minutes at each.
    publish_with(&flood, 0..SHARDS, 200 << 10).await;
    for number in 0..SHARDS {
        drop(
            within(flood.send(Record::new(numbered(number, BYTES))))
                .await
                .unwrap(),
        );
    }
    reaches(&broker, FLOOD_THROTTLED, SHARDS).await;
    publish(&client, 0..32, 64 << 10).await;
    for number in 0..32 {
        assert_eq!(next_number(&mut subscription).await, number);
    }
    until(async || flood.throttled() == Some(TRICKLE)).await;
    put_flood(&broker, spec).await;
    within(flood.flush()).await.unwrap();
    // Each further attempt of a batch would count.
    assert_eq!(metric(&broker.metrics_text(), FLOOD_THROTTLED), Some(SHARDS));
}

#[tokio::test]
async fn publishers_that_never_reserve_hold_no_memory_and_block_no_other() {
    // Together their QUIC streams can fill more than the largest window of a connection.
    const PUBLISHERS: u64 = 10;
    let broker = broker_with(json!({})).await;
    put_flood(&broker, limited(&json!({}), TRICKLE)).await;
    let (_endpoint, connection, _send, _recv) = wire::greeted(&broker).await;
    let mut floods = Vec::new();
    for producer in 1..=u128::from(PUBLISHERS) {
        let mut first = wire::open_publish(producer);
        if let Frame::OpenPublish(open) = &mut first {
            open.stream = StreamName::new("flood").unwrap();
        }
        let (mut send, recv) = wire::opened_by(&connection, first).await;
        for sequence in 0..8 {
            let batch = wire::batch(producer, sequence, &numbered(0, 200 << 10));
            within(send.write_all(&batch)).await.unwrap();
        }
        floods.push((send, recv));
    }
    reaches(&broker, FLOOD_THROTTLED, PUBLISHERS).await;
    let (mut send, mut recv) = wire::publisher_of(&connection, 99).await;
    for sequence in 0..64 {
        within(send.write_all(&wire::batch(99, sequence, &numbered(0, 64 << 10))))
            .await
            .unwrap();
        assert_eq!(wire::responses(&mut recv, 1).await, [Ok(sequence)]);
    }
    let in_flight = "felix_memory_used_bytes{share=\"in_flight\"}";
    until(async || metric(&broker.metrics_text(), in_flight) == Some(0)).await;
}

#[tokio::test]
async fn a_client_is_told_the_limit_and_gets_no_more_than_it_has_reserved() {
    let broker = broker_with(limited(&json!({}), TRICKLE)).await;
    let (_endpoint, connection, _send, _recv) = wire::greeted(&broker).await;
    let (mut send, mut recv) = within(connection.open_bi()).await.unwrap();
    let mut write = async |bytes: &[u8]| within(send.write_all(bytes)).await.unwrap();
    let limit = |bytes_per_second| Frame::RateLimit(RateLimit { bytes_per_second });
    let large = |sequence| wire::batch(7, sequence, &numbered(0, 200 << 10));

    write(&wire::encoded(&wire::open_publish(7))).await;
    assert_eq!(next_frame(&mut recv).await, limit(Some(TRICKLE)));
    assert!(matches!(next_frame(&mut recv).await, Frame::PublishOpened(_)));
    write(&wire::encoded(&Frame::Reserve(Reserve { bytes: 300 << 10 }))).await;
    assert_eq!(next_frame(&mut recv).await, Frame::Reserved);
    for sequence in 0..3 {
        write(&large(sequence)).await;
    }
    assert_eq!(wire::responses(&mut recv, 1).await, [Ok(0)]);
    let skipped = Skipped {
        bytes_per_second: TRICKLE,
        unanswered: 0,
    };
    assert_eq!(next_frame(&mut recv).await, Frame::Skipped(skipped));

    put_stream(&broker, json!({})).await;
    assert_eq!(next_frame(&mut recv).await, limit(None));
    write(&wire::encoded(&Frame::Reserve(Reserve { bytes: 0 }))).await;
    assert_eq!(next_frame(&mut recv).await, Frame::Reserved);
    write(&large(1)).await;
    assert_eq!(wire::responses(&mut recv, 1).await, [Ok(1)]);
}
