//! Finds a broker for a FelixStream, through a cache that all streams of a cluster share. An entry is dropped when the
//! FelixCluster, its pods, its CA or its token change. Deletions and retries bypass the cache. After a timeout, all streams of
//! the cluster skip that broker for a while, so that they do not block the workers for other clusters.

use std::{sync::Arc, time::Duration};

use felix_crds::{AuthenticationKind, AuthenticationStatus, DeletionPolicy, FelixCluster, FelixStream};
use tokio::time::Instant;

use crate::{
    brokers::{Broker, CachePolicy, Lookup, api::BrokerApi, convert},
    cluster::{any_broker, is_planned, recovery_holds_streams},
    k8s::names::ClusterNames,
    runtime::{
        context::Context,
        controllers::{RECONCILE_TIMEOUT, with_timeout},
        finalizer,
        retry::ReconcileError,
    },
};

/// Timeout for one lookup of a cluster. Other streams wait for it within their own reconcile timeout.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(20);
const _: () = assert!(LOOKUP_TIMEOUT.as_secs() * 2 < RECONCILE_TIMEOUT.as_secs());

/// Finds a broker of a stream's cluster.
pub(crate) async fn find(
    context: &Context,
    stream: &FelixStream,
    freshness: CachePolicy,
) -> Result<Broker, ReconcileError> {
    let found = find_with_cluster(context, stream, freshness).await?;
    Ok(found.map_or(Broker::ClusterGone, |(_, broker)| broker))
}

/// The FelixCluster of a stream, also while no broker is reachable.
pub(super) async fn cluster(
    context: &Context,
    stream: &FelixStream,
) -> Result<Option<Arc<FelixCluster>>, ReconcileError> {
    let found = find_with_cluster(context, stream, CachePolicy::Shared).await?;
    Ok(found.map(|(cluster, _)| cluster))
}

async fn find_with_cluster(
    context: &Context,
    stream: &FelixStream,
    freshness: CachePolicy,
) -> Result<Option<(Arc<FelixCluster>, Broker)>, ReconcileError> {
    let names = ClusterNames::of_stream(stream);
    let entry = context.brokers.entry(&names);
    let mut lookup = entry.lock().await;
    if let Some(lookup) = lookup.as_ref() {
        let broker = lookup.broker.as_ref().ok();
        if let Some(error) =
            broker.and_then(|api| context.backoff.last_error_for_streams(&api.endpoint().pod))
        {
            return Ok(Some((lookup.cluster.clone(), Broker::NotYet(error))));
        }
        if lookup.is_fresh(freshness, context.resync) {
            return Ok(Some((lookup.cluster.clone(), lookup.broker(context.resync))));
        }
    }
    let looked_up_at = Instant::now();
    let before = lookup.as_ref().and_then(|lookup| lookup.broker.as_ref().ok());
    let Some((cluster, broker)) = with_timeout(LOOKUP_TIMEOUT, look_up(context, &names, before)).await?
    else {
        *lookup = None;
        context.brokers.forget(&names);
        return Ok(None);
    };
    let lookup = lookup.insert(Lookup {
        looked_up_at,
        is_terminating: cluster.metadata.deletion_timestamp.is_some(),
        memory: cluster.spec.memory_budget(),
        replicas: cluster.spec.replicas.unsigned_abs(),
        default_retention_bytes: convert::limits(cluster.spec.limits).default_retention_bytes,
        is_open: is_open(&cluster),
        is_recovering: recovery_holds_streams(&cluster),
        is_planned: recovery_holds_streams(&cluster)
            || cluster
                .status
                .as_ref()
                .is_none_or(|status| is_planned(&status.conditions)),
        authentication: Arc::new(cluster.spec.authentication.clone()),
        cluster: Arc::new(cluster),
        broker,
        list: Arc::default(),
    });
    Ok(Some((lookup.cluster.clone(), lookup.broker(context.resync))))
}

/// Whether the brokers of a stream's cluster start or restart as planned. Their absence then needs no warning.
pub(crate) async fn is_cluster_starting(context: &Context, stream: &FelixStream) -> bool {
    let entry = context.brokers.entry(&ClusterNames::of_stream(stream));
    let lookup = entry.lock().await;
    // The cache entry is dropped when a pod changes. If that change was a failure, the cluster has its own warning.
    lookup.as_ref().is_none_or(|lookup| lookup.is_planned)
}

/// Reads a cluster and connects to one of its brokers, or says why none is reachable. `None`: the cluster does not exist, or is
/// being deleted with its volumes.
async fn look_up(
    context: &Context,
    names: &ClusterNames,
    before: Option<&BrokerApi>,
) -> Result<Option<(FelixCluster, Result<BrokerApi, String>)>, ReconcileError> {
    let clusters = context.api::<FelixCluster>(names.namespace());
    let cluster = clusters.get_opt(names.cluster()).await?;
    let Some(cluster) = cluster.filter(has_use_for_streams) else {
        return Ok(None);
    };
    let broker = match any_broker(context, names, before).await {
        Ok(Some(broker)) => Ok(broker),
        Ok(None) if cluster.spec.replicas == 0 => Err("it is stopped, with spec.replicas 0".to_owned()),
        Ok(None) => Err("none of its brokers serves at present".to_owned()),
        Err(ReconcileError::Broker(unusable)) => Err(unusable.to_string()),
        Err(error) => return Err(error),
    };
    Ok(Some((cluster, broker)))
}

/// Whether a cluster exists, or is being deleted but keeps its volumes. In that case it waits for the deletion of its streams.
/// Otherwise the streams are deleted with the volumes.
fn has_use_for_streams(cluster: &FelixCluster) -> bool {
    cluster.metadata.deletion_timestamp.is_none()
        || (finalizer::is_present(cluster) && cluster.spec.storage.deletion_policy == DeletionPolicy::Retain)
}

fn is_open(cluster: &FelixCluster) -> bool {
    let reported = cluster.status.as_ref().and_then(|status| status.authentication);
    cluster.spec.authentication.kind == AuthenticationKind::None
        && reported.is_none_or(|reported| reported == AuthenticationStatus::Open)
}
