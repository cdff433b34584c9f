//! Lets a round continue the parts that an earlier one has written before a crash or a change of leader. Otherwise each interruption
//! would leave up to a whole snapshot in the log, and a few of them would take the space that the next one needs.
//!
//! Each part has a header that links it to the part before. Noting reads the backlog anyway, and follows these links.

use alloc::vec::Vec;
use core::ops::Range;

use bytes::Buf;
use felix_wire::{Batch, Header, IncomingBatch, Nanos, Offset};

use super::{Round, UnfinishedSnapshot};
use crate::compaction::snapshot::Part;
use crate::compaction::stored::{PART_KEY, part_in};

const HEADER: &str = "round";
/// The parts of a partial snapshot have this header in its place. Both names have the same length, because the size of a part is
/// limited.
const PARTIAL_HEADER: &str = "ahead";
/// More gaps before a part would not fit into [`PART_OVERHEAD_BYTES`](crate::PART_OVERHEAD_BYTES).
const MAX_GAPS: usize = 2;

/// What a round has known when it wrote a part.
#[derive(Debug)]
struct Link {
    is_partial: bool,
    old_horizon: Offset,
    horizon: Offset,
    expired_below: Offset,
    scheduled_expired_below: Offset,
    /// Where the part before lies in the log; 0 in the first part.
    previous: Offset,
    /// The gaps between that part and this one.
    gaps: Vec<Range<Offset>>,
}

impl Link {
    const fn header_name(&self) -> &'static str {
        if self.is_partial { PARTIAL_HEADER } else { HEADER }
    }

    fn encode(&self) -> Vec<u8> {
        let gaps = self.gaps.iter().flat_map(|gap| [gap.start, gap.end]);
        [
            self.old_horizon,
            self.horizon,
            self.expired_below,
            self.scheduled_expired_below,
            self.previous,
        ]
        .into_iter()
        .chain(gaps)
        .flat_map(|offset| offset.0.to_le_bytes())
        .collect()
    }

    fn of(batch: &Batch) -> Option<Self> {
        let mut headers = batch.control_records().next()?.headers;
        let header = headers.find(|header| [HEADER, PARTIAL_HEADER].contains(&header.name))?;
        let mut rest = header.value;
        let mut take = || rest.try_get_u64_le().ok().map(Offset);
        let mut link = Self {
            is_partial: header.name == PARTIAL_HEADER,
            old_horizon: take()?,
            horizon: take()?,
            expired_below: take()?,
            scheduled_expired_below: take()?,
            previous: take()?,
            gaps: Vec::new(),
        };
        while let Some(start) = take() {
            link.gaps.push(start..take()?);
        }
        Some(link)
    }
}

impl Round {
    /// The control batch for the next part.
    pub(super) fn batch_of_part(&self, part: &Batch, now: Nanos) -> Option<IncomingBatch> {
        let link = self
            .link_for(part)
            .map(|link| (link.header_name(), link.encode()));
        let header = link.as_ref().map(|(name, value)| Header { name, value });
        IncomingBatch::control_with_headers(now, PART_KEY, header.as_slice(), part.bytes())
    }

    /// `None` if no other round may keep this part.
    fn link_for(&self, part: &Batch) -> Option<Link> {
        // Only the end of a pass shows that the marks have hit the right records.
        if self.has_marked {
            return None;
        }
        let previous = self.snapshot.parts.last();
        let from = previous.map_or(Offset::ZERO, |previous| previous.offsets.end);
        let gaps = &self.snapshot.gaps;
        let count_below = |offset| gaps.partition_point(|gap| gap.start < offset);
        let between = &gaps[count_below(from)..count_below(part.base_offset())];
        (between.len() <= MAX_GAPS).then(|| Link {
            is_partial: self.is_partial(),
            old_horizon: self.backlog.start,
            horizon: self.snapshot.horizon,
            expired_below: self.snapshot.expired_below,
            scheduled_expired_below: self.snapshot.scheduled_expired_below,
            previous: previous.map_or(Offset::ZERO, |previous| previous.at),
            gaps: between.to_vec(),
        })
    }

    /// Called for each control batch that noting meets. The parts after a damaged one do not link up, and are written again.
    pub(super) fn note_part(&mut self, batch: &Batch) {
        let Some(link) = Link::of(batch) else { return };
        if link.old_horizon != self.backlog.start || link.horizon < link.old_horizon {
            return;
        }
        let Some(part) = part_in(batch) else { return };
        if link.previous == Offset::ZERO {
            self.found = Some(UnfinishedSnapshot::default());
        }
        let Some(unfinished) = &mut self.found else { return };
        let found = &mut unfinished.snapshot;
        if found.parts.last().map_or(Offset::ZERO, |last| last.at) != link.previous {
            return;
        }
        unfinished.old_horizon = link.old_horizon;
        unfinished.is_partial = link.is_partial;
        found.horizon = link.horizon;
        found.expired_below = link.expired_below;
        found.scheduled_expired_below = link.scheduled_expired_below;
        found.bytes += batch.len() as u64;
        found.gaps.extend(link.gaps);
        found.parts.push(Part {
            offsets: part.base_offset()..part.next_offset(),
            at: batch.base_offset(),
        });
    }
}
