//! Beside a publisher that floods a limited durable stream, that stream's log stays bounded and another stream keeps its rate.
//!
//! The ratio is always printed. With `LONG=1`, on a quiet machine, it has to reach 0.8, and the log has to be
//! bounded also at its peak. On a busy machine, retention may lag behind the flood for any time.

use std::{
    cell::Cell,
    time::{Duration, Instant},
};

use felix_client::{Client, Publisher, Record};
use hyper::Method;
use serde_json::json;

use crate::{
    authentication::setup::until,
    support::{
        metric, numbered,
        process::{self, Process},
        publish_with, within,
    },
};

const MIB: u64 = 1 << 20;
const RATE: u64 = 4 * MIB;
const RETENTION: u64 = MIB;
/// The retention, and a few segments of 1 MiB: the open one, one that retention keeps in part, and those of one tick.
const LOG_BOUND: u64 = RETENTION + 5 * MIB;
/// The flood goes on until it has stored this much.
const FLOODED: u64 = 2 * LOG_BOUND;
const RECORD_BYTES: usize = 4096;

async fn create_streams(broker: &Process) {
    let put = async |path: &str, body| {
        let (status, response) = broker
            .api()
            .call(Method::PUT, &format!("/api/v1/{path}"), Some(body))
            .await;
        assert!(status < 300, "{response}");
    };
    let good = json!({"class": "durable", "retention": {"bytes": 64 * MIB}});
    put("streams/good", json!({"owner": "test", "spec": good})).await;
    put("limits", json!({"spec": {"defaultRetentionBytes": RETENTION}})).await;
    let flood = json!({"class": "durable", "publishBytesPerSecond": RATE});
    put("streams/flood", json!({"owner": "test", "spec": flood})).await;
}

/// The records a second that a publisher gets acknowledged, with 1 MiB in flight.
async fn throughput(publisher: &Publisher, duration: Duration) -> f64 {
    let began = Instant::now();
    let mut records = 0_u32;
    while began.elapsed() < duration {
        publish_with(publisher, 0..256, RECORD_BYTES).await;
        records += 256;
    }
    f64::from(records) / began.elapsed().as_secs_f64()
}

/// Sends as fast as the client takes records while `work` runs, and waits for their acks. Returns the bytes that were stored.
async fn beside_flood<T>(client: &Client, work: impl Future<Output = T>) -> (T, u64) {
    let publisher = client.publisher("flood").buffer_bytes(2 << 20);
    let publisher = within(publisher.open()).await.unwrap();
    let mut bytes = 0;
    let flooding = async {
        loop {
            drop(
                publisher
                    .send(Record::new(numbered(0, RECORD_BYTES)))
                    .await
                    .unwrap(),
            );
            bytes += RECORD_BYTES as u64;
            tokio::task::consume_budget().await;
        }
    };
    let outcome = tokio::select! {
        outcome = work => outcome,
        () = flooding => panic!("the flood has ended"),
    };
    within(publisher.close()).await.unwrap();
    (outcome, bytes)
}

/// The live bytes of the flooded stream's log.
async fn log_bytes(broker: &Process) -> u64 {
    metric(&broker.metrics_text().await, "felix_log_bytes{stream=\"flood\"}").unwrap()
}

#[tokio::test]
async fn beside_a_flood_the_log_stays_bounded_and_another_stream_keeps_its_rate() {
    let is_long = std::env::var_os("LONG").is_some();
    let (pairs, trial) = if is_long {
        (9, Duration::from_secs(4))
    } else {
        (3, Duration::from_millis(300))
    };
    let directory = tempfile::tempdir().unwrap();
    let broker = process::start(directory.path(), None).await;
    create_streams(&broker).await;
    let client = broker.client().await;
    let flooder = broker.client().await;
    let good = within(client.publisher("good").open()).await.unwrap();

    // This also uses up the burst, and warms the broker up.
    let began = Instant::now();
    let stored = async || metric(&broker.metrics_text().await, "felix_publish_bytes_total").unwrap();
    let peak = Cell::new(0);
    let has_flooded = until(async || {
        peak.set(log_bytes(&broker).await.max(peak.get()));
        stored().await >= FLOODED
    });
    let ((), mut flooded) = beside_flood(&flooder, has_flooded).await;
    let mut ratios = Vec::new();
    for pair in 0..pairs {
        // The order alternates, so that a drift of the machine favours neither.
        let before = if pair % 2 == 0 {
            Some(throughput(&good, trial).await)
        } else {
            None
        };
        let (beside, bytes) = beside_flood(&flooder, throughput(&good, trial)).await;
        let alone = match before {
            Some(alone) => alone,
            None => throughput(&good, trial).await,
        };
        flooded += bytes;
        ratios.push(beside / alone);
    }
    // The burst is one second, and one batch is less than another.
    let allowed = RATE as f64 * (began.elapsed().as_secs_f64() + 2.0);
    assert!(
        flooded as f64 <= allowed,
        "{flooded} bytes were stored, {allowed} are allowed"
    );
    until(async || log_bytes(&broker).await <= LOG_BOUND).await;

    ratios.sort_by(f64::total_cmp);
    let median = ratios[ratios.len() / 2];
    eprintln!(
        "flood: {} MiB stored, {} KiB at the peak, {} KiB kept; the other stream kept {median:.2} of its rate (pairs: {ratios:.2?})",
        flooded / MIB,
        peak.get() >> 10,
        log_bytes(&broker).await >> 10
    );
    assert!(
        !is_long || peak.get() <= LOG_BOUND,
        "the log grew to {} bytes",
        peak.get()
    );
    assert!(
        !is_long || median >= 0.8,
        "the other stream kept only {median:.2} of its rate"
    );
}
