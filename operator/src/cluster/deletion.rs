//! The cleanup for a deleted FelixCluster, beyond garbage collection. With `deletionPolicy: Delete`, the claims and the CA are
//! deleted too. With Retain, the brokers first delete the streams whose FelixStreams ask for that, because one command may delete
//! all these objects in any order.
//!
//! Only in these two cases does the FelixCluster have the operator's finalizer. Otherwise its deletion needs no operator.

use felix_crds::{DeletionPolicy, FelixCluster, FelixStream};
use k8s_openapi::{
    api::{
        apps::v1::StatefulSet,
        core::v1::{PersistentVolumeClaim, Pod, Secret},
    },
    jiff::{SignedDuration, Timestamp},
};
use kube::{
    Api, ResourceExt,
    api::{ListParams, PropagationPolicy},
};

use super::{
    certificates::ca_copies,
    observed::{Observed, Workload},
    restarts::restart,
    validate::identify_to_delete,
};
use crate::{
    k8s::{
        api_error::is_conflict,
        apply::delete_if_same_uid,
        names::{CLUSTER_ID_LABEL, ClusterNames},
    },
    runtime::{clock, context::Context, finalizer},
};

/// Timeout for a FelixStream that is being deleted.
const TERMINATING_STREAM: SignedDuration = SignedDuration::from_secs(60);
/// Timeout for a FelixStream whose deletion has not begun yet.
const OTHER_STREAM: SignedDuration = SignedDuration::from_secs(5);

/// The progress of a deletion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DeletionProgress {
    /// The operator has nothing left to do.
    Done,
    /// Pods must stop first.
    Waiting,
    /// Streams must be deleted first.
    WaitingForStreams,
}

/// Adds or removes the finalizer, according to the deletion policies.
pub(crate) async fn sync_finalizer(context: &Context, cluster: &mut FelixCluster) -> Result<(), kube::Error> {
    let wanted = match cluster.spec.storage.deletion_policy {
        DeletionPolicy::Delete => true,
        DeletionPolicy::Retain => !streams_to_delete(context, cluster).await?.is_empty(),
    };
    finalizer::set(context, cluster, wanted).await
}

/// The FelixStreams of a cluster whose deletion needs its brokers.
async fn streams_to_delete(
    context: &Context,
    cluster: &FelixCluster,
) -> Result<Vec<FelixStream>, kube::Error> {
    let names = ClusterNames::new(cluster.namespace().unwrap_or_default(), cluster.name_any());
    let api = context.streams_for_cluster(&names);
    let mut streams = api.list(&ListParams::default()).await?.items;
    streams.retain(finalizer::is_present);
    let readable = streams.into_iter().filter_map(|stream| stream.0.ok());
    Ok(readable
        .filter(|stream| ClusterNames::of_stream(stream) == names)
        .collect())
}

/// Whether the brokers are still needed. A command that deletes everything deletes the cluster just before or after its streams.
/// A stream whose deletion hangs holds the cluster for a minute at most.
fn awaits(cluster: &FelixCluster, streams: &[FelixStream], now: Timestamp) -> bool {
    let Some(deleted) = &cluster.metadata.deletion_timestamp else {
        return false;
    };
    // The difference is negative if the API server's clock is ahead.
    let since = now.duration_since(deleted.0).abs();
    let terminating = |stream: &FelixStream| stream.metadata.deletion_timestamp.is_some();
    streams.iter().any(|stream| {
        since
            < if terminating(stream) {
                TERMINATING_STREAM
            } else {
                OTHER_STREAM
            }
    })
}

