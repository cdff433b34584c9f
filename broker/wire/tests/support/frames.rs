//! The frames whose bytes and values are stored under `tests/golden`.

use bytes::{Bytes, BytesMut};
use felix_wire::{
    Ack, Acks, AuthMethod, Batch, BatchBuilder, Brokers, Commit, Credit, Deliver, ErrorCode, ErrorFrame,
    FRAME_HEAD_LEN, Frame, Gap, GapReason, Generation, GoAway, HEADER_LEN, Header, Hello, Incarnation,
    IncomingBatch, Leaders, Lost, Metadata, MetadataRequest, Nanos, Offset, OpenPublish, Origin, Owner,
    ProducerEpoch, ProducerId, PublishOpened, RateLimit, Reached, Refusal, RenewToken, Reserve, Retention,
    Routes, Selection, Sequence, ShardId, Skipped, SlowPolicy, Stamp, Start, StreamClass, StreamName,
    Subscribe, SubscribeNamed, Subscribed, SubscribedNamed, SubscriptionName, Term, Throttled, Welcome,
};

pub(crate) const LIFE: Incarnation = Incarnation(0x0102_0304_0506_0708_090a_0b0c_0d0e_0f10);
pub(crate) const PRODUCER: ProducerId = ProducerId(0x1112_1314_1516_1718_191a_1b1c_1d1e_1f20);

pub(crate) fn origin() -> Origin {
    Origin {
        producer: PRODUCER,
        epoch: ProducerEpoch(3),
        sequence: Sequence(40),
    }
}

pub(crate) fn stamp() -> Stamp {
    Stamp {
        incarnation: LIFE,
        shard: ShardId(2),
        term: Term(5),
        previous_term: Term(4),
        base_offset: Offset(1000),
        append_time: Nanos(1_700_000_000_000_000_900),
        synced: Offset(990),
        id_window: felix_wire::IdWindow(0),
    }
}

/// A plain record, one with a key, one with everything, made at rising and falling times. The second has an empty value,
/// or deletes its key.
pub(crate) fn sealed(deletes: bool) -> Bytes {
    let mut builder = BatchBuilder::new(BytesMut::new(), 1 << 16);
    let time = Nanos(1_700_000_000_000_000_000);
    builder.push(time, None, [].into_iter(), b"plain").unwrap();
    let before = Nanos(time.0 - 1);
    if deletes {
        builder.push_deletion(before, b"key", [].into_iter()).unwrap();
    } else {
        builder.push(before, Some(b"key"), [].into_iter(), b"").unwrap();
    }
    let headers = [
        Header {
            name: "trace",
            value: b"\x00\x01",
        },
        Header {
            name: "ü",
            value: b"",
        },
    ];
    builder
        .push(Nanos(time.0 + 1000), Some(b""), headers.into_iter(), &[7; 40])
        .unwrap();
    builder.seal(origin()).unwrap().frame().clone()
}

pub(crate) fn stamped(batch: &[u8]) -> Batch {
    IncomingBatch::check(BytesMut::from(batch), 1 << 16)
        .unwrap()
        .stamp(&stamp())
}

/// The records of [`sealed`] at the offsets 0, 2 and 6 of a batch of 8, as compaction would leave them.
pub(crate) fn with_holes() -> Bytes {
    let dense = sealed(true).slice(FRAME_HEAD_LEN..);
    let batch = stamped(&dense);
    let mut records = batch.try_records().unwrap();
    let mut bytes = batch.bytes()[..HEADER_LEN].to_vec();
    let mut rest = &batch.bytes()[HEADER_LEN..];
    for delta in [0, 2, 6] {
        let value = records.next().unwrap().unwrap().value;
        let end = value.as_ptr() as usize + value.len() - rest.as_ptr() as usize;
        bytes.push(delta);
        bytes.extend_from_slice(&rest[..end]);
        rest = &rest[end..];
    }
    bytes[6] = 0;
    bytes[12] = 7;
    again_checked(bytes)
}

pub(crate) fn control() -> Bytes {
    let mut bytes = stamped(&sealed(false).slice(FRAME_HEAD_LEN..)).bytes().to_vec();
    bytes[6] |= 1 << 3;
    again_checked(bytes)
}

