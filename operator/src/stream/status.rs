//! Turns the outcome of a reconcile into the status of a FelixStream and its requeue time. Pure.

use std::time::Duration;

use felix_admin::{Resources, Storage, StreamClass};
use felix_crds::{ConditionStatus, FelixStream, FelixStreamStatus, Finding, Reason, RetentionSpec, merge};
use felix_fields::Release;

use super::{growth::Shortfall, logs};
use crate::{
    brokers::{convert, log_conditions::with_warning},
    runtime::failure::Obstacle,
};

/// Requeue time of a ready stream, to detect drift at the broker.
const DRIFT_CHECK: Duration = Duration::from_secs(60);
/// Requeue time while no broker is reachable, or the name is taken.
pub(super) const NOT_YET: Duration = Duration::from_secs(5);
/// Requeue time while some shards wait for their broker, or a growth waits.
const SHARDS_WAIT: Duration = Duration::from_secs(15);

/// The advice for a name that is taken. A streamName cannot change.
pub(super) const RENAME: &str = "delete this FelixStream and create it with another streamName";

/// The outcome of a reconcile.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(clippy::large_enum_variant, reason = "a reconcile has one")]
pub(crate) enum Outcome {
    /// The broker's stream matches the spec, apart from a `shortfall`.
    Ready {
        /// The name that clients use.
        name: String,
        /// The stream's incarnation, which changes when it starts empty again.
        incarnation: String,
        /// The class that it has.
        class: StreamClass,
        /// The number of shards that it has.
        shards: u32,
        /// Why it lacks shards of the spec, if it does.
        shortfall: Option<Shortfall>,
        /// Rises whenever some of its shards lose records with a volume.
        losses: Option<u64>,
        /// Whether this incarnation was restored from a backup.
        is_restored: bool,
        /// Its sync interval in seconds.
        sync_interval: Option<u64>,
        /// For how many seconds it keeps records, unless it is a memory stream.
        retention_age: Option<u64>,
        /// The cluster's default, if that applies in place of `spec.retention.bytes`.
        default_retention_bytes: Option<u64>,
        /// The team's default, if that applies in place of `spec.maxBytes`.
        default_max_bytes: Option<u64>,
        /// What it reserves of its team's budget.
        charge: Option<Resources>,
        /// Why the broker cannot keep as many records as the spec allows, if so.
        too_much: Option<String>,
        /// What is wrong with its logs.
        storage: Box<Storage<Vec<usize>>>,
        /// Which shards wait for their broker, if any do.
        waiting: Option<String>,
        /// Which rule names an issuer that the cluster lacks, if one does.
        bad_rule: Option<String>,
        /// The condition Ready, if its groups do not work as the spec says.
        bad_group: Option<Finding>,
        /// A warning if the spec has access rules that the broker does not enforce.
        unchecked: Option<Finding>,
        /// A warning if it is compacted, but keeps all replaced values.
        unlimited_history: Option<Finding>,
    },
    /// The spec is invalid.
    Invalid(String),
    /// There is no such FelixCluster.
    ClusterMissing(String),
    /// The FelixCluster exists, but no broker can take the request.
    ClusterNotReady(String),
    /// Another owner holds the name.
    NameTaken {
        /// The name that both want.
        name: String,
        /// The owner that the broker recorded.
        owner: String,
    },
    /// Kafka's clients hold the name with a topic that the FelixStream may not adopt, for this reason.
    TopicNotAdopted(String),
    /// Only one of the FelixStream and the stream of this name belongs to a team.
    OtherTeam(String),
    /// The cluster takes no streams of this namespace.
    NotAllowed(String),
    /// No operator has taken the FelixStream.
    NoOperator,
    /// The team's budget is too small for the spec.
    OverBudget(String),
    /// The brokers' volumes are too small for the spec.
    NoRoom(String),
    /// A broker has this version, which is too old.
    BrokerTooOld(String),
    /// A quorum stream is requested from a single broker.
    TooFewBrokers,
    /// The broker has refused the request permanently.
    Refused(String),
    /// The object is being deleted, and no broker is reachable.
    Terminating(String),
    /// A step has failed. It carries the outcome of the other steps, if they ran.
    Failed(Obstacle, Option<Box<Self>>),
}

impl Outcome {
    /// The time until the next reconcile.
    pub(super) fn requeue(&self, resync: Duration) -> Duration {
        match self {
            Self::Ready {
                shortfall: Some(Shortfall::InProgress),
                ..
            }
            | Self::Ready {
                bad_group: Some(_), ..
            } => resync.min(NOT_YET),
            Self::Ready { waiting: Some(_), .. }
            | Self::Ready {
                shortfall: Some(Shortfall::Waiting(_)),
                ..
            } => resync.min(SHARDS_WAIT),
            Self::Ready { .. }
            | Self::OtherTeam(_)
            | Self::NotAllowed(_)
            | Self::OverBudget(_)
            | Self::NoRoom(_) => resync.min(DRIFT_CHECK),
            Self::ClusterNotReady(_)
            | Self::NameTaken { .. }
            | Self::TopicNotAdopted(_)
            | Self::Failed(..) => NOT_YET,
            Self::Invalid(_)
            | Self::ClusterMissing(_)
            | Self::NoOperator
            | Self::BrokerTooOld(_)
            | Self::TooFewBrokers
            | Self::Refused(_)
            | Self::Terminating(_) => resync,
        }
    }

