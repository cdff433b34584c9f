//! Groups of the consumer protocol at one broker: their offsets, their rights, and the teams' shares of the coordinator.

use kafka_protocol::{
    ResponseError,
    messages::{
        ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest, TopicName,
        consumer_group_describe_response::DescribedGroup,
    },
};
use serde_json::json;

use super::{
    client::{broker_with, outcome},
    member::Member,
    teams::member,
};
use crate::{
    authentication::setup::{BOTH, put_stream, rule, until},
    quotas::teams::{broker_with_teams, put_spec},
};

impl Member {
    /// Sends a heartbeat, which joins if the member has no epoch. A subscription with `*` is a pattern. Returns the number of partitions.
    pub(crate) async fn consume(&mut self) -> Result<usize, ResponseError> {
        let mut request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(self.group.clone())
            .with_member_id(self.id.clone())
            .with_member_epoch(self.generation.max(0))
            .with_rebalance_timeout_ms(300_000)
            .with_topic_partitions(Some(Vec::new()));
        if self.subscribes_to.contains('*') {
            request.subscribed_topic_regex = Some(self.subscribes_to.into());
        } else {
            request.subscribed_topic_names = Some(vec![TopicName(self.subscribes_to.into())]);
        }
        let response = self.call(&request).await;
        outcome(response.error_code, ())?;
        self.id = response.member_id.unwrap();
        self.generation = response.member_epoch;
        let topics = response.assignment.unwrap().topic_partitions;
        Ok(topics.iter().map(|topic| topic.partitions.len()).sum())
    }

    pub(crate) async fn describe_consumers(&mut self) -> Result<DescribedGroup, ResponseError> {
        let request = ConsumerGroupDescribeRequest::default().with_group_ids(vec![self.group.clone()]);
        let group = self.call(&request).await.groups.remove(0);
        outcome(group.error_code, group)
    }
}

#[tokio::test]
async fn a_group_keeps_its_offsets_in_another_protocol_and_begins_added_partitions_at_0() {
    let (broker, kafka) = broker_with(json!({"class": "durable"})).await;
    let mut member = Member::ready(kafka, "billing").await;
    member.metadata = "".into();
    member.commit(5).await.unwrap();
    member.subscribes_to = ".*";
    assert_eq!(
        member.consume().await,
        Ok(1),
        "an internal stream matches no pattern"
    );
    assert_eq!(member.committed().await, Ok(5));
    assert_eq!(member.delete().await, Err(ResponseError::NonEmptyGroup));

    put_stream(&broker, json!({"class": "durable", "shards": 2})).await;
    assert_eq!(member.consume().await, Ok(2));
    member.kafka.partition = 1;
    assert_eq!(member.committed().await, Ok(0));
    member.commit(7).await.unwrap();
    member.leave().await.unwrap();
    member.enter().await.unwrap();
    assert_eq!(member.committed().await, Ok(7));
}

#[tokio::test]
async fn a_member_gets_only_what_it_may_read_in_its_group() {
    let broker = broker_with_teams().await;
    let denied = Err(ResponseError::GroupAuthorizationFailed);
    let mut owner = member(&broker, "shop/app", "workers", ".*").await;
    assert_eq!(owner.consume().await, Ok(2));
    for (group, subscription, expected) in [
        ("workers", ".*", denied),
        ("shop.new", ".*", denied),
        ("new", "shop.orders", denied),
        ("new", ".*", Ok(0)),
        ("reports.new", "shop.private", denied),
    ] {
        let mut other = member(&broker, "reports/app", group, subscription).await;
        assert_eq!(other.consume().await, expected, "{group} {subscription}");
    }
    let mut other = member(&broker, "reports/app", "workers", ".*").await;
    assert_eq!(other.describe_consumers().await.err(), denied.err());
    other.id = owner.id.clone();
    other.generation = owner.generation;
    assert_eq!(other.consume().await, denied);

    let mut by_name = member(&broker, "reports/app", "reports.a", "shop.orders").await;
    let mut by_pattern = member(&broker, "reports/app", "reports.b", ".*").await;
    assert_eq!([by_name.consume().await, by_pattern.consume().await], [Ok(1); 2]);
    let private = json!({"class": "durable", "team": "shop", "access": [rule("shop/*", BOTH)]});
    put_spec(&broker, "shop.orders", private).await;
    assert_eq!(
        [by_name.consume().await, by_pattern.consume().await],
        [denied, Ok(0)]
    );
}

#[tokio::test]
async fn a_team_that_fills_its_share_of_the_coordinator_stops_no_other() {
    let broker = broker_with_teams().await;
    let mut flood = member(&broker, "shop/app", "0", "shop.orders").await;
    flood.metadata = "m".repeat(4096).into();
    let mut groups = 0;
    while flood.commit(1).await.is_ok() {
        groups += 1;
        flood.group.0 = groups.to_string().into();
    }
    let percent = |team: &str| {
        let series = format!("felix_kafka_groups_used_ratio{{team=\"{team}\"}} ");
        let text = broker.metrics_text();
        let ratio = text.lines().find_map(|line| line.strip_prefix(&series));
        ratio.map_or(0.0, |ratio| 100.0 * ratio.parse::<f64>().unwrap())
    };
    until(async || percent("shop") > 99.0).await;
    assert!((30.0..35.0).contains(&percent("")));

    let mut other = member(&broker, "reports/app", "reports.daily", "shop.orders").await;
    other.metadata = flood.metadata.clone();
    assert_eq!(other.consume().await, Ok(1));
    assert_eq!(other.commit(1).await, Ok(()));
    for group in ["0", "1", "2", "3"] {
        flood.group.0 = group.into();
        assert_eq!(
            flood.commit(2).await,
            Ok(()),
            "an offset that exists needs no room"
        );
        flood.delete().await.unwrap();
    }
    assert_eq!(flood.commit(1).await, Ok(()));
}
