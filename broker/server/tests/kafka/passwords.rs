//! Users with a password, through SASL PLAIN.

use std::{fs, path::Path};

use felix_broker::EmbeddedBroker;
use kafka_protocol::{
    ResponseError,
    messages::{FetchResponse, ResponseHeader, SaslAuthenticateRequest, SaslHandshakeRequest},
    protocol::Decodable,
};
use serde_json::{Value, json};

use super::{
    access::closed_broker,
    client::{Kafka, batch},
};
use crate::authentication::setup::{
    BOTH, CHECKOUT, HOUR, NOW, counted, document, get, hello, put, set_document, set_rules, start, token,
    until, with,
};

pub(crate) const FIRST: &str = "correct horse battery";
pub(crate) const FIRST_HASH: &str =
    "$pbkdf2-sha512$i=210000$qOz9rGzb15gcPcAuOG9SfQ$T88In5HvBVmYVB6xaMUKobjgWy4njTCFVo64y8blNpM";
const SECOND: &str = "another long password";
const SECOND_HASH: &str =
    "$pbkdf2-sha512$i=210000$TUxqe4ECdrbkzi1xMz/gww$hfnhMmCVnLGQCMaHgAPUK6KYmsLO4jHRoVtnWlszO9k";

fn with_users(mode: &str, users: &[(&str, &str)]) -> Value {
    let user = |(name, hash): &(&str, &str)| json!({"name": name, "passwordHash": hash});
    with(document(mode), "users", Vec::from_iter(users.iter().map(user)))
}

/// Ann may use the stream, and Bob may not.
async fn broker_with_users() -> EmbeddedBroker {
    let broker = closed_broker().await;
    set_document(
        &broker,
        with_users("token", &[("ann", FIRST_HASH), ("bob", SECOND_HASH)]),
    )
    .await;
    set_rules(&broker, &[json!({"user": "password:ann", "may": BOTH})]).await;
    broker
}

/// The session's lifetime, or the message of the refusal.
async fn authenticate(kafka: &mut Kafka, name: &str, password: &str) -> Result<i64, String> {
    let handshake = SaslHandshakeRequest::default().with_mechanism("PLAIN".into());
    assert_eq!(kafka.call(&handshake, 1).await.error_code, 0);
    let request = SaslAuthenticateRequest::default().with_auth_bytes(format!("\0{name}\0{password}").into());
    let response = kafka.call(&request, 1).await;
    if response.error_code == 0 {
        return Ok(response.session_lifetime_ms);
    }
    assert_eq!(
        response.error_code,
        ResponseError::SaslAuthenticationFailed.code()
    );
    assert!(kafka.is_closed().await);
    Err(response.error_message.unwrap().to_string())
}

async fn login(broker: &EmbeddedBroker, name: &str, password: &str) -> Result<Kafka, String> {
    let mut kafka = Kafka::with_tls(broker).await;
    authenticate(&mut kafka, name, password).await.map(|_| kafka)
}

#[tokio::test]
async fn a_user_has_the_rights_of_its_rules_for_as_long_as_they_last() {
    let broker = broker_with_users().await;
    let forbidden = Err(ResponseError::TopicAuthorizationFailed);
    let mut ann = login(&broker, "ann", FIRST).await.unwrap();
    let mut bob = login(&broker, "bob", SECOND).await.unwrap();
    assert_eq!(ann.metadata().await.topics.len(), 1);
    assert!(bob.metadata().await.topics.is_empty());
    assert_eq!(bob.produce(&batch(0..1, 8)).await, forbidden);
    assert!(get(&broker, "clients").await.to_string().contains("password:ann"));

    let mut pod = Kafka::with_tls(&broker).await;
    assert_eq!(
        authenticate(&mut pod, "ann", &token(CHECKOUT)).await,
        Ok(1000 * HOUR as i64)
    );
    assert_eq!(
        pod.produce(&batch(0..1, 8)).await,
        forbidden,
        "a token does not make it the user"
    );
    assert!(hello(&broker, FIRST).await.is_err() && hello(&broker, FIRST_HASH).await.is_err());

    broker.set_time(NOW + 1000 * HOUR);
    assert!(pod.is_closed().await);
    assert_eq!(authenticate(&mut ann, "ann", FIRST).await, Ok(0));
    assert_eq!(ann.produce(&batch(0..1, 8)).await, Ok(0));
    set_rules(&broker, &[]).await;
    until(async || ann.produce(&batch(1..2, 8)).await == forbidden).await;
}

