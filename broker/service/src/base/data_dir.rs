//! The data directory: its lock, the ids of its cluster and broker, and the broker's keys and admin token.

pub(crate) mod damage;
pub(crate) mod offset_jumps;
pub(crate) mod renewal;

use std::{
    fs::{self, File, OpenOptions, TryLockError},
    io,
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

use felix_catalogue::{Catalogue, FileStore, with_reserve};
use serde::{Deserialize, Serialize};

use crate::base::files::{self, PRIVATE};

const LOCK: &str = "felix.lock";
const IDENTITY: &str = "identity.json";
const REMOVED: &str = "removed";
const KEYS: &str = "keys";
const KEY_FILES: [&str; 2] = ["reset.key", "token.key"];
const ADMIN: &str = "admin";
const TOKEN: &str = "token";
pub(crate) const CATALOGUE: &str = "catalogue.json";
const TLS: &str = "tls";
const RESET_TABLE: &str = "peers";
const LOSSES: &str = "losses.json";
/// The folder with the logs of durable streams.
pub(crate) const LOGS: &str = "logs";
/// The folder with the files of a broker with peers.
pub(crate) const CLUSTER: &str = "cluster";
/// The file in that folder with the Raft state of the catalogue.
pub(crate) const GROUP: &str = "group";
/// The entries that the broker itself creates at the top of the directory.
const KNOWN: [&str; 14] = [
    offset_jumps::FILE,
    REMOVED,
    CLUSTER,
    LOCK,
    IDENTITY,
    KEYS,
    ADMIN,
    TLS,
    RESET_TABLE,
    LOSSES,
    LOGS,
    felix_catalogue::RESERVE_FILE,
    CATALOGUE,
    "catalogue.json.tmp",
];
/// Maximum number of unknown entries that are logged.
pub(crate) const NAMES_LOGGED: usize = 16;
const FORMAT: u32 = 1;
/// The identity's format after [`lock_out_older_releases`]. Its fields are the same.
const FINALIZED_FORMAT: u32 = 2;
/// Length of a key file in bytes: the block of SHA-256, longer keys gain nothing.
const KEY_BYTES: usize = 64;

/// A data directory that this process owns until it is dropped.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    identity: Identity,
    /// Held for its lock, which the kernel takes back with the process.
    _lock: File,
}

/// The broker's identity, which outlives pods and host names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Identity {
    format: u32,
    /// The cluster that the directory belongs to.
    pub cluster_id: String,
    /// The broker that the directory belongs to.
    pub broker_id: String,
}

/// Keys that outlive the process, so that a new process can send stateless resets to the clients of a killed one.
#[derive(Clone)]
pub struct QuicKeys {
    /// Makes stateless reset tokens.
    pub reset: [u8; KEY_BYTES],
    /// Makes address validation tokens.
    pub(crate) token: [u8; KEY_BYTES],
}

impl QuicKeys {
    /// The keys of the peer port. With the same ones, either port would give away the tokens that reset the other's connections.
    pub(crate) fn for_peers(&self) -> Self {
        let mut keys = self.clone();
        for key in [&mut keys.reset, &mut keys.token] {
            let hash = ring::digest::digest(&ring::digest::SHA512, key);
            key.copy_from_slice(hash.as_ref());
        }
        keys
    }
}

/// Why a data directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// The directory or a file in it cannot be made, read or written.
    #[error("data directory: {path}: {source}; make it writable for the broker's user, or set data_dir")]
    Unusable {
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// A live broker holds the directory.
    #[error("data directory {path} is in use by another broker; stop that one, or set data_dir")]
    Locked {
        /// The directory.
        path: PathBuf,
    },
    /// The directory belongs to another cluster.
    #[error(
        "data directory {path} belongs to cluster {found}, not to cluster {expected}; set data_dir or cluster_id"
    )]
    OtherCluster {
        /// The directory.
        path: PathBuf,
        /// The cluster of the settings.
        expected: String,
        /// The cluster of the directory.
        found: String,
    },
    /// A file is missing, or does not hold what the broker once wrote.
    #[error("{path}: {reason}")]
    Damaged {
        /// The file.
        path: PathBuf,
        /// What is wrong, and what helps.
        reason: String,
    },
}

