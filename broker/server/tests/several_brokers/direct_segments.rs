//! Large commits lead to direct segments, unless the broker has too little memory for their buffers.

use std::{path::Path, time::Duration};

use felix_client::Start;
use hyper::Method;
use serde_json::json;
use tokio::time::sleep;

use super::test_cluster::{TestCluster, until};
use crate::support::{
    STREAM, metric, next_number,
    process::{self, Process},
    publish, within,
};

const BEGUN: &str = "felix_log_direct_segments_total{file=\"new\"}";
const WITHHELD: &str = "felix_log_direct_segments_withheld";

async fn value(broker: &Process, series: &str) -> u64 {
    metric(&broker.metrics_text().await, series).unwrap()
}

/// Publishes large records from `end` on, until a series is above 0.
async fn publish_until(broker: &Process, end: &mut u64, series: &str) {
    let client = broker.client().await;
    within(async {
        while value(broker, series).await == 0 {
            publish(&client, *end..*end + 2, 300_000).await;
            *end += 2;
            // The broker looks at its logs once a second.
            sleep(Duration::from_millis(100)).await;
        }
    })
    .await;
}

async fn expect_records(broker: &Process, end: u64) {
    let client = broker.client().await;
    let mut all = within(client.subscribe(STREAM).start(Start::Earliest).open())
        .await
        .unwrap();
    for number in 0..end {
        assert_eq!(next_number(&mut all).await, number);
    }
}

async fn start_with_stream(directory: &Path, flags: &[&str]) -> Process {
    let broker = process::start_with(directory, [([127, 0, 0, 1], 0).into(); 3], flags).await;
    let body = json!({"owner": "test", "spec": {"class": "durable"}});
    let path = format!("/api/v1/streams/{STREAM}");
    assert_eq!(broker.api().call(Method::PUT, &path, Some(body)).await.0, 201);
    broker
}

#[tokio::test]
async fn slow_test_a_single_broker_writes_direct_segments_and_counts_their_buffers() {
    let volume = tempfile::tempdir().unwrap();
    let mut end = 0;
    let broker = start_with_stream(volume.path(), &[]).await;
    publish_until(&broker, &mut end, BEGUN).await;
    // The segment may still be empty, and only a write needs the buffers.
    publish(&broker.client().await, end..end + 2, 300_000).await;
    end += 2;
    until(
        async || {
            let text = broker.metrics_text().await;
            let used = metric(&text, "felix_memory_used_bytes{share=\"rings\"}").unwrap();
            used.saturating_sub(metric(&text, "felix_ring_bytes").unwrap())
        },
        |beside_rings| *beside_rings >= felix_log::Volume::DIRECT_BUFFER_BYTES,
    )
    .await;
    broker.kill().await;

    let broker = process::start(volume.path(), None).await;
    publish_until(&broker, &mut end, BEGUN).await;
    expect_records(&broker, end).await;
}

#[tokio::test]
async fn a_broker_with_little_memory_keeps_to_the_older_format() {
    let volume = tempfile::tempdir().unwrap();
    let broker = start_with_stream(volume.path(), &["--memory-budget=64MiB"]).await;
    publish_until(&broker, &mut 0, WITHHELD).await;
    assert_eq!(value(&broker, BEGUN).await, 0);
}

#[tokio::test]
async fn slow_test_a_cluster_writes_direct_segments() {
    let cluster = TestCluster::new().with_three_brokers().await;
    let mut end = 0;
    cluster.put_stream(0, STREAM, json!({"class": "quorum"})).await;
    for broker in [0, 2] {
        publish_until(&cluster[broker], &mut end, BEGUN).await;
    }
    assert_eq!(value(&cluster[0], WITHHELD).await, 0);
    expect_records(&cluster[2], end).await;
}
