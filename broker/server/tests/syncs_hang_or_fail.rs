//! A log whose syncs hang or fail: every batch gets its own ack or refusal, in the order of the batches, and no publisher's QUIC stream
//! ends before that.

use std::{net::SocketAddr, path::PathBuf, time::Duration};

use felix_client::{ErrorCode, Record};
use felix_wire::Frame;
use hyper::Method;
use quinn::{RecvStream, SendStream};
use serde_json::json;
use tempfile::TempDir;
use tokio::time::timeout;

use crate::support::{
    STREAM, metric, next_number,
    process::{self, Process},
    publish,
    syncs::{Syncs, build_library},
    wire::{batch, greeted, publisher, publisher_of, read_frame, responses},
    within,
};

/// Time enough for an ack that should not come. A test that passes waits this long in vain.
const TOO_EARLY: Duration = Duration::from_millis(100);
const STORED: &str = "felix_publish_requests_total{result=\"stored\"}";
const RING_BYTES: &str = "felix_ring_bytes";

/// Controls the syncs of a broker's logs. Those of its catalogue always work.
pub(crate) struct Disk(TempDir);

impl Disk {
    fn order_file(&self) -> PathBuf {
        self.0.path().join("syncs")
    }

    pub(crate) fn set(&self, syncs: Syncs) {
        syncs.write_to(&self.order_file());
    }
}

/// A broker of the smallest memory budget with the durable stream [`STREAM`], whose syncs hang. The stream has one record already,
/// so its log has reserved space and takes further batches without a sync.
pub(crate) async fn with_hanging_syncs(ring_bytes: u64) -> (Process, Disk) {
    let disk = Disk(tempfile::tempdir().unwrap());
    let library = disk.0.path().join("syncs.so");
    let data_dir = disk.0.path().join("data");
    build_library(&library);
    let mut command = process::command(&[]);
    command
        .env("LD_PRELOAD", library)
        .env("SYNCS_FILE", disk.order_file())
        .env("SYNCS_PATH", "/data/logs/");
    let any = [SocketAddr::from(([127, 0, 0, 1], 0)); 3];
    let broker = process::start_by(command, &data_dir, any, &["--memory-budget", "32Mi"]).await;
    create_durable(&broker, STREAM, ring_bytes).await;
    publish(&broker.client().await, 0..1, 8).await;
    disk.set(Syncs::Hang);
    (broker, disk)
}

async fn create_durable(broker: &Process, name: &str, ring_bytes: u64) {
    let body = json!({"owner": "test", "spec": {"class": "durable", "ringBytes": ring_bytes}});
    let path = format!("/api/v1/streams/{name}");
    let (status, response) = broker.api().call(Method::PUT, &path, Some(body)).await;
    assert!(status < 300, "{response}");
}

async fn metric_of(broker: &Process, series: &str) -> u64 {
    metric(&broker.metrics_text().await, series).unwrap()
}

/// Sends a batch, and waits until the shard has it in its ring.
async fn send_into_ring(broker: &Process, send: &mut SendStream, batch: &[u8]) {
    let before = metric_of(broker, RING_BYTES).await;
    within(send.write_all(batch)).await.unwrap();
    within(async { while metric_of(broker, RING_BYTES).await <= before {} }).await;
}

async fn assert_no_response(recv: &mut RecvStream) {
    let said = timeout(TOO_EARLY, recv.read_chunk(1, true)).await;
    assert!(said.is_err(), "{said:?}");
}

