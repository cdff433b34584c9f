//! The object store: its address, its credentials, and the four calls that backups need. Each has a timeout.

use std::{
    collections::BTreeSet,
    fmt,
    path::PathBuf,
    str::FromStr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use object_store::{
    ClientConfigKey, ObjectStore, ObjectStoreExt as _, RetryConfig,
    aws::{AmazonS3Builder, AmazonS3ConfigKey},
    azure::{AzureConfigKey, MicrosoftAzureBuilder},
    gcp::{GoogleCloudStorageBuilder, GoogleConfigKey},
    local::LocalFileSystem,
    path::Path,
};
use tokio::time::timeout;

use crate::{
    Error,
    format::{
        manifest::{self, Manifest},
        object::Object,
    },
};

/// A larger object is not read. One of records has less than 25 MiB, and a manifest takes about 1 KiB for each stream.
const MAX_OBJECT_BYTES: u64 = 256 << 20;

/// Where backups are, such as `s3://bucket/felix`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Location {
    service: Service,
    bucket: String,
    prefix: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Service {
    S3,
    Gcs,
    Azure,
    File,
}

impl Service {
    const ALL: [Self; 4] = [Self::S3, Self::Gcs, Self::Azure, Self::File];

    const fn scheme(self) -> &'static str {
        match self {
            Self::S3 => "s3",
            Self::Gcs => "gs",
            Self::Azure => "az",
            Self::File => "file",
        }
    }

    /// What to check if a call fails.
    const fn remedy(self) -> &'static str {
        match self {
            Self::S3 => {
                "check that the bucket exists, and AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION, AWS_ENDPOINT_URL and AWS_ALLOW_HTTP"
            }
            Self::Gcs => "check that the bucket exists, and GOOGLE_SERVICE_ACCOUNT_KEY",
            Self::Azure => {
                "check that the container exists, and AZURE_STORAGE_ACCOUNT_NAME and AZURE_STORAGE_ACCOUNT_KEY"
            }
            Self::File => "check that the folder exists, can be written, and has space",
        }
    }
}

impl FromStr for Location {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, &'static str> {
        let expected =
            "write s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///FOLDER";
        let (scheme, rest) = text.trim().split_once("://").ok_or(expected)?;
        let service = Service::ALL
            .into_iter()
            .find(|service| service.scheme().eq_ignore_ascii_case(scheme));
        let (service, (bucket, prefix)) = (
            service.ok_or(expected)?,
            rest.split_once('/').unwrap_or((rest, "")),
        );
        let is_bucket = bucket
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
        if !is_bucket
            || bucket.is_empty() != (service == Service::File)
            || rest.is_empty()
            || Path::parse(prefix).is_err()
        {
            return Err(expected);
        }
        Ok(Self {
            service,
            bucket: bucket.to_owned(),
            prefix: prefix.trim_matches('/').to_owned(),
        })
    }
}

impl fmt::Display for Location {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}://{}/{}", self.service.scheme(), self.bucket, self.prefix)
    }
}

/// An open [`Location`].
pub struct Store {
    location: Location,
    objects: Arc<dyn ObjectStore>,
    prefix: Path,
    timeout: Duration,
    transferred: AtomicU64,
}

impl Store {
    /// Takes the credentials from the environment. A call that fails is repeated for up to `timeout`.
    ///
    /// # Errors
    /// A variable is wrong, or the folder is missing.
    pub fn open(location: Location, timeout: Duration) -> Result<Self, Error> {
        // It fails only if there is one already.
        Arc::unwrap_or_clone(felix_tls::provider()).install_default().ok();
        let objects = connect(&location, timeout).map_err(|error| {
            Error::Permanent(format!(
                "{location} cannot be used: {error}; {}",
                location.service.remedy()
            ))
        })?;
        let prefix = if location.service == Service::File {
            ""
        } else {
            &location.prefix
        };
        Ok(Self {
            prefix: Path::parse(prefix).unwrap_or_default(),
            location,
            objects,
            timeout,
            transferred: AtomicU64::new(0),
        })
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
        let parse = |name: &str, _| manifest::time_of(name).map(|_| name.to_owned());
        let mut names = self.list(manifest::FOLDER, parse).await?;
        names.sort_unstable();
        Ok(names)
    }

