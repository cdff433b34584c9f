//! `spec.recovery` in whole reconciles: what waits for it, when its Job is repeated, and that it happens only once.

use super::{
    backup::{CRON_JOB, exit, job_path},
    maintenance::model::Model,
    *,
};

const KIND: &str = "Recovered";
const JOB: &str = "demo-recovery";
const SERVICE: &str = "/api/v1/namespaces/ns/services/demo";

fn recovering() -> Value {
    let mut spec = spec();
    spec["backup"] = json!({ "url": "s3://bucket/felix" });
    spec["recovery"] = json!({ "url": "s3://bucket/felix", "secretName": "s3" });
    spec
}

/// A new cluster whose Job has been created.
pub(super) async fn restoring() -> Lab {
    let lab = lab(&recovering());
    lab.serve().await;
    assert!(lab.has_job(JOB), "{:?}", lab.condition("Ready"));
    lab
}

impl Lab {
    /// Whether the Service leads to the broker, and backups are made. Both must agree.
    fn is_open(&self) -> bool {
        let labels = self.api.get(STATEFUL_SET).unwrap()["spec"]["template"]["metadata"]["labels"].take();
        let selector = self.api.get(SERVICE).unwrap()["spec"]["selector"].take();
        let is_open = selector
            .as_object()
            .unwrap()
            .iter()
            .all(|(key, value)| labels[key] == *value);
        assert_eq!(self.api.get(CRON_JOB).unwrap()["spec"]["suspend"], !is_open);
        is_open
    }

    fn recovery_job(&self, pointer: &str) -> Value {
        self.api
            .get(&job_path(JOB))
            .unwrap()
            .pointer_mut(pointer)
            .unwrap()
            .take()
    }

    async fn lose_status(&self) {
        self.edit(CLUSTER, "/status", Value::Null);
        self.settle().await;
    }

    /// Deletes the FelixCluster, which leaves its claim and its CA, and creates it again.
    async fn recreate(&self) {
        self.replace_object();
        self.serve().await;
    }

    fn replace_object(&self) {
        let mut again = self.api.remove(CLUSTER).unwrap();
        self.api.collect_garbage();
        again["metadata"]["uid"] = json!(format!("{}-again", again["metadata"]["uid"].as_str().unwrap()));
        again["status"] = Value::Null;
        self.api.put(CLUSTER, again);
    }
}

#[tokio::test]
async fn clients_and_backups_wait_until_the_job_has_succeeded() {
    let lab = lab(&recovering());
    lab.settle().await;
    assert_eq!(lab.state(KIND), "False WaitingForBrokers");
    assert!(!lab.is_open() && !lab.has_job(JOB));
    lab.serve().await;
    assert_eq!(
        lab.recovery_job("/spec/template/spec/containers/0/args"),
        json!(["restore", "s3://bucket/felix"])
    );
    assert_eq!(
        [KIND, "Ready", "Available", "BackedUp"].map(|kind| lab.state(kind)),
        [
            "False Restoring",
            "False Recovering",
            "False Recovering",
            "False Recovering"
        ]
    );
    assert!(!lab.is_open());
    assert_eq!(lab.take_events("Warning"), Vec::<String>::new());

    let template = lab.api.get(STATEFUL_SET).unwrap()["spec"]["template"].take();
    lab.set_job(JOB, &exit(0, ""), Some(("Complete", 0)));
    lab.settle().await;
    assert_eq!(
        [KIND, "Ready"].map(|kind| lab.state(kind)),
        ["True Complete", "True Serving"]
    );
    assert!(lab.is_open());
    assert_eq!(lab.api.get(STATEFUL_SET).unwrap()["spec"]["template"], template);
}

#[tokio::test]
async fn its_phase_outlasts_the_status_the_job_the_ca_and_the_felix_cluster() {
    let lab = restoring().await;
    for (state, is_complete) in [("False Restoring", false), ("True Complete", true)] {
        let check = |loss: &str| {
            assert_eq!(lab.state(KIND), state, "{loss}");
            assert_eq!(lab.is_open(), is_complete, "{loss}");
            assert_eq!(lab.has_job(JOB), !is_complete, "{loss}");
        };
        lab.api.remove(&job_path(JOB));
        lab.lose_status().await;
        check("status and Job");
        lab.recreate().await;
        check("FelixCluster");
        lab.api.remove(CA);
        lab.settle().await;
        check("CA");
        if !is_complete {
            lab.set_job(JOB, &exit(0, ""), Some(("Complete", 0)));
            lab.settle().await;
        }
    }
}

