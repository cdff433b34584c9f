//! Which peers are alive. Silence is counted in ticks that this broker has run, so that a pause of its own makes nobody seem dead.
//! Pure.

use std::collections::BTreeMap;

/// A peer that is silent for so many ticks counts as dead.
pub(crate) const SILENT_TICKS: u32 = 9;
/// The silence of a process that is known to have ended.
const ENDED: u32 = u32::MAX;

#[derive(Clone, Copy)]
pub(crate) struct Life {
    pub(crate) run: u64,
    /// Names the only link of the peer that is listened to.
    link: Option<usize>,
    silence: u32,
}

impl Life {
    pub(crate) const fn is_alive(&self) -> bool {
        self.silence < SILENT_TICKS
    }
}

#[derive(Default)]
pub(crate) struct Lives(BTreeMap<u64, Life>);

impl Lives {
    pub(crate) fn get(&self, peer: u64) -> Option<Life> {
        self.0.get(&peer).copied()
    }

    pub(crate) fn link(&self, peer: u64) -> Option<usize> {
        self.get(peer)?.link
    }

    /// Listens to this link of a peer from now on. Returns whether that ends a process that seemed alive.
    pub(crate) fn begin(&mut self, peer: u64, run: u64, link: usize) -> bool {
        let unheard = Life {
            run,
            link: Some(link),
            silence: ENDED,
        };
        let life = self.0.entry(peer).or_insert(unheard);
        life.link = Some(link);
        life.run != run && std::mem::replace(life, unheard).is_alive()
    }

    /// Notes a pulse, and returns whether the peer had seemed dead.
    pub(crate) fn hear(&mut self, peer: u64) -> bool {
        self.0
            .get_mut(&peer)
            .is_some_and(|life| std::mem::take(&mut life.silence) >= SILENT_TICKS)
    }

    /// Notes a goodbye, and returns whether the peer had seemed alive.
    pub(crate) fn end(&mut self, peer: u64, run: u64) -> bool {
        let life = self.0.get_mut(&peer).filter(|life| life.run == run);
        life.is_some_and(|life| std::mem::replace(&mut life.silence, ENDED) < SILENT_TICKS)
    }

    /// Stops listening to this link of a peer, unless it has a newer one. Returns whether the peer is lost by that.
    pub(crate) fn give_up(&mut self, peer: u64, link: usize) -> bool {
        self.0.get_mut(&peer).is_some_and(|life| {
            life.link.take_if(|known| *known == link).is_some()
                && std::mem::replace(&mut life.silence, ENDED) < SILENT_TICKS
        })
    }

    /// Counts a tick, and returns the peers that are lost with it. `greeted` gives the run of a peer's latest greeting.
    pub(crate) fn tick(&mut self, greeted: impl Fn(u64) -> Option<u64>) -> Vec<u64> {
        let mut lost = Vec::new();
        self.0.retain(|&peer, life| {
            let (was_alive, runs) = (life.is_alive(), greeted(peer) == Some(life.run));
            life.silence = life.silence.saturating_add(1);
            if was_alive && !(runs && life.is_alive()) {
                lost.push(peer);
            }
            runs
        });
        lost
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_one_peer() -> Lives {
        let mut lives = Lives::default();
        assert!(!lives.begin(1, 70, 0));
        assert!(lives.hear(1));
        lives
    }

    #[test]
    fn a_silent_peer_is_lost_once_and_may_come_back() {
        let mut lives = with_one_peer();
        let lost_at: Vec<_> = (1..30).filter(|_| lives.tick(|_| Some(70)) == [1]).collect();
        assert_eq!(lost_at, [SILENT_TICKS]);
        assert!(lives.hear(1));
        assert!(!lives.hear(1));
    }

    #[test]
    fn a_restart_or_a_goodbye_ends_a_life_at_once_and_a_new_link_does_not() {
        assert_eq!(with_one_peer().tick(|_| Some(71)), [1]);
        assert!(with_one_peer().begin(1, 71, 1));
        assert!(with_one_peer().end(1, 70));
        assert!(!with_one_peer().end(1, 69));
        assert!(!with_one_peer().begin(1, 70, 1));
    }

    #[test]
    fn a_peer_that_is_given_up_is_lost_at_once_and_needs_a_new_link() {
        let mut lives = with_one_peer();
        assert!(lives.give_up(1, 0));
        assert!(!lives.get(1).unwrap().is_alive() && lives.link(1).is_none());
        lives.begin(1, 70, 1);
        assert!(lives.hear(1));
        assert!(!lives.give_up(1, 0));
        assert!(lives.get(1).unwrap().is_alive() && lives.link(1) == Some(1));
    }
}
