//! The period in which clients accept a certificate chain. Pure; all times are in seconds since 1970.

use rustls::pki_types::CertificateDer;
use x509_parser::parse_x509_certificate;

/// The first and the last second of that period.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Validity {
    not_before: i64,
    not_after: i64,
}

impl Validity {
    /// The validity of `leaf`, which ends early if its issuer in `chain` expires first. Certificates further up do not count: a chain
    /// may carry an expired cross-signed root that no client needs.
    pub(super) fn of(leaf: &CertificateDer<'_>, chain: &[CertificateDer<'_>]) -> Result<Self, String> {
        let (_, leaf) = parse_x509_certificate(leaf).map_err(|error| error.to_string())?;
        let issuers = chain
            .iter()
            .filter_map(|der| Some(parse_x509_certificate(der).ok()?.1))
            .filter(|issuer| issuer.is_ca() && issuer.subject() == leaf.issuer());
        let issuer_end = issuers
            .map(|issuer| issuer.validity().not_after.timestamp())
            .max();
        let own_end = leaf.validity().not_after.timestamp();
        Ok(Self {
            not_before: leaf.validity().not_before.timestamp(),
            not_after: own_end.min(issuer_end.unwrap_or(own_end)),
        })
    }

    /// Negative after the expiry.
    pub(super) fn seconds_left(self, now: i64) -> i64 {
        self.not_after.saturating_sub(now)
    }

    /// The part of the lifetime that is left, from 0 to 1.
    pub(super) fn ratio_left(self, now: i64) -> f64 {
        let lifetime = self.not_after.saturating_sub(self.not_before).max(1);
        (self.seconds_left(now) as f64 / lifetime as f64).clamp(0.0, 1.0)
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd};

    use super::*;

    /// A certificate that is valid from 2000 until this year. All but the server's are CAs.
    fn certificate(name: &str, issuer: &str, year: i32) -> CertificateDer<'static> {
        let named = |name: &str| {
            let mut params = CertificateParams::default();
            params.distinguished_name.push(DnType::CommonName, name);
            params.not_before = date_time_ymd(2000, 1, 1);
            params.not_after = date_time_ymd(year, 1, 1);
            if name != "server" {
                params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            }
            params
        };
        let key = || KeyPair::generate().unwrap();
        let signed = named(name).signed_by(&key(), &Issuer::new(named(issuer), key()));
        signed.unwrap().into()
    }

    #[test]
    fn a_chain_expires_with_its_first_certificate_or_with_the_issuer_of_that() {
        for (others, end) in [
            (vec![], 2030),
            (vec![("middle", 2040)], 2030),
            (vec![("middle", 2020)], 2020),
            (vec![("middle", 2020), ("middle", 2025)], 2025),
            (vec![("middle", 2040), ("root", 2010)], 2030),
        ] {
            let mut chain = vec![certificate("server", "middle", 2030)];
            chain.extend(others.iter().map(|(name, year)| certificate(name, "root", *year)));
            let left = Validity::of(&chain[0], &chain).unwrap().seconds_left(0);
            assert_eq!(left, date_time_ymd(end, 1, 1).unix_timestamp(), "{others:?}");
        }
    }

    #[test]
    fn what_is_left_is_measured_by_the_lifetime() {
        let validity = Validity {
            not_before: 100,
            not_after: 500,
        };
        let left = [0, 400, 500, 501].map(|now| (validity.seconds_left(now), validity.ratio_left(now)));
        assert_eq!(left, [(500, 1.0), (100, 0.25), (0, 0.0), (-1, 0.0)]);
    }
}
