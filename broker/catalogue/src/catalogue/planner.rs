//! The rebalancing planner, which decides which shards move next. It empties draining brokers, and balances replicas, durable
//! shards and preferred leaders among the others. Each step makes the counts more even, so the moves come to an end. Memory
//! shards never move.

use std::{cmp::Reverse, collections::BTreeSet};

use super::{Catalogue, REPLICATION_LEVEL, ReplicaEntry, ShardEntry, ShardRef, placement::Counts};
use crate::StreamClass;

/// Maximum number of concurrent moves for each class. All moves share one rate limit, so this bounds only the memory and the open
/// files.
pub(super) const MAX_CONCURRENT_MOVES: [(StreamClass, usize); 2] =
    [(StreamClass::Quorum, 32), (StreamClass::Durable, 8)];
/// Maximum number of shards that get another preferred leader in one step.
const MAX_LEADER_CHANGES: usize = 32;

/// The state of the brokers during one planning step.
struct Brokers<'a> {
    up: &'a BTreeSet<u64>,
    /// The brokers that are up and not draining.
    targets: Vec<u64>,
    draining: Vec<u64>,
    /// The brokers that have had no space for a replica of a quorum shard.
    full: &'a BTreeSet<u64>,
    /// Whether all brokers that stay are up. Otherwise balancing pauses: a new broker may be the replacement of the missing one,
    /// and should get that broker's shards and not those of the others.
    are_all_up: bool,
}

impl Catalogue {
    /// Plans the next moves. `up` lists the brokers that have been serving for a while.
    pub fn plan_moves(&mut self, up: &BTreeSet<u64>) {
        self.plan_moves_avoiding(up, &BTreeSet::new());
    }

    /// Like [`Self::plan_moves`]. The `full` brokers give back their new replicas of quorum shards, and get others only if a
    /// drain has no other target.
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
            // Count only moves that can make progress, so that one which waits for a broker does not block the others.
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

    /// Cancels the moves of durable shards to draining brokers, and finds other targets for new replicas on silent, draining or
    /// full brokers.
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

    /// Chooses the emptiest of the brokers that can take a replica of the shard, and adds that replica to `counts`.
    pub(super) fn choose_target(&self, at: &ShardRef, targets: &[u64], counts: &mut Counts) -> Option<u64> {
        let entry = self.streams.get(&at.stream)?;
        let free = targets
            .iter()
            .copied()
            .filter(|node_id| self.is_free_of(*node_id, entry, at.shard));
        free.min_by_key(|node_id| counts.of(*node_id))
            .inspect(|node_id| counts.add(*node_id, 1))
    }

    /// The next move: the shard, the source broker and the target broker.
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
            // Move only from the fullest broker to the emptiest. After any other move the replica might have to move a second
            // time.
            let from = *targets.iter().max_by_key(|node_id| counts.of(**node_id))?;
            let to = *targets.first().filter(|node_id| !is_full(node_id))?;
            pairs.extend((counts.of(from) > counts.of(to) + 1).then_some((from, to)));
        }
        pairs
            .into_iter()
            .find_map(|(from, to)| Some((self.shard_to_move(class, from, to, brokers.up)?, from, to)))
    }

    /// Chooses a shard that can move, from the stream that is spread most unevenly over the two brokers.
    fn shard_to_move(&self, class: StreamClass, from: u64, to: u64, up: &BTreeSet<u64>) -> Option<ShardRef> {
        let can_move = |shard: &ShardEntry| {
            // The source of a quorum shard need not be up, because the other two replicas have a majority.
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

    /// The change of a preferred leader that improves the balance most: first over all streams, then within one stream.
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
