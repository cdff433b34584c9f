//! The messages of the consumer protocol agree with a second implementation, in every advertised version.

use felix_kafka_protocol::{
    ApiKey, ErrorCode, Refusal, TopicId,
    messages::{
        Topic,
        consumer_group_describe::*,
        consumer_group_heartbeat::*,
        member::{MemberRef, Membership},
    },
};
use kafka_protocol::messages::{
    self as theirs, GroupId, TopicName, consumer_group_heartbeat_request::TopicPartitions,
};

use crate::messages_agree::{read, written};

const TOPIC: TopicId = TopicId(7);

fn member() -> MemberRef {
    MemberRef {
        member_id: "one".to_owned(),
        instance_id: Some("pod-0".to_owned()),
    }
}

#[test]
fn heartbeat_requests() {
    for version in ApiKey::ConsumerGroupHeartbeat.versions() {
        let unchanged = theirs::ConsumerGroupHeartbeatRequest::default();
        assert_eq!(
            ConsumerGroupHeartbeatRequest::default(),
            read(&unchanged, version)
        );
        let pattern = (version >= 1).then_some("shop.*");
        let held = TopicPartitions::default()
            .with_topic_id(format!("{:032x}", TOPIC.0).parse().unwrap())
            .with_partitions(vec![2, 1]);
        let full = unchanged
            .with_group_id(GroupId("billing".into()))
            .with_member_id("one".into())
            .with_member_epoch(3)
            .with_instance_id(Some("pod-0".into()))
            .with_rack_id(Some("zone-a".into()))
            .with_rebalance_timeout_ms(9)
            .with_subscribed_topic_names(Some(vec![TopicName("orders".into())]))
            .with_subscribed_topic_regex(pattern.map(Into::into))
            .with_server_assignor(Some("range".into()))
            .with_topic_partitions(Some(vec![held]));
        let expected = ConsumerGroupHeartbeatRequest {
            membership: Membership {
                group_id: "billing".to_owned(),
                generation: 3,
                member: member(),
            },
            rebalance_timeout_ms: Some(9),
            topic_names: Some(["orders".to_owned()].into()),
            pattern: pattern.map(str::to_owned),
            assignor: Some("range".to_owned()),
            held: Some([(TOPIC, 1), (TOPIC, 2)].into()),
        };
        assert_eq!(expected, read(&full, version));
    }
}

#[test]
fn heartbeat_responses() {
    for version in ApiKey::ConsumerGroupHeartbeat.versions() {
        let write = |outcome| -> theirs::ConsumerGroupHeartbeatResponse {
            written(&ConsumerGroupHeartbeatResponse(outcome), version)
        };
        let refused = write(Err(Refusal::new(ErrorCode::FencedMemberEpoch, "why")));
        assert_eq!(
            (refused.error_code, refused.error_message, refused.assignment),
            (110, Some("why".into()), None)
        );
        let update = write(Ok(MemberUpdate {
            member_id: "one".to_owned(),
            epoch: 3,
            interval_ms: 500,
            assignment: Some([(TOPIC, 1), (TOPIC, 2)].into()),
        }));
        assert_eq!(
            (
                update.member_id,
                update.member_epoch,
                update.heartbeat_interval_ms
            ),
            (Some("one".into()), 3, 500)
        );
        let topic = update.assignment.unwrap().topic_partitions.remove(0);
        assert_eq!((topic.topic_id.as_u128(), topic.partitions), (7, vec![1, 2]));
    }
}

#[test]
fn describe() {
    let orders = |partitions| {
        vec![(
            TOPIC,
            Topic {
                name: "orders".to_owned(),
                partitions,
            },
        )]
    };
    let consumer = DescribedConsumer {
        member: member(),
        epoch: 2,
        client_id: "client".to_owned(),
        client_host: "/host".to_owned(),
        topic_names: vec!["orders".to_owned()],
        pattern: "shop.*".to_owned(),
        assignment: orders(vec![0]),
        target: orders(vec![0, 1]),
    };
    let group = DescribedConsumerGroup {
        state: "Assigning",
        epoch: 4,
        assignment_epoch: 3,
        assignor: "range",
        members: vec![consumer],
    };
    let groups = ConsumerGroupDescribeResponse(vec![
        ("billing".to_owned(), Ok(group)),
        ("other".to_owned(), Err(ErrorCode::GroupIdNotFound)),
    ]);
    for version in ApiKey::ConsumerGroupDescribe.versions() {
        let request =
            theirs::ConsumerGroupDescribeRequest::default().with_group_ids(vec![GroupId("billing".into())]);
        assert_eq!(
            read::<ConsumerGroupDescribeRequest>(&request, version).0,
            ["billing"]
        );
        let response: theirs::ConsumerGroupDescribeResponse = written(&groups, version);
        assert_eq!(response.groups[1].error_code, 69);
        let group = &response.groups[0];
        let member = &group.members[0];
        assert_eq!(
            [group.group_epoch, group.assignment_epoch, member.member_epoch],
            [4, 3, 2]
        );
        let texts = [
            &group.group_state,
            &group.assignor_name,
            &member.client_id,
            &member.client_host,
        ];
        assert_eq!(
            texts.map(|text| text.as_str()),
            ["Assigning", "range", "client", "/host"]
        );
        assert_eq!(member.instance_id.as_deref(), Some("pod-0"));
        assert_eq!(member.subscribed_topic_regex.as_deref(), Some("shop.*"));
        assert_eq!(member.assignment.topic_partitions[0].partitions, [0]);
        assert_eq!(member.target_assignment.topic_partitions[0].partitions, [0, 1]);
    }
}
