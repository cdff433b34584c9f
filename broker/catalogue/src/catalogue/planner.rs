//! The rebalancing planner, which decides which shards move next. It empties draining brokers, spreads the replicas of each
//! shard over zones and nodes, and balances replicas, durable shards and preferred leaders. Each step spreads a shard better, or makes the
//! counts more even and spreads no shard worse, so the moves come to an end. Memory shards never move.

use std::{cmp::Reverse, collections::BTreeSet};

use super::{Catalogue, ReplicaEntry, ShardEntry, ShardRef, StreamEntry, placement::Counts, room::Rooms};
use crate::{FailureDomains, StreamClass};

/// Maximum number of concurrent moves for each class. All moves share one rate limit, so this bounds only the memory and the open
/// files.
pub(super) const MAX_CONCURRENT_MOVES: [(StreamClass, usize); 2] =
    [(StreamClass::Quorum, 32), (StreamClass::Durable, 8)];
/// Maximum number of shards that get another preferred leader in one step.
const MAX_LEADER_CHANGES: usize = 32;

/// Whether the leader of this stream coordinates Kafka's groups and transactions. A change of that leader disturbs the clients of all
/// topics. So the stream counts for the balance, but never moves for it.
pub fn hosts_coordinator(stream: &str) -> bool {
    matches!(stream, "__kafka_groups" | "__kafka_groups_durable")
}

/// The state of the brokers during one planning step.
struct Brokers<'a> {
    up: &'a BTreeSet<u64>,
    /// The brokers that are up and not draining.
    targets: Vec<u64>,
    /// The brokers that are neither silent nor draining. Unlike `targets`, this includes those that are just restarting.
    accepting: Vec<u64>,
    draining: Vec<u64>,
    domains: FailureDomains,
    /// The brokers that have had no space for a replica of a quorum shard.
    full: &'a BTreeSet<u64>,
    /// See [`Catalogue::stand_ins`].
    stand_ins: Vec<u64>,
    /// Whether all brokers that stay are up. Otherwise balancing pauses: a new broker may be the replacement of the missing one,
    /// and should get that broker's shards and not those of the others.
    are_all_up: bool,
}

impl Brokers<'_> {
    /// Whether `to` is in one of the best failure domains for the replica that leaves `from`. If the better broker is full or
    /// is restarting, the move waits for it, because the spread counts before balance and before a quick drain.
    fn is_best_domain(&self, shard: &ShardEntry, from: u64, to: u64) -> bool {
        let candidates = [to].into_iter().chain(self.accepting.iter().copied());
        self.domains.choose(&shard.brokers_beside(from), candidates) == Some(to)
    }

    /// Whether a drain or the balance may take a replica of this stream from a broker.
    fn may_take(&self, stream: &str, from: u64) -> bool {
        !hosts_coordinator(stream) || self.draining.contains(&from)
    }

    fn is_full(&self, class: StreamClass, broker: u64) -> bool {
        class == StreamClass::Quorum && self.full.contains(&broker)
    }
}

/// Whether a replica of the stream fits on a broker. It does if the size of that volume is unknown.
fn fits(rooms: &Rooms, entry: &StreamEntry, broker: u64) -> bool {
    rooms
        .get(&broker)
        .is_none_or(|room| entry.spec.replica_charge() <= room.free_bytes())
}

impl Catalogue {
    /// Plans the next moves. `up` lists the brokers that have been serving for a while.
    pub fn plan_moves(&mut self, up: &BTreeSet<u64>) {
        self.plan_moves_avoiding(up, &BTreeSet::new());
    }

