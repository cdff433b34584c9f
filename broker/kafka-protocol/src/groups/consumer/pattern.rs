//! A member's regular expression, in the syntax of RE2. It has to match the whole name of a topic.

mod classes;
mod re2;

use std::error::Error;

use regex_automata::{meta::Regex, util::syntax};

use crate::{ErrorCode, Refusal};

const MAX_PATTERN_BYTES: usize = 4096;
/// Maximum size of the automaton. The time of a match is at most proportional to it.
const MAX_COMPILED_BYTES: usize = 256 << 10;

/// A compiled pattern.
#[derive(Debug)]
pub struct Pattern(Regex);

impl Pattern {
    /// Refuses a pattern that is invalid or too large.
    pub fn new(pattern: &str) -> Result<Self, Refusal> {
        let invalid = |reason: String| {
            let message = format!("the subscribed pattern is refused: {reason}");
            Refusal::new(ErrorCode::InvalidRegularExpression, message)
        };
        if pattern.len() > MAX_PATTERN_BYTES {
            return Err(invalid(format!("it must have at most {MAX_PATTERN_BYTES} bytes")));
        }
        let translated = re2::translate(pattern).map_err(|error| error.to_string());
        let compiled = translated.and_then(|translated| compile(&translated, syntax::Config::new()));
        compiled
            .or_else(|reason| compile_untranslated(pattern).ok_or(reason))
            .map(Self)
            .map_err(invalid)
    }

    /// Whether it matches the whole name.
    pub fn matches(&self, topic: &str) -> bool {
        self.0.is_match(topic)
    }
}

/// Takes the library's syntax.
fn compile(pattern: &str, syntax: syntax::Config) -> Result<Regex, String> {
    let limits = Regex::config()
        .nfa_size_limit(Some(MAX_COMPILED_BYTES))
        .hybrid_cache_capacity(MAX_COMPILED_BYTES);
    let compiled = Regex::builder()
        .syntax(syntax.utf8(false))
        .configure(limits)
        .build(&format!("^(?:{pattern})$"));
    compiled.map_err(|error| {
        // The lines before the last one quote the translation, which the user has not written.
        let message = error.source().unwrap_or(&error).to_string();
        message.lines().last().unwrap_or_default().to_owned()
    })
}

/// A stored member may have a pattern in the library's own syntax that RE2 refuses, such as `a++`.
fn compile_untranslated(pattern: &str) -> Option<Regex> {
    let pattern = without_quotations(pattern);
    let ascii = syntax::Config::new().unicode(false).utf8(false);
    // Within the anchors, a pattern such as `a)|(b` would be valid.
    syntax::parse_with(&pattern, &ascii).ok()?;
    compile(&pattern, ascii).ok()
}

/// Escapes the text between `\Q` and `\E`. Java's `Pattern.quote` writes these, and the library does not know them.
fn without_quotations(mut rest: &str) -> String {
    let mut pattern = String::new();
    while let Some((before, after)) = rest.split_once(r"\Q") {
        let (quoted, later) = after.split_once(r"\E").unwrap_or((after, ""));
        pattern.push_str(before);
        pattern.extend(quoted.bytes().map(|byte| format!(r"\x{byte:02x}")));
        rest = later;
    }
    pattern + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_matches_whole_names() {
        for (pattern, matching, other) in [
            ("orders|pay", "pay", "payments"),
            (
                r"(^shop\.\w+-\d{1,3})|(^x)",
                "shop.orders-12",
                "my.shop.orders-12",
            ),
            (r"(?i)\Qshop.\E.*", "Shop.orders", "shops"),
            ("[^.]{1,249}", "orders", "shop.orders"),
            (r"[\w-.]+", "shop.new-orders", "a,b"),
            (r"[\d-z]+", "1-z", "a"),
            (r"\pL+\p{Pd}\PL\p{^Greek}", "Shop-1a", "Shop-aa"),
            (r"[\p{Latin}\p{Han}ä]+", "shop", "shop1"),
            (r"(?i:[^a]\p{Lu})b", "bab", "Aab"),
            ("((?i)a)a", "Aa", "AA"),
            ("[a&&b][+--][[a][]a]", "a-aa", "c-aa"),
            ("[[:alpha:]-][[:^alpha:]]", "-1", "-a"),
            ("a{,2}|${env}|b{01}|c", "c", "b"),
            (r"\141\x62\x{63}\_", "abc_", "abc"),
            (r"\<a|b", "b", "a"),
            (r"\\Q|a", "a", "Q"),
            ("(?P<1st>a)(?ii)(?)b", "aB", "Ab"),
            ("z.hler-ä", "zähler-ä", "zähler-a"),
            // RE2 refuses this one, but a stored member may have it.
            ("(?x) a++", "aa", "b"),
        ] {
            let compiled = Pattern::new(pattern).unwrap();
            assert!(
                compiled.matches(matching) && !compiled.matches(other),
                "{pattern}"
            );
        }
    }

    #[test]
    fn an_invalid_or_huge_pattern_is_refused() {
        for pattern in [
            "[",
            "a)|(b",
            "(?!a).*",
            "*",
            r"(a)\1",
            r"\p{Alpha}",
            "[b-a]",
            "a{2,1}",
            &("(".repeat(2000) + &")".repeat(2000)),
            "(a{1000}){1000}",
            &"a".repeat(5000),
        ] {
            assert_eq!(
                Pattern::new(pattern).unwrap_err().code,
                ErrorCode::InvalidRegularExpression
            );
        }
    }
}
