//! Exports whether clusters and streams are ready. The operator has to, because a broker that crashes, is unschedulable or has no
//! image exports no metrics.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::Arc,
};

use felix_crds::{Condition, ConditionStatus, FelixCluster, FelixStream, Reason};
use kube::{Resource, ResourceExt};
use prometheus_client::{
    collector::Collector, encoding::DescriptorEncoder, metrics::MetricType, registry::Registry,
};

use super::is_of_benchmark;
use crate::k8s::stores::{Guarded, Stores};

/// A collector that reads the conditions from the controllers' caches at each scrape.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReadyMetrics {
    /// The caches of the FelixClusters whose conditions are exported.
    pub(crate) clusters: Stores<FelixCluster>,
    /// The caches of the FelixStreams that are counted for each cluster.
    pub(crate) streams: Stores<FelixStream>,
}

impl ReadyMetrics {
    /// Registers the metrics whose names begin with `felix_cluster_` or `felix_team_`.
    pub(crate) fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        registry.register_collector(Box::new(metrics.clone()));
        metrics
    }
}

impl Collector for ReadyMetrics {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        encode(
            &summary(&self.clusters.objects(), &self.streams.objects()),
            encoder,
        )
    }
}

/// The values that are exported for a cluster and its streams.
#[derive(Default)]
struct Values {
    /// `None` if streams refer to a cluster that does not exist.
    cluster: Option<ClusterValues>,
    /// Its FelixStreams by team. Those of its own namespace have the empty name.
    streams: BTreeMap<String, StreamCounts>,
}

impl Values {
    fn total(&self, count: fn(&StreamCounts) -> i64) -> i64 {
        self.streams.values().map(count).sum()
    }
}

/// Numbers of FelixStreams.
#[derive(Default)]
struct StreamCounts {
    ready: i64,
    not_ready: i64,
    lost: i64,
}

/// The conditions that are exported as 1 or 0, where a cluster has them: type, name of the metric and help.
const CONDITIONS: [(&str, &str, &str); 3] = [
    (
        "Available",
        "felix_cluster_available",
        "Condition Available of the FelixCluster, 1 or 0",
    ),
    (
        "AuthenticationApplied",
        "felix_cluster_authentication_applied",
        "Condition AuthenticationApplied of the FelixCluster, 1 or 0",
    ),
    (
        "CaReplaced",
        "felix_cluster_ca_replaced",
        "Condition CaReplaced of the FelixCluster, 1 or 0",
    ),
];

/// The values from the spec and status of a cluster.
struct ClusterValues {
    conditions: Vec<Condition>,
    /// `None` if the object cannot be deserialized; its brokers may still serve.
    ready_brokers: Option<i32>,
    desired_brokers: Option<i32>,
}

impl ClusterValues {
    fn condition(&self, kind: &str) -> Option<&Condition> {
        self.conditions.iter().find(|condition| condition.kind == kind)
    }
}

