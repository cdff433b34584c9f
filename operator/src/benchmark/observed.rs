//! Reads the cluster, the brokers and the stream that a FelixBenchmark refers to, and the objects of its runs.

use std::collections::BTreeSet;

use felix_crds::{FelixBenchmark, FelixCluster, FelixStream};
use felix_fields::benchmark_stream;
use futures::{StreamExt as _, stream};
use k8s_openapi::api::{
    batch::v1::Job,
    core::v1::{ConfigMap, PersistentVolumeClaim, Pod},
};
use kube::{ResourceExt, api::ListParams};

use super::{
    build::{COMPONENT, COMPONENT_LABEL},
    pods,
    room::{Room, Usage},
    schedule::SCHEDULE_LABEL,
    summary::{SUMMARY_KEY, Summary, SummaryError},
    thresholds::History,
    validate::{Found, run_name},
};
use crate::{
    brokers::api::BrokerApi,
    cluster::{any_broker, claim_capacity},
    k8s::names::{CLUSTER_LABEL, ClusterNames, selector_text},
    runtime::{context::Context, retry::ReconcileError},
};

/// The number of streams whose shards are asked for at once.
const STREAMS_AT_ONCE: usize = 16;

/// The live objects of a run.
#[derive(Default)]
pub(crate) struct Run {
    /// The Job.
    pub(crate) job: Option<Job>,
    /// The stream that the run has made for itself.
    pub(crate) stream: Option<FelixStream>,
    /// The pods of the Job, in the order of their indexes.
    pub(crate) pods: Vec<Pod>,
    /// The pods of the cluster's brokers.
    pub(crate) brokers: Vec<Pod>,
    /// The summary that the Job left.
    pub(crate) summary: Option<Result<Summary, SummaryError>>,
}

/// Reads the cluster and the stream that a benchmark names.
pub(crate) async fn found(context: &Context, benchmark: &FelixBenchmark) -> Result<Found, kube::Error> {
    let namespace = benchmark.namespace().unwrap_or_default();
    let stream = match benchmark.spec.original() {
        Some(name) => context.api::<FelixStream>(&namespace).get_opt(name).await?,
        None => None,
    };
    Ok(Found {
        cluster: cluster(context, benchmark).await?,
        stream,
        brokers: brokers(context, benchmark).await?,
    })
}

/// Reads the Job of a benchmark, its pods, its stream, its results and the brokers that it measures.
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
    let uid = benchmark.uid().unwrap_or_default();
    let stream = context
        .api::<FelixStream>(&namespace)
        .get_opt(&benchmark_stream(&uid))
        .await?;
    Ok(Run {
        job,
        stream: stream.filter(|stream| stream.owner_references().iter().any(|owner| owner.uid == uid)),
        pods,
        brokers,
        summary,
    })
}

/// Reads the Jobs and the streams of all benchmarks that measure the same cluster.
pub(crate) async fn loads(
    context: &Context,
    benchmark: &FelixBenchmark,
) -> Result<(Vec<Job>, Vec<FelixStream>), kube::Error> {
    let cluster = &benchmark.spec.cluster_ref.name;
    let selector = ListParams::default().labels(&format!(
        "{CLUSTER_LABEL}={cluster},{COMPONENT_LABEL}={COMPONENT}"
    ));
    let namespace = benchmark.namespace().unwrap_or_default();
    let jobs = context.api::<Job>(&namespace).list(&selector).await?;
    let streams = context.api::<FelixStream>(&namespace).list(&selector).await?;
    Ok((jobs.items, streams.items))
}

/// Asks the brokers what is free of their `capacity`. `None` if none of them serves.
pub(super) async fn room(
    context: &Context,
    benchmark: &FelixBenchmark,
    pods: &[Pod],
    capacity: Room,
) -> Result<Option<Room>, ReconcileError> {
    let names = cluster_names(benchmark);
    let Some(broker) = any_broker(context, &names, None).await? else {
        return Ok(None);
    };
    Ok(Some(match broker.room().await? {
        Some(free) => capacity.reported(free),
        None => capacity.less(&usage(context, &names, &broker, pods).await?),
    }))
}

