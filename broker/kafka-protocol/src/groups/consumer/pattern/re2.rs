//! Translates the syntax of RE2 into that of regex-automata. The two differ in classes, braces, escapes, flags and the names of groups.
//!
//! The translation has every character as a class of code points. So nothing in it can have a meaning that only the library gives it.

use super::classes;

/// The highest count of a repetition, as in RE2.
const MAX_COUNT: u32 = 1000;

/// Why a pattern is not one of RE2.
#[derive(Debug, thiserror::Error)]
pub(super) enum SyntaxError {
    #[error("a {0} is missing")]
    Missing(char),
    #[error("RE2 has no such escape sequence, and no backreferences")]
    Escape,
    #[error("RE2 has no class named {0:?}")]
    Class(String),
    #[error("a range of characters ends before its start")]
    Range,
    #[error("after (? RE2 takes only a name or the flags i, m, s and U; it has no lookahead or lookbehind")]
    Group,
    #[error("a repetition must follow a character, a class or a group")]
    Repetition,
    #[error("a repetition may count up to {MAX_COUNT}")]
    Count,
}

#[derive(Clone, Copy, Default)]
struct Flags {
    ignores_case: bool,
    is_multi_line: bool,
    dot_takes_newline: bool,
}

#[derive(Default)]
struct Translator<'a> {
    rest: &'a str,
    out: String,
    flags: Flags,
    /// For each open group, the flags outside of it.
    outer_flags: Vec<Flags>,
    /// Whether `out` ends with something that can be repeated.
    has_operand: bool,
}

/// The pattern in the library's syntax.
pub(super) fn translate(pattern: &str) -> Result<String, SyntaxError> {
    let mut translator = Translator {
        rest: pattern,
        ..Translator::default()
    };
    while !translator.rest.is_empty() {
        translator.translate_next()?;
    }
    if !translator.outer_flags.is_empty() {
        return Err(SyntaxError::Missing(')'));
    }
    Ok(translator.out)
}

impl<'a> Translator<'a> {
    fn translate_next(&mut self) -> Result<(), SyntaxError> {
        if let Some(repetition) = self.take_repetition()? {
            if !self.has_operand || self.take_repetition()?.is_some() {
                return Err(SyntaxError::Repetition);
            }
            self.out.push_str(&repetition);
        } else if self.take(r"\Q") {
            let (quoted, rest) = self.rest.split_once(r"\E").unwrap_or((self.rest, ""));
            self.rest = rest;
            for each in quoted.chars() {
                self.push_operand(&self.range(each, each));
            }
        } else if self.take("(") {
            self.open_group()?;
        } else if self.take(")") {
            self.flags = self.outer_flags.pop().ok_or(SyntaxError::Missing('('))?;
            self.push_operand(")");
        } else if self.take("|") {
            self.out.push('|');
            self.has_operand = false;
        } else if self.take("[") {
            let class = self.take_brackets()?;
            self.push_operand(&class);
        } else if let Some(symbol) = self.take_symbol() {
            self.push_operand(symbol);
        } else if let Some(class) = self.take_escaped_class()? {
            self.push_operand(&class);
        } else {
            let literal = self.take_literal()?;
            self.push_operand(&self.range(literal, literal));
        }
        Ok(())
    }

    fn push_operand(&mut self, operand: &str) {
        self.out.push_str(operand);
        self.has_operand = true;
    }

    fn range(&self, first: char, last: char) -> String {
        classes::write(vec![first..=last], false, self.flags.ignores_case)
    }

