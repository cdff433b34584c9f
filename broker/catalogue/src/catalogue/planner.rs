//! Decides which shards move next. Draining brokers are emptied, and the others get even numbers of copies, of durable shards and of
//! preferred leaders. Each step makes the numbers more even, so the moves come to an end. Memory shards never move.

use std::{cmp::Reverse, collections::BTreeSet};

use super::{Catalogue, REPLICATION_LEVEL, ReplicaEntry, ShardEntry, ShardRef, placement::Tally};
use crate::StreamClass;

/// So many shards of each class move at a time. Their bytes share one rate, so this only bounds the memory and the files in use.
pub(super) const MOVES: [(StreamClass, usize); 2] = [(StreamClass::Quorum, 32), (StreamClass::Durable, 8)];
/// So many shards get another preferred leader in one step.
const NEW_LEADERS: usize = 32;

/// The brokers as one step sees them.
struct Brokers<'a> {
    up: &'a BTreeSet<u64>,
    /// Those that are up and stay.
    takers: Vec<u64>,
    draining: Vec<u64>,
    /// Those that have had no space for a copy of a quorum shard.
    full: &'a BTreeSet<u64>,
    /// While one is away, a new broker may be its successor, which should get its shards and not those of the others.
    are_complete: bool,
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
            .filter(|key| members.get(key).is_some_and(|member| !member.silent))
            .collect::<BTreeSet<_>>();
        let (draining, staying): (Vec<u64>, Vec<u64>) =
            members.keys().partition(|key| members[*key].draining);
        let takers: Vec<_> = staying
            .iter()
            .copied()
            .filter(|key| up.contains(key) && members[key].takes_shards())
            .collect();
        let brokers = Brokers {
            up,
            are_complete: takers == staying,
            takers,
            draining,
            full,
        };
        self.mend_moves(&brokers);
        for (class, most) in MOVES {
            // A move that waits for a broker must not hold up the others.
            let goes_on = |shard: &&ShardEntry| {
                shard.is_moving()
                    && shard
                        .holders()
                        .all(|key| up.contains(&key) || brokers.draining.contains(&key))
            };
            for _ in self.shards_of(class).filter(goes_on).count()..most {
                let Some((at, from, to)) = self.next_move(class, &brokers) else {
                    break;
                };
                self.begin_move(&at, from, to);
            }
        }
        if brokers.are_complete && !self.shards_of(StreamClass::Quorum).any(ShardEntry::is_moving) {
            self.spread_leaders(&brokers);
        }
    }

    /// Gives up the moves of durable shards to draining brokers, and finds other brokers for new copies on silent, draining or full ones.
    fn mend_moves(&mut self, brokers: &Brokers<'_>) {
        let silent: Vec<u64> = self
            .members()
            .iter()
            .filter(|(_, member)| member.silent)
            .map(|(key, _)| *key)
            .collect();
        let moving = self.stored_shards().filter(|(_, shard)| shard.is_moving());
        let moving: Vec<_> = moving.map(|(at, shard)| (at, shard.clone())).collect();
        let mut tally = Tally::replicas(self.shards_of(StreamClass::Quorum));
        let with_space = brokers.takers.iter().filter(|key| !brokers.full.contains(key));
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
            let is_astray = |copy: &&ReplicaEntry| {
                !replicas.has_voted(**copy)
                    && (silent.contains(&copy.broker)
                        || brokers.draining.contains(&copy.broker)
                        || brokers.full.contains(&copy.broker))
            };
            for copy in replicas.wanted.iter().filter(is_astray) {
                match self.choose_taker(&at, &with_space, &mut tally) {
                    Some(to) => self.begin_move(&at, copy.broker, to),
                    None => self.turn_back(&at, copy.broker, &brokers.takers),
                }
            }
        }
    }

    /// Chooses the emptiest of the brokers that can get a copy of a shard, and counts that copy.
    pub(super) fn choose_taker(&self, at: &ShardRef, takers: &[u64], tally: &mut Tally) -> Option<u64> {
        let entry = self.streams.get(&at.stream)?;
        let free = takers
            .iter()
            .copied()
            .filter(|key| self.is_free_of(*key, entry, at.shard));
        free.min_by_key(|key| tally.of(*key))
            .inspect(|key| tally.add(*key, 1))
    }

    /// A shard, the broker that gives its copy, and the one that takes it.
    fn next_move(&self, class: StreamClass, brokers: &Brokers<'_>) -> Option<(ShardRef, u64, u64)> {
        let tally = Tally::replicas(self.shards_of(class));
        let mut takers = brokers.takers.clone();
        let is_full = |key: &u64| class == StreamClass::Quorum && brokers.full.contains(key);
        takers.sort_by_key(|key| (is_full(key), tally.of(*key)));
        let emptied = brokers.draining.iter().filter(|key| tally.of(**key) > 0);
        let mut pairs: Vec<_> = emptied
            .flat_map(|from| takers.iter().map(|to| (*from, *to)))
            .collect();
        if pairs.is_empty() && brokers.are_complete {
            // Only the two extremes, since anything else may have to be moved a second time.
            let from = *takers.iter().max_by_key(|key| tally.of(**key))?;
            let to = *takers.first().filter(|key| !is_full(key))?;
            pairs.extend((tally.of(from) > tally.of(to) + 1).then_some((from, to)));
        }
        pairs
            .into_iter()
            .find_map(|(from, to)| Some((self.shard_to_move(class, from, to, brokers.up)?, from, to)))
    }

    /// Prefers the stream that is shared most unevenly between the two brokers.
    fn shard_to_move(&self, class: StreamClass, from: u64, to: u64, up: &BTreeSet<u64>) -> Option<ShardRef> {
        let can_move = |shard: &ShardEntry| {
            // The other two copies of a quorum shard can do without the one that leaves.
            let is_there = |key| up.contains(&key) || (key == from && shard.replicas.is_some());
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
            let tally = Tally::replicas(&entry.shards);
            Reverse(tally.of(from) - tally.of(to))
        })?;
        Some(ShardRef::new(name, entry, number))
    }

    fn spread_leaders(&mut self, brokers: &Brokers<'_>) {
        let mut tally = Tally::leaders(self.shards_of(StreamClass::Quorum));
        for _ in 0..NEW_LEADERS {
            let Some((at, to)) = self.next_leader(&brokers.takers, &tally) else {
                return;
            };
            self.change_shard(&at, |shard, _| {
                tally.add(std::mem::replace(&mut shard.broker, to), -1);
                tally.add(to, 1);
                Some(())
            });
        }
    }

    /// The change of a preferred leader that evens out the most: first among the brokers, then within a stream.
    fn next_leader(&self, takers: &[u64], tally: &Tally) -> Option<(ShardRef, u64)> {
        let (mut best, mut best_gain) = (None, (1, isize::MAX));
        for (name, entry) in self
            .streams
            .iter()
            .filter(|(_, entry)| entry.spec.class == StreamClass::Quorum)
        {
            let of_stream = Tally::leaders(&entry.shards);
            for (number, shard) in (0..).zip(&entry.shards) {
                for to in shard.holders().filter(|key| takers.contains(key)) {
                    let gain = (
                        tally.of(shard.broker) - tally.of(to),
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
