//! Makes foreign bytes safe to print. This is done for pipes too, since most of them end at a terminal.

use serde::Serialize;

/// Control characters, and those that break a line or change the direction of the text around them.
fn is_unsafe(character: char) -> bool {
    character.is_control() || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// One line of text. Backslashes stay as they are, so that a value which is JSON can be piped to `jq`.
pub(crate) fn text(bytes: impl AsRef<[u8]>) -> String {
    let mut safe = String::with_capacity(bytes.as_ref().len());
    for chunk in bytes.as_ref().utf8_chunks() {
        for character in chunk.valid().chars() {
            if !is_unsafe(character) {
                safe.push(character);
            } else if character.is_ascii() {
                safe.extend((character as u8).escape_ascii().map(char::from));
            } else {
                safe.extend(character.escape_unicode());
            }
        }
        safe.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    safe
}

/// One line of JSON, with its line feed. JSON itself escapes only the characters below the space.
pub(crate) fn json_line(value: &impl Serialize) -> String {
    let json = serde_json::to_string(value).expect("the keys of all our maps are strings");
    let mut safe = String::with_capacity(json.len() + 1);
    for character in json.chars() {
        if is_unsafe(character) {
            safe += &format!("\\u{:04x}", u32::from(character));
        } else {
            safe.push(character);
        }
    }
    safe + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_could_steer_a_terminal_is_escaped() {
        assert_eq!(text(b"a\x1b[2J\n\x7f\x9b\xff"), r"a\x1b[2J\n\x7f\x9b\xff");
        assert_eq!(text("\u{9b}\u{202e}"), r"\u{9b}\u{202e}");
        assert_eq!(text(r#"{"größe":"a\"b"}"#), r#"{"größe":"a\"b"}"#);
    }

    #[test]
    fn escaped_json_has_the_same_value() {
        let all: String = ('\0'..'\u{3000}').collect();
        let line = json_line(&all);
        assert!(!line.trim_end().contains(is_unsafe));
        assert_eq!(serde_json::from_str::<String>(&line).unwrap(), all);
    }
}
