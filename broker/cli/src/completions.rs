//! `felix completions`: prints the script with which a shell completes commands and flags.

use clap::{Args, Subcommand, ValueEnum};

use crate::{
    command::Options,
    exit::{Exit, Failure},
    output,
};

#[derive(Clone, Copy, ValueEnum)]
pub(crate) enum Shell {
    Bash,
    Zsh,
    Fish,
}

/// `Commands` are the public ones, and `Flags` those that only this program has. The parser is built anew, because a script would also offer its hidden commands.
pub(crate) async fn print<Commands: Subcommand, Flags: Args>(
    program: &'static str,
    shell: Shell,
) -> Result<Exit, Failure> {
    let flags = Flags::augment_args(Options::augment_args(clap::Command::new(program)));
    let mut command = Commands::augment_subcommands(flags).version(env!("CARGO_PKG_VERSION"));
    let shell = match shell {
        Shell::Bash => clap_complete::Shell::Bash,
        Shell::Zsh => clap_complete::Shell::Zsh,
        Shell::Fish => clap_complete::Shell::Fish,
    };
    let mut script = Vec::new();
    if shell == clap_complete::Shell::Bash && program.contains('-') {
        // For a name with a hyphen, clap_complete writes a bash script that finds no subcommand.
        let alias = program.replace('-', "_");
        clap_complete::generate(shell, &mut command, &alias, &mut script);
        script.extend(format!("complete -F _{alias} -o bashdefault -o default {program}\n").bytes());
    } else {
        clap_complete::generate(shell, &mut command, program, &mut script);
    }
    output::write(script).await?;
    Ok(Exit::Done)
}
