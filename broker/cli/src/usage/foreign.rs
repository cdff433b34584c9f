//! What to write in place of the commands and flags of other brokers' tools. Pure.
//!
//! A word that means exactly the same here is an alias instead, unless it may be the name of a stream.

/// The commands after which a tip applies, its words, and the tip. `felix` is the program itself, and `*` is any command.
#[rustfmt::skip]
const TIPS: &[(&str, &str, &str)] = &[
    ("felix", "ls list", "`streams` lists the streams, and `groups` the consumer groups"),
    ("felix", "create add delete rm describe show", "name the kind first, as in `streams create NAME`, `streams show NAME` or `streams delete NAME`"),
    ("felix", "serve server start run", "the broker is another program, `felix-broker`"),
    ("felix", "version", "write --version"),
    ("felix", "send write put", "write `publish STREAM VALUE`"),
    ("felix", "read cat poll listen watch", "`tail STREAM` prints new records, and `tail STREAM --exit` the stored ones"),
    ("felix", "consumer consumers queue queues offsets lag", "`groups` lists the consumer groups, and `subscriptions STREAM` the named subscriptions"),
    ("felix", "kv get", "`table STREAM KEY` prints a value of a compacted stream, and `publish STREAM VALUE --key KEY` sets one"),
    ("felix", "cluster nodes status info health", "`brokers` lists the brokers, and `streams` the streams with their state"),
    ("felix", "user users auth permissions", "`access` shows and changes who may do what"),
    ("felix", "partitions shards", "`streams show NAME` lists the shards of a stream"),
    ("streams", "describe info get --describe", "write `streams show NAME`"),
    ("streams", "add new --create", "write `streams create NAME`"),
    ("streams", "alter alter-config edit set add-partitions --alter", "write `streams update NAME`"),
    ("streams", "rm del remove drop --delete", "write `streams delete NAME`"),
    ("streams", "purge trim trim-prefix truncate", "write `streams delete-records NAME`"),
    ("streams", "produce publish", "write `publish STREAM` as a command of its own"),
    ("streams", "consume view tail", "write `tail STREAM` as a command of its own"),
    ("streams", "ls --list", "write `streams list`"),
    ("groups subscriptions", "describe info show lag ls --describe --list", "`list STREAM` shows them with their lag"),
    ("groups subscriptions", "rm del remove --delete", "write `delete STREAM NAME`"),
    ("groups subscriptions", "seek reset-offsets --reset-offsets", "write `reset STREAM NAME --to START`"),
    ("subscriptions", "create add", "its first reader creates it, such as `tail STREAM --name NAME`"),
    ("groups", "add declare", "write `create STREAM NAME`"),
    ("create update", "--replicas --replication-factor --replication -r", "the class sets the replicas: create the stream with --class quorum for three, or --class durable for one"),
    ("create update", "--storage --durable --persistent", "create the stream with --class durable or --class quorum to keep its records on disk"),
    ("create update", "--retention --retention-ms --max-age --ttl", "write --retention-age with a duration such as 36h, or forever"),
    ("create update", "--config --topic-config -c", "each setting has a flag of its own, such as --retention-age or --compacted"),
    ("create update", "-p", "write --shards"),
    ("create", "--subjects", "a stream has no subjects; give its records keys, and read them with `tail --key` or `tail --prefix`"),
    ("create", "--if-not-exists", "leave it out; the command succeeds if the stream exists with these settings"),
    ("tail", "--from-beginning --all --offset --since --start", "write --from with earliest, an offset, or an age such as 10m"),
    ("tail", "--max-messages --num --limit", "write --count"),
    ("tail", "--lines --tail", "write --last"),
    ("tail", "--queue --group-id --consumer-group", "write --group"),
    ("reset", "--to-earliest --to-latest --to-offset --to-datetime", "write --to with the start, as in --to earliest"),
    ("grant revoke", "--service-account --principal --allow-principal", "write --user, --group, or --account for a service account"),
    ("*", "--topic --stream --subject -t", "give the name of the stream without a flag"),
    ("*", "--bootstrap-server --broker-list --brokers --broker --server --host -b -s", "`felix` takes --address HOST:PORT, and `kubectl felix` needs no address"),
];

/// The tip for a word or flag that `command` does not have.
pub(crate) fn tip(command: &str, word: &str) -> Option<&'static str> {
    let has = |list: &str, wanted: &str| list.split(' ').any(|each| each == wanted);
    let found = TIPS
        .iter()
        .find(|(commands, words, _)| (*commands == "*" || has(commands, command)) && has(words, word));
    found.map(|(_, _, tip)| *tip)
}