#[tokio::test]
async fn a_cluster_that_exists_is_left_alone() {
    let mut without = recovering();
    without["recovery"] = Value::Null;
    let lab = lab(&without);
    lab.serve().await;
    let set = lab.api.get(STATEFUL_SET).unwrap()["spec"].take();
    let check = || {
        assert_eq!(
            [KIND, "Ready"].map(|kind| lab.state(kind)),
            ["Unknown Skipped", "True Serving"]
        );
        assert!(lab.is_open() && !lab.has_job(JOB));
    };
    lab.edit(CLUSTER, "/spec", recovering());
    lab.settle().await;
    check();
    assert_eq!(lab.api.get(STATEFUL_SET).unwrap()["spec"], set);
    lab.lose_status().await;
    check();
    lab.api.remove(CA);
    lab.recreate().await;
    check();
}

#[tokio::test]
async fn a_stopped_cluster_whose_claims_are_exchanged_is_not_new() {
    let lab = lab(&spec());
    lab.serve().await;
    let mut stopped = recovering();
    stopped["replicas"] = json!(0);
    lab.edit(CLUSTER, "/spec", stopped);
    lab.settle().await;
    for path in [POD, CLAIM, STATEFUL_SET] {
        lab.api.remove(path);
    }
    lab.settle().await;
    assert_eq!(lab.state(KIND), "Unknown Skipped");
}

#[tokio::test]
async fn a_cluster_on_claims_that_were_created_in_advance_is_recovered_once_for_each_empty_claim() {
    let claim = |uid: &str, spec: Value| json!({ "metadata": { "name": "data-demo-broker-0", "namespace": "ns", "uid": uid }, "spec": spec });
    let snapshot = json!({ "dataSource": { "kind": "VolumeSnapshot", "name": "s" } });
    for (next, state) in [
        (claim("first", json!({})), "True Complete"),
        (claim("second", snapshot), "True Complete"),
        (claim("second", json!({})), "False WaitingForBrokers"),
    ] {
        let lab = lab(&recovering());
        lab.api.put(CLAIM, claim("first", json!({})));
        lab.serve().await;
        lab.api.put(CLAIM, claim("first", json!({})));
        lab.set_job(JOB, &exit(0, ""), Some(("Complete", 0)));
        lab.settle().await;
        lab.replace_object();
        lab.api.remove(POD);
        lab.api.put(CLAIM, next);
        lab.settle().await;
        assert_eq!(lab.state(KIND), state);
        assert_eq!(lab.is_open(), state == "True Complete");
    }
}

#[tokio::test]
async fn a_pod_and_a_claim_that_linger_on_a_dead_node_do_not_prevent_it() {
    let lab = restoring().await;
    lab.set_job(JOB, &exit(0, ""), Some(("Complete", 0)));
    lab.settle().await;
    let lingering = [POD, CLAIM].map(|path| (path, lab.api.get(path).unwrap()));
    lab.replace_object();
    lab.api.remove(CA);
    for (path, mut object) in lingering {
        object["metadata"]["deletionTimestamp"] = json!("2020-01-01T00:00:00Z");
        lab.api.put(path, object);
    }
    lab.settle().await;
    assert_eq!(lab.state(KIND), "False WaitingForBrokers");
    lab.api.remove(POD);
    lab.api.remove(CLAIM);
    lab.serve().await;
    assert!(lab.has_job(JOB) && !lab.is_open());
}

#[tokio::test]
async fn a_job_that_restores_something_else_than_the_spec_says_is_replaced() {
    for (state, condition) in [
        (json!({ "running": {} }), None),
        (exit(0, ""), Some(("Complete", 0))),
    ] {
        let lab = restoring().await;
        let first = lab.recovery_job("/metadata/uid");
        let mut changed = recovering();
        lab.set_job(JOB, &json!({ "running": {} }), None);
        changed["recovery"]["secretName"] = json!("other");
        lab.edit(CLUSTER, "/spec", changed.clone());
        lab.settle().await;
        assert_eq!(lab.recovery_job("/metadata/uid"), first);

        lab.set_job(JOB, &state, condition);
        changed["recovery"]["until"] = json!("2026-05-04T12:00:00Z");
        lab.edit(CLUSTER, "/spec", changed);
        lab.settle().await;
        assert_eq!(
            lab.recovery_job("/spec/template/spec/containers/0/args/2"),
            "--until=2026-05-04T12:00:00Z"
        );
        assert!(!lab.is_open());
    }
}

