//! The certificate authorities that a client trusts, and the TLS settings that follow from them.

use std::path::PathBuf;
use std::sync::Arc;

use felix_quic::crypto::rustls::QuicClientConfig;
use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use crate::error::ConnectError;

/// The source of the certificate authorities that the broker's certificate must chain to.
#[derive(Clone)]
pub(crate) enum Authorities {
    /// A file, which Kubernetes may replace or create later, and the authorities that are trusted beside it.
    File(PathBuf, Arc<RootCertStore>),
    Given(Arc<QuicClientConfig>),
}

impl Authorities {
    pub(crate) fn tls(&self) -> Result<Arc<QuicClientConfig>, ConnectError> {
        let (path, others) = match self {
            Self::Given(tls) => return Ok(tls.clone()),
            Self::File(path, others) => (path, others),
        };
        let unusable = |reason: String| ConnectError::CaFile {
            path: path.display().to_string(),
            reason,
        };
        let pem = std::fs::read(path).map_err(|error| unusable(error.to_string()))?;
        tls_config(&pem, RootCertStore::clone(others)).map_err(|error| {
            if let ConnectError::Ca { reason } = error {
                return unusable(reason);
            }
            error
        })
    }
}

/// Reads the certificate authorities of the operating system. It skips those that it cannot use, as other TLS clients do.
pub(crate) fn system_roots() -> Result<RootCertStore, ConnectError> {
    let found = rustls_native_certs::load_native_certs();
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(found.certs);
    if roots.is_empty() {
        let cause = found
            .errors
            .first()
            .map(|error| format!(" ({error})"))
            .unwrap_or_default();
        return Err(ConnectError::Ca {
            reason: format!(
                "this system has none{cause}; install the package ca-certificates, or set SSL_CERT_FILE"
            ),
        });
    }
    Ok(roots)
}

/// The TLS settings: only TLS 1.3, only our ALPN protocol, and AES-128-GCM first, which is the fastest on processors with AES
/// instructions. They trust `ca_pem` and `roots`.
pub(crate) fn tls_config(
    ca_pem: &[u8],
    mut roots: RootCertStore,
) -> Result<Arc<QuicClientConfig>, ConnectError> {
    let unusable = |reason: String| ConnectError::Ca { reason };
    let (pem, ..) = encoding_rs::UTF_8.decode(ca_pem);
    for certificate in CertificateDer::pem_slice_iter(pem.as_bytes()) {
        let certificate = certificate.map_err(|error| unusable(error.to_string()))?;
        roots
            .add(certificate)
            .map_err(|error| unusable(error.to_string()))?;
    }
    if roots.is_empty() {
        return Err(unusable("no certificate in it".into()));
    }
    let mut config = rustls::ClientConfig::builder_with_provider(felix_tls::provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(|error| unusable(error.to_string()))?
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.alpn_protocols = vec![felix_wire::ALPN.to_vec()];
    let config = QuicClientConfig::try_from(config).map_err(|error| unusable(error.to_string()))?;
    Ok(Arc::new(config))
}
