//! Sockets that are silent, slow or send nonsense are closed, and good clients go on.

use std::time::Duration;

use felix_broker::{
    EmbeddedBroker,
    settings::{Bytes, Millis, Settings},
};
use kafka_protocol::{ResponseError, messages::ProduceRequest};
use serde_json::json;
use tokio::io::AsyncWriteExt;

use super::client::{EARLIEST, Kafka, batch, broker_of, broker_with};
use crate::support::{client_of, metric, publish, until_metric};

const IN_FLIGHT: &str = "felix_memory_used_bytes{share=\"in_flight\"}";

fn smallest_budget(settings: &mut Settings) {
    settings.memory_budget = Some(Bytes(32 << 20));
    settings.block_timeout_ms = Millis(Duration::from_millis(200));
}

async fn until_closed(broker: &EmbeddedBroker, reason: &str) {
    let series = format!("felix_kafka_closed_connections_total{{reason=\"{reason}\"}}");
    until_metric(broker, &series, |count| count > 0).await;
}

#[tokio::test]
async fn huge_lengths_huge_counts_and_unknown_requests_close_the_connection() {
    let (broker, mut good) = broker_with(json!({})).await;
    let metadata =
        |count: u32, body: &[u8]| [&[0, 3, 0, 1, 0, 0, 0, 1, 0, 0][..], &count.to_be_bytes(), body].concat();
    let write_txn_markers = vec![0, 27, 0, 0, 0, 0, 0, 1, 0, 0];
    for request in [
        metadata(0x7fff_ffff, &[]),
        metadata(20_000, &[0; 40_000]),
        write_txn_markers,
        Vec::new(),
    ] {
        let mut kafka = Kafka::of(&broker).await;
        kafka.send_bytes(&request).await;
        assert!(kafka.is_closed().await);
    }
    let mut kafka = Kafka::of(&broker).await;
    kafka.socket.write_all(b"GET / HTTP/1.1\r\n").await.unwrap();
    assert!(kafka.is_closed().await);
    for reason in ["malformed", "unsupported", "too_large"] {
        until_closed(&broker, reason).await;
    }
    good.produce(&batch(0..1, 8)).await.unwrap();
}

/// A batch of 128 KiB that zstd unpacks to 4 GiB: each of its blocks repeats a byte 128 Ki times.
fn zstd_bomb(kafka: &Kafka) -> ProduceRequest {
    let mut request = kafka.produce_request(&batch(0..1, 8));
    let records = &mut request.topic_data[0].partition_data[0].records;
    let header = &records.as_ref().unwrap()[..61];
    let mut bomb = [
        header,
        b"\x28\xb5\x2f\xfd\x00\x80",
        &[2, 0, 0x10, 0].repeat(1 << 15),
    ]
    .concat();
    bomb[22] |= 4;
    let length = u32::try_from(bomb.len() - 12).unwrap();
    bomb[8..12].copy_from_slice(&length.to_be_bytes());
    let checksum = crc32c::crc32c(&bomb[21..]);
    bomb[17..21].copy_from_slice(&checksum.to_be_bytes());
    *records = Some(bomb.into());
    request
}

#[tokio::test]
async fn batches_that_unpack_to_gigabytes_are_refused_while_others_are_stored() {
    let (broker, mut good) = broker_of(smallest_budget, json!({})).await;
    let mut bad = Kafka::of(&broker).await;
    let bomb = zstd_bomb(&bad);
    for number in 0..10 {
        bad.send(&bomb, 8).await;
        good.produce(&batch(number..number + 1, 8)).await.unwrap();
        assert_eq!(bad.produced().await, Err(ResponseError::MessageTooLarge));
    }
    assert_eq!(good.read_all().await, Vec::from_iter(0..10));
    until_metric(&broker, IN_FLIGHT, |bytes| bytes == 0).await;
}

#[tokio::test]
async fn silent_sockets_displace_each_other_and_lock_nobody_out() {
    let (broker, mut early) = broker_of(|settings| settings.max_connections = 16, json!({})).await;
    early.metadata().await;
    let mut silent = Vec::new();
    for _ in 0..50 {
        silent.push(Kafka::of(&broker).await);
    }
    Kafka::of(&broker).await.produce(&batch(0..1, 8)).await.unwrap();
    assert_eq!(early.read_all().await, [0]);
    until_metric(&broker, "felix_kafka_connections", |count| count < 10).await;
}

#[tokio::test]
async fn a_request_that_does_not_arrive_loses_its_memory_to_those_who_wait() {
    let (broker, mut good) = broker_of(smallest_budget, json!({})).await;
    good.metadata().await;
    let mut slow = [Kafka::of(&broker).await, Kafka::of(&broker).await];
    for kafka in &mut slow {
        kafka.socket.write_u32(1 << 20).await.unwrap();
    }
    until_metric(&broker, IN_FLIGHT, |bytes| bytes == 2 << 20).await;
    good.produce(&batch(0..1, 100_000)).await.unwrap();
    until_closed(&broker, "slow").await;
}

#[tokio::test]
async fn a_batch_that_waits_for_its_rate_limit_gives_way_to_other_streams() {
    let (broker, mut first) = broker_of(smallest_budget, json!({"publishBytesPerSecond": 1024})).await;
    broker
        .create_stream("other", felix_broker::StreamSpec::memory())
        .await
        .unwrap();
    first.produce(&batch(0..1, 900_000)).await.unwrap();
    let mut second = Kafka::of(&broker).await;
    for kafka in [&mut first, &mut second] {
        kafka.send_produce(&batch(1..2, 900_000)).await;
    }
    until_metric(&broker, IN_FLIGHT, |bytes| bytes > 1_800_000).await;
    let mut good = Kafka::of(&broker).await;
    let mut request = good.produce_request(&batch(0..1, 900_000));
    request.topic_data[0].name = kafka_protocol::protocol::StrBytes::from("other").into();
    good.send(&request, 8).await;
    let produced = tokio::time::timeout(Duration::from_secs(20), good.produced()).await;
    assert!(produced.expect("before the timeout of the others").is_ok());
}

#[tokio::test]
async fn consumers_that_do_not_read_are_closed_when_others_need_their_memory() {
    let (broker, mut good) = broker_of(smallest_budget, json!({"class": "durable"})).await;
    publish(&client_of(&broker).await, 0..1, 900_000).await;
    let first = good.offset(EARLIEST).await.unwrap();
    let mut stalled = Vec::new();
    for _ in 0..9 {
        let mut kafka = Kafka::of(&broker).await;
        kafka.metadata().await;
        for _ in 0..20 {
            kafka.send_fetch(first, 0, 1 << 20).await;
        }
        stalled.push(kafka);
    }
    until_closed(&broker, "slow").await;
    good.send_fetch(first, 30_000, 1 << 20).await;
    assert_eq!(good.fetched().await.unwrap().numbers(), [(0, 0)]);
    let text = broker.metrics_text();
    let rings = |name| metric(&text, &format!("felix_memory_{name}_bytes{{share=\"rings\"}}")).unwrap();
    assert!(rings("used") <= rings("budget") + (1 << 20), "{}", rings("used"));
}
