//! One connection to the broker's admin API. Answers stay JSON values, so `--json` also shows the fields of newer brokers.

pub(crate) mod brokers;
pub(crate) mod clients;
pub(crate) mod streams;

use std::{error::Error, io, sync::Arc, time::Duration};

use http_body_util::{BodyExt, Limited};
use hyper::{
    Method, Request, StatusCode,
    client::conn::http1,
    header::{self, HeaderValue},
};
use hyper_util::rt::TokioIo;
use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{CertificateDer, ServerName, pem::PemObject},
};
use serde_json::Value;
use tokio::{net::TcpStream, time::timeout};
use tokio_rustls::TlsConnector;

use crate::{
    command::Options,
    connection::{self, ANSWER_TIMEOUT, CONNECT_TIMEOUT, Connection},
    exit::{Exit, Failure},
};

/// Size of the largest answer in bytes: 10,000 streams fit.
const MAX_ANSWER_BYTES: usize = 16 << 20;

pub(crate) struct AdminApi {
    address: String,
    authorization: HeaderValue,
    timeout: Duration,
    sender: http1::SendRequest<String>,
}

impl AdminApi {
    pub(crate) async fn connect(connection: &Connection, options: Options) -> Result<Self, Failure> {
        let address = connection.admin_address();
        let tls = connector(&connection.ca_pem()?)?;
        let authorization = HeaderValue::try_from(format!("Bearer {}", connection.admin_token()?.trim()))
            .map_err(|_| {
                Failure::permanent("the file of --admin-api-token-file must hold the token alone")
            })?;
        let host = connection::host(&address).trim_matches(['[', ']']);
        let name = connection.server_name.as_deref().unwrap_or(host);
        let name = ServerName::try_from(name.to_owned()).map_err(|_| {
            Failure::usage(format!(
                "the server name {name} is neither a DNS name nor an IP address"
            ))
        })?;
        let connecting = async {
            let tcp = TcpStream::connect(&address).await?;
            tcp.set_nodelay(true)?;
            let stream = TokioIo::new(tls.connect(name, tcp).await?);
            http1::handshake(stream).await.map_err(io::Error::other)
        };
        let connected = timeout(options.timeout.unwrap_or(CONNECT_TIMEOUT), connecting).await;
        let (sender, driver) = connected.unwrap_or_else(|late| Err(late.into())).map_err(|error| {
            if error.kind() == io::ErrorKind::InvalidData {
                Failure::permanent(format!("the TLS handshake with {address} failed: {error}; check --ca and --server-name"))
            } else {
                Failure::retry(format!("the admin API at {address} cannot be reached: {error}; check that a broker runs, and --admin-api"))
            }
        })?;
        tokio::spawn(driver);
        Ok(Self {
            address,
            authorization,
            timeout: options.timeout.unwrap_or(ANSWER_TIMEOUT),
            sender,
        })
    }

    /// `None` if there is nothing at this path below `/api/v1/`.
    pub(crate) async fn get(&mut self, path: &str) -> Result<Option<Value>, Failure> {
        self.call(Method::GET, path, String::new()).await
    }

    /// Like [`Self::get`], with any method.
    pub(crate) async fn call(
        &mut self,
        method: Method,
        path: &str,
        body: String,
    ) -> Result<Option<Value>, Failure> {
        let answer = timeout(self.timeout, self.exchange(method, path, body)).await;
        let (status, body) = answer.unwrap_or_else(|late| Err(late.into())).map_err(|error| {
            Failure::retry(format!(
                "the admin API at {} gave no answer that can be read: {error}",
                self.address
            ))
        })?;
        match status {
            _ if status.is_success() => Ok(Some(body)),
            StatusCode::NOT_FOUND => Ok(None),
            StatusCode::UNAUTHORIZED => Err(Failure::permanent(
                "the admin API refused the token; check --admin-api-token-file",
            )),
            _ => {
                let exit = match body["retry"].as_str() {
                    Some("retry" | "unknown") => Exit::Retry,
                    Some(_) | None => Exit::Final,
                };
                let message = body["message"].as_str().unwrap_or_default();
                Err(Failure::new(
                    exit,
                    format!("the admin API answered {status}: {message}"),
                ))
            }
        }
    }

    async fn exchange(
        &mut self,
        method: Method,
        path: &str,
        body: String,
    ) -> Result<(StatusCode, Value), Box<dyn Error + Send + Sync>> {
        let request = Request::builder()
            .method(method)
            .uri(format!("/api/v1/{path}"))
            .header(header::HOST, &self.address)
            .header(header::AUTHORIZATION, &self.authorization)
            .header(header::CONTENT_TYPE, "application/json")
            .body(body)?;
        self.sender.ready().await?;
        let (head, body) = self.sender.send_request(request).await?.into_parts();
        let body = Limited::new(body, MAX_ANSWER_BYTES).collect().await?.to_bytes();
        Ok((head.status, serde_json::from_slice(&body)?))
    }
}

fn connector(ca_pem: &str) -> Result<TlsConnector, Failure> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(CertificateDer::pem_slice_iter(ca_pem.as_bytes()).map_while(Result::ok));
    if roots.is_empty() {
        return Err(Failure::permanent("the file of --ca holds no certificate in PEM"));
    }
    let config = ClientConfig::builder_with_provider(felix_tls::provider())
        .with_safe_default_protocol_versions()
        .map_err(|error| Failure::permanent(error.to_string()))?
        .with_root_certificates(roots)
        .with_no_client_auth();
    Ok(Arc::new(config).into())
}
