//! Asks the ready brokers for their version, UDP buffers, links, log health and streams. It only reads.

use std::collections::BTreeMap;

use felix_admin::{BrokerInfo, Limits, Mode, Storage, StreamList};
use felix_crds::{BrokerStatus, FelixCluster, UdpBufferSpec};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;

use super::{
    admin_connection::{Credentials, endpoint, explain, unreachable},
    membership::Views,
};
use crate::{
    brokers::{api::BrokerApi, convert, version},
    cluster::{observed::Observed, restarts::restart::is_ready, validated::ValidatedCluster},
    k8s::names::ClusterNames,
    runtime::context::Context,
};

/// What the ready brokers report about themselves.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reports {
    /// A ready broker that does not respond keeps its entry from the previous status.
    pub(crate) brokers: Vec<BrokerStatus>,
    /// By the pod of each broker with peers that responds but is not ready, its version.
    pub(crate) unready_versions: BTreeMap<String, String>,
    /// The state of the logs, from each broker that has responded and has any.
    pub(crate) storage: Vec<Storage<u64>>,
    /// By the pod of each broker whose volume is full, its largest stream.
    pub(crate) full_volumes: BTreeMap<String, Option<String>>,
    /// By the pod of each broker that has responded, the peers to which it sends records over UDP.
    pub(crate) peers_over_udp: BTreeMap<String, Vec<String>>,
    /// Why a broker did not respond, with the remedy.
    pub(crate) failure: Option<String>,
    /// All streams, if they could be listed.
    pub(crate) streams: Option<StreamList>,
    /// The broker that the operator configures: one that has responded, if possible on the side of the majority.
    pub(crate) reached: Option<Reached>,
}

impl Reports {
    /// The pod and the version of a broker that is too old. The operator then changes nothing through the admin API.
    pub(crate) fn too_old(&self) -> Option<(&String, &String)> {
        let ready = self.brokers.iter().map(|broker| (&broker.pod, &broker.version));
        let mut all = ready.chain(&self.unready_versions);
        all.find(|(_, version)| version::is_too_old(version))
    }

    /// A broker whose node grants smaller UDP buffers than it requests.
    pub(crate) fn clamped(&self) -> Option<&BrokerStatus> {
        let mut brokers = self.brokers.iter();
        brokers.find(|broker| broker.udp_buffers.receive.is_clamped() || broker.udp_buffers.send.is_clamped())
    }

    /// The name of a stream whose restore runs, or was abandoned.
    pub(crate) fn unfinished_restore(&self) -> Option<&str> {
        self.streams.as_ref()?.restoring.first().map(String::as_str)
    }

    /// The sentences to add to a message about a drain, if a restore may hold it up. The brokers do not say where its shards are.
    pub(crate) fn note_on_drain(&self) -> String {
        let Some(name) = self.unfinished_restore() else {
            return String::new();
        };
        format!(
            ". Stream {name} is being restored, and a broker with one of its shards cannot leave before that has ended. If no Job restores \
             it any more, cancel it with `kubectl felix streams delete {name}`"
        )
    }

    /// Whether the spec sets a buffer size that a broker does not get.
    pub(crate) fn lacks_buffers(&self, cluster: &ValidatedCluster) -> bool {
        cluster.udp_buffers != UdpBufferSpec::default() && self.clamped().is_some()
    }
}

/// A broker that has just responded.
#[derive(Clone, Debug)]
pub(crate) struct Reached {
    /// Its admin API.
    pub(crate) api: BrokerApi,
    /// Its authentication mode.
    pub(crate) mode: Mode,
    /// The limits of its cluster.
    pub(crate) limits: Limits,
    /// The release that its stored formats need.
    pub(crate) finalized_release: String,
}

/// A new spec may revoke a permission, which must not wait for a back-off.
pub(crate) fn reset_backoff_for_new_spec(context: &Context, cluster: &FelixCluster, pods: &[Pod]) {
    let observed_generation = cluster
        .status
        .as_ref()
        .and_then(|status| status.observed_generation);
    if observed_generation != cluster.metadata.generation {
        for pod in pods {
            context.backoff.record(&pod.uid().unwrap_or_default(), None);
        }
    }
}

/// Queries each ready broker, and lists the streams at one of them.
pub(crate) async fn observe(
    context: &Context,
    observed: &Observed,
    pods: &[Pod],
    views: &Views,
    credentials: &Credentials,
) -> Reports {
    let cluster = &observed.cluster;
    let names = &observed.names;
    let previous_report = |pod: &str| {
        cluster
            .status
            .as_ref()
            .and_then(|status| status.brokers.iter().find(|broker| broker.pod == pod))
            .cloned()
    };
    let mut reports = Reports::default();
    for pod in pods.iter().filter(|pod| is_ready(pod)) {
        let name = pod.name_any();
        match ask(context, pod, names, credentials).await {
            Some(Ok((info, api))) => {
                if reports.reached.is_none() || views.of_majority().is_some_and(|(pod, _)| *pod == name) {
                    reports.reached = Some(Reached {
                        api,
                        mode: info.authentication.unwrap_or_default(),
                        limits: info.limits.unwrap_or_default(),
                        finalized_release: info.finalized_release.unwrap_or_default(),
                    });
                }
                if info.storage.as_ref().is_some_and(|storage| storage.full) {
                    reports.full_volumes.insert(name.clone(), info.largest_stream);
                }
                reports.storage.extend(info.storage);
                reports.peers_over_udp.insert(name.clone(), info.peers_over_udp);
                reports.brokers.push(BrokerStatus {
                    id: info.broker_id,
                    pod: name,
                    version: info.version,
                    udp_buffers: convert::udp_buffers(info.udp_buffers),
                });
            }
            Some(Err(error)) => {
                reports.failure = Some(error);
                reports.brokers.extend(previous_report(&name));
            }
            None => reports.brokers.extend(previous_report(&name)),
        }
    }
    let unready = pods.iter().filter(|pod| !is_ready(pod));
    for pod in unready.filter(|pod| views.by_pod.contains_key(&pod.name_any())) {
        if let Some(Ok((info, _))) = ask(context, pod, names, credentials).await {
            reports.unready_versions.insert(pod.name_any(), info.version);
        }
    }
    if let Some(reached) = &reports.reached {
        reports.streams = reached.api.streams().await.ok();
    }
    if reports.too_old().is_some() {
        reports.reached = None;
    }
    reports
}

/// `None`: the pod has no address yet.
async fn ask(
    context: &Context,
    pod: &Pod,
    names: &ClusterNames,
    credentials: &Credentials,
) -> Option<Result<(BrokerInfo, BrokerApi), String>> {
    let endpoint = endpoint(pod, context.admin_port, names, credentials)?;
    let name = pod.name_any();
    let uid = pod.uid().unwrap_or_default();
    if let Some(error) = context.backoff.last_error(&uid) {
        return Some(Err(unreachable(error)));
    }
    let response = match BrokerApi::new(endpoint) {
        Ok(api) => api.broker().await.map(|info| (info, api)),
        Err(error) => Err(error),
    };
    context.backoff.record(&uid, response.as_ref().err());
    Some(response.map_err(|error| {
        tracing::warn!(pod = name, %error, "a broker does not respond");
        explain(&error, names)
    }))
}
