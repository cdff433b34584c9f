//! Which Secrets are accepted, and how the copy and its CAs change with time.

use std::{fs, path::Path};

use felix_crds::Reason;
use k8s_openapi::api::core::v1::Secret;
use serde_json::{Value, json};

use super::*;
use crate::{
    cluster::{
        certificates::material::certificate::{Parsed, issue, new_ca},
        test_support::observed,
    },
    runtime::clock,
    testing::fake_broker::in_secret,
};

const DAY: Duration = Duration::days(1);

/// A CA that is not the operator's.
pub(crate) struct Issuer(KeyPairPem);

impl Issuer {
    pub(crate) fn new() -> Self {
        let now = clock::now_utc();
        Self(new_ca("company", "pki", now - DAY * 400, now + DAY * 400).unwrap())
    }

    pub(crate) fn pem(&self) -> &str {
        &self.0.certificate
    }

    /// A certificate of 90 days that expires after `days`.
    pub(crate) fn pair(&self, names: &[&str], days: i32) -> KeyPairPem {
        let names = Vec::from_iter(names.iter().map(ToString::to_string));
        let end = clock::now_utc() + DAY * days;
        issue(&self.0, &names, end - DAY * 90, end).unwrap()
    }

    /// A Secret with such a certificate.
    pub(crate) fn secret(&self, names: &[&str], days: i32) -> Value {
        let pair = self.pair(names, days);
        secret(&pair.certificate, &pair.key, self.pem())
    }
}

fn secret(chain: &str, key: &str, ca: &str) -> Value {
    json!({
        "metadata": { "name": "mine" },
        "data": { "tls.crt": in_secret(chain), "tls.key": in_secret(key), "ca.crt": in_secret(ca) },
    })
}

/// The files of `samples` with these names, joined.
fn sample(names: &str) -> String {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/cluster/certificates/material/own/samples");
    let files = names.split_whitespace();
    files
        .map(|name| fs::read_to_string(folder.join(name)).unwrap())
        .collect()
}

fn with_secret(tls: &Value, secret: Value) -> Observed {
    let mut observed = observed(&json!({ "storage": { "size": "1Gi" }, "tls": tls }));
    observed.own_certificate = serde_json::from_value(secret).unwrap();
    observed
}

fn check_sample(chain: &str, key: &str, ca: &str) -> Result<Checked, &'static str> {
    let now = Parsed::from_pem(&sample("root.crt")).unwrap().not_before + DAY;
    let observed = with_secret(&json!({ "secretName": "mine" }), secret(chain, key, ca));
    check(&observed, now)
        .unwrap()
        .map_err(|refusal| refusal.reason.as_str())
}

#[test]
fn keys_and_chains_are_taken_as_tools_write_them() {
    for (leaf, key) in [
        ("rsa.crt", "rsa-pkcs1.key"),
        ("rsa.crt", "rsa-pkcs8.key"),
        ("ec.crt", "ec-sec1.key"),
        ("ed25519.crt", "ed25519.key"),
    ] {
        let chain = sample(leaf) + &sample("intermediate.crt");
        let key = sample(key);
        let root = sample("root.crt");
        let plain = check_sample(&chain, &key, &root).unwrap();
        assert_eq!((&plain.pair.certificate, &plain.ca), (&chain, &root));
        assert!(key.ends_with(&plain.pair.key), "{leaf}");
        let exported =
            |pem: &str| format!("\u{feff}Bag Attributes\n{}", pem.trim_end()).replace('\n', "\r\n");
        assert_eq!(
            check_sample(&exported(&chain), &exported(&key), &exported(&root)),
            Ok(plain)
        );
    }
}

#[test]
fn clients_get_one_ca_that_verifies_the_chain_and_never_a_key() {
    for (chain, ca, expected) in [
        ("ec.crt intermediate.crt", "", "intermediate.crt"),
        ("ec.crt intermediate.crt root.crt", "", "root.crt"),
        ("ec.crt", "root.crt intermediate.crt", "intermediate.crt"),
        (
            "ec.crt intermediate.crt",
            "default-self-signed.crt rsa-pkcs8.key root.crt",
            "root.crt",
        ),
        ("ec.crt ec-sec1.key intermediate.crt", "", "intermediate.crt"),
    ] {
        let checked = check_sample(&sample(chain), &sample("ec-sec1.key"), &sample(ca));
        assert_eq!(
            checked.map(|good| good.ca),
            Ok(sample(expected)),
            "{chain} with {ca}"
        );
    }
}

