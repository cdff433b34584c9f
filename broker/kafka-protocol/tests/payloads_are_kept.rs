//! A producer's compressed records are stored as they are, but only if no reader can tell that from their conversion.

use std::{fs, io::Write, path::Path};

use felix_kafka_protocol::{
    BatchLimits, Converted, ErrorCode, Payload, RecordBatch, StoredPayload, append_batch, unpack_any,
};
use felix_wire::{Batch, BatchError, Codec, DELIVER_AT_HEADER, Nanos, Offset, Origin, PlainBatch, Stamp};
use kafka_protocol::records::Record;
use lz4_flex::frame::{BlockMode, FrameEncoder, FrameInfo};
use proptest::prelude::*;

use crate::records_convert::{HEADER_LEN, LIMITS, any_records, compressed, encode, record, with_records};

const NOW: Nanos = Nanos(1_700_000_000_123_456_789);

fn try_convert(bytes: &[u8], limits: BatchLimits) -> Result<Converted, ErrorCode> {
    let batch = RecordBatch::check(bytes).unwrap();
    let converted = batch.convert(Origin::default(), limits, NOW);
    converted.map_err(|refusal| refusal.code)
}

fn payload_of(bytes: &[u8]) -> Payload {
    try_convert(bytes, LIMITS).unwrap().payload
}

/// The batch as it is stored at offset 10: with its payload, and without.
fn store(bytes: &[u8]) -> (Batch, PlainBatch) {
    let stamp = Stamp {
        base_offset: Offset(10),
        ..Stamp::default()
    };
    let converted = try_convert(bytes, LIMITS).unwrap();
    let Payload::Kept(kept) = converted.payload else {
        panic!("codec {}: {:?}", bytes[22], converted.payload)
    };
    let kept = Batch::check(kept.stamp(&stamp).into_bytes()).unwrap();
    (kept, converted.batch.stamp(&stamp).into_plain().unwrap())
}

/// Felix's readers get the converted batch. A consumer gets the producer's payload, under the header of that batch.
fn check_kept(sent: &[u8]) {
    let (kept, plain) = store(sent);
    assert_eq!(unpack_any(&kept).as_ref(), Ok(&plain));
    let mut converted = Vec::new();
    append_batch(&mut converted, &plain, Offset::ZERO, 1000).unwrap();
    let payload = StoredPayload::of(&kept).unwrap();
    let mut fetched = vec![7];
    payload.append_to(&mut fetched, 1000);
    assert_eq!(
        fetched[1..],
        with_records(&converted, sent[22], &sent[HEADER_LEN..])
    );
    assert_eq!(payload.fetched_len(), sent.len());
    assert_eq!(payload.is_zstd(), sent[22] == 4);
}

fn beers(offset: i64) -> Record {
    record(offset, "two beers".repeat(500))
}

fn with_null_headers(count: usize) -> Record {
    let headers = (0..count).map(|number| (number.to_string().into(), None));
    Record {
        headers: headers.collect(),
        ..beers(0)
    }
}

/// These records with a header for one, in the one codec that has no framing.
fn with_snappy(header_of: &[u8], records: &[u8]) -> Vec<u8> {
    let payload = snap::raw::Encoder::new().compress_vec(records).unwrap();
    with_records(header_of, 2, &payload)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn usual_records_are_kept_with_every_codec(mut records in any_records()) {
        // The encoder takes the lowest timestamp for the base, and real producers the first.
        records.sort_by_key(|record| record.timestamp);
        records.push(Record { timestamp: 1_900_000_000_000, ..beers(0) });
        for (index, record) in (0..).zip(&mut records) {
            (record.offset, record.sequence) = (index.into(), index - 1);
        }
        compressed(&encode(&records)).iter().for_each(|sent| check_kept(sent));
    }
}

