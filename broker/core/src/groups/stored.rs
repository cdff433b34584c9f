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
use felix_wire::{Batch, MemberId, Nanos, Offset, SubscriptionName};

use super::{
    Groups, Users,
    allowance::Pacing,
    clocks::{Clocks, since_1970},
    group::{Context, Group},
    ledger::changes::Changes,
    ledger::runs::ALL_OFFSETS,
};
use crate::{
    control::ControlState,
    restore::Positions,
    summary::{GROUPS_1, GROUPS_2, write_section},
};
pub use backup::{JobRun, ScheduledJobs, UnfinishedJobs};
use entry::Entry;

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

/// Where the log has a group.
#[derive(Clone, Debug, Default)]
pub(crate) struct Storage {
    /// The next control batch has to contain the group.
    pub(crate) is_due: bool,
    pub(crate) pacing: Pacing,
    /// The wall time of the last entry that recovery has applied.
    pub(crate) time: Duration,
    /// The offset after the last control batch that contains the group; 0 if there is none.
    written_to: Offset,
    /// Like `written_to`, but a summary has it only together with a schedule.
    last_entry_to: Offset,
    /// The same for its last whole entry, which retention has to keep.
    whole_to: Offset,
    /// The same for the whole entry that recovery would use while that one is not synced.
    fallback: Offset,
    /// This leader has written the whole state, and has tracked the changes since. So no delta builds on another leader's entry, which
    /// may have format 1.
    has_base: bool,
    /// How often acks were taken back.
    resets: u64,
    /// The members as the log has them, while there is a base.
    members: Vec<(MemberId, u32)>,
    /// Members wait for a control batch to be synced.
    is_awaited: bool,
}

impl Storage {
    /// Acknowledged offsets have become unacknowledged, so the former entries no longer count.
    pub(crate) const fn reset(&mut self) {
        self.resets = self.resets.wrapping_add(1);
        self.write_whole();
    }

    pub(crate) const fn write_whole(&mut self) {
        self.is_due = true;
        self.has_base = false;
    }

    fn relies_on(&self, tail: Offset) -> Offset {
        if self.whole_to <= tail {
            self.whole_to
        } else {
            self.fallback
        }
    }

    fn truncate(&mut self, end: Offset) {
        if self.written_to > end {
            self.write_whole();
            self.written_to = end;
            self.whole_to = self.relies_on(end);
        }
    }
}

impl Group {
    /// Whether no crash can undo any change.
    pub(crate) fn is_stored(&self, tail: Offset) -> bool {
        !self.has_log() || (!self.storage.is_due && self.storage.written_to <= tail)
    }

    /// The bytes of the next entry, at the wall time `time`.
    pub(crate) fn entry(&self, clocks: Clocks, time: Duration) -> Vec<u8> {
        format_2::encode(&if self.storage.has_base {
            self.delta(clocks, time)
        } else {
            self.whole_entry(ALL_OFFSETS.end, clocks, time)
        })
    }

    /// The wall time of its latest operation, or of its last entry if it has had none since recovery.
    fn wall_time(&self, clocks: Clocks) -> Duration {
        if self.is_recovered() {
            self.storage.time
        } else {
            clocks.wall_at(self.now())
        }
    }

    /// What [`Self::entry`] has returned is in the log, and the changes count from there.
    fn begin_changes(&mut self, is_whole: bool) {
        let has_all = is_whole || self.writes_failures();
        let mut failed = core::mem::take(&mut self.runs.changes.failed);
        failed.retain(|range| !has_all && self.runs.within(range).next().is_some());
        self.runs.changes = Changes {
            tracked_below: self.next,
            failed,
            ..Changes::default()
        };
        self.schedule.begin_changes(self.next);
        self.end_turn();
        self.storage.members = self.members_to_store().collect();
        self.storage.has_base = true;
    }

    /// A control batch that ends at `end` has an entry of the group.
    fn mark_written(&mut self, is_whole: bool, end: Offset, tail: Offset) {
        let storage = &mut self.storage;
        if is_whole {
            storage.fallback = storage.relies_on(tail);
            storage.whole_to = end;
        }
        storage.is_due = false;
        storage.written_to = end;
        storage.is_awaited = true;
        storage.last_entry_to = end;
        for member in self.members.values_mut() {
            if let Some(connection) = &mut member.connection {
                // The member keeps waiting for an earlier batch that is not synced yet. If it always waited for the newest one, a
                // slow disk would never confirm anything.
                let changes = connection.settles + u64::from(member.is_leaving);
                connection.in_write.get_or_insert((end, changes));
            }
        }
    }

    /// Wakes the members whose changes the log has synced.
    pub(crate) fn confirm_stored(&mut self, context: &mut Context<'_>) {
        if !self.storage.is_awaited {
            return;
        }
        let tail = context.tail();
        self.storage.is_awaited = self.storage.written_to > tail;
        let is_stored = self.is_stored(tail);
        for member in self.members.values_mut() {
            let Some(connection) = &mut member.connection else {
                continue;
            };
            let synced = connection.in_write.take_if(|(end, _)| *end <= tail);
            let stored = if is_stored {
                connection.settles + u64::from(member.is_leaving)
            } else {
                synced.map_or(0, |(_, changes)| changes)
            };
            if stored > connection.stored {
                connection.stored = stored;
                member.wake(context);
            }
        }
    }
}

