//! Exports the results of finished benchmarks as metrics. A Job's own endpoint is gone by then, so the operator exports them for
//! as long as the FelixBenchmark exists. A schedule shows its last run, so that its series keep their labels.

mod likeness;
mod verdicts;

use std::fmt;

use felix_crds::{FelixBenchmark, Figure, LatencyResult};
use kube::ResourceExt;
use prometheus_client::{
    collector::Collector, encoding::DescriptorEncoder, metrics::MetricType, registry::Registry,
};

use self::likeness::{RowId, identified_rows, previous_run};
use crate::k8s::stores::Stores;

/// Nanoseconds of a second.
const NANOSECONDS: f64 = 1e9;

/// A collector that reads the results from the controllers' caches at each scrape.
#[derive(Clone, Debug, Default)]
pub(crate) struct Results(pub(crate) Stores<FelixBenchmark>);

impl Results {
    /// Registers the metrics `felix_benchmark_*`.
    pub(crate) fn register(registry: &mut Registry) -> Self {
        let results = Self::default();
        registry.register_collector(Box::new(results.clone()));
        results
    }

    /// All benchmarks, in the order in which they ended.
    fn benchmarks(&self) -> Vec<FelixBenchmark> {
        let objects = self.0.objects().into_iter();
        let mut found: Vec<FelixBenchmark> = objects.filter_map(|object| object.0.clone().ok()).collect();
        found.sort_by_cached_key(|benchmark| {
            let ended = benchmark
                .status
                .as_ref()
                .and_then(|status| status.completion_time.clone());
            (benchmark.namespace(), ended, benchmark.name_any())
        });
        found
    }
}

impl Collector for Results {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let all = self.benchmarks().into_iter();
        let (runs, mut benchmarks): (Vec<_>, Vec<_>) = all.partition(|run| run.scheduled_by().is_some());
        verdicts::encode(&benchmarks, &runs, &mut encoder)?;
        benchmarks.retain(|benchmark| rows_of(benchmark).next().is_some());
        encode(&benchmarks, encoder)
    }
}

/// A row of results, with its labels.
type Row<'a> = (Vec<(&'static str, String)>, &'a LatencyResult);

/// A metric with one value for each row.
struct RowMetric {
    /// The name without its prefix.
    name: &'static str,
    help: &'static str,
    value: fn(&LatencyResult) -> i64,
}

const RATES: [RowMetric; 3] = [
    RowMetric {
        name: "published_records_per_second",
        help: "Records published a second",
        value: |row| row.published_per_second,
    },
    RowMetric {
        name: "delivered_records_per_second",
        help: "Records delivered a second, over all subscribers",
        value: |row| row.delivered_per_second,
    },
    RowMetric {
        name: "delivered_bytes_per_second",
        help: "Payload bytes delivered a second, over all subscribers",
        value: |row| row.delivered_bytes_per_second,
    },
];

/// Only for the latency matrix: a point of a sweep fails if it drops a record.
const DROPPED: RowMetric = RowMetric {
    name: "dropped_records",
    help: "Records that subscribers missed, reported as gaps",
    value: |row| row.dropped,
};

