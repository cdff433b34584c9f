//! The deletion of a FelixStream. With `deletionPolicy: Delete` the broker's stream is deleted. With Retain it is released: it
//! stays, without an owner.
//!
//! Only with Delete does the object have the operator's finalizer. With Retain the operator need not be running: it releases the
//! stream when it sees the deletion, or later, when another object wants the name.

use std::time::Duration;

use felix_admin::StreamResponse;
use felix_crds::{DeletionPolicy, FelixCluster, FelixStream};
use kube::ResourceExt;
use tokio::time::Instant;

use super::{
    admission::{self, Admission},
    lookup::find,
    plan::{self, DeletionAction, ValidatedStream},
};
use crate::{
    brokers::{
        Broker, CachePolicy,
        api::{BrokerApi, BrokerApiError},
    },
    cluster::refresh_kept_streams,
    k8s::names::ClusterNames,
    runtime::{clock, context::Context, finalizer, retry::ReconcileError},
};

/// Time for which a team's FelixStream holds up the deletion of its namespace while no broker responds.
const NAMESPACE_TIMEOUT: Duration = Duration::from_secs(120);

/// The progress of a deletion.
pub(crate) enum Progress {
    /// The operator has nothing left to do.
    Done,
    /// No broker is reachable, for this reason.
    Waiting(String),
    /// A broker has this version, which is too old.
    BrokerTooOld(String),
}

/// The ownership of a stream, as the broker has recorded it.
pub(crate) struct Claim<'a> {
    /// The name that clients use.
    pub(crate) stream: &'a str,
    /// The owner.
    pub(crate) owner: &'a str,
    /// The catalogue version that this was read from.
    pub(crate) catalogue_version: u64,
}

/// Adds or removes the finalizer, according to the deletion policy.
pub(crate) async fn sync_finalizer(context: &Context, stream: &mut FelixStream) -> Result<(), kube::Error> {
    let wanted = stream.spec.deletion_policy == DeletionPolicy::Delete;
    if wanted && !finalizer::is_present(stream) {
        if stream.team().is_some()
            && finalizer::is_namespace_terminating(context, stream.cluster_namespace()).await?
        {
            return Ok(());
        }
        // The cluster gets a finalizer too, because only a running broker can delete the stream.
        let clusters = context.api::<FelixCluster>(stream.cluster_namespace());
        let cluster = clusters.get_opt(&stream.spec.cluster_ref.name).await?;
        if let Some(mut cluster) = cluster.filter(|cluster| cluster.metadata.deletion_timestamp.is_none()) {
            finalizer::set(context, &mut cluster, true).await?;
        }
    }
    finalizer::set(context, stream, wanted).await
}

/// Refreshes `status.keptStreams` of the cluster. If that fails, the cluster's next reconcile catches up.
pub(crate) async fn list_kept_streams(context: &Context, stream: &FelixStream, broker: &BrokerApi) {
    let cluster = ClusterNames::of_stream(stream);
    if let Err(error) = refresh_kept_streams(context, &cluster, broker).await {
        tracing::info!(cluster = cluster.cluster(), %error, "the streams of deleted objects were not listed");
    }
}

/// Applies the deletion policy, then removes the finalizer. If the cluster's namespace is being deleted, the stream is deleted
/// with it. If the cluster is gone, no broker can delete the stream: it stays in the catalogue, and comes back if the volume is reused.
pub(crate) async fn finish(context: &Context, stream: &FelixStream) -> Result<Progress, ReconcileError> {
    if !finalizer::is_present(stream) {
        return Ok(Progress::Done);
    }
    if finalizer::remove_if_namespace_terminates(context, stream.cluster_namespace()).await? {
        return Ok(Progress::Done);
    }
    let progress = apply_policy(context, stream).await;
    if !matches!(progress, Ok(Progress::Done)) && holds_up_namespace(context, stream).await? {
        tracing::warn!(
            stream = stream.name_any(),
            team = stream.team(),
            "keeping a stream that cannot be deleted, so that its namespace can end"
        );
        return remove_finalizer(context, stream).await;
    }
    progress
}

/// Whether the deletion of a team's namespace has waited long enough for this FelixStream.
async fn holds_up_namespace(context: &Context, stream: &FelixStream) -> Result<bool, kube::Error> {
    match (stream.team(), &stream.metadata.deletion_timestamp) {
        (Some(team), Some(deleted)) if clock::now() > deleted.0 + NAMESPACE_TIMEOUT => {
            finalizer::is_namespace_terminating(context, team).await
        }
        _ => Ok(false),
    }
}

