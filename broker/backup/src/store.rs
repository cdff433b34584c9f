//! The calls to the object store that backups need. Each is repeated while the store fails, up to a timeout.

mod connection;
mod failure;
mod folder;
mod foreign_keys;
mod http;
mod location;
mod send_queues;
mod stall_timeout;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::Metadata,
    path::PathBuf,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use jiff::Timestamp;
use object_store::{ObjectStore, ObjectStoreExt as _, path::Path};
use tokio::time::{Instant, sleep, timeout};

use crate::{
    Error,
    format::{
        manifest::{self, Manifest},
        object::Object,
    },
};
use connection::Connection;
use failure::{Failure, Kind};
pub use location::Location;
use location::Service;

/// A larger object is not read. An object with records has less than 25 MiB, and a manifest takes about 1 KiB for each stream.
const MAX_OBJECT_BYTES: u64 = 256 << 20;
/// The pause before a call is repeated. Within a call, the library repeats a request with growing pauses for some seconds.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// What a listing says about an object.
struct Listed {
    name: String,
    size: u64,
    written: Timestamp,
}

/// An open [`Location`].
pub struct Store {
    location: Location,
    connection: Connection,
    prefix: Path,
    /// Set if the store is a local folder.
    root: Option<PathBuf>,
    timeout: Duration,
    transferred: AtomicU64,
}

impl Store {
    /// Takes the credentials from the environment. A call that fails is repeated for `timeout`.
    ///
    /// # Errors
    /// A variable is wrong, or the folder is missing.
    pub fn open(location: Location, timeout: Duration) -> Result<Self, Error> {
        let connection = Connection::open(&location, timeout)?;
        let prefix = if location.service == Service::File {
            ""
        } else {
            &location.prefix
        };
        Ok(Self {
            prefix: Path::parse(prefix).unwrap_or_default(),
            root: (location.service == Service::File).then(|| location.folder()),
            location,
            connection,
            timeout,
            transferred: AtomicU64::new(0),
        })
    }

    /// An empty store that no other one shares.
    #[cfg(test)]
    pub(crate) fn in_memory() -> Self {
        let folder = format!("file://{}", std::env::temp_dir().display());
        let store = Self::open(folder.parse().unwrap(), Duration::from_secs(3600)).unwrap();
        store.connection.keep_in_memory();
        Self { root: None, ..store }
    }

    /// Where it is.
    pub const fn location(&self) -> &Location {
        &self.location
    }

    /// The bytes that were read and written so far.
    pub fn transferred(&self) -> u64 {
        self.transferred.load(Relaxed)
    }

    /// The names of all manifests, from the oldest on.
    pub(crate) async fn manifests(&self) -> Result<Vec<String>, Error> {
        self.manifest_names(manifest::FOLDER, None).await
    }

    /// When each manifest was written, by the clock of the store.
    pub(crate) async fn manifest_times(&self) -> Result<BTreeMap<String, Timestamp>, Error> {
        let listed = self.list(manifest::FOLDER, None, manifest::is_name).await?;
        Ok(listed.into_iter().map(|each| (each.name, each.written)).collect())
    }

    /// The sorted names of manifests in a folder, as far as they follow `after`.
    pub(crate) async fn manifest_names(
        &self,
        folder: &str,
        after: Option<&str>,
    ) -> Result<Vec<String>, Error> {
        let listed = self.list(folder, after, manifest::is_name).await?;
        let mut names = Vec::from_iter(listed.into_iter().map(|each| each.name));
        names.retain(|name| Some(name.as_str()) > after);
        names.sort_unstable();
        Ok(names)
    }

    /// `None` if another run has pruned it since it was listed.
    pub(crate) async fn manifest(&self, name: &str) -> Result<Option<Manifest>, Error> {
        let bytes = self.get(manifest::FOLDER, name).await?;
        bytes.map(|bytes| Manifest::decode(name, &bytes)).transpose()
    }

    /// Returns its name.
    pub(crate) async fn put_manifest(&self, manifest: &Manifest) -> Result<String, Error> {
        let (name, bytes) = manifest.encode();
        self.put(manifest::FOLDER, &name, bytes.into()).await?;
        Ok(name)
    }

