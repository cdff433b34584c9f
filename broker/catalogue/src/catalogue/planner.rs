//! Decides which shards move next. Draining brokers are emptied, and the others get even numbers of copies, of durable shards and of
//! preferred leaders. Each step makes the numbers more even, so the moves come to an end. Memory shards never move.

use std::{cmp::Reverse, collections::BTreeSet};

use super::{Catalogue, REPLICATION_LEVEL, ReplicaEntry, ShardEntry, ShardRef, placement::Counts};
use crate::StreamClass;

/// So many shards of each class move at a time. Their bytes share one rate, so this only bounds the memory and the files in use.
pub(super) const MAX_CONCURRENT_MOVES: [(StreamClass, usize); 2] =
    [(StreamClass::Quorum, 32), (StreamClass::Durable, 8)];
/// So many shards get another preferred leader in one step.
const MAX_LEADER_CHANGES: usize = 32;

/// The brokers as one step sees them.
struct Brokers<'a> {
    up: &'a BTreeSet<u64>,
    /// Those that are up and stay.
    targets: Vec<u64>,
    draining: Vec<u64>,
    /// Those that have had no space for a copy of a quorum shard.
    full: &'a BTreeSet<u64>,
    /// While one is away, a new broker may be its successor, which should get its shards and not those of the others.
    are_all_up: bool,
}

impl Catalogue {
    /// Takes the next step. `up` are the brokers that have been serving for a while.
    pub fn plan_moves(&mut self, up: &BTreeSet<u64>) {
        self.plan_moves_avoiding(up, &BTreeSet::new());
    }

    /// Like [`Self::plan_moves`]. The `full` brokers give back their new copies of quorum shards, and get others only if a drain
    /// has no other target.
    pub fn plan_moves_avoiding(&mut self, up: &BTreeSet<u64>, full: &BTreeSet<u64>) {
        if self.level() < REPLICATION_LEVEL {
            return;
        }
        let members = self.members();
        let up = &up
            .iter()
            .copied()
            .filter(|node_id| members.get(node_id).is_some_and(|member| !member.silent))
            .collect::<BTreeSet<_>>();
        let (draining, staying): (Vec<u64>, Vec<u64>) =
            members.keys().partition(|node_id| members[*node_id].draining);
        let targets: Vec<_> = staying
            .iter()
            .copied()
            .filter(|node_id| up.contains(node_id) && members[node_id].accepts_shards())
            .collect();
        let brokers = Brokers {
            up,
            are_all_up: targets == staying,
            targets,
            draining,
            full,
        };
        self.redirect_moves(&brokers);
        for (class, most) in MAX_CONCURRENT_MOVES {
            // A move that waits for a broker must not hold up the others.
            let goes_on = |shard: &&ShardEntry| {
                shard.is_moving()
                    && shard
                        .holders()
                        .all(|node_id| up.contains(&node_id) || brokers.draining.contains(&node_id))
            };
            for _ in self.shards_of(class).filter(goes_on).count()..most {
                let Some((at, from, to)) = self.next_move(class, &brokers) else {
                    break;
                };
                self.begin_move(&at, from, to);
            }
        }
        if brokers.are_all_up && !self.shards_of(StreamClass::Quorum).any(ShardEntry::is_moving) {
            self.balance_leaders(&brokers);
        }
    }

    /// Gives up the moves of durable shards to draining brokers, and finds other brokers for new copies on silent, draining or full ones.
    fn redirect_moves(&mut self, brokers: &Brokers<'_>) {
        let silent: Vec<u64> = self
            .members()
            .iter()
            .filter(|(_, member)| member.silent)
            .map(|(node_id, _)| *node_id)
            .collect();
        let moving = self.stored_shards().filter(|(_, shard)| shard.is_moving());
        let moving: Vec<_> = moving.map(|(at, shard)| (at, shard.clone())).collect();
        let mut counts = Counts::replicas(self.shards_of(StreamClass::Quorum));
        let with_space = brokers
            .targets
            .iter()
            .filter(|node_id| !brokers.full.contains(node_id));
        let with_space: Vec<u64> = with_space.copied().collect();
        for (at, shard) in moving {
            if let Some(moving) = shard.moving
                && brokers.draining.contains(&moving.to)
            {
                self.cancel_move(&at, moving.since);
            }
            let Some(replicas) = shard.replicas.filter(|replicas| replicas.seed == 0) else {
                continue;
            };
            let needs_new_target = |replica: &&ReplicaEntry| {
                !replicas.has_voted(**replica)
                    && (silent.contains(&replica.broker)
                        || brokers.draining.contains(&replica.broker)
                        || brokers.full.contains(&replica.broker))
            };
            for replica in replicas.wanted.iter().filter(needs_new_target) {
                match self.choose_target(&at, &with_space, &mut counts) {
                    Some(to) => self.begin_move(&at, replica.broker, to),
                    None => self.revert_move(&at, replica.broker, &brokers.targets),
                }
            }
        }
    }

