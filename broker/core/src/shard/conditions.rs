//! Batches with a condition: a shard stores one only if it has no record of the batch's key from the condition's version on.
//!
//! The sequence is checked first, and again after each search. So a retry is acknowledged, and never conflicts with its own record. A
//! refused batch uses up its sequence numbers, as a duplicate id does, so the batches behind it go on.

use alloc::vec::Vec;

use felix_wire::{Condition, ErrorCode, IncomingBatch, Nanos, Offset, Origin, Reached, Refusal};

use super::{Publish, Shard};
use crate::effect::{Effect, PublisherId};
use crate::producers::Verdict;
use crate::recent_keys::RecentKeys;

/// Why a batch with a condition cannot go on like any other.
pub(super) enum ConditionFailure {
    /// The key may have a record between the version and this offset.
    MayHaveChanged(Offset),
    Refused(Refusal),
    /// The version lies beyond the shard's end.
    BeyondEnd,
}

impl Shard {
    /// Whether a compressed batch needs its [keys](crate::list_keys), because the shard has filters or has had conditions lately.
    pub fn needs_keys(&self) -> bool {
        self.filters.len() > 0 || self.recent_keys.is_some()
    }

    /// `None` if the batch has no condition, if that holds, or if the `verdict` on its sequence decides alone.
    #[inline]
    pub(super) fn check_condition(
        &mut self,
        batch: &IncomingBatch,
        verdict: Verdict,
        now: Nanos,
    ) -> Option<ConditionFailure> {
        let (condition, key) = batch.condition()?;
        match verdict {
            Verdict::Next => self.judge(condition, key, now),
            // An earlier attempt was refused, and that answer was lost. The batch can never be stored, so only the reason is open.
            Verdict::Refuse(refusal)
                if refusal.code == ErrorCode::DuplicateForgotten
                    && self.producers.has_skipped(batch.header().origin) =>
            {
                let expired = ConditionFailure::Refused(ErrorCode::VersionExpired.into());
                Some(self.judge(condition, key, now).unwrap_or(expired))
            }
            Verdict::Refuse(_) | Verdict::Duplicate(_) | Verdict::KnownId(_) => None,
        }
    }

    fn judge(
        &mut self,
        Condition { version, refusal }: Condition,
        key: &[u8],
        now: Nanos,
    ) -> Option<ConditionFailure> {
        let end = self.end();
        if (version.incarnation, version.shard) != (self.config.incarnation, self.config.shard) {
            return Some(ConditionFailure::Refused(ErrorCode::VersionExpired.into()));
        }
        if version.offset > end {
            return Some(ConditionFailure::BeyondEnd);
        }
        if let Some(refusal) = refusal {
            return Some(ConditionFailure::Refused(refusal));
        }
        let recent_keys = self
            .recent_keys
            .get_or_insert_with(|| RecentKeys::new(end, now).into());
        let unchanged_from = recent_keys.unchanged_from(key, now);
        (unchanged_from > version.offset).then_some(ConditionFailure::MayHaveChanged(unchanged_from))
    }

    pub(super) fn handle_condition_failure(
        &mut self,
        publisher: PublisherId,
        batch: IncomingBatch,
        failure: ConditionFailure,
        now: Nanos,
        effects: &mut Vec<Effect>,
    ) -> Publish {
        let header = *batch.header();
        let expired = ErrorCode::VersionExpired.into();
        match failure {
            ConditionFailure::MayHaveChanged(until) => return Publish::Search { batch, until },
            ConditionFailure::Refused(refusal) => self.refuse(publisher, refusal, effects),
            // The version may come from this leader's successor, where it is still good.
            ConditionFailure::BeyondEnd if self.config.reached == Reached::Quorum => {
                let responded = self.respond_as_leader(publisher, batch, Err(expired), now, effects);
                if matches!(responded, Publish::Wait(_)) {
                    return responded;
                }
            }
            ConditionFailure::BeyondEnd => self.refuse(publisher, expired, effects),
        }
        self.producers.skip_to(Origin {
            sequence: header.origin.sequence.plus(header.offsets()),
            ..header.origin
        });
        Publish::Taken
    }

    /// Follows each batch, just before it is appended.
    #[inline]
    pub(super) fn note_keys(&mut self, batch: &IncomingBatch, now: Nanos) {
        self.recent_keys.take_if(|keys| keys.is_idle(now));
        if let Some(recent_keys) = &mut self.recent_keys {
            recent_keys.add(batch, self.history.end().offset, self.history.tail().offset);
        }
    }
}
