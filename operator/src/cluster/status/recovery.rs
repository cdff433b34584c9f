//! Computes `status.recovery` and the condition Recovered, and makes the other conditions say that the cluster waits for it. Pure.

use felix_crds::{ConditionStatus, FelixCluster, Finding, Reason, RecoveryPhase};

use super::{PROGRESSING, READY, health::AVAILABLE};
use crate::{
    cluster::{
        backup::{
            recovery::{self, RETRY_PAUSE},
            run::{FailureKind, RunState},
        },
        state::ClusterState,
        validated::{Recovery, ValidatedCluster},
    },
    k8s::names::START_EMPTY,
};

pub(super) const RECOVERED: &str = "Recovered";

/// The phase to store. The next reconcile then opens the Services and resumes the backups.
pub(super) fn phase(cluster: &ValidatedCluster, state: &ClusterState) -> Option<RecoveryPhase> {
    let wanted = cluster.recovery.as_ref()?;
    let is_complete =
        recovery::run(cluster, state).is_some_and(|run| recovery::is_complete(run, cluster, wanted));
    Some(if is_complete {
        RecoveryPhase::Complete
    } else {
        wanted.phase
    })
}

/// Adds the condition Recovered. While it is False, so are Ready and Available.
pub(super) fn add(findings: &mut Vec<Finding>, cluster: &ValidatedCluster, state: &ClusterState) {
    let Some(wanted) = &cluster.recovery else { return };
    let recovered = match wanted.phase {
        RecoveryPhase::Pending => pending(cluster, wanted, state),
        RecoveryPhase::Complete => complete(cluster, wanted, state),
        RecoveryPhase::Skipped => Finding::unknown(
            RECOVERED,
            Reason::Skipped,
            "nothing was restored, because the cluster or its volumes existed before spec.recovery. `kubectl felix restore` brings streams into a running cluster",
        ),
    };
    if cluster.is_recovering() {
        let message = format!(
            "clients, FelixStreams and backups wait for spec.recovery: {}",
            recovered.message
        );
        let reason = if recovered.reason == Reason::NoBackup {
            Reason::NoBackup
        } else if matches!(recovered.reason, Reason::Failed | Reason::Retrying) {
            Reason::RecoveryFailed
        } else {
            Reason::Recovering
        };
        for finding in findings.iter_mut() {
            if finding.kind == READY && finding.status == ConditionStatus::True {
                *finding = Finding::no(READY, reason, &message);
            } else if finding.kind == AVAILABLE {
                close(finding);
            } else if finding.kind == PROGRESSING && finding.reason == Reason::Settled {
                *finding = Finding::yes(PROGRESSING, Reason::Recovering, "see condition Recovered");
            }
        }
    }
    findings.push(recovered);
}

/// Whether the stored status says that the cluster is closed for its recovery.
pub(super) fn was_pending(object: &FelixCluster) -> bool {
    object.status.as_ref().and_then(|status| status.recovery) == Some(RecoveryPhase::Pending)
}

/// Makes Available False. Any reason but Healthy stays, because the next reconcile tells a start from a failure by it.
pub(super) fn close(available: &mut Finding) {
    if available.reason == Reason::Healthy {
        *available = Finding::no(
            AVAILABLE,
            Reason::Recovering,
            "the brokers run, but their Services route no client to them until the recovery is complete",
        );
    } else if available.status == ConditionStatus::True {
        available.status = ConditionStatus::False;
        available.message += "; the Services route no client to them until the recovery is complete";
    }
}

