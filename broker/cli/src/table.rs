//! Tables for people, laid out like those of kubectl. Every cell is escaped.

use std::{io::Write as _, iter};

use serde_json::Value;
use tabwriter::TabWriter;

use crate::escape;

/// Cells without a heading are left out.
pub(crate) fn render(headings: &[&str], rows: impl Iterator<Item = Vec<String>>) -> String {
    let mut writer = TabWriter::new(Vec::new()).padding(3);
    let first = Vec::from_iter(headings.iter().map(ToString::to_string));
    for mut row in iter::once(first).chain(rows) {
        // A shorter row would end the alignment of the columns that it lacks.
        row.resize(headings.len(), String::new());
        // Writing to memory cannot fail.
        writeln!(
            writer,
            "{}",
            Vec::from_iter(row.iter().map(escape::text)).join("\t")
        )
        .ok();
    }
    let table = writer.into_inner().unwrap_or_default();
    let table = String::from_utf8_lossy(&table);
    table.lines().flat_map(|line| [line.trim_end(), "\n"]).collect()
}

/// A value of the admin API as a cell; `-` stands for nothing.
pub(crate) fn cell(value: &Value) -> String {
    let text = match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().map(cell).collect::<Vec<_>>().join(","),
        Value::Bool(_) | Value::Number(_) | Value::Object(_) => value.to_string(),
    };
    if text.is_empty() { "-".to_owned() } else { text }
}

/// A count of records that may be too high, because it counts offsets, and the broker takes some for itself.
pub(crate) fn at_most(offsets: u64) -> String {
    if offsets == 0 {
        "0".to_owned()
    } else {
        format!("<={offsets}")
    }
}

/// In the largest unit of which there are at least two.
pub(crate) fn age(seconds: u64) -> String {
    let units = [(86_400, 'd'), (3600, 'h'), (60, 'm')];
    let (size, unit) = units
        .into_iter()
        .find(|(size, _)| seconds >= 2 * size)
        .unwrap_or((1, 's'));
    format!("{}{unit}", seconds / size)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_and_long_rows_keep_the_columns_aligned() {
        let rows = [&["a\tb"][..], &["c", "orders", "1", "hidden"]];
        let rows = rows
            .into_iter()
            .map(|row| row.iter().map(ToString::to_string).collect());
        assert_eq!(
            render(&["A", "B", "C"], rows),
            "A      B        C\na\\tb\nc      orders   1\n"
        );
    }
}
