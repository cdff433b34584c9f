//! What the tests share: the kept copies, and requests to a broker's HTTP ports as any program sends them.

use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use felix_broker::EmbeddedBroker;
use rustls::pki_types::{CertificateDer, ServerName, pem::PemObject};
use serde_json::Value;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::TcpStream,
};
use tokio_rustls::TlsConnector;

/// Longest wait for anything that is expected to happen.
const PATIENCE: Duration = Duration::from_secs(60);

/// Waits for something that is expected to happen.
pub(crate) async fn within<T>(expected: impl Future<Output = T>) -> T {
    tokio::time::timeout(PATIENCE, expected).await.unwrap()
}

/// Where a copy is that was made for version 0.1.0.
pub(crate) fn copy(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("0.1.0").join(name)
}

/// Its text.
pub(crate) fn text_of(name: &str) -> String {
    fs::read_to_string(copy(name)).unwrap()
}

/// What an HTTP server answers to a request: the lines above the body, in lower case, and the body.
async fn ask(mut stream: impl AsyncRead + AsyncWrite + Unpin, request: &str) -> (String, String) {
    within(stream.write_all(request.as_bytes())).await.unwrap();
    let mut answer = Vec::new();
    // A server may end a TLS connection without saying goodbye.
    within(stream.read_to_end(&mut answer)).await.ok();
    let answer = String::from_utf8(answer).unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    (head.to_lowercase(), body.to_owned())
}

/// A request to the plain port.
pub(crate) async fn get(port: SocketAddr, path: &str) -> (String, String) {
    let stream = within(TcpStream::connect(port)).await.unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n");
    ask(stream, &request).await
}

/// A request to the admin API; status and JSON of the answer.
pub(crate) async fn admin(broker: &EmbeddedBroker, method: &str, path: &str, body: &Value) -> (u64, Value) {
    let mut roots = rustls::RootCertStore::empty();
    roots
        .add(CertificateDer::from_pem_slice(broker.ca_pem()).unwrap())
        .unwrap();
    let provider = felix_tls::provider();
    let config = rustls::ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    let stream = within(TcpStream::connect(broker.admin_addr())).await.unwrap();
    let name = ServerName::try_from("localhost").unwrap();
    let connecting = TlsConnector::from(Arc::new(config)).connect(name, stream);
    let body = if body.is_null() {
        String::new()
    } else {
        body.to_string()
    };
    let request = format!(
        "{method} {path} HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer {}\r\n\
         content-type: application/json\r\ncontent-length: {}\r\nconnection: close\r\n\r\n{body}",
        broker.admin_token(),
        body.len()
    );
    let (head, body) = ask(within(connecting).await.unwrap(), &request).await;
    let status = head.split(' ').nth(1).unwrap().parse().unwrap();
    let json = if body.is_empty() { "null" } else { &body };
    (status, serde_json::from_str(json).unwrap())
}
