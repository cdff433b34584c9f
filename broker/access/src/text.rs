//! Sanitizes untrusted text for a log line or an error message.

/// Bytes after which a text is cut.
const MAX_BYTES: usize = 200;

/// Truncates a text, and escapes line breaks and terminal control characters.
pub fn printable(text: &str) -> String {
    let mut shown = String::new();
    for character in text.chars() {
        if shown.len() >= MAX_BYTES {
            shown.push_str("...");
            break;
        }
        shown.extend(character.escape_debug());
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn foreign_text_is_cut_and_escaped() {
        assert_eq!(printable("Zoë\n\x1b[2J\u{202e}"), r"Zoë\n\u{1b}[2J\u{202e}");
        assert_eq!(printable(&"é".repeat(5000)), "é".repeat(100) + "...");
    }
}
