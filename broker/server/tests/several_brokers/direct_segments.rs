//! Large commits end the rollback to 0.2.0 with the first direct segment, unless formats are held or a broker is older.

use std::{path::Path, time::Duration};

use felix_client::Start;
use hyper::Method;
use serde_json::json;
use tokio::time::sleep;

use super::{
    test_cluster::{TestCluster, until},
    upgrade_gate::{restart, start_alone},
};
use crate::support::{STREAM, metric, next_number, process::Process, publish, within};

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
    let broker = start_alone(directory, flags).await;
    let body = json!({"owner": "test", "spec": {"class": "durable"}});
    let path = format!("/api/v1/streams/{STREAM}");
    assert_eq!(broker.api().call(Method::PUT, &path, Some(body)).await.0, 201);
    broker
}

#[tokio::test]
async fn slow_test_a_single_broker_writes_direct_segments_once_its_hold_is_lifted() {
    let volume = tempfile::tempdir().unwrap();
    let mut end = 0;
    let held = ["--hold-formats-at=0.2"];
    let broker = start_with_stream(volume.path(), &held).await;
    publish_until(&broker, &mut end, WITHHELD).await;
    // These begin another segment.
    publish(&broker.client().await, end..end + 12, 300_000).await;
    end += 12;
    assert_eq!(value(&broker, BEGUN).await, 0);
    broker.kill().await;

    let broker = start_alone(volume.path(), &[]).await;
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

    // The setting comes too late.
    let broker = start_alone(volume.path(), &held).await;
    publish_until(&broker, &mut end, BEGUN).await;
    expect_records(&broker, end).await;
}

#[tokio::test]
async fn a_broker_with_little_memory_keeps_to_the_older_format() {
    let volume = tempfile::tempdir().unwrap();
    let broker = start_with_stream(volume.path(), &["--memory-budget=64MiB"]).await;
    publish_until(&broker, &mut 0, WITHHELD).await;
    let catalogue = std::fs::read_to_string(volume.path().join("catalogue.json")).unwrap();
    assert!(!catalogue.contains("storesGroups"), "{catalogue}");
}

#[tokio::test]
async fn slow_test_a_cluster_writes_direct_segments_once_its_last_broker_is_upgraded() {
    let mut cluster = TestCluster::new().with_three_brokers().await;
    let mut end = 0;
    restart(&mut cluster, 2, Some("0.2")).await;
    cluster.put_stream(0, STREAM, json!({"class": "quorum"})).await;
    publish_until(&cluster[0], &mut end, WITHHELD).await;
    assert_eq!(cluster.get(0, "cluster").await["level"], 2);
    assert_eq!(value(&cluster[0], BEGUN).await, 0);

    restart(&mut cluster, 2, None).await;
    cluster.until_view(0, |view| view["level"] == 3).await;
    cluster.until_metric(0, WITHHELD, 0).await;
    for broker in [0, 2] {
        publish_until(&cluster[broker], &mut end, BEGUN).await;
    }
    expect_records(&cluster[2], end).await;
}
