//! Every frame decodes to what was encoded; hostile bytes are refused without a panic; unknown optional frames are skipped.

use bytes::{Bytes, BytesMut};
use felix_wire::{
    Ack, Acks, AppendBound, AuthMethod, AwaitedParent, Brokers, ChannelId, Commit, Compression, Credit,
    DecodeError, Deliver, ErrorCode, ErrorFrame, Evicted, FRAME_HEAD_LEN, Frame, FrameHead, FrameKind, Gap,
    GapReason, Generation, GoAway, Hello, Incarnation, KeyFilter, Leaders, Lost, MAX_ACKS_PER_FRAME,
    MAX_BATCH_BYTES, MAX_BATCH_RECORDS, MAX_FRAME_BYTES, MAX_SHARDS, Metadata, MetadataRequest, Nanos,
    Offset, OpenChannel, OpenPublish, Owner, ProducerEpoch, ProducerId, PublishOpened, RateLimit, Reached,
    Refusal, RenewToken, Reserve, ResetChannel, Retention, Routes, Selection, ShardId, Skipped, SlowPolicy,
    Start, StreamClass, StreamName, Subscribe, SubscribeNamed, Subscribed, SubscribedNamed, SubscriptionName,
    Term, Throttled, Waiting, Welcome, take_frame,
};
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use proptest::sample::select;

use crate::filters_match_their_keys::{patterns, subscribe};
use crate::group_frames_come_back;

pub(crate) fn name() -> impl Strategy<Value = StreamName> {
    "[a-zA-Z0-9]([a-zA-Z0-9._-]{0,250}[a-zA-Z0-9])?".prop_map(|name| StreamName::new(&name).unwrap())
}

fn text() -> impl Strategy<Value = String> {
    vec(any::<char>(), 0..200).prop_map(|chars| chars.into_iter().collect())
}

pub(crate) fn payload() -> impl Strategy<Value = Bytes> {
    vec(any::<u8>(), 0..300).prop_map(Bytes::from)
}

fn code() -> impl Strategy<Value = ErrorCode> {
    (1..=u16::MAX).prop_map(ErrorCode::from_wire)
}

pub(crate) fn owner() -> impl Strategy<Value = Owner> {
    ("[a-f0-9]{1,32}", text(), text()).prop_map(|(broker_id, address, server_name)| Owner {
        broker_id,
        address,
        server_name,
    })
}

fn condition_frame() -> impl Strategy<Value = Frame> {
    let version = || {
        any::<(u128, u32, u64)>().prop_map(|(incarnation, shard, offset)| felix_wire::Version {
            incarnation: Incarnation(incarnation),
            shard: ShardId(shard),
            offset: Offset(offset),
        })
    };
    let get = (version(), 1..=u32::MAX, any::<(bool, bool, Vec<u8>)>()).prop_map(
        |(at, shards, (has_moved, asks_all_shards, key))| {
            Frame::Get(felix_wire::Get {
                stream: StreamName::new("seats").unwrap(),
                shard: at.shard,
                incarnation: at.incarnation,
                shards,
                has_moved,
                key: key.into(),
                asks_all_shards,
            })
        },
    );
    let response = (version(), any::<([bool; 4], Option<u64>)>(), option::of(owner())).prop_map(
        |(version, (flags, until), owner)| {
            let [has_record, is_after_gap, lacks_oldest, is_compacted] = flags;
            Frame::GetResponse(felix_wire::GetResponse {
                version,
                has_record,
                is_after_gap,
                lacks_oldest,
                is_compacted,
                owner,
                removed_until: Nanos(until.unwrap_or_default()),
            })
        },
    );
    prop_oneof![version().prop_map(Frame::Condition), get, response]
}

fn open_publish() -> impl Strategy<Value = OpenPublish> {
    let producer = any::<(u128, u32, bool, Option<u64>)>();
    (name(), any::<(u32, Option<u32>)>(), producer).prop_map(
        |(stream, (shard, shards), (producer, epoch, sent_before, answered))| OpenPublish {
            stream,
            shard: ShardId(shard),
            producer: ProducerId(producer),
            epoch: ProducerEpoch(epoch),
            sent_before,
            answered: felix_wire::Sequence(answered.unwrap_or(0)),
            shards: shards.unwrap_or(0),
        },
    )
}

