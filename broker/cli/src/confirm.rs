//! Asks the user before a command destroys records or committed offsets.

use std::io::{self, BufRead, IsTerminal, Read};

use crate::{command::Command, escape, exit::Failure, stop::Stop};

/// Maximum length of the user's reply.
const MAX_REPLY_BYTES: u64 = 4096;

/// Succeeds if the command may run. `target` names the broker or cluster, and is called only for a question.
pub(crate) async fn ask(
    command: &Command,
    target: impl FnOnce() -> String,
    stop: &Stop,
) -> Result<(), Failure> {
    match unconfirmed_action(command) {
        Some(action) => ask_for(&action, &target(), stop).await,
        None => Ok(()),
    }
}

/// Succeeds if the user confirms the action.
pub(crate) async fn ask_for(action: &str, target: &str, stop: &Stop) -> Result<(), Failure> {
    if !io::stdin().is_terminal() {
        return Err(Failure::usage(format!(
            "this would {action}, and there is no terminal to ask; add --yes to confirm"
        )));
    }
    felix_logging::eprint!("On {}, {action}? [y/N] ", escape::text(target));
    let reading = tokio::task::spawn_blocking(|| {
        let mut reply = String::new();
        // A reply that cannot be read stays empty, which means no.
        io::stdin()
            .lock()
            .take(MAX_REPLY_BYTES)
            .read_line(&mut reply)
            .ok();
        reply
    });
    let reply = stop
        .guard(async { Ok(reading.await.unwrap_or_default()) })
        .await?;
    if is_yes(&reply) {
        Ok(())
    } else {
        Err(Failure::permanent("nothing was changed"))
    }
}

fn unconfirmed_action(command: &Command) -> Option<String> {
    match command {
        Command::DeleteStream(flags) => {
            (!flags.yes).then(|| format!("delete the stream {} with all its records", flags.name))
        }
        Command::DeleteRecords(flags) => (!flags.yes).then(|| format!("delete {flags}")),
        Command::DeleteSubscription(flags) => (!flags.yes).then(|| {
            format!(
                "delete the subscription {} of {} with its committed offsets",
                flags.name, flags.stream
            )
        }),
        Command::ResetSubscription(flags) => (!flags.yes).then(|| {
            format!(
                "end the subscription {} of {} and move it to {}",
                flags.name, flags.stream, flags.to
            )
        }),
        Command::ReserveName(flags) => (!flags.yes).then(|| {
            format!(
                "reserve the name {} on {} for the namespace {}, and end the consumers that lose it",
                flags.name,
                flags.stream,
                escape::text(&flags.owner)
            )
        }),
        Command::DeleteGroup(flags) => (!flags.yes).then(|| {
            format!(
                "end the members of the group {} of {} and delete it",
                flags.name, flags.stream
            )
        }),
        Command::ResetGroup(flags) => (!flags.yes).then(|| {
            format!(
                "move the group {} of {} to {}",
                flags.name,
                flags.stream,
                flags.target()
            )
        }),
        Command::RepairJob(flags) => (!flags.is_confirmed).then(|| {
            format!(
                "let the group {} skip {}, which no worker will then do",
                flags.job.name, flags.job
            )
        }),
        Command::AbortTransaction(flags) => (!flags.yes).then(|| {
            format!(
                "abort the transaction {} and discard its records",
                escape::text(&flags.id)
            )
        }),
        Command::Publish(_)
        | Command::Tail(_)
        | Command::Table(_)
        | Command::Get(_)
        | Command::Request(_)
        | Command::Reply(_)
        | Command::Streams
        | Command::Shards(_)
        | Command::CreateStream(_)
        | Command::UpdateStream(_)
        | Command::Subscriptions(_)
        | Command::Groups(_)
        | Command::ShowGroup(_)
        | Command::AllGroups
        | Command::List(_)
        | Command::DeclareGroup(_)
        | Command::Redrive(_)
        | Command::Brokers
        | Command::Access(_)
        | Command::Teams
        | Command::Transactions
        | Command::Clients
        | Command::FilteredClients(_)
        | Command::Limits(_)
        | Command::LimitStream(_)
        | Command::Bench(_) => None,
    }
}

fn is_yes(reply: &str) -> bool {
    matches!(reply.trim().to_lowercase().as_str(), "y" | "yes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_clear_yes_confirms() {
        assert!(["y\n", "Y\r\n", " Yes\n"].into_iter().all(is_yes));
        assert!(!["", "\n", "n\n", "yes?\n", "y n\n"].into_iter().any(is_yes));
    }
}
