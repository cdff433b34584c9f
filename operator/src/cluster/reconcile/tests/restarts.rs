//! What restarts running brokers, and what does not, such as an upgrade of the operator or of Kubernetes.

use serde::Deserialize as _;

use super::*;
use crate::cluster::test_support;

/// A cluster that serves, with a pod template that an older operator has rendered.
async fn made_by_an_older_operator() -> Lab {
    let lab = lab(&spec());
    lab.serve().await;
    lab.edit(
        STATEFUL_SET,
        "/spec/template/spec/terminationGracePeriodSeconds",
        json!(1),
    );
    lab.edit(
        STATEFUL_SET,
        "/metadata/annotations/felix.dev~1template-hash",
        json!("older"),
    );
    lab.settle().await;
    lab
}

fn template(lab: &Lab) -> Value {
    lab.api.get(STATEFUL_SET).unwrap()["spec"]["template"].clone()
}

#[tokio::test]
async fn an_upgrade_of_the_operator_restarts_nothing_until_the_spec_changes() {
    let lab = made_by_an_older_operator().await;
    let older = template(&lab);
    assert_eq!(older["spec"]["terminationGracePeriodSeconds"], 1);
    let progressing = lab.condition("Progressing");
    assert_eq!(progressing.reason, "PendingRestart");
    assert!(
        progressing.message.contains("felix.dev/restarted-at="),
        "{}",
        progressing.message
    );
    assert_eq!(lab.condition("Ready").status, ConditionStatus::True);
    let mut changed = spec();
    changed["tls"] = json!({ "managed": {}, "extraNames": ["felix.example.com"] });
    changed["limits"] = json!({ "defaultRetentionBytes": "1Gi" });
    lab.edit(CLUSTER, "/spec", changed.clone());
    lab.settle().await;
    assert_eq!(
        template(&lab),
        older,
        "certificates and limits are not about pods"
    );
    changed["config"] = json!({ "maxConnections": 7 });
    lab.edit(CLUSTER, "/spec", changed);
    lab.settle().await;
    assert_ne!(template(&lab)["spec"]["terminationGracePeriodSeconds"], 1);
    assert_eq!(lab.condition("Progressing").reason, "Settled");
}

/// Removes the hash from template and pod, because older operators wrote none.
fn without_hash(lab: &Lab) {
    for (path, pointer) in [
        (STATEFUL_SET, "/spec/template/metadata/annotations"),
        (POD, "/metadata/annotations"),
    ] {
        let mut annotations = lab.api.get(path).unwrap().pointer(pointer).unwrap().clone();
        annotations
            .as_object_mut()
            .unwrap()
            .remove("felix.dev/template-hash");
        lab.edit(path, pointer, annotations);
    }
}

#[tokio::test]
async fn an_upgrade_of_kubernetes_restarts_nothing_whoever_made_the_pods() {
    for adopted in [false, true] {
        let lab = lab(&spec());
        lab.serve().await;
        if adopted {
            without_hash(&lab);
        }
        let before = lab.api.get(POD).unwrap()["metadata"]["uid"].clone();
        lab.settle().await;
        let made_from = template(&lab);
        // A new default in the template is another revision.
        lab.edit(STATEFUL_SET, "/status/updateRevision", json!("two"));
        lab.settle().await;
        assert_eq!(lab.api.get(POD).unwrap()["metadata"]["uid"], before, "{adopted}");
        assert_eq!(template(&lab), made_from, "{adopted}");
        let expected = if adopted { "PendingRestart" } else { "Settled" };
        assert_eq!(lab.condition("Progressing").reason, expected);
        // A change of the spec still restarts the broker.
        let mut changed = spec();
        changed["config"] = json!({ "maxConnections": 7 });
        lab.edit(CLUSTER, "/spec", changed);
        for _ in 0..3 {
            lab.reconcile().await.unwrap();
        }
        assert!(lab.api.get(POD).is_none(), "{adopted}");
    }
}

