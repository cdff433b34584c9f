//! Groups at one broker: members, commits, rights, limits, and what the admin API does with them.

use felix_broker::EmbeddedBroker;
use hyper::Method;
use kafka_protocol::{
    ResponseError,
    messages::{
        OffsetDeleteRequest, OffsetFetchRequest, TopicName,
        offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic},
    },
};
use serde_json::{Value, json};

use super::{
    access::{client_as, closed_broker},
    client::{Kafka, LATEST, batch, broker_of, broker_with, outcome},
    member::{Member, NO_OFFSET},
};
use crate::{
    authentication::setup::{CHECKOUT, api, get, put, put_stream, rule, set_rules, until},
    support::{STREAM, metric},
};

async fn member_of(broker: &EmbeddedBroker, group: &str) -> Member {
    Member::ready(Kafka::of(broker).await, group).await
}

pub(super) async fn delete_offset(member: &mut Member) -> Result<(), ResponseError> {
    let topic = OffsetDeleteRequestTopic::default()
        .with_name(TopicName(member.kafka.topic.into()))
        .with_partitions(vec![OffsetDeleteRequestPartition::default()]);
    let request = OffsetDeleteRequest::default()
        .with_group_id(member.group.clone())
        .with_topics(vec![topic]);
    let response = member.call(&request).await;
    outcome(response.error_code, ())?;
    outcome(response.topics[0].partitions[0].error_code, ())
}

async fn change(broker: &EmbeddedBroker, method: Method, path: &str, body: Option<Value>) -> u16 {
    let path = format!("/api/v1/streams/{STREAM}{path}");
    api(broker).call(method, &path, body).await.0
}

#[tokio::test]
async fn a_group_lives_and_ends_in_every_version() {
    let (broker, _) = broker_with(json!({"class": "durable"})).await;
    let life = async |version: i16| {
        let mut member = member_of(&broker, &format!("v{version}")).await;
        member.version = version;
        assert_eq!(
            member.coordinator().await,
            Ok(broker.kafka_addr().unwrap().to_string())
        );
        assert_eq!(member.committed().await, Ok(NO_OFFSET));
        assert_eq!(member.enter().await.unwrap(), member.id.as_bytes());
        assert_eq!(member.heartbeat().await, Ok(()));
        for offset in [9, 7] {
            assert_eq!(member.commit(offset).await, Ok(()));
            assert_eq!(member.committed().await, Ok(offset));
        }
        let group = member.describe().await.unwrap();
        assert_eq!(
            [group.group_state.as_str(), group.protocol_data.as_str()],
            ["Stable", "range"]
        );
        assert_eq!(group.members[0].client_host.as_str(), "/127.0.0.1");
        assert!(member.is_listed().await);
        assert_eq!(member.delete().await, Err(ResponseError::NonEmptyGroup));
        assert_eq!(
            delete_offset(&mut member).await,
            Err(ResponseError::GroupSubscribedToTopic)
        );
        assert_eq!(member.leave().await, Ok(()));
        assert_eq!(member.leave().await, Err(ResponseError::UnknownMemberId));
        assert_eq!(member.committed().await, Ok(7));
        assert_eq!(delete_offset(&mut member).await, Ok(()));
        assert_eq!(member.committed().await, Ok(NO_OFFSET));
        assert_eq!(member.commit(8).await, Ok(()));
        assert_eq!(member.delete().await, Ok(()));
        assert_eq!(member.delete().await, Err(ResponseError::GroupIdNotFound));
        assert_eq!(member.committed().await, Ok(NO_OFFSET));
        assert_eq!(member.describe().await.unwrap().group_state.as_str(), "Dead");
    };
    futures::future::join_all((0..=9).map(life)).await;
    let topics = Kafka::of(&broker).await.metadata().await.topics;
    assert_eq!(topics.len(), 1, "the stream of the groups is no topic");
}

#[tokio::test]
async fn a_new_member_causes_a_rebalance_that_fences_the_former_generation() {
    let (broker, _) = broker_with(json!({"class": "durable"})).await;
    let mut first = member_of(&broker, "billing").await;
    let mut second = member_of(&broker, "billing").await;
    first.enter().await.unwrap();
    let rejoin = async {
        until(async || first.heartbeat().await == Err(ResponseError::RebalanceInProgress)).await;
        assert_eq!(first.commit(1).await, Ok(()));
        first.enter().await
    };
    let (own, other) = tokio::join!(rejoin, second.enter());
    assert_eq!(own.unwrap(), first.id.as_bytes());
    assert_eq!(other.unwrap(), second.id.as_bytes());
    first.generation -= 1;
    assert_eq!(first.commit(2).await, Err(ResponseError::IllegalGeneration));
    assert_eq!(second.committed().await, Ok(1));
    second.kafka.partition = 1;
    assert_eq!(
        second.commit(2).await,
        Err(ResponseError::UnknownTopicOrPartition)
    );
}

