//! The state that all reconciles share: the Kubernetes client, settings, events, metrics and caches.

use std::{collections::HashMap, net::IpAddr, time::Duration};

use felix_crds::FelixStream;
use kube::{Api, Client, Resource, core::NamespaceResourceScope};
use parking_lot::Mutex;

use crate::{
    brokers::{BrokerBackoff, BrokerCache, PasswordHashes},
    cluster::AbandonedGroups,
    config::{RunArgs, Scope},
    k8s::{
        events::Events,
        names::{ADMIN_PORT, ClusterNames},
        signing_keys::SigningKeys,
        stores::Guarded,
    },
    metrics::Metrics,
};

/// The namespaces that one controller watches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum WatchTarget {
    /// All namespaces.
    Everywhere,
    /// One namespace.
    Namespace(String),
}

impl WatchTarget {
    /// Whether the target includes this namespace.
    pub(crate) fn covers(&self, namespace: &str) -> bool {
        match self {
            Self::Everywhere => true,
            Self::Namespace(name) => name == namespace,
        }
    }
}

/// Shared by all controllers.
pub(crate) struct Context {
    /// The client for the API server.
    pub(crate) client: Client,
    /// Which namespaces are watched.
    pub(crate) scope: Scope,
    /// The names of the FelixClusters that may have teams.
    pub(crate) team_clusters: Vec<String>,
    /// The operator's own namespace.
    pub(crate) operator_namespace: String,
    /// The namespace of the ConfigMap with the largest UDP buffers, if a node tuner reads it.
    pub(crate) udp_buffers_namespace: Option<String>,
    /// Maximum in bytes to which that tuner raises a node's limits, if it is known.
    pub(crate) udp_buffers_max_bytes: Option<i64>,
    /// The broker image of FelixClusters that name none.
    pub(crate) broker_image: String,
    /// The image of benchmark Jobs.
    pub(crate) bench_image: String,
    /// The domain of this Kubernetes, for example cluster.local, where it is known.
    pub(crate) cluster_domain: Option<String>,
    /// The wildcard address that brokers and benchmarks listen on.
    pub(crate) wildcard_address: IpAddr,
    /// The resync period: every object is reconciled this often, even without a change.
    pub(crate) resync: Duration,
    /// The TCP port of the brokers' admin API. Only tests change it.
    pub(crate) admin_port: u16,
    /// Writes Kubernetes events.
    pub(crate) events: Events,
    /// Counters of the operator.
    pub(crate) metrics: Metrics,
    /// The admin connections and stream lists that the FelixStreams of a cluster share.
    pub(crate) brokers: BrokerCache,
    /// The back-off for brokers that do not respond.
    pub(crate) backoff: BrokerBackoff,
    /// The keys with which the API server signs tokens.
    pub(crate) signing_keys: SigningKeys,
    /// The hashes of the users' passwords.
    pub(crate) password_hashes: PasswordHashes,
    /// The abandoned groups that were last found in each cluster with teams, for its next reconcile.
    pub(crate) abandoned_groups: Mutex<HashMap<ClusterNames, AbandonedGroups>>,
}

impl Context {
    /// Builds it from the settings. It detects the operator's namespace and the cluster domain unless they are set.
    pub(crate) fn new(client: Client, args: &RunArgs, metrics: Metrics) -> Self {
        let operator_namespace = args
            .operator_namespace
            .clone()
            .unwrap_or_else(|| client.default_namespace().to_owned());
        Self {
            scope: Scope::new(&args.watch_namespaces, &operator_namespace),
            udp_buffers_namespace: args.udp_buffers_namespace.clone(),
            udp_buffers_max_bytes: args.udp_buffers_max_bytes,
            operator_namespace,
            team_clusters: args.team_clusters.clone(),
            broker_image: args.broker_image.clone(),
            bench_image: args.bench_image.clone(),
            cluster_domain: args.cluster_domain.clone().or_else(domain_of_this_pod),
            wildcard_address: args.wildcard_address(),
            resync: Duration::from_secs(args.resync_seconds),
            admin_port: ADMIN_PORT,
            events: Events::new(client.clone()),
            metrics,
            brokers: BrokerCache::default(),
            backoff: BrokerBackoff::default(),
            signing_keys: SigningKeys::default(),
            password_hashes: PasswordHashes::default(),
            abandoned_groups: Mutex::default(),
            client,
        }
    }

    /// The targets of the controllers: one for each watched namespace, or one for all.
    pub(crate) fn targets(&self) -> Vec<WatchTarget> {
        match &self.scope {
            Scope::All => vec![WatchTarget::Everywhere],
            Scope::Namespaces(names) => names.iter().cloned().map(WatchTarget::Namespace).collect(),
        }
    }

    /// Whether this operator serves the FelixClusters of a namespace.
    pub(crate) fn watches(&self, namespace: &str) -> bool {
        self.targets().iter().any(|target| target.covers(namespace))
    }

    /// Whether the operator has the rights that the teams of a FelixCluster with this name need.
    pub(crate) fn allows_teams(&self, cluster: &str) -> bool {
        self.team_clusters.iter().any(|name| name == cluster)
    }

    /// The FelixStreams that may refer to a cluster of the target.
    pub(crate) fn streams_for_target(&self, target: &WatchTarget) -> Api<Guarded<FelixStream>> {
        if self.team_clusters.is_empty() {
            self.api_in(target)
        } else {
            self.api_in(&WatchTarget::Everywhere)
        }
    }

    /// The FelixStreams that may refer to this cluster.
    pub(crate) fn streams_for_cluster(&self, names: &ClusterNames) -> Api<Guarded<FelixStream>> {
        if self.allows_teams(names.cluster()) {
            self.api_in(&WatchTarget::Everywhere)
        } else {
            self.api(names.namespace())
        }
    }

    /// The API of a kind in a target.
    pub(crate) fn api_in<K>(&self, target: &WatchTarget) -> Api<K>
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
    {
        match target {
            WatchTarget::Everywhere => Api::all(self.client.clone()),
            WatchTarget::Namespace(name) => self.api(name),
        }
    }

    /// The API of a kind in each target.
    pub(crate) fn apis<K>(&self) -> Vec<Api<K>>
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
    {
        self.targets().iter().map(|target| self.api_in(target)).collect()
    }

    /// The API of a kind in one namespace.
    pub(crate) fn api<K>(&self, namespace: &str) -> Api<K>
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
    {
        Api::namespaced(self.client.clone(), namespace)
    }
}

/// The kubelet writes the domain into the search list of every pod.
fn domain_of_this_pod() -> Option<String> {
    domain_in(&std::fs::read_to_string("/etc/resolv.conf").ok()?)
}

fn domain_in(resolv_conf: &str) -> Option<String> {
    let searches = resolv_conf
        .lines()
        .filter_map(|line| line.trim().strip_prefix("search"));
    let mut names = searches.flat_map(str::split_whitespace);
    names
        .find_map(|name| name.strip_prefix("svc."))
        .map(|domain| domain.trim_end_matches('.').to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_domain_is_read_from_the_search_list() {
        let pod = "search ns.svc.corp.internal svc.corp.internal corp.internal\nnameserver 10.96.0.10\noptions ndots:5\n";
        assert_eq!(domain_in(pod).as_deref(), Some("corp.internal"));
        assert_eq!(domain_in("nameserver 1.1.1.1\nsearch example.com\n"), None);
    }
}
