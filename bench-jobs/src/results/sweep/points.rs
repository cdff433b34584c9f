//! Combines the trials of a sweep into points with a median and a range, and finds the knee among them. Pure.

use super::{Figure, Sweep, SweepLine, System};
use crate::results::statistics::Spread;

/// The subscribers in the sweep `rate`. Each is to get every record.
pub(crate) const RATE_SUBSCRIBERS: u64 = 500;

/// The share of the demanded deliveries that must arrive in the window for a rate to be sustained.
const SUSTAINED_SHARE: f64 = 0.97;

/// All trials of one system at one value of a sweep.
#[derive(Clone, Debug)]
pub(crate) struct Point<'a> {
    pub(crate) sweep: Sweep,
    pub(crate) series: &'a str,
    pub(crate) system: System,
    pub(crate) x: u64,
    /// At least one, including those that failed or are invalid.
    pub(crate) trials: Vec<&'a SweepLine>,
}

/// The two measured rates between which a system begins to fall behind.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Knee {
    /// The highest rate that it sustained. `None` if it sustained none.
    pub(crate) sustained: Option<u64>,
    /// The next higher rate with a backlog. `None` if the knee is above all rates that were measured.
    pub(crate) backlog: Option<u64>,
}

/// Groups lines into points, ordered by sweep, series (as they first occur), system and `x`.
pub(crate) fn points<'a>(lines: impl IntoIterator<Item = &'a SweepLine>) -> Vec<Point<'a>> {
    let mut lines: Vec<_> = lines.into_iter().collect();
    let mut series = Vec::new();
    for line in &lines {
        if !series.contains(&(line.sweep, &line.series)) {
            series.push((line.sweep, &line.series));
        }
    }
    let key = |line: &SweepLine| {
        let series = series.iter().position(|one| *one == (line.sweep, &line.series));
        (line.sweep, series, line.system, line.x)
    };
    lines.sort_by_key(|line| key(line));
    let point = |trials: &[&'a SweepLine]| Point {
        sweep: trials[0].sweep,
        series: &trials[0].series,
        system: trials[0].system,
        x: trials[0].x,
        trials: trials.to_vec(),
    };
    lines.chunk_by(|a, b| key(a) == key(b)).map(point).collect()
}

impl SweepLine {
    /// Whether the publisher was held back, or in the sweep `rate` too few deliveries arrived. Buffers can hide the second from the
    /// publisher for a whole run. It follows from the figures, so it holds for the files of all versions.
    pub(crate) fn has_backlog(&self) -> bool {
        let enough = SUSTAINED_SHARE * self.x as f64 * RATE_SUBSCRIBERS as f64;
        let delivered = self.figures.records_per_second;
        self.backlog || (self.sweep == Sweep::Rate && delivered.is_some_and(|rate| rate < enough))
    }
}

impl Point<'_> {
    /// A figure over the trials that are usable. `None` if none of them has it.
    pub(crate) fn spread(&self, figure: Figure) -> Option<Spread> {
        let usable = self.trials.iter().filter(|trial| trial.is_usable());
        Spread::of(usable.filter_map(|trial| figure.of(&trial.figures)))
    }

    /// Whether more than half of the usable trials had a backlog.
    pub(crate) fn has_backlog(&self) -> bool {
        2 * self.count(|trial| trial.is_usable() && trial.has_backlog()) > self.count(SweepLine::is_usable)
    }

    /// Whether at least half of the trials had no backlog. Invalid trials decide only if none is usable: they have no valid latency,
    /// but their deliveries are counted. `None` if all have failed.
    fn keeps_up(&self) -> Option<bool> {
        if self.count(SweepLine::is_usable) > 0 {
            return Some(!self.has_backlog());
        }
        let behind = self.count(|trial| trial.failure.is_none() && trial.has_backlog());
        (self.invalid() > 0).then(|| 2 * behind <= self.invalid())
    }

    /// The number of trials that failed.
    pub(crate) fn failed(&self) -> usize {
        self.count(|trial| trial.failure.is_some())
    }

    /// The number of other trials that are invalid.
    pub(crate) fn invalid(&self) -> usize {
        self.count(|trial| trial.failure.is_none() && trial.invalid.is_some())
    }

    /// The warnings of its trials, each once.
    pub(crate) fn warnings(&self) -> Vec<&str> {
        let all = self.trials.iter().flat_map(|trial| &trial.warnings);
        let mut warnings: Vec<_> = all.map(String::as_str).collect();
        warnings.sort_unstable();
        warnings.dedup();
        warnings
    }

    fn count(&self, holds: impl Fn(&SweepLine) -> bool) -> usize {
        self.trials.iter().filter(|trial| holds(trial)).count()
    }
}

