//! TLS, tokens through SASL, and rights.

use felix_broker::EmbeddedBroker;
use kafka_protocol::{
    ResponseError,
    messages::{
        MetadataRequest, SaslAuthenticateRequest, SaslHandshakeRequest, TopicName,
        metadata_request::MetadataRequestTopic,
    },
};
use serde_json::json;

use super::{
    client::{Kafka, batch, broker_with, idempotent, outcome},
    member::Member,
    share_consumer::ShareConsumer,
    transactor::Transactor,
};
use crate::{
    authentication::setup::{
        BOTH, CHECKOUT, HOUR, KEY, NOW, claims, document, get, put_stream, rule, set_document, set_rules,
        start, token, until, with,
    },
    support::{STREAM, metric, until_metric},
};

pub(super) async fn closed_broker() -> EmbeddedBroker {
    let broker = start(|config| config.settings.kafka_bind = Some(([127, 0, 0, 1], 0).into())).await;
    set_document(&broker, document("token")).await;
    put_stream(
        &broker,
        json!({"class": "durable", "access": [rule("shop/*", BOTH)]}),
    )
    .await;
    broker
}

/// Returns the session's lifetime in milliseconds.
pub(crate) async fn authenticate(
    kafka: &mut Kafka,
    mechanism: &'static str,
    token: &str,
) -> Result<i64, ResponseError> {
    let response = kafka
        .call(
            &SaslHandshakeRequest::default().with_mechanism(mechanism.into()),
            1,
        )
        .await;
    outcome(response.error_code, ())?;
    let message = match mechanism {
        "PLAIN" => format!("\0anybody\0{token}"),
        _ => format!("n,,\x01auth=Bearer {token}\x01\x01"),
    };
    let response = kafka
        .call(
            &SaslAuthenticateRequest::default().with_auth_bytes(message.into()),
            1,
        )
        .await;
    outcome(response.error_code, response.session_lifetime_ms)
}

pub(super) async fn client_as(broker: &EmbeddedBroker, account: &str) -> Kafka {
    let mut kafka = Kafka::with_tls(broker).await;
    authenticate(&mut kafka, "OAUTHBEARER", &token(account))
        .await
        .unwrap();
    kafka
}

#[tokio::test]
async fn a_client_with_scram_is_told_the_mechanisms() {
    let broker = closed_broker().await;
    let request = SaslHandshakeRequest::default().with_mechanism("SCRAM-SHA-512".into());
    let response = Kafka::with_tls(&broker).await.call(&request, 1).await;
    assert_eq!(
        response.error_code,
        ResponseError::UnsupportedSaslMechanism.code()
    );
    assert_eq!(response.mechanisms.len(), 2);
}

#[tokio::test]
async fn both_mechanisms_carry_a_token() {
    let broker = closed_broker().await;
    for mechanism in ["PLAIN", "OAUTHBEARER"] {
        let mut kafka = Kafka::with_tls(&broker).await;
        assert_eq!(
            authenticate(&mut kafka, mechanism, &token(CHECKOUT)).await,
            Ok(1000 * HOUR as i64)
        );
        assert_eq!(
            kafka.metadata().await.brokers[0].host.as_str(),
            "localhost",
            "the name that it has checked"
        );
        kafka.produce(&batch(0..1, 8)).await.unwrap();
        let clients = get(&broker, "clients").await.to_string();
        assert!(
            clients.contains("kafka/test") && clients.contains(CHECKOUT),
            "{clients}"
        );
    }
    let mut old = Kafka::with_tls(&broker).await;
    old.call(&SaslHandshakeRequest::default().with_mechanism("PLAIN".into()), 0)
        .await;
    old.send_bytes(format!("\0a\0{}", token(CHECKOUT)).as_bytes())
        .await;
    assert_eq!(old.receive_bytes().await.as_deref(), Some(&[][..]));
    assert_eq!(old.read_all().await, [0, 0]);
}