/// Computes lengths and checksums as `docs/internals/wire.md` describes them, independently of the crate.
pub(crate) fn again_checked(mut bytes: Vec<u8>) -> Bytes {
    let stored = (bytes.len() - HEADER_LEN) as u32;
    bytes[16..20].copy_from_slice(&stored.to_le_bytes());
    bytes[20..24].copy_from_slice(&stored.to_le_bytes());
    with_checksums(bytes)
}

/// The batch with both checksums computed again.
pub(crate) fn with_checksums(mut bytes: Vec<u8>) -> Bytes {
    let payload = crc32c::crc32c_append(crc32c::crc32c_append(0x666c_7870, &bytes[..68]), &bytes[140..]);
    bytes[68..72].copy_from_slice(&payload.to_le_bytes());
    let header = crc32c::crc32c_append(0x666c_7868, &bytes[..136]);
    bytes[136..140].copy_from_slice(&header.to_le_bytes());
    bytes.into()
}

pub(crate) fn deliver(batch: Bytes, selection: Selection) -> Frame {
    let whole = Batch::check(batch.clone()).unwrap();
    Frame::Deliver(Deliver {
        from: Offset(1000),
        to: whole.next_offset(),
        selection,
        batch,
    })
}

pub(crate) fn stream() -> StreamName {
    StreamName::new("orders.eu-1").unwrap()
}

fn session() -> Vec<(&'static str, Frame)> {
    vec![
        (
            "hello",
            Frame::Hello(Hello {
                min_version: 1,
                max_version: 2,
                features: 0,
                agent: "felix-client/0.1.0".to_owned(),
                auth: AuthMethod::Token,
                token: Bytes::from_static(b"secret"),
            }),
        ),
        (
            "welcome",
            Frame::Welcome(Welcome {
                version: 1,
                features: 0,
                cluster_id: "0f9c2c58-6a1e-4a52-9e0b-2d0f5a6b7c8d".to_owned(),
                broker_id: "b1".to_owned(),
            }),
        ),
        (
            "metadata-request",
            Frame::MetadataRequest(MetadataRequest { stream: stream() }),
        ),
        (
            "metadata",
            Frame::Metadata(Metadata {
                stream: stream(),
                incarnation: LIFE,
                class: StreamClass::Memory,
                shards: 12,
            }),
        ),
        (
            "error",
            Frame::Error(ErrorFrame {
                code: ErrorCode::StartBeyondEnd,
                detail: 1003,
                message: "the shard ends at offset 1003".to_owned(),
            }),
        ),
        (
            "go-away",
            Frame::GoAway(GoAway {
                code: ErrorCode::ShuttingDown,
                message: "closing".to_owned(),
            }),
        ),
        (
            "unknown-optional",
            Frame::Optional {
                kind: 0x8123,
                body: Bytes::from_static(b"skip me"),
            },
        ),
    ]
}

fn publishing() -> Vec<(&'static str, Frame)> {
    let ack = |offset, reached| Ack {
        base_offset: Offset(offset),
        reached,
        duplicate: false,
        ancestor: None,
    };
    let mut acks = vec![
        Ok(ack(1000, Reached::InMemory)),
        Ok(ack(1003, Reached::Quorum)),
        Err(Refusal {
            code: ErrorCode::SequenceGap,
            detail: 46,
        }),
    ];
    vec![
        (
            "open-publish",
            Frame::OpenPublish(OpenPublish {
                stream: stream(),
                shard: ShardId(2),
                producer: PRODUCER,
                epoch: ProducerEpoch(3),
                sent_before: true,
                answered: Sequence(0),
                shards: 0,
            }),
        ),
        (
            "publish-opened",
            Frame::PublishOpened(PublishOpened {
                incarnation: LIFE,
                max_batch_bytes: 1 << 20,
                max_record_bytes: 1 << 19,
                owner: None,
                knows_ids: false,
                deduplication_window: 0,
                retention_seconds: 0,
                compression: None,
                is_compacted: false,
                knows_conditions: false,
            }),
        ),
        ("publish", Frame::Publish(sealed(false).slice(FRAME_HEAD_LEN..))),
        ("acks", Frame::Acks(Acks::take_from(&mut acks))),
        (
            "kafka-metadata",
            Frame::KafkaMetadata(Metadata {
                stream: stream(),
                incarnation: LIFE,
                class: StreamClass::Memory,
                shards: 12,
            }),
        ),
        ("retention", Frame::Retention(Retention { seconds: 604_800 })),
        (
            "throttled",
            Frame::Throttled(Throttled {
                bytes_per_second: 5 << 30,
            }),
        ),
        (
            "rate-limit",
            Frame::RateLimit(RateLimit {
                bytes_per_second: Some(5 << 30),
            }),
        ),
        (
            "skipped",
            Frame::Skipped(Skipped {
                bytes_per_second: 5 << 30,
                unanswered: 3,
            }),
        ),
        ("reserve", Frame::Reserve(Reserve { bytes: 70_000 })),
        ("reserved", Frame::Reserved),
    ]
}

