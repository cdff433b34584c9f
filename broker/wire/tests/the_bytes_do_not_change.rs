//! Stored bytes of every frame and of each kind of batch: what was written once is read for ever, and written the same.
//! The files hold hexadecimal digits; those of a new frame are made by running this test with FELIX_GOLDEN=write.
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::wildcard_enum_match_arm,
    reason = "a test fails by panicking"
)]

use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};

use bytes::{Bytes, BytesMut};
use felix_wire::{
    Batch, BatchBuilder, BatchError, DecodeError, FRAME_HEAD_LEN, Frame, FrameHead, FrameKind, HEADER_LEN,
    Header, ID_HEADER, IdHash, IncomingBatch, MAX_BATCH_BYTES, MAX_BATCH_RECORDS, MAX_FRAME_BYTES, Nanos,
    Offset, RecordError, Selection,
};

#[path = "support/channel_frames.rs"]
mod channel_frames;
#[path = "support/compressed_frames.rs"]
mod compressed_frames;
#[path = "support/condition_frames.rs"]
mod condition_frames;
#[path = "support/failed_job_frames.rs"]
mod failed_job_frames;
#[path = "support/group_frames.rs"]
mod group_frames;
#[path = "support/group_values.rs"]
mod group_values;
#[path = "support/growth_frames.rs"]
mod growth_frames;
#[path = "support/id_frames.rs"]
mod id_frames;
#[path = "support/key_order_frames.rs"]
mod key_order_frames;
#[path = "support/frames.rs"]
mod made;
#[path = "support/transaction_frames.rs"]
mod transaction_frames;
#[path = "support/values.rs"]
mod values;

use made::{again_checked, control, deliver, frames, sealed, with_checksums, with_holes};