impl Knee {
    /// The knee of a system in the sweep `rate`. Other points are ignored. A rate at which a trial has failed is not sustained.
    pub(crate) fn of(system: System, points: &[Point<'_>]) -> Self {
        let own = points
            .iter()
            .filter(|point| point.sweep == Sweep::Rate && point.system == system);
        let rates = |keeps_up| {
            own.clone()
                .filter(move |point| point.keeps_up() == Some(keeps_up))
                .map(|point| point.x)
        };
        let has_failed = |rate: u64| own.clone().any(|point| point.x == rate && point.failed() > 0);
        let sustained = rates(true).filter(|rate| !has_failed(*rate)).max();
        Self {
            sustained,
            // A backlog below a rate that was sustained is a disturbance, not the limit of the system.
            backlog: rates(false).filter(|rate| Some(*rate) > sustained).min(),
        }
    }

    /// For example `between 2,000 and 3,000 records/s`.
    pub(crate) fn words(self) -> String {
        let show = |rate| Sweep::Rate.show_x(rate);
        match (self.sustained, self.backlog) {
            (Some(low), Some(high)) => format!("between {} and {} records/s", show(low), show(high)),
            (Some(low), None) => format!("above {} records/s", show(low)),
            (None, Some(high)) => format!("below {} records/s", show(high)),
            (None, None) => "unknown".into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(x: u64, p99: f64, backlog: bool) -> SweepLine {
        let mut line = SweepLine::example(Sweep::Rate, System::Felix, x);
        line.figures.p99_nanoseconds = Some(p99);
        SweepLine { backlog, ..line }
    }

    #[test]
    fn a_rate_is_sustained_only_if_its_deliveries_arrive() {
        let lines = [(500, 243_000.0), (750, 360_000.0), (1000, 15_600.0)].map(|(x, delivered)| {
            let mut line = run(x, 1.0, false);
            line.figures.records_per_second = Some(delivered);
            line
        });
        let knee = Knee::of(System::Felix, &points(&lines));
        assert_eq!((knee.sustained, knee.backlog), (Some(500), Some(750)));
    }

    #[test]
    fn where_all_trials_are_invalid_their_deliveries_decide_and_their_latencies_are_left_out() {
        let lines = [(1000, 499_000.0), (2000, 700_000.0)].map(|(x, delivered)| {
            let mut line = run(x, 1.0, false);
            line.figures.records_per_second = Some(delivered);
            line.invalid = Some("late".into());
            line
        });
        let points = points(&lines);
        let knee = Knee::of(System::Felix, &points);
        assert_eq!((knee.sustained, knee.backlog), (Some(1000), Some(2000)));
        assert_eq!(points[0].spread(Figure::P99), None);
    }

    #[test]
    fn invalid_trials_outvote_no_backlog_and_a_rate_with_a_failure_is_not_sustained() {
        let mut lines = [
            (1000, false),
            (2000, false),
            (2000, false),
            (3000, true),
            (3000, false),
            (3000, false),
        ]
        .map(|(x, backlog)| run(x, 1.0, backlog));
        lines[1].failure = Some("lost".into());
        lines[4].invalid = Some("late".into());
        lines[5].invalid = Some("late".into());
        let knee = Knee::of(System::Felix, &points(&lines));
        assert_eq!((knee.sustained, knee.backlog), (Some(1000), Some(3000)));
    }

    #[test]
    fn failed_and_invalid_trials_are_counted_and_left_out_of_the_figures() {
        let mut lines = [4.0, 1.0, 90.0, 80.0].map(|p99| run(1000, p99, false));
        lines[2].failure = Some("lost".into());
        lines[3].invalid = Some("late".into());
        let points = points(&lines);
        let median = 2.5;
        let low = 1.0;
        let high = 4.0;
        assert_eq!(points[0].spread(Figure::P99), Some(Spread { median, low, high }));
        assert_eq!(points[0].spread(Figure::Bytes), None);
        assert_eq!((points.len(), points[0].failed(), points[0].invalid()), (1, 1, 1));
    }

    #[test]
    fn series_keep_their_order_and_values_are_sorted() {
        let lines =
            [("memory", 9), ("durable", 1), ("memory", 1), ("memory", 9)].map(|(series, x)| SweepLine {
                series: series.into(),
                ..SweepLine::example(Sweep::Outstanding, System::Felix, x)
            });
        let points = points(&lines);
        let found = points
            .iter()
            .map(|point| (point.series, point.x, point.trials.len()));
        assert!(found.eq([("memory", 1, 1), ("memory", 9, 2), ("durable", 1, 1)]));
    }

    #[test]
    fn the_knee_lies_above_the_highest_rate_that_most_trials_sustained() {
        let knee = |runs: &[(u64, bool)]| {
            let lines: Vec<_> = runs.iter().map(|(x, backlog)| run(*x, 1.0, *backlog)).collect();
            Knee::of(System::Felix, &points(&lines)).words()
        };
        let once_disturbed = [
            (1, false),
            (2, true),
            (2, false),
            (2, false),
            (3, true),
            (4, true),
        ];
        assert_eq!(knee(&once_disturbed), "between 2 and 3 records/s");
        assert_eq!(knee(&[(1, true), (2, false)]), "above 2 records/s");
        assert_eq!(knee(&[(1, true), (2, true)]), "below 1 records/s");
        assert_eq!(knee(&[]), "unknown");
    }
}