    fn ready(&self, stream: &FelixStream) -> Finding {
        match self {
            Self::Invalid(message)
            | Self::Ready {
                bad_rule: Some(message),
                ..
            } => Finding::no("Ready", Reason::Invalid, message.as_str()),
            Self::Ready {
                waiting: Some(message),
                ..
            } => Finding::no("Ready", Reason::ShardsWaiting, message.as_str()),
            Self::Ready {
                shortfall: Some(shortfall),
                shards,
                ..
            } => shortfall.finding(stream, *shards),
            Self::Ready {
                bad_group: Some(finding),
                ..
            } => finding.clone(),
            Self::Ready { name, .. } => {
                Finding::yes("Ready", Reason::Serving, format!("clients can use stream {name}"))
            }
            Self::ClusterMissing(cluster) => Finding::no(
                "Ready",
                Reason::ClusterMissing,
                format!(
                    "there is no FelixCluster {cluster} in namespace {}: create it. If spec.clusterRef is wrong, delete this FelixStream \
                     and create it again",
                    stream.cluster_namespace()
                ),
            ),
            Self::ClusterNotReady(message) => Finding::no("Ready", Reason::ClusterNotReady, message.as_str()),
            Self::NameTaken { name, owner } => {
                let message =
                    format!("stream {name} already belongs to {owner}: {RENAME}, or delete that owner");
                Finding::no("Ready", Reason::NameTaken, message)
            }
            Self::TopicNotAdopted(message) => Finding::no("Ready", Reason::NameTaken, message.as_str()),
            Self::OtherTeam(name) => {
                let holder = stream.team().map_or("a team", |_| "the cluster's owner");
                Finding::no(
                    "Ready",
                    Reason::NameTaken,
                    format!("stream {name} belongs to {holder}: {RENAME}"),
                )
            }
            Self::NotAllowed(message) => Finding::no("Ready", Reason::NotAllowed, message.as_str()),
            Self::NoOperator => Finding::no(
                "Ready",
                Reason::NoOperator,
                format!(
                    "no operator has taken this FelixStream, which names FelixCluster {} in namespace {}. If that is wrong, delete this \
                     FelixStream and create it again with the right spec.clusterRef.namespace. Otherwise check that the operator runs, \
                     and the chart's watchNamespaces and teams.clusters",
                    stream.spec.cluster_ref.name,
                    stream.cluster_namespace()
                ),
            ),
            Self::OverBudget(message) => Finding::no("Ready", Reason::OverBudget, message.as_str()),
            Self::NoRoom(message) => Finding::no("Ready", Reason::NoRoom, message.as_str()),
            Self::BrokerTooOld(version) => {
                Finding::no("Ready", Reason::BrokerTooOld, too_old(stream, version))
            }
            Self::TooFewBrokers => Finding::no(
                "Ready",
                Reason::TooFewBrokers,
                "spec.class: a quorum stream keeps its replicas on three brokers. Set spec.replicas of the FelixCluster to 3 or \
                 more, or create a stream with class durable",
            ),
            Self::Refused(message) => Finding::no("Ready", Reason::Refused, message.as_str()),
            Self::Terminating(message) => Finding::no("Ready", Reason::Leaving, message.as_str()),
            Self::Failed(obstacle, _) => Finding::no("Ready", obstacle.reason, &obstacle.message),
        }
    }
}

/// A team may not read the FelixCluster, so the message has the remedy too.
fn too_old(stream: &FelixStream, version: &str) -> String {
    let effect = if stream.metadata.deletion_timestamp.is_some() {
        "this FelixStream stays, and its stream is not deleted. If the FelixCluster or the namespace is deleted first, the records \
         stay on the brokers' volumes"
    } else {
        "the stream is neither created nor changed, and keeps its former access rules"
    };
    format!(
        "FelixCluster {} has a broker of version {version}: upgrade it to {} or later with spec.image there. Until then {effect}",
        stream.spec.cluster_ref.name,
        Release::PREVIOUS
    )
}

