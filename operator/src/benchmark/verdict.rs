//! Decides the phase of a benchmark run from its Job, its pods, its summary and the brokers. Pure.

use felix_crds::{BenchmarkPhase, LatencyResult, Reason};
use k8s_openapi::{
    api::{
        batch::v1::{Job, JobCondition},
        core::v1::{ContainerStateTerminated, Pod},
    },
    jiff::{SignedDuration, Timestamp},
};
use kube::ResourceExt;

use super::{
    pods::{self, BENCH_CONTAINER},
    summary::{Summary, SummaryError, lost_pod},
};
use crate::{
    k8s::{
        jobs::{condition, since},
        names::BROKER_CONTAINER,
    },
    runtime::stalled::Stall,
};

/// Timeout for pulling the image. It allows for a short outage of the registry.
const IMAGE_PULL_TIMEOUT: SignedDuration = SignedDuration::from_secs(30);

/// The condition of a Job that has failed and stops its pods. It gets the condition Failed only when all have ended.
const FAILURE_TARGET: &str = "FailureTarget";

/// Timeout for those pods to end, twice their grace period. A pod on a dead node never does.
const STOP_TIMEOUT: SignedDuration = SignedDuration::from_secs(60);

/// A process that a signal has killed has this exit code plus the number of the signal.
const SIGNAL_EXIT_CODES: i32 = 128;

/// The inputs of the decision.
pub(crate) struct Evidence<'a> {
    /// The Job, where it exists.
    pub(crate) job: Option<&'a Job>,
    /// The pods of the Job.
    pub(crate) pods: &'a [Pod],
    /// The pods of the cluster's brokers.
    pub(crate) brokers: &'a [Pod],
    /// The summary, where the Job left one.
    pub(crate) summary: Option<&'a Result<Summary, SummaryError>>,
    /// The time of this reconcile.
    pub(crate) now: Timestamp,
}

impl Evidence<'_> {
    /// The pods that are not being deleted. When one pod fails, the Job deletes the others, and their exit codes explain nothing.
    fn remaining_pods(&self) -> impl Iterator<Item = &Pod> {
        self.pods
            .iter()
            .filter(|pod| pod.metadata.deletion_timestamp.is_none())
    }
}

/// The phase of a run, and its reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Progress {
    /// The phase.
    pub(crate) phase: BenchmarkPhase,
    /// Why, in one word.
    pub(crate) reason: Reason,
    /// Why, for people.
    pub(crate) message: String,
    /// Whether a run that has not ended waits for a person.
    pub(crate) stall: Stall,
}

impl Progress {
    /// A phase with its reason.
    pub(crate) fn new(phase: BenchmarkPhase, reason: Reason, message: impl Into<String>) -> Self {
        Self {
            phase,
            reason,
            message: message.into(),
            stall: Stall::No,
        }
    }

    /// A failure with its reason.
    pub(crate) fn failed(reason: Reason, message: impl Into<String>) -> Self {
        Self::new(BenchmarkPhase::Failed, reason, message)
    }
}

/// Decides the phase. A Job that was created and is missing now fails the run, because a run has only one attempt.
pub(crate) fn progress(evidence: &Evidence<'_>) -> Progress {
    let Some(job) = evidence.job else {
        return Progress::failed(
            Reason::JobDeleted,
            "the Job was deleted before it had stored its results; create another FelixBenchmark to run again",
        );
    };
    let complete = condition(job, "Complete");
    let failure = condition(job, "Failed").or_else(|| {
        let target = condition(job, FAILURE_TARGET)?;
        (evidence.now.duration_since(since(target)?) >= STOP_TIMEOUT).then_some(target)
    });
    let end = complete.or(failure);
    if let Some(progress) = broker_restarted(evidence, end.and_then(since).unwrap_or(Timestamp::MAX)) {
        return progress;
    }
    match (complete, failure) {
        (Some(_), _) => completed(evidence.summary),
        (None, Some(failure)) => failed(failure, evidence),
        (None, None) => under_way(job, evidence),
    }
}

fn completed(summary: Option<&Result<Summary, SummaryError>>) -> Progress {
    match summary {
        Some(Ok(summary)) if summary.passed => Progress::new(
            BenchmarkPhase::Succeeded,
            Reason::ChecksPassed,
            format!(
                "all records of all rows ({}) arrived exactly once and unchanged",
                summary.rows.len()
            ),
        ),
        Some(Ok(summary)) => checks_failed(summary),
        Some(Err(error)) => Progress::failed(Reason::ResultsUnreadable, error.to_string()),
        None => Progress::failed(
            Reason::ResultsMissing,
            "the Job succeeded, but left no summary in its ConfigMap",
        ),
    }
}

