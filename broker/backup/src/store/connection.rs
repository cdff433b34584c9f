//! The library's client of a store. It is built from the environment, and again when the bucket turns out to need other settings.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use object_store::{
    BackoffConfig, ObjectStore, RetryConfig,
    aws::{AmazonS3Builder, Checksum},
    azure::{AzureConfigKey, MicrosoftAzureBuilder},
    gcp::GoogleCloudStorageBuilder,
    local::LocalFileSystem,
};
use parking_lot::Mutex;

use super::{
    http::Http,
    location::{Location, Service},
};
use crate::Error;

/// The longest pause between two requests, so that a run goes on soon after the store is back.
const MAX_BACKOFF: Duration = Duration::from_secs(2);

/// What an S3 bucket has shown by its refusals. Each field changes at most once.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct StoreRequirements {
    /// The bucket's region. It overrides `AWS_REGION`, which EKS sets to the region of its own cluster.
    region: Option<String>,
    /// Object Lock demands a checksum with each object, and some other servers refuse one.
    checksums: bool,
}

pub(super) struct Connection {
    location: Location,
    timeout: Duration,
    http: Http,
    needs_checksums: AtomicBool,
    /// The client, and what it was built for.
    client: Mutex<(StoreRequirements, Arc<dyn ObjectStore>)>,
}

impl Connection {
    pub(super) fn open(location: &Location, timeout: Duration) -> Result<Self, Error> {
        // Installing the provider fails only if one is installed already.
        Arc::unwrap_or_clone(felix_tls::provider()).install_default().ok();
        let http = Http::from_env(timeout)?;
        let client = build(location, timeout, &http, &StoreRequirements::default())?;
        Ok(Self {
            location: location.clone(),
            timeout,
            http,
            needs_checksums: AtomicBool::new(false),
            client: Mutex::new((StoreRequirements::default(), client)),
        })
    }

    /// A client for all that the bucket is known to need.
    pub(super) fn current(&self) -> Result<(StoreRequirements, Arc<dyn ObjectStore>), Error> {
        let mut client = self.client.lock();
        let requirements = self.requirements();
        if client.0 != requirements {
            let objects = build(&self.location, self.timeout, &self.http, &requirements)?;
            *client = (requirements, objects);
        }
        Ok(client.clone())
    }

    #[cfg(test)]
    pub(super) fn keep_in_memory(&self) {
        self.client.lock().1 = Arc::new(object_store::memory::InMemory::new());
    }

    pub(super) fn requirements(&self) -> StoreRequirements {
        StoreRequirements {
            region: self.http.region(),
            checksums: self.needs_checksums.load(Relaxed),
        }
    }

    /// Later objects get a checksum, if the store is S3.
    pub(super) fn send_checksums(&self) {
        self.needs_checksums
            .store(self.location.service == Service::S3, Relaxed);
    }
}

fn build(
    location: &Location,
    timeout: Duration,
    http: &Http,
    requirements: &StoreRequirements,
) -> Result<Arc<dyn ObjectStore>, Error> {
    try_build(location, timeout, http.clone(), requirements).map_err(|error| {
        Error::Permanent(format!(
            "{location} cannot be used: {error}; {}",
            location.service.remedy()
        ))
    })
}

fn try_build(
    location: &Location,
    timeout: Duration,
    http: Http,
    requirements: &StoreRequirements,
) -> object_store::Result<Arc<dyn ObjectStore>> {
    let retry = RetryConfig {
        retry_timeout: timeout,
        backoff: BackoffConfig {
            max_backoff: MAX_BACKOFF,
            ..BackoffConfig::default()
        },
        ..RetryConfig::default()
    };
    Ok(match location.service {
        Service::S3 => {
            let mut builder = AmazonS3Builder::from_env()
                .with_bucket_name(&location.bucket)
                .with_http_connector(http)
                .with_retry(retry);
            if let Some(region) = &requirements.region {
                // The credentials still come from this region's token service. A private network may reach no other.
                let credentials = Arc::clone(builder.clone().build()?.credentials());
                builder = builder.with_credentials(credentials).with_region(region);
            }
            if requirements.checksums {
                builder = builder.with_checksum_algorithm(Checksum::SHA256);
            }
            Arc::new(builder.build()?)
        }
        Service::Gcs => {
            let builder = GoogleCloudStorageBuilder::from_env()
                .with_bucket_name(&location.bucket)
                .with_http_connector(http)
                .with_retry(retry);
            Arc::new(builder.build()?)
        }
        Service::Azure => {
            let mut builder = MicrosoftAzureBuilder::from_env()
                .with_container_name(&location.bucket)
                .with_http_connector(http)
                .with_retry(retry);
            // The webhook of workload identities ends the host with a slash, and the library adds another.
            if let Some(host) = builder.get_config_value(&AzureConfigKey::AuthorityHost) {
                builder = builder.with_authority_host(host.trim_end_matches('/'));
            }
            Arc::new(builder.build()?)
        }
        // The folder has to exist, so that a disk that is not mounted is noticed.
        Service::File => {
            let files = LocalFileSystem::new_with_prefix(location.folder())?.with_fsync(true);
            // Each full copy would leave an empty folder.
            Arc::new(files.with_automatic_cleanup(true))
        }
    })
}