#[test]
fn packed_records_and_those_without_a_timestamp_are_kept() {
    let without_time = |offset| Record {
        timestamp: -1,
        ..beers(offset)
    };
    let null = Record {
        value: None,
        ..beers(1)
    };
    let long_key = Record {
        key: Some(vec![1; 70_000].into()),
        ..beers(0)
    };
    for records in [
        vec![with_null_headers(1), null],
        vec![with_null_headers(100)],
        vec![long_key],
        vec![without_time(0), without_time(1)],
        // These grow the most in Kafka's format.
        Vec::from_iter((0..10_000).map(|offset| record(offset, "a".repeat(15)))),
    ] {
        check_kept(&compressed(&encode(&records))[4]);
    }
}

#[test]
fn records_that_would_come_back_otherwise_are_not_kept() {
    let at = |offset, timestamp| Record {
        timestamp,
        ..beers(offset)
    };
    let usual = encode(&[beers(0)]);
    // After two bytes of length come the attributes, the deltas of timestamp and offset, and the key's length.
    let changed = |index: usize, byte| {
        let mut batch = usual.clone();
        batch[HEADER_LEN + index] = byte;
        batch
    };
    let mut overlong = changed(1, usual[HEADER_LEN + 1] | 0x80);
    overlong.insert(HEADER_LEN + 2, 0);
    for (what, plain) in [
        ("a base before the first timestamp", encode(&[at(0, 9), at(1, 5)])),
        ("one timestamp is missing", encode(&[at(0, -1), at(1, 5)])),
        ("no place to mark null values", encode(&[with_null_headers(64)])),
        ("attributes", changed(2, 1)),
        ("null as -2", changed(5, 3)),
        ("an overlong varint", overlong),
    ] {
        let payload = payload_of(&with_snappy(&plain, &plain[HEADER_LEN..]));
        assert!(matches!(payload, Payload::Irregular), "{what}: {payload:?}");
    }
}

#[test]
fn payloads_that_some_consumer_cannot_read_are_not_kept() {
    let plain = encode(&[beers(0)]);
    let [gzip, _, xerial, lz4, zstd] = compressed(&plain).map(|batch| batch[HEADER_LEN..].to_vec());
    let mut linked =
        FrameEncoder::with_frame_info(FrameInfo::new().block_mode(BlockMode::Linked), Vec::new());
    linked.write_all(&plain[HEADER_LEN..]).unwrap();
    let mut other_version = xerial.clone();
    other_version[11] = 2;
    let empty_lz4_block = [1, 0, 0, 0, 0];
    // Its last token has one literal, and liblz4 wants five.
    let records = &plain[HEADER_LEN..];
    let (head, last) = (&records[..50], records[records.len() - 1]);
    let extra = records.len() - head.len() - 1 - 19;
    let mut block = [&[0xff, 50 - 15][..], head, &[9, 0]].concat();
    block.resize(block.len() + extra / 255, 255);
    block.extend([(extra % 255) as u8, 0x10, last]);
    let lz4_header = b"\x04\x22\x4d\x18\x60\x40\x82";
    let short_end = [
        &lz4_header[..],
        &(block.len() as u32).to_le_bytes(),
        &block,
        &[0; 4],
    ]
    .concat();
    for (what, codec, payload) in [
        ("bytes after gzip", 1, [&gzip[..], &[0]].concat()),
        ("two members of gzip", 1, gzip.repeat(2)),
        ("another version of xerial", 2, other_version),
        ("an empty block", 2, [&xerial[..], &[0, 0, 0, 1, 0]].concat()),
        ("linked blocks", 3, linked.finish().unwrap()),
        ("too few last literals", 3, short_end),
        ("two frames of LZ4", 3, lz4.repeat(2)),
        (
            "no end mark",
            3,
            [&lz4[..lz4.len() - 4], &empty_lz4_block].concat(),
        ),
        ("bytes after zstd", 4, [&zstd[..], &[0]].concat()),
        ("two frames of zstd", 4, zstd.repeat(2)),
    ] {
        let payload = payload_of(&with_records(&plain, codec, &payload));
        assert!(matches!(payload, Payload::Irregular), "{what}: {payload:?}");
    }
}

