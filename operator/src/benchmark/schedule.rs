//! Decides which run a scheduled FelixBenchmark starts and which runs it deletes, and computes its status. Pure.
//!
//! `status.nextRunTime` says which run is due, and gives it its name. So a crash between the run and the status starts no second one,
//! and of the times that were missed only one is made up for.

use felix_crds::{
    BenchmarkPhase, FelixBenchmark, FelixBenchmarkSpec, FelixBenchmarkStatus, Finding, LastRun, Reason,
    ThresholdsSpec, merge,
};
use jiff::Timestamp;
use kube::{Resource, ResourceExt, api::ObjectMeta};

use super::{history, status::is_over};
use crate::{
    cron::next_run,
    k8s::names::{CLUSTER_LABEL, FIELD_MANAGER, MANAGED_BY_LABEL, string_map},
    runtime::{
        failure::Obstacle,
        stalled::{self, Stall},
        status::time_stamp,
    },
};

/// The label of a run that names its scheduled FelixBenchmark.
pub(super) const SCHEDULE_LABEL: &str = "felix.dev/schedule";

/// What a reconcile of a schedule does, in this order.
pub(super) struct Plan<'a> {
    pub(super) start: Option<FelixBenchmark>,
    pub(super) delete: Vec<&'a FelixBenchmark>,
    pub(super) status: FelixBenchmarkStatus,
    /// When the next run is due.
    pub(super) next: Option<Timestamp>,
}

/// `runs` are in the order of their creation.
pub(super) fn plan<'a>(
    benchmark: &FelixBenchmark,
    schedule: &str,
    runs: &'a [FelixBenchmark],
    now: Timestamp,
) -> Plan<'a> {
    let unfinished = Vec::from_iter(runs.iter().filter(|run| !is_over(run)));
    let mut plan = Plan {
        start: None,
        delete: history::surplus(&benchmark.spec, runs),
        status: last_results(runs),
        next: None,
    };
    let (phase, ready) = match next_run(schedule, now) {
        _ if benchmark.spec.suspend => {
            plan.delete.extend(&unfinished);
            let message = "set spec.suspend to false to start runs";
            (
                BenchmarkPhase::Suspended,
                Finding::yes("Ready", Reason::Suspended, message),
            )
        }
        None => {
            let message = format!(
                "spec.schedule {schedule:?} has no next time: write minute, hour, day, month and weekday, such as \"0 3 * * 0\", or \
                 @daily, or @every with at least 1m"
            );
            (
                BenchmarkPhase::Pending,
                Finding::no("Ready", Reason::Invalid, message),
            )
        }
        Some(upcoming) => {
            let mut next = promised(benchmark).unwrap_or(upcoming);
            let due = run(benchmark, next);
            let exists = runs.iter().any(|run| run.metadata.name == due.metadata.name);
            if next <= now && (exists || unfinished.is_empty()) {
                plan.start = (!exists).then_some(due);
                next = upcoming;
            }
            plan.next = Some(next);
            let message = match plan.start.as_ref().or_else(|| unfinished.first().copied()) {
                Some(run) => format!(
                    "run {} is under way, and the next is due at {}",
                    run.name_any(),
                    time_stamp(next)
                ),
                None => format!("the next run is at {}", time_stamp(next)),
            };
            (
                BenchmarkPhase::Scheduled,
                Finding::yes("Ready", Reason::Scheduled, message),
            )
        }
    };
    plan.status.phase = Some(phase);
    plan.status.next_run_time = plan.next.map(time_stamp);
    let last_message = last_finished(runs).and_then(|run| run.status.as_ref()?.message.as_ref());
    set_ready(&mut plan.status, benchmark, ready, now);
    if let (Some(last), Some(words), BenchmarkPhase::Scheduled) = (&plan.status.last_run, last_message, phase)
    {
        let result = if plan.status.passed == Some(true) {
            "passed"
        } else {
            "failed"
        };
        let next = plan.status.message.take().unwrap_or_default();
        plan.status.message = Some(format!("{next}. Run {} has {result}: {words}", last.name));
        plan.status.reason = Some(last.reason.clone());
    }
    plan
}

/// The status of a schedule whose reconcile has failed.
pub(super) fn hindered(
    benchmark: &FelixBenchmark,
    obstacle: Obstacle,
    now: Timestamp,
) -> FelixBenchmarkStatus {
    let mut status = benchmark.status.clone().unwrap_or_default();
    status.next_run_time = promised(benchmark).map(time_stamp);
    set_ready(
        &mut status,
        benchmark,
        Finding::no("Ready", obstacle.reason, obstacle.message),
        now,
    );
    status
}

fn set_ready(status: &mut FelixBenchmarkStatus, benchmark: &FelixBenchmark, ready: Finding, now: Timestamp) {
    let before = benchmark
        .status
        .as_ref()
        .map_or(&[][..], |status| &status.conditions);
    let generation = benchmark.meta().generation.unwrap_or_default();
    let stall = if ready.reason == Reason::Invalid {
        Stall::Now
    } else {
        Stall::No
    };
    let now = time_stamp(now);
    status.observed_generation = Some(generation);
    status.reason = Some(ready.reason.to_string());
    status.message = Some(ready.message.chars().take(1000).collect());
    status.conditions = merge(before, &[ready], generation, &now);
    stalled::set(&mut status.conditions, before, stall, &now);
}

/// The time in the status, unless the spec has changed since.
fn promised(benchmark: &FelixBenchmark) -> Option<Timestamp> {
    let status = benchmark.status.as_ref()?;
    let is_current = status.observed_generation == benchmark.meta().generation;
    status.next_run_time.as_ref().filter(|_| is_current)?.parse().ok()
}

fn last_finished(runs: &[FelixBenchmark]) -> Option<&FelixBenchmark> {
    runs.iter().rfind(|run| is_over(run))
}

fn last_results(runs: &[FelixBenchmark]) -> FelixBenchmarkStatus {
    let Some(run) = last_finished(runs) else {
        return FelixBenchmarkStatus::default();
    };
    let status = run.status.clone().unwrap_or_default();
    FelixBenchmarkStatus {
        last_run: Some(LastRun {
            name: run.name_any(),
            reason: status.reason.clone().unwrap_or_default(),
        }),
        ..status
    }
}

/// The run for this time. It is named by the minute, like the Job of a CronJob.
fn run(benchmark: &FelixBenchmark, time: Timestamp) -> FelixBenchmark {
    let name = benchmark.name_any();
    let spec = &benchmark.spec;
    FelixBenchmark {
        metadata: ObjectMeta {
            name: Some(format!("{name}-{}", time.as_second() / 60)),
            namespace: benchmark.namespace(),
            labels: Some(string_map([
                (MANAGED_BY_LABEL, FIELD_MANAGER),
                (CLUSTER_LABEL, &spec.cluster_ref.name),
                (SCHEDULE_LABEL, &name),
            ])),
            owner_references: benchmark.controller_owner_ref(&()).map(|owner| vec![owner]),
            ..ObjectMeta::default()
        },
        spec: FelixBenchmarkSpec {
            schedule: None,
            history_limit: None,
            // Only a schedule may have a largest regression, so a run reads it there.
            thresholds: spec.thresholds.clone().map(|thresholds| ThresholdsSpec {
                max_regression_percent: None,
                ..thresholds
            }),
            ..spec.clone()
        },
        status: None,
    }
}
