//! Splits lines at the delimiter of `-K`, and notices input for which that delimiter is likely a mistake. Pure.

use std::collections::BTreeSet;

use crate::escape;

pub(super) struct KeySplitter<'a> {
    /// It is not empty.
    delimiter: &'a str,
    /// The key of the lines that have no delimiter.
    default_key: Option<&'a [u8]>,
    lines_without_key: u64,
    reported_doubts: BTreeSet<&'static str>,
}

pub(super) struct KeyAndValue<'a> {
    pub(super) key: Option<&'a [u8]>,
    pub(super) value: &'a [u8],
    /// Only the first line of its kind has one.
    pub(super) warning: Option<String>,
}

impl<'a> KeySplitter<'a> {
    pub(super) const fn new(delimiter: &'a str, default_key: Option<&'a [u8]>) -> Self {
        Self {
            delimiter,
            default_key,
            lines_without_key: 0,
            reported_doubts: BTreeSet::new(),
        }
    }

    /// Whether a line has neither a key nor a value.
    pub(super) fn is_blank(&self, line: &[u8]) -> bool {
        line.trim_ascii().is_empty() && self.default_key.is_none() && self.find(line).is_none()
    }

    fn find(&self, line: &[u8]) -> Option<usize> {
        let delimiter = self.delimiter.as_bytes();
        line.windows(delimiter.len())
            .position(|window| window == delimiter)
    }

    /// Splits the line with this `number` at its first delimiter.
    pub(super) fn split<'b>(&mut self, number: u64, line: &'b [u8]) -> KeyAndValue<'b>
    where
        'a: 'b,
    {
        let (key, value) = match self.find(line) {
            Some(at) => (Some(&line[..at]), &line[at + self.delimiter.len()..]),
            None => (self.default_key, line),
        };
        let mut warning = None;
        if key.is_none() {
            self.lines_without_key += 1;
            if self.lines_without_key == 1 {
                warning = Some(format!(
                    "warning: line {number} lacks the delimiter '{}', so its record has no key; check -K, or give such lines a key with --key",
                    escape::text(self.delimiter)
                ));
            }
        } else if let Some(doubt) = key.and_then(|key| doubt(key, value))
            && self.reported_doubts.insert(doubt)
        {
            warning = Some(format!("warning: line {number} {doubt}"));
        }
        KeyAndValue { key, value, warning }
    }

    /// The warning at the end of the input, if the first one has not said it all.
    pub(super) fn last_warning(&self) -> Option<String> {
        let lines = self.lines_without_key;
        (lines > 1).then(|| format!("warning: {lines} lines lacked the delimiter, and got no key"))
    }
}

/// What a line has that is valid, but typical of a spreadsheet's export.
fn doubt(key: &[u8], value: &[u8]) -> Option<&'static str> {
    if key.is_empty() {
        Some("has an empty key; remove the line if it is no record")
    } else if key.starts_with(b"\"") {
        Some("keeps the quotes in its key, because -K does not read CSV; remove them, or use --from-json")
    } else if value.contains(&b'\r') && !value.contains(&b'\n') {
        Some("has a CR, which does not end a line; if it should, replace each CR with LF")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_doubtful_line_gets_one_warning() {
        let lines = ["a,1", "b;2", "c;3", r#""d",4"#, r#""e",5"#, ",,", "f,6\rg,7"];
        for (default_key, expected) in [(None, vec![1, 3, 5, 6]), (Some(&b"k"[..]), vec![3, 5, 6])] {
            let mut splitter = KeySplitter::new(",", default_key);
            let is_doubtful = |index: &usize| splitter.split(1, lines[*index].as_bytes()).warning.is_some();
            assert_eq!(Vec::from_iter((0..lines.len()).filter(is_doubtful)), expected);
            assert_eq!(splitter.last_warning().is_some(), default_key.is_none());
        }
    }

    #[test]
    fn a_line_with_a_key_is_never_blank() {
        let splitter = KeySplitter::new("\t", None);
        assert!(splitter.is_blank(b"") && splitter.is_blank(b" ") && !splitter.is_blank(b"\t"));
        assert!(!KeySplitter::new("\t", Some(b"k")).is_blank(b""));
    }
}
