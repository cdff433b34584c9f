//! Escapes untrusted bytes, such as records, so that they cannot control a terminal. This is done for pipes too, since most of them end at a terminal.

use serde::{Serialize, de::IgnoredAny};

/// Control characters, and those that break a line or change the direction of the text around them.
fn is_unsafe(character: char) -> bool {
    character.is_control() || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Appends the text, and has `escape` append each unsafe character. Runs of printable ASCII are copied whole.
fn push_escaped(safe: &mut String, mut text: &str, escape: impl Fn(&mut String, char)) {
    loop {
        let printable = text.bytes().take_while(|byte| (b' '..=b'~').contains(byte));
        let (run, rest) = text.split_at(printable.count());
        safe.push_str(run);
        let mut characters = rest.chars();
        match characters.next() {
            Some(character) if is_unsafe(character) => escape(safe, character),
            Some(character) => safe.push(character),
            None => return,
        }
        text = characters.as_str();
    }
}

/// One line of text. Backslashes stay as they are.
pub(crate) fn text(bytes: impl AsRef<[u8]>) -> String {
    let mut safe = String::with_capacity(bytes.as_ref().len());
    for chunk in bytes.as_ref().utf8_chunks() {
        push_escaped(&mut safe, chunk.valid(), |safe, character| {
            if character.is_ascii() {
                safe.extend((character as u8).escape_ascii().map(char::from));
            } else {
                safe.extend(character.escape_unicode());
            }
        });
        safe.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    safe
}

/// A record's value on one line. If it is JSON, it stays JSON with the same meaning, so that it can be piped to `jq`.
pub(crate) fn value(bytes: &[u8]) -> String {
    let escaped = text(bytes);
    // Each escape adds bytes. Most values have none, and need no second pass.
    if escaped.len() == bytes.len() {
        return escaped;
    }
    let json = str::from_utf8(bytes)
        .ok()
        .map(|value| value.strip_prefix('\u{feff}').unwrap_or(value))
        .filter(|value| serde_json::from_str::<IgnoredAny>(value).is_ok());
    json.map_or(escaped, safe_json)
}

/// One line of JSON, with its line feed.
pub(crate) fn json_line(value: &impl Serialize) -> String {
    safe_json(&serde_json::to_string(value).expect("the keys of all our maps are strings")) + "\n"
}

/// In valid JSON, characters below the space are white space between tokens. All other unsafe ones are inside strings.
fn safe_json(json: &str) -> String {
    let mut safe = String::with_capacity(json.len() + 1);
    push_escaped(&mut safe, json, |safe, character| {
        if character >= ' ' {
            *safe += &format!("\\u{:04x}", u32::from(character));
        }
    });
    safe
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

    #[test]
    fn a_value_that_is_json_stays_json() {
        let indented = "\u{feff}{\r\n\t\"a\": [1.0, \"\\n\u{7f}\u{2028}\"]\r\n}\r\n";
        assert_eq!(value(indented.as_bytes()), r#"{"a": [1.0, "\n\u007f\u2028"]}"#);
        assert_eq!(value(b"1\n2"), r"1\n2");
        assert_eq!(value(b"\"a\tb\""), r#""a\tb""#);
    }
}
