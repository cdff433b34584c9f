//! `spec.backup` in whole reconciles: the CronJob, its right to read, and what the status says of its runs.

use k8s_openapi::jiff::{SignedDuration, Timestamp};

use super::*;

const KIND: &str = "BackedUp";
const CRON_JOB: &str = "/apis/batch/v1/namespaces/ns/cronjobs/demo-backup";
const ACCOUNT: &str = "/api/v1/namespaces/ns/serviceaccounts/demo-backup";

fn with_backup() -> Value {
    let mut spec = spec();
    spec["backup"] = json!({ "url": "s3://bucket/felix", "secretName": "s3", "serviceAccountAnnotations": { "role": "backup" } });
    spec
}

fn minutes_ago(minutes: i64) -> String {
    format!("{:.0}", Timestamp::now() - SignedDuration::from_mins(minutes))
}

#[tokio::test]
async fn the_cron_job_comes_and_goes_with_the_field_and_restarts_nothing() {
    let lab = lab(&spec());
    lab.settle().await;
    let template = lab.api.get(STATEFUL_SET).unwrap()["spec"]["template"].take();
    lab.edit(CLUSTER, "/spec", with_backup());
    lab.settle().await;
    assert_eq!(lab.api.get(STATEFUL_SET).unwrap()["spec"]["template"], template);
    assert_eq!(
        lab.api.get(ACCOUNT).unwrap()["metadata"]["annotations"]["role"],
        "backup"
    );
    let pod = lab.api.get(CRON_JOB).unwrap()["spec"]["jobTemplate"]["spec"]["template"].take();
    let container = &pod["spec"]["containers"][0];
    assert_eq!(
        container["args"],
        json!(["backup", "s3://bucket/felix", "--keep=7d"])
    );
    assert_eq!(container["envFrom"], json!([{ "secretRef": { "name": "s3" } }]));
    assert_eq!(pod["metadata"]["labels"]["app.kubernetes.io/name"], "felix-cli");

    lab.edit(CLUSTER, "/spec", spec());
    lab.settle().await;
    assert_eq!((lab.api.get(CRON_JOB), lab.api.get(ACCOUNT)), (None, None));
    let conditions = lab.cluster().unwrap().status.unwrap().conditions;
    assert!(conditions.iter().all(|condition| condition.kind != KIND));
}

#[tokio::test]
async fn no_crash_leaves_a_cron_job_behind() {
    let without = async |lab: &Lab| {
        lab.settle().await;
        lab.edit(CLUSTER, "/spec", spec());
    };
    Lab::survives_every_crash(without, &with_backup()).await;
}

#[tokio::test]
async fn the_condition_follows_the_runs() {
    let lab = lab(&with_backup());
    lab.settle().await;
    assert_eq!(lab.state(KIND), "Unknown NoBackupYet");
    let [recent, before, old] = [1, 6, 61].map(minutes_ago);
    for (scheduled, succeeded, is_active, expected) in [
        (&before, &before, false, "True Recent"),
        (&recent, &before, true, "True Recent"),
        (&recent, &before, false, "False Failed"),
        (&recent, &before, true, "False Failed"),
        (&recent, &recent, true, "True Recent"),
        (&recent, &old, false, "False Stale"),
    ] {
        let mut cron_job = lab.api.get(CRON_JOB).unwrap();
        let active = Vec::from_iter(is_active.then(|| json!({ "name": "job" })));
        cron_job["status"] =
            json!({ "lastScheduleTime": scheduled, "lastSuccessfulTime": succeeded, "active": active });
        lab.api.put(CRON_JOB, cron_job);
        lab.settle().await;
        assert_eq!(lab.state(KIND), expected);
        assert_eq!(
            lab.cluster().unwrap().status.unwrap().last_backup_time.as_ref(),
            Some(succeeded)
        );
    }
}