#[tokio::test]
async fn only_a_drill_keeps_a_stream_that_lacks_records() {
    for (backup, is_drill) in [
        (json!({ "url": "s3://bucket/felix" }), false),
        (json!({ "url": "s3://bucket/felix", "suspend": true }), true),
        (Value::Null, true),
    ] {
        let mut spec = recovering();
        spec["backup"] = backup;
        let lab = lab(&spec);
        lab.serve().await;
        let variables = lab.recovery_job("/spec/template/spec/containers/0/env");
        let allowed = json!({ "name": "FELIX_ALLOW_INCOMPLETE", "value": "true" });
        assert_eq!(variables.as_array().unwrap().contains(&allowed), is_drill);
        let exclusive = json!({ "name": "FELIX_RESTORE_EXCLUSIVE", "value": "true" });
        assert!(variables.as_array().unwrap().contains(&exclusive));
    }
}

#[tokio::test]
async fn its_end_says_what_was_left_out_and_which_fields_to_remove() {
    let mut spec = recovering();
    spec["backup"] = Value::Null;
    spec["recovery"]["until"] = json!("2026-05-04T12:00:00Z");
    let lab = lab(&spec);
    lab.serve().await;
    lab.set_job(JOB, &exit(0, "stream clicks was deleted"), Some(("Complete", 0)));
    lab.settle().await;
    lab.assert_says(KIND, "True Complete", "Remove until from spec.recovery");
    lab.assert_says(KIND, "True Complete", "stream clicks was deleted");
    lab.edit(CLUSTER, "/spec/recovery", recovering()["recovery"].take());
    lab.settle().await;
    assert_eq!(lab.state(KIND), "True Complete");
    assert!(lab.has_job(JOB) && !lab.condition(KIND).message.contains("Remove"));
}

#[tokio::test]
async fn a_killed_job_is_repeated_although_its_restore_holds_up_a_scale_down() {
    let model = Model::of(4).await;
    let lab = &model.lab;
    model.scale(3);
    let mut cluster = lab.api.get(CLUSTER).unwrap();
    cluster["spec"]["recovery"] = recovering()["recovery"].take();
    cluster["status"]["recovery"] = json!("Pending");
    lab.api.put(CLUSTER, cluster);
    lab.settle().await;
    assert_eq!(lab.state("Ready"), "False ScalingDown");
    assert!(!lab.has_job(JOB));
    model.brokers().restoring = vec!["orders"];
    lab.settle().await;
    assert!(lab.has_job(JOB));
}

#[tokio::test]
async fn a_closed_cluster_is_not_available_whatever_its_brokers_do() {
    let model = Model::of(3).await;
    let lab = &model.lab;
    let mut cluster = lab.api.get(CLUSTER).unwrap();
    cluster["spec"]["recovery"] = recovering()["recovery"].take();
    cluster["status"]["recovery"] = json!("Pending");
    lab.api.put(CLUSTER, cluster);
    model.kill(1);
    lab.settle().await;
    assert_eq!(lab.state("Available"), "False Degraded");
    lab.edit(CLUSTER, "/spec/storage/size", json!("0"));
    lab.settle().await;
    assert_eq!(lab.state("Ready"), "False Invalid");
    assert_eq!(lab.condition("Available").status, ConditionStatus::False);
}

