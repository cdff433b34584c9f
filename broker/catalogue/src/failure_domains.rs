//! Chooses brokers so that one zone, and then one node, holds as few members of a Raft group as possible. New shards, moves, repairs
//! and the catalogue's voters all use [`FailureDomains::choose`], and differ only in the order of their candidates.

use std::collections::BTreeMap;

/// A kind of place whose brokers fail together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Domain {
    /// An availability zone or a rack.
    Zone,
    /// A machine.
    Node,
}

/// How many other members of a group fail together with a broker. Less is better, and the zone counts first.
///
/// If a member is replaced by a less crowded one, the group has fewer pairs that fail together. So such replacements come to an end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Crowding {
    in_zone: usize,
    on_node: usize,
}

/// By node id, a number that the brokers of one place share.
type Places = BTreeMap<u64, usize>;

/// Which brokers fail together. A broker whose zone or node is unknown counts as the only one there, so a cluster that knows neither
/// always gets its first candidate.
#[derive(Clone, Debug, Default)]
pub struct FailureDomains {
    zones: Places,
    nodes: Places,
}

fn number<'a>(names: impl IntoIterator<Item = (u64, &'a str)>) -> Places {
    let names: Vec<_> = names.into_iter().collect();
    let first = |name| {
        names
            .iter()
            .position(|(_, other)| other.eq_ignore_ascii_case(name))
    };
    let numbers = names
        .iter()
        .filter_map(|(broker, name)| Some((*broker, first(name)?)));
    numbers.collect()
}

impl FailureDomains {
    /// Takes brokers with the names of their zones, and with those of their nodes. Letter case does not matter.
    pub fn new<'a>(
        zones: impl IntoIterator<Item = (u64, &'a str)>,
        nodes: impl IntoIterator<Item = (u64, &'a str)>,
    ) -> Self {
        Self {
            zones: number(zones),
            nodes: number(nodes),
        }
    }

    /// The broker to add to a `group`: the first of the least crowded candidates.
    pub fn choose(&self, group: &[u64], candidates: impl IntoIterator<Item = u64>) -> Option<u64> {
        let others = candidates.into_iter().filter(|broker| !group.contains(broker));
        others.min_by_key(|broker| self.crowding(*broker, group))
    }

    /// A new group of `size` brokers, or of all candidates if there are fewer.
    pub fn choose_group(&self, size: usize, candidates: &[u64]) -> Vec<u64> {
        let mut group = Vec::new();
        for _ in 0..size {
            group.extend(self.choose(&group, candidates.iter().copied()));
        }
        group
    }

    /// How crowded `broker` is among the other members of a `group`.
    pub fn crowding(&self, broker: u64, group: &[u64]) -> Crowding {
        let mut crowding = Crowding::default();
        for other in group.iter().filter(|other| **other != broker) {
            let shares_node = self.share(Domain::Node, broker, *other);
            // A node is in one zone, even if that is unknown.
            crowding.in_zone += usize::from(shares_node || self.share(Domain::Zone, broker, *other));
            crowding.on_node += usize::from(shares_node);
        }
        crowding
    }

    /// Whether a `group` is spread better with `new` in place of its member `former`.
    pub fn is_better(&self, group: &[u64], former: u64, new: u64) -> bool {
        let staying: Vec<_> = group.iter().copied().filter(|member| *member != former).collect();
        self.crowding(new, &staying) < self.crowding(former, &staying)
    }

    /// Whether any two members of a `group` fail together.
    pub fn is_crowded(&self, group: &[u64]) -> bool {
        group
            .iter()
            .any(|broker| self.crowding(*broker, group) > Crowding::default())
    }

    /// Whether several members of a `group` share a zone or a node, and are its majority.
    pub fn has_majority_in_one(&self, domain: Domain, group: &[u64]) -> bool {
        group.iter().any(|broker| {
            let together = group.iter().filter(|other| self.share(domain, *broker, **other));
            together.count() > (group.len() / 2).max(1)
        })
    }

    fn share(&self, domain: Domain, one: u64, other: u64) -> bool {
        let places = match domain {
            Domain::Zone => &self.zones,
            Domain::Node => &self.nodes,
        };
        places
            .get(&one)
            .is_some_and(|place| places.get(&other) == Some(place))
    }
}
