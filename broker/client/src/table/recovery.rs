//! Decides what a table does after a gap or an error of its subscription. It is pure.

use felix_wire::{ErrorCode, ErrorKind, GapReason};

use crate::error::SubscribeError;
use crate::record::Gap;

/// How often the opening reads the stream before it gives up. A rebuild has no caller to tell, and never gives up.
const MAX_OPENING_ATTEMPTS: u32 = 5;

/// What the table is doing.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Phase {
    /// It reads the stream for the first time, and a caller waits.
    Opening,
    /// It is caught up, and applies each record as it comes.
    Following,
    /// It reads the stream again, and readers see the former values.
    Rebuilding,
}

/// What the table does next.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Next {
    /// It goes on with its subscription.
    ReadOn,
    /// It reads the stream from the start, with a new subscription.
    StartOver,
    /// It ends with the error.
    Fail,
}

/// `attempt` counts the readings from the start, beginning with 1.
pub(super) fn after_gap(phase: Phase, gap: &Gap, attempt: u32) -> Next {
    match phase {
        // Damage counts here too: the stream may have lost records that the table has applied.
        Phase::Following => Next::StartOver,
        // Damaged records would be missing in each further reading.
        Phase::Opening | Phase::Rebuilding if gap.reason == GapReason::Damaged => Next::ReadOn,
        Phase::Opening | Phase::Rebuilding => start_over(phase, attempt),
    }
}

/// See [`after_gap`] for `attempt`.
pub(super) fn after_error(phase: Phase, error: &SubscribeError, attempt: u32) -> Next {
    let is_another_log = matches!(
        error,
        SubscribeError::ShardsChanged { .. }
            | SubscribeError::Refused {
                code: ErrorCode::StartBeyondEnd | ErrorCode::LogDiverged,
                ..
            }
    );
    if is_another_log {
        return start_over(phase, attempt);
    }
    let is_transient =
        error.kind() != ErrorKind::DoNotRetry || matches!(error, SubscribeError::CannotCatchUp { .. });
    if is_transient && phase != Phase::Opening {
        Next::ReadOn
    } else {
        Next::Fail
    }
}

fn start_over(phase: Phase, attempt: u32) -> Next {
    if phase == Phase::Opening && attempt >= MAX_OPENING_ATTEMPTS {
        Next::Fail
    } else {
        Next::StartOver
    }
}

#[cfg(test)]
mod tests {
    use felix_wire::Lost;

    use super::Next::{Fail, ReadOn, StartOver};
    use super::*;

    const PHASES: [Phase; 3] = [Phase::Opening, Phase::Following, Phase::Rebuilding];

    #[test]
    fn only_damage_that_a_reading_from_the_start_meets_is_accepted() {
        for (reason, attempt, expected) in [
            (GapReason::Damaged, 1, [ReadOn, StartOver, ReadOn]),
            (GapReason::NotKept, 1, [StartOver; 3]),
            (GapReason::FormerIncarnation, 1, [StartOver; 3]),
            (GapReason::Unlisted(99), 1, [StartOver; 3]),
            (
                GapReason::NotKept,
                MAX_OPENING_ATTEMPTS,
                [Fail, StartOver, StartOver],
            ),
        ] {
            let gap = Gap {
                shard: 0,
                from: 1,
                to: Some(2),
                reason,
                lost: Lost::Unknown,
            };
            assert_eq!(
                PHASES.map(|phase| after_gap(phase, &gap, attempt)),
                expected,
                "{gap}"
            );
        }
    }

    #[test]
    fn an_open_table_outlasts_all_that_may_pass() {
        let refused = |code| SubscribeError::Refused {
            code,
            message: String::new(),
        };
        for (error, expected) in [
            (refused(ErrorCode::NotLeader), [Fail, ReadOn, ReadOn]),
            (refused(ErrorCode::LogFailed), [Fail, ReadOn, ReadOn]),
            (SubscribeError::CannotCatchUp { shard: 0 }, [Fail, ReadOn, ReadOn]),
            (SubscribeError::ShardsChanged { shards: 2 }, [StartOver; 3]),
            (refused(ErrorCode::StartBeyondEnd), [StartOver; 3]),
            (refused(ErrorCode::LogDiverged), [StartOver; 3]),
            (refused(ErrorCode::UnknownStream), [Fail; 3]),
            (refused(ErrorCode::Forbidden), [Fail; 3]),
        ] {
            assert_eq!(
                PHASES.map(|phase| after_error(phase, &error, 1)),
                expected,
                "{error}"
            );
        }
    }
}
