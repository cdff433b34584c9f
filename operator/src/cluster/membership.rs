//! Makes one cluster of several brokers: asks them what they see, has the first one found it, and has it drain and remove members.
//! The brokers join by themselves.

mod change;
mod views;

use felix_admin::{MayStop, Member};
use futures::future::join_all;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;

pub(crate) use self::{
    change::{Change, next_to_leave},
    views::Views,
};
use super::{
    admin_connection::{Credentials, credentials, endpoint},
    build::has_peers,
    observed::Observed,
    restart::{is_leaving, is_ready},
    validated::ValidatedCluster,
};
use crate::{
    broker_api::{BrokerApi, BrokerApiError},
    brokers::ClusterView,
    k8s::names::ClusterNames,
    runtime::context::Context,
};

/// Asks all brokers that have peers, and takes the next step if it `may_write`. A single broker is not asked anything.
pub(super) async fn keep(
    context: &Context,
    observed: &Observed,
    cluster: &ValidatedCluster,
    pods: &[Pod],
    may_write: bool,
) -> Result<Views, kube::Error> {
    let mut views = Views::default();
    let pods: Vec<&Pod> = pods.iter().filter(|pod| can_be_asked(pod)).collect();
    if pods.is_empty() {
        return Ok(views);
    }
    let Some(credentials) = credentials(context, &cluster.names).await? else {
        return Ok(views);
    };
    let answers = join_all(
        pods.iter()
            .map(|pod| ask(context, pod, &cluster.names, &credentials)),
    )
    .await;
    let mut brokers = Vec::new();
    for (pod, answer) in pods.iter().zip(answers) {
        match answer {
            Ok((api, view)) => {
                brokers.push((*pod, api));
                views.by_pod.insert(pod.name_any(), view);
            }
            Err(failure) => views.failure = Some(failure),
        }
    }
    let consents = join_all(brokers.iter().map(|(pod, api)| consent(pod, api))).await;
    views.consenting = consents.into_iter().flatten().collect();
    if !may_write {
        return Ok(views);
    }
    let broker_in = |name: &str| Some(&brokers.iter().find(|(pod, _)| pod.name_any() == name)?.1);
    if let Some(api) = views.of_majority().and_then(|(pod, _)| broker_in(pod)) {
        change_members(context, observed, cluster, api, &mut views).await;
    }
    if let Some(pod) = views.founder(cluster)
        && let Some(api) = broker_in(&pod)
    {
        match api.bootstrap_cluster().await.map(ClusterView::from) {
            Ok(view) => {
                views.by_pod.insert(pod.clone(), view);
                let note = format!("pod {pod} has founded the cluster");
                context.events.normal(&observed.cluster, "Founded", note).await;
            }
            Err(error) => views.not_founded = Some(error.to_string()),
        }
    }
    Ok(views)
}

/// A broker answers once it has passed its startup probe, long before it is ready.
fn can_be_asked(pod: &Pod) -> bool {
    let mut containers = pod
        .status
        .iter()
        .flat_map(|status| status.container_statuses.iter().flatten());
    has_peers(pod.spec.as_ref())
        && !is_leaving(pod)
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
    if let Some(error) = context.silences.of(&endpoint.pod) {
        return Err(error);
    }
    let api = BrokerApi::new(endpoint).map_err(|error| error.to_string())?;
    let view = api.view().await;
    context.silences.heed(&api.endpoint().pod, view.as_ref().err());
    Ok((api, view.map_err(|error| error.to_string())?))
}

/// The name of the pod, unless its broker objects to being stopped.
async fn consent(pod: &Pod, broker: &BrokerApi) -> Option<String> {
    if !is_ready(pod) {
        return None;
    }
    let reason = match broker.may_stop().await {
        // A broker that does not know the question has no quorum shards.
        Ok(MayStop { may_stop: true, .. }) | Err(BrokerApiError::Rejected { status: 404, .. }) => {
            return Some(pod.name_any());
        }
        Ok(MayStop { reason, .. }) => reason.unwrap_or_default(),
        Err(error) => error.to_string(),
    };
    tracing::info!(pod = pod.name_any(), reason, "a broker may not stop now");
    None
}

/// Makes one change at most, because the views are out of date after it.
async fn change_members(
    context: &Context,
    observed: &Observed,
    cluster: &ValidatedCluster,
    broker: &BrokerApi,
    views: &mut Views,
) {
    let mut refusals = Vec::new();
    for (change, member) in change::due(cluster, views) {
        let answer = match change {
            Change::Drain => broker.set_draining(&member.id, true).await,
            Change::Undrain => broker.set_draining(&member.id, false).await,
            Change::Remove | Change::Forget => broker.remove_member(&member.id).await,
            Change::Replace => broker.remove_lost_member(&member.id).await,
        };
        match answer {
            Err(BrokerApiError::Rejected {
                status: 422,
                body: refusal,
                ..
            }) => {
                refusals.push((change, refusal.message));
                continue;
            }
            Err(error) => {
                tracing::info!(broker = member.id, ?change, %error, "a change of members is tried again later")
            }
            Ok(()) => tell(context, observed, change, member).await,
        }
        views.consenting.clear();
        break;
    }
    views.refusals = refusals;
}

async fn tell(context: &Context, observed: &Observed, change: Change, member: &Member) {
    let (reason, what) = match change {
        Change::Drain => ("BrokerDraining", "gives its shards to the others"),
        Change::Undrain => ("BrokerKept", "stays, and takes shards again"),
        Change::Remove => ("BrokerRemoved", "has left the cluster; its claim is kept"),
        Change::Forget => (
            "BrokerForgotten",
            "is forgotten, because the pod has a new volume",
        ),
        Change::Replace => (
            "BrokerReplaced",
            "has lost its volume and is replaced. Its quorum shards are copied again, and its durable shards begin anew",
        ),
    };
    let note = format!("broker {} of pod {} {what}", member.id, member.name);
    if change == Change::Replace {
        context.events.warning(&observed.cluster, reason, note).await;
    } else {
        context.events.normal(&observed.cluster, reason, note).await;
    }
}
