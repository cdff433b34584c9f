//! The folder that all logs share, and the operations on its files that several parts of the log need.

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
    frame::FramedBatch,
    hard_states::HardStates,
    lock,
    machine::{Access, File, Instrumented, Machine, is_out_of_files},
    paths::ShardKey,
    sizes::Sizes,
};

/// Batches were made safe with one sync.
#[derive(Clone, Copy, Debug)]
pub struct GroupCommit {
    /// The file that was synced.
    pub file: CommitFile,
    /// How many batches there were.
    pub batches: u64,
    /// Their length in bytes.
    pub bytes: u64,
    /// How long the sync took.
    pub sync_time: Duration,
}

/// The kind of file in which a commit is made safe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommitFile {
    /// The journal, for small commits of any number of shards.
    Journal,
    /// A segment, for a large commit of one shard.
    Segment,
}

/// A lack strikes many logs at each tick, so it is logged once in this time.
const EXHAUSTION_LOG_INTERVAL: Duration = Duration::from_secs(30);

pub(crate) type Observer = Box<dyn Fn(GroupCommit) + Send + Sync>;

pub(crate) struct Disk {
    pub(crate) machine: Arc<dyn Machine>,
    /// The same machine, which also knows how long its operations take.
    pub(crate) instrumented: Instrumented,
    pub(crate) root: PathBuf,
    pub(crate) sizes: Sizes,
    /// The memory of the batches that wait to be written to their segments.
    pub(crate) unwritten_bytes: Arc<AtomicU64>,
    pub(crate) hard_states: HardStates,
    /// Rises with each sync of a commit or a folder.
    pub(crate) progress: AtomicU64,
    observer: Observer,
    /// The last segments of some shards.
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
            progress: AtomicU64::new(1),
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

    /// Logs an error that [`crate::is_resource_exhausted`] holds for, and frees what the next try may need.
    pub(crate) fn report_exhaustion(&self, error: &io::Error) {
        self.close_segments_if_out_of_files(error);
        let (now, mut logged_at) = (self.machine.monotonic_time(), lock(&self.exhaustion_logged_at));
        if logged_at.is_none_or(|then| now >= then + EXHAUSTION_LOG_INTERVAL) {
            *logged_at = Some(now);
            tracing::warn!(%error, "logs lack space, open files or memory, and try again each second");
        }
    }

    /// The segments that stay open between commits may be why no file can be opened.
    fn close_segments_if_out_of_files(&self, error: &io::Error) {
        if is_out_of_files(error) {
            let _closed_after_the_lock = mem::take(&mut *lock(&self.open));
        }
    }

    /// The segment that a shard writes to. It may stay open until [`Self::close_last_segment`].
    pub(crate) fn last_segment(&self, shard: ShardKey, base: Offset) -> io::Result<Arc<dyn File>> {
        if let Some(file) = lock(&self.open).get(&shard) {
            return Ok(Arc::clone(file));
        }
        let file = self.open_segment(shard, base, Access::Write)?;
        let mut open = lock(&self.open);
        // If the least recently used one were closed, shards that take turns would never find theirs open.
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

    /// Makes the names in a shard's folder last.
    pub(crate) fn sync_folder(&self, shard: ShardKey) -> io::Result<()> {
        self.machine
            .sync_folder(&shard.folder(&self.root))
            .map(|()| self.count_sync())
    }

    /// Syncs a file to which `batches` were written.
    pub(crate) fn commit(
        &self,
        file: &dyn File,
        kind: CommitFile,
        batches: &[FramedBatch],
    ) -> io::Result<()> {
        let began = self.machine.monotonic_time();
        file.sync()?;
        self.count_sync();
        (self.observer)(GroupCommit {
            file: kind,
            batches: batches.len() as u64,
            bytes: batches.iter().map(|framed| framed.batch.len() as u64).sum(),
            sync_time: self.machine.monotonic_time().saturating_sub(began),
        });
        Ok(())
    }

    fn count_sync(&self) {
        self.progress.fetch_add(1, Relaxed);
    }

    /// Whether the margin stays free if so many bytes more are used.
    pub(crate) fn has_space_for(&self, bytes: u64) -> io::Result<bool> {
        Ok(self.machine.space(&self.root)?.free >= bytes + self.sizes.margin)
    }

    /// Makes a file that is whole or absent after a crash, in place of any file of that name, and then its marker.
    pub(crate) fn replace(
        &self,
        path: &Path,
        write: impl FnOnce(&dyn File) -> io::Result<()>,
    ) -> io::Result<()> {
        self.replace_through(TEMPORARY, path, write)
    }

    /// Like [`Self::replace`], with another name for the file until it is whole.
    pub(crate) fn replace_through(
        &self,
        temporary: &str,
        path: &Path,
        write: impl FnOnce(&dyn File) -> io::Result<()>,
    ) -> io::Result<()> {
        let temporary = path.with_file_name(temporary);
        let file = self.machine.open(&temporary, Access::Create)?;
        if let Err(error) = write(&*file).and_then(|()| file.sync()) {
            // A file that stays is overwritten the next time.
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

/// The name of a file until it is whole. One thread at a time makes such files in a folder.
pub(crate) const TEMPORARY: &str = "new.tmp";

/// Writes batches from `position` on, each behind the head that is made for it. The batches are not copied.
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

/// Writes batches to their places in a segment, neighbours with one call.
pub(crate) fn write_at_locations(segment: &dyn File, batches: &[FramedBatch]) -> io::Result<()> {
    batches
        .chunk_by(|one, next| one.after() == next.location)
        .try_for_each(|run| write_with_headers(segment, run[0].location.position, run, FramedBatch::frame))
}
