//! The section of a report with the rows of the matrix over several commits. Pure.

use felix_latency::outcome::ResultLine;
use felix_latency::units::size;

use super::trials::{Outcome, Outcomes, class_name};
use crate::report::figure::{Figure, Unit};
use crate::report::model::{Block, Cell, Chart, Lines, Marks, Plot, Point, Scale, Series, Table};
use crate::report::runs::{Run, grouped};
use crate::results::statistics::median;

/// The most commits in a chart.
const COMMITS_MAX: usize = 50;

/// The most commits behind the median of those before.
const BEFORE_MAX: usize = 10;

/// A figure of a row: its name, its unit, and where a line has it.
type Metric = (&'static str, Unit, fn(&ResultLine) -> u64);

const LATENCY: [Metric; 2] = [
    ("p50", Unit::Nanoseconds, |line| line.result.p50_nanoseconds),
    ("p99", Unit::Nanoseconds, |line| line.result.p99_nanoseconds),
];

const THROUGHPUT: [Metric; 1] = [("Deliveries", Unit::PerSecond, |line| {
    line.result.delivered_per_second
})];

/// The trials of one row at one commit.
struct Commit<'a> {
    /// At least one.
    trials: Vec<&'a ResultLine>,
    machine: String,
    settings: String,
}

/// The commits of one row, in the order in which they were measured.
struct History<'a> {
    name: String,
    commits: Vec<Commit<'a>>,
}

