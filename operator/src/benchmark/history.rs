//! The earlier runs of a schedule: which of them are kept, and the baseline that they give for a figure. Pure.

use felix_crds::{BenchmarkEnvironment, BenchmarkPhase, FelixBenchmark, FelixBenchmarkSpec};

/// The fewest runs that give a baseline. The first so many stay, so that a slow decline cannot take the baseline with it.
pub(super) const BASELINE_RUNS: usize = 3;
/// The default of `historyLimit`.
const PASSED_RUNS: usize = 10;
/// Failed runs have a limit of their own, so that they never push the baseline out.
const FAILED_RUNS: usize = 3;
/// Turns a median absolute deviation into the standard deviation of a normal distribution.
const DEVIATIONS_PER_MAD: f64 = 1.4826;

/// What the earlier runs say about one figure.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Baseline {
    /// The median of all of them.
    pub(super) median: f64,
    /// The median of the first ones.
    pub(super) first_median: f64,
    /// Their spread, as a part of the median. One outlier hardly changes it.
    pub(super) noise: f64,
}

impl Baseline {
    /// `values` are in the order of their runs. `None` if they are too few.
    pub(super) fn of(values: &[f64]) -> Option<Self> {
        let first = values.get(..BASELINE_RUNS)?;
        let middle = median(values.to_vec());
        let deviation = median(values.iter().map(|value| (value - middle).abs()).collect());
        (middle > 0.0).then(|| Self {
            median: middle,
            first_median: median(first.to_vec()),
            noise: DEVIATIONS_PER_MAD * deviation / middle,
        })
    }
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[(values.len() - 1) / 2].midpoint(values[values.len() / 2])
}

/// The passed runs that have measured this kind of stream. The kind changes with the FelixStream that is copied, or when a single
/// broker becomes a cluster.
pub(super) fn comparable<'a>(
    runs: &'a [FelixBenchmark],
    found: &BenchmarkEnvironment,
) -> Vec<&'a FelixBenchmark> {
    let is_alike = |run: &&FelixBenchmark| {
        environment(run).is_some_and(|other| {
            other.stream_class == found.stream_class
                && other.stream_shards == found.stream_shards
                && other.stream_compression == found.stream_compression
        })
    };
    in_phase(runs, BenchmarkPhase::Succeeded)
        .filter(is_alike)
        .collect()
}

/// The finished runs that are no longer kept. `runs` are in the order of their creation.
pub(super) fn surplus<'a>(spec: &FelixBenchmarkSpec, runs: &'a [FelixBenchmark]) -> Vec<&'a FelixBenchmark> {
    let limit = spec.history_limit.and_then(|limit| usize::try_from(limit).ok());
    let limit = limit.unwrap_or(PASSED_RUNS);
    let mut passed = Vec::from_iter(in_phase(runs, BenchmarkPhase::Succeeded));
    let latest = passed.last().copied().and_then(environment);
    let mut first = latest.map(|found| comparable(runs, found)).unwrap_or_default();
    // The latest run always stays, because the schedule shows its results.
    first.truncate(if limit > BASELINE_RUNS { BASELINE_RUNS } else { 0 });
    passed.retain(|run| !first.iter().any(|kept| kept.metadata.name == run.metadata.name));
    let mut failed = Vec::from_iter(in_phase(runs, BenchmarkPhase::Failed));
    passed.truncate(passed.len().saturating_sub(limit - first.len()));
    failed.truncate(failed.len().saturating_sub(FAILED_RUNS));
    [passed, failed].concat()
}

fn in_phase(runs: &[FelixBenchmark], phase: BenchmarkPhase) -> impl Iterator<Item = &FelixBenchmark> {
    runs.iter().filter(move |run| {
        run.status
            .as_ref()
            .is_some_and(|status| status.phase == Some(phase))
    })
}

fn environment(run: &FelixBenchmark) -> Option<&BenchmarkEnvironment> {
    run.status.as_ref()?.environment.as_ref()
}

#[cfg(test)]
mod tests {
    use kube::ResourceExt;
    use serde_json::json;

    use super::*;

    /// The runs that go, if each + has passed and each - has failed.
    fn removed(results: &str, limit: i32) -> Vec<String> {
        let run = |(number, result): (usize, char)| {
            let phase = match result {
                '+' => "Succeeded",
                '-' => "Failed",
                _ => "Running",
            };
            serde_json::from_value::<FelixBenchmark>(json!({
                "metadata": { "name": number.to_string() },
                "spec": { "clusterRef": { "name": "c" }, "historyLimit": limit },
                "status": { "phase": phase, "environment": {} },
            }))
            .unwrap()
        };
        let runs = Vec::from_iter(results.chars().enumerate().map(run));
        surplus(&runs[0].spec, &runs)
            .into_iter()
            .map(ResourceExt::name_any)
            .collect()
    }

    #[test]
    fn the_first_and_the_latest_passed_runs_stay_however_many_fail() {
        assert_eq!(removed("+++++++?", 5), ["3", "4"]);
        assert_eq!(removed("++++-----", 4), ["4", "5"]);
        assert_eq!(removed("+++", 1), ["0", "1"]);
    }
}
