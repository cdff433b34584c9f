//! Members and requesters that send bad input, exceed limits, or do not read. They get errors that name the remedy, and cannot make the
//! broker exceed its memory budget.

use std::time::Duration;

use bytes::Bytes;
use felix_broker::{EmbeddedBroker, StreamClass, settings};
use felix_client::{GroupEvent, Record};
use felix_wire::{
    ErrorCode, ErrorFrame, Frame, GapReason, GroupKind, JoinGroup, Offset, OpenRequest, Outcome,
    RESPONDERS_GROUP, Reply, ShardId, SlowPolicy,
};
use quinn::{Connection, RecvStream, SendStream};
use tokio::task::JoinSet;

use crate::support::{
    STREAM, broker_of, broker_with, client_of,
    member::{RawMember, join_request},
    metric, publish, until_metric,
    wire::{batch, encoded, greeted, greeted_by, narrow, open_publish, opened_by, read_frame, responses},
    within,
};

const RINGS: &str = "felix_memory_used_bytes{share=\"rings\"}";
const RINGS_BUDGET: &str = "felix_memory_budget_bytes{share=\"rings\"}";
/// The id of the requesters' producer.
const PRODUCER: u128 = 7;

/// A broker with the smallest budget, in which rings have 12 MiB.
async fn small_broker(ring_bytes: u64) -> EmbeddedBroker {
    let budget = Some(settings::Bytes(32 << 20));
    broker_of(
        |settings| settings.memory_budget = budget,
        |spec| (spec.ring_bytes, spec.slow_subscriber.window_bytes) = (ring_bytes, ring_bytes),
    )
    .await
}

fn value(broker: &EmbeddedBroker, series: &str) -> u64 {
    metric(&broker.metrics_text(), series).unwrap()
}

fn responder(member: u128) -> JoinGroup {
    JoinGroup {
        kind: GroupKind::Responders,
        ..join_request(RESPONDERS_GROUP, member)
    }
}

fn open_request() -> Frame {
    let Frame::OpenPublish(publish) = open_publish(PRODUCER) else {
        panic!()
    };
    Frame::OpenRequest(OpenRequest {
        timeout_ms: u32::MAX,
        publish,
    })
}

fn reply(offset: u64, bytes: usize) -> Frame {
    Frame::Reply(Reply {
        offset: Offset(offset),
        value: Bytes::from(vec![b'r'; bytes]),
    })
}

/// Sends this many requests, one in each batch, and waits until they are stored.
async fn requester(connection: &Connection, requests: u64) -> (SendStream, RecvStream) {
    let (mut send, mut recv) = opened_by(connection, open_request()).await;
    for sequence in 0..requests {
        within(send.write_all(&batch(PRODUCER, sequence, b"?")))
            .await
            .unwrap();
        responses(&mut recv, 1).await[0].unwrap();
    }
    (send, recv)
}

async fn refusal(connection: &Connection, request: JoinGroup) -> ErrorFrame {
    RawMember::join(connection, request).await.err().unwrap()
}

#[track_caller]
fn assert_error(error: &ErrorFrame, code: ErrorCode, remedy: &str) {
    assert!(error.code == code && error.message.contains(remedy), "{error:?}");
}

#[tokio::test]
async fn bad_joins_are_refused_with_a_remedy() {
    let broker = broker_with(|spec| spec.shards = 2).await;
    let (_endpoint, connection, _send, _recv) = greeted(&broker).await;
    let _first = RawMember::join(&connection, join_request("billing", 1))
        .await
        .unwrap();
    type Change = fn(&mut JoinGroup);
    let cases: [(Change, ErrorCode, &str); 6] = [
        (
            |join| join.session_timeout_ms = u32::MAX,
            ErrorCode::ProtocolViolation,
            "above 30 minutes",
        ),
        (
            |join| join.session_timeout_ms = 0,
            ErrorCode::ProtocolViolation,
            "a few seconds",
        ),
        (
            |join| join.subscribe.shard = ShardId(1),
            ErrorCode::ProtocolViolation,
            "join that first",
        ),
        (
            |join| join.kind = GroupKind::Ordered,
            ErrorCode::GroupKindMismatch,
            "another name",
        ),
        (
            |join| join.kind = GroupKind::Responders,
            ErrorCode::ProtocolViolation,
            "`responders`",
        ),
        (
            |join| join.subscribe.policy = Some(SlowPolicy::Block),
            ErrorCode::PolicyNotAllowed,
            "allowBlock",
        ),
    ];
    for (change, code, remedy) in cases {
        let mut request = join_request("billing", 2);
        change(&mut request);
        assert_error(&refusal(&connection, request).await, code, remedy);
    }
}