fn channel_frame() -> impl Strategy<Value = Frame> {
    let channel = || any::<u32>().prop_map(ChannelId);
    prop_oneof![
        (channel(), open_publish())
            .prop_map(|(channel, publish)| Frame::OpenChannel(OpenChannel { channel, publish })),
        channel().prop_map(Frame::Channel),
        channel().prop_map(Frame::CloseChannel),
        (channel(), any::<u32>())
            .prop_map(|(channel, unanswered)| Frame::Evicted(Evicted { channel, unanswered })),
        (channel(), code()).prop_map(|(channel, code)| Frame::ResetChannel(ResetChannel { channel, code })),
    ]
}

fn pacing_frame() -> impl Strategy<Value = Frame> {
    prop_oneof![
        any::<u64>().prop_map(|seconds| Frame::Retention(Retention { seconds })),
        condition_frame(),
        any::<u64>().prop_map(|open_ms| Frame::Waiting(Waiting { open_ms })),
        any::<Option<u32>>().prop_map(|shard| Frame::AwaitedParent(AwaitedParent {
            shard: shard.map(ShardId)
        })),
        any::<u64>().prop_map(|bytes_per_second| Frame::Throttled(Throttled { bytes_per_second })),
        option::of(1..=u64::MAX)
            .prop_map(|bytes_per_second| Frame::RateLimit(RateLimit { bytes_per_second })),
        any::<(u64, u32)>().prop_map(|(bytes_per_second, unanswered)| Frame::Skipped(Skipped {
            bytes_per_second,
            unanswered
        })),
        any::<u32>().prop_map(|bytes| Frame::Reserve(Reserve { bytes })),
        Just(Frame::Reserved),
    ]
}

fn session() -> impl Strategy<Value = Frame> {
    let auth = select(vec![
        AuthMethod::None,
        AuthMethod::Token,
        AuthMethod::Password,
        AuthMethod::Unlisted(900),
    ]);
    let class = select(vec![
        StreamClass::Memory,
        StreamClass::Durable,
        StreamClass::Quorum,
        StreamClass::PeriodicSync,
        StreamClass::Unlisted(9),
    ]);
    prop_oneof![
        payload().prop_map(|token| Frame::RenewToken(RenewToken { token })),
        Just(Frame::TokenRenewed),
        pacing_frame(),
        (any::<[u16; 2]>(), any::<u64>(), text(), auth, payload()).prop_map(
            |([min_version, max_version], features, agent, auth, token)| {
                Frame::Hello(Hello {
                    min_version,
                    max_version,
                    features,
                    agent,
                    auth,
                    token,
                })
            }
        ),
        (any::<u16>(), any::<u64>(), text(), text()).prop_map(
            |(version, features, cluster_id, broker_id)| {
                Frame::Welcome(Welcome {
                    version,
                    features,
                    cluster_id,
                    broker_id,
                })
            }
        ),
        name().prop_map(|stream| Frame::MetadataRequest(MetadataRequest { stream })),
        (name(), any::<u128>(), class, 1..=MAX_SHARDS).prop_map(|(stream, life, class, shards)| {
            Frame::Metadata(Metadata {
                stream,
                incarnation: Incarnation(life),
                class,
                shards,
            })
        }),
        (code(), any::<u64>(), text()).prop_map(|(code, detail, message)| Frame::Error(ErrorFrame {
            code,
            detail,
            message
        })),
        (code(), text()).prop_map(|(code, message)| Frame::GoAway(GoAway { code, message })),
        (any::<u16>(), payload()).prop_map(|(kind, body)| Frame::Optional {
            kind: kind | 0x8100,
            body
        }),
    ]
}