#[test]
fn unusable_files_are_refused_with_their_reason() {
    let long = format!("ec.crt {}", "intermediate.crt ".repeat(40));
    for (chain, key, ca, reason) in [
        ("", "ec-sec1.key", "", "InvalidSecret"),
        ("ec.crt intermediate.crt", "", "", "InvalidSecret"),
        ("ec.crt intermediate.crt", "ec-encrypted.key", "", "InvalidSecret"),
        ("default-self-signed.crt", "ec-sec1.key", "", "InvalidSecret"),
        (&long, "ec-sec1.key", "", "InvalidSecret"),
        ("ec.crt intermediate.crt", "rsa-pkcs1.key", "", "KeyMismatch"),
        ("intermediate.crt ec.crt", "ec-sec1.key", "", "KeyMismatch"),
        ("ec.crt", "ec-sec1.key", "", "InvalidChain"),
        ("ec.crt", "ec-sec1.key", "root.crt", "InvalidChain"),
        (
            "ec.crt intermediate.crt",
            "ec-sec1.key",
            "default-self-signed.crt",
            "InvalidChain",
        ),
    ] {
        let checked = check_sample(&sample(chain), &sample(key), &sample(ca));
        assert_eq!(checked.err(), Some(reason), "{chain} with {key} and {ca}");
    }
}

#[test]
fn the_names_of_the_spec_are_required_or_else_that_of_the_service() {
    let issuer = Issuer::new();
    for (listed, has, lacks) in [
        (vec![], vec!["*.ns.svc"], None),
        (vec![], vec!["demo"], Some("demo.ns.svc")),
        (
            vec!["Felix.Example.com", "fd00:0::1"],
            vec!["*.example.com", "fd00::1"],
            None,
        ),
        (vec!["*.Example.com"], vec!["*.example.com"], None),
        (
            vec!["*.example.com", "10.0.0.1"],
            vec!["a.example.com"],
            Some("*.example.com, 10.0.0.1"),
        ),
    ] {
        let observed = with_secret(
            &json!({ "secretName": "mine", "extraNames": listed }),
            issuer.secret(&has, 30),
        );
        let refusal = check(&observed, clock::now_utc()).unwrap().err();
        let said = refusal
            .as_ref()
            .and_then(|refusal| refusal.message.split(';').next());
        assert_eq!(
            said.map(|text| text.trim_start_matches("lacks ")),
            lacks,
            "{has:?}"
        );
    }
}

/// Stores the next state as a reconcile does, and returns it.
fn advance(observed: &mut Observed, now: OffsetDateTime, writes_bundle: bool) -> OwnCertificate {
    let own = OwnCertificate::advance(observed, now).unwrap();
    let entries = own.entries(&Issuer::new().0);
    let data = entries.map(|(key, text)| (key.to_owned(), k8s_openapi::ByteString(text.into_bytes())));
    observed.server_certificate = Some(Secret {
        data: Some(data.into()),
        ..Secret::default()
    });
    if writes_bundle {
        observed.ca_bundle = serde_json::from_value(json!({ "data": { "ca.crt": own.cas_pem() } })).unwrap();
    }
    assert_eq!(OwnCertificate::read(observed).as_ref(), Some(&own));
    own
}

fn reissue(observed: &mut Observed, issuer: &Issuer) {
    observed.own_certificate = serde_json::from_value(issuer.secret(&["demo.ns.svc"], 60)).unwrap();
}

#[test]
fn a_new_ca_is_published_before_its_certificate_and_the_old_one_leaves_after_it() {
    let old = Issuer::new();
    let new = Issuer::new();
    let start = clock::now_utc();
    let minute = |number| start + Duration::minutes(number);
    let mut observed = with_secret(&json!({ "secretName": "mine" }), old.secret(&["demo.ns.svc"], 30));
    let first = advance(&mut observed, start, true);
    assert!(first.in_use.is_some(), "a new cluster does not wait");
    reissue(&mut observed, &old);
    let renewed = advance(&mut observed, start, true);
    assert_ne!(renewed.in_use, first.in_use, "a renewal does not wait");

    reissue(&mut observed, &new);
    // The ConfigMap cannot be written for ten minutes, which do not count.
    for (at, writes_bundle) in [(0, false), (5, false), (10, true), (10, true), (11, true)] {
        let own = advance(&mut observed, minute(at), writes_bundle);
        assert_eq!(own.in_use, renewed.in_use, "minute {at}");
        assert_eq!(own.cas_pem(), [old.pem(), new.pem()].concat());
    }
    assert_ne!(advance(&mut observed, minute(12), true).in_use, renewed.in_use);
    assert_eq!(
        advance(&mut observed, minute(71), true).cas_pem(),
        [new.pem(), old.pem()].concat()
    );
    assert_eq!(advance(&mut observed, minute(72), true).cas_pem(), new.pem());
}

