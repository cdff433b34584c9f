//! Tests each limit at its edge: the last item that fits is accepted, the next is rejected with its code and counted, and capacity
//! returns when an item leaves.

use std::{
    future::{Future, poll_fn},
    pin::pin,
    sync::Arc,
    task::Poll,
    time::Duration,
};

use crate::support::{
    STREAM, broker_of, broker_with, broker_with_lanes, by_lane, client_of, metric, publish, until_metric,
    wire::{
        self, Over, Target, batch, batch_with_headers, encoded, greeted, publisher, publisher_again,
        publisher_of, read_frame, responses, subscribe,
    },
    within,
};
use felix_broker::{
    EmbeddedBroker, StreamSpec,
    settings::{Bytes, Settings},
};
use felix_client::{ErrorCode, PublishError, Record, Transport};
use felix_wire::{FRAME_HEAD_LEN, Frame, MAX_HEADER_NAME_BYTES, MAX_RECORD_HEADERS, MAX_STREAM_NAME_BYTES};
use futures::{StreamExt, stream};
use quinn::{ConnectionError, Endpoint, TransportConfig};
use tokio::net::UdpSocket;

/// The smallest budget: 132 connections and 64 handshakes.
fn small(settings: &mut Settings) {
    settings.memory_budget = Some(Bytes(32 << 20));
}

