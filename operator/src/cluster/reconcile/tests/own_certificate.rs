//! `tls.secretName` in whole reconciles.

use super::*;
use crate::{
    cluster::certificates::material::own::tests::Issuer,
    k8s::names::{REPLACE_CA, REPLACE_CA_DELAY},
};

const MINE: &str = "/api/v1/namespaces/ns/secrets/mine";
const BUNDLE: &str = "/api/v1/namespaces/ns/configmaps/demo-ca";
const ACCEPTED: &str = "CertificateAccepted";
const NAME: &[&str] = &["demo.ns.svc"];

fn with_secret(name: &str) -> Value {
    let mut spec = spec();
    spec["tls"] = json!({ "secretName": name });
    spec
}

fn data(lab: &Lab, path: &str, key: &str) -> Value {
    lab.api.get(path).unwrap()["data"][key].clone()
}

fn is_copied(lab: &Lab) -> bool {
    data(lab, SERVER, "extra.crt") == data(lab, MINE, "tls.crt")
        && data(lab, SERVER, "extra.key") == data(lab, MINE, "tls.key")
}

fn clients_trust(lab: &Lab, issuer: &Issuer) -> bool {
    data(lab, BUNDLE, "ca.crt")
        .as_str()
        .unwrap()
        .contains(issuer.pem())
}

fn pod_template(lab: &Lab) -> Value {
    lab.api.get(STATEFUL_SET).unwrap()["spec"]["template"].clone()
}

async fn serving(issuer: &Issuer) -> Lab {
    let lab = lab(&with_secret("mine"));
    lab.api.put(MINE, issuer.secret(NAME, 30));
    lab.serve().await;
    assert_eq!(lab.state(ACCEPTED), "True Accepted");
    assert!(is_copied(&lab) && clients_trust(&lab, issuer));
    lab
}

#[tokio::test]
async fn a_bad_secret_gives_a_condition_and_the_last_good_copy_stays() {
    let issuer = Issuer::new();
    let lab = serving(&issuer).await;
    let copy = lab.api.get(SERVER);
    let template = pod_template(&lab);
    let mut wrong_key = issuer.secret(NAME, 60);
    wrong_key["data"]["tls.key"] = data(&lab, MINE, "tls.key");
    for (secret, reason) in [
        (Some(wrong_key), "KeyMismatch"),
        (Some(issuer.secret(NAME, -1)), "Expired"),
        (Some(issuer.secret(NAME, 91)), "NotYetValid"),
        (Some(issuer.secret(&["other"], 60)), "MissingNames"),
        (None, "SecretMissing"),
    ] {
        match secret {
            Some(secret) => lab.api.put(MINE, secret),
            None => drop(lab.api.remove(MINE)),
        }
        lab.settle().await;
        assert_eq!(lab.state(ACCEPTED), format!("False {reason}"));
        assert!(lab.condition(ACCEPTED).message.contains("which is valid until 2"));
        assert_eq!(
            (&lab.api.get(SERVER), &lab.state("Ready")),
            (&copy, &format!("True {reason}")),
            "{reason}"
        );
        assert!(clients_trust(&lab, &issuer));
    }
    lab.api.put(MINE, issuer.secret(NAME, 60));
    lab.settle().await;
    assert!(is_copied(&lab));
    assert_eq!(pod_template(&lab), template, "a renewal restarts nothing");
}

/// Puts an expired certificate in place of the one that the brokers mount as `NAME.crt`, as the passing of time would.
fn expire(lab: &Lab, name: &str, issuer: &Issuer) {
    let pair = issuer.pair(NAME, -1);
    lab.edit(
        SERVER,
        &format!("/data/{name}.crt"),
        json!(in_secret(&pair.certificate)),
    );
    lab.edit(SERVER, &format!("/data/{name}.key"), json!(in_secret(&pair.key)));
}

fn health(lab: &Lab) -> [String; 3] {
    ["Ready", "Available", ACCEPTED].map(|kind| lab.state(kind))
}

const EXPIRED: [&str; 3] = ["False CertificateExpired", "True Degraded", "False Expired"];
const HEALTHY: [&str; 3] = ["True Serving", "True Healthy", "True Accepted"];

#[tokio::test]
async fn an_expiry_shows_in_one_reconcile_and_the_managed_certificate_stands_in_until_a_renewal() {
    let issuer = Issuer::new();
    let lab = serving(&issuer).await;
    let template = pod_template(&lab);
    for secret in [Some(issuer.secret(NAME, -1)), None] {
        match secret {
            Some(secret) => lab.api.put(MINE, secret),
            None => drop(lab.api.remove(MINE)),
        }
        expire(&lab, "extra", &issuer);
        lab.reconcile().await.unwrap();
        assert_eq!(health(&lab), EXPIRED);
        assert_eq!(data(&lab, SERVER, "extra.crt"), data(&lab, SERVER, "tls.crt"));
        let warnings = lab.take_events("Warning").concat();
        assert!(warnings.contains("ReadyCertificateExpired"), "{warnings}");
        lab.settle().await;
        assert_eq!(health(&lab), EXPIRED);

        lab.api.put(MINE, issuer.secret(NAME, 30));
        lab.reconcile().await.unwrap();
        assert!(is_copied(&lab) && clients_trust(&lab, &issuer));
        assert_eq!(health(&lab), HEALTHY);
    }
    assert_eq!(pod_template(&lab), template, "nothing restarts");
}

