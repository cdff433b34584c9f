//! Reconciles a FelixBenchmark: creates its stream and its Job, follows the Job to its end, stores the results, and deletes the stream.

mod scheduled;
mod start;

use std::{sync::Arc, time::Duration};

use felix_crds::{BenchmarkPhase, FelixBenchmark, FelixBenchmarkStatus, FelixStream, Reason};
use k8s_openapi::api::batch::v1::Job;
use kube::{
    Resource, ResourceExt,
    api::PropagationPolicy,
    runtime::{controller::Action, reflector::Store},
};
use tokio::sync::Mutex;

use super::{
    observed::{self, Run},
    schedule,
    status::{Findings, is_over, of_ended, status},
    thresholds,
    validate::run_name,
    verdict::{self, Evidence, Progress},
};
use crate::{
    k8s::{
        api_error::is_not_found,
        apply::{delete_if_same_uid, delete_unchanged},
        jobs::{has_ended, is_suspended},
        stores::Guarded,
    },
    runtime::{
        clock,
        context::Context,
        controllers::Reconciler,
        failure::{Obstacle, reporting},
        retry::ReconcileError,
        stalled::Stall,
        status::write,
    },
};

/// Requeue time during a run. A pod that cannot start causes no further watch event.
const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// Reconciles FelixBenchmarks.
pub(crate) struct BenchmarkReconciler {
    /// The client and the settings.
    context: Arc<Context>,
    /// The controller's cache. It may be late, so only the streams and Jobs say which benchmark runs.
    benchmarks: Store<Guarded<FelixBenchmark>>,
    /// Held from reading those until the next stream is created, because benchmarks are reconciled concurrently.
    starting: Mutex<()>,
}

impl Reconciler for BenchmarkReconciler {
    type Object = FelixBenchmark;
    const KIND: &'static str = "FelixBenchmark";

    async fn reconcile(&self, benchmark: Arc<FelixBenchmark>) -> Result<Action, ReconcileError> {
        let benchmark = &*benchmark;
        let report = |obstacle| self.report(benchmark, obstacle);
        // The future is boxed, because its copies would overflow the stack in a build without optimisation.
        reporting(&self.context, benchmark, Box::pin(self.steps(benchmark)), report).await
    }
}

impl BenchmarkReconciler {
    pub(crate) fn new(context: Arc<Context>, benchmarks: Store<Guarded<FelixBenchmark>>) -> Self {
        Self {
            context,
            benchmarks,
            starting: Mutex::new(()),
        }
    }

    async fn steps(&self, benchmark: &FelixBenchmark) -> Result<Action, ReconcileError> {
        // The garbage collector deletes the objects of a run, through their owner references.
        if benchmark.metadata.deletion_timestamp.is_some() {
            return Ok(Action::await_change());
        }
        if let Some(schedule) = &benchmark.spec.schedule {
            return self.follow_schedule(benchmark, schedule).await;
        }
        let mut run = observed::run(&self.context, benchmark).await?;
        if is_over(benchmark) {
            self.clean_up(benchmark, &run).await?;
            let before = benchmark.status.clone().unwrap_or_default();
            let generation = benchmark.meta().generation.unwrap_or_default();
            self.store(benchmark, &of_ended(&before, generation, clock::now()))
                .await?;
            return Ok(Action::await_change());
        }
        // A cluster that is being deleted keeps its brokers for a moment. Later the run's stream would stay on their volumes.
        let is_cut_off = run.stream.is_some()
            && !run.job.as_ref().is_some_and(has_ended)
            && observed::is_cluster_leaving(&self.context, benchmark).await?;
        let progress = match &run.job {
            _ if is_cut_off => Progress::failed(
                Reason::ClusterMissing,
                "the FelixCluster was deleted during the run",
            ),
            // Up to 0.7.0 the Job was suspended. It must not resume, because it writes to the stream of `streamRef`.
            Some(job) if !has_ended(job) && (benchmark.spec.suspend || is_suspended(job)) => {
                self.suspend(benchmark, &run).await?
            }
            None if !has_begun(benchmark) && benchmark.spec.suspend => self.suspend(benchmark, &run).await?,
            None if !has_begun(benchmark) => {
                // The cache may lack the latest status, and a run must be created only once.
                if !self.is_current(benchmark).await? {
                    return Ok(Action::await_change());
                }
                self.begin(benchmark, &run).await?
            }
            _ => self.judge(benchmark, &mut run).await?,
        };
        self.write_status(benchmark, &progress, &run, false).await?;
        if progress.phase.is_final() {
            self.clean_up(benchmark, &run).await?;
            return Ok(Action::await_change());
        }
        Ok(Action::requeue(POLL_INTERVAL))
    }

    /// The progress of a run that has begun. At its end, this completes its summary.
    async fn judge(&self, benchmark: &FelixBenchmark, run: &mut Run) -> Result<Progress, ReconcileError> {
        let mut progress = verdict::progress(&Evidence {
            job: run.job.as_ref(),
            pods: &run.pods,
            brokers: &run.brokers,
            summary: run.summary.as_ref(),
            now: clock::now(),
        });
        let (Some(Ok(summary)), true) = (&mut run.summary, progress.phase.is_final()) else {
            return Ok(progress);
        };
        summary.environment.broker_version = observed::broker_version(&self.context, benchmark).await?;
        if progress.phase == BenchmarkPhase::Succeeded {
            let history = observed::history(&self.context, benchmark).await?;
            let limits = benchmark
                .spec
                .thresholds
                .as_ref()
                .map_or(&[][..], |thresholds| &thresholds.rows);
            progress = thresholds::judge(summary, limits, &history, progress);
        }
        if !summary.warnings.is_empty() {
            progress.message = format!("{}. Warnings: {}", progress.message, summary.warnings.join("; "));
        }
        Ok(progress)
    }

