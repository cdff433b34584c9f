//! Keeps a cluster from being ready while its brokers lack the teams of its spec, which cannot use it then. Pure.

use felix_crds::{ConditionStatus, Finding};

use super::READY;
use crate::cluster::teams::TEAMS_APPLIED;

/// Comes after the recovery's findings, because the restore waits for every other reason of Ready.
pub(super) fn correct(findings: &mut [Finding]) {
    let lacking = findings
        .iter()
        .find(|finding| finding.kind == TEAMS_APPLIED && finding.status == ConditionStatus::False);
    let Some(lacking) = lacking.cloned() else { return };
    for finding in findings {
        if finding.kind == READY && finding.status == ConditionStatus::True {
            *finding = Finding::no(READY, lacking.reason, &lacking.message);
        }
    }
}