fn publishing() -> impl Strategy<Value = Frame> {
    let reached = select(vec![Reached::InMemory, Reached::Synced, Reached::Quorum]);
    let entry = prop_oneof![
        (any::<(u64, bool, u8)>(), reached).prop_map(|((base, duplicate, shard), reached)| Ok(Ack {
            base_offset: Offset(base),
            reached,
            duplicate,
            ancestor: (duplicate && shard < 128).then_some(shard),
        })),
        (code(), any::<u64>()).prop_map(|(code, detail)| Err(Refusal { code, detail })),
    ];
    prop_oneof![
        open_publish().prop_map(Frame::OpenPublish),
        channel_frame(),
        (
            any::<u128>(),
            any::<[u32; 2]>(),
            option::of(owner()),
            any::<bool>(),
            option::of((
                any::<u32>(),
                any::<u64>(),
                option::of(prop_oneof![Just(Compression::Zstd), Just(Compression::Lz4)])
            ))
        )
            .prop_map(
                |(life, [max_batch_bytes, max_record_bytes], owner, knows_ids, limits)| {
                    let (deduplication_window, retention_seconds, compression) =
                        owner.as_ref().and(limits).unwrap_or_default();
                    Frame::PublishOpened(PublishOpened {
                        incarnation: Incarnation(life),
                        max_batch_bytes,
                        max_record_bytes,
                        knows_ids: knows_ids && owner.is_some(),
                        deduplication_window,
                        retention_seconds,
                        compression,
                        is_compacted: life % 2 == 1,
                        knows_conditions: life % 3 == 1,
                        owner,
                    })
                }
            ),
        payload().prop_map(Frame::Publish),
        (name(), owner(), vec(any::<u32>().prop_map(ShardId), 0..20)).prop_map(|(stream, owner, shards)| {
            Frame::Routes(Routes {
                stream,
                owner,
                shards,
            })
        }),
        (name(), any::<u128>(), owner(), vec(any::<(u32, u64)>(), 0..20)).prop_map(
            |(stream, life, owner, shards)| {
                let shards = shards
                    .into_iter()
                    .map(|(shard, term)| (ShardId(shard), Term(term)))
                    .collect();
                Frame::Leaders(Leaders {
                    stream,
                    incarnation: Incarnation(life),
                    owner,
                    shards,
                })
            }
        ),
        vec(owner(), 0..10).prop_map(|living| Frame::Brokers(Brokers { living })),
        vec(entry, 0..64).prop_map(|mut entries| Frame::Acks(Acks::take_from(&mut entries))),
    ]
}

fn range() -> impl Strategy<Value = (Offset, Offset)> {
    (0..u64::MAX / 2, 1..u64::MAX / 2).prop_map(|(from, length)| (Offset(from), Offset(from + length)))
}

fn gap() -> impl Strategy<Value = Frame> {
    let reason = select(vec![
        GapReason::DropNew,
        GapReason::DropOld,
        GapReason::NotKept,
        GapReason::FormerIncarnation,
        GapReason::Damaged,
        GapReason::Unlisted(77),
    ]);
    let lost = prop_oneof![
        any::<u64>().prop_map(Lost::Exactly),
        any::<u64>().prop_map(Lost::AtMost),
        Just(Lost::Unknown),
    ];
    (range(), any::<bool>(), reason, lost).prop_map(|((from, to), closed, reason, lost)| {
        Frame::Gap(Gap {
            from,
            to: closed.then_some(to),
            reason,
            lost,
        })
    })
}

