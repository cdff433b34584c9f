//! Decides what may stand at the cursor of an unfinished command line. Pure.

use clap::{Arg, Command, ValueHint, builder::StyledStr};

use super::Shell;
use crate::typed::PartialCommand;

/// The finished words after the program's name, and the word at the cursor. `None` within quotes.
pub(super) fn split(line: &str) -> Option<(Vec<String>, String)> {
    // With one more character, there is a last word also after a space.
    let mut words = shlex::split(&format!("{line}_"))?;
    let mut current = words.pop()?;
    current.pop();
    let after_variables = words.into_iter().skip_while(|word| word.contains('='));
    Some((after_variables.skip(1).collect(), current))
}

/// The completions of the word at the cursor.
#[derive(Default)]
pub(super) struct Candidates<'a> {
    /// The beginning of that word, if it is a flag with `=`.
    flag: &'a str,
    /// The rest of the word.
    prefix: &'a str,
    /// Each with its description.
    words: Vec<(String, String)>,
    takes_file: bool,
    /// Whether the caller should add the names of streams.
    pub(super) takes_stream: bool,
}

impl<'a> Candidates<'a> {
    pub(super) fn new(typed: &PartialCommand<'_>, current: &'a str) -> Self {
        let command = typed.command;
        let mut candidates = Self {
            prefix: current,
            ..Self::default()
        };
        if let Some(flag) = typed.open_flag {
            candidates.add_values(command, flag);
        } else if typed.is_escaped || !current.starts_with('-') {
            if typed.takes_subcommand() {
                for command in command.get_subcommands().filter(|command| !command.is_hide_set()) {
                    candidates.add(command.get_name(), command.get_about());
                }
            }
            if let Some(positional) = command.get_positionals().nth(typed.positionals.len()) {
                candidates.add_values(command, positional);
            }
        } else if let Some((flag, rest)) = typed.flag_with_value(current)
            && let Some(value) = rest.strip_prefix('=')
        {
            (candidates.flag, candidates.prefix) = current.split_at(current.len() - value.len());
            candidates.add_values(command, flag);
        } else {
            for flag in command.get_arguments().filter(|flag| !flag.is_hide_set()) {
                if let Some(name) = flag.get_long() {
                    candidates.add(&format!("--{name}"), flag.get_help());
                }
            }
        }
        candidates
    }

    /// Adds a word if it begins with what the user has typed.
    pub(super) fn add(&mut self, word: &str, description: Option<&StyledStr>) {
        if word.starts_with(self.prefix) {
            let description = description.map(StyledStr::to_string).unwrap_or_default();
            self.words.push((word.to_owned(), description.replace('\n', " ")));
        }
    }

    fn add_values(&mut self, command: &Command, argument: &Arg) {
        for value in argument
            .get_possible_values()
            .iter()
            .filter(|value| !value.is_hide_set())
        {
            self.add(value.get_name(), value.get_help());
        }
        let names = argument.get_value_names().unwrap_or_default();
        match names.first().map_or("", |name| name.as_str()) {
            "STREAM" => self.takes_stream = true,
            "NAME" if argument.is_positional() => {
                // Any later name is that of a subscription or a group.
                self.takes_stream = argument.get_index() == Some(1) && command.get_name() != "create";
            }
            "START" => {
                self.add("earliest", None);
                self.add("latest", None);
            }
            "FILE" | "DIR" | "URL" => self.takes_file = true,
            _ => self.takes_file = argument.get_value_hint() == ValueHint::AnyPath,
        }
    }

    /// The answer to the script of a shell.
    pub(super) fn render(&self, shell: Shell) -> String {
        if self.takes_file && self.words.is_empty() {
            return ":files\n".to_owned();
        }
        // For bash, `=` begins a new word.
        let flag = if shell == Shell::Bash { "" } else { self.flag };
        let mut answer = String::new();
        for (word, description) in &self.words {
            answer += format!("{flag}{word}\t{description}").trim_end();
            answer.push('\n');
        }
        answer
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::program::Arguments;

    #[test]
    fn each_position_gets_its_own_candidates() {
        let mut program = Arguments::command();
        program.build();
        for (line, expected) in [
            ("felix re", "request reply restore"),
            ("felix tail ", "orders"),
            ("A=b felix -a host:5000 sub -en 10 --key 'a b' o", "orders"),
            ("felix tail -n10 -- ", "orders"),
            ("felix tail orders ", ""),
            ("felix tail orders --from ", "earliest latest"),
            ("felix tail orders --count ", ""),
            ("felix tail orders --dead-letters ", "orders"),
            ("felix tail orders --data", "--data-dir"),
            ("felix tail orders --ca ", ":files"),
            ("felix publish orders ", ""),
            ("felix streams o", "orders"),
            ("felix streams delete ", "orders"),
            ("felix streams update --allow-block ", "orders"),
            ("felix streams create ", ""),
            ("felix streams create new --class=d", "--class=durable"),
            ("felix groups reset orders ", ""),
        ] {
            let (words, current) = split(line).unwrap();
            let mut candidates = Candidates::new(&PartialCommand::read(&program, &words), &current);
            if candidates.takes_stream {
                candidates.add("orders", None);
            }
            let answer = candidates.render(Shell::Fish);
            let words = answer.lines().filter_map(|line| line.split('\t').next());
            assert_eq!(Vec::from_iter(words).join(" "), expected, "{line}");
        }
    }
}
