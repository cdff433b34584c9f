//! Decides when to acknowledge before the peer's threshold is reached. It has no IO and no clock.
//!
//! After losses, the peer's congestion window holds fewer packets than that threshold. Each flight would then wait for the
//! acknowledgement's timer, which takes many round trips of a short path. Such a flight ends with a full datagram, whereas a message
//! nearly always ends with a shorter one.

use std::ops::Range;
use std::time::{Duration, Instant};

/// Every path of QUIC carries datagrams of this size, so a smaller one is not full.
const MIN_FULL_BYTES: usize = 1200;
/// An early acknowledgement counts against this side's congestion window, so only a few may be in flight.
const MAX_PER_ROUND_TRIP: u32 = 4;
/// A peer that is silent for this long after a full datagram has probably waited for the timer. It is below the timer's delay, which
/// counts from the first packet of a flight.
const STALL: Duration = Duration::from_millis(1);
/// How long after a stall acknowledgements are early. They cost processor time on a good path without GRO, and one stall in this
/// time costs a bad path about 1 %.
const EARLY_FOR: Duration = Duration::from_millis(250);

/// The recent pattern of the datagrams that a connection receives over UDP.
#[derive(Default)]
pub(crate) struct EarlyAck {
    /// The size of the last datagram, unless it is acknowledged.
    last_datagram_bytes: Option<usize>,
    /// When that datagram arrived, if it is a full one.
    full_datagram_at: Option<Instant>,
    /// When the next early acknowledgement may be sent.
    allowed: Option<Range<Instant>>,
}

impl EarlyAck {
    /// A GRO batch of `bytes` has arrived. All its datagrams but the last have `stride` bytes.
    pub(crate) fn record_received(&mut self, now: Instant, bytes: usize, stride: usize) {
        let (previous, last) = if (1..bytes).contains(&stride) {
            (Some(stride), (bytes - 1) % stride + 1)
        } else {
            (self.last_datagram_bytes, bytes)
        };
        // The peer's MTU is unknown, so a datagram counts as full if it is no shorter than the one before it.
        let is_full = previous.is_some_and(|previous| last >= previous.max(MIN_FULL_BYTES));
        self.full_datagram_at = is_full.then_some(now);
        self.last_datagram_bytes = Some(last);
    }

    /// A packet was sent. QUIC adds an acknowledgement to each one that has room for it.
    pub(crate) fn record_sent(&mut self, now: Instant) {
        self.last_datagram_bytes = None;
        if self.full_datagram_at.take().is_some_and(|at| now >= at + STALL) {
            let start = self.allowed.as_ref().map_or(now, |allowed| allowed.start);
            self.allowed = Some(start..now + EARLY_FOR);
        }
    }

    /// Returns whether to acknowledge now, and if so counts that as done.
    pub(crate) fn take_due(&mut self, now: Instant, round_trip: Duration) -> bool {
        if let Some(allowed) = &mut self.allowed
            && allowed.contains(&now)
            && self.full_datagram_at.is_some()
        {
            allowed.start = now + round_trip / MAX_PER_ROUND_TRIP;
            self.record_sent(now);
            return true;
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FULL: usize = 1452;
    const ROUND_TRIP: Duration = Duration::from_millis(40);

    /// The state after a flight that has waited for its acknowledgement, and the time.
    fn after_waiting(time: Duration) -> (EarlyAck, Instant) {
        let start = Instant::now();
        let mut ack = EarlyAck::default();
        ack.record_received(start, 12 * FULL, FULL);
        ack.record_sent(start + time);
        (ack, start + time)
    }

    fn is_due_after(gro_batches: &[usize]) -> bool {
        let (mut ack, now) = after_waiting(STALL);
        for &bytes in gro_batches {
            ack.record_received(now, bytes, bytes.min(FULL));
        }
        ack.take_due(now, ROUND_TRIP)
    }

    #[test]
    fn a_flight_that_the_window_has_cut_is_acknowledged_with_and_without_gro() {
        assert!(is_due_after(&[12 * FULL]));
        assert!(is_due_after(&[FULL, FULL]));
        assert!(is_due_after(&[50, 1200, 1200]));
    }

    #[test]
    fn whole_messages_cause_no_early_acknowledgement() {
        assert!(!is_due_after(&[0]));
        assert!(!is_due_after(&[300; 15]));
        assert!(!is_due_after(&[1300]));
        assert!(!is_due_after(&[3 * FULL + 1300]));
        assert!(!is_due_after(&[FULL, FULL, 1300]));
    }

    #[test]
    fn acknowledgements_are_early_only_for_a_while_after_a_stall() {
        for (waited, later, is_due) in [
            (STALL / 2, Duration::ZERO, false),
            (STALL, EARLY_FOR / 2, true),
            (STALL, EARLY_FOR, false),
        ] {
            let (mut ack, now) = after_waiting(waited);
            ack.record_received(now + later, 12 * FULL, FULL);
            assert_eq!(ack.take_due(now + later, ROUND_TRIP), is_due);
        }
    }

    #[test]
    fn another_packet_replaces_the_early_acknowledgement() {
        let (mut ack, now) = after_waiting(STALL);
        ack.record_received(now, 45 * FULL, FULL);
        ack.record_sent(now);
        assert!(!ack.take_due(now, ROUND_TRIP));
    }

    #[test]
    fn a_long_path_gets_only_a_few_in_each_round_trip() {
        let (mut ack, start) = after_waiting(STALL);
        let mut sent = 0;
        for step in 0..100 {
            let now = start + ROUND_TRIP * step / 100;
            ack.record_received(now, 2 * FULL, FULL);
            sent += u32::from(ack.take_due(now, ROUND_TRIP));
        }
        assert_eq!(sent, MAX_PER_ROUND_TRIP);
    }
}
