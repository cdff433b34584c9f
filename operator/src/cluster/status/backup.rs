//! Computes what the status says of `spec.backup`: the last runs, and the conditions BackedUp and BackupVerified. Pure.
//!
//! Scheduled and manual Jobs count alike, if they have the present URL. The status keeps their results, because Jobs are deleted.

use std::time::Duration;

use felix_crds::{BackupSpec, BackupStatus, FelixCluster, Finding, NEVER, Reason, RunStatus};
use jiff::Timestamp;
use kube::ResourceExt;

use crate::{
    cluster::{
        backup::{
            Backups,
            run::{Run, RunState},
        },
        validated::ValidatedCluster,
    },
    cron::longest_pause,
    runtime::status::time_stamp,
};

const BACKED_UP: &str = "BackedUp";
const BACKUP_VERIFIED: &str = "BackupVerified";

/// The fields of the status.
pub(super) struct Record {
    /// When the last good backup has ended.
    pub(super) last_time: Option<String>,
    pub(super) runs: BackupStatus,
}

/// Adds what the Jobs say to what the status has known. `None`: the cluster has no `spec.backup`.
pub(super) fn record(
    object: &FelixCluster,
    cluster: &ValidatedCluster,
    backups: &Backups,
    now: &str,
) -> Option<Record> {
    let spec = &cluster.backup.as_ref()?.spec;
    let url = spec.store.url.as_str();
    let mut record = known(object, url);
    if spec.suspend || cluster.is_recovering() {
        record.runs.scheduled_since = None;
    } else {
        record.runs.scheduled_since.get_or_insert_with(|| now.to_owned());
    }
    // A manual Job has no owner, so it may be that of an earlier FelixCluster of this name.
    let began = object.creation_timestamp().map(|time| time.0);
    for run in backups.runs.iter().filter(|run| Some(run.created) >= began) {
        let Some(result) = result(run) else { continue };
        if run.runs(&["backup", url]) {
            if result.succeeded {
                record.last_time = record.last_time.max(Some(result.time.clone()));
            }
            keep_newer(&mut record.runs.last_run, result);
        } else if run.runs(&["backup", "verify", url]) {
            keep_newer(&mut record.runs.last_verification, result);
        }
    }
    Some(record)
}

fn known(object: &FelixCluster, url: &str) -> Record {
    if let Some(status) = &object.status
        && let Some(runs) = &status.backup
        && runs.url == url
    {
        return Record {
            last_time: status.last_backup_time.clone(),
            runs: runs.clone(),
        };
    }
    let runs = BackupStatus {
        url: url.to_owned(),
        ..BackupStatus::default()
    };
    Record {
        last_time: None,
        runs,
    }
}

fn result(run: &Run) -> Option<RunStatus> {
    let (time, succeeded, message) = match &run.state {
        RunState::Starting | RunState::Running => return None,
        RunState::Blocked(why) => (run.created, false, Some(why.clone())),
        RunState::Failed { time, why, .. } => (*time, false, Some(why.clone())),
        RunState::Succeeded { time, warning } => (*time, true, warning.clone()),
    };
    Some(RunStatus {
        time: time_stamp(time),
        succeeded,
        message,
    })
}

/// The times have one format, so they sort as texts. Within one second a failure counts as the newer, whatever the order of the Jobs.
fn keep_newer(known: &mut Option<RunStatus>, new: RunStatus) {
    if known
        .as_ref()
        .is_none_or(|known| (&known.time, !known.succeeded) <= (&new.time, !new.succeeded))
    {
        *known = Some(new);
    }
}

/// The conditions of a cluster with `spec.backup`.
pub(super) fn findings(
    object: &FelixCluster,
    cluster: &ValidatedCluster,
    backups: &Backups,
    now: &str,
) -> Vec<Finding> {
    let (Some(wanted), Some(record)) = (&cluster.backup, record(object, cluster, backups, now)) else {
        return Vec::new();
    };
    let backed_up = if backups.cron_job.is_none() {
        Finding::no(
            BACKED_UP,
            Reason::NoCronJob,
            "the CronJob cannot be created; condition Ready says why",
        )
    } else if cluster.is_recovering() {
        Finding::no(
            BACKED_UP,
            Reason::Recovering,
            "backups begin when the recovery is complete",
        )
    } else {
        backed_up(cluster, &wanted.spec, &record, now)
    };
    let mut findings = vec![backed_up];
    findings.extend(verified(&wanted.spec, &record.runs));
    findings
}

