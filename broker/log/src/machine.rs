//! What the log needs of its machine: files, two clocks and random numbers.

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

/// A file system and clocks. A change of a name lasts once its folder is synced.
pub trait Machine: Debug + Send + Sync {
    /// Opens a file.
    fn open(&self, path: &Path, access: Access) -> io::Result<Arc<dyn File>>;
    /// Looks at a file without opening it.
    fn info(&self, path: &Path) -> io::Result<FileInfo>;
    /// The names in a folder, in any order.
    fn list(&self, folder: &Path) -> io::Result<Vec<String>>;
    /// Makes a folder unless it exists.
    fn create_folder(&self, folder: &Path) -> io::Result<()>;
    /// Makes the names in a folder last.
    fn sync_folder(&self, folder: &Path) -> io::Result<()>;
    /// Gives a file another name in the same folder, in place of any file of that name.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Removes a folder with all that is in it.
    fn remove_folder(&self, folder: &Path) -> io::Result<()>;
    /// How large and how full the file system of a folder is.
    fn space(&self, folder: &Path) -> io::Result<Space>;
    /// The time of day, which may jump.
    fn wall_time(&self) -> Nanos;
    /// The time since some moment, which never jumps.
    fn monotonic_time(&self) -> Duration;
    /// A number that no client can guess.
    fn random(&self) -> u64;
}

/// An open file. Its bytes and its length last once it is synced.
pub trait File: Debug + Send + Sync {
    /// Reads `length` bytes, or fewer where the file ends.
    fn read_at(&self, position: u64, length: usize) -> io::Result<Bytes>;
    /// Writes all parts, one behind the other.
    fn write_at(&self, position: u64, parts: &mut [IoSlice<'_>]) -> io::Result<()>;
    /// Sets space aside for later writes. The length of the file stays.
    fn reserve(&self, position: u64, length: u64) -> io::Result<()>;
    /// Ends the file here, and gives back the space that was reserved behind.
    fn truncate(&self, length: u64) -> io::Result<()>;
    /// Sets the time of the last change.
    fn set_modified(&self, time: Nanos) -> io::Result<()>;
    /// Waits until bytes and length are on the disk.
    fn sync(&self) -> io::Result<()>;
}

/// What a file is opened for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// To read a file that exists.
    Read,
    /// To read and write a file that exists.
    Write,
    /// To read and write a file that is empty at first, whether or not it existed.
    Create,
}

/// What the file system says about a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileInfo {
    /// Its length in bytes.
    pub length: u64,
    /// When it was last changed.
    pub modified: Nanos,
}

/// The space of a file system, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Space {
    /// All of it.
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

/// The standard library has no kind for `EMFILE` and `ENFILE`, so an error that names its file gets this one.
const OUT_OF_FILES: io::ErrorKind = io::ErrorKind::ResourceBusy;

pub(crate) fn is_out_of_files(error: &io::Error) -> bool {
    match Errno::from_io_error(error) {
        Some(number) => [Errno::MFILE, Errno::NFILE].contains(&number),
        None => error.kind() == OUT_OF_FILES,
    }
}

/// Whether an operation has failed for lack of space, open files or memory, and may succeed later.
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