impl DataDir {
    /// Locks a directory for this process alone, and gives it an identity if it is new. Blocks.
    ///
    /// # Errors
    /// See [`DataDirError`]. Nothing of another cluster or process is changed.
    pub(crate) fn open(path: &Path, cluster_id: Option<&str>) -> Result<Self, DataDirError> {
        files::create_directory(path).map_err(|source| unusable(path, source))?;
        let lock = lock(path)?;
        let identity = read_or_create_identity(path, cluster_id)?;
        log_unknown_entries(path);
        Ok(Self {
            path: path.to_owned(),
            identity,
            _lock: lock,
        })
    }

    /// The path of the directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The cluster and the broker that the directory belongs to.
    pub(crate) fn identity(&self) -> &Identity {
        &self.identity
    }

    /// The QUIC keys. Missing and damaged ones are replaced. Blocks.
    ///
    /// # Errors
    /// [`DataDirError::Unusable`].
    pub(crate) fn quic_keys(&self) -> Result<QuicKeys, DataDirError> {
        let directory = self.subdirectory(KEYS)?;
        let [reset, token] = KEY_FILES.map(|name| key(&directory.join(name)));
        Ok(QuicKeys {
            reset: reset?,
            token: token?,
        })
    }

    /// The file with the admin token that is used when the settings name none; made at the first call. Blocks.
    ///
    /// # Errors
    /// [`DataDirError::Unusable`] or [`DataDirError::Damaged`].
    pub(crate) fn admin_token_file(&self) -> Result<PathBuf, DataDirError> {
        damage::token(&self.path)?;
        let path = self.subdirectory(ADMIN)?.join(TOKEN);
        let make = || {
            let bytes: [u8; 32] = rand::random();
            bytes
                .iter()
                .map(|byte| format!("{byte:02x}"))
                .collect::<String>()
                .into_bytes()
        };
        files::read_or_create(&path, PRIVATE, make).map_err(|source| unusable(&path, source))?;
        Ok(path)
    }

    /// The file of the stateless-reset table, which lists the connected clients.
    pub fn reset_table_file(&self) -> PathBuf {
        self.path.join(RESET_TABLE)
    }

    /// The file that keeps the list of those who have lost records across a restart.
    pub(crate) fn losses_file(&self) -> PathBuf {
        self.path.join(LOSSES)
    }

    /// The directory of the broker's own CA. Blocks.
    ///
    /// # Errors
    /// [`DataDirError::Unusable`] or [`DataDirError::Damaged`].
    pub(crate) fn tls_directory(&self) -> Result<PathBuf, DataDirError> {
        damage::own_ca(&self.path)?;
        self.subdirectory(TLS)
    }

    fn subdirectory(&self, name: &str) -> Result<PathBuf, DataDirError> {
        let path = self.path.join(name);
        files::create_directory(&path).map_err(|source| unusable(&path, source))?;
        Ok(path)
    }
}

fn unusable(path: &Path, source: io::Error) -> DataDirError {
    DataDirError::Unusable {
        path: path.to_owned(),
        source,
    }
}

fn lock(directory: &Path) -> Result<File, DataDirError> {
    let path = directory.join(LOCK);
    let open = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(false)
        .mode(PRIVATE)
        .open(&path);
    let file = open.map_err(|source| unusable(&path, source))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(DataDirError::Locked {
            path: directory.to_owned(),
        }),
        Err(TryLockError::Error(source)) => Err(unusable(&path, source)),
    }
}