/// Summarizes the clusters by namespace and name. Clusters that are stopped or being deleted are left out, so that they cause no
/// alert. A cluster that cannot be deserialized is not ready. A stream that cannot be deserialized is skipped, because its
/// cluster is unknown.
fn summary(
    clusters: &[Arc<Guarded<FelixCluster>>],
    streams: &[Arc<Guarded<FelixStream>>],
) -> BTreeMap<(String, String), Values> {
    let mut values = BTreeMap::<_, Values>::new();
    let key =
        |cluster: &Arc<Guarded<FelixCluster>>| (cluster.namespace().unwrap_or_default(), cluster.name_any());
    let is_stopped = |cluster: &&Arc<Guarded<FelixCluster>>| {
        cluster.0.as_ref().is_ok_and(|cluster| cluster.spec.replicas == 0)
    };
    let stopped: BTreeSet<_> = clusters.iter().filter(is_stopped).map(key).collect();
    let stays = |cluster: &&Arc<Guarded<FelixCluster>>| cluster.meta().deletion_timestamp.is_none();
    for cluster in clusters.iter().filter(stays) {
        let key = key(cluster);
        if stopped.contains(&key) {
            continue;
        }
        let readable = cluster.0.as_ref().ok();
        let status = readable.and_then(|cluster| cluster.status.as_ref());
        values.entry(key).or_default().cluster = Some(ClusterValues {
            conditions: status.map(|status| status.conditions.clone()).unwrap_or_default(),
            desired_brokers: readable.map(|cluster| cluster.spec.replicas),
            ready_brokers: readable.map(|_| status.map_or(0, |status| status.ready_replicas)),
        });
    }
    for stream in streams.iter().filter_map(|stream| stream.0.as_ref().ok()) {
        let key = (
            stream.cluster_namespace().to_owned(),
            stream.spec.cluster_ref.name.clone(),
        );
        let status = stream.status.as_ref();
        // A namespace that is no team must not raise the cluster's alerts.
        let is_stranger = stream.team().is_some() && status.is_none_or(|status| status.team.is_none());
        if stopped.contains(&key) || is_stranger || is_of_benchmark(stream) {
            continue;
        }
        let team = stream.team().unwrap_or_default().to_owned();
        let counts = values.entry(key).or_default().streams.entry(team).or_default();
        counts.lost += i64::from(status.is_some_and(|status| status.lost_incarnation.is_some()));
        if status.is_some_and(|status| is_ready(&status.conditions)) {
            counts.ready += 1;
        } else {
            counts.not_ready += 1;
        }
    }
    values
}

fn is_ready(conditions: &[Condition]) -> bool {
    conditions
        .iter()
        .any(|condition| condition.kind == "Ready" && condition.status == ConditionStatus::True)
}

fn encode(
    values: &BTreeMap<(String, String), Values>,
    mut encoder: DescriptorEncoder<'_>,
) -> Result<(), fmt::Error> {
    if values.is_empty() {
        return Ok(());
    }
    let help = "Condition Ready of the FelixCluster, 1 or 0";
    encode_clusters(&mut encoder, "felix_cluster_ready", help, values, |cluster| {
        Some(is_ready(&cluster.conditions).into())
    })?;
    let help = "Brokers of the cluster that serve clients";
    encode_clusters(
        &mut encoder,
        "felix_cluster_ready_brokers",
        help,
        values,
        |cluster| cluster.ready_brokers.map(i64::from),
    )?;
    let help = "Brokers that the spec asks for";
    encode_clusters(
        &mut encoder,
        "felix_cluster_desired_brokers",
        help,
        values,
        |cluster| cluster.desired_brokers.map(i64::from),
    )?;
    for (kind, name, help) in CONDITIONS {
        encode_clusters(&mut encoder, name, help, values, |cluster| {
            Some((cluster.condition(kind)?.status == ConditionStatus::True).into())
        })?;
    }
    let help = "Whether the operator restarts the brokers as planned, 1 or 0";
    encode_clusters(
        &mut encoder,
        "felix_cluster_restarting",
        help,
        values,
        |cluster| {
            Some(
                cluster
                    .condition("Available")
                    .is_some_and(|available| available.has_reason(Reason::Restarting))
                    .into(),
            )
        },
    )?;
    encode_streams(&mut encoder, values)?;
    encode_teams(&mut encoder, values)
}

fn encode_streams(
    encoder: &mut DescriptorEncoder<'_>,
    values: &BTreeMap<(String, String), Values>,
) -> Result<(), fmt::Error> {
    let help = "FelixStreams of the cluster that are ready, or not";
    let mut streams = encoder.encode_descriptor("felix_cluster_streams", help, None, MetricType::Gauge)?;
    for (cluster, values) in values {
        for (ready, count) in [
            ("true", values.total(|counts| counts.ready)),
            ("false", values.total(|counts| counts.not_ready)),
        ] {
            let mut labels = labels(cluster);
            labels.push(("ready", ready));
            streams.encode_family(&labels)?.encode_gauge(&count)?;
        }
    }
    let help = "FelixStreams of the cluster that have lost records, until the loss is accepted";
    let mut lost = encoder.encode_descriptor("felix_cluster_lost_streams", help, None, MetricType::Gauge)?;
    for (cluster, values) in values {
        lost.encode_family(&labels(cluster))?
            .encode_gauge(&values.total(|counts| counts.lost))?;
    }
    Ok(())
}

