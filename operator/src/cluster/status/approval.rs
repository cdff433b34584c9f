//! Lets the conditions say that a restart waits for its approval. Pure.
//!
//! A cluster that serves stays ready meanwhile. The wait is intended and may take days, so neither Helm, Flux nor an alert should
//! take it for a failure.

use felix_crds::{ConditionStatus, Finding, Reason, StallPolicy};

use super::{PROGRESSING, READY, health::AVAILABLE};
use crate::{
    cluster::{build::has_peers, restarts::approval::Pending, validated::ValidatedCluster},
    k8s::names::APPROVED_REVISION,
};

/// Adds the waiting restart to the findings.
pub(super) fn report(findings: &mut [Finding], cluster: &ValidatedCluster, pending: &Pending<'_>) {
    let name = cluster.names.cluster();
    let namespace = cluster.names.namespace();
    let message = format!(
        "a restart of the brokers waits for your approval. It changes: {}. Approve it with `kubectl felix restart`, or: kubectl annotate \
         felixcluster {name} --namespace {namespace} --overwrite {APPROVED_REVISION}={}",
        pending.changes(),
        pending.revision
    );
    // New brokers cannot join a single one before it has restarted.
    let holds_scaling = cluster.has_peers() && !has_peers(pending.pod.spec.as_ref());
    for finding in findings {
        let is_replaced = match (finding.kind, finding.reason) {
            (READY, Reason::Serving) | (PROGRESSING, Reason::Settled | Reason::PendingRestart) => true,
            (READY | PROGRESSING, reason) if holds_scaling => reason.stall_policy() == StallPolicy::Passing,
            (PROGRESSING, _) => false,
            (READY | AVAILABLE, _) => continue,
            (_, Reason::Restarting) => {
                finding.reason = Reason::AwaitingApproval;
                finding.message += ". That restart waits for your approval; see condition Progressing";
                continue;
            }
            _ => continue,
        };
        if is_replaced {
            finding.reason = Reason::AwaitingApproval;
            finding.message.clone_from(&message);
            if finding.kind == PROGRESSING {
                finding.status = ConditionStatus::False;
            }
        } else {
            finding.message += &format!(". Also, {message}");
        }
    }
}