#[tokio::test]
async fn a_durable_stream_refuses_requesters_responders_and_policies() {
    let broker = broker_with(|spec| spec.class = StreamClass::Durable).await;
    let (_endpoint, connection, _send, _recv) = greeted(&broker).await;
    assert_error(
        &refusal(&connection, responder(1)).await,
        ErrorCode::RequestsNotAllowed,
        "class memory",
    );
    let (mut send, mut recv) = within(connection.open_bi()).await.unwrap();
    within(send.write_all(&encoded(&open_request()))).await.unwrap();
    let Frame::Error(error) = read_frame(&mut recv).await else {
        panic!("the requester is opened")
    };
    assert_error(&error, ErrorCode::RequestsNotAllowed, "class memory");
    let mut request = join_request("billing", 1);
    request.subscribe.policy = Some(SlowPolicy::DropOld);
    assert_error(
        &refusal(&connection, request).await,
        ErrorCode::PolicyNotAllowed,
        "without a policy",
    );
}

#[tokio::test]
async fn bad_frames_end_the_stream_and_leave_the_record_unacknowledged() {
    let broker = broker_with(|_| {}).await;
    let (_endpoint, connection, _send, _recv) = greeted(&broker).await;
    let mut member = RawMember::join(&connection, responder(1)).await.unwrap();
    publish(&client_of(&broker).await, 0..2, 8).await;
    member.credit(1).await;
    assert_eq!(member.jobs(1).await, [(0, 1)]);
    member.settle(Outcome::Ack, 0..2).await;
    assert_error(
        &member.error().await,
        ErrorCode::NotDelivered,
        "offset 1 was never delivered",
    );
    let too_large = member.joined.max_reply_bytes as usize + 1;
    for (frame, code, remedy) in [
        (reply(0, 1), ErrorCode::NotARequest, "ack it instead"),
        (reply(0, too_large), ErrorCode::RecordTooLarge, "a smaller one"),
        (open_request(), ErrorCode::ProtocolViolation, "no place"),
    ] {
        let mut member = RawMember::join(&connection, member.resumption()).await.unwrap();
        member.credit(1).await;
        assert_eq!(member.jobs(1).await, [(0, 1)]);
        member.send(&frame).await;
        assert_error(&member.error().await, code, remedy);
    }
}

#[tokio::test]
async fn groups_and_members_are_limited_in_number_and_by_memory() {
    let broker = small_broker(1 << 20).await;
    let (_endpoint, connection, _send, _recv) = greeted(&broker).await;
    // A member stays in its group after its QUIC stream has ended.
    for number in 0..100 {
        RawMember::join(&connection, join_request(&format!("g{number}"), 0))
            .await
            .unwrap();
    }
    assert_error(
        &refusal(&connection, join_request("g100", 0)).await,
        ErrorCode::TooManyGroups,
        "delete one",
    );
    for (group, remedy) in [("g0", "1000 members"), ("g1", "more memory")] {
        let mut member = 1;
        let error = loop {
            match RawMember::join(&connection, join_request(group, member)).await {
                Ok(_) => member += 1,
                Err(error) => break error,
            }
        };
        assert_error(&error, ErrorCode::TooManyMembers, remedy);
    }
    assert!(value(&broker, RINGS) <= value(&broker, RINGS_BUDGET) / 8);
    let known = RawMember::join(&connection, join_request("g0", 1)).await;
    assert!(known.is_ok(), "a member that has its entry can come back");
}

#[tokio::test]
async fn a_member_that_reads_nothing_holds_up_neither_publishers_nor_other_members() {
    let broker = small_broker(4 << 20).await;
    let (_endpoint, stalled, _send, _recv) = greeted_by(&broker, narrow(&broker, 1000)).await;
    let mut unread = RawMember::join(&stalled, join_request("billing", 1))
        .await
        .unwrap();
    unread.credit(1000).await;
    let client = client_of(&broker).await;
    // One record is in the blocked write, and the next in the outbox, which has no space for two.
    publish(&client, 0..1, 600 << 10).await;
    publish(&client, 1..2, 600 << 10).await;
    publish(&client, 2..4, 600 << 10).await;
    let (_endpoint, connection, _send, _recv) = greeted(&broker).await;
    let mut other = RawMember::join(&connection, join_request("billing", 2))
        .await
        .unwrap();
    other.credit(1000).await;
    assert_eq!(other.jobs(2).await, [(2, 1), (3, 1)]);
    // Its frames are read although its write is blocked.
    unread.send(&Frame::LeaveGroup).await;
    assert_eq!(other.jobs(2).await, [(0, 1), (1, 1)]);
}

