//! Makes text from strangers fit for a log line or a message.

/// Bytes after which a text is cut.
const MAX_BYTES: usize = 200;

/// Cuts a text, and escapes what could end a line or steer a terminal.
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
