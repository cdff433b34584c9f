//! DescribeConfigs, for topics, brokers and share groups.

use std::collections::BTreeSet;

use felix_broker_service::{
    access::{Action, find_stream},
    streams::StreamManager,
};
use felix_catalogue::{Compression, StreamClass, StreamSpec, kafka_node_id};
use felix_kafka_protocol::{
    Encode, ErrorCode, Refusal, groups,
    messages::describe_configs::{
        BROKER, Config, DescribeConfigsRequest, DescribeConfigsResponse, GROUP, Resource, TOPIC,
    },
    topic_settings::broker_defaults,
};

use super::{
    can_be_managed, create,
    pending::{PendingTopics, try_catch_up},
    settings,
};
use crate::{
    client::{Client, stream_name},
    share,
};

/// A client asks each broker only for its own settings. Any name is taken for that, so the response needs this limit.
const MAX_BROKERS: usize = 64;

pub(crate) async fn describe_configs(client: &Client, request: DescribeConfigsRequest) -> impl Encode {
    let mut resources = request.0;
    // A resource that is repeated must not multiply the response.
    let mut seen = BTreeSet::new();
    resources.retain(|resource| seen.insert((resource.kind, resource.name.clone())));
    let brokers = seen.iter().filter(|(kind, _)| *kind == BROKER).count();
    let topics = Vec::from_iter(
        seen.into_iter()
            .filter_map(|(kind, name)| (kind == TOPIC).then_some(name)),
    );
    let pending = PendingTopics::catch_up(client, &topics).await;
    if resources.iter().any(|resource| resource.kind == GROUP) {
        // The client may just have changed a group through another broker.
        try_catch_up(client).await;
    }
    // The response may have megabytes, and counts like a read of the log until it is sent.
    client.broker.disk_reads().wait_for_capacity().await;
    let describe = move |resource: Resource| {
        let name = &resource.name;
        let mut configs = match resource.kind {
            TOPIC => {
                topic_configs(client, name).map_err(|refusal| pending.explain(client, name, refusal.code))
            }
            BROKER if brokers <= MAX_BROKERS => Ok(broker_configs(client)),
            GROUP => share::describe_settings(client, name),
            _ => Err(ErrorCode::InvalidRequest),
        };
        if let Ok(configs) = &mut configs
            && !resource.keys.is_empty()
        {
            configs.retain(|config| resource.keys.iter().any(|key| *key == config.name));
        }
        (resource, configs)
    };
    DescribeConfigsResponse(resources.into_iter().map(describe))
}

fn topic_configs(client: &Client, topic: &str) -> Result<Vec<Config>, Refusal> {
    let broker = &client.broker;
    find_stream(broker, &client.session, &stream_name(topic)?, Action::Metadata)?;
    let catalogue = broker.catalogue().current();
    let deleted = || Refusal::new(ErrorCode::UnknownTopicOrPartition, "the topic was deleted");
    let entry = catalogue.streams().get(topic).ok_or_else(deleted)?;
    let facts = settings::facts(client, &entry.spec, entry.default_retention_bytes);
    Ok(settings::read(entry).describe(&facts))
}

fn broker_configs(client: &Client) -> Vec<Config> {
    let broker = client.broker.catalogue().streams().broker();
    // A cluster that waits for its brokers will have quorum streams.
    let class = StreamManager::new(&client.broker)
        .default_class()
        .unwrap_or(StreamClass::Quorum);
    let spec = StreamSpec {
        class,
        compression: Compression::Zstd,
        ..StreamSpec::default()
    };
    let default_bytes = client
        .broker
        .catalogue()
        .current()
        .limits()
        .default_retention_bytes;
    let mut configs = broker_defaults(&settings::facts(client, &spec, default_bytes));
    configs.extend([
        Config::fixed(
            "auto.create.topics.enable",
            client.context.topics.are_auto_created,
        ),
        Config::fixed("broker.id", kafka_node_id(broker)),
        Config::fixed("default.replication.factor", create::replicas(class)),
        Config::fixed("delete.topic.enable", can_be_managed(client)),
        Config::fixed("group.max.size", groups::MAX_MEMBERS),
        Config::fixed("node.id", kafka_node_id(broker)),
        Config::fixed("num.partitions", create::DEFAULT_PARTITIONS),
        Config::fixed("offset.metadata.max.bytes", groups::MAX_METADATA_BYTES),
        Config::fixed("offsets.retention.minutes", groups::MAX_IDLE.as_secs() / 60),
    ]);
    configs.sort_by(|one, other| one.name.cmp(&other.name));
    configs
}
