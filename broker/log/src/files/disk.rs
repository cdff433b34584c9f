//! [`Disk`]: the folder that holds all logs, with the state and the file operations that the other modules share.

pub(crate) mod hard_states;
mod marking;

use std::{
    io::{self, IoSlice},
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use felix_wire::Offset;

use crate::{
    base::{
        lock,
        machine::{Access, File, Instrumented, Machine, ReadAt, if_found, is_resource_exhausted},
        sizes::Sizes,
    },
    files::{
        capacity::{Capacity, Figures},
        journal::{GroupCommit, Journal},
        kept_space::KeptSpace,
        settling::Settling,
        store::Store,
        trails::Trails,
    },
    formats::{
        frame::{FramedBatch, SegmentKey},
        paths::ShardKey,
        segment_format::FormatMarker,
    },
};
use hard_states::HardStates;

/// Minimum time between two warnings about work that is tried again. Exhaustion hits many logs at every tick.
const RETRY_LOG_INTERVAL: Duration = Duration::from_secs(30);

/// Maximum number of state files in one tick for idle logs, and again for logs that close small segments. Each costs two syncs, so
/// thousands of shards would otherwise delay the commits.
pub(crate) const SAVES_PER_TICK: usize = 32;

pub(crate) type Observer = Box<dyn Fn(GroupCommit) + Send + Sync>;

pub(crate) struct Disk {
    pub(crate) machine: Arc<dyn Machine>,
    /// The same object as `machine`, with its concrete type, which knows how long the running operations have taken.
    pub(crate) instrumented: Instrumented,
    pub(crate) root: PathBuf,
    pub(crate) sizes: Sizes,
    pub(crate) store: Arc<Store>,
    pub(crate) journal: Journal,
    pub(crate) settling: Settling,
    pub(crate) capacity: Capacity,
    pub(crate) hard_states: HardStates,
    pub(crate) trails: Trails,
    /// Counts the syncs of group commits, of settling and of folders.
    pub(crate) progress: AtomicU64,
    pub(crate) kept: KeptSpace,
    /// Counts the times that a log has found no space for a batch.
    pub(crate) refusals: AtomicU64,
    /// See [`Volume::crash_jumps`](crate::Volume::crash_jumps).
    pub(crate) crash_jumps: AtomicU64,
    /// How many more state files small segments may cause before the next tick.
    pub(crate) saves_left: AtomicUsize,
    observer: Observer,
    retry_logged_at: Mutex<Option<Duration>>,
}

impl Disk {
    pub(crate) fn new(instrumented: Instrumented, root: PathBuf, sizes: Sizes, observer: Observer) -> Self {
        let machine: Arc<dyn Machine> = Arc::new(instrumented.clone());
        Self {
            store: Store::new(Arc::clone(&machine), root.clone()),
            machine,
            instrumented,
            root,
            sizes,
            journal: Journal::default(),
            settling: Settling::default(),
            capacity: Capacity::new(sizes.shared_file),
            hard_states: HardStates::default(),
            trails: Trails::default(),
            progress: AtomicU64::new(1),
            kept: KeptSpace::default(),
            refusals: AtomicU64::new(0),
            crash_jumps: AtomicU64::new(0),
            saves_left: AtomicUsize::new(SAVES_PER_TICK),
            observer,
            retry_logged_at: Mutex::default(),
        }
    }

    /// Opens a whole segment for reading, with its slices.
    pub(crate) fn read_segment(&self, shard: ShardKey, base: Offset) -> io::Result<Arc<dyn ReadAt>> {
        self.store.open((shard, base))
    }

    /// Opens only the segment's own file.
    pub(crate) fn open_segment(
        &self,
        shard: ShardKey,
        base: Offset,
        access: Access,
    ) -> io::Result<Arc<dyn File>> {
        self.machine.open(&shard.segment(&self.root, base), access)
    }

    /// Makes sure that a segment of format 1 has a durable file and format marker.
    pub(crate) fn create_segment(&self, shard: ShardKey, base: Offset) -> io::Result<()> {
        let is_new = if_found(self.machine.info(&shard.segment(&self.root, base)))?.is_none();
        self.open_segment(shard, base, Access::CreateIfMissing)?;
        let formats = self.formats(shard);
        let marker = FormatMarker { base, key: None };
        if if_found(self.machine.info(&formats.path(marker)))?.is_none() {
            // The folder of a long log takes time to list, so that is done only if the segment may have another marker.
            let found = if is_new {
                Vec::new()
            } else {
                formats.markers(|found| found == base)?
            };
            self.mark_format(shard, marker, &found)?;
        }
        self.sync_folder(shard)
    }

    /// Removes the file of a segment, and then its marker of format 1. Returns whether it had a file.
    pub(crate) fn remove_segment(&self, shard: ShardKey, base: Offset) -> io::Result<bool> {
        let had_file = if_found(self.machine.remove(&shard.segment(&self.root, base)))?.is_some();
        if had_file {
            // For release 0.7.0, a segment that a crash brings back without the next one would look like damage.
            self.sync_folder(shard)?;
            self.unmark_formats(shard, &[FormatMarker { base, key: None }])?;
        }
        Ok(had_file)
    }

    /// Logs the error of work that is tried again after the next tick.
    pub(crate) fn report_retry(&self, error: &io::Error) {
        let now = self.machine.monotonic_time();
        let mut logged_at = lock(&self.retry_logged_at);
        if logged_at.is_some_and(|then| now < then + RETRY_LOG_INTERVAL) {
            return;
        }
        *logged_at = Some(now);
        if is_resource_exhausted(error) {
            tracing::warn!(%error, "disk space, open files or memory ran out; the logs try again each second");
        } else {
            tracing::error!(%error, "a shared file cannot be settled or erased; the broker tries again each second");
        }
    }

    /// Syncs a shard's folder, which makes the creation, renaming and removal of its files durable.
    pub(crate) fn sync_folder(&self, shard: ShardKey) -> io::Result<()> {
        self.machine
            .sync_folder(&shard.folder(&self.root))
            .map(|()| self.count_sync())
    }

    pub(super) fn report_commit(&self, commit: GroupCommit) {
        self.count_sync();
        (self.observer)(commit);
    }

    pub(super) fn count_sync(&self) {
        self.progress.fetch_add(1, Relaxed);
    }

    /// Asks the file system for its free space.
    pub(crate) fn figures(&self) -> io::Result<Figures> {
        self.capacity.set_file_system(self.machine.space(&self.root)?);
        Ok(self.capacity.figures())
    }

    /// The bytes that records may still use. The margin and the space for compaction stay free.
    pub(crate) fn spare_bytes(&self) -> io::Result<u64> {
        let space = self.figures()?.space();
        Ok(space
            .free
            .saturating_sub(self.sizes.margin + self.kept.bytes(space.size)))
    }

    /// Creates or replaces a file atomically (write, sync, rename, sync of the folder), and then creates its marker.
    pub(crate) fn replace(
        &self,
        path: &Path,
        write: impl FnOnce(&dyn File) -> io::Result<()>,
    ) -> io::Result<()> {
        self.replace_through(TEMPORARY, path, write)
    }

    /// Like [`Self::replace`], with the given name for the temporary file.
    pub(crate) fn replace_through(
        &self,
        temporary: &str,
        path: &Path,
        write: impl FnOnce(&dyn File) -> io::Result<()>,
    ) -> io::Result<()> {
        let temporary = path.with_file_name(temporary);
        let file = self.machine.open(&temporary, Access::Create)?;
        if let Err(error) = write(&*file).and_then(|()| file.sync()) {
            // If the removal fails, the next attempt overwrites the file.
            self.machine.remove(&temporary).ok();
            return Err(error);
        }
        self.machine.rename(&temporary, path)?;
        let folder = path.parent().unwrap_or(&self.root);
        self.machine.sync_folder(folder)?;
        if self.create_marker(path)? {
            self.machine.sync_folder(folder)?;
        }
        self.count_sync();
        Ok(())
    }
}

/// The temporary file of [`Disk::replace`]. One name is enough, because only one thread at a time replaces files in a folder.
pub(crate) const TEMPORARY: &str = "new.tmp";

/// Writes batches from `position` on, each after the bytes that `header` returns for it. The batches are not copied.
pub(crate) fn write_with_headers<const N: usize>(
    file: &dyn File,
    position: u64,
    batches: &[FramedBatch],
    header: impl Fn(&FramedBatch) -> [u8; N],
) -> io::Result<()> {
    let headers: Vec<[u8; N]> = batches.iter().map(header).collect();
    let pairs = headers.iter().zip(batches);
    let mut parts: Vec<IoSlice<'_>> = pairs
        .flat_map(|(header, framed)| [IoSlice::new(header), IoSlice::new(framed.batch.bytes())])
        .collect();
    file.write_at(position, &mut parts)
}

/// Writes batches to their locations in a segment with this key. Adjacent batches are written with one call.
pub(crate) fn write_at_locations(
    segment: &dyn File,
    key: Option<SegmentKey>,
    batches: &[FramedBatch],
) -> io::Result<()> {
    batches
        .chunk_by(|one, next| one.after() == next.location)
        .try_for_each(|run| {
            write_with_headers(segment, run[0].location.position, run, |framed| framed.frame(key))
        })
}
