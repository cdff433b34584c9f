//! Cuts chunks of input into records. LF or CRLF ends a line, and an empty line is an empty record.

use std::mem;

use encoding_rs::{Encoding, UTF_8};
use felix_wire::MAX_BATCH_BYTES;

use crate::exit::Failure;

/// Number of bytes that JSON needs for a control character, as in `\u0000`.
const JSON_GROWTH: usize = 6;

/// How the input holds its records.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Format {
    /// The whole input is one record, byte for byte.
    Raw,
    Lines,
    JsonLines,
}

pub(crate) struct Lines {
    format: Format,
    /// The line that has begun and not ended yet.
    open: Vec<u8>,
    is_first: bool,
}

impl Lines {
    pub(crate) fn new(format: Format) -> Self {
        Self {
            format,
            open: Vec::new(),
            is_first: true,
        }
    }

    /// Returns the lines that this chunk completes. A failure is about the next line.
    pub(crate) fn push(&mut self, chunk: &[u8]) -> Result<Vec<Vec<u8>>, Failure> {
        let growth = if self.format == Format::JsonLines {
            JSON_GROWTH
        } else {
            1
        };
        if self.open.len() > MAX_BATCH_BYTES * growth {
            return Err(Failure::permanent(
                "it is larger than any broker accepts; split it into smaller records",
            ));
        }
        let mut lines = Vec::new();
        let is_raw = self.format == Format::Raw;
        for (index, part) in chunk.split(|byte| *byte == b'\n' && !is_raw).enumerate() {
            if index > 0 {
                self.open.pop_if(|last| *last == b'\r');
                lines.push(self.take_line()?);
            }
            self.open.extend_from_slice(part);
        }
        Ok(lines)
    }

    /// The record that the end of the input completes.
    pub(crate) fn finish(mut self) -> Result<Option<Vec<u8>>, Failure> {
        if self.format == Format::Raw {
            return Ok(Some(self.open));
        }
        Ok(Some(self.take_line()?).filter(|rest| !rest.is_empty()))
    }

    fn take_line(&mut self) -> Result<Vec<u8>, Failure> {
        let mut line = mem::take(&mut self.open);
        if mem::take(&mut self.is_first)
            && let Some((encoding, mark_bytes)) = Encoding::for_bom(&line)
        {
            if encoding != UTF_8 {
                return Err(Failure::permanent(
                    "the input is in UTF-16; convert it with iconv -f UTF-16 -t UTF-8",
                ));
            }
            line.drain(..mark_bytes);
        }
        Ok(line)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cut(format: Format, input: &[u8], chunk_bytes: usize) -> Result<Vec<Vec<u8>>, Failure> {
        let mut lines = Lines::new(format);
        let mut found = Vec::new();
        for chunk in input.chunks(chunk_bytes) {
            found.extend(lines.push(chunk)?);
        }
        found.extend(lines.finish()?);
        Ok(found)
    }

    #[test]
    fn the_size_of_chunks_does_not_matter() {
        let input = "\u{feff}one\n\ntwo\r\n\r\n\u{feff}a\rb\r\r\nrest".as_bytes();
        for size in 1..=input.len() {
            let expected = ["one", "", "two", "", "\u{feff}a\rb\r", "rest"];
            assert_eq!(
                cut(Format::Lines, input, size).unwrap(),
                expected.map(str::as_bytes)
            );
            assert_eq!(cut(Format::Raw, input, size).unwrap(), [input]);
        }
    }

    #[test]
    fn a_byte_order_mark_alone_is_no_record() {
        assert!(cut(Format::Lines, "\u{feff}".as_bytes(), 1).unwrap().is_empty());
    }

    #[test]
    fn utf16_is_refused() {
        for input in [&b"\xff\xfea\0\n\0"[..], b"\xfe\xff\0a"] {
            assert!(
                cut(Format::Lines, input, 1)
                    .unwrap_err()
                    .message
                    .contains("UTF-16")
            );
        }
    }

    #[test]
    fn a_line_may_be_as_long_as_the_largest_record_in_its_format() {
        for (format, limit) in [
            (Format::Lines, MAX_BATCH_BYTES),
            (Format::JsonLines, MAX_BATCH_BYTES * r"\u0000".len()),
        ] {
            let mut lines = Lines::new(format);
            lines.open = vec![0; limit];
            assert!(lines.push(b"x").is_ok());
            assert!(lines.push(b"x").is_err());
        }
    }
}
