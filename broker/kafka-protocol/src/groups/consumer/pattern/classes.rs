//! The named classes of RE2, and how a class is written for the library.
//!
//! Unicode's classes and the flag `i` cover only ASCII here. No topic's name has other characters, and the tables are large.

use std::ops::RangeInclusive;

use unicode_script::{Script, UnicodeScript as _};

/// The characters of a class.
pub(super) type Ranges = Vec<RangeInclusive<char>>;

const CATEGORIES: &str =
    "C Cc Cf Co Cs L Ll Lm Lo Lt Lu M Mc Me Mn N Nd Nl No P Pc Pd Pe Pf Pi Po Ps S Sc Sk Sm So Z Zl Zp Zs";

/// The class `\d`, `\s` or `\w`.
pub(super) fn perl(letter: char) -> Option<Ranges> {
    match letter {
        'd' => posix("digit"),
        's' => Some(ascii_where(char::is_ascii_whitespace)),
        'w' => posix("word"),
        _ => None,
    }
}

/// The class `[:name:]`.
pub(super) fn posix(name: &str) -> Option<Ranges> {
    Some(match name {
        "alnum" => ascii_where(char::is_ascii_alphanumeric),
        "alpha" => ascii_where(char::is_ascii_alphabetic),
        "ascii" => ascii_where(char::is_ascii),
        "blank" => vec!['\t'..='\t', ' '..=' '],
        "cntrl" => ascii_where(char::is_ascii_control),
        "digit" => ascii_where(char::is_ascii_digit),
        "graph" => ascii_where(char::is_ascii_graphic),
        "lower" => ascii_where(char::is_ascii_lowercase),
        "print" => ascii_where(|each| !each.is_ascii_control()),
        "punct" => ascii_where(char::is_ascii_punctuation),
        "space" => ascii_where(|each| each.is_whitespace()),
        "upper" => ascii_where(char::is_ascii_uppercase),
        "word" => ascii_where(|each| each.is_ascii_alphanumeric() || *each == '_'),
        "xdigit" => ascii_where(char::is_ascii_hexdigit),
        _ => return None,
    })
}

/// The class `\p{name}`: a general category or a script.
pub(super) fn unicode(name: &str) -> Option<Ranges> {
    if name == "Any" {
        return Some(vec![char::MIN..=char::MAX]);
    }
    if CATEGORIES.split(' ').any(|category| category == name) {
        return Some(ascii_where(|each| category_of(*each).starts_with(name)));
    }
    let script = Script::from_full_name(name)?;
    Some(ascii_where(|each| each.script() == script))
}

const fn category_of(ascii: char) -> &'static str {
    match ascii {
        '\0'..='\x1f' | '\x7f' => "Cc",
        'a'..='z' => "Ll",
        'A'..='Z' => "Lu",
        '0'..='9' => "Nd",
        '_' => "Pc",
        '-' => "Pd",
        ')' | ']' | '}' => "Pe",
        '(' | '[' | '{' => "Ps",
        '$' => "Sc",
        '^' | '`' => "Sk",
        '+' | '<' | '=' | '>' | '|' | '~' => "Sm",
        ' ' => "Zs",
        _ => "Po",
    }
}

fn ascii_where(is_member: impl Fn(&char) -> bool) -> Ranges {
    let members = Vec::from_iter(('\0'..='\x7f').filter(is_member));
    let runs = members.chunk_by(|one, next| u32::from(*one) + 1 == u32::from(*next));
    runs.map(|run| run[0]..=run[run.len() - 1]).collect()
}

/// A class in the library's syntax, which may also stand within another class.
pub(super) fn write(mut ranges: Ranges, is_negated: bool, ignores_case: bool) -> String {
    if ignores_case {
        let has = |each: char| ranges.iter().any(|range| range.contains(&each));
        let both_cases = ascii_where(|each| has(each.to_ascii_lowercase()) || has(each.to_ascii_uppercase()));
        ranges.extend(both_cases);
    }
    if ranges.is_empty() {
        // Brackets must not be empty.
        return write(vec![char::MIN..=char::MAX], !is_negated, false);
    }
    let mut class = String::from(if is_negated { "[^" } else { "[" });
    for range in ranges {
        class.extend(range.start().escape_unicode());
        class.push('-');
        class.extend(range.end().escape_unicode());
    }
    class + "]"
}
