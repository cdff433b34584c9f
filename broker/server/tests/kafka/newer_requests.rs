//! What only newer versions of requests have: topic ids, several groups in one request, and the states of groups.

use felix_broker::EmbeddedBroker;
use kafka_protocol::{
    ResponseError,
    messages::{
        ApiVersionsRequest, CreateTopicsRequest, DeleteTopicsRequest, FetchRequest, GroupId,
        ListGroupsRequest, MetadataRequest, OffsetFetchRequest, SyncGroupRequest,
        delete_topics_request::DeleteTopicState, metadata_request::MetadataRequestTopic,
        metadata_response::MetadataResponseTopic, offset_fetch_request::OffsetFetchRequestGroup,
    },
};
use serde_json::json;

use super::{
    access::{client_as, closed_broker},
    client::{Kafka, batch, broker_with, topic},
    consoles::{configured, new_topic},
    member::Member,
    offsets::broker_in,
    topics::managed_broker,
};
use crate::{
    authentication::setup::{CHECKOUT, put_stream},
    support::{STREAM, within},
};

async fn describe(kafka: &mut Kafka, topic: MetadataRequestTopic) -> MetadataResponseTopic {
    let request = MetadataRequest::default().with_topics(Some(vec![topic]));
    kafka.call(&request, 13).await.topics.remove(0)
}

fn by_name() -> MetadataRequestTopic {
    MetadataRequestTopic::default().with_name(Some(topic()))
}

#[tokio::test]
async fn the_id_of_a_deleted_topic_does_not_reach_its_successor() {
    let (_broker, mut admin) = managed_broker().await;
    let topic = configured(new_topic("new", 3, -1), "retention.ms", "7200000");
    let creation = CreateTopicsRequest::default().with_topics(vec![topic]);
    let created = admin.call(&creation).await.topics.remove(0);
    assert_eq!((created.num_partitions, created.replication_factor), (3, 1));
    let retention = created
        .configs
        .iter()
        .flatten()
        .find(|config| &*config.name == "retention.ms");
    assert_eq!(retention.unwrap().value.as_deref(), Some("7200000"));
    let by_id = MetadataRequestTopic::default().with_topic_id(created.topic_id);
    let found = describe(&mut admin.kafka, by_id.clone()).await;
    assert_eq!((found.name, found.partitions.len()), (Some(created.name), 3));

    let deletion = DeleteTopicsRequest::default()
        .with_topics(vec![DeleteTopicState::default().with_topic_id(created.topic_id)]);
    assert_eq!(admin.call(&deletion).await.responses[0].error_code, 0);
    assert_ne!(admin.call(&creation).await.topics[0].topic_id, created.topic_id);
    let unknown = ResponseError::UnknownTopicId.code();
    assert_eq!(admin.call(&deletion).await.responses[0].error_code, unknown);
    let missing = describe(&mut admin.kafka, by_id).await;
    assert_eq!(
        (missing.error_code, missing.topic_id),
        (unknown, created.topic_id)
    );
}

async fn franz_go(broker: &EmbeddedBroker, version: &'static str) -> Kafka {
    let mut kafka = Kafka::of(broker).await;
    let software = ApiVersionsRequest::default()
        .with_client_software_name("kgo".into())
        .with_client_software_version(version.into());
    kafka.call(&software, 3).await;
    kafka
}

#[tokio::test]
async fn franz_go_gets_no_id_that_a_recreation_would_change() {
    let (broker, mut admin) = managed_broker().await;
    let mut current = franz_go(&broker, "v1.22.3").await;
    let mut older = franz_go(&broker, "v1.9.0").await;
    let id = describe(&mut admin.kafka, by_name()).await.topic_id;
    assert_eq!(describe(&mut older, by_name()).await.topic_id, id);
    let name_id = describe(&mut current, by_name()).await.topic_id;
    assert!(!name_id.is_nil() && name_id != id);

    let creation = CreateTopicsRequest::default().with_topics(vec![new_topic("new", 1, -1)]);
    let id = current.call(&creation, 7).await.topics[0].topic_id;
    let deletion =
        DeleteTopicsRequest::default().with_topics(vec![DeleteTopicState::default().with_topic_id(id)]);
    assert_eq!(current.call(&deletion, 6).await.responses[0].error_code, 0);
    let name = admin.call(&creation).await.topics.remove(0).name;
    assert_eq!(
        describe(&mut current, by_name().with_name(Some(name)))
            .await
            .topic_id,
        id
    );
}

