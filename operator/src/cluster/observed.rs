//! Reads a FelixCluster and its objects at the start of a reconcile, from the API server and not from a cache. It writes nothing.

use std::collections::BTreeMap;

use felix_crds::FelixCluster;
use k8s_openapi::{
    ByteString,
    api::{
        apps::v1::StatefulSet,
        core::v1::{ConfigMap, PersistentVolumeClaim, Pod, Secret, Service},
        policy::v1::PodDisruptionBudget,
    },
};
use kube::{Api, ResourceExt, api::ListParams};

use super::restarts::restart::is_ready;
use crate::{
    k8s::names::{CLUSTER_LABEL, ClusterNames, FIELD_MANAGER, MANAGED_BY_LABEL, selector_text, string_map},
    metrics::BrokerPod,
    runtime::{context::Context, retained},
};

/// A cluster's objects before this reconcile has written anything.
#[derive(Clone, Debug)]
pub(crate) struct Observed {
    /// The FelixCluster.
    pub(crate) cluster: FelixCluster,
    /// The names of its objects.
    pub(crate) names: ClusterNames,
    /// CA certificate and key, and every CA that clients may still trust.
    pub(crate) ca: Option<Secret>,
    /// Server certificate and key.
    pub(crate) server_certificate: Option<Secret>,
    /// The user's Secret that `tls.secretName` names.
    pub(crate) own_certificate: Option<Secret>,
    /// Token of the admin API.
    pub(crate) admin_token: Option<Secret>,
    /// The CA bundle for clients. The operator never trusts its content.
    pub(crate) ca_bundle: Option<ConfigMap>,
    /// The Service for clients outside of Kubernetes.
    pub(crate) external_service: Option<Service>,
    /// The disruption budget.
    pub(crate) budget: Option<PodDisruptionBudget>,
    /// The brokers' StatefulSet, pods and claims.
    pub(crate) workload: Workload,
    /// The CAs that the running brokers use, by pod. They are only asked while a CA replacement waits for them.
    pub(crate) broker_trust: Option<BTreeMap<String, BrokerTrust>>,
}

impl Observed {
    /// Reads the FelixCluster again, and returns whether it is still the same object with the same spec.
    pub(crate) async fn has_current_spec(&self, context: &Context) -> Result<bool, kube::Error> {
        let before = &self.cluster;
        let clusters = context.api::<FelixCluster>(self.names.namespace());
        let now = clusters.get_opt(&before.name_any()).await?;
        Ok(now.is_some_and(|now| {
            now.uid() == before.uid() && now.metadata.deletion_timestamp.is_none() && now.spec == before.spec
        }))
    }
}

/// Which CAs a broker uses.
#[derive(Clone, Debug)]
pub(crate) enum BrokerTrust {
    /// Why the broker did not respond.
    NoAnswer(String),
    /// The broker's response.
    Answered {
        /// Whether its certificate is from the newest CA.
        shows_newest: bool,
        /// Whether its pod is made for a cluster of several brokers.
        has_peers: bool,
        /// The fingerprints of the CAs that it accepts from peers. A single broker has none.
        peer_cas: Option<Vec<String>>,
    },
}

/// The brokers' StatefulSet, pods and claims.
#[derive(Clone, Debug, Default)]
pub(crate) struct Workload {
    /// The StatefulSet, if it is ours.
    pub(crate) stateful_set: Option<StatefulSet>,
    /// The pods, by name.
    pub(crate) pods: Vec<Pod>,
    /// The claims, by name.
    pub(crate) claims: Vec<PersistentVolumeClaim>,
}

impl Workload {
    /// The pod with this name.
    pub(crate) fn pod(&self, name: &str) -> Option<&Pod> {
        self.pods.iter().find(|pod| pod.name_any() == name)
    }

    /// The claim with this name.
    pub(crate) fn claim(&self, name: &str) -> Option<&PersistentVolumeClaim> {
        self.claims.iter().find(|claim| claim.name_any() == name)
    }
}

