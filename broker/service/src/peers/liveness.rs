//! The one table that says which peers are alive, with all its thresholds. It is pure: callers report messages and count time.
//!
//! | verdict | after | measured by | consequence |
//! |---|---|---|---|
//! | not alive | 0.9 s | heartbeats of replication | its claims to lead quorum shards stop counting, so replicas elect another leader |
//! | down | 10 s | any message | the catalogue's leader marks it silent, and its memory shards start again elsewhere |
//!
//! Silence is counted in ticks and rounds that this broker has run, so a pause of this broker makes no peer seem dead.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use crate::base::fatal;

/// A peer is not alive after this many ticks of 100 ms without a heartbeat.
pub(super) const SILENT_TICKS: u32 = 9;
/// The silence of a process that is known to have ended, or that has sent no heartbeat yet.
const ENDED: u32 = u32::MAX;

/// The interval of [`Liveness::count_round`].
pub(crate) const ROUND: Duration = Duration::from_millis(500);
/// A member is down after more rounds of silence than this. It is long because a false alarm loses all records of its memory shards.
const DOWN_ROUNDS: u32 = 20;
/// Silence counts only up to here while the catalogue has no leader, because this broker may be the isolated one. The others then have
/// time to be heard again.
const ROUNDS_WITHOUT_LEADER: u32 = 12;
/// A broker that is not a member is forgotten after this many rounds of silence.
const NON_MEMBER_ROUNDS: u32 = 60;

/// The table behind its lock. No other lock is taken while this one is held.
#[derive(Clone, Default)]
pub(crate) struct SharedLiveness(Arc<Mutex<Liveness>>);

impl SharedLiveness {
    pub(super) fn lock(&self) -> MutexGuard<'_, Liveness> {
        self.0.lock().unwrap_or_else(fatal::poisoned)
    }
}

/// Both maps have node ids as keys.
#[derive(Default)]
pub(super) struct Liveness {
    /// The peers that have opened replication to this broker.
    heartbeats: BTreeMap<u64, Heartbeats>,
    /// All members, and other brokers that were heard lately.
    silences: BTreeMap<u64, Silence>,
}

#[derive(Clone, Copy)]
struct Heartbeats {
    boot_id: u64,
    /// The id of the only connection whose messages count.
    link: Option<usize>,
    silent_ticks: u32,
    /// The shortages of memory in the last heartbeat.
    shortages: u8,
}

#[derive(Default)]
struct Silence {
    rounds: u32,
    /// The boot id that the catalogue named in the last round. `None` for a broker that is not a member.
    registered: Option<u64>,
}

impl Heartbeats {
    const fn is_alive(&self) -> bool {
        self.silent_ticks < SILENT_TICKS
    }

    /// Returns whether the peer was alive until now.
    fn end(&mut self) -> bool {
        std::mem::replace(&mut self.silent_ticks, ENDED) < SILENT_TICKS
    }
}

impl Liveness {
    /// The boot id of a peer that is alive.
    pub(super) fn alive_boot_id(&self, peer: u64) -> Option<u64> {
        let alive = self.heartbeats.get(&peer).filter(|known| known.is_alive());
        alive.map(|known| known.boot_id)
    }

    /// Whether a peer is alive, or can be again without a restart.
    pub(super) fn tracks_heartbeats(&self, peer: u64) -> bool {
        self.heartbeats.contains_key(&peer)
    }

    /// Whether a broker is a member or was heard lately.
    pub(super) fn remembers(&self, peer: u64) -> bool {
        self.silences.contains_key(&peer)
    }

    /// The connection from a peer whose messages count.
    pub(super) fn link(&self, peer: u64) -> Option<usize> {
        self.heartbeats.get(&peer)?.link
    }

    /// Accepts messages of replication only from this link from now on. Returns whether a former process was alive until now.
    pub(super) fn accept_link(&mut self, peer: u64, boot_id: u64, link: usize) -> bool {
        let new = Heartbeats {
            boot_id,
            link: Some(link),
            silent_ticks: ENDED,
            shortages: 0,
        };
        let known = self.heartbeats.entry(peer).or_insert(new);
        known.link = Some(link);
        known.boot_id != boot_id && std::mem::replace(known, new).is_alive()
    }

