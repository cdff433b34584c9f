//! Snapshots as control state, and their bytes in the log. `docs/internals/log.md` has the format.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::mem;
use core::ops::Range;

use bytes::{Buf, BufMut};
use felix_wire::{Batch, Nanos, Offset};

use super::snapshot::{MAX_ENTRIES, Part, Snapshot};
use super::times::{MAX_TIMES, Times};
use crate::control::ControlState;
use crate::summary::{SNAPSHOT, write_section};

/// The key of the control record whose value is a part of a snapshot: a sparse batch.
pub const PART_KEY: &[u8] = b"part";
/// A part with one record is less than this much longer than the batch that had the record.
pub const PART_OVERHEAD_BYTES: usize = 256;
/// The key of the control record that completes a snapshot.
pub(super) const KEY: &[u8] = b"snapshot";
/// The first list has no more times than these. If there are more, all follow in a second list.
const MAX_FIRST_TIMES: usize = 64;

#[derive(Clone, Debug)]
struct StoredSnapshot {
    snapshot: Arc<Snapshot>,
    /// The offset of the control batch that has completed it.
    at: Offset,
}

impl StoredSnapshot {
    fn new(mut snapshot: Snapshot, at: Offset) -> Self {
        snapshot.completed_at = Some(at);
        Self {
            snapshot: Arc::new(snapshot),
            at,
        }
    }
}

/// The last snapshot of a shard, and the one before it, which readers use until the last is synced.
#[derive(Clone, Debug, Default)]
pub(crate) struct Snapshots {
    last: Option<StoredSnapshot>,
    former: Option<StoredSnapshot>,
}

impl Snapshots {
    /// The snapshot of a log that is synced below `tail`.
    pub(crate) fn at(&self, tail: Offset) -> Option<&Arc<Snapshot>> {
        self.written_below(tail).map(|written| &written.snapshot)
    }

    fn written_below(&self, tail: Offset) -> Option<&StoredSnapshot> {
        let both = [&self.last, &self.former];
        both.into_iter().flatten().find(|written| written.at < tail)
    }
}

impl ControlState for Snapshots {
    fn key(&self) -> &'static [u8] {
        KEY
    }

    fn apply(&mut self, batch: &Batch, tail: Offset) {
        if let Some(snapshot) = control_value(batch, KEY).and_then(decode) {
            self.former = self.written_below(tail).cloned();
            self.last = Some(StoredSnapshot::new(snapshot, batch.base_offset()));
        }
    }

    /// Only a round writes a snapshot.
    fn due(&self, _: Nanos) -> Vec<u8> {
        Vec::new()
    }

    fn write_summary(&self, tail: Offset, out: &mut Vec<u8>) {
        if let Some(written) = self.written_below(tail) {
            write_section(out, SNAPSHOT, |out| {
                out.put_u64_le(written.at.0);
                out.extend(encode(&written.snapshot));
            });
        }
    }

    fn read_summary(&mut self, tag: u32, mut section: &[u8]) {
        if tag == SNAPSHOT {
            let written = offset(&mut section).zip(decode(section));
            self.last = written.map(|(at, snapshot)| StoredSnapshot::new(snapshot, at));
            self.former = None;
        }
    }

    fn truncate(&mut self, end: Offset) {
        while self.last.as_ref().is_some_and(|last| last.at >= end) {
            self.last = mem::take(&mut self.former);
        }
    }

    /// Retention stops at the horizon, and a snapshot lies above its horizon.
    fn prepare_removal_below(&mut self, _: Offset, _: Offset) -> bool {
        true
    }

    fn mark_all_due(&mut self) {}

    fn bytes(&self) -> u64 {
        let bytes =
            |written: &Option<StoredSnapshot>| written.as_ref().map_or(0, |it| it.snapshot.memory_bytes());
        bytes(&self.last) + bytes(&self.former)
    }

    fn written_to(&self) -> Offset {
        self.last.as_ref().map_or(Offset::ZERO, |last| last.at.plus(1))
    }
}

/// The records in a control batch that is a part.
pub(super) fn part_in(batch: &Batch) -> Option<Batch> {
    Batch::check(batch.bytes().slice_ref(control_value(batch, PART_KEY)?)).ok()
}

/// The value of a control batch's first record, if that has this key.
fn control_value<'a>(batch: &'a Batch, key: &[u8]) -> Option<&'a [u8]> {
    let record = batch.control_records().next()?;
    (record.key == Some(key)).then_some(record.value)
}