#[tokio::test]
async fn nobody_gets_in_without_tls_and_a_good_token() {
    let broker = closed_broker().await;
    for mut kafka in [Kafka::of(&broker).await, Kafka::with_tls(&broker).await] {
        kafka.send(&MetadataRequest::default(), 8).await;
        // What a client without TLS takes for a length is the start of an alert.
        let mut rest = Vec::new();
        crate::support::within(tokio::io::AsyncReadExt::read_to_end(&mut kafka.socket, &mut rest))
            .await
            .ok();
        assert!(rest.len() <= 7, "{rest:?}");
    }
    let failures = [
        ("PLAIN", ResponseError::SaslAuthenticationFailed),
        ("GSSAPI", ResponseError::UnsupportedSaslMechanism),
    ];
    for (mechanism, error) in failures {
        let mut kafka = Kafka::with_tls(&broker).await;
        assert_eq!(authenticate(&mut kafka, mechanism, "a.b.c").await, Err(error));
        assert!(kafka.is_closed().await);
    }
    until_metric(
        &broker,
        "felix_kafka_closed_connections_total{reason=\"unauthenticated\"}",
        |count| count == 3,
    )
    .await;
}

#[tokio::test]
async fn a_client_sees_and_uses_only_what_its_rights_allow_for_as_long_as_it_has_them() {
    let broker = closed_broker().await;
    let forbidden = ResponseError::TopicAuthorizationFailed;
    let mut stranger = client_as(&broker, "other/pod").await;
    assert!(stranger.metadata().await.topics.is_empty());
    assert_eq!(stranger.produce(&batch(0..1, 8)).await, Err(forbidden));
    assert_eq!(
        (stranger.fetch(0).await, stranger.offset(0).await),
        (Err(forbidden), Err(forbidden))
    );

    let mut kafka = client_as(&broker, CHECKOUT).await;
    let mut waiting = client_as(&broker, CHECKOUT).await;
    assert_eq!(
        (kafka.produce(&batch(0..1, 8)).await, kafka.read_all().await),
        (Ok(0), vec![0])
    );
    waiting.fetch(1).await.unwrap();
    waiting.send_fetch(1, 30_000, 1000).await;
    set_rules(&broker, &[rule("shop/*", &["publish"])]).await;
    until_metric(&broker, "felix_forbidden_total{action=\"subscribe\"}", |count| {
        count >= 3
    })
    .await;
    assert_eq!(
        (kafka.produce(&batch(1..2, 8)).await, kafka.fetch(0).await),
        (Ok(1), Err(forbidden))
    );
    assert_eq!(waiting.fetched().await, Err(forbidden));
    set_rules(&broker, &[]).await;
    until(async || kafka.produce(&batch(2..3, 8)).await == Err(forbidden)).await;
}

#[tokio::test]
async fn a_connection_ends_with_its_token_unless_it_has_authenticated_again() {
    let broker = closed_broker().await;
    let mut renewed = client_as(&broker, CHECKOUT).await;
    let mut expired = client_as(&broker, CHECKOUT).await;
    let later = KEY.sign(&with(claims(CHECKOUT), "exp", NOW + 3 * HOUR));
    assert_eq!(
        authenticate(&mut renewed, "OAUTHBEARER", &later).await,
        Ok(3000 * HOUR as i64)
    );
    broker.set_time(NOW + 2 * HOUR);
    assert!(expired.is_closed().await);
    assert_eq!(renewed.produce(&batch(0..1, 8)).await, Ok(0));
}

#[tokio::test]
async fn the_same_producer_id_of_two_identities_is_two_producers() {
    let broker = closed_broker().await;
    for (account, offset) in [(CHECKOUT, 0), ("shop/other", 1), (CHECKOUT, 0)] {
        assert_eq!(
            client_as(&broker, account)
                .await
                .produce(&idempotent(0, 0..1))
                .await,
            Ok(offset)
        );
    }
}

#[tokio::test]
async fn plaintext_ends_when_tokens_are_audited_or_checked() {
    for mode in ["audit", "token"] {
        let (broker, mut kafka) = broker_with(json!({})).await;
        kafka.metadata().await;
        set_document(&broker, document(mode)).await;
        assert!(kafka.is_closed().await);
        let mut new = Kafka::of(&broker).await;
        new.send(&SaslHandshakeRequest::default().with_mechanism("PLAIN".into()), 1)
            .await;
        assert!(new.is_closed().await);
        let series = r#"felix_kafka_closed_connections_total{reason="plaintext"}"#;
        until_metric(&broker, series, |count| count == 2).await;
    }
}