impl RowMetric {
    fn encode(
        &self,
        prefix: &str,
        rows: &[Row<'_>],
        encoder: &mut DescriptorEncoder<'_>,
    ) -> Result<(), fmt::Error> {
        let name = format!("{prefix}_{}", self.name);
        let mut family = encoder.encode_descriptor(&name, self.help, None, MetricType::Gauge)?;
        for (labels, row) in rows {
            family.encode_family(labels)?.encode_gauge(&(self.value)(row))?;
        }
        Ok(())
    }
}

fn encode(benchmarks: &[FelixBenchmark], mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
    if benchmarks.is_empty() {
        return Ok(());
    }
    encode_info(benchmarks, &mut encoder)?;
    let matrices = Vec::from_iter(benchmarks.iter().filter(|run| run.spec.sweep.is_none()));
    let mut rows = Vec::new();
    for run in &matrices {
        rows.extend(identified_rows(run).map(|(id, row)| (row_labels(run, id), row)));
    }
    encode_figures("felix_benchmark", &rows, &mut encoder)?;
    DROPPED.encode("felix_benchmark", &rows, &mut encoder)?;
    encode_previous(&matrices, &mut encoder)?;
    let points = Vec::from_iter(benchmarks.iter().flat_map(rows_of).filter_map(point));
    encode_figures("felix_benchmark_sweep", &points, &mut encoder)
}

/// Class and transport have a metric of their own, because the released metrics keep their labels.
fn encode_info(benchmarks: &[FelixBenchmark], encoder: &mut DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
    let help = "What a run measured";
    let mut family = encoder.encode_descriptor("felix_benchmark_info", help, None, MetricType::Gauge)?;
    for run in benchmarks {
        let environment = run.status.as_ref().and_then(|status| status.environment.clone());
        let environment = environment.unwrap_or_default();
        let or_unknown = |value: Option<String>| label_value(value.as_deref().unwrap_or("unknown"));
        let mut labels = run_labels(run);
        let original = run.spec.original();
        labels.extend([
            cluster_label(run),
            ("stream", original.map(label_value).unwrap_or_default()),
            ("class", or_unknown(environment.stream_class)),
            ("transport", or_unknown(environment.transport)),
            ("broker_version", or_unknown(environment.broker_version)),
            schedule_label(run),
        ]);
        family.encode_family(&labels)?.encode_gauge(&1_i64)?;
    }
    Ok(())
}

fn encode_figures(
    prefix: &str,
    rows: &[Row<'_>],
    encoder: &mut DescriptorEncoder<'_>,
) -> Result<(), fmt::Error> {
    let name = format!("{prefix}_delivery_latency_seconds");
    let help = "Time from publish to delivery by quantile";
    let mut latency = encoder.encode_descriptor(&name, help, None, MetricType::Gauge)?;
    for (labels, row) in rows {
        let quantiles = [
            ("0.5", Figure::P50),
            ("0.99", Figure::P99),
            ("0.999", Figure::P999),
        ];
        for (quantile, figure) in quantiles {
            let Some(nanoseconds) = row.figure(figure) else {
                continue;
            };
            let mut labels = labels.clone();
            labels.push(("quantile", quantile.to_owned()));
            latency
                .encode_family(&labels)?
                .encode_gauge(&seconds(nanoseconds))?;
        }
    }
    RATES
        .iter()
        .try_for_each(|rate| rate.encode(prefix, rows, encoder))
}

/// Names for each row the run to compare it with, because PromQL cannot order runs.
fn encode_previous(
    benchmarks: &[&FelixBenchmark],
    encoder: &mut DescriptorEncoder<'_>,
) -> Result<(), fmt::Error> {
    let help = "The run before this one that measured the same row";
    let mut family =
        encoder.encode_descriptor("felix_benchmark_previous_run", help, None, MetricType::Gauge)?;
    for (index, benchmark) in benchmarks.iter().enumerate() {
        for (id, row) in identified_rows(benchmark) {
            if let Some(previous) = previous_run(&benchmarks[..index], benchmark, id, row.records) {
                let mut labels = row_labels(benchmark, id);
                labels.push(("previous", previous.name_any()));
                family.encode_family(&labels)?.encode_gauge(&1_i64)?;
            }
        }
    }
    Ok(())
}

fn rows_of(benchmark: &FelixBenchmark) -> impl Iterator<Item = (&FelixBenchmark, &LatencyResult)> {
    benchmark
        .status
        .iter()
        .flat_map(|status| &status.rows)
        .map(move |row| (benchmark, row))
}

fn run_labels(benchmark: &FelixBenchmark) -> Vec<(&'static str, String)> {
    vec![
        ("namespace", benchmark.namespace().unwrap_or_default()),
        ("benchmark", benchmark.name_any()),
    ]
}

fn cluster_label(benchmark: &FelixBenchmark) -> (&'static str, String) {
    ("felix_cluster", label_value(&benchmark.spec.cluster_ref.name))
}

fn schedule_label(benchmark: &FelixBenchmark) -> (&'static str, String) {
    ("schedule", benchmark.spec.schedule.is_some().to_string())
}

/// The encoder escapes nothing, so one quote would spoil the whole scrape.
fn label_value(text: &str) -> String {
    text.replace(['"', '\\', '\n'], "_")
}

fn row_labels(benchmark: &FelixBenchmark, row: RowId) -> Vec<(&'static str, String)> {
    let mut labels = run_labels(benchmark);
    labels.extend([
        ("payload", row.payload_bytes.to_string()),
        ("fanout", row.fanout.to_string()),
        ("batch", row.batch.to_string()),
    ]);
    // The first row keeps the labels that were released.
    if row.repeat > 0 {
        labels.push(("repeat", row.repeat.to_string()));
    }
    labels
}

/// The row as a point of a sweep. A point that has failed or is invalid is left out, because its figures would read as 0.
fn point<'a>((benchmark, row): (&FelixBenchmark, &'a LatencyResult)) -> Option<Row<'a>> {
    let mut labels = run_labels(benchmark);
    labels.extend([
        ("sweep", benchmark.spec.sweep.as_ref()?.name.clone()),
        ("x", row.x?.to_string()),
    ]);
    (row.passed && row.invalid != Some(true)).then_some((labels, row))
}

