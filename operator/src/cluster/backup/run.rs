//! Reads from a Job and its pod what it does, how far it is, and why it has failed. Pure.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::{
    batch::v1::{Job, JobCondition},
    core::v1::{ContainerStateTerminated, ContainerStatus, Pod},
};
use kube::{Resource, ResourceExt};

use crate::k8s::{
    jobs::{condition, container, evicted, has_ended, since, terminated},
    names::CLI_CONTAINER,
};

/// A pod may take this long to get a node, its image and its volumes before that counts as a failure.
const USUAL_START: SignedDuration = SignedDuration::from_mins(2);
/// How much of the end of a pod's output is reported. The advice must fit into the same condition.
const MAX_OUTPUT_BYTES: usize = 1300;
/// The exit codes with which `felix` says that it would fail again.
const FINAL_CODES: [i32; 2] = [1, 2];
/// The exit code with which `felix restore` says that it has read the store, and found nothing to restore.
const NO_BACKUP_CODE: i32 = 5;

/// One Job of `felix`.
#[derive(Clone, Debug)]
pub(crate) struct Run {
    pub(crate) job: Job,
    pub(crate) created: Timestamp,
    pub(crate) state: RunState,
}

/// How far a Job is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RunState {
    Starting,
    /// Its pod does not start, for this reason.
    Blocked(String),
    Running,
    Succeeded {
        time: Timestamp,
        warning: Option<String>,
    },
    Failed {
        time: Timestamp,
        why: String,
        kind: FailureKind,
    },
}

/// What the exit code of a failed Job says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FailureKind {
    /// The same command may succeed later.
    Transient,
    /// It would fail again.
    Final,
    /// The store was read, and has nothing to restore.
    NoBackup,
}

impl FailureKind {
    fn of(end: &ContainerStateTerminated) -> Self {
        match end.exit_code {
            NO_BACKUP_CODE => Self::NoBackup,
            code if FINAL_CODES.contains(&code) => Self::Final,
            _ => Self::Transient,
        }
    }
}

impl Run {
    /// `pods` may also have those of other Jobs. `None`: the Job is being deleted.
    pub(crate) fn of(job: Job, pods: &[Pod], now: Timestamp) -> Option<Self> {
        if job.metadata.deletion_timestamp.is_some() {
            return None;
        }
        let created = job.creation_timestamp().map_or(now, |time| time.0);
        let pod = pods.iter().find(|pod| is_owned_by(*pod, job.uid().as_deref()));
        let status = pod.and_then(|pod| container(pod, CLI_CONTAINER));
        let end = status.and_then(terminated);
        // A Job gets the condition Failed only when its pod has stopped, which never happens on a dead node.
        let failure = condition(&job, "FailureTarget").or_else(|| condition(&job, "Failed"));
        let state = if let Some(complete) = condition(&job, "Complete") {
            RunState::Succeeded {
                time: since(complete).unwrap_or(created),
                warning: end.and_then(output),
            }
        } else if let Some(failure) = failure {
            RunState::Failed {
                time: since(failure).unwrap_or(created),
                why: format!("Job {}: {}", job.name_any(), why_failed(failure, pod, end)),
                kind: end.map_or(FailureKind::Transient, FailureKind::of),
            }
        } else if end.is_some() || status.is_some_and(is_running) {
            RunState::Running
        } else {
            match why_not_started(pod, now.duration_since(created) > USUAL_START) {
                Some(why) => RunState::Blocked(format!("Job {} does not start: {why}", job.name_any())),
                None => RunState::Starting,
            }
        };
        Some(Self { job, created, state })
    }

    /// Whether the arguments of its `felix` begin with these.
    pub(crate) fn runs(&self, command: &[&str]) -> bool {
        let first = self.arguments().get(..command.len());
        first.is_some_and(|first| first == command)
    }

