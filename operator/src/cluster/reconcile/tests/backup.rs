//! `spec.backup` in whole reconciles: its CronJobs, what the status says of their runs, and the Jobs that would hold up later ones.

use k8s_openapi::jiff::SignedDuration;

use super::{maintenance::model::Model, membership::start, *};

const KIND: &str = "BackedUp";
pub(super) const CRON_JOB: &str = "/apis/batch/v1/namespaces/ns/cronjobs/demo-backup";
pub(super) const VERIFICATION: &str = "/apis/batch/v1/namespaces/ns/cronjobs/demo-verify";
const ACCOUNT: &str = "/api/v1/namespaces/ns/serviceaccounts/demo-backup";

/// A spec with these fields in `backup`.
fn with_backup(mut backup: Value) -> Value {
    let fields = backup.as_object_mut().unwrap();
    fields.entry("url").or_insert_with(|| json!("s3://bucket/felix"));
    let mut spec = spec();
    spec["backup"] = backup;
    spec
}

async fn backing_up() -> Lab {
    let lab = lab(&with_backup(json!({})));
    lab.settle().await;
    lab
}

pub(super) fn minutes_ago(minutes: i64) -> String {
    format!("{:.0}", clock::now() - SignedDuration::from_mins(minutes))
}

pub(super) fn job_path(name: &str) -> String {
    format!("/apis/batch/v1/namespaces/ns/jobs/{name}")
}

/// The state of a container that has ended.
pub(super) fn exit(code: i32, message: &str) -> Value {
    json!({ "terminated": { "exitCode": code, "message": message } })
}

impl Lab {
    /// Creates a Job as the controller of this CronJob would have, so many minutes ago.
    fn schedule(&self, cron_job: &str, name: &str, minutes: i64) {
        let cron_job = self.api.get(cron_job).unwrap();
        let mut job = cron_job["spec"]["jobTemplate"].clone();
        job["metadata"]["name"] = json!(name);
        job["metadata"]["creationTimestamp"] = json!(minutes_ago(minutes));
        job["metadata"]["ownerReferences"] = json!([{ "apiVersion": "batch/v1", "kind": "CronJob", "name": cron_job["metadata"]["name"], "uid": cron_job["metadata"]["uid"] }]);
        self.api.put(&job_path(name), job);
    }

    /// Gives a Job a pod whose container has this state, and a condition that is so many minutes old.
    pub(super) fn set_job(&self, name: &str, state: &Value, condition: Option<(&str, i64)>) {
        let mut job = self.api.get(&job_path(name)).unwrap();
        let condition = condition.map(|(kind, minutes)| json!({ "type": kind, "status": "True", "lastTransitionTime": minutes_ago(minutes) }));
        job["status"] = json!({ "conditions": Vec::from_iter(condition) });
        let mut pod = job["spec"]["template"].clone();
        pod["metadata"]["name"] = json!(name);
        pod["metadata"]["ownerReferences"] =
            json!([{ "apiVersion": "batch/v1", "kind": "Job", "name": name, "uid": job["metadata"]["uid"] }]);
        pod["status"] = json!({ "containerStatuses": [{ "name": "felix", "image": "", "imageID": "", "ready": false, "restartCount": 0, "state": state }] });
        self.api.put(&format!("/api/v1/namespaces/ns/pods/{name}"), pod);
        self.api.put(&job_path(name), job);
    }

    /// A Job of this CronJob has ended so many minutes ago. It is deleted once the operator has seen it.
    async fn run_job(&self, cron_job: &str, minutes: i64, code: i32, message: &str) {
        self.schedule(cron_job, "run", minutes);
        let condition = if code == 0 { "Complete" } else { "Failed" };
        self.set_job("run", &exit(code, message), Some((condition, minutes)));
        self.settle().await;
        self.api.remove(&job_path("run")).unwrap();
        self.settle().await;
    }

    async fn change_backup(&self, fields: Value) {
        self.edit(CLUSTER, "/spec", with_backup(fields));
        self.settle().await;
    }

