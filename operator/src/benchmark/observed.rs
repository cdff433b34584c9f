//! Reads the cluster, the brokers and the stream that a FelixBenchmark refers to, and the objects of its run.

use felix_crds::{FelixBenchmark, FelixCluster, FelixStream};
use k8s_openapi::api::{
    batch::v1::Job,
    core::v1::{ConfigMap, Pod},
};
use kube::{ResourceExt, api::ListParams};

use super::{
    build::{COMPONENT, COMPONENT_LABEL},
    pods,
    summary::{SUMMARY_KEY, Summary, SummaryError},
    validate::{Found, run_name},
};
use crate::{
    k8s::names::{CLUSTER_LABEL, ClusterNames, selector_text},
    runtime::context::Context,
};

/// The live objects of a run.
#[derive(Default)]
pub(crate) struct Run {
    /// The Job.
    pub(crate) job: Option<Job>,
    /// Its pods, in the order of their indexes.
    pub(crate) pods: Vec<Pod>,
    /// The pods of the cluster's brokers.
    pub(crate) brokers: Vec<Pod>,
    /// The summary that the Job left.
    pub(crate) summary: Option<Result<Summary, SummaryError>>,
}

/// Reads the cluster and the stream that a benchmark names.
pub(crate) async fn found(context: &Context, benchmark: &FelixBenchmark) -> Result<Found, kube::Error> {
    let namespace = benchmark.namespace().unwrap_or_default();
    Ok(Found {
        cluster: context
            .api::<FelixCluster>(&namespace)
            .get_opt(&benchmark.spec.cluster_ref.name)
            .await?,
        stream: context
            .api::<FelixStream>(&namespace)
            .get_opt(&benchmark.spec.stream_ref.name)
            .await?,
        brokers: brokers(context, benchmark).await?,
    })
}

/// Reads the Job of a benchmark, its pods, its results and the brokers that it measures.
pub(crate) async fn run(context: &Context, benchmark: &FelixBenchmark) -> Result<Run, kube::Error> {
    let namespace = benchmark.namespace().unwrap_or_default();
    let name = run_name(benchmark);
    let job = context.api::<Job>(&namespace).get_opt(&name).await?;
    let of_the_job = ListParams::default().labels(&format!("batch.kubernetes.io/job-name={name}"));
    let mut pods = context.api::<Pod>(&namespace).list(&of_the_job).await?.items;
    pods.sort_by_key(pods::index);
    let results = context.api::<ConfigMap>(&namespace).get_opt(&name).await?;
    let summary = results
        .and_then(|map| map.data?.remove(SUMMARY_KEY))
        .map(|text| Summary::parse(&text));
    let brokers = brokers(context, benchmark).await?;
    Ok(Run {
        job,
        pods,
        brokers,
        summary,
    })
}

/// Reads the Jobs of all benchmarks that measure the same cluster.
pub(crate) async fn jobs(context: &Context, benchmark: &FelixBenchmark) -> Result<Vec<Job>, kube::Error> {
    let cluster = &benchmark.spec.cluster_ref.name;
    let selector = ListParams::default().labels(&format!(
        "{CLUSTER_LABEL}={cluster},{COMPONENT_LABEL}={COMPONENT}"
    ));
    let api = context.api::<Job>(&benchmark.namespace().unwrap_or_default());
    Ok(api.list(&selector).await?.items)
}

async fn brokers(context: &Context, benchmark: &FelixBenchmark) -> Result<Vec<Pod>, kube::Error> {
    let names = ClusterNames::new(
        benchmark.namespace().unwrap_or_default(),
        &benchmark.spec.cluster_ref.name,
    );
    let of_the_cluster = ListParams::default().labels(&selector_text(&names.selector()));
    Ok(context
        .api::<Pod>(names.namespace())
        .list(&of_the_cluster)
        .await?
        .items)
}