    /// `None` if another run has pruned it since it was listed.
    pub(crate) async fn manifest(&self, name: &str) -> Result<Option<Manifest>, Error> {
        let bytes = self.get(manifest::FOLDER, name).await?;
        bytes.map(|bytes| Manifest::decode(name, &bytes)).transpose()
    }

    pub(crate) async fn put_manifest(&self, manifest: &Manifest) -> Result<(), Error> {
        let (name, bytes) = manifest.encode();
        self.put(manifest::FOLDER, &name, bytes.into()).await
    }

    /// The objects of a shard, sorted by their first offsets.
    pub(crate) async fn objects(&self, folder: &str) -> Result<Vec<Object>, Error> {
        let mut objects = self.list(folder, Object::parse).await?;
        objects.sort_unstable_by_key(|object| object.offsets.start);
        Ok(objects)
    }

    /// The ids of the full copies in the folder of a compacted shard.
    pub(crate) async fn full_copies(&self, folder: &str) -> Result<BTreeSet<u64>, Error> {
        let (folder, mut found) = (self.path(folder), BTreeSet::new());
        let mut listed = self.objects.list(Some(&folder));
        while let Some(meta) = self.call(listed.try_next()).await? {
            let parent = meta.location.parent();
            let is_object = meta
                .location
                .filename()
                .and_then(|name| Object::parse(name, 0))
                .is_some();
            found.extend(parent.filter(|_| is_object).and_then(|parent| {
                parent
                    .filename()?
                    .parse::<u64>()
                    .ok()
                    .filter(|_| parent != folder)
            }));
        }
        Ok(found)
    }

    /// Deletes all objects of a shard, or of a full copy.
    pub(crate) async fn clear(&self, folder: &str) -> Result<(), Error> {
        let names = self.objects(folder).await?.iter().map(Object::name).collect();
        self.delete(folder, names).await
    }

    /// `None` if there is no such object.
    pub(crate) async fn get(&self, folder: &str, name: &str) -> Result<Option<Bytes>, Error> {
        let found = self.call(async {
            match self.objects.get(&self.path(folder).join(name)).await {
                Ok(found) if found.meta.size > MAX_OBJECT_BYTES => Ok(Some(Bytes::new())),
                Ok(found) => found.bytes().await.map(Some),
                Err(object_store::Error::NotFound { .. }) => Ok(None),
                Err(error) => Err(error),
            }
        });
        let found = found.await?;
        self.transferred
            .fetch_add(found.as_ref().map_or(0, Bytes::len) as u64, Relaxed);
        Ok(found)
    }

    /// An object appears whole or not at all.
    pub(crate) async fn put(&self, folder: &str, name: &str, bytes: Bytes) -> Result<(), Error> {
        let length = bytes.len() as u64;
        self.call(self.objects.put(&self.path(folder).join(name), bytes.into()))
            .await?;
        self.transferred.fetch_add(length, Relaxed);
        Ok(())
    }

    pub(crate) async fn delete(&self, folder: &str, names: Vec<String>) -> Result<(), Error> {
        let paths = Vec::from_iter(names.iter().map(|name| Ok(self.path(folder).join(name.as_str()))));
        let mut deleted = self
            .objects
            .delete_stream(stream::iter(paths).boxed())
            .filter(|deleted| {
                // Another run may have been first.
                std::future::ready(!matches!(deleted, Err(object_store::Error::NotFound { .. })))
            });
        while self.call(deleted.try_next()).await?.is_some() {}
        Ok(())
    }

