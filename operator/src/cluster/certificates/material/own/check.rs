//! Checks the Secret that `tls.secretName` names, with the same code that brokers and clients will use on it. Pure.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use felix_crds::Reason;
use kube::ResourceExt;
use rustls::{
    InconsistentKeys, RootCertStore,
    client::{verify_server_cert_signed_by_trust_anchor, verify_server_name},
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem::PemObject as _},
    server::ParsedCertificate,
    sign::CertifiedKey,
};
use time::OffsetDateTime;

use crate::{
    cluster::{
        certificates::material::{
            KeyPairPem,
            certificate::{Parsed, split},
        },
        observed::{Observed, secret_text},
    },
    k8s::names::{FIELD_MANAGER, MANAGED_BY_LABEL},
    runtime::{failure::Obstacle, status::timestamp},
};

/// Maximum bytes of a chain, and of a CA. Each handshake carries the chain; usual ones have 2 to 5 KiB.
const MAX_CHAIN_BYTES: usize = 12 << 10;

/// A certificate that brokers can load and clients will accept. Its PEM is written anew, so it has nothing else of the user's files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Checked {
    pub(crate) pair: KeyPairPem,
    /// The certificate with which clients can verify it.
    pub(crate) ca: String,
}

/// `None`: the spec names no Secret. The message of an error continues a sentence that begins with the Secret's name.
pub(crate) fn check(observed: &Observed, now: OffsetDateTime) -> Option<Result<Checked, Obstacle>> {
    let name = observed.cluster.spec.tls.secret_name.as_ref()?;
    let names = &observed.names;
    // The key of another cluster would let this one pass as a broker there.
    let labels = observed.own_certificate.iter().map(ResourceExt::labels);
    let mut managers = labels.filter_map(|labels| labels.get(MANAGED_BY_LABEL));
    if [names.server_certificate(), names.ca(), names.admin_token()].contains(name)
        || managers.any(|manager| manager == FIELD_MANAGER)
    {
        return Some(Err(invalid(
            "is one of the operator's own; give yours another name",
        )));
    }
    Some(check_secret(observed, now))
}

/// When a chain expires: with its first certificate, or with the issuer of that one. Brokers have the same rule.
pub(crate) fn expiry(chain: &str) -> Option<OffsetDateTime> {
    let leaf = Parsed::from_pem(chain)?;
    let issuers = split(chain)
        .into_iter()
        .filter(|issuer| leaf.is_signed_by(issuer));
    let issuer_end = issuers
        .filter_map(|issuer| Some(Parsed::from_pem(&issuer)?.not_after))
        .max();
    Some(leaf.not_after.min(issuer_end.unwrap_or(leaf.not_after)))
}

/// Whether a broker shows this chain to a client that asks for `host`.
pub(crate) fn has_host(chain: &str, host: &str) -> bool {
    let verify = || {
        let der = CertificateDer::from_pem_slice(chain.as_bytes()).ok()?;
        let leaf = ParsedCertificate::try_from(&der).ok()?;
        verify_server_name(&leaf, &ServerName::try_from(host).ok()?).ok()
    };
    verify().is_some()
}

fn check_secret(observed: &Observed, now: OffsetDateTime) -> Result<Checked, Obstacle> {
    let secret = observed.own_certificate.as_ref();
    let secret = secret.ok_or_else(|| {
        refusal(
            Reason::SecretMissing,
            "does not exist; create it in this namespace",
        )
    })?;
    let text = |key| secret_text(Some(secret), key).unwrap_or_default();
    let chain = certificates("tls.crt", &text("tls.crt"))?;
    let (leaf, intermediates) = chain
        .split_first()
        .ok_or_else(|| invalid("has no certificate in tls.crt; write it as PEM"))?;
    if chain.iter().map(|der| der.len()).sum::<usize>() > MAX_CHAIN_BYTES {
        return Err(invalid(
            "has more than 12 KiB of certificates in tls.crt; keep only the server's and its intermediates",
        ));
    }
    let certificate: String = chain.iter().map(|der| pem("CERTIFICATE", der)).collect();
    let (Some(fields), Ok(leaf)) = (Parsed::from_pem(&certificate), ParsedCertificate::try_from(leaf)) else {
        return Err(invalid(
            "has no X.509 certificate of version 3 in tls.crt; issue one with subject alternative names",
        ));
    };
    let key = matching_key(&chain, &text("tls.key"))?;
    check_validity(&fields, expiry(&certificate).unwrap_or(fields.not_after), now)?;
    let mut missing = required_names(observed);
    missing.retain(|name| !has_name(&leaf, &fields, name));
    if !missing.is_empty() {
        let message = format!(
            "lacks {}; issue a certificate with these subject alternative names",
            missing.join(", ")
        );
        return Err(refusal(Reason::MissingNames, message));
    }
    let mut candidates = certificates("ca.crt", &text("ca.crt"))?;
    if candidates.is_empty() {
        // Public issuers give no ca.crt. Any certificate of the chain can be a trust anchor, and the last one changes least often.
        candidates = chain.iter().rev().cloned().collect();
    }
    let ca = trust_anchor(&leaf, intermediates, &candidates, now)?;
    Ok(Checked {
        pair: KeyPairPem { certificate, key },
        ca,
    })
}

