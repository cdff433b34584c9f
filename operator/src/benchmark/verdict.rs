//! Decides the phase of a benchmark run from its Job, its pods and its summary. Pure.

use felix_crds::BenchmarkPhase;
use k8s_openapi::{
    api::{
        batch::v1::{Job, JobCondition},
        core::v1::{ContainerStateTerminated, Pod},
    },
    jiff::{SignedDuration, Timestamp},
};

use super::summary::{Summary, SummaryError};

/// Timeout for pulling the image. It allows for a short outage of the registry.
const IMAGE_PULL_TIMEOUT: SignedDuration = SignedDuration::from_secs(30);

/// The inputs of the decision.
pub(crate) struct Evidence<'a> {
    /// The Job, where it exists.
    pub(crate) job: Option<&'a Job>,
    /// The pods of the Job.
    pub(crate) pods: &'a [Pod],
    /// The summary, where the Job left one.
    pub(crate) summary: Option<&'a Result<Summary, SummaryError>>,
    /// The time of this reconcile.
    pub(crate) now: Timestamp,
}

/// The phase of a run, and its reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Progress {
    /// The phase.
    pub(crate) phase: BenchmarkPhase,
    /// Why, in one word.
    pub(crate) reason: &'static str,
    /// Why, for people.
    pub(crate) message: String,
}

impl Progress {
    /// A phase with its reason.
    pub(crate) fn new(phase: BenchmarkPhase, reason: &'static str, message: impl Into<String>) -> Self {
        Self {
            phase,
            reason,
            message: message.into(),
        }
    }

    fn failed(reason: &'static str, message: impl Into<String>) -> Self {
        Self::new(BenchmarkPhase::Failed, reason, message)
    }
}

/// Decides the phase. A Job that was created and is missing now fails the run, because a run has only one attempt.
pub(crate) fn progress(evidence: &Evidence<'_>) -> Progress {
    let Some(job) = evidence.job else {
        return Progress::failed(
            "JobDeleted",
            "the Job was deleted before its results were in; make another FelixBenchmark to run again",
        );
    };
    if condition(job, "Complete").is_some() {
        return completed(evidence.summary);
    }
    if let Some(failure) = condition(job, "Failed") {
        return failed(failure, evidence);
    }
    under_way(job, evidence)
}

/// The condition of this type, if it is True.
fn condition<'a>(job: &'a Job, kind: &str) -> Option<&'a JobCondition> {
    let conditions = job.status.as_ref()?.conditions.as_ref()?;
    conditions.iter().find(|c| c.type_ == kind && c.status == "True")
}

fn completed(summary: Option<&Result<Summary, SummaryError>>) -> Progress {
    match summary {
        Some(Ok(summary)) if summary.passed => Progress::new(
            BenchmarkPhase::Succeeded,
            "ChecksPassed",
            format!(
                "every record of every row ({}) arrived, unchanged and once",
                summary.rows.len()
            ),
        ),
        Some(Ok(summary)) => checks_failed(summary),
        Some(Err(error)) => Progress::failed("ResultsUnreadable", error.to_string()),
        None => Progress::failed(
            "ResultsMissing",
            "the Job ended well but left no summary in its ConfigMap",
        ),
    }
}

fn checks_failed(summary: &Summary) -> Progress {
    let mut failed = summary.rows.iter().filter(|row| !row.passed);
    let Some(first) = failed.next() else {
        return Progress::failed("ChecksFailed", "not every row ran");
    };
    let mut message = format!(
        "{} of {} rows did not pass, the first with payload {}, fanout {}, batch {}: {} dropped, {} lost, {} twice, {} out \
         of order; see status.rows and the raw results",
        failed.count() + 1,
        summary.rows.len(),
        first.payload_bytes,
        first.fanout,
        first.batch,
        first.dropped,
        first.lost,
        first.duplicates,
        first.reordered,
    );
    if first.dropped > 0 {
        message.push_str(
            ". Nothing is dropped where readers keep up, a memory stream has slowSubscriber.allowBlock, or the retention of a \
             durable stream keeps a whole row",
        );
    }
    Progress::failed("ChecksFailed", message)
}

fn failed(failure: &JobCondition, evidence: &Evidence<'_>) -> Progress {
    if failure.reason.as_deref() == Some("DeadlineExceeded") {
        return Progress::failed("DeadlineExceeded", "the run took longer than spec.deadline");
    }
    if let Some(message) = evidence.pods.iter().find_map(evicted) {
        return Progress::failed("Evicted", format!("the pod was evicted: {message}"));
    }
    if failure.reason.as_deref() == Some("PodFailurePolicy") {
        let message = failure.message.as_deref().unwrap_or_default();
        return Progress::failed("Evicted", format!("the pod was evicted: {message}"));
    }
    let ends = || evidence.pods.iter().filter_map(terminated);
    if ends().any(|end| end.reason.as_deref() == Some("OOMKilled")) {
        return Progress::failed(
            "OutOfMemory",
            "the benchmark used more than spec.resources.limits.memory: raise it",
        );
    }
    if let Some(Ok(summary)) = evidence.summary
        && !summary.passed
    {
        return checks_failed(summary);
    }
    match ends().find(|end| end.exit_code != 0) {
        Some(end) => Progress::failed("ProcessFailed", exit_message(end)),
        None => Progress::failed(
            "PodLost",
            format!(
                "the pod is gone, perhaps with its node: {}",
                failure.message.as_deref().unwrap_or("no reason given")
            ),
        ),
    }
}

