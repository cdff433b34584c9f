//! What `--help` shows beyond the comments of the flags: examples, and a short form of the flags for connecting.

use clap::Command;

use crate::exit;

/// The heading of all flags for connecting, in the program's own help.
pub(crate) const CONNECTION: &str = "Connection";

/// The help of a command shows only these flags for connecting, so that its own flags and examples stay on the screen.
const USUAL_CONNECTION_FLAGS: [&str; 3] = ["address", "ca", "token_file"];
const USUAL_CONNECTION: &str = "Connection (`felix --help` lists all of these flags)";

/// Which program has an example.
#[derive(Clone, Copy, PartialEq)]
enum ShownIn {
    Both,
    Felix,
    Plugin,
}

/// Each example with the command in whose help it stands, and what it does. A command also shows those of its subcommands.
#[rustfmt::skip]
const EXAMPLES: &[(ShownIn, &str, &str, &str)] = &[
    (ShownIn::Both, "", "Create a stream that keeps its records on disk", "streams create orders"),
    (ShownIn::Both, "", "Publish a record", "publish orders two-beers --key table-4"),
    (ShownIn::Both, "", "Print the stored records, and then each new one", "tail orders --from earliest"),
    (ShownIn::Both, "", "Show the flags and examples of a command", "help tail"),
    (ShownIn::Both, "publish", "Publish one record with a key and a header", "publish orders two-beers --key table-4 --header waiter=7"),
    (ShownIn::Both, "publish", "Publish each line of a file, with the text before the first colon as its key", "publish orders -K : <orders.txt"),
    (ShownIn::Both, "publish", "Publish a whole file as one record", "publish photos --raw <cat.jpg"),
    (ShownIn::Both, "publish", "Delete a key of a compacted stream", "publish menu --delete wine"),
    (ShownIn::Both, "tail", "Print new records until Ctrl-C", "tail orders"),
    (ShownIn::Felix, "tail", "Print the last ten records of each shard, and then each new one", "tail orders -n 10"),
    (ShownIn::Plugin, "tail", "Print the last ten records of each shard, and then each new one", "tail orders --last 10"),
    (ShownIn::Both, "tail", "Print the records of the last ten minutes with their details, and end", "tail orders --from 10m --exit --verbose"),
    (ShownIn::Both, "tail", "Share the records with the other members of a consumer group", "tail orders --group billing"),
    (ShownIn::Both, "table", "Print the latest value of each key", "table menu"),
    (ShownIn::Both, "table", "Print the latest value of one key", "table menu beer"),
    (ShownIn::Both, "table", "Print all values as JSON, and then each change", "table menu --follow --json"),
    (ShownIn::Both, "get", "Print the latest value of a key", "get seats 12A"),
    (ShownIn::Both, "get", "Print its version too, for publish --if-unchanged", "get seats 12A --with-version"),
    (ShownIn::Both, "request", "Wait for a responder, send it a request, and print the reply", "request prices beer --wait"),
    (ShownIn::Both, "reply", "Reply to each request with 4.20", "reply prices 4.20"),
    (ShownIn::Both, "streams show", "Show the shards and settings of a stream", "streams show orders"),
    (ShownIn::Both, "streams list", "List all streams", "streams list"),
    (ShownIn::Both, "streams create", "Create a stream that keeps its records on disk for 30 days", "streams create payments --shards 4 --retention-age 30d"),
    (ShownIn::Both, "streams create", "Create a stream that keeps the latest value of each key", "streams create menu --compacted"),
    (ShownIn::Felix, "streams update", "Keep at most 10 GiB in each shard", "streams update payments --retention-bytes 10Gi"),
    (ShownIn::Felix, "streams limit", "Accept at most 10 MiB a second in each shard", "streams limit payments --publish-bytes-per-second 10Mi"),
    (ShownIn::Both, "streams delete", "Delete a stream without being asked", "streams delete payments --yes"),
    (ShownIn::Both, "streams delete-records", "Delete the records that are older than a week", "streams delete-records payments --before 7d"),
    (ShownIn::Both, "streams delete-records", "Delete the records of one shard below an offset", "streams delete-records payments --shard 2 --before 1500"),
    (ShownIn::Both, "subscriptions list", "List the named subscriptions of a stream", "subscriptions list orders"),
    (ShownIn::Both, "subscriptions reset", "Let a subscription read the last two hours again", "subscriptions reset orders archive --to 2h"),
    (ShownIn::Both, "subscriptions delete", "Delete a subscription", "subscriptions delete orders archive"),
    (ShownIn::Both, "groups", "List the groups of all streams", "groups"),
    (ShownIn::Both, "groups list", "List the groups of one stream", "groups list orders"),
    (ShownIn::Both, "groups show", "Find out why the job of order 4711 is stuck", "groups show orders billing --key 4711"),
    (ShownIn::Both, "groups create", "Declare a group whose failed jobs become dead letters", "groups create orders billing --dead-letters failed-orders"),
    (ShownIn::Both, "groups update", "Give the jobs of a group more attempts", "groups update orders billing --max-attempts 10"),
    (ShownIn::Both, "groups reset", "Let a group process all stored records again", "groups reset orders billing --to earliest"),
    (ShownIn::Both, "groups redrive", "Let a group try its dead letters again", "groups redrive orders billing --dead-letters failed-orders"),
    (ShownIn::Both, "groups retry", "Try a failed job again now", "groups retry orders billing --shard 2 --offset 113"),
    (ShownIn::Both, "groups dead-letter", "Set a job aside that holds up its key", "groups dead-letter orders billing --shard 2 --offset 113"),
    (ShownIn::Both, "groups skip", "Drop a job that holds up its key", "groups skip orders billing --shard 2 --offset 113"),
    (ShownIn::Both, "groups reserve", "Keep teams out of a group that they share", "groups reserve orders billing --for felix"),
    (ShownIn::Both, "groups delete", "Delete a group", "groups delete orders billing"),
    (ShownIn::Both, "transactions list", "List the open transactions, from the oldest on", "transactions list"),
    (ShownIn::Both, "transactions abort", "Abort the transaction of a producer that is gone for good", "transactions abort transfers-1"),
    (ShownIn::Both, "brokers", "List the brokers", "brokers"),
    (ShownIn::Both, "clients", "List the clients with all their details", "clients --json"),
    (ShownIn::Both, "clients", "Name the subscribers that have lost records of a stream", "clients --lost --stream orders"),
    (ShownIn::Both, "limits", "Show the limits", "limits"),
    (ShownIn::Felix, "limits", "Keep at most 10 GiB in each shard of new streams", "limits --default-retention-bytes 10Gi"),
    (ShownIn::Both, "access show", "Show who may use a stream", "access show orders"),
    (ShownIn::Felix, "access grant", "Let a user publish to a stream", "access grant orders --user company:ann --may publish"),
    (ShownIn::Felix, "access revoke", "Take a right for all streams from a group", "access revoke --all-streams --group company:platform --may subscribe"),
    (ShownIn::Felix, "access set", "Ask for tokens, and keep the users and the rules", "access set --type token"),
    (ShownIn::Felix, "access set", "Set the authentication and the rules from a file", "access set access.json"),
    (ShownIn::Both, "teams", "List the teams", "teams"),
    (ShownIn::Both, "bench", "Measure with a temporary stream", "bench"),
    (ShownIn::Both, "bench", "Measure with a temporary stream that has the settings of another", "bench orders"),
    (ShownIn::Plugin, "bench", "Measure, and save the results as a page", "bench --output report.html"),
    (ShownIn::Both, "hash-password", "Print the hash of the password in a file", "hash-password <password.txt"),
    (ShownIn::Both, "completions", "Save the completions for bash, to be read with `source`", "completions bash >felix.bash"),
    (ShownIn::Felix, "backup", "Back up all durable and quorum streams to a bucket", "backup s3://my-backups/felix"),
    (ShownIn::Felix, "backup list", "Show what can be restored", "backup list s3://my-backups/felix"),
    (ShownIn::Felix, "backup verify", "Check that all backups can be read", "backup verify s3://my-backups/felix"),
    (ShownIn::Felix, "restore", "Restore all streams", "restore s3://my-backups/felix"),
    (ShownIn::Felix, "restore", "Restore a copy of one stream as it was two hours ago", "restore s3://my-backups/felix orders --as old-orders --until 2h"),
    (ShownIn::Plugin, "backup", "Make a backup now", "backup"),
    (ShownIn::Plugin, "backup list", "Show what can be restored", "backup list"),
    (ShownIn::Plugin, "restore", "Restore a copy of one stream as it was two hours ago", "restore orders --as old-orders --until 2h"),
    (ShownIn::Plugin, "status", "Show what is wrong, and what to do", "status"),
    (ShownIn::Plugin, "report", "Write a file for a bug report", "report --output report.txt"),
    (ShownIn::Plugin, "restart", "Restart the brokers, and wait until all serve again", "restart --wait"),
    (ShownIn::Plugin, "start-empty", "Open a new cluster whose store has no backup yet", "start-empty"),
    (ShownIn::Plugin, "port-forward", "Let programs on this machine connect to 127.0.0.1:5000", "port-forward --port 5000"),
    (ShownIn::Plugin, "replace", "Move a broker to a new volume", "replace demo-broker-0"),
];

