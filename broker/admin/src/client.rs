//! The HTTP client of the admin API: bearer token, connection pool, timeouts and a limit on responses.

mod body;
mod connector;

use std::{error::Error as StdError, fmt, iter, sync::Arc, time::Duration};

use http_body_util::{BodyExt as _, Full, LengthLimitError, Limited};
use hyper::{
    Method, Request,
    body::Bytes,
    header::{self, HeaderValue},
    http::uri::Authority,
};
use hyper_util::{
    client::legacy,
    rt::{TokioExecutor, TokioTimer},
};
use serde::{Serialize, de::DeserializeOwned};
use tokio::sync::mpsc;

use self::{
    body::{Body, Chunks},
    connector::{ConnectError, Connector},
};
use crate::{Error, ErrorBody, Setting};

/// Maximum size of a response: 10,000 streams of some hundred bytes fit.
pub(crate) const MAX_RESPONSE_BYTES: usize = 16 << 20;
/// Timeout for an idle connection: less than the 30 s after which the broker closes it.
const IDLE_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum number of idle connections: the operator's number of concurrent reconciles.
const MAX_IDLE_CONNECTIONS: usize = 8;

/// Where a broker's admin API is, and how both ends authenticate.
#[derive(Clone, Copy)]
pub struct Config<'a> {
    /// `HOST:PORT`, with an IPv6 address in brackets.
    pub address: &'a str,
    /// The name that the broker's certificate must have.
    pub server_name: &'a str,
    /// The trusted CAs in PEM. One of them must have signed the broker's certificate.
    pub ca_pem: &'a [u8],
    /// The admin token. White space around it is ignored.
    pub token: &'a str,
    /// Timeout for connecting, including the TLS handshake.
    pub connect_timeout: Duration,
    /// Timeout for one request, from connecting to the end of the response.
    pub request_timeout: Duration,
}

/// A client of one broker's admin API. Clones share their connections, which close with the last clone.
#[derive(Clone)]
pub struct Client(Arc<Shared>);

struct Shared {
    address: Authority,
    host: String,
    authorization: HeaderValue,
    request_timeout: Duration,
    http: legacy::Client<Connector, Body>,
}

impl Client {
    /// Checks the configuration. The first request connects.
    ///
    /// # Errors
    /// [`Error::Config`].
    pub fn new(config: Config<'_>) -> Result<Self, Error> {
        let invalid = |setting| Error::Config {
            host: config.server_name.to_owned(),
            setting,
        };
        let connector = Connector::new(&config).map_err(invalid)?;
        let address = config.address.parse::<Authority>().ok();
        let address = address.filter(|address| address.port().is_some());
        let mut authorization = HeaderValue::try_from(format!("Bearer {}", config.token.trim()))
            .map_err(|_| invalid(Setting::Token))?;
        authorization.set_sensitive(true);
        Ok(Self(Arc::new(Shared {
            address: address.ok_or_else(|| invalid(Setting::Address))?,
            host: config.server_name.to_owned(),
            authorization,
            request_timeout: config.request_timeout,
            http: legacy::Client::builder(TokioExecutor::new())
                .pool_timer(TokioTimer::new())
                .pool_idle_timeout(IDLE_TIMEOUT)
                .pool_max_idle_per_host(MAX_IDLE_CONNECTIONS)
                .build(connector),
        })))
    }

    /// Reads any of the [`paths`](crate::paths) as any type, such as [`serde_json::Value`].
    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Error> {
        self.call(Method::GET, path).await
    }

    /// Sends any body, and returns status and body of the response. An error status is not an [`Error`] here.
    pub async fn send(&self, method: Method, path: &str, body: Vec<u8>) -> Result<(u16, Bytes), Error> {
        let exchange = self.exchange(method, path, Body::Left(Full::from(body)));
        let timeout = self.0.request_timeout;
        let response = tokio::time::timeout(timeout, exchange).await;
        response.map_err(|_| Error::Timeout {
            host: self.host_and_address(),
            timeout,
        })?
    }

