use serde_json::{Value, json};

use super::*;

/// Checks that a request is sent as this JSON, and that the JSON is read as the same request.
#[track_caller]
fn assert_sent_as(request: impl PeerRequest, text: &str) {
    let expected: Value = serde_json::from_str(text).unwrap();
    assert_eq!(json!(request.message()), expected);
    assert_read(&expected["Kafka"]);
}

#[track_caller]
fn assert_read(request: &Value) {
    assert_eq!(json!(KafkaRequest::deserialize(request).unwrap()), *request);
}

#[test]
fn requests_about_kafka_groups_have_the_json_of_0_4_0() {
    assert_sent_as(
        ExportEntries { after: "a".into() },
        r#"{"Kafka":{"Entries":{"after":"a"}}}"#,
    );
    assert_sent_as(ListBounds(Some("s".into())), r#"{"Kafka":{"Bounds":"s"}}"#);
    assert_sent_as(ListKafkaGroups("s".into()), r#"{"Kafka":{"Groups":"s"}}"#);
    assert_sent_as(
        FindOffsets {
            stream: "s".into(),
            to: ResetTo::Latest,
        },
        r#"{"Kafka":{"Offsets":{"stream":"s","to":"Latest"}}}"#,
    );
    assert_sent_as(
        ResetOffsets {
            stream: "s".into(),
            group: "g".into(),
            offsets: vec![(0, 7)],
        },
        r#"{"Kafka":{"Reset":{"stream":"s","group":"g","offsets":[[0,7]]}}}"#,
    );
    assert_sent_as(
        DeleteOffsets {
            stream: "s".into(),
            group: "g".into(),
        },
        r#"{"Kafka":{"Delete":{"stream":"s","group":"g"}}}"#,
    );
    let restore = Restore {
        name: "s".into(),
        incarnation: "i".into(),
    };
    assert_sent_as(
        RestoreOffsets {
            restore,
            group: "g".into(),
            offsets: vec![7],
        },
        r#"{"Kafka":{"Restore":{"restore":{"name":"s","incarnation":"i"},"group":"g","offsets":[7]}}}"#,
    );
}

#[test]
fn the_requests_of_the_last_release_are_read_and_sent_as_they_were() {
    let root = env!("CARGO_MANIFEST_DIR");
    let file = std::fs::read(format!(
        "{root}/../../../tests/released/0.7.0/peers/Request.jsonl"
    ))
    .unwrap();
    let mut count = 0;
    for message in serde_json::Deserializer::from_slice(&file).into_iter::<Value>() {
        if let Some(request) = message.unwrap()[1].get("Kafka")
            // The service reads this one.
            && request.get("DeadLetters").is_none()
        {
            assert_read(request);
            count += 1;
        }
    }
    assert_eq!(count, 14);
}