fn backed_up(cluster: &ValidatedCluster, spec: &BackupSpec, record: &Record, now: &str) -> Finding {
    let (max_age, limit) = max_age(spec);
    let state = match &record.last_time {
        Some(last) => format!("the last good backup is from {last}"),
        None => format!("no backup to {} has succeeded yet", spec.store.url),
    };
    let last_run = record.runs.last_run.as_ref();
    let message = last_run
        .and_then(|run| run.message.as_deref())
        .unwrap_or_default();
    let has_failed = last_run.is_some_and(|run| !run.succeeded);
    // A cluster for a recovery drill has never had a backup and has none scheduled, so it does not become stale. A
    // cluster whose backups were suspended later does.
    let since = record.last_time.as_ref().or(record.runs.scheduled_since.as_ref());
    if since
        .and_then(|since| age(since, now))
        .is_some_and(|age| age > max_age)
    {
        let cause = if spec.suspend {
            "spec.backup.suspend is true".to_owned()
        } else if cluster.replicas == 0 {
            "No backup runs while spec.replicas is 0".to_owned()
        } else if has_failed {
            format!("The last run has failed. {message}")
        } else {
            "No later run has ended; see the CronJob's events, and the Jobs with the label app.kubernetes.io/component=backup".to_owned()
        };
        Finding::no(
            BACKED_UP,
            Reason::Stale,
            format!("{state}, and the limit is {limit}. {cause}"),
        )
    } else if spec.suspend {
        Finding::no(
            BACKED_UP,
            Reason::Suspended,
            format!("spec.backup.suspend is true; {state}"),
        )
    } else if has_failed {
        Finding::no(
            BACKED_UP,
            Reason::Failed,
            format!("the last run has failed, and {state}. {message}"),
        )
    } else if record.last_time.is_none() {
        Finding::unknown(BACKED_UP, Reason::NoBackupYet, state)
    } else if message.is_empty() {
        let message = format!("the last good backup is within {limit}; status.lastBackupTime has its time");
        Finding::yes(BACKED_UP, Reason::Recent, message)
    } else {
        Finding::no(
            BACKED_UP,
            Reason::Warning,
            format!("the last run has succeeded, but it warns: {message}"),
        )
    }
}

/// The age at which a backup is stale, and its description. The schedule's longest pause is added if it reaches
/// `maxAge`. Otherwise `@daily` would be stale for 23 hours a day by default.
fn max_age(spec: &BackupSpec) -> (Duration, String) {
    let max_age = spec.max_age.duration().unwrap_or(Duration::MAX);
    let text = format!("spec.backup.maxAge ({})", spec.max_age);
    match longest_pause(&spec.schedule) {
        Some(pause) if pause >= max_age => {
            let minutes = pause.as_secs() / 60;
            let text = format!(
                "the schedule's longest pause ({}h{}m) plus {text}",
                minutes / 60,
                minutes % 60
            );
            (max_age.saturating_add(pause), text)
        }
        _ => (max_age, text),
    }
}

fn age(since: &str, now: &str) -> Option<Duration> {
    let age = now.parse::<Timestamp>().ok()?.duration_since(since.parse().ok()?);
    age.try_into().ok()
}

fn verified(spec: &BackupSpec, runs: &BackupStatus) -> Option<Finding> {
    let Some(last) = &runs.last_verification else {
        let message = "no verification has ended yet; `kubectl felix backup verify` runs one now";
        return (spec.verify_schedule.trim() != NEVER)
            .then(|| Finding::unknown(BACKUP_VERIFIED, Reason::NotVerifiedYet, message));
    };
    Some(if last.succeeded {
        let intact = format!("all backups were read and found intact at {}", last.time);
        match &last.message {
            Some(warning) => {
                let message = format!(
                    "{intact}, but with a warning; remove its cause, and then run `kubectl felix backup verify`: {warning}"
                );
                Finding::no(BACKUP_VERIFIED, Reason::Warning, message)
            }
            None => Finding::yes(BACKUP_VERIFIED, Reason::Intact, intact),
        }
    } else {
        let message = format!(
            "the verification of {} has failed; remove the cause, and then run `kubectl felix backup verify`. {}",
            last.time,
            last.message.as_deref().unwrap_or_default()
        );
        Finding::no(BACKUP_VERIFIED, Reason::Failed, message)
    })
}