/// Applies the deletion policy to a FelixCluster that is being deleted. It may be interrupted anywhere.
pub(crate) async fn finish(context: &Context, observed: &Observed) -> Result<DeletionProgress, kube::Error> {
    let cluster = &observed.cluster;
    if !finalizer::is_present(cluster) {
        return Ok(DeletionProgress::Done);
    }
    if cluster.spec.storage.deletion_policy == DeletionPolicy::Delete {
        let namespace = observed.names.namespace();
        // The StatefulSet goes first, because it would recreate its claims.
        if let Some(stateful_set) = &observed.workload.stateful_set {
            let api: Api<StatefulSet> = context.api(namespace);
            delete_if_same_uid(&api, stateful_set, PropagationPolicy::Background).await?;
            return Ok(DeletionProgress::Waiting);
        }
        if !observed.workload.pods.is_empty() {
            let pods: Api<Pod> = context.api(namespace);
            for pod in observed.workload.pods.iter().filter(|pod| is_orphaned(pod)) {
                delete_if_same_uid(&pods, pod, PropagationPolicy::Background).await?;
            }
            return Ok(DeletionProgress::Waiting);
        }
        let id = identify_to_delete(observed);
        let claims: Api<PersistentVolumeClaim> = context.api(namespace);
        for claim in claims_of(&observed.workload, &id) {
            delete_if_same_uid(&claims, claim, PropagationPolicy::Background).await?;
        }
        ca_copies::remove_all(context, observed).await;
        if let Some(ca) = &observed.ca {
            let secrets: Api<Secret> = context.api(namespace);
            delete_if_same_uid(&secrets, ca, PropagationPolicy::Background).await?;
        }
    } else if awaits(cluster, &streams_to_delete(context, cluster).await?, clock::now()) {
        return Ok(DeletionProgress::WaitingForStreams);
    }
    free_teams(context, cluster).await?;
    finalizer::set(context, &mut cluster.clone(), false).await?;
    Ok(DeletionProgress::Done)
}

/// Removes the finalizers of the teams' FelixStreams. The operator may be uninstalled as soon as the cluster is gone, and the
/// teams' namespaces could then not be deleted.
async fn free_teams(context: &Context, cluster: &FelixCluster) -> Result<(), kube::Error> {
    if !context.allows_teams(&cluster.name_any()) {
        return Ok(());
    }
    let mut streams = streams_to_delete(context, cluster).await?;
    let mut result = Ok(());
    for stream in streams.iter_mut().filter(|stream| stream.team().is_some()) {
        match finalizer::set(context, stream, false).await {
            Ok(()) => {}
            Err(error) if is_conflict(&error) => result = Err(error),
            // A policy in a team's namespace must not hold up the cluster's deletion.
            Err(error) => {
                tracing::warn!(stream = stream.name_any(), team = stream.team(), %error, "a finalizer stays");
            }
        }
    }
    result
}

/// Whether nobody else will delete a pod, because an unfinished correction of the storage has orphaned it.
fn is_orphaned(pod: &Pod) -> bool {
    let mut owners = pod.owner_references().iter();
    !restart::is_terminating(pod) && !owners.any(|owner| owner.controller == Some(true))
}

/// The claims with this cluster's ID. Those of another cluster with the same name stay.
fn claims_of<'a>(workload: &'a Workload, id: &'a str) -> impl Iterator<Item = &'a PersistentVolumeClaim> {
    workload.claims.iter().filter(move |claim| {
        let ours = claim
            .labels()
            .get(CLUSTER_ID_LABEL)
            .is_some_and(|label| label == id);
        ours && claim.metadata.deletion_timestamp.is_none()
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn a_cluster_waits_a_moment_for_its_streams_and_longer_for_those_that_go() {
        let deleted = json!("2026-01-01T00:00:10Z");
        let cluster: FelixCluster = serde_json::from_value(json!({
            "apiVersion": "felix.dev/v1alpha1", "kind": "FelixCluster",
            "metadata": { "name": "demo", "deletionTimestamp": deleted }, "spec": { "storage": { "size": "1Gi" } },
        }))
        .unwrap();
        let stream = |deleted: &Value| -> FelixStream {
            serde_json::from_value(json!({
                "apiVersion": "felix.dev/v1alpha1", "kind": "FelixStream",
                "metadata": { "name": "orders", "deletionTimestamp": deleted }, "spec": { "clusterRef": { "name": "demo" } },
            }))
            .unwrap()
        };
        let stays = stream(&Value::Null);
        let goes = stream(&deleted);
        for (now, for_one_that_stays, for_one_that_goes) in [
            ("2026-01-01T00:00:09Z", true, true),
            ("2026-01-01T00:00:14Z", true, true),
            ("2026-01-01T00:00:15Z", false, true),
            ("2026-01-01T00:01:10Z", false, false),
            // The clocks of operator and API server may differ by any amount.
            ("2025-12-31T00:00:00Z", false, false),
        ] {
            let now = now.parse().unwrap();
            let waits = |stream: &FelixStream| awaits(&cluster, std::slice::from_ref(stream), now);
            assert_eq!(
                (waits(&stays), waits(&goes)),
                (for_one_that_stays, for_one_that_goes),
                "{now}"
            );
        }
        assert!(!awaits(&cluster, &[], "2026-01-01T00:00:10Z".parse().unwrap()));
    }
}
