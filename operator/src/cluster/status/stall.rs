//! Decides whether a FelixCluster that is not ready waits for a person. Pure.

use std::time::Duration;

use felix_crds::Condition;

use super::{
    RECOVERING, STOPPED,
    recovery::{NO_BACKUP, RECOVERED, RECOVERY_FAILED},
};
use crate::{
    k8s::events::SEE_CONDITION,
    runtime::stalled::{Stall, unready},
};

/// Time for a Secret, a StorageClass or a permission to arrive after the cluster, and for a registry to recover.
const GRACE: Duration = Duration::from_secs(60);

/// Reasons of Ready that only a change of this FelixCluster ends.
const FINAL: [&str; 4] = ["Invalid", NO_BACKUP, "Paused", STOPPED];

/// Reasons of Ready that neither the operator nor Kubernetes ends. A missing node or volume is not among them, because an
/// autoscaler or a provisioner may take any time.
const LASTING: [&str; 29] = [
    "ApiRefused",
    "BrokerTooOld",
    "CaMissing",
    "CertificateExpired",
    "ContainerWaiting",
    "CrashLoop",
    "ForeignClaim",
    "HoldTooOld",
    "ImagePull",
    "KeysUnreadable",
    "ListedAsLost",
    "Lost",
    "ManagedCertificateExpired",
    "NameTaken",
    "NoClaim",
    "NoPod",
    "PasswordInvalid",
    "PasswordMissing",
    "PasswordUnreadable",
    "RulesRefused",
    "TeamsNotEnabled",
    "TeamsRefused",
    "TooFewReplicas",
    "TooManyTeams",
    "UnevenZones",
    "UnknownStorageClass",
    "VolumeLost",
    "VolumeRefused",
    "VolumesEmpty",
];

/// Judges the conditions of a cluster.
pub(crate) fn stall(conditions: &[Condition]) -> Stall {
    // A reason that Ready has taken from another condition hides a restart or a scaling, which goes on.
    let Some(ready) = unready(conditions).filter(|ready| !ready.message.contains(SEE_CONDITION)) else {
        return Stall::No;
    };
    let reason = ready.reason.as_str();
    let is_recovery_stuck = [RECOVERING, RECOVERY_FAILED].contains(&reason)
        && conditions
            .iter()
            .any(|c| c.kind == RECOVERED && c.reason == "Failed");
    if FINAL.contains(&reason) {
        Stall::Now
    } else if is_recovery_stuck || LASTING.contains(&reason) {
        Stall::After(GRACE)
    } else {
        Stall::No
    }
}