/// Keeps brokers out of a directory until the result is dropped. It writes nothing, so the directory may be a read-only copy.
pub(crate) fn lock_for_reading(directory: &Path) -> io::Result<Option<File>> {
    let Ok(file) = File::open(directory.join(LOCK)) else {
        return Ok(None);
    };
    match file.try_lock_shared() {
        Ok(()) => Ok(Some(file)),
        Err(TryLockError::WouldBlock) => Err(io::Error::other(format!(
            "a broker is using {}; stop it first",
            directory.display()
        ))),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

/// Reads the identity of a directory without changing anything.
pub(crate) fn read_identity(directory: &Path) -> io::Result<Identity> {
    Ok(serde_json::from_slice(&fs::read(directory.join(IDENTITY))?)?)
}

/// Makes release 0.7.0 and older ones refuse the directory before they open its logs. Blocks.
///
/// A single broker's `catalogue.json` does that already. A member's stored catalogue can lag behind, so that such a release would
/// learn of the finalization only from its peers.
pub(crate) fn lock_out_older_releases(directory: &Path) -> io::Result<()> {
    if !damage::is_member(directory) {
        return Ok(());
    }
    let mut identity = read_identity(directory)?;
    if identity.format == FINALIZED_FORMAT {
        return Ok(());
    }
    identity.format = FINALIZED_FORMAT;
    let bytes = serde_json::to_vec(&identity)?;
    with_reserve(directory, || {
        files::write_atomic(&directory.join(IDENTITY), &bytes, PRIVATE)
    })
}

fn read_or_create_identity(directory: &Path, cluster_id: Option<&str>) -> Result<Identity, DataDirError> {
    let path = directory.join(IDENTITY);
    if path.exists() || damage::is_member(directory) {
        damage::identity(directory)?;
    }
    let make = || {
        // A broker without peers that has lost this file needs only the id of its cluster back.
        let catalogue = FileStore::read(directory).ok().flatten();
        let cluster_id = catalogue.as_ref().map(Catalogue::cluster_id).or(cluster_id);
        let identity = Identity {
            format: FORMAT,
            cluster_id: cluster_id.map_or_else(|| uuid::Uuid::new_v4().to_string(), str::to_owned),
            broker_id: uuid::Uuid::new_v4().to_string(),
        };
        serde_json::to_vec(&identity).unwrap_or_default()
    };
    let bytes = files::read_or_create(&path, PRIVATE, make).map_err(|source| unusable(&path, source))?;
    let damaged = |reason: String| DataDirError::Damaged {
        path: path.clone(),
        reason,
    };
    let identity: Identity = serde_json::from_slice(&bytes).map_err(|error| damaged(error.to_string()))?;
    if !(FORMAT..=FINALIZED_FORMAT).contains(&identity.format) {
        return Err(damaged(format!(
            "it has format {}; use the version that wrote it",
            identity.format
        )));
    }
    match cluster_id {
        Some(expected) if expected != identity.cluster_id => Err(DataDirError::OtherCluster {
            path: directory.to_owned(),
            expected: expected.to_owned(),
            found: identity.cluster_id,
        }),
        Some(_) | None => Ok(identity),
    }
}

fn key(path: &Path) -> Result<[u8; KEY_BYTES], DataDirError> {
    let make = || rand::random::<[u8; KEY_BYTES]>().to_vec();
    let bytes = files::read_or_create(path, PRIVATE, make).map_err(|source| unusable(path, source))?;
    if let Some(key) = damage::as_key(&bytes) {
        return Ok(key);
    }
    // Clients of the former process then wait for their timeout, and nothing else depends on the old key.
    tracing::warn!(path = %path.display(), "the key is damaged, and is replaced");
    let key: [u8; KEY_BYTES] = rand::random();
    files::write_atomic(path, &key, PRIVATE).map_err(|source| unusable(path, source))?;
    Ok(key)
}

/// The top folder of a volume may have entries that are not the broker's, such as `lost+found`. They are logged once and left alone.
fn log_unknown_entries(directory: &Path) {
    let Ok(entries) = fs::read_dir(directory) else {
        return;
    };
    let names = entries
        .flatten()
        .map(|entry| entry.file_name().to_string_lossy().into_owned());
    let unknown: Vec<_> = names
        .filter(|name| !KNOWN.contains(&name.as_str()))
        .take(NAMES_LOGGED)
        .collect();
    if !unknown.is_empty() {
        tracing::info!(directory = %directory.display(), ?unknown, "entries that are not the broker's are left alone");
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_member_that_has_locked_out_older_releases_keeps_its_ids() {
        const SAMPLE: &[u8] = include_bytes!("../../../../tests/released/identity-2/identity.json");
        let top = tempfile::tempdir().unwrap();
        let path = top.path().join(IDENTITY);
        let before = br#"{"format":1,"clusterId":"c","brokerId":"b"}"#;
        fs::write(&path, before).unwrap();
        lock_out_older_releases(top.path()).unwrap();
        assert_eq!(fs::read(&path).unwrap(), before, "a single broker's file stays");

        fs::create_dir(top.path().join(CLUSTER)).unwrap();
        fs::write(top.path().join(CLUSTER).join(GROUP), "").unwrap();
        lock_out_older_releases(top.path()).unwrap();
        assert_eq!(fs::read(&path).unwrap(), SAMPLE);
        let opened = DataDir::open(top.path(), Some("c")).unwrap();
        assert_eq!(opened.identity().broker_id, "b");
    }

    #[test]
    fn identity_and_keys_outlive_the_process_and_are_private() {
        let top = tempfile::tempdir().unwrap();
        let path = top.path().join("a/b");
        let first = DataDir::open(&path, Some("c1")).unwrap();
        let identity = first.identity().clone();
        let keys = first.quic_keys().unwrap();
        let token = fs::read(first.admin_token_file().unwrap()).unwrap();
        drop(first);
        let again = DataDir::open(&path, None).unwrap();
        assert_eq!(again.identity(), &identity);
        assert_eq!(again.quic_keys().unwrap().reset, keys.reset);
        assert_eq!(again.quic_keys().unwrap().token, keys.token);
        assert_ne!(keys.reset, keys.token);
        assert_eq!(fs::read(again.admin_token_file().unwrap()).unwrap(), token);
        for file in ["keys/reset.key", "keys/token.key", "admin/token", "identity.json"] {
            let mode = fs::metadata(path.join(file)).unwrap().permissions().mode();
            assert_eq!(mode & 0o777, 0o600, "{file}");
        }
    }

    #[test]
    fn a_locked_directory_and_another_cluster_are_refused() {
        let top = tempfile::tempdir().unwrap();
        let first = DataDir::open(top.path(), Some("c1")).unwrap();
        assert!(matches!(
            DataDir::open(top.path(), Some("c1")),
            Err(DataDirError::Locked { .. })
        ));
        drop(first);
        let refused = DataDir::open(top.path(), Some("c2")).unwrap_err();
        assert!(
            matches!(&refused, DataDirError::OtherCluster { found, .. } if found == "c1"),
            "{refused}"
        );
    }

    #[test]
    fn foreign_entries_are_left_alone() {
        let top = tempfile::tempdir().unwrap();
        fs::create_dir(top.path().join("lost+found")).unwrap();
        fs::write(top.path().join("stray"), "x").unwrap();
        std::os::unix::fs::symlink("/no/such", top.path().join("dangling")).unwrap();
        DataDir::open(top.path(), None).unwrap();
        assert!(top.path().join("lost+found").is_dir());
        assert_eq!(fs::read(top.path().join("stray")).unwrap(), b"x");
    }

    #[test]
    fn damage_is_named() {
        let top = tempfile::tempdir().unwrap();
        drop(DataDir::open(top.path(), None).unwrap());
        fs::write(top.path().join(IDENTITY), "{").unwrap();
        assert!(matches!(
            DataDir::open(top.path(), None),
            Err(DataDirError::Damaged { .. })
        ));
    }

    #[test]
    fn a_file_in_the_place_of_the_directory_is_unusable() {
        let top = tempfile::tempdir().unwrap();
        let path = top.path().join("file");
        fs::write(&path, "x").unwrap();
        assert!(matches!(
            DataDir::open(&path, None),
            Err(DataDirError::Unusable { .. })
        ));
    }
}
