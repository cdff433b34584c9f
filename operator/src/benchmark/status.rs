//! Computes the status of a FelixBenchmark from the progress of its run. Pure.

use felix_crds::{
    BenchmarkPhase, Condition, FelixBenchmark, FelixBenchmarkStatus, Finding, ResultReference, merge,
};
use k8s_openapi::{
    api::{batch::v1::Job, core::v1::Pod},
    jiff::Timestamp,
};

use super::{pods, summary::Summary, verdict::Progress};
use crate::{
    k8s::jobs::{condition, since},
    runtime::{
        stalled::{self, Stall},
        status::time_stamp,
    },
};

/// Maximum number of nodes in a status, which is that of load pods.
const MAX_NODES: usize = 64;

/// What a reconcile found out about a run.
pub(crate) struct Findings<'a> {
    /// The phase and its reason.
    pub(crate) progress: &'a Progress,
    /// Name of the Job and its ConfigMap, once they were made.
    pub(crate) run_name: Option<&'a str>,
    /// The Job, where it exists.
    pub(crate) job: Option<&'a Job>,
    /// Its pods, in the order of their indexes.
    pub(crate) pods: &'a [Pod],
    /// The pods of the cluster's brokers.
    pub(crate) brokers: &'a [Pod],
    /// The summary, where there is one.
    pub(crate) summary: Option<&'a Summary>,
    /// metadata.generation of the spec.
    pub(crate) generation: i64,
    /// The time of this reconcile.
    pub(crate) now: Timestamp,
}

/// The status that follows `before`. Results stay in it after the Job is deleted.
pub(crate) fn status(before: &FelixBenchmarkStatus, findings: &Findings<'_>) -> FelixBenchmarkStatus {
    let progress = findings.progress;
    let mut status = FelixBenchmarkStatus {
        observed_generation: Some(findings.generation),
        phase: Some(progress.phase),
        reason: Some(progress.reason.to_string()),
        message: Some(progress.message.chars().take(1000).collect()),
        conditions: conditions(before, findings),
        ..before.clone()
    };
    if let Some(name) = findings.run_name {
        status.job_name = Some(name.to_owned());
    }
    if let Some(started) = findings
        .job
        .and_then(|job| job.status.as_ref()?.start_time.as_ref())
    {
        status.start_time = Some(time_stamp(started.0));
    }
    let nodes: Vec<String> = findings
        .pods
        .iter()
        .filter_map(pods::node)
        .take(MAX_NODES)
        .collect();
    // The nodes stay in the status when pods are deleted.
    if nodes != status.nodes && nodes.len() >= status.nodes.len() {
        let mut broker_nodes = findings.brokers.iter().filter_map(pods::node);
        status.shared_node_with_broker = Some(broker_nodes.any(|node| nodes.contains(&node)));
        status.nodes = nodes;
    }
    // A suspended run starts over.
    if progress.phase == BenchmarkPhase::Suspended {
        status.job_name = None;
        status.start_time = None;
        status.nodes.clear();
        status.shared_node_with_broker = None;
    }
    // Before the run has ended, a summary can only be left over from a suspended attempt.
    if !progress.phase.is_final() {
        return status;
    }
    if status.completion_time.is_none() {
        status.completion_time = Some(time_stamp(ended(findings.job).unwrap_or(findings.now)));
    }

    status.passed = Some(progress.phase == BenchmarkPhase::Succeeded);

    if let Some(summary) = findings.summary {
        status.rows = summary.rows.clone();
        status.environment = Some(summary.environment.clone());
        status.result_refs = findings.run_name.map(results).into_iter().collect();
    }
    status
}

/// Whether the phase in a benchmark's status is final.
pub(crate) fn is_over(benchmark: &FelixBenchmark) -> bool {
    let phase = benchmark.status.as_ref().and_then(|status| status.phase);
    phase.is_some_and(BenchmarkPhase::is_final)
}

fn results(name: &str) -> ResultReference {
    ResultReference {
        kind: "ConfigMap".to_owned(),
        name: name.to_owned(),
    }
}

/// The conditions Complete and Failed, as in a Job, so that a script can wait for either.
fn conditions(before: &FelixBenchmarkStatus, findings: &Findings<'_>) -> Vec<Condition> {
    let Progress {
        phase,
        reason,
        message,
        stall,
    } = findings.progress;
    let finding = |kind, holds| {
        if holds {
            Finding::yes(kind, *reason, message.as_str())
        } else {
            Finding::no(kind, *reason, message.as_str())
        }
    };
    let complete = finding("Complete", *phase == BenchmarkPhase::Succeeded);
    let failed = finding("Failed", *phase == BenchmarkPhase::Failed);
    let now = time_stamp(findings.now);
    let mut conditions = merge(&before.conditions, &[complete, failed], findings.generation, &now);
    let stall = if phase.is_final() { Stall::Now } else { *stall };
    add_for_tools(&mut conditions, &before.conditions, stall, &now);
    conditions
}

/// The status of a run that has ended, for this generation. Its spec can still change, and a run of an earlier release lacks
/// Ready and Stalled. Tools would wait for the one forever, and take the other for a success.
pub(crate) fn of_ended(
    before: &FelixBenchmarkStatus,
    generation: i64,
    now: Timestamp,
) -> FelixBenchmarkStatus {
    let mut status = before.clone();
    status.observed_generation = Some(generation);
    for condition in &mut status.conditions {
        condition.observed_generation = generation;
    }
    add_for_tools(
        &mut status.conditions,
        &before.conditions,
        Stall::Now,
        &time_stamp(now),
    );
    status
}

