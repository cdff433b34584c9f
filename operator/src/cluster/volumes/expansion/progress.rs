//! Reads from a claim how far its storage has come with a larger size that was requested. Pure.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, PersistentVolumeClaimCondition};

use super::request_of_operator;

/// The condition of a claim whose disk has been expanded, but whose file system has not.
const FILE_SYSTEM_PENDING: &str = "FileSystemResizePending";
/// A kubelet that can expand a mounted file system does so at the next sync of the pod, which is well within this time.
const ONLINE_RESIZE: SignedDuration = SignedDuration::from_mins(3);
/// A StorageClass may allow expansions that no driver carries out. Only the time shows that.
const USUAL_EXPANSION: SignedDuration = SignedDuration::from_mins(30);

/// The state of an expansion that has not ended.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Expansion {
    Running,
    /// The file system is expanded when the volume is mounted again.
    NeedsRestart,
    /// It makes no progress, for this reason.
    Failed(String),
}

impl Expansion {
    pub(crate) fn of(claim: &PersistentVolumeClaim, now: Timestamp) -> Self {
        if let Some(pending) = condition(claim, FILE_SYSTEM_PENDING) {
            let since = pending.last_transition_time.as_ref().map_or(now, |time| time.0);
            return match condition(claim, "NodeResizeError") {
                Some(error) if is_refused_while_mounted(error) => Self::NeedsRestart,
                Some(error) => Self::reported(error),
                None if now.duration_since(since) > ONLINE_RESIZE => Self::NeedsRestart,
                None => Self::Running,
            };
        }
        if let Some(error) = condition(claim, "ControllerResizeError") {
            return Self::reported(error);
        }
        let requested_at = request_of_operator(claim).and_then(|entry| entry.time.as_ref());
        if requested_at.is_some_and(|time| now.duration_since(time.0) > USUAL_EXPANSION) {
            return Self::Failed(format!(
                "its storage has not expanded it within {USUAL_EXPANSION:#}; the claim's events may say why"
            ));
        }
        Self::Running
    }

    fn reported(error: &PersistentVolumeClaimCondition) -> Self {
        Self::Failed(format!(
            "its storage reports: {:.500}",
            error.message.as_ref().unwrap_or(&error.type_)
        ))
    }
}

/// A CSI driver that cannot expand a mounted file system answers with this gRPC code, which the kubelet quotes.
fn is_refused_while_mounted(error: &PersistentVolumeClaimCondition) -> bool {
    let message = error.message.as_deref().unwrap_or_default();
    message.contains("code = FailedPrecondition")
}

/// Whether a restart of the claim's pod gives it more space.
pub(crate) fn expands_at_restart(claim: &PersistentVolumeClaim) -> bool {
    condition(claim, FILE_SYSTEM_PENDING).is_some()
}

fn condition<'a>(claim: &'a PersistentVolumeClaim, kind: &str) -> Option<&'a PersistentVolumeClaimCondition> {
    let mut conditions = claim.status.as_ref()?.conditions.iter().flatten();
    conditions.find(|condition| condition.type_ == kind && condition.status == "True")
}
