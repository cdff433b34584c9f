//! The `run` command: creates the client, serves probes, checks permissions, runs the controllers as the leader, and shuts down.

use std::{convert::Infallible, sync::Arc, time::Duration};

use anyhow::Context as _;
use backon::{BackoffBuilder as _, ExponentialBuilder};
use futures::future::join_all;
use kube::{Client, Config, client::ClientBuilder};
use prometheus_client::registry::Registry;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use crate::{
    benchmark, cluster,
    config::RunArgs,
    k8s::{
        timeout::TimeoutLayer,
        write_gate::{Gate, GateLayer},
    },
    metrics::Metrics,
    runtime::{
        context::{Context, WatchTarget},
        finalizer,
        leader::Candidate,
        probes::{self, Readiness},
    },
    stream,
};

/// The first back-off after a failed access check. It doubles with each failure.
const ACCESS_RETRY: Duration = Duration::from_secs(5);
/// The maximum of that back-off.
const MAX_ACCESS_RETRY: Duration = Duration::from_secs(60);

/// Read timeout of a connection to the API server.
const READ_TIMEOUT: Duration = Duration::from_secs(300);

/// Runs the operator until SIGTERM or SIGINT.
///
/// # Errors
/// If it cannot start, for example without access to an API server or with its address in use.
pub fn run(args: RunArgs) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    runtime.block_on(run_until_stopped(args))
}

async fn run_until_stopped(args: RunArgs) -> anyhow::Result<()> {
    // More than one crypto provider may be compiled in. Install the one that all of Felix uses.
    let _ = rustls::crypto::CryptoProvider::clone(&felix_tls::provider()).install_default();
    let stop = CancellationToken::new();
    tokio::spawn(stop_on_signal(stop.clone())?);

    let mut registry = Registry::default();
    let metrics = Metrics::register(&mut registry);
    let readiness = Readiness::default();
    let gate = Arc::new(if args.leader_election {
        Gate::closed()
    } else {
        Gate::open()
    });
    let context = Arc::new(Context::new(gated_client(gate.clone()).await?, &args, metrics));
    let candidate = if args.leader_election {
        Some(candidate(&args, &context, gate).await?)
    } else {
        None
    };
    // Probes are served until the controllers have stopped.
    let served = CancellationToken::new();
    let mut probing = tokio::spawn(probes::serve(
        args.http_address(),
        readiness.clone(),
        Arc::new(registry),
        served.clone(),
    ));
    tracing::info!(
        version = env!("CARGO_PKG_VERSION"),
        scope = ?context.scope,
        namespace = %context.operator_namespace,
        cluster_domain = context.cluster_domain,
        "starting"
    );
    let work = async {
        // One accessible namespace is enough to become ready.
        if !wait_for_access(&context, &context.targets(), &stop).await {
            return Ok(());
        }
        readiness.set();
        work_when_elected(&context, candidate, &stop).await
    };
    tokio::select! {
        ended = work => ended?,
        ended = &mut probing => {
            ended.context("the probe server ended")?.with_context(|| format!("cannot serve at {}", args.http_address()))?;
            anyhow::bail!("the probe server ended");
        }
    }
    served.cancel();
    probing.await.context("the probe server ended")??;
    Ok(())
}

/// The client's own retries are off, because a failed reconcile is retried as a whole, with fresh reads.
async fn client_config() -> anyhow::Result<Config> {
    let mut config = Config::infer()
        .await
        .context("no access to a Kubernetes API server")?;
    config.default_retry = false;
    // A healthy watch can be idle for about 290 s, after which the API server ends it.
    config.read_timeout = Some(READ_TIMEOUT);
    config.reset_reader_on_write = true;
    Ok(config)
}

/// A client whose writes fail while `gate` is closed. This fences an operator that is no longer the leader.
async fn gated_client(gate: Arc<Gate>) -> anyhow::Result<Client> {
    Ok(ClientBuilder::try_from(client_config().await?)?
        .with_layer(&TimeoutLayer)
        .with_layer(&GateLayer(gate))
        .build())
}

async fn candidate(args: &RunArgs, context: &Context, gate: Arc<Gate>) -> anyhow::Result<Candidate> {
    let client = Client::try_from(client_config().await?)?;
    let identity = args.pod_name.clone().unwrap_or_else(|| {
        let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
        format!("{host}-{}-{:08x}", std::process::id(), rand::random::<u32>())
    });
    Ok(Candidate::new(
        client,
        &context.operator_namespace,
        &args.lease_name,
        identity,
        gate,
    ))
}

fn stop_on_signal(stop: CancellationToken) -> std::io::Result<impl Future<Output = ()>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
        tracing::info!("stopping");
        stop.cancel();
    })
}

/// Waits until every watched kind can be listed in one of these targets. Returns false if the operator was stopped before.
async fn wait_for_access(context: &Context, targets: &[WatchTarget], stop: &CancellationToken) -> bool {
    let mut waits = ExponentialBuilder::new()
        .with_min_delay(ACCESS_RETRY)
        .with_max_delay(MAX_ACCESS_RETRY)
        .without_max_times()
        .build();
    loop {
        for target in targets {
            match check_access(context, target).await {
                Ok(()) => return true,
                Err(error) => {
                    tracing::error!(%error, place = ?target, "a watched kind cannot be listed; trying again")
                }
            }
        }
        tokio::select! {
            () = stop.cancelled() => return false,
            () = tokio::time::sleep(waits.next().unwrap_or(MAX_ACCESS_RETRY)) => {}
        }
    }
}

