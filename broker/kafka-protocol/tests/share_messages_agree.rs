//! The messages of share groups agree with a second implementation. It lacks their newest versions, so those are compared with the one before.

use bytes::{Bytes, BytesMut};
use felix_kafka_protocol::{
    ApiKey, Decode, Encode, ErrorCode, Reader, Refusal, TopicId, encode_response,
    messages::{
        alter_share_group_offsets::*,
        consumer_group_heartbeat::{ConsumerGroupHeartbeatResponse, MemberUpdate},
        describe_share_group_offsets::*,
        share_acknowledge::*,
        share_fetch::*,
        share_group_describe::*,
        share_group_heartbeat::*,
    },
};
use kafka_protocol::{
    messages::{self as theirs, GroupId, share_acknowledge_request, share_fetch_request},
    protocol::Encodable,
};

use crate::messages_agree::{orders, read, written};

const TOPIC: TopicId = TopicId(7);
const TOPIC_TEXT: &str = "00000000000000000000000000000007";
/// The bytes of the two ids and the epoch of [`session`].
const SESSION_BYTES: usize = 8 + 4 + 4;
/// The bytes of a response up to its null error message: its length, its header, the throttle time and the error code.
const OUTCOME_BYTES: usize = 4 + 5 + 4 + 2 + 1;

fn workers() -> GroupId {
    GroupId("workers".into())
}

fn session() -> SessionRef {
    SessionRef {
        group_id: "workers".to_owned(),
        member_id: "one".to_owned(),
        epoch: 3,
    }
}

fn acknowledgements() -> Acknowledgements {
    let batch = AcknowledgementBatch {
        first: 10,
        last: 11,
        types: Bytes::from_static(&[1, 3]),
    };
    [((TOPIC, 2), vec![batch])].into()
}

fn refusal() -> Refusal {
    Refusal::new(ErrorCode::InvalidRecordState, "late")
}

/// What this crate reads as version 2, which has `added` at this place of their version 1.
fn read_newer<T: Decode>(request: &impl Encodable, at: usize, added: &[u8]) -> T {
    let mut bytes = BytesMut::new();
    request.encode(&mut bytes, 1).unwrap();
    let mut body = Reader::new([&bytes[..at], added, &bytes[at..]].concat().into());
    body.begin_flexible();
    T::decode(&mut body, 2).unwrap()
}

/// Checks that a version has `added` at this place of the one before.
fn assert_added(api: ApiKey, response: &impl Encode, version: i16, at: usize, added: &[u8]) {
    let [older, newer] =
        [version - 1, version].map(|version| encode_response(api.code(), 7, version, response).concat());
    assert_eq!(newer[4..], [&older[4..at], added, &older[at..]].concat());
}

#[test]
fn heartbeats() {
    let request = theirs::ShareGroupHeartbeatRequest::default()
        .with_group_id(workers())
        .with_member_id("one".into())
        .with_member_epoch(3)
        .with_rack_id(Some("east".into()))
        .with_subscribed_topic_names(Some(vec![orders()]));
    let expected = ShareGroupHeartbeatRequest {
        group_id: "workers".to_owned(),
        member_id: "one".to_owned(),
        epoch: 3,
        topic_names: Some(["orders".to_owned()].into()),
    };
    assert_eq!(expected, read(&request, 1));

    let update = MemberUpdate {
        member_id: "one".to_owned(),
        epoch: 4,
        interval_ms: 5000,
        assignment: Some([(TOPIC, 0), (TOPIC, 1)].into()),
    };
    let response: theirs::ShareGroupHeartbeatResponse =
        written(&ConsumerGroupHeartbeatResponse(Ok(update)), 1);
    assert_eq!((response.member_epoch, response.heartbeat_interval_ms), (4, 5000));
    let topic = &response.assignment.unwrap().topic_partitions[0];
    assert_eq!(
        (topic.topic_id.as_u128(), &topic.partitions[..]),
        (7, &[0, 1][..])
    );
}

