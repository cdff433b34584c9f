//! Kafka's settings of a group and those that its stream stores reach the same values.

use std::path::Path;

use felix_catalogue::{FileStore, GroupSource, GroupStart};
use kafka_protocol::{
    ResponseError,
    messages::{DescribeConfigsRequest, describe_configs_request::DescribeConfigsResource},
};
use serde_json::json;

use super::{
    client::{Kafka, batch},
    share_consumer::{RELEASE, ShareConsumer, configure, counted},
    topics::managed_broker,
};
use crate::authentication::setup::{get, put, until};

const LIMIT: &str = "share.delivery.count.limit";

async fn described_limit(kafka: &mut Kafka) -> String {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(32)
        .with_resource_name("workers".into())
        .with_configuration_keys(None);
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let configs = kafka.call(&request, 4).await.results.remove(0).configs;
    let limit = configs.iter().find(|config| config.name.as_str() == LIMIT);
    limit.unwrap().value.as_ref().unwrap().to_string()
}

#[tokio::test]
async fn a_share_consumer_obeys_a_declared_group_which_kafkas_settings_change_unless_it_is_owned() {
    let (broker, mut admin) = managed_broker().await;
    admin.kafka.produce(&batch(0..1, 8)).await.unwrap();
    put(&broker, "streams/dead", json!({"owner": "test", "spec": {}})).await;
    let declared = json!({"maxAttempts": 7, "deadLetters": "dead"});
    assert_eq!(
        put(&broker, "streams/orders/groups/workers", declared).await.0,
        200
    );
    assert_eq!(described_limit(&mut admin.kafka).await, "7");
    configure(&mut admin.kafka, "workers", &[(LIMIT, "4")])
        .await
        .unwrap();
    let stream = get(&broker, "streams/orders").await["stream"].take();
    assert_eq!(stream["groups"]["workers"]["spec"]["maxAttempts"], 4);

    let groups = json!({"workers": {"maxAttempts": 1, "deadLetters": "dead"}});
    let owned = json!({"owner": stream["owner"], "groups": groups});
    assert_eq!(put(&broker, "streams/orders/groups", owned).await.0, 200);
    let refused = configure(&mut admin.kafka, "workers", &[(LIMIT, "9")]).await;
    assert_eq!(refused, Err(ResponseError::PolicyViolation));
    assert_eq!(described_limit(&mut admin.kafka).await, "1");

    // Kafka's default would begin at the end, and its stored limit is 4.
    let mut consumer = ShareConsumer::new(Kafka::of(&broker).await, "workers", "first").await;
    let jobs = consumer.jobs(1).await;
    assert_eq!(counted(&jobs), [(0, 1)]);
    consumer.acknowledge(&jobs, RELEASE).await.unwrap();
    // It would wait for a second attempt otherwise.
    until(async || get(&broker, "streams/orders/groups").await["groups"][0]["unacknowledged"] == 0).await;
}

#[test]
fn the_stored_sample_has_the_settings_of_groups() {
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/catalogue-group-settings");
    let catalogue = FileStore::read(&sample).unwrap().unwrap();
    let groups = &catalogue.streams()["payments"].groups;
    assert_eq!(
        Vec::from_iter(groups.values().map(|group| (group.source, group.spec.start))),
        [
            (GroupSource::Command, GroupStart::Latest),
            (GroupSource::Member, GroupStart::Earliest),
            (GroupSource::Owner, GroupStart::Earliest),
            (GroupSource::Command, GroupStart::Time(1_777_896_000_000_000_000)),
        ]
    );
    assert!(groups["auditors"].spec.ordered);
    let payers = catalogue.group_settings("payments", "payers");
    assert_eq!(
        (
            payers.max_attempts,
            payers.backoff_first_ms,
            payers.backoff_max_ms
        ),
        (Some(3), 500, 5000)
    );
    assert_eq!(payers.dead_letters.unwrap(), "payments-dead");
}
