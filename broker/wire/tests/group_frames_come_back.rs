//! Random frames of groups and requests for the properties in `frames_come_back`, and the limits that only these frames have.

use std::collections::BTreeSet;

use bytes::{Bytes, BytesMut};
use felix_wire::{
    Assignment, Backoff, BatchError, BeginJob, ConfigureGroup, DecodeError, Failure, FetchIsolated, Frame,
    FrameKind, Generation, GroupJoined, GroupKind, GroupSettings, GroupStatus, HEADER_LEN, Incarnation,
    Isolation, JobBatch, JobChanged, JobTerms, Jobs, JoinGroup, MAX_REQUEST_BYTES, MAX_SETTLEMENTS,
    MAX_SHARDS, MemberCredit, MemberId, MemberOptions, Offset, OpenPublish, OpenRequest, Outcome,
    ProducerEpoch, ProducerId, Reject, Reply, Settle, Settlement, ShardId, ShardSet, Shed, StuckKey,
    SubscriptionName,
};
use proptest::collection::{btree_set, vec};
use proptest::option;
use proptest::prelude::*;
use proptest::sample::select;

use crate::filters_match_their_keys::subscribe;
use crate::frames_come_back::{body, encode, name, owner, payload};

fn shards() -> impl Strategy<Value = BTreeSet<ShardId>> {
    btree_set((0..MAX_SHARDS).prop_map(ShardId), 0..20)
}

fn membership() -> impl Strategy<Value = Frame> {
    let kind = select(vec![GroupKind::Shared, GroupKind::Ordered, GroupKind::Responders]);
    let join = ("[a-z0-9]{1,63}", kind, any::<(u64, u128, u32, bool)>(), shards());
    let join = join.prop_map(
        |(group, kind, (generation, member, session_timeout_ms, resumes), assigned)| {
            Frame::JoinGroup(JoinGroup {
                group: SubscriptionName::new(&group).unwrap(),
                kind,
                generation: Generation(generation),
                member: MemberId(member),
                session_timeout_ms,
                resumes,
                assigned: assigned.into_iter().collect(),
                subscribe: subscribe(None),
            })
        },
    );
    let joined = (any::<(u64, u128, u32)>(), option::of(owner()));
    let joined = joined.prop_map(|((generation, incarnation, max_reply_bytes), owner)| {
        Frame::GroupJoined(GroupJoined {
            generation: Generation(generation),
            incarnation: Incarnation(incarnation),
            max_reply_bytes,
            owner,
        })
    });
    let assignment = (any::<u64>(), shards()).prop_map(|(generation, shards)| {
        Frame::Assignment(Assignment {
            generation: Generation(generation),
            shards: shards.into_iter().collect(),
        })
    });
    prop_oneof![
        join,
        joined,
        assignment,
        Just(Frame::LeaveGroup),
        Just(Frame::MayPostpone),
        Just(Frame::PostponedLimit)
    ]
}

fn jobs() -> impl Strategy<Value = Jobs> {
    let entry = (1..=u32::MAX, any::<u32>(), vec(any::<u8>(), HEADER_LEN..300));
    let entry = entry.prop_map(|(attempt, expires_in_ms, batch)| JobBatch {
        attempt,
        expires_in_ms,
        batch: batch.into(),
    });
    (any::<(bool, u32)>(), vec(entry, 0..4)).prop_map(|((isolated, backlog), batches)| Jobs {
        isolated,
        backlog,
        batches,
    })
}

