//! The failure detector of a connection. It notices that a broker no longer responds, long before QUIC's idle timeout.
//!
//! QUIC retransmits ack-eliciting packets, with backoff, until they are acknowledged. So the detector checks QUIC's counters once
//! a second: if such packets go out and nothing comes in, the broker is gone. Publishers may also wait for a broker while QUIC
//! has nothing to retransmit, because all their data has arrived. The detector then sends a request itself. If the program
//! watches the client's state, the detector also pings a connection on which nothing waits.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use felix_quic::{Connection, ConnectionStats, VarInt};
use felix_wire::StreamName;
use tokio::time::{MissedTickBehavior, interval};

use crate::lock::lock;
use crate::shard_publisher::ShardPublisher;

/// The interval between two checks of the counters.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The broker counts as dead when this many consecutive checks have found an unanswered packet. That takes at least 4 s, in which
/// a busy broker responds. A false positive costs a new connection, and no data.
///
/// A client that publishes notices a failure within 9 s. The first check after the failure may count old datagrams as new ones,
/// the second sends a probe, and these checks follow. QUIC may also need a round trip or two before it sends the probe.
const MAX_UNANSWERED_CHECKS: u32 = 5;

/// All publishers of a client that may be waiting for acknowledgements.
#[derive(Clone, Default)]
pub(crate) struct WaitingPublishers(Arc<Mutex<Vec<Weak<ShardPublisher>>>>);

impl WaitingPublishers {
    /// Registers a publisher until it is dropped.
    pub(crate) fn add(&self, one: Weak<ShardPublisher>) {
        let mut all = lock(&self.0);
        all.retain(|one| one.strong_count() > 0);
        all.push(one);
    }

    /// A stream for which some publisher is waiting.
    fn any(&self) -> Option<StreamName> {
        self.all().iter().find_map(|one| one.waits_for())
    }

    pub(crate) fn unacknowledged_bytes(&self) -> u64 {
        self.all().iter().map(|one| one.unacknowledged_bytes()).sum()
    }

    /// All but those of requesters, in the order of their creation.
    pub(crate) fn of_records(&self) -> Vec<Arc<ShardPublisher>> {
        let mut all = self.all();
        all.retain(|one| !one.sends_requests());
        all
    }

    fn all(&self) -> Vec<Arc<ShardPublisher>> {
        lock(&self.0).iter().filter_map(Weak::upgrade).collect()
    }
}

/// The counters as of the last check.
#[derive(Debug, Default)]
struct FailureDetector {
    /// Datagrams received.
    received: u64,
    /// The number of ack-eliciting frames that had been sent when the last datagram was received.
    ack_eliciting_at_last_receive: u64,
    /// The number of consecutive checks that found an unanswered frame.
    checks: u32,
}

impl FailureDetector {
    /// Judges the connection by the total datagrams received and the total ack-eliciting frames sent.
    fn check(&mut self, received: u64, ack_eliciting: u64) -> Liveness {
        if received != self.received {
            *self = Self {
                received,
                ack_eliciting_at_last_receive: ack_eliciting,
                checks: 0,
            };
            return Liveness::Alive;
        }
        if ack_eliciting == self.ack_eliciting_at_last_receive {
            return Liveness::Idle;
        }
        self.checks += 1;
        if self.checks < MAX_UNANSWERED_CHECKS {
            Liveness::Alive
        } else {
            Liveness::Dead
        }
    }
}

/// The result of a check.
#[derive(Debug, PartialEq)]
enum Liveness {
    /// The broker responds, or still has time to.
    Alive,
    /// Nothing was received, and QUIC has sent nothing that needs an acknowledgement.
    Idle,
    /// The broker does not respond.
    Dead,
}

/// The number of frames that QUIC has sent and the broker must acknowledge. These are data, and requests for an immediate ack,
/// which QUIC repeats when all data is already in flight. MTU probes contain such a request too, but do not count, because they
/// may be lost for good.
fn ack_eliciting(stats: &ConnectionStats) -> u64 {
    let requests = stats.frame_tx.immediate_ack;
    stats.frame_tx.stream + requests.saturating_sub(stats.path.sent_plpmtud_probes)
}

