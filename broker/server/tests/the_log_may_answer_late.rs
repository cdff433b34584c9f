//! A log that answers late, in pieces or with a failure: every batch gets its own answer, in the order of the batches, and no
//! publisher's stream ends before that.

use std::time::Duration;

use crate::support::{
    STREAM, client_of, metric, next_number, publish, until_metric,
    wire::{batch, greeted, publisher, publisher_of, read_frame, responses},
    within,
};
use felix_broker::{EmbeddedBroker, EmbeddedConfig, LateLog, StreamSpec, embedded, settings::Bytes};
use felix_client::ErrorCode;
use felix_wire::Frame;
use quinn::RecvStream;
use tokio::time::timeout;

/// Time enough for an answer that should not come. It is waited for in vain where all is well.
const TOO_EARLY: Duration = Duration::from_millis(100);
const STORED: &str = "felix_publish_requests_total{result=\"stored\"}";

/// A broker of the smallest budget, whose streams have a log that is held, and [`STREAM`].
async fn held(change: impl FnOnce(&mut StreamSpec)) -> (EmbeddedBroker, LateLog) {
    let mut config = EmbeddedConfig::default();
    config.settings.memory_budget = Some(Bytes(32 << 20));
    let broker = embedded(config).await.unwrap();
    let log = broker.log_late();
    log.hold();
    let mut spec = StreamSpec::default();
    change(&mut spec);
    broker.create_stream(STREAM, spec).await.unwrap();
    (broker, log)
}

async fn nothing_is_said(recv: &mut RecvStream) {
    let printed = timeout(TOO_EARLY, recv.read_chunk(1, true)).await;
    assert!(printed.is_err(), "{printed:?}");
}

