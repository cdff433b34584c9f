//! Batches that Kafka's producers or Felix's publishers have compressed, and what each kind of reader gets of them.

use std::{ops::Range, time::Duration};

use bytes::Bytes;
use felix_broker::{
    EmbeddedBroker,
    settings::{self, Millis, Settings},
};
use felix_client::Start;
use kafka_protocol::{
    ResponseError,
    messages::{
        FetchRequest, ProduceRequest,
        fetch_request::{FetchPartition, FetchTopic},
    },
    records::Record,
};
use serde_json::json;

use super::{
    client::{Kafka, batch, broker_of, broker_with, idempotent, plaintext, topic},
    consoles::{configured, create, new_topic},
    deleted_records::{broker_with_topic, manage},
    member::Member,
    topics::{SET, alter, change},
};
use crate::{
    authentication::setup::{put_stream, start},
    support::{STREAM, client_of, metric, next_number, publish, within},
};

const HEADER_LEN: usize = 61;
const ATTRIBUTES: usize = 21;
const SNAPPY: u8 = 2;
const ZSTD: u8 = 4;

/// A request with these records in snappy or zstd, and its payload.
fn compressed(kafka: &Kafka, records: &[Record], codec: u8) -> (ProduceRequest, Vec<u8>) {
    let mut request = kafka.produce_request(records);
    let sent = &mut request.topic_data[0].partition_data[0].records;
    let plain = sent.take().unwrap();
    let (header, records) = plain.split_at(HEADER_LEN);
    let mut payload = Vec::with_capacity(zstd_safe::compress_bound(records.len()));
    if codec == ZSTD {
        zstd_safe::compress(&mut payload, records, 1).unwrap();
    } else {
        payload = snap::raw::Encoder::new().compress_vec(records).unwrap();
    }
    let mut batch = [header, &payload].concat();
    batch[ATTRIBUTES + 1] = codec;
    let length = u32::try_from(batch.len() - 12).unwrap();
    batch[8..12].copy_from_slice(&length.to_be_bytes());
    let checksum = crc32c::crc32c(&batch[ATTRIBUTES..]);
    batch[17..ATTRIBUTES].copy_from_slice(&checksum.to_be_bytes());
    *sent = Some(batch.into());
    (request, payload)
}

/// Returns the base offset and the payload.
async fn produce(kafka: &mut Kafka, records: &[Record], codec: u8) -> (i64, Vec<u8>) {
    let (request, payload) = compressed(kafka, records, codec);
    kafka.send(&request, 8).await;
    (kafka.produced().await.unwrap(), payload)
}

/// The codec and the payload of each batch in the response to a Fetch.
async fn fetch(kafka: &mut Kafka, offset: i64, version: i16) -> Vec<(u8, Bytes)> {
    let partition = FetchPartition::default()
        .with_fetch_offset(offset)
        .with_partition_max_bytes(64 << 10);
    let topic = FetchTopic::default()
        .with_topic(topic())
        .with_partitions(vec![partition]);
    let request = FetchRequest::default().with_topics(vec![topic]);
    let mut response = kafka.call(&request, version).await;
    let mut rest = response.responses[0].partitions.remove(0).records.unwrap();
    let mut batches = Vec::new();
    while !rest.is_empty() {
        let length = u32::from_be_bytes(rest[8..12].try_into().unwrap());
        let batch = rest.split_to(12 + length as usize);
        batches.push((batch[ATTRIBUTES + 1], batch.slice(HEADER_LEN..)));
    }
    batches
}

async fn codecs(kafka: &mut Kafka, offset: i64, version: i16) -> Vec<u8> {
    let batches = fetch(kafka, offset, version).await;
    batches.into_iter().map(|(codec, _)| codec).collect()
}

fn decompressed(broker: &EmbeddedBroker, reason: &str) -> Option<u64> {
    let series = format!("felix_kafka_decompressed_batches_total{{reason=\"{reason}\"}}");
    metric(&broker.metrics_text(), &series)
}

fn at_their_offsets(numbers: Range<u64>) -> Vec<(i64, u64)> {
    numbers.map(|number| (number.cast_signed(), number)).collect()
}

