//! Reads Kubernetes events and StorageClasses to explain in the status why a claim is unbound or still expanding, or a pod is
//! missing.

use k8s_openapi::api::core::v1::{Event, PersistentVolumeClaim};
use kube::{ResourceExt, api::ListParams};

use super::{
    observed::Workload,
    validated::ValidatedCluster,
    volumes::{
        expansion::{Class, Size, class, size},
        storage::is_bound,
    },
};
use crate::{k8s::api_error::is_forbidden, runtime::context::Context};

/// What Kubernetes reports about unbound claims and missing pods.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Explanations {
    /// The StorageClass of an unbound claim, if that class does not exist.
    pub(crate) unknown_class: Option<String>,
    /// The latest event of a claim that is unbound or expanding.
    pub(crate) claim_event: Option<String>,
    /// The latest FailedCreate event of the StatefulSet.
    pub(crate) pod_refused: Option<String>,
}

/// Makes no request while all claims are bound and large enough, and all pods exist.
pub(crate) async fn gather(
    context: &Context,
    cluster: &ValidatedCluster,
    workload: &Workload,
) -> Result<Explanations, kube::Error> {
    let namespace = cluster.names.namespace();
    let mut explanations = Explanations::default();
    let expands = |claim: &PersistentVolumeClaim| {
        matches!(size(claim, cluster.storage.size_bytes), Size::UnderWay { .. })
    };
    if let Some(claim) = workload
        .claims
        .iter()
        .find(|claim| !is_bound(claim) || expands(claim))
    {
        if !is_bound(claim) {
            explanations.unknown_class = unknown_class(context, claim).await?;
        }
        let about = About {
            kind: "PersistentVolumeClaim",
            uid: claim.uid(),
            only: None,
        };
        explanations.claim_event = last_event(context, namespace, &about).await?;
    }
    if workload.pods.len() < cluster.pods().count()
        && let Some(stateful_set) = &workload.stateful_set
    {
        let about = About {
            kind: "StatefulSet",
            uid: stateful_set.uid(),
            only: Some("FailedCreate"),
        };
        explanations.pod_refused = last_event(context, namespace, &about).await?;
    }
    Ok(explanations)
}

async fn unknown_class(
    context: &Context,
    claim: &PersistentVolumeClaim,
) -> Result<Option<String>, kube::Error> {
    let name = claim
        .spec
        .as_ref()
        .and_then(|spec| spec.storage_class_name.clone())
        .unwrap_or_default();
    if name.is_empty() {
        return Ok(None);
    }
    Ok(match class(context, &name).await? {
        Class::Missing => Some(name),
        Class::Found(_) | Class::Hidden => None,
    })
}

/// Whether Kubernetes has reported that a claim gets its volume only once a pod uses it.
pub(crate) async fn has_awaited_consumer(
    context: &Context,
    claim: &PersistentVolumeClaim,
) -> Result<bool, kube::Error> {
    let about = About {
        kind: "PersistentVolumeClaim",
        uid: claim.uid(),
        only: Some("WaitForFirstConsumer"),
    };
    let namespace = claim.namespace().unwrap_or_default();
    Ok(last_event(context, &namespace, &about).await?.is_some())
}

/// A filter for events.
struct About<'a> {
    kind: &'a str,
    /// The object's uid. Events of an earlier object with the same name do not count.
    uid: Option<String>,
    /// Only events with this reason.
    only: Option<&'a str>,
}

/// The text of the newest event about an object.
async fn last_event(
    context: &Context,
    namespace: &str,
    about: &About<'_>,
) -> Result<Option<String>, kube::Error> {
    let mut fields = format!(
        "involvedObject.kind={},involvedObject.uid={}",
        about.kind,
        about.uid.as_deref().unwrap_or_default()
    );
    if let Some(reason) = about.only {
        fields += &format!(",reason={reason}");
    }
    let events = match context
        .api::<Event>(namespace)
        .list(&ListParams::default().fields(&fields))
        .await
    {
        Err(error) if is_forbidden(&error) => return Ok(None),
        result => result?.items,
    };
    let newest = events
        .into_iter()
        .filter(|event| event.message.is_some())
        .max_by_key(|event| {
            let time = event.last_timestamp.as_ref().map(|time| time.0);
            time.or_else(|| event.event_time.as_ref().map(|time| time.0))
        });
    Ok(newest.and_then(|event| event.message))
}