    /// Takes an anchor or a dot.
    fn take_symbol(&mut self) -> Option<&'static str> {
        let flags = self.flags;
        let symbols = [
            (".", if flags.dot_takes_newline { "(?s:.)" } else { "." }),
            ("^", if flags.is_multi_line { "(?m:^)" } else { "^" }),
            ("$", if flags.is_multi_line { "(?m:$)" } else { "$" }),
            (r"\A", "^"),
            (r"\z", "$"),
            (r"\b", r"(?-u:\b)"),
            (r"\B", r"(?-u:\B)"),
        ];
        let found = symbols.into_iter().find(|(symbol, _)| self.take(symbol));
        found.map(|(_, translation)| translation)
    }

    fn take_repetition(&mut self) -> Result<Option<String>, SyntaxError> {
        let signs = [("*", "0,"), ("+", "1,"), ("?", "0,1")];
        let sign = signs.into_iter().find(|(sign, _)| self.take(sign));
        let Some(counts) = sign.map(|(_, counts)| counts).or_else(|| self.take_counts()) else {
            return Ok(None);
        };
        let is_allowed = |count: &str| count.parse().is_ok_and(|count: u32| count <= MAX_COUNT);
        if !counts.split_terminator(',').all(is_allowed) {
            return Err(SyntaxError::Count);
        }
        // A lazy repetition matches the same whole names.
        self.take("?");
        Ok(Some(format!("{{{counts}}}")))
    }

    /// Takes `{n}`, `{n,}` or `{n,m}`. Any other brace is a literal.
    fn take_counts(&mut self) -> Option<&'a str> {
        let (counts, rest) = self.rest.strip_prefix('{')?.split_once('}')?;
        let (least, most) = counts.split_once(',').unwrap_or((counts, ""));
        let is_plain = |count: &str| {
            count.bytes().all(|byte| byte.is_ascii_digit()) && (count == "0" || !count.starts_with('0'))
        };
        if least.is_empty() || !is_plain(least) || !is_plain(most) {
            return None;
        }
        self.rest = rest;
        Some(counts)
    }

    /// Takes what follows an opening parenthesis. That may also be flags for the rest of the present group.
    fn open_group(&mut self) -> Result<(), SyntaxError> {
        let outer = self.flags;
        if self.take("?P<") || self.take("?<") {
            let name = self.take_while(usize::MAX, |byte| byte.is_ascii_alphanumeric() || *byte == b'_');
            if name.is_empty() || !self.take(">") {
                return Err(SyntaxError::Group);
            }
        } else if self.take("?") {
            self.take_flags(true);
            if self.take("-") && self.take_flags(false).is_empty() {
                return Err(SyntaxError::Group);
            }
            if self.take(")") {
                return Ok(());
            }
            if !self.take(":") {
                return Err(SyntaxError::Group);
            }
        }
        self.outer_flags.push(outer);
        self.out.push_str("(?:");
        self.has_operand = false;
        Ok(())
    }

    fn take_flags(&mut self, value: bool) -> &'a str {
        let letters = self.take_while(usize::MAX, |byte| b"imsU".contains(byte));
        for letter in letters.chars() {
            match letter {
                'i' => self.flags.ignores_case = value,
                'm' => self.flags.is_multi_line = value,
                's' => self.flags.dot_takes_newline = value,
                _ => {}
            }
        }
        letters
    }

    /// Takes what follows an opening bracket. A closing one in the first place is a literal.
    fn take_brackets(&mut self) -> Result<String, SyntaxError> {
        let mut class = String::from(if self.take("^") { "[^" } else { "[" });
        loop {
            class.push_str(&self.take_in_brackets()?);
            if self.take("]") {
                return Ok(class + "]");
            }
        }
    }

    fn take_in_brackets(&mut self) -> Result<String, SyntaxError> {
        if let Some((name, rest)) = self
            .rest
            .strip_prefix("[:")
            .and_then(|rest| rest.split_once(":]"))
        {
            self.rest = rest;
            return self.named_class(name, classes::posix, false);
        }
        if let Some(class) = self.take_escaped_class()? {
            return Ok(class);
        }
        let first = self.take_literal()?;
        let is_range = !self.rest.starts_with("-]") && self.take("-");
        let last = if is_range { self.take_literal()? } else { first };
        if last < first {
            return Err(SyntaxError::Range);
        }
        Ok(self.range(first, last))
    }

    /// Takes a class such as `\w`, `\pL` or `\P{Greek}`.
    fn take_escaped_class(&mut self) -> Result<Option<String>, SyntaxError> {
        let [b'\\', letter, ..] = *self.rest.as_bytes() else {
            return Ok(None);
        };
        let is_negated = letter.is_ascii_uppercase();
        if let Some(ranges) = classes::perl(letter.to_ascii_lowercase().into()) {
            self.rest = &self.rest[2..];
            return Ok(Some(classes::write(ranges, is_negated, false)));
        }
        if !self.take(r"\p") && !self.take(r"\P") {
            return Ok(None);
        }
        let name = self.take_argument(1)?;
        self.named_class(name, classes::unicode, is_negated).map(Some)
    }

    fn named_class(
        &self,
        name: &str,
        find: fn(&str) -> Option<classes::Ranges>,
        is_negated: bool,
    ) -> Result<String, SyntaxError> {
        let ranges = find(name.strip_prefix('^').unwrap_or(name));
        let ranges = ranges.ok_or_else(|| SyntaxError::Class(name.to_owned()))?;
        let is_negated = is_negated != name.starts_with('^');
        Ok(classes::write(ranges, is_negated, self.flags.ignores_case))
    }

    /// Takes a character, or the escape sequence of one.
    fn take_literal(&mut self) -> Result<char, SyntaxError> {
        if !self.take(r"\") {
            // Only within brackets can the pattern end here.
            return self.take_char().ok_or(SyntaxError::Missing(']'));
        }
        // Any single digit but 0 would be a backreference.
        if matches!(self.rest.as_bytes(), [b'0', ..] | [b'1'..=b'7', b'0'..=b'7', ..]) {
            return code_point(self.take_while(3, |byte| matches!(byte, b'0'..=b'7')), 8);
        }
        match self.take_char().ok_or(SyntaxError::Escape)? {
            'x' => code_point(self.take_argument(2)?, 16),
            'a' => Ok('\x07'),
            'f' => Ok('\x0c'),
            'n' => Ok('\n'),
            'r' => Ok('\r'),
            't' => Ok('\t'),
            'v' => Ok('\x0b'),
            other if other.is_ascii_alphanumeric() => Err(SyntaxError::Escape),
            other => Ok(other),
        }
    }

    /// Takes a text in braces, or else one of this length.
    fn take_argument(&mut self, bytes: usize) -> Result<&'a str, SyntaxError> {
        let (argument, rest) = if self.take("{") {
            self.rest.split_once('}').ok_or(SyntaxError::Missing('}'))?
        } else {
            self.rest.split_at_checked(bytes).ok_or(SyntaxError::Escape)?
        };
        self.rest = rest;
        Ok(argument)
    }

    /// `is_wanted` must hold only for ASCII.
    fn take_while(&mut self, max_bytes: usize, is_wanted: fn(&u8) -> bool) -> &'a str {
        let bytes = self.rest.bytes().take(max_bytes).take_while(is_wanted).count();
        let (taken, rest) = self.rest.split_at(bytes);
        self.rest = rest;
        taken
    }

    fn take_char(&mut self) -> Option<char> {
        let next = self.rest.chars().next()?;
        self.rest = &self.rest[next.len_utf8()..];
        Some(next)
    }

    /// Takes this text if it comes next, and returns whether it did.
    fn take(&mut self, text: &str) -> bool {
        let rest = self.rest.strip_prefix(text);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }
}

fn code_point(digits: &str, radix: u32) -> Result<char, SyntaxError> {
    let number = u32::from_str_radix(digits, radix)
        .ok()
        .filter(|_| !digits.starts_with('+'));
    number.and_then(char::from_u32).ok_or(SyntaxError::Escape)
}
