//! Who may manage topics, and how refusals are told. Kafka's clients change and delete only the streams that they have created.

pub(super) mod alter;
pub(super) mod compression;
pub(super) mod create;
pub(super) mod delete;
pub(super) mod describe;
pub(super) mod partitions;
pub(super) mod pending;
pub(super) mod reassignments;
pub(super) mod settings;

use felix_access::Mode;
use felix_admin::KAFKA_OWNER;
use felix_broker_service::streams::CatalogueError;
use felix_catalogue::{Catalogue, ChangeError, PutStream, StreamEntry, StreamSpec, TopicExtras};
use felix_kafka_protocol::{ApiKey, ErrorCode, Refusal};
use felix_wire::StreamName;

use super::client::Client;

const NOT_MANAGED: &str = "Kafka's clients may not manage topics here; use a FelixStream or `felix streams`, or set kafka_manage_topics (spec.kafka.manageTopics in Kubernetes)";

pub(super) fn is_open(client: &Client) -> bool {
    client.broker.catalogue().current().mode() == Mode::None
}

/// Whether a setting or a rule can let a client manage topics.
pub(super) fn can_be_managed(client: &Client) -> bool {
    client.context.topics.are_managed || !is_open(client)
}

/// Whether the client may create, change and delete the topic of this name, and delete its records. It does not check who owns the topic.
pub(super) fn may_manage(client: &Client, name: &StreamName) -> Result<(), Refusal> {
    if !is_open(client) {
        return Ok(client.session.check_manage(name)?);
    }
    if !client.context.topics.are_managed {
        return Err(Refusal::new(ErrorCode::PolicyViolation, NOT_MANAGED));
    }
    Ok(())
}

/// Counts and logs a refusal. Many tools go on without showing it.
pub(super) fn report(client: &Client, api: ApiKey, topic: &str, refusal: &Refusal) {
    client.context.count_error(api, refusal.code);
    if refusal.code != ErrorCode::TopicAlreadyExists {
        let api = api.name();
        let topic = felix_access::printable(topic);
        let reason = &refusal.message;
        let message = format_args!("{api} is refused for the topic {topic}: {reason}");
        client.context.warn("topics", message);
    }
}

/// Checks that a topic could get this spec within its team's budget, and changes nothing.
fn check_budget(
    client: &Client,
    name: &StreamName,
    spec: StreamSpec,
    extras: &TopicExtras,
) -> Result<(), Refusal> {
    if spec.team.is_none() {
        return Ok(());
    }
    let put = PutStream {
        name: name.as_str(),
        owner: KAFKA_OWNER,
        expected_version: None,
        spec,
        incarnation: "",
        now_ms: 0,
    };
    let mut trial = Catalogue::clone(&client.broker.catalogue().current());
    trial
        .put_topic(put, extras, &[])
        .map_err(|error| refusal(error.into()))?;
    Ok(())
}

pub(super) fn refusal(error: CatalogueError) -> Refusal {
    let code = match &error {
        CatalogueError::Change(ChangeError::Invalid(invalid)) => match invalid.field {
            "spec.shards" => ErrorCode::InvalidPartitions,
            "spec.class" => ErrorCode::InvalidReplicationFactor,
            _ => ErrorCode::InvalidConfig,
        },
        CatalogueError::Change(ChangeError::NotFound) => ErrorCode::UnknownTopicOrPartition,
        CatalogueError::Change(ChangeError::TooFewBrokers)
        | CatalogueError::Store(_)
        | CatalogueError::Logs(_) => ErrorCode::RequestTimedOut,
        CatalogueError::Change(_) => ErrorCode::PolicyViolation,
    };
    let mut message = error.to_string();
    if message.contains("maxBytes") {
        message.push_str("; a topic's setting for maxBytes is felix.max.bytes");
    }
    Refusal::new(code, message)
}

fn manual_assignment() -> Refusal {
    let message = "Felix places partitions itself; give only their number";
    Refusal::new(ErrorCode::InvalidRequest, message)
}

fn owned_by_another(entry: &StreamEntry) -> Refusal {
    let message = match &entry.owner {
        Some(owner) => format!(
            "the stream belongs to {owner}, and not to Kafka's clients; change its FelixStream if it has one, and otherwise use `felix streams update`"
        ),
        // `felix streams update` would become its owner.
        None => format!(
            "the stream has no owner; to give it to Kafka's clients, PUT its spec with the owner `{KAFKA_OWNER}` to the admin API"
        ),
    };
    Refusal::new(ErrorCode::PolicyViolation, message)
}