fn subscribing() -> Vec<(&'static str, Frame)> {
    vec![
        (
            "subscribe",
            Frame::Subscribe(Subscribe {
                incarnation: LIFE,
                policy: Some(SlowPolicy::DropOld),
                window: 1 << 20,
                credit: 1 << 22,
                ..Subscribe::new(stream(), ShardId(2), Start::Offset(Offset(1000)))
            }),
        ),
        (
            "subscribe-latest",
            Frame::Subscribe(Subscribe::new(stream(), ShardId(0), Start::Latest)),
        ),
        (
            "subscribed",
            Frame::Subscribed(Subscribed {
                incarnation: LIFE,
                from: Offset(1000),
                policy: Some(SlowPolicy::DropOld),
                window: 1 << 20,
                owner: None,
                end: None,
                first_horizon: Offset::ZERO,
                cutoff: Offset::ZERO,
                has_passed_cuts: false,
                append_bound: None,
            }),
        ),
        (
            "subscribed-end",
            Frame::Subscribed(Subscribed {
                incarnation: LIFE,
                from: Offset(1000),
                policy: None,
                window: 0,
                owner: None,
                end: Some(Offset(1234)),
                first_horizon: Offset::ZERO,
                cutoff: Offset::ZERO,
                has_passed_cuts: false,
                append_bound: None,
            }),
        ),
        (
            "subscribed-horizon",
            Frame::Subscribed(Subscribed {
                incarnation: LIFE,
                from: Offset::ZERO,
                policy: None,
                window: 0,
                owner: None,
                end: Some(Offset(1234)),
                first_horizon: Offset(1200),
                cutoff: Offset::ZERO,
                has_passed_cuts: false,
                append_bound: None,
            }),
        ),
        ("credit", Frame::Credit(Credit { limit: 1 << 23 })),
    ]
}

fn named() -> Vec<(&'static str, Frame)> {
    let name = SubscriptionName::new("billing").unwrap();
    let generation = Generation(77);
    let subscribe = SubscribeNamed {
        name: name.clone(),
        generation,
        committed: Some(Offset(990)),
        subscribe: Subscribe {
            incarnation: LIFE,
            credit: 1 << 22,
            ..Subscribe::new(stream(), ShardId(2), Start::Offset(Offset(1000)))
        },
    };
    let takeover = SubscribeNamed {
        name: name.clone(),
        generation: Generation::NEW,
        committed: None,
        subscribe: Subscribe {
            takeover_limit: Generation(78),
            ..Subscribe::new(stream(), ShardId(0), Start::Latest)
        },
    };
    let subscribed = SubscribedNamed {
        generation,
        subscribed: Subscribed {
            incarnation: LIFE,
            from: Offset(1000),
            policy: None,
            window: 0,
            owner: None,
            end: None,
            first_horizon: Offset::ZERO,
            cutoff: Offset::ZERO,
            has_passed_cuts: false,
            append_bound: None,
        },
    };
    let commit = Commit {
        stream: stream(),
        incarnation: LIFE,
        name,
        generation,
        positions: vec![(ShardId(0), Offset(78)), (ShardId(2), Offset(1003))],
    };
    vec![
        ("subscribe-named", Frame::SubscribeNamed(subscribe)),
        ("subscribe-takeover", Frame::SubscribeNamed(takeover)),
        (
            "subscribe-last",
            Frame::Subscribe(Subscribe {
                last_records: 10,
                ..Subscribe::new(stream(), ShardId(2), Start::Latest)
            }),
        ),
        ("subscribed-named", Frame::SubscribedNamed(subscribed)),
        ("commit", Frame::Commit(commit)),
        ("committed", Frame::Committed),
    ]
}

