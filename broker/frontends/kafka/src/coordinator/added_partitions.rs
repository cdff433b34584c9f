//! Decides which groups get the committed offset 0 in the partitions that a topic has gained. Pure.
//!
//! Consumers notice a new partition later than producers may. Without a commit, `auto.offset.reset=latest` would skip what came
//! meanwhile. A group that begins to read after the growth gets no commit, so `latest` keeps its meaning.

use std::collections::{BTreeMap, BTreeSet};

use felix_catalogue::{Catalogue, Growth};
use felix_kafka_protocol::groups::{
    Group,
    stored::{Commit, Key},
};

/// What shows that a group reads a topic.
#[derive(Default)]
struct Reading {
    committed: BTreeSet<i32>,
    /// The catalogue's version at the oldest of those commits.
    oldest_version: Option<u64>,
    /// If a member subscribes to the topic: when the group was last used, in milliseconds since 1970.
    subscribed_at_ms: Option<u64>,
}

impl Reading {
    /// A running coordinator handles a growth before any other change, so all readers are older. A new coordinator has to tell from
    /// what is stored whether the growth came while there was none.
    fn is_older_than(&self, growth: &Growth, handled_version: Option<u64>) -> bool {
        match handled_version {
            Some(version) => version < growth.version,
            None => {
                self.oldest_version
                    .is_some_and(|version| version < growth.version)
                    || self.subscribed_at_ms.is_some_and(|time| time < growth.at_ms)
            }
        }
    }

    fn missing(&self, growths: &[Growth], handled_version: Option<u64>) -> Vec<i32> {
        let later = growths
            .iter()
            .filter(|growth| self.is_older_than(growth, handled_version));
        let added = later.flat_map(|growth| growth.from..growth.to).map(i32::from);
        added
            .filter(|partition| !self.committed.contains(partition))
            .collect()
    }
}

/// Whether a stream has grown after `handled_version`, which is the last version of the catalogue that this coordinator has handled.
pub(super) fn any(catalogue: &Catalogue, handled_version: Option<u64>) -> bool {
    let mut growths = catalogue
        .streams()
        .values()
        .filter_map(|entry| entry.growths.last());
    handled_version != Some(catalogue.version())
        && growths.any(|growth| handled_version.is_none_or(|version| version < growth.version))
}

/// By topic, the added partitions in which a group needs a commit. `entries` are the group's keys and values in the table.
pub(super) fn without_commit<'a, W>(
    catalogue: &Catalogue,
    handled_version: Option<u64>,
    group: &'a Group<W>,
    entries: impl Iterator<Item = (&'a [u8], &'a [u8])>,
) -> Vec<(String, Vec<i32>)> {
    let mut readings = BTreeMap::<_, Reading>::new();
    for topic in group.topics() {
        readings.entry(topic).or_default().subscribed_at_ms = group.used_at_ms().try_into().ok();
    }
    for (key, value) in entries {
        if let Some((topic, partition)) = Key::decode(key).and_then(|key| key.partition)
            && let Some(entry) = catalogue.streams().get(topic)
            && let Some(Commit { stream, .. }) = Commit::decode(value)
            && !stream.is_deleted(catalogue.version(), Some(entry.created_at_ms))
        {
            let reading = readings.entry(topic).or_default();
            reading.committed.insert(partition);
            let oldest = reading.oldest_version.unwrap_or(u64::MAX);
            reading.oldest_version = Some(oldest.min(stream.catalogue_version));
        }
    }
    let missing = |(topic, reading): (&str, Reading)| {
        let growths = &catalogue.streams().get(topic)?.growths;
        Some((topic.to_owned(), reading.missing(growths, handled_version)))
    };
    readings.into_iter().filter_map(missing).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_begins_at_0_only_in_the_partitions_that_are_younger_than_it() {
        let growths = [(1, 2, 10), (2, 5, 20)].map(|(from, to, version)| Growth {
            from,
            to,
            version,
            at_ms: 100 * version,
            keeps_ids: false,
            cuts: Vec::new(),
        });
        for (handled_version, oldest_version, subscribed_at_ms, expected) in [
            (None, Some(9), None, &[1, 2, 4][..]),
            (None, Some(10), None, &[2, 4]),
            (None, Some(20), Some(2000), &[]),
            (None, None, Some(1500), &[2, 4]),
            // A commit has raced with the growth.
            (Some(19), Some(20), None, &[2, 4]),
            // Offsets that somebody has deleted stay so.
            (Some(20), Some(9), None, &[]),
        ] {
            let reading = Reading {
                committed: [0, 3].into(),
                oldest_version,
                subscribed_at_ms,
            };
            assert_eq!(reading.missing(&growths, handled_version), expected);
        }
    }
}
