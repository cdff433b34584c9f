//! Decides what happens to a batch that the broker has refused, with one table for all error codes.

use felix_wire::{ErrorCode, ErrorKind};

/// How far a sealed batch has been sent.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum Progress {
    /// The broker cannot have stored it: it was not written to QUIC, or the broker has refused every attempt.
    Held,
    /// It was sent on the current QUIC stream.
    Sent,
    /// It was also sent on an earlier QUIC stream. The broker may have stored it then, whatever it answers now.
    SentBefore,
}

/// What happens to the oldest batch when the broker refuses it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum RetryDecision {
    /// Another publisher has fenced this one, which is finished.
    Stop,
    /// The broker has forgotten this producer. Batches that were sent on earlier QUIC streams fail, because they may be stored.
    /// The others, and those with an id, are sent again in a new epoch.
    NextEpoch,
    /// The batch is sent again on a new QUIC stream, byte for byte. The broker deduplicates it if it is already stored.
    SendAgain,
    /// The batch is not stored, and is sent again on a new QUIC stream until the disk has space.
    Hold,
    /// The batch and all later ones fail with an unknown outcome. New batches belong to a new epoch.
    FailAllUnknown,
    /// Only this batch fails, and it is not stored. The next batch reuses its sequence number.
    Fail,
    /// Only this batch fails. It was stored long ago, so its sequence number is not reused.
    FailStored,
    /// Only this batch fails, because of its condition. It is not stored, and has used up its sequence numbers.
    FailUnmet,
    /// The same, but the outcome is unknown.
    FailUnmetUnknown,
    /// The stream has grown. No attempt has stored this batch or a later one, and their records need their shards anew.
    Rehash,
}

impl RetryDecision {
    pub(super) fn of(code: ErrorCode, progress: Progress) -> Self {
        match (code, code.kind()) {
            (ErrorCode::Fenced, _) => Self::Stop,
            (ErrorCode::UnknownProducer, _) => Self::NextEpoch,
            (ErrorCode::DuplicateForgotten, _) => Self::FailStored,
            (ErrorCode::ShardsGrown, _) => Self::Rehash,
            // A conflict names a committed record, so no leader has stored any attempt. The other two may come from a deposed
            // leader, whose successor has stored an earlier attempt.
            (ErrorCode::VersionExpired | ErrorCode::ConditionUndecided, _)
                if progress == Progress::SentBefore =>
            {
                Self::FailUnmetUnknown
            }
            (ErrorCode::Conflict | ErrorCode::VersionExpired | ErrorCode::ConditionUndecided, _) => {
                Self::FailUnmet
            }
            (_, ErrorKind::Unknown) => Self::SendAgain,
            (ErrorCode::StorageFull, _) if progress != Progress::SentBefore => Self::Hold,
            (_, _) if progress != Progress::SentBefore => Self::Fail,
            // In the remaining cases an earlier attempt may have been stored. A broker may refuse a batch before it checks for a
            // duplicate, and may still read the batch from the earlier QUIC stream.
            (ErrorCode::SequenceGap, _) | (_, ErrorKind::DoNotRetry) => Self::FailAllUnknown,
            (_, ErrorKind::Retry) => Self::SendAgain,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_refusal_has_its_decision() {
        use ErrorCode as Code;
        // The decisions for a batch that was sent once, and for one that was also sent before.
        for (code, sent, sent_before) in [
            (Code::Fenced, RetryDecision::Stop, RetryDecision::Stop),
            (
                Code::UnknownProducer,
                RetryDecision::NextEpoch,
                RetryDecision::NextEpoch,
            ),
            (
                Code::DuplicateForgotten,
                RetryDecision::FailStored,
                RetryDecision::FailStored,
            ),
            (
                Code::LogFailed,
                RetryDecision::SendAgain,
                RetryDecision::SendAgain,
            ),
            (
                Code::OutcomeUnknown,
                RetryDecision::SendAgain,
                RetryDecision::SendAgain,
            ),
            (
                Code::Unlisted(0xffff),
                RetryDecision::SendAgain,
                RetryDecision::SendAgain,
            ),
            (
                Code::SequenceGap,
                RetryDecision::Fail,
                RetryDecision::FailAllUnknown,
            ),
            (Code::ShardsGrown, RetryDecision::Rehash, RetryDecision::Rehash),
            (Code::Conflict, RetryDecision::FailUnmet, RetryDecision::FailUnmet),
            (
                Code::VersionExpired,
                RetryDecision::FailUnmet,
                RetryDecision::FailUnmetUnknown,
            ),
            (
                Code::ConditionUndecided,
                RetryDecision::FailUnmet,
                RetryDecision::FailUnmetUnknown,
            ),
            (Code::Overloaded, RetryDecision::Fail, RetryDecision::SendAgain),
            (Code::StorageFull, RetryDecision::Hold, RetryDecision::SendAgain),
            (Code::NotLeader, RetryDecision::Fail, RetryDecision::SendAgain),
            (Code::StreamEnded, RetryDecision::Fail, RetryDecision::SendAgain),
            (
                Code::BatchTooLarge,
                RetryDecision::Fail,
                RetryDecision::FailAllUnknown,
            ),
            (
                Code::InvalidBatch,
                RetryDecision::Fail,
                RetryDecision::FailAllUnknown,
            ),
            (
                Code::Unlisted(0x02ff),
                RetryDecision::Fail,
                RetryDecision::FailAllUnknown,
            ),
        ] {
            assert_eq!(RetryDecision::of(code, Progress::Sent), sent, "{code}");
            assert_eq!(
                RetryDecision::of(code, Progress::SentBefore),
                sent_before,
                "{code}, sent before"
            );
        }
    }

    #[test]
    fn what_may_be_stored_is_never_said_to_be_refused() {
        for code in ErrorCode::ALL {
            let decision = RetryDecision::of(*code, Progress::SentBefore);
            assert!(
                ![RetryDecision::Fail, RetryDecision::Hold].contains(&decision),
                "{code}"
            );
        }
    }
}
