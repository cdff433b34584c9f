//! Gives the batches that follow a refused one an error that makes the client simply retry.
//!
//! They have a gap in their sequence, and librdkafka answers that with a new epoch for all its partitions. It then sends the batches
//! whose outcome it does not know again, and no shard can tell that they are duplicates.

use std::time::Duration;

use felix_kafka_protocol::{ErrorCode, Refusal};
use tokio::time::Instant;

/// A request that is read within this time after a refusal may have been sent before the client knew of that.
pub(super) const IN_FLIGHT: Duration = Duration::from_secs(5);

/// Why a batch has no ack.
pub(super) enum BatchError {
    /// It may only be stored after one that was refused.
    BehindRefusedBatch,
    /// Its shard asks for a retry or an abort, and itself deals with the batches behind it.
    MayBeLate(Refusal),
    Refused(Refusal),
}

impl From<Refusal> for BatchError {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

/// When a connection last had a refusal that clients retry.
#[derive(Default)]
pub(crate) struct Refusals(Option<Instant>);

impl Refusals {
    /// Takes the refusals of a connection in their order, and returns what the client is told. A real gap in the sequence is reported once
    /// [`IN_FLIGHT`] has passed since the last refusal.
    pub(super) fn explain(&mut self, error: BatchError, read_at: Instant, now: Instant) -> Refusal {
        // A batch that only waits behind another one does not renew the time, or the other batch's real error would never be reported.
        let refusal = match error {
            BatchError::BehindRefusedBatch => return behind_refused_batch(),
            BatchError::MayBeLate(refusal) => return refusal,
            BatchError::Refused(refusal) => refusal,
        };
        let retried = [
            ErrorCode::KafkaStorageError,
            ErrorCode::NotLeaderOrFollower,
            ErrorCode::RequestTimedOut,
            ErrorCode::UnknownTopicOrPartition,
        ];
        if retried.contains(&refusal.code) {
            self.0 = Some(now);
        }
        let is_gap =
            [ErrorCode::OutOfOrderSequenceNumber, ErrorCode::UnknownProducerId].contains(&refusal.code);
        if is_gap && self.0.is_some_and(|refused_at| read_at < refused_at + IN_FLIGHT) {
            return behind_refused_batch();
        }
        refusal
    }
}

fn behind_refused_batch() -> Refusal {
    Refusal::new(
        ErrorCode::NotLeaderOrFollower,
        "an earlier batch was refused; send that first",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_that_lasts_is_told() {
        let mut refusals = Refusals::default();
        let start = Instant::now();
        let mut explain = |code, second| {
            let now = start + Duration::from_secs(second);
            refusals.explain(Refusal::new(code, "").into(), now, now).code
        };
        let gap = ErrorCode::OutOfOrderSequenceNumber;
        assert_eq!(explain(ErrorCode::RequestTimedOut, 0), ErrorCode::RequestTimedOut);
        assert_eq!(
            [explain(gap, 4), explain(gap, 6)],
            [ErrorCode::NotLeaderOrFollower, gap]
        );
        let later = start + Duration::from_secs(7);
        refusals.explain(BatchError::BehindRefusedBatch, later, later);
        refusals.explain(
            BatchError::MayBeLate(Refusal::new(ErrorCode::RequestTimedOut, "")),
            later,
            later,
        );
        assert_eq!(
            refusals.explain(Refusal::new(gap, "").into(), later, later).code,
            gap
        );
    }
}
