//! The audit log and its counters: which clients are accepted, which are refused, and who deletes records. No token is ever passed here, and text from clients
//! is already truncated and escaped.

use std::{
    net::SocketAddr,
    time::{Duration, Instant},
};

use felix_access::{Mode, TokenRefusal};
use felix_wire::{Offset, ShardId, StreamName};
use parking_lot::Mutex;

use super::policy::Action;
use crate::auth::metrics::AccessMetrics;

const TARGET: &str = "felix::audit";
/// Rate limit for log lines, so that unauthenticated clients cannot flood the log.
const MAX_REFUSALS_PER_SECOND: u32 = 10;

/// A request that the rules do not allow.
#[derive(Clone, Copy)]
pub(super) struct Denial<'a> {
    pub(super) stream: &'a StreamName,
    pub(super) action: Action,
    pub(super) reason: &'a str,
}

/// The client that a line is about.
pub(super) struct Subject<'a> {
    pub(super) who: Option<String>,
    pub(super) address: SocketAddr,
    pub(super) agent: &'a str,
}

pub(super) struct Audit {
    metrics: AccessMetrics,
    quota: Mutex<Quota>,
}

impl Audit {
    pub(super) fn new(metrics: AccessMetrics) -> Self {
        Self {
            metrics,
            quota: Mutex::default(),
        }
    }

    pub(super) fn log_mode_change(from: Mode, to: Mode) {
        tracing::info!(target: TARGET, ?from, ?to, "the type of authentication has changed");
    }

    pub(super) fn record_accepted(&self, Subject { who, address, agent }: Subject<'_>) {
        self.metrics.observe_accepted();
        tracing::info!(target: TARGET, who, %address, agent, "a client is accepted");
    }

    /// An accepted client has renewed its token with the same identity. That is counted but not logged.
    pub(super) fn record_renewed(&self) {
        self.metrics.observe_accepted();
    }

    pub(super) fn record_refused(
        &self,
        mode: Mode,
        Subject { who, address, agent }: Subject<'_>,
        refusal: &TokenRefusal,
    ) {
        self.metrics.observe_refused(refusal);
        if self.quota.lock().take(Instant::now()) {
            let result = refusal.kind();
            let reason = refusal.to_string();
            tracing::warn!(target: TARGET, who, %address, agent, result, reason, "a client {} refused", verb(mode));
        }
    }

    pub(super) fn record_other_machine(&self, Subject { address, agent, .. }: Subject<'_>, reason: &str) {
        if self.quota.lock().take(Instant::now()) {
            tracing::warn!(target: TARGET, %address, agent, reason, "a client is refused");
        }
    }

    pub(super) fn record_forbidden(
        &self,
        mode: Mode,
        Subject { who, address, agent }: Subject<'_>,
        Denial {
            stream,
            action,
            reason,
        }: Denial<'_>,
    ) {
        self.metrics.observe_forbidden(action);
        if self.quota.lock().take(Instant::now()) {
            let action = action.name();
            tracing::warn!(target: TARGET, who, %address, agent, %stream, action, reason, "a request {} refused", verb(mode));
        }
    }

    /// `change` says what has happened to the topic, such as `created`.
    pub(super) fn log_managed(
        Subject { who, address, agent }: Subject<'_>,
        stream: &StreamName,
        change: &str,
    ) {
        tracing::info!(target: TARGET, who, %address, agent, %stream, "a topic is {change}");
    }

    /// Logs how many refusals the rate limit has suppressed.
    pub(super) fn flush(&self) {
        let refusals = std::mem::take(&mut self.quota.lock().left_out);
        if refusals > 0 {
            tracing::warn!(target: TARGET, refusals, "further refusals were not logged");
        }
    }
}

/// `who` is the owner of a client's token, if it has one.
pub(crate) fn log_deletion(
    who: Option<&str>,
    agent: &str,
    stream: &StreamName,
    shard: ShardId,
    below: Offset,
) {
    tracing::info!(target: TARGET, who, agent, %stream, %shard, %below, "records are deleted");
}

const fn verb(mode: Mode) -> &'static str {
    match mode {
        Mode::Token => "is",
        Mode::None | Mode::Audit => "would be",
    }
}

/// The state of the rate limit in the current second.
#[derive(Default)]
struct Quota {
    until: Option<Instant>,
    lines: u32,
    left_out: u64,
}

impl Quota {
    /// Takes a line if one is left, and otherwise counts it as left out.
    fn take(&mut self, now: Instant) -> bool {
        if self.until.is_none_or(|until| now >= until) {
            self.until = Some(now + Duration::from_secs(1));
            self.lines = 0;
        }
        let is_left = self.lines < MAX_REFUSALS_PER_SECOND;
        self.lines += u32::from(is_left);
        self.left_out += u64::from(!is_left);
        is_left
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ten_refusals_a_second_are_logged_and_the_rest_is_counted() {
        let mut quota = Quota::default();
        let start = Instant::now();
        let logged = (0..3000).filter(|millis| quota.take(start + Duration::from_millis(*millis)));
        assert_eq!((logged.count(), quota.left_out), (30, 2970));
    }
}
