//! What makes a stream compacted: the setting cannot change, and records need keys.

use std::{fs, path::Path};

use felix_client::{PublishError, Record};
use felix_wire::ErrorCode;
use kafka_protocol::ResponseError;
use serde_json::json;

use crate::{
    authentication::setup::{get, put, start},
    kafka::client::{batch, broker_with},
    support::{STREAM, client_of, within},
};

#[tokio::test]
async fn a_stored_stream_stays_compacted_and_only_its_times_change() {
    let directory = tempfile::tempdir().unwrap();
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/catalogue-compaction");
    for file in ["catalogue.json", "identity.json"] {
        fs::copy(sample.join(file), directory.path().join(file)).unwrap();
    }
    // The log has no file yet, and git keeps no empty folder.
    fs::create_dir_all(directory.path().join("logs/9065e8da446c5ea360251ae911a1dee9-0")).unwrap();
    let broker = start(|config| config.data_dir = Some(directory.path().to_owned())).await;
    let stream = get(&broker, "streams/prices").await["stream"].take();
    assert_eq!(
        stream["spec"]["compaction"],
        json!({"deletionRetentionSeconds": 86_400})
    );
    let change = async |spec| {
        put(
            &broker,
            "streams/prices",
            json!({"owner": stream["owner"], "spec": spec}),
        )
        .await
        .1
    };
    assert_eq!(
        change(json!({"class": "durable"})).await["field"],
        "spec.compaction"
    );
    let changed = change(json!({"class": "durable", "compaction": {}})).await;
    assert_eq!(changed["stream"]["spec"]["compaction"], json!({}));
}

#[tokio::test]
async fn the_default_retention_is_only_for_plain_streams() {
    let broker = start(|_| {}).await;
    put(
        &broker,
        "limits",
        json!({"spec": {"defaultRetentionBytes": 1 << 20}}),
    )
    .await;
    for (name, compaction, default) in [
        ("plain", json!(null), json!(1 << 20)),
        ("prices", json!({}), json!(null)),
    ] {
        let body = json!({"owner": "test", "spec": {"class": "durable", "compaction": compaction}});
        let (status, response) = put(&broker, &format!("streams/{name}"), body).await;
        assert_eq!(
            (status, &response["stream"]["defaultRetentionBytes"]),
            (201, &default)
        );
    }
}

#[tokio::test]
async fn records_without_a_key_are_refused_and_publishers_go_on() {
    let (broker, mut kafka) = broker_with(json!({"class": "durable", "compaction": {}})).await;
    let publisher = within(client_of(&broker).await.publisher(STREAM).open())
        .await
        .unwrap();
    let send = async |record| publisher.send(record).await?.await;
    let refused = within(send(Record::new("no key"))).await.unwrap_err();
    assert!(
        matches!(
            refused,
            PublishError::Refused {
                code: ErrorCode::KeyRequired,
                ..
            }
        ),
        "{refused}"
    );
    assert!(refused.to_string().contains("give every record a key"));
    assert_eq!(within(send(Record::new("1").key(""))).await.unwrap().offset, 0);

    let mut records = batch(0..2, 8);
    records[0].key = Some("a".into());
    let mut response = kafka.call(&kafka.produce_request(&records), 8).await;
    let refused = response.responses[0].partition_responses.remove(0);
    assert_eq!(refused.error_code, ResponseError::InvalidRecord.code());
    assert!(refused.error_message.unwrap().contains("give every record a key"));
    assert_eq!(kafka.produce(&records[..1]).await, Ok(1));
}