#[tokio::test]
async fn unacknowledged_records_stay_within_the_budget_and_dropped_ones_become_a_gap() {
    const RECORDS: u64 = 40;
    let broker = small_broker(2 << 20).await;
    let (_endpoint, connection, _send, _recv) = greeted(&broker).await;
    let mut member = RawMember::join(&connection, join_request("billing", 1))
        .await
        .unwrap();
    member.credit(RECORDS).await;
    let client = client_of(&broker).await;
    // They take 20 MiB in all.
    for number in 0..RECORDS {
        publish(&client, number..number + 1, 512 << 10).await;
        assert_eq!(member.jobs(1).await, [(number, 1)]);
    }
    let budget = value(&broker, RINGS_BUDGET);
    until_metric(&broker, RINGS, |used| used > budget / 2 && used <= budget).await;
    member.settle(Outcome::Nack, RECORDS - 10..RECORDS - 9).await;
    member.credit(2).await;
    assert_eq!(
        member.jobs(1).await,
        [(RECORDS - 10, 2)],
        "the ring has evicted it, and the group has not"
    );
    member.settle(Outcome::Nack, 0..1).await;
    let Frame::Gap(gap) = member.next().await else {
        panic!("no gap is reported")
    };
    assert_eq!(
        (gap.from, gap.to, gap.reason),
        (Offset(0), Some(Offset(1)), GapReason::NotKept)
    );
    member.settle(Outcome::Ack, 0..RECORDS).await;
    until_metric(&broker, RINGS, |used| used < 3 << 20).await;
}

#[tokio::test]
async fn a_request_without_a_responder_is_not_stored() {
    let broker = broker_with(|_| {}).await;
    let (_endpoint, connection, _send, _recv) = greeted(&broker).await;
    let (mut send, mut recv) = requester(&connection, 0).await;
    within(send.write_all(&batch(PRODUCER, 0, b"?"))).await.unwrap();
    assert_eq!(responses(&mut recv, 1).await, [Err(ErrorCode::NoResponders)]);
    let _responder = RawMember::join(&connection, responder(1)).await.unwrap();
    within(send.write_all(&batch(PRODUCER, 0, b"?"))).await.unwrap();
    assert_eq!(responses(&mut recv, 1).await, [Ok(0)]);
}

#[tokio::test]
async fn nothing_is_kept_or_delivered_for_a_requester_that_is_gone() {
    const REQUESTS: u64 = 200;
    let broker = small_broker(64 << 10).await;
    let (_endpoint, connection, _send, _recv) = greeted(&broker).await;
    let mut member = RawMember::join(&connection, responder(1)).await.unwrap();
    member.credit(REQUESTS - 2).await;
    let (_endpoint, requesting, _send, _recv) = greeted(&broker).await;
    let (mut send, mut recv) = requester(&requesting, 0).await;
    for sequence in 0..REQUESTS {
        within(send.write_all(&batch(PRODUCER, sequence, b"?")))
            .await
            .unwrap();
        responses(&mut recv, 1).await[0].unwrap();
        // The last two stay undelivered.
        member.jobs(usize::from(sequence < REQUESTS - 2)).await;
    }
    assert!(value(&broker, RINGS) > 200 << 10);
    requesting.close(0_u32.into(), b"");
    // The ring, the group with its member, and the producer's state are left.
    until_metric(&broker, RINGS, |used| used < 68 << 10).await;
    member.send(&reply(0, 1)).await;
    member.credit(10).await;
    publish(&client_of(&broker).await, 0..1, 8).await;
    assert_eq!(member.jobs(1).await, [(REQUESTS, 1)]);
}

#[tokio::test]
async fn a_requester_that_reads_no_replies_loses_its_stream_and_the_responder_goes_on() {
    const REQUESTS: u64 = 120;
    let broker = small_broker(1 << 20).await;
    let (_endpoint, connection, _send, _recv) = greeted(&broker).await;
    let mut member = RawMember::join(&connection, responder(1)).await.unwrap();
    let (_endpoint, stalled, _send, _recv) = greeted_by(&broker, narrow(&broker, 1000)).await;
    let (send, _unread) = requester(&stalled, REQUESTS).await;
    member.credit(REQUESTS + 1).await;
    member.jobs(REQUESTS as usize).await;
    for offset in 0..REQUESTS {
        member.send(&reply(offset, 128 << 10)).await;
        assert!(value(&broker, RINGS) < value(&broker, RINGS_BUDGET) / 2 + (1 << 20));
    }
    let code = within(send.stopped()).await.unwrap().unwrap();
    assert_eq!(code, u32::from(ErrorCode::Overloaded.to_wire()).into());
    until_metric(&broker, RINGS, |used| used < 64 << 10).await;
    publish(&client_of(&broker).await, 0..1, 8).await;
    assert_eq!(member.jobs(1).await, [(REQUESTS, 1)]);
}

