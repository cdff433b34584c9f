//! Finds what keeps a new stream from being created. A stream keeps the class, the brokers and the default retention that it gets then.

use felix_admin::{StreamClass, StreamSpec};
use felix_crds::{AuthenticationKind, FelixCluster, FelixStream};

use super::{controller::not_ready, plan::ValidatedStream, status::Outcome};
use crate::{
    brokers::{SharedBroker, api::BrokerApiError},
    cluster::recorded_single_broker,
    runtime::{context::Context, retry::ReconcileError},
};

/// The outcome of a FelixStream whose stream does not exist, unless that may be created now.
pub(super) async fn obstacle(
    context: &Context,
    stream: &FelixStream,
    wanted: &ValidatedStream,
    broker: &SharedBroker,
) -> Result<Option<Outcome>, ReconcileError> {
    let waits = |why| Ok(Some(not_ready(stream, why)));
    if runs_on_another_volume(broker).await? {
        return waits(
            "its broker runs on another volume than before, so no stream is created; the condition Ready there says what to do",
        );
    }
    if wanted.settings.access.is_none() && broker.authentication.kind != AuthenticationKind::None {
        return waits(
            "the operator creates no new stream until its broker checks tokens; the condition Ready there says why it does not yet",
        );
    }
    if stream.spec.class.is_none() && !knows_number_of_brokers(context, stream, broker).await? {
        return waits("its spec.replicas is changing, which decides the class of this stream");
    }
    if let Some(outcome) = not_placeable(stream, &wanted.settings, broker).await? {
        return Ok(Some(outcome));
    }
    if gets_wrong_default(&wanted.settings, broker).await? {
        return waits(
            "this stream waits until its brokers agree with spec.limits.defaultRetentionBytes; the condition LimitsApplied there says why they do not",
        );
    }
    Ok(None)
}

/// Whether a single broker is not the one that has the durable shards. The FelixCluster's status follows once the user has given
/// those up. The broker is asked, because the status may not know of its restart yet.
async fn runs_on_another_volume(broker: &SharedBroker) -> Result<bool, BrokerApiError> {
    let Some(recorded) = recorded_single_broker(&broker.cluster) else {
        return Ok(false);
    };
    Ok(broker.api.broker().await?.broker_id != recorded.id)
}

/// Whether the cached `spec.replicas` is current, and not 0. One command may add brokers and streams, and the watch that drops the
/// cache can lag behind that of the streams.
async fn knows_number_of_brokers(
    context: &Context,
    stream: &FelixStream,
    broker: &SharedBroker,
) -> Result<bool, kube::Error> {
    let clusters = context.api::<FelixCluster>(stream.cluster_namespace());
    let cluster = clusters.get_opt(&stream.spec.cluster_ref.name).await?;
    let replicas = cluster.map(|cluster| cluster.spec.replicas.unsigned_abs());
    Ok(broker.replicas > 0 && replicas == Some(broker.replicas))
}

/// The outcome if too few brokers have joined to place a new stream. It does not matter whether a member is down at present.
async fn not_placeable(
    stream: &FelixStream,
    spec: &StreamSpec,
    broker: &SharedBroker,
) -> Result<Option<Outcome>, BrokerApiError> {
    let is_quorum = spec.class == StreamClass::Quorum;
    if broker.replicas <= 1 {
        return Ok(is_quorum.then_some(Outcome::TooFewBrokers));
    }
    match broker.api.view().await {
        Ok(view) if view.pods().len() >= broker.replicas as usize => Ok(None),
        Ok(_) | Err(BrokerApiError::Rejected { status: 404, .. }) => {
            let why = "new streams wait until all its brokers have joined, so that each gets its part of the shards";
            Ok(Some(not_ready(stream, why)))
        }
        Err(error) => Err(error),
    }
}

/// Whether a new stream would get another default retention than its cluster's spec has, because the brokers have not taken a new or
/// removed one yet.
async fn gets_wrong_default(spec: &StreamSpec, broker: &SharedBroker) -> Result<bool, BrokerApiError> {
    let takes_default =
        spec.class != StreamClass::Memory && spec.retention.bytes.is_none() && spec.compaction.is_none();
    if !takes_default || spec.team.is_some() {
        return Ok(false);
    }
    let held = broker.api.broker().await?.limits.unwrap_or_default();
    Ok(held.default_retention_bytes != broker.default_retention_bytes)
}