/// Exact up to 2^53 ns, which is a hundred days.
fn seconds(nanoseconds: i64) -> f64 {
    nanoseconds as f64 / NANOSECONDS
}

#[cfg(test)]
mod tests {
    use kube::runtime::{reflector, watcher};
    use prometheus_client::encoding::text;
    use serde_json::json;

    use super::*;
    use crate::k8s::stores::Guarded;

    fn benchmark(name: &str, rows: Vec<LatencyResult>) -> Guarded<FelixBenchmark> {
        let mut benchmark: FelixBenchmark = serde_json::from_value(json!({
            "apiVersion": "felix.dev/v1alpha1", "kind": "FelixBenchmark",
            "metadata": { "name": name, "namespace": "team-a" },
            "spec": {
                "clusterRef": { "name": "main" }, "streamRef": { "name": "orders" }, "latency": { "preset": "quick" },
            },
        }))
        .unwrap();
        benchmark.status = Some(felix_crds::FelixBenchmarkStatus {
            rows,
            ..Default::default()
        });
        kube::core::DeserializeGuard(Ok(benchmark))
    }

    fn scrape(benchmarks: Vec<Guarded<FelixBenchmark>>) -> String {
        let (store, mut writer) = reflector::store();
        for benchmark in benchmarks {
            writer.apply_watcher_event(&watcher::Event::Apply(benchmark));
        }
        let mut registry = Registry::default();
        Results::register(&mut registry).0.add(store);
        let mut text = String::new();
        text::encode(&mut text, &registry).unwrap();
        text
    }

