//! Who leads which quorum shard, as far as this broker has heard. Each broker claims the shards that it leads, and of the claims of
//! living brokers the one with the highest term counts.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{Mutex, MutexGuard},
};

use felix_log::ShardKey;
use felix_wire::{Incarnation, ShardId, Term};
use tokio::sync::watch;

use crate::base::fatal;

/// The broker that leads a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Leader {
    pub(crate) term: Term,
    pub(crate) broker: u64,
}

/// The shards that one broker says it leads.
pub(crate) type Claims = HashMap<ShardKey, Term>;

#[derive(Default)]
pub(crate) struct Leaders(Mutex<State>);

#[derive(Default)]
struct State {
    claimants: BTreeMap<u64, Claimant>,
    shards: BTreeMap<ShardKey, Entry>,
    version: watch::Sender<u64>,
}

#[derive(Default)]
struct Claimant {
    claims: Claims,
    /// Its claims are kept, because it does not repeat them if it is heard again over the same link.
    is_lost: bool,
}

#[derive(Default)]
struct Entry {
    leader: watch::Sender<Option<Leader>>,
    /// The version of its last change.
    changed: u64,
}

impl Leaders {
    pub(crate) fn of(&self, shard: ShardKey) -> Option<Leader> {
        *self.lock().shards.get(&shard)?.leader.borrow()
    }

    /// The term in which a living broker claims a shard, even if another one claims a higher.
    pub(crate) fn claim_of(&self, broker: u64, shard: ShardKey) -> Option<Term> {
        self.lock().claimants.get(&broker)?.term(shard)
    }

    pub(crate) fn watch(&self, shard: ShardKey) -> watch::Receiver<Option<Leader>> {
        self.lock().shards.entry(shard).or_default().leader.subscribe()
    }

    /// Gives a version that rises with each change of any leader, and when a broker is lost or heard again.
    pub(crate) fn changes(&self) -> watch::Receiver<u64> {
        self.lock().version.subscribe()
    }

    /// The leaders that the shards of a stream have got after a version.
    pub(crate) fn since(&self, version: u64, incarnation: Incarnation) -> Vec<(ShardId, Leader)> {
        let key = |shard| ShardKey {
            incarnation,
            shard: ShardId(shard),
        };
        self.lock()
            .shards
            .range(key(0)..=key(u32::MAX))
            .filter(|(_, entry)| entry.changed > version)
            .filter_map(|(key, entry)| Some((key.shard, (*entry.leader.borrow())?)))
            .collect()
    }

    pub(crate) fn claims(&self, broker: u64) -> Claims {
        self.lock()
            .claimants
            .get(&broker)
            .map(|claimant| claimant.claims.clone())
            .unwrap_or_default()
    }

    /// Notes a claim or its end, and returns whether that is news.
    pub(crate) fn set(&self, broker: u64, shard: ShardKey, term: Option<Term>) -> bool {
        let mut state = self.lock();
        let claims = &mut state.claimants.entry(broker).or_default().claims;
        let former = match term {
            Some(term) => claims.insert(shard, term),
            None => claims.remove(&shard),
        };
        state.decide([shard]);
        former != term
    }

    /// Replaces all claims of a broker.
    pub(crate) fn replace(&self, broker: u64, claims: Claims) {
        let mut state = self.lock();
        let former = std::mem::replace(
            &mut state.claimants.entry(broker).or_default().claims,
            claims.clone(),
        );
        state.decide(claims.into_keys().chain(former.into_keys()));
    }

    pub(crate) fn set_lost(&self, broker: u64, is_lost: bool) {
        let mut state = self.lock();
        let claimant = state.claimants.entry(broker).or_default();
        claimant.is_lost = is_lost;
        let shards: Vec<_> = claimant.claims.keys().copied().collect();
        state.decide(shards);
        state.version.send_modify(|version| *version += 1);
    }

    /// Forgets lost brokers that are no longer `known`, and shards that nobody leads or waits for.
    pub(crate) fn tidy(&self, is_known: impl Fn(u64) -> bool) {
        let mut state = self.lock();
        state
            .claimants
            .retain(|broker, claimant| !claimant.is_lost || is_known(*broker));
        state
            .shards
            .retain(|_, entry| entry.leader.borrow().is_some() || !entry.leader.is_closed());
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(fatal::poisoned)
    }
}

impl Claimant {
    fn term(&self, shard: ShardKey) -> Option<Term> {
        self.claims.get(&shard).copied().filter(|_| !self.is_lost)
    }
}

impl State {
    fn decide(&mut self, shards: impl IntoIterator<Item = ShardKey>) {
        for shard in shards {
            let leader = self
                .claimants
                .iter()
                .filter_map(|(&broker, claimant)| {
                    Some(Leader {
                        term: claimant.term(shard)?,
                        broker,
                    })
                })
                .max();
            let entry = self.shards.entry(shard).or_default();
            if entry
                .leader
                .send_if_modified(|known| std::mem::replace(known, leader) != leader)
            {
                self.version.send_modify(|version| *version += 1);
                entry.changed = *self.version.borrow();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn shard(number: u32) -> ShardKey {
        ShardKey {
            incarnation: Incarnation(7),
            shard: ShardId(number),
        }
    }

    #[test]
    fn the_highest_claim_of_a_living_broker_counts() {
        let leaders = Leaders::default();
        let watched = leaders.watch(shard(0));
        let leader = || watched.borrow().map(|leader| leader.broker);
        leaders.tidy(|_| true);
        leaders.set(1, shard(0), Some(Term(5)));
        leaders.set(2, shard(0), Some(Term(4)));
        assert_eq!(leader(), Some(1));
        leaders.set(2, shard(0), None);
        leaders.set_lost(1, true);
        assert_eq!(leader(), None);
        leaders.set_lost(1, false);
        assert_eq!(leader(), Some(1));
    }

    #[test]
    fn a_new_list_changes_only_what_differs() {
        let leaders = Leaders::default();
        let claims = |shards: [u32; 2]| shards.map(|number| (shard(number), Term(1))).into();
        leaders.replace(1, claims([0, 1]));
        let before = *leaders.changes().borrow();
        leaders.replace(1, claims([1, 2]));
        assert_eq!(leaders.of(shard(0)), None);
        let leader = Leader {
            term: Term(1),
            broker: 1,
        };
        assert_eq!(leaders.since(before, Incarnation(7)), [(ShardId(2), leader)]);
        assert_eq!(leaders.since(0, Incarnation(6)), []);
        leaders.set_lost(1, true);
        leaders.tidy(|_| false);
        let state = leaders.lock();
        assert!(state.shards.is_empty() && state.claimants.is_empty());
    }
}
