//! Finds dead clients while connections are scarce: decides when to probe a silent client, and when to close its connection. It has
//! no IO and no clock; time is counted in calls of [`Liveness::poll`].

/// Number of polls without a new datagram after which a client is probed.
const SILENT: u32 = 2;
/// Number of silent polls after a probe at which a client counts as dead. If it was only delayed, it reconnects by itself.
const UNANSWERED: u32 = 6;
/// The same for a client with subscriptions, which would miss records. It is as long as a `block` subscriber may stall.
const UNANSWERED_BY_SUBSCRIBER: u32 = 40;
/// Number of polls during which a client is not probed again after it has responded. This limits the cost of idle clients.
const SPARED: u32 = 20;
/// Number of polls that is enough to decide about every client that was connected at the first one.
pub(crate) const ROUND: u32 = 1 + SILENT + UNANSWERED_BY_SUBSCRIBER;

/// The liveness of one client.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Signs {
    /// Number of datagrams that had arrived from it at the last poll.
    datagrams: u64,
    /// Consecutive polls without a new datagram, counted from the probe if there was one.
    silent: u32,
    asked: bool,
    /// Remaining polls during which it is not probed.
    spared: u32,
}

/// What to do about a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Next {
    Nothing,
    /// Send something that it has to acknowledge.
    Ask,
    /// It is dead: close its connection.
    GiveUp,
}

impl Signs {
    /// Decides from the number of datagrams that have arrived so far, and from whether the client has subscriptions.
    pub(super) const fn look(&mut self, datagrams: u64, subscribes: bool) -> Next {
        self.spared = self.spared.saturating_sub(1);
        if datagrams != self.datagrams {
            if self.asked {
                self.spared = SPARED;
            }
            (self.datagrams, self.silent, self.asked) = (datagrams, 0, false);
            return Next::Nothing;
        }
        self.silent += 1;
        if self.asked {
            let most = if subscribes {
                UNANSWERED_BY_SUBSCRIBER
            } else {
                UNANSWERED
            };
            if self.silent >= most {
                return Next::GiveUp;
            }
        } else if self.silent >= SILENT && self.spared == 0 {
            (self.silent, self.asked) = (0, true);
            return Next::Ask;
        }
        Next::Nothing
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how often a client is probed in `polls` polls, and whether it is closed. `received` gives the number of its
    /// datagrams from the number of the poll and of the probes so far.
    fn over(looks: u32, subscribes: bool, come: impl Fn(u32, u32) -> u64) -> (u32, bool) {
        let (mut signs, mut asked) = (Signs::default(), 0);
        for look in 0..looks {
            match signs.look(come(look, asked), subscribes) {
                Next::Nothing => {}
                Next::Ask => asked += 1,
                Next::GiveUp => return (asked, true),
            }
        }
        (asked, false)
    }

    #[test]
    fn a_client_that_is_gone_is_asked_once_and_given_up_within_a_round() {
        assert_eq!(over(ROUND, true, |_, _| 5), (1, true));
        assert_eq!(over(ROUND - 1, true, |_, _| 5), (1, false));
        let without_subscriptions = 1 + SILENT + UNANSWERED;
        assert_eq!(over(without_subscriptions, false, |_, _| 5), (1, true));
        assert_eq!(over(without_subscriptions - 1, false, |_, _| 5), (1, false));
    }

    #[test]
    fn a_quiet_client_that_answers_stays_and_is_asked_seldom() {
        let looks = 10 * SPARED;
        let (asked, lost) = over(looks, false, |_, asked| 5 + u64::from(asked));
        assert!(!lost && (2..=11).contains(&asked), "{asked}");
    }

    #[test]
    fn a_client_that_sends_is_never_asked() {
        assert_eq!(
            over(1000, false, |look, _| 1 + u64::from(look / SILENT)),
            (0, false)
        );
    }
}
