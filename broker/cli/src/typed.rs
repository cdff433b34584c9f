//! Reads a command line that is unfinished or wrong, and that clap therefore refuses. Completions and usage errors need that. Pure.

use clap::{Arg, Command};

/// What some words of a command line say.
pub(crate) struct PartialCommand<'a> {
    /// The innermost command that they name.
    pub(crate) command: &'a Command,
    /// The words after that command that are neither a flag nor its value.
    pub(crate) positionals: Vec<&'a str>,
    /// The flags that have got a value.
    pub(crate) values: Vec<(&'a Arg, &'a str)>,
    /// The flag whose value is the next word.
    pub(crate) open_flag: Option<&'a Arg>,
    /// Whether `--` has ended the flags.
    pub(crate) is_escaped: bool,
}

impl<'a> PartialCommand<'a> {
    /// `program` must be built, and `words` are those after its name. Unknown flags are ignored.
    pub(crate) fn read(program: &'a Command, words: &'a [String]) -> Self {
        let mut typed = Self {
            command: program,
            positionals: Vec::new(),
            values: Vec::new(),
            open_flag: None,
            is_escaped: false,
        };
        for word in words {
            typed.add(word);
        }
        typed
    }

    pub(crate) fn takes_subcommand(&self) -> bool {
        self.positionals.is_empty() && !self.is_escaped
    }

    fn add(&mut self, word: &'a str) {
        if let Some(flag) = self.open_flag.take() {
            self.values.push((flag, word));
        } else if word == "--" && !self.is_escaped {
            self.is_escaped = true;
        } else if word.starts_with('-') && !self.is_escaped {
            match self.flag_with_value(word) {
                Some((flag, "")) => self.open_flag = Some(flag).filter(|flag| !flag.is_require_equals_set()),
                Some((flag, rest)) => self.values.push((flag, rest.strip_prefix('=').unwrap_or(rest))),
                None => {}
            }
        } else if let Some(command) = self.command.find_subcommand(word)
            && self.takes_subcommand()
        {
            self.command = command;
        } else {
            self.positionals.push(word);
        }
    }

    /// The flag in `word` that takes a value, and the rest of the word. Short flags may share a word, as in `-en10`.
    pub(crate) fn flag_with_value<'b>(&self, word: &'b str) -> Option<(&'a Arg, &'b str)> {
        let flags = || {
            self.command
                .get_arguments()
                .filter(|flag| flag.get_action().takes_values())
        };
        if let Some(long) = word.strip_prefix("--") {
            let (name, rest) = long.split_at(long.find('=').unwrap_or(long.len()));
            return Some((flags().find(|flag| flag.get_long() == Some(name))?, rest));
        }
        word.char_indices().find_map(|(at, letter)| {
            let flag = flags().find(|flag| flag.get_short() == Some(letter))?;
            Some((flag, &word[at + letter.len_utf8()..]))
        })
    }
}
