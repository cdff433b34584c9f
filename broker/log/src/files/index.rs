//! [`Index`]: which shared files have batches of which segments, and what is left to do for each file. It uses neither the disk nor
//! a clock.

mod plan;
mod shared_file;

use std::{
    collections::{BTreeMap, VecDeque},
    ops::Range,
    time::Duration,
};

use felix_wire::Offset;

use crate::{
    base::sizes::BYTES_PER_SLICE,
    formats::{
        frame::FramedBatch,
        paths::ShardKey,
        shared::slice::{self, SegmentId, Slice},
    },
};
pub(crate) use plan::{BYTES_PER_STEP, SLICES_PER_STEP, Step};
pub(crate) use shared_file::{HardStatesIn, SharedFile, Stage};

/// The bytes of batches in the shared files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SharedBytes {
    /// Those that logs still have.
    pub live: u64,
    /// Those that were removed or settled, and are yet to be erased.
    pub dead: u64,
}

/// A file counts as this many slices, because a start has to open it.
const SLICES_PER_FILE: usize = 16;
/// After this many ticks, a running log has saved an end beyond the batches that it has now. It then notices their loss by itself.
pub(crate) const TICKS_TO_SAVE_ENDS: u64 = 3;

#[derive(Debug, Default)]
pub(crate) struct Index {
    /// The number of ticks so far.
    pub(crate) ticks: u64,
    files: BTreeMap<u64, SharedFile>,
    /// The live slices of each log in rising order, by their segment and the number of their file.
    logs: BTreeMap<ShardKey, VecDeque<(Offset, u64)>>,
}

impl Index {
    pub(crate) fn insert(&mut self, file: SharedFile) {
        let number = file.name.number;
        self.remove(number);
        file.live().for_each(|slice| self.link(slice.id, number));
        self.files.insert(number, file);
    }

    pub(crate) fn remove(&mut self, number: u64) {
        if let Some(file) = self.files.remove(&number) {
            file.live().for_each(|slice| self.unlink(slice.id, number));
        }
    }

    /// The tick by which the logs will have saved their present ends.
    pub(crate) const fn ends_saved_at(&self) -> u64 {
        self.ticks + TICKS_TO_SAVE_ENDS
    }

    /// Oldest first.
    pub(crate) fn files(&self) -> impl DoubleEndedIterator<Item = &SharedFile> + Clone {
        self.files.values()
    }

    pub(crate) fn file(&self, number: u64) -> Option<&SharedFile> {
        self.files.get(&number)
    }

    /// Changes a file, if it is still there.
    pub(crate) fn change(&mut self, number: u64, change: impl FnOnce(&mut SharedFile)) {
        self.files.get_mut(&number).map(change);
    }

    /// Adds a synced batch, whose entry begins at `entry_at` in the open file. Returns whether it has begun a slice.
    pub(crate) fn add(&mut self, number: u64, framed: &FramedBatch, entry_at: u64) -> bool {
        let Some(file) = self.files.get_mut(&number) else {
            return false;
        };
        file.bytes.live += framed.after().position - framed.location.position;
        let begun = slice::add(&mut file.slices, framed, entry_at);
        begun.inspect(|id| self.link(*id, number)).is_some()
    }

    /// The live slices of a log in the segments at `bases`, by rising segment and file.
    pub(crate) fn slices(
        &self,
        shard: ShardKey,
        bases: Range<Offset>,
    ) -> impl DoubleEndedIterator<Item = (&SharedFile, &Slice)> {
        let links = self.logs.get(&shard).into_iter().flat_map(move |links| {
            let [from, to] = [bases.start, bases.end].map(|base| links.partition_point(|link| link.0 < base));
            links.range(from..to.max(from))
        });
        links.filter_map(move |(base, number)| {
            let file = self.files.get(number)?;
            Some((file, file.slice((shard, *base))?))
        })
    }

    /// The live slices of one segment.
    pub(crate) fn slices_of(
        &self,
        (shard, base): SegmentId,
    ) -> impl DoubleEndedIterator<Item = (&SharedFile, &Slice)> {
        self.slices(shard, base..Offset(base.0.saturating_add(1)))
    }

    pub(crate) fn has_slices(&self, id: SegmentId) -> bool {
        self.slices_of(id).next().is_some()
    }

    pub(crate) fn is_live(&self, number: u64, id: SegmentId) -> bool {
        let slice = self.file(number).and_then(|file| file.slice(id));
        slice.is_some_and(|slice| !slice.is_dead)
    }

    /// Makes a slice dead, to be erased by the time `erase_at`. Returns whether it was live.
    pub(crate) fn kill(&mut self, number: u64, id: SegmentId, erase_at: Duration) -> bool {
        self.unlink(id, number);
        self.files
            .get_mut(&number)
            .is_some_and(|file| file.kill(id, erase_at))
    }

    /// Kills the slices of a log's segments below `end`. Returns whether that has left a file without live slices.
    pub(crate) fn kill_below(&mut self, shard: ShardKey, end: Offset, erase_at: Duration) -> bool {
        let mut has_emptied = false;
        while let Some(&(base, number)) = self.logs.get(&shard).and_then(VecDeque::front)
            && base < end
        {
            self.kill(number, (shard, base), erase_at);
            has_emptied |= self.file(number).is_some_and(|file| file.bytes.live == 0);
        }
        has_emptied
    }

    /// The logs that have live slices.
    pub(crate) fn shards(&self) -> impl Iterator<Item = ShardKey> {
        self.logs.keys().copied()
    }

    pub(crate) fn bytes(&self) -> SharedBytes {
        SharedBytes {
            live: self.files().map(|file| file.bytes.live).sum(),
            dead: self.files().map(|file| file.bytes.dead).sum(),
        }
    }

    /// About how much memory the index takes.
    pub(crate) fn memory_bytes(&self) -> u64 {
        let tables = self
            .files()
            .filter(|file| !file.has_footer())
            .map(SharedFile::table_bytes);
        self.slice_count() as u64 * BYTES_PER_SLICE + tables.sum::<u64>()
    }

    fn slice_count(&self) -> usize {
        self.files().map(|file| SLICES_PER_FILE + file.slices.len()).sum()
    }

    fn link(&mut self, (shard, base): SegmentId, number: u64) {
        let links = self.logs.entry(shard).or_default();
        if let Err(at) = links.binary_search(&(base, number)) {
            links.insert(at, (base, number));
        }
    }

    fn unlink(&mut self, (shard, base): SegmentId, number: u64) {
        let Some(links) = self.logs.get_mut(&shard) else {
            return;
        };
        if let Ok(at) = links.binary_search(&(base, number)) {
            links.remove(at);
        }
        if links.is_empty() {
            self.logs.remove(&shard);
        } else {
            links.shrink_to(4 * links.len());
        }
    }
}
