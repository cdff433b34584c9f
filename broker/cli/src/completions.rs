//! `felix completions`: prints the script for a shell, and answers that script when the user presses Tab.
//!
//! The script passes the command line up to the cursor in `--line`. The answer has a line for each candidate, with a tab before its
//! description, or else only the line `:files`. Users save these scripts, so that has to stay.

mod candidates;

use std::{env, time::Duration};

use clap::{Args, Command, CommandFactory, ValueEnum};
use felix_wire::StreamName;
use tokio::time::timeout;

use crate::{
    command::Options,
    exit::{Exit, Failure},
    output,
    typed::PartialCommand,
};
use candidates::Candidates;

/// The shell takes no input while it waits for the names of streams.
const NAMES_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub(crate) enum Shell {
    Bash,
    Zsh,
    Fish,
}

/// `streams` fetches the names of streams, with the flags for connecting that `line` has.
pub(crate) async fn run<Arguments: CommandFactory, Flags: Args>(
    shell: Shell,
    line: Option<String>,
    options: Options,
    streams: impl AsyncFnOnce(Flags) -> Result<Vec<String>, Failure>,
) -> Result<Exit, Failure> {
    let mut program = Arguments::command();
    let Some(line) = line else {
        output::write(script(shell).replace("PROGRAM", program.get_name())).await?;
        return Ok(Exit::Done);
    };
    let Some((words, current)) = candidates::split(&line) else {
        return Ok(Exit::Done);
    };
    program.build();
    let typed = PartialCommand::read(&program, &words);
    let mut candidates = Candidates::new(&typed, &current);
    if candidates.takes_stream
        && let Some(flags) = flags_in(&typed)
        && let Ok(Ok(names)) = timeout(options.timeout.unwrap_or(NAMES_TIMEOUT), streams(flags)).await
    {
        // A valid name has no character that the shell would interpret.
        for name in names.iter().filter(|name| StreamName::new(name).is_ok()) {
            candidates.add(name, None);
        }
    }
    output::write(candidates.render(shell)).await?;
    Ok(Exit::Done)
}

const fn script(shell: Shell) -> &'static str {
    match shell {
        Shell::Bash => include_str!("completions/script.bash"),
        Shell::Zsh => include_str!("completions/script.zsh"),
        Shell::Fish => include_str!("completions/script.fish"),
    }
}

/// Parses those of the typed flags that belong to `Flags`.
fn flags_in<Flags: Args>(typed: &PartialCommand<'_>) -> Option<Flags> {
    let parser = Flags::augment_args(Command::new("flags").no_binary_name(true));
    let mut words = Vec::new();
    for (flag, value) in &typed.values {
        if parser.get_arguments().any(|own| own.get_id() == flag.get_id()) {
            let name = flag.get_long()?;
            // The shell has not expanded the words yet.
            words.push(match value.strip_prefix("~/") {
                Some(path) => format!("--{name}={}", env::home_dir()?.join(path).display()),
                None => format!("--{name}={value}"),
            });
        }
    }
    Flags::from_arg_matches(&parser.try_get_matches_from(words).ok()?).ok()
}
