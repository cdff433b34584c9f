//! CreateTopics, and the automatic creation of topics.

use std::{collections::BTreeSet, time::Duration};

use felix_admin::KAFKA_OWNER;
use felix_broker_service::{
    access::Action,
    streams::{NewStream, PutMode, StreamManager},
};
use felix_catalogue::{
    ChangeError, Compression, Partitioner, PutOutcome, REPLICATION_FACTOR, StreamClass, StreamSpec,
};
use felix_kafka_protocol::{
    ApiKey, ErrorCode, Refusal, TopicId,
    messages::create_topics::{CreateTopicsRequest, CreateTopicsResponse, CreatedTopic, NewTopic},
    topic_settings::TopicSettings,
};
use felix_wire::StreamName;
use tokio::time::Instant;

use super::{check_budget, compression, is_open, manual_assignment, may_manage, refusal, report, settings};
use crate::{
    client::{Client, stream_name},
    topic_ids,
};

/// Asks for the default number of partitions or replicas.
const DEFAULT: i16 = -1;
pub(crate) const DEFAULT_PARTITIONS: u16 = 1;
/// Each creation is a change of the catalogue, for which the response waits. Clients ask again for the other topics.
const MAX_AUTOMATIC_PER_REQUEST: usize = 16;
/// A refusal after this time ends the request's creations. Without a majority, each further topic would wait as long.
const AUTOMATIC_PATIENCE: Duration = Duration::from_secs(2);
/// No topic is created automatically in a cluster with this many streams. So half of the catalogue stays free for deliberate ones.
const MAX_STREAMS_FOR_AUTOMATIC: usize = 5_000;
/// A response has the settings of this many topics. They take a hundred times the bytes of their topic in the request.
const MAX_WITH_SETTINGS: usize = 256;

pub(crate) async fn create_topics(client: &Client, request: CreateTopicsRequest) -> CreateTopicsResponse {
    let mut created = Vec::new();
    for topic in request.topics {
        let outcome = create_requested(client, &topic, request.validate_only).await;
        let mut outcome =
            outcome.inspect_err(|refusal| report(client, ApiKey::CreateTopics, &topic.name, refusal));
        if let Ok(topic) = &mut outcome
            && created.len() >= MAX_WITH_SETTINGS
        {
            topic.configs = Vec::new();
        }
        created.push((topic.name, outcome));
        tokio::task::consume_budget().await;
    }
    CreateTopicsResponse(created)
}

async fn create_requested(
    client: &Client,
    topic: &NewTopic,
    validate_only: bool,
) -> Result<CreatedTopic, Refusal> {
    let name = stream_name(&topic.name)?;
    // Many programs try to create their topic at each start, and go on after this error.
    if exists(client, &name) && client.session.may(&name, Action::Metadata) {
        return Err(already_exists(&name));
    }
    may_manage(client, &name)?;
    create(client, &name, topic, validate_only).await
}

/// Creates those of these topics that do not exist, with all defaults, as far as the client may. Returns those that have to wait for a
/// later request.
pub(crate) async fn create_missing(client: &Client, topics: &[String]) -> BTreeSet<String> {
    let names = topics.iter().filter_map(|topic| StreamName::new(topic).ok());
    let began = Instant::now();
    let mut creations_left = MAX_AUTOMATIC_PER_REQUEST;
    let mut postponed = BTreeSet::new();
    for name in names {
        tokio::task::consume_budget().await;
        if exists(client, &name) {
            continue;
        }
        // Consumers ask for missing topics too, so this is no case for the audit log.
        if !is_open(client)
            && let Some(reason) = client.session.manage_denial(&name)
        {
            let message = format_args!("the topic {name} is not created automatically: {reason}");
            client.context.warn("automatic_topics", message);
            continue;
        }
        if creations_left == 0 {
            postponed.insert(name.to_string());
            continue;
        }
        let Err(refusal) = create_with_defaults(client, &name).await else {
            creations_left -= 1;
            continue;
        };
        report(client, ApiKey::Metadata, name.as_str(), &refusal);
        if refusal.code == ErrorCode::RequestTimedOut {
            postponed.insert(name.to_string());
        }
        if began.elapsed() >= AUTOMATIC_PATIENCE {
            creations_left = 0;
        }
    }
    postponed
}

