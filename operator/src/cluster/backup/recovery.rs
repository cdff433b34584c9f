//! Decides whether `spec.recovery` is carried out, and when its Job is started or replaced. Pure.
//!
//! Only a new cluster is recovered. The phase is stored on the CA's Secret before any broker starts, and also in the status, so
//! either may be lost. The Secret outlives the FelixCluster, as the volumes do.

use felix_crds::{FelixCluster, Reason, RecoveryPhase};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::{batch::v1::Job, core::v1::PersistentVolumeClaim};
use kube::ResourceExt;

use super::{
    run::{FailureKind, Run, RunState, is_owned_by},
    stuck,
};
use crate::{
    cluster::{
        build,
        observed::Observed,
        state::ClusterState,
        status::READY,
        validated::{Recovery, ValidatedCluster},
        volumes::storage::is_terminating,
    },
    k8s::names::{CLAIM_UID, CLUSTER_ID_LABEL, RECOVERY, START_EMPTY, TEMPLATE_HASH},
};

/// The pause before a Job is repeated that may succeed later.
pub(crate) const RETRY_PAUSE: SignedDuration = SignedDuration::from_secs(30);

/// What the recovery needs next.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum RecoveryStep<'a> {
    Start,
    /// Delete this Job, so that the next reconcile starts another. `felix restore` goes on with the streams that are missing.
    Replace(&'a Job),
}

/// The phase at the start of a reconcile of a cluster with `spec.recovery`.
pub(crate) fn phase(observed: &Observed) -> RecoveryPhase {
    let in_status = observed
        .cluster
        .status
        .as_ref()
        .and_then(|status| status.recovery);
    if in_status == Some(RecoveryPhase::Complete) {
        return RecoveryPhase::Complete;
    }
    // The user may replace the volumes of a stopped or paused cluster with volume snapshots. Meanwhile the cluster can
    // lack all claims and its StatefulSet, although it is not new.
    let spec = &observed.cluster.spec;
    if in_status == Some(RecoveryPhase::Skipped) && (spec.replicas == 0 || spec.paused) {
        return RecoveryPhase::Skipped;
    }
    if is_new(observed) {
        return RecoveryPhase::Pending;
    }
    let on_ca = observed.ca.as_ref().and_then(|ca| ca.annotations().get(RECOVERY));
    let mut phases = [RecoveryPhase::Pending, RecoveryPhase::Complete].into_iter();
    let stored = phases.find(|phase| on_ca.map(String::as_str) == Some(annotation(*phase)));
    stored.or(in_status).unwrap_or(RecoveryPhase::Skipped)
}

/// The value of the annotation on the CA's Secret.
pub(crate) const fn annotation(phase: RecoveryPhase) -> &'static str {
    match phase {
        RecoveryPhase::Pending => "pending",
        RecoveryPhase::Complete => "complete",
        RecoveryPhase::Skipped => "skipped",
    }
}

/// Whether the brokers will begin on empty volumes. Pods and claims that are being deleted do not count, since they linger on dead nodes.
fn is_new(observed: &Observed) -> bool {
    let workload = &observed.workload;
    workload.stateful_set.is_none()
        && workload
            .pods
            .iter()
            .all(|pod| pod.metadata.deletion_timestamp.is_some())
        && !workload.claims.iter().any(|claim| has_data(claim, observed))
}

/// Whether a claim holds data of this cluster. A claim that a user has created never gets the label with the cluster's
/// id. Such a claim has data if the CA's Secret says that the cluster has run on it, or if it is filled from a volume
/// snapshot. That the Secret exists proves nothing, since it may have outlived the former claims.
fn has_data(claim: &PersistentVolumeClaim, observed: &Observed) -> bool {
    if is_terminating(claim) {
        return false;
    }
    if claim.labels().contains_key(CLUSTER_ID_LABEL) {
        return true;
    }
    let Some(ca) = &observed.ca else { return false };
    let is_copy = claim
        .spec
        .as_ref()
        .is_some_and(|spec| spec.data_source.is_some() || spec.data_source_ref.is_some());
    is_copy
        || ca
            .annotations()
            .get(CLAIM_UID)
            .is_some_and(|uid| claim.metadata.uid.as_ref() == Some(uid))
}