    pub(super) fn has_job(&self, name: &str) -> bool {
        self.api.get(&job_path(name)).is_some()
    }

    #[track_caller]
    pub(super) fn assert_says(&self, kind: &str, state: &str, words: &str) {
        let message = self.condition(kind).message;
        assert_eq!(self.state(kind), state, "{message}");
        assert!(message.contains(words), "{message}");
    }
}

#[tokio::test]
async fn the_cron_jobs_come_and_go_with_the_field_and_restart_nothing() {
    let lab = lab(&spec());
    lab.settle().await;
    let template = lab.api.get(STATEFUL_SET).unwrap()["spec"]["template"].take();
    let spec_hash =
        || lab.api.get(STATEFUL_SET).unwrap()["metadata"]["annotations"]["felix.dev/spec-hash"].take();
    let before = spec_hash();
    lab.change_backup(json!({
        "secretName": "s3", "serviceAccountAnnotations": { "azure.workload.identity/client-id": "1" }, "caConfigMap": "store",
        "env": [{ "name": "AWS_REGION", "value": "eu-west-1" }], "resources": { "limits": { "memory": "1024Mi" } },
    }))
    .await;
    assert_eq!(lab.api.get(STATEFUL_SET).unwrap()["spec"]["template"], template);
    assert_eq!(
        spec_hash(),
        before,
        "a template of an older operator would be replaced"
    );
    assert_eq!(
        lab.api.get(ACCOUNT).unwrap()["metadata"]["annotations"]["azure.workload.identity/client-id"],
        "1"
    );
    for (cron_job, arguments) in [
        (CRON_JOB, ["backup", "s3://bucket/felix", "--keep=7d"]),
        (VERIFICATION, ["backup", "verify", "s3://bucket/felix"]),
    ] {
        let pod = lab.api.get(cron_job).unwrap()["spec"]["jobTemplate"]["spec"]["template"].take();
        let container = &pod["spec"]["containers"][0];
        assert_eq!(container["args"], json!(arguments));
        assert_eq!(container["envFrom"], json!([{ "secretRef": { "name": "s3" } }]));
        let requests = json!({ "cpu": "50m", "memory": "512Mi" });
        assert_eq!(
            container["resources"],
            json!({ "requests": requests, "limits": { "cpu": "1", "memory": "1Gi" } })
        );
        for (name, value) in [
            ("AWS_REGION", "eu-west-1"),
            ("SSL_CERT_FILE", "/etc/felix/store-ca.crt"),
        ] {
            assert!(
                container["env"]
                    .as_array()
                    .unwrap()
                    .contains(&json!({ "name": name, "value": value }))
            );
        }
        assert_eq!(
            pod["spec"]["volumes"][0]["projected"]["sources"][3]["configMap"],
            json!({ "name": "store", "items": [{ "key": "ca.crt", "path": "store-ca.crt" }] })
        );
        assert_eq!(pod["metadata"]["labels"]["app.kubernetes.io/name"], "felix-cli");
        assert_eq!(pod["metadata"]["labels"]["azure.workload.identity/use"], "true");
    }

    lab.edit(CLUSTER, "/spec", spec());
    lab.settle().await;
    assert_eq!(
        [CRON_JOB, VERIFICATION, ACCOUNT].map(|path| lab.api.get(path)),
        [None, None, None]
    );
    let status = lab.cluster().unwrap().status.unwrap();
    assert!(
        status.backup.is_none()
            && status
                .conditions
                .iter()
                .all(|condition| !condition.kind.starts_with("Back"))
    );
}

#[tokio::test]
async fn no_crash_leaves_a_cron_job_behind() {
    let without = async |lab: &Lab| {
        lab.settle().await;
        lab.edit(CLUSTER, "/spec", spec());
    };
    Lab::survives_every_crash(without, &with_backup(json!({}))).await;
}

