//! The rate limit of a stream, and its cluster's default retention.

use super::*;

const NAME: &str = "stream-0";

async fn write(lab: &Lab, name: &str, mut spec: Value) {
    spec["clusterRef"] = json!({ "name": "demo" });
    lab.edit(&path(name), "/spec", spec);
    pass(Duration::from_secs(60)).await;
    lab.reconcile(name).await;
}

#[tokio::test]
async fn the_broker_gets_the_rate_limit_only_while_it_is_set() {
    let lab = lab(1).await;
    for (spec, sent) in [
        (json!({ "publishBytesPerSecond": "2Mi" }), Some(json!(2 << 20))),
        (json!({}), None),
    ] {
        write(&lab, NAME, spec).await;
        let held = lab.held.0.lock().unwrap();
        assert_eq!(held[NAME]["spec"].get("publishBytesPerSecond"), sent.as_ref());
    }
}

#[tokio::test]
async fn a_refused_rate_limit_names_the_remedy_and_delays_no_revocation() {
    for (status, code, message, remedy) in [
        (
            409,
            "UpgradeInProgress",
            "remove holdFormatsAt",
            "remove holdFormatsAt",
        ),
        (503, "NotLeader", "start broker b2", "start broker b2"),
    ] {
        let lab = lab_with(1, move |asked| {
            let refusal = (status, json!({ "code": code, "message": message }));
            asked.body["spec"].get("publishBytesPerSecond").map(|_| refusal)
        })
        .await;
        lab.reconcile(NAME).await;
        lab.held.0.lock().unwrap().get_mut(NAME).unwrap()["spec"]["access"] =
            json!([{ "serviceAccount": "ns/*", "may": ["publish"] }]);
        write(
            &lab,
            NAME,
            json!({ "publishBytesPerSecond": "2Mi", "access": [] }),
        )
        .await;
        assert!(lab.message(NAME).contains(remedy), "{}", lab.message(NAME));
        assert_eq!(lab.held.0.lock().unwrap()[NAME]["spec"]["access"], json!([]));
    }
}

#[tokio::test]
async fn a_new_stream_waits_for_the_default_retention_and_shows_it() {
    let limits = Arc::new(Mutex::new(json!({})));
    let held_limits = limits.clone();
    let lab = lab_with(2, move |asked| {
        let mut info = broker_info(&json!("none"));
        info["limits"] = held_limits.lock().unwrap().clone();
        (asked.path == "/api/v1/broker").then_some((200, info))
    })
    .await;
    let wanted = json!({ "defaultRetentionBytes": 2 << 20 });
    lab.edit(
        CLUSTER,
        "/spec",
        json!({ "storage": { "size": "1Gi" }, "authentication": { "type": "None" }, "limits": wanted }),
    );
    let durable = || json!({ "class": "durable" });
    write(&lab, NAME, durable()).await;
    assert!(
        lab.message(NAME).contains("LimitsApplied"),
        "{}",
        lab.message(NAME)
    );
    assert!(lab.held.0.lock().unwrap().is_empty());
    write(
        &lab,
        "stream-1",
        json!({ "class": "durable", "retention": { "bytes": "1Gi" } }),
    )
    .await;
    assert_eq!(lab.ready("stream-1"), "Serving");

    *limits.lock().unwrap() = wanted;
    write(&lab, NAME, durable()).await;
    // The broker applies the default, so the operator never sends it.
    assert_eq!(lab.held.0.lock().unwrap()[NAME]["spec"].get("retention"), None);
    lab.held.0.lock().unwrap().get_mut(NAME).unwrap()["defaultRetentionBytes"] = json!(2 << 20);
    lab.count_from_here();
    write(&lab, NAME, durable()).await;
    assert_eq!(
        lab.stream(NAME).status.unwrap().default_retention_bytes,
        Some(2 << 20)
    );
    assert!(
        lab.broker
            .take_requests()
            .iter()
            .all(|request| request.starts_with("GET"))
    );
}

#[tokio::test]
async fn a_new_stream_waits_until_the_brokers_have_dropped_a_default_that_the_spec_lacks() {
    let limits = Arc::new(Mutex::new(json!({ "defaultRetentionBytes": 2 << 20 })));
    let held_limits = limits.clone();
    let lab = lab_with(1, move |asked| {
        let mut info = broker_info(&json!("none"));
        info["limits"] = held_limits.lock().unwrap().clone();
        (asked.path == "/api/v1/broker").then_some((200, info))
    })
    .await;
    write(&lab, NAME, json!({ "class": "durable" })).await;
    assert!(
        lab.message(NAME).contains("LimitsApplied"),
        "{}",
        lab.message(NAME)
    );
    assert!(lab.held.0.lock().unwrap().is_empty());

    *limits.lock().unwrap() = json!({});
    write(&lab, NAME, json!({ "class": "durable" })).await;
    assert_eq!(lab.ready(NAME), "Serving");
}