    /// The arguments of its `felix`.
    pub(crate) fn arguments(&self) -> &[String] {
        let pod = self
            .job
            .spec
            .as_ref()
            .and_then(|spec| spec.template.spec.as_ref());
        let mut containers = pod.into_iter().flat_map(|pod| &pod.containers);
        let felix = containers.find(|container| container.name == CLI_CONTAINER);
        felix.and_then(|felix| felix.args.as_deref()).unwrap_or_default()
    }

    /// Whether its `felix` has not begun, and still may.
    pub(crate) const fn is_waiting(&self) -> bool {
        matches!(self.state, RunState::Starting | RunState::Blocked(_))
    }

    /// Whether Kubernetes counts the Job as ended, so that it holds up no other.
    pub(crate) fn has_ended(&self) -> bool {
        has_ended(&self.job)
    }
}

/// Whether an object belongs to the one with this uid.
pub(crate) fn is_owned_by(object: &impl Resource, uid: Option<&str>) -> bool {
    let mut owners = object.owner_references().iter();
    owners.any(|owner| Some(owner.uid.as_str()) == uid)
}

fn is_running(container: &ContainerStatus) -> bool {
    container
        .state
        .as_ref()
        .is_some_and(|state| state.running.is_some())
}

fn why_failed(failure: &JobCondition, pod: Option<&Pod>, end: Option<&ContainerStateTerminated>) -> String {
    if failure.reason.as_deref() == Some("DeadlineExceeded") {
        return "it has not ended before its deadline".to_owned();
    }
    if let Some(why) = pod.and_then(evicted) {
        let node = pod.and_then(|pod| pod.spec.as_ref()?.node_name.as_deref());
        return format!(
            "its pod was evicted from node {}: {}",
            node.unwrap_or_default(),
            tail(&why)
        );
    }
    match end {
        Some(end) if end.reason.as_deref() == Some("OOMKilled") => {
            "its pod ran out of memory; raise the limit in the field resources".to_owned()
        }
        Some(end) => {
            output(end).unwrap_or_else(|| format!("felix has ended with exit code {}", end.exit_code))
        }
        None => "its pod was deleted, perhaps with its node".to_owned(),
    }
}

/// Why the pod of a Job has not started. An error of the kubelet is reported at once. The normal steps of a start are
/// reported only when the Job `is_late`.
fn why_not_started(pod: Option<&Pod>, is_late: bool) -> Option<String> {
    let status = pod.and_then(|pod| container(pod, CLI_CONTAINER));
    let waiting = status.and_then(|status| status.state.as_ref()?.waiting.as_ref());
    if let Some(waiting) = waiting
        && let Some(reason) = waiting.reason.as_deref()
        && !["ContainerCreating", "PodInitializing"].contains(&reason)
    {
        return Some(format!(
            "{reason}: {}",
            tail(waiting.message.as_deref().unwrap_or_default())
        ));
    }
    if !is_late {
        return None;
    }
    let Some(pod) = pod else {
        return Some("it has no pod; its events say why, such as a quota".to_owned());
    };
    let mut conditions = pod
        .status
        .iter()
        .flat_map(|status| status.conditions.iter().flatten());
    Some(
        match conditions.find(|c| c.type_ == "PodScheduled" && c.status == "False") {
            Some(unscheduled) => format!(
                "no node takes its pod: {}",
                tail(unscheduled.message.as_deref().unwrap_or_default())
            ),
            None => format!(
                "the events of pod {} say why, such as a missing ConfigMap",
                pod.name_any()
            ),
        },
    )
}

/// The end of the log after a failure, or the warnings after a success.
fn output(end: &ContainerStateTerminated) -> Option<String> {
    let mut lines = Vec::from_iter(end.message.as_deref()?.lines());
    // Lines of progress would bury the cause.
    lines.retain(|line| !line.ends_with(" s so far"));
    let log = lines.join("\n");
    let text = tail(&log);
    (!text.is_empty()).then(|| text.to_owned())
}

