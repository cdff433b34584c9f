//! Clients cannot make the broker exceed its memory budget by not reading or not sending. This covers the rings with the batches that
//! slow subscriptions pin, the batches in flight, and what waits unread in a client.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::wildcard_enum_match_arm,
    reason = "a failed expectation is how a test fails"
)]

use std::time::Duration;

use crate::support::{
    STREAM, TIMEOUT, broker_of, broker_with, builder, client_of, metric, next, next_number, number_of,
    numbered, publish, publish_with, until_metric,
    wire::{
        self, Over, batch, encoded, greeted, greeted_by, narrow, publisher, publisher_of, read_frame,
        responses, subscribe,
    },
    within,
};
use bytes::BytesMut;
use felix_broker::{
    EmbeddedBroker, OverloadPolicy, StreamSpec,
    settings::{Bytes, Millis, Settings},
};
use felix_client::{
    Client, Delivery, ErrorCode, Lost, PublishError, Record, SlowPolicy, SubscribeError, Transport,
};
use felix_wire::{Frame, FrameHead, FrameKind, Start};
use quinn::{Connection, RecvStream, SendStream};

const RECORD: usize = 32 << 10;
/// A record that nearly fills the largest batch under [`small`]. [`STALLED`] of them exceed the rings' share.
const LARGE: usize = 900 << 10;
const STALLED: u64 = 20;
const RINGS: &str = "felix_memory_used_bytes{share=\"rings\"}";
const RINGS_BUDGET: &str = "felix_memory_budget_bytes{share=\"rings\"}";
const IN_FLIGHT: &str = "felix_memory_used_bytes{share=\"in_flight\"}";
const IN_FLIGHT_BUDGET: &str = "felix_memory_budget_bytes{share=\"in_flight\"}";

/// An `Acks` frame has at least 18 bytes.
const LESS_THAN_AN_ACK: u32 = 16;

/// The smallest budget: rings of 12 MiB, 2 MiB in flight.
fn small(settings: &mut Settings) {
    settings.memory_budget = Some(Bytes(32 << 20));
    settings.block_timeout_ms = Millis(Duration::from_millis(200));
}

/// The smallest budget, with a block timeout so long that no client is ended during a test.
fn long_timeout(settings: &mut Settings) {
    small(settings);
    settings.block_timeout_ms = Millis(2 * TIMEOUT);
}

fn large_window(spec: &mut StreamSpec) {
    spec.ring_bytes = 8 << 20;
    spec.slow_subscriber.window_bytes = 8 << 20;
    spec.slow_subscriber.allow_block = true;
}

fn small_ring(spec: &mut StreamSpec) {
    spec.ring_bytes = 2 << 20;
    spec.slow_subscriber.window_bytes = 4 << 10;
}

fn value(broker: &EmbeddedBroker, series: &str) -> u64 {
    metric(&broker.metrics_text(), series).unwrap()
}

