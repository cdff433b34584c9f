//! The rules of streams: when the broker gets them, and what the status says about those that have no effect.

use std::sync::atomic::{AtomicUsize, Ordering};

use super::*;
use crate::testing::fake_broker::broker_info;

const NAME: &str = "stream-0";

/// The cluster's spec has the type `kind`, and its broker says `mode`.
async fn lab_of(kind: &str, mode: Value) -> Lab {
    let lab = lab_with(1, move |asked| {
        (asked.path == "/api/v1/broker").then(|| (200, broker_info(&mode)))
    })
    .await;
    set_type(&lab, kind);
    lab
}

fn set_type(lab: &Lab, kind: &str) {
    let spec = json!({ "storage": { "size": "1Gi" }, "authentication": { "type": kind } });
    lab.edit(CLUSTER, "/spec", spec);
    lab.watch_reports(POD);
}

/// Writes `spec.access`, and gives the rules that the broker holds afterwards.
async fn write(lab: &Lab, access: &Value) -> Value {
    let spec = json!({ "clusterRef": { "name": "demo" }, "access": access });
    lab.edit(&path(NAME), "/spec", spec);
    lab.reconcile(NAME).await;
    lab.held.0.lock().unwrap()[NAME]["spec"]["access"].clone()
}

#[tokio::test]
async fn absent_rules_allow_the_namespace_and_an_empty_list_nobody() {
    let lab = lab_of("Token", json!("token")).await;
    let namespace = json!([{ "serviceAccount": "ns/*", "may": ["publish", "subscribe"] }]);
    assert_eq!(write(&lab, &Value::Null).await, namespace);
    assert_eq!(write(&lab, &json!([])).await, json!([]));
    pass(Duration::from_secs(60)).await;
    lab.count_from_here();
    lab.reconcile(NAME).await;
    assert_eq!(lab.broker.take_requests(), ["GET /api/v1/streams"]);
}

#[tokio::test]
async fn a_broker_that_should_check_tokens_and_does_not_gets_no_new_stream() {
    for mode in [json!("none"), Value::Null] {
        let lab = lab_of("Token", mode).await;
        lab.reconcile(NAME).await;
        assert_eq!(lab.ready(NAME), "ClusterNotReady");
        assert!(lab.held.0.lock().unwrap().is_empty());
    }
}

#[tokio::test]
async fn an_open_broker_gets_no_rules_and_the_status_says_so() {
    let lab = lab_of("None", Value::Null).await;
    for kind in ["None", "Token"] {
        set_type(&lab, kind);
        assert_eq!(write(&lab, &json!([])).await, Value::Null);
        assert_eq!(lab.ready(NAME), "Serving");
        assert_eq!(
            lab.stream(NAME).status.unwrap().conditions[1].reason,
            "ClusterOpen"
        );
    }
}

#[tokio::test]
async fn rules_stay_until_the_broker_itself_is_open() {
    let lab = lab_of("Token", json!("token")).await;
    let rules = write(&lab, &Value::Null).await;
    set_type(&lab, "None");
    assert_eq!(write(&lab, &Value::Null).await, rules);
}

#[tokio::test]
async fn an_unknown_issuer_is_named_and_holds_up_no_revocation() {
    let lab = lab_of("Token", json!("token")).await;
    write(&lab, &Value::Null).await;
    let rules = json!([{ "group": "compny:platform", "may": ["publish"] }]);
    assert_eq!(write(&lab, &rules).await, rules);
    assert_eq!(lab.ready(NAME), "Invalid");
    assert!(lab.message(NAME).starts_with("spec.access[0].group: "));
}

#[tokio::test]
async fn a_rule_may_name_a_user_with_a_password_that_the_cluster_has() {
    let lab = lab_of("Token", json!("token")).await;
    let users = json!([{ "name": "beat", "passwordSecret": { "name": "beat" } }]);
    lab.edit(
        CLUSTER,
        "/spec/authentication",
        json!({ "type": "Token", "users": users }),
    );
    for (user, reason) in [("password:beat", "Serving"), ("password:beats", "Invalid")] {
        let rules = json!([{ "user": user, "may": ["publish"] }]);
        assert_eq!(write(&lab, &rules).await, rules);
        assert_eq!(lab.ready(NAME), reason);
    }
    assert!(lab.message(NAME).contains("has no user beats"));
}

#[tokio::test]
async fn a_change_that_others_overtake_is_tried_again_at_once() {
    let puts = AtomicUsize::new(0);
    let lab = lab_with(1, move |asked| {
        let is_overtaken = asked.method == "PUT" && puts.fetch_add(1, Ordering::Relaxed) < AT_ONCE;
        is_overtaken.then(|| (409, json!({ "code": "VersionConflict" })))
    })
    .await;
    lab.reconcile(NAME).await;
    assert_eq!(lab.ready(NAME), "Serving");
}

#[tokio::test]
async fn a_field_that_the_broker_refuses_holds_up_no_revocation() {
    let lab = lab_with(1, |asked| match asked.path {
        "/api/v1/broker" => Some((200, broker_info(&json!("token")))),
        _ => (asked.body["spec"]["overload"] == "shed").then(|| (422, json!({ "code": "Invalid" }))),
    })
    .await;
    set_type(&lab, "Token");
    lab.reconcile(NAME).await;
    let spec = json!({ "clusterRef": { "name": "demo" }, "overload": "shed", "access": [] });
    lab.edit(&path(NAME), "/spec", spec);
    lab.reconcile(NAME).await;
    assert_eq!(lab.ready(NAME), "Refused");
    assert_eq!(lab.held.0.lock().unwrap()[NAME]["spec"]["access"], json!([]));
}

#[tokio::test]
async fn a_refusal_is_reported_and_a_refused_finalizer_holds_up_no_rule() {
    let lab = lab_of("Token", json!("token")).await;
    write(&lab, &Value::Null).await;
    let spec = json!({ "clusterRef": { "name": "demo" }, "access": [], "deletionPolicy": "Delete" });
    lab.edit(&path(NAME), "/spec", spec);
    for request in [format!("PATCH {}", path(NAME)), format!("GET {TOKEN}")] {
        lab.api.refuse(&request, 403, &request);
        lab.watch_reports(POD);
        let reconciler = StreamReconciler {
            context: lab.context.clone(),
        };
        reconciler
            .reconcile(Arc::new(lab.stream(NAME)))
            .await
            .unwrap_err();
        assert_eq!(lab.ready(NAME), "ApiRefused");
        assert!(lab.message(NAME).contains(&request));
        assert_eq!(lab.held.0.lock().unwrap()[NAME]["spec"]["access"], json!([]));
    }
}
