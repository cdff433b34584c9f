//! Parses the arguments of this process, and corrects those of clap's errors that would mislead.

pub(crate) mod foreign;

use std::{env, ffi::OsString};

use clap::{
    Command, Error, Parser,
    error::{ContextKind, ContextValue, ErrorKind},
};

use crate::{help, typed::PartialCommand};

/// A command is suggested for a word with at least this Jaro similarity, as in clap's own suggestions.
const MIN_SIMILARITY: f64 = 0.7;

/// Ends the process if the arguments are wrong, or ask for help.
pub(crate) fn parse<Arguments: Parser>() -> Arguments {
    let words = Vec::from_iter(env::args_os());
    Arguments::try_parse_from(&words)
        .unwrap_or_else(|error| explain(Arguments::command(), &words, error).exit())
}

fn explain(mut program: Command, words: &[OsString], error: Error) -> Error {
    // clap's usage line lists each flag whose variable is set, as if the flag were required.
    let mut error = without_variables(program.clone())
        .try_get_matches_from(words)
        .err()
        .unwrap_or(error);
    if error.kind() == ErrorKind::DisplayHelp {
        return help::complete(program)
            .try_get_matches_from(words)
            .err()
            .unwrap_or(error);
    }
    if error.kind() == ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand {
        return help::complete(without_variables(program))
            .try_get_matches_from(words)
            .err()
            .unwrap_or(error);
    }
    program.build();
    if let Some(ContextValue::Strings(mut similar)) = error.get(ContextKind::SuggestedSubcommand).cloned() {
        similar.retain(|name| !program.find_subcommand(name).is_some_and(Command::is_hide_set));
        error.remove(ContextKind::SuggestedSubcommand);
        if !similar.is_empty() {
            error.insert(ContextKind::SuggestedSubcommand, ContextValue::Strings(similar));
        }
    }
    let words = Vec::from_iter(
        words
            .iter()
            .skip(1)
            .map(|word| word.to_string_lossy().into_owned()),
    );
    let typed = PartialCommand::read(&program, &words);
    if error.kind() == ErrorKind::MissingRequiredArgument {
        return late_subcommand(&typed).unwrap_or(error);
    }
    let is_unexpected = matches!(
        error.kind(),
        ErrorKind::UnknownArgument | ErrorKind::InvalidSubcommand | ErrorKind::ArgumentConflict
    );
    if !is_unexpected {
        return error;
    }
    foreign_word(&program, &typed, &error)
        .or_else(|| mistyped_subcommand(&typed, &error))
        .unwrap_or(error)
}

/// For a word of another tool, clap would suggest what is spelled alike, and not what means the same.
fn foreign_word(program: &Command, typed: &PartialCommand<'_>, error: &Error) -> Option<Error> {
    let name = typed.command.get_name();
    let command = if name == program.get_name() { "felix" } else { name };
    let blamed = error.get(ContextKind::InvalidArg).map(ToString::to_string);
    // A lone word beside a mistyped flag may well be the name of a stream.
    let is_name = typed.positionals.len() == 1 && error.get(ContextKind::SuggestedArg).is_some();
    let first = typed.positionals.first().copied().filter(|_| !is_name);
    let mut words = first.into_iter().chain(blamed.as_deref());
    let (word, tip) = words.find_map(|word| Some((word, foreign::tip(command, word)?)))?;
    let message = format!("unexpected argument '{word}' found\n\n  tip: {tip}");
    Some(typed.command.clone().error(ErrorKind::UnknownArgument, message))
}

/// If a name stands before its subcommand, clap would say that the name is missing.
fn late_subcommand(typed: &PartialCommand<'_>) -> Option<Error> {
    let [name, subcommand, ..] = typed.positionals[..] else {
        return None;
    };
    typed.command.find_subcommand(subcommand)?;
    let message = format!(
        "the subcommand comes first\n\n  tip: begin with `{} {subcommand} {}`",
        typed.command.get_name(),
        name.escape_debug()
    );
    Some(typed.command.clone().error(ErrorKind::InvalidSubcommand, message))
}

fn without_variables(command: Command) -> Command {
    command
        .mut_args(|flag| flag.env(None))
        .mut_subcommands(without_variables)
}

/// Where a name may stand in place of a subcommand, clap takes a mistyped subcommand for that name, and blames the next word.
fn mistyped_subcommand(typed: &PartialCommand<'_>, error: &Error) -> Option<Error> {
    let is_ambiguous = typed.command.has_subcommands() && typed.command.get_positionals().next().is_some();
    let [word, next, ..] = typed.positionals[..] else {
        return None;
    };
    if !is_ambiguous || typed.command.find_subcommand(next).is_some() {
        return None;
    }
    let names = Vec::from_iter(typed.command.get_subcommands().map(Command::get_name));
    let similarity = |name: &str| strsim::jaro(&word.to_lowercase(), name);
    let nearest = names
        .iter()
        .max_by(|one, other| similarity(one).total_cmp(&similarity(other)))?;
    let blames_flag = error
        .get(ContextKind::InvalidArg)
        .is_some_and(|blamed| blamed.to_string().starts_with('-'));
    let (word, next) = (word.escape_debug(), next.escape_debug());
    let message = if similarity(nearest) >= MIN_SIMILARITY {
        format!("unrecognized subcommand '{word}'\n\n  tip: a similar subcommand exists: '{nearest}'")
    } else if blames_flag {
        return None;
    } else {
        format!(
            "unexpected argument '{next}' found\n\n  tip: write only `{} {word}`, or begin with a subcommand: {}",
            typed.command.get_name(),
            names.join(", ")
        )
    };
    Some(typed.command.clone().error(ErrorKind::InvalidSubcommand, message))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::{plugin, program};

    #[test]
    fn the_error_names_the_wrong_word() {
        for program in [program::Arguments::command(), plugin::Arguments::command()] {
            for (line, wrong, tip) in [
                ("felix streams craete orders", "'craete'", "'create'"),
                (
                    "felix --timeout 1s streams craete --class durable orders",
                    "'craete'",
                    "'create'",
                ),
                ("felix groups redirve orders billing", "'redirve'", "'redrive'"),
                (
                    "felix subscriptions orders audit",
                    "only `subscriptions orders`",
                    "list, reset, delete",
                ),
                ("felix streams orders --timeuot 1s", "'--timeuot'", "'--timeout'"),
                ("felix backup lsit /backups", "'lsit'", "'list'"),
                (
                    "felix topics create a --replicas=3",
                    "'--replicas'",
                    "--class quorum",
                ),
                ("felix stream add a --replicas 3", "'add'", "streams create"),
                ("felix topics --create --topic a", "'--create'", "streams create"),
                (
                    "felix consume a --from-beginning",
                    "'--from-beginning'",
                    "earliest",
                ),
                ("felix produce --topic a", "'--topic'", "without a flag"),
                ("felix groups describe billing", "'describe'", "list STREAM"),
                ("felix streams add --jsn", "'--jsn'", "'--json'"),
                (
                    "felix access orders grant --user a:b --may publish",
                    "comes first",
                    "`access grant orders`",
                ),
                ("felix access set", "FILE", "--type"),
                ("felix serve", "'serve'", "felix-broker"),
                ("felix ls", "'ls'", "`streams`"),
            ] {
                let words = Vec::from_iter(line.split(' ').map(OsString::from));
                let error = program.clone().try_get_matches_from(&words).unwrap_err();
                let text = explain(program.clone(), &words, error).to_string();
                assert!(text.contains(wrong) && text.contains(tip), "{line}: {text}");
            }
        }
    }
}