/// Asks brokers of 0.7.0 what they have in use.
async fn usage(
    context: &Context,
    names: &ClusterNames,
    broker: &BrokerApi,
    pods: &[Pod],
) -> Result<Usage, ReconcileError> {
    let claims = context.api::<PersistentVolumeClaim>(names.namespace());
    let mut capacities = Vec::new();
    for ordinal in pods.iter().filter_map(|pod| names.ordinal(&pod.name_any())) {
        capacities.extend(
            claims
                .get_opt(&names.claim(ordinal))
                .await?
                .as_ref()
                .and_then(claim_capacity),
        );
    }
    let mut usage = Usage {
        volume_bytes: capacities.into_iter().min().map(i64::unsigned_abs),
        connections: broker.clients().await?.total as u64,
        ..Usage::default()
    };
    let streams = stream::iter(broker.streams().await?.streams);
    let asked = streams.map(|stream| async move { (broker.shards(&stream.name).await, stream.spec) });
    let mut responses = asked.buffer_unordered(STREAMS_AT_ONCE);
    while let Some((response, spec)) = responses.next().await {
        match response {
            Ok(list) => usage.add(&spec, list.shards),
            // The stream was deleted meanwhile.
            Err(error) if error.is_not_found() => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(usage)
}

/// Whether the benchmark's FelixCluster is being deleted.
pub(super) async fn is_cluster_leaving(
    context: &Context,
    benchmark: &FelixBenchmark,
) -> Result<bool, kube::Error> {
    let cluster = cluster(context, benchmark).await?;
    Ok(cluster.is_some_and(|cluster| cluster.metadata.deletion_timestamp.is_some()))
}

/// The versions that the brokers have reported to their FelixCluster.
pub(super) async fn broker_version(
    context: &Context,
    benchmark: &FelixBenchmark,
) -> Result<Option<String>, kube::Error> {
    let status = cluster(context, benchmark)
        .await?
        .and_then(|cluster| cluster.status);
    let brokers = status.into_iter().flat_map(|status| status.brokers);
    let versions = Vec::from_iter(BTreeSet::from_iter(brokers.map(|broker| broker.version)));
    Ok((!versions.is_empty()).then(|| versions.join(",").chars().take(64).collect()))
}

/// Reads the runs of a scheduled benchmark, in the order of their creation.
pub(super) async fn runs(
    context: &Context,
    scheduled: &FelixBenchmark,
) -> Result<Vec<FelixBenchmark>, kube::Error> {
    let api = context.api::<FelixBenchmark>(&scheduled.namespace().unwrap_or_default());
    let selector = ListParams::default().labels(&format!("{SCHEDULE_LABEL}={}", scheduled.name_any()));
    let mut runs = api.list(&selector).await?.items;
    runs.retain(|run| {
        run.metadata.deletion_timestamp.is_none()
            && run.scheduled_by().map(|owner| &owner.uid) == scheduled.metadata.uid.as_ref()
    });
    runs.sort_by_key(|run| (run.creation_timestamp(), run.name_any()));
    Ok(runs)
}

/// Reads what a run is compared with. A run without a schedule has no history.
pub(super) async fn history(context: &Context, run: &FelixBenchmark) -> Result<History, kube::Error> {
    let Some(owner) = run.scheduled_by() else {
        return Ok(History::default());
    };
    let api = context.api::<FelixBenchmark>(&run.namespace().unwrap_or_default());
    let Some(scheduled) = api.get_opt(&owner.name).await? else {
        return Ok(History::default());
    };
    Ok(History {
        runs: runs(context, &scheduled).await?,
        max_regression_percent: scheduled
            .spec
            .thresholds
            .and_then(|thresholds| thresholds.max_regression_percent),
    })
}

async fn cluster(context: &Context, benchmark: &FelixBenchmark) -> Result<Option<FelixCluster>, kube::Error> {
    let names = cluster_names(benchmark);
    context.api(names.namespace()).get_opt(names.cluster()).await
}

async fn brokers(context: &Context, benchmark: &FelixBenchmark) -> Result<Vec<Pod>, kube::Error> {
    let names = cluster_names(benchmark);
    let of_the_cluster = ListParams::default().labels(&selector_text(&names.selector()));
    Ok(context
        .api::<Pod>(names.namespace())
        .list(&of_the_cluster)
        .await?
        .items)
}

fn cluster_names(benchmark: &FelixBenchmark) -> ClusterNames {
    ClusterNames::new(
        benchmark.namespace().unwrap_or_default(),
        &benchmark.spec.cluster_ref.name,
    )
}