/// Nothing unless a row was measured at two commits. `runs` are in the order in which they were measured.
pub(super) fn blocks(runs: &[Run<'_, ResultLine>]) -> Vec<Block> {
    let lines = runs.iter().flat_map(|run| run.lines.iter().copied());
    let histories = grouped(lines, |line| row_name(line)).into_iter().map(History::of);
    let histories: Vec<_> = histories.filter(|history| history.commits.len() > 1).collect();
    if histories.is_empty() {
        return Vec::new();
    }
    let each = || {
        histories
            .iter()
            .flat_map(|history| history.metrics().iter().map(move |metric| (history, *metric)))
    };
    let latest = each().map(|(history, metric)| history.cells(metric, history.commits.len() - 1));
    let all =
        each().flat_map(|(history, metric)| history.shown().map(move |index| history.cells(metric, index)));
    vec![
        Block::Text(format!(
            "Each commit shows its latest run. The median of those before is taken over up to {BEFORE_MAX} commits with the same \
             machine and settings. Runs at different times differ by the state of the machine too: felix-experiments compare tells \
             whether a change is the cause."
        )),
        Block::Table(table(
            "history-latest",
            "The latest commit",
            latest.collect(),
            false,
        )),
        Block::Charts(each().map(|(history, metric)| history.chart(metric)).collect()),
        Block::Table(table("history", "All commits", all.collect(), true)),
    ]
}

fn table(id: &str, title: &str, rows: Vec<Vec<Cell>>, folded: bool) -> Table {
    let columns = [
        "Row",
        "Figure",
        "Commit",
        "Measured",
        "Median of those before",
        "Ratio",
        "Changed",
        "Trials",
    ];
    Table {
        id: id.into(),
        title: title.into(),
        columns: columns.map(String::from).into(),
        keys: 3,
        rows,
        folded,
    }
}

fn row_name(line: &ResultLine) -> String {
    let row = &line.result;
    let rate = line.workload.rate.map(|rate| format!(", {rate} records/s"));
    format!(
        "{}, {}, fan-out {}, batch {}{}",
        class_name(line.workload.class),
        size(line.workload.value_bytes),
        row.fanout,
        row.batch,
        rate.unwrap_or_default()
    )
}

impl<'a> Commit<'a> {
    fn of(trials: Vec<&'a ResultLine>) -> Self {
        let line = trials[0];
        let place = &line.environment;
        // Not the name of the node: each run of a hosted runner has another.
        let machine = (
            place.cpus,
            &place.cpu_model,
            &place.kernel,
            place.memory_limit_bytes,
        );
        let buffers = (place.udp_receive_granted_bytes, place.udp_send_granted_bytes);
        // The choice of rows and the number of trials do not change what one trial of this row measures.
        let flags = line.run.iter().flat_map(|run| &run.settings);
        let flags = flags.filter(|(flag, _)| !["all", "preset", "row", "trials"].contains(&flag.as_str()));
        let transport = trials.iter().find_map(|line| line.environment.transport.as_ref());
        let workload = (&line.workload, line.result.records, &line.target, &place.profile);
        Self {
            machine: format!("{machine:?} {buffers:?}"),
            settings: format!("{workload:?} {transport:?} {:?}", flags.collect::<Vec<_>>()),
            trials,
        }
    }

    fn name(&self) -> String {
        let tool = &self.trials[0].tool;
        match tool.commit.as_str() {
            "unknown" => tool.version.clone(),
            commit if commit.ends_with("-dirty") => format!("{commit:.7}+"),
            commit => format!("{commit:.7}"),
        }
    }

    fn figure(&self, (_, unit, of): Metric) -> Option<Figure> {
        let usable = self.trials.iter().filter(|line| line.is_usable());
        Figure::of_trials(unit, usable.map(|line| of(line) as f64))
    }

    fn outcomes(&self) -> Outcomes {
        Outcomes(self.trials.iter().map(|line| Outcome::of_row(line)).collect())
    }
}

impl<'a> History<'a> {
    /// From all lines of one row.
    fn of(lines: Vec<&'a ResultLine>) -> Self {
        let name = row_name(lines[0]);
        let commits = grouped(lines, |line| {
            (line.tool.version.clone(), line.tool.commit.clone())
        });
        let latest_runs = commits
            .into_iter()
            .filter_map(|lines| grouped(lines, |line| line.session.clone()).pop());
        Self {
            name,
            commits: latest_runs.map(Commit::of).collect(),
        }
    }

    fn metrics(&self) -> &'static [Metric] {
        if self.commits[0].trials[0].is_latency() {
            &LATENCY
        } else {
            &THROUGHPUT
        }
    }

    /// The indices of the commits that are shown.
    fn shown(&self) -> std::ops::Range<usize> {
        self.commits.len().saturating_sub(COMMITS_MAX)..self.commits.len()
    }

    /// The median of the earlier commits that can be compared with this one.
    fn before(&self, metric: Metric, index: usize) -> Option<Figure> {
        let this = &self.commits[index];
        let earlier = self.commits[..index].iter().rev();
        let alike = earlier.filter(|other| other.machine == this.machine && other.settings == this.settings);
        let values = alike
            .filter_map(|other| other.figure(metric))
            .map(|figure| figure.value);
        let values: Vec<_> = values.take(BEFORE_MAX).collect();
        (!values.is_empty()).then(|| Figure::exact(metric.1, median(values)))
    }

    /// What differs from the commit before.
    fn changed(&self, index: usize) -> Option<&'static str> {
        let this = &self.commits[index];
        let last = &self.commits[index.checked_sub(1)?];
        match (this.machine != last.machine, this.settings != last.settings) {
            (true, true) => Some("machine and settings"),
            (true, false) => Some("machine"),
            (false, true) => Some("settings"),
            (false, false) => None,
        }
    }

    fn cells(&self, metric: Metric, index: usize) -> Vec<Cell> {
        let commit = &self.commits[index];
        let figure = commit.figure(metric);
        let before = self.before(metric, index);
        let both = figure.zip(before).filter(|(_, before)| before.value > 0.0);
        vec![
            Cell::text(&self.name),
            Cell::text(metric.0),
            Cell::text(commit.name()),
            figure.into(),
            before.into(),
            both.map(|(figure, before)| Figure::exact(Unit::Ratio, figure.value / before.value))
                .into(),
            Cell::text(self.changed(index).unwrap_or_default()),
            commit.outcomes().verdict(),
        ]
    }

    fn chart(&self, metric: Metric) -> Chart {
        let shown = &self.commits[self.shown()];
        let x = |index: usize| (index - self.shown().start) as f64;
        let measured = self.shown().map(|index| Point {
            x: x(index),
            y: self.commits[index].figure(metric),
            marks: self.commits[index].outcomes().marks(),
        });
        let before = self.shown().map(|index| Point {
            x: x(index),
            y: self.before(metric, index),
            marks: Marks::default(),
        });
        let series = |name: &str, colour, dashes, points| Series {
            name: name.into(),
            colour,
            dashes,
            points,
        };
        let rules = self
            .shown()
            .skip(1)
            .filter_map(|index| Some((x(index) - 0.5, self.changed(index)?.into())));
        let outcomes = Outcomes(shown.iter().flat_map(|commit| commit.outcomes().0).collect());
        Chart {
            id: format!("history {} {}", self.name, metric.0),
            title: format!("{}: {}", metric.0, self.name),
            caption: format!(
                "Median and range of each commit's trials. A vertical line marks another machine or other settings.{}",
                outcomes.left_out()
            ),
            plot: Plot::Lines(Lines {
                x_label: "commit".into(),
                x_scale: Scale::Named(shown.iter().map(Commit::name).collect()),
                series: vec![
                    series("Felix", 0, 0, measured.collect()),
                    series("median of those before", 4, 1, before.collect()),
                ],
                rules: rules.collect(),
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::runs::{Choice, Runs};
    use crate::results::{self, Line};

    /// A run of one row of latency, with a trial for each median.
    fn run(minute: usize, commit: &str, p50s: &[u64], change: fn(&mut ResultLine)) -> Vec<Line> {
        let trial = |p50: &u64| {
            let mut line = results::tests::row(&minute.to_string());
            line.started_at = format!("2026-01-01T00:{minute:02}:00Z");
            line.tool.commit = commit.into();
            line.environment.node = format!("runner {minute}");
            line.result.batch = 1;
            line.result.p50_nanoseconds = *p50;
            line.result.passed = *p50 > 0;
            change(&mut line);
            Line::Latency(line.into())
        };
        p50s.iter().map(trial).collect()
    }

    fn first_chart(runs: &[Vec<Line>]) -> Option<Lines> {
        let lines = runs.concat();
        blocks(&Runs::choose(&lines, Choice::Latest).history)
            .into_iter()
            .find_map(|block| {
                let Block::Charts(charts) = block else { return None };
                let Plot::Lines(lines) = charts.into_iter().next()?.plot else {
                    return None;
                };
                Some(lines)
            })
    }

    fn values(series: &Series) -> Vec<Option<f64>> {
        series.points.iter().map(|point| Some(point.y?.value)).collect()
    }

    #[test]
    fn one_commit_has_no_history() {
        assert!(first_chart(&[run(0, "a", &[1], |_| ()), run(1, "a", &[2], |_| ())]).is_none());
    }

    #[test]
    fn commits_are_a_line_in_the_order_of_time_with_the_median_of_those_before() {
        let chart = first_chart(&[
            run(3, "c", &[0], |_| ()),
            run(0, "a", &[99], |_| ()),
            run(1, "a", &[8, 0, 10, 15], |_| ()),
            run(2, "b", &[20], |_| ()),
            run(4, "d", &[90], |_| ()),
        ]);
        let Lines { series, rules, .. } = chart.unwrap();
        assert_eq!(values(&series[0]), [Some(10.0), Some(20.0), None, Some(90.0)]);
        assert_eq!(series[0].points[0].y.unwrap().spread, Some((8.0, 15.0)));
        assert!(series[0].points[2].marks.failed);
        assert_eq!(values(&series[1]), [None, Some(10.0), Some(15.0), Some(15.0)]);
        assert!(rules.is_empty());
    }

    #[test]
    fn another_machine_or_setting_is_marked_and_not_compared() {
        let chart = first_chart(&[
            run(0, "a", &[10], |_| ()),
            run(1, "b", &[50], |line| line.environment.cpus = 8),
            run(2, "c", &[12], |_| ()),
            run(3, "d", &[70], |line| line.workload.warmup_records = 5),
        ]);
        let Lines { series, rules, .. } = chart.unwrap();
        assert_eq!(
            rules,
            [
                (0.5, "machine".into()),
                (1.5, "machine".into()),
                (2.5, "settings".into())
            ]
        );
        assert_eq!(values(&series[1]), [None, None, Some(10.0), None]);
    }
}
