//! Finds dead clients while connections are scarce: decides when to probe a silent client, and when to close its connection. It has
//! no IO and no clock; time is counted in calls of [`Liveness::poll`].

/// Number of polls without a new datagram after which a client is probed.
const PROBE_AFTER: u32 = 2;
/// Number of silent polls after a probe at which a client counts as dead. If it was only delayed, it reconnects by itself.
const DEAD_AFTER: u32 = 6;
/// The same for a client with subscriptions, which would miss records. It is as long as a `block` subscriber may stall.
const SUBSCRIBER_DEAD_AFTER: u32 = 40;
/// Number of polls during which a client is not probed again after it has responded. This limits the cost of idle clients.
const PROBE_PAUSE: u32 = 20;
/// Number of polls that is enough to decide about every client that was connected at the first one.
pub const ROUND: u32 = 1 + PROBE_AFTER + SUBSCRIBER_DEAD_AFTER;

/// The liveness of one client.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Liveness {
    /// Number of datagrams that had arrived from it at the last poll.
    datagrams: u64,
    /// Consecutive polls without a new datagram, counted from the probe if there was one.
    silent: u32,
    probed: bool,
    /// Remaining polls during which it is not probed.
    pause: u32,
}

/// What to do about a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ProbeAction {
    Nothing,
    /// Send something that it has to acknowledge.
    Probe,
    /// It is dead: close its connection.
    Close,
}

impl Liveness {
    /// Decides from the number of datagrams that have arrived so far, and from whether the client has subscriptions.
    pub(super) const fn poll(&mut self, datagrams: u64, subscribes: bool) -> ProbeAction {
        self.pause = self.pause.saturating_sub(1);
        if datagrams != self.datagrams {
            if self.probed {
                self.pause = PROBE_PAUSE;
            }
            self.datagrams = datagrams;
            self.silent = 0;
            self.probed = false;
            return ProbeAction::Nothing;
        }
        self.silent += 1;
        if self.probed {
            let limit = if subscribes {
                SUBSCRIBER_DEAD_AFTER
            } else {
                DEAD_AFTER
            };
            if self.silent >= limit {
                return ProbeAction::Close;
            }
        } else if self.silent >= PROBE_AFTER && self.pause == 0 {
            self.silent = 0;
            self.probed = true;
            return ProbeAction::Probe;
        }
        ProbeAction::Nothing
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how often a client is probed in `polls` polls, and whether it is closed. `received` gives the number of its
    /// datagrams from the number of the poll and of the probes so far.
    fn over(polls: u32, subscribes: bool, received: impl Fn(u32, u32) -> u64) -> (u32, bool) {
        let mut liveness = Liveness::default();
        let mut probed = 0;
        for poll in 0..polls {
            match liveness.poll(received(poll, probed), subscribes) {
                ProbeAction::Nothing => {}
                ProbeAction::Probe => probed += 1,
                ProbeAction::Close => return (probed, true),
            }
        }
        (probed, false)
    }

    #[test]
    fn a_dead_client_is_probed_once_and_closed_within_a_round() {
        assert_eq!(over(ROUND, true, |_, _| 5), (1, true));
        assert_eq!(over(ROUND - 1, true, |_, _| 5), (1, false));
        let without_subscriptions = 1 + PROBE_AFTER + DEAD_AFTER;
        assert_eq!(over(without_subscriptions, false, |_, _| 5), (1, true));
        assert_eq!(over(without_subscriptions - 1, false, |_, _| 5), (1, false));
    }

    #[test]
    fn an_idle_client_that_responds_stays_and_is_probed_seldom() {
        let polls = 10 * PROBE_PAUSE;
        let (probed, lost) = over(polls, false, |_, probed| 5 + u64::from(probed));
        assert!(!lost && (2..=11).contains(&probed), "{probed}");
    }

    #[test]
    fn a_client_that_sends_is_never_probed() {
        assert_eq!(
            over(1000, false, |poll, _| 1 + u64::from(poll / PROBE_AFTER)),
            (0, false)
        );
    }
}
