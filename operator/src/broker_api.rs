//! The admin API of a broker, trusted by the cluster's own CA. Requests one after the other share a connection.

use std::{error::Error, fmt, net::SocketAddr, sync::Arc, time::Duration};

use bytes::Bytes;
use felix_crds::AuthenticationKind;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::{Method, Request, StatusCode, header};
use hyper_rustls::{FixedServerNameResolver, HttpsConnector, HttpsConnectorBuilder};
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector},
    rt::{TokioExecutor, TokioTimer},
};
use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{CertificateDer, ServerName, pem::PemObject as _},
};
use serde::{
    Deserialize, Serialize,
    de::{DeserializeOwned, IgnoredAny},
};

use crate::config::CONCURRENCY;

/// How long one request may take, connecting included.
const TIME_LIMIT: Duration = Duration::from_secs(5);
/// Most bytes of an answer: 10,000 streams of some hundred bytes fit.
const MAX_ANSWER_BYTES: usize = 16 << 20;
/// How long a connection is kept for the next request: less than the 30 s after which the broker closes it.
const KEEP_CONNECTION: Duration = Duration::from_secs(20);

/// Where a broker's admin API is and how to prove both ends.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Endpoint {
    /// Its address.
    pub(crate) address: SocketAddr,
    /// The uid of its pod.
    pub(crate) pod: String,
    /// The name that its certificate is for.
    pub(crate) host: String,
    /// The CAs (PEM) of which one has signed it.
    pub(crate) ca_bundle: String,
    /// What proves who asks.
    pub(crate) token: String,
}

/// A broker's admin API. Clones share their connections, which end with the last of them.
#[derive(Clone)]
pub(crate) struct BrokerApi {
    endpoint: Arc<Endpoint>,
    client: Client<HttpsConnector<HttpConnector>, Full<Bytes>>,
}

/// What a broker says of itself.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct BrokerInfo {
    /// The cluster that its data directory is marked with.
    pub(crate) cluster_id: String,
    /// Its identity, from its data directory.
    pub(crate) broker_id: String,
    /// Its version.
    pub(crate) version: String,
    /// Its UDP socket buffers.
    pub(crate) udp_buffers: felix_crds::UdpBufferStatus,
    /// The state of its logs, once it has a durable stream.
    pub(crate) storage: Option<BrokerStorage>,
    /// What it asks of clients. A broker that knows no tokens does not say.
    pub(crate) authentication: Option<Mode>,
    /// The SHA-256 of each CA that it accepts from peers. A broker without peers does not say, nor does an older one.
    pub(crate) peer_cas: Option<Vec<String>>,
}

/// What a broker asks of clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Mode {
    /// It asks nothing, and keeps no keys or rules.
    #[default]
    None,
    /// It checks tokens and rights, but refuses nobody.
    Audit,
    /// It asks for a token and a right.
    Token,
}

impl From<AuthenticationKind> for Mode {
    fn from(kind: AuthenticationKind) -> Self {
        match kind {
            AuthenticationKind::None => Self::None,
            AuthenticationKind::Audit => Self::Audit,
            AuthenticationKind::Token => Self::Token,
        }
    }
}

/// What is wrong with the logs of a broker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct BrokerStorage {
    /// Whether records are refused for lack of space.
    pub(crate) full: bool,
    /// Number of shards where a write or a sync has failed.
    pub(crate) failed_shards: u32,
    /// Number of shards whose logs could not be opened.
    pub(crate) unreadable_shards: u32,
    /// Number of shards where damage was found.
    pub(crate) damaged_shards: u32,
}

/// The version of the catalogue after a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct CatalogueVersion {
    /// Rises with each change.
    pub(crate) catalogue_version: u64,
}

/// A refusal in the broker's own words.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Refusal {
    /// For machines, for example OwnedByAnother.
    pub(crate) code: String,
    /// For people.
    pub(crate) message: String,
    /// The field that is wrong, if one is.
    pub(crate) field: Option<String>,
    /// Who owns the stream, if that is the matter.
    pub(crate) owner: Option<String>,
    /// The version of the catalogue, if that is the matter.
    pub(crate) catalogue_version: Option<u64>,
}

/// Why a request to a broker came to nothing.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BrokerApiError {
    /// CA bundle, host name or token cannot be used.
    #[error("admin API of {host}: {message}")]
    Unusable {
        /// The broker.
        host: String,
        /// What is wrong.
        message: String,
    },
    /// No answer; whether the request was carried out is unknown.
    #[error("admin API of {host}: {message}")]
    Unreachable {
        /// The broker.
        host: String,
        /// What happened.
        message: String,
    },
    /// No answer in time; whether the request was carried out is unknown.
    #[error("admin API of {host}: no answer within {TIME_LIMIT:?}")]
    Silent {
        /// The broker.
        host: String,
    },
    /// The broker refused.
    #[error("admin API of {host} answered {status}: {}", .refusal.message)]
    Refused {
        /// The broker.
        host: String,
        /// The HTTP status.
        status: u16,
        /// Its words.
        refusal: Box<Refusal>,
    },
}