#[tokio::test]
async fn a_consumer_gets_the_payload_that_it_can_read_and_felix_gets_the_records() {
    let (broker, mut kafka) = broker_with(json!({"class": "durable", "compression": "lz4"})).await;
    let (_, zstd) = produce(&mut kafka, &batch(0..10, 500), ZSTD).await;
    let (_, snappy) = produce(&mut kafka, &batch(10..20, 500), SNAPPY).await;
    assert_eq!(
        fetch(&mut kafka, 0, 10).await,
        [(ZSTD, Bytes::from(zstd)), (SNAPPY, Bytes::from(snappy))]
    );
    assert_eq!(codecs(&mut kafka, 0, 9).await, [0, SNAPPY]);
    let client = client_of(&broker).await;
    let subscription = client.subscribe(STREAM).start(Start::Earliest).open();
    let mut subscription = within(subscription).await.unwrap();
    for number in 0..20 {
        assert_eq!(next_number(&mut subscription).await, number);
    }
}

#[tokio::test]
async fn a_search_and_a_deletion_end_within_a_compressed_batch() {
    let spec = json!({"class": "durable", "compression": "zstd"});
    let (_broker, mut kafka) = broker_with_topic(manage, spec).await;
    let mut records = batch(0..10, 500);
    for record in &mut records {
        record.timestamp += record.offset;
    }
    produce(&mut kafka, &records, ZSTD).await;
    assert_eq!(kafka.offset(records[7].timestamp).await, Ok(7));
    assert_eq!(kafka.delete_records(4).await, Ok(4));
    assert_eq!(kafka.fetch(0).await, Err(ResponseError::OffsetOutOfRange));
    assert_eq!(kafka.fetch(4).await.unwrap().numbers(), at_their_offsets(4..10));
}

#[tokio::test]
async fn a_response_is_filled_with_compressed_bytes_from_the_log() {
    let spec = json!({"class": "durable", "compression": "zstd", "ringBytes": 1 << 20});
    let (broker, mut kafka) = broker_with(spec).await;
    for _ in 0..8 {
        produce(&mut kafka, &batch(0..5, 100_000), ZSTD).await;
    }
    // These push the compressed batches out of the ring.
    for _ in 0..3 {
        kafka.produce(&batch(0..5, 100_000)).await.unwrap();
    }
    let read = || metric(&broker.metrics_text(), "felix_log_read_bytes_total").unwrap();
    assert_eq!(codecs(&mut kafka, 0, 11).await, [ZSTD; 8]);
    let all = read();
    // An older consumer gets one batch. From its second request on, no other is read for it.
    assert_eq!(codecs(&mut kafka, 0, 9).await, [0]);
    let before = read();
    assert_eq!(codecs(&mut kafka, 0, 9).await, [0]);
    assert!(read() - before < all / 4, "{} of {all}", read() - before);
}

#[tokio::test]
async fn stalled_consumers_of_a_large_batch_that_is_unpacked_stay_within_the_budget() {
    let set = |settings: &mut Settings| {
        settings.memory_budget = Some(settings::Bytes(256 << 20));
        settings.block_timeout_ms = Millis(Duration::from_millis(200));
    };
    let (broker, mut good) = broker_of(set, json!({"class": "durable", "compression": "zstd"})).await;
    produce(&mut good, &batch(0..16, 250_000), ZSTD).await;
    let mut stalled = Vec::new();
    for _ in 0..40 {
        let mut kafka = Kafka::of(&broker).await;
        kafka.metadata().await;
        stalled.push(kafka);
    }
    // These begin within the batch. A socket may take all of the first response.
    for _ in 0..3 {
        for kafka in &mut stalled {
            kafka.send_fetch(1, 0, 1 << 20).await;
        }
    }
    within(async {
        loop {
            let text = broker.metrics_text();
            let rings =
                |name| metric(&text, &format!("felix_memory_{name}_bytes{{share=\"rings\"}}")).unwrap();
            assert!(rings("used") <= rings("budget"), "{}", rings("used"));
            if metric(&text, "felix_kafka_closed_connections_total{reason=\"slow\"}") > Some(0) {
                break;
            }
            tokio::task::yield_now().await;
        }
    })
    .await;
    assert_eq!(good.produce(&batch(0..1, 100)).await, Ok(16));
}

