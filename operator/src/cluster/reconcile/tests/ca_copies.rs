//! `tls.caNamespaces` in whole reconciles.

use super::*;

fn bundle_in(namespace: &str) -> String {
    format!("/api/v1/namespaces/{namespace}/configmaps/demo-ca")
}

fn with_namespaces(namespaces: &[&str]) -> Value {
    let mut spec = spec();
    spec["tls"] = json!({ "managed": {}, "caNamespaces": namespaces });
    spec
}

async fn name(lab: &Lab, namespaces: &[&str]) {
    lab.edit(CLUSTER, "/spec", with_namespaces(namespaces));
    lab.settle().await;
}

fn has_copy(lab: &Lab, namespace: &str) -> bool {
    let data = |namespace| lab.api.get(&bundle_in(namespace)).map(|map| map["data"].clone());
    data(namespace) == data("ns")
}

#[tokio::test]
async fn copies_follow_the_ca_and_the_list() {
    let lab = lab(&spec());
    name(&lab, &["shop", "bank", "ns", "shop"]).await;
    assert_eq!(lab.state("CaCopied"), "True Copied");
    assert!(has_copy(&lab, "shop") && has_copy(&lab, "bank"));
    lab.edit(&bundle_in("bank"), "/data/ca.crt", json!("changed"));
    lab.api.remove(CA);
    lab.settle().await;
    assert!(has_copy(&lab, "shop") && has_copy(&lab, "bank"));

    name(&lab, &["shop"]).await;
    assert!(has_copy(&lab, "shop") && lab.api.get(&bundle_in("bank")).is_none());
    lab.api
        .refuse(&format!("DELETE {}", bundle_in("shop")), 500, "not now");
    lab.edit(CLUSTER, "/spec", spec());
    lab.reconcile().await.unwrap();
    lab.api.refuse_no_more();
    lab.settle().await;
    assert!(lab.api.get(&bundle_in("shop")).is_none() && lab.api.get(&bundle_in("ns")).is_some());
    assert!(lab.cluster().unwrap().status.unwrap().ca_namespaces.is_empty());
}

#[tokio::test]
async fn a_config_map_of_somebody_else_is_neither_changed_nor_deleted() {
    let managed =
        |key: &str, value: &str| json!({ "app.kubernetes.io/managed-by": "felix-operator", key: value });
    for labels in [
        json!({}),
        managed("felix.dev/cluster", "demo"),
        managed("felix.dev/copied-from", "other"),
    ] {
        let lab = lab(&spec());
        name(&lab, &["shop"]).await;
        let theirs =
            json!({ "metadata": { "name": "demo-ca", "labels": labels }, "data": { "ca.crt": "theirs" } });
        lab.api.put(&bundle_in("shop"), theirs);
        let before = lab.api.get(&bundle_in("shop"));
        lab.settle().await;
        assert_eq!(lab.state("CaCopied"), "False NameTaken");
        name(&lab, &[]).await;
        assert_eq!(lab.api.get(&bundle_in("shop")), before);
    }
}

#[tokio::test]
async fn a_missing_right_is_named_and_stops_nothing_else() {
    let lab = lab(&spec());
    lab.serve().await;
    lab.api
        .refuse(&format!("GET {}", bundle_in("bank")), 403, "forbidden");
    name(&lab, &["bank", "shop"]).await;
    assert_eq!(lab.state("CaCopied"), "False Forbidden");
    assert!(
        lab.condition("CaCopied")
            .message
            .contains("rbac.caNamespaces.bank={demo}")
    );
    assert!(has_copy(&lab, "shop"));
    assert_eq!(lab.state("Ready"), "True Forbidden");

    lab.api
        .refuse(&format!("GET {}", bundle_in("shop")), 403, "forbidden");
    lab.take_events("Warning");
    name(&lab, &[]).await;
    let warnings = lab.take_events("Warning");
    assert!(
        matches!(&warnings[..], [only] if only.starts_with("CaCopyLeft")),
        "{warnings:?}"
    );
}

#[tokio::test]
async fn copies_are_deleted_with_the_ca() {
    let mut spec = with_namespaces(&["shop"]);
    spec["storage"]["deletionPolicy"] = json!("Delete");
    let lab = lab(&spec);
    lab.settle().await;
    assert!(has_copy(&lab, "shop"));
    let mut cluster = lab.api.get(CLUSTER).unwrap();
    cluster["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
    lab.api.put(CLUSTER, cluster);
    lab.settle().await;
    assert!(lab.api.get(&bundle_in("shop")).is_none());
}

#[tokio::test]
async fn a_crash_at_any_write_leaves_no_copy_behind() {
    let prepare = async |lab: &Lab| {
        lab.settle().await;
        lab.edit(CLUSTER, "/spec", with_namespaces(&["bank"]));
    };
    Lab::survives_every_crash(prepare, &with_namespaces(&["shop"])).await;
}