/// Closes a connection whose broker does not respond, and ends with the connection. `probe` sends a request about a stream.
pub(crate) async fn monitor(
    connection: Connection,
    waiting: WaitingPublishers,
    pings_when_idle: Arc<AtomicBool>,
    probe: impl Fn(StreamName),
) {
    let mut detector = FailureDetector::default();
    let mut checks = interval(CHECK_INTERVAL);
    // After a pause of the whole process, do not catch up on checks: the datagrams that arrived meanwhile must be read first.
    checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    // A full TCP socket keeps QUIC from sending, so each check that finds it full counts as a frame that needs an answer.
    let mut found_full = 0;
    let mut pings = 0;
    while connection.close_reason().is_none() {
        checks.tick().await;
        let stats = connection.stats();
        found_full += u64::from(connection.is_socket_full());
        match detector.check(stats.udp_rx.datagrams, ack_eliciting(&stats) + found_full + pings) {
            Liveness::Alive => {}
            Liveness::Idle if pings_when_idle.load(Ordering::Relaxed) => {
                connection.ping();
                pings += 1;
            }
            Liveness::Idle => waiting.any().into_iter().for_each(&probe),
            Liveness::Dead => {
                tracing::debug!(broker = %connection.remote_address(), "the broker does not answer");
                connection.close(VarInt::from_u32(0), b"no answer");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of the check, counted from 1, that finds the broker dead.
    fn dead_at(checks: &[(u64, u64)]) -> Option<usize> {
        let mut detector = FailureDetector::default();
        let dead = checks.iter().position(|(received, ack_eliciting)| {
            detector.check(*received, *ack_eliciting) == Liveness::Dead
        });
        dead.map(|index| index + 1)
    }

    fn stats(stream: u64, immediate_ack: u64, mtu_probes: u64) -> ConnectionStats {
        let mut stats = ConnectionStats::default();
        stats.frame_tx.stream = stream;
        stats.frame_tx.immediate_ack = immediate_ack;
        stats.path.sent_plpmtud_probes = mtu_probes;
        stats
    }

    #[test]
    fn an_unanswered_packet_means_a_dead_broker_but_not_at_once() {
        // QUIC retransmits with backoff.
        assert_eq!(dead_at(&[(5, 5), (5, 6), (5, 7), (5, 7), (5, 8)]), None);
        assert_eq!(
            dead_at(&[(5, 5), (5, 6), (5, 7), (5, 7), (5, 8), (5, 8)]),
            Some(6)
        );
    }

    #[test]
    fn silence_on_both_sides_is_no_failure() {
        assert_eq!(dead_at(&[(5, 5); 20]), None);
    }

    #[test]
    fn any_received_datagram_resets_the_count() {
        let ack_eliciting_at_last_receive = [(5, 5), (5, 6), (5, 7), (5, 8), (5, 9), (6, 9)];
        let checks: Vec<_> = ack_eliciting_at_last_receive
            .into_iter()
            .chain([(6, 10); 4])
            .collect();
        assert_eq!(dead_at(&checks), None);
    }

    #[test]
    fn a_window_full_of_data_hides_nothing() {
        // All data that the window allows is in flight, so QUIC's retransmissions contain no data.
        let sent = [(0, 0), (0, 0), (2, 0), (2, 0), (4, 0), (4, 0), (4, 0)];
        let checks =
            sent.map(|(requests, probes)| (900, ack_eliciting(&stats(4000, 3 + requests, 3 + probes))));
        assert_eq!(dead_at(&checks), Some(7));
    }

    #[test]
    fn lost_probes_for_larger_datagrams_are_no_failure() {
        let checks: Vec<_> = (0..20)
            .map(|probes| (900, ack_eliciting(&stats(40, 1 + probes, probes))))
            .collect();
        assert_eq!(dead_at(&checks), None);
    }
}
