//! Mutual TLS between brokers. Both sides show a server's certificate from `peer_ca` that has the name of the cluster's peers.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::Arc,
};

use arc_swap::ArcSwap;
use ring::digest::{SHA256, digest};
use rustls::{
    DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme,
    client::{
        Resumption, WebPkiServerVerifier,
        danger::{HandshakeSignatureValid, ServerCertVerifier},
    },
    pki_types::{CertificateDer, ServerName, UnixTime, pem::PemObject},
    server::danger::{ClientCertVerified, ClientCertVerifier},
    version::TLS13,
};

use crate::base::{
    settings::Settings,
    tls::{Certificate, CertificateFiles, TlsError},
};

const ALPN: &[u8] = b"felix-peer/1";

/// Why `peer_ca`, `peer_cert` or `peer_key` cannot be used. The text names the setting and the remedy.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct PeerTlsError(pub(crate) String);

#[derive(Debug)]
pub(crate) struct PeerTls {
    pub(crate) name: ServerName<'static>,
    certificate: Arc<Certificate>,
    ca_file: PathBuf,
    trust: ArcSwap<Trust>,
}

/// The CAs of `peer_ca`.
#[derive(Debug)]
pub(crate) struct Trust {
    verifier: Arc<WebPkiServerVerifier>,
    /// The SHA-256 of each in hexadecimal digits.
    pub(crate) fingerprints: Vec<String>,
}

impl Trust {
    /// Whether each CA of `other` is among these.
    pub(crate) fn includes(&self, other: &Self) -> bool {
        other.fingerprints.iter().all(|ca| self.fingerprints.contains(ca))
    }
}

impl PeerTls {
    /// Reads the files, if the settings name any, and checks this broker's certificate as peers will. Blocks.
    pub(crate) fn load(settings: &Settings, cluster_id: &str) -> Result<Option<Arc<Self>>, PeerTlsError> {
        let (Some(ca_file), Some(certificate), Some(key)) = (
            settings.peer_ca.clone(),
            settings.peer_cert.clone(),
            settings.peer_key.clone(),
        ) else {
            return Ok(None);
        };
        let name = format!("peer.{cluster_id}.felix.internal");
        let tls = Self {
            name: name.clone().try_into().map_err(|_| {
                PeerTlsError(format!(
                    "cluster_id: {name} is no valid DNS name; choose another id"
                ))
            })?,
            certificate: Certificate::load(CertificateFiles { certificate, key }).map_err(unusable)?,
            trust: ArcSwap::from_pointee(read_trust(&ca_file)?),
            ca_file,
        };
        let chain = &tls.certificate.key().cert;
        tls.verify_client_cert(&chain[0], &chain[1..], UnixTime::now()).map_err(|error| {
            PeerTlsError(format!("peer_cert: {error}; use a server's certificate that peer_ca has signed for the name {name}"))
        })?;
        Ok(Some(Arc::new(tls)))
    }

    /// The CAs in use.
    pub(crate) fn trust(&self) -> Arc<Trust> {
        self.trust.load_full()
    }

    /// Reads the CAs again, and returns those that were in use before. Blocks.
    pub(crate) fn reload_trust(&self) -> Result<Arc<Trust>, PeerTlsError> {
        Ok(self.trust.swap(Arc::new(read_trust(&self.ca_file)?)))
    }

    /// Reads the certificate again, and returns whether it has changed. Blocks.
    pub(crate) fn reload_certificate(&self) -> Result<bool, PeerTlsError> {
        self.certificate.reload().map_err(unusable)
    }

    pub(crate) fn server_config(self: &Arc<Self>) -> Result<rustls::ServerConfig, Error> {
        let mut config = rustls::ServerConfig::builder_with_provider(felix_tls::server_provider())
            .with_protocol_versions(&[&TLS13])?
            .with_client_cert_verifier(self.clone())
            .with_cert_resolver(self.certificate.clone());
        config.alpn_protocols = vec![ALPN.to_vec()];
        config.ignore_client_order = true;
        // A resumed session would show no certificate.
        config.send_tls13_tickets = 0;
        Ok(config)
    }

    /// The configuration for one connection, with the files as they are now.
    pub(crate) fn client_config(&self) -> Result<rustls::ClientConfig, Error> {
        let mut config = rustls::ClientConfig::builder_with_provider(felix_tls::provider())
            .with_protocol_versions(&[&TLS13])?
            .with_webpki_verifier(Arc::clone(&self.trust.load().verifier))
            .with_client_cert_resolver(Arc::new(rustls::sign::SingleCertAndKey::from(
                self.certificate.key(),
            )));
        config.alpn_protocols = vec![ALPN.to_vec()];
        config.resumption = Resumption::disabled();
        Ok(config)
    }
}

impl ClientCertVerifier for PeerTls {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.trust
            .load()
            .verifier
            .verify_server_cert(own, chain, &self.name, &[], now)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust
            .load()
            .verifier
            .verify_tls12_signature(message, own, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust
            .load()
            .verifier
            .verify_tls13_signature(message, own, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.load().verifier.supported_verify_schemes()
    }
}

fn read_trust(path: &Path) -> Result<Trust, PeerTlsError> {
    let read = || {
        let mut roots = RootCertStore::empty();
        let mut fingerprints = Vec::new();
        let bytes = fs::read(path)?;
        let (pem, ..) = encoding_rs::UTF_8.decode(&bytes);
        for certificate in CertificateDer::pem_slice_iter(pem.as_bytes()) {
            let certificate = certificate?;
            let hash = digest(&SHA256, &certificate);
            fingerprints.push(data_encoding::HEXLOWER.encode(hash.as_ref()));
            roots.add(certificate)?;
        }
        let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), felix_tls::provider());
        anyhow::Ok(Trust {
            verifier: verifier.build()?,
            fingerprints,
        })
    };
    read().map_err(|error| {
        PeerTlsError(format!(
            "peer_ca: {}: {error}; name a PEM file with the certificate of the brokers' CA",
            path.display()
        ))
    })
}

fn unusable(error: TlsError) -> PeerTlsError {
    let reason = if let TlsError::File { path, source } = &error {
        format!("{}: {source}", path.display())
    } else {
        error.to_string()
    };
    PeerTlsError(format!(
        "{reason}; set peer_cert and peer_key to the PEM files of a certificate and its key"
    ))
}