#[tokio::test]
async fn the_offsets_of_a_deleted_stream_do_not_apply_to_its_successor() {
    let (broker, _) = broker_with(json!({"class": "durable"})).await;
    let mut member = member_of(&broker, "billing").await;
    member.commit(5).await.unwrap();
    let all = OffsetFetchRequest::default()
        .with_group_id(member.group.clone())
        .with_topics(None);
    assert_eq!(
        member.kafka.call(&all, 7).await.topics[0].partitions[0].committed_offset,
        5
    );
    let owner = get(&broker, "streams/orders").await["stream"]["owner"].take();
    let path = format!("?owner={}", owner.as_str().unwrap());
    assert_eq!(change(&broker, Method::DELETE, &path, None).await, 200);
    put_stream(&broker, json!({"class": "durable"})).await;
    assert_eq!(member.committed().await, Ok(NO_OFFSET));
    assert!(member.kafka.call(&all, 7).await.topics.is_empty());
}

#[tokio::test]
async fn the_admin_api_and_the_metrics_show_reset_and_delete_a_group() {
    for class in ["durable", "memory"] {
        let (broker, mut producer) = broker_with(json!({"class": class})).await;
        let first = producer.produce(&batch(0..10, 8)).await.unwrap();
        let mut member = member_of(&broker, "billing/eu 1").await;
        member.metadata = "".into();
        member.enter().await.unwrap();
        member.commit(first + 4).await.unwrap();
        let group = get(&broker, "streams/orders/groups").await["groups"][0].take();
        assert_eq!([&group["name"], &group["kind"]], ["kafka:billing/eu 1", "kafka"]);
        assert_eq!(
            (&group["lag"], &group["members"]),
            (&json!(6), &json!([member.id.as_str()]))
        );
        let series = r#"felix_group_lag_records{stream="orders",group="kafka:billing/eu 1"}"#;
        assert_eq!(metric(&broker.metrics_text(), series), Some(6));

        let path = "/groups/kafka%3Abilling%2Feu%201";
        let reset = async |to: &str| {
            change(
                &broker,
                Method::POST,
                &format!("{path}/reset"),
                Some(json!({"to": to})),
            )
            .await
        };
        assert_eq!(reset("earliest").await, 409);
        assert_eq!(change(&broker, Method::DELETE, path, None).await, 409);
        member.leave().await.unwrap();
        let end = producer.offset(LATEST).await.unwrap();
        for (to, offset) in [
            ("earliest", first),
            ("latest", end),
            ("2020-01-01T00:00:00Z", first),
        ] {
            assert_eq!(reset(to).await, 204);
            assert_eq!(member.committed().await, Ok(offset), "{to} in {class}");
        }
        assert_eq!(change(&broker, Method::DELETE, path, None).await, 204);
        assert_eq!(reset("latest").await, 404);
        assert_eq!(metric(&broker.metrics_text(), series), None);
        assert!(!member.is_listed().await);
    }
}

#[tokio::test]
async fn a_group_needs_the_right_to_subscribe_to_all_its_streams() {
    let broker = closed_broker().await;
    let prices = json!({"owner": "test", "spec": {"class": "memory", "access": [rule("other/reader", &["subscribe"])]}});
    assert_eq!(put(&broker, "streams/prices", prices).await.0, 201);
    let forbidden = Err(ResponseError::GroupAuthorizationFailed);
    let mut nobody = Member::new(client_as(&broker, "other/nobody").await, "billing");
    assert_eq!(nobody.coordinator().await.map(drop), forbidden);
    let mut member = Member::ready(client_as(&broker, CHECKOUT).await, "billing").await;
    member.enter().await.unwrap();
    member.commit(3).await.unwrap();

    let mut stranger = Member::new(client_as(&broker, "other/reader").await, "billing");
    for stream in [STREAM, "prices"] {
        stranger.subscribes_to = stream;
        assert_eq!(stranger.join().await.map(drop), forbidden);
    }
    assert_eq!(stranger.describe().await.map(drop), forbidden);
    assert_eq!(stranger.delete().await, forbidden);
    assert!(!stranger.is_listed().await);
    assert_eq!(
        stranger.committed().await,
        Err(ResponseError::TopicAuthorizationFailed)
    );
    stranger.id = member.id.clone();
    stranger.generation = member.generation;
    assert_eq!(
        stranger.commit(0).await,
        Err(ResponseError::TopicAuthorizationFailed)
    );
    assert_eq!(stranger.leave().await, forbidden);
    stranger.group.0 = "own".into();
    stranger.enter().await.unwrap();
    let mut outsider = Member::new(client_as(&broker, CHECKOUT).await, "own");
    assert_eq!(outsider.commit(0).await, forbidden);

    member.leave().await.unwrap();
    stranger.group.0 = "billing".into();
    assert_eq!(stranger.join().await.map(drop), forbidden, "the group is idle");
    let mut member = Member::ready(client_as(&broker, CHECKOUT).await, "billing").await;
    member.enter().await.unwrap();

    assert_eq!(member.heartbeat().await, Ok(()));
    set_rules(&broker, &[]).await;
    assert_eq!(member.heartbeat().await, forbidden);
}