/// The same numbers for each team, if a cluster has FelixStreams of teams. They are metrics of their own, because a further label
/// would split the totals that released queries read.
fn encode_teams(
    encoder: &mut DescriptorEncoder<'_>,
    values: &BTreeMap<(String, String), Values>,
) -> Result<(), fmt::Error> {
    let mut teams = Vec::new();
    for (cluster, values) in values {
        if values.streams.keys().any(|team| !team.is_empty()) {
            for (team, counts) in &values.streams {
                let mut labels = labels(cluster);
                labels.push(("team", team));
                teams.push((labels, counts));
            }
        }
    }
    let help = "FelixStreams of a team that are ready, or not";
    let mut streams = encoder.encode_descriptor("felix_team_streams", help, None, MetricType::Gauge)?;
    for (labels, counts) in &teams {
        for (ready, count) in [("true", counts.ready), ("false", counts.not_ready)] {
            let mut labels = labels.clone();
            labels.push(("ready", ready));
            streams.encode_family(&labels)?.encode_gauge(&count)?;
        }
    }
    let help = "FelixStreams of a team that have lost records, until the loss is accepted";
    let mut lost = encoder.encode_descriptor("felix_team_lost_streams", help, None, MetricType::Gauge)?;
    for (labels, counts) in &teams {
        lost.encode_family(labels)?.encode_gauge(&counts.lost)?;
    }
    Ok(())
}

fn encode_clusters(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    values: &BTreeMap<(String, String), Values>,
    value: impl Fn(&ClusterValues) -> Option<i64>,
) -> Result<(), fmt::Error> {
    let mut gauge = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
    for (cluster, values) in values {
        if let Some(value) = values.cluster.as_ref().and_then(&value) {
            gauge.encode_family(&labels(cluster))?.encode_gauge(&value)?;
        }
    }
    Ok(())
}

/// Two labels name the FelixCluster. `cluster` stays for compatibility. `felix_cluster` exists because many Prometheus installations
/// overwrite `cluster` with the name of the Kubernetes cluster.
fn labels((namespace, cluster): &(String, String)) -> Vec<(&'static str, &str)> {
    vec![
        ("namespace", namespace),
        ("cluster", cluster),
        ("felix_cluster", cluster),
    ]
}

#[cfg(test)]
pub(super) mod tests {
    use kube::runtime::{
        reflector::{self, Store},
        watcher,
    };
    use prometheus_client::encoding::text;
    use serde::de::DeserializeOwned;
    use serde_json::{Value, json};

    use super::*;

    fn object(kind: &str, name: &str, spec: &Value, ready: Option<&str>) -> Value {
        let condition = ready.map(|status| {
            json!({
                "type": "Ready", "status": status, "observedGeneration": 1, "reason": "Any", "message": "",
                "lastTransitionTime": "2026-01-01T00:00:00Z",
            })
        });
        json!({
            "apiVersion": "felix.dev/v1alpha1", "kind": kind, "metadata": { "name": name, "namespace": "team-a" },
            "spec": spec, "status": { "conditions": Vec::from_iter(condition), "readyReplicas": 1 },
        })
    }

    fn cluster(name: &str, ready: Option<&str>) -> Value {
        object(
            "FelixCluster",
            name,
            &json!({ "storage": { "size": "1Gi" } }),
            ready,
        )
    }

    fn stream(name: &str, cluster: &str, ready: Option<&str>) -> Value {
        object(
            "FelixStream",
            name,
            &json!({ "clusterRef": { "name": cluster } }),
            ready,
        )
    }

    pub(in crate::metrics) fn of_benchmark(mut stream: Value) -> Value {
        stream["metadata"]["ownerReferences"] = json!([{ "apiVersion": "felix.dev/v1alpha1", "kind": "FelixBenchmark", "name": "run", "uid": "1" }]);
        stream
    }

