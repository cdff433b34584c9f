//! Reserves space in the journal: ahead, so that publishers need not wait for it, and for the batches that have found none.

use std::{
    io, mem,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use super::{BatchKind, ShardLog};
use crate::files::disk::Disk;

/// Grants or refuses the requests of these logs. `is_busy` says whether the volume is about to commit anything.
pub(super) fn serve_requests<'a>(disk: &Disk, logs: impl Iterator<Item = &'a Arc<ShardLog>>, is_busy: bool) {
    let waiting = Vec::from_iter(logs.filter(|log| mem::take(&mut log.shared().inbox.needs_space)));
    let requested = |log: &&Arc<ShardLog>| BatchKind::ALL.map(|kind| log.shared().inbox.requested(kind));
    let wanted = waiting.iter().flat_map(requested).sum::<u64>();
    let step = disk.sizes.reservation;
    // Errors are ignored: the requests and the commit meet them too.
    if (is_busy || wanted > 0)
        && disk.capacity.figures().unpromised() < wanted + step / 2
        && let Ok(spare @ 1..) = disk.spare_bytes()
    {
        disk.reserve(spare.min(wanted + step)).ok();
    }
    for log in waiting {
        match log.serve_requests() {
            Ok(()) => log.notify(|listener| listener.capacity_changed()),
            Err(error) => log.fail(&error),
        }
    }
}

impl ShardLog {
    fn serve_requests(&self) -> io::Result<()> {
        for kind in BatchKind::ALL {
            let bytes = self.shared().inbox.requested(kind);
            if bytes > 0 {
                let is_granted = self.grant(bytes, kind)?;
                self.shared().inbox.resolve_request(kind, is_granted);
            }
        }
        if self.shared().inbox.is_full() {
            self.disk.refusals.fetch_add(1, Relaxed);
        }
        Ok(())
    }

    /// Returns whether there is reserved space for `bytes` now. No batch is refused while dead bytes could make room for it.
    fn grant(&self, bytes: u64, kind: BatchKind) -> io::Result<bool> {
        loop {
            let figures = self.disk.figures()?;
            let may_take = self.may_take(&self.shared(), figures, bytes, kind);
            if may_take && self.disk.reserve(bytes)? {
                return Ok(true);
            }
            if !self.disk.free_next() {
                return Ok(false);
            }
        }
    }
}