async fn create_with_defaults(client: &Client, name: &StreamName) -> Result<(), Refusal> {
    if client.broker.catalogue().current().streams().len() >= MAX_STREAMS_FOR_AUTOMATIC {
        let message = format!(
            "a cluster with {MAX_STREAMS_FOR_AUTOMATIC} streams creates no topics automatically; create it yourself, or delete others"
        );
        return Err(Refusal::new(ErrorCode::PolicyViolation, message));
    }
    let topic = NewTopic {
        name: name.to_string(),
        partitions: DEFAULT.into(),
        replication_factor: DEFAULT,
        has_assignments: false,
        configs: Vec::new(),
    };
    create(client, name, &topic, false).await.map(drop)
}

async fn create(
    client: &Client,
    name: &StreamName,
    topic: &NewTopic,
    validate_only: bool,
) -> Result<CreatedTopic, Refusal> {
    let spec = placement(topic, StreamManager::new(&client.broker).default_class())?;
    let facts = settings::facts(client, &spec, None);
    let asked = TopicSettings::new(&topic.configs, &facts)?;
    settings::warn_of_message_bytes(client, name, &topic.configs, &facts);
    let mut created = CreatedTopic {
        id: TopicId::NONE,
        partitions: spec.shards.into(),
        replication_factor: match topic.replication_factor {
            DEFAULT => replicas(spec.class) as i16,
            asked => asked,
        },
        configs: asked.describe(&facts),
    };
    let listed_replicas = (topic.replication_factor == 2).then_some(2);
    let (mut spec, extras) = settings::write(spec, asked, listed_replicas, &topic.configs);
    spec.team = client
        .broker
        .catalogue()
        .current()
        .team_of_name(name.as_str())
        .map(str::to_owned);
    spec.check()
        .map_err(|error| refusal(ChangeError::Invalid(error).into()))?;
    if validate_only {
        check_budget(client, name, spec, &extras)?;
        return Ok(created);
    }
    // As in Kafka, a topic keeps the compression of its producers by default.
    spec.compression = settings::compression(&spec, Compression::Zstd, &topic.configs);
    compression::warn_if_ignored(client, name, Some(KAFKA_OWNER), &spec, &topic.configs);
    let new = NewStream {
        name: name.as_str(),
        owner: KAFKA_OWNER,
        spec,
        mode: PutMode::CreateTopic(&extras),
    };
    let (outcome, catalogue) = StreamManager::new(&client.broker)
        .put(new)
        .await
        .map_err(refusal)?;
    if outcome != PutOutcome::Created {
        return Err(already_exists(name));
    }
    client.session.log_managed(name, "created");
    if let Some(entry) = catalogue.streams().get(name.as_str()) {
        let facts = settings::facts(client, &entry.spec, entry.default_retention_bytes);
        created.configs = settings::read(entry).describe(&facts);
    }
    created.id = topic_ids::of(client, &catalogue, name.as_str());
    Ok(created)
}

/// The replication factor of a topic of this class.
pub(super) const fn replicas(class: StreamClass) -> usize {
    match class {
        StreamClass::Memory | StreamClass::Durable => 1,
        StreamClass::Quorum => REPLICATION_FACTOR,
    }
}

/// The class and the shards of a topic's stream. It never has fewer replicas than the topic asks for.
fn placement(
    topic: &NewTopic,
    default_class: Result<StreamClass, ChangeError>,
) -> Result<StreamSpec, Refusal> {
    if topic.has_assignments {
        return Err(manual_assignment());
    }
    let class = match (topic.replication_factor, default_class) {
        (DEFAULT, class) => class.map_err(|error| refusal(error.into()))?,
        (1, _) => StreamClass::Durable,
        (2 | 3, Ok(StreamClass::Quorum)) => StreamClass::Quorum,
        (asked, _) => {
            let message = format!(
                "the replication factor is {asked}; use 1 for a durable stream, or with at least three brokers 2 or 3 for a quorum stream"
            );
            return Err(Refusal::new(ErrorCode::InvalidReplicationFactor, message));
        }
    };
    let shards = if topic.partitions == i32::from(DEFAULT) {
        DEFAULT_PARTITIONS
    } else {
        topic.partitions.clamp(0, u16::MAX.into()) as u16
    };
    Ok(StreamSpec {
        class,
        shards,
        partitioner: Partitioner::Kafka,
        ..StreamSpec::default()
    })
}

fn exists(client: &Client, name: &StreamName) -> bool {
    client
        .broker
        .catalogue()
        .current()
        .streams()
        .contains_key(name.as_str())
}

fn already_exists(name: &StreamName) -> Refusal {
    let message = format!("Topic '{name}' already exists.");
    Refusal::new(ErrorCode::TopicAlreadyExists, message)
}
