//! FelixStreams whose names a Kafka client has taken first.

use super::*;
use crate::runtime::clock;

const INCARNATION: &str = "life of shop.orders";

/// A new topic of the team, and a FelixStream that matches it.
async fn with_topic() -> Lab {
    let lab = shared().await;
    let topic = json!({
        "name": "shop.orders", "incarnation": INCARNATION, "owner": "kafka", "createdAt": clock::now().to_string(),
        "defaultMaxBytes": 4 << 20, "restoredAt": null,
        "spec": {
            "class": "durable", "shards": 1, "partitioner": "kafka", "compression": "zstd", "team": "shop",
            "retention": {}, "compaction": null,
        },
    });
    lab.held.0.lock().unwrap().insert("shop.orders".to_owned(), topic);
    declare(&lab, "class", json!("durable"));
    declare(&lab, "partitioner", json!("kafka"));
    lab
}

fn declare(lab: &Lab, field: &str, value: Value) {
    let mut object = lab.api.get(ORDERS).unwrap();
    object["spec"][field] = value;
    lab.api.put(ORDERS, object);
}

fn consent(lab: &Lab, path: &str, incarnation: &str) {
    let mut object = lab.api.get(path).unwrap();
    object["metadata"]["annotations"] = json!({ "felix.dev/adopt-topic": incarnation });
    lab.api.put(path, object);
}

/// Checks that a reconcile leaves the topic as it is, with this text in its message.
async fn assert_refused(lab: &Lab, text: &str) {
    let before = held(lab);
    assert_eq!(reconcile(lab).await, "NameTaken", "{text}");
    let status = orders(lab).status.unwrap();
    let message = &status.conditions[0].message;
    assert!(message.contains(text), "{text} is not in: {message}");
    assert_eq!(held(lab), before);
    assert!(!finalizer::is_present(&orders(lab)));
}

async fn assert_adopted(lab: &Lab) {
    assert_eq!(reconcile(lab).await, "Serving");
    assert_eq!(held(lab).unwrap()["owner"], "FelixStream/shop/orders");
    let requests = lab.broker.take_requests();
    let deletions = Vec::from_iter(requests.iter().filter(|request| request.starts_with("DELETE")));
    assert!(
        matches!(deletions[..], [only] if only.contains("/owner")),
        "{requests:?}"
    );
}

#[tokio::test]
async fn a_felixstream_without_a_class_adopts_a_topic_of_any_class() {
    let lab = with_topic().await;
    lab.edit_held("shop.orders", "/spec/class", json!("quorum"));
    declare(&lab, "class", Value::Null);
    assert_adopted(&lab).await;
    assert_eq!(held(&lab).unwrap()["spec"]["class"], "quorum");
}

#[tokio::test]
async fn a_new_topic_of_the_team_is_adopted_and_keeps_its_longer_retention() {
    let lab = with_topic().await;
    lab.edit_held(
        "shop.orders",
        "/spec/retention",
        json!({ "ageSeconds": 30 * 86_400 }),
    );
    declare(&lab, "retention", json!({ "bytes": "4Mi" }));
    assert_adopted(&lab).await;
    assert_eq!(
        held(&lab).unwrap()["spec"]["retention"]["ageSeconds"],
        30 * 86_400
    );
}

#[tokio::test]
async fn what_cannot_change_is_named_and_no_consent_helps() {
    for (pointer, value, text) in [
        ("/spec/class", json!("quorum"), "with class: quorum."),
        ("/spec/partitioner", json!("felix"), "with partitioner: felix."),
        ("/spec/shards", json!(3), "with shards: 3."),
        ("/spec/compaction", json!({}), "with compacted: true."),
        ("/spec/team", Value::Null, "belongs to the cluster's owner"),
    ] {
        let lab = with_topic().await;
        lab.edit_held("shop.orders", pointer, value);
        consent(&lab, ORDERS, INCARNATION);
        assert_refused(&lab, text).await;
    }
}

#[tokio::test]
async fn a_spec_that_keeps_less_needs_consent() {
    for (field, value, text) in [
        ("retention", json!({ "age": "1h" }), "retention.age: 1d"),
        ("retention", json!({ "bytes": "2Mi" }), "retention.bytes: 4194304"),
        ("deletionRetention", json!("7d"), "deletionRetention: forever"),
    ] {
        let lab = with_topic().await;
        lab.edit_held("shop.orders", "/spec/retention", json!({ "ageSeconds": 86_400 }));
        lab.edit_held("shop.orders", "/spec/compaction", json!({}));
        declare(&lab, "compacted", json!(true));
        declare(&lab, field, value);
        assert_refused(&lab, text).await;
        consent(&lab, ORDERS, INCARNATION);
        assert_adopted(&lab).await;
    }
}

#[tokio::test]
async fn an_old_or_restored_topic_needs_consent_for_its_incarnation() {
    for pointer in ["/createdAt", "/restoredAt"] {
        let lab = with_topic().await;
        lab.edit_held("shop.orders", pointer, json!(LONG_AGO));
        assert_refused(&lab, "would then delete its records").await;
        consent(&lab, ORDERS, "an earlier one");
        assert_refused(&lab, &format!("felix.dev/adopt-topic={INCARNATION}")).await;
        consent(&lab, ORDERS, INCARNATION);
        assert_adopted(&lab).await;
    }
}

#[tokio::test]
async fn a_topic_stays_with_its_clients_if_the_budget_refuses_the_spec() {
    let lab = with_topic().await;
    let before = held(&lab);
    declare(&lab, "ringBytes", json!("1Gi"));
    assert_eq!(reconcile(&lab).await, "OverBudget");
    delete(&lab, ORDERS);
    reconcile(&lab).await;
    assert_eq!(held(&lab), before);
}

#[tokio::test]
async fn the_platform_adopts_only_its_own_topic_and_only_with_consent() {
    let lab = with_topic().await;
    let own = name(0);
    let spec = json!({
        "clusterRef": { "name": "demo" }, "streamName": "shop.orders", "class": "durable", "partitioner": "kafka",
    });
    lab.edit(&path(&own), "/spec", spec);
    for (team, incarnation, reason) in [
        (json!("shop"), INCARNATION, "NameTaken"),
        (Value::Null, "", "NameTaken"),
        (Value::Null, INCARNATION, "Serving"),
    ] {
        lab.edit_held("shop.orders", "/spec/team", team);
        consent(&lab, &path(&own), incarnation);
        lab.reconcile(&own).await;
        assert_eq!(lab.ready(&own), reason);
    }
}
