//! Snapshots whose horizon lies before the end of what their round has noted. They let compaction go on when space is short.
//!
//! Such a *partial* snapshot also leaves out the records that were replaced after its horizon. So it can be far smaller than the live
//! data, and still let retention remove most of the log. A reader has every key at its [end](Snapshot::end).
//!
//! A round writes one if the whole snapshot does not fit on the disk, and if it continues the parts of a round that has failed.

use felix_wire::Offset;

use super::{Phase, Round};
use crate::compaction::marks::PassDigest;
use crate::compaction::snapshot::Snapshot;
use crate::compaction::stored::PART_OVERHEAD_BYTES;
use crate::compaction::times::Times;

/// A lower horizon that measuring has found.
#[derive(Clone, Copy, Debug)]
pub struct PartialSnapshot {
    /// The horizon.
    pub horizon: Offset,
    /// The bytes of the parts that the round has to write for it.
    pub bytes: u64,
    expired_below: Offset,
    records: PassDigest,
}

/// The parts that a failed round has written in the leader's present term.
#[derive(Clone, Debug)]
pub struct UnfinishedSnapshot {
    old_horizon: Offset,
    /// Its horizon cannot rise, because retention would then remove its parts.
    snapshot: Snapshot,
}

impl Round {
    /// Lets [measuring](Self::measure) look for a partial snapshot of at most `bytes`.
    pub const fn allow_partial(&mut self, bytes: u64) {
        self.max_partial_bytes = Some(bytes);
    }

    /// The partial snapshot with the highest horizon, once the round has measured.
    pub const fn partial(&self) -> Option<PartialSnapshot> {
        self.partial
    }

    /// Makes the round write its [partial snapshot](Self::partial) in place of the whole one.
    pub fn shorten(&mut self) {
        debug_assert!(self.bytes_to_write().is_some());
        if let Some(partial) = self.partial {
            self.snapshot.horizon = partial.horizon;
            self.snapshot.expired_below = partial.expired_below;
            self.expected_bytes = partial.bytes;
            self.marks.expect_only(partial.records);
        }
    }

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
            snapshot: self.snapshot,
        })
    }

    /// Lets a new round keep the parts of a failed one, and write only the rest.
    pub fn resume(&mut self, unfinished: UnfinishedSnapshot) {
        debug_assert!(self.phase == Phase::Noting);
        if unfinished.old_horizon == self.backlog.start {
            self.unfinished = Some(unfinished);
        }
    }

    /// Called when noting is over.
    pub(super) fn adopt_unfinished(&mut self) {
        // The round before also knows the parts that were not synced when this one began.
        let handed = self.unfinished.take().map(|unfinished| unfinished.snapshot);
        let found = self.found.take();
        let Some(snapshot) = handed.or(found) else {
            return;
        };
        if self.has_marked {
            return;
        }
        self.packs_from = snapshot
            .parts
            .last()
            .map_or(Offset::ZERO, |part| part.offsets.end);
        self.snapshot = Snapshot {
            times: Times::default(),
            ..snapshot
        };
    }

    /// Called while measuring, before the round looks at the record at `offset`.
    pub(super) fn consider_horizon(&mut self, offset: Offset) {
        let open_bytes = self
            .open
            .as_ref()
            .map_or(0, |(part, _)| part.len() + PART_OVERHEAD_BYTES);
        let bytes = self.expected_bytes + open_bytes as u64;
        let is_possible =
            offset > self.backlog.start && offset >= self.packs_from.max(self.snapshot.expired_below);
        if is_possible && self.max_partial_bytes.is_some_and(|most| bytes <= most) {
            self.partial = Some(PartialSnapshot {
                horizon: offset,
                bytes,
                expired_below: self.snapshot.expired_below,
                records: self.marks.digest(),
            });
        }
    }
}
