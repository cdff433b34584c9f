//! A subscription that does not read loses what its policy says, gets a gap for it, and the metric counts the same records. With the
//! policy `block` it makes publishers wait, until the broker ends it with an error.

use std::time::Duration;

use crate::support::{
    STREAM, TIMEOUT, broker_of, broker_with, client_of, metric, next_number, numbered, publish, read_until,
    wire::{encoded, greeted, greeted_by, narrow, read_frame, subscribe},
    within,
};
use felix_broker::{
    StreamSpec,
    settings::{Bytes, Millis},
};
use felix_client::{ErrorCode, GapReason, Lost, Record, SlowPolicy, Start, SubscribeError};
use felix_wire::{Credit, Frame, StreamName};
use quinn::{ReadError, ReadToEndError};

const WINDOW: u64 = 256 << 10;
const RECORD: usize = 4 << 10;
/// What QUIC and the client hold beside the window at most: send window, stream window, one write.
const OUTSIDE: u64 = 40 << 20;
const RECORDS: u64 = 2 * OUTSIDE / RECORD as u64;

fn small_ring(spec: &mut StreamSpec) {
    spec.ring_bytes = 4 << 20;
    spec.slow_subscriber.window_bytes = WINDOW;
    spec.slow_subscriber.allow_block = true;
}