/// The status that follows the one that `stream` has. `now` is an RFC 3339 time stamp.
pub(crate) fn next_status(stream: &FelixStream, outcome: &Outcome, now: &str) -> FelixStreamStatus {
    let mut status = stream.status.clone().unwrap_or_default();
    status.class = stream.class();
    let mut troubles = Vec::new();
    let mut remarks = Vec::new();
    let mut lost_shards = None;
    let found = if let Outcome::Failed(_, Some(found)) = outcome {
        found
    } else {
        outcome
    };
    if let Outcome::Ready {
        name,
        incarnation,
        class,
        shards,
        losses,
        sync_interval,
        retention_age,
        default_retention_bytes,
        default_max_bytes,
        charge,
        too_much,
        storage,
        unchecked,
        unlimited_history,
        ..
    } = found
    {
        status.stream_name = Some(name.clone());
        status.class = convert::class_in_status(class);
        status.shards = (*shards).try_into().ok();
        status.incarnation = Some(incarnation.clone());
        status.sync_interval = sync_interval.map(RetentionSpec::format_age);
        status.retention_age = retention_age.map(RetentionSpec::format_age);
        status.default_retention_bytes = default_retention_bytes.and_then(|bytes| bytes.try_into().ok());
        status.default_max_bytes = default_max_bytes.and_then(|bytes| bytes.try_into().ok());
        status.charge = charge.map(convert::amounts);
        lost_shards = losses.map(|count| format!("{incarnation}{}{count}", logs::IN_PART));
        troubles = logs::troubles(stream, storage);
        let fits_memory = too_much
            .as_ref()
            .map(|message| Finding::no("FitsMemory", Reason::RingsTooLarge, message));
        remarks.extend(fits_memory.into_iter().chain(unchecked.clone()));
        remarks.extend(unlimited_history.clone());
    }
    let is_restored = matches!(
        found,
        Outcome::Ready {
            is_restored: true,
            ..
        }
    );
    status.lost_incarnation = logs::lost_incarnation(
        stream,
        status.incarnation.as_deref(),
        lost_shards.as_ref(),
        is_restored,
    );
    troubles.extend(
        status
            .lost_incarnation
            .iter()
            .map(|lost| logs::loss(stream, lost)),
    );
    let mut findings = vec![with_warning(outcome.ready(stream), &troubles)];
    findings.extend(troubles);
    findings.extend(remarks);
    let generation = stream.metadata.generation.unwrap_or_default();
    status.observed_generation = Some(generation);
    status.conditions = merge(&status.conditions, &findings, generation, now);
    status
}

/// The incarnation in the status, if the status says that the current generation is ready under this name.
pub(crate) fn incarnation_in_status<'a>(stream: &'a FelixStream, name: &str) -> Option<&'a str> {
    let status = stream.status.as_ref()?;
    let serves = status.conditions.iter().any(|condition| {
        condition.kind == "Ready"
            && condition.status == ConditionStatus::True
            && Some(condition.observed_generation) == stream.metadata.generation
    });
    let named = status.stream_name.as_deref() == Some(name);
    if serves && named {
        status.incarnation.as_deref()
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(
        before: &FelixStreamStatus,
        outcome: &Outcome,
        generation: i64,
        now: &str,
    ) -> FelixStreamStatus {
        let stream = serde_json::json!({
            "metadata": { "generation": generation }, "spec": { "clusterRef": { "name": "main" } }, "status": before,
        });
        next_status(&serde_json::from_value(stream).unwrap(), outcome, now)
    }

    fn ready() -> Outcome {
        Outcome::Ready {
            name: "orders".to_owned(),
            incarnation: "1".to_owned(),
            class: StreamClass::Memory,
            shards: 1,
            shortfall: None,
            too_much: None,
            bad_rule: None,
            bad_group: None,
            unchecked: None,
            unlimited_history: None,
            waiting: None,
            losses: None,
            is_restored: false,
            sync_interval: None,
            retention_age: None,
            default_retention_bytes: None,
            default_max_bytes: None,
            charge: None,
            storage: Box::default(),
        }
    }

    #[test]
    fn a_served_stream_says_its_name_and_incarnation() {
        let status = status(&FelixStreamStatus::default(), &ready(), 3, "2026-01-01T00:00:00Z");
        assert_eq!(status.stream_name.as_deref(), Some("orders"));
        assert_eq!(status.incarnation.as_deref(), Some("1"));
        assert_eq!(status.observed_generation, Some(3));
        assert_eq!(status.conditions[0].status, ConditionStatus::True);
    }

    #[test]
    fn the_loser_is_reported_who_was_first() {
        let taken = Outcome::NameTaken {
            name: "orders".to_owned(),
            owner: "FelixStream/a/first".to_owned(),
        };
        let status = status(&FelixStreamStatus::default(), &taken, 1, "2026-01-01T00:00:00Z");
        assert_eq!(status.conditions[0].reason, "NameTaken");
        assert!(status.conditions[0].message.contains("FelixStream/a/first"));
        assert_eq!(status.stream_name, None);
    }

    #[test]
    fn an_idle_stream_has_one_status_for_ever() {
        let first = status(&FelixStreamStatus::default(), &ready(), 1, "2026-01-01T00:00:00Z");
        assert_eq!(status(&first, &ready(), 1, "2026-01-02T00:00:00Z"), first);
    }

    #[test]
    fn a_broker_that_is_away_does_not_take_the_name_from_the_status() {
        let first = status(&FelixStreamStatus::default(), &ready(), 1, "2026-01-01T00:00:00Z");
        let away = Outcome::ClusterNotReady("no answer".to_owned());
        let second = status(&first, &away, 1, "2026-01-02T00:00:00Z");
        assert_eq!(second.stream_name, first.stream_name);
        assert_eq!(second.conditions[0].status, ConditionStatus::False);
    }
}
