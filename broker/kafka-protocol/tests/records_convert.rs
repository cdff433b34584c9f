//! Batches of Kafka become batches of Felix and come back, or are refused with the error that says why.

use std::io::Write;

use bytes::{Bytes, BytesMut};
use felix_core::{Limits, Publish, PublisherId, Shard, ShardConfig};
use felix_kafka_protocol::{BatchLimits, ErrorCode, Producer, RecordBatch, append_batch, widen_sequence};
use felix_wire::{
    Batch, Incarnation, IncomingBatch, Nanos, Offset, Origin, Reached, Sequence, ShardId, Stamp, Term,
};
use kafka_protocol::records::{
    Compression, Record, RecordBatchDecoder, RecordBatchEncoder, RecordEncodeOptions, TimestampType,
};
use proptest::{collection::vec, option, prelude::*};

pub(crate) const LIMITS: BatchLimits = BatchLimits {
    batch_bytes: 1 << 18,
    batch_setting: "memory_budget",
    record_bytes: 1 << 17,
    topic_message_bytes: None,
    is_compacted: false,
    keeps_payloads: true,
};
pub(crate) const HEADER_LEN: usize = 61;

pub(crate) fn record(offset: i64, value: impl Into<Bytes>) -> Record {
    Record {
        transactional: false,
        control: false,
        delete_horizon: false,
        partition_leader_epoch: -1,
        producer_id: -1,
        producer_epoch: -1,
        timestamp_type: TimestampType::Creation,
        offset,
        sequence: offset as i32 - 1,
        timestamp: 1_800_000_000_000,
        key: None,
        value: Some(value.into()),
        headers: Default::default(),
    }
}

pub(crate) fn encode(records: &[Record]) -> Vec<u8> {
    let mut bytes = BytesMut::new();
    let options = RecordEncodeOptions {
        version: 2,
        compression: Compression::None,
    };
    RecordBatchEncoder::encode(&mut bytes, records, &options).unwrap();
    bytes.into()
}

/// A batch with the header of `plain`, and with other bytes as its compressed records.
pub(crate) fn with_records(plain: &[u8], codec: u8, records: &[u8]) -> Vec<u8> {
    let mut batch = [&plain[..HEADER_LEN], records].concat();
    batch[22] |= codec;
    let length = u32::try_from(batch.len() - 12).unwrap();
    batch[8..12].copy_from_slice(&length.to_be_bytes());
    let checksum = crc32c::crc32c(&batch[21..]);
    batch[17..21].copy_from_slice(&checksum.to_be_bytes());
    batch
}

/// The batch in each compression, and in both framings of snappy.
pub(crate) fn compressed(plain: &[u8]) -> [Vec<u8>; 5] {
    let records = &plain[HEADER_LEN..];
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(records).unwrap();
    let mut lz4 = lz4_flex::frame::FrameEncoder::new(Vec::new());
    lz4.write_all(records).unwrap();
    let snappy = |bytes| snap::raw::Encoder::new().compress_vec(bytes).unwrap();
    let mut xerial = b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01".to_vec();
    for block in records.chunks(32 << 10).map(snappy) {
        xerial.extend(
            u32::try_from(block.len())
                .unwrap()
                .to_be_bytes()
                .into_iter()
                .chain(block),
        );
    }
    let mut zstd = Vec::with_capacity(zstd_safe::compress_bound(records.len()));
    zstd_safe::compress(&mut zstd, records, 1).unwrap();
    [
        (1, gzip.finish().unwrap()),
        (2, snappy(records)),
        (2, xerial),
        (3, lz4.finish().unwrap()),
        (4, zstd),
    ]
    .map(|(codec, packed)| with_records(plain, codec, &packed))
}

fn convert(bytes: &[u8], origin: Origin) -> Result<IncomingBatch, ErrorCode> {
    let converted =
        RecordBatch::check(bytes).and_then(|batch| batch.convert(origin, LIMITS, Nanos(5_000_000)));
    converted
        .map(|converted| converted.batch)
        .map_err(|refusal| refusal.code)
}

/// The batch as a shard stores it at offset 10. It has to pass the checks of a batch from QUIC.
fn store(bytes: &[u8]) -> Result<Batch, ErrorCode> {
    let stamp = Stamp {
        base_offset: Offset(10),
        ..Stamp::default()
    };
    let batch = convert(bytes, Origin::default())?.stamp(&stamp);
    IncomingBatch::check(batch.bytes()[..].into(), LIMITS.batch_bytes).unwrap();
    Ok(batch)
}