    pub(in crate::metrics) fn store<K>(objects: &[Value]) -> Store<Guarded<K>>
    where
        K: Resource<DynamicType = ()> + Clone + DeserializeOwned + 'static,
    {
        let (store, mut writer) = reflector::store();
        for object in objects {
            writer.apply_watcher_event(&watcher::Event::Apply(
                serde_json::from_value(object.clone()).unwrap(),
            ));
        }
        store
    }

    fn scrape(clusters: &[Value], streams: &[Value]) -> String {
        let mut registry = Registry::default();
        let metrics = ReadyMetrics::register(&mut registry);
        metrics.clusters.add(store(clusters));
        metrics.streams.add(store(streams));
        let mut text = String::new();
        text::encode(&mut text, &registry).unwrap();
        text
    }

    /// The samples of a scrape, without help and type.
    fn samples(text: &str) -> Vec<&str> {
        text.lines().filter(|line| !line.starts_with('#')).collect()
    }

    #[test]
    fn a_cluster_is_ready_only_where_its_condition_says_so() {
        let mut unreadable = cluster("odd", Some("True"));
        unreadable["spec"]["replicas"] = json!("many");
        let text = scrape(
            &[
                cluster("down", Some("False")),
                cluster("new", None),
                unreadable,
                cluster("up", Some("True")),
                cluster("vague", Some("Unknown")),
            ],
            &[],
        );
        for (name, ready) in [("down", 0), ("new", 0), ("odd", 0), ("up", 1), ("vague", 0)] {
            let line = format!(
                r#"felix_cluster_ready{{namespace="team-a",cluster="{name}",felix_cluster="{name}"}} {ready}"#
            );
            assert!(
                samples(&text).contains(&line.as_str()),
                "{line} is not in\n{text}"
            );
            let brokers = format!(
                r#"felix_cluster_ready_brokers{{namespace="team-a",cluster="{name}",felix_cluster="{name}"}}"#
            );
            assert_eq!(text.contains(&brokers), name != "odd", "{text}");
        }
    }

