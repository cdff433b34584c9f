//! Where a share group begins: at the offsets of a consumer group with its id, or at those that a tool gives.

use felix_broker::EmbeddedBroker;
use kafka_protocol::{
    ResponseError,
    messages::{
        AlterShareGroupOffsetsRequest, GroupId, TopicName,
        alter_share_group_offsets_request::{
            AlterShareGroupOffsetsRequestPartition as Partition, AlterShareGroupOffsetsRequestTopic as Topic,
        },
    },
};
use serde_json::json;

use super::{
    client::{Kafka, batch, broker_of, outcome},
    member::Member,
    share_consumer::{ACCEPT, ShareConsumer, counted},
    teams,
};
use crate::{
    authentication::setup::{get, until},
    groups::workers::{member_of, next_job, number_and_attempt, open},
    quotas::teams::broker_with_teams,
    support::{client_of, within},
};

const GROUP: &str = "workers";

/// Each of three partitions has the jobs 0 to 2. Also returns a consumer of partition 0 that has not joined, and the first offsets.
async fn three_partitions(class: &str) -> (EmbeddedBroker, Member, Vec<i64>) {
    let (broker, mut producer) = broker_of(|_| {}, json!({"class": class, "shards": 3})).await;
    let mut firsts = Vec::new();
    for partition in 0..3 {
        producer.partition = partition;
        firsts.push(producer.produce(&batch(0..3, 8)).await.unwrap());
    }
    let member = Member::ready(Kafka::of(&broker).await, GROUP).await;
    (broker, member, firsts)
}

async fn consumer_of(broker: &EmbeddedBroker, partition: i32) -> ShareConsumer {
    let mut kafka = Kafka::of(broker).await;
    kafka.partition = partition;
    ShareConsumer::new(kafka, GROUP, "first").await
}

/// The number of the first job that a new session gets.
async fn first_job(broker: &EmbeddedBroker, partition: i32) -> u64 {
    consumer_of(broker, partition).await.jobs(1).await[0].number
}

pub(crate) async fn alter(
    kafka: &mut Kafka,
    group: &'static str,
    offsets: &[(i32, i64)],
) -> Result<(), ResponseError> {
    let partition = |&(index, offset): &(i32, i64)| {
        Partition::default()
            .with_partition_index(index)
            .with_start_offset(offset)
    };
    let topic = Topic::default()
        .with_topic_name(TopicName(kafka.topic.into()))
        .with_partitions(offsets.iter().map(partition).collect());
    let request = AlterShareGroupOffsetsRequest::default()
        .with_group_id(GroupId(group.into()))
        .with_topics(vec![topic]);
    let response = kafka.call(&request, 0).await;
    outcome(response.error_code, ())?;
    outcome(response.responses[0].partitions[0].error_code, ())
}

#[tokio::test]
async fn a_share_group_goes_on_where_the_consumer_group_with_its_id_has_stopped() {
    for class in ["memory", "durable"] {
        let (broker, mut former, firsts) = three_partitions(class).await;
        former.enter().await.unwrap();
        let mut consumer = consumer_of(&broker, 0).await;
        assert_eq!(
            consumer.join().await,
            Ok(vec![]),
            "the former consumer still runs"
        );
        former.commit(firsts[0] + 1).await.unwrap();
        former.kafka.partition = 2;
        former.commit(firsts[2] + 2).await.unwrap();
        former.leave().await.unwrap();

        assert_eq!(consumer.join().await, Ok(vec![0, 1, 2]));
        for (partition, number) in [(0, 1), (1, 0), (2, 2)] {
            assert_eq!(first_job(&broker, partition).await, number, "{class} {partition}");
        }
    }
}

#[tokio::test]
async fn a_commit_beyond_the_end_skips_nothing_and_none_moves_an_existing_group() {
    let (broker, mut former, _) = three_partitions("durable").await;
    former.commit(1000).await.unwrap();
    let mut consumer = consumer_of(&broker, 0).await;
    assert_eq!(consumer.join().await, Ok(vec![0, 1, 2]));
    let jobs = consumer.jobs(1).await;
    assert_eq!(counted(&jobs), [(0, 1)]);
    consumer.acknowledge(&jobs, ACCEPT).await.unwrap();

    former.commit(2).await.unwrap();
    let mut second = ShareConsumer::new(Kafka::of(&broker).await, GROUP, "second").await;
    assert_eq!(second.join().await, Ok(vec![0, 1, 2]));
    assert_eq!(counted(&second.jobs(1).await), [(1, 1)]);
}

