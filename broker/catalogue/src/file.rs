//! The store of a single broker: one JSON file, replaced as a whole by write, sync, rename and sync of the directory.

use std::{
    fs::{self, File},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use parking_lot::Mutex;
use tokio::sync::watch;

use crate::{
    Catalogue, Release, Store, SwapError, SwapFuture,
    catalogue::format::{CLUSTER_FORMAT, FIRST_FORMAT, LATEST_FORMAT, needs_authentication},
    reserve::{refill_reserve, with_reserve},
};

const FILE: &str = "catalogue.json";
const TEMPORARY: &str = "catalogue.json.tmp";
/// According to POSIX, a rename that fails with any other error has changed nothing.
const EIO: i32 = 5;

/// The catalogue in a directory that no other process writes to.
#[derive(Clone, Debug)]
pub struct FileStore {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    directory: PathBuf,
    /// Serialises writers. Once the state of the disk is unknown, it holds the reason.
    writer: Mutex<Option<String>>,
    newest: watch::Sender<Arc<Catalogue>>,
}

/// Why the catalogue could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// A file could not be read or written.
    #[error("{path}: {source}; the broker needs to read and write there")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    /// The document does not parse.
    #[error("{path} is damaged: {reason}; restore it from a copy")]
    Damaged {
        /// The file.
        path: PathBuf,
        /// Where and why it does not parse.
        reason: String,
    },
    /// The document was written by another version of the software.
    #[error(
        "{path} has format {found}, this broker reads formats up to {LATEST_FORMAT}; use the version that wrote it"
    )]
    Format {
        /// The file.
        path: PathBuf,
        /// The format that it has.
        found: u32,
    },
    /// The catalogue is replicated by a cluster, and is not in this file.
    #[error(
        "{path} belongs to a broker with peers, which cannot run alone; set peer_ca, peer_cert and peer_key"
    )]
    Clustered {
        /// The file.
        path: PathBuf,
    },
    /// The document is about another cluster.
    #[error("{path} belongs to cluster {found}, not {expected}; use another data directory")]
    OtherCluster {
        /// The file.
        path: PathBuf,
        /// The cluster that was asked for.
        expected: String,
        /// The cluster that the document is about.
        found: String,
    },
}

impl FileStore {
    /// Reads the catalogue in `directory`, if there is one, and changes nothing. Blocks.
    ///
    /// # Errors
    /// See [`OpenError`].
    pub fn read(directory: &Path) -> Result<Option<Catalogue>, OpenError> {
        let path = directory.join(FILE);
        match fs::read(&path) {
            Ok(bytes) => parse(&path, &bytes).map(Some),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(source) => Err(OpenError::Io { path, source }),
        }
    }

    /// Replaces the catalogue in `directory` with a stub that prevents any broker from starting without peers. Blocks.
    ///
    /// # Errors
    /// The errors of the file system.
    pub fn mark_clustered(directory: &Path) -> io::Result<()> {
        write_temporary(directory, &serde_json::json!({ "format": CLUSTER_FORMAT }))?;
        rename_and_sync(directory)
    }

    /// Opens the catalogue of `cluster_id` in `directory`, or writes the first, empty one with the `formats` of a release. Blocks.
    ///
    /// # Errors
    /// See [`OpenError`].
    pub fn open(directory: &Path, cluster_id: &str, formats: Release) -> Result<Self, OpenError> {
        let path = directory.join(FILE);
        let io = |source| OpenError::Io {
            path: path.clone(),
            source,
        };
        let catalogue = match Self::read(directory)? {
            Some(other) if other.cluster_id() != cluster_id => {
                return Err(OpenError::OtherCluster {
                    path,
                    expected: cluster_id.to_owned(),
                    found: other.cluster_id().to_owned(),
                });
            }
            Some(catalogue) => catalogue,
            None => {
                let first = Catalogue::with_formats(cluster_id, formats);
                write_temporary(directory, &first).map_err(io)?;
                rename_and_sync(directory).map_err(io)?;
                first
            }
        };
        let newest = watch::Sender::new(Arc::new(catalogue));
        Ok(Self {
            shared: Arc::new(Shared {
                directory: directory.to_owned(),
                writer: Mutex::new(None),
                newest,
            }),
        })
    }
}

