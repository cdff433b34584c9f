//! The operator's Prometheus metrics: about its own reconciles, and about the resources that it manages.

mod backups;
mod benchmarks;
mod brokers;
mod conditions;
mod readiness;

use std::time::Duration;

use felix_crds::{FelixBenchmark, FelixStream};
use kube::{Resource, ResourceExt};
use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, family::Family, gauge::Gauge, histogram::Histogram},
    registry::Registry,
};

pub(crate) use self::brokers::BrokerPod;
use self::{
    backups::Backups, benchmarks::Results, brokers::Brokers, conditions::Conditions, readiness::ReadyMetrics,
};

/// Histogram buckets for the duration of a reconcile, in seconds.
const DURATION_BUCKETS: [f64; 10] = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 5.0, 30.0];

/// The kinds that have a controller.
const KINDS: [&str; 3] = ["FelixCluster", "FelixStream", "FelixBenchmark"];

/// Kind of the object.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct KindLabel {
    kind: &'static str,
}

/// Kind of the object and how the reconcile ended.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct ResultLabels {
    kind: &'static str,
    result: &'static str,
}

/// Counters and gauges of the operator, and what is read from its controllers' stores.
#[derive(Clone, Debug)]
pub(crate) struct Metrics {
    reconciles: Family<ResultLabels, Counter>,
    watch_errors: Family<KindLabel, Counter>,
    durations: Family<KindLabel, Histogram, fn() -> Histogram>,
    leader: Gauge,
    unserved: Gauge,
    /// Which clusters and streams are ready.
    pub(crate) ready: ReadyMetrics,
    /// Which brokers serve, and on which nodes.
    pub(crate) brokers: Brokers,
    /// The figures of finished benchmarks.
    pub(crate) results: Results,
}

impl Metrics {
    /// Registers all metrics. Those about the operator itself begin with `felix_operator_`.
    pub(crate) fn register(registry: &mut Registry) -> Self {
        let ready = ReadyMetrics::register(registry);
        let metrics = Self {
            reconciles: Family::default(),
            watch_errors: Family::default(),
            durations: Family::new_with_constructor(|| Histogram::new(DURATION_BUCKETS)),
            leader: Gauge::default(),
            unserved: Gauge::default(),
            brokers: Brokers::new(ready.clusters.clone()),
            ready,
            results: Results::register(registry),
        };
        metrics.start_at_zero();
        registry.register_collector(Box::new(metrics.brokers.clone()));
        registry.register_collector(Box::new(Conditions {
            clusters: metrics.ready.clusters.clone(),
            streams: metrics.ready.streams.clone(),
            benchmarks: metrics.results.0.clone(),
        }));
        registry.register_collector(Box::new(Backups(metrics.ready.clusters.clone())));
        let operator = registry.sub_registry_with_prefix("felix_operator");
        operator.register(
            "reconciles",
            "Reconciles by kind and result",
            metrics.reconciles.clone(),
        );
        operator.register(
            "watch_errors",
            "Failed watches and queue errors by kind",
            metrics.watch_errors.clone(),
        );
        operator.register(
            "reconcile_seconds",
            "Duration of reconciles by kind",
            metrics.durations.clone(),
        );
        operator.register(
            "leader",
            "1 if this replica is the leader",
            metrics.leader.clone(),
        );
        operator.register(
            "unserved_namespaces",
            "Watched namespaces that could not be listed yet",
            metrics.unserved.clone(),
        );
        metrics
    }

    /// `rate` and `increase` miss what a series has in its first sample.
    fn start_at_zero(&self) {
        for kind in KINDS {
            for result in ["ok", "error"] {
                drop(self.reconciles.get_or_create(&ResultLabels { kind, result }));
            }
            drop(self.watch_errors.get_or_create(&KindLabel { kind }));
            drop(self.durations.get_or_create(&KindLabel { kind }));
        }
    }

    /// Records a finished reconcile.
    pub(crate) fn observe_reconcile(&self, kind: &'static str, result: &'static str, took: Duration) {
        self.reconciles
            .get_or_create(&ResultLabels { kind, result })
            .inc();
        self.durations
            .get_or_create(&KindLabel { kind })
            .observe(took.as_secs_f64());
    }

    /// Counts a failed watch.
    pub(crate) fn observe_watch_error(&self, kind: &'static str) {
        self.watch_errors.get_or_create(&KindLabel { kind }).inc();
    }

    /// Adds to the number of watched namespaces that could not be listed yet.
    pub(crate) fn add_unserved(&self, more: i64) {
        self.unserved.inc_by(more);
    }

    /// Sets whether this replica is the leader.
    pub(crate) fn set_leader(&self, leads: bool) {
        self.leader.set(i64::from(leads));
    }
}

/// Whether a benchmark has made this stream for one run. Its troubles fail that run, and raise no alert of their own.
fn is_of_benchmark(stream: &FelixStream) -> bool {
    let mut owners = stream.owner_references().iter();
    owners.any(|owner| owner.kind == FelixBenchmark::kind(&()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_names_are_the_documented_ones() {
        let mut registry = Registry::default();
        let metrics = Metrics::register(&mut registry);
        metrics.observe_reconcile("FelixCluster", "ok", Duration::from_millis(3));
        metrics.observe_watch_error("FelixCluster");
        metrics.set_leader(true);
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &registry).unwrap();
        for line in [
            "felix_operator_reconciles_total{kind=\"FelixCluster\",result=\"ok\"} 1",
            "felix_operator_reconcile_seconds_count{kind=\"FelixCluster\"} 1",
            "felix_operator_watch_errors_total{kind=\"FelixCluster\"} 1",
            "felix_operator_reconciles_total{kind=\"FelixStream\",result=\"error\"} 0",
            "felix_operator_reconcile_seconds_count{kind=\"FelixStream\"} 0",
            "felix_operator_watch_errors_total{kind=\"FelixBenchmark\"} 0",
            "felix_operator_leader 1",
            "felix_operator_unserved_namespaces 0",
        ] {
            assert!(text.contains(line), "{line} is not in\n{text}");
        }
    }
}