/// A cluster that a released version has made goes on when operator and Kubernetes are upgraded.
#[tokio::test]
async fn an_upgrade_from_a_released_version_restarts_nothing() {
    let released = felix_released::text("cluster-objects.yaml");
    let released: Vec<Value> = serde_yaml::from_str(&released).unwrap();
    let released = released
        .iter()
        .find(|object| object["kind"] == "StatefulSet")
        .unwrap();
    let mut lab = lab(&json!({ "storage": { "size": "1Gi" } }));
    let default_today = std::mem::replace(
        &mut lab.context.broker_image,
        "localhost/felix-broker:0.1.0".to_owned(),
    );
    lab.serve().await;
    lab.context.broker_image = default_today;
    let mut annotations = released["metadata"]["annotations"].clone();
    annotations["felix.dev/spec-generation"] = json!("1");
    lab.edit(STATEFUL_SET, "/metadata/annotations", annotations);
    lab.edit(
        STATEFUL_SET,
        "/spec/template",
        released["spec"]["template"].clone(),
    );
    let made_from = template(&lab);
    lab.edit(POD, "/spec", made_from["spec"].clone());
    for part in ["annotations", "labels"] {
        let mut of_template = made_from["metadata"][part].clone();
        if part == "labels" {
            of_template["controller-revision-hash"] = json!("one");
        }
        lab.edit(POD, &format!("/metadata/{part}"), of_template);
    }
    let pod = lab.api.get(POD).unwrap()["metadata"]["uid"].clone();
    for revision in ["one", "of a newer Kubernetes"] {
        lab.edit(STATEFUL_SET, "/status/updateRevision", json!(revision));
        lab.settle().await;
        assert_eq!(template(&lab), made_from, "{revision}");
        assert_eq!(lab.api.get(POD).unwrap()["metadata"]["uid"], pod, "{revision}");
        assert_eq!(lab.condition("Ready").status, ConditionStatus::True);
        assert_eq!(lab.condition("Progressing").reason, "PendingRestart");
    }
}

/// The release has stored its default of `udpBuffers`, and rendered no default beside the resources that were set.
#[test]
fn no_stored_spec_of_the_last_release_gets_a_new_template() {
    let stored = felix_released::text("stored.yaml");
    let objects =
        serde_yaml::Deserializer::from_str(&stored).map(|document| Value::deserialize(document).unwrap());
    let mut specs = Vec::from_iter(
        objects
            .filter(|o| o["kind"] == "FelixCluster")
            .map(|mut o| o["spec"].take()),
    );
    let mut partial = specs[0].clone();
    partial["resources"] = json!({ "requests": { "cpu": "300m" } });
    specs.push(partial);
    for spec in specs {
        let mut observed = test_support::observed(&spec);
        let checked = |observed: &Observed| validate(observed, &test_support::defaults()).unwrap();
        let mut set = test_support::stateful_set(&checked(&observed));
        set.annotations_mut()
            .insert("felix.dev/template-hash".to_owned(), "older".to_owned());
        let change = |observed: &Observed| template::choose(Some(&set), &checked(observed)).change;
        assert_eq!(change(&observed), build::Change::Postponed, "{spec}");
        // The upgrade step removes the stored default.
        observed
            .cluster
            .spec
            .udp_buffers
            .take_if(|buffers| buffers.is_former_default());
        observed.cluster.metadata.generation = Some(2);
        assert_eq!(change(&observed), build::Change::Postponed, "{spec}");
    }
}

/// Otherwise a change such as scaling would bring the new template, and so restart the brokers.
#[test]
fn a_spec_has_the_hash_that_the_last_release_gave_it() {
    let released: Vec<Value> = serde_yaml::from_str(&felix_released::text("cluster-objects.yaml")).unwrap();
    let set = released
        .iter()
        .find(|object| object["kind"] == "StatefulSet")
        .unwrap();
    assert_eq!(
        set["metadata"]["annotations"]["felix.dev/spec-hash"],
        validated().pods_hash
    );
}

#[tokio::test]
async fn the_variables_of_the_last_release_restart_nothing_and_count_as_applied() {
    let mut spec = spec();
    spec["kafka"] = json!({});
    spec["tls"] = json!({ "secretName": "mine" });
    let lab = lab(&spec);
    lab.serve().await;
    for path in [STATEFUL_SET, POD] {
        let object = lab.api.get(path).unwrap();
        let hash = object["metadata"]["annotations"]["felix.dev/template-hash"]
            .as_str()
            .unwrap();
        let text = object.to_string().replace(hash, "older");
        let text = text.replace("OPTIONAL_FELIX_KAFKA_", "KAFKA_FELIX_");
        let text = text.replace("OPTIONAL_FELIX_EXTRA_", "EXTRA_FELIX_");
        lab.api.put(path, serde_json::from_str(&text).unwrap());
    }
    let before = (template(&lab), lab.api.get(POD));
    assert!(before.0.to_string().contains("EXTRA_FELIX_TLS_CERT"));
    lab.settle().await;
    assert_eq!((template(&lab), lab.api.get(POD)), before);
    assert_eq!(lab.state("Progressing"), "False PendingRestart");
    assert_eq!(lab.state("KafkaReady"), "True Listening");
}