impl Groups {
    /// Applies the value of a control record in `batch`.
    fn apply_record(&mut self, format: Format, mut value: &[u8], batch: &Batch, tail: Offset) {
        let end = batch.next_offset();
        self.deleted = self.deleted.max(value.try_get_u64_le().unwrap_or(0));
        self.written_to = end;
        while let Some((name, state)) = take_entry(&mut value) {
            if self.is_live {
                self.tombstones.retain(|deleted| *deleted != name);
                if let Some(group) = self.groups.get_mut(&name) {
                    let is_whole = !group.storage.has_base;
                    if !group.is_recovered() {
                        group.begin_changes(is_whole);
                    }
                    group.mark_written(is_whole, end, tail);
                }
            } else if state.is_empty() {
                self.groups.remove(&name);
            } else if let Some(entry) = format.decode(state, since_1970(batch.append_time())) {
                if self.groups.get(&name).is_some_and(|group| group.includes(&entry)) {
                    continue;
                }
                let is_whole = entry.is_whole;
                let mut group = Group::with_entry(self.groups.remove(&name), entry);
                group.mark_written(is_whole, end, tail);
                self.groups.insert(name, group);
            }
        }
    }

    fn encode_summary(&self, tail: Offset, out: &mut Vec<u8>) {
        out.put_u8(LOG_HAS_FORMAT_2);
        out.put_u64_le(self.deleted);
        for (name, group) in &self.groups {
            let storage = &group.storage;
            let time = group.wall_time(self.clocks);
            put_entry(
                out,
                name,
                &format_2::encode(&group.whole_entry(tail, self.clocks, time)),
            );
            out.put_u64_le(storage.relies_on(tail).0);
            out.put_u8((storage.is_due || storage.written_to > tail).into());
        }
    }

    fn decode_summary(format: Format, mut bytes: &[u8]) -> Option<Self> {
        let log_has_format_2 = format == Format::Two && bytes.try_get_u8().ok()? == LOG_HAS_FORMAT_2;
        let mut table = Self {
            deleted: bytes.try_get_u64_le().ok()?,
            ..Self::default()
        };
        while !bytes.is_empty() {
            let (name, state) = take_entry(&mut bytes)?;
            let mut group = Group::with_entry(None, format.decode(state, UNKNOWN_TIME)?);
            let storage = &mut group.storage;
            let whole_to = Offset(bytes.try_get_u64_le().ok()?);
            storage.written_to = whole_to;
            storage.whole_to = whole_to;
            storage.fallback = whole_to;
            storage.is_due = bytes.try_get_u8().ok()? != 0;
            // An entry of format 1 lacks the beginning, so only the summary has that.
            storage.is_due |= !log_has_format_2 && group.begins_at.is_some();
            table.written_to = table.written_to.max(whole_to);
            table.groups.insert(name, group);
        }
        Some(table)
    }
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
                self.apply_record(format, record.value, batch, tail);
            }
        }
        // A group at the end of the log stays there without becoming due. Otherwise each write would cause the next.
        for group in self.groups.values_mut() {
            if group.next == batch.base_offset() && !batch.is_loss() {
                group.next = batch.next_offset();
            }
        }
    }

    fn due(&self, now: Nanos) -> Vec<u8> {
        let due = self
            .groups
            .iter()
            .filter(|(_, group)| group.storage.is_due && group.has_log());
        let mut due = Vec::from_iter(due);
        let mut value = Vec::new();
        if due.is_empty() && self.tombstones.is_empty() {
            return value;
        }
        value.put_u64_le(self.deleted);
        for name in &self.tombstones {
            put_entry(&mut value, name, &[]);
        }
        // Those that have waited longest come first, so that busy groups do not keep the others out.
        due.sort_by_key(|(_, group)| group.storage.written_to);
        for (name, group) in due {
            put_entry(&mut value, name, &group.entry(self.clocks, since_1970(now)));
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
        write_section(out, GROUPS_2, |out| self.encode_summary(tail, out));
    }

    fn read_summary(&mut self, tag: u32, section: &[u8]) {
        // If a summary has both formats, format 2 comes last, and replaces the other.
        if let Some(format) = Format::ALL.into_iter().find(|format| format.section() == tag) {
            *self = Self::decode_summary(format, section).unwrap_or_default();
        }
    }

    fn truncate(&mut self, end: Offset) {
        self.written_to = self.written_to.min(end);
        for group in self.groups.values_mut() {
            // New records will take the offsets from `end` on.
            group.next = group.next.min(end);
            group.runs.update(end..ALL_OFFSETS.end, |_| None);
            group.schedule.cut(end..ALL_OFFSETS.end);
            group.search.forget_checks();
            group.storage.truncate(end);
            for connection in group
                .members
                .values_mut()
                .filter_map(|member| member.connection.as_mut())
            {
                connection.in_write.take_if(|(written_to, _)| *written_to > end);
            }
        }
    }

    fn prepare_removal_below(&mut self, offset: Offset, tail: Offset) -> bool {
        for group in self.groups.values_mut() {
            if group.storage.whole_to <= offset {
                group.storage.write_whole();
            }
        }
        self.groups
            .values()
            .all(|group| group.storage.relies_on(tail) > offset)
    }

    fn mark_all_due(&mut self) {
        for group in self.groups.values_mut() {
            group.handover.precedes_hole = true;
            group.storage.write_whole();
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
