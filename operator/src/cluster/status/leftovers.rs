//! Computes the condition Leftovers, which names what teams have left behind, and the commands that delete it. Pure.
//!
//! It is True or absent, because the owner may keep all this for a team's return. So it raises no alert, and Ready ignores it.

use felix_crds::{Finding, Reason};

use crate::{
    cluster::{AbandonedGroups, how_to_delete_streams, state::ClusterState},
    k8s::names::ClusterNames,
};

const LEFTOVERS: &str = "Leftovers";

/// Maximum number of bytes in each list of a message, so that no command is cut off at the message's limit.
const MAX_LIST_BYTES: usize = 600;

pub(super) fn finding(names: &ClusterNames, state: &ClusterState) -> Option<Finding> {
    let teams = &state.outcomes.teams.held.as_ref()?.spec.teams;
    let has_left = |team: &String| !teams.contains_key(team);
    let streams = state.reports.streams.as_ref()?.streams.iter();
    let locked = streams.filter(|stream| stream.spec.team.as_ref().is_some_and(has_left));
    let locked = Vec::from_iter(locked.map(|stream| stream.name.clone()));
    describe(names, &locked, &state.abandoned_groups)
}

fn describe(names: &ClusterNames, locked: &[String], groups: &AbandonedGroups) -> Option<Finding> {
    let (namespace, cluster) = (names.namespace(), names.cluster());
    let mut parts = Vec::new();
    if !locked.is_empty() {
        parts.push(format!(
            "locked streams of teams that have left: {}. They keep their space. To delete them with their records, delete their \
             FelixStreams if they have any, and run `{}`",
            locked.len(),
            how_to_delete_streams(namespace, cluster, &join_first(locked, ","))
        ));
    }
    if groups.count > 0 {
        let commands = Vec::from_iter(groups.first.iter().map(|(stream, group)| {
            let (stream, group) = (quote(stream), quote(group));
            format!("`kubectl felix groups delete --namespace {namespace} --cluster {cluster} -- {stream} {group}`")
        }));
        parts.push(format!(
            "groups of teams that have left, which lag without members: {}. Unless their namespace returns, delete them: {}",
            groups.count,
            join_first(&commands, ", ")
        ));
    }
    (!parts.is_empty()).then(|| Finding::yes(LEFTOVERS, Reason::TeamLeft, parts.join(". There are also ")))
}

/// Joins as many items as fit into a message.
fn join_first(items: &[String], separator: &str) -> String {
    let mut bytes = 0;
    let fitting = items.iter().map(String::as_str).take_while(|item| {
        bytes += item.len() + separator.len();
        bytes <= MAX_LIST_BYTES
    });
    Vec::from_iter(fitting).join(separator)
}

/// Kafka's clients may give a group any name, and the cluster's owner pastes it into a shell.
fn quote(word: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-:".contains(c);
    if word.chars().all(is_plain) {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(locked: &[String], group: Option<&str>) -> Option<String> {
        let first = Vec::from_iter(group.map(|name| ("shop.carts".to_owned(), name.to_owned())));
        let groups = AbandonedGroups {
            count: first.len(),
            first,
        };
        describe(&ClusterNames::new("felix", "demo"), locked, &groups).map(|finding| finding.message)
    }

    #[test]
    fn each_leftover_has_its_command() {
        assert_eq!(message(&[], None), None);
        let both = message(&["gone.a", "gone.b"].map(str::to_owned), Some("gone.daily")).unwrap();
        assert!(both.contains("felix.dev/delete-streams=gone.a,gone.b`"), "{both}");
        assert!(both.ends_with("demo -- shop.carts gone.daily`"), "{both}");
    }

    #[test]
    fn a_name_stays_one_word_in_a_shell() {
        let message = message(&[], Some("kafka:gone.it's $HOME")).unwrap();
        assert!(message.ends_with(r" 'kafka:gone.it'\''s $HOME'`"), "{message}");
    }

    #[test]
    fn many_long_names_leave_room_for_both_commands() {
        let message = message(&vec!["a".repeat(253); 1000], Some(&"b".repeat(253))).unwrap();
        assert!(message.len() < 2048 && message.ends_with("b`"), "{message}");
        assert!(message.contains("have left: 1000."), "{message}");
    }
}