fn refusals(limit: &str) -> String {
    format!("felix_limit_refusals_total{{limit=\"{limit}\"}}")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connections() {
    let broker = broker_of(|settings| settings.max_connections = 2, |_| {}).await;
    let first = greeted(&broker).await;
    let _second = greeted(&broker).await;
    let endpoint = Endpoint::client(([127, 0, 0, 1], 0).into()).unwrap();
    let config = wire::config(&Target::ca_pem(&broker));
    let third = endpoint.connect_with(config, broker.addr(), "localhost").unwrap();
    let refused = within(third).await.unwrap_err();
    assert!(
        matches!(refused, ConnectionError::ConnectionClosed(_)),
        "{refused}"
    );
    assert_eq!(metric(&broker.metrics_text(), &refusals("connections")), Some(1));
    let used = "felix_memory_used_bytes{share=\"connections\"}";
    let held = metric(&broker.metrics_text(), used).unwrap();
    first.1.close(0u32.into(), b"");
    until_metric(&broker, used, |now| now <= held / 2).await;
    greeted(&broker).await;
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_vanished_gives_its_permit_to_a_new_one() {
    let broker = broker_of(|settings| settings.max_connections = 2, |_| {}).await;
    let quiet = greeted(&broker).await;
    // Dropping its runtime keeps this client from sending a close.
    let gone = tokio::task::block_in_place(|| {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let client = runtime.block_on(greeted(&Over(Transport::Udp, &broker)));
        runtime.shutdown_background();
        client
    });
    let endpoint = Endpoint::client(([127, 0, 0, 1], 0).into()).unwrap();
    let config = wire::config(&Target::ca_pem(&broker));
    let come = || {
        endpoint
            .connect_with(config.clone(), broker.addr(), "localhost")
            .unwrap()
    };
    let newcomer = within(async {
        loop {
            if let Ok(connection) = come().await {
                return connection;
            }
        }
    })
    .await;
    // QUIC's idle timeout would have freed the permit too, but much later and without this count.
    until_metric(&broker, "felix_connections_lost_total", |lost| lost > 0).await;
    let lost = metric(&broker.metrics_text(), "felix_connections_lost_total");
    assert_eq!(lost, Some(1));
    assert!(
        quiet.1.close_reason().is_none(),
        "a client that responds keeps its connection"
    );
    drop((gone, newcomer));
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn open_streams() {
    let broker = broker_of(small, |_| {}).await;
    let (_endpoint, connection, _control, _answers) = greeted(&broker).await;
    let mut streams = crate::idle_publishers::subscribe_until_refused(&connection).await;
    assert!(streams.len() > 1500, "{}", streams.len());
    let used = "felix_memory_used_bytes{share=\"connections\"}";
    let budget = "felix_memory_budget_bytes{share=\"connections\"}";
    let text = broker.metrics_text();
    assert!(metric(&text, used).unwrap() <= metric(&text, budget).unwrap());
    let (mut send, mut recv) = within(connection.open_bi()).await.unwrap();
    within(send.write_all(&encoded(&subscribe(None, 1)))).await.ok();
    let Frame::Error(refused) = read_frame(&mut recv).await else {
        panic!("the subscription is not refused")
    };
    assert_eq!(refused.code, ErrorCode::Overloaded);
    assert_eq!(metric(&broker.metrics_text(), &refusals("streams")), Some(2));
    assert!(text.contains("felix_connections_used_ratio 0.99"), "{text}");
    // Subscriptions leave room for publishers, also if there has never been one.
    let mut publishers = Vec::new();
    for producer in 0..100 {
        publishers.push(publisher_of(&connection, producer).await);
    }
    // A new client can still publish and subscribe after one connection has taken all shared permits.
    let newcomer = client_of(&broker).await;
    let _reading = within(newcomer.subscribe(STREAM).open()).await.unwrap();
    publish(&newcomer, 0..1, 100).await;
    // The control stream needs no permit. A permit is free again when a QUIC stream ends.
    let held = metric(&broker.metrics_text(), used).unwrap();
    streams.pop();
    until_metric(&broker, used, |now| now < held).await;
    let (mut send, mut recv) = within(connection.open_bi()).await.unwrap();
    within(send.write_all(&encoded(&subscribe(None, 1))))
        .await
        .unwrap();
    assert!(matches!(read_frame(&mut recv).await, Frame::Subscribed(_)));
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_quic_keeps_for_streams_that_were_open() {
    /// The connection's limit of QUIC streams rises from 64 to 512.
    const KEPT_BYTES: u64 = (512 - 64) * 100;
    let broker = broker_of(small, |_| {}).await;
    let (_endpoint, connection, _control, _answers) = greeted(&broker).await;
    let used = "felix_memory_used_bytes{share=\"connections\"}";
    let kept = "felix_socket_memory_used_bytes{part=\"small\"}";
    let kept_before = metric(&broker.metrics_text(), kept).unwrap();
    let before = metric(&broker.metrics_text(), used).unwrap();
    let mut streams = Vec::new();
    for producer in 0..200 {
        streams.push(publisher_of(&connection, producer).await);
    }
    drop(streams);
    until_metric(&broker, used, |now| now == before).await;
    until_metric(&broker, kept, |now| now == kept_before + KEPT_BYTES).await;
    connection.close(0u32.into(), b"");
    until_metric(&broker, used, |now| now == 0).await;
    until_metric(&broker, kept, |now| now == 0).await;
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_permits_need_a_validated_address() {
    let broker = broker_of(|settings| settings.max_connections = 2, |_| {}).await;
    // In a burst, several first packets are queued before one of them has a permit.
    let (hole, pending) = half_open(&broker, 16).await;
    assert_eq!(metric(&broker.metrics_text(), "felix_connections"), Some(0));
    greeted(&broker).await;
    drop((hole, pending));
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn publishers_and_subscriptions_of_a_connection() {
    /// The control stream is one of them.
    const STREAMS: u128 = 4096;
    let broker = broker_of(|settings| settings.memory_budget = Some(Bytes(1 << 30)), |_| {}).await;
    let (_endpoint, connection, _control, _answers) = greeted(&broker).await;
    let mut open = Vec::new();
    for number in 1..STREAMS {
        if number % 2 == 0 {
            let (mut send, mut recv) = within(connection.open_bi()).await.unwrap();
            within(send.write_all(&encoded(&subscribe(None, 1))))
                .await
                .unwrap();
            assert!(matches!(read_frame(&mut recv).await, Frame::Subscribed(_)));
            open.push((send, recv));
        } else {
            open.push(publisher_of(&connection, number).await);
        }
    }
    // The broker doubles the limit whenever three quarters of it are in use. Another doubling would have arrived long ago.
    let mut further = pin!(connection.open_bi());
    let waits = poll_fn(|context| Poll::Ready(further.as_mut().poll(context).is_pending())).await;
    assert!(waits, "there are as many as there may be");
    // QUIC raises a client's stream limit once an eighth of its streams have closed.
    open.truncate(open.len() - STREAMS as usize / 7);
    let (mut send, mut recv) = within(further).await.unwrap();
    within(send.write_all(&encoded(&wire::open_publish(STREAMS))))
        .await
        .unwrap();
    assert!(matches!(read_frame(&mut recv).await, Frame::PublishOpened(_)));
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn subscriptions_of_a_shard() {
    const SUBSCRIPTIONS: usize = 10_000;
    const CONNECTIONS: usize = 4;
    let broker = broker_of(|settings| settings.memory_budget = Some(Bytes(1 << 30)), |_| {}).await;
    let subscribe = encoded(&subscribe(None, 1));
    let mut clients = Vec::new();
    let mut open = Vec::new();
    for _ in 0..CONNECTIONS {
        let client = greeted(&broker).await;
        for _ in 0..SUBSCRIPTIONS / CONNECTIONS {
            let (mut send, recv) = within(client.1.open_bi()).await.unwrap();
            within(send.write_all(&subscribe)).await.unwrap();
            open.push((send, recv));
        }
        clients.push(client);
    }
    for (_send, recv) in &mut open {
        assert!(matches!(read_frame(recv).await, Frame::Subscribed(_)));
    }
    let (mut send, mut recv) = within(clients[0].1.open_bi()).await.unwrap();
    within(send.write_all(&subscribe)).await.unwrap();
    let refused = read_frame(&mut recv).await;
    assert!(matches!(&refused, Frame::Error(error) if error.code == ErrorCode::TooManySubscriptions));
    let counted = metric(&broker.metrics_text(), &refusals("subscriptions"));
    assert_eq!(counted, Some(1));
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn producers() {
    const PRODUCERS: u64 = 16_384;
    let broker = broker_with(|_| {}).await;
    let (_endpoint, connection, _control, _answers) = greeted(&broker).await;
    let (mut staying, mut staying_recv) = publisher_of(&connection, 0).await;
    within(staying.write_all(&batch(0, 0, b"first"))).await.unwrap();
    assert_eq!(responses(&mut staying_recv, 1).await, [Ok(0)]);
    let come_and_go = async |producer: u64| {
        let (mut send, mut recv) = publisher_of(&connection, producer.into()).await;
        within(send.write_all(&batch(producer.into(), 0, b"first")))
            .await
            .unwrap();
        assert!(matches!(responses(&mut recv, 1).await[..], [Ok(_)]));
        send.finish().unwrap();
        assert!(within(recv.read_to_end(0)).await.unwrap().is_empty());
    };
    // This is one more closed producer than the shard remembers. Only the order of the first two matters.
    come_and_go(1).await;
    come_and_go(2).await;
    stream::iter(3..=PRODUCERS + 1)
        .for_each_concurrent(16, &come_and_go)
        .await;
    within(staying.write_all(&batch(0, 1, b"second"))).await.unwrap();
    assert_eq!(responses(&mut staying_recv, 1).await, [Ok(PRODUCERS + 2)]);
    for (producer, response) in [
        (1, Err(ErrorCode::UnknownProducer)),
        (2, Ok(PRODUCERS + 3)),
        (PRODUCERS + 1, Ok(PRODUCERS + 4)),
    ] {
        let (mut send, mut recv) = publisher_again(&connection, producer.into()).await;
        within(send.write_all(&batch(producer.into(), 1, b"second")))
            .await
            .unwrap();
        assert_eq!(responses(&mut recv, 1).await, [response]);
    }
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn headers_and_their_names() {
    let broker = broker_with(|_| {}).await;
    let (_endpoint, connection, _control, _answers) = greeted(&broker).await;
    let (mut send, mut recv) = publisher(&connection).await;
    let longest = "n".repeat(MAX_HEADER_NAME_BYTES);
    let too_long = "n".repeat(MAX_HEADER_NAME_BYTES + 1);
    for (sequence, names, response) in [
        (
            0,
            &["h"; MAX_RECORD_HEADERS + 1][..],
            Err(ErrorCode::InvalidBatch),
        ),
        (0, &["h"; MAX_RECORD_HEADERS][..], Ok(0)),
        (1, &[too_long.as_str()][..], Err(ErrorCode::InvalidBatch)),
        (1, &[longest.as_str()][..], Ok(1)),
    ] {
        let batch = batch_with_headers(7, sequence, names);
        within(send.write_all(&batch)).await.unwrap();
        assert_eq!(responses(&mut recv, 1).await, [response], "{} names", names.len());
    }
    // Our own client does not even send them.
    let client = client_of(&broker).await;
    let own = within(client.publisher(STREAM).open()).await.unwrap();
    let of = |name, count| {
        let record = Record::new("v");
        (0..count).fold(record, |record, _| record.header(name, "v"))
    };
    for record in [of("h", MAX_RECORD_HEADERS + 1), of(&too_long, 1)] {
        let refused = within(own.send(record)).await.unwrap_err();
        assert!(matches!(refused, PublishError::Record { .. }), "{refused}");
    }
    let sent = within(own.send(of(&longest, MAX_RECORD_HEADERS))).await.unwrap();
    assert_eq!(within(sent).await.unwrap().offset, 2);
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn names_of_streams() {
    let broker = broker_with(|_| {}).await;
    let client = client_of(&broker).await;
    let longest = "n".repeat(MAX_STREAM_NAME_BYTES);
    let too_long = "n".repeat(MAX_STREAM_NAME_BYTES + 1);
    broker
        .create_stream(&longest, StreamSpec::memory())
        .await
        .unwrap();
    assert!(
        broker
            .create_stream(&too_long, StreamSpec::memory())
            .await
            .is_err()
    );
    let publisher = within(client.publisher(&longest).open()).await.unwrap();
    let sent = within(publisher.send(Record::new("fits"))).await.unwrap();
    assert_eq!(within(sent).await.unwrap().offset, 0);
    assert!(within(client.publisher(&too_long).open()).await.is_err());
    assert!(within(client.subscribe(&too_long).open()).await.is_err());
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn handshakes_under_way_are_counted_over_all_lanes() {
    const LANES: u8 = 4;
    const EIGHTH: u64 = 8;
    let broker = broker_with_lanes(LANES, small).await;
    let bytes = metric(
        &broker.metrics_text(),
        "felix_memory_budget_bytes{share=\"handshakes\"}",
    );
    let each = bytes.unwrap() / (8 * EIGHTH);
    let (hole, pending) = half_open(&broker, 64).await;
    // With a limit for each lane, each would have admitted an eighth. Lanes check the shared limit concurrently, so each may exceed it by
    // one.
    let text = broker.metrics_text();
    let used = metric(&text, "felix_memory_used_bytes{share=\"handshakes\"}").unwrap();
    assert!(
        used <= (EIGHTH + u64::from(LANES)) * each,
        "{used} of {each} each"
    );
    assert_eq!(
        by_lane(&text, "felix_lane_received_bytes_total").len(),
        usize::from(LANES)
    );
    publish(&client_of(&broker).await, 0..1, 100).await;
    drop((hole, pending));
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn handshakes_under_way() {
    let broker = broker_of(small, |_| {}).await;
    let (hole, pending) = half_open(&broker, 64).await;
    // Above an eighth of the limit, clients must validate their address with a QUIC Retry. A good client can.
    assert!(metric(&broker.metrics_text(), &refusals("retry")).unwrap() > 0);
    let good = client_of(&broker).await;
    publish(&good, 0..1, 100).await;
    drop((hole, pending));
    broker.shutdown().await;
}

/// Starts handshakes whose responses are dropped.
async fn half_open(broker: &EmbeddedBroker, count: usize) -> (UdpSocket, Vec<quinn::Connecting>) {
    let hole = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let endpoint = Endpoint::client(([127, 0, 0, 1], 0).into()).unwrap();
    let config = wire::config(&Target::ca_pem(broker));
    let to = hole.local_addr().unwrap();
    let connecting = |_| endpoint.connect_with(config.clone(), to, "localhost").unwrap();
    let pending = (0..count).map(connecting).collect();
    let mut datagram = vec![0; 2048];
    while metric(&broker.metrics_text(), &refusals("retry")) == Some(0) {
        let (length, _) = within(hole.recv_from(&mut datagram)).await.unwrap();
        hole.send_to(&datagram[..length], broker.addr()).await.unwrap();
    }
    (hole, pending)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn record_size() {
    let broker = broker_of(|settings| settings.max_record_bytes = Bytes(1000), |_| {}).await;
    let (_endpoint, connection, _control, _answers) = greeted(&broker).await;
    let (mut send, mut recv) = publisher(&connection).await;
    within(send.write_all(&batch(7, 0, &[1; 1001]))).await.unwrap();
    within(send.write_all(&batch(7, 0, &[1; 1000]))).await.unwrap();
    let mut responses = Vec::new();
    while responses.len() < 2 {
        let Frame::Acks(acks) = read_frame(&mut recv).await else {
            panic!("no acks")
        };
        responses.extend(acks.into_entries());
    }
    let refusal = responses[0].unwrap_err();
    assert_eq!((refusal.code, refusal.detail), (ErrorCode::RecordTooLarge, 1000));
    assert_eq!(responses[1].unwrap().base_offset.0, 0);
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batch_size() {
    let broker = broker_with(|spec| {
        spec.ring_bytes = 64 << 10;
        spec.slow_subscriber.window_bytes = 4 << 10;
    })
    .await;
    let (_endpoint, connection, _control, _answers) = greeted(&broker).await;
    let (mut send, mut recv) = within(connection.open_bi()).await.unwrap();
    within(send.write_all(&encoded(&wire::open_publish(7))))
        .await
        .unwrap();
    let Frame::PublishOpened(opened) = read_frame(&mut recv).await else {
        panic!("not opened")
    };
    let largest = opened.max_batch_bytes as usize;
    let overhead = batch(7, 0, &[1; 60_000]).len() - 60_000;
    let value = FRAME_HEAD_LEN + largest - overhead;
    let fits = batch(7, 0, &vec![1; value]);
    assert_eq!(fits.len(), FRAME_HEAD_LEN + largest);
    within(send.write_all(&batch(7, 0, &vec![1; value + 1])))
        .await
        .unwrap();
    within(send.write_all(&fits)).await.unwrap();
    let mut responses = Vec::new();
    while responses.len() < 2 {
        let Frame::Acks(acks) = read_frame(&mut recv).await else {
            panic!("no acks")
        };
        responses.extend(acks.into_entries());
    }
    let refusal = responses[0].unwrap_err();
    assert_eq!(
        (refusal.code, refusal.detail),
        (ErrorCode::BatchTooLarge, largest as u64)
    );
    assert_eq!(responses[1].unwrap().base_offset.0, 0);
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn record_size_of_open_publishers_when_the_ring_is_resized() {
    let spec = |ring_bytes| {
        let mut spec = StreamSpec {
            ring_bytes,
            ..StreamSpec::memory()
        };
        spec.slow_subscriber.window_bytes = 4 << 10;
        spec
    };
    let broker = broker_with(|default| *default = spec(64 << 10)).await;
    let client = client_of(&broker).await;
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    let large = vec![1; 100 << 10];
    let refused = within(publisher.send(Record::new(&large[..]))).await;
    assert!(matches!(refused, Err(PublishError::RecordTooLarge { .. })));
    let mut acks = Vec::new();
    for _ in 0..100 {
        acks.push(within(publisher.send(Record::new("under way"))).await.unwrap());
    }
    within(broker.create_stream(STREAM, spec(1 << 20))).await.unwrap();
    let taken = within(async {
        loop {
            match publisher.send(Record::new(&large[..])).await {
                Err(PublishError::RecordTooLarge { .. }) => tokio::task::yield_now().await,
                taken => return taken,
            }
        }
    });
    acks.push(taken.await.unwrap());
    for (offset, ack) in (0..).zip(acks) {
        assert_eq!(within(ack).await.unwrap().offset, offset);
    }
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_time() {
    let broker = broker_with(|_| {}).await;
    let mut config = wire::config(&Target::ca_pem(&broker));
    let mut transport = TransportConfig::default();
    // The shorter idle timeout of both sides applies, and the broker's is too long for a test.
    transport.max_idle_timeout(Some(Duration::from_secs(4).try_into().unwrap()));
    config.transport_config(Arc::new(transport));
    let (_endpoint, connection, _control, _answers) = wire::greeted_by(&broker, config).await;
    until_metric(&broker, "felix_connections", |present| present == 1).await;
    // The client sends nothing, not even a close.
    let ended = within(connection.closed()).await;
    assert!(matches!(ended, ConnectionError::TimedOut), "{ended}");
    until_metric(&broker, "felix_connections", |present| present == 0).await;
    broker.shutdown().await;
}

#[tokio::test]
async fn a_refused_subscriber_gives_its_connection_to_a_new_client() {
    let two_connections = |settings: &mut Settings| {
        small(settings);
        settings.max_connections = 2;
    };
    let broker = broker_of(two_connections, |_| {}).await;
    let (_endpoint, served, _control, _answers) = greeted(&broker).await;
    let _streams = crate::idle_publishers::subscribe_until_refused(&served).await;
    let (_endpoint, refused, _control, _answers) = greeted(&broker).await;
    drop(crate::idle_publishers::subscribe_until_refused(&refused).await);
    let newcomer = client_of(&broker).await;
    within(newcomer.publisher(STREAM).open()).await.unwrap();
    within(refused.closed()).await;
    assert!(served.close_reason().is_none());
}