impl Store for FileStore {
    fn watch(&self) -> watch::Receiver<Arc<Catalogue>> {
        self.shared.newest.subscribe()
    }

    fn compare_and_swap(&self, expected: u64, next: Catalogue) -> SwapFuture<'_> {
        let shared = Arc::clone(&self.shared);
        Box::pin(async move {
            let written = tokio::task::spawn_blocking(move || shared.swap(expected, next)).await;
            written.unwrap_or_else(|error| match error.try_into_panic() {
                // File and memory may differ now, so the caller must not continue.
                Ok(panic) => std::panic::resume_unwind(panic),
                Err(error) => Err(SwapError::Unknown(error.to_string())),
            })
        })
    }
}

impl Shared {
    fn swap(&self, expected: u64, next: Catalogue) -> Result<Arc<Catalogue>, SwapError> {
        let mut unknown = self.writer.lock();
        if let Some(reason) = &*unknown {
            return Err(SwapError::Unknown(reason.clone()));
        }
        let actual = self.newest.borrow().version();
        if actual != expected {
            return Err(SwapError::Conflict { expected, actual });
        }
        assert!(next.version() > expected, "a change raises the version");
        let written = with_reserve(&self.directory, || write_temporary(&self.directory, &next));
        let bytes = written.map_err(SwapError::Failed)?;
        // Open the directory before the rename, so that running out of file descriptors changes nothing.
        let directory = File::open(&self.directory).map_err(SwapError::Failed)?;
        let renamed = fs::rename(self.directory.join(TEMPORARY), self.directory.join(FILE));
        let synced = match renamed {
            Ok(()) => directory.sync_all(),
            Err(error) if error.raw_os_error() == Some(EIO) => Err(error),
            Err(error) => return Err(SwapError::Failed(error)),
        };
        if let Err(error) = synced {
            // If space or memory ran out, the disk still works, and the next change replaces whichever file it has.
            let is_exhausted = matches!(
                error.kind(),
                io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded | io::ErrorKind::OutOfMemory
            );
            *unknown = (!is_exhausted).then(|| error.to_string());
            return Err(SwapError::Unknown(error.to_string()));
        }
        if next.has_logs() {
            refill_reserve(&self.directory, bytes);
        }
        let next = Arc::new(next);
        self.newest.send_replace(Arc::clone(&next));
        Ok(next)
    }
}

fn parse(path: &Path, bytes: &[u8]) -> Result<Catalogue, OpenError> {
    /// Parsed first, so that a later format is reported as such and not as damage.
    #[derive(serde::Deserialize)]
    struct FormatOnly {
        format: u32,
    }
    let damaged = |error: serde_json::Error| OpenError::Damaged {
        path: path.to_owned(),
        reason: error.to_string(),
    };
    let header: FormatOnly = serde_json::from_slice(bytes).map_err(damaged)?;
    if header.format == CLUSTER_FORMAT {
        return Err(OpenError::Clustered {
            path: path.to_owned(),
        });
    }
    if !(FIRST_FORMAT..=LATEST_FORMAT).contains(&header.format) {
        return Err(OpenError::Format {
            path: path.to_owned(),
            found: header.format,
        });
    }
    let catalogue: Catalogue = serde_json::from_slice(bytes).map_err(damaged)?;
    // A broker must not let every client in because a part of the file was lost.
    if needs_authentication(header.format) && catalogue.trust().is_none() {
        return Err(damaged(serde::de::Error::missing_field("authentication")));
    }
    Ok(catalogue)
}

/// Writes and syncs the temporary file. Returns the length of the document.
fn write_temporary(directory: &Path, catalogue: &impl serde::Serialize) -> io::Result<usize> {
    let bytes = serde_json::to_vec(catalogue)?;
    // The catalogue has the hashes of passwords, and the user may have made the directory readable for everybody.
    let mut file = File::options()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(directory.join(TEMPORARY))?;
    file.write_all(&bytes)?;
    file.sync_all()?;
    Ok(bytes.len())
}

/// The rename is the atomic change, and the sync of the directory makes it durable.
fn rename_and_sync(directory: &Path) -> io::Result<()> {
    fs::rename(directory.join(TEMPORARY), directory.join(FILE))?;
    File::open(directory)?.sync_all()
}
