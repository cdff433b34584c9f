//! Exports each broker that a cluster should have, with its node and whether it serves. A missing broker cannot report itself.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    fmt,
    sync::Arc,
};

use felix_crds::FelixCluster;
use kube::ResourceExt;
use parking_lot::Mutex;
use prometheus_client::{collector::Collector, encoding::DescriptorEncoder, metrics::MetricType};

use crate::k8s::{names::ClusterNames, stores::Stores};

/// What is known of a broker's pod.
#[derive(Clone, Debug, Default)]
pub(crate) struct BrokerPod {
    /// `None` until the pod is scheduled.
    pub(crate) node: Option<String>,
    /// Whether it serves clients.
    pub(crate) is_ready: bool,
}

/// The brokers of one cluster, by the names of their pods.
type Pods = BTreeMap<String, BrokerPod>;

/// A collector of the pods that the reconciles have last read.
#[derive(Clone, Debug)]
pub(crate) struct Brokers {
    clusters: Stores<FelixCluster>,
    seen: Arc<Mutex<HashMap<ClusterNames, Pods>>>,
}

impl Brokers {
    pub(super) fn new(clusters: Stores<FelixCluster>) -> Self {
        Self {
            clusters,
            seen: Arc::default(),
        }
    }

    /// Records all pods that a cluster has now. A pod that is gone or not scheduled keeps its last node, which may be the cause.
    pub(crate) fn observe(
        &self,
        cluster: &ClusterNames,
        pods: impl IntoIterator<Item = (String, BrokerPod)>,
    ) {
        let existing = self.clusters.objects();
        let existing = BTreeSet::from_iter(existing.iter().map(|each| (each.namespace(), each.name_any())));
        let mut seen = self.seen.lock();
        seen.retain(|names, _| {
            existing.contains(&(Some(names.namespace().to_owned()), names.cluster().to_owned()))
        });
        let known = seen.entry(cluster.clone()).or_default();
        for pod in known.values_mut() {
            pod.is_ready = false;
        }
        for (name, pod) in pods {
            let last = known.entry(name).or_default();
            last.is_ready = pod.is_ready;
            last.node = pod.node.or_else(|| last.node.take());
        }
    }

    /// Clusters that are stopped or being deleted miss no broker. Nor does one whose pods have not been read yet.
    fn series(&self) -> BTreeMap<[(&'static str, String); 4], bool> {
        let clusters = self.clusters.objects();
        let seen = self.seen.lock();
        let mut series = BTreeMap::new();
        for cluster in clusters.iter().filter_map(|cluster| cluster.0.as_ref().ok()) {
            let names = ClusterNames::new(cluster.namespace().unwrap_or_default(), cluster.name_any());
            let Some(pods) = seen.get(&names) else {
                continue;
            };
            if cluster.spec.replicas == 0 || cluster.metadata.deletion_timestamp.is_some() {
                continue;
            }
            // A broker that is to leave is needed until it is drained.
            let needed = cluster.status.as_ref().and_then(|status| status.min_replicas);
            for ordinal in 0..cluster.spec.replicas.max(needed.unwrap_or_default()) {
                let name = names.pod(ordinal);
                let pod = pods.get(&name).cloned().unwrap_or_default();
                let labels = [
                    ("namespace", names.namespace().to_owned()),
                    ("felix_cluster", names.cluster().to_owned()),
                    // The labels `pod` and `node` are those of the operator's own pod.
                    ("broker", name),
                    ("broker_node", pod.node.unwrap_or_default()),
                ];
                series.insert(labels, pod.is_ready);
            }
        }
        series
    }
}

impl Collector for Brokers {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let series = self.series();
        if series.is_empty() {
            return Ok(());
        }
        let help = "Whether a broker that the cluster should have serves clients, 1 or 0";
        let mut gauge =
            encoder.encode_descriptor("felix_cluster_broker_ready", help, None, MetricType::Gauge)?;
        for (labels, is_ready) in &series {
            gauge.encode_family(labels)?.encode_gauge(&i64::from(*is_ready))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::metrics::readiness::tests::store;

    fn brokers(replicas: i32, status: &Value) -> Brokers {
        let clusters = Stores::default();
        clusters.add(store(&[json!({
            "metadata": { "name": "demo", "namespace": "ns" },
            "spec": { "replicas": replicas, "storage": { "size": "1Gi" } }, "status": status,
        })]));
        Brokers::new(clusters)
    }

    fn observe(brokers: &Brokers, cluster: &str, pods: &[(i32, Option<&str>, bool)]) {
        let names = ClusterNames::new("ns", cluster);
        let pods = pods.iter().map(|&(ordinal, node, is_ready)| {
            let node = node.map(str::to_owned);
            (names.pod(ordinal), BrokerPod { node, is_ready })
        });
        brokers.observe(&names, pods);
    }

    fn shown(brokers: &Brokers) -> Vec<String> {
        let series = brokers.series().into_iter();
        Vec::from_iter(series.map(|([.., (_, pod), (_, node)], is_ready)| format!("{pod}@{node} {is_ready}")))
    }

    #[test]
    fn a_broker_whose_pod_is_gone_or_unscheduled_keeps_its_last_node() {
        let brokers = brokers(4, &json!({}));
        assert!(shown(&brokers).is_empty(), "the pods have not been read");
        let running = [(0, Some("a"), true), (1, Some("b"), true), (2, Some("c"), true)];
        observe(&brokers, "demo", &running);
        observe(&brokers, "demo", &[(0, Some("d"), true), (1, None, false)]);
        assert_eq!(
            shown(&brokers),
            [
                "demo-broker-0@d true",
                "demo-broker-1@b false",
                "demo-broker-2@c false",
                "demo-broker-3@ false"
            ]
        );
    }

    #[test]
    fn a_leaving_broker_counts_until_it_is_drained_and_a_stopped_cluster_has_none() {
        for (replicas, needed, expected) in [(3, 4, 4), (3, 3, 3), (0, 3, 0)] {
            let brokers = brokers(replicas, &json!({ "minReplicas": needed }));
            observe(&brokers, "demo", &[(4, Some("a"), false)]);
            assert_eq!(shown(&brokers).len(), expected, "{replicas} of {needed}");
        }
    }

    #[test]
    fn a_deleted_cluster_is_forgotten() {
        let brokers = brokers(1, &json!({}));
        observe(&brokers, "deleted", &[(0, Some("a"), true)]);
        observe(&brokers, "demo", &[]);
        assert_eq!(brokers.seen.lock().len(), 1);
    }
}