async fn client_with_buffer(broker: &EmbeddedBroker, unread_bytes: u64) -> Client {
    let builder = builder(broker.addr(), broker.ca_pem()).unread_bytes(unread_bytes);
    within(builder.connect()).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn subscriptions_that_are_not_read_do_not_starve_others_and_receive_only_their_credit() {
    const UNREAD: u64 = 20;
    const RECORDS: u64 = 512;
    const PROMISED: u64 = 2 << 20;
    let broker = broker_with(large_window).await;
    let client = client_with_buffer(&broker, PROMISED).await;
    let mut unread = Vec::new();
    for _ in 0..UNREAD {
        unread.push(within(client.subscribe(STREAM).open()).await.unwrap());
    }
    let mut reading = within(client.subscribe(STREAM).policy(SlowPolicy::Block).open())
        .await
        .unwrap();
    let other = client_of(&broker).await;
    let publishing = tokio::spawn(async move { publish(&other, 0..RECORDS, RECORD).await });
    for expected in 0..RECORDS {
        assert_eq!(next_number(&mut reading).await, expected);
    }
    within(publishing).await.unwrap();
    let frame = 300 << 10;
    let read = RECORDS * (RECORD as u64 + 1000);
    let handed_out = value(&broker, "felix_subscribe_bytes_total");
    // Each subscription may get the minimum credit of 64 KiB beyond the client's budget, and one more frame.
    assert!(
        handed_out <= read + PROMISED + UNREAD * ((64 << 10) + frame),
        "{handed_out}"
    );
    assert!(handed_out < 3 * read, "it would be {} without credit", 21 * read);
    drop(unread);
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn windows_of_many_streams_shrink_to_fit_the_share_and_every_loss_is_reported() {
    const STREAMS: u64 = 6;
    const RECORDS: u64 = 256;
    let broker = broker_of(small, large_window).await;
    let mut spec = StreamSpec::memory();
    large_window(&mut spec);
    let client = client_with_buffer(&broker, 0).await;
    let other = client_of(&broker).await;
    let mut slow = Vec::new();
    for number in 0..STREAMS {
        let name = format!("orders-{number}");
        broker.create_stream(&name, spec.clone()).await.unwrap();
        let policy = if number % 2 == 0 {
            SlowPolicy::DropNew
        } else {
            SlowPolicy::DropOld
        };
        let subscription = within(client.subscribe(&name).policy(policy).open())
            .await
            .unwrap();
        slow.push((name, policy, subscription));
    }
    let mut publishers = Vec::new();
    for (name, ..) in &slow {
        publishers.push(within(other.publisher(name).open()).await.unwrap());
    }
    for number in 0..RECORDS {
        for publisher in &publishers {
            let sent = within(publisher.send(Record::new(numbered(number, RECORD))))
                .await
                .unwrap();
            within(sent).await.unwrap();
        }
        let used = value(&broker, RINGS);
        let budget = value(&broker, RINGS_BUDGET);
        // One batch may be stored before older ones are evicted.
        assert!(used <= budget + RECORD as u64 + 1000, "{used} of {budget}");
    }
    for (name, policy, mut subscription) in slow {
        let series = format!(
            "felix_subscribe_dropped_total{{stream=\"{name}\",policy=\"{}\"}}",
            policy.as_str()
        );
        let open = value(&broker, &series);
        assert!(open > 0, "six windows of 8 MiB do not fit");
        let mut seen = 0;
        let mut lost = 0;
        while seen + lost < RECORDS {
            match next(&mut subscription).await {
                Delivery::Record(record) => {
                    assert_eq!(number_of(&record.value), seen + lost);
                    seen += 1;
                }
                Delivery::Gap(gap) => {
                    let Lost::Exactly(records) = gap.lost else {
                        panic!("{gap:?}")
                    };
                    lost += records;
                }
            }
        }
        assert_eq!((seen + lost, value(&broker, &series)), (RECORDS, lost));
    }
    broker.shutdown().await;
}

/// Fills the rings' share with what subscriptions of policy `block` have not read.
async fn fill_rings_with_blocked_records(broker: &EmbeddedBroker) -> Vec<felix_client::Subscription> {
    let mut spec = StreamSpec::memory();
    large_window(&mut spec);
    let client = client_with_buffer(broker, 0).await;
    let other = client_of(broker).await;
    let mut held = Vec::new();
    for number in 0..3 {
        let name = format!("held-{number}");
        broker.create_stream(&name, spec.clone()).await.unwrap();
        let subscription = client.subscribe(&name).policy(SlowPolicy::Block).open();
        held.push(within(subscription).await.unwrap());
        let publisher = within(other.publisher(&name).open()).await.unwrap();
        let budget = value(broker, RINGS_BUDGET);
        // 7 MiB each stay below the window.
        for number in 0..7 * (1 << 20) / RECORD as u64 {
            if value(broker, RINGS) > budget {
                return held;
            }
            let sent = within(publisher.send(Record::new(numbered(number, RECORD))))
                .await
                .unwrap();
            within(sent).await.unwrap();
        }
    }
    panic!("three times 7 MiB are more than 12 MiB")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn publishers_are_paced_while_memory_is_used_up_and_a_subscription_that_holds_it_is_ended() {
    let broker = broker_of(small, |_| {}).await;
    let good = client_of(&broker).await;
    let held = fill_rings_with_blocked_records(&broker).await;
    // This publisher waits until subscriptions that hold the memory are ended for not reading.
    publish(&good, 0..10, 100).await;
    // Only as many are ended as needed, so the test waits for the first.
    let mut ended = tokio::task::JoinSet::new();
    for mut subscription in held {
        ended.spawn(async move {
            loop {
                if let Err(error) = subscription.next().await {
                    break error;
                }
            }
        });
    }
    match within(ended.join_next()).await.unwrap().unwrap() {
        SubscribeError::Refused { code, .. } => assert_eq!(code, ErrorCode::TooSlow),
        other => panic!("{other}"),
    }
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn closed_publishers_do_not_enlarge_the_receive_window_of_their_connection() {
    let broker = broker_of(long_timeout, |_| {}).await;
    let _held = fill_rings_with_blocked_records(&broker).await;
    let (_endpoint, connection, _control, _answers) = greeted(&broker).await;
    // The last publisher sends a frame that the broker skips. That uses up the flow-control credit that the others had.
    let body = vec![0; 4 << 20].into();
    let read_over = encoded(&Frame::Optional { kind: 1, body });
    for sent in std::iter::repeat_n(&[][..], 100).chain([&read_over[..]]) {
        let (mut send, mut recv) = publisher(&connection).await;
        within(send.write_all(sent)).await.unwrap();
        send.finish().unwrap();
        within(recv.read_to_end(0)).await.unwrap();
    }
    // None of these is read, and each has a window of 1 MiB of its own.
    let mut publishers = Vec::new();
    for producer in 0..16 {
        publishers.push(publisher_of(&connection, producer).await);
    }
    let budget = value(&broker, "felix_memory_budget_bytes{share=\"receive\"}");
    // The window has to grow to half of the budget. Beyond that, a write that waits is given up.
    let timeout = |sent: u64| {
        if sent < budget / 2 {
            TIMEOUT
        } else {
            Duration::from_millis(100)
        }
    };
    let mut unread = 0;
    for (producer, (send, _recv)) in (0..).zip(&mut publishers) {
        let batch = batch(producer, 0, &[0; LARGE]);
        let mut rest = &batch[..];
        // A write returns at once for as many bytes as the broker's flow control allows.
        while !rest.is_empty()
            && let Ok(taken) = tokio::time::timeout(timeout(unread), send.write(rest)).await
        {
            let taken = taken.unwrap();
            rest = &rest[taken..];
            unread += taken as u64;
        }
    }
    assert!((budget / 2..budget).contains(&unread), "{unread} of {budget}");
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_publisher_that_waits_for_memory_learns_that_its_stream_is_deleted() {
    let broker = broker_of(long_timeout, |_| {}).await;
    let _held = fill_rings_with_blocked_records(&broker).await;
    let (_endpoint, connection, _control, _answers) =
        greeted_by(&broker, wire::config(broker.ca_pem())).await;
    let (mut send, mut recv) = publisher(&connection).await;
    within(send.write_all(&batch(7, 0, b"late"))).await.unwrap();
    // After this round trip the batch has reached the broker, so the deletion cannot overtake it.
    let _later = publisher_of(&connection, 8).await;
    within(broker.delete_stream(STREAM)).await.unwrap();
    assert_eq!(responses(&mut recv, 1).await, [Err(ErrorCode::StreamEnded)]);
    assert!(value(&broker, RINGS) > value(&broker, RINGS_BUDGET));
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_that_sheds_refuses_while_memory_is_used_up_and_keeps_the_order() {
    let long_timeout = |settings: &mut Settings| {
        small(settings);
        settings.block_timeout_ms = Millis(Duration::from_secs(30));
    };
    let broker = broker_of(long_timeout, |spec| spec.overload = OverloadPolicy::Shed).await;
    let (_endpoint, connection, _control, _answers) = greeted(&broker).await;
    let (mut send, mut recv) = publisher(&connection).await;
    within(send.write_all(&batch(7, 0, b"first"))).await.unwrap();
    assert_eq!(responses(&mut recv, 1).await, [Ok(0)]);
    let (mut newcomer, mut newcomer_recv) = publisher_of(&connection, 8).await;
    let held = fill_rings_with_blocked_records(&broker).await;
    within(newcomer.write_all(&batch(8, 0, b"its first")))
        .await
        .unwrap();
    assert_eq!(
        responses(&mut newcomer_recv, 1).await,
        [Err(ErrorCode::Overloaded)]
    );
    for sequence in 1..3 {
        within(send.write_all(&batch(7, sequence, b"refused")))
            .await
            .unwrap();
    }
    assert_eq!(responses(&mut recv, 2).await, [Err(ErrorCode::Overloaded); 2]);
    // A retry of a stored batch is not rejected. The client would reuse its sequence number for another record, which would count as a
    // duplicate.
    within(send.write_all(&batch(7, 0, b"first"))).await.unwrap();
    assert_eq!(responses(&mut recv, 1).await, [Ok(0)]);
    let counted = "felix_publish_requests_total{result=\"Overloaded\"}";
    assert_eq!(value(&broker, counted), 3);
    // The client library reports this as an error of the kind `Retry`.
    let good = client_of(&broker).await;
    let publisher = within(good.publisher(STREAM).open()).await.unwrap();
    let sent = within(publisher.send(Record::new("refused"))).await.unwrap();
    let error: PublishError = within(sent).await.unwrap_err();
    assert_eq!(error.kind(), felix_client::ErrorKind::Retry, "{error}");
    drop(held);
    let budget = value(&broker, RINGS_BUDGET);
    until_metric(&broker, RINGS, |used| used <= budget).await;
    // What follows a refused batch is refused until that one comes again.
    for sequence in [2, 1, 2] {
        within(send.write_all(&batch(7, sequence, b"again")))
            .await
            .unwrap();
    }
    assert_eq!(
        responses(&mut recv, 3).await,
        [Err(ErrorCode::SequenceGap), Ok(1), Ok(2)]
    );
    // That also holds if the rejected batch was the producer's first.
    for sequence in [1, 0, 1] {
        within(newcomer.write_all(&batch(8, sequence, b"again")))
            .await
            .unwrap();
    }
    assert_eq!(
        responses(&mut newcomer_recv, 3).await,
        [Err(ErrorCode::SequenceGap), Ok(3), Ok(4)]
    );
    let sent = within(publisher.send(Record::new("last"))).await.unwrap();
    assert_eq!(within(sent).await.unwrap().offset, 5);
    broker.shutdown().await;
}

/// The code of the first of these streams that the broker resets. Nothing is read.
async fn first_reset(streams: Vec<(SendStream, RecvStream)>) -> u16 {
    let mut reported = tokio::task::JoinSet::new();
    for (send, mut recv) in streams {
        reported.spawn(async move {
            let code = recv.received_reset().await;
            drop(send);
            code
        });
    }
    let code = within(reported.join_next()).await.unwrap().unwrap().unwrap();
    code.unwrap().into_inner().try_into().unwrap()
}

/// Opens publishers that hold all memory for batches in flight. Each sends `before` and the start of a large batch in one write. Their
/// connections stay open until the second return value is dropped.
async fn batches_begun(
    broker: &EmbeddedBroker,
    config: quinn::ClientConfig,
    before: &[u8],
) -> (Vec<(SendStream, RecvStream)>, impl Sized + use<>) {
    let budget = value(broker, IN_FLIGHT_BUDGET);
    let half = FrameHead {
        kind: FrameKind::Publish,
        length: u32::try_from(budget / 2).unwrap(),
    };
    let flight = [before, &half.to_bytes(), &[0; 1000]].concat();
    let mut hostile = Vec::new();
    let mut quiet = Vec::new();
    let mut waiting = Vec::new();
    for _ in 0..2 {
        let (endpoint, connection, control, responses) = greeted_by(broker, config.clone()).await;
        let (mut send, recv) = publisher(&connection).await;
        within(send.write_all(&flight)).await.unwrap();
        hostile.push((send, recv));
        waiting.push(publisher(&connection).await);
        quiet.push((endpoint, control, responses));
    }
    // The memory stays taken only while nobody waits for it.
    until_metric(broker, IN_FLIGHT, |used| used == budget).await;
    // A connection may hold half of the share, so its second publisher gets nothing.
    for (send, _) in &mut waiting {
        within(send.write_all(&flight)).await.unwrap();
    }
    hostile.extend(waiting);
    (hostile, quiet)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batches_that_are_begun_and_not_sent_give_way_to_good_ones() {
    let broker = broker_of(small, |_| {}).await;
    let good = client_of(&broker).await;
    let (hostile, _quiet) = batches_begun(&broker, wire::config(broker.ca_pem()), &[]).await;
    publish(&good, 0..10, 100).await;
    // A publisher that held memory is ended by the minimum-throughput rule, not by the general timeout for a batch.
    let mut reported = tokio::task::JoinSet::new();
    for (send, mut recv) in hostile {
        reported.spawn(async move {
            let first = read_frame(&mut recv).await;
            drop(send);
            first
        });
    }
    let Frame::Error(error) = within(reported.join_next()).await.unwrap().unwrap() else {
        panic!("no error")
    };
    assert_eq!(error.code, ErrorCode::Overloaded);
    assert!(error.message.contains("too slowly"), "{}", error.message);
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_that_stops_gives_way_to_others_of_its_connection() {
    let broker = broker_of(small, |_| {}).await;
    let (_endpoint, connection, _control, _answers) = greeted(&broker).await;
    let (mut begun, mut reported) = publisher_of(&connection, 7).await;
    within(begun.write_all(&batch(7, 0, &[0; LARGE])[..1000]))
        .await
        .unwrap();
    until_metric(&broker, IN_FLIGHT, |used| used > 0).await;
    let (mut send, mut recv) = publisher_of(&connection, 8).await;
    within(send.write_all(&batch(8, 0, &[0; LARGE]))).await.unwrap();
    assert_eq!(responses(&mut recv, 1).await, [Ok(0)]);
    let Frame::Error(error) = read_frame(&mut reported).await else {
        panic!("no error")
    };
    assert!(error.message.contains("too slowly"), "{}", error.message);
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batches_that_are_begun_behind_unread_acks_give_way_to_good_ones() {
    let broker = broker_of(small, |_| {}).await;
    let good = client_of(&broker).await;
    let config = narrow(&broker, LESS_THAN_AN_ACK);
    let (hostile, _quiet) = batches_begun(&broker, config, &batch(7, 0, b"small")).await;
    publish(&good, 0..10, 100).await;
    assert_eq!(first_reset(hostile).await, ErrorCode::Overloaded.to_wire());
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unread_acks_alone_keep_no_memory_from_others_and_do_not_end_their_publisher() {
    let broker = broker_of(small, |_| {}).await;
    let good = client_of(&broker).await;
    let config = narrow(&broker, LESS_THAN_AN_ACK);
    let (_endpoint, connection, _control, _answers) = greeted_by(&broker, config).await;
    let (mut send, mut recv) = publisher(&connection).await;
    within(send.write_all(&batch(7, 0, b"small"))).await.unwrap();
    until_metric(&broker, "felix_publish_records_total", |stored| stored == 1).await;
    let (_hostile, _quiet) = batches_begun(&broker, wire::config(broker.ca_pem()), &[]).await;
    // This publisher waits for memory until the timeout passes, which is also the timeout for unread acks.
    publish(&good, 0..1, 100).await;
    assert_eq!(responses(&mut recv, 1).await, [Ok(0)]);
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_publisher_that_does_not_read_its_acks_does_not_delay_shutdown() {
    let long_timeout = |settings: &mut Settings| settings.shutdown_drain_timeout_ms = Millis(2 * TIMEOUT);
    let broker = broker_of(long_timeout, |_| {}).await;
    let config = narrow(&broker, LESS_THAN_AN_ACK);
    let (_endpoint, connection, _control, _answers) = greeted_by(&broker, config).await;
    let (mut send, _recv) = publisher(&connection).await;
    within(send.write_all(&batch(7, 0, b"small"))).await.unwrap();
    until_metric(&broker, "felix_publish_records_total", |stored| stored == 1).await;
    within(broker.shutdown()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_publisher_that_is_not_read_does_not_stop_the_others_of_its_connection() {
    others_go_on_beside_one_that_is_not_read(broker_with(large_window).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_blocked_publisher_stops_no_other_when_many_connections_share_the_windows() {
    let broker = broker_of(long_timeout, large_window).await;
    let mut others = Vec::new();
    for producer in 0..70 {
        // So many connections over TCP do not fit into this budget.
        let other = greeted(&Over(Transport::Udp, &broker)).await;
        others.push((publisher_of(&other.1, producer).await, other));
    }
    others_go_on_beside_one_that_is_not_read(broker).await;
}

async fn others_go_on_beside_one_that_is_not_read(broker: EmbeddedBroker) {
    for name in ["blocked", "free"] {
        let mut spec = StreamSpec::memory();
        large_window(&mut spec);
        spec.ring_bytes = 1 << 20;
        spec.slow_subscriber.window_bytes = 1 << 20;
        broker.create_stream(name, spec).await.unwrap();
    }
    let holding = client_with_buffer(&broker, 0).await;
    let held = within(holding.subscribe("blocked").policy(SlowPolicy::Block).open())
        .await
        .unwrap();
    // The first client fills the window, so that the broker reads nothing of what the second one sends.
    let first = client_of(&broker).await;
    drop(send_all_that_is_taken(&first).await);
    within(first.abort()).await;
    let client = client_of(&broker).await;
    let waiting = send_all_that_is_taken(&client).await;
    let free = within(client.publisher("free").open()).await.unwrap();
    for number in 0..1000 {
        let sent = within(free.send(Record::new(numbered(number, RECORD))))
            .await
            .unwrap();
        within(sent).await.unwrap();
    }
    drop(held);
    for ack in waiting {
        within(ack).await.unwrap();
    }
    broker.shutdown().await;
}

/// Fills a publisher's buffer, which is larger than the flow-control windows of its QUIC stream and its connection.
async fn send_all_that_is_taken(client: &Client) -> Vec<felix_client::Ack> {
    let blocked = within(client.publisher("blocked").open()).await.unwrap();
    let mut waiting = Vec::new();
    while let Ok(ack) = blocked.try_send(&Record::new(vec![0; RECORD])) {
        waiting.push(ack);
        tokio::task::yield_now().await;
    }
    waiting
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_publisher_that_waits_does_not_cut_off_the_subscriptions_of_its_connection() {
    // A blocked publisher gets an allowance beside its connection's window, which is smaller than its QUIC stream's window.
    let broker = broker_of(long_timeout, |spec| spec.slow_subscriber.allow_block = true).await;
    let mut spec = StreamSpec::memory();
    small_ring(&mut spec);
    spec.slow_subscriber.allow_block = true;
    broker.create_stream("blocked", spec).await.unwrap();
    let holding = client_with_buffer(&broker, 0).await;
    let held = within(holding.subscribe("blocked").policy(SlowPolicy::Block).open())
        .await
        .unwrap();
    let clients = [
        client_with_buffer(&broker, 0).await,
        client_with_buffer(&broker, 0).await,
    ];
    let mut reading = Vec::new();
    let mut waiting = Vec::new();
    for client in &clients {
        let subscription = client.subscribe(STREAM).policy(SlowPolicy::Block).open();
        reading.push(within(subscription).await.unwrap());
        let blocked = within(client.publisher("blocked").open()).await.unwrap();
        while let Ok(ack) = blocked.try_send(&Record::new(vec![0; RECORD])) {
            waiting.push(ack);
            tokio::task::yield_now().await;
        }
    }
    // This is far more than the initial credit, so the subscriptions have to send further credit.
    let records = 200;
    let client = client_of(&broker).await;
    let publishing = tokio::spawn(async move { publish(&client, 0..records, RECORD).await });
    for subscription in &mut reading {
        for expected in 0..records {
            assert_eq!(next_number(subscription).await, expected);
        }
    }
    within(publishing).await.unwrap();
    drop(held);
    for ack in waiting {
        within(ack).await.unwrap();
    }
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn subscriptions_stalled_by_flow_control_do_not_stop_the_others_of_their_connection() {
    let broker = broker_with(large_window).await;
    let config = narrow(&broker, RECORD as u32 / 2);
    let (_endpoint, connection, _control, _answers) = greeted_by(&broker, config).await;
    // Only QUIC's flow control limits these subscriptions. All but the last receive part of a record and never read it.
    let mut subscriptions = Vec::new();
    for _ in 0..20 {
        let (mut send, mut recv) = within(connection.open_bi()).await.unwrap();
        within(send.write_all(&encoded(&subscribe(None, 0))))
            .await
            .unwrap();
        assert!(matches!(read_frame(&mut recv).await, Frame::Subscribed(_)));
        subscriptions.push((send, recv));
    }
    publish(&client_of(&broker).await, 0..50, RECORD).await;
    let (_send, read) = subscriptions.last_mut().unwrap();
    let mut next = 0;
    while next < 50 {
        let Frame::Deliver(deliver) = read_frame(read).await else {
            panic!("no delivery")
        };
        assert_eq!(deliver.from.0, next);
        next = deliver.to.0;
    }
    broker.shutdown().await;
}

/// Opens subscriptions that QUIC's flow control stalls. Each pins a different large batch until it is ended.
async fn stalled_subscriptions(
    broker: &EmbeddedBroker,
    connection: &Connection,
) -> Vec<(SendStream, RecvStream)> {
    let good = client_of(broker).await;
    let mut stalled = Vec::new();
    for number in 0..STALLED {
        stalled.push(stalled_subscription(connection, &good, number).await);
    }
    stalled
}

async fn stalled_subscription(
    connection: &Connection,
    good: &Client,
    number: u64,
) -> (SendStream, RecvStream) {
    let (mut send, mut recv) = within(connection.open_bi()).await.unwrap();
    within(send.write_all(&encoded(&subscribe(Some(SlowPolicy::DropOld), 0))))
        .await
        .unwrap();
    assert!(matches!(read_frame(&mut recv).await, Frame::Subscribed(_)));
    publish(good, number..number + 1, LARGE).await;
    // Its first bytes show that the subscription holds this batch, before the next one pushes it out of the window.
    within(recv.read_exact(&mut [0; 6])).await.unwrap();
    (send, recv)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_subscriptions_are_about_to_write_is_counted() {
    let large_budget = |settings: &mut Settings| settings.memory_budget = Some(Bytes(256 << 20));
    let broker = broker_of(large_budget, small_ring).await;
    let config = narrow(&broker, 1000);
    let (_endpoint, connection, _control, _answers) = greeted_by(&broker, config).await;
    let stalled = stalled_subscriptions(&broker, &connection).await;
    until_metric(&broker, RINGS, |used| used >= STALLED * LARGE as u64).await;
    let in_rings = value(&broker, "felix_ring_bytes");
    assert!(in_rings <= 2 << 20, "{in_rings}");
    drop(stalled);
    connection.close(0u32.into(), b"");
    until_metric(&broker, RINGS, |used| used <= 2 << 20).await;
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn subscriptions_that_are_about_to_write_copies_stay_near_the_share() {
    const SUBSCRIPTIONS: u64 = 200;
    let long_timeout = |settings: &mut Settings| {
        small(settings);
        settings.block_timeout_ms = Millis(Duration::from_secs(30));
    };
    let broker = broker_of(long_timeout, small_ring).await;
    let config = narrow(&broker, 1000);
    let (_endpoint, connection, _control, _answers) = greeted_by(&broker, config).await;
    let (mut send, mut recv) = publisher(&connection).await;
    // Each is small enough to be copied for each subscription; together they are more than one write.
    for sequence in 0..100 {
        within(send.write_all(&batch(7, sequence, &[0; 3000])))
            .await
            .unwrap();
        responses(&mut recv, 1).await;
    }
    let Frame::Subscribe(mut request) = subscribe(None, 0) else {
        panic!("another frame")
    };
    request.start = Start::Earliest;
    let request = encoded(&Frame::Subscribe(request));
    let mut stalled = Vec::new();
    for _ in 0..SUBSCRIPTIONS {
        let (mut send, mut recv) = within(connection.open_bi()).await.unwrap();
        within(send.write_all(&request)).await.unwrap();
        assert!(matches!(read_frame(&mut recv).await, Frame::Subscribed(_)));
        // The first bytes of a delivery.
        within(recv.read_exact(&mut [0; 6])).await.unwrap();
        stalled.push((send, recv));
    }
    let used = value(&broker, RINGS);
    let budget = value(&broker, RINGS_BUDGET);
    assert!(used > budget, "{used} of {budget}");
    assert!(used < budget + SUBSCRIPTIONS * (32 << 10), "{used} of {budget}");
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn subscriptions_that_hold_all_memory_in_unread_writes_are_ended_and_publishers_go_on() {
    let broker = broker_of(small, small_ring).await;
    let config = narrow(&broker, 1000);
    let (_endpoint, connection, _control, _answers) = greeted_by(&broker, config).await;
    // Together they pin more than the share, so the broker has to end some once a publisher waits for memory.
    let stalled = stalled_subscriptions(&broker, &connection).await;
    let good = client_of(&broker).await;
    let publishing = async {
        for number in STALLED.. {
            publish(&good, number..number + 1, LARGE).await;
        }
    };
    tokio::select! {
        code = first_reset(stalled) => assert_eq!(code, ErrorCode::Overloaded.to_wire()),
        () = publishing => panic!("the publisher stopped"),
    }
    publish(&good, 0..1, LARGE).await;
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unread_writes_that_leave_no_room_for_the_next_batch_are_ended_although_no_publisher_waits() {
    // With one lane, no subscription can take a batch before its publisher has reclaimed memory.
    let one_lane = |settings: &mut Settings| {
        small(settings);
        settings.lanes = Some(1);
    };
    let broker = broker_of(one_lane, small_ring).await;
    let (_endpoint, connection, _control, _answers) = greeted_by(&broker, narrow(&broker, 1000)).await;
    let good = client_of(&broker).await;
    let fitting = value(&broker, RINGS_BUDGET) / LARGE as u64;
    let mut stalled = Vec::new();
    for number in 0..fitting {
        stalled.push(stalled_subscription(&connection, &good, number).await);
    }
    // The state of further publishers would fill the rest of the share.
    let publisher = within(good.publisher(STREAM).open()).await.unwrap();
    let publishing = async {
        for number in fitting.. {
            publish_with(&publisher, number..number + 1, LARGE).await;
        }
    };
    tokio::select! {
        code = first_reset(stalled) => assert_eq!(code, ErrorCode::Overloaded.to_wire()),
        () = publishing => panic!("the publisher stopped"),
    }
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_blocking_subscription_that_takes_a_byte_now_and_then_is_ended_and_publishers_go_on() {
    let broker = broker_of(
        |settings| settings.block_timeout_ms = Millis(Duration::from_millis(400)),
        |spec| {
            large_window(spec);
            spec.slow_subscriber.window_bytes = 4 << 10;
        },
    )
    .await;
    let good = client_of(&broker).await;
    let (_endpoint, connection, _control, _answers) = greeted(&broker).await;
    let (mut send, mut recv) = within(connection.open_bi()).await.unwrap();
    within(send.write_all(&encoded(&subscribe(Some(SlowPolicy::Block), 1))))
        .await
        .unwrap();
    assert!(matches!(read_frame(&mut recv).await, Frame::Subscribed(_)));
    // It reads what it is sent and asks for one more frame, but only once in a while.
    let trickle = tokio::spawn(async move {
        let mut limit = 1;
        loop {
            match read_frame(&mut recv).await {
                Frame::Deliver(deliver) => limit += 6 + 20 + deliver.batch.len() as u64,
                Frame::Error(error) => return error.code,
                other => panic!("{other:?}"),
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
            let mut more = BytesMut::new();
            Frame::Credit(felix_wire::Credit { limit }).encode(&mut more);
            if send.write_all(&more).await.is_err() {
                continue;
            }
        }
    });
    // The batches are small, so one frame in 50 ms is far below the minimum throughput.
    let publisher = within(good.publisher(STREAM).open()).await.unwrap();
    let publishing = tokio::spawn(async move {
        for number in 0..400 {
            let sent = within(publisher.send(Record::new(numbered(number, 8))))
                .await
                .unwrap();
            within(sent).await.unwrap();
        }
    });
    let code = within(trickle).await.unwrap();
    assert_eq!(code, ErrorCode::TooSlow);
    within(publishing).await.unwrap();
    broker.shutdown().await;
}