#[tokio::test]
async fn the_first_heartbeat_creates_the_group_in_all_shards() {
    let (broker, mut producer, _) = three_partitions("durable").await;
    consumer_of(&broker, 0).await.join().await.unwrap();
    producer.kafka.partition = 2;
    producer.kafka.produce(&batch(3..7, 8)).await.unwrap();
    let group = get(&broker, "streams/orders/groups").await["groups"][0].take();
    assert_eq!(group["shards"].as_array().unwrap().len(), 3);
    assert_eq!(
        (&group["lag"], &group["users"]),
        (&json!(4), &json!("shareConsumers"))
    );
    assert_eq!(first_job(&broker, 2).await, 3);
}

#[tokio::test]
async fn a_tool_creates_a_group_at_offsets_and_resets_it_while_it_has_no_members() {
    for class in ["memory", "durable"] {
        let (broker, mut tool, firsts) = three_partitions(class).await;
        let kafka = &mut tool.kafka;
        let (none, beyond) = (
            ResponseError::UnknownTopicOrPartition,
            ResponseError::OffsetOutOfRange,
        );
        for (bad, error) in [((3, 0), none), ((1, firsts[1] + 4), beyond), ((1, -1), beyond)] {
            assert_eq!(alter(kafka, GROUP, &[(0, firsts[0]), bad]).await, Err(error));
        }
        assert_eq!(get(&broker, "streams/orders/groups").await["groups"], json!([]));

        let offsets = [(0, firsts[0] + 2), (1, firsts[1] + 1)];
        alter(kafka, GROUP, &offsets).await.unwrap();
        let mut consumer = consumer_of(&broker, 0).await;
        assert_eq!(counted(&consumer.jobs(1).await), [(2, 1)]);
        let back = [(0, firsts[0])];
        assert_eq!(
            alter(kafka, GROUP, &back).await,
            Err(ResponseError::NonEmptyGroup)
        );
        drop(consumer);
        until(async || alter(kafka, GROUP, &back).await.is_ok()).await;
        assert_eq!(first_job(&broker, 0).await, 0);
        assert_eq!(first_job(&broker, 1).await, 1);
        let mut last = consumer_of(&broker, 2).await;
        assert_eq!(last.fetch(1, 0).await, Ok(vec![]), "it begins at the end");

        last.join().await.unwrap();
        drop(last);
        assert_eq!(
            alter(kafka, GROUP, &back).await,
            Err(ResponseError::NonEmptyGroup)
        );
    }
}

#[tokio::test]
async fn a_tool_resets_a_group_of_felix_but_no_ordered_one() {
    let (broker, mut tool, _) = three_partitions("durable").await;
    let client = client_of(&broker).await;
    within(open(member_of(&client, GROUP)).await.close())
        .await
        .unwrap();
    within(open(member_of(&client, "ordered").ordered()).await.close())
        .await
        .unwrap();
    let refused = alter(&mut tool.kafka, "ordered", &[(0, 0)]).await;
    assert_eq!(refused, Err(ResponseError::InvalidRequest));
    until(async || {
        alter(&mut tool.kafka, GROUP, &[(0, 3), (1, 2), (2, 3)])
            .await
            .is_ok()
    })
    .await;
    let member = open(member_of(&client, GROUP)).await;
    assert_eq!(number_and_attempt(&next_job(&member).await), (2, 1));
}

#[tokio::test]
async fn only_a_client_that_could_join_a_group_resets_it() {
    let broker = broker_with_teams().await;
    let connect = async |account| teams::member(&broker, account, "g", "shop.orders").await.kafka;
    let mut owner = connect("shop/app").await;
    alter(&mut owner, "shop.workers", &[(0, 0)]).await.unwrap();
    alter(&mut owner, "workers", &[(0, 0)]).await.unwrap();
    let mut other = connect("reports/app").await;
    for group in ["shop.workers", "workers"] {
        let refused = alter(&mut other, group, &[(0, 0)]).await;
        assert_eq!(refused, Err(ResponseError::GroupAuthorizationFailed), "{group}");
    }
    other.topic = "shop.missing";
    let refused = alter(&mut other, "reports.workers", &[(0, 0)]).await;
    assert_eq!(refused, Err(ResponseError::TopicAuthorizationFailed));
}