#[test]
fn fetch_requests() {
    use share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic, ForgottenTopic};
    let batch = AcknowledgementBatch::default()
        .with_first_offset(10)
        .with_last_offset(11)
        .with_acknowledge_types(vec![1, 3]);
    let partition = FetchPartition::default()
        .with_partition_index(2)
        .with_acknowledgement_batches(vec![batch]);
    let id = TOPIC_TEXT.parse().unwrap();
    let request = theirs::ShareFetchRequest::default()
        .with_group_id(Some(workers()))
        .with_member_id(Some("one".into()))
        .with_share_session_epoch(3)
        .with_max_wait_ms(500)
        .with_min_bytes(1)
        .with_max_bytes(9000)
        .with_max_records(20)
        .with_batch_size(10)
        .with_topics(vec![
            FetchTopic::default()
                .with_topic_id(id)
                .with_partitions(vec![partition]),
        ])
        .with_forgotten_topics_data(vec![
            ForgottenTopic::default()
                .with_topic_id(id)
                .with_partitions(vec![5]),
        ]);
    let expected = ShareFetchRequest {
        session: session(),
        max_wait_ms: 500,
        max_bytes: 9000,
        max_records: 20,
        partitions: acknowledgements(),
        forgotten: vec![(TOPIC, 5)],
    };
    assert_eq!(expected, read(&request, 1));
    assert_eq!(expected, read_newer(&request, SESSION_BYTES + 5 * 4, &[1, 1]));
}

#[test]
fn fetch_responses() {
    let partition = SharePartition {
        fetched: Ok(()),
        acknowledged: Err(refusal()),
        records: Bytes::from_static(b"records"),
        acquired: vec![AcquiredRecords {
            first: 10,
            last: 11,
            delivery_count: 2,
        }],
    };
    let mut ours = ShareFetchResponse {
        lock_ms: 30_000,
        partitions: Ok([((TOPIC, 2), partition)].into()),
    };
    let response: theirs::ShareFetchResponse = written(&ours, 1);
    assert_eq!(
        (response.error_code, response.acquisition_lock_timeout_ms),
        (0, 30_000)
    );
    let partition = &response.responses[0].partitions[0];
    assert_eq!((partition.partition_index, partition.error_code), (2, 0));
    assert_eq!(partition.acknowledge_error_code, refusal().code.code());
    assert_eq!(partition.records.as_deref(), Some(&b"records"[..]));
    let acquired = &partition.acquired_records[0];
    assert_eq!(
        (
            acquired.first_offset,
            acquired.last_offset,
            acquired.delivery_count
        ),
        (10, 11, 2)
    );
    assert_added(ApiKey::ShareFetch, &ours, 2, OUTCOME_BYTES, &[]);

    ours.partitions = Err(refusal());
    let response: theirs::ShareFetchResponse = written(&ours, 1);
    assert_eq!(
        (response.error_message.as_deref(), response.responses.len()),
        (Some("late"), 0)
    );
}

#[test]
fn acknowledge() {
    use share_acknowledge_request::{AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch};
    let batch = AcknowledgementBatch::default()
        .with_first_offset(10)
        .with_last_offset(11)
        .with_acknowledge_types(vec![1, 3]);
    let partition = AcknowledgePartition::default()
        .with_partition_index(2)
        .with_acknowledgement_batches(vec![batch]);
    let topic = AcknowledgeTopic::default()
        .with_topic_id(TOPIC_TEXT.parse().unwrap())
        .with_partitions(vec![partition]);
    let request = theirs::ShareAcknowledgeRequest::default()
        .with_group_id(Some(workers()))
        .with_member_id(Some("one".into()))
        .with_share_session_epoch(3)
        .with_topics(vec![topic]);
    let expected = ShareAcknowledgeRequest {
        session: session(),
        partitions: acknowledgements(),
    };
    assert_eq!(expected, read(&request, 1));
    assert_eq!(expected, read_newer(&request, SESSION_BYTES, &[1]));

    let ours = ShareAcknowledgeResponse {
        lock_ms: 30_000,
        partitions: Ok([((TOPIC, 1), Ok(())), ((TOPIC, 2), Err(refusal()))].into()),
    };
    let response: theirs::ShareAcknowledgeResponse = written(&ours, 1);
    let codes = response.responses[0]
        .partitions
        .iter()
        .map(|partition| partition.error_code);
    assert_eq!(Vec::from_iter(codes), [0, refusal().code.code()]);
    assert_added(
        ApiKey::ShareAcknowledge,
        &ours,
        2,
        OUTCOME_BYTES,
        &30_000_i32.to_be_bytes(),
    );
}

