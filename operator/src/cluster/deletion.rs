//! What deleting a FelixCluster does beyond the garbage collector: with `deletionPolicy: Delete` claims and CA go, too. Where they stay,
//! the brokers first delete the streams that are to go with their FelixStreams: one command may delete all of them, in any order.
//!
//! Only in these two cases does the object carry our finalizer: else there is nothing to do, and nobody has to be there for it.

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
    observed::{Observed, Workload},
    restart,
    validate::identify_to_delete,
};
use crate::{
    k8s::{apply::delete_same, names::CLUSTER_ID_LABEL, stores::Guarded},
    runtime::{context::Context, finalizer},
};

/// How long a cluster waits for a stream that is being deleted.
const LEAVING_STREAM: SignedDuration = SignedDuration::from_secs(60);
/// How long it waits for the deletion of one that is not being deleted yet.
const OTHER_STREAM: SignedDuration = SignedDuration::from_secs(5);

/// How far a deletion has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Farewell {
    /// Nothing is left to do for us.
    Done,
    /// Pods must stop first.
    Waiting,
    /// Streams must be deleted first.
    WaitingForStreams,
}

/// Adds or removes our finalizer, as the policy asks.
pub(crate) async fn keep_finalizer(context: &Context, cluster: &mut FelixCluster) -> Result<(), kube::Error> {
    let wanted = match cluster.spec.storage.deletion_policy {
        DeletionPolicy::Delete => true,
        DeletionPolicy::Retain => !streams_to_delete(context, cluster).await?.is_empty(),
    };
    finalizer::keep(context, cluster, wanted).await
}

/// The FelixStreams of a cluster whose deletion needs its brokers.
async fn streams_to_delete(
    context: &Context,
    cluster: &FelixCluster,
) -> Result<Vec<FelixStream>, kube::Error> {
    let api: Api<Guarded<FelixStream>> = context.api(&cluster.namespace().unwrap_or_default());
    let mut streams = api.list(&ListParams::default()).await?.items;
    streams.retain(finalizer::is_on);
    let readable = streams.into_iter().filter_map(|stream| stream.0.ok());
    Ok(readable
        .filter(|stream| stream.spec.cluster_ref.name == cluster.name_any())
        .collect())
}

/// Whether the brokers are still needed. Who deletes everything with one command deletes the cluster a moment before or after its
/// streams; a stream whose deletion does not end keeps the cluster for a minute at most.
fn awaits(cluster: &FelixCluster, streams: &[FelixStream], now: Timestamp) -> bool {
    let Some(deleted) = &cluster.metadata.deletion_timestamp else {
        return false;
    };
    // Negative where the API server's clock is ahead.
    let since = now.duration_since(deleted.0).abs();
    let leaving = |stream: &FelixStream| stream.metadata.deletion_timestamp.is_some();
    streams.iter().any(|stream| {
        since
            < if leaving(stream) {
                LEAVING_STREAM
            } else {
                OTHER_STREAM
            }
    })
}

/// Does what the policy asks for an object that is being deleted. May be interrupted anywhere.
pub(crate) async fn finish(context: &Context, observed: &Observed) -> Result<Farewell, kube::Error> {
    let cluster = &observed.cluster;
    if !finalizer::is_on(cluster) {
        return Ok(Farewell::Done);
    }
    if cluster.spec.storage.deletion_policy == DeletionPolicy::Delete {
        let namespace = observed.names.namespace();
        // The StatefulSet first: it would make its claims anew.
        if let Some(stateful_set) = &observed.workload.stateful_set {
            let api: Api<StatefulSet> = context.api(namespace);
            delete_same(&api, stateful_set, PropagationPolicy::Background).await?;
            return Ok(Farewell::Waiting);
        }
        if !observed.workload.pods.is_empty() {
            let pods: Api<Pod> = context.api(namespace);
            for pod in observed.workload.pods.iter().filter(|pod| is_forsaken(pod)) {
                delete_same(&pods, pod, PropagationPolicy::Background).await?;
            }
            return Ok(Farewell::Waiting);
        }
        let id = identify_to_delete(observed);
        let claims: Api<PersistentVolumeClaim> = context.api(namespace);
        for claim in claims_of(&observed.workload, &id) {
            delete_same(&claims, claim, PropagationPolicy::Background).await?;
        }
        if let Some(ca) = &observed.ca {
            let secrets: Api<Secret> = context.api(namespace);
            delete_same(&secrets, ca, PropagationPolicy::Background).await?;
        }
    } else if awaits(
        cluster,
        &streams_to_delete(context, cluster).await?,
        Timestamp::now(),
    ) {
        return Ok(Farewell::WaitingForStreams);
    }
    finalizer::keep(context, &mut cluster.clone(), false).await?;
    Ok(Farewell::Done)
}

/// Whether nobody else will delete a pod: a correction of the storage has orphaned it and was not finished.
fn is_forsaken(pod: &Pod) -> bool {
    let mut owners = pod.owner_references().iter();
    !restart::is_leaving(pod) && !owners.any(|owner| owner.controller == Some(true))
}

/// The claims of this very cluster; those of another one with the same name stay.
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
        let (stays, goes) = (stream(&Value::Null), stream(&deleted));
        for (now, for_one_that_stays, for_one_that_goes) in [
            ("2026-01-01T00:00:09Z", true, true),
            ("2026-01-01T00:00:14Z", true, true),
            ("2026-01-01T00:00:15Z", false, true),
            ("2026-01-01T00:01:10Z", false, false),
            // The clocks of operator and API server have nothing to do with each other.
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
