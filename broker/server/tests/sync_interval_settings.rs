//! A stream with a sync interval: the setting cannot change, clients are told what an ack means, and what needs the sync is refused.

use std::{fs, path::Path};

use felix_client::{ErrorCode, PublishError, Reached, Record, StreamClass};
use serde_json::{Value, json};

use crate::{
    authentication::setup::{get, put, start},
    kafka::client::broker_with,
    support::{STREAM, client_of, within},
};

#[tokio::test]
async fn a_stored_stream_keeps_its_sync_interval() {
    let directory = tempfile::tempdir().unwrap();
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/sync-interval-1");
    for file in ["catalogue.json", "identity.json"] {
        fs::copy(sample.join(file), directory.path().join(file)).unwrap();
    }
    // Only the catalogue matters here, so the log is empty.
    let stored: Value = serde_json::from_slice(&fs::read(sample.join("catalogue.json")).unwrap()).unwrap();
    let incarnation = stored["streams"]["orders"]["incarnation"].as_str().unwrap();
    fs::create_dir_all(directory.path().join(format!("logs/{incarnation}-0"))).unwrap();
    let broker = start(|config| config.data_dir = Some(directory.path().to_owned())).await;
    let stream = get(&broker, "streams/orders").await["stream"].take();
    assert_eq!(stream["spec"]["syncIntervalSeconds"], 1);
    for spec in [
        json!({"class": "durable"}),
        json!({"syncIntervalSeconds": 2}),
        json!({"syncIntervalSeconds": 1, "deduplicationWindow": 10}),
    ] {
        let body = json!({"owner": stream["owner"], "spec": spec});
        let (_, refusal) = put(&broker, "streams/orders", body).await;
        assert_eq!(refusal["field"], "spec.syncIntervalSeconds", "{spec}");
        assert!(!refusal["message"].to_string().contains("delete"), "{refusal}");
    }
}

#[tokio::test]
async fn its_acks_claim_no_sync_and_it_takes_no_conditions_or_dead_letters() {
    let (broker, _) = broker_with(json!({"class": "durable", "syncIntervalSeconds": 1})).await;
    let client = client_of(&broker).await;
    let metadata = within(client.metadata(STREAM)).await.unwrap();
    assert_eq!(metadata.class, StreamClass::PeriodicSync);
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    let record = || Record::new("ann").key("12A");
    let ack = within(publisher.send(record())).await.unwrap();
    assert_eq!(within(ack).await.unwrap().reached, Reached::InMemory);

    let version = within(client.get(STREAM, "12A")).await.unwrap().version;
    let ack = within(publisher.send_if_unchanged(version, record()))
        .await
        .unwrap();
    let refusal = within(ack).await.unwrap_err();
    let PublishError::Refused { code, .. } = refusal else {
        panic!("{refusal}");
    };
    assert_eq!(code, ErrorCode::ConditionsNotAllowed);

    let jobs = json!({"owner": "test", "spec": {"class": "memory"}});
    assert_eq!(put(&broker, "streams/jobs", jobs).await.0, 201);
    let joined = within(
        client
            .subscribe("jobs")
            .group("workers")
            .dead_letters(STREAM, 3)
            .open(),
    )
    .await;
    let refusal = joined.err().unwrap().to_string();
    assert!(refusal.contains("it has a syncInterval"), "{refusal}");
}
