//! Clients that violate the protocol get an error code, use bounded resources, and do not disturb good clients.

use crate::support::{
    STREAM, TIMEOUT, broker_of, broker_with, builder, client_of, metric, next_number, publish,
    wire::{
        batch, connect, encoded, greeted, greeted_by, hello, narrow, open_publish, read_frame, subscribe,
    },
    within,
};
use bytes::{Bytes, BytesMut};
use felix_broker::settings::Millis;
use felix_client::{Client, ErrorCode};
use felix_wire::{AuthMethod, Frame, FrameHead, FrameKind, Hello, ShardId, Start, StreamName, Subscribe};
use quinn::{Connection, ConnectionError};

async fn closed_with(connection: &Connection, code: ErrorCode) {
    let error = within(connection.closed()).await;
    let ConnectionError::ApplicationClosed(close) = &error else {
        panic!("closed by {error}")
    };
    assert_eq!(u64::from(close.error_code), u64::from(code.to_wire()), "{close}");
}

/// The broker still serves a good client.
async fn serves(client: &Client, number: u64) {
    let mut subscription = within(client.subscribe(STREAM).open()).await.unwrap();
    publish(client, number..number + 1, 100).await;
    assert_eq!(next_number(&mut subscription).await, number);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_no_hello_closes_the_connection() {
    let broker = broker_with(|_| {}).await;
    let good = client_of(&broker).await;
    let too_new = Frame::Hello(Hello {
        min_version: 9000,
        max_version: 9001,
        features: felix_wire::REQUIRED_FEATURES,
        agent: String::new(),
        auth: AuthMethod::None,
        token: Bytes::new(),
    });
    let huge = FrameHead {
        kind: FrameKind::Hello,
        length: u32::MAX,
    }
    .to_bytes();
    for (first, code) in [
        (Bytes::from_static(&[0xff; 64]), ErrorCode::FrameTooLarge),
        (
            Bytes::from_static(&[0x7f, 0x7f, 0, 0, 0, 0]),
            ErrorCode::UnknownFrame,
        ),
        (Bytes::copy_from_slice(&huge), ErrorCode::FrameTooLarge),
        (encoded(&open_publish(7)), ErrorCode::ProtocolViolation),
        (encoded(&too_new), ErrorCode::UnsupportedVersion),
    ] {
        let (_endpoint, connection) = connect(&broker).await;
        let (mut send, _recv) = within(connection.open_bi()).await.unwrap();
        within(send.write_all(&first)).await.unwrap();
        closed_with(&connection, code).await;
    }
    // Cut inside the frame.
    let (_endpoint, connection) = connect(&broker).await;
    let (mut send, _recv) = within(connection.open_bi()).await.unwrap();
    within(send.write_all(&encoded(&hello())[..9])).await.unwrap();
    send.finish().unwrap();
    closed_with(&connection, ErrorCode::ProtocolViolation).await;
    serves(&good, 1).await;
    broker.shutdown().await;
}

#[tokio::test]
async fn a_client_before_0_7_is_refused_with_the_remedy() {
    /// What every client of 0.6.0 has in its hello.
    const FEATURES_OF_0_6: u64 = 0x0002_efff;
    let broker = broker_with(|_| {}).await;
    let mut first = hello();
    if let Frame::Hello(hello) = &mut first {
        hello.features = FEATURES_OF_0_6;
    }
    let (_endpoint, connection) = connect(&broker).await;
    let (mut send, _recv) = within(connection.open_bi()).await.unwrap();
    within(send.write_all(&encoded(&first))).await.unwrap();
    closed_with(&connection, ErrorCode::UnsupportedVersion).await;
    let reason = connection.close_reason().unwrap().to_string();
    assert!(
        reason.contains("needs a client of 0.7.0 or later; upgrade this program"),
        "{reason}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_that_begins_with_nonsense_closes_the_connection() {
    let broker = broker_with(|_| {}).await;
    let good = client_of(&broker).await;
    for first in [
        hello(),
        Frame::Acks(felix_wire::Acks::take_from(&mut Vec::new())),
        Frame::Publish(Bytes::from_static(b"x")),
    ] {
        let (_endpoint, connection, _control, _answers) = greeted(&broker).await;
        let (mut send, _recv) = within(connection.open_bi()).await.unwrap();
        within(send.write_all(&encoded(&first))).await.unwrap();
        closed_with(&connection, ErrorCode::ProtocolViolation).await;
    }
    serves(&good, 2).await;
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bad_batches_are_refused_one_by_one_and_good_ones_between_them_are_stored() {
    let broker = broker_with(|spec| {
        spec.ring_bytes = 1 << 20;
        spec.slow_subscriber.window_bytes = 1 << 20;
    })
    .await;
    let (_endpoint, connection, _control, _answers) = greeted(&broker).await;
    let (mut send, mut recv) = within(connection.open_bi()).await.unwrap();
    within(send.write_all(&encoded(&open_publish(7)))).await.unwrap();
    let Frame::PublishOpened(opened) = read_frame(&mut recv).await else {
        panic!("not opened")
    };

    let mut damaged = batch(7, 0, b"damaged");
    let last = damaged.len() - 1;
    damaged[last] ^= 1;
    let mut too_large = BytesMut::new();
    too_large.extend_from_slice(
        &FrameHead {
            kind: FrameKind::Publish,
            length: opened.max_batch_bytes + 1,
        }
        .to_bytes(),
    );
    too_large.resize(too_large.len() + opened.max_batch_bytes as usize + 1, 0);
    let optional = Frame::Optional {
        kind: 0x9999,
        body: Bytes::from_static(b"to be skipped"),
    };
    let frames = [
        (batch(7, 0, b"first"), Ok(0)),
        (damaged, Err(ErrorCode::InvalidBatch)),
        (batch(8, 1, b"of another producer"), Err(ErrorCode::InvalidBatch)),
        (
            BytesMut::from(&encoded(&Frame::Publish(Bytes::from_static(b"no batch")))[..]),
            Err(ErrorCode::InvalidBatch),
        ),
        (too_large, Err(ErrorCode::BatchTooLarge)),
        (batch(7, 5, b"too early"), Err(ErrorCode::SequenceGap)),
        (batch(7, 0, b"first"), Ok(0)),
        (batch(7, 1, b"second"), Ok(1)),
    ];
    let mut responses = Vec::new();
    for (bytes, _) in &frames {
        within(send.write_all(&encoded(&optional))).await.unwrap();
        within(send.write_all(bytes)).await.unwrap();
    }
    while responses.len() < frames.len() {
        let Frame::Acks(acks) = read_frame(&mut recv).await else {
            panic!("no acks")
        };
        responses.extend(acks.into_entries());
    }
    for (response, (_, expected)) in responses.iter().zip(&frames) {
        let response = response
            .as_ref()
            .map(|ack| ack.base_offset.0)
            .map_err(|refusal| refusal.code);
        assert_eq!(response, *expected);
    }
    let text = broker.metrics_text();
    assert_eq!(
        metric(&text, "felix_publish_requests_total{result=\"InvalidBatch\"}"),
        Some(3)
    );
    assert_eq!(
        metric(&text, "felix_memory_used_bytes{share=\"in_flight\"}"),
        Some(0)
    );
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_that_breaks_off_gives_its_memory_back() {
    let broker = broker_with(|_| {}).await;
    let good = client_of(&broker).await;
    let (_endpoint, connection, _control, _answers) = greeted(&broker).await;
    let (mut send, mut recv) = within(connection.open_bi()).await.unwrap();
    within(send.write_all(&encoded(&open_publish(7)))).await.unwrap();
    read_frame(&mut recv).await;
    let head = FrameHead {
        kind: FrameKind::Publish,
        length: 1 << 20,
    };
    within(send.write_all(&head.to_bytes())).await.unwrap();
    within(send.write_all(&[0; 1000])).await.unwrap();
    let used = "felix_memory_used_bytes{share=\"in_flight\"}";
    within(async {
        while metric(&broker.metrics_text(), used) != Some(1 << 20) {
            tokio::task::yield_now().await;
        }
    })
    .await;
    serves(&good, 3).await;
    connection.close(0u32.into(), b"gone");
    within(async {
        while metric(&broker.metrics_text(), used) != Some(0) {
            tokio::task::yield_now().await;
        }
    })
    .await;
    broker.shutdown().await;
}

/// A broker that forwards a publisher does this, and passes the response on.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reset_with_a_transient_error_is_no_protocol_violation() {
    let broker = broker_with(|_| {}).await;
    let (_endpoint, connection, _control, _answers) = greeted(&broker).await;
    for (sent, expected) in [
        (ErrorCode::Overloaded, ErrorCode::Overloaded),
        (ErrorCode::Fenced, ErrorCode::ProtocolViolation),
    ] {
        let (mut send, mut recv) = within(connection.open_bi()).await.unwrap();
        within(send.write_all(&encoded(&open_publish(7)))).await.unwrap();
        read_frame(&mut recv).await;
        send.reset(sent.to_wire().into()).unwrap();
        let Frame::Error(error) = read_frame(&mut recv).await else {
            panic!("no error")
        };
        assert_eq!(error.code, expected);
    }
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unknown_shard_and_a_start_beyond_the_end_are_refused_on_their_stream() {
    let broker = broker_with(|_| {}).await;
    let (_endpoint, connection, _control, _answers) = greeted(&broker).await;
    let subscribe = |shard, start| {
        Frame::Subscribe(Subscribe::new(
            StreamName::new(STREAM).unwrap(),
            ShardId(shard),
            start,
        ))
    };
    for (frame, code) in [
        (subscribe(5, Start::Latest), ErrorCode::UnknownShard),
        (
            subscribe(0, Start::Offset(felix_wire::Offset(1))),
            ErrorCode::StartBeyondEnd,
        ),
    ] {
        let (mut send, mut recv) = within(connection.open_bi()).await.unwrap();
        within(send.write_all(&encoded(&frame))).await.unwrap();
        let Frame::Error(error) = read_frame(&mut recv).await else {
            panic!("taken")
        };
        assert_eq!(error.code, code);
    }
    // The connection is as good as before.
    let (mut send, mut recv) = within(connection.open_bi()).await.unwrap();
    within(send.write_all(&encoded(&subscribe(0, Start::Latest))))
        .await
        .unwrap();
    assert!(matches!(read_frame(&mut recv).await, Frame::Subscribed(_)));
    // The broker would otherwise buffer an incomplete frame for as long as the subscription lasts.
    let long = FrameHead {
        kind: FrameKind::Credit,
        length: 5000,
    };
    within(send.write_all(&long.to_bytes())).await.unwrap();
    let Frame::Error(error) = read_frame(&mut recv).await else {
        panic!("taken")
    };
    assert_eq!(error.code, ErrorCode::FrameTooLarge);
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn credit_bounds_what_is_sent_and_more_credit_resumes() {
    let broker = broker_with(|_| {}).await;
    let good = client_of(&broker).await;
    let (_endpoint, connection, _control, _answers) = greeted(&broker).await;
    let (mut send, mut recv) = within(connection.open_bi()).await.unwrap();
    within(send.write_all(&encoded(&subscribe(None, 1))))
        .await
        .unwrap();
    read_frame(&mut recv).await;
    publish(&good, 0..1, 100).await;
    publish(&good, 1..2, 100).await;
    // One byte of credit lets one batch through.
    assert!(matches!(read_frame(&mut recv).await, Frame::Deliver(_)));
    assert_eq!(
        metric(&broker.metrics_text(), "felix_subscribe_records_total"),
        Some(1)
    );
    within(send.write_all(&encoded(&Frame::Credit(felix_wire::Credit { limit: 1 << 20 }))))
        .await
        .unwrap();
    assert!(matches!(read_frame(&mut recv).await, Frame::Deliver(_)));
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_with_the_wrong_ca_fails_at_once() {
    let broker = broker_with(|_| {}).await;
    let other = rcgen::generate_simple_self_signed(vec!["localhost".into()]).unwrap();
    let builder = builder(broker.addr(), other.cert.pem());
    let error = within(builder.connect()).await.unwrap_err();
    assert_eq!(error.kind(), felix_client::ErrorKind::DoNotRetry, "{error}");
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_without_a_window_for_responses_does_not_delay_shutdown() {
    let broker = broker_of(
        |settings| settings.shutdown_drain_timeout_ms = Millis(2 * TIMEOUT),
        |_| {},
    )
    .await;
    let (_endpoint, connection, _control, _answers) = greeted_by(&broker, narrow(&broker, 4)).await;
    let Frame::OpenPublish(mut refused) = open_publish(8) else {
        panic!("another frame")
    };
    refused.shard.0 = 99;
    let mut streams = Vec::new();
    for first in [open_publish(7), Frame::OpenPublish(refused), subscribe(None, 0)] {
        let (mut send, mut recv) = within(connection.open_bi()).await.unwrap();
        within(send.write_all(&encoded(&first))).await.unwrap();
        // The broker has started its response.
        within(recv.read_exact(&mut [0])).await.unwrap();
        streams.push((send, recv));
    }
    within(broker.shutdown()).await;
}