fn fetch(batch: &Batch, from: u64) -> Vec<Record> {
    let mut out = Vec::new();
    append_batch(&mut out, &batch.to_plain().unwrap(), Offset(from), 1000).unwrap();
    let sets = RecordBatchDecoder::decode_all(&mut Bytes::from(out)).unwrap();
    sets.into_iter().flat_map(|set| set.records).collect()
}

pub(crate) fn any_records() -> impl Strategy<Value = Vec<Record>> {
    let bytes = || vec(any::<u8>(), 0..200).prop_map(Bytes::from);
    let parts = (
        option::of(bytes()),
        option::of(bytes()),
        0..1_i64 << 30,
        vec(("[a-zä]{1,9}", bytes()), 0..3),
    );
    vec(parts, 1..9).prop_map(|records| {
        let records = (0..)
            .zip(records)
            .map(|(offset, (key, value, time, headers))| Record {
                value: value.or_else(|| key.is_none().then(Bytes::new)),
                key,
                timestamp: 1_800_000_000_000 + time,
                headers: headers
                    .into_iter()
                    .map(|(name, value)| (name.into(), Some(value)))
                    .collect(),
                ..record(offset, "")
            });
        records.collect()
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn records_come_back_from_any_offset(records in any_records(), from in 9_u64..20) {
        let content = |it: &Record| (it.key.clone(), it.value.clone(), it.timestamp, it.headers.clone());
        let expected = records.iter().map(|it| (1010 + it.offset, content(it)));
        let expected: Vec<_> = expected.filter(|(offset, _)| *offset >= 1000 + from.cast_signed()).collect();
        let fetched = fetch(&store(&encode(&records)).unwrap(), from);
        prop_assert_eq!(Vec::from_iter(fetched.iter().map(|it| (it.offset, content(it)))), expected);
    }
}

#[test]
fn every_compression_gives_the_same_batch() {
    let plain = encode(&[record(0, "two beers".repeat(9000)), record(1, "and a wine")]);
    for batch in compressed(&plain) {
        assert_eq!(store(&batch), Ok(store(&plain).unwrap()), "codec {}", batch[22]);
    }
}

#[test]
fn decompression_ends_at_the_limit() {
    // No record is valid, so only the limit can give this error.
    let plain = encode(&[record(0, "")]);
    for batch in compressed(&with_records(&plain, 0, &vec![0; LIMITS.batch_bytes + 1])) {
        assert_eq!(
            store(&batch),
            Err(ErrorCode::MessageTooLarge),
            "codec {}",
            batch[22]
        );
    }
    let claims_4_gib = [0xff, 0xff, 0xff, 0xff, 0x0f, 0];
    // A window of 64 MiB, and then blocks that each repeat a byte 128 Ki times: 32 GiB in all.
    let repeats = [&b"\x28\xb5\x2f\xfd\x00\x80"[..], &[2, 0, 0x10, 0].repeat(1 << 18)].concat();
    for (codec, packed) in [(2, &claims_4_gib[..]), (4, &repeats)] {
        assert_eq!(
            store(&with_records(&plain, codec, packed)),
            Err(ErrorCode::MessageTooLarge)
        );
    }
}

#[test]
fn what_felix_cannot_store_is_refused() {
    let changed = |change: fn(&mut Record)| {
        let mut record = record(0, "a");
        change(&mut record);
        store(&encode(&[record])).err()
    };
    let invalid = Some(ErrorCode::InvalidRecord);
    assert_eq!(changed(|it| it.transactional = true), invalid);
    assert_eq!(changed(|it| it.control = true), invalid);
    assert_eq!(changed(|it| it.timestamp = -2), Some(ErrorCode::InvalidTimestamp));
    assert_eq!(
        changed(|it| it.timestamp *= 1000),
        Some(ErrorCode::InvalidTimestamp)
    );
    assert_eq!(
        changed(|it| it.value = Some(vec![0; LIMITS.record_bytes + 1].into())),
        Some(ErrorCode::MessageTooLarge)
    );

    let mut batch = encode(&[record(0, "a")]);
    assert_eq!(store(&batch.repeat(2)).err(), invalid);
    assert_eq!(
        store(&with_records(&batch, 0, &batch[HEADER_LEN..].repeat(2))).err(),
        invalid
    );
    assert_eq!(
        store(&with_records(&batch, 5, b"a")).err(),
        Some(ErrorCode::UnsupportedCompressionType)
    );
    batch[HEADER_LEN] ^= 1;
    assert_eq!(store(&batch).err(), Some(ErrorCode::CorruptMessage));
    batch[16] = 1;
    assert_eq!(store(&batch).err(), Some(ErrorCode::UnsupportedForMessageFormat));
}

#[test]
fn max_message_bytes_counts_a_batch_as_it_is_sent() {
    let of_value = |bytes| encode(&[record(0, vec![0; bytes])]);
    let overhead = of_value(100_000).len() - 100_000;
    let small_ring = BatchLimits {
        batch_bytes: 1 << 16,
        ..LIMITS
    };
    for limits in [LIMITS, small_ring] {
        let largest = of_value(limits.max_message_bytes() - overhead);
        assert_eq!(largest.len(), limits.max_message_bytes());
        let batch = RecordBatch::check(&largest).unwrap();
        batch.convert(Origin::default(), limits, Nanos(0)).unwrap();
    }
    let large = of_value(LIMITS.record_bytes + 1000);
    for batch in compressed(&large) {
        assert!(store(&batch).is_ok(), "codec {}", batch[22]);
    }
    for (limits, setting) in [
        (LIMITS, "max_record_bytes"),
        (
            BatchLimits {
                record_bytes: 1 << 20,
                ..small_ring
            },
            "memory_budget",
        ),
    ] {
        let batch = RecordBatch::check(&large).unwrap();
        let refusal = batch.convert(Origin::default(), limits, Nanos(0)).unwrap_err();
        assert!(refusal.message.contains(setting), "{refusal}");
    }
}

#[test]
fn a_topic_takes_batches_up_to_its_own_limit() {
    let bytes = encode(&[record(0, "a")]);
    let refusal_at = |limit| {
        let limits = BatchLimits {
            topic_message_bytes: Some(limit),
            ..LIMITS
        };
        let converted = RecordBatch::check(&bytes)
            .unwrap()
            .convert(Origin::default(), limits, Nanos(0));
        converted.err().map(|refusal| refusal.code)
    };
    assert_eq!(refusal_at(bytes.len()), None);
    assert_eq!(refusal_at(bytes.len() - 1), Some(ErrorCode::MessageTooLarge));
}

#[test]
fn a_record_without_a_timestamp_gets_the_time_of_the_broker() {
    let batch = store(&encode(&[Record {
        timestamp: -1,
        ..record(0, "a")
    }]))
    .unwrap();
    assert_eq!(fetch(&batch, 0)[0].timestamp, 5);
}

#[test]
fn a_shard_stores_each_batch_once_while_the_sequence_wraps() {
    let batch = |sequence: i32| {
        let numbered = |offset| Record {
            producer_id: 1,
            producer_epoch: 0,
            sequence: sequence.wrapping_add(offset as i32),
            ..record(offset, "a")
        };
        encode(&[numbered(0), numbered(1)])
    };
    let mut shard = Shard::new(ShardConfig {
        incarnation: Incarnation(1),
        shard: ShardId(0),
        term: Term(1),
        reached: Reached::InMemory,
        ring_bytes: 1 << 20,
        limits: Limits::default(),
    });
    let origin = |sequence| Origin {
        sequence,
        ..Origin::default()
    };
    let recovered = convert(&batch(0), origin(Sequence((1 << 31) - 4))).unwrap();
    shard.replay_batch(&recovered.stamp(&Stamp::default()));
    shard.resume(Offset(2), Term(1), Nanos(1));
    let Origin { producer, epoch, .. } = Origin::default();
    shard.open_publisher(producer, epoch, true);

    let are_new = [i32::MAX - 1, 0, i32::MAX - 1, 0, 2].map(|sequence| {
        let bytes = batch(sequence);
        let Producer { sequence, .. } = RecordBatch::check(&bytes).unwrap().producer().unwrap();
        let sequence = widen_sequence(sequence, shard.next_sequence(producer, epoch).unwrap());
        let batch = convert(&bytes, origin(sequence)).unwrap();
        !matches!(
            shard.publish(PublisherId(1), batch, Nanos(2), &mut Vec::new()),
            Publish::Known
        )
    });
    assert_eq!(
        (are_new, shard.end()),
        ([true, true, false, false, true], Offset(8))
    );
}