    #[test]
    fn every_figure_of_a_finished_run_is_shown_with_its_row() {
        let row = LatencyResult {
            payload_bytes: 1024,
            fanout: 10,
            batch: 1,
            p50_nanoseconds: Some(110_000),
            p999_nanoseconds: Some(1_500_000_000),
            delivered_per_second: 70_000,
            delivered_bytes_per_second: 71_680_000,
            published_per_second: 7_000,
            ..LatencyResult::default()
        };
        let text = scrape(vec![benchmark("nightly", vec![row])]);
        let row = r#"namespace="team-a",benchmark="nightly",payload="1024",fanout="10",batch="1""#;
        for line in [
            format!(r#"felix_benchmark_delivery_latency_seconds{{{row},quantile="0.5"}} 0.00011"#),
            format!(r#"felix_benchmark_delivery_latency_seconds{{{row},quantile="0.999"}} 1.5"#),
            format!("felix_benchmark_delivered_records_per_second{{{row}}} 70000"),
            format!("felix_benchmark_delivered_bytes_per_second{{{row}}} 71680000"),
            format!("felix_benchmark_published_records_per_second{{{row}}} 7000"),
            format!("felix_benchmark_dropped_records{{{row}}} 0"),
        ] {
            assert!(text.lines().any(|l| l == line), "{line} is not in\n{text}");
        }
    }

    #[test]
    fn each_run_names_the_last_one_before_it_that_passed_and_prefers_its_own_stream() {
        let runs = [
            ("e", "orders", true),
            ("d", "other", true),
            ("c", "orders", false),
            ("b", "orders", true),
            ("a", "new", true),
        ];
        let runs = runs.into_iter().zip(0..).map(|((name, stream, passed), minute)| {
            let mut guarded = benchmark(
                name,
                vec![LatencyResult {
                    passed,
                    ..LatencyResult::default()
                }],
            );
            let run = guarded.0.as_mut().unwrap();
            run.spec.stream_ref.as_mut().unwrap().name = stream.to_owned();
            run.status.as_mut().unwrap().completion_time = Some(format!("2026-01-01T00:0{minute}:00Z"));
            guarded
        });
        let text = scrape(runs.collect());
        let found = text
            .lines()
            .filter(|line| line.starts_with("felix_benchmark_previous_run"));
        let expected = [("d", "e"), ("c", "e"), ("b", "e"), ("a", "b")].map(|(run, previous)| {
            let row = r#"payload="0",fanout="0",batch="0""#;
            format!(r#"felix_benchmark_previous_run{{namespace="team-a",benchmark="{run}",{row},previous="{previous}"}} 1"#)
        });
        assert_eq!(Vec::from_iter(found), expected);
    }

    #[test]
    fn a_run_is_compared_only_with_one_that_measured_the_same() {
        let is_compared = |changes: &[(&str, serde_json::Value)]| {
            let [before, after] = ["a", "b"].map(|name| {
                let row = LatencyResult { passed: true, ..LatencyResult::default() };
                let mut run = json!(benchmark(name, vec![row]).0.unwrap());
                run["status"]["environment"] = json!({ "streamClass": "memory", "transport": "udp", "streamShards": 1, "streamCompression": "none" });
                for (pointer, value) in changes.iter().filter(|_| name == "a") {
                    *run.pointer_mut(pointer).unwrap() = value.clone();
                }
                kube::core::DeserializeGuard(Ok(serde_json::from_value(run).unwrap()))
            });
            scrape(vec![before, after]).contains(r#"previous="a""#)
        };
        for change in [
            ("/status/environment/streamClass", json!("quorum")),
            ("/status/environment/transport", json!("tcp")),
            ("/status/environment/streamShards", json!(100)),
            ("/status/environment/streamCompression", json!("zstd")),
            ("/status/rows/0/records", json!(7)),
            ("/spec/pods", json!(2)),
            ("/spec/resources/limits/cpu", json!("1")),
            ("/spec/clusterRef/name", json!("other")),
            ("/metadata/namespace", json!("other")),
        ] {
            let pointer = change.0;
            assert!(!is_compared(&[change]), "{pointer}");
        }
        let changes = [
            ("/spec/streamRef/name", json!("other")),
            ("/status/environment/streamShards", json!(null)),
        ];
        assert!(is_compared(&changes[..1]) && is_compared(&changes[1..]));
        assert!(!is_compared(&changes));
    }

    #[test]
    fn rows_of_the_same_payload_fanout_and_batch_have_series_of_their_own() {
        let rows = [50, 5000, 5000].map(|records| LatencyResult {
            records,
            passed: true,
            ..LatencyResult::default()
        });
        let text = scrape(vec![benchmark("a", rows.to_vec()), benchmark("b", rows.to_vec())]);
        let series = Vec::from_iter(text.lines().filter_map(|line| Some(line.split_once('}')?.0)));
        assert_eq!(std::collections::BTreeSet::from_iter(&series).len(), series.len());
        assert!(text.contains(r#"batch="0",repeat="2",previous="a""#), "{text}");
    }

    #[test]
    fn a_sweep_shows_its_usable_points_under_names_of_its_own() {
        let points = [(1000, true, false), (2500, false, false), (6000, true, true)];
        let points = points.map(|(x, passed, invalid)| LatencyResult {
            x: Some(x),
            passed,
            invalid: Some(invalid),
            p99_nanoseconds: Some(2_000_000),
            delivered_per_second: 500 * x,
            ..LatencyResult::default()
        });
        let mut sweep = benchmark("knee", points.into());
        sweep.0.as_mut().unwrap().spec.sweep = Some(felix_crds::SweepSpec {
            name: "rate".to_owned(),
            ..Default::default()
        });
        let text = scrape(vec![sweep]);
        let point = r#"namespace="team-a",benchmark="knee",sweep="rate",x="1000""#;
        for line in [
            format!(r#"felix_benchmark_sweep_delivery_latency_seconds{{{point},quantile="0.99"}} 0.002"#),
            format!("felix_benchmark_sweep_delivered_records_per_second{{{point}}} 500000"),
        ] {
            assert!(text.lines().any(|l| l == line), "{line} is not in\n{text}");
        }
        for absent in [r#"x="2500""#, r#"x="6000""#, "payload=", r#"quantile="0.5""#] {
            assert!(!text.contains(absent), "{absent} is in\n{text}");
        }
    }

    #[test]
    fn each_run_says_its_class_and_transport_if_its_job_did() {
        let [older, mut newer] =
            ["older", "newer"].map(|name| benchmark(name, vec![LatencyResult::default()]));
        let status = newer.0.as_mut().unwrap().status.as_mut().unwrap();
        status.environment = Some(felix_crds::BenchmarkEnvironment {
            stream_class: Some("quorum".to_owned()),
            transport: Some("tcp".to_owned()),
            ..Default::default()
        });
        let text = scrape(vec![older, newer]);
        let found = text
            .lines()
            .filter(|line| line.starts_with("felix_benchmark_info"));
        let expected =
            [("newer", "quorum", "tcp"), ("older", "unknown", "unknown")].map(|(run, class, transport)| {
                let run =
                    format!(r#"namespace="team-a",benchmark="{run}",felix_cluster="main",stream="orders""#);
                format!(r#"felix_benchmark_info{{{run},class="{class}",transport="{transport}",broker_version="unknown",schedule="false"}} 1"#)
            });
        assert_eq!(Vec::from_iter(found), expected);
    }

    #[test]
    fn a_schedule_shows_the_verdict_of_its_last_run_and_its_runs_show_nothing() {
        let check = json!({ "figure": "p50", "baseline": 1_000_000, "noisePermille": 50, "limit": 2_000_000, "missed": true });
        let row = |batch| LatencyResult {
            batch,
            passed: true,
            p50_nanoseconds: Some(3_000_000),
            checks: vec![serde_json::from_value(check.clone()).unwrap()],
            ..LatencyResult::default()
        };
        let [mut nightly, mut run] =
            ["nightly", "nightly-7"].map(|name| json!(benchmark(name, vec![row(1), row(64)]).0.unwrap()));
        run["metadata"]["ownerReferences"] = json!([{ "apiVersion": "felix.dev/v1alpha1", "kind": "FelixBenchmark", "name": "nightly", "uid": "1", "controller": true }]);
        run["metadata"]["creationTimestamp"] = json!("1970-01-01T00:01:00Z");
        run["status"]["phase"] = json!("Pending");
        nightly["metadata"]["uid"] = json!("1");
        nightly["spec"]["schedule"] = json!("@daily");
        let status = &mut nightly["status"];
        status["passed"] = json!(false);
        status["lastRun"] = json!({ "name": "nightly-7", "reason": "ThresholdMissed" });
        status["nextRunTime"] = json!("1970-01-02T00:00:00Z");
        let text = scrape(serde_json::from_value(json!([nightly, run])).unwrap());
        let name = r#"namespace="team-a",benchmark="nightly""#;
        let figure = format!(
            r#"{name},payload="0",fanout="0",batch="1",felix_cluster="main",row="0 B, fan-out 0, batch 1",figure="p50""#
        );
        for line in [
            format!(
                r#"felix_benchmark_passed{{{name},felix_cluster="main",schedule="true",reason="ThresholdMissed"}} 0.0"#
            ),
            format!(r#"felix_benchmark_next_run_timestamp_seconds{{{name},felix_cluster="main"}} 60.0"#),
            format!("felix_benchmark_threshold_missed{{{figure}}} 1.0"),
            format!("felix_benchmark_figure{{{figure}}} 0.003"),
            format!("felix_benchmark_limit{{{figure}}} 0.002"),
            format!("felix_benchmark_baseline{{{figure}}} 0.001"),
            format!("felix_benchmark_noise_ratio{{{figure}}} 0.05"),
        ] {
            assert!(text.lines().any(|l| l == line), "{line} is not in\n{text}");
        }
        for absent in ["nightly-7", r#"batch="64",quantile"#] {
            assert!(!text.contains(absent), "{absent} is in\n{text}");
        }
    }

    #[test]
    fn a_run_without_figures_is_not_shown() {
        assert!(!scrape(vec![benchmark("waiting", Vec::new())]).contains("felix_benchmark"));
    }
}