/// CRC-32C of every file of bytes.
const FROZEN: &[(&str, u32)] = &[
    ("acks", 0xdce746cd),
    ("credit", 0x064ed1f9),
    ("deliver-control", 0x431f35b4),
    ("deliver-filtered", 0xd550dd7e),
    ("deliver-nothing", 0x968e1b90),
    ("deliver-with-holes", 0x4be47c59),
    ("deliver", 0xcc3248d2),
    ("error", 0xdb4e225e),
    ("gap-at-most", 0x96b97189),
    ("gap-former-life", 0xba17edd5),
    ("gap", 0x3596c6b4),
    ("go-away", 0xba89631f),
    ("hello", 0xb3c9c467),
    ("metadata-request", 0xf6c97399),
    ("metadata", 0x8a7b5668),
    ("open-publish", 0xf3beacf9),
    ("publish-opened", 0x20e50f52),
    ("publish", 0xb0dae30b),
    ("subscribe-latest", 0xf700fe11),
    ("subscribe", 0xfe7d490a),
    ("subscribed", 0x3ae6df3b),
    ("unknown-optional", 0x77735c63),
    ("welcome", 0x4008f1f9),
    ("commit", 0x2a2d23bd),
    ("committed", 0xea4ecc32),
    ("subscribe-named", 0x04ca129c),
    ("subscribed-named", 0x2ecd6cf1),
    ("renew-token", 0xab3fdbd0),
    ("token-renewed", 0xa2ac9329),
    ("publish-opened-owner", 0x7c604a98),
    ("subscribed-owner", 0xa0dfb97a),
    ("subscribed-end", 0x3224b924),
    ("subscribed-horizon", 0xac807642),
    ("routes", 0x8bafa81d),
    ("leaders", 0xc97ca25a),
    ("brokers", 0x46e43903),
    ("assignment", 0x595b42ac),
    ("deliver-cut", 0xc77b16a1),
    ("fetch-isolated", 0x32760eed),
    ("group-joined-owner", 0xa7112ed7),
    ("group-joined", 0xca70456b),
    ("group-status", 0x6b70b0cc),
    ("jobs-none-isolated", 0xa36100c8),
    ("jobs-requests", 0x0aa37ff0),
    ("jobs", 0xf97cf9d9),
    ("join-group", 0xcc33bcf2),
    ("leave-group", 0x48a25d6c),
    ("member-credit", 0x45d677a3),
    ("open-request", 0x0789056f),
    ("reply", 0xfc8c0c5a),
    ("settle", 0xd67db891),
    ("subscribe-filter", 0xd8615d3c),
    ("settle-gaps", 0x52463365),
    ("fetch-isolated-more", 0x9969080e),
    ("shed", 0x1473b6d0),
    ("subscribe-horizon", 0x6e5e15a6),
    ("subscribe-later-horizon", 0x91a55d18),
    ("snapshot", 0xbbf841f0),
    ("deliver-part", 0x2958f617),
    ("may-postpone", 0x7593ffee),
    ("postponed-limit", 0xb054af2e),
    ("settle-postpone", 0xbc06349c),
    ("kafka-metadata", 0x57358b2f),
    ("open-publish-answered", 0xa554d19b),
    ("publish-opened-ids", 0x7717fb30),
    ("publish-opened-limits", 0x11461042),
    ("publish-id", 0x7ececde5),
    ("deliver-id", 0x27805ee4),
    ("acks-ancestor", 0x448413ff),
    ("acks-duplicate", 0xb31cd723),
    ("retention", 0x9e31180d),
    ("throttled", 0x3c7b1804),
    ("rate-limit", 0x6442ebd2),
    ("skipped", 0xa0d83bfe),
    ("reserve", 0xcfe983de),
    ("reserved", 0x79a53f83),
    ("subscribe-last", 0xd77d65cb),
    ("subscribe-takeover", 0x4849d919),
    ("publish-opened-codec", 0xc0d1b8ed),
    ("publish-opened-compacted", 0x3030d136),
    ("publish-zstd", 0xce81bc22),
    ("publish-lz4", 0x228a5b3a),
    ("deliver-zstd", 0x8fa361b8),
    ("deliver-lz4", 0x98940b82),
    ("grown-metadata", 0x5cdccff4),
    ("open-publish-shards", 0xdfeee232),
    ("subscribe-shards", 0x415129ff),
    ("subscribe-cutoff", 0x2c8f651d),
    ("subscribed-cutoff", 0x914094ce),
    ("waiting", 0xa3f1744e),
    ("subscribe-bound", 0x3adefa2f),
    ("subscribed-bound", 0xd5208586),
    ("member-options", 0x7b2934ae),
    ("key-order", 0x96152ee7),
    ("job-terms", 0xc9f10cd6),
    ("begin-job", 0x3626a2c5),
    ("stuck-key", 0x5c29c3c7),
    ("new-holder", 0x53d27e27),
    ("awaited-parent", 0xe4397042),
    ("subscribed-passed", 0xdd5ccd6c),
    ("publish-opened-conditions", 0xf3601731),
    ("condition", 0x387795c2),
    ("get", 0xf5730f7d),
    ("get-response", 0x350dc86c),
    ("get-all-shards", 0xef0e250b),
    ("get-response-removed", 0x7bd2b02d),
    ("subscribe-table", 0x50950099),
    ("open-channel", 0xd10c85f8),
    ("channel", 0x5e2744a9),
    ("close-channel", 0x07e35c6e),
    ("evicted", 0x3364d24c),
    ("reset-channel", 0x03ef6da8),
    ("configure-group", 0xcb00cd7a),
    ("configure-group-dead-letters", 0x6451970b),
    ("group-settings", 0xd2e8ffd1),
    ("failure", 0xcafaed0d),
    ("reject", 0x8a2eaa01),
    ("job-changed-finished", 0x34e2f31e),
    ("job-changed-delay", 0x083208c0),
];

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden")
}

fn files(extension: &str) -> usize {
    let files = fs::read_dir(folder()).unwrap().map(|file| file.unwrap().path());
    files
        .filter(|path| path.extension().is_some_and(|this| this == extension))
        .count()
}

/// What a file holds, which has to be `expected`. A file that is not there is written if the person who runs this wants it.
fn stored(path: &Path, expected: &str) -> String {
    if !path.exists() && std::env::var("FELIX_GOLDEN").is_ok_and(|wish| wish == "write") {
        fs::write(path, expected).unwrap();
    }
    let stored = fs::read_to_string(path).unwrap_or_default();
    assert_eq!(expected, stored, "{} holds something else", path.display());
    stored
}