async fn apply_policy(context: &Context, stream: &FelixStream) -> Result<Progress, ReconcileError> {
    if let Admission::Denied(_) = admission::check(context, stream).await? {
        return remove_finalizer(context, stream).await;
    }
    let broker = match find(context, stream, CachePolicy::After(Instant::now())).await? {
        Broker::ClusterGone => return remove_finalizer(context, stream).await,
        Broker::NotYet(why) => return Ok(Progress::Waiting(why)),
        Broker::TooOld(version) => return Ok(Progress::BrokerTooOld(version)),
        Broker::At(broker) => broker,
    };
    match delete_or_release(&plan::identify(stream), &broker.api).await {
        Ok(()) => remove_finalizer(context, stream).await,
        Err(error) => {
            context.backoff.record(&broker.api.endpoint().pod, Some(&error));
            Ok(Progress::Waiting(error.to_string()))
        }
    }
}

/// Releases the stream of a deleted FelixStream, if a broker is reachable now.
pub(crate) async fn release_what_it_owned(
    context: &Context,
    gone: &FelixStream,
) -> Result<(), ReconcileError> {
    if gone.team().is_some() && !context.allows_teams(&gone.spec.cluster_ref.name) {
        return Ok(());
    }
    let Broker::At(broker) = find(context, gone, CachePolicy::After(Instant::now())).await? else {
        return Ok(());
    };
    let gone_stream = plan::identify(gone);
    let found = broker.api.stream(&gone_stream.name).await;
    if let Err(error) = &found {
        context.backoff.record(&broker.api.endpoint().pod, Some(error));
    }
    let Some(found) = found? else {
        return Ok(());
    };
    if found.stream.owner.as_ref() != Some(&gone_stream.owner) {
        list_kept_streams(context, gone, &broker.api).await;
        return Ok(());
    }
    let claim = Claim {
        stream: &gone_stream.name,
        owner: &gone_stream.owner,
        catalogue_version: found.catalogue_version,
    };
    release_if_orphaned(context, gone, &broker.api, &claim).await?;
    list_kept_streams(context, gone, &broker.api).await;
    Ok(())
}

/// Releases a stream whose recorded owner no longer exists, or has been recreated for another stream or cluster. `stream` is any
/// FelixStream of the same cluster and team. All of those are in one namespace, so an owner in another namespace dates from before
/// the volume was moved here.
pub(crate) async fn release_if_orphaned(
    context: &Context,
    stream: &FelixStream,
    broker: &BrokerApi,
    claim: &Claim<'_>,
) -> Result<(), ReconcileError> {
    let namespace = stream.namespace().unwrap_or_default();
    let Some((owners_namespace, owner)) = plan::stream_of_owner(claim.owner) else {
        return Ok(());
    };
    let owner = if owners_namespace == namespace {
        context.api::<FelixStream>(&namespace).get_opt(owner).await?
    } else {
        None
    };
    let holds = |owner: FelixStream| {
        ClusterNames::of_stream(&owner) == ClusterNames::of_stream(stream)
            && plan::identify(&owner).name == claim.stream
    };
    if !owner.is_some_and(holds) {
        let Claim { stream, owner, .. } = claim;
        tracing::info!(
            stream,
            owner,
            "releasing the stream of an owner that no longer exists"
        );
        broker
            .release_stream(stream, owner, Some(claim.catalogue_version))
            .await?;
    }
    Ok(())
}

/// Asks the broker to delete or release the stream, if this FelixStream owns it.
async fn delete_or_release(stream: &ValidatedStream, broker: &BrokerApi) -> Result<(), BrokerApiError> {
    let found: Option<StreamResponse> = broker.stream(&stream.name).await?;
    let name = &stream.name;
    let owner = &stream.owner;
    let response = match plan::plan_deletion(stream, found.as_ref()) {
        DeletionAction::Nothing => return Ok(()),
        DeletionAction::Delete { catalogue_version } => {
            tracing::info!(stream = name, owner, "deleting the stream");
            broker.delete_stream(name, owner, Some(catalogue_version)).await
        }
        DeletionAction::Release { catalogue_version } => {
            tracing::info!(stream = name, owner, "releasing the stream");
            broker.release_stream(name, owner, Some(catalogue_version)).await
        }
    };
    match response {
        Err(BrokerApiError::Rejected { status: 404, .. }) => Ok(()),
        result => result.map(drop),
    }
}

async fn remove_finalizer(context: &Context, stream: &FelixStream) -> Result<Progress, ReconcileError> {
    finalizer::set(context, &mut stream.clone(), false).await?;
    Ok(Progress::Done)
}
