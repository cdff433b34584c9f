//! Exports every condition of every resource as one gauge, so that a new condition needs no new metric.

use std::{collections::BTreeSet, fmt};

use felix_crds::{Condition, FelixBenchmark, FelixCluster, FelixStream};
use kube::{Resource, ResourceExt};
use prometheus_client::{collector::Collector, encoding::DescriptorEncoder, metrics::MetricType};

use super::is_of_benchmark;
use crate::k8s::stores::Stores;

/// The labels of one series.
type Labels = [(&'static str, String); 7];

/// A collector that reads the controllers' caches at each scrape.
#[derive(Debug)]
pub(super) struct Conditions {
    pub(super) clusters: Stores<FelixCluster>,
    pub(super) streams: Stores<FelixStream>,
    pub(super) benchmarks: Stores<FelixBenchmark>,
}

impl Conditions {
    /// What belongs to a stopped cluster is left out, so that it causes no alert.
    fn series(&self) -> BTreeSet<Labels> {
        let mut stopped = BTreeSet::new();
        for cluster in self.clusters.objects() {
            if cluster.0.as_ref().is_ok_and(|cluster| cluster.spec.replicas == 0) {
                stopped.insert((cluster.namespace(), cluster.name_any()));
            }
        }
        let clusters = series_of(&self.clusters, &stopped, |cluster| {
            Some((
                cluster.namespace(),
                cluster.name_any(),
                &cluster.status.as_ref()?.conditions,
            ))
        });
        let streams = series_of(&self.streams, &stopped, |stream| {
            if is_of_benchmark(stream) {
                return None;
            }
            Some((
                Some(stream.cluster_namespace().to_owned()),
                stream.spec.cluster_ref.name.clone(),
                &stream.status.as_ref()?.conditions,
            ))
        });
        let benchmarks = series_of(&self.benchmarks, &stopped, |run| {
            Some((
                run.namespace(),
                run.spec.cluster_ref.name.clone(),
                &run.status.as_ref()?.conditions,
            ))
        });
        [clusters, streams, benchmarks].into_iter().flatten().collect()
    }
}

/// The namespace and name of an object's FelixCluster, and the object's conditions.
type Parts<'a> = (Option<String>, String, &'a Vec<Condition>);

fn series_of<K: Resource<DynamicType = ()> + Clone>(
    stores: &Stores<K>,
    stopped: &BTreeSet<(Option<String>, String)>,
    parts: fn(&K) -> Option<Parts<'_>>,
) -> Vec<Labels> {
    let objects = stores.objects();
    let mut series = Vec::new();
    for object in objects.iter().filter_map(|object| object.0.as_ref().ok()) {
        let Some((namespace, cluster, conditions)) = parts(object) else {
            continue;
        };
        if stopped.contains(&(namespace, cluster.clone())) {
            continue;
        }
        series.extend(conditions.iter().map(|condition| {
            [
                ("namespace", object.namespace().unwrap_or_default()),
                ("felix_cluster", label_value(&cluster)),
                ("kind", K::kind(&()).into_owned()),
                ("name", object.name_any()),
                ("condition", label_value(&condition.kind)),
                ("status", format!("{:?}", condition.status)),
                ("reason", label_value(&condition.reason)),
            ]
        }));
    }
    series
}

/// The encoder escapes nothing, so one quote in an object would spoil the whole scrape.
fn label_value(text: &str) -> String {
    text.replace(['"', '\\', '\n'], "_")
}

impl Collector for Conditions {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let series = self.series();
        if series.is_empty() {
            return Ok(());
        }
        let help = "A condition of a resource, with its status and reason; always 1";
        let mut gauge =
            encoder.encode_descriptor("felix_resource_condition", help, None, MetricType::Gauge)?;
        for labels in &series {
            gauge.encode_family(labels)?.encode_gauge(&1_i64)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use felix_crds::{Finding, Reason, merge};
    use prometheus_client::{encoding::text, registry::Registry};
    use serde_json::{Value, json};

    use crate::metrics::{
        Metrics,
        readiness::tests::{of_benchmark, store},
    };

    fn object(name: &str, cluster: &str, replicas: i32, findings: &[Finding]) -> Value {
        json!({
            "metadata": { "name": name, "namespace": "ns" },
            "spec": {
                "replicas": replicas, "storage": { "size": "1Gi" }, "clusterRef": { "name": cluster }, "streamRef": { "name": "s" },
            },
            "status": { "conditions": merge(&[], findings, 1, "2026-01-01T00:00:00Z") },
        })
    }

    #[test]
    fn each_condition_of_each_kind_is_a_series_unless_its_cluster_is_stopped() {
        let mut registry = Registry::default();
        let metrics = Metrics::register(&mut registry);
        let unfit = [Finding::no("FitsMemory", Reason::RingsTooLarge, "")];
        let of_cluster = [
            Finding::no("Spread", Reason::SharedNode, ""),
            Finding::unknown("Novel", Reason::NoAnswer, ""),
        ];
        let mut clusters = [
            object("demo", "", 3, &of_cluster),
            object("off", "", 0, &of_cluster),
        ];
        clusters[0]["status"]["conditions"][1]["reason"] = json!("a\"b");
        let of_run = of_benchmark(object("c", "demo", 0, &unfit));
        let streams = [
            object("a", "demo", 0, &unfit),
            object("b", "off", 0, &unfit),
            of_run,
        ];
        let run = object("run", "demo", 0, &[Finding::yes("Failed", Reason::PodLost, "")]);
        metrics.ready.clusters.add(store(&clusters));
        metrics.ready.streams.add(store(&streams));
        metrics.results.0.add(store(&[run]));
        let mut scrape = String::new();
        text::encode(&mut scrape, &registry).unwrap();
        let start = r#"felix_resource_condition{namespace="ns",felix_cluster="#;
        assert_eq!(
            Vec::from_iter(scrape.lines().filter_map(|line| line.strip_prefix(start))),
            [
                r#""demo",kind="FelixBenchmark",name="run",condition="Failed",status="True",reason="PodLost"} 1"#,
                r#""demo",kind="FelixCluster",name="demo",condition="Novel",status="Unknown",reason="a_b"} 1"#,
                r#""demo",kind="FelixCluster",name="demo",condition="Spread",status="False",reason="SharedNode"} 1"#,
                r#""demo",kind="FelixStream",name="a",condition="FitsMemory",status="False",reason="RingsTooLarge"} 1"#,
            ]
        );
    }
}
