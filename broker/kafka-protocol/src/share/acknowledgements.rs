//! The types of acknowledgements, and what becomes of the records that they name.

use std::ops::Range;

use felix_wire::Offset;

use crate::{ErrorCode, Refusal, messages::share_acknowledge::AcknowledgementBatch};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AcknowledgeType {
    /// The consumer has found no record at the offset.
    Gap,
    Accept,
    Release,
    Reject,
    Renew,
}

impl AcknowledgeType {
    /// By their codes.
    const ALL: [Self; 5] = [Self::Gap, Self::Accept, Self::Release, Self::Reject, Self::Renew];
}

/// Why a record leaves its group without being accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    /// A consumer has rejected it.
    Rejected,
    /// A consumer has released it in its last attempt.
    Released,
    /// It has no attempt left when it is to be delivered.
    Exhausted,
}

impl Reason {
    /// The text for dead letters and for the log.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Rejected => "a share consumer has rejected it",
            Self::Released => "a share consumer has released it in its last attempt",
            Self::Exhausted => "it has used up its attempts",
        }
    }
}

/// Records that have to become dead letters, or to be given up. They are acknowledged only after that.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Discarded {
    /// Their offsets.
    pub offsets: Range<Offset>,
    /// How many attempts they have had.
    pub attempts: u32,
    /// Why.
    pub reason: Reason,
}

/// What the group has to be told about records of one partition. The session has forgotten them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Settlements {
    /// They are done.
    pub accepted: Vec<Range<Offset>>,
    /// They have failed, and come again after the backoff.
    pub failed: Vec<Range<Offset>>,
    /// The consumer has not said what became of them, which counts like the loss of a member.
    pub lost: Vec<Range<Offset>>,
    /// See [`Discarded`].
    pub discarded: Vec<Discarded>,
    /// What the consumer is told, unless that is a success once all this is stored.
    pub refusal: Option<Refusal>,
}

/// The runs of offsets with the same type. Kafka's offsets are Felix's plus `base`.
pub(super) fn runs(
    batches: &[AcknowledgementBatch],
    base: i64,
) -> Result<Vec<(Range<Offset>, AcknowledgeType)>, Refusal> {
    let invalid = |message| Refusal::new(ErrorCode::InvalidRequest, message);
    let mut runs = Vec::new();
    for batch in batches {
        if batch.first < 0 || batch.last < batch.first {
            return Err(invalid(
                "an acknowledgement's first_offset is negative, or above its last_offset",
            ));
        }
        let count = batch.last.abs_diff(batch.first) + 1;
        let offsets_per_type = match batch.types.len() as u64 {
            1 => count,
            types if types == count => 1,
            _ => {
                return Err(invalid(
                    "acknowledge_types needs one type, or one for each offset",
                ));
            }
        };
        let Ok(first) = u64::try_from(batch.first.saturating_sub(base)) else {
            let message = "the records belong to a former incarnation of the memory stream";
            return Err(Refusal::new(ErrorCode::InvalidRecordState, message));
        };
        let mut from = Offset(first);
        for codes in batch.types.chunk_by(|one, next| one == next) {
            let Some(kind) = AcknowledgeType::ALL.get(usize::from(codes[0])) else {
                return Err(invalid("acknowledge_types has an unknown type"));
            };
            let to = from.plus(codes.len() as u64 * offsets_per_type);
            runs.push((from..to, *kind));
            from = to;
        }
    }
    Ok(runs)
}
