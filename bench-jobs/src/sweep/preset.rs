//! The runs of the presets `open-messaging` and `backlog`. Both find the highest rate first, and then measure at shares of it. Pure.

use felix_latency::{Class, units};

use super::plan::{self, Run, Workload};
use crate::cli::Shape;
use crate::results::sweep::points::points;
use crate::results::sweep::{Figure, Sweep, SweepLine, System};

/// The `x` of the runs at full speed.
const FULL_SPEED: u64 = 100;

/// The memory budget of the brokers that `backlog` starts. The default backlog is six times as large.
const BACKLOG_BUDGET: &str = "512MiB";

/// The percentages of the highest rate that follow it.
pub(super) const fn shares(sweep: Sweep) -> &'static [u64] {
    if matches!(sweep, Sweep::Backlog) {
        &[50]
    } else {
        &[50, 80]
    }
}

/// The runs at full speed.
pub(super) fn first_runs(sweep: Sweep, shape: &Shape, trials: u32) -> Vec<Run> {
    plan::in_turns(
        &[(workload(sweep, shape, FULL_SPEED), vec![System::Felix])],
        trials,
    )
}

/// The runs at fixed rates, given the lines of those at full speed. There are none if all of those have failed.
pub(super) fn next_runs(sweep: Sweep, shape: &Shape, lines: &[SweepLine], trials: u32) -> Vec<Run> {
    let Some(highest) = points(lines).first().and_then(|point| point.spread(Figure::Rate)) else {
        return Vec::new();
    };
    let point = |&percent: &u64| {
        let mut workload = workload(sweep, shape, percent);
        workload.flags += &format!(
            " --rate {}",
            (highest.median as u64 * percent / FULL_SPEED).max(1)
        );
        if sweep == Sweep::Backlog {
            workload.flags += &format!(" --backlog-mib {}", shape.backlog_mib);
        }
        (workload, vec![System::Felix])
    };
    plan::in_turns(&Vec::from_iter(shares(sweep).iter().map(point)), trials)
}

fn workload(sweep: Sweep, shape: &Shape, percent: u64) -> Workload {
    let Shape {
        shards,
        keys,
        publishers,
        consumers,
        payload,
        backlog_mib,
    } = *shape;
    let mut workload = Workload::at(sweep, percent);
    workload.flags += &format!(
        " --shards {shards} --keys {keys} --publishers {publishers} --fanout {consumers} --payload {payload}"
    );
    let mut words = format!(
        "{shards} shard(s), {} key(s), {publishers} publisher(s), {consumers} consumer(s), {}",
        units::grouped(keys.into()),
        units::size(payload as u64)
    );
    if sweep == Sweep::Backlog {
        workload.flags += &format!(" --broker-arg=--memory-budget={BACKLOG_BUDGET}");
        words += &format!(", a backlog of {} MiB", units::grouped(backlog_mib));
    }
    Workload {
        class: Class::Quorum,
        shape: Some(words),
        ..workload
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::CaseArgs;

    /// The rate and the backlog of each run, if those at full speed reach these rates.
    fn planned(sweep: Sweep, highest: &[f64]) -> Vec<(Option<u64>, Option<u64>)> {
        let lines = Vec::from_iter(highest.iter().map(|rate| {
            let mut line = SweepLine::example(sweep, System::Felix, FULL_SPEED);
            line.figures.records_per_second = Some(*rate);
            line
        }));
        let runs = [
            first_runs(sweep, &Shape::USUAL, 1),
            next_runs(sweep, &Shape::USUAL, &lines, 1),
        ];
        let of_run = |run: &Run| {
            let args = CaseArgs::of_flags(&run.workload.case_flags(run.system)).unwrap();
            assert_eq!(args.check(), Ok(()));
            assert_eq!(
                (
                    args.class,
                    args.keyed.shards,
                    args.payload,
                    args.publishers,
                    args.fanout
                ),
                (Class::Quorum, 100, 1024, 4, 4)
            );
            (args.rate, args.keyed.backlog_mib)
        };
        runs.iter().flatten().map(of_run).collect()
    }

    #[test]
    fn the_fixed_rates_are_shares_of_the_median_of_the_highest() {
        let highest = [900.0, 5000.0, 1000.0];
        assert_eq!(
            planned(Sweep::OpenMessaging, &highest),
            [(None, None), (Some(500), None), (Some(800), None)]
        );
        assert_eq!(
            planned(Sweep::Backlog, &highest),
            [(None, None), (Some(500), Some(3072))]
        );
        assert_eq!(planned(Sweep::Backlog, &[]), [(None, None)]);
    }
}
