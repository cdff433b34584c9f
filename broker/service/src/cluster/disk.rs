//! The files in the folder `cluster` of a data directory: `group` has the catalogue's Raft state, `marks` the sync counters that detect a
//! disk that was rolled back, and `prepared` a version of the catalogue. Each is replaced atomically. All functions block.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use felix_catalogue::{Catalogue, FileStore, OpenError, refill_reserve, with_reserve};
use felix_catalogue_raft::{FileError, Log, RollbackDetector};

use super::store::CatalogueState;
use crate::base::{
    data_dir::{CATALOGUE, CLUSTER, DataDirError, GROUP, damage::damaged, renewal},
    files,
};

const MARKS: &str = "marks";
const PREPARED: &str = "prepared";
pub(crate) const NO_GROUP: &str = "cluster/group is missing; put it back, or move the directory aside, so that the broker joins as a new one";

/// Why the files cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DiskError {
    #[error(transparent)]
    Store(#[from] OpenError),
    /// The text names the file and the remedy.
    #[error("{0}")]
    Unusable(String),
    #[error(transparent)]
    Io(#[from] io::Error),
}

#[derive(Clone)]
pub(crate) struct Disk {
    data_dir: PathBuf,
}

/// What a broker reads from these files at its start.
pub(crate) struct StoredState {
    pub(super) log: Log<CatalogueState>,
    pub(super) detector: RollbackDetector,
    /// Whether the file `marks` was read. Otherwise `detector` is empty.
    pub(super) has_marks: bool,
    pub(crate) prepared: u64,
    /// The catalogue of the Raft group. Before the broker has joined, it is the one from its time without peers, or an empty one.
    pub(crate) catalogue: Arc<Catalogue>,
}

impl Disk {
    pub(crate) fn new(data_dir: &Path) -> Self {
        Self {
            data_dir: data_dir.to_owned(),
        }
    }

    pub(crate) fn open(&self, cluster_id: &str) -> Result<StoredState, DiskError> {
        files::create_directory(&self.data_dir.join(CLUSTER))?;
        // A killed process may have renamed a file without syncing its folder, and peers are about to be sent that file's sync counter.
        for folder in [self.data_dir.join(CLUSTER), self.data_dir.clone()] {
            fs::File::open(folder)?.sync_all()?;
        }
        let (alone, log) = self.read_catalogues()?;
        let log = log.unwrap_or_else(Log::empty);
        let catalogue = match log.document() {
            Some(state) => Arc::clone(&state.0),
            None => Arc::new(alone.unwrap_or_else(|| Catalogue::new(cluster_id))),
        };
        if catalogue.cluster_id() != cluster_id {
            let expected = cluster_id.to_owned();
            let found = catalogue.cluster_id().to_owned();
            return Err(OpenError::OtherCluster {
                path: self.data_dir.clone(),
                expected,
                found,
            }
            .into());
        }
        let marks = self.read_marks()?;
        if marks.is_none() && catalogue.members().len() > 1 {
            tracing::warn!(
                "{CLUSTER}/{MARKS} is missing or damaged, so peers may take this data directory for an older copy"
            );
        }
        Ok(StoredState {
            log,
            prepared: self.read_prepared()?,
            has_marks: marks.is_some(),
            detector: marks.unwrap_or_default(),
            catalogue,
        })
    }

    /// Reads the catalogue from the time without peers, or that of the Raft group.
    fn read_catalogues(&self) -> Result<(Option<Catalogue>, Option<Log<CatalogueState>>), DiskError> {
        let refuse = |reason| {
            Err(DiskError::Unusable(format!(
                "data directory {}: {reason}",
                self.data_dir.display()
            )))
        };
        match (
            FileStore::read(&self.data_dir),
            self.read(GROUP, Log::<CatalogueState>::decode)?,
        ) {
            (Ok(Some(_)), Some(log)) if log.syncs() > 1 => {
                refuse("catalogue.json does not belong to this member of a cluster; move that file aside")
            }
            // The Raft group takes over at the moment when catalogue.json is emptied. Until then its first file may be left from a crash.
            (Ok(Some(alone)), _) => Ok((Some(alone), None)),
            (Err(OpenError::Clustered { .. }), None) => refuse(NO_GROUP),
            (Ok(None) | Err(OpenError::Clustered { .. }), log) => Ok((None, log)),
            // After the takeover that file holds nothing, and the first write of this process replaces it.
            (Err(OpenError::Damaged { .. }), Some(log)) if log.syncs() > 1 => Ok((None, Some(log))),
            (Err(error), _) => Err(error.into()),
        }
    }

    /// `None` if the file is missing or damaged. That does not fail the start, since the directory may hold the only replica of intact
    /// logs.
    fn read_marks(&self) -> Result<Option<RollbackDetector>, DiskError> {
        let marks = self.read(MARKS, |bytes| match RollbackDetector::decode(bytes) {
            Err(FileError::Damaged) => Ok(None),
            decoded => decoded.map(Some),
        });
        Ok(marks?.flatten())
    }

    /// Reads the newest catalogue and the version of [`Self::read_prepared`], and changes nothing.
    pub(crate) fn read_catalogue(&self) -> Result<Option<(Arc<Catalogue>, u64)>, DiskError> {
        let newest = self
            .read(GROUP, Log::<CatalogueState>::decode)?
            .and_then(|log| log.newest_document());
        let prepared = self.read_prepared()?;
        Ok(newest.map(|state| (state.0, prepared)))
    }

    /// Finds the damage to these files that does not fail a start. It changes nothing.
    pub(crate) fn find_damage(
        &self,
        catalogue: &Catalogue,
        has_shards: bool,
    ) -> Result<Vec<DataDirError>, DiskError> {
        let folder = self.data_dir.join(CLUSTER);
        let mut found = Vec::new();
        let mut report = |path: PathBuf, remedy| found.push(damaged(&path, "missing or damaged", remedy));
        if !matches!(FileStore::read(&self.data_dir), Err(OpenError::Clustered { .. })) {
            report(self.data_dir.join(CATALOGUE), "the next start makes it again");
        }
        if self.read_marks()?.is_none() && catalogue.members().len() > 1 {
            report(
                folder.join(MARKS),
                "if peers refuse the broker, see POST /api/v1/cluster/trust-volume",
            );
        }
        if has_shards && self.read_prepared()? == 0 {
            report(folder.join(PREPARED), "the next start makes it again");
        }
        Ok(found)
    }

    /// Writes the Raft state. The first write of a process also empties catalogue.json, so that no broker can start here without peers.
    pub(super) fn write_group(&self, file: &[u8], is_first: bool) -> io::Result<()> {
        self.write(GROUP, file)?;
        if is_first {
            with_reserve(&self.data_dir, || FileStore::mark_clustered(&self.data_dir))?;
        }
        // The next file may hold the catalogue and a change of the same size.
        refill_reserve(&self.data_dir, 2 * file.len());
        Ok(())
    }

    /// This does not use the reserved disk space, which is kept for the change of the catalogue that frees a full disk.
    pub(super) fn write_marks(&self, detector: &RollbackDetector) -> io::Result<()> {
        files::write_atomic(
            &self.data_dir.join(CLUSTER).join(MARKS),
            &detector.encode(),
            files::PRIVATE,
        )
    }

    /// The version of the catalogue up to which this broker's durable shards have got their folders.
    fn read_prepared(&self) -> Result<u64, DiskError> {
        let version = self.read(PREPARED, |bytes| {
            let version = serde_json::from_slice(bytes);
            Ok(version
                .inspect_err(|_| tracing::warn!("{CLUSTER}/{PREPARED} is damaged, and is begun anew"))
                .unwrap_or(0))
        })?;
        Ok(version.unwrap_or(0))
    }

    pub(crate) fn write_prepared(&self, version: u64) -> io::Result<()> {
        self.write(PREPARED, version.to_string().as_bytes())
    }

    /// See [`renewal::note_removed`].
    pub(super) fn note_removed(&self) -> io::Result<bool> {
        renewal::note_removed(&self.data_dir)
    }

    fn read<T>(
        &self,
        name: &str,
        decode: impl Fn(&[u8]) -> Result<T, FileError>,
    ) -> Result<Option<T>, DiskError> {
        let path = self.data_dir.join(CLUSTER).join(name);
        match fs::read(&path) {
            Ok(bytes) => decode(&bytes)
                .map(Some)
                .map_err(|error| DiskError::Unusable(format!("{}: {error}", path.display()))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(source) => Err(OpenError::Io { path, source }.into()),
        }
    }

    fn write(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let path = self.data_dir.join(CLUSTER).join(name);
        with_reserve(&self.data_dir, || {
            files::write_atomic(&path, bytes, files::PRIVATE)
        })
    }
}