    /// Like [`Self::plan_moves`]. The `full` brokers give back their new replicas of quorum shards, and get others only if a
    /// drain has no other target.
    pub fn plan_moves_avoiding(&mut self, up: &BTreeSet<u64>, full: &BTreeSet<u64>) {
        let members = self.members();
        let up = &up
            .iter()
            .copied()
            .filter(|node_id| members.get(node_id).is_some_and(|member| !member.silent))
            .collect::<BTreeSet<_>>();
        let (draining, staying): (Vec<u64>, Vec<u64>) =
            members.keys().partition(|node_id| members[*node_id].draining);
        let mut accepting = staying.clone();
        accepting.retain(|node_id| members[node_id].accepts_shards());
        let mut targets = accepting.clone();
        targets.retain(|node_id| up.contains(node_id));
        let brokers = Brokers {
            up,
            are_all_up: targets == staying,
            targets,
            accepting,
            draining,
            domains: self.failure_domains(),
            full,
            stand_ins: self.stand_ins(&[]),
        };
        self.redirect_moves(&brokers);
        for (class, max_moves) in MAX_CONCURRENT_MOVES {
            // Count only moves that can make progress, so that one which waits for a broker does not block the others.
            let goes_on = |shard: &&ShardEntry| {
                shard.is_moving()
                    && shard
                        .holders()
                        .all(|node_id| up.contains(&node_id) || brokers.draining.contains(&node_id))
            };
            for _ in self.shards_of(class).filter(goes_on).count()..max_moves {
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
                let mut targets = with_space.clone();
                let latest = self.shard(&at);
                targets.retain(|to| {
                    latest.is_some_and(|shard| brokers.is_best_domain(shard, replica.broker, *to))
                });
                match self.choose_target(&at, replica.broker, &targets, &mut counts) {
                    Some(to) => self.begin_move(&at, replica.broker, to),
                    None => self.revert_move(&at, replica.broker, &brokers.targets),
                }
            }
        }
    }

    /// Chooses the broker that takes a shard's replica from `from`: the emptiest in the best domain. Adds that replica to `counts`.
    pub(super) fn choose_target(
        &self,
        at: &ShardRef,
        from: u64,
        targets: &[u64],
        counts: &mut Counts,
    ) -> Option<u64> {
        let entry = self.streams.get(&at.stream)?;
        let shard = self.shard(at)?;
        let mut free = targets.to_vec();
        free.retain(|node_id| self.is_free_of(*node_id, entry, at.shard));
        free.sort_by_key(|node_id| counts.of(*node_id));
        let chosen = self.failure_domains().choose(&shard.brokers_beside(from), free);
        chosen.inspect(|node_id| counts.add(*node_id, 1))
    }

    /// The next move: the shard, the source broker and the target broker. Drains come first, then the spread, then balance.
    fn next_move(&self, class: StreamClass, brokers: &Brokers<'_>) -> Option<(ShardRef, u64, u64)> {
        let counts = Counts::replicas(self.shards_of(class));
        let mut targets = brokers.targets.clone();
        targets.sort_by_key(|node_id| {
            let is_stand_in = class == StreamClass::Durable && brokers.stand_ins.contains(node_id);
            (brokers.is_full(class, *node_id), is_stand_in, counts.of(*node_id))
        });
        let rooms = self.rooms();
        let between = |(from, to), rooms: &Rooms| {
            Some((self.shard_to_move(class, from, to, brokers, rooms)?, from, to))
        };
        let draining = || brokers.draining.iter().filter(|node_id| counts.of(**node_id) > 0);
        let drains = || draining().flat_map(|from| targets.iter().map(move |to| (*from, *to)));
        // A drain overcommits a volume if it has to. Balancing never does.
        let urgent = drains()
            .find_map(|pair| between(pair, &rooms))
            .or_else(|| drains().find_map(|pair| between(pair, &Rooms::new())))
            .or_else(|| self.move_to_spread(class, &targets, &counts, brokers));
        if urgent.is_some() || draining().next().is_some() || !brokers.are_all_up {
            return urgent;
        }
        between(
            self.pair_to_balance(class, &targets, &counts, brokers, &rooms)?,
            &rooms,
        )
    }

