//! Benchmarks with two load pods: a sweep passes, each way to fail ends with its reason, and impossible specs are refused. Needs
//! `dev/kube` (FELIX_KUBE names it).

mod scheduled;

use anyhow::{Context, Result, ensure};
use felix_e2e::{
    BrokerNode, Container, Kind, Prometheus, Space, USUAL, await_list, await_object, benchmark,
    check_dashboards, cluster, poll, scenario, stream,
};
use k8s_openapi::api::core::v1::Pod;
use kube::{ResourceExt, api::DeleteParams};
use serde_json::{Value, json};

#[test]
fn a_benchmark_that_cannot_be_is_refused_by_field() -> Result<()> {
    scenario("bad-benchmark", async |space| {
        let quick = json!({ "preset": "quick" });
        for (spec, words) in [
            (
                json!({ "latency": quick, "sweep": { "name": "rate" } }),
                "spec.latency and spec.sweep",
            ),
            (json!({ "latency": quick, "pods": 0 }), "spec.pods"),
            (json!({ "latency": quick, "trials": 0 }), "spec.trials"),
            (json!({ "latency": quick, "transport": "quic" }), "spec.transport"),
            (
                json!({ "latency": quick, "stream": {} }),
                "spec.stream and spec.streamRef",
            ),
            (
                json!({ "latency": quick, "thresholds": { "maxRegressionPercent": 9 } }),
                "set spec.schedule",
            ),
            (json!({ "sweep": { "name": "colours" } }), "spec.sweep.name"),
            (json!({ "sweep": { "name": "shapes" } }), "more than one stream"),
            (json!({ "sweep": { "name": "work" }, "pods": 2 }), "spec.pods"),
        ] {
            space
                .expect_refusal(Kind::Benchmark, &benchmark("run", "demo", "orders", &spec), words)
                .await?;
        }
        Ok(())
    })
}

#[test]
fn two_pods_run_a_sweep_and_each_failure_has_its_reason() -> Result<()> {
    scenario("benchmarks", async |space| {
        space.install_operator(&[]).await?;
        let roomy = json!({ "resources": { "limits": { "memory": "1Gi" } }, "storage": { "size": "256Mi" } });
        space.ready_cluster(&cluster("demo", &roomy), &[]).await?;
        // Runs at full speed take turns, and leave the broker alone while others must not stall.
        let at_full_speed = async {
            sweep(space).await?;
            out_of_memory(space).await
        };
        tokio::try_join!(at_full_speed, deadline_passed(space))?;
        pod_killed(space).await?;
        pod_deleted(space).await?;
        does_not_fit(space).await?;
        // Clients of a durable stream could outlive their broker. Several pods need the whole row on its volume.
        let mut orphaned = endless();
        orphaned["stream"] = json!({ "class": "durable" });
        orphaned["latency"]["rows"][0]["records"] = json!(150_000);
        start(space, "orphaned", orphaned).await?;
        broker_killed(space).await?;
        // Only now, because the load pods need the namespace's quota.
        let prometheus = Prometheus::install(space).await?;
        check_dashboards(&prometheus, |query| query.contains("$sweep"))
            .await
            .map(drop)
    })
}

#[test]
fn three_benchmarks_that_are_applied_together_take_turns() -> Result<()> {
    scenario("turns", async |space| {
        space.install_operator(&[]).await?;
        let streams = [stream("orders", "demo", &json!({}))];
        space
            .ready_cluster(&cluster("demo", &json!({})), &streams)
            .await?;
        let row = json!({ "payloadBytes": 0, "fanout": 1, "batch": 1, "records": 200, "warmupRecords": 0 });
        let spec = json!({ "latency": { "rows": [row] }, "trials": 1 });
        let names = ["first", "second", "third"];
        for name in names {
            space
                .apply(Kind::Benchmark, &benchmark(name, "demo", "orders", &spec))
                .await?;
        }
        let mut times = Vec::new();
        for name in names {
            let status = ends_with(space, name, "Succeeded", "ChecksPassed").await?;
            times.push(["startTime", "completionTime"].map(|field| status[field].to_string()));
        }
        // These times sort as texts.
        times.sort();
        eprintln!("turns: {times:?}");
        ensure!(times.concat().is_sorted(), "the runs overlap: {times:?}");
        // Only runs that are alike are compared.
        let prometheus = Prometheus::install(space).await?;
        check_dashboards(&prometheus, |query| {
            query.contains("felix_benchmark_previous_run")
        })
        .await
        .map(drop)
    })
}

async fn sweep(space: &Space) -> Result<()> {
    start(space, "sweep", json!({ "sweep": { "name": "fan-in" } })).await?;
    let status = ends_with(space, "sweep", "Succeeded", "ChecksPassed").await?;
    let rows = status["rows"].as_array().context("the status has no rows")?;
    let points = Vec::from_iter(rows.iter().map(|row| row["x"].as_u64()));
    ensure!(
        points.first() == Some(&Some(1)) && points.last() == Some(&Some(64)),
        "the points are {points:?}"
    );
    ensure!(
        rows.iter()
            .all(|row| row["deliveredPerSecond"].as_u64() > Some(0)),
        "{rows:?}"
    );
    Ok(())
}