    /// Names that `parse` does not know are left alone.
    async fn list<T>(&self, folder: &str, parse: impl Fn(&str, u64) -> Option<T>) -> Result<Vec<T>, Error> {
        let (folder, mut found) = (self.path(folder), Vec::new());
        let mut listed = self.objects.list(Some(&folder));
        while let Some(meta) = self.call(listed.try_next()).await? {
            let name = meta
                .location
                .filename()
                .filter(|_| meta.location.parent().as_ref() == Some(&folder));
            found.extend(name.and_then(|name| parse(name, meta.size)));
        }
        Ok(found)
    }

    fn path(&self, folder: &str) -> Path {
        folder.split('/').fold(self.prefix.clone(), Path::join)
    }

    /// The library's last attempt may begin just before its timeout, and take as long again.
    async fn call<T>(&self, call: impl Future<Output = object_store::Result<T>>) -> Result<T, Error> {
        let (location, remedy) = (&self.location, self.location.service.remedy());
        let limit = self.timeout.saturating_mul(3);
        let error = match timeout(limit, call).await {
            Ok(Ok(done)) => return Ok(done),
            Ok(Err(error)) => error,
            Err(_) => {
                return Err(Error::Transient(format!(
                    "{location} has not responded for {limit:?}; {remedy}"
                )));
            }
        };
        let text = error.to_string();
        // The library tells the status of a failed listing only in its text.
        let is_refusal = [
            "401 Unauthorized",
            "403 Forbidden",
            "404 Not Found",
            "400 Bad Request",
        ];
        let message = format!("{location}: {:.600}; {remedy}", text.replace('\n', " "));
        if is_refusal.iter().any(|status| text.contains(status)) {
            Err(Error::Permanent(message))
        } else {
            Err(Error::Transient(message))
        }
    }
}

fn connect(location: &Location, timeout: Duration) -> object_store::Result<Arc<dyn ObjectStore>> {
    let retry = RetryConfig {
        retry_timeout: timeout,
        ..RetryConfig::default()
    };
    let (bucket, key, limit) = (
        &location.bucket,
        ClientConfigKey::Timeout,
        format!("{}ms", timeout.as_millis()),
    );
    Ok(match location.service {
        Service::S3 => {
            let builder = AmazonS3Builder::from_env().with_config(AmazonS3ConfigKey::Client(key), limit);
            Arc::new(builder.with_bucket_name(bucket).with_retry(retry).build()?)
        }
        Service::Gcs => {
            let builder =
                GoogleCloudStorageBuilder::from_env().with_config(GoogleConfigKey::Client(key), limit);
            Arc::new(builder.with_bucket_name(bucket).with_retry(retry).build()?)
        }
        Service::Azure => {
            let builder = MicrosoftAzureBuilder::from_env().with_config(AzureConfigKey::Client(key), limit);
            Arc::new(builder.with_container_name(bucket).with_retry(retry).build()?)
        }
        // The folder has to exist, so that a disk that is not mounted is noticed.
        Service::File => {
            let folder = PathBuf::from("/").join(&location.prefix);
            let files = LocalFileSystem::new_with_prefix(folder)?.with_fsync(true);
            // Each full copy would leave an empty folder.
            Arc::new(files.with_automatic_cleanup(true))
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_location_is_read_as_people_write_it() {
        for (text, read) in [
            (" S3://my.bucket/a/b/\r\n", "s3://my.bucket/a/b"),
            ("gs://bucket", "gs://bucket/"),
            ("az://container/", "az://container/"),
            ("file:///mnt/my backups", "file:///mnt/my backups"),
        ] {
            assert_eq!(text.parse::<Location>().unwrap().to_string(), read);
        }
        for wrong in [
            "",
            "bucket/felix",
            "/mnt",
            "s3://",
            "s3:///a",
            "s3://key:secret@b/a",
            "s3://b/../a",
            "file://mnt/a",
            "file://",
            "https://b/a",
        ] {
            assert!(wrong.parse::<Location>().is_err(), "{wrong}");
        }
    }
}