/// Reads a cluster. `None`: the object is gone.
pub(crate) async fn read_cluster(
    context: &Context,
    namespace: &str,
    name: &str,
) -> Result<Option<Observed>, kube::Error> {
    let Some(cluster) = context.api::<FelixCluster>(namespace).get_opt(name).await? else {
        return Ok(None);
    };
    let names = ClusterNames::new(namespace, name);
    let secrets: Api<Secret> = context.api(namespace);
    let services: Api<Service> = context.api(namespace);
    let budgets: Api<PodDisruptionBudget> = context.api(namespace);
    Ok(Some(Observed {
        ca: ours(secrets.get_opt(&names.ca()).await?, name)
            .filter(|ca| !retained::has_other_owner(ca, cluster.metadata.uid.as_deref().unwrap_or_default())),
        server_certificate: ours(secrets.get_opt(&names.server_certificate()).await?, name),
        own_certificate: match &cluster.spec.tls.secret_name {
            Some(name) => secrets.get_opt(name).await?,
            None => None,
        },
        admin_token: ours(secrets.get_opt(&names.admin_token()).await?, name),
        ca_bundle: ours(
            context.api::<ConfigMap>(namespace).get_opt(&names.ca()).await?,
            name,
        ),
        external_service: ours(services.get_opt(&names.external_service()).await?, name),
        budget: ours(budgets.get_opt(&names.broker()).await?, name),
        workload: workload(context, &names).await?,
        broker_trust: None,
        cluster,
        names,
    }))
}

/// Reads StatefulSet, pods and claims. The metrics get the pods from here, so they stay true if a later step fails.
pub(crate) async fn workload(context: &Context, names: &ClusterNames) -> Result<Workload, kube::Error> {
    let namespace = names.namespace();
    let of_cluster = selector_text(&string_map([(CLUSTER_LABEL, names.cluster())]));
    let brokers = ListParams::default().labels(&selector_text(&names.selector()));
    let mut pods = context.api::<Pod>(namespace).list(&brokers).await?.items;
    pods.retain(|pod| is_broker(pod, names));
    pods.sort_by_key(ResourceExt::name_any);
    context
        .metrics
        .brokers
        .observe(names, pods.iter().map(broker_pod));
    // The StatefulSet's claims have the label and the name; those that a user has created in advance have only the name. A claim
    // with only the label is somebody's clone, which must not be touched.
    let claims: Api<PersistentVolumeClaim> = context.api(namespace);
    let mut found = claims
        .list(&ListParams::default().labels(&of_cluster))
        .await?
        .items;
    found.retain(|claim| names.is_claim(&claim.name_any()));
    let others = pods
        .iter()
        .filter_map(|pod| names.ordinal(&pod.name_any()))
        .filter(|ordinal| *ordinal > 0);
    let expected: Vec<String> = others.chain([0]).map(|ordinal| names.claim(ordinal)).collect();
    for name in expected {
        if !found.iter().any(|claim| claim.name_any() == name) {
            found.extend(claims.get_opt(&name).await?);
        }
    }
    found.sort_by_key(ResourceExt::name_any);
    let sets: Api<StatefulSet> = context.api(namespace);
    Ok(Workload {
        stateful_set: ours(sets.get_opt(&names.broker()).await?, names.cluster()),
        pods,
        claims: found,
    })
}

fn broker_pod(pod: &Pod) -> (String, BrokerPod) {
    let state = BrokerPod {
        node: pod.spec.as_ref().and_then(|spec| spec.node_name.clone()),
        is_ready: is_ready(pod),
    };
    (pod.name_any(), state)
}

/// Whether a pod belongs to the StatefulSet, which may be missing at present. Other pods must not be restarted.
fn is_broker(pod: &Pod, names: &ClusterNames) -> bool {
    let set = names.broker();
    let mut owners = pod
        .owner_references()
        .iter()
        .filter(|owner| owner.controller == Some(true));
    names.is_pod(&pod.name_any()) && owners.all(|owner| owner.kind == "StatefulSet" && owner.name == set)
}

/// Keeps an object only if this operator created it for this cluster. Keys are read only from those, and only those are deleted.
fn ours<K: kube::Resource>(object: Option<K>, cluster: &str) -> Option<K> {
    object.filter(|o| {
        let label = |key: &str| o.labels().get(key).map(String::as_str);
        label(MANAGED_BY_LABEL) == Some(FIELD_MANAGER) && label(CLUSTER_LABEL) == Some(cluster)
    })
}

/// A text in a Secret, without its byte order mark.
pub(crate) fn secret_text(secret: Option<&Secret>, key: &str) -> Option<String> {
    let ByteString(bytes) = secret?.data.as_ref()?.get(key)?;
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    (!is_malformed).then(|| text.into_owned())
}
