//! Sorts result lines into runs, and chooses the runs that a report shows. Pure.

use std::collections::{BTreeMap, BTreeSet};

use felix_latency::environment::Environment;
use felix_latency::outcome::ResultLine;
use jiff::Timestamp;

use crate::results::change::ChangeLine;
use crate::results::comparison::ComparisonLine;
use crate::results::sweep::SweepLine;
use crate::results::{Header, Line};

/// Which runs a report shows.
#[derive(Clone, Copy)]
pub(super) enum Choice<'a> {
    /// The latest run of each subject. Files are appended to, so older runs would show other code as if it were the same.
    Latest,
    All,
    /// The runs whose ids begin with one of these.
    Ids(&'a [String]),
}

/// What one run has measured of one matrix, one sweep or one comparison.
pub(super) struct Run<'a, T> {
    /// That of its last line.
    pub(super) header: Header,
    /// At least one.
    pub(super) lines: Vec<&'a T>,
    /// For the end of a title: names the run if another one that is shown has the same subject, and is empty otherwise.
    pub(super) suffix: String,
}

/// The runs that are shown, by kind, each in the order in which they were measured.
pub(super) struct Runs<'a> {
    pub(super) matrices: Vec<Run<'a, ResultLine>>,
    pub(super) sweeps: Vec<Run<'a, SweepLine>>,
    pub(super) comparisons: Vec<Run<'a, ComparisonLine>>,
    pub(super) changes: Vec<Run<'a, ChangeLine>>,
    /// The matrices with those that later ones have replaced.
    pub(super) history: Vec<Run<'a, ResultLine>>,
}

impl<'a> Runs<'a> {
    /// Chooses among all lines.
    pub(super) fn choose(lines: &'a [Line], choice: Choice<'_>) -> Self {
        let with_earlier = match choice {
            Choice::Latest | Choice::All => Choice::All,
            Choice::Ids(_) => choice,
        };
        Self {
            matrices: choose(lines.iter().filter_map(Line::latency), choice),
            sweeps: choose(lines.iter().filter_map(Line::sweep), choice),
            comparisons: choose(lines.iter().filter_map(Line::comparison), choice),
            changes: choose(lines.iter().filter_map(Line::change), choice),
            history: choose(lines.iter().filter_map(Line::latency), with_earlier),
        }
    }

    /// The headers of all runs.
    pub(super) fn headers(&self) -> Vec<&Header> {
        let matrices = self.matrices.iter().map(|run| &run.header);
        let sweeps = self.sweeps.iter().map(|run| &run.header);
        let comparisons = self.comparisons.iter().map(|run| &run.header);
        let changes = self.changes.iter().map(|run| &run.header);
        matrices.chain(sweeps).chain(comparisons).chain(changes).collect()
    }
}

/// When a run has measured its last line, in words.
pub(super) fn date(header: &Header) -> String {
    started(header).map_or_else(
        || "at an unknown time".into(),
        |time| time.strftime("%-d %B %Y, %H:%M UTC").to_string(),
    )
}

/// `None` for a run that was stopped before it measured anything.
pub(super) fn started(header: &Header) -> Option<Timestamp> {
    header.started_at.parse().ok()
}

/// ` over TCP`, or nothing for the usual transport.
pub(super) fn over_transport(environment: &Environment) -> &'static str {
    if environment.transport.as_deref() == Some("tcp") {
        " over TCP"
    } else {
        ""
    }
}

/// What the choice needs to know of a kind of line.
trait Kind {
    fn header(&self) -> Header;
    /// Tells apart what one run has measured, such as its sweeps.
    fn part(&self) -> String;
    /// A later run replaces an earlier one if they have a subject in common.
    fn subject(&self) -> String;
}

impl Kind for ResultLine {
    fn header(&self) -> Header {
        Header {
            schema: self.schema,
            kind: self.kind.clone(),
            session: self.session.clone(),
            started_at: self.started_at.clone(),
            tool: self.tool.clone(),
            environment: self.environment.clone(),
        }
    }

    fn part(&self) -> String {
        String::new()
    }

    fn subject(&self) -> String {
        format!("{:?}{}", self.workload.class, over_transport(&self.environment))
    }
}

impl Kind for SweepLine {
    fn header(&self) -> Header {
        self.header.clone()
    }

    fn part(&self) -> String {
        self.sweep.name().into()
    }

    fn subject(&self) -> String {
        format!(
            "{} {:?}{}",
            self.part(),
            self.class,
            over_transport(&self.header.environment)
        )
    }
}

impl Kind for ComparisonLine {
    fn header(&self) -> Header {
        self.header.clone()
    }

    fn part(&self) -> String {
        format!("{} {}", self.name, self.mtu)
    }

    fn subject(&self) -> String {
        self.part()
    }
}

impl Kind for ChangeLine {
    fn header(&self) -> Header {
        self.header.clone()
    }

    fn part(&self) -> String {
        String::new()
    }

    fn subject(&self) -> String {
        String::new()
    }
}

fn choose<'a, T: Kind>(lines: impl Iterator<Item = &'a T>, choice: Choice<'_>) -> Vec<Run<'a, T>> {
    let mut runs = Vec::new();
    for lines in grouped(lines, |line| (line.header().session, line.part())) {
        let headers = lines.iter().map(|line| line.header());
        runs.extend(headers.max_by_key(started).map(|header| Run {
            header,
            lines,
            suffix: String::new(),
        }));
    }
    // The sort is stable: among runs without a time, the last in the files is the latest.
    runs.sort_by_key(|run| started(&run.header));
    let subjects =
        |run: &Run<'_, T>| -> BTreeSet<String> { run.lines.iter().map(|line| line.subject()).collect() };
    let rivals = |runs: &[Run<'_, T>]| {
        let mut rivals = BTreeMap::<String, usize>::new();
        for subject in runs.iter().flat_map(subjects) {
            *rivals.entry(subject).or_default() += 1;
        }
        rivals
    };
    let mut later = rivals(&runs);
    runs.retain(|run| match choice {
        Choice::All => true,
        Choice::Ids(ids) => ids.iter().any(|id| run.header.session.starts_with(id)),
        Choice::Latest => {
            let mut is_latest = true;
            for subject in subjects(run) {
                let count = later.entry(subject).or_insert(1);
                *count -= 1;
                is_latest &= *count == 0;
            }
            is_latest
        }
    });
    let shown = rivals(&runs);
    for run in &mut runs {
        if subjects(run).iter().any(|subject| shown.get(subject) > Some(&1)) {
            run.suffix = format!(", run {}", run.header.session);
        }
    }
    runs
}

/// Groups items by a key. Groups are in the order in which their keys first occur, and none is empty.
pub(super) fn grouped<T, K: Ord>(items: impl IntoIterator<Item = T>, key: impl Fn(&T) -> K) -> Vec<Vec<T>> {
    let mut places = BTreeMap::new();
    let mut groups: Vec<Vec<T>> = Vec::new();
    for item in items {
        let place = *places.entry(key(&item)).or_insert(groups.len());
        match groups.get_mut(place) {
            Some(group) => group.push(item),
            None => groups.push(vec![item]),
        }
    }
    groups
}

/// Each item once, in the order in which they first occur.
pub(super) fn distinct<T: Clone + Ord>(items: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut seen = BTreeSet::new();
    items
        .into_iter()
        .filter(|item| seen.insert(item.clone()))
        .collect()
}
