//! Gives a stream the number of shards that its FelixStream asks for, or says why it lacks them.
//!
//! That is a request of its own, after the one for all other fields. A growth may wait for days, and must not hold up a revocation.

use felix_admin::{ErrorBody, PutOptions, PutStream, Stream, StreamClass, StreamResponse, StreamSpec};
use felix_crds::{FelixStream, Finding, Reason};
use kube::ResourceExt;

use super::plan::ValidatedStream;
use crate::{
    brokers::{SharedBroker, api::BrokerApiError},
    k8s::names::DISCARD_RECORDS,
};

/// Why a stream is served without all the shards of its spec, or with a smaller size.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Shortfall {
    /// The new shards are placed, but some take no records yet.
    InProgress,
    /// The growth begins by itself when this obstacle is gone.
    Waiting(String),
    /// A memory stream would lose its records.
    NeedsConsent,
    OverBudget(String),
    NoRoom(String),
    Refused(String),
}

impl Shortfall {
    /// `None` if the refusal is not about the growth.
    fn of(refusal: &ErrorBody, lacks_consent: bool) -> Option<Self> {
        let message = refusal.message.clone();
        Some(match refusal.code.as_str() {
            "OlderClients" | "Growing" => Self::Waiting(message),
            "Immutable" if lacks_consent => Self::NeedsConsent,
            // A growth for which the readers have no room would succeed while they are stopped.
            "GrowthRefused" => Self::Refused(format!(
                "{message}. Until then, set spec.shards back, or the stream grows at any moment at which this does not apply"
            )),
            "UpgradeInProgress" | "Immutable" | "Invalid" => Self::Refused(message),
            "OverBudget" => Self::OverBudget(message),
            "NoRoom" => Self::NoRoom(message),
            _ => return None,
        })
    }

    /// `None` if the refusal is not about a team's budget, the room on the volumes, or a field that a grown stream cannot have.
    pub(super) fn of_size(error: &BrokerApiError) -> Option<Self> {
        let BrokerApiError::Rejected { body, .. } = error else {
            return None;
        };
        if body.code == "GrowthRefused" {
            return Some(Self::Refused(body.message.clone()));
        }
        Self::of(body, false).filter(|shortfall| matches!(shortfall, Self::OverBudget(_) | Self::NoRoom(_)))
    }

    /// The condition Ready of a stream that has `present` shards.
    pub(super) fn finding(&self, stream: &FelixStream, present: u32) -> Finding {
        let (reason, why) = match self {
            Self::InProgress => {
                let message =
                    "each new shard takes records once the former shard of its keys has stored the growth";
                return Finding::no("Ready", Reason::AddingShards, message);
            }
            Self::Waiting(why) => (Reason::GrowthWaiting, why.clone()),
            Self::Refused(why) => (Reason::GrowthRefused, why.clone()),
            Self::OverBudget(why) => (Reason::OverBudget, why.clone()),
            Self::NoRoom(why) => (Reason::NoRoom, why.clone()),
            Self::NeedsConsent => (
                Reason::ConsentRequired,
                format!(
                    "a memory stream loses its records when it gets more shards. To allow that: kubectl annotate felixstream {} \
                     --namespace {} --overwrite {DISCARD_RECORDS}={}",
                    stream.name_any(),
                    stream.namespace().unwrap_or_default(),
                    stream.spec.shards
                ),
            ),
        };
        let message = if present == stream.spec.shards.unsigned_abs() {
            format!("clients can use the stream, but only its access rules follow the spec: {why}")
        } else {
            format!("clients can use the stream, but its number of shards is still {present}: {why}")
        };
        Finding::no("Ready", reason, message)
    }
}

/// The number of shards in the request for the other fields. A new FelixStream with too few shards keeps its own number, so that the
/// broker does not let it adopt the stream.
pub(super) fn shards_before(stream: &FelixStream, found: Option<&StreamResponse>) -> u32 {
    let wanted = stream.spec.shards.unsigned_abs();
    let present = found.map_or(wanted, |found| found.stream.spec.shards);
    let is_new = stream
        .status
        .as_ref()
        .is_none_or(|status| status.incarnation.is_none());
    if is_new { wanted.min(present) } else { present }
}

/// Grows a stream whose other fields match, if its FelixStream asks for that. `held` becomes the grown stream.
pub(super) async fn grow(
    stream: &FelixStream,
    wanted: &ValidatedStream,
    held: &mut StreamResponse,
    broker: &SharedBroker,
) -> Result<Option<Shortfall>, BrokerApiError> {
    let shards = stream.spec.shards.unsigned_abs();
    let present = held.stream.spec.shards;
    if shards == present {
        return Ok(in_progress(&held.stream));
    }
    if shards < present {
        let why = format!("a stream cannot get fewer shards; set spec.shards to {present}");
        return Ok(Some(Shortfall::Refused(why)));
    }
    if !have_all_joined(broker).await? {
        let why = "the new shards wait until all brokers of the FelixCluster have joined, so that each gets its part";
        return Ok(Some(Shortfall::Waiting(why.to_owned())));
    }
    let request = PutStream {
        owner: wanted.owner.clone(),
        catalogue_version: Some(held.catalogue_version),
        spec: StreamSpec {
            shards,
            ..wanted.settings.clone()
        },
    };
    // The consent names a number, so that one which stays in a manifest covers no later growth.
    let consent = stream.annotations().get(DISCARD_RECORDS);
    let options = PutOptions {
        discard_records: consent.is_some_and(|number| number.trim().parse() == Ok(shards)),
        ..PutOptions::default()
    };
    let lacks_consent = wanted.settings.class == StreamClass::Memory && !options.discard_records;
    let response = broker.api.put_stream_with(&wanted.name, options, &request).await;
    if let Err(BrokerApiError::Rejected { body, .. }) = &response
        && let Some(shortfall) = Shortfall::of(body, lacks_consent)
    {
        return Ok(Some(shortfall));
    }
    *held = response?;
    tracing::info!(stream = %wanted.name, shards, "the stream has got more shards");
    Ok(in_progress(&held.stream))
}

fn in_progress(held: &Stream) -> Option<Shortfall> {
    held.is_growing().then_some(Shortfall::InProgress)
}

async fn have_all_joined(broker: &SharedBroker) -> Result<bool, BrokerApiError> {
    if broker.replicas <= 1 {
        return Ok(true);
    }
    match broker.api.view().await {
        Ok(view) => Ok(view.pods().len() >= broker.replicas as usize),
        Err(BrokerApiError::Rejected { status: 404, .. }) => Ok(false),
        Err(error) => Err(error),
    }
}
