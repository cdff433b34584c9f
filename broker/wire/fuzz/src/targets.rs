//! What is fuzzed: each function takes foreign bytes and fails by panicking. Tests replay the corpus through the same.

use bytes::{Bytes, BytesMut};
use felix_compression::Limits;
use felix_wire::{
    Batch, Compression, Cutter, FRAME_HEAD_LEN, Frame, HEADER_LEN, Incarnation, IncomingBatch, KeyPattern,
    MAX_FRAME_BYTES, Offset, Received, Stamp, StreamName, take_frame,
};

/// Takes foreign bytes.
pub(crate) type Target = fn(&[u8]);

/// Every target and its name, which is also the name of its corpus.
pub(crate) const TARGETS: [(&str, Target); 6] = [
    ("frames", frames),
    ("hello", hello),
    ("batch", batch),
    ("names", names),
    ("zstd", |data| compressed(Compression::Zstd, data)),
    ("lz4", |data| compressed(Compression::Lz4, data)),
];

/// A stream of frames: what is decoded is what would be encoded.
pub(crate) fn frames(data: &[u8]) {
    let mut buffer = BytesMut::from(data);
    while let Ok(Some((kind, body))) = take_frame(&mut buffer, MAX_FRAME_BYTES) {
        if let Ok(frame) = Frame::decode(kind, body) {
            comes_back(&frame);
            look_inside(&frame);
        }
    }
}

/// The body of a hello, the first thing that a stranger can send; and the same bytes as every other body.
pub(crate) fn hello(data: &[u8]) {
    for number in 0..0x80 {
        let Ok(kind) = felix_wire::FrameKind::from_wire(number) else {
            continue;
        };
        if let Ok(frame) = Frame::decode(kind, Bytes::copy_from_slice(data)) {
            comes_back(&frame);
        }
    }
}

/// A batch whose mark, lengths and checksum are right, as a hostile producer's would be.
pub(crate) fn batch(data: &[u8]) {
    let mut bytes = data.to_vec();
    bytes.resize(bytes.len().max(HEADER_LEN), 0);
    let stored = (bytes.len() - HEADER_LEN) as u32;
    bytes[..5].copy_from_slice(b"FLXB\x01");
    bytes[16..20].copy_from_slice(&stored.to_le_bytes());
    bytes[20..24].copy_from_slice(&stored.to_le_bytes());
    write_payload_checksum(&mut bytes);
    if let Ok(incoming) = IncomingBatch::check(BytesMut::from(&bytes[..]), 1 << 20) {
        assert_eq!(incoming.id().is_some(), incoming.header().has_id);
        let base_offset = Offset(7);
        let stamped = incoming.stamp(&Stamp {
            base_offset,
            ..Stamp::default()
        });
        let stamped = Batch::check(stamped.into_bytes()).expect("a stamped batch is whole");
        assert!(
            read(&stamped).is_some(),
            "a broker took a batch that cannot be read"
        );
        cut(&stamped);
    }
    // What a subscriber might be sent by a hostile broker: a stamp over records that nobody looked at.
    write_stamp(&mut bytes);
    if let Ok(batch) = Batch::check(bytes.into()) {
        assert!(batch.id().is_none() || batch.header().has_id);
        read(&batch);
        cut(&batch);
    }
}

/// A compressed batch with right checksums. The input is its plain length (`u16`), its last offset delta (`u8`), and its payload. What
/// a broker takes, a subscriber can read, and it is the same after compressing it again.
fn compressed(compression: Compression, data: &[u8]) {
    let Some((&[low, high, last_delta], payload)) = data.split_first_chunk() else {
        return;
    };
    let mut bytes = [&[0; HEADER_LEN], payload].concat();
    bytes[..5].copy_from_slice(b"FLXB\x01");
    // The attribute 16 stands for a dense batch.
    bytes[6] = 16 | compression.codec().to_wire();
    bytes[8..12].copy_from_slice(&(u32::from(last_delta) + 1).to_le_bytes());
    bytes[12] = last_delta;
    bytes[16..20].copy_from_slice(&(payload.len() as u32).to_le_bytes());
    bytes[20..22].copy_from_slice(&[low, high]);
    bytes[32..40].fill(0xff);
    write_payload_checksum(&mut bytes);
    let Ok(Received::Compressed(received)) = Received::check(bytes[..].into(), 1 << 20) else {
        return;
    };
    let limits = Limits {
        batch_bytes: 60_000,
        record_bytes: 50_000,
    };
    // A broker's buffer has the records of an earlier batch, which must not show through.
    let is_taken = felix_compression::check(received, limits, &mut vec![0xaa; 4096]).is_ok();
    write_stamp(&mut bytes);
    let stored = Batch::check(bytes.into()).expect("its header has been checked");
    let plain = felix_compression::unpack(&stored)
        .ok()
        .filter(|plain| read(plain).is_some());
    assert!(
        plain.is_some() || !is_taken,
        "a broker took a batch that cannot be read"
    );
    if let Some(again) = plain
        .as_ref()
        .and_then(|plain| felix_compression::compress(plain, compression))
    {
        assert_eq!(felix_compression::unpack(&again).ok(), plain);
    }
}

