//! Snapshots whose horizon lies before the end of what their round has indexed. They let compaction go on when space is short.
//!
//! Such a *partial* snapshot also leaves out the records that were replaced after its horizon. So it can be far smaller than the live
//! data, and still let retention remove most of the log. A reader has every key at its [end](Snapshot::end).
//!
//! A snapshot is partial only if the caller has [asked](Round::shorten) this round or an earlier one for that.

use felix_wire::Offset;

use super::Round;
use crate::compaction::marks::PassDigest;
use crate::compaction::stored::PART_OVERHEAD_BYTES;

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

    /// Whether the round leaves out records that were replaced at or after its horizon. That is known once indexing is over.
    pub(super) fn is_partial(&self) -> bool {
        self.times.end() > self.snapshot.horizon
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
