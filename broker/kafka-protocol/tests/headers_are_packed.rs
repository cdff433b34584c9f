//! Records that Felix's format cannot hold come back byte for byte. The crate kafka-protocol loses repeated headers, so these tests encode
//! records themselves.

use std::{fs, path::Path};

use bytes::BytesMut;
use felix_kafka_protocol::{BatchLimits, ErrorCode, MAX_HEADERS, RecordBatch, append_batch};
use felix_wire::{
    Batch, BatchBuilder, DELIVER_AT_HEADER, Header, IncomingBatch, MAX_KEY_BYTES, Nanos, Offset, Origin,
    Stamp,
};
use proptest::{collection::vec, option, prelude::*, sample::select};

use crate::records_convert::{HEADER_LEN, LIMITS, encode, record, with_records};

const PACKED: &str = "felix.kafka";

type Headers = Vec<(String, Option<Vec<u8>>)>;

fn varint(number: i64) -> Vec<u8> {
    let mut folded = ((number << 1) ^ (number >> 63)).cast_unsigned();
    let mut bytes = Vec::new();
    while folded >= 0x80 {
        bytes.push(folded as u8 | 0x80);
        folded >>= 7;
    }
    bytes.push(folded as u8);
    bytes
}

fn prefixed(bytes: Option<&[u8]>) -> Vec<u8> {
    let length = bytes.map_or(-1, |bytes| bytes.len() as i64);
    [&varint(length)[..], bytes.unwrap_or_default()].concat()
}

/// The first record of a batch in Kafka's format.
fn kafka_record(key: Option<&[u8]>, value: Option<&[u8]>, headers: &Headers) -> Vec<u8> {
    let mut fields = [
        vec![0; 3],
        prefixed(key),
        prefixed(value),
        varint(headers.len() as i64),
    ]
    .concat();
    for (name, value) in headers {
        fields.extend(prefixed(Some(name.as_bytes())));
        fields.extend(prefixed(value.as_deref()));
    }
    prefixed(Some(&fields))
}

fn store(kafka_record: &[u8], limits: BatchLimits) -> Result<Batch, ErrorCode> {
    let bytes = with_records(&encode(&[record(0, "")]), 0, kafka_record);
    let batch = RecordBatch::check(&bytes).unwrap();
    let converted = batch.convert(Origin::default(), limits, Nanos(0));
    let stored = converted
        .map_err(|refusal| refusal.code)?
        .batch
        .stamp(&Stamp::default());
    IncomingBatch::check(stored.bytes()[..].into(), limits.batch_bytes).unwrap();
    Ok(stored)
}

fn fetch(batch: &Batch) -> Vec<u8> {
    let mut out = Vec::new();
    append_batch(&mut out, &batch.to_plain().unwrap(), Offset::ZERO, 0).unwrap();
    out.split_off(HEADER_LEN)
}

/// What Felix's readers see.
fn stored_headers(batch: &Batch) -> Vec<Header<'_>> {
    batch
        .try_records()
        .unwrap()
        .next()
        .unwrap()
        .unwrap()
        .headers
        .collect()
}

