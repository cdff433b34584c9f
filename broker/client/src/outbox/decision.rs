//! What becomes of a batch that the broker has refused: one table for all codes.

use felix_wire::{ErrorCode, ErrorKind};

/// How far a sealed batch has come.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum Progress {
    /// The broker cannot have it: QUIC has not taken all of it, or the broker has refused every try.
    Held,
    /// It was sent on the stream that is open now.
    Sent,
    /// It was sent on an earlier stream too. The broker may have stored it then, whatever it answers now.
    SentBefore,
}

/// What becomes of the oldest batch when the broker refuses it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum RetryDecision {
    /// Another publisher has taken over, so this one is finished.
    Stop,
    /// The broker has forgotten this publisher. What was sent on earlier streams fails, because it may be stored. The rest is sent again
    /// in a new epoch.
    NextEpoch,
    /// It is sent again on a new stream, byte for byte. The broker recognises it if it is stored already.
    SendAgain,
    /// It is not stored, and is sent again on a new stream until the disk has room.
    Hold,
    /// It fails with everything behind it, and may be stored. What follows belongs to a new epoch.
    FailAllUnknown,
    /// It alone fails and is not stored. The next batch takes its number.
    Fail,
    /// It alone fails. It was stored long ago, so its number stays taken.
    FailStored,
}

impl RetryDecision {
    pub(super) fn of(code: ErrorCode, progress: Progress) -> Self {
        match (code, code.kind()) {
            (ErrorCode::Fenced, _) => Self::Stop,
            (ErrorCode::UnknownProducer, _) => Self::NextEpoch,
            (ErrorCode::DuplicateForgotten, _) => Self::FailStored,
            (_, ErrorKind::Unknown) => Self::SendAgain,
            (ErrorCode::StorageFull, _) if progress != Progress::SentBefore => Self::Hold,
            (_, _) if progress != Progress::SentBefore => Self::Fail,
            // From here on, an earlier try may have been stored: a broker may refuse a batch before it looks whether it has it, and may
            // still read the batch from the earlier stream. A deposed leader of 0.2.0 tells a gap although its successor has the batch.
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
        // What becomes of a batch that was sent once, and of one that was sent before.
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