impl BrokerApi {
    /// Connects with the first request.
    ///
    /// # Errors
    /// [`BrokerApiError::Unusable`].
    pub(crate) fn new(endpoint: Endpoint) -> Result<Self, BrokerApiError> {
        let unusable = |message: String| BrokerApiError::Unusable {
            host: endpoint.host.clone(),
            message,
        };
        let mut roots = RootCertStore::empty();
        for certificate in CertificateDer::pem_slice_iter(endpoint.ca_bundle.as_bytes()) {
            let certificate = certificate.map_err(|error| unusable(format!("CA bundle: {error}")))?;
            roots
                .add(certificate)
                .map_err(|error| unusable(format!("CA bundle: {error}")))?;
        }
        let server_name = ServerName::try_from(endpoint.host.clone())
            .map_err(|error| unusable(format!("host name: {error}")))?;
        let provider = felix_tls::provider();
        let tls = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(|error| unusable(error.to_string()))?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        let connector = HttpsConnectorBuilder::new()
            .with_tls_config(tls)
            .https_only()
            .with_server_name_resolver(FixedServerNameResolver::new(server_name))
            .enable_http1()
            .wrap_connector(tcp);
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(KEEP_CONNECTION)
            .pool_max_idle_per_host(CONCURRENCY.into())
            .build(connector);
        Ok(Self {
            endpoint: Arc::new(endpoint),
            client,
        })
    }

    /// Where it is and how both ends are proved.
    pub(crate) fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// What the broker says of itself.
    ///
    /// # Errors
    /// See [`BrokerApiError`].
    pub(crate) async fn broker(&self) -> Result<BrokerInfo, BrokerApiError> {
        self.call(Method::GET, "/api/v1/broker", None::<&()>).await
    }

    /// How the broker sees its cluster. One without peers answers 404.
    ///
    /// # Errors
    /// See [`BrokerApiError`].
    pub(crate) async fn cluster<T: DeserializeOwned>(&self) -> Result<T, BrokerApiError> {
        self.call(Method::GET, "/api/v1/cluster", None::<&()>).await
    }

    /// Makes the broker the first member of its cluster, unless it is a member already.
    ///
    /// # Errors
    /// See [`BrokerApiError`].
    pub(crate) async fn found_cluster<T: DeserializeOwned>(&self) -> Result<T, BrokerApiError> {
        self.call(Method::POST, "/api/v1/cluster/found", None::<&()>)
            .await
    }

    /// Whether this broker may stop now. An older one answers 404.
    ///
    /// # Errors
    /// See [`BrokerApiError`].
    pub(crate) async fn may_stop<T: DeserializeOwned>(&self) -> Result<T, BrokerApiError> {
        self.call(Method::GET, "/api/v1/cluster/may-stop", None::<&()>)
            .await
    }

    /// Begins to move the shards of a member away, or takes that back.
    ///
    /// # Errors
    /// See [`BrokerApiError`].
    pub(crate) async fn set_draining(&self, id: &str, draining: bool) -> Result<(), BrokerApiError> {
        let method = if draining { Method::PUT } else { Method::DELETE };
        self.change_member(method, id, "/drain").await
    }

    /// Removes a member that has no logs.
    ///
    /// # Errors
    /// See [`BrokerApiError`].
    pub(crate) async fn remove_member(&self, id: &str) -> Result<(), BrokerApiError> {
        self.change_member(Method::DELETE, id, "").await
    }

    /// Removes a silent member and gives up its logs. An older broker refuses that.
    ///
    /// # Errors
    /// See [`BrokerApiError`].
    pub(crate) async fn remove_lost_member(&self, id: &str) -> Result<(), BrokerApiError> {
        self.change_member(Method::DELETE, id, "?volumeLost=true").await
    }

    async fn change_member(&self, method: Method, id: &str, rest: &str) -> Result<(), BrokerApiError> {
        let path = format!("/api/v1/cluster/brokers/{}{rest}", escaped(id));
        self.call(method, &path, None::<&()>).await.map(|IgnoredAny| ())
    }

    /// Whom the broker lets in.
    ///
    /// # Errors
    /// See [`BrokerApiError`].
    pub(crate) async fn authentication<T: DeserializeOwned>(&self) -> Result<T, BrokerApiError> {
        self.call(Method::GET, "/api/v1/authentication", None::<&()>)
            .await
    }

    /// Changes whom the broker lets in.
    ///
    /// # Errors
    /// See [`BrokerApiError`].
    pub(crate) async fn put_authentication<T>(&self, body: &T) -> Result<T, BrokerApiError>
    where
        T: Serialize + DeserializeOwned + Sync,
    {
        self.call(Method::PUT, "/api/v1/authentication", Some(body)).await
    }