/// Adds Ready, which equals Complete, and Stalled. Helm and Flux read only these.
fn add_for_tools(conditions: &mut Vec<Condition>, before: &[Condition], stall: Stall, now: &str) {
    conditions.retain(|c| c.kind != "Ready");
    let complete = conditions.iter().find(|c| c.kind == "Complete").cloned();
    conditions.extend(complete.map(|complete| Condition {
        kind: "Ready".to_owned(),
        ..complete
    }));
    stalled::set(conditions, before, stall, now);
}

/// When the Job ended, by its own status.
fn ended(job: Option<&Job>) -> Option<Timestamp> {
    let job = job?;
    match &job.status.as_ref()?.completion_time {
        Some(completed) => Some(completed.0),
        None => since(condition(job, "Failed")?),
    }
}

#[cfg(test)]
mod tests {
    use felix_crds::Reason;
    use serde_json::json;

    use super::{super::summary::tests::document, *};

    fn after(
        progress: &Progress,
        job: Option<&Job>,
        summary: Option<&Summary>,
        now: &str,
    ) -> FelixBenchmarkStatus {
        let findings = Findings {
            progress,
            run_name: Some("run"),
            job,
            pods: &[],
            brokers: &[],
            summary,
            generation: 1,
            now: now.parse().unwrap(),
        };
        status(&FelixBenchmarkStatus::default(), &findings)
    }

    #[test]
    fn a_run_that_passed_carries_its_figures_and_times() {
        let job: Job = serde_json::from_value(json!({ "status": {
            "startTime": "2026-01-01T00:00:00Z", "completionTime": "2026-01-01T00:01:00Z",
        } }))
        .unwrap();
        let summary = Summary::parse(&document(true)).unwrap();
        let progress = Progress::new(BenchmarkPhase::Succeeded, Reason::ChecksPassed, "all");
        let status = after(&progress, Some(&job), Some(&summary), "2026-01-01T00:02:00Z");
        assert_eq!(status.passed, Some(true));
        assert_eq!(status.rows, summary.rows);
        assert_eq!(status.completion_time.as_deref(), Some("2026-01-01T00:01:00Z"));
        assert_eq!(
            status.result_refs,
            [ResultReference {
                kind: "ConfigMap".into(),
                name: "run".into()
            }]
        );
        let kinds: Vec<_> = status
            .conditions
            .iter()
            .map(|c| (c.kind.as_str(), c.status))
            .collect();
        use felix_crds::ConditionStatus::{False, True};
        assert_eq!(kinds, [("Complete", True), ("Failed", False), ("Ready", True)]);
    }

    #[test]
    fn the_same_findings_later_change_nothing() {
        let progress = Progress::new(BenchmarkPhase::Failed, Reason::OutOfMemory, "more than it may");
        let first = after(&progress, None, None, "2026-01-01T00:00:00Z");
        let findings = Findings {
            progress: &progress,
            run_name: Some("run"),
            job: None,
            pods: &[],
            brokers: &[],
            summary: None,
            generation: 1,
            now: "2026-01-02T00:00:00Z".parse().unwrap(),
        };
        assert_eq!(status(&first, &findings), first);
        assert_eq!(first.passed, Some(false));
    }

    #[test]
    fn the_nodes_are_named_and_outlast_their_pods() {
        let on = |nodes: &[&str]| -> Vec<Pod> {
            let pod = |node| json!({ "spec": { "containers": [], "nodeName": node } });
            serde_json::from_value(nodes.iter().map(pod).collect()).unwrap()
        };
        let progress = Progress::new(BenchmarkPhase::Running, Reason::Measuring, "");
        let mut current = FelixBenchmarkStatus::default();
        for (pods, nodes, shared) in [
            (vec![], vec![], None),
            (vec!["c"], vec!["c"], Some(false)),
            (vec!["c", "a"], vec!["c", "a"], Some(true)),
            (vec!["c"], vec!["c", "a"], Some(true)),
        ] {
            let findings = Findings {
                progress: &progress,
                run_name: Some("run"),
                job: None,
                pods: &on(&pods),
                brokers: &on(&["a", "b"]),
                summary: None,
                generation: 1,
                now: Timestamp::UNIX_EPOCH,
            };
            current = status(&current, &findings);
            assert_eq!(current.nodes, nodes);
            assert_eq!(current.shared_node_with_broker, shared);
        }
    }

    #[test]
    fn a_run_under_way_has_not_passed_and_not_failed() {
        let progress = Progress::new(BenchmarkPhase::Running, Reason::Measuring, "the pod measures");
        let status = after(&progress, None, None, "2026-01-01T00:00:00Z");
        assert_eq!((status.passed, status.completion_time), (None, None));
    }

    #[test]
    fn before_the_end_there_are_no_figures_whoever_left_some() {
        let left = Summary::parse(&document(false)).unwrap();
        for phase in [
            BenchmarkPhase::Suspended,
            BenchmarkPhase::Pending,
            BenchmarkPhase::Running,
        ] {
            let progress = Progress::new(phase, Reason::Starting, "");
            let status = after(&progress, None, Some(&left), "2026-01-01T00:00:00Z");
            assert!(
                status.rows.is_empty() && status.result_refs.is_empty(),
                "{phase:?}"
            );
            assert_eq!(status.environment, None);
        }
    }
}
