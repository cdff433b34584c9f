//! Batches come back from both codecs, some stay plain, and bad ones are refused within bounded memory.

use felix_wire::{
    Codec, DELIVER_AT_HEADER, ErrorCode, Header, ID_HEADER, MAX_BATCH_BYTES, Nanos, Offset, Received,
    RecordError, Refusal, Stamp,
};
use proptest::collection::vec;
use proptest::prelude::*;

use super::*;

const BOTH: [Compression; 2] = [Compression::Zstd, Compression::Lz4];
const LIMITS: Limits = Limits {
    batch_bytes: 1 << 20,
    record_bytes: 64 << 10,
};

fn builder_of<'a>(values: impl IntoIterator<Item = &'a [u8]>, headers: &[Header<'_>]) -> BatchBuilder {
    let mut builder = BatchBuilder::new(BytesMut::new(), MAX_BATCH_BYTES);
    for value in values {
        builder
            .push(Nanos(1), None, headers.iter().copied(), value)
            .unwrap();
    }
    builder
}

/// A batch of one record with this many zeros.
fn zeros(bytes: usize) -> BatchBuilder {
    builder_of([&vec![0; bytes][..]], &[])
}

fn receive_bytes(bytes: &[u8]) -> Result<IncomingBatch, BatchError> {
    match Received::check(bytes.into(), LIMITS.record_bytes)? {
        Received::Plain(batch) => Ok(batch),
        Received::Compressed(batch) => check(batch, LIMITS, &mut Vec::new()),
    }
}

fn receive(sealed: Option<SealedBatch>) -> Result<IncomingBatch, BatchError> {
    receive_bytes(&sealed.unwrap().batch())
}

fn stored(builder: BatchBuilder, compression: Option<Compression>) -> Batch {
    let stamp = Stamp {
        base_offset: Offset(7),
        ..Stamp::default()
    };
    receive(seal(builder, Origin::default(), compression))
        .unwrap()
        .stamp(&stamp)
}

fn payload_of(builder: &BatchBuilder, compression: Compression) -> Vec<u8> {
    algorithms::compress(compression, builder.compressible_records().unwrap()).unwrap()
}

/// What a broker says to `payload` in place of the records of `builder`.
fn error_for(builder: BatchBuilder, codec: Codec, payload: &[u8]) -> Option<BatchError> {
    receive(builder.seal_compressed(Origin::default(), codec, payload)).err()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn a_batch_comes_back_byte_for_byte(values in vec(vec(0_u8..2, 200..600), 8..20)) {
        let builder = || builder_of(values.iter().map(Vec::as_slice), &[]);
        let plain = stored(builder(), None).into_plain().unwrap();
        for compression in BOTH {
            let compressed = Batch::check(stored(builder(), Some(compression)).into_bytes()).unwrap();
            prop_assert_eq!(compressed.codec(), compression.codec());
            prop_assert!(compressed.try_records().is_err());
            prop_assert_eq!(compressed.plain_len(), plain.len());
            prop_assert_eq!(&unpack(&compressed).unwrap(), &plain);
            prop_assert_eq!(compress(&plain, compression), Some(compressed));
        }
    }
}

#[test]
fn tiny_and_incompressible_batches_and_those_with_an_id_or_a_time_stay_plain() {
    let noise: Vec<u8> = (0..1000_u32)
        .flat_map(|index| crc32c::crc32c(&index.wrapping_mul(0x9e37_79b9).to_le_bytes()).to_le_bytes())
        .collect();
    let with_header = |name| builder_of([&[0; 4000][..]], &[Header { name, value: b"1" }]);
    for compression in BOTH {
        let is_compressed = |builder| stored(builder, Some(compression)).is_compressed();
        // The record's head has three bytes.
        assert!(is_compressed(zeros(MIN_COMPRESSED_BYTES - 3)));
        assert!(!is_compressed(zeros(MIN_COMPRESSED_BYTES - 4)));
        assert!(!is_compressed(builder_of([&noise[..], &[0; 400]], &[])));
        assert!(is_compressed(builder_of([&noise[..], &[0; 1000]], &[])));
        assert!(is_compressed(with_header("other")));
        assert!(!is_compressed(with_header(DELIVER_AT_HEADER)));
        let mut with_id = with_header(ID_HEADER);
        with_id.announce_id();
        assert!(!is_compressed(with_id));
    }
}