/// A record with the value `v`, from a publisher of Felix.
fn published(headers: &[Header<'_>]) -> Batch {
    let mut builder = BatchBuilder::new(BytesMut::new(), LIMITS.batch_bytes);
    builder
        .push(Nanos(0), None, headers.iter().copied(), b"v")
        .unwrap();
    let bytes = builder.seal(Origin::default()).unwrap().batch();
    let batch = IncomingBatch::check(bytes[..].into(), LIMITS.record_bytes);
    batch.unwrap().stamp(&Stamp::default())
}

fn attempts(count: usize) -> Headers {
    let header = |number: usize| ("attempt".to_owned(), Some(number.to_string().into_bytes()));
    (0..count).map(header).collect()
}

fn any_headers() -> impl Strategy<Value = Headers> {
    let names = ["a", "a", "größe", "felix.x", PACKED, "", &"n".repeat(256)].map(str::to_owned);
    let values = [&b""[..], b"1", b"FLXH", b"FLXH\x01\0", b"FLXH\0\0\x03"].map(<[u8]>::to_vec);
    let header = || (select(names.to_vec()), option::of(select(values.to_vec())));
    prop_oneof![vec(header(), 0..4), vec(header(), 60..200)]
}

proptest! {
    #[test]
    fn every_record_comes_back(
        key_bytes in option::of(select(vec![0, 1, MAX_KEY_BYTES, MAX_KEY_BYTES + 1, 100_000])),
        value in option::of(select(vec![&b""[..], b"v"])),
        headers in any_headers(),
    ) {
        let key = key_bytes.map(|bytes| vec![7; bytes]);
        let sent = kafka_record(key.as_deref(), value, &headers);
        prop_assert!(fetch(&store(&sent, LIMITS).unwrap()) == sent);
    }
}

#[test]
fn the_number_of_headers_is_bounded() {
    let limits = BatchLimits {
        record_bytes: LIMITS.batch_bytes,
        ..LIMITS
    };
    for count in [62, 63, 64, 65, MAX_HEADERS] {
        let sent = kafka_record(None, Some(b"v"), &attempts(count));
        let stored = store(&sent, limits).unwrap();
        assert!(fetch(&stored) == sent, "{count}");
        assert_eq!(stored_headers(&stored).len(), if count > 64 { 63 } else { count });
    }
    let too_many = kafka_record(None, Some(b"v"), &attempts(MAX_HEADERS + 1));
    assert_eq!(store(&too_many, limits), Err(ErrorCode::InvalidRecord));
}

#[test]
fn readers_of_felix_see_all_headers_of_a_record_that_fits() {
    for count in [1, 63, 64] {
        let mut headers = attempts(count);
        headers[0].1 = None;
        let sent = kafka_record(None, Some(b"v"), &headers);
        let stored = store(&sent, LIMITS).unwrap();
        let expected = headers.iter().map(|(name, value)| Header {
            name,
            value: value.as_deref().unwrap_or_default(),
        });
        assert_eq!(stored_headers(&stored)[..count], Vec::from_iter(expected));
        assert_eq!(fetch(&stored) == sent, count < 64);
    }
}

#[test]
fn a_compacted_topic_refuses_a_key_that_would_be_packed() {
    let compacted = BatchLimits {
        is_compacted: true,
        ..LIMITS
    };
    let long_key = kafka_record(Some(&vec![7; MAX_KEY_BYTES + 1]), Some(b"v"), &attempts(0));
    assert_eq!(store(&long_key, compacted), Err(ErrorCode::InvalidRecord));
}

#[test]
fn a_job_keeps_its_time_behind_many_headers() {
    let mut headers = attempts(100);
    headers.push((DELIVER_AT_HEADER.to_owned(), Some(b"5".to_vec())));
    let stored = store(&kafka_record(None, Some(b"v"), &headers), LIMITS).unwrap();
    let due = felix_wire::deliver_at(stored_headers(&stored).into_iter());
    assert_eq!(due, Some(Nanos(5_000_000)));
}

#[test]
fn a_packed_header_of_a_publisher_of_felix_hides_nothing() {
    let too_many = [&b"FLXH\0\0"[..], &[0; 2].repeat(MAX_HEADERS + 1)].concat();
    let name_is_no_utf8 = b"FLXH\0\0\x02\xff\0";
    let name_is_cut = b"FLXH\0\0\x7e";
    for value in [
        &b""[..],
        b"FLXH",
        b"FLXH\x02\0",
        name_is_no_utf8,
        name_is_cut,
        &too_many,
    ] {
        let headers = vec![(PACKED.to_owned(), Some(value.to_vec()))];
        let fetched = fetch(&published(&[Header { name: PACKED, value }]));
        assert!(fetched == kafka_record(None, Some(b"v"), &headers));
    }
    // It calls the value and a header null, continues a key, and refers to a header that is not there.
    let value = b"FLXH\x01\x02k\x03\x01";
    let other = Header {
        name: "attempt",
        value: b"0",
    };
    let fetched = fetch(&published(&[Header { name: PACKED, value }, other]));
    assert_eq!(fetched, kafka_record(None, Some(b"v"), &attempts(1)));
}

/// The sample is a stored batch with this record.
#[test]
fn the_first_format_is_unpacked() {
    let mut headers = attempts(67);
    headers[1].1 = None;
    headers[2].0.clear();
    headers[66].1 = None;
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/packed-header-1/batch");
    let stored = Batch::check(fs::read(sample).unwrap().into()).unwrap();
    assert_eq!(fetch(&stored), kafka_record(None, None, &headers));
}