    /// Records a message of any kind. It does not count if the catalogue names another process of the member: one whose start is never
    /// registered, for example because its disk is full, serves nothing.
    pub(super) fn record_message(&mut self, peer: u64, boot_id: u64) {
        let silence = self.silences.entry(peer).or_default();
        if silence.registered.is_none_or(|registered| registered == boot_id) {
            silence.rounds = 0;
        }
    }

    /// Records a message of replication, if it came over the accepted link. Returns whether it did.
    pub(super) fn record_message_on(&mut self, peer: u64, boot_id: u64, link: usize) -> bool {
        let is_accepted = self.link(peer) == Some(link);
        if is_accepted {
            self.record_message(peer, boot_id);
        }
        is_accepted
    }

    /// Records a heartbeat. Returns whether the peer was not alive until now.
    pub(super) fn record_heartbeat(&mut self, peer: u64) -> bool {
        let known = self.heartbeats.get_mut(&peer);
        known.is_some_and(|known| std::mem::take(&mut known.silent_ticks) >= SILENT_TICKS)
    }

    pub(super) fn record_shortages(&mut self, peer: u64, shortages: u8) {
        if let Some(known) = self.heartbeats.get_mut(&peer) {
            known.shortages = shortages;
        }
    }

    /// The peers that are alive and have shortages of memory, with those.
    pub(super) fn short_peers(&self) -> BTreeMap<u64, u8> {
        let all = self.heartbeats.iter();
        let short = all.filter(|(_, known)| known.is_alive() && known.shortages != 0);
        short.map(|(peer, known)| (*peer, known.shortages)).collect()
    }

    /// Records that a process has shut down. Returns whether the peer was alive until now.
    pub(super) fn record_shutdown(&mut self, peer: u64, boot_id: u64) -> bool {
        let known = self.heartbeats.get_mut(&peer);
        known.is_some_and(|known| known.boot_id == boot_id && known.end())
    }

    /// Stops accepting this link, unless the peer has a newer one. Returns whether that ends a peer that was alive.
    pub(super) fn drop_link(&mut self, peer: u64, link: usize) -> bool {
        let known = self.heartbeats.get_mut(&peer);
        known.is_some_and(|known| known.link.take_if(|accepted| *accepted == link).is_some() && known.end())
    }

    /// Counts a tick, and returns the peers that were alive until now. `newest_boot_id` gives the boot id in a peer's latest hello.
    pub(super) fn count_tick(&mut self, newest_boot_id: impl Fn(u64) -> Option<u64>) -> Vec<u64> {
        let mut lost = Vec::new();
        self.heartbeats.retain(|&peer, known| {
            let was_alive = known.is_alive();
            let is_newest = newest_boot_id(peer) == Some(known.boot_id);
            known.silent_ticks = known.silent_ticks.saturating_add(1);
            if was_alive && !(is_newest && known.is_alive()) {
                lost.push(peer);
            }
            is_newest
        });
        lost
    }