#[tokio::test]
async fn a_fetch_that_has_reserved_memory_leaves_the_other_partitions_to_the_next() {
    let spec = json!({"class": "durable", "compression": "zstd", "shards": 2});
    let (_broker, mut kafka) = broker_with(spec).await;
    let mut partitions = Vec::new();
    for index in 0..2 {
        kafka.partition = index;
        produce(&mut kafka, &batch(0..5, 100_000), ZSTD).await;
        let partition = FetchPartition::default().with_partition(index);
        partitions.push(partition.with_partition_max_bytes(1 << 20));
    }
    let asked = FetchTopic::default()
        .with_topic(topic())
        .with_partitions(partitions);
    let mut request = FetchRequest::default().with_topics(vec![asked]);
    // The third request turns the list, as librdkafka does, and so has the partition that is due at its end.
    for (version, turn, expected) in [
        (9, 0, [true, false]),
        (9, 0, [false, true]),
        (9, 1, [false, true]),
        (9, 1, [false, true]),
        (10, 0, [true, true]),
    ] {
        request.topics[0].partitions.rotate_left(turn);
        let fetched = kafka.call(&request, version).await.responses.remove(0).partitions;
        assert!(
            fetched
                .iter()
                .all(|it| it.error_code == 0 && it.high_watermark == 5)
        );
        let has_records = fetched
            .iter()
            .map(|it| it.records.as_ref().is_some_and(|bytes| !bytes.is_empty()));
        assert_eq!(Vec::from_iter(has_records), expected, "{version}");
    }
}

#[tokio::test]
async fn the_field_decides_for_each_batch_and_a_retry_is_stored_once() {
    let (broker, mut kafka) = broker_with(json!({"class": "durable"})).await;
    let [first, second] = [idempotent(0, 0..100), idempotent(0, 100..200)].map(|mut records| {
        for record in &mut records {
            record.key = Some(vec![0; 100].into());
        }
        records
    });
    assert_eq!(produce(&mut kafka, &first, ZSTD).await.0, 0);
    assert_eq!(decompressed(&broker, "compression_none"), Some(1));
    put_stream(&broker, json!({"class": "durable", "compression": "zstd"})).await;
    assert_eq!(produce(&mut kafka, &first, ZSTD).await.0, 0);
    for _ in 0..2 {
        assert_eq!(produce(&mut kafka, &second, ZSTD).await.0, 100);
    }
    assert_eq!(codecs(&mut kafka, 0, 11).await, [0, ZSTD]);
    assert_eq!(decompressed(&broker, "compression_none"), Some(1));
}

#[tokio::test]
async fn a_compacted_stream_stores_the_records_plain() {
    let (broker, mut kafka) = broker_with(json!({"class": "durable", "compaction": {}})).await;
    let mut records = batch(0..1, 5000);
    records[0].key = Some("table-4".into());
    produce(&mut kafka, &records, ZSTD).await;
    assert_eq!(kafka.read_all().await, [0]);
    assert_eq!(decompressed(&broker, "compacted"), Some(1));
}

#[tokio::test]
async fn a_consumer_reads_what_felix_has_compressed() {
    for codec in ["zstd", "lz4"] {
        let (broker, mut kafka) = broker_with(json!({"class": "durable", "compression": codec})).await;
        publish(&client_of(&broker).await, 0..100, 20_000).await;
        let series = format!("felix_stream_published_bytes_total{{stream=\"{STREAM}\"}}");
        assert!(metric(&broker.metrics_text(), &series).unwrap() < 200_000);
        assert_eq!(kafka.read_all().await, Vec::from_iter(0..100));
    }
}

#[tokio::test]
async fn a_topic_delivers_its_own_codec_or_plain_batches() {
    let broker = start(|config| {
        plaintext(config);
        config.settings.kafka_manage_topics = Some(true);
    })
    .await;
    let mut admin = Member::new(Kafka::of(&broker).await, "");
    create(
        &mut admin,
        configured(new_topic(STREAM, 1, 1), "compression.type", "gzip"),
    )
    .await
    .unwrap();
    for codec in [SNAPPY, ZSTD] {
        produce(&mut admin.kafka, &batch(0..20, 100), codec).await;
    }
    for (setting, expected) in [
        ("gzip", [0, 0]),
        ("snappy", [SNAPPY, 0]),
        ("uncompressed", [0, 0]),
        ("producer", [SNAPPY, ZSTD]),
    ] {
        alter(&mut admin, change(STREAM, "compression.type", SET, setting))
            .await
            .unwrap();
        let batches = fetch(&mut admin.kafka, 0, 11).await;
        assert_eq!(
            Vec::from_iter(batches.iter().map(|(codec, _)| *codec)),
            expected,
            "{setting}"
        );
    }
}
