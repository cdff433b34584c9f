//! Compares the figures of a run with its thresholds and with the earlier runs of its schedule. Pure.

use std::time::Duration;

use felix_crds::{FelixBenchmark, Figure, FigureCheck, LatencyResult, Reason, RowThreshold};
use jiff::SignedDuration;

use super::{
    history::{BASELINE_RUNS, Baseline, comparable},
    summary::Summary,
    verdict::Progress,
};

/// The figures that are compared with the history. Tail latencies vary too much from run to run, and the rate of a row without
/// batches falls with them anyway.
const STABLE: [Figure; 3] = [Figure::P50, Figure::RecordsPerSecond, Figure::CatchUpPerSecond];
/// A figure may be worse by this many times the noise, on top of `maxRegressionPercent`.
const NOISE_ALLOWED: f64 = 3.0;
/// Noise at most doubles the limit of a latency, and halves that of a rate. Otherwise a noisy history would let any run pass.
const MAX_NOISE_FACTOR: f64 = 2.0;
/// Maximum number of misses that a message names.
const MAX_NAMED: usize = 3;

/// What the schedule of a run adds to its thresholds.
#[derive(Default)]
pub(super) struct History {
    /// The runs of the schedule, in the order of their creation.
    pub(super) runs: Vec<FelixBenchmark>,
    pub(super) max_regression_percent: Option<i32>,
}

/// Adds the checks to the rows of a run whose records have all arrived, and returns its verdict in place of `passed`.
pub(super) fn judge(
    summary: &mut Summary,
    thresholds: &[RowThreshold],
    history: &History,
    passed: Progress,
) -> Progress {
    let earlier = comparable(&history.runs, &summary.environment);
    let measured = summary.rows.clone();
    let mut misses = Vec::new();
    for (index, row) in summary.rows.iter_mut().enumerate() {
        let repeat = measured[..index]
            .iter()
            .filter(|other| is_same_load(other, row))
            .count();
        let before = Vec::from_iter(earlier.iter().filter_map(|run| {
            let rows = run.status.as_ref()?.rows.iter();
            rows.filter(|other| is_same_load(other, row)).nth(repeat)
        }));
        let checked = |figure| check(row, figure, thresholds, &before, history.max_regression_percent);
        row.checks = Figure::ALL.into_iter().filter_map(checked).collect();
        misses.extend(row.checks.iter().filter_map(|check| miss(row, check)));
    }
    if !misses.is_empty() {
        let mut message = misses[..misses.len().min(MAX_NAMED)].join("; ");
        if misses.len() > MAX_NAMED {
            message = format!("{message}; status.rows has {} more", misses.len() - MAX_NAMED);
        }
        return Progress::failed(Reason::ThresholdMissed, message);
    }
    let mut numbered = thresholds.iter().enumerate();
    if let Some(message) = numbered.find_map(|(index, threshold)| unchecked(index, threshold, &measured)) {
        return Progress::failed(Reason::NotMeasured, message);
    }
    if history.max_regression_percent.is_some() && earlier.len() < BASELINE_RUNS {
        let message = format!(
            "{}. It is run {} of the {BASELINE_RUNS} that make the baseline",
            passed.message,
            earlier.len() + 1
        );
        return Progress { message, ..passed };
    }
    passed
}

fn check(
    row: &LatencyResult,
    figure: Figure,
    thresholds: &[RowThreshold],
    before: &[&LatencyResult],
    max_regression_percent: Option<i32>,
) -> Option<FigureCheck> {
    let value = row.figure(figure)?;
    let values = Vec::from_iter(before.iter().filter_map(|row| Some(row.figure(figure)? as f64)));
    let baseline = Baseline::of(&values).filter(|_| STABLE.contains(&figure));
    let by_history = baseline
        .zip(max_regression_percent)
        .map(|(baseline, percent)| regression_limit(figure, baseline, percent));
    let chosen = thresholds.iter().filter(|threshold| chooses(threshold, row));
    let limits = chosen
        .filter_map(|threshold| limit_of(threshold, figure))
        .chain(by_history);
    let limit = if figure.is_latency() {
        limits.min()
    } else {
        limits.max()
    };
    (limit.is_some() || baseline.is_some()).then(|| FigureCheck {
        figure,
        baseline: baseline.map(|baseline| whole(baseline.median)),
        noise_permille: baseline.map(|baseline| whole(1000.0 * baseline.noise)),
        limit,
        missed: limit.is_some_and(|limit| {
            if figure.is_latency() {
                value > limit
            } else {
                value < limit
            }
        }),
    })
}

