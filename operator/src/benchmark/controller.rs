//! Reconciles a FelixBenchmark: creates its Job once, follows it to its end, and stores the results.

use std::{sync::Arc, time::Duration};

use felix_crds::{BenchmarkPhase, FelixBenchmark, FelixBenchmarkStatus, Reason};
use k8s_openapi::api::{batch::v1::Job, core::v1::ConfigMap};
use kube::{
    Resource, ResourceExt,
    api::PropagationPolicy,
    runtime::{controller::Action, reflector::Store},
};
use serde_json::json;
use tokio::sync::{Mutex, MutexGuard};

use super::{
    build::build,
    observed::{self, Run},
    pods,
    status::{Findings, of_ended, status},
    turn,
    validate::{Defaults, run_name, validate},
    verdict::{self, Evidence, Progress},
};
use crate::{
    benchmark::status::is_over,
    k8s::{
        api_error::is_not_found,
        apply::{Desired, apply, delete_unchanged, merge_patch},
        jobs::{has_ended, is_suspended},
        stores::Guarded,
    },
    runtime::{
        clock,
        context::Context,
        controllers::Reconciler,
        failure::{Failures, Obstacle, reporting},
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
    /// The controller's cache. It may be late, so only the Jobs say which benchmark runs.
    benchmarks: Store<Guarded<FelixBenchmark>>,
    /// Held from reading the Jobs until the next one is started, because benchmarks are reconciled concurrently.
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
        let run = observed::run(&self.context, benchmark).await?;
        if is_over(benchmark) {
            self.end_job(benchmark, run.job).await?;
            let before = benchmark.status.clone().unwrap_or_default();
            let generation = benchmark.meta().generation.unwrap_or_default();
            self.store(benchmark, &of_ended(&before, generation, clock::now()))
                .await?;
            return Ok(Action::await_change());
        }
        let mut failures = Failures::default();
        let mut progress = match &run.job {
            None if !has_begun(benchmark) => {
                // The cache may lack the latest status, and a run must be created only once.
                if !self.is_current(benchmark).await? {
                    return Ok(Action::await_change());
                }
                self.begin(benchmark).await?
            }
            job => {
                let waiting = failures.record(self.follow_suspend(benchmark, &run).await)?;
                let evidence = Evidence {
                    job: job.as_ref(),
                    pods: &run.pods,
                    brokers: &run.brokers,
                    summary: run.summary.as_ref(),
                    now: clock::now(),
                };
                waiting.flatten().unwrap_or_else(|| verdict::progress(&evidence))
            }
        };
        // The phase is also Suspended for a moment after the run was resumed.
        if benchmark.spec.suspend && progress.phase == BenchmarkPhase::Suspended {
            progress.stall = Stall::Now;
        }
        let obstacle = if progress.phase.is_final() {
            None
        } else {
            failures.obstacle(None)
        };
        if let Some(Obstacle { reason, message }) = &obstacle {
            progress = Progress::new(progress.phase, *reason, message);
        }
        self.write_status(benchmark, &progress, &run, obstacle.is_some())
            .await?;
        if progress.phase.is_final() {
            self.end_job(benchmark, run.job).await?;
            return Ok(Action::await_change());
        }
        failures.into_result(POLL_INTERVAL)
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

    /// The right to start or resume the Job of a benchmark, or else why it waits.
    async fn take_turn(
        &self,
        benchmark: &FelixBenchmark,
    ) -> Result<Result<MutexGuard<'_, ()>, Progress>, kube::Error> {
        let guard = self.starting.lock().await;
        let jobs = observed::jobs(&self.context, benchmark).await?;
        let cached = self.benchmarks.state();
        let all = Vec::from_iter(cached.iter().filter_map(|object| object.0.as_ref().ok()));
        Ok(turn::wait(benchmark, &all, &jobs).map_or(Ok(guard), Err))
    }

    /// Creates the objects of a run. The Job comes last, so that its pods find their ServiceAccount, Role and ConfigMap.
    async fn begin(&self, benchmark: &FelixBenchmark) -> Result<Progress, ReconcileError> {
        let found = observed::found(&self.context, benchmark).await?;
        let defaults = Defaults {
            image: &self.context.bench_image,
            wildcard_address: self.context.wildcard_address,
        };
        let run = match validate(benchmark, &found, &defaults) {
            Ok(run) => run,
            Err(progress) => return Ok(progress),
        };
        let _turn = match self.take_turn(benchmark).await? {
            Ok(turn) => Some(turn),
            // A suspended Job has no pods. It takes its turn when it is resumed.
            Err(_) if run.suspend => None,
            Err(waiting) => return Ok(waiting),
        };
        let objects = build(&run);
        for desired in [
            Desired::new(&objects.account)?,
            Desired::new(&objects.role)?,
            Desired::new(&objects.binding)?,
            Desired::new(&objects.results)?,
            Desired::new(&objects.job)?,
        ] {
            apply(&self.context.client, &desired).await?;
        }
        Ok(Progress::new(
            BenchmarkPhase::Pending,
            Reason::JobCreated,
            format!("Job {} was created", run.name),
        ))
    }

    /// Updates `suspend`, the only field of the Job that follows the spec after the run has begun. Returns why a run that is to
    /// be resumed waits.
    async fn follow_suspend(
        &self,
        benchmark: &FelixBenchmark,
        run: &Run,
    ) -> Result<Option<Progress>, ReconcileError> {
        let Some(job) = &run.job else { return Ok(None) };
        if is_suspended(job) == benchmark.spec.suspend || has_ended(job) {
            return Ok(None);
        }
        let _turn = if benchmark.spec.suspend {
            None
        } else if self.forget_attempt(benchmark, run).await? {
            match self.take_turn(benchmark).await? {
                Ok(turn) => Some(turn),
                Err(waiting) => return Ok(Some(waiting)),
            }
        } else {
            return Ok(None);
        };
        let api = self
            .context
            .api::<Job>(&benchmark.namespace().unwrap_or_default());
        let body = json!({ "metadata": { "uid": job.uid() }, "spec": { "suspend": benchmark.spec.suspend } });
        merge_patch(&api, &job.name_any(), &body).await?;
        Ok(None)
    }

    /// Deletes the results of a suspended attempt, so that they are not taken for those of the next one. Returns false while one
    /// of its pods runs, which may still write them.
    async fn forget_attempt(&self, benchmark: &FelixBenchmark, run: &Run) -> Result<bool, ReconcileError> {
        if run.pods.iter().any(|pod| !pods::is_over(pod)) {
            return Ok(false);
        }
        if run.summary.is_some() {
            let api = self
                .context
                .api::<ConfigMap>(&benchmark.namespace().unwrap_or_default());
            let body = json!({ "data": null });
            merge_patch(&api, &run_name(benchmark), &body).await?;
        }
        Ok(true)
    }

    /// Deletes the Job of a finished run if it would never end by itself, for example because its image is missing. That
    /// also stops its load.
    async fn end_job(&self, benchmark: &FelixBenchmark, job: Option<Job>) -> Result<(), ReconcileError> {
        let Some(job) = job.filter(|job| !has_ended(job)) else {
            return Ok(());
        };
        let api = self
            .context
            .api::<Job>(&benchmark.namespace().unwrap_or_default());
        Ok(delete_unchanged(&api, &job, PropagationPolicy::Background).await?)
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

/// Whether its Job was ever created.
fn has_begun(benchmark: &FelixBenchmark) -> bool {
    let status = benchmark.status.as_ref();
    status.is_some_and(|status| status.job_name.is_some())
}

#[cfg(test)]
mod waiting;

#[cfg(test)]
mod tests {
    use kube::runtime::{reflector, watcher};
    use serde_json::Value;

    use super::{super::summary::tests::document, *};
    use crate::testing::{self, fake_api::FakeApi};

    pub(super) const PATH: &str = "/apis/felix.dev/v1alpha1/namespaces/ns/felixbenchmarks/b";

    pub(super) fn benchmark(uid: &str, status: &Value) -> Value {
        json!({
            "apiVersion": "felix.dev/v1alpha1", "kind": "FelixBenchmark",
            "metadata": { "name": "b", "namespace": "ns", "uid": uid, "generation": 1 },
            "spec": {
                "clusterRef": { "name": "c" }, "streamRef": { "name": "s" },
                "latency": { "preset": "quick" }, "deadline": "5m",
            },
            "status": status,
        })
    }

    /// Stores a cluster and a stream that are ready.
    pub(super) fn put_what_it_names(api: &FakeApi) {
        for (kind, name) in [("FelixCluster", "c"), ("FelixStream", "s")] {
            let ready = json!({
                "type": "Ready", "status": "True", "observedGeneration": 1, "reason": "Serving", "message": "",
                "lastTransitionTime": "2026-01-01T00:00:00Z",
            });
            let object = json!({
                "apiVersion": "felix.dev/v1alpha1", "kind": kind,
                "metadata": { "name": name, "namespace": "ns", "generation": 1 },
                "spec": { "clusterRef": { "name": "c" }, "storage": { "size": "1Gi" } },
                "status": { "streamName": "s", "conditions": [ready] },
            });
            let plural = format!("{}s", kind.to_lowercase());
            api.put(
                &format!("/apis/felix.dev/v1alpha1/namespaces/ns/{plural}/{name}"),
                object,
            );
        }
    }

    /// What the operator writes when its cache holds `seen` and the API server `there`.
    async fn writes(seen: Value, there: Option<Value>) -> Vec<String> {
        let api = FakeApi::default();
        if let Some(there) = there {
            api.put(PATH, there);
        }
        reconcile(&api, seen).await.unwrap();
        api.take_writes()
    }

    /// A new operator, whose cache has the benchmarks as they are now.
    fn reconciler(api: &FakeApi) -> BenchmarkReconciler {
        let context = testing::context(api, "felix-operator run --operator-namespace=ns");
        let (store, mut writer) = reflector::store::<Guarded<FelixBenchmark>>();
        for object in api.all().into_values() {
            if object["kind"] == "FelixBenchmark" {
                writer.apply_watcher_event(&watcher::Event::Apply(serde_json::from_value(object).unwrap()));
            }
        }
        BenchmarkReconciler::new(Arc::new(context), store)
    }

    pub(super) async fn reconcile(api: &FakeApi, seen: Value) -> Result<Action, ReconcileError> {
        let seen = serde_json::from_value(seen).unwrap();
        reconciler(api).reconcile(Arc::new(seen)).await
    }

    /// The benchmarks b1, b2 and b3, which were applied together.
    fn three_benchmarks() -> (FakeApi, [String; 3]) {
        let api = FakeApi::default();
        put_what_it_names(&api);
        let paths = [1, 2, 3].map(|number| {
            let path = format!("{PATH}{number}");
            let mut object = benchmark(&number.to_string(), &json!({}));
            object["metadata"]["name"] = json!(format!("b{number}"));
            api.put(&path, object);
            path
        });
        (api, paths)
    }

    /// The names of the Jobs that are not suspended.
    fn active_jobs(api: &FakeApi) -> Vec<Value> {
        let jobs = api.all().into_values();
        let active = jobs.filter(|job| job["kind"] == "Job" && job["spec"]["suspend"] == false);
        active.map(|job| job["metadata"]["name"].clone()).collect()
    }

    #[tokio::test]
    async fn of_benchmarks_that_are_reconciled_at_once_only_one_starts() {
        let (api, paths) = three_benchmarks();
        let reconciler = reconciler(&api);
        let seen = paths.map(|path| Arc::new(serde_json::from_value(api.get(&path).unwrap()).unwrap()));
        let all = seen.into_iter().map(|seen| Box::pin(reconciler.reconcile(seen)));
        futures::future::try_join_all(all).await.unwrap();
        assert_eq!(active_jobs(&api).len(), 1);
    }

    #[tokio::test]
    async fn benchmarks_take_turns_across_restarts_suspension_and_deletion() {
        let (api, [first, second, third]) = three_benchmarks();
        let step = async |path: &str| {
            reconcile(&api, api.get(path).unwrap()).await.unwrap();
            api.get(path).unwrap()["status"]["message"].to_string()
        };
        let suspend = |path: &str, value: bool| {
            let mut object = api.get(path).unwrap();
            object["spec"]["suspend"] = json!(value);
            api.put(path, object);
        };
        // The operator has crashed between the Job and the status.
        let without_status = api.get(&first).unwrap();
        step(&first).await;
        api.put(&first, without_status);
        for path in [&third, &second] {
            assert!(step(path).await.contains("waits for FelixBenchmark b1,"));
        }
        assert_eq!(active_jobs(&api), ["b1-1"]);

        suspend(&first, true);
        step(&first).await;
        assert!(step(&third).await.contains("waits for FelixBenchmark b2,"));
        step(&second).await;
        suspend(&first, false);
        assert!(step(&first).await.contains("waits for FelixBenchmark b2,"));
        assert_eq!(active_jobs(&api), ["b2-2"]);

        api.remove(&second);
        api.collect_garbage();
        assert!(step(&third).await.contains("waits for FelixBenchmark b1,"));
        step(&first).await;
        assert_eq!(active_jobs(&api), ["b1-1"]);
    }

    #[tokio::test]
    async fn what_the_api_server_refuses_to_make_is_reported_and_tried_again() {
        for object in [
            "/apis/batch/v1/namespaces/ns/jobs/b-1",
            "/apis/rbac.authorization.k8s.io/v1/namespaces/ns/roles/b-1",
            "/api/v1/namespaces/ns/configmaps/b-1",
        ] {
            let api = FakeApi::default();
            put_what_it_names(&api);
            api.put(PATH, benchmark("1", &json!({})));
            api.refuse(&format!("PATCH {object}"), 403, "exceeded quota: of-the-team");
            let there = || api.get(PATH).unwrap();
            assert!(reconcile(&api, there()).await.is_err(), "{object}");
            let status = there()["status"].clone();
            assert_eq!(
                (&status["phase"], &status["reason"]),
                (&json!("Pending"), &json!("ApiRefused"))
            );
            assert!(
                status["message"]
                    .as_str()
                    .unwrap()
                    .contains("exceeded quota: of-the-team"),
                "{status:#}"
            );
            api.refuse_no_more();
            reconcile(&api, there()).await.unwrap();
            assert_eq!(there()["status"]["jobName"], "b-1", "{object}");
        }
    }

    #[tokio::test]
    async fn a_refusal_during_a_run_is_reported_and_the_phase_still_follows_the_job() {
        const JOB: &str = "/apis/batch/v1/namespaces/ns/jobs/b-1";
        for (method, phase) in [("PATCH", "Suspended"), ("GET", "Running")] {
            let api = FakeApi::default();
            api.put(
                PATH,
                benchmark("1", &json!({ "phase": "Running", "jobName": "b-1" })),
            );
            let suspended = json!({ "conditions": [{ "type": "Suspended", "status": "True" }] });
            let spec = json!({ "suspend": true, "template": {} });
            api.put(
                JOB,
                json!({ "metadata": { "name": "b-1" }, "spec": spec, "status": suspended }),
            );
            api.refuse(&format!("{method} {JOB}"), 403, "the policy says no");
            reconcile(&api, api.get(PATH).unwrap()).await.unwrap_err();
            let status = api.get(PATH).unwrap()["status"].take();
            assert_eq!([&status["phase"], &status["reason"]], [phase, "ApiRefused"]);
            let warns = |event: &Value| event["type"] == "Warning" && event["note"] == status["message"];
            assert!(api.all().values().any(warns), "{method}");
        }
    }

    #[tokio::test]
    async fn a_run_that_is_resumed_finds_nothing_of_the_attempt_before() {
        const JOB: &str = "/apis/batch/v1/namespaces/ns/jobs/b-1";
        const RESULTS: &str = "/api/v1/namespaces/ns/configmaps/b-1";
        const POD: &str = "/api/v1/namespaces/ns/pods/b-1-0";
        let api = FakeApi::default();
        let seen = || benchmark("1", &json!({ "phase": "Suspended", "jobName": "b-1" }));
        api.put(PATH, seen());
        let template = json!({ "spec": { "containers": [] } });
        api.put(
            JOB,
            json!({ "metadata": { "name": "b-1" }, "spec": { "suspend": true, "template": template } }),
        );
        let left = json!({ "summary.json": document(false), "results.jsonl": "" });
        api.put(RESULTS, json!({ "metadata": { "name": "b-1" }, "data": left }));
        let labels = json!({ "batch.kubernetes.io/job-name": "b-1" });
        let stopping =
            json!({ "metadata": { "name": "b-1-0", "labels": labels }, "status": { "phase": "Running" } });
        api.put(POD, stopping);
        reconcile(&api, seen()).await.unwrap();
        assert_eq!(
            api.get(JOB).unwrap()["spec"]["suspend"],
            true,
            "its pod may write yet"
        );
        api.remove(POD);
        api.take_writes();
        reconcile(&api, seen()).await.unwrap();
        assert_eq!(
            api.take_writes()[..2],
            [format!("PATCH {RESULTS}"), format!("PATCH {JOB}")]
        );
        assert_eq!(api.get(JOB).unwrap()["spec"]["suspend"], false);
        assert!(api.get(RESULTS).unwrap()["data"].is_null());
    }

    #[tokio::test]
    async fn each_of_fifty_benchmarks_of_one_name_gets_a_status_of_its_own() {
        let api = FakeApi::default();
        put_what_it_names(&api);
        api.put(PATH, benchmark("0", &json!({})));
        for next in 1..=50 {
            reconcile(&api, api.get(PATH).unwrap()).await.unwrap();
            let replaced = api.get(PATH).unwrap();
            assert_eq!(replaced["status"]["jobName"], format!("b-{}", next - 1));
            api.remove(PATH);
            api.collect_garbage();
            api.put(PATH, benchmark(&next.to_string(), &json!({})));
            // The operator's cache still holds the previous benchmark, whose Job is gone.
            let error = reconcile(&api, replaced).await.unwrap_err();
            assert!(error.is_race(), "{error}");
            assert_eq!(api.get(PATH).unwrap()["status"], json!({}), "after {next}");
        }
    }

    #[tokio::test]
    async fn what_the_cache_does_not_know_yet_is_not_begun_again() {
        let new = || benchmark("1", &json!({}));
        let written = writes(new(), Some(new())).await;
        assert!(
            !written.is_empty(),
            "a new one is told that its cluster is missing"
        );
        for there in [
            Some(benchmark("1", &json!({ "phase": "Running", "jobName": "j" }))),
            Some(benchmark("1", &json!({ "phase": "Failed" }))),
            Some(benchmark("2", &json!({}))),
            None,
        ] {
            assert_eq!(
                writes(new(), there.clone()).await,
                Vec::<String>::new(),
                "{there:?}"
            );
        }
    }
}
