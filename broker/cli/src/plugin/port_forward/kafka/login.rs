//! The TLS and the token that the proxy adds for its clients.

use std::{
    fs, io,
    sync::Arc,
    time::{Duration, SystemTime},
};

use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{CertificateDer, ServerName, pem::PemObject},
};
use tokio::{net::TcpStream, sync::Mutex};
use tokio_rustls::TlsConnector;

use super::connection::Socket;
use crate::{
    output,
    plugin::{cluster::Cluster, port_forward::credentials::Credentials},
};

pub(super) struct Login<'a> {
    cluster: &'a Cluster,
    credentials: &'a Credentials<'a>,
    /// When CA and token were fetched. This clock also runs while the machine sleeps.
    fetched: Mutex<SystemTime>,
}

impl<'a> Login<'a> {
    pub(super) fn new(cluster: &'a Cluster, credentials: &'a Credentials<'a>) -> Self {
        Self {
            cluster,
            credentials,
            fetched: Mutex::new(SystemTime::now()),
        }
    }

    /// A token is never sent without TLS. Such a cluster asks for none.
    fn is_plaintext(&self) -> bool {
        self.cluster.kafka.is_some_and(|kafka| kafka.plaintext)
    }

    /// The ServiceAccount whose rights limit the clients. `None` if the cluster does not enforce any.
    pub(super) fn account(&self) -> Option<String> {
        self.credentials
            .account_name()
            .filter(|_| self.cluster.requires_token)
    }

    /// Fetches CA and token again if they are older than this. If that fails, the old ones may still work.
    pub(super) async fn renew(&self, max_age: Duration) {
        let mut fetched = self.fetched.lock().await;
        if self.is_plaintext() || fetched.elapsed().is_ok_and(|age| age < max_age) {
            return;
        }
        if let Err(failure) = self.credentials.renew().await {
            output::note(&format!("CA or token was not renewed: {}", failure.message));
        }
        *fetched = SystemTime::now();
    }

    pub(super) fn token(&self) -> io::Result<Option<String>> {
        let path = self.credentials.token_file().filter(|_| !self.is_plaintext());
        let token = path.map(fs::read_to_string).transpose()?;
        Ok(token.map(|token| token.trim().to_owned()))
    }

    /// Does the TLS handshake, unless the cluster has none. Every broker's certificate has the name of the Service.
    pub(super) async fn secure(&self, stream: TcpStream) -> io::Result<Box<dyn Socket>> {
        if self.is_plaintext() {
            return Ok(Box::new(stream));
        }
        let pem = fs::read(self.credentials.ca_file())?;
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(CertificateDer::pem_slice_iter(&pem).flatten());
        let config = ClientConfig::builder_with_provider(felix_tls::provider())
            .with_safe_default_protocol_versions()
            .map_err(io::Error::other)?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let name = ServerName::try_from(self.cluster.host()).map_err(io::Error::other)?;
        let connector = TlsConnector::from(Arc::new(config));
        Ok(Box::new(connector.connect(name, stream).await?))
    }
}
