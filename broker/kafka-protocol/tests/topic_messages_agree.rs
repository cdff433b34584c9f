//! The requests that change topics are read as a second implementation writes them, and it reads their responses.

use felix_kafka_protocol::{
    ApiKey, ErrorCode, Refusal,
    messages::{
        alter_configs::*, by_topic, create_partitions::*, describe_configs::*, metadata::MetadataRequest,
        reassignments::*,
    },
    topic_settings::Operation,
};
use kafka_protocol::messages::{self as theirs, BrokerId, TopicName};

use crate::messages_agree::{read, written};

fn altered(operations: Vec<Operation>) -> AlterConfigsRequest {
    let changes = operations
        .into_iter()
        .map(|operation| ("a".to_owned(), operation));
    AlterConfigsRequest {
        resources: vec![AlteredResource {
            kind: TOPIC,
            name: "orders".to_owned(),
            changes: changes.collect(),
        }],
        validate_only: true,
    }
}

fn refused() -> Result<(), Refusal> {
    Err(Refusal::new(ErrorCode::InvalidConfig, "why"))
}

#[test]
fn alter_configs() {
    use theirs::alter_configs_request::{AlterConfigsResource, AlterableConfig};
    let config = |value| AlterableConfig::default().with_name("a".into()).with_value(value);
    let resource = AlterConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name("orders".into())
        .with_configs(vec![config(Some("b".into())), config(None)]);
    let request = theirs::AlterConfigsRequest::default()
        .with_resources(vec![resource])
        .with_validate_only(true);
    let response = AlterConfigsResponse(vec![(TOPIC, "orders".to_owned(), refused())]);
    for version in ApiKey::AlterConfigs.versions() {
        let expected = altered(vec![Operation::Set("b".to_owned()), Operation::Delete]);
        assert_eq!(read::<AlterConfigsRequest>(&request, version), expected);
        let got = written::<theirs::AlterConfigsResponse>(&response, version)
            .responses
            .remove(0);
        assert_eq!((got.error_code, got.error_message.as_deref()), (40, Some("why")));
        assert_eq!((got.resource_type, got.resource_name.as_str()), (TOPIC, "orders"));
    }
}

#[test]
fn incremental_alter_configs() {
    use theirs::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
    let config = |code| {
        AlterableConfig::default()
            .with_name("a".into())
            .with_config_operation(code)
            .with_value(Some("b".into()))
    };
    let resource = AlterConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name("orders".into())
        .with_configs((0..5).map(config).chain([config(0).with_value(None)]).collect());
    let request = theirs::IncrementalAlterConfigsRequest::default()
        .with_resources(vec![resource])
        .with_validate_only(true);
    let expected = altered(vec![
        Operation::Set("b".to_owned()),
        Operation::Delete,
        Operation::Append("b".to_owned()),
        Operation::Subtract("b".to_owned()),
        Operation::Invalid,
        Operation::Invalid,
    ]);
    let response = AlterConfigsResponse(vec![(TOPIC, "orders".to_owned(), Ok(()))]);
    for version in ApiKey::IncrementalAlterConfigs.versions() {
        assert_eq!(
            read::<IncrementalAlterConfigsRequest>(&request, version).0,
            expected
        );
        let got: theirs::IncrementalAlterConfigsResponse = written(&response, version);
        let got = &got.responses[0];
        assert_eq!((got.error_code, got.resource_name.as_str()), (0, "orders"));
    }
}

#[test]
fn create_partitions() {
    use theirs::create_partitions_request::{CreatePartitionsAssignment, CreatePartitionsTopic};
    let topic = CreatePartitionsTopic::default()
        .with_name(TopicName("orders".into()))
        .with_count(3);
    let assignment = CreatePartitionsAssignment::default().with_broker_ids(vec![BrokerId(1)]);
    let request = theirs::CreatePartitionsRequest::default()
        .with_validate_only(true)
        .with_topics(vec![
            topic.clone().with_assignments(Some(vec![assignment])),
            topic.with_assignments(None),
        ]);
    let response = CreatePartitionsResponse(vec![("orders".to_owned(), refused())]);
    for version in ApiKey::CreatePartitions.versions() {
        let expected = [true, false].map(|has_assignments| NewPartitions {
            name: "orders".to_owned(),
            count: 3,
            has_assignments,
        });
        let decoded = read::<CreatePartitionsRequest>(&request, version);
        assert_eq!(decoded.topics, expected);
        assert!(decoded.validate_only);
        let got = written::<theirs::CreatePartitionsResponse>(&response, version)
            .results
            .remove(0);
        assert_eq!((got.error_code, got.error_message.as_deref()), (40, Some("why")));
    }
}

#[test]
fn the_sources_of_settings() {
    let resource = Resource {
        kind: TOPIC,
        name: "orders".to_owned(),
        keys: Vec::new(),
    };
    let writable = |source| Config {
        source,
        is_read_only: false,
        ..Config::fixed("a", 1)
    };
    let configs = vec![
        writable(Source::Topic),
        Config::fixed("a", 1),
        writable(Source::Default),
    ];
    let response = DescribeConfigsResponse(vec![(resource, Ok(configs))]);
    // The other implementation lacks version 0.
    for version in ApiKey::DescribeConfigs.versions().skip(1) {
        let got: theirs::DescribeConfigsResponse = written(&response, version);
        let flags = got.results[0]
            .configs
            .iter()
            .map(|it| (it.config_source, it.read_only));
        assert_eq!(Vec::from_iter(flags), [(1, false), (4, true), (5, false)]);
    }
}

#[test]
fn old_versions_of_metadata_always_allow_creation() {
    for version in ApiKey::Metadata.versions() {
        for allows in [true, version < 4] {
            let request = theirs::MetadataRequest::default().with_allow_auto_topic_creation(allows);
            assert_eq!(read::<MetadataRequest>(&request, version).allows_creation, allows);
        }
    }
}

#[test]
fn reassignments() {
    use theirs::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
    let partitions = [Some(vec![BrokerId(2)]), None].map(|replicas| {
        ReassignablePartition::default()
            .with_partition_index(7)
            .with_replicas(replicas)
    });
    let topic = ReassignableTopic::default()
        .with_name(TopicName("orders".into()))
        .with_partitions(partitions.into());
    let request = theirs::AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
    let expected =
        by_topic::collect([Some(vec![2]), None].map(|replicas| ("orders".to_owned(), 7, replicas)));
    assert_eq!(read::<AlterReassignmentsRequest>(&request, 0).0, expected);
    let response = AlterReassignmentsResponse(by_topic::map(&expected, |_, _, _| refused()));
    let got: theirs::AlterPartitionReassignmentsResponse = written(&response, 0);
    let got = &got.responses[0].partitions[1];
    assert_eq!(
        (got.partition_index, got.error_code, got.error_message.as_deref()),
        (7, 40, Some("why"))
    );

    read::<ListReassignmentsRequest>(&theirs::ListPartitionReassignmentsRequest::default(), 0);
    let got: theirs::ListPartitionReassignmentsResponse = written(&ListReassignmentsResponse, 0);
    assert_eq!((got.error_code, got.topics.len()), (0, 0));
}