fn hex(bytes: &[u8]) -> String {
    let mut text = String::new();
    for line in bytes.chunks(32) {
        for byte in line {
            write!(text, "{byte:02x}").unwrap();
        }
        text.push('\n');
    }
    text
}

fn bytes(hex: &str) -> Bytes {
    let digits: String = hex.split_whitespace().collect();
    let pairs = digits.as_bytes().chunks(2);
    pairs
        .map(|pair| u8::from_str_radix(str::from_utf8(pair).unwrap(), 16).unwrap())
        .collect()
}

#[test]
fn every_frame_is_written_and_read_as_ever() {
    let folder = folder();
    let frames = frames();
    for (name, frame) in &frames {
        let mut written = BytesMut::new();
        frame.encode(&mut written);
        let stored = stored(&folder.join(name).with_extension("hex"), &hex(&written));

        let mut body = bytes(&stored);
        let head = body.split_to(FRAME_HEAD_LEN);
        let head = FrameHead::decode(head[..].try_into().unwrap(), MAX_FRAME_BYTES).unwrap();
        assert_eq!(head.length as usize, body.len());
        assert_eq!(
            Frame::decode(head.kind, body).as_ref(),
            Ok(frame),
            "{name} is read differently"
        );
    }
    assert_eq!(files("hex"), frames.len(), "each file has its frame");
}

/// The decoder in Python compares what it reads with the same files.
#[test]
fn the_values_stored_beside_are_those_of_the_frames() {
    let frames = frames();
    for (name, frame) in &frames {
        let path = folder().join(name).with_extension("json");
        stored(&path, &format!("{:#}\n", values::of(frame)));
    }
    assert_eq!(files("json"), frames.len(), "each file has its frame");
}

/// The formats are frozen: a sum below changes only by mistake. What is added gets a line of its own.
#[test]
fn the_golden_files_are_those_of_the_first_release() {
    let mut known = FROZEN.to_vec();
    for (name, _) in frames() {
        let text = fs::read(folder().join(name).with_extension("hex")).unwrap();
        let sum = crc32c::crc32c(&text);
        let at = known.iter().position(|line| *line == (name, sum));
        let at = at.unwrap_or_else(|| panic!("(\"{name}\", {sum:#010x}) is not as it was frozen"));
        known.remove(at);
    }
    assert!(known.is_empty(), "these are gone: {known:?}");
}

#[test]
fn the_publish_frame_of_a_sealed_batch_is_that_frame() {
    let mut written = BytesMut::new();
    Frame::Publish(sealed(false).slice(FRAME_HEAD_LEN..)).encode(&mut written);
    assert_eq!(sealed(false), written);
}

#[test]
fn holes_and_control_batches_are_read() {
    let batch = Batch::check(with_holes()).unwrap();
    let offsets = batch
        .try_records()
        .unwrap()
        .map(|record| record.unwrap().offset(batch.base_offset()).0);
    assert_eq!(offsets.collect::<Vec<_>>(), [1000, 1002, 1006]);
    assert_eq!((batch.record_count(), batch.next_offset()), (3, Offset(1008)));
    assert!(!batch.is_control() && Batch::check(control()).unwrap().is_control());
    // No producer may send either.
    for bytes in [with_holes(), control()] {
        assert!(IncomingBatch::check(BytesMut::from(&bytes[..]), 1 << 16).is_err());
    }
}

#[test]
fn counts_and_offsets_that_contradict_each_other_are_refused() {
    let read = |bytes: Bytes| {
        let batch = Batch::check(bytes)?;
        batch.try_records().unwrap().try_for_each(|record| {
            let error = |error| BatchError::Record { index: 0, error };
            record.map(|_| ()).map_err(error)
        })
    };
    let with = |at: usize, value: u8| {
        let mut bytes = with_holes().to_vec();
        bytes[at] = value;
        read(again_checked(bytes))
    };
    let offset = Err(BatchError::Record {
        index: 0,
        error: RecordError::Offset,
    });
    assert_eq!(read(with_holes()), Ok(()));
    assert_eq!(with(8, 0), Err(BatchError::Count), "no records");
    assert_eq!(with(12, 1), Err(BatchError::Count), "more records than offsets");
    assert_eq!(with(12, 5), offset, "the last record lies beyond the batch");
    assert_eq!(
        with(HEADER_LEN, 3),
        offset,
        "the second record lies before the first"
    );
}

