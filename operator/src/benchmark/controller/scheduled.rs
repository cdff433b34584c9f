//! Reconciles a FelixBenchmark that has a schedule: creates and deletes its runs, and shows the last one's results.

use std::time::Duration;

use felix_crds::FelixBenchmark;
use kube::{ResourceExt, api::PropagationPolicy, runtime::controller::Action};

use super::BenchmarkReconciler;
use crate::{
    benchmark::{observed, schedule::plan},
    k8s::apply::{Desired, apply, delete_if_same_uid},
    runtime::{clock, retry::ReconcileError},
};

/// The longest wait for the next run. A timer does not follow the wall clock when that is set, or when the machine sleeps.
const LONGEST_WAIT: Duration = Duration::from_secs(300);

impl BenchmarkReconciler {
    pub(super) async fn follow_schedule(
        &self,
        benchmark: &FelixBenchmark,
        schedule: &str,
    ) -> Result<Action, ReconcileError> {
        let runs = observed::runs(&self.context, benchmark).await?;
        let now = clock::now();
        let plan = plan(benchmark, schedule, &runs, now);
        if let Some(run) = &plan.start {
            apply(&self.context.client, &Desired::new(run)?).await?;
        }
        let api = self
            .context
            .api::<FelixBenchmark>(&benchmark.namespace().unwrap_or_default());
        for run in plan.delete {
            delete_if_same_uid(&api, run, PropagationPolicy::Background).await?;
        }
        self.store(benchmark, &plan.status).await?;
        // A run that is overdue starts when the one before it ends, which a watch reports.
        let ahead = plan.next.filter(|next| *next > now);
        let wait = ahead.map_or(LONGEST_WAIT, |next| next.duration_since(now).unsigned_abs());
        Ok(Action::requeue(wait.min(LONGEST_WAIT)))
    }
}
