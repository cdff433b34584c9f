//! Topics that Kafka's clients create and change: their settings, their automatic creation, and the right to manage them.

use std::path::Path;

use felix_broker::EmbeddedBroker;
use felix_catalogue::FileStore;
use futures::future::join_all;
use kafka_protocol::{
    ResponseError,
    messages::{
        AlterConfigsRequest, DescribeConfigsRequest, IncrementalAlterConfigsRequest, MetadataRequest,
        TopicName, alter_configs_request,
        describe_configs_request::DescribeConfigsResource,
        incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
        metadata_request::MetadataRequestTopic,
    },
};
use serde_json::{Value, json};

use super::{
    access::{client_as, closed_broker},
    client::{Kafka, batch, broker_of, outcome},
    consoles::{configured, create, delete, new_topic},
    member::Member,
};
use crate::{
    authentication::setup::{CHECKOUT, document, get, put, rule, set_document, start, with},
    support::STREAM,
};

pub(super) const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;

pub(super) async fn managed_broker() -> (EmbeddedBroker, Member) {
    let durable = json!({"class": "durable"});
    let (broker, kafka) = broker_of(|settings| settings.kafka_manage_topics = Some(true), durable).await;
    (broker, Member::new(kafka, ""))
}

pub(super) fn change(
    topic: &'static str,
    name: &'static str,
    operation: i8,
    value: &'static str,
) -> IncrementalAlterConfigsRequest {
    let config = AlterableConfig::default()
        .with_name(name.into())
        .with_config_operation(operation)
        .with_value(Some(value.into()));
    let resource = AlterConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(topic.into())
        .with_configs(vec![config]);
    IncrementalAlterConfigsRequest::default().with_resources(vec![resource])
}

pub(super) async fn alter(
    admin: &mut Member,
    request: IncrementalAlterConfigsRequest,
) -> Result<(), ResponseError> {
    outcome(admin.call(&request).await.responses[0].error_code, ())
}

/// The settings that are set for a topic and can change, each as `name=value`.
pub(super) async fn settings(admin: &mut Member, topic: &'static str) -> Vec<String> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(topic.into())
        .with_configuration_keys(None);
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let configs = admin.call(&request).await.results.remove(0).configs.into_iter();
    let own = configs.filter(|config| config.config_source == 1 && !config.read_only);
    own.map(|config| format!("{}={}", config.name, config.value.unwrap()))
        .collect()
}

/// The error of each topic in the response to Metadata.
async fn ask_for(kafka: &mut Kafka, names: &[String], allows_creation: bool) -> Vec<i16> {
    let topic =
        |name: &String| MetadataRequestTopic::default().with_name(Some(TopicName(name.clone().into())));
    let request = MetadataRequest::default()
        .with_topics(Some(names.iter().map(topic).collect()))
        .with_allow_auto_topic_creation(allows_creation);
    let topics = kafka.call(&request, 8).await.topics;
    topics.iter().map(|topic| topic.error_code).collect()
}

async fn stream(broker: &EmbeddedBroker, name: &str) -> Value {
    get(broker, &format!("streams/{name}")).await["stream"].take()
}

#[tokio::test]
async fn a_lower_message_size_refuses_batches_until_it_is_deleted() {
    let (broker, mut admin) = managed_broker().await;
    let topic = configured(new_topic("new", 1, 1), "max.message.bytes", "1000");
    create(&mut admin, topic).await.unwrap();
    assert_eq!(settings(&mut admin, "new").await, ["max.message.bytes=1000"]);
    let mut kafka = Kafka::of(&broker).await;
    let mut produce = async |bytes| {
        let mut request = kafka.produce_request(&batch(0..2, bytes));
        request.topic_data[0].name.0 = "new".into();
        let response = kafka.call(&request, 8).await;
        outcome(response.responses[0].partition_responses[0].error_code, ())
    };
    assert_eq!(produce(400).await, Ok(()));
    assert_eq!(produce(500).await, Err(ResponseError::MessageTooLarge));
    alter(&mut admin, change("new", "max.message.bytes", DELETE, ""))
        .await
        .unwrap();
    assert_eq!(produce(500).await, Ok(()));
}

