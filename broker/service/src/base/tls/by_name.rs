//! Chooses the certificate of the clients' port by the name that a client asks for (SNI), and by which one is valid.

use std::sync::Arc;

use rustls::{
    client::verify_server_name,
    pki_types::ServerName,
    server::{ClientHello, ParsedCertificate, ResolvesServerCert},
    sign::CertifiedKey,
};
use x509_parser::{extensions::GeneralName, parse_x509_certificate};

use super::{Certificate, TlsError, Validity};
use crate::base::clock::Clock;

/// The certificates that clients may be shown.
#[derive(Debug)]
pub(crate) struct Certificates {
    /// `tls_cert`. The admin API shows only this one.
    pub(crate) main: Arc<Certificate>,
    /// `extra_tls_cert`.
    pub(crate) extra: Option<Arc<Certificate>>,
    pub(crate) clock: Clock,
}

impl Certificates {
    /// Reloads each, even if the other fails, and returns whether any has changed. Blocks.
    pub(crate) fn reload(&self) -> Result<bool, TlsError> {
        let main = self.main.reload();
        let extra = self.extra.as_ref().map_or(Ok(false), |extra| extra.reload());
        Ok(main? | extra?)
    }

    /// Seconds until the first of them expires; negative afterwards.
    pub(crate) fn seconds_left(&self) -> i64 {
        let left = self
            .validities()
            .map(|validity| validity.seconds_left(self.now()));
        left.fold(i64::MAX, i64::min)
    }

    /// The smallest part of its lifetime that one of them has left, from 0 to 1.
    pub(crate) fn ratio_left(&self) -> f64 {
        let left = self.validities().map(|validity| validity.ratio_left(self.now()));
        left.fold(1.0, f64::min)
    }

    fn validities(&self) -> impl Iterator<Item = Validity> {
        let all = [&self.main].into_iter().chain(&self.extra);
        all.map(|certificate| certificate.validity())
    }

    /// Seconds since 1970.
    fn now(&self) -> i64 {
        i64::try_from(self.clock.now().0 / 1_000_000_000).unwrap_or(i64::MAX)
    }
}

impl ResolvesServerCert for Certificates {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let main = self.main.key();
        let asked = hello.server_name();
        // An expired extra certificate is still shown if the main one lacks the name, so that the client's error names the real cause.
        let gives_way =
            |extra: &Certificate| extra.validity().seconds_left(self.now()) < 0 && fits(&main, asked);
        let extra = self.extra.as_deref().filter(|extra| !gives_way(extra));
        let fitting = extra.map(Certificate::key).filter(|extra| fits(extra, asked));
        Some(fitting.unwrap_or(main))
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
