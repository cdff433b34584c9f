//! Repacks the records at some offsets of a batch into sparse batches that take no other offsets. Readers of a compacted shard and
//! backups need that. A [`Cutter`](crate::Cutter) differs in that its cuts keep the range of offsets of the whole batch.

use core::ops::Range;

use crate::{Batch, Offset, PlainBatch, Record, SparseBuilder};

/// How [`repack`] treats the offsets that have no record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Packing {
    /// A batch also takes the empty offsets before and after its records.
    Padded,
    /// A batch begins with its first record, and ends with its last.
    Trimmed,
    /// A batch has a record at each of its offsets.
    Consecutive,
}

/// One piece of the offsets that were given to [`repack`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Repacked {
    /// Its offsets, which follow those of the piece before it.
    pub offsets: Range<Offset>,
    /// A batch that takes exactly these offsets, with the stamp of the source. `None` if they have no record.
    pub batch: Option<Batch>,
}

/// Divides `offsets` into pieces, and copies the records that `source` has there into as few batches as `packing` allows. The pieces
/// end early only at a record that is too large for any sparse batch, and a compacted stream accepts no such record.
pub fn repack(
    source: &PlainBatch,
    offsets: Range<Offset>,
    packing: Packing,
) -> impl Iterator<Item = Repacked> {
    let Range { start: mut next, end } = offsets;
    let base = source.base_offset();
    let is_wanted = move |record: &Record<'_>| offsets.contains(&record.offset(base));
    let mut records = source.records().flatten().filter(is_wanted).peekable();
    core::iter::from_fn(move || {
        let start = next;
        let mut builder = SparseBuilder::new(start);
        while let Some(record) = records.peek() {
            let offset = record.offset(base);
            let may_leave_hole = match packing {
                Packing::Padded => true,
                Packing::Trimmed => builder.end() > start,
                Packing::Consecutive => false,
            };
            if (offset > builder.end() && !may_leave_hole) || !builder.push(offset, record) {
                break;
            }
            records.next();
        }
        next = if packing == Packing::Padded || builder.end() == start {
            records.peek().map_or(end, |record| record.offset(base))
        } else {
            builder.end()
        };
        (start < next).then(|| Repacked {
            offsets: start..next,
            batch: builder.seal(next, &source.stamp()),
        })
    })
}