#[tokio::test]
async fn a_burst_of_replies_beyond_the_memory_reaches_a_requester_that_reads() {
    const REQUESTS: u64 = 100;
    let broker = small_broker(1 << 20).await;
    let (_endpoint, connection, _send, _recv) = greeted(&broker).await;
    let mut member = RawMember::join(&connection, responder(1)).await.unwrap();
    let (_endpoint, slow, _send, _recv) = greeted_by(&broker, narrow(&broker, 64 << 10)).await;
    let (_send, mut replies) = requester(&slow, REQUESTS).await;
    member.credit(REQUESTS).await;
    member.jobs(REQUESTS as usize).await;
    let respond = async {
        for offset in 0..REQUESTS {
            member.send(&reply(offset, 128 << 10)).await;
        }
    };
    let read = async {
        let ceiling = value(&broker, RINGS_BUDGET) / 2;
        until_metric(&broker, RINGS, |used| used > ceiling).await;
        for offset in 0..REQUESTS {
            assert!(read_frame(&mut replies).await == reply(offset, 128 << 10));
        }
    };
    tokio::join!(respond, read);
}

#[tokio::test]
async fn large_replies_in_many_shards_do_not_block_each_other() {
    let budget = Some(settings::Bytes(32 << 20));
    let broker = broker_of(
        |settings| settings.memory_budget = budget,
        |spec| spec.shards = 16,
    )
    .await;
    let responding = client_of(&broker).await;
    let responder = within(responding.responder(STREAM).open()).await.unwrap();
    let asking = client_of(&broker).await;
    let requester = asking.requester(STREAM).timeout(Duration::from_secs(600));
    let requester = within(requester.open()).await.unwrap();
    let mut requests = JoinSet::new();
    for _ in 0..48 {
        let requester = requester.clone();
        requests.spawn(async move { requester.request(Record::new("?")).await.unwrap().len() });
    }
    for _ in 0..48 {
        let Some(GroupEvent::Job(job)) = within(responder.next()).await.unwrap() else {
            panic!()
        };
        job.reply(vec![0; 500_000]).unwrap();
    }
    assert_eq!(within(requests.join_all()).await, [500_000; 48]);
}

#[tokio::test]
async fn the_session_of_a_responder_expires_in_the_middle_of_a_reply() {
    let broker = broker_with(|_| {}).await;
    let (_endpoint, connection, _send, _recv) = greeted(&broker).await;
    let mut request = responder(1);
    request.session_timeout_ms = 1000;
    let mut member = RawMember::join(&connection, request).await.unwrap();
    member.send_bytes(&encoded(&reply(0, 64 << 10))[..1000]).await;
    assert_eq!(member.error().await.code, ErrorCode::SessionExpired);
}

#[tokio::test]
async fn a_blocking_group_whose_member_hangs_does_not_keep_the_memory_full() {
    let broker = broker_of(
        |settings| {
            settings.memory_budget = Some(settings::Bytes(32 << 20));
            settings.block_timeout_ms = settings::Millis(Duration::from_millis(100));
        },
        |spec| {
            spec.ring_bytes = 2 << 20;
            spec.slow_subscriber.window_bytes = 2 << 20;
            spec.slow_subscriber.allow_block = true;
        },
    )
    .await;
    let (_endpoint, connection, _send, _recv) = greeted(&broker).await;
    let mut request = join_request("billing", 1);
    request.subscribe.policy = Some(SlowPolicy::Block);
    let mut member = RawMember::join(&connection, request).await.unwrap();
    member.credit(u64::MAX).await;
    let client = client_of(&broker).await;
    // They take 16 MiB in all, and none is acknowledged.
    for number in 0..32 {
        publish(&client, number..number + 1, 512 << 10).await;
        member.next().await;
    }
    member.settle(Outcome::Release, 0..1).await;
    assert!(matches!(member.next().await, Frame::Gap(gap) if gap.from == Offset(0)));
}