async fn refused_with(recv: &mut RecvStream, code: ErrorCode) {
    let Frame::Error(error) = read_frame(recv).await else {
        panic!("no error")
    };
    assert_eq!(error.code, code);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refusals_wait_for_the_acks_before_them() {
    let (broker, disk) = with_hanging_syncs(64 << 10).await;
    let (_endpoint, connection, _control, _answers) = greeted(&broker).await;
    let (mut send, mut recv) = publisher(&connection).await;
    let mut damaged = batch(7, 1, b"damaged");
    *damaged.last_mut().unwrap() ^= 1;
    for sent in [
        batch(7, 0, b"first"),
        damaged,
        batch(7, 1, b"second"),
        // The broker skips these without storing them.
        batch(7, 2, &[0; 100 << 10]),
        batch(8, 0, &[0; 100 << 10]),
        batch(7, 3, b"behind a gap"),
        batch(7, 2, b"third"),
        batch(7, 0, b"first"),
    ] {
        within(send.write_all(&sent)).await.unwrap();
    }
    assert_no_response(&mut recv).await;
    assert_eq!(metric_of(&broker, STORED).await, 1);
    disk.set(Syncs::Normal);
    assert_eq!(
        responses(&mut recv, 8).await,
        [
            Ok(1),
            Err(ErrorCode::InvalidBatch),
            Ok(2),
            Err(ErrorCode::BatchTooLarge),
            Err(ErrorCode::BatchTooLarge),
            Err(ErrorCode::SequenceGap),
            Ok(3),
            Ok(1)
        ]
    );
    assert_eq!(metric_of(&broker, STORED).await, 5);
    assert_eq!(metric_of(&broker, "felix_publish_records_total").await, 4);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_has_finished_is_answered_first() {
    let (broker, disk) = with_hanging_syncs(1 << 20).await;
    let (_endpoint, connection, _control, _answers) = greeted(&broker).await;
    let (mut send, mut recv) = publisher(&connection).await;
    for sequence in 0..2 {
        within(send.write_all(&batch(7, sequence, b"last")))
            .await
            .unwrap();
    }
    send.finish().unwrap();
    assert_no_response(&mut recv).await;
    disk.set(Syncs::Normal);
    assert_eq!(responses(&mut recv, 2).await, [Ok(1), Ok(2)]);
    assert!(within(recv.read_to_end(0)).await.unwrap().is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_that_is_deleted_ends_when_all_is_answered() {
    let (broker, disk) = with_hanging_syncs(1 << 20).await;
    let (_endpoint, connection, _control, _answers) = greeted(&broker).await;
    let (mut send, mut recv) = publisher(&connection).await;
    send_into_ring(&broker, &mut send, &batch(7, 0, b"before")).await;
    let path = format!("/api/v1/streams/{STREAM}?owner=test");
    let (status, response) = broker.api().call(Method::DELETE, &path, None).await;
    assert!(status < 300, "{response}");
    assert_no_response(&mut recv).await;
    disk.set(Syncs::Normal);
    assert_eq!(responses(&mut recv, 1).await, [Ok(1)]);
    refused_with(&mut recv, ErrorCode::StreamEnded).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_that_stops_answers_first_and_delivers_what_it_has_acknowledged() {
    let (broker, disk) = with_hanging_syncs(1 << 20).await;
    let reading = broker.client().await;
    let mut subscription = within(reading.subscribe(STREAM).open()).await.unwrap();
    let (_endpoint, connection, _control, mut control) = greeted(&broker).await;
    let (mut send, mut recv) = publisher(&connection).await;
    send_into_ring(&broker, &mut send, &batch(7, 0, &7_u64.to_le_bytes())).await;
    let stopping = tokio::spawn(broker.terminate());
    assert!(matches!(read_frame(&mut control).await, Frame::GoAway(_)));
    disk.set(Syncs::Normal);
    assert_eq!(responses(&mut recv, 1).await, [Ok(1)]);
    refused_with(&mut recv, ErrorCode::ShuttingDown).await;
    assert_eq!(next_number(&mut subscription).await, 7);
    assert!(within(stopping).await.unwrap().success());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_failed_log_had_not_synced_is_unknown_and_nothing_more_is_taken() {
    let (broker, disk) = with_hanging_syncs(1 << 20).await;
    let (_endpoint, connection, _control, _answers) = greeted(&broker).await;
    let (mut send, mut recv) = publisher(&connection).await;
    disk.set(Syncs::Normal);
    within(send.write_all(&batch(7, 0, b"synced"))).await.unwrap();
    assert_eq!(responses(&mut recv, 1).await, [Ok(1)]);
    disk.set(Syncs::Hang);
    for sequence in 1..3 {
        send_into_ring(&broker, &mut send, &batch(7, sequence, b"not synced")).await;
    }
    assert_no_response(&mut recv).await;
    disk.set(Syncs::Fail);
    assert_eq!(responses(&mut recv, 2).await, [Err(ErrorCode::LogFailed); 2]);
    within(send.write_all(&batch(7, 1, b"again"))).await.unwrap();
    assert_eq!(responses(&mut recv, 1).await, [Err(ErrorCode::LogFailed)]);
    assert_eq!(metric_of(&broker, STORED).await, 2);
    let failed = "felix_publish_requests_total{result=\"LogFailed\"}";
    assert_eq!(metric_of(&broker, failed).await, 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn publishers_that_wait_for_the_disk_go_on_when_the_log_has_caught_up() {
    let (broker, disk) = with_hanging_syncs(1 << 20).await;
    let client = broker.client().await;
    disk.set(Syncs::Normal);
    let large = || Record::new(vec![0; 900 << 10]);
    let mut publishers = Vec::new();
    for number in 0..4 {
        let name = format!("filled-{number}");
        create_durable(&broker, &name, 8 << 20).await;
        let publisher = within(client.publisher(&name).open()).await.unwrap();
        let ack = within(publisher.send(large())).await.unwrap();
        within(ack).await.unwrap();
        publishers.push(publisher);
    }
    disk.set(Syncs::Hang);
    // Together they send more than the rings' share of the memory budget.
    let filling = publishers.into_iter().map(|publisher| {
        tokio::spawn(async move {
            let mut acks = Vec::new();
            for _ in 0..8 {
                acks.push(publisher.send(large()).await.unwrap());
            }
            for ack in acks {
                ack.await.unwrap();
            }
        })
    });
    let filling: Vec<_> = filling.collect();
    let (_endpoint, connection, _control, _answers) = greeted(&broker).await;
    let (mut send, mut recv) = publisher_of(&connection, 7).await;
    within(send.write_all(&batch(7, 0, b"waits"))).await.unwrap();
    assert_no_response(&mut recv).await;
    disk.set(Syncs::Normal);
    assert_eq!(responses(&mut recv, 1).await, [Ok(1)]);
    for filled in filling {
        within(filled).await.unwrap();
    }
    publish(&client, 0..10, 100).await;
}