/// Why a pod was evicted, if the kubelet, the scheduler or a drain did that.
fn evicted(pod: &Pod) -> Option<String> {
    let status = pod.status.as_ref()?;
    if status.reason.as_deref() == Some("Evicted") {
        return Some(status.message.clone().unwrap_or_default());
    }
    let mut conditions = status.conditions.iter().flatten();
    let disrupted = conditions.find(|c| c.type_ == "DisruptionTarget" && c.status == "True")?;
    Some(disrupted.message.clone().unwrap_or_default())
}

/// Whether a pod has reached a final phase.
pub(crate) fn is_over(pod: &Pod) -> bool {
    let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
    matches!(phase, Some("Succeeded" | "Failed"))
}

fn terminated(pod: &Pod) -> Option<&ContainerStateTerminated> {
    let status = pod.status.as_ref()?.container_statuses.as_ref()?.first()?;
    status.state.as_ref()?.terminated.as_ref()
}

/// The exit code with the last lines that the kubelet kept of the output.
fn exit_message(end: &ContainerStateTerminated) -> String {
    let last = end.message.as_deref().unwrap_or("").trim();
    let tail: String = last
        .chars()
        .rev()
        .take(600)
        .collect::<Vec<_>>()
        .into_iter()
        .rev()
        .collect();
    format!("the benchmark ended with exit code {}: {tail}", end.exit_code)
}

fn under_way(job: &Job, evidence: &Evidence<'_>) -> Progress {
    if job.spec.as_ref().and_then(|spec| spec.suspend) == Some(true) {
        return Progress::new(
            BenchmarkPhase::Suspended,
            "Suspended",
            "set spec.suspend to false to run",
        );
    }
    match evidence
        .pods
        .iter()
        .find(|pod| pod.metadata.deletion_timestamp.is_none())
    {
        Some(pod) => pod_under_way(pod, evidence.now),
        None => Progress::new(
            BenchmarkPhase::Pending,
            "WaitingForPod",
            "the Job has no pod yet; if that lasts, its events say why (a quota, for example)",
        ),
    }
}

fn pod_under_way(pod: &Pod, now: Timestamp) -> Progress {
    let status = pod.status.clone().unwrap_or_default();
    let waiting = status
        .container_statuses
        .iter()
        .flatten()
        .find_map(|container| container.state.as_ref()?.waiting.as_ref());
    if let Some(waiting) = waiting {
        let reason = waiting.reason.as_deref().unwrap_or("");
        let message = waiting.message.as_deref().unwrap_or(reason);
        let never = matches!(reason, "InvalidImageName" | "ErrImageNeverPull");
        let not_yet = matches!(reason, "ErrImagePull" | "ImagePullBackOff");
        if never || (not_yet && time_on_node(pod, now) >= IMAGE_PULL_TIMEOUT) {
            return Progress::failed(
                "ImageMissing",
                format!("the benchmark's image cannot be had: {message}"),
            );
        }
        return Progress::new(BenchmarkPhase::Pending, "Starting", message);
    }
    if status.phase.as_deref() == Some("Running") {
        return Progress::new(BenchmarkPhase::Running, "Measuring", "the pod measures");
    }
    let unschedulable = status
        .conditions
        .iter()
        .flatten()
        .find(|c| c.type_ == "PodScheduled" && c.status == "False")
        .and_then(|c| c.message.clone());
    match unschedulable {
        Some(message) => Progress::new(BenchmarkPhase::Pending, "Unschedulable", message),
        None if is_over(pod) => Progress::new(
            BenchmarkPhase::Running,
            "Ending",
            "the pod has ended, its Job not yet",
        ),
        None => Progress::new(BenchmarkPhase::Pending, "Starting", "the pod starts"),
    }
}

/// The time since a pod was scheduled. It may have waited long for a node, and no image is pulled before that.
fn time_on_node(pod: &Pod, now: Timestamp) -> SignedDuration {
    let conditions = pod.status.as_ref().and_then(|status| status.conditions.as_ref());
    let scheduled = conditions
        .into_iter()
        .flatten()
        .find(|c| c.type_ == "PodScheduled" && c.status == "True");
    scheduled
        .and_then(|c| c.last_transition_time.as_ref())
        .map_or(SignedDuration::ZERO, |since| now.duration_since(since.0))
}

#[cfg(test)]
mod tests;
