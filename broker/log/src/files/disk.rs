//! [`Disk`]: the folder that holds all logs, with the cache of open segments and the file operations that the other modules
//! share.

pub(crate) mod direct;
pub(crate) mod hard_states;
mod marking;

use std::{
    collections::BTreeMap,
    io::{self, IoSlice},
    mem,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use felix_wire::Offset;

use crate::{
    base::{
        lock,
        machine::{Access, File, Instrumented, Machine, is_out_of_files},
        sizes::Sizes,
    },
    files::{kept_space::KeptSpace, trails::Trails},
    formats::{
        frame::{FramedBatch, SegmentKey},
        paths::ShardKey,
    },
};
use direct::DirectSegments;
use hard_states::HardStates;

/// A group commit: batches that were made durable with one sync. It is reported to the observer of the volume, for metrics.
#[derive(Clone, Copy, Debug)]
pub struct GroupCommit {
    /// The file that was synced.
    pub file: CommitFile,
    /// The number of batches.
    pub batches: u64,
    /// Their length in bytes.
    pub bytes: u64,
    /// How long the sync took.
    pub sync_time: Duration,
}

/// The kind of file that a group commit syncs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommitFile {
    /// The journal, for small commits of any number of shards.
    Journal,
    /// A segment, for a large commit of one shard.
    Segment,
}

/// Minimum time between two warnings about exhausted resources. Exhaustion hits many logs at every tick.
const EXHAUSTION_LOG_INTERVAL: Duration = Duration::from_secs(30);

/// How long expired records may stay in the journal. Retention removes segments all the time, so this bounds the extra writes.
pub(crate) const ERASURE_DELAY: Duration = Duration::from_secs(10);

pub(crate) type Observer = Box<dyn Fn(GroupCommit) + Send + Sync>;

pub(crate) struct Disk {
    pub(crate) machine: Arc<dyn Machine>,
    /// The same object as `machine`, with its concrete type, which knows how long the running operations have taken.
    pub(crate) instrumented: Instrumented,
    pub(crate) root: PathBuf,
    pub(crate) sizes: Sizes,
    /// The memory of all batches that are in the journal and not yet written to their segments.
    pub(crate) unwritten_bytes: Arc<AtomicU64>,
    pub(crate) hard_states: HardStates,
    pub(crate) direct: DirectSegments,
    pub(crate) trails: Trails,
    /// When the journal has to be erased, by the monotonic clock.
    pub(crate) erasure_due: Mutex<Option<Duration>>,
    /// Counts the syncs of group commits and of folders.
    pub(crate) progress: AtomicU64,
    pub(crate) kept: KeptSpace,
    /// Counts the times that a log has found no space for a batch.
    pub(crate) refusals: AtomicU64,
    observer: Observer,
    /// A bounded cache of open files: the last segment of each of some shards.
    open: Mutex<BTreeMap<ShardKey, Arc<dyn File>>>,
    exhaustion_logged_at: Mutex<Option<Duration>>,
}

impl Disk {
    pub(crate) fn new(instrumented: Instrumented, root: PathBuf, sizes: Sizes, observer: Observer) -> Self {
        Self {
            machine: Arc::new(instrumented.clone()),
            instrumented,
            root,
            sizes,
            unwritten_bytes: Arc::default(),
            hard_states: HardStates::default(),
            direct: DirectSegments::default(),
            trails: Trails::default(),
            erasure_due: Mutex::default(),
            progress: AtomicU64::new(1),
            kept: KeptSpace::default(),
            refusals: AtomicU64::new(0),
            observer,
            open: Mutex::default(),
            exhaustion_logged_at: Mutex::default(),
        }
    }

    pub(crate) fn open_segment(
        &self,
        shard: ShardKey,
        base: Offset,
        access: Access,
    ) -> io::Result<Arc<dyn File>> {
        self.machine
            .open(&shard.segment(&self.root, base), access)
            .inspect_err(|error| self.close_segments_if_out_of_files(error))
    }

    /// Logs an error for which [`crate::is_resource_exhausted`] holds, and frees what a retry may need.
    pub(crate) fn report_exhaustion(&self, error: &io::Error) {
        self.close_segments_if_out_of_files(error);
        let now = self.machine.monotonic_time();
        let mut logged_at = lock(&self.exhaustion_logged_at);
        if logged_at.is_none_or(|then| now >= then + EXHAUSTION_LOG_INTERVAL) {
            *logged_at = Some(now);
            tracing::warn!(%error, "disk space, open files or memory ran out; the logs try again each second");
        }
    }

    /// Empties the cache of open segments if `error` says that the process has run out of file descriptors.
    fn close_segments_if_out_of_files(&self, error: &io::Error) {
        if is_out_of_files(error) {
            let _closed_after_the_lock = mem::take(&mut *lock(&self.open));
        }
    }

    /// Opens the segment that a shard appends to. The file may stay cached until [`Self::close_last_segment`].
    pub(crate) fn last_segment(&self, shard: ShardKey, base: Offset) -> io::Result<Arc<dyn File>> {
        if let Some(file) = lock(&self.open).get(&shard) {
            return Ok(Arc::clone(file));
        }
        let file = self.open_segment(shard, base, Access::Write)?;
        let mut open = lock(&self.open);
        // Evict a random file. With LRU, shards that write in rotation would never find their file open.
        let closed = (open.len() >= self.sizes.open_segments).then(|| {
            let any = self.machine.random() as usize % open.len().max(1);
            let key = *open.keys().nth(any)?;
            open.remove(&key)
        });
        open.insert(shard, Arc::clone(&file));
        drop(open);
        drop(closed);
        Ok(file)
    }

    pub(crate) fn close_last_segment(&self, shard: ShardKey) {
        let _closed_after_the_lock = lock(&self.open).remove(&shard);
    }

    /// Syncs a shard's folder, which makes the creation, renaming and removal of its files durable.
    pub(crate) fn sync_folder(&self, shard: ShardKey) -> io::Result<()> {
        self.machine
            .sync_folder(&shard.folder(&self.root))
            .map(|()| self.count_sync())
    }

    /// Syncs a file to which `batches` were written, and reports the group commit to the observer. `waited` is the time for which
    /// the write has waited for the device already.
    pub(crate) fn commit(
        &self,
        file: &dyn File,
        kind: CommitFile,
        batches: &[FramedBatch],
        waited: Duration,
    ) -> io::Result<()> {
        let began = self.machine.monotonic_time();
        file.sync()?;
        self.count_sync();
        (self.observer)(GroupCommit {
            file: kind,
            batches: batches.len() as u64,
            bytes: batches.iter().map(|framed| framed.batch.len() as u64).sum(),
            sync_time: waited + self.machine.monotonic_time().saturating_sub(began),
        });
        Ok(())
    }

    /// Requests that the first tick after `delay` erases the journal.
    pub(crate) fn erase_journal_after(&self, delay: Duration) {
        let time = self.machine.monotonic_time() + delay;
        let mut due = lock(&self.erasure_due);
        *due = Some(due.map_or(time, |earlier| earlier.min(time)));
    }

    fn count_sync(&self) {
        self.progress.fetch_add(1, Relaxed);
    }

    /// Whether `bytes` more can be used while the margin and the space for compaction stay free.
    pub(crate) fn has_space_for(&self, bytes: u64) -> io::Result<bool> {
        let space = self.machine.space(&self.root)?;
        Ok(space.free >= bytes + self.sizes.margin + self.kept.bytes(space.size))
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
