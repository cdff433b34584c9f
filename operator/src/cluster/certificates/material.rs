//! The key material of a cluster: its CA, server certificate and admin token. Decides what to keep, and generates what is
//! missing.
//!
//! The decision is pure and takes the time as an argument; generating uses random numbers. Valid material is only replaced in the
//! steps of a CA rotation.

mod authority;
mod certificate;
pub(crate) mod own;

use k8s_openapi::api::core::v1::Secret;
use ring::rand::{SecureRandom as _, SystemRandom};
use time::{Duration, OffsetDateTime};

pub(crate) use self::authority::{Authority, Replacement, Step, grace_period, requested};
use self::{
    authority::Signer,
    certificate::{Parsed, issue, new_ca},
    own::OwnCertificate,
};
use crate::cluster::{
    observed::{Observed, secret_text},
    validated::ValidatedCluster,
};

/// How long a CA is valid. It is replaced after two thirds of that.
const CA_LIFETIME: Duration = Duration::days(3650);
/// How long a server certificate is valid.
const SERVER_LIFETIME: Duration = Duration::days(90);
/// Certificates are valid from shortly before they are created, because clocks differ.
const CLOCK_SKEW: Duration = Duration::minutes(10);

/// A certificate with its key, both PEM.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct KeyPairPem {
    pub(crate) certificate: String,
    pub(crate) key: String,
}

/// All key material that a cluster is built with.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Material {
    pub(crate) ca: KeyPairPem,
    /// The CAs that clients should trust, the newest first.
    pub(crate) bundle: Vec<String>,
    pub(crate) replacement: Replacement,
    pub(crate) server: KeyPairPem,
    /// The copy of the certificate of `tls.secretName`, while the spec names one or a broker mounts it.
    pub(crate) own: Option<OwnCertificate>,
    pub(crate) admin_token: String,
}

impl Material {
    /// The bundle as one file.
    pub(crate) fn bundle_pem(&self) -> String {
        self.bundle.concat()
    }

    /// The bundle with the CAs of an own certificate, which only the port for clients may be checked with.
    pub(crate) fn client_bundle_pem(&self) -> String {
        self.bundle_pem() + &self.own.as_ref().map(OwnCertificate::cas_pem).unwrap_or_default()
    }
}

/// The existing material that is still valid.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Kept {
    authority: Authority,
    /// The CA that signs instead of the newest one.
    older_signer: Option<KeyPairPem>,
    server: Option<KeyPairPem>,
    own: Option<OwnCertificate>,
    admin_token: Option<String>,
}

/// What was newly generated, for events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Made {
    pub(crate) ca: bool,
    pub(crate) server: bool,
    pub(crate) admin_token: bool,
}

/// Why a key or certificate could not be generated.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MaterialError {
    /// The library has refused, for example because of an invalid name.
    #[error("cannot create a certificate: {0}")]
    Certificate(#[from] rcgen::Error),
    /// The system gave no random numbers.
    #[error("the system gave no random numbers")]
    Random,
}

/// Decides which of the existing material to keep.
pub(crate) fn keep(observed: &Observed, names: &[String], now: OffsetDateTime) -> Kept {
    let (authority, signer) = Authority::read(observed, now).advance(observed, now);
    let as_before = signer == Signer::AsBefore;
    let server = key_pair(observed.server_certificate.as_ref(), "tls.crt", "tls.key");
    Kept {
        older_signer: if as_before {
            authority.replacement.previous.clone()
        } else {
            None
        },
        server: server.filter(|server| as_before && is_good_server(server, names, &authority.bundle, now)),
        own: OwnCertificate::advance(observed, now),
        admin_token: secret_text(observed.admin_token.as_ref(), "token").filter(|token| token.len() >= 32),
        authority,
    }
}

fn key_pair(secret: Option<&Secret>, certificate: &str, key: &str) -> Option<KeyPairPem> {
    Some(KeyPairPem {
        certificate: secret_text(secret, certificate)?,
        key: secret_text(secret, key)?,
    })
}

/// Generates what is missing.
pub(crate) fn make(
    kept: Kept,
    cluster: &ValidatedCluster,
    now: OffsetDateTime,
) -> Result<(Material, Made), MaterialError> {
    let mut made = Made::default();
    let Authority {
        ca,
        mut bundle,
        replacement,
    } = kept.authority;
    let ca = match ca {
        Some(ca) => ca,
        None => {
            made.ca = true;
            let name = cluster.names.cluster();
            let id = &cluster.cluster_id;
            let ca = new_ca(name, id, now - CLOCK_SKEW, now + CA_LIFETIME)?;
            bundle.insert(0, ca.certificate.clone());
            ca
        }
    };
    let server = match kept.server {
        Some(server) => server,
        None => {
            made.server = true;
            issue_server(
                kept.older_signer.as_ref().unwrap_or(&ca),
                &cluster.certificate_names,
                now,
            )?
        }
    };
    let admin_token = match kept.admin_token {
        Some(token) => token,
        None => {
            made.admin_token = true;
            new_token()?
        }
    };
    Ok((
        Material {
            ca,
            bundle,
            replacement,
            server,
            own: kept.own,
            admin_token,
        },
        made,
    ))
}

/// A new server certificate with the same names, if the current one is due. This is for a cluster whose spec is invalid.
pub(crate) fn renew(observed: &Observed, now: OffsetDateTime) -> Result<Option<KeyPairPem>, MaterialError> {
    let certificate = secret_text(observed.server_certificate.as_ref(), "tls.crt");
    let Some(parsed) = certificate.and_then(|pem| Parsed::from_pem(&pem)) else {
        return Ok(None);
    };
    let names: Vec<String> = parsed.names.into_iter().collect();
    let kept = keep(observed, &names, now);
    if kept.server.is_some() {
        return Ok(None);
    }
    let ca = kept.older_signer.or(kept.authority.ca);
    ca.map(|ca| issue_server(&ca, &names, now)).transpose()
}

fn issue_server(ca: &KeyPairPem, names: &[String], now: OffsetDateTime) -> Result<KeyPairPem, MaterialError> {
    issue(ca, names, now - CLOCK_SKEW, now + SERVER_LIFETIME)
}

/// A certificate is kept while it has its key and all names, comes from a CA of the bundle, and is younger than two thirds of its
/// lifetime.
fn is_good_server(server: &KeyPairPem, names: &[String], cas: &[String], now: OffsetDateTime) -> bool {
    let Some(parsed) = Parsed::from_pem(&server.certificate) else {
        return false;
    };
    parsed.has_key(&server.key)
        && parsed.has_exactly(names)
        && !parsed.is_due(now)
        && cas.iter().any(|ca| parsed.is_signed_by(ca))
}

/// 256 random bits as hexadecimal digits.
fn new_token() -> Result<String, MaterialError> {
    let mut bytes = [0u8; 32];
    SystemRandom::new()
        .fill(&mut bytes)
        .map_err(|_| MaterialError::Random)?;
    Ok(data_encoding::HEXLOWER.encode(&bytes))
}

#[cfg(test)]
mod tests;
