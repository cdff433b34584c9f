//! Computes `status.recovery` and the condition Recovered, and makes the other conditions say that the cluster waits for it. Pure.

use felix_crds::{ConditionStatus, Finding, RecoveryPhase};

use super::{PROGRESSING, READY, RECOVERING, health::AVAILABLE};
use crate::cluster::{
    backup::{
        recovery::{self, RETRY_PAUSE},
        run::RunState,
    },
    state::ClusterState,
    validated::{Recovery, ValidatedCluster},
};

const RECOVERED: &str = "Recovered";

/// The phase to store. The next reconcile then opens the Services and resumes the backups.
pub(super) fn phase(cluster: &ValidatedCluster, state: &ClusterState) -> Option<RecoveryPhase> {
    let wanted = cluster.recovery.as_ref()?;
    let has_succeeded = recovery::run(cluster, state).is_some_and(|run| {
        matches!(run.state, RunState::Succeeded { .. }) && recovery::is_as_wanted(run, wanted)
    });
    Some(if has_succeeded {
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
            "Skipped",
            "nothing was restored, because the cluster or its volumes existed before spec.recovery. `kubectl felix restore` brings streams into a running cluster",
        ),
    };
    if cluster.is_recovering() {
        let message = format!(
            "clients, FelixStreams and backups wait for spec.recovery: {}",
            recovered.message
        );
        for finding in findings.iter_mut() {
            if finding.kind == READY && finding.status == ConditionStatus::True {
                *finding = Finding::no(READY, RECOVERING, &message);
            } else if finding.kind == AVAILABLE && finding.reason == "Healthy" {
                *finding = Finding::no(
                    AVAILABLE,
                    RECOVERING,
                    "the brokers run, but their Services route no client to them until the recovery is complete",
                );
            } else if finding.kind == PROGRESSING && finding.reason == "Settled" {
                *finding = Finding::yes(PROGRESSING, RECOVERING, "see condition Recovered");
            }
        }
    }
    findings.push(recovered);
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
    if let Some(run) = recovery::run(cluster, state) {
        sentences.push(format!(
            "The log of Job {} says what it has restored",
            cluster.names.recovery()
        ));
        if let RunState::Succeeded {
            warning: Some(warning),
            ..
        } = &run.state
        {
            sentences.push(format!("It has left out or changed something: {warning}"));
        }
    }
    Finding::yes(RECOVERED, "Complete", sentences.join(". "))
}

fn pending(cluster: &ValidatedCluster, wanted: &Recovery, state: &ClusterState) -> Finding {
    let job = cluster.names.recovery();
    let Some(run) = recovery::run(cluster, state) else {
        return match recovery::too_old(wanted, state) {
            Some(version) => {
                let message = format!(
                    "spec.recovery.writer needs brokers of 0.5.0, and these have {version}; change spec.image"
                );
                Finding::no(RECOVERED, "BrokerTooOld", message)
            }
            None => Finding::no(
                RECOVERED,
                "WaitingForBrokers",
                "the restore begins when all brokers serve as the spec says",
            ),
        };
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
            Finding::no(RECOVERED, "Restoring", message)
        }
        RunState::Blocked(why) => Finding::no(RECOVERED, "Failed", why),
        RunState::Failed {
            why, is_final: false, ..
        } => {
            let message = format!("the restore is repeated after {} s. {why}", RETRY_PAUSE.as_secs());
            Finding::no(RECOVERED, "Retrying", message)
        }
        RunState::Failed {
            why, is_final: true, ..
        } => {
            let message = format!(
                "the restore has failed. It is repeated when you change spec.recovery, whose fields stand for the flags of `felix restore`, or \
                 delete the Job. {why}"
            );
            Finding::no(RECOVERED, "Failed", message)
        }
    }
}