async fn pod_killed(space: &Space) -> Result<()> {
    start(space, "killed", endless()).await?;
    let pod = measuring_pod(space, "killed").await?;
    Container::of(&pod)?.kill().await?;
    let status = ends_with(space, "killed", "Failed", "ProcessFailed").await?;
    let words = format!("pod {} ended with exit code 137", pod.name_any());
    ensure!(status["message"].to_string().contains(&words), "{status:#}");
    Ok(())
}

/// The first pod often ends before the Job deletes it, with a row that was cut short.
async fn pod_deleted(space: &Space) -> Result<()> {
    start(space, "deleted", endless()).await?;
    let pod = measuring_pod(space, "deleted").await?;
    space
        .api::<Pod>()
        .delete(&pod.name_any(), &DeleteParams::default())
        .await?;
    ends_with(space, "deleted", "Failed", "PodLost").await.map(drop)
}

async fn out_of_memory(space: &Space) -> Result<()> {
    // One record for each subscriber is more than a pod may hold.
    let row = json!({ "payloadBytes": 1_000_000, "fanout": 256, "batch": 64, "records": 100_000_000 });
    let memory = json!({ "memory": "64Mi" });
    let spec = json!({ "latency": { "rows": [row] }, "resources": { "requests": memory, "limits": memory } });
    start(space, "hungry", spec).await?;
    let status = space.await_benchmark("hungry").await?;
    // containerd sometimes sees the exit before the kernel's notice, and then reports only the signal.
    let is_signal =
        status["reason"] == "ProcessFailed" && status["message"].to_string().contains("exit code 137");
    let reason = if is_signal { "ProcessFailed" } else { "OutOfMemory" };
    ends_with(space, "hungry", "Failed", reason).await.map(drop)
}

async fn does_not_fit(space: &Space) -> Result<()> {
    let mut spec = endless();
    spec["stream"] = json!({ "class": "durable" });
    start(space, "large", spec).await?;
    ends_with(space, "large", "Failed", "DoesNotFit").await.map(drop)
}

async fn deadline_passed(space: &Space) -> Result<()> {
    let mut spec = endless();
    spec["deadline"] = json!("8s");
    start(space, "late", spec).await?;
    ends_with(space, "late", "Failed", "DeadlineExceeded")
        .await
        .map(drop)
}

async fn broker_killed(space: &Space) -> Result<()> {
    let pod = measuring_pod(space, "orphaned").await?;
    let node = BrokerNode::of(space, "demo").await?;
    // Kubernetes has times in whole seconds, and a broker that ends in the second of the scheduling counts as earlier.
    await_object(
        &space.api::<Pod>(),
        &pod.name_any(),
        "the pod is ready",
        USUAL,
        |pod| {
            pod?.status
                .as_ref()?
                .container_statuses
                .as_ref()?
                .first()?
                .ready
                .then_some(())
        },
    )
    .await?;
    node.kill_container(&space.broker_container("demo").await?)
        .await?;
    ends_with(space, "orphaned", "Failed", "BrokerRestarted").await?;
    await_list(
        &space.api::<Pod>(),
        "felix.dev/benchmark=orphaned",
        "the load has stopped",
        USUAL,
        |pods| (!pods.iter().any(|pod| is_running(pod))).then_some(()),
    )
    .await
}

/// A row that does not end by itself, and leaves the processors to other scenarios.
fn endless() -> Value {
    let row =
        json!({ "payloadBytes": 0, "fanout": 2, "batch": 1, "records": 100_000_000, "warmupRecords": 0 });
    json!({ "latency": { "rows": [row] }, "resources": { "limits": { "cpu": "100m" } } })
}

async fn start(space: &Space, name: &str, mut spec: Value) -> Result<()> {
    spec["pods"] = json!(2);
    spec["streamRef"] = Value::Null;
    if spec["stream"].is_null() {
        spec["stream"] = json!({ "class": "memory" });
    }
    space
        .apply(Kind::Benchmark, &benchmark(name, "demo", name, &spec))
        .await?;
    Ok(())
}

/// The second pod of a run, once the first has received records.
async fn measuring_pod(space: &Space, name: &str) -> Result<Pod> {
    let pods = space.api::<Pod>();
    let running = async |index: u32| {
        let labels = format!("felix.dev/benchmark={name},batch.kubernetes.io/job-completion-index={index}");
        await_list(&pods, &labels, "the pod runs", USUAL, |pods| {
            pods.iter().copied().find(|pod| is_running(pod)).cloned()
        })
        .await
    };
    let first = running(0).await?.name_any();
    poll("records are delivered", USUAL, async || {
        let samples = space.scrape(&first, 8080).await?;
        Ok((samples.sum("felix_benchmark_running_delivered_records") > 0.0).then_some(()))
    })
    .await?;
    running(1).await
}

fn is_running(pod: &Pod) -> bool {
    pod.status.as_ref().and_then(|status| status.phase.as_deref()) == Some("Running")
}

/// Waits for the final status of a run, and checks it.
async fn ends_with(space: &Space, name: &str, phase: &str, reason: &str) -> Result<Value> {
    let status = space.await_benchmark(name).await?;
    eprintln!(
        "benchmarks: {name}: {} {}: {}",
        status["phase"], status["reason"], status["message"]
    );
    ensure!(
        status["phase"] == phase && status["reason"] == reason,
        "{name} should be {phase} with {reason}: {status:#}"
    );
    Ok(status)
}
