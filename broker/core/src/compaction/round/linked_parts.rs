//! Recovers a half-written snapshot from the log, so that compaction resumes after a crash or a change of leader. Otherwise each
//! interruption would leave up to a whole snapshot in the log, and a few of them would take the space that the next one needs.
//!
//! A snapshot is written as a series of control batches, its *parts*. They form a linked list: the header of each part has the offset of
//! the part before it. The next round scans the log for keys anyway, and rebuilds the list on its way.

use alloc::vec::Vec;
use core::ops::Range;

use bytes::Buf;
use felix_wire::{Batch, Header, IncomingBatch, Nanos, Offset};

use super::{Round, UnfinishedSnapshot};
use crate::compaction::snapshot::{Part, Snapshot};
use crate::compaction::stored::{PART_KEY, part_in};

/// The name under which a [`PartHeader`] is stored.
const HEADER: &str = "round";
/// The parts of a partial snapshot have this header in its place. Both names have the same length, because the size of a part is
/// limited.
const PARTIAL_HEADER: &str = "ahead";
/// More gaps before a part would not fit into [`PART_OVERHEAD_BYTES`](crate::PART_OVERHEAD_BYTES).
const MAX_GAPS: usize = 2;
/// In [`PartHeader::previous_part`] of a snapshot's first part.
const NO_PART: Offset = Offset::ZERO;

/// Links a part to the one before it, and has all that is needed to resume the snapshot after this part.
#[derive(Debug)]
struct PartHeader {
    /// Whether the snapshot is [partial](super::PartialSnapshot).
    is_partial: bool,
    /// The horizon of the snapshot that is being replaced.
    old_horizon: Offset,
    /// The new snapshot stands for the log below this offset.
    horizon: Offset,
    /// The offset after the last deletion that has expired so far.
    expired_below: Offset,
    /// The same for the deletions that had a `deliver_at`.
    scheduled_expired_below: Offset,
    /// The offset of the previous part's control batch, or [`NO_PART`].
    previous_part: Offset,
    /// The offsets between the records of that part and of this one that were lost by damage.
    gaps: Vec<Range<Offset>>,
}

impl PartHeader {
    const fn name(&self) -> &'static str {
        if self.is_partial { PARTIAL_HEADER } else { HEADER }
    }

    fn encode(&self) -> Vec<u8> {
        let gaps = self.gaps.iter().flat_map(|gap| [gap.start, gap.end]);
        [
            self.old_horizon,
            self.horizon,
            self.expired_below,
            self.scheduled_expired_below,
            self.previous_part,
        ]
        .into_iter()
        .chain(gaps)
        .flat_map(|offset| offset.0.to_le_bytes())
        .collect()
    }

    /// `None` if the control batch has no such header, or a malformed one.
    fn decode(batch: &Batch) -> Option<Self> {
        let mut headers = batch.control_records().next()?.headers;
        let stored = headers.find(|header| [HEADER, PARTIAL_HEADER].contains(&header.name))?;
        let mut rest = stored.value;
        let mut read_offset = || rest.try_get_u64_le().ok().map(Offset);
        let mut header = Self {
            is_partial: stored.name == PARTIAL_HEADER,
            old_horizon: read_offset()?,
            horizon: read_offset()?,
            expired_below: read_offset()?,
            scheduled_expired_below: read_offset()?,
            previous_part: read_offset()?,
            gaps: Vec::new(),
        };
        while let Some(start) = read_offset() {
            header.gaps.push(start..read_offset()?);
        }
        Some(header)
    }
}

impl Round {
    /// The control batch for the next part.
    pub(super) fn batch_of_part(&self, part: &Batch, now: Nanos) -> Option<IncomingBatch> {
        let encoded = self
            .header_for(part)
            .map(|header| (header.name(), header.encode()));
        let header = encoded.as_ref().map(|(name, value)| Header { name, value });
        IncomingBatch::control_with_headers(now, PART_KEY, header.as_slice(), part.bytes())
    }

    /// `None` if no later round may reuse this part.
    fn header_for(&self, part: &Batch) -> Option<PartHeader> {
        // If the keys have not fitted into memory, a bitmap says which records are left out. That bitmap is verified only at the end of
        // the pass, so this part may still turn out to be wrong.
        if self.has_marked {
            return None;
        }
        let previous = self.snapshot.parts.last();
        let previous_end = previous.map_or(Offset::ZERO, |previous| previous.offsets.end);
        let all_gaps = &self.snapshot.gaps;
        let count_below = |offset| all_gaps.partition_point(|gap| gap.start < offset);
        let gaps = &all_gaps[count_below(previous_end)..count_below(part.base_offset())];
        if gaps.len() > MAX_GAPS {
            return None;
        }
        Some(PartHeader {
            is_partial: self.is_partial(),
            old_horizon: self.backlog.start,
            horizon: self.snapshot.horizon,
            expired_below: self.snapshot.expired_below,
            scheduled_expired_below: self.snapshot.scheduled_expired_below,
            previous_part: offset_of_last_part(&self.snapshot),
            gaps: gaps.to_vec(),
        })
    }

    /// Adds a control batch to the recovered snapshot if it is its next part. The scan for keys passes all control batches, in order.
    pub(super) fn recover_part(&mut self, batch: &Batch) {
        let Some(header) = PartHeader::decode(batch) else {
            return;
        };
        let replaces_same_snapshot = header.old_horizon == self.backlog.start;
        if !replaces_same_snapshot || header.horizon < header.old_horizon {
            return;
        }
        let Some(part) = part_in(batch) else { return };
        // Of several interrupted snapshots, the latest is resumed.
        if header.previous_part == NO_PART {
            self.recovered = Some(UnfinishedSnapshot::default());
        }
        let Some(recovered) = &mut self.recovered else {
            return;
        };
        // A damaged part breaks the list. The parts after it are written again.
        if header.previous_part != offset_of_last_part(&recovered.snapshot) {
            return;
        }
        recovered.old_horizon = header.old_horizon;
        recovered.is_partial = header.is_partial;
        let snapshot = &mut recovered.snapshot;
        snapshot.horizon = header.horizon;
        snapshot.expired_below = header.expired_below;
        snapshot.scheduled_expired_below = header.scheduled_expired_below;
        snapshot.bytes += batch.len() as u64;
        snapshot.gaps.extend(header.gaps);
        snapshot.parts.push(Part {
            offsets: part.base_offset()..part.next_offset(),
            at: batch.base_offset(),
        });
    }
}

fn offset_of_last_part(snapshot: &Snapshot) -> Offset {
    snapshot.parts.last().map_or(NO_PART, |part| part.at)
}