async fn check_access(context: &Context, target: &WatchTarget) -> Result<(), kube::Error> {
    cluster::check_access(context, target).await?;
    stream::check_access(context, target).await?;
    benchmark::check_access(context, target).await
}

/// Runs the controllers while this replica is the leader, or at once without leader election.
async fn work_when_elected(
    context: &Arc<Context>,
    candidate: Option<Candidate>,
    stop: &CancellationToken,
) -> anyhow::Result<()> {
    let Some(candidate) = candidate else {
        context.metrics.set_leader(true);
        work(context, stop).await;
        return Ok(());
    };
    context.metrics.set_leader(false);
    if !candidate.acquire(stop).await {
        return Ok(());
    }
    context.metrics.set_leader(true);
    let released = CancellationToken::new();
    let working = async {
        work(context, stop).await;
        released.cancel();
        std::future::pending::<Infallible>().await
    };
    tokio::select! {
        // Losing the Lease cancels the running reconciles and ends the process.
        held = candidate.hold(&released) => Ok(held?),
        never = working => match never {},
    }
}

/// Runs all controllers until `stop`, and lets running reconciles finish.
async fn work(context: &Arc<Context>, stop: &CancellationToken) {
    let targets = context.targets();
    let serving = targets.iter().map(|target| serve(context, target, stop));
    tokio::join!(
        join_all(serving),
        cluster::sync_udp_buffers(context.clone(), stop.clone()),
    );
    if let Err(error) = finalizer::remove_if_own_namespace_terminates(context).await {
        tracing::warn!(%error, "finalizers may be left in the operator's namespace");
    }
}

/// Runs the controllers of one target once it can be listed. A namespace that was deleted, with the operator's Role in it, must
/// not block the others.
async fn serve(context: &Arc<Context>, target: &WatchTarget, stop: &CancellationToken) {
    context.metrics.add_unserved(1);
    if !wait_for_access(context, std::slice::from_ref(target), stop).await {
        return;
    }
    context.metrics.add_unserved(-1);
    tokio::join!(
        cluster::run(context.clone(), target, stop.clone()),
        stream::run(context.clone(), target, stop.clone()),
        benchmark::run(context.clone(), target, stop.clone()),
    );
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;
    use serde_json::json;

    use super::*;
    use crate::{
        config::{Cli, Command},
        testing::fake_api::FakeApi,
    };

    #[tokio::test(start_paused = true)]
    async fn a_namespace_that_cannot_be_listed_keeps_no_other_from_being_served() {
        const CLUSTERS: [&str; 2] = [
            "/apis/felix.dev/v1alpha1/namespaces/a/felixclusters",
            "/apis/felix.dev/v1alpha1/namespaces/b/felixclusters",
        ];
        const STREAM: &str = "/apis/felix.dev/v1alpha1/namespaces/b/felixstreams/orders";
        let api = FakeApi::default();
        for (namespace, clusters) in ["a", "b"].into_iter().zip(CLUSTERS) {
            let path = format!("/api/v1/namespaces/{namespace}");
            api.put(&path, json!({ "metadata": { "name": namespace } }));
            let cluster = json!({
                "apiVersion": "felix.dev/v1alpha1", "kind": "FelixCluster",
                "metadata": { "name": "demo", "namespace": namespace },
                "spec": { "storage": { "size": "1Gi" } },
            });
            api.put(&format!("{clusters}/demo"), cluster);
        }
        let stream = json!({
            "apiVersion": "felix.dev/v1alpha1", "kind": "FelixStream",
            "metadata": { "name": "orders", "namespace": "b" }, "spec": { "clusterRef": { "name": "demo" } },
        });
        api.put(STREAM, stream);
        // The first namespace is the deleted one.
        api.refuse(&format!("GET {}", CLUSTERS[0]), 403, "Forbidden");
        let arguments = "felix-operator run --watch-namespaces a,b --udp-buffers-namespace b";
        let Command::Run(args) = Cli::parse_from(arguments.split(' ')).command else {
            panic!("not run")
        };
        let mut registry = Registry::default();
        let metrics = Metrics::register(&mut registry);
        let context = Arc::new(Context::new(api.client(), &args, metrics));
        let stop = CancellationToken::new();
        let targets = context.targets();
        let found = tokio::time::timeout(
            Duration::from_secs(60),
            wait_for_access(&context, &targets, &stop),
        );
        assert_eq!(found.await, Ok(true));
        let watching = async {
            let has_status = |cluster: Option<&serde_json::Value>| cluster.unwrap()["status"].is_object();
            let path = |clusters| format!("{clusters}/demo");
            api.until(&path(CLUSTERS[1]), has_status).await;
            api.until(STREAM, has_status).await;
            api.until("/api/v1/namespaces/b/configmaps/felix-udp-buffers", |map| {
                map.is_some()
            })
            .await;
            assert!(!has_status(api.get(&path(CLUSTERS[0])).as_ref()));
            let mut text = String::new();
            prometheus_client::encoding::text::encode(&mut text, &registry).unwrap();
            assert!(text.contains("felix_operator_unserved_namespaces 1"), "{text}");
            let ready = r#"felix_cluster_ready{namespace="b",cluster="demo",felix_cluster="demo"} 0"#;
            let streams =
                r#"felix_cluster_streams{namespace="b",cluster="demo",felix_cluster="demo",ready="false"} 1"#;
            assert!(text.contains(ready) && text.contains(streams), "{text}");
            api.refuse_no_more();
            api.until(&path(CLUSTERS[0]), has_status).await;
            stop.cancel();
        };
        tokio::join!(work(&context, &stop), watching);
    }
}