    #[test]
    fn the_brokers_and_streams_of_each_cluster_are_counted() {
        let mut terminating = cluster("leaving", Some("False"));
        terminating["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
        let mut lost = stream("b", "main", Some("True"));
        lost["status"]["lostIncarnation"] = json!("1");
        let mut stopped = cluster("stopped", Some("False"));
        stopped["spec"]["replicas"] = json!(0);
        let text = scrape(
            &[
                stopped,
                cluster("empty", Some("True")),
                cluster("main", Some("True")),
                terminating,
            ],
            &[
                stream("a", "main", Some("True")),
                lost,
                stream("c", "main", Some("False")),
                stream("d", "main", None),
                stream("e", "gone", Some("False")),
                stream("f", "stopped", Some("False")),
            ],
        );
        let expected = [
            r#"felix_cluster_ready{namespace="team-a",cluster="empty",felix_cluster="empty"} 1"#,
            r#"felix_cluster_ready{namespace="team-a",cluster="main",felix_cluster="main"} 1"#,
            r#"felix_cluster_ready_brokers{namespace="team-a",cluster="empty",felix_cluster="empty"} 1"#,
            r#"felix_cluster_ready_brokers{namespace="team-a",cluster="main",felix_cluster="main"} 1"#,
            r#"felix_cluster_desired_brokers{namespace="team-a",cluster="empty",felix_cluster="empty"} 1"#,
            r#"felix_cluster_desired_brokers{namespace="team-a",cluster="main",felix_cluster="main"} 1"#,
            r#"felix_cluster_restarting{namespace="team-a",cluster="empty",felix_cluster="empty"} 0"#,
            r#"felix_cluster_restarting{namespace="team-a",cluster="main",felix_cluster="main"} 0"#,
            r#"felix_cluster_streams{namespace="team-a",cluster="empty",felix_cluster="empty",ready="true"} 0"#,
            r#"felix_cluster_streams{namespace="team-a",cluster="empty",felix_cluster="empty",ready="false"} 0"#,
            r#"felix_cluster_streams{namespace="team-a",cluster="gone",felix_cluster="gone",ready="true"} 0"#,
            r#"felix_cluster_streams{namespace="team-a",cluster="gone",felix_cluster="gone",ready="false"} 1"#,
            r#"felix_cluster_streams{namespace="team-a",cluster="main",felix_cluster="main",ready="true"} 2"#,
            r#"felix_cluster_streams{namespace="team-a",cluster="main",felix_cluster="main",ready="false"} 2"#,
            r#"felix_cluster_lost_streams{namespace="team-a",cluster="empty",felix_cluster="empty"} 0"#,
            r#"felix_cluster_lost_streams{namespace="team-a",cluster="gone",felix_cluster="gone"} 0"#,
            r#"felix_cluster_lost_streams{namespace="team-a",cluster="main",felix_cluster="main"} 1"#,
        ];
        assert_eq!(samples(&text), expected);
    }

    #[test]
    fn the_streams_of_each_team_are_counted_beside_the_total() {
        let in_namespace = |namespace: &str| {
            let mut stream = stream("a", "main", Some("False"));
            stream["metadata"]["namespace"] = json!(namespace);
            stream["spec"]["clusterRef"]["namespace"] = json!("team-a");
            stream
        };
        let amounts = json!({ "disk": "1Gi", "memory": "0", "shards": 1 });
        let mut of_team = in_namespace("shop");
        of_team["status"]["team"] = json!({ "name": "shop", "budget": amounts, "used": amounts });
        of_team["status"]["lostIncarnation"] = json!("1");
        let of_run = of_benchmark(stream("b", "main", Some("False")));
        let text = scrape(
            &[],
            &[in_namespace("team-a"), of_team, in_namespace("stranger"), of_run],
        );
        let text = text.replace(r#"namespace="team-a",cluster="main",felix_cluster="main""#, "");
        let expected = [
            r#"felix_cluster_streams{,ready="true"} 0"#,
            r#"felix_cluster_streams{,ready="false"} 2"#,
            "felix_cluster_lost_streams{} 1",
            r#"felix_team_streams{,team="",ready="true"} 0"#,
            r#"felix_team_streams{,team="",ready="false"} 1"#,
            r#"felix_team_streams{,team="shop",ready="true"} 0"#,
            r#"felix_team_streams{,team="shop",ready="false"} 1"#,
            r#"felix_team_lost_streams{,team=""} 0"#,
            r#"felix_team_lost_streams{,team="shop"} 1"#,
        ];
        assert_eq!(samples(&text), expected);
    }

    #[test]
    fn a_condition_is_exported_only_where_a_cluster_has_it() {
        let with = |name, kind: &str, status, reason: &str| {
            let mut cluster = cluster(name, Some(status));
            cluster["status"]["conditions"][0]["type"] = json!(kind);
            cluster["status"]["conditions"][0]["reason"] = json!(reason);
            cluster
        };
        let text = scrape(
            &[
                with("a", "AuthenticationApplied", "False", "KeysUnreadable"),
                with("b", "AuthenticationApplied", "Unknown", "NoAnswer"),
                with("c", "AuthenticationApplied", "True", "Applied"),
                with("d", "Available", "True", "Restarting"),
                with("e", "CaReplaced", "False", "WaitingForClients"),
            ],
            &[],
        );
        let values = |metric: &str| {
            let lines = samples(&text).into_iter().filter(|line| line.starts_with(metric));
            Vec::from_iter(lines.map(|line| line.rsplit_once("=\"").unwrap().1.replace("\"}", "")))
        };
        assert_eq!(
            values("felix_cluster_authentication_applied"),
            ["a 0", "b 0", "c 1"]
        );
        assert_eq!(values("felix_cluster_available"), ["d 1"]);
        assert_eq!(values("felix_cluster_ca_replaced"), ["e 0"]);
        assert_eq!(
            values("felix_cluster_restarting"),
            ["a 0", "b 0", "c 0", "d 1", "e 0"]
        );
    }

    #[test]
    fn a_replica_without_stores_shows_nothing() {
        let mut registry = Registry::default();
        ReadyMetrics::register(&mut registry);
        let mut text = String::new();
        text::encode(&mut text, &registry).unwrap();
        assert!(samples(&text).is_empty(), "{text}");
    }
}