/// Counts from the better of the two medians, so that neither a slow decline nor the loss of a gain passes.
fn regression_limit(figure: Figure, baseline: Baseline, percent: i32) -> i64 {
    let regression = f64::from(percent) / 100.0;
    let noise = (1.0 + NOISE_ALLOWED * baseline.noise).min(MAX_NOISE_FACTOR);
    whole(if figure.is_latency() {
        baseline.median.min(baseline.first_median) * (1.0 + regression) * noise
    } else {
        baseline.median.max(baseline.first_median) * (1.0 - regression) / noise
    })
}

fn whole(number: f64) -> i64 {
    number.round() as i64
}

fn is_same_load(one: &LatencyResult, other: &LatencyResult) -> bool {
    (one.payload_bytes, one.fanout, one.batch, one.x)
        == (other.payload_bytes, other.fanout, other.batch, other.x)
}

fn chooses(threshold: &RowThreshold, row: &LatencyResult) -> bool {
    threshold
        .payload_bytes
        .is_none_or(|bytes| bytes == row.payload_bytes)
        && threshold.fanout.is_none_or(|fanout| fanout == row.fanout)
        && threshold.batch.is_none_or(|batch| batch == row.batch)
        && threshold.x.is_none_or(|x| Some(x) == row.x)
}

fn limit_of(threshold: &RowThreshold, figure: Figure) -> Option<i64> {
    let nanoseconds =
        |text: Option<&String>| i64::try_from(text?.parse::<SignedDuration>().ok()?.as_nanos()).ok();
    match figure {
        Figure::P50 => nanoseconds(threshold.max_p50.as_ref()),
        Figure::P99 => nanoseconds(threshold.max_p99.as_ref()),
        Figure::P999 => nanoseconds(threshold.max_p999.as_ref()),
        Figure::RecordsPerSecond => threshold.min_records_per_second,
        Figure::BytesPerSecond => threshold.min_bytes_per_second,
        Figure::CatchUpPerSecond => None,
    }
}

/// Why a threshold has not been put to the test, if it has not.
fn unchecked(index: usize, threshold: &RowThreshold, rows: &[LatencyResult]) -> Option<String> {
    let field = format!("spec.thresholds.rows[{index}]");
    let chosen = Vec::from_iter(rows.iter().filter(|row| chooses(threshold, row)));
    if chosen.is_empty() {
        return Some(format!(
            "{field} matches no row: compare its payloadBytes, fanout, batch and x with status.rows"
        ));
    }
    if let Some(row) = chosen.iter().find(|row| row.invalid == Some(true)) {
        return Some(format!(
            "{field} cannot be checked for {}, because the load pods were too late: give them more CPU in spec.resources",
            name(row)
        ));
    }
    let is_unmeasured = |figure: &Figure| {
        limit_of(threshold, *figure).is_some() && chosen.iter().all(|row| row.figure(*figure).is_none())
    };
    let figure = Figure::ALL.into_iter().find(is_unmeasured)?;
    Some(format!(
        "{field} limits {}, which none of its rows measures: choose a row with batch 1, or a sweep at a fixed rate",
        figure.as_str()
    ))
}

fn miss(row: &LatencyResult, check: &FigureCheck) -> Option<String> {
    let figure = check.figure;
    let limit = check.limit.filter(|_| check.missed)?;
    let shown = |value: i64| {
        if figure.is_latency() {
            format!("{:.2?}", Duration::from_nanos(value.unsigned_abs()))
        } else {
            value.to_string()
        }
    };
    let side = if figure.is_latency() { "above" } else { "below" };
    let history = check.baseline.zip(check.noise_permille);
    let history = history
        .map(|(baseline, noise)| format!(" (baseline {}, noise {} %)", shown(baseline), (noise + 5) / 10));
    Some(format!(
        "{} has {} {}, {side} the limit of {}{}",
        name(row),
        figure.as_str(),
        shown(row.figure(figure)?),
        shown(limit),
        history.unwrap_or_default()
    ))
}

fn name(row: &LatencyResult) -> String {
    match row.x {
        Some(x) => format!("the point x {x}"),
        None => format!(
            "the row with payload {}, fanout {}, batch {}",
            row.payload_bytes, row.fanout, row.batch
        ),
    }
}