#[tokio::test]
async fn settings_change_and_a_repeat_leaves_the_catalogue_alone() {
    let (broker, mut admin) = managed_broker().await;
    let topic = configured(new_topic("new", 1, 1), "segment.ms", "5");
    create(&mut admin, topic).await.unwrap();
    let longer = change("new", "retention.ms", SET, "90000");
    alter(&mut admin, longer.clone().with_validate_only(true))
        .await
        .unwrap();
    assert_eq!(settings(&mut admin, "new").await, ["segment.ms=5"]);
    alter(&mut admin, longer.clone()).await.unwrap();
    alter(&mut admin, change("new", "cleanup.policy", APPEND, "compact"))
        .await
        .unwrap();
    assert_eq!(
        settings(&mut admin, "new").await,
        [
            "cleanup.policy=compact,delete",
            "retention.ms=90000",
            "segment.ms=5"
        ]
    );
    assert_eq!(
        stream(&broker, "new").await["spec"]["retention"],
        json!({"ageSeconds": 90})
    );

    let version = get(&broker, "streams").await["catalogueVersion"].take();
    for (request, expected) in [
        (longer, Ok(())),
        (change("new", "flush.ms", DELETE, ""), Ok(())),
        (change(STREAM, "retention.ms", DELETE, ""), Ok(())),
        (change(STREAM, "retention.ms", SET, "604800000"), Ok(())),
        (
            change(STREAM, "retention.ms", SET, "90000"),
            Err(ResponseError::PolicyViolation),
        ),
        (
            change("new", "cleanup.policy", SET, "compact"),
            Err(ResponseError::InvalidConfig),
        ),
        (
            change("missing", "flush.ms", SET, "1"),
            Err(ResponseError::UnknownTopicOrPartition),
        ),
    ] {
        assert_eq!(alter(&mut admin, request).await, expected);
    }
    assert_eq!(get(&broker, "streams").await["catalogueVersion"], version);

    let config = alter_configs_request::AlterableConfig::default()
        .with_name("flush.ms".into())
        .with_value(Some("7".into()));
    let resource = alter_configs_request::AlterConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name("new".into())
        .with_configs(vec![config]);
    admin
        .call(&AlterConfigsRequest::default().with_resources(vec![resource]))
        .await;
    assert_eq!(settings(&mut admin, "new").await, ["flush.ms=7"]);
}

#[tokio::test]
async fn a_topic_has_compression_unless_it_is_compacted_or_says_otherwise() {
    let (broker, mut admin) = managed_broker().await;
    let compression = async |name| stream(&broker, name).await["spec"]["compression"].take();
    for (name, setting, value, expected) in [
        ("usual", "segment.ms", "5", json!("zstd")),
        ("quick", "compression.type", "lz4", json!("lz4")),
        ("plain", "compression.type", "uncompressed", Value::Null),
        ("table", "cleanup.policy", "compact", Value::Null),
    ] {
        let topic = configured(new_topic(name, 1, 1), setting, value);
        create(&mut admin, topic).await.unwrap();
        assert_eq!(compression(name).await, expected, "{name}");
    }
    for (name, operation, value, expected) in [
        ("plain", DELETE, "", json!("zstd")),
        ("plain", SET, "uncompressed", Value::Null),
        ("plain", SET, "producer", json!("zstd")),
        ("quick", SET, "producer", json!("lz4")),
        ("usual", SET, "uncompressed", Value::Null),
        ("table", SET, "zstd", Value::Null),
        (STREAM, SET, "zstd", Value::Null),
    ] {
        let request = change(name, "compression.type", operation, value);
        alter(&mut admin, request).await.unwrap();
        assert_eq!(compression(name).await, expected, "{name}");
    }
}

#[tokio::test]
async fn concurrent_changes_keep_each_other() {
    let (broker, mut admin) = managed_broker().await;
    create(&mut admin, new_topic("new", 1, 1)).await.unwrap();
    let names = [
        "flush.ms",
        "retention.bytes",
        "retention.ms",
        "segment.bytes",
        "segment.ms",
    ];
    let set = async |name| {
        let mut admin = Member::new(Kafka::of(&broker).await, "");
        alter(&mut admin, change("new", name, SET, "2000000"))
            .await
            .unwrap();
    };
    join_all(names.map(&set)).await;
    assert_eq!(
        settings(&mut admin, "new").await,
        names.map(|name| format!("{name}=2000000"))
    );
}

