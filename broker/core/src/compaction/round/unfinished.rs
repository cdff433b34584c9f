//! Lets a round continue the parts of one that has failed. It keeps their horizon, because retention would otherwise remove them.
//!
//! A whole snapshot stays whole. If indexing has met records after its horizon, the round indexes its backlog again without them.

use felix_wire::Offset;

use super::{Phase, Round};
use crate::compaction::snapshot::Snapshot;
use crate::compaction::times::Times;

/// The parts that a failed round has written.
#[derive(Clone, Debug, Default)]
pub struct UnfinishedSnapshot {
    pub(super) old_horizon: Offset,
    pub(super) snapshot: Snapshot,
    /// Whether they belong to a [partial](super::PartialSnapshot) snapshot.
    pub(super) is_partial: bool,
}

impl Round {
    /// What the next round can [continue](Self::resume) if this one is given up.
    pub fn into_unfinished(mut self) -> Option<UnfinishedSnapshot> {
        // Only the end of a pass shows that the marks have hit the right records.
        if self.has_marked || matches!(self.phase, Phase::Done | Phase::Failed(_)) {
            return None;
        }
        if let Some(unfinished) = self.unfinished {
            return Some(unfinished);
        }
        let written_to = self.snapshot.parts.last()?.offsets.end;
        self.snapshot.gaps.retain(|gap| gap.end <= written_to);
        Some(UnfinishedSnapshot {
            old_horizon: self.backlog.start,
            is_partial: self.is_partial(),
            snapshot: self.snapshot,
        })
    }

    /// Lets a new round keep the parts of a failed one of the same term, and write only the rest.
    pub fn resume(&mut self, unfinished: UnfinishedSnapshot) {
        debug_assert!(self.phase == Phase::Indexing);
        if unfinished.old_horizon == self.backlog.start {
            self.unfinished = Some(unfinished);
        }
    }

    /// A round that gives up the parts which this one continues, and covers the whole backlog. After deletions it may write less than
    /// the rest of those parts. `None` if this round has indexed the whole backlog.
    pub fn without_earlier_parts(&self) -> Option<Self> {
        if self.backlog.end == self.tail {
            return None;
        }
        let mut round = self.restarted(self.indexed_from..self.tail);
        round.may_continue = false;
        Some(round)
    }

    /// The parts that the round continues. Called when indexing is over.
    pub(super) fn take_unfinished(&mut self) -> Option<UnfinishedSnapshot> {
        // The parts that the previous round has handed over come first. They include those that were not synced when this round
        // began.
        let recovered = self.recovered.take();
        let unfinished = self.unfinished.take().or(recovered);
        if self.has_marked || !self.may_continue {
            return None;
        }
        unfinished
    }

    /// The round that has to continue these parts, if this one would make a partial snapshot of a whole one.
    pub(super) fn indexing_less(&self, unfinished: &UnfinishedSnapshot) -> Option<Self> {
        let horizon = unfinished.snapshot.horizon;
        if unfinished.is_partial || self.times.end().min(self.backlog.end) <= horizon {
            return None;
        }
        let mut round = self.restarted(self.indexed_from..horizon);
        round.unfinished = Some(unfinished.clone());
        Some(round)
    }

    pub(super) fn adopt(&mut self, unfinished: UnfinishedSnapshot) {
        let last = unfinished.snapshot.parts.last();
        self.packs_from = last.map_or(Offset::ZERO, |part| part.offsets.end);
        self.snapshot = Snapshot {
            times: Times::default(),
            ..unfinished.snapshot
        };
    }
}