#[test]
fn a_payload_has_to_unpack_to_exactly_the_stated_length() {
    for compression in BOTH {
        let error = |payload: &[u8]| error_for(zeros(4000), compression.codec(), payload);
        let good = payload_of(&zeros(4000), compression);
        assert_eq!(error(&good), None);
        let empty_frame = algorithms::compress(compression, b"").unwrap();
        let skippable_frame = [0x50, 0x2a, 0x4d, 0x18, 0, 0, 0, 0];
        for bad in [
            payload_of(&zeros(3999), compression),
            payload_of(&zeros(4001), compression),
            good[..good.len() - 1].to_vec(),
            [&good[..], &[0]].concat(),
            [&good[..], &empty_frame].concat(),
            [&good[..], &skippable_frame].concat(),
            [&skippable_frame, &good[..]].concat(),
        ] {
            assert_eq!(
                error(&bad),
                Some(BatchError::Payload),
                "{compression:?}: {bad:x?}"
            );
        }
    }
}

#[test]
fn a_zstd_frame_needs_no_content_size_but_a_window_of_at_most_16_mib() {
    // A raw block with the record's head, and a last block of 4000 repeated zeros.
    let frame = |window| {
        [
            0x28, 0xb5, 0x2f, 0xfd, 0, window, 0x20, 0, 0, 0, 0x80, 0xfa, 0x01, 0x03, 0x7d, 0, 0,
        ]
    };
    let error = |window| error_for(zeros(4000), Codec::Zstd, &frame(window));
    assert_eq!(error(14 << 3), None);
    assert_eq!(error((14 << 3) + 1), Some(BatchError::Payload));
}

#[test]
fn a_batch_that_unpacks_to_too_much_takes_no_memory_for_it() {
    for compression in BOTH {
        let bomb = payload_of(&zeros(2 << 20), compression);
        let seal =
            |builder: BatchBuilder| builder.seal_compressed(Origin::default(), compression.codec(), &bomb);
        let too_large = BatchError::TooLarge { limit: 1 << 20 };
        for (sealed, error) in [
            (seal(zeros(2 << 20)), too_large),
            (seal(zeros(10_000)), BatchError::Payload),
        ] {
            let bytes = sealed.unwrap().batch();
            let memory = allocation_counter::measure(|| assert_eq!(receive_bytes(&bytes).err(), Some(error)));
            assert!(memory.bytes_max < 32 << 10, "{memory:?}");
        }
        let Refusal { code, detail } = too_large.into();
        assert_eq!((code, detail), (ErrorCode::BatchTooLarge, 1 << 20));
    }
}

#[test]
fn unpacked_records_are_checked_like_plain_ones() {
    let error = RecordError::TooLarge { limit: 64 << 10 };
    for compression in BOTH {
        let large = seal(zeros(65 << 10), Origin::default(), Some(compression));
        assert_eq!(receive(large).err(), Some(BatchError::Record { index: 0, error }));
        let header = Header {
            name: DELIVER_AT_HEADER,
            value: b"1",
        };
        let scheduled = || builder_of([&[0; 4000][..]], &[header]);
        let payload = algorithms::compress(compression, stored(scheduled(), None).payload()).unwrap();
        assert_eq!(
            error_for(scheduled(), compression.codec(), &payload),
            Some(BatchError::Scheduled)
        );
    }
}

#[test]
fn a_compressed_batch_knows_whether_its_records_have_keys() {
    for keys in [[None, None], [None, Some(&b"key"[..])], [Some(&b"a"[..]); 2]] {
        let mut builder = BatchBuilder::new(BytesMut::new(), MAX_BATCH_BYTES);
        for key in keys {
            builder
                .push(Nanos(1), key, std::iter::empty(), &[0; 1000])
                .unwrap();
        }
        let batch = receive(seal(builder, Origin::default(), Some(Compression::Lz4))).unwrap();
        assert!(batch.is_compressed());
        assert_eq!(
            (batch.has_keys(), batch.lacks_a_key()),
            (keys[1].is_some(), keys[0].is_none())
        );
    }
}

#[test]
fn kafkas_payload_is_stored_but_neither_taken_from_a_publisher_nor_unpacked_here() {
    assert_eq!(
        error_for(zeros(4000), Codec::Kafka, &[4, 0]),
        Some(BatchError::Codec(3))
    );
    let plain = receive(zeros(4000).seal(Origin::default())).unwrap();
    assert!(
        plain.with_payload(Codec::Kafka, &[&[4], &[0; 4003]]).is_none(),
        "it is not shorter"
    );
    let kept = plain.with_payload(Codec::Kafka, &[&[4], b"payload"]).unwrap();
    let kept = Batch::check(kept.stamp(&Stamp::default()).into_bytes()).unwrap();
    assert_eq!(kept.payload(), b"\x04payload");
    assert_eq!(unpack(&kept), Err(BatchError::Codec(3)));
}