    /// The names of a stream's job lists, which are formed like those of manifests.
    pub(crate) async fn job_lists(&self, folder: &str) -> Result<Vec<String>, Error> {
        self.manifest_names(folder, None).await
    }

    /// The objects of a shard, sorted by their first offsets.
    pub(crate) async fn objects(&self, folder: &str) -> Result<Vec<Object>, Error> {
        self.objects_from(folder, 0).await
    }

    /// Those that begin at `offset` or later. The store does not list the others.
    pub(crate) async fn objects_from(&self, folder: &str, offset: u64) -> Result<Vec<Object>, Error> {
        let after = (offset > 0).then(|| Object::name_before(offset));
        let is_object = |name: &str| Object::parse(name, 0).is_some();
        let listed = self.list(folder, after.as_deref(), is_object).await?;
        let mut objects = Vec::from_iter(
            listed
                .iter()
                .filter_map(|each| Object::parse(&each.name, each.size)),
        );
        objects.retain(|object| object.offsets.start >= offset);
        objects.sort_unstable_by_key(|object| object.offsets.start);
        Ok(objects)
    }

    /// The ids of the full copies in the folder of a compacted shard.
    pub(crate) async fn full_copies(&self, folder: &str) -> Result<BTreeSet<u64>, Error> {
        let folder = self.path(folder);
        if let Some(root) = &self.root {
            let entries = self
                .list_local(root.join(folder.as_ref()), |name| name.parse::<u64>().is_ok())
                .await?;
            let folders = entries.iter().filter(|(_, metadata)| metadata.is_dir());
            return Ok(folders.filter_map(|(name, _)| name.parse().ok()).collect());
        }
        let id_of = |path: &Path| {
            Object::parse(path.filename()?, 0)?;
            let parent = path.parent().filter(|parent| *parent != folder)?;
            parent.filename()?.parse::<u64>().ok()
        };
        let found = self.call(async |objects| {
            let mut found = BTreeSet::new();
            let mut listed = objects.list(Some(&folder));
            while let Some(meta) = self.in_time(listed.try_next()).await? {
                found.extend(id_of(&meta.location));
            }
            Ok(found)
        });
        found.await
    }

    /// Deletes all objects of a shard, or of a full copy.
    pub(crate) async fn clear(&self, folder: &str) -> Result<(), Error> {
        let names = self.objects(folder).await?.iter().map(Object::name).collect();
        self.delete(folder, names).await
    }

