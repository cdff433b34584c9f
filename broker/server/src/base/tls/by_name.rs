//! Chooses the certificate of the clients' port by the name that a client asks for (SNI).

use std::sync::Arc;

use rustls::{
    client::verify_server_name,
    pki_types::ServerName,
    server::{ClientHello, ParsedCertificate, ResolvesServerCert},
    sign::CertifiedKey,
};
use x509_parser::{extensions::GeneralName, parse_x509_certificate};

use super::{Certificate, TlsError};

/// The certificates that clients may be shown.
#[derive(Debug)]
pub(crate) struct Certificates {
    /// `tls_cert`. The admin API shows only this one.
    pub(crate) main: Arc<Certificate>,
    /// `extra_tls_cert`.
    pub(crate) extra: Option<Arc<Certificate>>,
}

impl Certificates {
    /// Reloads each, even if the other fails, and returns whether any has changed. Blocks.
    pub(crate) fn reload(&self) -> Result<bool, TlsError> {
        let main = self.main.reload();
        let extra = self.extra.as_ref().map_or(Ok(false), |extra| extra.reload());
        Ok(main? | extra?)
    }

    /// The earliest end of validity, in seconds since 1970.
    pub(crate) fn not_after(&self) -> i64 {
        let extra = self.extra.as_ref().map_or(i64::MAX, |extra| extra.not_after());
        self.main.not_after().min(extra)
    }
}

impl ResolvesServerCert for Certificates {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let extra = self.extra.as_ref().map(|extra| extra.key());
        let fitting = extra.filter(|extra| fits(extra, hello.server_name()));
        fitting.or_else(|| Some(self.main.key()))
    }
}

/// A client that checks an IP address sends no name, so any address in the certificate counts for it.
fn fits(key: &CertifiedKey, asked: Option<&str>) -> bool {
    let Ok(leaf) = key.end_entity_cert() else {
        return false;
    };
    match asked {
        Some(name) => match (ParsedCertificate::try_from(leaf), ServerName::try_from(name)) {
            (Ok(leaf), Ok(name)) => verify_server_name(&leaf, &name).is_ok(),
            (Err(_), _) | (_, Err(_)) => false,
        },
        None => parse_x509_certificate(leaf).is_ok_and(|(_, leaf)| {
            let extension = leaf.subject_alternative_name().ok().flatten();
            let mut names = extension.iter().flat_map(|names| &names.value.general_names);
            names.any(|name| matches!(name, GeneralName::IPAddress(_)))
        }),
    }
}
