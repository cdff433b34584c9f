//! The HTTP clients of a store and of its token service. They trust a private CA, note the region that S3 names in a refusal, and
//! filter listings.

use std::{
    env,
    path::Path,
    sync::{Arc, OnceLock},
    time::Duration,
};

use async_trait::async_trait;
use object_store::{
    Certificate, ClientOptions,
    client::{
        HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService, ReqwestConnector,
    },
};

use super::foreign_keys;
use super::stall_timeout::StallTimeout;
use crate::Error;

/// Names a file with CAs that are trusted beside those of the system.
pub(super) const CA_VARIABLE: &str = "FELIX_STORE_CA";

#[derive(Clone, Debug, Default)]
pub(super) struct Http {
    cas: Vec<Certificate>,
    timeout: Duration,
    region: Arc<OnceLock<String>>,
}

impl Http {
    pub(super) fn from_env(timeout: Duration) -> Result<Self, Error> {
        let mut http = Self {
            timeout,
            ..Self::default()
        };
        if let Some(path) = env::var_os(CA_VARIABLE).filter(|path| !path.is_empty()) {
            http.cas = read_cas(path.as_ref()).map_err(|problem| {
                Error::Permanent(format!(
                    "{CA_VARIABLE}: {}: {problem}; name a file with the certificate of the store's CA in PEM",
                    path.display()
                ))
            })?;
        }
        Ok(http)
    }

    /// The region of the bucket, if a refusal has named it.
    pub(super) fn region(&self) -> Option<String> {
        self.region.get().cloned()
    }
}

fn read_cas(path: &Path) -> Result<Vec<Certificate>, String> {
    let bytes = std::fs::read(path).map_err(|error| error.to_string())?;
    let (pem, ..) = encoding_rs::UTF_8.decode(&bytes);
    match Certificate::from_pem_bundle(pem.as_bytes()) {
        Ok(cas) if !cas.is_empty() => Ok(cas),
        Ok(_) | Err(_) => Err("it has no certificate that can be read".to_owned()),
    }
}

impl HttpConnector for Http {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let cas = self.cas.iter().cloned();
        let options = cas.fold(options.clone(), ClientOptions::with_root_certificate);
        let client = HttpClient::new(StallTimeout {
            client: ReqwestConnector::default().connect(&options.with_timeout_disabled())?,
            timeout: self.timeout,
        });
        Ok(HttpClient::new(RegionWatch {
            client: HttpClient::new(ListingFilter(client)),
            region: Arc::clone(&self.region),
        }))
    }
}

/// Applies [`foreign_keys::remove`] to each page of a listing.
#[derive(Debug)]
struct ListingFilter(HttpClient);

#[async_trait]
impl HttpService for ListingFilter {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let is_listing = request.uri().query().is_some_and(foreign_keys::is_listing);
        let response = self.0.execute(request).await?;
        if !is_listing || !response.status().is_success() {
            return Ok(response);
        }
        let (head, body) = response.into_parts();
        let page = body.bytes().await?;
        let page = foreign_keys::remove(&String::from_utf8_lossy(&page)).map_or(page, Into::into);
        Ok(HttpResponse::from_parts(head, page.into()))
    }
}

/// The library's errors lack the headers of the response.
#[derive(Debug)]
struct RegionWatch {
    client: HttpClient,
    region: Arc<OnceLock<String>>,
}

#[async_trait]
impl HttpService for RegionWatch {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let response = self.client.execute(request).await?;
        // The status is 301 for another region's endpoint, and 400 for a signature with another region.
        if matches!(response.status().as_u16(), 301 | 400)
            && let Some(region) = response.headers().get("x-amz-bucket-region")
            && let Ok(region) = region.to_str()
            && is_region(region)
        {
            self.region.get_or_init(|| region.to_owned());
        }
        Ok(response)
    }
}

/// A region becomes part of a host's name, so it must not be able to name another domain.
fn is_region(text: &str) -> bool {
    !text.is_empty()
        && text
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
}
