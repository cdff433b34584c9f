//! The leader refuses a compressed batch that is damaged, lies about its content or has no place in its stream. It harms no other.

use bytes::{Bytes, BytesMut};
use felix_broker::{Compaction, EmbeddedBroker, FullStreamSpec, StreamClass};
use felix_wire::{
    BatchBuilder, Codec, DELIVER_AT_HEADER, ErrorCode, FRAME_HEAD_LEN, HEADER_LEN, Header, Nanos,
};

use crate::support::{
    STREAM, broker_with, client_of,
    compression::{KINDS, compressed, compressed_broker, origin, records},
    next_number, numbered,
    wire::{greeted, publisher, publisher_again, responses},
    within,
};

fn values(count: u64, bytes: usize) -> BatchBuilder {
    records(0..count, |number| numbered(number, bytes))
}

/// The first batch of producer 7.
fn first(records: BatchBuilder) -> Bytes {
    compressed(records, origin(7, 0))
}

fn payload_of(records: BatchBuilder) -> Vec<u8> {
    first(records)[FRAME_HEAD_LEN + HEADER_LEN..].to_vec()
}

/// A frame with right checksums, whose header describes `announced`, whatever the payload has.
fn lying(announced: BatchBuilder, codec: Codec, payload: &[u8]) -> Bytes {
    let sealed = announced.seal_compressed(origin(7, 0), codec, payload).unwrap();
    sealed.frame().clone()
}

/// A frame with one record of zeros that has this header. It is compressed by hand, because the library leaves scheduled records plain.
fn with_header(name: &str) -> Bytes {
    const ZEROS: usize = 2000;
    let record = || {
        let mut builder = BatchBuilder::new(BytesMut::new(), 1 << 20);
        let header = Header { name, value: b"5" };
        builder
            .push(Nanos(1), None, [header].into_iter(), &[0; ZEROS])
            .unwrap();
        builder
    };
    let plain = record().seal(origin(7, 0)).unwrap().batch();
    let head = &plain[HEADER_LEN..plain.len() - ZEROS];
    // The frame's header, a raw block with the record's head, and a last block that repeats a zero.
    let mut payload = vec![0x28, 0xb5, 0x2f, 0xfd, 0, 0x20];
    payload.extend(&(head.len() << 3).to_le_bytes()[..3]);
    payload.extend(head);
    payload.extend(&(ZEROS << 3 | 0b011).to_le_bytes()[..4]);
    lying(record(), Codec::Zstd, &payload)
}

/// Sends one frame as producer 7, and returns the response.
async fn response_to(broker: &EmbeddedBroker, frame: &[u8], has_sent_before: bool) -> Result<u64, ErrorCode> {
    let (_endpoint, connection, _send, _recv) = greeted(broker).await;
    let (mut send, mut recv) = if has_sent_before {
        publisher_again(&connection, 7).await
    } else {
        publisher(&connection).await
    };
    within(send.write_all(frame)).await.unwrap();
    responses(&mut recv, 1).await[0]
}

#[tokio::test]
async fn damaged_and_lying_batches_are_refused_and_the_next_one_is_stored() {
    use ErrorCode::{BatchTooLarge, InvalidBatch, RecordTooLarge, UnsupportedCodec};
    let ten = || values(10, 1000);
    let good = payload_of(ten());
    let zstd = |announced, payload: &[u8]| lying(announced, Codec::Zstd, payload);
    let mut flipped = first(ten()).to_vec();
    *flipped.last_mut().unwrap() ^= 1;
    let cases = [
        ("a flipped bit", flipped.into(), InvalidBatch),
        ("no zstd", zstd(ten(), b"garbage"), InvalidBatch),
        ("no LZ4", lying(ten(), Codec::Lz4, &good), InvalidBatch),
        ("no payload", zstd(ten(), b""), InvalidBatch),
        ("cut short", zstd(ten(), &good[..good.len() - 1]), InvalidBatch),
        (
            "trailing bytes",
            zstd(ten(), &[&good[..], b"\0"].concat()),
            InvalidBatch,
        ),
        ("less than it says", zstd(values(11, 1000), &good), InvalidBatch),
        (
            "more than it says",
            zstd(ten(), &payload_of(values(15, 1 << 20))),
            InvalidBatch,
        ),
        ("other records", zstd(values(5, 2005), &good), InvalidBatch),
        ("a scheduled record", with_header(DELIVER_AT_HEADER), InvalidBatch),
        (
            "beyond the largest batch",
            first(values(9, 1 << 19)),
            BatchTooLarge,
        ),
        (
            "beyond the largest record",
            first(values(1, 2 << 20)),
            RecordTooLarge,
        ),
        (
            "Kafka's codec",
            lying(ten(), Codec::Kafka, &good),
            UnsupportedCodec,
        ),
    ];
    for kind in KINDS {
        let broker = compressed_broker(kind, |_| {}).await;
        let (_endpoint, connection, _send, _recv) = greeted(&broker).await;
        let (mut send, mut recv) = publisher(&connection).await;
        for (name, frame, code) in &cases {
            within(send.write_all(frame)).await.unwrap();
            assert_eq!(responses(&mut recv, 1).await, [Err(*code)], "{name}");
        }
        for frame in [with_header("trace"), compressed(ten(), origin(7, 1))] {
            within(send.write_all(&frame)).await.unwrap();
        }
        assert_eq!(responses(&mut recv, 2).await, [Ok(0), Ok(1)]);
        let client = client_of(&broker).await;
        let reader = client.subscribe(STREAM).start(felix_client::Start::Earliest);
        let mut reader = within(reader.open()).await.unwrap();
        for number in [0].into_iter().chain(0..10) {
            assert_eq!(next_number(&mut reader).await, number);
        }
    }
}

#[tokio::test]
async fn compressed_batches_enter_any_stream_but_a_compacted_one() {
    let frame = first(values(10, 1000));
    let broker = broker_with(|spec| spec.class = StreamClass::Durable).await;
    assert_eq!(response_to(&broker, &frame, false).await, Ok(0));

    broker.delete_stream(STREAM).await.unwrap();
    let compacted = FullStreamSpec {
        compaction: Some(Compaction::default()),
        class: StreamClass::Durable,
        ..FullStreamSpec::memory()
    };
    broker.put_stream(STREAM, compacted).await.unwrap();
    assert_eq!(
        response_to(&broker, &frame, false).await,
        Err(ErrorCode::UnsupportedCodec)
    );
}

#[tokio::test]
async fn a_retry_is_acknowledged_after_the_field_is_turned_off_and_the_limit_is_lowered() {
    let frame = first(values(10, 100_000));
    let broker = compressed_broker(KINDS[1], |_| {}).await;
    assert_eq!(response_to(&broker, &frame, false).await, Ok(0));
    let changed = FullStreamSpec {
        class: StreamClass::Durable,
        ring_bytes: 64 << 10,
        ..FullStreamSpec::memory()
    };
    broker.put_stream(STREAM, changed).await.unwrap();
    assert_eq!(response_to(&broker, &frame, true).await, Ok(0));
    let next = compressed(values(10, 100_000), origin(7, 10));
    assert_eq!(
        response_to(&broker, &next, true).await,
        Err(ErrorCode::BatchTooLarge)
    );
}