async fn loses_and_counts(policy: SlowPolicy, reason: GapReason) {
    let broker = broker_with(small_ring).await;
    let client = client_of(&broker).await;
    let series = format!(
        "felix_subscribe_dropped_total{{stream=\"{STREAM}\",policy=\"{}\"}}",
        policy.as_str()
    );
    let mut slow = within(
        client
            .subscribe(STREAM)
            .policy(policy)
            .window_bytes(WINDOW)
            .open(),
    )
    .await
    .unwrap();
    assert_eq!(
        metric(&broker.metrics_text(), &series),
        Some(0),
        "the series begins at 0"
    );
    publish(&client, 0..RECORDS, RECORD).await;
    let open = metric(&broker.metrics_text(), &series).unwrap();
    assert!(open > 0, "the counter grows while nobody reads");
    // Under `drop_new` the tail itself is lost, and the gap is reported without a later record.
    let mut seen = 0;
    let mut lost = 0;
    while seen + lost < RECORDS {
        let (numbers, gap) = read_until(&mut slow, RECORDS - 1).await;
        seen += numbers.len() as u64;
        if let Some(gap) = gap {
            assert_eq!(gap.reason, reason);
            let Lost::Exactly(records) = gap.lost else {
                panic!("{gap:?} is not exact")
            };
            lost += records;
        }
    }
    assert_eq!(seen + lost, RECORDS);
    assert_eq!(
        metric(&broker.metrics_text(), &series),
        Some(lost),
        "the counter is the sum of the gaps"
    );
    publish(&client, RECORDS..RECORDS + 1, RECORD).await;
    assert_eq!(
        next_number(&mut slow).await,
        RECORDS,
        "and it goes on from the tail"
    );
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn drop_new_keeps_the_oldest_and_reports_a_gap() {
    loses_and_counts(SlowPolicy::DropNew, GapReason::DropNew).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn drop_old_keeps_the_newest_and_reports_a_gap() {
    loses_and_counts(SlowPolicy::DropOld, GapReason::DropOld).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_open_gap_stays_counted_when_the_subscription_leaves() {
    let broker = broker_with(small_ring).await;
    let client = client_of(&broker).await;
    let series = format!("felix_subscribe_dropped_total{{stream=\"{STREAM}\",policy=\"drop_old\"}}");
    let leaving = client_of(&broker).await;
    let slow = within(leaving.subscribe(STREAM).policy(SlowPolicy::DropOld).open())
        .await
        .unwrap();
    publish(&client, 0..RECORDS, RECORD).await;
    let open = metric(&broker.metrics_text(), &series).unwrap();
    assert!(open > 0);
    drop(slow);
    within(leaving.close()).await;
    within(async {
        while metric(&broker.metrics_text(), "felix_subscriptions") != Some(0) {
            tokio::task::yield_now().await;
        }
    })
    .await;
    assert_eq!(metric(&broker.metrics_text(), &series), Some(open));
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn block_makes_publishers_wait_and_loses_nothing() {
    let broker = broker_with(small_ring).await;
    let client = client_of(&broker).await;
    let reading = client_of(&broker).await;
    let slow = reading
        .subscribe(STREAM)
        .policy(SlowPolicy::Block)
        .window_bytes(WINDOW)
        .start(Start::Latest);
    let mut slow = within(slow.open()).await.unwrap();
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    let publishing = tokio::spawn(async move {
        for number in 0..RECORDS {
            let ack = within(publisher.send(Record::new(numbered(number, RECORD))))
                .await
                .unwrap();
            // The last ack comes after all others.
            if number + 1 == RECORDS {
                within(ack).await.unwrap();
            }
        }
    });
    // Far more than fits anywhere is sent, so the publisher has to wait for this reader, which then gets all of it.
    for expected in 0..RECORDS {
        assert_eq!(next_number(&mut slow).await, expected);
    }
    within(publishing).await.unwrap();
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn block_is_refused_where_the_stream_does_not_permit_it() {
    let broker = broker_with(|_| {}).await;
    let client = client_of(&broker).await;
    let refused = within(client.subscribe(STREAM).policy(SlowPolicy::Block).open())
        .await
        .unwrap_err();
    assert_eq!(refused.kind(), felix_client::ErrorKind::DoNotRetry);
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_subscription_that_is_ended_in_the_middle_of_a_frame_gets_a_stream_reset() {
    let broker = broker_of(
        |settings| settings.block_timeout_ms = Millis(Duration::from_millis(200)),
        small_ring,
    )
    .await;
    let config = narrow(&broker, WINDOW as u32);
    let (_endpoint, connection, _control, _answers) = greeted_by(&broker, config).await;
    let (mut send, mut recv) = within(connection.open_bi()).await.unwrap();
    // Only QUIC's flow control limits the subscription, and its window holds half of a record.
    within(send.write_all(&encoded(&subscribe(Some(SlowPolicy::Block), 0))))
        .await
        .unwrap();
    assert!(matches!(read_frame(&mut recv).await, Frame::Subscribed(_)));
    // One record is being written and one is in the window. The third would wait forever unless the subscription is ended.
    publish(&client_of(&broker).await, 0..3, 2 * WINDOW as usize).await;
    match within(recv.read_to_end(usize::MAX)).await {
        Err(ReadToEndError::Read(ReadError::Reset(code))) => {
            assert_eq!(code.into_inner(), u64::from(ErrorCode::TooSlow.to_wire()));
        }
        other => panic!("{:?}", other.map(|bytes| bytes.len())),
    }
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hung_subscription_with_credit_is_ended_although_its_connection_is_busy() {
    let broker = broker_of(
        |settings| settings.block_timeout_ms = Millis(Duration::from_millis(600)),
        small_ring,
    )
    .await;
    broker.create_stream("busy", StreamSpec::memory()).await.unwrap();
    let config = narrow(&broker, WINDOW as u32);
    let (_endpoint, connection, _control, _answers) = greeted_by(&broker, config).await;
    let open = async |frame: Frame| {
        let (mut send, mut recv) = within(connection.open_bi()).await.unwrap();
        within(send.write_all(&encoded(&frame))).await.unwrap();
        assert!(matches!(read_frame(&mut recv).await, Frame::Subscribed(_)));
        (send, recv)
    };
    // Its credit is far above the window of its QUIC stream.
    let (_hung_send, mut hung) = open(subscribe(Some(SlowPolicy::Block), 8 << 20)).await;
    let Frame::Subscribe(mut request) = subscribe(None, 0) else {
        panic!("another frame")
    };
    request.stream = StreamName::new("busy").unwrap();
    let (_busy_send, mut busy) = open(Frame::Subscribe(request)).await;
    let client = client_of(&broker).await;
    let publisher = within(client.publisher("busy").open()).await.unwrap();
    let traffic = async {
        loop {
            let ack = within(publisher.send(Record::new(vec![0; RECORD])))
                .await
                .unwrap();
            within(ack).await.unwrap();
            read_frame(&mut busy).await;
        }
    };
    tokio::select! {
        () = publish(&client, 0..3, 2 * WINDOW as usize) => {}
        () = traffic => {}
    }
    let code = within(hung.received_reset()).await.unwrap().unwrap();
    assert_eq!(code.into_inner(), u64::from(ErrorCode::TooSlow.to_wire()));
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_subscription_that_does_not_read_its_first_frame_is_ended_too() {
    let broker = broker_of(
        |settings| settings.block_timeout_ms = Millis(Duration::from_millis(200)),
        small_ring,
    )
    .await;
    let (_endpoint, connection, _control, _answers) = greeted_by(&broker, narrow(&broker, 4)).await;
    let (mut send, mut recv) = within(connection.open_bi()).await.unwrap();
    within(send.write_all(&encoded(&subscribe(Some(SlowPolicy::Block), 0))))
        .await
        .unwrap();
    // The first byte shows that the subscription is attached to the shard.
    within(recv.read_exact(&mut [0])).await.unwrap();
    publish(&client_of(&broker).await, 0..3, 2 * WINDOW as usize).await;
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_that_stops_delivers_what_waits_for_credit() {
    let broker = broker_of(
        |settings| settings.shutdown_drain_timeout_ms = Millis(TIMEOUT),
        |_| {},
    )
    .await;
    let (_endpoint, connection, _control, _answers) = greeted(&broker).await;
    let subscribed = async |credit| {
        let (mut send, mut recv) = within(connection.open_bi()).await.unwrap();
        within(send.write_all(&encoded(&subscribe(None, credit))))
            .await
            .unwrap();
        assert!(matches!(read_frame(&mut recv).await, Frame::Subscribed(_)));
        (send, recv)
    };
    // Credit for a byte lets one frame through.
    let (mut send, mut recv) = subscribed(1).await;
    let client = client_of(&broker).await;
    for number in 0..2 {
        publish(&client, number..number + 1, 100).await;
    }
    assert!(matches!(read_frame(&mut recv).await, Frame::Deliver(_)));
    let (_send, mut caught_up) = subscribed(0).await;
    let stopping = tokio::spawn(broker.shutdown());
    // At shutdown, a subscription that has caught up is ended at once.
    assert!(is_shutdown_notice(&read_frame(&mut caught_up).await));
    let credit = Frame::Credit(Credit { limit: 1 << 20 });
    within(send.write_all(&encoded(&credit))).await.unwrap();
    assert!(matches!(read_frame(&mut recv).await, Frame::Deliver(_)));
    assert!(is_shutdown_notice(&read_frame(&mut recv).await));
    within(stopping).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_end_of_a_stream_is_reported_without_credit() {
    let broker = broker_with(small_ring).await;
    let (_endpoint, connection, _control, _answers) = greeted(&broker).await;
    let (mut send, mut recv) = within(connection.open_bi()).await.unwrap();
    within(send.write_all(&encoded(&subscribe(Some(SlowPolicy::Block), 1))))
        .await
        .unwrap();
    assert!(matches!(read_frame(&mut recv).await, Frame::Subscribed(_)));
    publish(&client_of(&broker).await, 0..1, 100).await;
    assert!(matches!(read_frame(&mut recv).await, Frame::Deliver(_)));
    within(broker.delete_stream(STREAM)).await.unwrap();
    let last = read_frame(&mut recv).await;
    assert!(
        matches!(&last, Frame::Error(error) if error.code == ErrorCode::StreamEnded),
        "{last:?}"
    );
    broker.shutdown().await;
}

fn is_shutdown_notice(frame: &Frame) -> bool {
    matches!(frame, Frame::Error(error) if error.code == ErrorCode::ShuttingDown)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_client_reports_that_a_subscription_was_ended_in_the_middle_of_a_frame() {
    /// More than the window of a client's QUIC stream.
    const LARGE: usize = 11 << 20;
    let broker = broker_of(
        |settings| {
            settings.block_timeout_ms = Millis(Duration::from_millis(200));
            settings.max_record_bytes = Bytes(LARGE as u64);
        },
        |spec| {
            small_ring(spec);
            spec.ring_bytes = 40 << 20;
        },
    )
    .await;
    let client = client_of(&broker).await;
    let mut slow = within(client.subscribe(STREAM).policy(SlowPolicy::Block).open())
        .await
        .unwrap();
    publish(&client_of(&broker).await, 0..3, LARGE).await;
    match within(slow.next()).await {
        Err(SubscribeError::Refused { code, message }) => {
            assert_eq!(code, ErrorCode::TooSlow);
            assert!(message.contains("too slowly"), "{message}");
        }
        other => panic!("{:?}", other.map(|delivery| delivery.is_some())),
    }
    for number in 0..3 {
        assert_eq!(
            next_number(&mut slow).await,
            number,
            "and it goes on where it was"
        );
    }
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_timeouts_of_a_hung_subscriber_do_not_add_up_over_its_shards() {
    const BLOCK_TIMEOUT: Duration = Duration::from_secs(2);
    let broker = broker_of(
        |settings| settings.block_timeout_ms = Millis(BLOCK_TIMEOUT),
        |spec| {
            small_ring(spec);
            spec.shards = 8;
        },
    )
    .await;
    let client = client_of(&broker).await;
    let _hung = within(client.subscribe(STREAM).policy(SlowPolicy::Block).open())
        .await
        .unwrap();
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    let mut timeouts = 0;
    while metric(&broker.metrics_text(), "felix_subscriptions") != Some(0) {
        let began = std::time::Instant::now();
        let ack = within(publisher.send(Record::new(vec![0; 200_000])))
            .await
            .unwrap();
        within(ack).await.unwrap();
        timeouts += u32::from(began.elapsed() >= BLOCK_TIMEOUT);
    }
    // A busy machine may look like a further timeout.
    assert!(timeouts <= 3, "{timeouts}");
    broker.shutdown().await;
}