fn settling() -> impl Strategy<Value = Frame> {
    let outcome = select(vec![
        Outcome::Ack,
        Outcome::Nack,
        Outcome::Release,
        Outcome::Claim,
        Outcome::ConfirmGaps,
        Outcome::Postpone,
    ]);
    let settlement = (outcome, any::<u64>(), 1..=u32::MAX, option::of(0..u32::MAX));
    let settlement = settlement.prop_map(|(outcome, from, count, delay_ms)| Settlement {
        outcome,
        from: Offset(from),
        count,
        delay_ms,
    });
    prop_oneof![
        vec(settlement, 0..10).prop_map(|settlements| Frame::Settle(Settle { settlements })),
        any::<[u64; 2]>().prop_map(|[records, bytes]| Frame::MemberCredit(MemberCredit { records, bytes })),
        any::<(u64, u32, u32)>().prop_map(|(stored, backlog, isolated)| Frame::GroupStatus(GroupStatus {
            stored,
            backlog,
            isolated
        })),
        prop_oneof![Just(0), any::<u16>()].prop_map(|more| Frame::FetchIsolated(FetchIsolated { more })),
    ]
}

fn key_order() -> impl Strategy<Value = Frame> {
    let options = any::<[bool; 2]>().prop_map(|[key_order, new_holder]| MemberOptions {
        key_order,
        new_holder,
    });
    let isolation = select(vec![Isolation::None, Isolation::Announced, Isolation::Alone]);
    let terms = (any::<(u64, u64, u32, bool)>(), isolation);
    let terms = terms.prop_map(|((from, to, delay_ms, is_claimed), isolation)| JobTerms {
        offsets: Offset(from)..Offset(to),
        delay_ms,
        isolation,
        is_claimed,
    });
    let stuck = (
        any::<(u64, u32, bool, bool)>(),
        vec(any::<u8>(), 0..=StuckKey::MAX_KEY_BYTES),
    );
    let stuck = stuck.prop_map(|((offset, records, is_idle, is_full), key)| StuckKey {
        offset: Offset(offset),
        records,
        is_idle,
        is_full,
        key: key.into(),
    });
    prop_oneof![
        options.prop_map(Frame::MemberOptions),
        Just(Frame::KeyOrder),
        terms.prop_map(Frame::JobTerms),
        any::<u64>().prop_map(|offset| Frame::BeginJob(BeginJob {
            offset: Offset(offset)
        })),
        stuck.prop_map(Frame::StuckKey),
        Just(Frame::NewHolder),
    ]
}

fn failed_jobs() -> impl Strategy<Value = Frame> {
    let dead_letters = option::of((name(), 1..=u32::MAX));
    let request = (name(), any::<[bool; 2]>(), dead_letters);
    let request = request.prop_map(|(stream, [resumes, is_ordered], dead_letters)| ConfigureGroup {
        stream,
        group: SubscriptionName::new("payers").unwrap(),
        resumes,
        is_ordered,
        dead_letters,
    });
    let settings = (any::<(u64, bool, bool, u32, u32)>(), option::of(1..=u32::MAX));
    let settings = settings.prop_map(
        |((version, is_ordered, has_dead_letters, first_ms, max_ms), max_attempts)| GroupSettings {
            version,
            is_ordered,
            has_dead_letters,
            max_attempts,
            backoff: Backoff { first_ms, max_ms },
        },
    );
    let offset = || any::<u64>().prop_map(Offset);
    prop_oneof![
        request.prop_map(Frame::ConfigureGroup),
        settings.prop_map(Frame::GroupSettings),
        (offset(), ".{0,40}").prop_map(|(offset, reason)| Frame::Failure(Failure { offset, reason })),
        (offset(), any::<u32>(), ".{0,40}").prop_map(|(offset, attempts, reason)| Frame::Reject(Reject {
            offset,
            attempts,
            reason
        })),
        (offset(), any::<Option<u32>>()).prop_map(|(offset, retries_in_ms)| Frame::JobChanged(JobChanged {
            offset,
            retries_in_ms
        })),
    ]
}

fn requesting() -> impl Strategy<Value = Frame> {
    let open = (1..=u32::MAX, name(), any::<(u32, u128, u32, bool)>());
    let open = open.prop_map(|(timeout_ms, stream, (shard, producer, epoch, sent_before))| {
        let publish = OpenPublish {
            stream,
            shard: ShardId(shard),
            producer: ProducerId(producer),
            epoch: ProducerEpoch(epoch),
            sent_before,
            answered: felix_wire::Sequence(0),
            shards: 0,
        };
        Frame::OpenRequest(OpenRequest { timeout_ms, publish })
    });
    let reply = (any::<u64>().prop_map(Offset), payload());
    prop_oneof![
        open,
        reply.prop_map(|(offset, value)| Frame::Reply(Reply { offset, value })),
        any::<[u64; 2]>().prop_map(|[from, to]| Frame::Shed(Shed {
            from: Offset(from),
            to: Offset(to)
        })),
    ]
}

