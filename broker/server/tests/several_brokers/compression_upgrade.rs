//! No compressed batch is stored while a cluster can still return to 0.4.0, which would take it for damage.

use std::path::Path;

use bytes::BytesMut;
use felix_wire::{BatchBuilder, Compression, ErrorCode, Nanos, Origin, ProducerId};
use hyper::Method;
use serde_json::{Value, json};

use super::{
    records::{Stored, from_the_start, publisher, receive_all, send},
    test_cluster::{TestCluster, until},
    upgrade_gate::{restart, start_alone, start_error},
    versions::{HOLD, V0_4, broker_of},
};
use crate::support::{STREAM, numbered, process, wire, within};

const RECORD_BYTES: usize = 4096;

async fn set_codec(cluster: &TestCluster, broker: u8) -> (u16, Value) {
    let body = json!({"owner": "test", "spec": {"class": "durable", "compression": "zstd"}});
    let path = format!("streams/{STREAM}");
    cluster.change(broker, Method::PUT, &path, Some(body)).await
}

/// What the shard's leader answers to a publisher that compresses without being asked.
async fn send_compressed(cluster: &TestCluster, producer: u128) -> Result<u64, ErrorCode> {
    let mut builder = BatchBuilder::new(BytesMut::new(), 1 << 20);
    let value = numbered(0, RECORD_BYTES);
    builder.push(Nanos(1), None, [].into_iter(), &value).unwrap();
    let origin = Origin {
        producer: ProducerId(producer),
        ..Origin::default()
    };
    let sealed = felix_compression::seal(builder, origin, Some(Compression::Zstd)).unwrap();
    let leader = cluster.leaders(0, STREAM).await[0];
    let (_endpoint, connection, _hello, _welcome) = wire::greeted(&cluster[leader]).await;
    let (mut batches, mut acks) = wire::publisher_of(&connection, producer).await;
    within(batches.write_all(sealed.frame())).await.unwrap();
    wire::responses(&mut acks, 1).await[0]
}

/// The broker refuses the field with these words, and the stream takes only plain batches.
async fn stays_plain(cluster: &TestCluster, broker: u8, words: &str, stored: &mut Stored) {
    let (status, response) = set_codec(cluster, broker).await;
    assert!(
        status >= 400 && response.to_string().contains(words),
        "{response}"
    );
    let first = stored.len() as u64;
    let publisher = publisher(&cluster[broker].client().await, STREAM).await;
    stored.extend(send(&publisher, first..first + 10, RECORD_BYTES).await);
    let refused = send_compressed(cluster, u128::from(first) + 1).await;
    assert_eq!(refused, Err(ErrorCode::UnsupportedCodec));
}

/// Three brokers of 0.4.0 with a durable stream.
async fn released_cluster(mut cluster: TestCluster, released: &Path) -> TestCluster {
    cluster.program = released.to_owned();
    let cluster = cluster.with_three_brokers().await;
    cluster.put_stream(0, STREAM, json!({"class": "durable"})).await;
    cluster
}

#[tokio::test]
async fn with_held_formats_nothing_is_compressed() {
    let mut cluster = TestCluster::new();
    cluster.variables.insert(HOLD, "0.4.0");
    let cluster = cluster.with_three_brokers().await;
    cluster.put_stream(0, STREAM, json!({"class": "durable"})).await;
    stays_plain(&cluster, 0, "remove hold_formats_at", &mut Stored::new()).await;
}

#[tokio::test]
async fn slow_test_with_held_formats_nothing_is_compressed_and_0_4_reads_all_after_the_rollback() {
    let Some(released) = broker_of(V0_4) else {
        return;
    };
    let mut cluster = TestCluster::new();
    cluster.variables.insert(HOLD, "0.4.0");
    let mut cluster = released_cluster(cluster, &released).await;
    let mut stored = Stored::new();
    for broker in 0..3 {
        restart(&mut cluster, broker, &process::program()).await;
        stays_plain(&cluster, broker, "remove hold_formats_at", &mut stored).await;
    }
    for broker in 0..3 {
        restart(&mut cluster, broker, &released).await;
    }
    stays_plain(&cluster, 0, "unknown field `compression`", &mut stored).await;
    let client = cluster[0].client().await;
    receive_all(&mut from_the_start(&client, STREAM).await, stored).await;
}

#[tokio::test]
async fn slow_test_after_the_first_codec_0_4_asks_for_the_later_version() {
    let Some(released) = broker_of(V0_4) else {
        return;
    };
    let volume = tempfile::tempdir().unwrap();
    let broker = start_alone(&process::program(), volume.path(), &[]).await;
    let path = format!("/api/v1/streams/{STREAM}");
    let body = json!({"owner": "test", "spec": {"class": "durable", "compression": "zstd"}});
    assert_eq!(broker.api().call(Method::PUT, &path, Some(body)).await.0, 201);
    broker.kill().await;
    let printed = start_error(&released, volume.path(), &[]).await;
    assert!(
        printed.contains("has format 9") && !printed.contains("damaged"),
        "{printed}"
    );
}

#[tokio::test]
async fn slow_test_compression_waits_for_the_last_broker_and_then_finalizes_the_upgrade() {
    let Some(released) = broker_of(V0_4) else {
        return;
    };
    let mut cluster = released_cluster(TestCluster::new(), &released).await;
    let mut stored = Stored::new();
    for broker in 0..2 {
        restart(&mut cluster, broker, &process::program()).await;
        stays_plain(&cluster, broker, "not available yet", &mut stored).await;
    }
    restart(&mut cluster, 2, &process::program()).await;
    assert_ne!(cluster.get(2, "broker").await["finalizedRelease"], "0.5.0");
    until(
        async || set_codec(&cluster, 2).await,
        |(status, _)| *status == 200,
    )
    .await;
    assert_eq!(cluster.get(2, "broker").await["finalizedRelease"], "0.5.0");

    let leader = cluster.leaders(0, STREAM).await[0];
    let path = format!("streams/{STREAM}");
    let codec = async || cluster.get(leader, &path).await["stream"]["spec"]["compression"].clone();
    until(codec, |codec| codec == "zstd").await;
    let client = cluster[leader].client().await;
    stored.extend(send(&publisher(&client, STREAM).await, 100..400, RECORD_BYTES).await);
    receive_all(&mut from_the_start(&client, STREAM).await, stored).await;
    let shard = &cluster.get((leader + 1) % 3, &format!("{path}/shards")).await["shards"][0];
    let size = |field: &str| shard["publishedBytes"][field].as_u64().unwrap();
    assert!(size("plain") > 4 * size("stored"), "{shard}");
}