fn write_payload_checksum(batch: &mut [u8]) {
    let head = crc32c::crc32c_append(u32::from_be_bytes(*b"flxp"), &batch[..68]);
    let checksum = crc32c::crc32c_append(head, &batch[HEADER_LEN..]);
    batch[68..72].copy_from_slice(&checksum.to_le_bytes());
}

/// Makes the leader's part of the header valid, whatever it holds.
fn write_stamp(batch: &mut [u8]) {
    batch[132..134].copy_from_slice(&(HEADER_LEN as u16).to_le_bytes());
    let checksum = crc32c::crc32c_append(u32::from_be_bytes(*b"flxh"), &batch[..136]);
    batch[136..140].copy_from_slice(&checksum.to_le_bytes());
}

/// Cuts out the records with a key, in small pieces. The pieces have exactly these records, up to the first malformed one.
fn cut(batch: &Batch) {
    let Ok(batch) = batch.to_plain() else { return };
    let mut expected = batch.records().flatten().filter(|record| record.key.is_some());
    let mut cutter = Cutter::new(batch.clone());
    let mut from = batch.base_offset();
    while let Some(cut) = cutter.matching(from..batch.next_offset(), 2 * HEADER_LEN, |record| {
        record.key.is_some()
    }) {
        let piece = Batch::check(cut.batch.into_bytes()).expect("a cut is a valid batch");
        for record in piece.try_records().expect("a cut is plain") {
            assert_eq!(record.ok(), expected.next());
        }
        from = cut.to;
    }
    assert_eq!(expected.next(), None);
}

/// Names and ids as texts.
pub(crate) fn names(data: &[u8]) {
    let Ok(text) = str::from_utf8(data) else { return };
    if let Ok(name) = StreamName::new(text) {
        assert_eq!(name.as_str(), text);
    }
    if let Ok(id) = text.parse::<Incarnation>() {
        assert_eq!(id.to_string(), text);
    }
}

fn comes_back(frame: &Frame) {
    let mut bytes = BytesMut::new();
    frame.encode(&mut bytes);
    let body = bytes.split_off(FRAME_HEAD_LEN).freeze();
    assert_eq!(Frame::decode(frame.kind(), body).as_ref(), Ok(frame));
}

fn look_inside(frame: &Frame) {
    if let Frame::Deliver(deliver) = frame {
        let indices: Vec<_> = deliver.selection.indices().into_iter().flatten().collect();
        assert!(indices.is_sorted_by(|one, next| one < next), "indices rise");
        if let Ok(batch) = Batch::check(deliver.batch.clone()) {
            read(&batch);
        }
    }
    if let Frame::Jobs(jobs) = frame {
        for batch in jobs
            .batches
            .iter()
            .flat_map(|entry| Batch::check(entry.batch.clone()))
        {
            read(&batch);
        }
    }
    if let Frame::Subscribe(subscribe) = frame
        && let Some(filter) = &subscribe.filter
    {
        let matches = |pattern: &KeyPattern| filter.matches(Some(pattern.bytes()));
        assert!(
            filter.patterns().iter().all(matches),
            "a filter matches its own patterns"
        );
    }
}

/// Reads all records; `None` if one is malformed, or if they are compressed.
fn read(batch: &Batch) -> Option<usize> {
    let mut next = batch.base_offset();
    let mut count = 0;
    for record in batch.try_records().ok()? {
        let record = record.ok()?;
        let offset = record.offset(batch.base_offset());
        assert!(
            offset >= next && offset < batch.next_offset(),
            "offsets rise within the batch"
        );
        next = offset.plus(1);
        let headers = record
            .headers
            .map(|header| header.name.len() + header.value.len());
        assert!(headers.sum::<usize>() <= record.size());
        count += 1;
    }
    assert_eq!(count, batch.record_count() as usize);
    Some(count)
}