fn complete(cluster: &ValidatedCluster, wanted: &Recovery, state: &ClusterState) -> Finding {
    let mut sentences = vec!["the recovery is complete, and does not run again".to_owned()];
    let spec = &wanted.spec;
    let choices = [
        ("until", spec.until.is_some()),
        ("writer", spec.writer.is_some()),
        ("retentionAge", spec.retention_age.is_some()),
        ("skipDamaged", spec.skip_damaged),
    ];
    let chosen = Vec::from_iter(
        choices
            .iter()
            .filter(|(_, is_set)| *is_set)
            .map(|(field, _)| *field),
    );
    if !chosen.is_empty() {
        sentences.push(format!(
            "Remove {} from spec.recovery, or it also applies to the recovery from the next disaster",
            chosen.join(" and ")
        ));
    }
    sentences.extend(note_on_urls(cluster, wanted));
    match recovery::run(cluster, state).map(|run| &run.state) {
        Some(RunState::Succeeded { warning, .. }) => {
            let job = cluster.names.recovery();
            sentences.push(format!("The log of Job {job} says what it has restored"));
            if let Some(warning) = warning {
                sentences.push(format!("It has left out or changed something: {warning}"));
            }
        }
        Some(RunState::Failed {
            kind: FailureKind::NoBackup,
            ..
        }) => {
            sentences.push("There was no backup, and the cluster has started empty as confirmed".to_owned());
        }
        Some(_) | None => {}
    }
    Finding::yes(RECOVERED, Reason::Complete, sentences.join(". "))
}

/// A typo in one of the two URLs would otherwise show only after a disaster.
fn note_on_urls(cluster: &ValidatedCluster, wanted: &Recovery) -> Option<String> {
    let written = &cluster.backup.as_ref()?.spec.store.url;
    (written.trim_end_matches('/') != wanted.spec.store.url.trim_end_matches('/')).then(|| {
        format!("The backups of this cluster go to {written}, which spec.recovery.url does not name")
    })
}

fn no_backup(cluster: &ValidatedCluster, wanted: &Recovery) -> Finding {
    let names = &cluster.names;
    let mut sentences = vec![format!("{} has no stream to restore", wanted.spec.store.url)];
    sentences.extend(note_on_urls(cluster, wanted));
    sentences.push(format!(
        "After a disaster, correct spec.recovery, or correct its Secret and delete Job {}",
        names.recovery()
    ));
    sentences.push(format!(
        "If this cluster is new, confirm that with `kubectl felix start-empty --cluster {} --namespace {}`, or with the annotation {START_EMPTY}={}",
        names.cluster(), names.namespace(), cluster.owner.uid
    ));
    Finding::no(RECOVERED, Reason::NoBackup, sentences.join(". "))
}

fn pending(cluster: &ValidatedCluster, wanted: &Recovery, state: &ClusterState) -> Finding {
    let job = cluster.names.recovery();
    let Some(run) = recovery::run(cluster, state) else {
        return Finding::no(
            RECOVERED,
            Reason::WaitingForBrokers,
            "the restore begins when all brokers serve as the spec says",
        );
    };
    match &run.state {
        RunState::Starting | RunState::Running | RunState::Succeeded { .. } => {
            let message = format!(
                "Job {job} restores the streams of {}. Restored so far: {}. `kubectl logs --follow job/{job}` shows more",
                wanted.spec.store.url,
                state
                    .reports
                    .streams
                    .as_ref()
                    .map_or(0, |list| list.streams.len())
            );
            Finding::no(RECOVERED, Reason::Restoring, message)
        }
        RunState::Blocked(why) => Finding::no(RECOVERED, Reason::Failed, why),
        // Nobody may confirm an empty start by what was found in another store.
        RunState::Failed { .. } if recovery::is_outdated(run, cluster, wanted) => Finding::no(
            RECOVERED,
            Reason::Restoring,
            format!("Job {job} is replaced, because the spec has changed"),
        ),
        RunState::Failed {
            kind: FailureKind::NoBackup,
            ..
        } => no_backup(cluster, wanted),
        RunState::Failed {
            why,
            kind: FailureKind::Transient,
            ..
        } => {
            let message = format!("the restore is repeated after {} s. {why}", RETRY_PAUSE.as_secs());
            Finding::no(RECOVERED, Reason::Retrying, message)
        }
        RunState::Failed {
            why,
            kind: FailureKind::Final,
            ..
        } => {
            let message = format!(
                "the restore has failed. It is repeated when you change spec.recovery, whose fields stand for the flags of `felix restore`, or \
                 delete the Job. {why}"
            );
            Finding::no(RECOVERED, Reason::Failed, message)
        }
    }
}
