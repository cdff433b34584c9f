//! How far the consumers of a stream have come, which a run reads before the end of any stream. Pure.

use std::collections::BTreeMap;

use felix_admin::{GroupKind, GroupNames, UnfinishedJobs};

use crate::format::manifest::{Entry, ShareGroup};

/// The positions of a stream's consumers, by name and shard.
#[derive(Clone, Debug, Default)]
pub(crate) struct Consumers {
    /// The first offset of each shard. It is a position too, because a worker may delete what it has finished.
    pub(crate) firsts: Vec<u64>,
    pub(crate) subscriptions: BTreeMap<String, BTreeMap<usize, u64>>,
    pub(crate) groups: BTreeMap<String, (GroupKind, BTreeMap<usize, u64>)>,
    pub(crate) unfinished: BTreeMap<String, BTreeMap<usize, UnfinishedJobs>>,
    pub(crate) group_names: GroupNames,
    pub(crate) share_groups: BTreeMap<String, ShareGroup>,
}

impl Consumers {
    pub(super) fn first(&self, number: usize) -> u64 {
        self.firsts.get(number).copied().unwrap_or(0)
    }

    /// Adds the shards that the stream has got since the positions were read, up to this `count`. Each consumer begins them at 0.
    pub(super) fn add_shards(&mut self, count: usize) {
        for number in self.firsts.len()..count {
            self.firsts.push(0);
            let groups = self.groups.values_mut().map(|(_, positions)| positions);
            for positions in self.subscriptions.values_mut().chain(groups) {
                if !positions.is_empty() {
                    positions.entry(number).or_insert(0);
                }
            }
        }
    }

    /// The positions for the next pass of a run. They are the `later` ones only in the shards that have lost records which `copied`
    /// lacks. Everywhere else they stay, or the results of new work would have to be copied too, and the run might never catch up.
    pub(super) fn for_next_pass(mut self, later: &Self, copied: &Entry) -> Self {
        self.add_shards(copied.shards.len());
        self.share_groups.extend(later.share_groups.clone());
        self.group_names.clone_from(&later.group_names);
        for (number, shard) in copied.shards.iter().enumerate() {
            if shard.overtaken_below.is_some() || later.first(number) > shard.end {
                self.take_shard(number, later);
            }
        }
        self
    }

    fn take_shard(&mut self, number: usize, later: &Self) {
        self.firsts[number] = later.first(number);
        for (name, positions) in &later.subscriptions {
            copy_shard(
                number,
                positions,
                self.subscriptions.entry(name.clone()).or_default(),
            );
        }
        for (name, (kind, positions)) in &later.groups {
            let (own_kind, own) = self
                .groups
                .entry(name.clone())
                .or_insert((*kind, BTreeMap::new()));
            if own_kind != kind {
                continue;
            }
            copy_shard(number, positions, own);
            let own = self.unfinished.entry(name.clone()).or_default();
            copy_shard(
                number,
                later.unfinished.get(name).unwrap_or(&BTreeMap::new()),
                own,
            );
        }
    }

    /// A shard loses its groups with its volume. Until a member has got the gap there, a group stays as in the `previous` backup.
    pub(super) fn recall_lost_groups(&mut self, entry: &Entry, previous: &Entry) {
        for (name, (kind, positions)) in &self.groups {
            let earlier = previous.groups.get(name);
            let Some(earlier) = earlier.filter(|earlier| earlier.kind == *kind && *kind != GroupKind::Kafka)
            else {
                continue;
            };
            for (number, (shard, first)) in entry.shards.iter().zip(&self.firsts).enumerate() {
                // A copy that has failed records no loss. But after one, the shard begins beyond the end of its backup.
                let failed_end = (shard.as_of.is_some() && *first >= shard.end).then_some(shard.end);
                let Some(lost_end) = shard.loss.map(|loss| loss.end).or(failed_end) else {
                    continue;
                };
                if positions
                    .get(&number)
                    .is_none_or(|position| *position < lost_end.min(*first))
                {
                    self.unfinished
                        .entry(name.clone())
                        .or_default()
                        .insert(number, earlier.jobs(number));
                }
            }
        }
    }
}

fn copy_shard<T: Clone>(number: usize, from: &BTreeMap<usize, T>, to: &mut BTreeMap<usize, T>) {
    match from.get(&number) {
        Some(value) => to.insert(number, value.clone()),
        None => to.remove(&number),
    };
}
