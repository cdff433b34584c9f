//! Decides since when a broker counts as cut off when it loses the catalogue's leader.

use std::time::Duration;

/// A round that takes so long was a pause of this broker, in which it may have been replaced.
const LONG_ROUND: Duration = Duration::from_secs(3);
/// A pause is forgotten after so many ordinary rounds.
const ROUNDS_TO_FORGET: u32 = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CutOff {
    JustNow,
    /// The broker was paused before, so all records that it has taken since may be abandoned too.
    SinceAPause,
}

#[derive(Default)]
pub(super) struct LeaderWatch {
    had_leader: bool,
    /// For so many more rounds the last pause counts.
    rounds_to_forget: u32,
}

impl LeaderWatch {
    /// Counts a round that `took` so long. If the leader was lost in it, returns since when the broker is cut off.
    pub(super) fn count_round(&mut self, took: Duration, has_leader: bool) -> Option<CutOff> {
        self.rounds_to_forget = if took >= LONG_ROUND {
            ROUNDS_TO_FORGET
        } else {
            self.rounds_to_forget.saturating_sub(1)
        };
        let has_lost_it = std::mem::replace(&mut self.had_leader, has_leader) && !has_leader;
        has_lost_it.then_some(if self.rounds_to_forget == 0 {
            CutOff::JustNow
        } else {
            CutOff::SinceAPause
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROUND: Duration = Duration::from_millis(500);

    #[test]
    fn each_loss_is_told_once() {
        let mut watch = LeaderWatch::default();
        assert_eq!(
            [false, true, false, false].map(|has_leader| watch.count_round(ROUND, has_leader)),
            [None, None, Some(CutOff::JustNow), None]
        );
    }

    #[test]
    fn a_loss_soon_after_a_pause_counts_from_the_pause() {
        for (rounds, since) in [(19, CutOff::SinceAPause), (20, CutOff::JustNow)] {
            let mut watch = LeaderWatch::default();
            watch.count_round(LONG_ROUND, true);
            (1..rounds).for_each(|_| assert_eq!(watch.count_round(ROUND, true), None));
            assert_eq!(watch.count_round(ROUND, false), Some(since));
        }
    }
}
