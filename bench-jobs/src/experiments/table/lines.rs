//! The lines of the table: ratios with their intervals, beside what they must be. Pure.

use felix_latency::units::grouped;

use super::against::Against;
use super::figure::Figure;
use crate::experiments::judge::{Pairs, Ratio};
use crate::host::loopback::USUAL_MTU;
use crate::plan::Transport;
use crate::results::Header;
use crate::results::comparison::{ComparisonLine, Measured, Section};

pub(super) const HEADING: [&str; 10] = [
    "case",
    "against",
    "Felix",
    "the other",
    "ratio",
    "95 % interval",
    "processor time a GB, ratio",
    "must be",
    "reached",
    "still differs",
];

/// How a comparison is called, in `table.jsonl` and in the table.
pub(super) struct Names {
    pub(super) name: String,
    pub(super) section: Section,
    /// The workload.
    pub(super) title: &'static str,
    pub(super) mtu: u32,
    /// That of Felix.
    pub(super) transport: Transport,
    pub(super) against: Against,
}

impl Names {
    /// The title, with the transport where both are measured.
    fn workload(&self) -> String {
        let over = match self.transport {
            Transport::Tcp => ", over TCP",
            Transport::Auto => ", with auto",
            Transport::Udp if matches!(self.section, Section::Memory | Section::Transports) => ", over UDP",
            Transport::Udp => "",
        };
        format!("{}{over}", self.title)
    }

    /// The first cell of a line, which has no heading above it that would name the class.
    fn case(&self) -> String {
        let mtu = (self.mtu != USUAL_MTU).then(|| format!("MTU {}: ", grouped(self.mtu.into())));
        let class = if self.section == Section::Durable {
            "durable, "
        } else if self.section == Section::Quorum {
            "quorum, "
        } else {
            ""
        };
        format!("{}{class}{}", mtu.unwrap_or_default(), self.workload())
    }
}

/// The runs of a comparison.
pub(super) struct Runs {
    pub(super) pairs: Pairs,
    /// If the other side has several ways, each with its median. The pairs are those of the first.
    pub(super) ways: Vec<(String, f64)>,
}

/// One figure of a comparison, as a result line and as cells. It says why if there is no ratio.
pub(super) fn line(
    header: Header,
    names: &Names,
    figure: Figure,
    bound: Option<f64>,
    runs: Result<&Runs, &str>,
) -> (ComparisonLine, Vec<String>) {
    let mut line = ComparisonLine {
        header,
        name: names.name.clone(),
        section: names.section,
        workload: names.workload(),
        figure: figure.words().into(),
        against: names.against.words.into(),
        unit: figure.unit(),
        transport: names.transport,
        mtu: names.mtu,
        bound,
        differs: names.against.differs.map(String::from),
        measured: None,
        failure: None,
        warnings: Vec::new(),
    };
    let runs = runs.map_err(|why| anyhow::anyhow!("{why}"));
    let figures = runs.and_then(|runs| measure(figure, runs, &mut line));
    let figures = figures.unwrap_or_else(|error| {
        let why = line.failure.insert(format!("{error:#}"));
        let why = format!("not measured: {}", why.replace(['\n', '|'], " "));
        [why.as_str(), "", "", "", "", "", "no"].map(String::from)
    });
    let in_brackets = |text: &String| format!(" ({text})");
    let remarks: String = line.warnings.iter().map(in_brackets).collect();
    let best = line.measured.as_ref().and_then(|measured| measured.ways.first());
    let best = best.map_or_else(String::new, |(way, _)| in_brackets(way));
    let mut cells = vec![
        format!("{}{remarks}", names.case()),
        format!("{}{best}", names.against.id),
    ];
    cells.extend(figures);
    cells.push(names.against.differs.unwrap_or_default().into());
    (line, cells)
}

/// Puts the figures and the warnings into `line`, and returns the cells from `Felix` to `reached`.
fn measure(figure: Figure, runs: &Runs, line: &mut ComparisonLine) -> anyhow::Result<[String; 7]> {
    let all = &runs.pairs;
    let valid = runs.pairs.valid();
    let invalid = all.0.len() - valid.0.len();
    // The benchmark's own lateness falsifies latencies and rates, but is no part of the broker's processor time.
    let (pairs, fate) = if figure.is_cost_of_broker() {
        (all, "with invalid latencies")
    } else {
        (&valid, "left out as invalid")
    };
    anyhow::ensure!(
        !pairs.0.is_empty(),
        "every pair has an invalid run: the benchmark had too little processor time"
    );
    let mut warnings = all.warnings();
    let has_backlog = all.0.iter().flatten().any(|run| run["backlog"] == true);
    if has_backlog {
        warnings.insert("backlog".to_owned());
    }
    let left_out = (invalid > 0).then(|| format!("pairs {fate}: {invalid}"));
    line.warnings = warnings.into_iter().chain(left_out).collect();
    let ratio = pairs.ratio(figure.path())?;
    let [felix, other] = ratio.sides;
    let median = ratio.spread.median;
    line.measured = Some(Measured {
        felix,
        other,
        ratio: median,
        low: ratio.spread.low,
        high: ratio.spread.high,
        pairs: pairs.0.len(),
        ways: runs.ways.clone(),
    });
    let cost = |cost: Ratio| format!("{:.3} ({})", cost.spread.median, cost.ends());
    let reached = |bound| {
        if figure.unit().meets(median, bound) {
            "yes"
        } else {
            "no"
        }
    };
    Ok([
        figure.describe(felix),
        figure.describe(other),
        format!("{median:.3}"),
        ratio.ends(),
        pairs
            .ratio(Figure::Cost.path())
            .map_or_else(|_| "unknown".into(), cost),
        line.bound
            .map_or_else(|| "–".into(), |bound| figure.describe_bound(bound)),
        line.bound.map_or("–", reached).into(),
    ])
}
