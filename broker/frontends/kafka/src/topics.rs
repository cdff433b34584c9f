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
use felix_broker_service::{
    Feature, RequestError,
    streams::{CatalogueError, PutError},
};
use felix_catalogue::{ChangeError, StreamEntry, TopicExtras};
use felix_kafka_protocol::{ApiKey, ErrorCode, Refusal, topic_settings::protects_records};
use felix_wire::StreamName;

use super::client::Client;

const NOT_MANAGED: &str = "Kafka's clients may not manage topics here; use a FelixStream or `felix streams`, or set kafka_manage_topics (spec.kafka.manageTopics in Kubernetes)";

fn is_open(client: &Client) -> bool {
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

/// Checks what [`allow_extras`] needs, and changes nothing.
fn check_extras(client: &Client, extras: &TopicExtras) -> Result<(), Refusal> {
    let checked = client.broker.upgrade_gate().check(Feature::TopicSettings);
    checked.or_else(|error| do_without(extras, error))
}

/// Finalizes the upgrade as far as it can, also for a topic without extra settings. Kafka's clients need that sooner or later, and
/// then a broker may be down.
async fn allow_extras(client: &Client, extras: &TopicExtras) -> Result<(), Refusal> {
    let gate = client.broker.upgrade_gate();
    let Err(error) = gate.finalize_upgrade(Feature::DeclaredTopics).await else {
        return Ok(());
    };
    // A broker that is down comes back, so the client retries and loses no setting.
    let refusal = upgrade_refusal(error);
    if refusal.code == ErrorCode::RequestTimedOut
        && (!extras.settings.is_empty() || extras.replicas.is_some())
    {
        return Err(refusal);
    }
    let finalized = gate.finalize_upgrade(Feature::TopicSettings).await;
    finalized.or_else(|error| do_without(extras, error))
}

/// A topic does without the extra settings that cannot be stored, unless its records depend on them.
fn do_without(extras: &TopicExtras, error: RequestError) -> Result<(), Refusal> {
    if !protects_records(&extras.settings) {
        return Ok(());
    }
    let Refusal { code, message, .. } = upgrade_refusal(error);
    let message = format!(
        "{message}; until then, leave out min.compaction.lag.ms, and set cleanup.policy to either compact or delete"
    );
    Err(Refusal::new(code, message))
}

/// A client retries unless a broker is too old.
pub(super) fn upgrade_refusal(error: RequestError) -> Refusal {
    let code = if error.refusal.code == felix_wire::ErrorCode::UpgradeInProgress {
        ErrorCode::PolicyViolation
    } else {
        ErrorCode::RequestTimedOut
    };
    Refusal::new(code, error.message)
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

fn put_refusal(failed: PutError) -> Refusal {
    match failed.upgrade {
        Some(upgrade) => upgrade_refusal(upgrade),
        None => refusal(failed.error),
    }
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
