//! `spec.storage.replaceLostVolumes`: finds local volumes whose node is gone, and deletes their claims. `decision.rs` says when.
//!
//! The pod then gets an empty volume and joins as a new broker, and `membership` gives the former broker up.

mod decision;
mod facts;
mod vacancy;

use std::collections::BTreeMap;

use felix_admin::MayStop;
use futures::future::join_all;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::{Client, ResourceExt, api::PropagationPolicy};

use self::facts::{Consent, Location, Vacancy};
pub(crate) use self::{
    decision::{Deletion, decide, missing_nodes},
    facts::{VolumeFacts, pinned_host},
};
use super::storage::{is_bound, is_terminating};
use crate::{
    cluster::{
        admin::membership::Views, observed::Observed, restarts::restart::is_unscheduled, state::ClusterState,
        validated::ValidatedCluster,
    },
    k8s::{
        apply::delete_unchanged,
        nodes::{self, Lookup},
    },
    runtime::{clock, context::Context},
};

/// Reads what the decision needs besides `state`. It sends no request unless the spec has the field.
pub(crate) async fn observe(
    context: &Context,
    observed: &Observed,
    cluster: &ValidatedCluster,
    state: &ClusterState,
) -> VolumeFacts {
    if observed.cluster.spec.storage.replace_lost_volumes.is_none() {
        return VolumeFacts::default();
    }
    // The brokers may take seconds to respond. The Nodes come last, so that a deletion follows their response at once.
    let consents = consents(&state.views).await;
    let (Ok(vacancy) | Err(vacancy)) = find_vacancy(&context.client, cluster, state).await;
    let locations = (0..cluster.replicas).map(async |ordinal| {
        let location = match state.workload.claim(&cluster.names.claim(ordinal)) {
            Some(claim) => locate(&context.client, claim).await,
            None => Location::NoVolume,
        };
        (ordinal, location)
    });
    VolumeFacts {
        locations: join_all(locations).await.into_iter().collect(),
        consents,
        vacancy,
        read_at: clock::now(),
    }
}

/// Asks a broker of the majority about each member that is down.
async fn consents(views: &Views) -> BTreeMap<String, Consent> {
    let Some((broker, (_, view))) = views.api_of_majority().zip(views.of_majority()) else {
        return BTreeMap::new();
    };
    let down = view.brokers.iter().filter(|member| !member.up);
    let consents = down.map(async |member| {
        let consent = match broker.member_may_stop(&member.id).await {
            Ok(MayStop { may_stop: true, .. }) => Consent::Given,
            Ok(MayStop { reason, .. }) => Consent::Refused(reason.unwrap_or_default()),
            Err(error) => Consent::Refused(error.to_string()),
        };
        (member.id.clone(), consent)
    });
    join_all(consents).await.into_iter().collect()
}

/// Looks for a node and a volume, if a pod with a volume is unscheduled. All pods have the same needs. The error is a failed read.
async fn find_vacancy(
    client: &Client,
    cluster: &ValidatedCluster,
    state: &ClusterState,
) -> Result<Vacancy, Vacancy> {
    let names = &cluster.names;
    let workload = &state.workload;
    let stuck = (0..cluster.replicas).find_map(|ordinal| {
        let pod = workload
            .pod(&names.pod(ordinal))
            .filter(|pod| is_unscheduled(pod))?;
        let claim = workload
            .claim(&names.claim(ordinal))
            .filter(|claim| is_bound(claim))?;
        pod.spec.as_ref().zip(claim.spec.as_ref())
    });
    let Some((pod, claim)) = stuck else {
        return Ok(Vacancy::Absent);
    };
    // Without a class in the spec, the old claim shows the default one.
    let class = cluster
        .storage
        .class
        .as_ref()
        .or(claim.storage_class_name.as_ref());
    let class = class.map_or("", String::as_str);
    if !class.is_empty()
        && found(nodes::storage_class(client, class).await)?.is_some_and(|class| vacancy::is_dynamic(&class))
    {
        return Ok(Vacancy::Found);
    }
    let size_bytes = cluster.storage.size_bytes;
    let free = nodes::list(client, |volume| vacancy::is_free(volume, class, size_bytes)).await;
    let Some(free) = found(free)?.filter(|free| !free.is_empty()) else {
        return Ok(Vacancy::Absent);
    };
    let eligible = nodes::list(client, |node| vacancy::is_eligible(node, pod)).await;
    let exists = vacancy::exists(
        cluster,
        &workload.pods,
        &found(eligible)?.unwrap_or_default(),
        &free,
    );
    Ok(if exists { Vacancy::Found } else { Vacancy::Absent })
}

fn found<T>(lookup: Lookup<T>) -> Result<Option<T>, Vacancy> {
    match lookup {
        Lookup::Found(object) => Ok(Some(object)),
        Lookup::Absent => Ok(None),
        Lookup::Forbidden => Err(Vacancy::Forbidden),
        Lookup::Failed(error) => Err(Vacancy::Unknown(error)),
    }
}

async fn locate(client: &Client, claim: &PersistentVolumeClaim) -> Location {
    let name = claim.spec.as_ref().and_then(|spec| spec.volume_name.as_deref());
    let Some(name) = name.filter(|name| !name.is_empty() && !is_terminating(claim)) else {
        return Location::NoVolume;
    };
    let volume = match nodes::volume(client, name).await {
        Lookup::Found(volume) => volume,
        Lookup::Absent => return Location::NotPinned,
        Lookup::Forbidden => return Location::Forbidden,
        Lookup::Failed(error) => return Location::Unknown(error),
    };
    let Some(host) = pinned_host(&volume, claim) else {
        return Location::NotPinned;
    };
    // A Node of that name counts even without the label. It is also much cheaper to find.
    let mut node = nodes::by_name(client, host).await;
    if node == Lookup::Absent {
        node = nodes::by_host_name(client, host).await;
    }
    match node {
        Lookup::Found(node) if node.creation_timestamp > claim.metadata.creation_timestamp => {
            Location::NewerNode(host.to_owned())
        }
        Lookup::Found(_) => Location::Node,
        Lookup::Absent => Location::MissingNode(host.to_owned()),
        Lookup::Forbidden => Location::Forbidden,
        Lookup::Failed(error) => Location::Unknown(error),
    }
}

/// Carries a deletion out, unless the spec or the object has changed since it was decided.
pub(crate) async fn delete(
    context: &Context,
    observed: &Observed,
    deletion: &Deletion,
) -> Result<(), kube::Error> {
    if !observed.has_current_spec(context).await? {
        return Ok(());
    }
    let namespace = observed.names.namespace();
    match deletion {
        Deletion::Claim { claim, host } => {
            let claims = context.api::<PersistentVolumeClaim>(namespace);
            delete_unchanged(&claims, claim, PropagationPolicy::Background).await?;
            let note = format!(
                "deleted claim {}, because node {host} does not exist. Its pod gets an empty volume",
                claim.name_any()
            );
            context
                .events
                .warning(&observed.cluster, "LostVolumeDeleted", note)
                .await;
            Ok(())
        }
        Deletion::Pod(pod) => {
            delete_unchanged(&context.api::<Pod>(namespace), pod, PropagationPolicy::Background).await
        }
    }
}