#[tokio::test]
async fn the_default_size_cuts_no_topic_that_says_what_it_needs() {
    let (broker, mut admin) = managed_broker().await;
    let limits = json!({"spec": {"defaultRetentionBytes": 1 << 20}});
    assert_eq!(put(&broker, "limits", limits).await.0, 200);
    let limit = async |name| stream(&broker, name).await["defaultRetentionBytes"].as_u64();
    let changelog = configured(new_topic("changelog", 1, 1), "retention.ms", "87000000");
    create(&mut admin, changelog).await.unwrap();
    assert_eq!(limit("changelog").await, None);
    create(&mut admin, new_topic("plain", 1, 1)).await.unwrap();
    alter(&mut admin, change("plain", "segment.ms", SET, "5"))
        .await
        .unwrap();
    assert_eq!(limit("plain").await, Some(1 << 20));
    alter(&mut admin, change("plain", "retention.bytes", SET, "-1"))
        .await
        .unwrap();
    assert_eq!(limit("plain").await, None);
}

#[tokio::test]
async fn a_change_of_the_spec_updates_the_declared_value() {
    let (broker, mut admin) = managed_broker().await;
    let topic = configured(new_topic("new", 1, 1), "retention.ms", "1000");
    create(&mut admin, configured(topic, "retention.bytes", "-1"))
        .await
        .unwrap();
    assert_eq!(
        settings(&mut admin, "new").await,
        ["retention.bytes=-1", "retention.ms=1000"]
    );
    let mut spec = stream(&broker, "new").await["spec"].take();
    spec["retention"]["ageSeconds"] = 90.into();
    put(&broker, "streams/new", json!({"owner": "kafka", "spec": spec})).await;
    assert_eq!(
        settings(&mut admin, "new").await,
        ["retention.bytes=-1", "retention.ms=90000"]
    );
    assert_eq!(
        stream(&broker, "new").await["topicSettings"]["retention.ms"],
        "90000"
    );
}

#[tokio::test]
async fn a_topic_that_is_being_restored_is_not_there_yet() {
    let (broker, mut admin) = managed_broker().await;
    let restore = json!({"spec": {"class": "durable"}, "ends": [0]});
    assert_eq!(put(&broker, "restores/new", restore).await.0, 200);
    let codes = ask_for(&mut admin.kafka, &["new".to_owned()], false).await;
    assert_eq!(codes, [ResponseError::LeaderNotAvailable.code()]);
}

#[tokio::test]
async fn refused_names_do_not_use_up_the_automatic_creations() {
    let (broker, mut kafka) = broker_of(
        |settings| settings.kafka_auto_create_topics = Some(true),
        json!({}),
    )
    .await;
    let mut names = Vec::from_iter((10..26).map(|number| format!("being-restored-{number}")));
    for name in &names {
        let restore = json!({"spec": {"class": "durable"}, "ends": [0]});
        assert_eq!(put(&broker, &format!("restores/{name}"), restore).await.0, 200);
    }
    names.push("plain".to_owned());
    let codes = ask_for(&mut kafka, &names, true).await;
    assert_eq!(codes.iter().filter(|code| **code == 0).count(), 1);
}

#[tokio::test]
async fn metadata_creates_some_topics_at_a_time_if_both_sides_allow_it() {
    let names = Vec::from_iter((10..27).map(|number| format!("new-{number}")));
    let unknown = ResponseError::UnknownTopicOrPartition.code();
    let (_broker, mut admin) = managed_broker().await;
    assert_eq!(ask_for(&mut admin.kafka, &names, true).await, [unknown; 17]);

    let (broker, mut kafka) = broker_of(
        |settings| settings.kafka_auto_create_topics = Some(true),
        json!({}),
    )
    .await;
    assert_eq!(ask_for(&mut kafka, &names, false).await, [unknown; 17]);
    assert_eq!(
        ask_for(&mut kafka, &names, true).await[15..],
        [0, ResponseError::LeaderNotAvailable.code()]
    );
    assert_eq!(ask_for(&mut kafka, &names, true).await, [0; 17]);
    let created = stream(&broker, "new-26").await;
    assert_eq!(
        [&created["owner"], &created["spec"]["class"]],
        ["kafka", "durable"]
    );
}

