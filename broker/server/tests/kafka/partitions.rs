//! CreatePartitions, and where groups begin in added partitions.

use kafka_protocol::{
    ResponseError,
    messages::{
        CreatePartitionsRequest, TopicName,
        create_partitions_request::{CreatePartitionsAssignment, CreatePartitionsTopic},
    },
};
use serde_json::json;

use super::{
    access::{client_as, closed_broker},
    client::{Kafka, batch, broker_with, outcome},
    consoles::{configured, create, new_topic},
    member::{Member, NO_OFFSET},
    topics::{managed_broker, settings},
};
use crate::{
    authentication::setup::{CHECKOUT, get, put, until},
    support::STREAM,
};

pub(super) fn asking(topic: &'static str, count: i32) -> CreatePartitionsRequest {
    let topic = CreatePartitionsTopic::default()
        .with_name(TopicName(topic.into()))
        .with_count(count);
    CreatePartitionsRequest::default().with_topics(vec![topic])
}

pub(super) async fn grow(admin: &mut Member, request: CreatePartitionsRequest) -> Result<(), ResponseError> {
    outcome(admin.call(&request).await.results[0].error_code, ())
}

#[tokio::test]
async fn a_topic_grows_to_any_higher_total_and_keeps_its_settings() {
    let (broker, mut admin) = managed_broker().await;
    let topic = configured(new_topic("new", 2, 1), "cleanup.policy", "compact,delete");
    create(&mut admin, topic).await.unwrap();
    let before = settings(&mut admin, "new").await;
    let mut assigned = asking("new", 8);
    assigned.topics[0].assignments = Some(vec![CreatePartitionsAssignment::default()]);
    for (request, expected) in [
        (asking("new", 9).with_validate_only(true), Ok(())),
        (asking("new", 4), Ok(())),
        (asking("new", 7), Ok(())),
        (asking("new", 7), Err(ResponseError::InvalidPartitions)),
        (asking("new", -1), Err(ResponseError::InvalidPartitions)),
        (asking("new", 257), Err(ResponseError::PolicyViolation)),
        (asking("new", 65_544), Err(ResponseError::PolicyViolation)),
        (assigned, Err(ResponseError::InvalidRequest)),
        (asking("missing", 2), Err(ResponseError::UnknownTopicOrPartition)),
        (asking(STREAM, 1), Err(ResponseError::InvalidPartitions)),
        (asking(STREAM, 2), Err(ResponseError::PolicyViolation)),
    ] {
        assert_eq!(grow(&mut admin, request.clone()).await, expected, "{request:?}");
    }
    assert_eq!(get(&broker, "streams/new").await["stream"]["spec"]["shards"], 7);
    assert_eq!(settings(&mut admin, "new").await, before);
}

#[tokio::test]
async fn a_missing_right_refuses_more_partitions() {
    let broker = closed_broker().await;
    let mut producer = Member::new(client_as(&broker, CHECKOUT).await, "");
    for topic in [STREAM, "missing"] {
        assert_eq!(
            grow(&mut producer, asking(topic, 8)).await,
            Err(ResponseError::TopicAuthorizationFailed)
        );
    }
}

#[tokio::test]
async fn only_groups_from_before_a_growth_begin_at_the_start_of_an_added_partition() {
    for class in ["durable", "memory"] {
        let (broker, mut kafka) = broker_with(json!({"class": class})).await;
        let member_of = async |group| {
            let mut member = Member::ready(Kafka::of(&broker).await, group).await;
            member.metadata = "".into();
            member
        };
        let mut stopped = member_of("stopped").await;
        stopped.commit(5).await.unwrap();
        let mut busy = member_of("busy").await;
        busy.commit(5).await.unwrap();
        let mut without_commit = member_of("without-commit").await;
        without_commit.enter().await.unwrap();

        let owner = get(&broker, "streams/orders").await["stream"]["owner"].take();
        let body = json!({"owner": owner, "spec": {"class": class, "shards": 2}});
        assert_eq!(
            put(&broker, "streams/orders?discardRecords=true", body).await.0,
            200
        );
        busy.commit(6).await.unwrap();
        kafka.partition = 1;
        until(async || kafka.produce(&batch(0..3, 10)).await.is_ok()).await;
        let mut later = member_of("later").await;
        later.commit(6).await.unwrap();

        // A backup takes this list.
        let listed = get(&broker, "streams/orders/groups").await;
        assert_eq!(listed["groups"][2]["name"], "kafka:stopped");
        assert_eq!(listed["groups"][2]["shards"][1]["position"], 0, "{listed}");
        for (mut member, offset) in [(stopped, 0), (busy, 0), (without_commit, 0), (later, NO_OFFSET)] {
            member.kafka.partition = 1;
            assert_eq!(member.committed().await, Ok(offset), "{class} {:?}", member.group);
        }
        assert_eq!(kafka.fetch(0).await.unwrap().records.len(), 3);
    }
}

#[tokio::test]
async fn a_growth_waits_for_a_producer_whose_keys_the_stream_would_refuse() {
    let (broker, mut kafka) = broker_with(json!({"class": "durable"})).await;
    let mut records = batch(0..1, 10);
    records[0].key = Some("key".into());
    kafka.produce(&records).await.unwrap();
    let owner = get(&broker, "streams/orders").await["stream"]["owner"].take();
    let body = json!({"owner": owner, "spec": {"class": "durable", "shards": 2}});
    let (_, refusal) = put(&broker, "streams/orders", body.clone()).await;
    assert!(
        refusal["message"].to_string().contains("stop kafka/"),
        "{refusal}"
    );
    drop(kafka);
    until(async || put(&broker, "streams/orders", body.clone()).await.0 == 200).await;
}