    /// A move that takes a replica away from a zone or a node with another replica of its shard. `targets` begins with the emptiest broker.
    fn move_to_spread(
        &self,
        class: StreamClass,
        targets: &[u64],
        counts: &Counts,
        brokers: &Brokers<'_>,
    ) -> Option<(ShardRef, u64, u64)> {
        let mut streams = self.streams.iter().filter(|(_, entry)| entry.spec.class == class);
        streams.find_map(|(name, entry)| {
            (0..).zip(&entry.shards).find_map(|(number, shard)| {
                let group = shard.replicas.as_ref()?.brokers();
                let can_move =
                    || !shard.is_moving() && shard.holders().all(|node_id| brokers.up.contains(&node_id));
                if !brokers.domains.is_crowded(&group) || !can_move() {
                    return None;
                }
                let is_free = |to: &u64| !brokers.is_full(class, *to) && self.is_free_of(*to, entry, number);
                let coordinates = |node_id: u64| hosts_coordinator(name) && node_id == shard.broker;
                let mut sources = group;
                sources.sort_by_key(|node_id| {
                    let crowding = brokers.domains.crowding(*node_id, &group);
                    (
                        Reverse(crowding),
                        coordinates(*node_id),
                        Reverse(counts.of(*node_id)),
                    )
                });
                sources.into_iter().find_map(|from| {
                    // The source is the first candidate, so only a better domain wins.
                    let candidates = [from].into_iter().chain(targets.iter().copied().filter(is_free));
                    let to = brokers.domains.choose(&shard.brokers_beside(from), candidates)?;
                    (to != from).then(|| (ShardRef::new(name, entry, number), from, to))
                })
            })
        })
    }

    /// The fullest broker and the emptiest one between which the failure domains allow a move. After a move between any others, the replica
    /// might have to move a second time. `targets` begins with the emptiest broker.
    fn pair_to_balance(
        &self,
        class: StreamClass,
        targets: &[u64],
        counts: &Counts,
        brokers: &Brokers<'_>,
        rooms: &Rooms,
    ) -> Option<(u64, u64)> {
        let mut sources = targets.to_vec();
        sources.sort_by_key(|node_id| counts.of(*node_id));
        let mut pairs = sources
            .iter()
            .rev()
            .flat_map(|from| targets.iter().map(move |to| (*from, *to)));
        pairs.find(|&(from, to)| {
            let may_move =
                |shard: &ShardEntry| shard.is_held_by(from) && brokers.is_best_domain(shard, from, to);
            let fitting = self.streams.iter().filter(|(name, entry)| {
                entry.spec.class == class && brokers.may_take(name, from) && fits(rooms, entry, to)
            });
            counts.of(from) > counts.of(to) + 1
                && !brokers.is_full(class, to)
                && fitting.flat_map(|(_, entry)| &entry.shards).any(may_move)
        })
    }

    /// Chooses a shard that can move, from the stream that is spread most unevenly over the two brokers.
    fn shard_to_move(
        &self,
        class: StreamClass,
        from: u64,
        to: u64,
        brokers: &Brokers<'_>,
        rooms: &Rooms,
    ) -> Option<ShardRef> {
        let can_move = |shard: &ShardEntry| {
            // The source of a quorum shard need not be up, because the other two replicas have a majority.
            let is_there =
                |node_id| brokers.up.contains(&node_id) || (node_id == from && shard.replicas.is_some());
            !shard.is_moving()
                && shard.is_held_by(from)
                && shard.holders().all(is_there)
                && brokers.is_best_domain(shard, from, to)
        };
        let streams = self.streams.iter().filter(|(name, entry)| {
            entry.spec.class == class && brokers.may_take(name, from) && fits(rooms, entry, to)
        });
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
                counts.add(shard.broker, -1);
                counts.add(to, 1);
                shard.broker = to;
                Some(())
            });
        }
    }

    /// The change of a preferred leader that improves the balance most: first over all streams, then within one stream.
    fn next_leader(&self, targets: &[u64], counts: &Counts) -> Option<(ShardRef, u64)> {
        let mut best = None;
        let mut best_gain = (1, isize::MAX);
        for (name, entry) in self
            .streams
            .iter()
            .filter(|(name, entry)| entry.spec.class == StreamClass::Quorum && !hosts_coordinator(name))
        {
            let of_stream = Counts::leaders(&entry.shards);
            for (number, shard) in (0..).zip(&entry.shards) {
                for to in shard.holders().filter(|node_id| targets.contains(node_id)) {
                    let gain = (
                        counts.of(shard.broker) - counts.of(to),
                        of_stream.of(shard.broker) - of_stream.of(to),
                    );
                    if gain > best_gain {
                        best = Some((ShardRef::new(name, entry, number), to));
                        best_gain = gain;
                    }
                }
            }
        }
        best
    }
}
