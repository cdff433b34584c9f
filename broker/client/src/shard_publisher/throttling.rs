//! What a shard's publisher does with the broker's notices about the rate limit. The outbox does the pacing.

use std::time::{Duration, Instant};

use felix_wire::Skipped;

use super::{ShardPublisher, State};
use crate::outbox::Next;

/// A publisher counts as throttled for this long after a notice. The broker repeats its notice each second.
const THROTTLED_FOR: Duration = Duration::from_secs(3);

/// What the broker has said about the rate limit.
#[derive(Default)]
pub(super) struct Throttling {
    /// The limit that the broker has announced, in bytes a second.
    announced: Option<u64>,
    /// The limit in the last notice of a delay, and when that came.
    notice: Option<(u64, Instant)>,
}

impl Throttling {
    /// Whether the broker has announced a limit.
    pub(super) const fn has_limit(&self) -> bool {
        self.announced.is_some()
    }

    /// The limit in bytes a second, if it delays the publisher.
    pub(super) fn throttled(&self, now: Instant) -> Option<u64> {
        let (bytes_per_second, since) = self.notice?;
        (now < since + THROTTLED_FOR).then_some(bytes_per_second)
    }
}

impl State {
    /// Passes the limit on to the outbox, and forgets a notice that is too old.
    fn update_pacing(&mut self, now: Instant) {
        let throttled = self.throttling.throttled(now);
        if throttled.is_none() {
            self.throttling.notice = None;
        }
        let limit = self.throttling.announced.or(throttled);
        self.outbox.set_rate_limit(limit, throttled.is_some());
    }
}

impl ShardPublisher {
    /// See [`Publisher::throttled`](crate::Publisher::throttled).
    pub(crate) fn throttled(&self) -> Option<u64> {
        self.lock().throttling.throttled(Instant::now())
    }

    pub(super) fn record_throttled(&self, bytes_per_second: u64) {
        if self.throttled() != Some(bytes_per_second) {
            let stream = self.destination.stream.as_str();
            let shard = self.destination.shard.0;
            tracing::warn!(
                stream,
                shard,
                bytes_per_second,
                "the stream's rate limit slows the publisher down"
            );
        }
        let mut state = self.lock();
        let now = Instant::now();
        state.throttling.notice = Some((bytes_per_second, now));
        state.update_pacing(now);
        // Its records no longer count in the send window.
        self.unlock_and_wake(state);
    }

    /// Adopts the limit that the broker has announced.
    pub(super) fn change_rate_limit(&self, announced: Option<u64>) {
        let mut state = self.lock();
        if state.throttling.announced.is_some() && announced.is_none() {
            // The limit is lifted.
            state.throttling.notice = None;
        }
        state.throttling.announced = announced;
        state.update_pacing(Instant::now());
        // The outbox may hold more now.
        self.unlock_and_wake(state);
    }

    pub(super) fn handle_skipped(&self, skipped: Skipped) -> Next {
        self.record_throttled(skipped.bytes_per_second);
        self.lock().outbox.skipped(skipped.unanswered as usize)
    }

    pub(super) fn handle_reserved(&self) -> Next {
        let mut state = self.lock();
        // A batch that fails again and again must time out, although each attempt gets its reservation.
        if !state.outbox.is_retrying() {
            self.record_progress(&mut state);
        }
        state.outbox.reserved()
    }

    /// Records that the broker has let batches in. If the limit delays the others, that is back pressure and no failure, so their
    /// timeouts begin again. Those of requests do not, because nobody would wait for the replies.
    pub(super) fn record_progress(&self, state: &mut State) {
        if state.throttling.notice.is_some() {
            let now = Instant::now();
            if self.destination.request_timeout.is_none() {
                state.outbox.restart_timeouts(now);
            }
            state.update_pacing(now);
        }
    }
}