fn checks_failed(summary: &Summary) -> Progress {
    let mut failed = summary.rows.iter().filter(|row| !row.passed);
    let Some(first) = failed.next() else {
        return Progress::failed(
            Reason::ChecksFailed,
            summary.failure.as_deref().unwrap_or("not every row ran"),
        );
    };
    let has_faults = |row: &LatencyResult| [row.dropped, row.lost, row.duplicates, row.reordered] != [0; 4];
    if let Some(failure) = &summary.failure
        && first.delivered_per_second == 0
        && !summary.rows.iter().any(has_faults)
    {
        let unmeasured = failed.count() + 1;
        let rows = summary.rows.len();
        let message = format!("{unmeasured} of {rows} rows could not be measured: {failure}");
        return Progress::failed(Reason::NotMeasured, message);
    }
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
    if let Some(failure) = &summary.failure {
        message = format!("{message}. The benchmark says: {failure}");
    }
    if first.dropped > 0 {
        message.push_str(
            ". Records are dropped when subscribers do not keep up. Give the load pods more CPU in spec.resources, or \
             use fewer shards",
        );
    }
    Progress::failed(Reason::ChecksFailed, message)
}

/// Names the cause of a failed Job. One pod's failure makes the others fail too, so the order matters.
fn failed(failure: &JobCondition, evidence: &Evidence<'_>) -> Progress {
    let message = failure.message.as_deref().unwrap_or("no reason given");
    if failure.reason.as_deref() == Some("DeadlineExceeded") {
        return Progress::failed(Reason::DeadlineExceeded, "the run took longer than spec.deadline");
    }
    let by_policy = (failure.reason.as_deref() == Some("PodFailurePolicy")).then(|| message.to_owned());
    if let Some(message) = evidence.pods.iter().find_map(pods::evicted).or(by_policy) {
        return Progress::failed(Reason::Evicted, format!("a pod was evicted: {message}"));
    }
    let mut ends: Vec<_> = evidence
        .remaining_pods()
        .filter_map(|pod| Some((pod, pods::terminated(pods::container(pod, BENCH_CONTAINER)?)?)))
        .filter(|(_, end)| end.exit_code != 0)
        .collect();
    ends.sort_by_key(|(_, end)| end.finished_at.clone());
    if let Some((pod, _)) = ends
        .iter()
        .find(|(_, end)| end.reason.as_deref() == Some("OOMKilled"))
    {
        let message = format!(
            "pod {} used more than spec.resources.limits.memory: raise it",
            pod.name_any()
        );
        return Progress::failed(Reason::OutOfMemory, message);
    }
    if let Some((pod, end)) = ends.iter().find(|(_, end)| end.exit_code > SIGNAL_EXIT_CODES) {
        return process_failed(pod, end);
    }
    let summary = evidence.summary.and_then(|summary| summary.as_ref().ok());
    if let Some(index) = ends
        .first()
        .and_then(|(pod, end)| deleted_partner(pod, end, summary, evidence))
    {
        return Progress::failed(
            Reason::PodLost,
            format!("pod {index} left the run: it was deleted, lost its node, or could not reach the broker"),
        );
    }
    // The first pod writes the summary. If another pod has ended before it, its rows failed only because they were cut short.
    let has_failed_rows = |pod, summary: &Summary| {
        pods::index(pod).unwrap_or(0) == 0 && summary.rows.iter().any(|row| !row.passed)
    };
    match (ends.first(), summary) {
        (Some((pod, _)), Some(summary)) if has_failed_rows(pod, summary) => checks_failed(summary),
        (Some((pod, end)), _) => process_failed(pod, end),
        (None, _) => Progress::failed(
            Reason::PodLost,
            format!("a pod was deleted, perhaps with its node: {message}"),
        ),
    }
}

/// The index of the deleted pod because of which `pod` has ended. Only the pod's own words tell that: when a pod fails for another
/// reason, the Job deletes the others too, often within the same second.
fn deleted_partner(
    pod: &Pod,
    end: &ContainerStateTerminated,
    summary: Option<&Summary>,
    evidence: &Evidence<'_>,
) -> Option<u32> {
    let in_summary = match summary {
        Some(summary) if pods::index(pod) == Some(0) => summary.failure.as_deref(),
        _ => None,
    };
    let index = lost_pod(in_summary.or(end.message.as_deref())?)?;
    let mut remaining = evidence.remaining_pods();
    remaining
        .all(|pod| pods::index(pod) != Some(index))
        .then_some(index)
}

/// Gives the exit code with the last lines that the kubelet kept of the output.
fn process_failed(pod: &Pod, end: &ContainerStateTerminated) -> Progress {
    let output = end.message.as_deref().unwrap_or("").trim();
    let skipped = output.chars().count().saturating_sub(600);
    let tail: String = output.chars().skip(skipped).collect();
    let colon = if tail.is_empty() { "" } else { ": " };
    let message = format!(
        "pod {} ended with exit code {}{colon}{tail}",
        pod.name_any(),
        end.exit_code
    );
    Progress::failed(Reason::ProcessFailed, message)
}

