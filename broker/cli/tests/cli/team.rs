//! `kubectl felix` in the namespace of a team. The tests write the ConfigMap that the operator would.

use std::fs;

use serde_json::{Value, json};

use crate::support::{Broker, Running};

async fn team(groups: Option<Value>) -> Broker {
    let broker = Broker::start().await;
    let annotations = json!({
        "felix.dev/image": "felix:1",
        "felix.dev/groups": groups.map(|report| report.to_string()),
        "felix.dev/groups-changed-at": "2020-01-01T00:00:00Z",
    });
    let labels = json!({ "felix.dev/copied-from": "felix" });
    let copy = json!({ "metadata": { "name": "demo-ca", "namespace": "shop", "labels": labels, "annotations": annotations } });
    fs::write(broker.0.data_dir().join("configmap"), copy.to_string()).unwrap();
    broker
}

fn plugin(broker: &Broker, line: &str) -> Running {
    broker.plugin(&format!("--context team {line}"))
}

fn has_job(broker: &Broker) -> bool {
    broker.0.data_dir().join("job").exists()
}

#[tokio::test]
async fn a_team_publishes_and_reads_and_no_job_stays() {
    let broker = team(None).await;
    plugin(&broker, "publish payments one").ends(0).await;
    assert!(!has_job(&broker));
    plugin(&broker, "tail missing").ends(1).await;
    assert!(!has_job(&broker));

    let mut tail = plugin(&broker, "tail payments --from earliest");
    assert_eq!(tail.line().await.trim_end(), "one");
    assert!(has_job(&broker));
    tail.ctrl_c();
    tail.ends(130).await;
    assert!(!has_job(&broker));
}

#[tokio::test]
async fn a_team_is_told_what_it_cannot_do() {
    let broker = team(None).await;
    for (line, code, words) in [
        ("groups", 3, "has not reported"),
        ("groups delete orders workers --yes", 1, "--namespace felix"),
        ("tail orders --service-account felix/default", 2, "namespace shop"),
    ] {
        plugin(&broker, line).ends(code).await.noted(words);
    }
}

#[tokio::test]
async fn a_team_sees_the_lag_that_the_operator_has_reported() {
    let groups = json!([
        { "stream": "shop.carts", "name": "workers", "kind": "shared", "memberCount": 2, "lag": 7 },
        { "stream": "payments", "name": "shop.refunds", "kind": "ordered", "memberCount": 0, "lag": 0 },
    ]);
    let mut report = json!({ "complete": true, "groups": groups });
    let broker = team(Some(report.clone())).await;
    let all = plugin(&broker, "groups").ends(0).await.noted("d ago");
    assert_eq!(
        all.rows(5),
        [
            "STREAM NAME KIND MEMBERS LAG",
            "payments shop.refunds ordered 0 0",
            "shop.carts workers shared 2 <=7"
        ]
    );
    let lines = plugin(&broker, "groups shop.carts --json").ends(0).await.json();
    assert_eq!(lines.len(), 1);
    assert_eq!(lines[0]["lag"], 7);

    report["complete"] = json!(false);
    let broker = team(Some(report)).await;
    let partial = plugin(&broker, "groups").ends(3).await.noted("may lack groups");
    assert_eq!(partial.text, all.text);
}

#[tokio::test]
async fn a_team_sees_who_loses_its_records() {
    let loss = |stream: &str| json!({ "who": "shop/default", "group": "billing", "members": ["a", "b"], "stream": stream, "reason": "drop_new", "lostRecords": 7 });
    let broker = team(Some(json!({ "losses": [loss("shop.carts"), loss("prices")] }))).await;
    let printed = plugin(&broker, "clients --lost --stream shop.carts")
        .ends(0)
        .await;
    assert_eq!(
        printed.rows(7),
        [
            "POD WHO ADDRESS STREAM GROUP REASON LOST",
            "a,b shop/default - shop.carts billing drop_new 7"
        ]
    );
}