pub(crate) fn frame() -> impl Strategy<Value = Frame> {
    prop_oneof![
        membership(),
        jobs().prop_map(Frame::Jobs),
        key_order(),
        failed_jobs(),
        settling(),
        requesting()
    ]
}

proptest! {
    #[test]
    fn the_heads_and_the_batches_are_the_jobs_frame(jobs in jobs()) {
        let mut written = BytesMut::new();
        jobs.encode_head(&mut written);
        for entry in &jobs.batches {
            entry.encode_head(&mut written);
            written.extend_from_slice(&entry.batch);
        }
        prop_assert_eq!(written, encode(&Frame::Jobs(jobs)));
    }

    #[test]
    fn a_shard_set_has_its_shards(shards in shards(), other in 0..2 * MAX_SHARDS) {
        let set = ShardSet::from_iter(shards.iter().copied().chain([ShardId(MAX_SHARDS)]));
        prop_assert_eq!((set.len(), set.is_empty()), (shards.len(), shards.is_empty()));
        prop_assert_eq!(set.contains(ShardId(other)), shards.contains(&ShardId(other)));
        prop_assert_eq!(Vec::from_iter(set.iter()), Vec::from_iter(shards));
    }
}

fn nacks(entries: usize, count: u32, delay_ms: Option<u32>) -> Frame {
    let settlement = Settlement {
        outcome: Outcome::Nack,
        from: Offset(1),
        count,
        delay_ms,
    };
    Frame::Settle(Settle {
        settlements: vec![settlement; entries],
    })
}

fn received(frame: &Frame) -> Result<Frame, DecodeError> {
    Frame::decode(frame.kind(), body(frame))
}

#[test]
fn the_largest_settle_is_a_request_that_brokers_accept() {
    let largest = nacks(MAX_SETTLEMENTS, 1, None);
    assert!(body(&largest).len() <= MAX_REQUEST_BYTES);
    assert_eq!(received(&largest), Ok(largest));
    let refused = Err(DecodeError::Value { field: "settlements" });
    assert_eq!(received(&nacks(MAX_SETTLEMENTS + 1, 1, None)), refused);
}

#[test]
fn the_longest_delay_does_not_become_the_backoff() {
    assert_eq!(
        received(&nacks(1, 1, Some(u32::MAX))),
        Ok(nacks(1, 1, Some(u32::MAX - 1)))
    );
}

#[test]
fn zeros_and_entries_without_a_batch_are_refused() {
    let zero = |field| Err(DecodeError::Zero { field });
    let job = |attempt, length| {
        let entry = JobBatch {
            attempt,
            expires_in_ms: 0,
            batch: vec![0; length].into(),
        };
        received(&Frame::Jobs(Jobs {
            isolated: false,
            backlog: 0,
            batches: vec![entry],
        }))
    };
    assert_eq!(received(&nacks(1, 0, None)), zero("count"));
    assert_eq!(job(0, HEADER_LEN), zero("attempt"));
    assert_eq!(job(1, HEADER_LEN - 1), Err(BatchError::Length.into()));
    assert_eq!(
        Frame::decode(FrameKind::OpenRequest, Bytes::from_static(&[0; 50])),
        zero("timeout")
    );
}

#[test]
fn a_long_stuck_key_is_cut() {
    let stuck = |length| {
        Frame::StuckKey(StuckKey {
            key: vec![7; length].into(),
            ..StuckKey::default()
        })
    };
    assert_eq!(received(&stuck(300)), Ok(stuck(StuckKey::MAX_KEY_BYTES)));
}
