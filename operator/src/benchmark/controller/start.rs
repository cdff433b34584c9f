//! Starts a run: it takes its turn by creating its stream, and gets its Job once the stream is ready.

use std::time::Duration;

use felix_crds::{BenchmarkPhase, FelixBenchmark, Reason};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::ResourceExt;
use serde_json::json;

use super::BenchmarkReconciler;
use crate::{
    benchmark::{
        build::{build, own_stream},
        observed::{self, Run},
        stream::fit,
        turn,
        validate::{Defaults, ValidatedRun, check_own_stream, validate},
        verdict::Progress,
    },
    k8s::apply::{Desired, apply, merge_patch},
    runtime::{clock, retry::ReconcileError},
};

/// Timeout from the creation of the stream to that of the Job. The run holds up all others meanwhile.
const START_TIMEOUT: Duration = Duration::from_secs(300);

impl BenchmarkReconciler {
    /// Takes the next step of a run that has no Job.
    pub(super) async fn begin(
        &self,
        benchmark: &FelixBenchmark,
        live: &Run,
    ) -> Result<Progress, ReconcileError> {
        let is_leaving = live
            .stream
            .as_ref()
            .is_some_and(|stream| stream.metadata.deletion_timestamp.is_some());
        if is_leaving || !live.pods.is_empty() {
            let message = "it waits until the pods and the stream of its suspended attempt are gone";
            return Ok(pending(Reason::WaitingForDeletion, message));
        }
        let found = observed::found(&self.context, benchmark).await?;
        let defaults = Defaults {
            image: &self.context.bench_image,
            wildcard_address: self.context.wildcard_address,
        };
        let validated = validate(benchmark, &found, &defaults);
        let Some(stream) = &live.stream else {
            return match validated {
                Ok(run) => self.create_stream(benchmark, &run, live).await,
                Err(progress) => Ok(progress),
            };
        };
        let is_late = stream
            .creation_timestamp()
            .is_some_and(|created| clock::now() > created.0 + START_TIMEOUT);
        match validated.and_then(|run| check_own_stream(stream).map(|()| run)) {
            Ok(run) => self.create_job(&run, live).await,
            Err(waiting) if is_late && !waiting.phase.is_final() => {
                let message = format!(
                    "the run has not started within {} s of its turn: {}",
                    START_TIMEOUT.as_secs(),
                    waiting.message
                );
                Ok(Progress::failed(waiting.reason, message))
            }
            Err(progress) => Ok(progress),
        }
    }

    async fn create_stream(
        &self,
        benchmark: &FelixBenchmark,
        run: &ValidatedRun,
        live: &Run,
    ) -> Result<Progress, ReconcileError> {
        let _starting = self.starting.lock().await;
        let (jobs, streams) = observed::loads(&self.context, benchmark).await?;
        let cached = self.benchmarks.state();
        let all = Vec::from_iter(cached.iter().filter_map(|object| object.0.as_ref().ok()));
        if let Some(waiting) = turn::wait(benchmark, &all, &jobs, &streams) {
            return Ok(waiting);
        }
        let Some(room) = observed::room(&self.context, benchmark, &live.brokers, run.capacity).await? else {
            let message = format!("no broker of FelixCluster {} serves at present", run.cluster);
            return Ok(pending(Reason::ClusterNotReady, message));
        };
        let sizes = match fit(&benchmark.spec, &run.settings, &room) {
            Ok(sizes) => sizes,
            Err(message) => return Ok(Progress::failed(Reason::DoesNotFit, message)),
        };
        apply(&self.context.client, &Desired::new(&own_stream(run, sizes))?).await?;
        Ok(pending(
            Reason::StreamNotReady,
            format!("its FelixStream {} was created", run.stream),
        ))
    }

    /// The Job comes last, so that its pods find their ServiceAccount, Role and ConfigMap.
    async fn create_job(&self, run: &ValidatedRun, live: &Run) -> Result<Progress, ReconcileError> {
        // The results of a suspended attempt must not be taken for those of this one.
        if live.summary.is_some() {
            let results = self.context.api::<ConfigMap>(&run.namespace);
            merge_patch(&results, &run.name, &json!({ "data": null })).await?;
        }
        let objects = build(run);
        for desired in [
            Desired::new(&objects.account)?,
            Desired::new(&objects.role)?,
            Desired::new(&objects.binding)?,
            Desired::new(&objects.results)?,
            Desired::new(&objects.job)?,
        ] {
            apply(&self.context.client, &desired).await?;
        }
        Ok(pending(
            Reason::JobCreated,
            format!("Job {} was created", run.name),
        ))
    }
}

fn pending(reason: Reason, message: impl Into<String>) -> Progress {
    Progress::new(BenchmarkPhase::Pending, reason, message)
}
