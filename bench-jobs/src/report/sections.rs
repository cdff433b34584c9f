//! Turns runs into the sections of a report, in the order in which a reader asks: the answer first, the machine last. Pure.

mod answer;
mod changes;
mod comparisons;
mod history;
mod knee;
mod machine;
mod matrix;
mod notices;
pub(super) mod short;
mod sweeps;
mod systems;
mod trials;
mod weaker;

use super::model::{Report, Section};
use super::runs::{self, Runs};

/// The report. `note` says what the results cannot know.
pub(super) fn report(runs: &Runs<'_>, note: Option<&str>) -> Report {
    let section = |id: &str, title: &str, blocks| Section {
        id: id.into(),
        title: title.into(),
        blocks,
    };
    let sweeps = sweeps::SweepRun::all(&runs.sweeps);
    let matrices = matrix::Matrix::all(&runs.matrices);
    let mut side_by_side = systems::blocks(&sweeps);
    side_by_side.extend(comparisons::blocks(&runs.comparisons));
    let sections = vec![
        section("change", "Against the baseline", changes::blocks(&runs.changes)),
        section("knee", "The knee", knee::blocks(&sweeps)),
        section("sweeps", "Sweeps", sweeps::blocks(&sweeps)),
        section("systems", "Side by side", side_by_side),
        section("matrix", "The matrix", matrix::blocks(&matrices)),
        section("history", "Commit by commit", history::blocks(&runs.history)),
        section("machine", "The machine", machine::blocks(runs)),
    ];
    let mut top = answer::blocks(&matrices, &sweeps, &runs.comparisons);
    top.extend(notices::blocks(runs, note));
    Report::new(date(runs), top, sections)
}

/// When the latest run was measured.
fn date(runs: &Runs<'_>) -> String {
    let latest = runs
        .headers()
        .into_iter()
        .max_by_key(|header| runs::started(header));
    latest.map(runs::date).unwrap_or_default()
}
