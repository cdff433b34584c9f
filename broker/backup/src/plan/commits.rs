//! Decides which commits of Kafka's groups a backup and a restore have. A consumer without a commit follows its `auto.offset.reset`,
//! so no offset can stand in for a missing one.

use std::collections::{BTreeMap, BTreeSet};

use felix_admin::KAFKA_GROUP_PREFIX;

use crate::format::manifest::{Entry, Group};

/// The shards in which the group with this name has none of the `known` commits. Felix's own groups have no such shards.
pub(crate) fn missing(name: &str, known: &BTreeMap<usize, u64>, shards: usize) -> BTreeSet<usize> {
    if !name.starts_with(KAFKA_GROUP_PREFIX) {
        return BTreeSet::new();
    }
    (0..shards).filter(|number| !known.contains_key(number)).collect()
}

fn of_group(group: &Group) -> impl Iterator<Item = Option<u64>> {
    let positions = group.positions.iter().enumerate();
    positions.map(|(number, position)| (!group.uncommitted.contains(&number)).then_some(*position))
}

/// The id of each of Kafka's groups that has a commit, with its commit in each shard.
pub(crate) fn of_entry(entry: &Entry) -> Vec<(&str, Vec<Option<u64>>)> {
    let mut groups = Vec::new();
    for (name, group) in &entry.groups {
        if let Some(id) = name.strip_prefix(KAFKA_GROUP_PREFIX)
            && of_group(group).any(|commit| commit.is_some())
        {
            groups.push((id, of_group(group).collect()));
        }
    }
    groups
}

/// Raises each commit to the first offset of its shard, and returns a note on those groups. A run may have held a commit back while
/// records were removed. It would be out of range, and a consumer with default settings would then skip to the end.
pub(crate) fn raise_into_range(entry: &mut Entry) -> Option<String> {
    let mut ids = BTreeSet::new();
    for (name, group) in &mut entry.groups {
        let Some(id) = name.strip_prefix(KAFKA_GROUP_PREFIX) else {
            continue;
        };
        for (number, (position, shard)) in group.positions.iter_mut().zip(&entry.shards).enumerate() {
            if *position < shard.first && !group.uncommitted.contains(&number) {
                *position = shard.first;
                ids.insert(id);
            }
        }
    }
    (!ids.is_empty()).then(|| {
        format!(
            "these Kafka groups go on at the first record of a shard, and may have missed removed records before it: {}",
            Vec::from_iter(ids).join(", ")
        )
    })
}

/// Takes Kafka's groups out of `entry`. Returns the ids of those that had a commit.
pub(crate) fn remove(entry: &mut Entry) -> Vec<String> {
    let ids = Vec::from_iter(of_entry(entry).into_iter().map(|(id, _)| id.to_owned()));
    entry
        .groups
        .retain(|name, _| !name.starts_with(KAFKA_GROUP_PREFIX));
    let names = &mut entry.group_names.names;
    names.retain(|name, _| !name.starts_with(KAFKA_GROUP_PREFIX));
    ids
}

/// Takes Kafka's groups out of the backup after the time of a restore. Returns a note on those that have no commit in the backup `before`.
pub(super) fn remove_later(after: &mut Entry, before: Option<&Entry>) -> Option<String> {
    let earlier = before.map(of_entry).unwrap_or_default();
    let mut ids = remove(after);
    ids.retain(|id| earlier.iter().all(|(known, _)| known != id));
    (!ids.is_empty()).then(|| {
        format!("these Kafka groups follow their auto.offset.reset, because no backup up to that time has a commit of theirs: {}", ids.join(", "))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::format::manifest::Shard;

    fn entry() -> Entry {
        let groups = json!({
            "kafka:billing": { "kind": "kafka", "positions": [7, 0], "uncommitted": [1] },
            "kafka:cache": { "kind": "kafka", "positions": [0, 0], "uncommitted": [0, 1] },
            "kafka:of-0.5.0": { "kind": "kafka", "positions": [7, 0] },
        });
        Entry {
            shards: vec![Shard::default(); 2],
            groups: serde_json::from_value(groups).unwrap(),
            ..Entry::default()
        }
    }

    #[test]
    fn no_commit_stays_below_the_first_offset() {
        let mut entry = entry();
        entry.shards[0].first = 7;
        assert_eq!(raise_into_range(&mut entry), None);
        entry.shards[1].first = 3;
        assert!(raise_into_range(&mut entry).unwrap().ends_with(": of-0.5.0"));
        let commits = Vec::from_iter(of_entry(&entry).into_iter().map(|(_, commits)| commits));
        assert_eq!(commits, [[Some(7), None], [Some(7), Some(3)]]);
    }

    #[test]
    fn a_restore_has_only_real_commits() {
        let expected = [
            ("billing", vec![Some(7), None]),
            ("of-0.5.0", vec![Some(7), Some(0)]),
        ];
        assert_eq!(of_entry(&entry()), expected);
        assert_eq!(remove_later(&mut entry(), Some(&entry())), None);
        let mut after = entry();
        assert!(
            remove_later(&mut after, None)
                .unwrap()
                .ends_with(": billing, of-0.5.0")
        );
        assert!(after.groups.is_empty());
    }

    #[test]
    fn only_kafkas_groups_lack_commits() {
        let known = BTreeMap::from([(0, 7)]);
        assert_eq!(missing("kafka:billing", &known, 2), [1].into());
        assert!(missing("workers", &known, 2).is_empty());
    }
}