    /// One stream; `None` where there is none of that name.
    ///
    /// # Errors
    /// See [`BrokerApiError`].
    pub(crate) async fn stream<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, BrokerApiError> {
        match self.call(Method::GET, &stream_path(name, ""), None::<&()>).await {
            Ok(stream) => Ok(Some(stream)),
            Err(BrokerApiError::Refused { status: 404, .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// All streams.
    ///
    /// # Errors
    /// See [`BrokerApiError`].
    pub(crate) async fn streams<T: DeserializeOwned>(&self) -> Result<T, BrokerApiError> {
        self.call(Method::GET, "/api/v1/streams", None::<&()>).await
    }

    /// Makes or changes a stream.
    ///
    /// # Errors
    /// See [`BrokerApiError`].
    pub(crate) async fn put_stream<B, T>(&self, name: &str, body: &B) -> Result<T, BrokerApiError>
    where
        B: Serialize + Sync,
        T: DeserializeOwned,
    {
        self.call(Method::PUT, &stream_path(name, ""), Some(body)).await
    }

    /// Deletes a stream with all its records. `version` is that of the catalogue that the decision rests on.
    ///
    /// # Errors
    /// See [`BrokerApiError`].
    pub(crate) async fn delete_stream(
        &self,
        name: &str,
        owner: &str,
        version: u64,
    ) -> Result<CatalogueVersion, BrokerApiError> {
        let path = format!("{}?{}", stream_path(name, ""), ownership_query(owner, version));
        self.call(Method::DELETE, &path, None::<&()>).await
    }

    /// Lets go of a stream: it stays, and the next owner adopts it.
    ///
    /// # Errors
    /// See [`BrokerApiError`].
    pub(crate) async fn release_stream(
        &self,
        name: &str,
        owner: &str,
        version: u64,
    ) -> Result<CatalogueVersion, BrokerApiError> {
        let path = format!(
            "{}?{}",
            stream_path(name, "/owner"),
            ownership_query(owner, version)
        );
        self.call(Method::DELETE, &path, None::<&()>).await
    }

    async fn call<B, T>(&self, method: Method, path: &str, body: Option<&B>) -> Result<T, BrokerApiError>
    where
        B: Serialize,
        T: DeserializeOwned,
    {
        let body = body.map(serde_json::to_vec).transpose();
        let body = body
            .map_err(|error| self.unusable(error.to_string()))?
            .unwrap_or_default();
        let request = Request::builder()
            .method(method)
            .uri(format!("https://{}{path}", self.endpoint.address))
            .header(header::HOST, &self.endpoint.host)
            .header(
                header::AUTHORIZATION,
                format!("Bearer {}", self.endpoint.token.trim()),
            )
            .header(header::CONTENT_TYPE, "application/json")
            .body(Full::new(Bytes::from(body)))
            .map_err(|error| self.unusable(error.to_string()))?;
        let (status, answer) = tokio::time::timeout(TIME_LIMIT, self.exchange(request))
            .await
            .map_err(|_| BrokerApiError::Silent {
                host: self.endpoint.host.clone(),
            })?
            .map_err(|error| self.unreachable(with_causes(&*error)))?;
        if status.is_success() {
            return serde_json::from_slice(&answer)
                .map_err(|error| self.unreachable(format!("the answer cannot be read: {error}")));
        }
        let refusal = serde_json::from_slice(&answer).unwrap_or_default();
        Err(BrokerApiError::Refused {
            host: self.endpoint.host.clone(),
            status: status.as_u16(),
            refusal: Box::new(refusal),
        })
    }

    async fn exchange(
        &self,
        request: Request<Full<Bytes>>,
    ) -> Result<(StatusCode, Bytes), Box<dyn Error + Send + Sync>> {
        let response = self.client.request(request).await?;
        let status = response.status();
        let body = Limited::new(response.into_body(), MAX_ANSWER_BYTES)
            .collect()
            .await?;
        Ok((status, body.to_bytes()))
    }

    fn unusable(&self, message: String) -> BrokerApiError {
        BrokerApiError::Unusable {
            host: self.endpoint.host.clone(),
            message,
        }
    }

    fn unreachable(&self, message: String) -> BrokerApiError {
        BrokerApiError::Unreachable {
            host: self.endpoint.host.clone(),
            message,
        }
    }
}

impl fmt::Debug for BrokerApi {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BrokerApi")
            .field("address", &self.endpoint.address)
            .field("host", &self.endpoint.host)
            .finish_non_exhaustive()
    }
}

/// An error of the HTTP client says only that connecting failed; why is in what caused it.
fn with_causes(error: &(dyn Error + 'static)) -> String {
    std::iter::successors(Some(error), |&error| error.source())
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(": ")
}

/// The path of a stream.
fn stream_path(name: &str, rest: &str) -> String {
    format!("/api/v1/streams/{}{rest}", escaped(name))
}

fn ownership_query(owner: &str, version: u64) -> String {
    format!("owner={}&catalogueVersion={version}", escaped(owner))
}

/// Percent-encodes everything but unreserved characters.
fn escaped(text: &str) -> String {
    let unreserved = |b: u8| b.is_ascii_alphanumeric() || b"-._~".contains(&b);
    text.bytes()
        .map(|b| {
            if unreserved(b) {
                char::from(b).to_string()
            } else {
                format!("%{b:02X}")
            }
        })
        .collect()
}

#[cfg(test)]
mod tests;