#[tokio::test]
async fn the_condition_follows_the_runs_and_outlasts_their_jobs() {
    let lab = backing_up().await;
    assert_eq!(lab.state(KIND), "Unknown NoBackupYet");
    for (minutes, code, output, state) in [
        (70, 0, "", "False Stale"),
        (65, 1, "the bucket is gone", "False Stale"),
        (9, 0, "", "True Recent"),
        (8, 3, "the store does not answer", "False Failed"),
        (7, 0, "another cluster writes to this prefix", "False Warning"),
        (6, 0, "", "True Recent"),
    ] {
        lab.run_job(CRON_JOB, minutes, code, output).await;
        lab.assert_says(KIND, state, output);
    }
    let warnings = lab.take_events("Warning");
    assert!(
        warnings.iter().any(|event| event.starts_with("BackedUpWarning")),
        "{warnings:?}"
    );
    let status = lab.cluster().unwrap().status.unwrap();
    assert_eq!(
        status.last_backup_time,
        status.backup.unwrap().last_run.map(|run| run.time)
    );
}

#[tokio::test]
async fn a_manual_backup_counts_but_only_for_its_url() {
    let lab = backing_up().await;
    let job = job_path("manual");
    let arguments = "/spec/template/spec/containers/0/args";
    lab.schedule(CRON_JOB, "manual", 1);
    lab.edit(&job, "/metadata/ownerReferences", json!([]));
    lab.set_job("manual", &exit(0, ""), Some(("Complete", 1)));
    for (command, state) in [
        (json!(["restore", "s3://bucket/felix"]), "Unknown NoBackupYet"),
        (
            json!(["backup", "list", "s3://bucket/felix"]),
            "Unknown NoBackupYet",
        ),
        (json!(["backup", "s3://bucket/felix", "--json"]), "True Recent"),
    ] {
        lab.edit(&job, arguments, command);
        lab.settle().await;
        assert_eq!(lab.state(KIND), state);
    }
    lab.change_backup(json!({ "url": "s3://bucket/empty" })).await;
    lab.assert_says(KIND, "Unknown NoBackupYet", "s3://bucket/empty");
    assert_eq!(lab.cluster().unwrap().status.unwrap().last_backup_time, None);
    lab.edit(CLUSTER, "/status/backup/scheduledSince", json!(minutes_ago(61)));
    lab.settle().await;
    assert_eq!(lab.state(KIND), "False Stale");
}

#[tokio::test]
async fn a_daily_backup_is_stale_only_when_the_next_is_overdue() {
    let lab = lab(&with_backup(json!({ "schedule": "@daily" })));
    lab.settle().await;
    for (hours, state) in [(26, "False Stale"), (24, "True Recent")] {
        lab.run_job(CRON_JOB, hours * 60, 0, "").await;
        lab.assert_says(KIND, state, "longest pause (24h0m) plus spec.backup.maxAge (1h)");
    }
}

#[tokio::test]
async fn a_suspension_starts_nothing_and_is_not_forgotten() {
    let lab = backing_up().await;
    lab.schedule(CRON_JOB, "waiting", 0);
    lab.edit(CLUSTER, "/status/backup/scheduledSince", json!(minutes_ago(61)));
    lab.change_backup(json!({ "suspend": true })).await;
    for cron_job in [CRON_JOB, VERIFICATION] {
        assert_eq!(lab.api.get(cron_job).unwrap()["spec"]["suspend"], true);
    }
    assert!(!lab.has_job("waiting"));
    assert_eq!(lab.state(KIND), "False Suspended");
    lab.run_job(CRON_JOB, 61, 0, "").await;
    lab.assert_says(KIND, "False Stale", "spec.backup.suspend is true");
}

#[tokio::test]
async fn a_stopped_cluster_says_why_its_backup_is_stale() {
    let lab = backing_up().await;
    lab.run_job(CRON_JOB, 61, 0, "").await;
    let mut stopped = with_backup(json!({}));
    stopped["replicas"] = json!(0);
    lab.edit(CLUSTER, "/spec", stopped);
    lab.settle().await;
    lab.assert_says(KIND, "False Stale", "spec.replicas is 0");
}