#[cfg(test)]
mod tests {
    use felix_crds::BenchmarkPhase;
    use serde_json::{Value, json};

    use super::{super::summary::tests::document, *};

    /// A row with a median of 110 µs and 100,000 records a second, and the same in batches.
    fn summary() -> Summary {
        let mut summary = Summary::parse(&document(true)).unwrap();
        summary.rows.push(LatencyResult {
            batch: 64,
            ..summary.rows[0].clone()
        });
        summary
    }

    fn verdict(thresholds: Value, history: &History) -> Progress {
        let thresholds: Vec<RowThreshold> = serde_json::from_value(thresholds).unwrap();
        let passed = Progress::new(BenchmarkPhase::Succeeded, Reason::ChecksPassed, "all");
        judge(&mut summary(), &thresholds, history, passed)
    }

    /// Passed runs whose first rows had these medians in µs and these rates, with a largest regression of 20 %.
    fn history(figures: &[(i64, i64)]) -> History {
        let run = |(microseconds, rate): &(i64, i64)| {
            let Summary {
                mut rows,
                environment,
                ..
            } = summary();
            rows[0].p50_nanoseconds = Some(1000 * microseconds);
            rows[0].delivered_per_second = *rate;
            let status = json!({ "phase": "Succeeded", "rows": rows, "environment": environment });
            serde_json::from_value(
                json!({ "metadata": {}, "spec": { "clusterRef": { "name": "c" } }, "status": status }),
            )
            .unwrap()
        };
        History {
            runs: figures.iter().map(run).collect(),
            max_regression_percent: Some(20),
        }
    }

    #[test]
    fn a_limit_applies_to_the_rows_that_it_chooses_and_never_passes_unchecked() {
        use Reason::{ChecksPassed, NotMeasured, ThresholdMissed};
        for (threshold, reason, words) in [
            (
                json!({ "maxP50": "110us", "maxP999": "1s", "minRecordsPerSecond": 100_000 }),
                ChecksPassed,
                "all",
            ),
            (
                json!({ "maxP99": "0.2ms" }),
                ThresholdMissed,
                "fanout 10, batch 1 has p99 220.00µs, above the limit of 200.00µs",
            ),
            (
                json!({ "batch": 64, "minBytesPerSecond": "100Mi" }),
                ThresholdMissed,
                "batch 64 has bytesPerSecond 102400000, below",
            ),
            (
                json!({ "fanout": 9, "maxP50": "1s" }),
                NotMeasured,
                "rows[0] matches no row",
            ),
            (
                json!({ "batch": 64, "maxP50": "1s" }),
                NotMeasured,
                "limits p50, which none",
            ),
        ] {
            let found = verdict(json!([threshold]), &History::default());
            assert!(
                found.reason == reason && found.message.contains(words),
                "{threshold}: {found:?}"
            );
        }
    }

    #[test]
    fn a_regression_counts_from_three_runs_on_and_beyond_their_noise() {
        const RATE: i64 = 100_000;
        let medians = |all: &[i64]| Vec::from_iter(all.iter().map(|median| (*median, RATE)));
        for (figures, is_missed) in [
            (medians(&[50, 50]), false),
            (medians(&[100, 100, 100]), false),
            (medians(&[80, 81, 79]), true),
            (medians(&[80, 90, 70]), false),
            (medians(&[80, 81, 900]), true),
            (medians(&[20, 40, 60]), true),
            // A slow decline, and a gain that is lost again.
            (medians(&[80, 80, 80, 90, 100, 100, 100, 100, 100]), true),
            (medians(&[110, 110, 110, 80, 80, 80, 80]), true),
            (vec![(110, 120_000); 3], false),
            (vec![(110, 130_000); 3], true),
        ] {
            let found = verdict(json!([]), &history(&figures));
            assert_eq!(
                found.reason == Reason::ThresholdMissed,
                is_missed,
                "{figures:?}: {found:?}"
            );
        }
    }

    #[test]
    fn runs_on_another_kind_of_stream_are_no_baseline() {
        let mut history = history(&[(10, 100_000); 3]);
        let status = history.runs[0].status.as_mut().unwrap();
        status.environment.as_mut().unwrap().stream_class = Some("memory".to_owned());
        assert_eq!(
            verdict(json!([]), &history).message,
            "all. It is run 3 of the 3 that make the baseline"
        );
    }
}
