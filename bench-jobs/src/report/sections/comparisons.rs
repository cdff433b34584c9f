//! The lines of `felix-experiments table` in a report: ratios as bars with their confidence intervals, and where the sides differ. Pure.

use felix_latency::units::grouped as digits;

use super::trials::capitalized;
use super::weaker;
use crate::report::figure::{Figure, Unit};
use crate::report::model::{Bar, Block, Cell, Chart, Marks, Plot, Table, Tone};
use crate::report::runs::{Run, distinct, grouped};
use crate::results::comparison::{self, ComparisonLine, Measured};

const CAPTION: &str = "Felix divided by the other side: the median of alternating runs, with its 95 % confidence interval, on a log \
    scale around 1×.";

const COLUMNS: [&str; 12] = [
    "Workload",
    "Figure",
    "Against",
    "MTU",
    "Felix",
    "Other side",
    "Ratio",
    "Pairs",
    "Target",
    "Result",
    "Other ways",
    "Where they differ",
];

/// A line with the suffix of its run.
type Compared<'a> = (&'a ComparisonLine, &'a str);

/// A chart and a table for each section of the comparisons.
pub(super) fn blocks(runs: &[Run<'_, ComparisonLine>]) -> Vec<Block> {
    let lines = runs
        .iter()
        .flat_map(|run| run.lines.iter().map(|line| (*line, run.suffix.as_str())));
    let mut sections = grouped(lines, |(line, _)| line.section);
    sections.sort_by_key(|lines| lines[0].0.section);
    sections.iter().flat_map(|lines| section(lines)).collect()
}

fn section(lines: &[Compared<'_>]) -> Vec<Block> {
    let chart = chart(lines, true);
    let mut table = table(lines);
    table.folded = !chart.plot.figures().is_empty();
    let mut blocks = vec![Block::Heading(lines[0].0.section.title().into())];
    blocks.extend(weaker::verdicts(lines.iter().map(|(line, _)| *line)));
    blocks.extend([Block::Charts(vec![chart]), Block::Table(table)]);
    blocks
}

/// The ratios of lines of one section. With `explains`, each bar says where its sides differ.
pub(super) fn chart(lines: &[Compared<'_>], explains: bool) -> Chart {
    let section = lines[0].0.section;
    let mtus = distinct(lines.iter().map(|(line, _)| line.mtu));
    let common_mtu = match mtus.as_slice() {
        [mtu] => format!(", MTU {} B", digits((*mtu).into())),
        _ => String::new(),
    };
    let disk = if section == comparison::Section::Quorum {
        " The three servers of each side share one disk."
    } else {
        ""
    };
    let bars = lines.iter().map(|line| bar(*line, mtus.len() > 1, explains));
    Chart {
        id: format!("comparison-{}", section.title()),
        title: format!("{}: ratios", section.title()),
        caption: format!("{CAPTION} Over loopback{common_mtu}.{disk}"),
        plot: Plot::Bars(bars.collect()),
    }
}

/// All figures of lines of one section.
pub(super) fn table(lines: &[Compared<'_>]) -> Table {
    let title = lines[0].0.section.title();
    Table {
        id: format!("comparison-{title}"),
        title: format!("{title}: all figures"),
        columns: COLUMNS.map(String::from).into(),
        keys: 3,
        rows: lines.iter().copied().map(row).collect(),
        folded: false,
    }
}

fn bar((line, suffix): Compared<'_>, names_mtu: bool, explains: bool) -> Bar {
    let mtu = if names_mtu {
        format!(", MTU {} B", digits(line.mtu.into()))
    } else {
        String::new()
    };
    let against = line.against_at_its_best();
    let (colour, outcome) = match &line.measured {
        Some(measured) => {
            let (colour, standing) = Standing::of(line.unit, measured).colour_and_words();
            let [felix, other] = [measured.felix, measured.other].map(|value| unit(line.unit).text(value));
            (colour, format!("{standing} {against}: {felix} against {other}."))
        }
        None => (
            4,
            format!(
                "Not measured against {against}: {}.",
                line.failure.as_deref().unwrap_or("no reason is known")
            ),
        ),
    };
    let mut sentences = vec![outcome];
    if explains {
        sentences.extend(line.differs.clone());
    }
    sentences.extend(line.warnings.iter().map(|warning| format!("Warning: {warning}.")));
    Bar {
        label: format!(
            "{} against {}: {}{mtu}{suffix}",
            capitalized(&line.figure),
            line.against,
            line.workload
        ),
        remark: sentences.join(" "),
        colour,
        figure: line.measured.as_ref().map(ratio),
        marks: Marks {
            backlog: false,
            warning: !line.warnings.is_empty(),
            failed: line.measured.is_none(),
        },
    }
}

/// How Felix stands beside the other side.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(super) enum Standing {
    OnePair,
    Even,
    Ahead,
    Behind,
}

impl Standing {
    /// A side is ahead only by the whole confidence interval.
    pub(super) fn of(unit: comparison::Unit, measured: &Measured) -> Self {
        if measured.pairs < 2 {
            Self::OnePair
        } else if (measured.low..=measured.high).contains(&1.0) {
            Self::Even
        } else if (measured.ratio > 1.0) == unit.more_is_better() {
            Self::Ahead
        } else {
            Self::Behind
        }
    }

    const fn colour_and_words(self) -> (usize, &'static str) {
        match self {
            Self::OnePair => (4, "One pair only with"),
            Self::Even => (4, "No clear difference from"),
            Self::Ahead => (0, "Better than"),
            Self::Behind => (1, "Worse than"),
        }
    }
}

fn row((line, suffix): Compared<'_>) -> Vec<Cell> {
    let measured = line.measured.as_ref();
    let side = |value: fn(&Measured) -> f64| {
        Cell::from(measured.map(|one| Figure::exact(unit(line.unit), value(one))))
    };
    let sign = if line.unit.more_is_better() { '≥' } else { '≤' };
    let (tone, word) = match (measured, line.meets_bound()) {
        (None, _) => (Tone::Bad, "failed"),
        (Some(_), None) => (Tone::Good, "measured"),
        (Some(_), Some(true)) => (Tone::Good, "met"),
        (Some(_), Some(false)) => (Tone::Warning, "missed"),
    };
    let reasons: Vec<&str> = line
        .failure
        .iter()
        .chain(&line.warnings)
        .map(String::as_str)
        .collect();
    let ways = measured.iter().flat_map(|one| one.ways.iter().skip(1));
    let ways: Vec<String> = ways
        .map(|(way, value)| format!("{way}: {}", unit(line.unit).text(*value)))
        .collect();
    vec![
        Cell::text(format!("{}{suffix}", line.workload)),
        Cell::text(&line.figure),
        Cell::text(line.against_at_its_best()),
        Cell::number(Unit::Count, line.mtu.into()),
        side(|one| one.felix),
        side(|one| one.other),
        measured.map(ratio).into(),
        measured.map_or(Cell::Empty, |one| Cell::number(Unit::Count, one.pairs as u64)),
        line.bound.map_or(Cell::Empty, |bound| {
            Cell::text(format!("{sign}{}", Unit::Ratio.tick(bound)))
        }),
        Cell::Verdict(tone, word.into(), reasons.join("; ")),
        Cell::text(ways.join("; ")),
        Cell::text(line.differs.clone().unwrap_or_default()),
    ]
}

pub(super) fn ratio(measured: &Measured) -> Figure {
    Figure {
        unit: Unit::Ratio,
        value: measured.ratio,
        spread: (measured.pairs > 1).then_some((measured.low, measured.high)),
    }
}

pub(super) fn unit(unit: comparison::Unit) -> Unit {
    match unit {
        comparison::Unit::BytesPerSecond => Unit::BytesPerSecond,
        comparison::Unit::PerSecond => Unit::PerSecond,
        comparison::Unit::Nanoseconds => Unit::Nanoseconds,
        comparison::Unit::SecondsPerGigabyte => Unit::SecondsPerGigabyte,
        comparison::Unit::Records => Unit::Count,
    }
}
