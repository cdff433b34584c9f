//! Copies slices to the files of their segments.

use std::{
    io::{self, ErrorKind, IoSlice},
    sync::atomic::Ordering::Relaxed,
};

use super::{Durable, ERASURE_DELAY};
use crate::{
    base::machine::{Access, File, if_found, is_resource_exhausted},
    files::{
        disk::Disk,
        index::{BYTES_PER_STEP, SLICES_PER_STEP},
        store::read_rows,
    },
    formats::segment_format::FormatMarker,
    formats::shared::{
        name::FileName,
        slice::{Row, SegmentId, Slice, rows},
    },
};

/// About this many bytes are in memory at a time.
const COPIED_AT_ONCE: u64 = 512 << 10;

impl Disk {
    /// Settles some of the slices that were chosen in a file. Those that fail are postponed.
    pub(super) fn settle_some(&self, durable: &mut Durable, name: FileName) -> io::Result<()> {
        let is_prefetched = self.prefetch_whole(name);
        let mut bytes = 0;
        for _ in 0..SLICES_PER_STEP {
            let mut next = None;
            self.store
                .index()
                .change(name.number, |file| next = file.to_settle.pop());
            let Some(id) = next else { break };
            bytes += self
                .settle(durable, name, id, !is_prefetched)
                .inspect_err(|error| {
                    self.store.index().change(name.number, |file| {
                        file.postponed.push(id);
                        if is_resource_exhausted(error) {
                            file.postponed.append(&mut file.to_settle);
                        }
                    });
                })?;
            if bytes >= BYTES_PER_STEP {
                break;
            }
        }
        Ok(())
    }

    /// If much of a file is settled, reads all of it in order, and not each small extent by itself. Returns whether it does.
    fn prefetch_whole(&self, name: FileName) -> bool {
        let (mut is_prefetched, mut end) = (false, None);
        self.store.index().change(name.number, |file| {
            let chosen = file.to_settle.iter().filter_map(|id| file.slice(*id));
            if !file.is_prefetched && chosen.map(Slice::bytes).sum::<u64>() > file.end / 4 {
                (file.is_prefetched, end) = (true, Some(file.end));
            }
            is_prefetched = file.is_prefetched;
        });
        // An error is ignored: the copy meets it too.
        if let Some(end) = end
            && let Ok(file) = self.machine.open(&name.path(&self.root), Access::Read)
        {
            file.prefetch(0, end);
        }
        is_prefetched
    }

    /// Settles one slice, unless it is dead. Returns its length.
    pub(super) fn settle(
        &self,
        durable: &mut Durable,
        name: FileName,
        id: SegmentId,
        prefetches: bool,
    ) -> io::Result<u64> {
        let found = self.inspect(name.number, |file| {
            let slice = file.slice(id).filter(|slice| !slice.is_dead)?;
            Some((
                slice.positions.start,
                slice.bytes(),
                slice.time,
                file.is_indivisible,
            ))
        });
        let Some((start, bytes, time, is_indivisible)) = found.flatten() else {
            return Ok(0);
        };
        let (shard, base) = id;
        let path = shard.segment(&self.root, base);
        let mut copy = || {
            let before = if_found(self.machine.info(&path))?;
            if before.is_none() || durable.get(&shard) != Some(&base) {
                self.create_segment(shard, base)?;
                durable.insert(shard, base);
            }
            let segment = self.machine.open(&path, Access::Write)?;
            // XFS would otherwise allocate far beyond the end of a file that grows, and keep that for minutes.
            segment.reserve(start, bytes)?;
            self.copy(name, id, &*segment, prefetches)?;
            // After a restart, the age of a closed segment comes from this time. An error is ignored: it is then only kept for longer.
            segment
                .set_modified(before.map_or(time, |info| info.modified.max(time)))
                .ok();
            // The next commits can then use the same pages, which is much cheaper than getting new ones.
            segment.sync().map(|()| segment.evict(start, bytes))
        };
        let copied = copy();
        // The slices of a missing folder wait for its return, unless they would keep other logs' dead bytes.
        let is_orphan = is_indivisible
            && copied
                .as_ref()
                .is_err_and(|error| error.kind() == ErrorKind::NotFound)
            && if_found(self.machine.list(&shard.folder(&self.root)))?.is_none();
        let was_live = if copied.is_ok() || is_orphan {
            let erase_at = self.machine.monotonic_time() + ERASURE_DELAY;
            self.store.index().kill(name.number, id, erase_at)
        } else {
            self.store.index().is_live(name.number, id)
        };
        if !was_live {
            // Retention has removed the segment meanwhile, and may have missed this file.
            self.unmark_formats(shard, &[FormatMarker { base, key: None }])?;
            return self.remove_segment(shard, base).map(|_| bytes);
        }
        if !is_orphan {
            copied?;
            self.count_sync();
            self.settling.settled_bytes.fetch_add(bytes, Relaxed);
        }
        Ok(bytes)
    }

    /// Copies the bytes as they are, so damage stays damage.
    fn copy(&self, name: FileName, id: SegmentId, segment: &dyn File, prefetches: bool) -> io::Result<()> {
        let file = self.machine.open(&name.path(&self.root), Access::Read)?;
        let all: Vec<Row> = rows(&self.store.table(name, id)?, 0..u64::MAX).collect();
        let are_together = |one: &Row, next: &Row| {
            one.end() == next.position && one.position / COPIED_AT_ONCE == next.position / COPIED_AT_ONCE
        };
        for together in all.chunk_by(are_together) {
            if prefetches {
                together.iter().for_each(|row| file.prefetch(row.at, row.length));
            }
            let pieces = read_rows(&*file, together)?;
            for run in pieces.chunk_by(|(at, bytes), (next, _)| at + bytes.len() as u64 == *next) {
                let mut parts = Vec::from_iter(run.iter().map(|(_, bytes)| IoSlice::new(bytes)));
                parts.retain(|part| !part.is_empty());
                segment.write_at(run[0].0, &mut parts)?;
            }
        }
        Ok(())
    }
}
