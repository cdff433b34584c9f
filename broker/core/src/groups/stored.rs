//! Stores groups in control batches and in a shard's summary, and tells members how far that has come. `docs/internals/log.md` has the
//! format.
//!
//! A change takes effect at once and makes its group *due*. A control batch then has an entry for each due group. A leader's first
//! entry of a group has its whole state, and the later ones have only the changes.

mod backup;
mod entry;
mod format_1;
mod format_2;

use alloc::vec::Vec;
use core::time::Duration;

use bytes::{Buf, BufMut};
use felix_wire::{Batch, Nanos, Offset, SubscriptionName};

use super::{
    Groups, Users,
    clocks::{Clocks, since_1970},
    group::Group,
    queue::Queue,
};
use crate::{
    control::ControlState,
    restore::Positions,
    summary::{GROUPS_1, GROUPS_2, write_section},
};
pub use backup::{JobRun, ScheduledJobs, UnfinishedJobs};
use entry::{Entry, wall_time};

/// A control batch takes no further group once it has this many bytes. The others stay due for the next one.
pub const GROUPS_SPLIT_BYTES: usize = 256 << 10;
/// The time that is assumed for the entries in a summary of 0.3.0, which stores none. It lies in the future, so their delays begin
/// again.
const UNKNOWN_TIME: Duration = since_1970(Nanos(u64::MAX));
/// The first byte of a summary's section of format 2. It is 0 if its writer put entries of format 1 into the log.
const LOG_HAS_FORMAT_2: u8 = 1;

/// The format of the entries. Only format 2 is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Format {
    One,
    Two,
}

impl Format {
    const ALL: [Self; 2] = [Self::One, Self::Two];

    /// The key of its control records.
    const fn key(self) -> &'static [u8] {
        match self {
            Self::One => b"groups",
            Self::Two => b"groups-2",
        }
    }

    /// The tag of its section in a summary.
    const fn section(self) -> u32 {
        match self {
            Self::One => GROUPS_1,
            Self::Two => GROUPS_2,
        }
    }

    /// `time` is the wall time of the entry, if the format lacks that.
    fn decode(self, bytes: &[u8], time: Duration) -> Option<Entry> {
        match self {
            Self::One => format_1::decode(bytes, time),
            Self::Two => format_2::decode(bytes),
        }
    }
}

/// The bytes of a group's next entry, at the wall time `time`.
pub(super) fn next_entry(queue: &Queue, clocks: Clocks, time: Duration) -> Vec<u8> {
    format_2::encode(&Entry::next(queue, clocks, time))
}

/// A control batch that ends at `end` has an entry of the group.
fn mark_written(queue: &mut Queue, is_whole: bool, end: Offset, tail: Offset) {
    queue.ledger.storage_mut().mark_written(is_whole, end, tail);
    queue.members.mark_written(end);
}

/// Applies the value of a control record in `batch`.
fn apply_record(table: &mut Groups, format: Format, mut value: &[u8], batch: &Batch, tail: Offset) {
    let end = batch.next_offset();
    table.deleted = table.deleted.max(value.try_get_u64_le().unwrap_or(0));
    table.written_to = end;
    while let Some((name, state)) = take_entry(&mut value) {
        if table.is_live {
            table.tombstones.retain(|deleted| *deleted != name);
            if let Some(queue) = table.groups.get_mut(&name).map(Group::queue_mut) {
                let is_whole = !queue.ledger.storage().has_base();
                if !queue.timer.is_recovered() {
                    queue.ledger.begin_changes();
                    queue.members.begin_changes();
                }
                mark_written(queue, is_whole, end, tail);
            }
        } else if state.is_empty() {
            table.groups.remove(&name);
        } else if let Some(entry) = format.decode(state, since_1970(batch.append_time())) {
            if table
                .groups
                .get(&name)
                .is_some_and(|group| entry.is_included_in(group))
            {
                continue;
            }
            let is_whole = entry.is_whole;
            let mut group = entry.apply_to(table.groups.remove(&name));
            mark_written(group.queue_mut(), is_whole, end, tail);
            table.groups.insert(name, group);
        }
    }
}

fn encode_summary(table: &Groups, tail: Offset, out: &mut Vec<u8>) {
    out.put_u8(LOG_HAS_FORMAT_2);
    out.put_u64_le(table.deleted);
    for (name, group) in &table.groups {
        let queue = group.queue();
        let entry = Entry::whole(queue, tail, table.clocks, wall_time(queue, table.clocks));
        put_entry(out, name, &format_2::encode(&entry));
        let storage = queue.ledger.storage();
        out.put_u64_le(storage.relies_on(tail).0);
        out.put_u8((!storage.is_stored(tail)).into());
    }
}

fn decode_summary(format: Format, mut bytes: &[u8]) -> Option<Groups> {
    let log_has_format_2 = format == Format::Two && bytes.try_get_u8().ok()? == LOG_HAS_FORMAT_2;
    let mut table = Groups {
        deleted: bytes.try_get_u64_le().ok()?,
        ..Groups::default()
    };
    while !bytes.is_empty() {
        let (name, state) = take_entry(&mut bytes)?;
        let entry = format.decode(state, UNKNOWN_TIME)?;
        let whole_to = Offset(bytes.try_get_u64_le().ok()?);
        let was_due = bytes.try_get_u8().ok()? != 0;
        // An entry of format 1 lacks the beginning, so only the summary has that.
        let is_due = was_due || (!log_has_format_2 && entry.origin.begins_at.is_some());
        let mut group = entry.apply_to(None);
        group
            .queue_mut()
            .ledger
            .storage_mut()
            .recover_summary(whole_to, is_due);
        table.written_to = table.written_to.max(whole_to);
        table.groups.insert(name, group);
    }
    Some(table)
}

