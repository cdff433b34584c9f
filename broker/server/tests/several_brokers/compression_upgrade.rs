//! No compressed batch is stored while a cluster can still return to 0.4.0, which would take it for damage.

use bytes::BytesMut;
use felix_wire::{BatchBuilder, Compression, ErrorCode, Nanos, Origin, ProducerId};
use hyper::Method;
use serde_json::{Value, json};

use super::{
    records::{Stored, from_the_start, publisher, receive_all, send},
    test_cluster::{TestCluster, until},
    upgrade_gate::restart,
};
use crate::support::{STREAM, numbered, wire, within};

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

#[tokio::test]
async fn with_held_formats_nothing_is_compressed() {
    let mut cluster = TestCluster::new();
    cluster.flags.insert("hold-formats-at", "0.4.0".to_owned());
    let cluster = cluster.with_three_brokers().await;
    cluster.put_stream(0, STREAM, json!({"class": "durable"})).await;
    stays_plain(&cluster, 0, "remove hold_formats_at", &mut Stored::new()).await;
}

#[tokio::test]
async fn slow_test_compression_waits_for_the_last_broker_and_then_finalizes_the_upgrade() {
    let mut cluster = TestCluster::new().with_three_brokers().await;
    restart(&mut cluster, 2, Some("0.4")).await;
    cluster.put_stream(0, STREAM, json!({"class": "durable"})).await;
    let mut stored = Stored::new();
    stays_plain(&cluster, 0, "not available yet", &mut stored).await;
    restart(&mut cluster, 2, None).await;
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
