//! Decodes text as editors and shells save it. Every file and request body that a user may have written passes through here before
//! it is parsed. CRLF and blank lines are left alone: the parsers of PEM, JSON and YAML accept them.

use std::{fs, io, path::Path};

/// The byte order mark in UTF-8.
pub const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// Converts UTF-16 with a byte order mark, which Windows PowerShell writes, to UTF-8. Removes the mark from the start of each line,
/// since concatenated files have several. Other bytes stay, also those that are not UTF-8.
pub fn decode(bytes: &[u8]) -> Vec<u8> {
    let converted = from_utf16(bytes);
    let bytes = converted.as_ref().map_or(bytes, String::as_bytes);
    let mut decoded = Vec::with_capacity(bytes.len());
    for line in bytes.split_inclusive(|byte| *byte == b'\n') {
        decoded.extend_from_slice(line.strip_prefix(BYTE_ORDER_MARK).unwrap_or(line));
    }
    decoded
}

/// As [`decode`]; `None` if the bytes are neither UTF-8 nor UTF-16.
pub fn decode_to_string(bytes: &[u8]) -> Option<String> {
    String::from_utf8(decode(bytes)).ok()
}

/// Reads a text file, and decodes it.
pub fn read_to_string(path: &Path) -> io::Result<String> {
    decode_to_string(&fs::read(path)?)
        .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "the file is not text in UTF-8"))
}

/// Whether the bytes begin with a byte order mark of UTF-16.
pub fn is_utf16(bytes: &[u8]) -> bool {
    matches!(bytes, [0xff, 0xfe, ..] | [0xfe, 0xff, ..])
}

fn from_utf16(bytes: &[u8]) -> Option<String> {
    let unit = match bytes {
        [0xff, 0xfe, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] => u16::from_be_bytes,
        _ => return None,
    };
    let (pairs, []) = bytes.as_chunks::<2>() else {
        return None;
    };
    char::decode_utf16(pairs.iter().copied().map(unit))
        .collect::<Result<_, _>>()
        .ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_encoding_gives_the_same_text() {
        let text = "größe: 1\r\n\nb: 🍺\n";
        let marked = format!("\u{feff}{text}");
        let wide = |unit: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(unit).collect::<Vec<_>>();
        for saved in [
            text.as_bytes(),
            marked.as_bytes(),
            &wide(u16::to_le_bytes),
            &wide(u16::to_be_bytes),
        ] {
            assert_eq!(decode_to_string(saved).unwrap(), text);
        }
    }

    #[test]
    fn concatenated_files_lose_each_mark_and_values_keep_theirs() {
        let decoded = decode_to_string("\u{feff}a\r\n\u{feff}b\u{feff}".as_bytes());
        assert_eq!(decoded.unwrap(), "a\r\nb\u{feff}");
    }

    #[test]
    fn bytes_that_are_no_text_stay() {
        for bytes in [&b"caf\xe9"[..], b"\xff\xfea", b"\xff\xfe\x00\xd8"] {
            assert_eq!(decode(bytes), bytes);
            assert_eq!(decode_to_string(bytes), None);
        }
    }
}
