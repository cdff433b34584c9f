//! The table that commands print for a terminal, and the remarks in and below it. Pure.

use std::collections::BTreeSet;
use std::io::Write;

use tabwriter::TabWriter;

/// A heading and rows, each with a cell for each column.
pub(crate) struct TextTable(Vec<Vec<String>>);

impl TextTable {
    pub(crate) fn new(heading: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> Self {
        let heading = heading.iter().map(|&name| name.into()).collect();
        Self(std::iter::once(heading).chain(rows).collect())
    }

    /// Leaves out the columns in which no row has anything.
    pub(crate) fn without_empty_columns(mut self) -> Self {
        for column in (0..self.0[0].len()).rev() {
            if self.0[1..].iter().all(|row| row[column].is_empty()) {
                for cells in &mut self.0 {
                    cells.remove(column);
                }
            }
        }
        self
    }

    /// Each column is as wide as its cells, and the heading is underlined.
    pub(crate) fn aligned(mut self) -> String {
        let underline = |name: &String| "-".repeat(name.chars().count());
        self.0.insert(1, self.0[0].iter().map(underline).collect());
        let mut aligned = Vec::new();
        let mut writer = TabWriter::new(&mut aligned);
        let written = self
            .0
            .iter()
            .try_for_each(|cells| writeln!(writer, "{}", cells.join("\t")));
        // Writing to memory cannot fail.
        written.and_then(|()| writer.flush()).unwrap_or_default();
        let text = String::from_utf8_lossy(&aligned);
        text.lines().flat_map(|line| [line.trim_end(), "\n"]).collect()
    }
}

/// A line for each warning, each once.
pub(crate) fn warnings<'a>(warnings: impl Iterator<Item = &'a String>) -> String {
    let lines = BTreeSet::from_iter(warnings)
        .into_iter()
        .map(|warning| format!("warning: {warning}\n"));
    lines.collect()
}
