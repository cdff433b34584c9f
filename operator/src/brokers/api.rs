//! The admin API of one broker pod: the client of `felix-admin`, together with the endpoint that it was made for.

use std::{fmt, net::SocketAddr, ops::Deref, sync::Arc, time::Duration};

pub(crate) use felix_admin::Error as BrokerApiError;
use felix_admin::{Client, Config};

use crate::brokers::ClusterView;

/// Timeout for one request, including the connection.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Where a broker's admin API is, and how both ends authenticate.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Endpoint {
    /// Its address.
    pub(crate) address: SocketAddr,
    /// The uid of its pod.
    pub(crate) pod: String,
    /// The name that its certificate must have.
    pub(crate) host: String,
    /// The trusted CAs in PEM.
    pub(crate) ca_bundle: String,
    /// The admin token.
    pub(crate) token: String,
}

/// A [`Client`] that remembers its endpoint, so that it can be reused while pod and credentials stay the same.
#[derive(Clone)]
pub(crate) struct BrokerApi {
    endpoint: Arc<Endpoint>,
    client: Client,
}

impl BrokerApi {
    /// The first request connects.
    ///
    /// # Errors
    /// [`BrokerApiError::Config`].
    pub(crate) fn new(endpoint: Endpoint) -> Result<Self, BrokerApiError> {
        let client = Client::new(Config {
            address: &endpoint.address.to_string(),
            server_name: &endpoint.host,
            ca_pem: endpoint.ca_bundle.as_bytes(),
            token: &endpoint.token,
            connect_timeout: REQUEST_TIMEOUT,
            request_timeout: REQUEST_TIMEOUT,
        })?;
        let endpoint = Arc::new(endpoint);
        Ok(Self { endpoint, client })
    }

    /// The endpoint that it was made for.
    pub(crate) fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// The cluster as this broker sees it.
    ///
    /// # Errors
    /// A broker without peers responds with 404.
    pub(crate) async fn view(&self) -> Result<ClusterView, BrokerApiError> {
        self.cluster().await.map(ClusterView::from)
    }
}

impl Deref for BrokerApi {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.client
    }
}

/// Leaves out the endpoint, which has the token.
impl fmt::Debug for BrokerApi {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.client.fmt(f)
    }
}