#[test]
fn a_damaged_payload_is_refused_and_the_next_one_is_read() {
    let plain = encode(&[beers(0)]);
    let refusal = |codec, payload: &[u8]| try_convert(&with_records(&plain, codec, payload), LIMITS).err();
    for batch in compressed(&plain) {
        let cut = &batch[HEADER_LEN..batch.len() - 1];
        assert_eq!(refusal(batch[22], cut), Some(ErrorCode::InvalidRecord));
        check_kept(&batch);
    }
    let mut wrong_checksum = [&compressed(&plain)[4][HEADER_LEN..], &[0; 4]].concat();
    wrong_checksum[4] |= 1 << 2;
    // A frame that states its size and a window of 1 KiB, with all records in one raw block.
    let records = &plain[HEADER_LEN..];
    let size = (records.len() as u32).to_le_bytes();
    let block = ((records.len() as u32) << 3 | 1).to_le_bytes();
    let with_window = |window| {
        [
            &b"\x28\xb5\x2f\xfd\x80"[..],
            &[window],
            &size,
            &block[..3],
            records,
        ]
        .concat()
    };
    assert_eq!(refusal(4, &with_window(5 << 3)), None);
    for payload in [wrong_checksum, with_window(0), with_window(18 << 3)] {
        assert_eq!(refusal(4, &payload), Some(ErrorCode::InvalidRecord));
    }
}

#[test]
fn a_payload_is_kept_only_if_it_is_smaller_and_wanted_and_has_no_job_for_later() {
    let with_zstd = |record| compressed(&encode(&[record]))[4].clone();
    assert!(matches!(payload_of(&encode(&[beers(0)])), Payload::Useless));
    assert!(matches!(payload_of(&with_zstd(record(0, "a"))), Payload::Useless));
    let unwanted = BatchLimits {
        keeps_payloads: false,
        ..LIMITS
    };
    let converted = try_convert(&with_zstd(beers(0)), unwanted).unwrap();
    assert!(matches!(converted.payload, Payload::Unwanted));
    let mut job = beers(0);
    job.headers.insert(DELIVER_AT_HEADER.into(), Some("1".into()));
    assert!(matches!(payload_of(&with_zstd(job)), Payload::Scheduled));
}

#[test]
fn a_stored_payload_has_to_give_the_records_of_its_header() {
    let (_, plain) = store(&compressed(&encode(&[beers(0)]))[4]);
    for value in [
        "two beers".repeat(499),
        "two beers".repeat(501),
        "0".repeat(100_000),
    ] {
        let other = &compressed(&encode(&[record(0, value)]))[4];
        let stored = plain.with_payload(Codec::Kafka, &[&[4], &other[HEADER_LEN..]]);
        assert_eq!(unpack_any(&stored.unwrap()), Err(BatchError::Payload));
    }
}

/// Each sample is a stored batch with these records.
#[test]
fn the_first_format_is_read() {
    let mut first = with_null_headers(2);
    first.key = Some("table-4".into());
    first.headers.insert("waiter".into(), Some("ann".into()));
    let deletion = Record {
        key: Some("table-4".into()),
        value: None,
        timestamp: first.timestamp + 7,
        ..beers(1)
    };
    let sent = encode(&[first, deletion, beers(2)]);
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/kafka-payloads-1");
    let read = |name| Batch::check(fs::read(folder.join(name)).unwrap().into()).unwrap();
    for name in ["gzip", "snappy", "snappy-xerial", "lz4", "zstd"] {
        let stored = read(name);
        let plain = unpack_any(&stored).unwrap();
        assert_eq!(*plain, read("plain"), "{name}");
        let mut fetched = Vec::new();
        append_batch(&mut fetched, &plain, Offset::ZERO, 0).unwrap();
        assert_eq!(fetched[HEADER_LEN..], sent[HEADER_LEN..], "{name}");
        assert!(StoredPayload::of(&stored).is_some(), "{name}");
    }
}
