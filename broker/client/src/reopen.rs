//! What subscriptions and members of groups have in common when they open a shard again: the failures, and the pauses.

use std::time::{Duration, Instant};

use felix_wire::{ErrorCode, ErrorKind, ShardId, StreamName};

use crate::backoff::Backoff;
use crate::error::{ConnectError, MetadataError, SubscribeError};
use crate::frames::ReadEnd;
use crate::layout::{CountChange, Layout};
use crate::link::Links;
use crate::route::OpenError;

/// A subscription that has been open for this long is reopened without a pause when it ends.
const STABLE_AFTER: Duration = Duration::from_secs(2);

/// The backoff for a subscription that keeps ending soon after it was opened. The caller passes in the time.
pub(crate) struct ReopenBackoff {
    begun: Instant,
    short: Backoff,
}

impl ReopenBackoff {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            begun: now,
            short: Backoff::default(),
        }
    }

    pub(crate) fn begin(&mut self, now: Instant) {
        self.begun = now;
    }

    /// Returns the pause before the subscription is reopened. Deliveries do not reset the backoff, because a broker may end it
    /// after one batch each time.
    pub(crate) fn end(&mut self, now: Instant) -> Duration {
        if now.duration_since(self.begun) < STABLE_AFTER {
            return self.short.next_pause();
        }
        self.short.reset();
        Duration::ZERO
    }
}

/// Why an attempt to open failed, or a QUIC stream ended.
pub(crate) enum OpenFailure {
    /// The connection or the QUIC stream broke.
    Transient,
    /// The broker refused.
    Broker { code: ErrorCode, message: String },
    /// Another attempt would fail too.
    Final(SubscribeError),
}

impl From<ConnectError> for OpenFailure {
    fn from(error: ConnectError) -> Self {
        Self::Final(error.into())
    }
}

impl OpenError for OpenFailure {
    fn is_not_leader(&self) -> bool {
        matches!(self, Self::Broker { code, .. } if *code == ErrorCode::NotLeader)
    }
}

impl From<ReadEnd> for OpenFailure {
    fn from(end: ReadEnd) -> Self {
        match end {
            ReadEnd::Finished | ReadEnd::Lost(_) => Self::Transient,
            ReadEnd::Reset(code) => Self::Broker {
                code,
                message: String::new(),
            },
            ReadEnd::Broken(error) => Self::Final(SubscribeError::Damaged {
                reason: error.to_string(),
            }),
        }
    }
}

impl OpenFailure {
    /// The QUIC stream has ended before the broker's response. A broker that has no memory for it cannot send a message either.
    pub(crate) fn unanswered(end: ReadEnd, stream: &StreamName, shard: ShardId) -> Self {
        let ReadEnd::Reset(code @ ErrorCode::Overloaded) = end else {
            return end.into();
        };
        let message = format!(
            "the broker has no memory to open shard {} of {stream}; give the brokers more memory, or add brokers",
            shard.0
        );
        Self::Broker { code, message }
    }

    /// The pause before the next attempt, or the error if there is none. The pause has jitter, so that the subscriptions that an
    /// overloaded broker has refused do not all retry at once.
    pub(crate) fn pause(self, failures: &mut Backoff) -> Result<Duration, SubscribeError> {
        match self {
            Self::Broker { code, message } if code.kind() == ErrorKind::DoNotRetry => {
                Err(SubscribeError::Refused { code, message })
            }
            Self::Final(error) => Err(error),
            Self::Transient | Self::Broker { .. } => Ok(failures.next_pause()),
        }
    }
}

/// Fetches the stream's present layout. Fails if the stream was created again with other shards, or with another partitioner although
/// a filter has chosen its shards by that. The reader would then miss records.
pub(crate) async fn present_layout(
    links: &Links,
    known: &Layout,
    has_filter: bool,
) -> Result<Layout, OpenFailure> {
    let present = links.describe_again(known).await.map_err(failure_of_metadata)?;
    match known.change_to(&present) {
        CountChange::Grown => Ok(present),
        CountChange::Same if !has_filter || present.partitioner == known.partitioner => Ok(present),
        CountChange::Same | CountChange::Former | CountChange::Unrelated => {
            let shards = present.shards();
            Err(OpenFailure::Final(SubscribeError::ShardsChanged { shards }))
        }
    }
}

fn failure_of_metadata(error: MetadataError) -> OpenFailure {
    match error {
        MetadataError::Refused { code, message } => OpenFailure::Broker { code, message },
        MetadataError::Connect(error) if error.kind() != ErrorKind::DoNotRetry => OpenFailure::Transient,
        MetadataError::Connect(_) | MetadataError::Name(_) => OpenFailure::Final(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(code: ErrorCode) -> OpenFailure {
        let message = String::new();
        OpenFailure::Broker { code, message }
    }

    #[test]
    fn who_is_refused_again_and_again_asks_with_backoff_and_not_in_step() {
        let after = |refusals: usize| {
            let mut failures = Backoff::default();
            let mut pause = || refused(ErrorCode::TooManySubscriptions).pause(&mut failures);
            (0..refusals).map(|_| pause().unwrap()).last().unwrap()
        };
        assert!(after(1) < after(3) && after(3) < after(5));
        let pauses = [(); 10].map(|()| after(5));
        assert!(pauses.iter().any(|pause| *pause != pauses[0]), "{pauses:?}");
    }

    #[test]
    fn a_subscription_that_is_ended_at_once_again_and_again_is_opened_with_backoff() {
        let mut now = Instant::now();
        let mut reopen_backoff = ReopenBackoff::new(now);
        let mut end_after = |lasted| {
            reopen_backoff.begin(now);
            now += lasted;
            reopen_backoff.end(now)
        };
        assert_eq!(
            end_after(STABLE_AFTER),
            Duration::ZERO,
            "a lost connection costs no time"
        );
        let pauses = [(); 5].map(|()| end_after(Duration::ZERO));
        assert!(pauses[0] < pauses[2] && pauses[2] < pauses[4], "{pauses:?}");
        assert_eq!(end_after(STABLE_AFTER), Duration::ZERO);
        assert!(end_after(Duration::ZERO) < pauses[2]);
    }

    #[test]
    fn what_is_final_is_not_tried_again() {
        let mut failures = Backoff::default();
        assert!(refused(ErrorCode::Forbidden).pause(&mut failures).is_err());
        assert!(OpenFailure::Transient.pause(&mut failures).is_ok());
    }
}