#[tokio::test]
async fn offsets_in_a_topic_that_a_group_has_left_do_not_lock_it_out() {
    let broker = closed_broker().await;
    let prices =
        json!({"owner": "test", "spec": {"class": "memory", "access": [rule("shop/*", &["subscribe"])]}});
    assert_eq!(put(&broker, "streams/prices", prices).await.0, 201);
    let forbidden = Err(ResponseError::GroupAuthorizationFailed);
    for group in ["classic", "consumer", "assigning"] {
        let start = async |account: &str, topic: &'static str| {
            let mut member = Member::new(client_as(&broker, account).await, group);
            member.subscribes_to = topic;
            member.kafka.topic = topic;
            match group {
                "classic" => member.enter().await.map(drop)?,
                "consumer" => member.consume().await.map(drop)?,
                _ => {}
            }
            member.commit(3).await.map(|()| member)
        };
        let stop = async |mut member: Member| {
            if group != "assigning" {
                member.leave().await.unwrap();
            }
        };
        set_rules(&broker, &[rule("shop/*", &["subscribe"])]).await;
        let mut tool = Member::ready(client_as(&broker, CHECKOUT).await, group).await;
        let former = start(CHECKOUT, STREAM).await.unwrap();
        // The right goes before the group has any offset in its next topic.
        set_rules(&broker, &[rule("other/reader", &["subscribe"])]).await;
        stop(former).await;
        assert_eq!(start("shop/next", "prices").await.map(drop), forbidden, "{group}");
        stop(start(CHECKOUT, "prices").await.unwrap()).await;

        assert_eq!(
            start("other/reader", STREAM).await.map(drop),
            forbidden,
            "{group}"
        );
        assert_eq!(start("shop/next", "prices").await.map(drop), forbidden, "{group}");
        assert!(tool.is_listed().await && tool.describe().await.is_ok());
        assert_eq!(
            tool.committed().await,
            Err(ResponseError::TopicAuthorizationFailed)
        );
        assert_eq!(tool.delete().await, forbidden);
    }
}

#[tokio::test]
async fn commits_stay_within_the_memory_budget_and_existing_groups_go_on() {
    let small = |settings: &mut felix_broker::settings::Settings| {
        settings.memory_budget = Some(felix_broker::settings::Bytes(64 << 20));
    };
    let (broker, _) = broker_of(small, json!({"class": "durable", "shards": 16})).await;
    let mut member = member_of(&broker, "billing").await;
    member.enter().await.unwrap();
    member.commit(1).await.unwrap();
    let flood = async |partition: i32| {
        let mut flood = member_of(&broker, "flood").await;
        flood.kafka.partition = partition;
        flood.metadata = "m".repeat(4097).into();
        assert_eq!(flood.commit(0).await, Err(ResponseError::OffsetMetadataTooLarge));
        flood.metadata = "m".repeat(4096).into();
        for number in 0..200 {
            flood.group.0 = number.to_string().into();
            if let Err(error) = flood.commit(0).await {
                return error;
            }
        }
        panic!("12 MiB of commits were taken");
    };
    let limits = [
        ResponseError::InvalidCommitOffsetSize,
        ResponseError::GroupMaxSizeReached,
    ];
    let errors = futures::future::join_all((0..16).map(flood)).await;
    assert!(errors.iter().all(|error| limits.contains(error)), "{errors:?}");
    let refusals = metric(
        &broker.metrics_text(),
        r#"felix_limit_refusals_total{limit="kafka_groups"}"#,
    );
    assert_eq!(refusals, Some(16));
    member.enter().await.unwrap();
    assert_eq!(member.commit(2).await, Ok(()));

    let mut admin = Member::new(Kafka::of(&broker).await, "0");
    assert_eq!(admin.delete().await, Ok(()));
    admin.metadata = "m".repeat(4096).into();
    assert_eq!(admin.commit(0).await, Ok(()));
}