pub(super) fn encode(snapshot: &Snapshot) -> Vec<u8> {
    let Snapshot {
        horizon,
        expired_below,
        scheduled_expired_below,
        bytes,
        parts,
        gaps,
        times,
        completed_at: _,
    } = snapshot;
    let mut first_times = times.clone();
    first_times.thin(MAX_FIRST_TIMES);
    let counts = [parts.len(), gaps.len(), first_times.0.len()].map(|count| count as u64);
    let mut numbers: Vec<u64> = [horizon.0, expired_below.0, *bytes]
        .into_iter()
        .chain(counts)
        .chain(
            parts
                .iter()
                .flat_map(|part| [part.offsets.start.0, part.offsets.end.0, part.at.0]),
        )
        .chain(gaps.iter().flat_map(|gap| [gap.start.0, gap.end.0]))
        .chain(numbers_of(&first_times))
        .collect();
    if first_times != *times || *scheduled_expired_below > Offset::ZERO {
        numbers.push(times.0.len() as u64);
        numbers.extend(numbers_of(times));
    }
    if *scheduled_expired_below > Offset::ZERO {
        numbers.push(scheduled_expired_below.0);
    }
    numbers.into_iter().flat_map(u64::to_le_bytes).collect()
}

fn numbers_of(times: &Times) -> impl Iterator<Item = u64> {
    times.0.iter().flat_map(|(offset, time)| [offset.0, time.0])
}

fn decode(mut rest: &[u8]) -> Option<Snapshot> {
    let rest = &mut rest;
    let horizon = offset(rest)?;
    let expired_below = offset(rest)?;
    let bytes = offset(rest)?.0;
    let mut count = |most: usize| offset(rest).filter(|count| count.0 <= most as u64);
    let counts = [count(MAX_ENTRIES)?, count(MAX_ENTRIES)?, count(MAX_FIRST_TIMES)?];
    let [parts, gaps, times] = counts.map(|count| 0..count.0);
    let part = |rest: &mut &[u8]| {
        let offsets = offset(rest)?..offset(rest)?;
        offset(rest).map(|at| Part { offsets, at })
    };
    let mut snapshot = Snapshot {
        horizon,
        expired_below,
        bytes,
        parts: parts.map(|_| part(rest)).collect::<Option<_>>()?,
        gaps: gaps
            .map(|_| Some(offset(rest)?..offset(rest)?))
            .collect::<Option<_>>()?,
        times: take_times(rest, times.end)?,
        ..Snapshot::default()
    };
    if let Some(count) = offset(rest).filter(|count| count.0 <= MAX_TIMES as u64) {
        snapshot.times = take_times(rest, count.0)?;
        snapshot.scheduled_expired_below = offset(rest).unwrap_or_default();
    }
    let is_valid = are_in_order(snapshot.parts.iter().map(|part| &part.offsets), horizon)
        && are_in_order(snapshot.gaps.iter(), horizon)
        && snapshot.times.0.is_sorted_by_key(|(_, time)| time);
    is_valid.then_some(snapshot)
}

fn take_times(rest: &mut &[u8], count: u64) -> Option<Times> {
    let entries = (0..count).map(|_| Some((offset(rest)?, Nanos(offset(rest)?.0))));
    entries.collect::<Option<_>>().map(Times)
}

/// Whether no range is empty, overlaps another or passes the horizon. A reader would otherwise not advance.
fn are_in_order<'a>(mut ranges: impl Iterator<Item = &'a Range<Offset>>, horizon: Offset) -> bool {
    let end = ranges.try_fold(Offset::ZERO, |end, range| {
        (end <= range.start && range.start < range.end).then_some(range.end)
    });
    end.is_some_and(|end| end <= horizon)
}

fn offset(rest: &mut &[u8]) -> Option<Offset> {
    rest.try_get_u64_le().ok().map(Offset)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_times_follow_a_list_that_release_0_4_0_reads() {
        let snapshot = Snapshot {
            horizon: Offset(100),
            times: Times(Vec::from_iter((1..=100).map(|at| (Offset(at), Nanos(at << 32))))),
            ..Snapshot::default()
        };
        let bytes = encode(&snapshot);
        let (former, second_list) = bytes.split_at(bytes.len() - 8 - 100 * 16);
        assert_eq!(
            second_list[..24],
            [100, 1, 1 << 32].map(u64::to_le_bytes).concat()
        );
        let coarse = decode(former).unwrap().times.0;
        assert!((20..=MAX_FIRST_TIMES).contains(&coarse.len()));
        assert!(coarse.iter().all(|entry| snapshot.times.0.contains(entry)));
        assert_eq!(decode(&bytes), Some(snapshot));
    }

    #[test]
    fn the_last_expired_deletion_with_a_time_follows_the_second_list() {
        let bytes = [9, 8, 0, 0, 0, 1, 9, 70, 1, 9, 70, 5]
            .map(u64::to_le_bytes)
            .concat();
        let snapshot = decode(&bytes).unwrap();
        assert_eq!(snapshot.scheduled_expired_below, Offset(5));
        assert_eq!(encode(&snapshot), bytes);
    }
}
