//! The broker's self-made CA, for use without `tls_cert`. It is created once and kept in the data directory, and clients get its
//! certificate.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use rustls::pki_types::ServerName;

use super::{CertificateFiles, TlsError};
use crate::base::{
    files::{self, PRIVATE, PUBLIC},
    settings::Settings,
};

/// The file that clients are given.
pub(crate) const CA_FILE: &str = "ca.crt";
pub(crate) const CA_KEY_FILE: &str = "ca.key";
const CERTIFICATE_FILE: &str = "tls.crt";
const KEY_FILE: &str = "tls.key";

/// Writes a server certificate for the names of this machine and of the settings, signed by the CA of `directory`, which is made if
/// there is none. A new certificate at each start needs no renewal. Blocks.
pub(crate) fn write_own_certificate(
    directory: &Path,
    settings: &Settings,
) -> Result<CertificateFiles, TlsError> {
    let ca_key_pem = file(directory, CA_KEY_FILE, PRIVATE, || {
        Ok(KeyPair::generate()?.serialize_pem())
    })?;
    let ca_key = KeyPair::from_pem(&ca_key_pem)?;
    let ca_pem = file(directory, CA_FILE, PUBLIC, || {
        Ok(ca_params().self_signed(&ca_key)?.pem())
    })?;
    let issuer = Issuer::from_ca_cert_pem(&ca_pem, ca_key)?;
    let key = KeyPair::generate()?;
    let certificate = server_params(settings)?.signed_by(&key, &issuer)?;
    let written = CertificateFiles {
        certificate: directory.join(CERTIFICATE_FILE),
        key: directory.join(KEY_FILE),
    };
    write(&written.certificate, &certificate.pem(), PUBLIC)?;
    write(&written.key, &key.serialize_pem(), PRIVATE)?;
    Ok(written)
}

fn file(
    directory: &Path,
    name: &str,
    mode: u32,
    make: impl FnOnce() -> Result<String, rcgen::Error>,
) -> Result<String, TlsError> {
    let path: PathBuf = directory.join(name);
    match std::fs::read(&path) {
        Ok(bytes) => Ok(encoding_rs::UTF_8.decode(&bytes).0.into_owned()),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
            let text = make()?;
            write(&path, &text, mode)?;
            Ok(text)
        }
        Err(source) => Err(TlsError::File { path, source }),
    }
}

fn write(path: &Path, text: &str, mode: u32) -> Result<(), TlsError> {
    files::write_atomic(path, text.as_bytes(), mode).map_err(|source| TlsError::File {
        path: path.to_owned(),
        source,
    })
}

fn ca_params() -> CertificateParams {
    let mut params = CertificateParams::default();
    params
        .distinguished_name
        .push(DnType::CommonName, "Felix broker's own CA");
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

/// The names and addresses by which clients may reach this broker.
fn names(settings: &Settings) -> BTreeSet<String> {
    let mut names = BTreeSet::from(["localhost", "127.0.0.1", "::1"].map(str::to_owned));
    let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
    let is_name = !host.is_empty()
        && host
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-.".contains(&byte));
    names.extend(is_name.then_some(host));
    // A broker without peers does not validate this setting, so an invalid name is skipped here.
    let advertised = settings.advertised_host.clone();
    names.extend(advertised.filter(|host| ServerName::try_from(host.as_str()).is_ok()));
    let for_kafka = settings.kafka_advertised_address.as_deref();
    let for_kafka = for_kafka.and_then(|address| Some(address.rsplit_once(':')?.0.trim_matches(['[', ']'])));
    names.extend(for_kafka.map(str::to_owned));
    if let Some((domain, _)) = settings.kafka_external_domain() {
        names.extend([format!("*.{domain}"), domain]);
    }
    // The address in `peer_bind` is advertised where no host is.
    let bound = [settings.quic_bind, settings.admin_bind, settings.peer_bind];
    let bound = bound.into_iter().chain(settings.kafka_bind).map(|bind| bind.ip());
    names.extend(bound.filter(|ip| !ip.is_unspecified()).map(|ip| ip.to_string()));
    names
}

fn server_params(settings: &Settings) -> Result<CertificateParams, rcgen::Error> {
    let mut params = CertificateParams::new(Vec::from_iter(names(settings)))?;
    params.distinguished_name.push(DnType::CommonName, "Felix broker");
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    params.use_authority_key_identifier_extension = true;
    Ok(params)
}