    /// `None` if there is no such object.
    pub(crate) async fn get(&self, folder: &str, name: &str) -> Result<Option<Bytes>, Error> {
        let path = self.path(folder).join(name);
        let get = async |objects: &dyn ObjectStore| match objects.get(&path).await {
            Ok(found) if found.meta.size > MAX_OBJECT_BYTES => Ok(Some(Bytes::new())),
            Ok(found) => found.bytes().await.map(Some),
            Err(object_store::Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(error),
        };
        let found = self
            .call(async |objects| self.in_time(get(objects)).await)
            .await?;
        self.transferred
            .fetch_add(found.as_ref().map_or(0, Bytes::len) as u64, Relaxed);
        Ok(found)
    }

    /// An object appears whole or not at all.
    pub(crate) async fn put(&self, folder: &str, name: &str, bytes: Bytes) -> Result<(), Error> {
        let path = self.path(folder).join(name);
        let put = self.call(async |objects| {
            let Err(failure) = self.in_time(objects.put(&path, bytes.clone().into())).await else {
                return Ok(());
            };
            match failure.kind {
                // The object exists already, and objects with the same name have the same contents.
                Kind::Locked => return Ok(()),
                Kind::BadRequest => self.connection.send_checksums(),
                Kind::Passing | Kind::Refused | Kind::Untrusted => {}
            }
            Err(failure)
        });
        put.await?;
        self.transferred.fetch_add(bytes.len() as u64, Relaxed);
        Ok(())
    }

    pub(crate) async fn delete(&self, folder: &str, names: Vec<String>) -> Result<(), Error> {
        let paths = Vec::from_iter(names.iter().map(|name| self.path(folder).join(name.as_str())));
        let deleted = self.call(async |objects| {
            let paths = stream::iter(paths.clone()).map(Ok).boxed();
            let mut deleted = objects.delete_stream(paths).filter(|deleted| {
                // Another run may have been first.
                std::future::ready(!matches!(deleted, Err(object_store::Error::NotFound { .. })))
            });
            while self.in_time(deleted.try_next()).await?.is_some() {}
            Ok(())
        });
        deleted.await
    }

    /// The objects whose names pass `is_own`. All other files are left alone. Some stores also list the names up to `after`.
    async fn list(
        &self,
        folder: &str,
        after: Option<&str>,
        is_own: fn(&str) -> bool,
    ) -> Result<Vec<Listed>, Error> {
        let folder = self.path(folder);
        let Some(root) = &self.root else {
            return self.list_bucket(folder, after, is_own).await;
        };
        let after = after.unwrap_or_default().to_owned();
        let is_wanted = move |name: &str| name > after.as_str() && is_own(name);
        let mut found = Vec::new();
        for (name, metadata) in self.list_local(root.join(folder.as_ref()), is_wanted).await? {
            if metadata.is_file() {
                let written = metadata
                    .modified()
                    .ok()
                    .and_then(|time| Timestamp::try_from(time).ok());
                found.push(Listed {
                    name,
                    size: metadata.len(),
                    written: written.unwrap_or_default(),
                });
            }
        }
        Ok(found)
    }

    /// A network file system may hang, so this has a timeout too.
    async fn list_local(
        &self,
        folder: PathBuf,
        is_wanted: impl Fn(&str) -> bool + Send + 'static,
    ) -> Result<Vec<(String, Metadata)>, Error> {
        let listed = self.in_time(folder::entries(folder, is_wanted)).await;
        listed.map_err(|failure| failure.explain(&self.location))
    }

    async fn list_bucket(
        &self,
        folder: Path,
        after: Option<&str>,
        is_own: fn(&str) -> bool,
    ) -> Result<Vec<Listed>, Error> {
        let found = self.call(async |objects| {
            let mut found = Vec::new();
            let mut listed = match after {
                Some(name) => objects.list_with_offset(Some(&folder), &folder.clone().join(name)),
                None => objects.list(Some(&folder)),
            };
            while let Some(meta) = self.in_time(listed.try_next()).await? {
                if meta.location.parent().as_ref() == Some(&folder)
                    && let Some(name) = meta.location.filename().filter(|name| is_own(name))
                {
                    let written = Timestamp::from_millisecond(meta.last_modified.timestamp_millis());
                    found.push(Listed {
                        name: name.to_owned(),
                        size: meta.size,
                        written: written.unwrap_or_default(),
                    });
                }
            }
            Ok(found)
        });
        found.await
    }

    fn path(&self, folder: &str) -> Path {
        folder.split('/').fold(self.prefix.clone(), Path::join)
    }

    /// Repeats `attempt` until the timeout has passed since its first failure. The library gives up after a few seconds, and repeats
    /// neither a request that has timed out, nor a listing or a deletion whose connection broke.
    async fn call<T>(
        &self,
        attempt: impl AsyncFn(&dyn ObjectStore) -> Result<T, Failure>,
    ) -> Result<T, Error> {
        let mut first_failure = None;
        loop {
            let (requirements, objects) = self.connection.current()?;
            let failure = match attempt(&*objects).await {
                Ok(done) => return Ok(done),
                Err(failure) => failure,
            };
            if self.connection.requirements() != requirements {
                continue;
            }
            // A folder that is full or cannot be written stays so.
            let may_pass = failure.kind == Kind::Passing && self.location.service != Service::File;
            if !may_pass || first_failure.get_or_insert_with(Instant::now).elapsed() >= self.timeout {
                return Err(failure.explain(&self.location));
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// A network file system may hang. Requests to buckets have their own timeout, which sees their progress.
    async fn in_time<T, E: std::error::Error + 'static>(
        &self,
        step: impl Future<Output = Result<T, E>>,
    ) -> Result<T, Failure> {
        if self.location.service != Service::File {
            return step.await.map_err(|error| Failure::of(&error));
        }
        let limit = self.timeout.saturating_mul(3);
        let done = timeout(limit, step).await.map_err(|_| Failure::silent(limit))?;
        done.map_err(|error| Failure::of(&error))
    }
}