impl ControlState for Groups {
    fn key(&self) -> &'static [u8] {
        Format::Two.key()
    }

    fn apply(&mut self, batch: &Batch, tail: Offset) {
        for record in batch.control_records() {
            if let Some(format) = Format::ALL
                .into_iter()
                .find(|format| record.key == Some(format.key()))
            {
                apply_record(self, format, record.value, batch, tail);
            }
        }
        if !batch.is_loss() {
            for group in self.groups.values_mut() {
                let ledger = &mut group.queue_mut().ledger;
                ledger.pass_control_batch(batch.base_offset()..batch.next_offset());
            }
        }
    }

    fn due(&self, now: Nanos) -> Vec<u8> {
        let all = self.groups.iter().map(|(name, group)| (name, group.queue()));
        let mut due = Vec::from_iter(all.filter(|(_, queue)| queue.ledger.storage().is_due()));
        let mut value = Vec::new();
        if due.is_empty() && self.tombstones.is_empty() {
            return value;
        }
        value.put_u64_le(self.deleted);
        for name in &self.tombstones {
            put_entry(&mut value, name, &[]);
        }
        // Those that have waited longest come first, so that busy groups do not keep the others out.
        due.sort_by_key(|(_, queue)| queue.ledger.storage().written_to());
        for (name, queue) in due {
            put_entry(&mut value, name, &next_entry(queue, self.clocks, since_1970(now)));
            if value.len() >= GROUPS_SPLIT_BYTES {
                break;
            }
        }
        value
    }

    fn write_summary(&self, tail: Offset, out: &mut Vec<u8>) {
        if self.is_empty() && self.deleted == 0 {
            return;
        }
        write_section(out, GROUPS_2, |out| encode_summary(self, tail, out));
    }

    fn read_summary(&mut self, tag: u32, section: &[u8]) {
        // If a summary has both formats, format 2 comes last, and replaces the other.
        if let Some(format) = Format::ALL.into_iter().find(|format| format.section() == tag) {
            *self = decode_summary(format, section).unwrap_or_default();
        }
    }

    fn truncate(&mut self, end: Offset) {
        self.written_to = self.written_to.min(end);
        for group in self.groups.values_mut() {
            group.truncate(end);
        }
    }

    fn prepare_removal_below(&mut self, offset: Offset, tail: Offset) -> bool {
        let mut may_remove = true;
        for group in self.groups.values_mut() {
            let storage = group.queue_mut().ledger.storage_mut();
            storage.prepare_removal_below(offset);
            may_remove &= storage.relies_on(tail) > offset;
        }
        may_remove
    }

    fn mark_all_due(&mut self) {
        for group in self.groups.values_mut() {
            group.queue_mut().ledger.storage_mut().note_hole();
        }
    }

    fn bytes(&self) -> u64 {
        self.groups.values().map(Group::bytes).sum()
    }

    fn written_to(&self) -> Offset {
        self.written_to
    }
}

/// The key and the value of a control record with the groups of a backup, for a log that ends at `end`.
pub(crate) fn restored(positions: &Positions, end: Offset, now: Nanos) -> (&'static [u8], Vec<u8>) {
    let mut value = Vec::new();
    value.put_u64_le(0);
    for (name, kind, position) in &positions.groups {
        let users = positions.users.get(name).copied().unwrap_or_default();
        let mut entry = Entry::restored(*kind, users, end.min(*position), now);
        if let Some(jobs) = positions.unfinished.get(name) {
            entry.restore_jobs(jobs, end);
        }
        put_entry(&mut value, name, &format_2::encode(&entry));
    }
    (Format::Two.key(), value)
}

/// Whether a control batch has an entry of a group that share consumers have used.
pub(crate) fn has_share_group(batch: &Batch) -> bool {
    let mut records = batch.control_records();
    let record = records.find(|record| record.key == Some(Format::Two.key()));
    let Some(mut entries) = record.and_then(|record| record.value.get(size_of::<u64>()..)) else {
        return false;
    };
    core::iter::from_fn(|| take_entry(&mut entries))
        .any(|(_, entry)| format_2::users_in(entry) != Users::Felix)
}

/// Appends a name and its state. An empty state deletes the group.
fn put_entry(out: &mut Vec<u8>, name: &SubscriptionName, state: &[u8]) {
    out.put_u8(name.as_str().len() as u8);
    out.put_slice(name.as_str().as_bytes());
    out.put_u32_le(state.len() as u32);
    out.put_slice(state);
}

fn take_entry<'a>(bytes: &mut &'a [u8]) -> Option<(SubscriptionName, &'a [u8])> {
    let length = usize::from(bytes.try_get_u8().ok()?);
    let name = SubscriptionName::new(str::from_utf8(bytes.split_off(..length)?).ok()?).ok()?;
    let length = bytes.try_get_u32_le().ok()? as usize;
    Some((name, bytes.split_off(..length)?))
}