    /// Sends the chunks until their channel is closed. This has no timeout.
    pub(crate) async fn put_chunks(&self, path: &str, chunks: mpsc::Receiver<Bytes>) -> Result<(), Error> {
        self.decode(
            self.exchange(Method::PUT, path, Body::Right(Chunks(chunks)))
                .await?,
        )
    }

    async fn exchange(&self, method: Method, path: &str, body: Body) -> Result<(u16, Bytes), Error> {
        let content_type = match body {
            Body::Left(_) => "application/json",
            Body::Right(_) => "application/octet-stream",
        };
        let request = Request::builder()
            .method(method)
            .uri(format!("https://{}{path}", self.0.address))
            .header(header::HOST, &self.0.host)
            .header(header::AUTHORIZATION, &self.0.authorization)
            .header(header::CONTENT_TYPE, content_type)
            .body(body)
            .map_err(|error| self.bad_request(&error))?;
        let exchange = async {
            let (head, body) = self.0.http.request(request).await?.into_parts();
            let body = Limited::new(body, MAX_RESPONSE_BYTES).collect().await?;
            Ok::<_, tower::BoxError>((head.status.as_u16(), body.to_bytes()))
        };
        exchange.await.map_err(|error| self.classify(&*error))
    }

    pub(crate) async fn call<T: DeserializeOwned>(&self, method: Method, path: &str) -> Result<T, Error> {
        self.decode(self.send(method, path, Vec::new()).await?)
    }

    pub(crate) async fn call_with<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: &impl Serialize,
    ) -> Result<T, Error> {
        let body = serde_json::to_vec(body).map_err(|error| self.bad_request(&error))?;
        self.decode(self.send(method, path, body).await?)
    }

    fn decode<T: DeserializeOwned>(&self, (status, body): (u16, Bytes)) -> Result<T, Error> {
        if !(200..300).contains(&status) {
            let body = serde_json::from_slice(&body).unwrap_or_else(|_| ErrorBody {
                message: "the answer is no error of the admin API; check that this is the admin port"
                    .to_owned(),
                ..ErrorBody::default()
            });
            return Err(Error::Rejected {
                host: self.host(),
                status,
                body: Box::new(body),
            });
        }
        let json: &[u8] = if status == 204 { b"null" } else { &body };
        serde_json::from_slice(json).map_err(|error| Error::BadResponse {
            host: self.host(),
            message: error.to_string(),
        })
    }

    /// hyper's own error says only which step failed. The reason is among its sources.
    fn classify(&self, error: &(dyn StdError + 'static)) -> Error {
        let host = self.host_and_address();
        if error.is::<LengthLimitError>() {
            let message = format!("it has more than {MAX_RESPONSE_BYTES} bytes");
            return Error::BadResponse { host, message };
        }
        let chain = || iter::successors(Some(error), |&error| error.source());
        match chain().find_map(|error| error.downcast_ref()) {
            Some(&ConnectError::Timeout(timeout)) => Error::Timeout { host, timeout },
            Some(ConnectError::Tls(message)) => Error::Tls {
                host,
                message: message.clone(),
            },
            None => {
                let message = chain().map(ToString::to_string).collect::<Vec<_>>().join(": ");
                Error::Unreachable { host, message }
            }
        }
    }

    fn bad_request(&self, error: &dyn StdError) -> Error {
        Error::BadRequest {
            host: self.host(),
            message: error.to_string(),
        }
    }

    fn host(&self) -> String {
        self.0.host.clone()
    }

    /// For failures of the connection, whose cause may be a wrong address or port.
    fn host_and_address(&self) -> String {
        let Shared { address, host, .. } = &*self.0;
        if address.host() == host {
            address.to_string()
        } else {
            format!("{host} at {address}")
        }
    }
}

/// Leaves out the token.
impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client")
            .field("address", &self.0.address)
            .field("host", &self.0.host)
            .finish_non_exhaustive()
    }
}
