//! Notices that a broker no longer answers, long before QUIC gives the connection up for its silence.
//!
//! QUIC repeats what asks for an answer until one comes, ever more seldom. So the watch looks at QUIC's counters once a second:
//! a connection on which questions go out and nothing comes in has lost its broker. Where publishers wait for a broker that QUIC
//! has nothing to ask, because all their data has arrived, the watch asks something itself.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use felix_quic::{Connection, ConnectionStats, VarInt};
use felix_wire::StreamName;
use tokio::time::{MissedTickBehavior, interval};

/// Time between two looks at the counters.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The broker is dead when so many looks in a row have found an unanswered question. That takes at least 4 s, in which a busy
/// broker answers. If the broker was alive all the same, the mistake costs a new connection and no data.
///
/// A client that publishes notices within 9 s: the first look after the loss may take old answers for new ones, the second one
/// asks, these follow, and QUIC may need a round trip or two before it sends the question.
const MAX_UNANSWERED_CHECKS: u32 = 5;

/// Whoever waits for answers of the broker.
pub(crate) trait Waiting: Send + Sync {
    /// The stream whose broker is waited for, if any is.
    fn waits_for(&self) -> Option<StreamName>;
}

/// All who may wait for answers on a client's connection.
#[derive(Clone, Default)]
pub(crate) struct AllWaiting(Arc<Mutex<Vec<Weak<dyn Waiting>>>>);

impl AllWaiting {
    /// Adds one until it is dropped.
    pub(crate) fn add(&self, one: Weak<dyn Waiting>) {
        let mut all = self.lock();
        all.retain(|one| one.strong_count() > 0);
        all.push(one);
    }

    /// A stream whose broker is waited for.
    fn any(&self) -> Option<StreamName> {
        let all: Vec<_> = self.lock().iter().filter_map(Weak::upgrade).collect();
        all.iter().find_map(|one| one.waits_for())
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Weak<dyn Waiting>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// What the watch found when it looked last.
#[derive(Debug, Default)]
struct FailureDetector {
    /// Datagrams received.
    received: u64,
    /// Questions that had been sent when something was received last.
    ack_eliciting_at_last_receive: u64,
    /// Looks in a row that found an unanswered question.
    checks: u32,
}

impl FailureDetector {
    /// Takes how many datagrams were received and how many questions were sent so far.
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

/// What a look has found.
#[derive(Debug, PartialEq)]
enum Liveness {
    /// The broker answers, or still has time to.
    Alive,
    /// Nothing was received, and QUIC has not asked for anything.
    Idle,
    /// The broker does not answer.
    Dead,
}

/// How often QUIC has sent something that the broker must answer: data, and requests for an acknowledgement, which is what it
/// repeats where all data is under way already. Probes for larger datagrams contain such a request too, but may get lost for good.
fn ack_eliciting(stats: &ConnectionStats) -> u64 {
    let requests = stats.frame_tx.immediate_ack;
    stats.frame_tx.stream + requests.saturating_sub(stats.path.sent_plpmtud_probes)
}

/// Closes a connection whose broker does not answer. Ends with the connection. `probe` sends a question about a stream.
pub(crate) async fn monitor(connection: Connection, waiting: AllWaiting, probe: impl Fn(StreamName)) {
    let mut detector = FailureDetector::default();
    let mut checks = interval(CHECK_INTERVAL);
    // When the whole process has paused, it first reads what has arrived meanwhile.
    checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while connection.close_reason().is_none() {
        checks.tick().await;
        let stats = connection.stats();
        match detector.check(stats.udp_rx.datagrams, ack_eliciting(&stats)) {
            Liveness::Alive => {}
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

    /// The look, counted from 1, that finds the broker dead.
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
        // QUIC repeats the question ever more seldom.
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
        // All data that the window allows is under way, so what QUIC repeats has no data in it.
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