#[tokio::test]
async fn a_paused_cluster_reports_the_expiry_of_either_certificate() {
    let issuer = Issuer::new();
    let lab = serving(&issuer).await;
    let mut paused = with_secret("mine");
    paused["paused"] = json!(true);
    lab.edit(CLUSTER, "/spec", paused);
    expire(&lab, "extra", &issuer);
    lab.settle().await;
    assert_eq!(health(&lab), EXPIRED);
    expire(&lab, "tls", &issuer);
    lab.settle().await;
    assert_eq!(
        health(&lab)[..2],
        ["False ManagedCertificateExpired", "False Down"]
    );
    lab.edit(CLUSTER, "/spec", with_secret("mine"));
    lab.settle().await;
    assert_eq!(health(&lab), HEALTHY);
}

#[tokio::test]
async fn peers_and_the_admin_api_keep_the_managed_ca_which_can_still_be_replaced() {
    let lab = serving(&Issuer::new()).await;
    let managed = data(&lab, CA, "ca.crt");
    assert_eq!(data(&lab, SERVER, "ca.crt"), managed);
    assert_eq!(
        in_secret(data(&lab, BUNDLE, "admin-ca.crt").as_str().unwrap()),
        managed
    );
    lab.edit(
        CLUSTER,
        "/metadata/annotations",
        json!({ REPLACE_CA: "now", REPLACE_CA_DELAY: "0s" }),
    );
    lab.settle().await;
    assert_eq!(lab.state("CaReplaced"), "True Replaced");
    assert!(is_copied(&lab));
}

#[tokio::test]
async fn a_running_cluster_changes_to_an_own_certificate_and_back() {
    let lab = lab(&spec());
    let issuer = Issuer::new();
    lab.serve().await;
    let before = (pod_template(&lab), lab.api.get(SERVER).unwrap()["data"].clone());
    lab.edit(CLUSTER, "/spec", with_secret("mine"));
    lab.settle().await;
    assert_ne!(pod_template(&lab), before.0);
    assert_eq!(
        data(&lab, SERVER, "extra.key"),
        data(&lab, SERVER, "tls.key"),
        "pods can start without the Secret"
    );

    lab.api.put(MINE, issuer.secret(NAME, 30));
    lab.settle().await;
    assert_eq!(lab.state(ACCEPTED), "False WaitingForClients");
    assert!(clients_trust(&lab, &issuer) && !is_copied(&lab));
    lab.edit(
        CLUSTER,
        "/metadata/annotations",
        json!({ REPLACE_CA_DELAY: "soon" }),
    );
    lab.settle().await;
    assert_eq!(lab.state(ACCEPTED), "False InvalidDelay");
    lab.edit(
        CLUSTER,
        "/metadata/annotations",
        json!({ REPLACE_CA_DELAY: "0s" }),
    );
    lab.settle().await;
    assert_eq!(lab.state(ACCEPTED), "False Restarting");
    lab.serve().await;
    assert!(is_copied(&lab));
    assert_eq!(lab.state(ACCEPTED), "True Accepted");

    lab.edit(CLUSTER, "/spec", spec());
    lab.settle().await;
    assert!(
        is_copied(&lab) && clients_trust(&lab, &issuer),
        "the pod still shows it"
    );
    lab.api.remove(POD);
    lab.settle().await;
    assert!(!clients_trust(&lab, &issuer));
    assert_eq!(
        (pod_template(&lab), lab.api.get(SERVER).unwrap()["data"].clone()),
        before
    );
}

#[tokio::test]
async fn a_lost_copy_comes_back_at_once_and_a_paused_cluster_takes_nothing() {
    let issuer = Issuer::new();
    let lab = serving(&issuer).await;
    lab.api.remove(SERVER);
    lab.reconcile().await.unwrap();
    assert!(is_copied(&lab));
    let mut paused = with_secret("mine");
    paused["paused"] = json!(true);
    lab.edit(CLUSTER, "/spec", paused);
    lab.api.put(MINE, issuer.secret(NAME, 60));
    lab.settle().await;
    assert_eq!(lab.state(ACCEPTED), "False Pending");
}

#[tokio::test]
async fn the_operators_own_secrets_are_refused() {
    let lab = lab(&with_secret("demo-tls"));
    lab.settle().await;
    assert_eq!(lab.state(ACCEPTED), "False InvalidSecret");
}