/// Adds the examples to a program and all its commands, and shortens their flags for connecting.
pub(crate) fn complete(mut program: Command) -> Command {
    // This copies the global flags into each command.
    program.build();
    let which = if program.get_name() == "felix" {
        ShownIn::Felix
    } else {
        ShownIn::Plugin
    };
    let after_help = format!("{}\n{}", examples(which, ""), exit::HELP);
    program
        .after_help(after_help)
        .mut_subcommands(|command| complete_command(command, which, ""))
}

fn complete_command(mut command: Command, program: ShownIn, parent: &str) -> Command {
    let path = format!("{parent} {}", command.get_name()).trim_start().to_owned();
    let examples = examples(program, &path);
    if !examples.is_empty() {
        command = command.after_help(examples);
    }
    command
        .mut_args(|flag| {
            if flag.get_help_heading() != Some(CONNECTION) {
                return flag;
            }
            let is_usual = USUAL_CONNECTION_FLAGS.contains(&flag.get_id().as_str());
            flag.help_heading(USUAL_CONNECTION).hide(!is_usual)
        })
        .mut_subcommands(|command| complete_command(command, program, &path))
}

/// The section with the examples of the command at `path`. It is empty if there are none.
fn examples(program: ShownIn, path: &str) -> String {
    let name = if program == ShownIn::Plugin {
        "kubectl felix"
    } else {
        "felix"
    };
    let mut section = String::new();
    for &(of, command, purpose, line) in EXAMPLES {
        let is_below = command.split_once(' ').is_some_and(|(parent, _)| parent == path);
        if (command == path || is_below) && (of == ShownIn::Both || of == program) {
            section += if section.is_empty() { "Examples:\n" } else { "\n" };
            section += &format!("  # {purpose}\n  {name} {line}\n");
        }
    }
    section
}

