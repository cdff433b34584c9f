//! A set of line numbers, kept as ranges. `publish` uses it to list the lines that were not acknowledged, and to send
//! only those again.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

/// Ascending ranges that do not touch.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub(crate) struct LineSet(Vec<Range>);

/// Both ends are included.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
struct Range {
    from: u64,
    /// `None` for the end of the input.
    to: Option<u64>,
}

impl Range {
    fn last(self) -> u64 {
        self.to.unwrap_or(u64::MAX)
    }
}

impl LineSet {
    fn of(mut ranges: Vec<Range>) -> Self {
        ranges.sort_by_key(|range| range.from);
        let mut set = Self::default();
        for range in ranges {
            set.push_range(range.from, range.to);
        }
        set
    }

    /// Adds a line after all earlier ones.
    pub(super) fn push(&mut self, line: u64) {
        self.push_range(line, Some(line));
    }

    /// Adds this line and all that follow it, or those of them that are `chosen`.
    pub(super) fn push_rest(&mut self, line: u64, chosen: Option<&Self>) {
        let Some(chosen) = chosen else {
            return self.push_range(line, None);
        };
        for range in chosen.0.iter().filter(|range| range.last() >= line) {
            self.push_range(range.from.max(line), range.to);
        }
    }

    pub(super) fn union(&self, other: &Self) -> Self {
        Self::of([&self.0[..], &other.0[..]].concat())
    }

    pub(super) fn contains(&self, line: u64) -> bool {
        let index = self.0.partition_point(|range| range.last() < line);
        self.0.get(index).is_some_and(|range| range.from <= line)
    }

    /// Whether it has every line of any input.
    pub(super) fn is_all(&self) -> bool {
        matches!(self.0[..], [Range { from: 1, to: None }])
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Such as `line 2` or `lines 2, 7 to 9, 31 to the end`.
    pub(super) fn in_words(&self) -> String {
        let ranges = self.0.iter().map(|&Range { from, to }| match to {
            Some(to) if to == from => from.to_string(),
            Some(to) => format!("{from} to {to}"),
            None => format!("{from} to the end"),
        });
        let is_one = matches!(self.0[..], [range] if range.from == range.last());
        let noun = if is_one { "line" } else { "lines" };
        format!("{noun} {}", Vec::from_iter(ranges).join(", "))
    }

    /// Adds a range that begins no earlier than the last one.
    fn push_range(&mut self, from: u64, to: Option<u64>) {
        match self.0.last_mut() {
            Some(last) if last.last() >= from - 1 => last.to = last.to.zip(to).map(|(old, new)| old.max(new)),
            _ => self.0.push(Range { from, to }),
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

/// Reads what `Display` writes. As in `cut`, ranges may overlap and come in any order, and `-3` begins at line 1.
impl FromStr for LineSet {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let ranges: Option<Vec<_>> = text.split(',').map(parse_range).collect();
        let ranges = ranges.ok_or("write line numbers from 1 on, and ranges of them, such as 2,7-9,31-")?;
        Ok(Self::of(ranges))
    }
}

fn parse_range(text: &str) -> Option<Range> {
    let (from, to) = text.split_once('-').unwrap_or((text, text));
    let (from, to) = match (from.trim(), to.trim()) {
        ("", to) => (1, Some(to.parse().ok()?)),
        (from, "") => (from.parse().ok()?, None),
        (from, to) => (from.parse().ok()?, Some(to.parse().ok()?)),
    };
    let range = Range { from, to };
    (1..=range.last()).contains(&from).then_some(range)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_is_read_as_it_is_written() {
        for (text, written) in [
            ("2,7-9,31-", "2,7-9,31-"),
            ("40, 8-12,-3,31-,7-9,4", "1-4,7-12,31-"),
        ] {
            assert_eq!(text.parse::<LineSet>().unwrap().to_string(), written);
        }
        for wrong in ["", "-", "0", "0-3", "5-2", "1,,2", "1-2-3", "last"] {
            assert!(wrong.parse::<LineSet>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn only_chosen_lines_are_sent_or_listed_as_unsent() {
        let chosen: LineSet = "2,7-9,11-".parse().unwrap();
        assert_eq!(
            Vec::from_iter((1..13).filter(|line| chosen.contains(*line))),
            [2, 7, 8, 9, 11, 12]
        );
        let mut unsent = LineSet::default();
        unsent.push_rest(8, Some(&chosen));
        assert_eq!(unsent.to_string(), "8-9,11-");
    }
}