#[test]
fn a_compressed_batch_is_dense_shorter_than_its_records_and_within_the_limit() {
    let golden = bytes(&fs::read_to_string(folder().join("deliver-zstd.hex")).unwrap());
    let start = golden.windows(4).position(|bytes| bytes == b"FLXB").unwrap();
    let with = |at: usize, value: &[u8]| {
        let mut batch = golden[start..].to_vec();
        batch[at..at + value.len()].copy_from_slice(value);
        Batch::check(with_checksums(batch)).err()
    };
    let announcing = |length: usize| with(20, &(length as u32).to_le_bytes());
    let stored = golden.len() - start - HEADER_LEN;
    assert_eq!(announcing(stored), Some(BatchError::Length));
    assert_eq!(announcing(stored + 1), None);
    assert_eq!(announcing(MAX_BATCH_BYTES - HEADER_LEN), None);
    assert_eq!(
        announcing(MAX_BATCH_BYTES - HEADER_LEN + 1),
        Some(BatchError::Length)
    );
    // Sparse, control, and with an id.
    for attributes in [0x01, 0x19, 0x31] {
        assert_eq!(
            with(6, &[attributes]),
            Some(BatchError::Attributes(attributes.into()))
        );
    }
    assert_eq!(with(6, &[0x14]), Some(BatchError::Codec(4)));
}

#[test]
fn a_publisher_stays_plain_if_it_does_not_know_the_announced_codec() {
    let mut frame = bytes(&fs::read_to_string(folder().join("publish-opened-codec.hex")).unwrap()).to_vec();
    for codec in [3, 4, 255] {
        *frame.last_mut().unwrap() = codec;
        let opened = Frame::decode(FrameKind::PublishOpened, frame[FRAME_HEAD_LEN..].to_vec().into());
        assert!(matches!(opened, Ok(Frame::PublishOpened(opened)) if opened.compression.is_none()));
    }
}

#[test]
fn a_batch_that_announces_an_id_is_one_record_that_has_one() {
    let check = |headers: &[(&str, &[u8])], records| {
        let mut builder = BatchBuilder::new(BytesMut::new(), 1 << 16);
        for _ in 0..records {
            let headers = headers.iter().map(|&(name, value)| Header { name, value });
            builder.push(Nanos(1), None, headers, b"").unwrap();
        }
        builder.announce_id();
        let sealed = builder.seal(made::origin()).unwrap();
        IncomingBatch::check(sealed.batch()[..].into(), 1 << 16).map(|batch| batch.id())
    };
    let id = (ID_HEADER, &[7; 255][..]);
    let other = ("other", &b"x"[..]);
    assert_eq!(check(&[id, other], 1), Ok(Some(IdHash::of(id.1))));
    assert_eq!(check(&[id], 2), Err(BatchError::Id));
    for headers in [
        &[][..],
        &[other, id],
        &[(ID_HEADER, b"")],
        &[(ID_HEADER, &[7; 256])],
    ] {
        assert_eq!(check(headers, 1), Err(BatchError::Id), "{headers:?}");
    }
}

#[test]
fn a_selection_of_more_records_than_a_batch_has_is_refused() {
    let decode = |indices: &[u32]| {
        let mut written = BytesMut::new();
        deliver(with_holes(), Selection::of(indices.iter().copied())).encode(&mut written);
        Frame::decode(FrameKind::Deliver, written.split_off(FRAME_HEAD_LEN).freeze()).map(|_| ())
    };
    assert_eq!(decode(&[0, MAX_BATCH_RECORDS - 1]), Ok(()));
    let refused = Err(DecodeError::Value { field: "selection" });
    assert_eq!(decode(&[MAX_BATCH_RECORDS]), refused);
    assert_eq!(decode(&[1, MAX_BATCH_RECORDS]), refused);
}

#[test]
fn no_frame_shows_its_token() {
    let shown = format!("{:?}", frames());
    assert!(!shown.contains("secret"), "{shown}");
}