#[cfg(test)]
mod tests {
    use clap::{CommandFactory, error::ErrorKind};

    use super::*;
    use crate::{plugin, program};

    fn programs() -> [(ShownIn, Command); 2] {
        [
            (ShownIn::Felix, complete(program::Arguments::command())),
            (ShownIn::Plugin, complete(plugin::Arguments::command())),
        ]
    }

    #[test]
    fn each_example_is_accepted() {
        for (which, program) in programs() {
            for (_, _, _, line) in EXAMPLES
                .iter()
                .filter(|(of, ..)| [ShownIn::Both, which].contains(of))
            {
                let words = line.split(' ').filter(|word| !word.starts_with(['<', '>']));
                let parsed = program
                    .clone()
                    .try_get_matches_from(["felix"].into_iter().chain(words));
                if let Err(error) = parsed {
                    assert_eq!(error.kind(), ErrorKind::DisplayHelp, "{line}: {error}");
                }
            }
        }
    }

    #[test]
    fn each_command_has_examples_and_only_the_usual_flags_for_connecting() {
        for (which, mut program) in programs() {
            let help = program.render_help().to_string();
            assert!(help.contains("Examples:"), "{help}");
            assert_eq!(help.contains("--keep-alive"), which == ShownIn::Felix, "{help}");
            let commands = program.get_subcommands_mut();
            for command in commands.filter(|command| !command.is_hide_set() && command.get_name() != "help") {
                let help = command.render_help().to_string();
                assert!(
                    help.contains("Examples:") && !help.contains("--keep-alive"),
                    "{help}"
                );
                assert_eq!(help.contains("--address"), which == ShownIn::Felix, "{help}");
            }
        }
    }
}