/// A cluster whose certificate of this issuer has expired, and the time a day after that.
fn after_expiry(issuer: &Issuer) -> (Observed, OffsetDateTime) {
    let now = clock::now_utc();
    let mut observed = with_secret(
        &json!({ "secretName": "mine" }),
        issuer.secret(&["demo.ns.svc"], 1),
    );
    let end = advance(&mut observed, now, true).expiry().unwrap();
    assert!(advance(&mut observed, end, true).in_use.is_some());
    for later in [end + Duration::SECOND, end + DAY] {
        let own = advance(&mut observed, later, true);
        assert_eq!((&own.in_use, own.expiry()), (&None, Some(end)));
        assert_eq!(own.cas_pem(), issuer.pem());
    }
    (observed, end + DAY)
}

#[test]
fn an_expired_copy_is_withdrawn_and_its_renewal_does_not_wait() {
    let issuer = Issuer::new();
    let (mut observed, now) = after_expiry(&issuer);
    reissue(&mut observed, &issuer);
    let renewed = OwnCertificate::renewed(&observed, now).unwrap();
    assert_eq!(advance(&mut observed, now, true), renewed);
    assert!(renewed.in_use.is_some() && renewed.expiry().unwrap() > now);
    assert_eq!(renewed.cas_pem(), issuer.pem());
}

#[test]
fn after_an_expiry_a_new_ca_waits_for_the_clients_that_use_the_managed_certificate() {
    let (mut observed, now) = after_expiry(&Issuer::new());
    let new = Issuer::new();
    reissue(&mut observed, &new);
    for _ in 0..2 {
        assert_eq!(advance(&mut observed, now, true).in_use, None);
    }
    let own = advance(&mut observed, now + Duration::minutes(2), true);
    assert!(own.in_use.is_some());
    assert_eq!(own.cas_pem(), new.pem());
}

#[test]
fn a_chain_expires_with_its_issuer() {
    let now = clock::now_utc();
    let issuer = Issuer(new_ca("company", "pki", now - DAY * 400, now + DAY).unwrap());
    let pair = issuer.pair(&["demo.ns.svc"], 30);
    let chain = secret(&(pair.certificate + issuer.pem()), &pair.key, "");
    let mut observed = with_secret(&json!({ "secretName": "mine" }), chain);
    assert!(advance(&mut observed, now, true).in_use.is_some());
    assert_eq!(advance(&mut observed, now + DAY * 2, true).in_use, None);
    let refusal = check(&observed, now + DAY * 2).unwrap().unwrap_err();
    assert_eq!(refusal.reason, Reason::Expired);
}

#[test]
fn only_a_renewal_by_the_same_ca_is_copied_without_a_valid_spec() {
    let old = Issuer::new();
    let new = Issuer::new();
    let now = clock::now_utc();
    let mut observed = with_secret(&json!({ "secretName": "mine" }), old.secret(&["demo.ns.svc"], 30));
    let first = advance(&mut observed, now, true);
    assert_eq!(OwnCertificate::renewed(&observed, now), None);
    reissue(&mut observed, &new);
    assert_eq!(OwnCertificate::renewed(&observed, now), None);
    reissue(&mut observed, &old);
    let renewed = OwnCertificate::renewed(&observed, now).unwrap();
    assert_ne!(renewed.in_use, first.in_use);
    assert_eq!(renewed, advance(&mut observed, now, true));
}

#[test]
fn the_secret_of_another_cluster_is_refused() {
    let mut secret = Issuer::new().secret(&["demo.ns.svc"], 30);
    secret["metadata"]["labels"] = json!({ "app.kubernetes.io/managed-by": "felix-operator" });
    let observed = with_secret(&json!({ "secretName": "mine" }), secret);
    let refusal = check(&observed, clock::now_utc()).unwrap().unwrap_err();
    assert_eq!(refusal.reason, Reason::InvalidSecret);
}
