//! Keeps the text of a log event on one line, so that text from users cannot forge another line or reorder this one.

use std::{borrow::Cow, fmt::Write};

/// Controls, separators of lines and paragraphs, and the marks that change the direction of text.
fn is_unsafe(character: char) -> bool {
    character.is_control() || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Escapes the characters that could break or reorder a line. The escapes are those of JSON, so a line of JSON stays valid.
pub fn one_line(text: &str) -> Cow<'_, str> {
    if !text.contains(is_unsafe) {
        return Cow::Borrowed(text);
    }
    let mut line = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '\n' => line.push_str("\\n"),
            _ if is_unsafe(character) => {
                write!(line, "\\u{:04x}", u32::from(character)).ok();
            }
            _ => line.push(character),
        }
    }
    Cow::Owned(line)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_can_neither_begin_a_line_nor_reorder_one() {
        let forged = "Zoë\n2027 INFO\r\u{1b}[2J\u{85}\u{2028}\u{202e}\u{2066}";
        assert_eq!(
            one_line(forged),
            r"Zoë\n2027 INFO\u000d\u001b[2J\u0085\u2028\u202e\u2066"
        );
    }
}
