//! When a broker loses the catalogue's leader, this decides since when it has been isolated. Records that its memory shards accept from
//! then on may be lost. Pure.

use std::time::Duration;

/// A round that takes this long means that this broker was paused, and may have been replaced meanwhile.
const LONG_ROUND: Duration = Duration::from_secs(3);
/// A pause is forgotten after this many ordinary rounds.
const ROUNDS_TO_FORGET: u32 = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Isolated {
    JustNow,
    /// The broker was paused shortly before, so the records that it has accepted since that pause may be lost too.
    SinceAPause,
}

#[derive(Default)]
pub(super) struct LeaderWatch {
    had_leader: bool,
    /// The number of rounds for which the last pause still counts.
    rounds_to_forget: u32,
}

impl LeaderWatch {
    /// Counts a round of the duration `took`. If the leader was lost in it, returns since when the broker is isolated.
    pub(super) fn count_round(&mut self, took: Duration, has_leader: bool) -> Option<Isolated> {
        self.rounds_to_forget = if took >= LONG_ROUND {
            ROUNDS_TO_FORGET
        } else {
            self.rounds_to_forget.saturating_sub(1)
        };
        let has_lost_it = std::mem::replace(&mut self.had_leader, has_leader) && !has_leader;
        has_lost_it.then_some(if self.rounds_to_forget == 0 {
            Isolated::JustNow
        } else {
            Isolated::SinceAPause
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROUND: Duration = Duration::from_millis(500);

    #[test]
    fn each_loss_is_reported_once() {
        let mut watch = LeaderWatch::default();
        assert_eq!(
            [false, true, false, false].map(|has_leader| watch.count_round(ROUND, has_leader)),
            [None, None, Some(Isolated::JustNow), None]
        );
    }

    #[test]
    fn a_loss_soon_after_a_pause_counts_from_the_pause() {
        for (rounds, since) in [(19, Isolated::SinceAPause), (20, Isolated::JustNow)] {
            let mut watch = LeaderWatch::default();
            watch.count_round(LONG_ROUND, true);
            (1..rounds).for_each(|_| assert_eq!(watch.count_round(ROUND, true), None));
            assert_eq!(watch.count_round(ROUND, false), Some(since));
        }
    }
}
