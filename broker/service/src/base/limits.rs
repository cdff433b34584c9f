//! What happens besides the refusal when a limit is reached: it is counted and logged, and a search starts for vanished clients that
//! still hold permits.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use tokio::sync::Notify;

use crate::base::{
    clock::Clock,
    metrics::{Limit, Metrics},
};

/// Minimum time between two log lines about the same limit.
const LOG_INTERVAL_SECONDS: u64 = 60;

/// A refused client counts as waiting for this long, which is enough to find every client that has vanished.
const WAITING_SECONDS: u64 = 30;

/// Counts and logs the limits that were reached.
#[derive(Debug)]
pub struct Limits {
    metrics: Arc<Metrics>,
    clock: Clock,
    /// For each limit, the uptime in seconds from which it is logged again.
    silent_until: [AtomicU64; Limit::ALL.len()],
    /// The uptime in seconds until which a client waits for a permit that a connection holds.
    waiting_until: AtomicU64,
    /// Notified when a client needs a permit and few or none are left.
    reclaim_requested: Notify,
    connection_refused: Notify,
}

impl Limits {
    pub(crate) fn new(metrics: Arc<Metrics>, clock: Clock) -> Self {
        Self {
            metrics,
            clock,
            silent_until: Default::default(),
            waiting_until: AtomicU64::new(0),
            reclaim_requested: Notify::new(),
            connection_refused: Notify::new(),
        }
    }

    /// Something was refused because a limit was reached.
    pub fn record_refusal(&self, limit: Limit) {
        self.record_refusal_with(limit, advice(limit));
    }

    /// Like [`Self::record_refusal`], with advice that fits this refusal better than the limit's own.
    pub fn record_refusal_with(&self, limit: Limit, advice: &str) {
        self.metrics.observe_limit(limit);
        // Closing a connection frees no handshake, and unauthenticated clients must not be able to make the broker probe its accepted ones.
        // A client that is not forwarded goes to the leader instead.
        if !matches!(
            limit,
            Limit::Handshakes | Limit::Unauthenticated | Limit::Forwarding
        ) {
            let until = self.clock.uptime().as_secs() + WAITING_SECONDS;
            self.waiting_until.store(until, Relaxed);
            self.request_reclaim();
        }
        if matches!(limit, Limit::Connections | Limit::TcpSockets) {
            self.connection_refused.notify_waiters();
        }
        if self.claim_log_line(limit, self.clock.uptime()) {
            tracing::warn!(limit = limit.name(), "the broker is full: {advice}");
        }
    }

    /// Whether a client was lately refused a permit that a vanished one may hold.
    pub fn has_refused_lately(&self) -> bool {
        self.clock.uptime().as_secs() < self.waiting_until.load(Relaxed)
    }

    /// Triggers the search for vanished clients that still hold permits.
    pub fn request_reclaim(&self) {
        self.reclaim_requested.notify_one();
    }

    /// Waits until that search is triggered.
    pub async fn reclaim_requested(&self) {
        self.reclaim_requested.notified().await;
    }

    /// Waits until a client is refused because the broker has no room for its connection.
    pub async fn connection_refused(&self) {
        self.connection_refused.notified().await;
    }

    /// Whether a line about this limit is due. If so, the caller must log it, and the next one is due an interval later.
    fn claim_log_line(&self, limit: Limit, uptime: Duration) -> bool {
        let until = &self.silent_until[limit as usize];
        let now = uptime.as_secs();
        let known = until.load(Relaxed);
        // Only one of several concurrent callers wins.
        now >= known
            && until
                .compare_exchange(known, now + LOG_INTERVAL_SECONDS, Relaxed, Relaxed)
                .is_ok()
    }
}

/// What is refused, and what can be done about it.
const fn advice(limit: Limit) -> &'static str {
    match limit {
        Limit::Retry => "clients have to validate their address with a QUIC Retry",
        Limit::Handshakes => {
            "clients that connect have to try again; if this lasts, give the broker more processor time, or a larger memory_budget"
        }
        Limit::Connections => {
            "clients are refused; raise max_connections, or raise memory_budget or set many_connections if memory allows fewer"
        }
        Limit::ConnectionsPerIdentity => {
            "further clients of an identity are refused; close some of its connections, or raise limits.connectionsPerIdentity"
        }
        Limit::TcpSockets => {
            "Felix's clients over TCP are refused; raise the memory limit, set many_connections, or connect over UDP, which needs a third of the memory"
        }
        Limit::Unauthenticated => {
            "connections that have not shown a token yet, or over TCP their hello, displace each other; if this lasts, look for who floods the port"
        }
        Limit::KafkaGroups => {
            "groups, members or commits of Kafka's clients are refused; delete groups that nobody needs, or raise memory_budget"
        }
        Limit::Forwarding => {
            "clients are sent to the leaders instead of being forwarded; if this lasts, let them reach every broker, or raise memory_budget"
        }
        Limit::Streams => {
            "publishers and subscriptions are refused; raise memory_budget, or set many_connections"
        }
        Limit::Publishers => {
            "publishers are refused; close those that are not needed, or use another cluster"
        }
        Limit::Subscriptions => {
            "subscriptions are refused; close those that are not needed, or use another cluster"
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crowd_that_waits_for_its_handshakes_is_no_reason_to_close_silent_clients() {
        let limits = Limits::new(Arc::default(), Clock::start());
        limits.request_reclaim();
        limits.record_refusal(Limit::Handshakes);
        limits.record_refusal(Limit::Unauthenticated);
        assert!(!limits.has_refused_lately());
        limits.record_refusal(Limit::Connections);
        assert!(limits.has_refused_lately());
    }

    #[test]
    fn each_limit_is_logged_at_once_and_again_after_a_while() {
        let limits = Limits::new(Arc::default(), Clock::start());
        let logs = |limit, seconds| limits.claim_log_line(limit, Duration::from_secs(seconds));
        assert!(logs(Limit::Connections, 0) && !logs(Limit::Connections, 0));
        assert!(logs(Limit::Streams, 1), "one limit does not hide the other");
        assert!(
            !logs(Limit::Connections, LOG_INTERVAL_SECONDS - 1)
                && logs(Limit::Connections, LOG_INTERVAL_SECONDS)
        );
    }
}
