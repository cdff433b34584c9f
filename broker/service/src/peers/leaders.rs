//! The table of the leaders of quorum shards. Each broker claims the shards that it leads. Among the brokers that are alive, the claim
//! with the highest term wins.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{Mutex, MutexGuard},
};

use felix_log::ShardKey;
use felix_wire::{Incarnation, ShardId, Term};
use tokio::sync::watch;

use crate::{base::fatal, peers::liveness::SharedLiveness};

/// The broker that leads a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Leader {
    /// The term in which it leads.
    pub term: Term,
    /// Its node id.
    pub broker: u64,
}

/// The shards that one broker claims to lead, with their terms.
pub(crate) type Claims = HashMap<ShardKey, Term>;

/// The leader of each quorum shard, as far as this broker knows.
pub struct Leaders(Mutex<State>);

struct State {
    /// This broker, which always counts as alive.
    own: u64,
    liveness: SharedLiveness,
    /// By node id. The claims of a peer that is not alive are kept, because it does not repeat them when its link recovers.
    claims: BTreeMap<u64, Claims>,
    shards: BTreeMap<ShardKey, Entry>,
    version: watch::Sender<u64>,
}

#[derive(Default)]
struct Entry {
    leader: watch::Sender<Option<Leader>>,
    /// The version of its last change.
    changed: u64,
}

impl Leaders {
    pub(super) fn new(own: u64, liveness: SharedLiveness) -> Self {
        Self(Mutex::new(State {
            own,
            liveness,
            claims: BTreeMap::new(),
            shards: BTreeMap::new(),
            version: watch::Sender::default(),
        }))
    }

    pub(crate) fn of(&self, shard: ShardKey) -> Option<Leader> {
        *self.lock().shards.get(&shard)?.leader.borrow()
    }

    /// The term in which a broker claims a shard, even if another one claims a higher. The caller checks that the broker is alive.
    pub(crate) fn claim_of(&self, broker: u64, shard: ShardKey) -> Option<Term> {
        self.lock().claims.get(&broker)?.get(&shard).copied()
    }

    pub(crate) fn watch(&self, shard: ShardKey) -> watch::Receiver<Option<Leader>> {
        self.lock().shards.entry(shard).or_default().leader.subscribe()
    }

    /// Watches a version that rises with each change of any leader, and when a peer becomes alive or ceases to be.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.lock().version.subscribe()
    }

    /// The shards of a stream whose leader has changed after `version`, with their leaders.
    pub fn since(&self, version: u64, incarnation: Incarnation) -> Vec<(ShardId, Leader)> {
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
        self.lock().claims.get(&broker).cloned().unwrap_or_default()
    }

    /// Records a claim or its end, and returns whether that is a change.
    pub(crate) fn set(&self, broker: u64, shard: ShardKey, term: Option<Term>) -> bool {
        let mut state = self.lock();
        let claims = state.claims.entry(broker).or_default();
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
        let former = std::mem::replace(state.claims.entry(broker).or_default(), claims.clone());
        state.decide(claims.into_keys().chain(former.into_keys()));
    }

    /// Decides the leaders of a peer's shards again. It must be called whenever the peer has become alive or has ceased to be.
    pub(super) fn liveness_changed(&self, peer: u64) {
        let mut state = self.lock();
        let shards: Vec<_> = state
            .claims
            .get(&peer)
            .into_iter()
            .flat_map(Claims::keys)
            .copied()
            .collect();
        state.decide(shards);
        state.version.send_modify(|version| *version += 1);
    }

    /// Forgets the claims of processes that cannot come back, and the shards that nobody leads or waits for.
    pub(super) fn prune(&self) {
        let State {
            own,
            liveness,
            claims,
            shards,
            ..
        } = &mut *self.lock();
        claims.retain(|broker, _| broker == own || liveness.lock().tracks_heartbeats(*broker));
        shards.retain(|_, entry| entry.leader.borrow().is_some() || !entry.leader.is_closed());
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(fatal::poisoned)
    }
}

impl State {
    fn decide(&mut self, shards: impl IntoIterator<Item = ShardKey>) {
        let is_alive =
            |broker: u64| broker == self.own || self.liveness.lock().alive_boot_id(broker).is_some();
        let alive: Vec<_> = self
            .claims
            .iter()
            .filter(|(broker, _)| is_alive(**broker))
            .collect();
        for shard in shards {
            let leader = alive
                .iter()
                .filter_map(|&(&broker, claims)| {
                    Some(Leader {
                        term: *claims.get(&shard)?,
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

    const OWN: u64 = 9;

    fn with_two_peers() -> (Leaders, SharedLiveness) {
        let liveness = SharedLiveness::default();
        for peer in [1, 2] {
            liveness.lock().accept_link(peer, 70, 0);
            liveness.lock().record_heartbeat(peer);
        }
        (Leaders::new(OWN, liveness.clone()), liveness)
    }

    const fn shard(number: u32) -> ShardKey {
        ShardKey {
            incarnation: Incarnation(7),
            shard: ShardId(number),
        }
    }

    #[test]
    fn the_highest_claim_of_a_broker_that_is_alive_wins() {
        let (leaders, liveness) = with_two_peers();
        let watched = leaders.watch(shard(0));
        let leader = || watched.borrow().map(|leader| leader.broker);
        leaders.prune();
        leaders.set(1, shard(0), Some(Term(5)));
        leaders.set(2, shard(0), Some(Term(4)));
        assert_eq!(leader(), Some(1));
        leaders.set(2, shard(0), None);
        liveness.lock().record_shutdown(1, 70);
        leaders.liveness_changed(1);
        assert_eq!(leader(), None);
        liveness.lock().record_heartbeat(1);
        leaders.liveness_changed(1);
        assert_eq!(leader(), Some(1));
        leaders.set(OWN, shard(0), Some(Term(6)));
        leaders.prune();
        assert_eq!((leader(), leaders.claims(OWN).len()), (Some(OWN), 1));
    }

    #[test]
    fn a_new_list_changes_only_what_differs() {
        let (leaders, liveness) = with_two_peers();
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
        liveness.lock().count_tick(|_| None);
        leaders.liveness_changed(1);
        leaders.prune();
        let state = leaders.lock();
        assert!(state.shards.is_empty() && state.claims.is_empty());
    }
}
