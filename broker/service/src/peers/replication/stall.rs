//! Decides when a TCP connection for records is pinged, and when it counts as stalled. It is pure, and counts time in ticks.

/// A connection has stalled if a ping gets no acknowledgement for this many ticks. That lets TCP retransmit a packet once after its
/// timeout of 200 ms, and is over sooner than a failover.
const STALLED_TICKS: u32 = 5;
/// An idle connection is pinged at this interval, so that a new leader seldom meets a stall that nobody has noticed.
const IDLE_TICKS: u32 = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Wait,
    Ping,
    Stalled,
}

#[derive(Clone, Default)]
pub(super) struct StallDetector {
    acks: u64,
    since_ping: u32,
    is_unanswered: bool,
}

impl StallDetector {
    /// `acks` counts the acknowledgements that QUIC has received, and `has_sent` says whether messages were sent since the last tick.
    pub(super) fn tick(&mut self, acks: u64, has_sent: bool) -> Verdict {
        self.is_unanswered &= std::mem::replace(&mut self.acks, acks) == acks;
        self.since_ping += 1;
        if self.is_unanswered && self.since_ping >= STALLED_TICKS {
            Verdict::Stalled
        } else if !self.is_unanswered && (has_sent || self.since_ping >= IDLE_TICKS) {
            self.since_ping = 0;
            self.is_unanswered = true;
            Verdict::Ping
        } else {
            Verdict::Wait
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The ticks with a ping, and the one with the stall, if pings from the tick `cut` on get no acknowledgement.
    fn run(is_busy: bool, cut: u32) -> (Vec<u32>, Option<u32>) {
        let mut detector = StallDetector::default();
        let mut pings = Vec::new();
        let stalled = (1..40).find(|tick| {
            let acks = pings.iter().filter(|ping| **ping < cut).count();
            let verdict = detector.tick(acks as u64, is_busy);
            pings.extend((verdict == Verdict::Ping).then_some(*tick));
            verdict == Verdict::Stalled
        });
        (pings, stalled)
    }

    #[test]
    fn a_busy_connection_stalls_half_a_second_after_its_cut() {
        assert_eq!(run(true, 3), (vec![1, 2, 3], Some(8)));
        assert_eq!(run(true, 99).1, None);
    }

    #[test]
    fn an_idle_connection_is_pinged_once_a_second() {
        assert_eq!(run(false, 99), (vec![10, 20, 30], None));
        assert_eq!(run(false, 11), (vec![10, 20], Some(25)));
    }
}