/// A broker that stops or starts between the scheduling of the last load pod and `until` spoils the figures, even if the clients
/// recover and lose nothing.
fn broker_restarted(evidence: &Evidence<'_>, until: Timestamp) -> Option<Progress> {
    let scheduled: Option<Vec<_>> = evidence.remaining_pods().map(pods::scheduled_at).collect();
    let since = scheduled?.into_iter().max()?;
    let is_during_run = |time: Option<Timestamp>| time.is_some_and(|time| since < time && time < until);
    evidence.brokers.iter().find_map(|broker| {
        let container = pods::container(broker, BROKER_CONTAINER);
        let former_end = container.and_then(|container| container.last_state.as_ref()?.terminated.as_ref());
        let mut ends = container.and_then(pods::terminated).into_iter().chain(former_end);
        let what = if is_during_run(pods::deleted_at(broker)) {
            "was deleted".to_owned()
        } else if is_during_run(broker.creation_timestamp().map(|time| time.0)) {
            "was replaced or added".to_owned()
        } else {
            let end = ends.find(|end| is_during_run(end.finished_at.as_ref().map(|time| time.0)))?;
            let reason = end.reason.as_deref().unwrap_or("no reason given");
            format!("ended with exit code {} ({reason})", end.exit_code)
        };
        let message = format!(
            "broker {} {what} during the run; measure again with another FelixBenchmark",
            broker.name_any()
        );
        Some(Progress::failed(Reason::BrokerRestarted, message))
    })
}

/// The run is as far as its slowest pod.
fn under_way(job: &Job, evidence: &Evidence<'_>) -> Progress {
    if condition(job, FAILURE_TARGET).is_some() || evidence.remaining_pods().any(pods::is_over) {
        return Progress::new(
            BenchmarkPhase::Running,
            Reason::Ending,
            "waiting for the pods and their Job to end",
        );
    }
    // The Job waits for a deleted pod to end. On a dead node it never does, and the run would keep its turn until its deadline.
    let is_stuck = |pod: &&Pod| {
        let is_overdue = |since| evidence.now.duration_since(since) >= STOP_TIMEOUT;
        !pods::is_over(pod) && pods::deleted_at(pod).is_some_and(is_overdue)
    };
    if let Some(pod) = evidence.pods.iter().find(is_stuck) {
        let message = format!(
            "pod {} was deleted and does not end, probably because its node has failed",
            pod.name_any()
        );
        return Progress::failed(Reason::PodLost, message);
    }
    let waiting = evidence
        .remaining_pods()
        .filter_map(|pod| not_running(pod, evidence.now));
    if let Some(progress) = waiting.min_by_key(|progress| progress.phase != BenchmarkPhase::Failed) {
        return progress;
    }
    let running = evidence.remaining_pods().count();
    let wanted = job.spec.as_ref().and_then(|spec| spec.parallelism).unwrap_or(1);
    if i32::try_from(running).is_ok_and(|running| running < wanted) {
        let message = format!(
            "the Job has {running} of {wanted} pods; if that lasts, its events say why (a quota, for example)"
        );
        return Progress::new(BenchmarkPhase::Pending, Reason::WaitingForPod, message);
    }
    Progress::new(BenchmarkPhase::Running, Reason::Measuring, "all pods run")
}

/// Why a pod does not run yet, or never will.
fn not_running(pod: &Pod, now: Timestamp) -> Option<Progress> {
    let pending = |reason, message| Some(Progress::new(BenchmarkPhase::Pending, reason, message));
    let container = pods::container(pod, BENCH_CONTAINER);
    if let Some(waiting) = container.and_then(|container| container.state.as_ref()?.waiting.as_ref()) {
        let reason = waiting.reason.as_deref().unwrap_or("");
        let message = waiting.message.as_deref().unwrap_or(reason);
        let never = matches!(reason, "InvalidImageName" | "ErrImageNeverPull");
        let not_yet = matches!(reason, "ErrImagePull" | "ImagePullBackOff");
        // The pod may have waited long for a node, and no image is pulled before that.
        let timed_out =
            pods::scheduled_at(pod).is_some_and(|since| now.duration_since(since) >= IMAGE_PULL_TIMEOUT);
        if never || (not_yet && timed_out) {
            let message = format!("the benchmark's image cannot be pulled: {message}");
            return Some(Progress::failed(Reason::ImageMissing, message));
        }
        return pending(Reason::Starting, message);
    }
    let status = pod.status.as_ref();
    if status.and_then(|status| status.phase.as_deref()) == Some("Running") {
        return None;
    }
    let mut conditions = status
        .into_iter()
        .flat_map(|status| status.conditions.iter().flatten());
    let unscheduled = conditions.find(|c| c.type_ == "PodScheduled" && c.status == "False");
    match unscheduled.and_then(|c| c.message.as_deref()) {
        Some(message) => pending(Reason::Unschedulable, message),
        None => pending(Reason::Starting, "a pod starts"),
    }
}

#[cfg(test)]
mod tests;
