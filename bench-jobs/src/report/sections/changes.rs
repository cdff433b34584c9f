//! The section of a report with the verdicts of `felix-experiments compare`. Pure.

use crate::report::figure::{Figure, Unit};
use crate::report::model::{Block, Cell, Table, Tone};
use crate::report::runs::Run;
use crate::results::change::{self, Change, ChangeLine, RULE, Verdict};

/// For each run its conclusion, its table and its remarks.
pub(super) fn blocks(runs: &[Run<'_, ChangeLine>]) -> Vec<Block> {
    let mut blocks = Vec::from_iter((!runs.is_empty()).then(|| Block::Text(RULE.into())));
    for run in runs {
        let changes: Vec<Change> = run.lines.iter().map(|line| line.change.clone()).collect();
        let columns = [
            "Case",
            "Figure",
            "Baseline",
            "Candidate",
            "Ratio",
            "Pairs",
            "Verdict",
        ];
        blocks.push(Block::Answer(change::conclusion(&changes)));
        blocks.push(Block::Table(Table {
            id: "change".into(),
            title: format!(
                "{} against the baseline {}{}",
                run.lines[0].candidate, run.lines[0].baseline, run.suffix
            ),
            columns: columns.map(String::from).into(),
            keys: 2,
            rows: changes.iter().map(cells).collect(),
            folded: false,
        }));
        blocks.extend(
            change::notes(&changes)
                .into_iter()
                .map(|note| Block::Notice(Tone::Warning, note)),
        );
    }
    blocks
}

fn cells(change: &Change) -> Vec<Cell> {
    let unit = if change.figure.is_rate() {
        Unit::PerSecond
    } else {
        Unit::Nanoseconds
    };
    let tone = match change.verdict {
        _ if change.failure.is_some() => Tone::Bad,
        Verdict::Better | Verdict::NoDifferenceSeen => Tone::Good,
        Verdict::TooLittleData => Tone::Warning,
        Verdict::Worse => Tone::Bad,
    };
    let ratio = change.measured.map(|measured| Figure {
        unit: Unit::Ratio,
        value: measured.ratio,
        spread: measured.interval,
    });
    vec![
        Cell::text(&change.case),
        Cell::text(change.figure.words()),
        change
            .measured
            .map(|measured| Figure::exact(unit, measured.baseline))
            .into(),
        change
            .measured
            .map(|measured| Figure::exact(unit, measured.candidate))
            .into(),
        ratio.into(),
        Cell::number(Unit::Count, change.pairs as u64),
        Cell::Verdict(tone, change.words().into(), String::new()),
    ]
}