/// The uid to store on the CA's Secret: that of the first broker's claim, if a user has created it.
pub(crate) fn user_claim_uid(observed: &Observed) -> Option<String> {
    let claim = observed.workload.claim(&observed.names.claim(0))?;
    if claim.labels().contains_key(CLUSTER_ID_LABEL) {
        return None;
    }
    claim.uid()
}

/// Whether the FelixStreams of a cluster must not create or adopt streams. They also wait until the phase is decided.
pub(crate) fn holds_streams(cluster: &FelixCluster) -> bool {
    let phase = cluster.status.as_ref().and_then(|status| status.recovery);
    cluster.spec.recovery.is_some() && phase.is_none_or(|phase| phase == RecoveryPhase::Pending)
}

/// The Job of the recovery.
pub(crate) fn run<'a>(cluster: &ValidatedCluster, state: &'a ClusterState) -> Option<&'a Run> {
    let mut runs = state.backups.runs.iter();
    runs.find(|run| {
        run.job.name_any() == cluster.names.recovery() && is_owned_by(&run.job, Some(&cluster.owner.uid))
    })
}

/// Whether the user has confirmed an empty start. The annotation names the uid, so a copy of it in Git cannot match a later cluster.
pub(crate) fn may_start_empty(cluster: &FelixCluster) -> bool {
    let confirmed = cluster.annotations().get(START_EMPTY);
    confirmed.is_some() && confirmed == cluster.metadata.uid.as_ref()
}

/// Whether the Job has ended in a way that opens the cluster.
pub(crate) fn is_complete(run: &Run, cluster: &ValidatedCluster, recovery: &Recovery) -> bool {
    match run.state {
        RunState::Succeeded { .. } => is_as_wanted(run, recovery),
        // With other credentials or variables, the same URL may name another store.
        RunState::Failed {
            kind: FailureKind::NoBackup,
            ..
        } => recovery.may_start_empty && !is_outdated(run, cluster, recovery),
        RunState::Failed { .. } | RunState::Starting | RunState::Blocked(_) | RunState::Running => false,
    }
}

/// Whether a new Job would differ from this one in any way.
pub(crate) fn is_outdated(run: &Run, cluster: &ValidatedCluster, recovery: &Recovery) -> bool {
    let wanted = build::backup::recovery(cluster, recovery);
    run.job.annotations().get(TEMPLATE_HASH) != wanted.annotations().get(TEMPLATE_HASH)
}

/// Whether the Job restores what the spec asks for now. Other changes, such as more brokers, are no reason to interrupt it.
fn is_as_wanted(run: &Run, recovery: &Recovery) -> bool {
    run.arguments() == build::backup::recovery_arguments(&recovery.spec)
}

/// The next step, if there is one.
pub(crate) fn next<'a>(
    object: &FelixCluster,
    cluster: &ValidatedCluster,
    state: &'a ClusterState,
    now: Timestamp,
) -> Option<RecoveryStep<'a>> {
    if !cluster.is_recovering() {
        return None;
    }
    let recovery = cluster.recovery.as_ref()?;
    let Some(run) = run(cluster, state) else {
        // A killed Job leaves an unfinished restore, which holds up a drain. So the next Job cannot wait for the
        // cluster to become ready.
        let may_start = waits_only_for_it(object) || state.reports.unfinished_restore().is_some();
        return (may_start && state.reports.too_old().is_none()).then_some(RecoveryStep::Start);
    };
    let is_outdated = is_outdated(run, cluster, recovery);
    let is_replaced = match &run.state {
        RunState::Starting | RunState::Blocked(_) => is_outdated || stuck::never_starts(run, now),
        RunState::Failed { time, kind, .. } => {
            is_outdated || (*kind == FailureKind::Transient && now.duration_since(*time) >= RETRY_PAUSE)
        }
        RunState::Running | RunState::Succeeded { .. } => !is_as_wanted(run, recovery),
    };
    is_replaced.then_some(RecoveryStep::Replace(&run.job))
}

/// Whether the cluster would be ready but for the recovery. Before that, streams would get no shards on a broker that has not joined,
/// and lose their access rules in a cluster that checks no tokens yet.
fn waits_only_for_it(object: &FelixCluster) -> bool {
    let mut conditions = object.status.iter().flat_map(|status| &status.conditions);
    conditions.any(|c| {
        c.kind == READY
            && c.has_reason(Reason::Recovering)
            && Some(c.observed_generation) == object.metadata.generation
    })
}