    /// Counts a round, and returns the members that are down. `members` has the boot id that the catalogue names for each.
    pub(super) fn count_round(&mut self, members: &BTreeMap<u64, u64>, has_leader: bool) -> BTreeSet<u64> {
        for (&member, &boot_id) in members {
            let silence = self.silences.entry(member).or_default();
            if silence.registered.replace(boot_id) != Some(boot_id) {
                silence.rounds = 0;
            }
        }
        let mut down = BTreeSet::new();
        self.silences.retain(|&peer, silence| {
            silence.rounds = silence.rounds.saturating_add(1);
            if !members.contains_key(&peer) {
                silence.registered = None;
                return silence.rounds < NON_MEMBER_ROUNDS;
            }
            if !has_leader {
                silence.rounds = silence.rounds.min(ROUNDS_WITHOUT_LEADER);
            } else if silence.rounds > DOWN_ROUNDS {
                down.insert(peer);
            }
            true
        });
        down
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_one_peer() -> Liveness {
        let mut liveness = Liveness::default();
        assert!(!liveness.accept_link(1, 70, 0));
        assert!(liveness.record_heartbeat(1));
        liveness
    }

    /// The number of rounds until peer 1, which is registered with boot id 70, is down. `before_round` may report messages.
    fn rounds_until_down(liveness: &mut Liveness, before_round: impl Fn(&mut Liveness)) -> Option<u32> {
        (1..100).find(|_| {
            before_round(liveness);
            liveness.count_round(&[(1, 70)].into(), true).contains(&1)
        })
    }

    #[test]
    fn a_silent_peer_is_lost_once_and_may_come_back() {
        let mut liveness = with_one_peer();
        let lost_at: Vec<_> = (1..30)
            .filter(|_| liveness.count_tick(|_| Some(70)) == [1])
            .collect();
        assert_eq!(lost_at, [SILENT_TICKS]);
        assert!(liveness.record_heartbeat(1));
        assert!(!liveness.record_heartbeat(1));
    }

    #[test]
    fn a_restart_or_a_shutdown_ends_a_peer_at_once_and_a_new_link_does_not() {
        assert_eq!(with_one_peer().count_tick(|_| Some(71)), [1]);
        assert!(with_one_peer().accept_link(1, 71, 1));
        assert!(with_one_peer().record_shutdown(1, 70));
        assert!(!with_one_peer().record_shutdown(1, 69));
        assert!(!with_one_peer().accept_link(1, 70, 1));
    }

    #[test]
    fn a_peer_whose_link_is_dropped_is_lost_at_once_and_needs_a_new_link() {
        let mut liveness = with_one_peer();
        assert!(liveness.drop_link(1, 0));
        assert_eq!((liveness.alive_boot_id(1), liveness.link(1)), (None, None));
        liveness.accept_link(1, 70, 1);
        assert!(liveness.record_heartbeat(1));
        assert!(!liveness.drop_link(1, 0));
        assert_eq!((liveness.alive_boot_id(1), liveness.link(1)), (Some(70), Some(1)));
    }

    #[test]
    fn only_the_registered_process_and_its_accepted_link_keep_a_member_up() {
        let down_after = |message: fn(&mut Liveness)| rounds_until_down(&mut with_one_peer(), message);
        assert_eq!(down_after(|_| {}), Some(DOWN_ROUNDS + 1));
        assert_eq!(down_after(|table| table.record_message(1, 70)), None);
        assert_eq!(
            down_after(|table| table.record_message(1, 71)),
            Some(DOWN_ROUNDS + 1)
        );
        assert_eq!(
            down_after(|table| assert!(table.record_message_on(1, 70, 0))),
            None
        );
        assert_eq!(
            down_after(|table| assert!(!table.record_message_on(1, 70, 5))),
            Some(DOWN_ROUNDS + 1)
        );
    }

    #[test]
    fn members_get_time_to_be_heard_after_the_catalogue_had_no_leader() {
        let mut liveness = Liveness::default();
        assert!((0..100).all(|_| liveness.count_round(&[(1, 70)].into(), false).is_empty()));
        assert_eq!(
            rounds_until_down(&mut liveness, |_| {}),
            Some(DOWN_ROUNDS + 1 - ROUNDS_WITHOUT_LEADER)
        );
        assert!(
            liveness.count_round(&[(1, 71)].into(), true).is_empty(),
            "it has restarted"
        );
    }

    #[test]
    fn a_silent_broker_that_is_not_a_member_is_forgotten() {
        let mut liveness = Liveness::default();
        liveness.record_message(2, 80);
        let forgotten_at = (1..100).find(|_| {
            assert!(liveness.count_round(&BTreeMap::new(), true).is_empty());
            !liveness.remembers(2)
        });
        assert_eq!(forgotten_at, Some(NON_MEMBER_ROUNDS));
    }
}
