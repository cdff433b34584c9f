//! The verdicts of `compare` for people: as text for a terminal, and as Markdown for a comment. Pure.

use felix_latency::units::{count, time};

use crate::experiments::markdown;
use crate::results::change::{Change, Figure, RULE, Verdict, conclusion, notes};
use crate::results::text_table::TextTable;

const HEADING: [&str; 9] = [
    "case",
    "figure",
    "baseline",
    "candidate",
    "ratio",
    "interval",
    "Welch's p",
    "pairs",
    "verdict",
];

pub(super) fn text(changes: &[Change], conditions: &str) -> String {
    let table = TextTable::new(&HEADING, changes.iter().map(cells)).aligned();
    let notes: String = notes(changes).iter().map(|note| format!("{note}\n")).collect();
    format!("{table}\n{notes}{conditions}\n{RULE}\n\n{}", conclusion(changes))
}

pub(super) fn markdown(changes: &[Change], conditions: &str) -> String {
    let row = |change: &Change| {
        let mut cells = cells(change);
        if matches!(change.verdict, Verdict::Better | Verdict::Worse) {
            cells[HEADING.len() - 1] = format!("**{}**", change.words());
        }
        markdown::row(&cells)
    };
    let table = markdown::heading(&HEADING) + &String::from_iter(changes.iter().map(row));
    let notes: String = notes(changes)
        .iter()
        .map(|note| format!("- {}\n", note.replace('\n', " ")))
        .collect();
    format!(
        "**{}**\n\n{table}\n{notes}\n{conditions}\n{RULE}\n",
        conclusion(changes)
    )
}

fn cells(change: &Change) -> Vec<String> {
    let figures = change.measured.map_or([const { None }; 5], |measured| {
        [
            Some(describe(change.figure, measured.baseline)),
            Some(describe(change.figure, measured.candidate)),
            Some(format!("{:.3}", measured.ratio)),
            measured
                .interval
                .map(|(low, high)| format!("{low:.3} to {high:.3}")),
            measured.welch_p.map(|p| {
                if p < 0.001 {
                    "below 0.001".into()
                } else {
                    format!("{p:.3}")
                }
            }),
        ]
    });
    let mut cells = vec![change.case.clone(), change.figure.words().into()];
    cells.extend(figures.map(|figure| figure.unwrap_or_else(|| "-".into())));
    cells.extend([change.pairs.to_string(), change.words().into()]);
    cells
}

/// A value of a figure for people.
fn describe(figure: Figure, value: f64) -> String {
    let whole = value.round() as u64;
    if figure.is_rate() {
        format!("{}/s", count(whole))
    } else {
        time(whole)
    }
}