    /// Chooses the emptiest of the brokers that can get a copy of a shard, and counts that copy.
    pub(super) fn choose_target(&self, at: &ShardRef, targets: &[u64], counts: &mut Counts) -> Option<u64> {
        let entry = self.streams.get(&at.stream)?;
        let free = targets
            .iter()
            .copied()
            .filter(|node_id| self.is_free_of(*node_id, entry, at.shard));
        free.min_by_key(|node_id| counts.of(*node_id))
            .inspect(|node_id| counts.add(*node_id, 1))
    }

    /// A shard, the broker that gives its copy, and the one that takes it.
    fn next_move(&self, class: StreamClass, brokers: &Brokers<'_>) -> Option<(ShardRef, u64, u64)> {
        let counts = Counts::replicas(self.shards_of(class));
        let mut targets = brokers.targets.clone();
        let is_full = |node_id: &u64| class == StreamClass::Quorum && brokers.full.contains(node_id);
        targets.sort_by_key(|node_id| (is_full(node_id), counts.of(*node_id)));
        let emptied = brokers.draining.iter().filter(|node_id| counts.of(**node_id) > 0);
        let mut pairs: Vec<_> = emptied
            .flat_map(|from| targets.iter().map(|to| (*from, *to)))
            .collect();
        if pairs.is_empty() && brokers.are_all_up {
            // Only the two extremes, since anything else may have to be moved a second time.
            let from = *targets.iter().max_by_key(|node_id| counts.of(**node_id))?;
            let to = *targets.first().filter(|node_id| !is_full(node_id))?;
            pairs.extend((counts.of(from) > counts.of(to) + 1).then_some((from, to)));
        }
        pairs
            .into_iter()
            .find_map(|(from, to)| Some((self.shard_to_move(class, from, to, brokers.up)?, from, to)))
    }

    /// Prefers the stream that is shared most unevenly between the two brokers.
    fn shard_to_move(&self, class: StreamClass, from: u64, to: u64, up: &BTreeSet<u64>) -> Option<ShardRef> {
        let can_move = |shard: &ShardEntry| {
            // The other two copies of a quorum shard can do without the one that leaves.
            let is_there = |node_id| up.contains(&node_id) || (node_id == from && shard.replicas.is_some());
            !shard.is_moving() && shard.is_held_by(from) && shard.holders().all(is_there)
        };
        let streams = self.streams.iter().filter(|(_, entry)| entry.spec.class == class);
        let candidates = streams.filter_map(|(name, entry)| {
            let (number, _) = (0..)
                .zip(&entry.shards)
                .find(|(number, shard)| can_move(shard) && self.is_free_of(to, entry, *number))?;
            Some((name, entry, number))
        });
        let (name, entry, number) = candidates.min_by_key(|(_, entry, _)| {
            let counts = Counts::replicas(&entry.shards);
            Reverse(counts.of(from) - counts.of(to))
        })?;
        Some(ShardRef::new(name, entry, number))
    }

    fn balance_leaders(&mut self, brokers: &Brokers<'_>) {
        let mut counts = Counts::leaders(self.shards_of(StreamClass::Quorum));
        for _ in 0..MAX_LEADER_CHANGES {
            let Some((at, to)) = self.next_leader(&brokers.targets, &counts) else {
                return;
            };
            self.change_shard(&at, |shard, _| {
                counts.add(std::mem::replace(&mut shard.broker, to), -1);
                counts.add(to, 1);
                Some(())
            });
        }
    }

    /// The change of a preferred leader that evens out the most: first among the brokers, then within a stream.
    fn next_leader(&self, targets: &[u64], counts: &Counts) -> Option<(ShardRef, u64)> {
        let (mut best, mut best_gain) = (None, (1, isize::MAX));
        for (name, entry) in self
            .streams
            .iter()
            .filter(|(_, entry)| entry.spec.class == StreamClass::Quorum)
        {
            let of_stream = Counts::leaders(&entry.shards);
            for (number, shard) in (0..).zip(&entry.shards) {
                for to in shard.holders().filter(|node_id| targets.contains(node_id)) {
                    let gain = (
                        counts.of(shard.broker) - counts.of(to),
                        of_stream.of(shard.broker) - of_stream.of(to),
                    );
                    if gain > best_gain {
                        (best, best_gain) = (Some((ShardRef::new(name, entry, number), to)), gain);
                    }
                }
            }
        }
        best
    }
}