#[tokio::test]
async fn a_default_image_is_kept_once_a_broker_was_ready_with_it() {
    let mut lab = lab(&spec());
    let image = |lab: &Lab| template(lab)["spec"]["containers"][0]["image"].clone();
    lab.context.broker_image = "registry/no-such-image:1".to_owned();
    lab.settle().await;
    assert_eq!(image(&lab), "registry/no-such-image:1");
    lab.context.broker_image = "registry/felix-broker:1".to_owned();
    lab.serve().await;
    lab.context.broker_image = "registry/felix-broker:2".to_owned();
    lab.settle().await;
    assert_eq!(image(&lab), "registry/felix-broker:1");
    assert_eq!(lab.condition("Progressing").reason, "Settled");
}

#[tokio::test]
async fn a_restart_that_is_asked_for_brings_the_new_template_and_is_done_once() {
    let lab = made_by_an_older_operator().await;
    lab.edit(
        CLUSTER,
        "/metadata/annotations",
        json!({ "felix.dev/restarted-at": "noon" }),
    );
    lab.settle().await;
    let restarted = template(&lab);
    assert_eq!(
        restarted["metadata"]["annotations"]["felix.dev/restarted-at"],
        "noon"
    );
    assert_ne!(restarted["spec"]["terminationGracePeriodSeconds"], 1);
    lab.edit(CLUSTER, "/metadata/annotations", json!({}));
    lab.settle().await;
    assert_eq!(template(&lab), restarted, "the annotation may be tidied away");
}

#[tokio::test]
async fn kubectl_rollout_restart_restarts_brokers() {
    let lab = lab(&spec());
    lab.serve().await;
    lab.settle().await;
    let pointer = "/spec/template/metadata/annotations";
    let mut annotations = lab
        .api
        .get(STATEFUL_SET)
        .unwrap()
        .pointer(pointer)
        .unwrap()
        .clone();
    annotations["kubectl.kubernetes.io/restartedAt"] = json!("noon");
    lab.edit(STATEFUL_SET, pointer, annotations);
    lab.edit(STATEFUL_SET, "/status/updateRevision", json!("two"));
    for _ in 0..3 {
        lab.reconcile().await.unwrap();
    }
    assert!(lab.api.get(POD).is_none());
}

fn class_of_new_claims(lab: &Lab) -> Value {
    lab.api.get(STATEFUL_SET).unwrap()["spec"]["volumeClaimTemplates"][0]["spec"]["storageClassName"].take()
}

#[tokio::test]
async fn another_storage_class_reaches_the_stateful_set_at_once_and_restarts_nothing() {
    let lab = lab(&spec());
    lab.serve().await;
    let before = (template(&lab), lab.api.get(POD), lab.api.get(CLAIM));
    lab.edit(CLUSTER, "/spec/storage/className", json!("other"));
    lab.settle().await;
    assert_eq!(class_of_new_claims(&lab), "other");
    assert_eq!((template(&lab), lab.api.get(POD), lab.api.get(CLAIM)), before);
}

#[tokio::test]
async fn the_template_of_an_older_operator_is_given_up_only_for_a_claim_of_another_class() {
    let lab = made_by_an_older_operator().await;
    let older = template(&lab);
    lab.edit(CLUSTER, "/spec/storage/className", json!("other"));
    lab.settle().await;
    assert_eq!(template(&lab), older);
    let mut claim = lab.api.get(CLAIM).unwrap();
    claim["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
    lab.api.put(CLAIM, claim);
    lab.settle().await;
    assert_eq!(class_of_new_claims(&lab), "other");
}

#[tokio::test]
async fn neither_a_larger_size_nor_a_webhook_costs_the_stateful_set() {
    let class = "/spec/volumeClaimTemplates/0/spec/storageClassName";
    for (object, field, value) in [
        (CLUSTER, "/spec/storage/size", "2Gi"),
        (STATEFUL_SET, class, "rewritten"),
    ] {
        let lab = lab(&spec());
        lab.serve().await;
        lab.edit(object, field, json!(value));
        lab.api.take_writes();
        let _ = lab.reconcile().await;
        let writes = lab.api.take_writes();
        assert!(
            !writes.iter().any(|write| write.starts_with("DELETE")),
            "{writes:?}"
        );
    }
}