async fn refused_with(recv: &mut RecvStream, code: ErrorCode) {
    let Frame::Error(error) = read_frame(recv).await else {
        panic!("no error")
    };
    assert_eq!(error.code, code);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refusals_wait_for_the_acks_before_them() {
    let (broker, log) = held(|spec| {
        spec.ring_bytes = 64 << 10;
        spec.slow_subscriber.window_bytes = 64 << 10;
    })
    .await;
    let (_endpoint, connection, _control, _answers) = greeted(&broker).await;
    let (mut send, mut recv) = publisher(&connection).await;
    let mut damaged = batch(7, 1, b"damaged");
    *damaged.last_mut().unwrap() ^= 1;
    for sent in [
        batch(7, 0, b"first"),
        damaged,
        batch(7, 1, b"second"),
        // These are read over.
        batch(7, 2, &[0; 100 << 10]),
        batch(8, 0, &[0; 100 << 10]),
        batch(7, 3, b"behind a gap"),
        batch(7, 2, b"third"),
        batch(7, 0, b"first"),
    ] {
        within(send.write_all(&sent)).await.unwrap();
    }
    nothing_is_said(&mut recv).await;
    assert_eq!(metric(&broker.metrics_text(), STORED).unwrap_or_default(), 0);
    log.go_on();
    assert_eq!(
        responses(&mut recv, 8).await,
        [
            Ok(0),
            Err(ErrorCode::InvalidBatch),
            Ok(1),
            Err(ErrorCode::BatchTooLarge),
            Err(ErrorCode::BatchTooLarge),
            Err(ErrorCode::SequenceGap),
            Ok(2),
            Ok(0)
        ]
    );
    let text = broker.metrics_text();
    assert_eq!(metric(&text, STORED), Some(4));
    assert_eq!(metric(&text, "felix_publish_records_total"), Some(3));
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_has_finished_is_answered_first() {
    let (broker, log) = held(|_| {}).await;
    let (_endpoint, connection, _control, _answers) = greeted(&broker).await;
    let (mut send, mut recv) = publisher(&connection).await;
    for sequence in 0..2 {
        within(send.write_all(&batch(7, sequence, b"last")))
            .await
            .unwrap();
    }
    send.finish().unwrap();
    nothing_is_said(&mut recv).await;
    log.go_on();
    assert_eq!(responses(&mut recv, 2).await, [Ok(0), Ok(1)]);
    assert!(within(recv.read_to_end(0)).await.unwrap().is_empty());
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_that_is_deleted_ends_when_all_is_answered() {
    let (broker, log) = held(|_| {}).await;
    let (_endpoint, connection, _control, _answers) = greeted(&broker).await;
    let (mut send, mut recv) = publisher(&connection).await;
    within(send.write_all(&batch(7, 0, b"before"))).await.unwrap();
    // It is in the shard before the stream is deleted.
    until_metric(&broker, "felix_ring_bytes", |held| held > 0).await;
    within(broker.delete_stream(STREAM)).await.unwrap();
    nothing_is_said(&mut recv).await;
    log.go_on();
    assert_eq!(responses(&mut recv, 1).await, [Ok(0)]);
    refused_with(&mut recv, ErrorCode::StreamEnded).await;
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_that_stops_answers_first_and_delivers_what_it_has_acknowledged() {
    let (broker, log) = held(|_| {}).await;
    let reading = client_of(&broker).await;
    let mut subscription = within(reading.subscribe(STREAM).open()).await.unwrap();
    let (_endpoint, connection, _control, mut control) = greeted(&broker).await;
    let (mut send, mut recv) = publisher(&connection).await;
    within(send.write_all(&batch(7, 0, &7_u64.to_le_bytes())))
        .await
        .unwrap();
    until_metric(&broker, "felix_ring_bytes", |held| held > 0).await;
    let stopping = tokio::spawn(broker.shutdown());
    assert!(matches!(read_frame(&mut control).await, Frame::GoAway(_)));
    log.go_on();
    assert_eq!(responses(&mut recv, 1).await, [Ok(0)]);
    refused_with(&mut recv, ErrorCode::ShuttingDown).await;
    assert_eq!(next_number(&mut subscription).await, 7);
    within(stopping).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_failed_log_had_not_secured_is_unknown_and_nothing_more_is_taken() {
    let (broker, log) = held(|_| {}).await;
    let (_endpoint, connection, _control, _answers) = greeted(&broker).await;
    let (mut send, mut recv) = publisher(&connection).await;
    log.go_on();
    within(send.write_all(&batch(7, 0, b"safe"))).await.unwrap();
    assert_eq!(responses(&mut recv, 1).await, [Ok(0)]);
    log.hold();
    for sequence in 1..3 {
        within(send.write_all(&batch(7, sequence, b"not safe")))
            .await
            .unwrap();
    }
    nothing_is_said(&mut recv).await;
    log.fail();
    assert_eq!(responses(&mut recv, 2).await, [Err(ErrorCode::LogFailed); 2]);
    within(send.write_all(&batch(7, 1, b"again"))).await.unwrap();
    assert_eq!(responses(&mut recv, 1).await, [Err(ErrorCode::LogFailed)]);
    let text = broker.metrics_text();
    assert_eq!(metric(&text, STORED), Some(1));
    let failed = "felix_publish_requests_total{result=\"LogFailed\"}";
    assert_eq!(metric(&text, failed), Some(3));
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn publishers_that_wait_for_memory_go_on_when_the_log_has_caught_up() {
    const USED: &str = "felix_memory_used_bytes{share=\"rings\"}";
    const BUDGET: &str = "felix_memory_budget_bytes{share=\"rings\"}";
    let (broker, log) = held(|_| {}).await;
    let budget = metric(&broker.metrics_text(), BUDGET).unwrap();
    let client = client_of(&broker).await;
    let mut filling = Vec::new();
    for number in 0..4 {
        let name = format!("filled-{number}");
        let spec = StreamSpec {
            ring_bytes: 8 << 20,
            ..StreamSpec::default()
        };
        broker.create_stream(&name, spec).await.unwrap();
        let publisher = within(client.publisher(&name).open()).await.unwrap();
        filling.push(tokio::spawn(async move {
            let mut acks = Vec::new();
            for _ in 0..8 {
                let record = felix_client::Record::new(vec![0; 900 << 10]);
                acks.push(publisher.send(record).await.unwrap());
            }
            for ack in acks {
                ack.await.unwrap();
            }
        }));
    }
    until_metric(&broker, USED, |used| used > budget).await;
    let (_endpoint, connection, _control, _answers) = greeted(&broker).await;
    let (mut send, mut recv) = publisher_of(&connection, 7).await;
    within(send.write_all(&batch(7, 0, b"waits"))).await.unwrap();
    nothing_is_said(&mut recv).await;
    log.go_on();
    assert_eq!(responses(&mut recv, 1).await, [Ok(0)]);
    for filled in filling {
        within(filled).await.unwrap();
    }
    publish(&client, 0..10, 100).await;
    broker.shutdown().await;
}
