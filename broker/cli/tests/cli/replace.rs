//! `kubectl felix replace`. The test writes what the operator would.

use std::fs;

use serde_json::{Value, json};

use crate::support::Broker;

const READY: [&str; 4] = ["Ready", "True", "Serving", "clients connect"];

/// Four brokers, and the claims of a fifth and of another cluster. `marked` has ordinals, and each condition type, status, reason
/// and message.
fn set_state(broker: &Broker, marked: &[usize], conditions: &[[&str; 4]]) {
    let claim = |ordinal: usize| {
        let marks = if marked.contains(&ordinal) {
            json!({ "felix.dev/replace": "true" })
        } else {
            json!({})
        };
        let deleted = (ordinal == 3).then_some("2026-01-01T00:00:00Z");
        json!({ "metadata": { "name": format!("data-demo-broker-{ordinal}"), "annotations": marks, "deletionTimestamp": deleted } })
    };
    let other = json!({ "metadata": { "name": "data-other-broker-0", "annotations": { "felix.dev/replace": "true" } } });
    let claims: Vec<Value> = (0..5).map(claim).chain([other]).collect();
    let conditions = conditions.iter().map(|[kind, status, reason, message]| {
        json!({ "type": kind, "status": status, "reason": reason, "message": message, "observedGeneration": 2 })
    });
    let cluster = json!({
        "metadata": { "name": "demo", "generation": 2 }, "spec": { "replicas": 4 },
        "status": { "conditions": conditions.collect::<Vec<_>>() },
    });
    for (file, content) in [("claims", json!({ "items": claims })), ("felixcluster", cluster)] {
        fs::write(broker.0.data_dir().join(file), content.to_string()).unwrap();
    }
}

fn annotated(broker: &Broker) -> String {
    fs::read_to_string(broker.0.data_dir().join("annotate")).unwrap_or_default()
}

#[tokio::test]
async fn only_the_claims_of_running_brokers_are_marked_and_only_with_consent() {
    let broker = Broker::start().await;
    set_state(&broker, &[], &[READY]);
    for pod in ["demo-broker-4", "other-broker-0", "0"] {
        let ended = broker
            .plugin(&format!("replace demo-broker-0 {pod} --yes"))
            .ends(2)
            .await;
        ended.noted("choose from demo-broker-0, demo-broker-1");
    }
    broker
        .plugin("replace demo-broker-0")
        .ends(2)
        .await
        .noted("add --yes");
    assert_eq!(annotated(&broker), "");
    let ended = broker
        .plugin("replace demo-broker-0 demo-broker-2 --yes")
        .ends(0)
        .await;
    ended.noted("kubectl cordon node-1");
    let expected = "persistentvolumeclaims data-demo-broker-0 data-demo-broker-2 felix.dev/replace=true\n";
    assert!(annotated(&broker).ends_with(expected), "{}", annotated(&broker));
}

#[tokio::test]
async fn it_waits_until_no_claim_is_marked_and_the_last_broker_has_joined() {
    let broker = Broker::start().await;
    let draining = ["Replacing", "True", "Draining", "it drains"];
    let spare = ["Replacing", "False", "SpareBrokerNeeded", "add a broker"];
    let pending = ["Ready", "False", "Pending", "no volume yet"];
    let prints = async |line: &str, code, expected: &str| {
        let printed = broker.plugin(line).ends(code).await.text;
        assert!(printed.starts_with(expected), "{printed}");
    };
    set_state(&broker, &[0, 1], &[READY]);
    prints(
        "replace --timeout 1ms",
        3,
        "2 marked: the operator has not reported",
    )
    .await;
    set_state(&broker, &[0, 1], &[READY, spare]);
    prints("replace", 3, "2 marked: add a broker\n").await;
    set_state(&broker, &[1], &[READY, draining]);
    prints("replace --no-wait", 0, "1 marked: it drains\n").await;
    assert_eq!(
        broker.plugin("replace --no-wait --json").ends(0).await.json()[0],
        json!({ "marked": ["demo-broker-1"], "done": false, "reason": "Draining", "message": "it drains" })
    );
    set_state(&broker, &[], &[pending]);
    prints("replace --timeout 1ms", 3, "0 marked: no volume yet\n").await;
    set_state(&broker, &[4], &[READY]);
    prints("replace", 0, "0 marked: the cluster is ready\n").await;
    assert_eq!(annotated(&broker), "");
}

#[tokio::test]
async fn marks_are_taken_back_unless_the_claim_is_deleted() {
    let broker = Broker::start().await;
    set_state(&broker, &[0, 3, 4], &[READY]);
    let ended = broker.plugin("replace --cancel demo-broker-1").ends(0).await;
    assert_eq!(
        (ended.text.as_str(), annotated(&broker).as_str()),
        ("no mark was taken back\n", "")
    );
    let ended = broker.plugin("replace --cancel").ends(0).await;
    ended.noted("the claim of demo-broker-3 is already deleted");
    assert!(
        annotated(&broker).ends_with("claims data-demo-broker-0 data-demo-broker-4 felix.dev/replace-\n")
    );
}
