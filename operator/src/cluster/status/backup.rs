//! Computes `status.lastBackupTime` and the condition BackedUp, which only clusters with `spec.backup` have. Pure.

use felix_crds::{FelixCluster, Finding};
use k8s_openapi::{api::batch::v1::CronJob, jiff::Timestamp};

use crate::cluster::validated::ValidatedCluster;

const BACKED_UP: &str = "BackedUp";
const FAILED: &str = "Failed";

/// When the last good backup has ended.
pub(super) fn last_time(cron_job: Option<&CronJob>) -> Option<Timestamp> {
    Some(cron_job?.status.as_ref()?.last_successful_time.as_ref()?.0)
}

pub(super) fn finding(
    object: &FelixCluster,
    cluster: &ValidatedCluster,
    cron_job: Option<&CronJob>,
    now: &str,
) -> Option<Finding> {
    let max_age = &cluster.backup.as_ref()?.max_age;
    let Some(cron_job) = cron_job else {
        return Some(Finding::no(
            BACKED_UP,
            "NoCronJob",
            "the CronJob cannot be created; condition Ready says why",
        ));
    };
    let last = last_time(Some(cron_job));
    let since = last.or_else(|| Some(cron_job.metadata.creation_timestamp.as_ref()?.0));
    let age = now
        .parse::<Timestamp>()
        .ok()
        .zip(since)
        .map(|(now, since)| now.duration_since(since));
    let is_stale = age
        .zip(max_age.duration().ok())
        .is_some_and(|(age, limit)| age.as_secs() > limit.as_secs().cast_signed());
    let state = last.map_or_else(
        || "no backup has succeeded yet".to_owned(),
        |last| format!("the last good backup is from {last}"),
    );
    let remedy = format!(
        "see the pods with the label app.kubernetes.io/component=backup in namespace {}",
        cluster.names.namespace()
    );
    Some(if is_stale {
        Finding::no(
            BACKED_UP,
            "Stale",
            format!("{state}, and spec.backup.maxAge is {max_age}; {remedy}"),
        )
    } else if has_failed(object, cron_job) {
        Finding::no(
            BACKED_UP,
            FAILED,
            format!("the last run has failed, and {state}; {remedy}"),
        )
    } else if last.is_some() {
        Finding::yes(
            BACKED_UP,
            "Recent",
            format!("the last good backup is at most {max_age} old; status.lastBackupTime has its time"),
        )
    } else {
        Finding::unknown(BACKED_UP, "NoBackupYet", state)
    })
}

/// While a Job runs, the CronJob does not say how the one before has ended. The status does.
fn has_failed(object: &FelixCluster, cron_job: &CronJob) -> bool {
    let (status, last) = (
        cron_job.status.clone().unwrap_or_default(),
        last_time(Some(cron_job)),
    );
    if status.active.is_none_or(|active| active.is_empty()) {
        return status.last_schedule_time.map(|time| time.0) > last;
    }
    object.status.as_ref().is_some_and(|known| {
        let mut conditions = known.conditions.iter();
        known.last_backup_time == last.map(|last| last.to_string())
            && conditions.any(|condition| condition.kind == BACKED_UP && condition.reason == FAILED)
    })
}
