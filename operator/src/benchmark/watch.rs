//! The watches that trigger the reconcile of a FelixBenchmark: itself, its runs, its Job and pods, and its cluster and streams.

use std::sync::Arc;

use felix_crds::{FelixBenchmark, FelixCluster, FelixStream};
use k8s_openapi::api::{batch::v1::Job, core::v1::Pod};
use kube::{
    Resource, ResourceExt,
    core::PartialObjectMeta,
    runtime::{
        Controller,
        reflector::{ObjectRef, Store},
        watcher,
    },
};
use tokio_util::sync::CancellationToken;

use super::{
    build::BENCHMARK_LABEL, controller::BenchmarkReconciler, schedule::SCHEDULE_LABEL, status::is_over, turn,
};
use crate::{
    k8s::{names::CLUSTER_LABEL, stores::Guarded},
    runtime::{
        context::{Context, WatchTarget},
        controllers::{self, watch},
    },
};

type Reference = ObjectRef<Guarded<FelixBenchmark>>;

/// Checks that every watched kind can be listed in the target.
pub(crate) async fn check_access(context: &Context, target: &WatchTarget) -> Result<(), kube::Error> {
    controllers::check_access::<FelixBenchmark>(context.api_in(target)).await?;
    controllers::check_access::<Job>(context.api_in(target)).await
}

/// Reconciles the FelixBenchmarks of a target until `stop`, and exports their results.
pub(crate) async fn run(context: Arc<Context>, target: &WatchTarget, stop: CancellationToken) {
    let controller = controller(&context, target);
    context.metrics.results.0.add(controller.store());
    let reconciler = BenchmarkReconciler::new(context.clone(), controller.store());
    controllers::run(controller, reconciler, context, stop).await;
}

/// Watches benchmarks, their runs, Jobs and pods, and the streams and clusters that they may wait for.
fn controller(context: &Context, target: &WatchTarget) -> Controller<Guarded<FelixBenchmark>> {
    let controller = Controller::new(context.api_in(target), watcher::Config::default());
    let by_stream = controller.store();
    let by_cluster = controller.store();
    let by_job = controller.store();
    let controller = controller.watches(
        context.api_in::<PartialObjectMeta<Job>>(target),
        controllers::ours(),
        move |job| {
            // A Job that ends, is suspended or is deleted gives up its turn.
            let cluster = job.labels().get(CLUSTER_LABEL);
            let mut affected = waiting(&by_job, job.namespace(), |b| {
                turn::is_waiting(b) && Some(&b.spec.cluster_ref.name) == cluster
            });
            affected.extend(of_run(&job));
            affected
        },
    );
    let controller = watch(
        controller,
        context.api_in::<PartialObjectMeta<Pod>>(target),
        of_run,
    );
    let controller = watch(
        controller,
        context.api_in::<PartialObjectMeta<FelixBenchmark>>(target),
        |run| Some(ObjectRef::new(run.labels().get(SCHEDULE_LABEL)?).within(&run.namespace()?)),
    );
    let all = watcher::Config::default;
    controller
        .watches(
            context.api_in::<Guarded<FelixStream>>(target),
            all(),
            move |stream| {
                let owner = of_run(&stream);
                let mut affected = waiting(&by_stream, stream.namespace(), |b| {
                    b.spec.original() == Some(&stream.name_any()) || (owner.is_some() && turn::is_waiting(b))
                });
                affected.extend(owner);
                affected
            },
        )
        .watches(
            context.api_in::<Guarded<FelixCluster>>(target),
            all(),
            move |cluster| {
                waiting(&by_cluster, cluster.namespace(), |b| {
                    b.spec.cluster_ref.name == cluster.name_any()
                })
            },
        )
}

/// The benchmark that a Job, a pod or a stream is labelled with.
fn of_run<K: Resource<DynamicType = ()>>(child: &K) -> Option<Reference> {
    let name = child.labels().get(BENCHMARK_LABEL)?;
    Some(ObjectRef::new(name).within(&child.namespace()?))
}

/// The unfinished runs of a namespace that match the predicate.
fn waiting(
    store: &Store<Guarded<FelixBenchmark>>,
    namespace: Option<String>,
    for_this: impl Fn(&FelixBenchmark) -> bool,
) -> Vec<Reference> {
    let waits = |benchmark: &FelixBenchmark| {
        !is_over(benchmark)
            && benchmark.spec.schedule.is_none()
            && benchmark.namespace() == namespace
            && for_this(benchmark)
    };
    let objects = store.state().into_iter();
    objects
        .filter(|object| object.0.as_ref().is_ok_and(waits))
        .map(|object| ObjectRef::from_obj(&*object))
        .collect()
}
