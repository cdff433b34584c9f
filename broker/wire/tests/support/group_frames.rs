//! The golden frames of consumer groups, filters, requests and compaction.

use bytes::Bytes;
use felix_wire::{
    Assignment, Batch, Cutter, FRAME_HEAD_LEN, FetchIsolated, Frame, Generation, GroupJoined, GroupKind,
    GroupStatus, JobBatch, Jobs, JoinGroup, KeyFilter, KeyPattern, MemberCredit, MemberId, Offset,
    OpenPublish, OpenRequest, Outcome, ProducerEpoch, Reply, Selection, Settle, Settlement, ShardId,
    ShardSet, Shed, SlowPolicy, Snapshot, SparseBuilder, Start, Subscribe, SubscriptionName,
};

use super::made::{LIFE, PRODUCER, deliver, owner, sealed, stamped, stream};

fn subscribe() -> Subscribe {
    Subscribe {
        incarnation: LIFE,
        policy: Some(SlowPolicy::Block),
        window: 1 << 20,
        ..Subscribe::new(stream(), ShardId(2), Start::Earliest)
    }
}

fn whole() -> Batch {
    stamped(&sealed(false).slice(FRAME_HEAD_LEN..))
}

fn cut(from: u64, to: u64) -> Bytes {
    let cut = Cutter::new(whole().into_plain().unwrap()).range(Offset(from)..Offset(to), usize::MAX);
    cut.unwrap().batch.into_bytes()
}

fn shards() -> ShardSet {
    [0, 2, 9, 23].map(ShardId).into_iter().collect()
}

fn membership() -> Vec<(&'static str, Frame)> {
    let join = JoinGroup {
        group: SubscriptionName::new("billing").unwrap(),
        kind: GroupKind::Ordered,
        generation: Generation(77),
        member: MemberId(0x2122_2324_2526_2728_292a_2b2c_2d2e_2f30),
        session_timeout_ms: 3000,
        resumes: true,
        assigned: shards(),
        subscribe: subscribe(),
    };
    let joined = |owner| {
        Frame::GroupJoined(GroupJoined {
            generation: Generation(77),
            incarnation: LIFE,
            max_reply_bytes: 1 << 20,
            owner,
        })
    };
    let assignment = Assignment {
        generation: Generation(5),
        shards: shards(),
    };
    vec![
        ("join-group", Frame::JoinGroup(join)),
        ("group-joined", joined(None)),
        ("group-joined-owner", joined(Some(owner()))),
        ("assignment", Frame::Assignment(assignment)),
        ("leave-group", Frame::LeaveGroup),
    ]
}

fn jobs() -> Vec<(&'static str, Frame)> {
    let entry = |attempt, expires_in_ms, batch| JobBatch {
        attempt,
        expires_in_ms,
        batch,
    };
    let jobs = |isolated, backlog, batches| {
        Frame::Jobs(Jobs {
            isolated,
            backlog,
            batches,
        })
    };
    let settlement = |outcome, from, count, delay_ms| Settlement {
        outcome,
        from: Offset(from),
        count,
        delay_ms,
    };
    let settlements = vec![
        settlement(Outcome::Ack, 1000, 300, None),
        settlement(Outcome::Nack, 1300, 1, None),
        settlement(Outcome::Nack, 1301, 2, Some(2500)),
        settlement(Outcome::Release, 1303, 40, None),
        settlement(Outcome::Claim, 990, 1, None),
    ];
    let credit = MemberCredit {
        records: 500,
        bytes: 1 << 22,
    };
    let status = GroupStatus {
        stored: 12,
        backlog: 7000,
        isolated: 3,
    };
    let two = vec![entry(3, 0, cut(1000, 1001)), entry(1, 0, cut(1001, 1003))];
    vec![
        ("jobs", jobs(false, 7000, two)),
        (
            "settle-gaps",
            Frame::Settle(Settle {
                settlements: vec![settlement(Outcome::ConfirmGaps, 1, 2, None)],
            }),
        ),
        (
            "jobs-requests",
            jobs(false, 0, vec![entry(1, 9950, whole().into_bytes())]),
        ),
        ("jobs-none-isolated", jobs(true, 7000, Vec::new())),
        ("settle", Frame::Settle(Settle { settlements })),
        ("member-credit", Frame::MemberCredit(credit)),
        ("fetch-isolated", Frame::FetchIsolated(FetchIsolated { more: 0 })),
        (
            "fetch-isolated-more",
            Frame::FetchIsolated(FetchIsolated { more: 15 }),
        ),
        ("group-status", Frame::GroupStatus(status)),
    ]
}

fn postponing() -> Vec<(&'static str, Frame)> {
    let settlements = vec![Settlement {
        outcome: Outcome::Postpone,
        from: Offset(1000),
        count: 2,
        delay_ms: Some(86_400_000),
    }];
    vec![
        ("may-postpone", Frame::MayPostpone),
        ("postponed-limit", Frame::PostponedLimit),
        ("settle-postpone", Frame::Settle(Settle { settlements })),
    ]
}

fn filters() -> Vec<(&'static str, Frame)> {
    let patterns = [
        KeyPattern::Key("key".into()),
        KeyPattern::Prefix("room.7.".into()),
    ];
    let filtered = Subscribe {
        filter: Some(KeyFilter::new(patterns).unwrap()),
        ..subscribe()
    };
    vec![
        ("subscribe-filter", Frame::Subscribe(filtered)),
        ("deliver-cut", deliver(cut(1001, 1002), Selection::All)),
    ]
}

fn requests() -> Vec<(&'static str, Frame)> {
    let open = OpenRequest {
        timeout_ms: 10_000,
        publish: OpenPublish {
            stream: stream(),
            shard: ShardId(2),
            producer: PRODUCER,
            epoch: ProducerEpoch(3),
            sent_before: false,
            answered: felix_wire::Sequence(0),
            shards: 0,
        },
    };
    let reply = Reply {
        offset: Offset(1000),
        value: Bytes::from_static(b"19.99"),
    };
    vec![
        ("open-request", Frame::OpenRequest(open)),
        ("reply", Frame::Reply(reply)),
        (
            "shed",
            Frame::Shed(Shed {
                from: Offset(1000),
                to: Offset(1003),
            }),
        ),
    ]
}

fn compaction() -> Vec<(&'static str, Frame)> {
    let resumed = Subscribe {
        first_horizon: Offset(5000),
        ..subscribe()
    };
    let in_later_snapshot = Subscribe {
        horizon: Offset(9000),
        ..subscribe()
    };
    let snapshot = Snapshot {
        horizon: Offset(9000),
        first_horizon: Offset(5000),
    };
    let whole = stamped(&sealed(false).slice(FRAME_HEAD_LEN..));
    let mut part = SparseBuilder::new(Offset(1000));
    for (offset, record) in [1000, 1002, 1400].into_iter().zip(whole.try_records().unwrap()) {
        assert!(part.push(Offset(offset), &record.unwrap()));
    }
    let part = part.seal(Offset(1401), &whole.stamp()).unwrap();
    vec![
        ("subscribe-horizon", Frame::Subscribe(resumed)),
        ("subscribe-later-horizon", Frame::Subscribe(in_later_snapshot)),
        ("snapshot", Frame::Snapshot(snapshot)),
        ("deliver-part", deliver(part.into_bytes(), Selection::All)),
    ]
}

/// Each frame and the name of its file.
pub(crate) fn frames() -> Vec<(&'static str, Frame)> {
    [
        membership(),
        jobs(),
        postponing(),
        filters(),
        requests(),
        compaction(),
    ]
    .concat()
}