fn certificates(key: &str, text: &str) -> Result<Vec<CertificateDer<'static>>, Obstacle> {
    let all = CertificateDer::pem_slice_iter(text.as_bytes()).collect::<Result<_, _>>();
    all.map_err(|_| invalid(format!("has damaged PEM in {key}; write it again")))
}

/// The key as PEM, if it belongs to the first certificate.
fn matching_key(chain: &[CertificateDer<'static>], text: &str) -> Result<String, Obstacle> {
    let unusable = || {
        invalid(
            "has no usable key in tls.key; write one as PEM without a passphrase: RSA with 2048 to 4096 bits, ECDSA with P-256 \
             or P-384, or Ed25519",
        )
    };
    let key = PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|_| unusable())?;
    let label = match &key {
        PrivateKeyDer::Pkcs1(_) => "RSA PRIVATE KEY",
        PrivateKeyDer::Sec1(_) => "EC PRIVATE KEY",
        PrivateKeyDer::Pkcs8(_) => "PRIVATE KEY",
        _ => return Err(unusable()),
    };
    let written = pem(label, key.secret_der());
    match CertifiedKey::from_der(chain.to_vec(), key, &felix_tls::provider()) {
        Ok(_) => Ok(written),
        Err(rustls::Error::InconsistentKeys(InconsistentKeys::KeyMismatch)) => Err(refusal(
            Reason::KeyMismatch,
            "has a tls.key that does not belong to the first certificate in tls.crt; write the right key, and the server's \
             certificate before its intermediates",
        )),
        Err(_) => Err(unusable()),
    }
}

fn check_validity(fields: &Parsed, end: OffsetDateTime, now: OffsetDateTime) -> Result<(), Obstacle> {
    if now > end {
        let message = format!("expired at {}; renew it", timestamp(end));
        return Err(refusal(Reason::Expired, message));
    }
    if now < fields.not_before {
        let message = format!(
            "is valid only from {}, and will be used from then on",
            timestamp(fields.not_before)
        );
        return Err(refusal(Reason::NotYetValid, message));
    }
    if fields.is_ca {
        return Err(invalid(
            "has a CA as its first certificate, which clients refuse; issue one with basicConstraints=CA:FALSE",
        ));
    }
    Ok(())
}

/// The names that the spec lists, or else that of the client Service. A public issuer cannot sign the latter.
fn required_names(observed: &Observed) -> Vec<String> {
    let spec = &observed.cluster.spec;
    let external = spec.external.iter().flat_map(|external| &external.names);
    let mut names: Vec<String> = spec.tls.extra_names.iter().chain(external).cloned().collect();
    names.sort();
    names.dedup();
    if names.is_empty() {
        names.push(observed.names.client_host());
    }
    names
}

/// A wildcard is no name that a client could check, so the certificate must have it as it is written.
fn has_name(leaf: &ParsedCertificate<'_>, fields: &Parsed, name: &str) -> bool {
    match ServerName::try_from(name) {
        Ok(name) => verify_server_name(leaf, &name).is_ok(),
        Err(_) => fields.names.iter().any(|has| has.eq_ignore_ascii_case(name)),
    }
}

/// The first candidate with which a client accepts the chain, as PEM.
fn trust_anchor(
    leaf: &ParsedCertificate<'_>,
    intermediates: &[CertificateDer<'_>],
    candidates: &[CertificateDer<'_>],
    now: OffsetDateTime,
) -> Result<String, Obstacle> {
    let now = UnixTime::since_unix_epoch((now - OffsetDateTime::UNIX_EPOCH).unsigned_abs());
    let algorithms = felix_tls::provider().signature_verification_algorithms.all;
    let mut cause = String::new();
    for candidate in candidates.iter().filter(|ca| ca.len() <= MAX_CHAIN_BYTES) {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates([candidate.clone()]);
        match verify_server_cert_signed_by_trust_anchor(leaf, &roots, intermediates, now, algorithms) {
            Ok(()) => return Ok(pem("CERTIFICATE", candidate)),
            // Only the kind of error is kept. Its details may have the present time, which would change the status each time.
            Err(rustls::Error::InvalidCertificate(error)) if cause.is_empty() => {
                let kind: String = format!("{error:?}")
                    .chars()
                    .take_while(char::is_ascii_alphanumeric)
                    .collect();
                cause = format!(" ({})", kind.trim_end_matches("Context"));
            }
            Err(_) => {}
        }
    }
    let message = format!(
        "has a chain that clients would refuse{cause}; put the root CA into ca.crt and valid intermediates into tls.crt, and allow \
         the usage serverAuth"
    );
    Err(refusal(Reason::InvalidChain, message))
}

fn pem(label: &str, der: &[u8]) -> String {
    // 48 bytes make a line of 64 characters.
    let lines: String = der
        .chunks(48)
        .map(|chunk| STANDARD.encode(chunk) + "\n")
        .collect();
    format!("-----BEGIN {label}-----\n{lines}-----END {label}-----\n")
}

fn invalid(message: impl Into<String>) -> Obstacle {
    refusal(Reason::InvalidSecret, message)
}

fn refusal(reason: Reason, message: impl Into<String>) -> Obstacle {
    Obstacle {
        reason,
        message: message.into(),
    }
}