#[tokio::test]
async fn all_wrong_logins_get_the_same_refusal() {
    let broker = broker_with_users().await;
    let mut ann = login(&broker, "ann", FIRST).await.unwrap();
    let refusal = authenticate(&mut ann, "eve", FIRST).await.unwrap_err();
    assert!(
        refusal.contains("the user name or the password is wrong"),
        "{refusal}"
    );
    for (name, password) in [
        ("ann", SECOND),
        ("ann", "short"),
        ("ann", ""),
        ("bob", SECOND_HASH),
    ] {
        assert_eq!(
            login(&broker, name, password).await.err().as_ref(),
            Some(&refusal)
        );
    }
    assert_eq!(counted(&broker, "password"), 5);
}

#[tokio::test]
async fn a_changed_or_removed_password_ends_only_the_connections_of_its_user() {
    let broker = broker_with_users().await;
    let mut ann = login(&broker, "ann", FIRST).await.unwrap();
    let mut bob = login(&broker, "bob", SECOND).await.unwrap();
    ann.send_fetch(0, 30_000, 1000).await;
    set_document(
        &broker,
        with_users("token", &[("ann", SECOND_HASH), ("bob", SECOND_HASH)]),
    )
    .await;
    // A Fetch that was not waiting yet is refused before the connection closes.
    if let Some(mut bytes) = ann.receive_bytes().await {
        ResponseHeader::decode(&mut bytes, 0).unwrap();
        let response = FetchResponse::decode(&mut bytes, 11).unwrap();
        assert_ne!(response.responses[0].partitions[0].error_code, 0);
        assert!(ann.is_closed().await);
    }
    assert!(login(&broker, "ann", FIRST).await.is_err());
    let mut ann = login(&broker, "ann", SECOND).await.unwrap();
    bob.metadata().await;

    set_document(&broker, with_users("token", &[("ann", SECOND_HASH)])).await;
    assert!(bob.is_closed().await);
    assert_eq!(ann.produce(&batch(0..1, 8)).await, Ok(0));
}

#[tokio::test]
async fn audit_tolerates_a_wrong_password_until_tokens_are_required() {
    let broker = broker_with_users().await;
    let users = [("ann", FIRST_HASH)];
    set_document(&broker, with_users("audit", &users)).await;
    let mut right = login(&broker, "ann", FIRST).await.unwrap();
    let mut wrong = login(&broker, "ann", "short").await.unwrap();
    assert_eq!(wrong.produce(&batch(0..1, 8)).await, Ok(0));
    assert_eq!(get(&broker, "clients").await["wouldBeRefused"], 1);
    set_document(&broker, with_users("token", &users)).await;
    assert!(wrong.is_closed().await);
    assert_eq!(right.produce(&batch(1..2, 8)).await, Ok(1));
}

#[tokio::test]
async fn an_invalid_user_is_refused_with_its_field() {
    let broker = closed_broker().await;
    let ann = ("ann", FIRST_HASH);
    let issuer = json!([{"name": "password", "url": "https://127.0.0.1:1", "audience": "felix"}]);
    let group = json!([{"group": "password:all", "may": BOTH}]);
    let cases = [
        (
            "spec.users[0].passwordHash",
            with_users("token", &[("ann", FIRST)]),
        ),
        ("spec.users[0].name", with_users("token", &[("Ann:", FIRST_HASH)])),
        ("spec.users[1].name", with_users("token", &[ann, ann])),
        ("spec.users", with_users("token", &[ann; 65])),
        ("spec.users", with(with_users("token", &[ann]), "issuers", issuer)),
        (
            "spec.access[0].group",
            with(with_users("token", &[ann]), "access", group),
        ),
    ];
    for (field, spec) in cases {
        let (_, response) = put(&broker, "authentication", json!({"spec": spec})).await;
        assert_eq!(response["field"], field, "{response}");
        assert!(!response.to_string().contains(FIRST));
    }
    set_document(&broker, with_users("token", &[ann])).await;
}

#[tokio::test]
async fn a_stored_user_logs_in() {
    let directory = tempfile::tempdir().unwrap();
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/catalogue-users");
    for file in ["catalogue.json", "identity.json"] {
        fs::copy(sample.join(file), directory.path().join(file)).unwrap();
    }
    let broker = start(|config| {
        config.data_dir = Some(directory.path().to_owned());
        config.settings.kafka_bind = Some(([127, 0, 0, 1], 0).into());
    })
    .await;
    let mut ann = login(&broker, "ann", FIRST).await.unwrap();
    assert_eq!(ann.metadata().await.topics.len(), 1);
}
