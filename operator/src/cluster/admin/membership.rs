//! Membership of a cluster of several brokers, through their admin API: reads their views, bootstraps the cluster, and drains and
//! removes members. The brokers join by themselves.

mod change;
mod loss_consent;
pub(crate) mod single_broker;
mod views;

use felix_admin::MayStop;
use futures::future::join_all;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;

pub(crate) use self::{
    change::{Change, MemberChange, due, next_to_leave},
    loss_consent::LossConsent,
    views::Views,
};
use super::admin_connection::{Credentials, endpoint, explain, unreachable};
use crate::{
    brokers::{
        ClusterView,
        api::{BrokerApi, BrokerApiError},
    },
    cluster::{
        build::has_peers,
        observed::Observed,
        restarts::restart::{is_ready, is_terminating},
    },
    k8s::names::ClusterNames,
    runtime::context::Context,
};

/// Asks each broker with peers for its view of the cluster, and whether it may stop. A single broker gets no request.
pub(crate) async fn observe(
    context: &Context,
    names: &ClusterNames,
    pods: &[Pod],
    credentials: &Credentials,
) -> Views {
    let mut views = Views::default();
    let pods: Vec<&Pod> = pods.iter().filter(|pod| can_be_asked(pod)).collect();
    let responses = join_all(pods.iter().map(|pod| ask(context, pod, names, credentials))).await;
    for (pod, response) in pods.iter().zip(responses) {
        match response {
            Ok((api, view)) => {
                views.apis.insert(pod.name_any(), api);
                views.by_pod.insert(pod.name_any(), view);
            }
            Err(failure) => views.failure = Some(failure),
        }
    }
    let consents = pods
        .iter()
        .filter_map(|pod| Some(consent(pod, views.apis.get(&pod.name_any())?)));
    views.consenting = join_all(consents).await.into_iter().flatten().collect();
    views
}

/// Lets the broker in `pod` bootstrap the cluster, and records the result in `views`.
pub(crate) async fn bootstrap(context: &Context, observed: &Observed, pod: &str, views: &mut Views) {
    let Some(api) = views.apis.get(pod) else { return };
    match api.bootstrap_cluster().await.map(ClusterView::from) {
        Ok(view) => {
            views.by_pod.insert(pod.to_owned(), view);
            let note = format!("pod {pod} has bootstrapped the cluster");
            context.events.normal(&observed.cluster, "Founded", note).await;
        }
        Err(error) => views.bootstrap_error = Some(error.to_string()),
    }
}

/// A broker responds once it has passed its startup probe, long before it is ready.
fn can_be_asked(pod: &Pod) -> bool {
    let mut containers = pod
        .status
        .iter()
        .flat_map(|status| status.container_statuses.iter().flatten());
    has_peers(pod.spec.as_ref())
        && !is_terminating(pod)
        && containers.any(|container| container.started == Some(true))
}

async fn ask(
    context: &Context,
    pod: &Pod,
    names: &ClusterNames,
    credentials: &Credentials,
) -> Result<(BrokerApi, ClusterView), String> {
    let endpoint = endpoint(pod, context.admin_port, names, credentials);
    let endpoint = endpoint.ok_or_else(|| format!("pod {} has no address", pod.name_any()))?;
    if let Some(error) = context.backoff.last_error(&endpoint.pod) {
        return Err(unreachable(error));
    }
    let api = BrokerApi::new(endpoint).map_err(|error| error.to_string())?;
    let view = api.view().await;
    context.backoff.record(&api.endpoint().pod, view.as_ref().err());
    Ok((api, view.map_err(|error| explain(&error, names))?))
}

/// The name of the pod, unless its broker objects to being stopped.
async fn consent(pod: &Pod, broker: &BrokerApi) -> Option<String> {
    if !is_ready(pod) {
        return None;
    }
    let reason = match broker.may_stop().await {
        Ok(MayStop { may_stop: true, .. }) => return Some(pod.name_any()),
        Ok(MayStop { reason, .. }) => reason.unwrap_or_default(),
        Err(error) => error.to_string(),
    };
    tracing::info!(pod = pod.name_any(), reason, "a broker may not stop now");
    None
}

/// Makes at most one change, because the views are stale after it. For the same reason it then withdraws all consents to stop.
/// Only drains begin together, so that no shard moves to a broker that leaves too.
pub(crate) async fn change_members(
    context: &Context,
    observed: &Observed,
    pod: &str,
    changes: &[MemberChange],
    views: &mut Views,
) {
    let Some(broker) = views.apis.get(pod) else { return };
    let mut refusals = Vec::new();
    let mut changes = changes.iter().peekable();
    while let Some(member) = changes.next() {
        let change = member.change;
        let response = match change {
            Change::Drain | Change::RebuildReplicas => broker.set_draining(&member.id, true).await,
            Change::Undrain => broker.set_draining(&member.id, false).await,
            Change::Remove | Change::RemoveMarked | Change::Forget => broker.remove_member(&member.id).await,
            Change::Replace => broker.remove_lost_member(&member.id).await,
        };
        match response {
            Err(BrokerApiError::Rejected {
                status: 422,
                body: refusal,
                ..
            }) => {
                refusals.push((change, refusal.message));
                continue;
            }
            Err(error) => {
                tracing::info!(broker = member.id, ?change, %error, "a change of the membership has failed, and will be retried")
            }
            Ok(()) => publish_event(context, observed, member).await,
        }
        views.consenting.clear();
        if change != Change::Drain || changes.peek().is_none_or(|next| next.change != Change::Drain) {
            break;
        }
    }
    views.refusals = refusals;
}

async fn publish_event(context: &Context, observed: &Observed, member: &MemberChange) {
    let change = member.change;
    let (reason, what) = match change {
        Change::Drain => ("BrokerDraining", "gives its shards to the others"),
        Change::Undrain => ("BrokerKept", "stays, and takes shards again"),
        Change::Remove => ("BrokerRemoved", "has left the cluster; its claim is kept"),
        Change::RemoveMarked => (
            "BrokerRemoved",
            "has left the cluster; its marked claim is deleted next",
        ),
        Change::Forget => (
            "BrokerForgotten",
            "is removed from the cluster, because the pod has a new volume",
        ),
        Change::RebuildReplicas => (
            "BrokerAwaited",
            "stays a member, because its volume has durable shards and may return. Its quorum replicas are rebuilt",
        ),
        Change::Replace => (
            "BrokerReplaced",
            "is replaced, because the pod has another volume. Its quorum replicas are rebuilt, and any durable shards start empty",
        ),
    };
    let note = format!("broker {} of pod {} {what}", member.id, member.pod);
    if change == Change::Replace {
        context.events.warning(&observed.cluster, reason, note).await;
    } else {
        context.events.normal(&observed.cluster, reason, note).await;
    }
}