#[tokio::test]
async fn authenticating_again_replaces_the_rights_or_ends_the_connection() {
    let broker = closed_broker().await;
    for (mechanism, offset) in [("PLAIN", 0), ("OAUTHBEARER", 1)] {
        let mut kafka = client_as(&broker, CHECKOUT).await;
        assert_eq!(kafka.produce(&batch(0..1, 8)).await, Ok(offset));
        kafka.fetch(0).await.unwrap();
        authenticate(&mut kafka, mechanism, &token("other/pod"))
            .await
            .unwrap();
        let forbidden = ResponseError::TopicAuthorizationFailed;
        assert_eq!(
            (kafka.produce(&batch(1..2, 8)).await, kafka.fetch(0).await),
            (Err(forbidden), Err(forbidden))
        );
        assert!(kafka.metadata().await.topics.is_empty());

        let expired = KEY.sign(&with(claims(CHECKOUT), "exp", NOW - HOUR));
        assert_eq!(
            authenticate(&mut kafka, mechanism, &expired).await,
            Err(ResponseError::SaslAuthenticationFailed)
        );
        assert!(kafka.is_closed().await);
    }
}

#[tokio::test]
async fn metadata_does_not_tell_a_stranger_whether_a_stream_exists() {
    let broker = closed_broker().await;
    let named = |name: &'static str| MetadataRequestTopic::default().with_name(Some(TopicName(name.into())));
    let request = MetadataRequest::default().with_topics(Some([STREAM, "missing"].map(named).into()));
    let response = client_as(&broker, "other/pod").await.call(&request, 8).await;
    let topics = response
        .topics
        .iter()
        .map(|topic| (topic.error_code, topic.partitions.len()));
    assert_eq!(
        Vec::from_iter(topics),
        [(ResponseError::TopicAuthorizationFailed.code(), 0); 2]
    );
}

#[tokio::test]
async fn the_right_read_allows_fetches_and_no_group() {
    let broker = closed_broker().await;
    let mut producer = client_as(&broker, CHECKOUT).await;
    producer.produce(&batch(0..2, 8)).await.unwrap();
    Member::ready(producer, "payers").await;
    set_rules(&broker, &[rule("reports/*", &["read"])]).await;
    let mut reader = client_as(&broker, "reports/daily").await;
    assert_eq!(reader.read_all().await, [0, 1]);

    let mut member = Member::new(reader, "payers");
    assert_eq!(member.enter().await, Err(ResponseError::GroupAuthorizationFailed));
    assert!(member.commit(2).await.is_err());
    let mut consumer = ShareConsumer::new(member.kafka, "payers", "first").await;
    assert_eq!(
        consumer.join().await,
        Err(ResponseError::TopicAuthorizationFailed)
    );
    assert_eq!(
        consumer.fetch(1, 0).await,
        Err(ResponseError::TopicAuthorizationFailed)
    );
}

#[tokio::test]
async fn the_right_read_gives_no_transactional_id_and_an_audit_counts_its_member() {
    let broker = closed_broker().await;
    set_rules(&broker, &[rule("reports/*", &["read"])]).await;
    // A reader finds the coordinator, although nobody has used a group yet.
    Member::ready(client_as(&broker, "reports/daily").await, "payers").await;
    let mut producer = Transactor::new(client_as(&broker, "reports/daily").await, "bank");
    assert_eq!(
        producer.init().await,
        Err(ResponseError::TransactionalIdAuthorizationFailed)
    );

    set_document(&broker, document("audit")).await;
    let mut member = Member::new(client_as(&broker, "reports/daily").await, "payers");
    member.enter().await.unwrap();
    let forbidden = metric(
        &broker.metrics_text(),
        "felix_forbidden_total{action=\"subscribe\"}",
    );
    assert!(forbidden > Some(0), "{forbidden:?}");
    assert_eq!(get(&broker, "clients").await["wouldBeRefused"], 1);
}
