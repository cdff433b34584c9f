//! The tables of the page: a line for each test, with bars that compare the tests of a table.

use felix_latency::outcome::ResultLine;
use felix_latency::units::{grouped, size, time, volume};

use super::html::escape;

/// A column of a table: its heading, the text of a cell, and the figure that its bar shows.
pub(super) struct Column {
    heading: &'static str,
    text: fn(&ResultLine) -> String,
    bar: Option<fn(&ResultLine) -> u64>,
}

/// Of tests that measure latency.
pub(super) const LATENCY: [Column; 5] = [
    Column {
        heading: "Median",
        text: |test| time(test.result.p50_nanoseconds),
        bar: Some(|test| test.result.p50_nanoseconds),
    },
    Column {
        heading: "99 % within",
        text: |test| time(test.result.p99_nanoseconds),
        bar: Some(|test| test.result.p99_nanoseconds),
    },
    Column {
        heading: "99.9 % within",
        text: |test| time(test.result.p999_nanoseconds),
        bar: Some(|test| test.result.p999_nanoseconds),
    },
    Column {
        heading: "Slowest",
        text: |test| time(test.detail.max_nanoseconds),
        bar: None,
    },
    Column {
        heading: "Records",
        text: |test| grouped(test.result.records),
        bar: None,
    },
];

/// Of tests that measure throughput. Their latencies are left out: they are the time that records spent in buffers.
pub(super) const THROUGHPUT: [Column; 5] = [
    Column {
        heading: "Records per second",
        text: |test| grouped(test.result.delivered_per_second),
        bar: Some(|test| test.result.delivered_per_second),
    },
    Column {
        heading: "Data per second",
        text: |test| volume(test.result.delivered_bytes_per_second),
        bar: Some(|test| test.result.delivered_bytes_per_second),
    },
    Column {
        heading: "Records per second to each subscriber",
        text: |test| grouped(test.detail.delivered_per_subscriber_per_second),
        bar: None,
    },
    Column {
        heading: "Processor time per GB",
        text: |test| match test.detail.cpu_nanoseconds_per_gigabyte {
            0 => "–".into(),
            cpu_cost => time(cpu_cost),
        },
        bar: None,
    },
    Column {
        heading: "Records published",
        text: |test| grouped(test.result.records),
        bar: None,
    },
];

/// The label that distinguishes a test from the others of its table.
pub(super) fn name(test: &ResultLine) -> String {
    let subscribers = match test.result.fanout {
        1 => "1 subscriber".to_owned(),
        many => format!("{} subscribers", grouped(many)),
    };
    let rate = test
        .workload
        .rate
        .map(|rate| format!(", {} a second", grouped(rate)));
    format!(
        "{} to {subscribers}{}",
        size(test.workload.value_bytes),
        rate.unwrap_or_default()
    )
}

/// The size of the batches, where all tests have the same.
pub(super) fn common_batch(tests: &[&ResultLine]) -> Option<u64> {
    let first = tests.first()?.result.batch;
    tests
        .iter()
        .all(|test| test.result.batch == first)
        .then_some(first)
}

/// On a narrow screen each row becomes a card. Browsers then drop the table's semantics, hence the explicit roles.
pub(super) fn table(tests: &[&ResultLine], columns: &[Column]) -> String {
    let heading = |text: &str| format!(r#"<th role="columnheader" scope="col">{text}</th>"#);
    let headings = columns.iter().map(|column| heading(column.heading));
    let headings: String = std::iter::once(heading("Test"))
        .chain(headings)
        .chain([heading("Result")])
        .collect();
    let passed = || tests.iter().filter(|test| test.is_usable());
    let highest: Vec<u64> = columns
        .iter()
        .map(|column| {
            column
                .bar
                .map_or(0, |bar| passed().map(|test| bar(test)).max().unwrap_or(0))
        })
        .collect();
    let mut rows = String::new();
    let batches_differ = common_batch(tests).is_none();
    for test in tests {
        let batch = if batches_differ {
            format!(", batches of {}", grouped(test.result.batch))
        } else {
            String::new()
        };
        let mut cells = format!(r#"<th role="rowheader" scope="row">{}{batch}</th>"#, name(test));
        for (column, highest) in columns.iter().zip(&highest) {
            cells.push_str(&cell(test, column, *highest));
        }
        cells.push_str(&result_cell(test));
        rows.push_str(&format!("<tr role=\"row\">{cells}</tr>\n"));
    }
    format!(
        "<table role=\"table\"><thead role=\"rowgroup\"><tr role=\"row\">{headings}</tr></thead>\n\
         <tbody role=\"rowgroup\">\n{rows}</tbody></table>"
    )
}

/// A figure with its bar. A test that failed or is invalid has none that is worth a comparison.
fn cell(test: &ResultLine, column: &Column, highest: u64) -> String {
    let heading = column.heading;
    if !test.is_usable() {
        return format!(r#"<td role="cell" data-name="{heading}" class="none">–</td>"#);
    }
    let text = (column.text)(test);
    match column.bar {
        Some(bar) if highest > 0 => {
            let share = bar(test) as f64 / highest as f64;
            format!(
                r#"<td role="cell" data-name="{heading}" class="bar" style="--share:{share:.3}">{text}</td>"#
            )
        }
        _ => format!(r#"<td role="cell" data-name="{heading}">{text}</td>"#),
    }
}

/// Whether it passed, why not, and what one should know.
fn result_cell(test: &ResultLine) -> String {
    let (row, detail) = (&test.result, &test.detail);
    let faults = [
        ("dropped", row.dropped),
        ("lost", row.lost),
        ("delivered twice", row.duplicates),
        ("out of order", row.reordered),
        ("changed", detail.corrupt),
    ];
    let faults = faults.iter().filter(|(_, records)| *records > 0);
    let faults = faults.map(|(fault, records)| format!("{} {fault}", grouped(*records)));
    let notes = detail
        .failure
        .iter()
        .cloned()
        .chain(faults)
        .chain(detail.invalid().cloned())
        .chain(
            detail
                .has_backlog()
                .then(|| "backlog: the broker did not keep up with the rate".into()),
        )
        .chain(detail.warnings.iter().cloned());
    let notes: Vec<String> = notes.map(|note| escape(&note)).collect();
    let (class, verdict) = if test.is_usable() {
        ("ok", "passed")
    } else if row.passed {
        ("bad", "invalid")
    } else {
        ("bad", "failed")
    };
    let (noted, colon) = if notes.is_empty() {
        ("", "")
    } else {
        (" noted", ": ")
    };
    format!(
        r#"<td role="cell" data-name="Result" class="result {class}{noted}"><b>{verdict}</b>{colon}{}</td>"#,
        notes.join("; ")
    )
}