fn tail(text: &str) -> &str {
    let text = text.trim();
    let mut starts = text.len().saturating_sub(MAX_OUTPUT_BYTES)..;
    starts.find_map(|start| text.get(start..)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// The state of a Job of this age in minutes, with this condition and a pod of this status.
    fn state(minutes: i64, condition: Option<(&str, &str)>, pod: Option<Value>) -> RunState {
        let created = Timestamp::UNIX_EPOCH;
        let conditions = Vec::from_iter(
            condition.map(|(kind, reason)| json!({ "type": kind, "status": "True", "reason": reason })),
        );
        let job = json!({ "metadata": { "name": "j", "uid": "1", "creationTimestamp": created }, "status": { "conditions": conditions } });
        let owners = json!([{ "apiVersion": "batch/v1", "kind": "Job", "name": "j", "uid": "1" }]);
        let pod = pod.map(|status| {
            json!({ "metadata": { "name": "p", "ownerReferences": owners }, "spec": { "nodeName": "n", "containers": [] }, "status": status })
        });
        let pods = Vec::from_iter(pod.map(|pod| serde_json::from_value(pod).unwrap()));
        let now = created + SignedDuration::from_mins(minutes);
        Run::of(serde_json::from_value(job).unwrap(), &pods, now)
            .unwrap()
            .state
    }

    fn felix(state: &Value) -> Option<Value> {
        let container = json!({ "name": "felix", "image": "", "imageID": "", "ready": false, "restartCount": 0, "state": state });
        Some(json!({ "containerStatuses": [container] }))
    }

    #[test]
    fn a_slow_start_is_a_failure_only_after_a_while() {
        let unscheduled =
            json!({ "conditions": [{ "type": "PodScheduled", "status": "False", "message": "0/3 nodes" }] });
        for (pod, words) in [
            (None, "it has no pod"),
            (Some(unscheduled), "no node takes its pod: 0/3 nodes"),
            (
                felix(&json!({ "waiting": { "reason": "ContainerCreating" } })),
                "the events of pod p",
            ),
        ] {
            assert_eq!(state(1, None, pod.clone()), RunState::Starting);
            let late = state(3, None, pod);
            assert!(
                matches!(&late, RunState::Blocked(why) if why.contains(words)),
                "{late:?}"
            );
        }
        assert_eq!(
            state(60, None, felix(&json!({ "running": {} }))),
            RunState::Running
        );
    }

    #[test]
    fn a_failure_has_its_cause() {
        let ended = |code: i32, reason: &str, message: &str| {
            felix(&json!({ "terminated": { "exitCode": code, "reason": reason, "message": message } }))
        };
        let tainted = json!({ "conditions": [{ "type": "DisruptionTarget", "status": "True", "message": "NoExecute taint" }] });
        let long = format!("{}the end\n", "ü".repeat(2000));
        for (reason, pod, words, expected) in [
            ("BackoffLimitExceeded", ended(1, "Error", &long), "üthe end", true),
            (
                "BackoffLimitExceeded",
                ended(3, "Error", "felix: manifests: 0.00 kB in 5 s so far\n"),
                "exit code 3",
                false,
            ),
            (
                "BackoffLimitExceeded",
                ended(137, "OOMKilled", "progress"),
                "out of memory",
                false,
            ),
            (
                "BackoffLimitExceeded",
                Some(tainted),
                "evicted from node n: NoExecute taint",
                false,
            ),
            ("BackoffLimitExceeded", None, "its pod was deleted", false),
            ("DeadlineExceeded", None, "deadline", false),
        ] {
            let RunState::Failed { why, kind, .. } = state(1, Some(("FailureTarget", reason)), pod) else {
                panic!("{words}");
            };
            assert!(why.contains(words) && why.len() < 1400, "{why}");
            assert_eq!(kind == FailureKind::Final, expected, "{why}");
        }
    }
}