#[test]
fn describe() {
    let request = theirs::ShareGroupDescribeRequest::default().with_group_ids(vec![workers()]);
    assert_eq!(read::<ShareGroupDescribeRequest>(&request, 1).0, ["workers"]);
    let member = DescribedShareConsumer {
        member_id: "one".to_owned(),
        assignment: vec![AssignedTopic {
            id: TOPIC,
            name: "orders".to_owned(),
            partitions: 2,
        }],
        ..DescribedShareConsumer::default()
    };
    let groups = vec![
        ("workers".to_owned(), Ok(vec![member])),
        ("others".to_owned(), Err(refusal())),
    ];
    let response: theirs::ShareGroupDescribeResponse = written(&ShareGroupDescribeResponse(groups), 1);
    assert_eq!(&*response.groups[0].group_state, "Stable");
    assert_eq!(
        response.groups[0].members[0].assignment.topic_partitions[0].partitions,
        [0, 1]
    );
    assert_eq!(response.groups[1].error_code, refusal().code.code());
}

#[test]
fn describe_offsets() {
    use theirs::describe_share_group_offsets_request::{
        DescribeShareGroupOffsetsRequestGroup as Group, DescribeShareGroupOffsetsRequestTopic as Topic,
    };
    let topic = Topic::default()
        .with_topic_name(orders())
        .with_partitions(vec![2]);
    let groups =
        [None, Some(vec![topic])].map(|topics| Group::default().with_group_id(workers()).with_topics(topics));
    let request = theirs::DescribeShareGroupOffsetsRequest::default().with_groups(groups.into());
    let expected =
        [None, Some(vec![("orders".to_owned(), vec![2])])].map(|topics| ("workers".to_owned(), topics));
    assert_eq!(read::<DescribeShareGroupOffsetsRequest>(&request, 0).0, expected);

    let topic = TopicOffsets {
        name: "orders".to_owned(),
        id: TOPIC,
        partitions: vec![(2, Ok(ShareOffset { start: 10, lag: 4 }))],
    };
    let ours = DescribeShareGroupOffsetsResponse(vec![("workers".to_owned(), Ok(vec![topic]))]);
    let response: theirs::DescribeShareGroupOffsetsResponse = written(&ours, 0);
    let partition = &response.groups[0].topics[0].partitions[0];
    assert_eq!((partition.partition_index, partition.start_offset), (2, 10));
    // The header, the throttle time, the group, the topic, and the partition up to its leader epoch.
    let lag_at = 9 + 4 + (1 + 8) + (1 + 7 + 16) + (1 + 4 + 8 + 4);
    assert_added(
        ApiKey::DescribeShareGroupOffsets,
        &ours,
        1,
        lag_at,
        &4_i64.to_be_bytes(),
    );
}

#[test]
fn alter_offsets() {
    use theirs::alter_share_group_offsets_request::{
        AlterShareGroupOffsetsRequestPartition as Partition, AlterShareGroupOffsetsRequestTopic as Topic,
    };
    let partition = Partition::default().with_partition_index(2).with_start_offset(10);
    let topic = Topic::default()
        .with_topic_name(orders())
        .with_partitions(vec![partition]);
    let request = theirs::AlterShareGroupOffsetsRequest::default()
        .with_group_id(workers())
        .with_topics(vec![topic]);
    let request = read::<AlterShareGroupOffsetsRequest>(&request, 0);
    assert_eq!(
        (&*request.group_id, &*request.topics[0].name),
        ("workers", "orders")
    );
    assert_eq!(request.topics[0].partitions, [(2, 10)]);

    let topic = AlteredTopic {
        name: "orders".to_owned(),
        id: TOPIC,
        partitions: vec![2, 3],
        outcome: Err(refusal()),
    };
    let ours = AlterShareGroupOffsetsResponse(Ok(vec![topic]));
    let response: theirs::AlterShareGroupOffsetsResponse = written(&ours, 0);
    let partitions = &response.responses[0].partitions;
    assert_eq!(partitions[0].error_message.as_deref(), Some(&*refusal().message));
    assert_eq!(
        (partitions[1].partition_index, partitions[1].error_code),
        (3, refusal().code.code())
    );
}
