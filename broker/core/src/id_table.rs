//! The ids of a shard's latest records, each with the offset at which it was stored.
//!
//! Each batch carries the window in its stamp. So the table depends only on the log, and a replica that lags behind the catalogue
//! forgets no more than its leader.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::hash::BuildHasher;
use core::ops::Range;

use bytes::{Buf, BufMut, TryGetError};
use felix_wire::{IdHash, IdWindow, Nanos, Offset};
use hashbrown::{DefaultHashBuilder, HashTable};

/// Bytes of memory that a remembered id takes at most: 40 in a queue with its spare capacity, and 23 in the index.
pub const ID_BYTES: u64 = 64;

/// Number of entries that a table may have to spare however small it is, so that it does not allocate again and again.
const SPARE_ENTRIES: usize = 4;

#[derive(Clone, Copy, Debug)]
struct Entry {
    id: IdHash,
    offset: Offset,
    /// When the record was appended.
    time: Nanos,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct IdTable {
    /// In the order of their offsets.
    entries: VecDeque<Entry>,
    /// The number of the first entry. The others follow one by one, and the numbers wrap.
    first: u32,
    /// The number of each entry.
    index: HashTable<u32>,
    /// Publishers choose the ids, so the index hashes them again with a seed of its own.
    hasher: DefaultHashBuilder,
}

impl IdTable {
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// When the record of the oldest id was appended.
    pub(crate) fn oldest(&self) -> Option<Nanos> {
        self.entries.front().map(|entry| entry.time)
    }

    pub(crate) fn offset_of(&self, id: IdHash) -> Option<Offset> {
        let entry = |number: &u32| &self.entries[number.wrapping_sub(self.first) as usize];
        let number = self
            .index
            .find(self.hasher.hash_one(id), |number| entry(number).id == id)?;
        Some(entry(number).offset)
    }

    /// Adds the id of the shard's newest record.
    pub(crate) fn push(&mut self, id: IdHash, offset: Offset, time: Nanos) {
        let Self {
            entries,
            first,
            index,
            hasher,
        } = self;
        if entries.len() == entries.capacity() {
            entries.reserve_exact(entries.len() / 8 + SPARE_ENTRIES);
        }
        let number = first.wrapping_add(entries.len() as u32);
        entries.push_back(Entry { id, offset, time });
        index.insert_unique(hasher.hash_one(id), number, |number| {
            hasher.hash_one(entries[number.wrapping_sub(*first) as usize].id)
        });
    }

    /// Forgets the ids before the `window`. Only records below `synced` push others out, because a crash may undo the later ones.
    #[inline]
    pub(crate) fn trim(&mut self, window: IdWindow, synced: Offset) {
        while let Some(newer) = self.entries.get(window.ids())
            && newer.offset < synced
        {
            self.remove_first();
        }
    }

    /// Forgets the ids from the offset `end` on.
    pub(crate) fn truncate(&mut self, end: Offset) {
        while let Some(entry) = self.entries.pop_back_if(|last| last.offset >= end) {
            self.unindex(entry.id, self.first.wrapping_add(self.len() as u32));
        }
        self.shrink();
    }

    pub(crate) fn count_below(&self, offset: Offset) -> usize {
        self.entries.partition_point(|entry| entry.offset < offset)
    }

    /// Appends up to `max_ids` of the entries at these offsets. Returns the offset of the first that is left out.
    pub(crate) fn write(&self, offsets: Range<Offset>, max_ids: usize, out: &mut Vec<u8>) -> Option<Offset> {
        let rest = self.entries.range(self.count_below(offsets.start)..);
        out.reserve(rest.len().min(max_ids) * size_of::<Entry>());
        let mut entries = rest.take_while(|entry| entry.offset < offsets.end);
        for entry in entries.by_ref().take(max_ids) {
            out.put_slice(&entry.id.0);
            out.put_u64_le(entry.offset.0);
            out.put_u64_le(entry.time.0);
        }
        entries.next().map(|entry| entry.offset)
    }

    /// Adds the entries that [`Self::write`] has written.
    pub(crate) fn read(&mut self, mut bytes: &[u8]) {
        while let Ok(Entry { id, offset, time }) = read_entry(&mut bytes) {
            self.push(id, offset, time);
        }
    }

    pub(crate) fn remove_first(&mut self) {
        if let Some(entry) = self.entries.pop_front() {
            self.unindex(entry.id, self.first);
            self.first = self.first.wrapping_add(1);
            self.shrink();
        }
    }

    fn unindex(&mut self, id: IdHash, number: u32) {
        let found = self
            .index
            .find_entry(self.hasher.hash_one(id), |known| *known == number);
        if let Ok(found) = found {
            found.remove();
        }
    }

    /// Keeps the memory within [`ID_BYTES`] when the window has become smaller.
    fn shrink(&mut self) {
        let Self {
            entries,
            first,
            index,
            hasher,
        } = self;
        if entries.capacity() > entries.len() + entries.len() / 4 + 2 * SPARE_ENTRIES {
            entries.shrink_to_fit();
            index.shrink_to_fit(|number| hasher.hash_one(entries[number.wrapping_sub(*first) as usize].id));
        }
    }
}

fn read_entry(bytes: &mut &[u8]) -> Result<Entry, TryGetError> {
    Ok(Entry {
        id: IdHash(bytes.try_get_u128_le()?.to_le_bytes()),
        offset: Offset(bytes.try_get_u64_le()?),
        time: Nanos(bytes.try_get_u64_le()?),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_within_its_count_while_windows_change_and_numbers_wrap() {
        let id = |offset: u64| IdHash::of(&offset.to_le_bytes());
        let mut table = IdTable {
            first: u32::MAX - 5000,
            ..IdTable::default()
        };
        let mut offsets = 0..;
        for window in [912, 1808, 64, 0] {
            for offset in offsets.by_ref().take(10_000) {
                table.push(id(offset), Offset(offset), Nanos(0));
                table.trim(IdWindow::at_least(window), Offset(u64::MAX));
                let taken = table.entries.capacity() * size_of::<Entry>() + table.index.allocation_size();
                assert!(
                    taken as u64 <= table.len() as u64 * ID_BYTES + 512,
                    "{taken} for {}",
                    table.len()
                );
                let oldest = offset + 1 - table.len() as u64;
                assert_eq!(
                    table.offset_of(id(oldest)),
                    (window > 0).then_some(Offset(oldest))
                );
                assert_eq!(table.offset_of(id(oldest.wrapping_sub(1))), None);
            }
            assert_eq!(table.len(), window as usize);
        }
    }
}
