//! The HTTP client of one broker's admin API: bearer token, connection pool, timeouts and a limit on responses.

use std::{error::Error as StdError, fmt, iter, time::Duration};

use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use hyper::{
    Method, Request,
    body::Bytes,
    header::{self, HeaderValue},
    http::{response::Parts, uri::Authority},
};
use hyper_util::{
    client::legacy,
    rt::{TokioExecutor, TokioTimer},
};
use serde::de::DeserializeOwned;

use super::{
    MAX_RESPONSE_BYTES,
    body::Body,
    connector::{ConnectError, Connector},
};
use crate::{Config, Error, ErrorBody, Setting};

/// Timeout for an idle connection: less than the 30 s after which the broker closes it.
const IDLE_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum number of idle connections: the operator's number of concurrent reconciles.
const MAX_IDLE_CONNECTIONS: usize = 8;

pub(super) struct Endpoint {
    address: Authority,
    host: String,
    authorization: HeaderValue,
    request_timeout: Duration,
    http: legacy::Client<Connector, Body>,
}

impl Endpoint {
    pub(super) fn new(config: Config<'_>) -> Result<Self, Error> {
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
        Ok(Self {
            address: address.ok_or_else(|| invalid(Setting::Address))?,
            host: config.server_name.to_owned(),
            authorization,
            request_timeout: config.request_timeout,
            http: legacy::Client::builder(TokioExecutor::new())
                .pool_timer(TokioTimer::new())
                .pool_idle_timeout(IDLE_TIMEOUT)
                .pool_max_idle_per_host(MAX_IDLE_CONNECTIONS)
                .build(connector),
        })
    }

    /// Returns status and body of the response. A body of chunks has no timeout.
    pub(super) async fn send(&self, method: Method, path: &str, body: Body) -> Result<(u16, Bytes), Error> {
        let (head, body) = self.exchange_in_time(method, path, body).await?;
        Ok((head.status.as_u16(), body))
    }

    /// Returns the head and the body of the response.
    pub(super) async fn exchange_in_time(
        &self,
        method: Method,
        path: &str,
        body: Body,
    ) -> Result<(Parts, Bytes), Error> {
        if matches!(body, Body::Right(_)) {
            return self.exchange(method, path, body).await;
        }
        let response = tokio::time::timeout(self.request_timeout, self.exchange(method, path, body)).await;
        response.map_err(|_| self.timed_out(self.request_timeout))?
    }

    pub(super) fn timed_out(&self, timeout: Duration) -> Error {
        Error::Timeout {
            host: self.host_and_address(),
            timeout,
        }
    }

    async fn exchange(&self, method: Method, path: &str, body: Body) -> Result<(Parts, Bytes), Error> {
        let content_type = match body {
            Body::Left(_) => "application/json",
            Body::Right(_) => "application/octet-stream",
        };
        let request = Request::builder()
            .method(method)
            .uri(format!("https://{}{path}", self.address))
            .header(header::HOST, &self.host)
            .header(header::AUTHORIZATION, &self.authorization)
            .header(header::CONTENT_TYPE, content_type)
            .body(body)
            .map_err(|error| self.bad_request(&error))?;
        let exchange = async {
            let (head, body) = self.http.request(request).await?.into_parts();
            let body = Limited::new(body, MAX_RESPONSE_BYTES).collect().await?;
            Ok::<_, tower::BoxError>((head, body.to_bytes()))
        };
        exchange.await.map_err(|error| self.classify(&*error))
    }

    pub(super) fn decode<T: DeserializeOwned>(&self, (status, body): (u16, Bytes)) -> Result<T, Error> {
        if !(200..300).contains(&status) {
            let body = serde_json::from_slice(&body).unwrap_or_else(|_| ErrorBody {
                message:
                    "the response is not an error message of the admin API; check that this is the admin port"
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

    pub(super) fn bad_request(&self, error: &dyn StdError) -> Error {
        Error::BadRequest {
            host: self.host(),
            message: error.to_string(),
        }
    }

    fn host(&self) -> String {
        self.host.clone()
    }

    /// For failures of the connection, whose cause may be a wrong address or port.
    pub(super) fn host_and_address(&self) -> String {
        let Self { address, host, .. } = self;
        if address.host() == host {
            address.to_string()
        } else {
            format!("{host} at {address}")
        }
    }
}

/// Leaves out the token.
impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Endpoint")
            .field("address", &self.address)
            .field("host", &self.host)
            .finish_non_exhaustive()
    }
}