fn subscribing() -> impl Strategy<Value = Frame> {
    let policy = || select(vec![SlowPolicy::Block, SlowPolicy::DropNew, SlowPolicy::DropOld]);
    let start = prop_oneof![
        Just(Start::Latest),
        Just(Start::Earliest),
        any::<u64>().prop_map(|offset| Start::Offset(Offset(offset))),
        any::<u64>().prop_map(|time| Start::Time(Nanos(time))),
    ];
    let selection = prop_oneof![
        Just(Selection::All),
        vec(0..1000_u32, 0..50).prop_map(|mut indices| {
            indices.sort_unstable();
            indices.dedup();
            Selection::of(indices.into_iter())
        }),
    ];
    prop_oneof![
        (
            name(),
            any::<u32>(),
            start,
            any::<u128>(),
            option::of(policy()),
            any::<[u64; 2]>(),
            any::<([Option<u64>; 7], Option<(u64, u64)>)>()
        )
            .prop_map(
                |(stream, shard, start, life, policy, [window, credit], (later, bound))| {
                    let [
                        first_horizon,
                        horizon,
                        takeover_limit,
                        last,
                        shards,
                        cutoff,
                        below,
                    ] = later.map(Option::unwrap_or_default);
                    let shard = ShardId(shard);
                    let incarnation = Incarnation(life);
                    Frame::Subscribe(Subscribe {
                        stream,
                        shard,
                        start,
                        incarnation,
                        policy,
                        window,
                        credit,
                        filter: None,
                        first_horizon: Offset(first_horizon),
                        horizon: Offset(horizon),
                        takeover_limit: Generation(takeover_limit),
                        last_records: if start == Start::Latest { last } else { 0 },
                        shards: shards as u32,
                        cutoff: Offset(cutoff),
                        last_below_cutoff: below,
                        is_table: window % 2 == 1,
                        append_bound: bound.map(|(offset, time)| AppendBound {
                            offset: Offset(offset),
                            time: Nanos(time),
                        }),
                    })
                }
            ),
        (any::<(u128, u64, u64, Option<u64>)>(), option::of(policy())).prop_map(
            |((life, from, window, end), policy)| {
                Frame::Subscribed(Subscribed {
                    incarnation: Incarnation(life),
                    from: Offset(from),
                    policy,
                    window,
                    // A body that is cut after an empty owner would be written shorter.
                    owner: end.map(|_| Owner {
                        broker_id: "b2".into(),
                        address: "demo-2.example:5000".into(),
                        server_name: String::new(),
                    }),
                    end: end.map(Offset),
                    first_horizon: Offset::ZERO,
                    cutoff: Offset::ZERO,
                    has_passed_cuts: false,
                    append_bound: None,
                })
            }
        ),
        (range(), selection, payload()).prop_map(|((from, to), selection, batch)| {
            Frame::Deliver(Deliver {
                from,
                to,
                selection,
                batch,
            })
        }),
        gap(),
        any::<u64>().prop_map(|limit| Frame::Credit(Credit { limit })),
    ]
}

fn named() -> impl Strategy<Value = Frame> {
    let own_name = || "[a-z0-9]{1,63}".prop_map(|name| SubscriptionName::new(&name).unwrap());
    let generation = || any::<u64>().prop_map(Generation);
    let offset = || any::<u64>().prop_map(Offset);
    let openings = (subscribing(), own_name(), generation(), option::of(offset()));
    let openings = openings.prop_map(|(frame, name, generation, committed)| {
        if let Frame::Subscribe(subscribe) = frame {
            Frame::SubscribeNamed(SubscribeNamed {
                name,
                generation,
                committed,
                subscribe,
            })
        } else if let Frame::Subscribed(subscribed) = frame {
            Frame::SubscribedNamed(SubscribedNamed {
                generation,
                subscribed,
            })
        } else {
            Frame::Committed
        }
    });
    let positions = vec((any::<u32>().prop_map(ShardId), offset()), 0..20);
    let commits = (name(), any::<u128>(), own_name(), generation(), positions);
    let commits = commits.prop_map(|(stream, life, name, generation, positions)| {
        Frame::Commit(Commit {
            stream,
            incarnation: Incarnation(life),
            name,
            generation,
            positions,
        })
    });
    prop_oneof![openings, commits]
}

fn filtered() -> impl Strategy<Value = Frame> {
    patterns().prop_map(|patterns| Frame::Subscribe(subscribe(Some(KeyFilter::new(patterns).unwrap()))))
}

fn frame() -> impl Strategy<Value = Frame> {
    // Without the boxes, the tree of all alternatives overflows the stack of a debug build.
    prop_oneof![
        session().boxed(),
        publishing().boxed(),
        subscribing().boxed(),
        named().boxed(),
        filtered().boxed(),
        group_frames_come_back::frame().boxed()
    ]
}

pub(crate) fn encode(frame: &Frame) -> BytesMut {
    let mut bytes = BytesMut::new();
    frame.encode(&mut bytes);
    bytes
}

