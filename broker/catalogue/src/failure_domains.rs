//! Chooses brokers so that one zone holds as few members of a Raft group as possible. New shards, moves, repairs and the
//! catalogue's voters all use [`FailureDomains::choose`], and differ only in the order of their candidates.

use std::collections::BTreeMap;

/// Which brokers fail together. A broker without a zone counts as the only one in a zone of its own, so a cluster without zones
/// always gets its first candidate.
#[derive(Clone, Debug, Default)]
pub struct FailureDomains {
    /// By node id, a number that the brokers of one zone share.
    numbers: BTreeMap<u64, usize>,
}

impl FailureDomains {
    /// Takes node ids with the names of their zones, in which letter case does not matter.
    pub fn new<'a>(zones: impl IntoIterator<Item = (u64, &'a str)>) -> Self {
        let zones: Vec<_> = zones.into_iter().collect();
        let number = |name| {
            zones
                .iter()
                .position(|(_, other)| other.eq_ignore_ascii_case(name))
        };
        let numbers = zones
            .iter()
            .filter_map(|(broker, name)| Some((*broker, number(name)?)));
        Self {
            numbers: numbers.collect(),
        }
    }

    /// The broker to add to a `group`: the first of those candidates whose zone has the fewest members of the group.
    pub fn choose(&self, group: &[u64], candidates: impl IntoIterator<Item = u64>) -> Option<u64> {
        let others = candidates.into_iter().filter(|broker| !group.contains(broker));
        others.min_by_key(|broker| self.count_in_zone_of(*broker, group))
    }

    /// A new group of `size` brokers, or of all candidates if there are fewer.
    pub fn choose_group(&self, size: usize, candidates: &[u64]) -> Vec<u64> {
        let mut group = Vec::new();
        for _ in 0..size {
            group.extend(self.choose(&group, candidates.iter().copied()));
        }
        group
    }

    /// The number of other members of a `group` in the zone of `broker`.
    pub fn count_in_zone_of(&self, broker: u64, group: &[u64]) -> usize {
        let Some(zone) = self.numbers.get(&broker) else {
            return 0;
        };
        let shares_it = |other: &&u64| **other != broker && self.numbers.get(other) == Some(zone);
        group.iter().filter(shares_it).count()
    }

    /// Whether several members of a `group` share a zone, and are its majority.
    pub fn has_majority_in_one(&self, group: &[u64]) -> bool {
        let others_needed = (group.len() / 2).max(1);
        group
            .iter()
            .any(|broker| self.count_in_zone_of(*broker, group) >= others_needed)
    }
}
