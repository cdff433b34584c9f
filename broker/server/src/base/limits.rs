//! What happens when a limit is reached, beside the refusal: it is counted, said in the log, and places of clients that are
//! gone are looked for.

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

/// How often the log says that a limit is reached, in seconds.
const SAID_EVERY: u64 = 60;

/// What is known of limits that were reached.
#[derive(Debug)]
pub(crate) struct Limits {
    metrics: Arc<Metrics>,
    clock: Clock,
    /// For each limit, from which uptime on the log says so again, in seconds.
    silent_until: [AtomicU64; Limit::ALL.len()],
    /// Somebody wants a place, and few are left or none.
    room_wanted: Notify,
}

impl Limits {
    pub(crate) fn new(metrics: Arc<Metrics>, clock: Clock) -> Self {
        Self {
            metrics,
            clock,
            silent_until: Default::default(),
            room_wanted: Notify::new(),
        }
    }

    /// Something was refused because a limit was reached.
    pub(crate) fn note_refusal(&self, limit: Limit) {
        self.metrics.observe_limit(limit);
        // Strangers must not make the broker question the clients that it has accepted.
        if !matches!(limit, Limit::Unauthenticated) {
            self.want_room();
        }
        if self.may_say(limit, self.clock.uptime()) {
            tracing::warn!(limit = limit.name(), "the broker is full: {}", advice(limit));
        }
    }

    /// Has clients looked for that are gone and still have places.
    pub(crate) fn want_room(&self) {
        self.room_wanted.notify_one();
    }

    /// Waits until somebody wants a place.
    pub(crate) async fn room_wanted(&self) {
        self.room_wanted.notified().await;
    }

    /// Whether the log has not said so for long enough. If not, this counts as said.
    fn may_say(&self, limit: Limit, uptime: Duration) -> bool {
        let until = &self.silent_until[limit as usize];
        let now = uptime.as_secs();
        let known = until.load(Relaxed);
        // Of several that come here at once one says it.
        now >= known
            && until
                .compare_exchange(known, now + SAID_EVERY, Relaxed, Relaxed)
                .is_ok()
    }
}

/// What is refused, and what can be done about it.
const fn advice(limit: Limit) -> &'static str {
    match limit {
        Limit::Retry => "clients have to show that they receive at their address",
        Limit::Handshakes => {
            "clients that connect have to try again; a larger memory_budget allows more at a time"
        }
        Limit::Connections => {
            "clients are refused; raise max_connections, and memory_budget, which bounds it"
        }
        Limit::Unauthenticated => {
            "connections that have not shown a token yet displace each other; if this lasts, look for who floods the port"
        }
        Limit::Streams => "publishers and subscriptions are refused; raise memory_budget",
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
    fn each_limit_is_said_at_once_and_again_after_a_while() {
        let limits = Limits::new(Arc::default(), Clock::start());
        let said = |limit, seconds| limits.may_say(limit, Duration::from_secs(seconds));
        assert!(said(Limit::Connections, 0) && !said(Limit::Connections, 0));
        assert!(said(Limit::Streams, 1), "one limit does not hide the other");
        assert!(!said(Limit::Connections, SAID_EVERY - 1) && said(Limit::Connections, SAID_EVERY));
    }
}
