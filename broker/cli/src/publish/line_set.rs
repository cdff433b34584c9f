//! A set of line numbers, kept as ranges. `publish` uses it to list the lines that were not acknowledged.

use std::fmt;

use serde::Serialize;

/// Ascending ranges that do not touch.
#[derive(Default, Serialize)]
pub(super) struct LineSet(Vec<Range>);

/// Both ends are included.
#[derive(Serialize)]
struct Range {
    from: u64,
    /// `None` for the end of the input.
    to: Option<u64>,
}

impl LineSet {
    /// Adds a line after all earlier ones.
    pub(super) fn push(&mut self, line: u64) {
        self.push_range(line, Some(line));
    }

    /// Adds this line and all that follow it.
    pub(super) fn push_rest(&mut self, line: u64) {
        self.push_range(line, None);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn push_range(&mut self, from: u64, to: Option<u64>) {
        match self.0.last_mut() {
            Some(last) if last.to == Some(from - 1) => last.to = to,
            Some(_) | None => self.0.push(Range { from, to }),
        }
    }
}

/// The syntax of `cut`: `1,4-6,9-`.
impl fmt::Display for LineSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, Range { from, to }) in self.0.iter().enumerate() {
            write!(f, "{}{from}", if index == 0 { "" } else { "," })?;
            match to {
                Some(to) if to == from => {}
                Some(to) => write!(f, "-{to}")?,
                None => f.write_str("-")?,
            }
        }
        Ok(())
    }
}