pub(crate) fn body(frame: &Frame) -> Bytes {
    encode(frame).split_off(FRAME_HEAD_LEN).freeze()
}

proptest! {
    #[test]
    fn each_frame(frame in frame()) {
        prop_assert_eq!(Frame::decode(frame.kind(), body(&frame)), Ok(frame));
    }

    #[test]
    fn frames_cut_anywhere(frames in vec(frame(), 1..5), step in 1_usize..50) {
        let mut sent = BytesMut::new();
        frames.iter().for_each(|frame| frame.encode(&mut sent));
        let mut buffer = BytesMut::new();
        let mut got = Vec::new();
        for chunk in sent.chunks(step) {
            buffer.extend_from_slice(chunk);
            while let Some((kind, body)) = take_frame(&mut buffer, MAX_FRAME_BYTES).unwrap() {
                got.push(Frame::decode(kind, body).unwrap());
            }
        }
        let expected = frames.into_iter().filter(|frame| !matches!(frame, Frame::Optional { .. }));
        prop_assert_eq!(got, expected.collect::<Vec<_>>());
        prop_assert!(buffer.is_empty());
    }

    #[test]
    fn bodies_cut_short_are_refused_or_whole(frame in frame(), at: prop::sample::Index) {
        let body = body(&frame);
        let cut = body.slice(..at.index(body.len() + 1));
        match Frame::decode(frame.kind(), cut.clone()) {
            Err(error) => prop_assert_eq!(error.code(), ErrorCode::ProtocolViolation),
            // Some bodies may end anywhere, or at certain places: batches, lists.
            Ok(shorter) => {
                // The encoder leaves out optional fields at the end if they are 0.
                let mut again = encode(&shorter).split_off(FRAME_HEAD_LEN).to_vec();
                again.resize(again.len().max(cut.len()), 0);
                prop_assert_eq!(again, cut.to_vec());
            }
        }
    }

    #[test]
    fn what_a_newer_version_adds_is_ignored(frame in session()) {
        let mut longer = body(&frame).to_vec();
        // Empty optional fields stand before later ones.
        longer.extend_from_slice(&[0; 8]);
        longer.extend_from_slice(b"more");
        let decoded = Frame::decode(frame.kind(), longer.into());
        let optional = matches!(frame, Frame::Optional { .. });
        prop_assert!(optional || decoded == Ok(frame));
    }

    #[test]
    fn foreign_bodies_do_not_panic(kind in 0..0x80_u16, bytes in vec(any::<u8>(), 0..200)) {
        let Ok(kind) = FrameKind::from_wire(kind) else { return Ok(()) };
        if let Ok(frame) = Frame::decode(kind, bytes.into()) {
            prop_assert_eq!(Frame::decode(kind, body(&frame)), Ok(frame));
        }
    }

    #[test]
    fn selections(indices in vec(0..65_536_u32, 0..50)) {
        let mut indices = indices;
        indices.sort_unstable();
        indices.dedup();
        let selection = Selection::of(indices.iter().copied());
        prop_assert_eq!(selection.indices().unwrap().collect::<Vec<_>>(), indices);
    }
}

#[test]
fn a_deliver_head_and_the_batch_are_the_frame() {
    let batch = Bytes::from_static(b"the batch");
    for selection in [Selection::All, Selection::of([1, 5].into_iter())] {
        let mut head = BytesMut::new();
        Deliver::encode_head(Offset(3), Offset(9), &selection, batch.len(), &mut head);
        head.extend_from_slice(&batch);
        let frame = Frame::Deliver(Deliver {
            from: Offset(3),
            to: Offset(9),
            selection,
            batch: batch.clone(),
        });
        assert_eq!(head, encode(&frame));
    }
}

#[test]
fn the_largest_batch_fits_a_frame_with_the_longest_selection() {
    let all_but_one = Selection::of((0..MAX_BATCH_RECORDS).filter(|index| *index != 500));
    let mut head = BytesMut::new();
    Deliver::encode_head(Offset(0), Offset(1), &all_but_one, MAX_BATCH_BYTES, &mut head);
    let frame = FrameHead::decode(head[..FRAME_HEAD_LEN].try_into().unwrap(), MAX_FRAME_BYTES).unwrap();
    assert_eq!(
        frame.length as usize + FRAME_HEAD_LEN,
        head.len() + MAX_BATCH_BYTES
    );
}

