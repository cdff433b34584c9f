//! The table that commands print for a terminal, and the remarks in and below it. Pure.

use std::collections::BTreeSet;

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

    /// Each column is as wide as its cells.
    pub(crate) fn aligned(mut self) -> String {
        let width = |column: usize| self.0.iter().map(|cells| cells[column].chars().count()).max();
        let widths = Vec::from_iter((0..self.0[0].len()).filter_map(width));
        self.0
            .insert(1, widths.iter().map(|width| "-".repeat(*width)).collect());
        let line = |cells: &Vec<String>| {
            let padded = cells
                .iter()
                .zip(&widths)
                .map(|(cell, &width)| format!("{cell:width$}"));
            format!("{}\n", Vec::from_iter(padded).join("  ").trim_end())
        };
        self.0.iter().map(line).collect()
    }
}

/// A line for each warning, each once.
pub(crate) fn warnings<'a>(warnings: impl Iterator<Item = &'a String>) -> String {
    let lines = BTreeSet::from_iter(warnings)
        .into_iter()
        .map(|warning| format!("warning: {warning}\n"));
    lines.collect()
}