#[tokio::test]
async fn a_failure_is_reported_and_repeated_if_that_can_help() {
    let lab = restoring().await;
    let uid = || lab.recovery_job("/metadata/uid");
    let first = uid();
    lab.set_job(JOB, &exit(3, "the store does not answer"), Some(("Failed", -1)));
    lab.settle().await;
    lab.assert_says(KIND, "False Retrying", "the store does not answer");
    assert_eq!(uid(), first);
    // A pod on a dead node never ends.
    lab.set_job(JOB, &json!({ "running": {} }), Some(("FailureTarget", 1)));
    lab.settle().await;
    let second = uid();
    assert_ne!(second, first);

    lab.set_job(JOB, &exit(1, "choose with --writer"), Some(("Failed", 60)));
    lab.settle().await;
    lab.assert_says(KIND, "False Failed", "choose with --writer");
    lab.assert_says("Ready", "False RecoveryFailed", "choose with --writer");
    assert!(uid() == second && !lab.is_open());
    let chosen = json!({ "url": "s3://a/b", "until": "2026-05-04T12:00:00Z", "writer": "0f", "retentionAge": "1h", "skipDamaged": true });
    lab.edit(CLUSTER, "/spec/recovery", chosen);
    lab.settle().await;
    assert_eq!(
        lab.recovery_job("/spec/template/spec/containers/0/args"),
        json!([
            "restore",
            "s3://a/b",
            "--until=2026-05-04T12:00:00Z",
            "--writer=0f",
            "--retention-age=3600s",
            "--skip-damaged"
        ])
    );

    lab.edit(CLUSTER, "/spec/recovery", Value::Null);
    lab.settle().await;
    assert!(
        lab.is_open()
            && !lab
                .api
                .paths()
                .iter()
                .any(|path| path.ends_with(&format!("accounts/{JOB}")))
    );
    assert!(!lab.has_job(JOB));
}

#[tokio::test]
async fn no_job_restores_into_a_broker_that_is_too_old() {
    let lab = restoring().await;
    lab.api.remove(&job_path(JOB));
    let mut cluster = lab.api.get(CLUSTER).unwrap();
    let buffer = json!({ "askedBytes": 1, "grantedBytes": 1 });
    cluster["status"]["brokers"] = json!([{ "id": "b", "pod": "demo-broker-0", "version": "0.6.0", "udpBuffers": { "receive": buffer, "send": buffer } }]);
    lab.api.put(CLUSTER, cluster);
    lab.settle().await;
    assert_eq!(lab.state("Ready"), "False BrokerTooOld");
    assert!(!lab.has_job(JOB));
}

#[tokio::test]
async fn no_crash_opens_a_new_cluster_before_its_recovery() {
    let mut spec = recovering();
    spec["backup"] = Value::Null;
    Lab::survives_every_crash(async |_: &Lab| {}, &spec).await;
}

fn confirm_empty_start(lab: &Lab) {
    let uid = lab.api.get(CLUSTER).unwrap()["metadata"]["uid"].take();
    lab.edit(
        CLUSTER,
        "/metadata/annotations",
        json!({ "felix.dev/start-empty": uid }),
    );
}

#[tokio::test]
async fn an_empty_start_needs_a_confirmation_which_the_next_cluster_does_not_inherit() {
    let lab = restoring().await;
    for _ in 0..2 {
        lab.set_job(JOB, &exit(5, ""), Some(("Failed", 60)));
        lab.settle().await;
        lab.assert_says(KIND, "False NoBackup", "s3://bucket/felix has no stream");
        lab.assert_says("Ready", "False NoBackup", "start-empty");
        assert!(!lab.is_open());
        confirm_empty_start(&lab);
        lab.settle().await;
        lab.assert_says(KIND, "True Complete", "started empty");
        assert!(lab.is_open());

        for path in [POD, CLAIM, CA] {
            lab.api.remove(path);
        }
        lab.recreate().await;
    }
}

#[tokio::test]
async fn a_confirmation_opens_nothing_unless_the_present_store_was_found_empty() {
    for (code, field, value, state) in [
        (3, "secretName", "s3", "False Retrying"),
        (1, "secretName", "s3", "False Failed"),
        (5, "secretName", "other", "False Restoring"),
        (5, "url", "s3://bucket/other", "False Restoring"),
    ] {
        let lab = restoring().await;
        lab.set_job(JOB, &exit(code, ""), Some(("Failed", -1)));
        lab.edit(CLUSTER, &format!("/spec/recovery/{field}"), json!(value));
        confirm_empty_start(&lab);
        lab.settle().await;
        assert_eq!(lab.state(KIND), state);
        assert!(!lab.is_open());
    }
}