    /// Deletes the Job and the stream. The status forgets the Job first, or its absence would fail the run.
    async fn suspend(&self, benchmark: &FelixBenchmark, run: &Run) -> Result<Progress, ReconcileError> {
        if !has_begun(benchmark) {
            self.clean_up(benchmark, run).await?;
        }
        let message = "set spec.suspend to false to run";
        Ok(Progress {
            stall: if benchmark.spec.suspend {
                Stall::Now
            } else {
                Stall::No
            },
            ..Progress::new(BenchmarkPhase::Suspended, Reason::Suspended, message)
        })
    }

    /// Reports why a reconcile has ended early. The status of a finished run does not change, so it gets an event instead.
    async fn report(&self, benchmark: &FelixBenchmark, obstacle: Obstacle) -> Result<(), ReconcileError> {
        if is_over(benchmark) {
            self.context
                .events
                .warning(benchmark, obstacle.reason.as_str(), obstacle.message)
                .await;
            return Ok(());
        }
        if benchmark.spec.schedule.is_some() {
            self.store(benchmark, &schedule::hindered(benchmark, obstacle, clock::now()))
                .await?;
            return Ok(());
        }
        let phase = benchmark.status.as_ref().and_then(|status| status.phase);
        let progress = Progress::new(
            phase.unwrap_or(BenchmarkPhase::Pending),
            obstacle.reason,
            obstacle.message,
        );
        self.write_status(benchmark, &progress, &Run::default(), true)
            .await
    }

    /// Whether the API server confirms that the run has not begun.
    async fn is_current(&self, benchmark: &FelixBenchmark) -> Result<bool, ReconcileError> {
        let api = self
            .context
            .api::<FelixBenchmark>(&benchmark.namespace().unwrap_or_default());
        let there = api.get_opt(&benchmark.name_any()).await?;
        Ok(there.is_some_and(|there| {
            there.uid() == benchmark.uid()
                && there.metadata.deletion_timestamp.is_none()
                && !has_begun(&there)
                && !is_over(&there)
        }))
    }

    /// Deletes the stream of a run that is over or suspended. Also deletes its Job unless that has ended, which stops its load.
    async fn clean_up(&self, benchmark: &FelixBenchmark, run: &Run) -> Result<(), ReconcileError> {
        let namespace = benchmark.namespace().unwrap_or_default();
        if let Some(job) = run.job.as_ref().filter(|job| !has_ended(job)) {
            delete_unchanged(
                &self.context.api::<Job>(&namespace),
                job,
                PropagationPolicy::Background,
            )
            .await?;
        }
        if let Some(stream) = run
            .stream
            .as_ref()
            .filter(|stream| stream.metadata.deletion_timestamp.is_none())
        {
            delete_if_same_uid(
                &self.context.api::<FelixStream>(&namespace),
                stream,
                PropagationPolicy::Background,
            )
            .await?;
        }
        Ok(())
    }

    /// Returns whether it has written the status.
    async fn store(
        &self,
        benchmark: &FelixBenchmark,
        status: &FelixBenchmarkStatus,
    ) -> Result<bool, kube::Error> {
        let api = self
            .context
            .api::<FelixBenchmark>(&benchmark.namespace().unwrap_or_default());
        match write(&api, benchmark, benchmark.status.as_ref(), status).await {
            // The FelixBenchmark was deleted meanwhile.
            Err(error) if is_not_found(&error) => Ok(false),
            result => result,
        }
    }

    /// Writes the status if it has changed. Also writes an event if the phase has changed or a step has newly `failed`.
    async fn write_status(
        &self,
        benchmark: &FelixBenchmark,
        progress: &Progress,
        run: &Run,
        failed: bool,
    ) -> Result<(), ReconcileError> {
        let before = benchmark.status.clone().unwrap_or_default();
        let name = run_name(benchmark);
        let begun = run.job.is_some() || before.job_name.is_some() || progress.reason == Reason::JobCreated;
        let findings = Findings {
            progress,
            run_name: begun.then_some(name.as_str()),
            job: run.job.as_ref(),
            pods: &run.pods,
            brokers: &run.brokers,
            summary: run.summary.as_ref().and_then(|summary| summary.as_ref().ok()),
            generation: benchmark.meta().generation.unwrap_or_default(),
            now: clock::now(),
        };
        let after = status(&before, &findings);
        if !self.store(benchmark, &after).await? {
            return Ok(());
        }
        if before.phase == after.phase && !(failed && before.message != after.message) {
            return Ok(());
        }
        let events = &self.context.events;
        let message = progress.message.as_str();
        if failed || progress.phase == BenchmarkPhase::Failed {
            events.warning(benchmark, progress.reason.as_str(), message).await;
        } else {
            events.normal(benchmark, progress.reason.as_str(), message).await;
        }
        Ok(())
    }
}

/// Whether its Job was created, and the run has not been suspended since.
fn has_begun(benchmark: &FelixBenchmark) -> bool {
    let status = benchmark.status.as_ref();
    status.is_some_and(|status| status.job_name.is_some())
}

#[cfg(test)]
mod tests;
#[cfg(test)]
mod waiting;
