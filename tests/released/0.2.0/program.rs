//! What users did with version 0.2.0 beyond 0.1.0: durable streams, named subscriptions, saved positions and tokens.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "a failed expectation is how a test fails"
)]
use std::{convert::Infallible, fs, path::Path, time::Duration};

use felix_access::testing::TestKey;
use felix_broker::{
    Authentication, AuthenticationMode, EmbeddedBroker, EmbeddedConfig, FullStreamSpec, Kubernetes,
    RetentionSpec, Right, Rule, StreamClass, embedded,
};
use felix_client::{
    Builder, Client, Delivery, ErrorCode, ErrorKind, Position, Record, Start, SubscribeError, Subscription,
};
use serde_json::json;

/// Longest wait for anything that is expected to happen.
const PATIENCE: Duration = Duration::from_secs(60);

async fn within<T>(expected: impl Future<Output = T>) -> T {
    tokio::time::timeout(PATIENCE, expected).await.unwrap()
}

async fn start(data_dir: &Path) -> EmbeddedBroker {
    let config = EmbeddedConfig {
        data_dir: Some(data_dir.to_owned()),
        ..EmbeddedConfig::default()
    };
    embedded(config).await.unwrap()
}

fn client_of(broker: &EmbeddedBroker) -> Builder {
    Client::builder(&broker.addr().to_string())
        .ca_file(broker.data_dir().join("tls/ca.crt"))
        .server_name("localhost")
        .connect_timeout(PATIENCE)
}

async fn next_value(subscription: &mut Subscription) -> Vec<u8> {
    match within(subscription.next()).await.unwrap() {
        Some(Delivery::Record(record)) => record.value.to_vec(),
        other => panic!("not a record: {other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_names_and_saved_positions_outlive_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let (data, saved) = (folder.path().join("data"), folder.path().join("position"));
    let broker = start(&data).await;
    let spec = FullStreamSpec {
        class: StreamClass::Durable,
        retention: Some(RetentionSpec {
            age_seconds: Some(3600),
            bytes: Some(1 << 30),
        }),
        ..FullStreamSpec::default()
    };
    broker.put_stream("payments", spec).await.unwrap();
    let client = within(client_of(&broker).ready_timeout(PATIENCE).connect())
        .await
        .unwrap();
    let publisher = within(client.publisher("payments").open()).await.unwrap();
    for value in ["one", "two", "three"] {
        within(within(publisher.send(Record::new(value))).await.unwrap())
            .await
            .unwrap();
    }
    let billing = client
        .subscribe("payments")
        .name("billing")
        .start(Start::Earliest);
    let mut billing = within(billing.open()).await.unwrap();
    assert_eq!(next_value(&mut billing).await, b"one");
    within(billing.commit()).await.unwrap();
    assert_eq!(next_value(&mut billing).await, b"two");
    assert!(Position::load(&saved).unwrap().is_none());
    billing.position().save(&saved).unwrap();
    drop((billing, publisher, client));
    within(broker.shutdown()).await;

    let mut report = Vec::new();
    assert!(felix_broker::check(&data, &mut report).unwrap());
    let broker = start(&data).await;
    let client = within(client_of(&broker).connect()).await.unwrap();
    let mut billing = within(client.subscribe("payments").name("billing").open())
        .await
        .unwrap();
    assert_eq!(next_value(&mut billing).await, b"two");
    let position = Position::load(&saved).unwrap().unwrap();
    assert_eq!(Vec::from_iter(position.offsets()), [2]);
    let mut resumed = within(client.subscribe("payments").resume(position).open())
        .await
        .unwrap();
    assert_eq!(next_value(&mut resumed).await, b"three");
    assert!(matches!(
        within(resumed.commit()).await,
        Err(SubscribeError::NotNamed)
    ));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_from_a_file_or_a_function_gives_the_rights_of_its_rules() {
    const KEY: TestKey = TestKey("known");
    const ISSUER: &str = "https://issuer.invalid";
    let folder = tempfile::tempdir().unwrap();
    let broker = start(&folder.path().join("data")).await;
    let authentication = Authentication {
        mode: AuthenticationMode::Token,
        kubernetes: Some(Kubernetes {
            issuer: ISSUER.to_owned(),
            audience: "felix".to_owned(),
            keys: vec![KEY.jwk()],
        }),
        ..Authentication::default()
    };
    broker.set_authentication(authentication).await.unwrap();
    let rule = Rule {
        service_account: Some("shop/checkout".to_owned()),
        may: vec![Right::Publish],
        ..Rule::default()
    };
    let spec = FullStreamSpec {
        access: Some(vec![rule]),
        ..FullStreamSpec::default()
    };
    broker.put_stream("orders", spec).await.unwrap();

    let in_an_hour = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs() + 3600;
    let token = KEY.sign(&json!({"iss": ISSUER, "aud": "felix", "sub": "system:serviceaccount:shop:checkout", "exp": in_an_hour}));
    let file = folder.path().join("token");
    fs::write(&file, &token).unwrap();
    let fetch = move || std::future::ready(Ok::<_, Infallible>(token.clone()));
    for builder in [
        client_of(&broker).token_file(file),
        client_of(&broker).token_from(fetch),
    ] {
        let client = within(builder.connect()).await.unwrap();
        let publisher = within(client.publisher("orders").open()).await.unwrap();
        within(within(publisher.send(Record::new("one"))).await.unwrap())
            .await
            .unwrap();
        let refused = within(client.subscribe("orders").open())
            .await
            .map(drop)
            .unwrap_err();
        assert!(
            matches!(
                refused,
                SubscribeError::Refused {
                    code: ErrorCode::Forbidden,
                    ..
                }
            ),
            "{refused}"
        );
    }
    let refused = within(client_of(&broker).connect()).await.map(drop).unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::DoNotRetry);
}
