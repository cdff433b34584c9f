//! Makes one cluster of several brokers: asks them what they see, has the first one found it, and has it forget members whose
//! volume was replaced. The brokers join by themselves.

mod views;

use futures::future::join_all;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;

pub(crate) use self::views::Views;
use super::{
    access::{Credentials, credentials, endpoint},
    build::has_peers,
    dereference::Observed,
    restart::is_leaving,
    validate::ValidatedCluster,
};
use crate::{broker_api::BrokerApi, brokers::ClusterView, context::Context, names::ClusterNames};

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
                brokers.push((pod.name_any(), api));
                views.by_pod.insert(pod.name_any(), view);
            }
            Err(failure) => views.failure = Some(failure),
        }
    }
    if !may_write {
        return Ok(views);
    }
    let broker_in = |pod: &str| brokers.iter().find(|(name, _)| name == pod);
    if let Some((pod, view)) = views.of_majority()
        && let Some((_, api)) = broker_in(pod)
    {
        forget_replaced(context, observed, api, view).await;
    }
    if let Some((pod, api)) = views.founder(cluster).and_then(|pod| broker_in(&pod)) {
        match api.found_cluster().await {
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
    let view = api.cluster().await;
    context.silences.heed(&api.endpoint().pod, view.as_ref().err());
    Ok((api, view.map_err(|error| error.to_string())?))
}

/// A member with durable shards stays, because its volume may be found again. Only a person gives records up.
async fn forget_replaced(context: &Context, observed: &Observed, broker: &BrokerApi, view: &ClusterView) {
    let Some(member) = view.replaced().find(|member| member.durable_shards == 0) else {
        return;
    };
    match broker.forget_member(&member.id).await {
        Ok(()) => {
            let note = format!(
                "pod {} has a new volume, so the cluster has forgotten broker {}",
                member.name, member.id
            );
            context
                .events
                .normal(&observed.cluster, "BrokerForgotten", note)
                .await;
        }
        Err(error) => tracing::info!(broker = member.id, %error, "a replaced broker is not forgotten yet"),
    }
}