#[test]
fn more_acks_than_a_frame_holds_take_several() {
    let entry = |n: usize| {
        Err(Refusal {
            code: ErrorCode::SequenceGap,
            detail: n as u64,
        })
    };
    let mut entries: Vec<_> = (0..=2 * MAX_ACKS_PER_FRAME).map(entry).collect();
    let mut frames = Vec::new();
    while !entries.is_empty() {
        let frame = Frame::Acks(Acks::take_from(&mut entries));
        let Ok(Frame::Acks(acks)) = Frame::decode(FrameKind::Acks, body(&frame)) else {
            panic!("a frame of acks is read")
        };
        frames.push(acks.into_entries());
    }
    assert_eq!(frames.iter().map(Vec::len).collect::<Vec<_>>(), [64, 64, 1]);
    let expected: Vec<_> = (0..=2 * MAX_ACKS_PER_FRAME).map(entry).collect();
    assert_eq!(frames.concat(), expected);
}

#[test]
fn numbers_that_newer_versions_add_are_read_as_what_is_known() {
    let with = |frame: &Frame, at: usize, number: u8| {
        let mut bytes = body(frame).to_vec();
        bytes[at] = number;
        Frame::decode(frame.kind(), bytes.into()).unwrap()
    };
    let acked = |reached| {
        let base_offset = Offset(7);
        Frame::Acks(Acks::take_from(&mut vec![Ok(Ack {
            base_offset,
            reached,
            duplicate: false,
            ancestor: None,
        })]))
    };
    for (number, reached) in [
        (255, Reached::Quorum),
        (47, Reached::Synced),
        (31, Reached::InMemory),
    ] {
        assert_eq!(with(&acked(Reached::InMemory), 2, number), acked(reached));
    }

    let gap = |reason, lost| {
        Frame::Gap(Gap {
            from: Offset(1),
            to: Some(Offset(2)),
            reason,
            lost,
        })
    };
    let known = gap(GapReason::Damaged, Lost::Exactly(1));
    assert_eq!(with(&known, 17, 9), gap(GapReason::Unlisted(9), Lost::Exactly(1)));
    assert_eq!(with(&known, 18, 9), gap(GapReason::Damaged, Lost::Unknown));

    let subscribed = |policy| {
        Frame::Subscribed(Subscribed {
            incarnation: Incarnation(1),
            from: Offset(0),
            policy,
            window: 1,
            owner: None,
            end: None,
            first_horizon: Offset::ZERO,
            cutoff: Offset::ZERO,
            has_passed_cuts: false,
            append_bound: None,
        })
    };
    let known = subscribed(Some(SlowPolicy::Block));
    assert_eq!(with(&known, 24, 4), subscribed(None));
}

#[test]
fn lengths_are_checked_before_anything_is_done() {
    let head = FrameHead {
        kind: FrameKind::Publish,
        length: u32::MAX,
    }
    .to_bytes();
    let error = DecodeError::FrameTooLarge {
        bytes: u32::MAX as usize,
        limit: MAX_FRAME_BYTES,
    };
    assert_eq!(FrameHead::decode(head, MAX_FRAME_BYTES), Err(error));
    assert_eq!(
        take_frame(&mut BytesMut::from(&head[..]), MAX_FRAME_BYTES),
        Err(error)
    );
    assert_eq!(error.code(), ErrorCode::FrameTooLarge);
}

#[test]
fn unknown_kinds_that_must_be_understood_are_an_error() {
    let mut buffer = BytesMut::from(&[0x3f, 0, 0, 0, 0, 0][..]);
    let error = take_frame(&mut buffer, 100).unwrap_err();
    assert_eq!(error, DecodeError::UnknownFrame { kind: 0x3f });
    assert_eq!(error.code(), ErrorCode::UnknownFrame);
}
