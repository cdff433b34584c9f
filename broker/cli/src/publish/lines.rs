//! Cuts chunks of input into records. Only the line feed is taken away; an empty line is an empty record.

use std::mem;

use felix_wire::MAX_BATCH_BYTES;

use crate::exit::Failure;

/// The largest record that any broker takes fits, also in base64.
const MAX_LINE_BYTES: usize = MAX_BATCH_BYTES / 2 * 3;

pub(super) struct Lines {
    /// The whole input is one record.
    raw: bool,
    open: Vec<u8>,
}

impl Lines {
    pub(super) fn new(raw: bool) -> Self {
        Self {
            raw,
            open: Vec::new(),
        }
    }

    /// Returns the lines that this chunk completes.
    pub(super) fn push(&mut self, chunk: &[u8]) -> Result<Vec<Vec<u8>>, Failure> {
        if self.open.len() > MAX_LINE_BYTES {
            return Err(Failure::permanent(
                "the next record is larger than any broker takes; divide it",
            ));
        }
        let mut lines = Vec::new();
        for (index, part) in chunk.split(|byte| *byte == b'\n' && !self.raw).enumerate() {
            if index > 0 {
                lines.push(mem::take(&mut self.open));
            }
            self.open.extend_from_slice(part);
        }
        Ok(lines)
    }

    /// The record that the end of the input completes.
    pub(super) fn finish(self) -> Option<Vec<u8>> {
        (self.raw || !self.open.is_empty()).then_some(self.open)
    }
}

/// What stands before and after the first delimiter, which must not be empty.
pub(super) fn split_key<'a>(line: &'a [u8], delimiter: &[u8]) -> Option<(&'a [u8], &'a [u8])> {
    let at = line
        .windows(delimiter.len())
        .position(|window| window == delimiter)?;
    Some((&line[..at], &line[at + delimiter.len()..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_size_of_chunks_does_not_matter() {
        let input = b"one\n\ntwo\r\nrest";
        for size in 1..=input.len() {
            let mut lines = Lines::new(false);
            let mut found: Vec<_> = input
                .chunks(size)
                .flat_map(|chunk| lines.push(chunk).unwrap())
                .collect();
            found.extend(lines.finish());
            assert_eq!(found, [&b"one"[..], b"", b"two\r", b"rest"]);
        }
    }

    #[test]
    fn a_line_without_end_is_refused() {
        let mut lines = Lines::new(false);
        let chunk = vec![0; 1 << 20];
        assert!((0..32).any(|_| lines.push(&chunk).is_err()));
    }
}
