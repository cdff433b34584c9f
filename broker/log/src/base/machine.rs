//! The log's interface to the operating system: files, two clocks and random numbers. Tests replace it with a fake disk.

mod instrumented;
mod real;

use std::{
    fmt::Debug,
    io::{self, IoSlice},
    path::Path,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use felix_wire::Nanos;
use rustix::io::Errno;

pub(crate) use instrumented::Instrumented;
pub use real::RealMachine;

/// A file system and clocks. Creating, renaming or removing a file is durable only after its folder is synced.
pub trait Machine: Debug + Send + Sync {
    /// Opens a file.
    fn open(&self, path: &Path, access: Access) -> io::Result<Arc<dyn File>>;
    /// Returns the metadata of a file without opening it.
    fn info(&self, path: &Path) -> io::Result<FileInfo>;
    /// The names in a folder, in any order.
    fn list(&self, folder: &Path) -> io::Result<Vec<String>>;
    /// Creates a folder unless it exists.
    fn create_folder(&self, folder: &Path) -> io::Result<()>;
    /// Syncs a folder, which makes the creation, renaming and removal of its files durable.
    fn sync_folder(&self, folder: &Path) -> io::Result<()>;
    /// Renames a file within its folder, replacing any file of the new name.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Removes a folder with all that is in it.
    fn remove_folder(&self, folder: &Path) -> io::Result<()>;
    /// How large and how full the file system of a folder is.
    fn space(&self, folder: &Path) -> io::Result<Space>;
    /// The wall clock, which may jump.
    fn wall_time(&self) -> Nanos;
    /// The monotonic clock: the time since an arbitrary moment.
    fn monotonic_time(&self) -> Duration;
    /// A random number that no client can guess.
    fn random(&self) -> u64;
}

/// Bytes that can be read at any position: a file, or a segment that lies in several files.
pub trait ReadAt: Debug + Send + Sync {
    /// Reads `length` bytes, or fewer where they end.
    fn read_at(&self, position: u64, length: usize) -> io::Result<Bytes>;
}

/// An open file. Its bytes and its length are durable once it is synced.
pub trait File: ReadAt {
    /// Begins to read these bytes into the page cache, and does not wait for them.
    fn prefetch(&self, position: u64, length: u64);
    /// Drops these bytes from the page cache, as far as they are synced.
    fn evict(&self, position: u64, length: u64);
    /// Writes all parts, one after the other.
    fn write_at(&self, position: u64, parts: &mut [IoSlice<'_>]) -> io::Result<()>;
    /// Allocates space for later writes (`fallocate`). The length of the file does not change.
    fn reserve(&self, position: u64, length: u64) -> io::Result<()>;
    /// Replaces these bytes with zeros, and frees the whole blocks among them. If the file system cannot do that, the call fails
    /// with [`io::ErrorKind::Unsupported`].
    fn punch(&self, position: u64, length: u64) -> io::Result<()>;
    /// Sets the length of the file, and frees the space that was reserved beyond it.
    fn truncate(&self, length: u64) -> io::Result<()>;
    /// Sets the modification time.
    fn set_modified(&self, time: Nanos) -> io::Result<()>;
    /// Waits until bytes and length are on the disk.
    fn sync(&self) -> io::Result<()>;
}

/// What a file is opened for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Reads an existing file.
    Read,
    /// Reads and writes an existing file.
    Write,
    /// Creates the file or truncates an existing one, for reading and writing.
    Create,
    /// Reads and writes a file, which is created if it is missing.
    CreateIfMissing,
    /// Writes an existing file with `O_DIRECT`: positions, lengths and addresses must be multiples of 4,096. If the file system
    /// refuses that, the open or a write fails with [`io::ErrorKind::InvalidInput`].
    Direct,
}

/// The metadata of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileInfo {
    /// Its length in bytes.
    pub length: u64,
    /// Its modification time.
    pub modified: Nanos,
}

/// The space of a file system, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Space {
    /// The total size.
    pub size: u64,
    /// What the broker may still use.
    pub free: u64,
}

/// Whether an error goes away when space is freed.
pub(crate) fn is_out_of_space(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

/// The error kind that stands for `EMFILE` and `ENFILE`. The standard library has none for them, and the error number is lost
/// when the file's name is added to an error.
const OUT_OF_FILES: io::ErrorKind = io::ErrorKind::ResourceBusy;

pub(crate) fn is_out_of_files(error: &io::Error) -> bool {
    match Errno::from_io_error(error) {
        Some(number) => [Errno::MFILE, Errno::NFILE].contains(&number),
        None => error.kind() == OUT_OF_FILES,
    }
}

/// Whether an operation has failed because disk space, file descriptors or memory ran out, so that a retry may succeed.
pub fn is_resource_exhausted(error: &io::Error) -> bool {
    is_out_of_space(error) || is_out_of_files(error) || error.kind() == io::ErrorKind::OutOfMemory
}

/// An error of the same kind and text.
pub(crate) fn clone_error(error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), error.to_string())
}

/// Turns the error for a missing file into `None`.
pub(crate) fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
