//! Decides whether a FelixCluster that is not ready waits for a person. Pure.

use std::time::Duration;

use felix_crds::{Condition, Reason, StallPolicy};

use super::recovery::RECOVERED;
use crate::runtime::stalled::{Stall, unready};

/// Time for a Secret, a StorageClass or a permission to arrive after the cluster, and for a registry to recover.
const GRACE: Duration = Duration::from_secs(60);

/// Judges the conditions of a cluster. A reason that Ready has borrowed from another condition hides a restart or a scaling, which
/// goes on.
pub(crate) fn stall(conditions: &[Condition], borrows_reason: bool) -> Stall {
    let ready = unready(conditions).filter(|_| !borrows_reason);
    let Some(reason) = ready.and_then(Condition::known_reason) else {
        return Stall::No;
    };
    // Ready has the same reason while a failed restore is repeated.
    let is_recovery_stuck = reason == Reason::RecoveryFailed
        && conditions
            .iter()
            .any(|c| c.kind == RECOVERED && c.has_reason(Reason::Failed));
    match reason.stall_policy() {
        StallPolicy::Final => Stall::Now,
        StallPolicy::Passing if !is_recovery_stuck => Stall::No,
        StallPolicy::Lasting | StallPolicy::Passing => Stall::After(GRACE),
    }
}

#[cfg(test)]
mod tests {
    use felix_crds::{Finding, merge};

    use super::*;

    #[test]
    fn the_table_decides_unless_the_reason_is_borrowed() {
        for (reason, borrows_reason, expected) in [
            (Reason::Invalid, false, Stall::Now),
            (Reason::ApiRefused, false, Stall::After(GRACE)),
            (Reason::ApiRefused, true, Stall::No),
            (Reason::Unschedulable, false, Stall::No),
        ] {
            let conditions = merge(&[], &[Finding::no("Ready", reason, "")], 1, "");
            assert_eq!(stall(&conditions, borrows_reason), expected, "{reason}");
        }
    }
}