#[tokio::test]
async fn a_job_on_a_dead_node_makes_way_and_a_failed_one_keeps_its_log() {
    for cron_job in [CRON_JOB, VERIFICATION] {
        let lab = backing_up().await;
        for (name, condition) in [
            ("running", None),
            ("dead", Some(("FailureTarget", 1))),
            ("failed", Some(("Failed", 2))),
        ] {
            lab.schedule(cron_job, name, 30);
            lab.set_job(name, &json!({ "running": {} }), condition);
        }
        lab.settle().await;
        assert_eq!(
            ["running", "dead", "failed"].map(|name| lab.has_job(name)),
            [true, false, true]
        );
        let kind = if cron_job == CRON_JOB {
            KIND
        } else {
            "BackupVerified"
        };
        lab.assert_says(kind, "False Failed", "Job dead: its pod was deleted");
    }
}

#[tokio::test]
async fn a_job_that_cannot_start_says_why_and_makes_way_for_a_correction() {
    let lab = lab(&with_backup(json!({ "secretName": "typo" })));
    lab.settle().await;
    let waiting = json!({ "waiting": { "reason": "CreateContainerConfigError", "message": "secret \"typo\" not found" } });
    for (name, minutes) in [("blocked", 1), ("old", 11)] {
        lab.schedule(CRON_JOB, name, minutes);
        lab.set_job(name, &waiting, None);
    }
    lab.schedule(CRON_JOB, "running", 1);
    lab.set_job("running", &json!({ "running": {} }), None);
    lab.settle().await;
    lab.assert_says(
        KIND,
        "False Failed",
        "CreateContainerConfigError: secret \"typo\" not found",
    );
    assert!(lab.has_job("blocked") && !lab.has_job("old"));

    lab.edit(CLUSTER, "/spec", with_backup(json!({ "secretName": "s3" })));
    lab.api
        .refuse(&format!("PATCH {CRON_JOB}"), 422, "a bad schedule");
    lab.reconcile().await.unwrap_err();
    assert!(lab.has_job("blocked"), "its successor would be the same");
    lab.api.refuse_no_more();
    lab.settle().await;
    assert!(!lab.has_job("blocked") && lab.has_job("running"));
}

#[tokio::test]
async fn a_verification_has_a_condition_of_its_own() {
    let lab = backing_up().await;
    assert_eq!(lab.state("BackupVerified"), "Unknown NotVerifiedYet");
    for (minutes, code, output, state) in [
        (2, 1, "1 object damaged", "False Failed"),
        (1, 0, "needs --writer", "False Warning"),
        (0, 0, "", "True Intact"),
    ] {
        lab.run_job(VERIFICATION, minutes, code, output).await;
        lab.assert_says("BackupVerified", state, output);
        assert_eq!(lab.state(KIND), "Unknown NoBackupYet");
    }
    lab.change_backup(json!({ "verifySchedule": "never" })).await;
    assert_eq!(lab.api.get(VERIFICATION), None);
}

#[tokio::test]
async fn backups_get_a_new_image_only_once_a_broker_serves_with_it() {
    let model = Model::of(3).await;
    let lab = &model.lab;
    let mut spec = with_backup(json!({}));
    spec["replicas"] = json!(3);
    spec["image"] = json!({ "repository": "registry.example.com/felix-broker", "tag": "new" });
    lab.edit(CLUSTER, "/spec", spec);
    lab.edit(CLUSTER, "/metadata/generation", json!(2));
    lab.settle().await;
    for is_ready in [false, true] {
        start(lab, 0, is_ready);
        lab.settle().await;
        let job = lab.api.get(CRON_JOB).unwrap()["spec"]["jobTemplate"].to_string();
        assert_eq!(job.contains("felix-broker:new"), is_ready);
    }
}