#[tokio::test]
async fn a_memory_stream_keeps_its_id_at_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let (broker, mut kafka) = broker_in(directory.path(), None).await;
    put_stream(&broker, json!({})).await;
    let id = describe(&mut kafka, by_name()).await.topic_id;
    assert!(!id.is_nil());
    within(broker.shutdown()).await;
    let (_broker, mut kafka) = broker_in(directory.path(), None).await;
    assert_eq!(describe(&mut kafka, by_name()).await.topic_id, id);
}

#[tokio::test]
async fn a_client_without_rights_learns_neither_id_nor_name() {
    let broker = closed_broker().await;
    let id = describe(&mut client_as(&broker, CHECKOUT).await, by_name())
        .await
        .topic_id;
    let mut stranger = client_as(&broker, "other/stranger").await;
    assert!(describe(&mut stranger, by_name()).await.topic_id.is_nil());
    let refused = (ResponseError::TopicAuthorizationFailed.code(), None);
    let found = describe(&mut stranger, MetadataRequestTopic::default().with_topic_id(id)).await;
    assert_eq!((found.error_code, found.name), refused);
    let deletion =
        DeleteTopicsRequest::default().with_topics(vec![DeleteTopicState::default().with_topic_id(id)]);
    let deleted = stranger.call(&deletion, 6).await.responses.remove(0);
    assert_eq!((deleted.error_code, deleted.name), refused);
    assert!(!deleted.error_message.unwrap().contains(STREAM));
}

#[tokio::test]
async fn groups_are_listed_by_state_and_read_together() {
    let (broker, kafka) = broker_with(json!({})).await;
    let mut busy = Member::ready(kafka, "busy").await;
    busy.enter().await.unwrap();
    busy.commit(5).await.unwrap();
    Member::new(Kafka::of(&broker).await, "idle")
        .commit(7)
        .await
        .unwrap();
    let listing = ListGroupsRequest::default;
    for (request, expected) in [
        (listing(), &["busy Stable classic", "idle Empty classic"][..]),
        (
            listing().with_states_filter(vec!["EMPTY".into()]),
            &["idle Empty classic"],
        ),
        (listing().with_types_filter(vec!["consumer".into()]), &[]),
    ] {
        let groups = busy.call(&request).await.groups.into_iter();
        let lines = groups.map(|it| format!("{} {} {}", it.group_id.0, it.group_state, it.group_type));
        assert_eq!(Vec::from_iter(lines), expected);
    }

    let all_of = |id: &'static str| {
        OffsetFetchRequestGroup::default()
            .with_group_id(GroupId(id.into()))
            .with_topics(None)
    };
    let request = OffsetFetchRequest::default().with_groups(["busy", "", "idle", "busy"].map(all_of).into());
    let groups = busy.call(&request).await.groups.into_iter();
    let offsets = groups.map(|group| {
        (
            group.error_code,
            group
                .topics
                .first()
                .map(|topic| topic.partitions[0].committed_offset),
        )
    });
    assert_eq!(
        Vec::from_iter(offsets),
        [
            (0, Some(5)),
            (ResponseError::InvalidGroupId.code(), None),
            (0, Some(7))
        ]
    );
}

#[tokio::test]
async fn a_member_gets_no_assignment_of_another_assignor() {
    let (_broker, kafka) = broker_with(json!({})).await;
    let mut member = Member::ready(kafka, "billing").await;
    assert_eq!(
        member.join().await.unwrap().protocol_type.as_deref(),
        Some("consumer")
    );
    let mut sync = SyncGroupRequest::default()
        .with_group_id(member.group.clone())
        .with_generation_id(member.generation)
        .with_member_id(member.id.clone())
        .with_protocol_name(Some("sticky".into()));
    assert_eq!(
        member.call(&sync).await.error_code,
        ResponseError::InconsistentGroupProtocol.code()
    );
    sync.protocol_name = Some("range".into());
    assert_eq!(member.call(&sync).await.protocol_name, sync.protocol_name);
}

#[tokio::test]
async fn a_request_that_is_not_served_gets_an_error_and_keeps_its_connection() {
    let (_broker, mut kafka) = broker_with(json!({})).await;
    let response = kafka.call(&FetchRequest::default(), 15).await;
    assert_eq!(response.error_code, ResponseError::UnsupportedVersion.code());
    kafka.produce(&batch(0..1, 8)).await.unwrap();
}
