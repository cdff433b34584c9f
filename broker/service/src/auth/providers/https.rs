//! Gets a small document from an identity provider: over HTTPS only, in bounded time and memory, and without following redirects.

use std::time::Duration;

use anyhow::{anyhow, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Empty};
use hyper::{Request, StatusCode, header};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector},
    rt::TokioExecutor,
};
use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{CertificateDer, pem::PemObject as _},
};
use tokio::{task, time};

/// Timeout for a whole request, from the DNS lookup to the last byte of the response.
const TIMEOUT: Duration = Duration::from_secs(5);
const MAX_BODY_BYTES: usize = 256 << 10;

pub(super) struct Https(Client<HttpsConnector<HttpConnector>, Empty<Bytes>>);

impl Https {
    /// A client that trusts these CAs, or else those of the machine.
    pub(super) async fn trusting(ca_pem: Option<String>) -> anyhow::Result<Self> {
        let roots =
            task::spawn_blocking(move || ca_pem.as_deref().map_or_else(roots_of_machine, roots_in)).await?;
        ensure!(
            !roots.is_empty(),
            "this machine has no CA certificates; install them, or set caPem of the issuer"
        );
        // The provider for servers also has P-384, and some identity providers allow nothing else.
        let tls = ClientConfig::builder_with_provider(felix_tls::server_provider())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let connector = HttpsConnectorBuilder::new()
            .with_tls_config(tls)
            .https_only()
            .enable_http1()
            .build();
        Ok(Self(
            Client::builder(TokioExecutor::new())
                .pool_max_idle_per_host(0)
                .build(connector),
        ))
    }

    pub(super) async fn get(&self, url: &str) -> anyhow::Result<Vec<u8>> {
        let response = time::timeout(TIMEOUT, self.read(url)).await;
        response.map_err(|_| anyhow!("there was no complete answer within {TIMEOUT:?}"))?
    }

    async fn read(&self, url: &str) -> anyhow::Result<Vec<u8>> {
        let request = Request::get(url)
            .header(header::ACCEPT, "application/json, application/jwk-set+json")
            .header(
                header::USER_AGENT,
                concat!("felix-broker/", env!("CARGO_PKG_VERSION")),
            )
            .body(Empty::new())?;
        let mut response = self.0.request(request).await?;
        let status = response.status();
        ensure!(
            !status.is_redirection(),
            "the answer is a redirect, which is not followed; use the final URL"
        );
        ensure!(status == StatusCode::OK, "the answer has the status {status}");
        let mut body = Vec::new();
        while let Some(frame) = response.frame().await {
            let data = frame?.into_data().unwrap_or_default();
            ensure!(
                body.len() + data.len() <= MAX_BODY_BYTES,
                "the answer has more than {MAX_BODY_BYTES} bytes"
            );
            body.extend_from_slice(&data);
        }
        Ok(encoding_rs::UTF_8.decode(&body).0.into_owned().into_bytes())
    }
}

/// The certificates in a PEM text that can be used as CAs.
pub(crate) fn roots_in(pem: &str) -> RootCertStore {
    let mut roots = RootCertStore::empty();
    let (pem, ..) = encoding_rs::UTF_8.decode(pem.as_bytes());
    roots.add_parsable_certificates(CertificateDer::pem_slice_iter(pem.as_bytes()).map_while(Result::ok));
    roots
}

/// Reads the machine's bundle, or what `SSL_CERT_FILE` and `SSL_CERT_DIR` name. Blocks.
fn roots_of_machine() -> RootCertStore {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    roots
}
