//! Tells each team how far its consumer groups are and who loses its records, in an annotation of its copy of the CA bundle. A team may not use the admin API.
//!
//! This runs beside the reconciles, because it takes one request for each stream, and a restart or a change of members must not
//! wait for that.

use std::time::Duration;

use felix_admin::Stream;
use felix_crds::FelixCluster;
use futures::future::join_all;
use k8s_openapi::api::core::v1::{ConfigMap, Namespace};
use kube::{Api, ResourceExt, api::ListParams, runtime::reflector::Store};
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::{
    collector::{GroupCollector, KnownNamespaces, namespace_of},
    recorded,
};
use crate::{
    brokers::api::BrokerApi,
    cluster::{any_broker, certificates::ca_copies::is_copy_of},
    k8s::{
        apply::merge_patch,
        names::{ClusterNames, GROUPS, GROUPS_CHANGED_AT},
        stores::Guarded,
    },
    runtime::{
        context::{Context, WatchTarget},
        controllers::with_timeout,
        retry::ReconcileError,
        status::now,
    },
};

/// Time between two rounds. Each round writes once for each team whose numbers have changed.
const PAUSE: Duration = Duration::from_secs(30);
/// Time after which a round asks for no further stream of a cluster.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// Time for all the work on one cluster, for which the other clusters wait.
const CLUSTER_TIMEOUT: Duration = Duration::from_secs(120);
/// Maximum number of concurrent requests to a broker.
const MAX_REQUESTS: usize = 4;

/// Reports on the clusters of a target until it is dropped.
pub(crate) async fn run(context: &Context, target: &WatchTarget, clusters: Store<Guarded<FelixCluster>>) {
    loop {
        sleep(PAUSE).await;
        let mut shared = Vec::new();
        for object in clusters.state() {
            let Ok(cluster) = &object.0 else { continue };
            if cluster.spec.teams.is_empty() || !context.allows_teams(&cluster.name_any()) {
                continue;
            }
            shared.push(names_of(cluster));
            if let Err(error) = with_timeout(CLUSTER_TIMEOUT, Box::pin(report(context, cluster))).await {
                tracing::info!(cluster = cluster.name_any(), %error, "the teams' groups were not reported");
            }
        }
        context
            .abandoned_groups
            .lock()
            .retain(|names, _| !target.covers(names.namespace()) || shared.contains(names));
    }
}

/// One round for one cluster. While no broker responds, the teams get an incomplete report, so that old numbers mislead nobody.
pub(crate) async fn report(context: &Context, cluster: &FelixCluster) -> Result<(), ReconcileError> {
    let names = names_of(cluster);
    let teams = Vec::from_iter(recorded(cluster).iter().map(|team| team.name.clone()));
    let mut collector = GroupCollector::new(KnownNamespaces::default(), &teams);
    if let Some(broker) = any_broker(context, &names, None).await?
        && let Ok(list) = broker.streams().await
    {
        collector = GroupCollector::new(namespaces(context, cluster, &list.streams).await?, &teams);
        read_groups(&broker, &list.streams, &mut collector).await;
        if let Ok(clients) = broker.clients().await {
            collector.add_losses(&clients, &list.streams);
        }
        context
            .abandoned_groups
            .lock()
            .insert(names.clone(), collector.abandoned.clone());
    } else {
        collector.is_complete = false;
    }
    for team in &teams {
        // A policy in one namespace must not keep the other teams from their reports.
        if let Err(error) = write(context, &names, team, collector.report(team)).await {
            tracing::info!(team, %error, "a team's groups were not reported");
        }
    }
    Ok(())
}

async fn namespaces(
    context: &Context,
    cluster: &FelixCluster,
    streams: &[Stream],
) -> Result<KnownNamespaces, kube::Error> {
    let api: Api<Namespace> = Api::all(context.client.clone());
    let existing = api.list(&ListParams::default()).await?;
    let rules = cluster.spec.authentication.access.iter();
    let with_rule = rules.filter_map(|rule| namespace_of(rule.service_account.as_deref()));
    Ok(KnownNamespaces {
        home: cluster.namespace().unwrap_or_default(),
        existing: existing.items.iter().map(ResourceExt::name_any).collect(),
        with_rule: with_rule.map(str::to_owned).collect(),
        with_streams: streams
            .iter()
            .filter_map(|stream| stream.spec.team.clone())
            .collect(),
    })
}

async fn read_groups(broker: &BrokerApi, streams: &[Stream], collector: &mut GroupCollector) {
    let deadline = Instant::now() + READ_TIMEOUT;
    for some in streams.chunks(MAX_REQUESTS) {
        if Instant::now() > deadline {
            collector.is_complete = false;
            return;
        }
        let requests = Vec::from_iter(some.iter().map(|stream| broker.groups(&stream.name)));
        let responses = join_all(requests).await;
        for (stream, response) in some.iter().zip(responses) {
            match response {
                Ok(list) => collector.add(stream, &list),
                // The stream was deleted meanwhile.
                Err(error) if error.is_not_found() => {}
                Err(_) => collector.is_complete = false,
            }
        }
    }
}

async fn write(
    context: &Context,
    names: &ClusterNames,
    team: &str,
    report: String,
) -> Result<(), kube::Error> {
    let api: Api<ConfigMap> = context.api(team);
    let Some(copy) = api.get_opt(&names.ca()).await? else {
        return Ok(());
    };
    if !is_copy_of(names, &copy) || copy.annotations().get(GROUPS) == Some(&report) {
        return Ok(());
    }
    let body = json!({ "metadata": {
        "resourceVersion": copy.resource_version(), "annotations": { GROUPS: report, GROUPS_CHANGED_AT: now() },
    } });
    merge_patch(&api, &names.ca(), &body).await.map(drop)
}

fn names_of(cluster: &FelixCluster) -> ClusterNames {
    ClusterNames::new(cluster.namespace().unwrap_or_default(), cluster.name_any())
}