fn renewal() -> Vec<(&'static str, Frame)> {
    let token = Bytes::from_static(b"the next secret");
    vec![
        ("renew-token", Frame::RenewToken(RenewToken { token })),
        ("token-renewed", Frame::TokenRenewed),
    ]
}

pub(crate) fn owner() -> Owner {
    Owner {
        broker_id: "b2".into(),
        address: "demo-2.example:5000".into(),
        server_name: "demo.example".into(),
    }
}

fn routes() -> Vec<(&'static str, Frame)> {
    let owner = owner();
    let opened = PublishOpened {
        incarnation: LIFE,
        max_batch_bytes: 4 << 20,
        max_record_bytes: 1 << 20,
        owner: Some(owner.clone()),
        knows_ids: false,
        deduplication_window: 0,
        retention_seconds: 0,
        compression: None,
        is_compacted: false,
        knows_conditions: false,
    };
    let subscribed = Subscribed {
        incarnation: LIFE,
        from: Offset(17),
        policy: Some(SlowPolicy::Block),
        window: 1 << 20,
        owner: Some(owner.clone()),
        end: None,
        first_horizon: Offset::ZERO,
        cutoff: Offset::ZERO,
        has_passed_cuts: false,
        append_bound: None,
    };
    let leaders = Leaders {
        stream: StreamName::new("orders").unwrap(),
        incarnation: LIFE,
        owner: owner.clone(),
        shards: vec![(ShardId(2), Term(7)), (ShardId(63), Term(1 << 40))],
    };
    let living = vec![
        owner.clone(),
        Owner {
            broker_id: "b3".into(),
            address: "[::1]:5000".into(),
            server_name: String::new(),
        },
    ];
    let routes = Routes {
        stream: StreamName::new("orders").unwrap(),
        owner,
        shards: vec![ShardId(2), ShardId(63)],
    };
    vec![
        ("publish-opened-owner", Frame::PublishOpened(opened)),
        ("subscribed-owner", Frame::Subscribed(subscribed)),
        ("routes", Frame::Routes(routes)),
        ("leaders", Frame::Leaders(leaders)),
        ("brokers", Frame::Brokers(Brokers { living })),
    ]
}

fn deliveries() -> Vec<(&'static str, Frame)> {
    let dense = stamped(&sealed(false).slice(FRAME_HEAD_LEN..)).into_bytes();
    vec![
        ("deliver", deliver(dense.clone(), Selection::All)),
        (
            "deliver-filtered",
            deliver(dense, Selection::of([0, 2].into_iter())),
        ),
        ("deliver-with-holes", deliver(with_holes(), Selection::All)),
        (
            "deliver-control",
            deliver(control(), Selection::of([].into_iter())),
        ),
        (
            "deliver-nothing",
            Frame::Deliver(Deliver {
                from: Offset(1000),
                to: Offset(1003),
                selection: Selection::All,
                batch: Bytes::new(),
            }),
        ),
    ]
}

fn gaps() -> Vec<(&'static str, Frame)> {
    let gap = |to, reason, lost| {
        Frame::Gap(Gap {
            from: Offset(1003),
            to,
            reason,
            lost,
        })
    };
    vec![
        (
            "gap",
            gap(Some(Offset(2000)), GapReason::DropNew, Lost::Exactly(997)),
        ),
        (
            "gap-at-most",
            gap(Some(Offset(2000)), GapReason::NotKept, Lost::AtMost(997)),
        ),
        (
            "gap-former-life",
            gap(None, GapReason::FormerIncarnation, Lost::Unknown),
        ),
    ]
}

/// Every golden frame and the name of its file.
pub(crate) fn frames() -> Vec<(&'static str, Frame)> {
    [
        session(),
        renewal(),
        routes(),
        publishing(),
        subscribing(),
        named(),
        deliveries(),
        gaps(),
        super::group_frames::frames(),
        super::id_frames::frames(),
        super::compressed_frames::frames(),
        super::growth_frames::frames(),
        super::transaction_frames::frames(),
        super::condition_frames::frames(),
        super::key_order_frames::frames(),
        super::channel_frames::frames(),
        super::failed_job_frames::frames(),
    ]
    .concat()
}
