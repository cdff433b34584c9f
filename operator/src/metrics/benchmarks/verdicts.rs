//! Exports whether benchmarks have passed and when, and each figure with what it was compared with.

use std::fmt;

use felix_crds::{BenchmarkPhase, FelixBenchmark, Figure, FigureCheck};
use jiff::Timestamp;
use kube::ResourceExt;
use prometheus_client::{encoding::DescriptorEncoder, metrics::MetricType};

use super::{
    cluster_label, identified_rows, label_value, point, row_labels, run_labels, schedule_label, seconds,
};

type Labels = Vec<(&'static str, String)>;

/// A figure that a row has measured.
struct Measured<'a> {
    labels: Labels,
    figure: Figure,
    value: i64,
    check: Option<&'a FigureCheck>,
}

impl Measured<'_> {
    fn in_base_unit(&self, value: i64) -> f64 {
        if self.figure.is_latency() {
            seconds(value)
        } else {
            value as f64
        }
    }
}

/// A metric with up to one value for each figure.
struct FigureMetric {
    name: &'static str,
    help: &'static str,
    value: fn(&Measured<'_>) -> Option<f64>,
}

const OF_FIGURES: [FigureMetric; 5] = [
    FigureMetric {
        name: "felix_benchmark_figure",
        help: "A figure of a row, in seconds or per second",
        value: |measured| Some(measured.in_base_unit(measured.value)),
    },
    FigureMetric {
        name: "felix_benchmark_limit",
        help: "The strictest limit of a figure",
        value: |measured| Some(measured.in_base_unit(measured.check?.limit?)),
    },
    FigureMetric {
        name: "felix_benchmark_threshold_missed",
        help: "1 if a figure is worse than its limit",
        value: |measured| {
            measured
                .check
                .filter(|check| check.limit.is_some())
                .map(|check| f64::from(check.missed))
        },
    },
    FigureMetric {
        name: "felix_benchmark_baseline",
        help: "The median of a figure in the earlier passed runs",
        value: |measured| Some(measured.in_base_unit(measured.check?.baseline?)),
    },
    FigureMetric {
        name: "felix_benchmark_noise_ratio",
        help: "The spread of those runs, as a part of the baseline",
        value: |measured| Some(measured.check?.noise_permille? as f64 / 1000.0),
    },
];

/// `runs` are those of the schedules among `benchmarks`.
pub(super) fn encode(
    benchmarks: &[FelixBenchmark],
    runs: &[FelixBenchmark],
    encoder: &mut DescriptorEncoder<'_>,
) -> fmt::Result {
    let all = || benchmarks.iter();
    let help = "1 if the last run has passed, and 0 if it has failed";
    gauges(encoder, "felix_benchmark_passed", help, all().filter_map(passed))?;
    let help = "When the last run has ended";
    gauges(
        encoder,
        "felix_benchmark_completion_timestamp_seconds",
        help,
        all().filter_map(ended),
    )?;
    let help = "When the first run of a schedule that has not begun is or was due";
    let times = all().filter_map(|benchmark| due(benchmark, runs));
    gauges(encoder, "felix_benchmark_next_run_timestamp_seconds", help, times)?;
    let figures = Vec::from_iter(all().flat_map(figures_of));
    OF_FIGURES.iter().try_for_each(|metric| {
        let series = figures
            .iter()
            .filter_map(|figure| Some((figure.labels.clone(), (metric.value)(figure)?)));
        gauges(encoder, metric.name, metric.help, series)
    })
}

fn passed(benchmark: &FelixBenchmark) -> Option<(Labels, f64)> {
    let status = benchmark.status.as_ref()?;
    let reason = status
        .last_run
        .as_ref()
        .map(|run| &run.reason)
        .or(status.reason.as_ref())?;
    let mut labels = run_labels(benchmark);
    labels.extend([
        cluster_label(benchmark),
        schedule_label(benchmark),
        ("reason", label_value(reason)),
    ]);
    Some((labels, f64::from(status.passed?)))
}

fn ended(benchmark: &FelixBenchmark) -> Option<(Labels, f64)> {
    let time: Timestamp = benchmark
        .status
        .as_ref()?
        .completion_time
        .as_ref()?
        .parse()
        .ok()?;
    Some((run_labels(benchmark), time.as_second() as f64))
}

fn due(benchmark: &FelixBenchmark, runs: &[FelixBenchmark]) -> Option<(Labels, f64)> {
    let next: Timestamp = benchmark.status.as_ref()?.next_run_time.as_ref()?.parse().ok()?;
    let waiting = runs.iter().find(|run| {
        run.scheduled_by().map(|owner| &owner.uid) == benchmark.metadata.uid.as_ref()
            && run.status.as_ref().and_then(|status| status.phase) == Some(BenchmarkPhase::Pending)
    });
    let time = waiting
        .and_then(ResourceExt::creation_timestamp)
        .map_or(next, |created| created.0);
    let mut labels = run_labels(benchmark);
    labels.push(cluster_label(benchmark));
    Some((labels, time.as_second() as f64))
}

/// A row that has failed is left out, because its figures would read as 0.
fn figures_of(benchmark: &FelixBenchmark) -> Vec<Measured<'_>> {
    let mut figures = Vec::new();
    for (id, row) in identified_rows(benchmark).filter(|(_, row)| row.passed) {
        let load = format!(
            "{} B, fan-out {}, batch {}",
            id.payload_bytes, id.fanout, id.batch
        );
        let name = match row.x {
            Some(x) => format!("x = {x}"),
            None if id.repeat > 0 => format!("{load}, repeat {}", id.repeat),
            None => load,
        };
        let mut labels =
            point((benchmark, row)).map_or_else(|| row_labels(benchmark, id), |(labels, _)| labels);
        labels.extend([cluster_label(benchmark), ("row", name)]);
        figures.extend(Figure::ALL.into_iter().filter_map(|figure| {
            Some(Measured {
                labels: [labels.clone(), vec![("figure", figure.as_str().to_owned())]].concat(),
                figure,
                value: row.figure(figure)?,
                check: row.checks.iter().find(|check| check.figure == figure),
            })
        }));
    }
    figures
}

/// A metric without series is left out.
fn gauges(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    series: impl Iterator<Item = (Labels, f64)>,
) -> fmt::Result {
    let mut series = series.peekable();
    if series.peek().is_none() {
        return Ok(());
    }
    let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
    series.try_for_each(|(labels, value)| family.encode_family(&labels)?.encode_gauge(&value))
}