/// The authentication of a cluster in which [`CHECKOUT`] has these rights for the names that begin like [`STREAM`].
fn with_prefix_rule(mode: &str, may: &[&str]) -> Value {
    with(
        document(mode),
        "access",
        json!([with(rule(CHECKOUT, may), "prefix", &STREAM[..2])]),
    )
}

#[tokio::test]
async fn a_rule_lets_a_client_manage_and_use_the_topics_with_its_prefix() {
    let broker = start(|config| {
        config.settings.kafka_bind = Some(([127, 0, 0, 1], 0).into());
        config.settings.kafka_auto_create_topics = Some(true);
    })
    .await;
    set_document(
        &broker,
        with_prefix_rule("token", &["manage", "publish", "subscribe"]),
    )
    .await;
    let forbidden = ResponseError::TopicAuthorizationFailed;
    // Its group does not have to wait for the first topic.
    let mut owner = Member::ready(client_as(&broker, CHECKOUT).await, "group").await;
    assert_eq!(create(&mut owner, new_topic("zebra", 1, 1)).await, Err(forbidden));
    let names = [STREAM.to_owned(), "zebra".to_owned()];
    assert_eq!(
        ask_for(&mut owner.kafka, &names, true).await,
        [0, forbidden.code()]
    );
    owner.kafka.produce(&batch(0..2, 8)).await.unwrap();
    assert_eq!(owner.kafka.read_all().await, [0, 1]);

    let mut stranger = Member::new(client_as(&broker, "shop/other").await, "");
    let shorter = change(STREAM, "retention.ms", SET, "60000");
    assert_eq!(alter(&mut stranger, shorter.clone()).await, Err(forbidden));
    assert_eq!(delete(&mut stranger, STREAM).await, Err(forbidden));
    assert_eq!(alter(&mut owner, shorter).await, Ok(()));
    assert_eq!(delete(&mut owner, STREAM).await, Ok(()));
    assert!(!get(&broker, "streams").await.to_string().contains("zebra"));
}

#[tokio::test]
async fn the_right_covers_no_stream_of_another_owner_and_is_enforced_while_auditing() {
    let broker = closed_broker().await;
    set_document(&broker, with_prefix_rule("audit", &["manage"])).await;
    let mut manager = Member::new(client_as(&broker, CHECKOUT).await, "");
    assert_eq!(
        delete(&mut manager, STREAM).await,
        Err(ResponseError::TopicDeletionDisabled)
    );
    let mut anybody = Member::new(Kafka::with_tls(&broker).await, "");
    assert_eq!(
        create(&mut anybody, new_topic("zebra", 1, 1)).await,
        Err(ResponseError::TopicAuthorizationFailed)
    );
}

#[test]
fn the_stored_sample_keeps_its_rule_and_its_settings() {
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/catalogue-topics");
    let catalogue = FileStore::read(&sample).unwrap().unwrap();
    assert_eq!(
        json!(catalogue.trust().unwrap().spec().access),
        json!([{"serviceAccount": "shop/counter", "may": ["manage", "publish", "subscribe"], "prefix": "counter-"}])
    );
    assert_eq!(
        json!(catalogue.streams()["counter-windows"].topic_settings),
        json!({"cleanup.policy": "compact,delete", "segment.bytes": "52428800"})
    );
}

#[test]
fn the_stored_sample_keeps_its_declaration() {
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/catalogue-declared-topic");
    let catalogue = FileStore::read(&sample).unwrap().unwrap();
    let entry = &catalogue.streams()["logs"];
    assert_eq!(entry.topic_replicas, Some(2));
    assert_eq!(entry.topic_settings["min.cleanable.dirty.ratio"], "0.10");
}
