//! The upgrade of operator and broker from the last release. `dev/check/upgrade-felix` runs it: it loads the images of that release with
//! the tag `older`, and names their chart in FELIX_OLDER_CHART.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use felix_e2e::{
    Kind, Space, USUAL, await_list, chart_dir, cluster, helm, plugin::expect, scenario_within, stream,
};
use serde_json::{Value, json};

/// The first example of the last release's manual, with the class that a new stream needs for `slowSubscriber`.
const FIRST_BENCHMARK: &str = "
apiVersion: felix.dev/v1alpha1
kind: FelixStream
metadata:
  name: benchmark
spec:
  clusterRef:
    name: demo
  class: memory
  slowSubscriber:
    allowBlock: true
---
apiVersion: felix.dev/v1alpha1
kind: FelixBenchmark
metadata:
  name: first
spec:
  clusterRef:
    name: demo
  streamRef:
    name: benchmark
  latency:
    rows:
      - payloadBytes: 256
        fanout: 1
        batch: 1
        records: 5000
";

#[test]
fn the_upgrade_from_the_last_release_changes_no_stream() -> Result<()> {
    let chart = std::env::var("FELIX_OLDER_CHART").context("run dev/check/upgrade-felix")?;
    let specs = [
        ("unlimited", json!({ "class": "durable" })),
        (
            "oversized",
            json!({ "class": "durable", "retention": { "bytes": "500Gi" } }),
        ),
        (
            "shop.orders",
            json!({ "class": "durable", "shards": 2, "compression": "zstd" }),
        ),
    ];
    let names = specs.each_ref().map(|(name, _)| *name);
    let streams = specs.map(|(name, spec)| stream(name, "demo", &spec));
    scenario_within("last-release", Duration::from_mins(15), async |space| {
        install(space, &chart, "older").await?;
        space
            .ready_cluster(&cluster("demo", &json!({})), &streams)
            .await?;
        for name in names {
            expect(space, &format!("publish {name} kept"), 0, "1 record").await?;
        }
        space.apply_manifests(FIRST_BENCHMARK).await?;
        let former = passed_benchmark(space, "first").await?;
        let before = stored_streams(space).await?;
        ensure!(before.len() == names.len(), "{before:?}");
        let container = space.broker_container("demo").await?;

        let version = env!("CARGO_PKG_VERSION");
        install(space, &chart_dir().to_string_lossy(), version).await?;
        // This change shows when the new operator has reconciled a stream.
        for name in names {
            space
                .change(Kind::Stream, name, json!({ "deletionPolicy": "Delete" }))
                .await?;
        }
        benchmark_runs_again(space, &former).await?;
        ensure!(
            stored_streams(space).await? == before,
            "the new operator has changed a stream"
        );
        ensure!(
            space.broker_container("demo").await? == container,
            "the new operator restarted the broker"
        );
        eprintln!("last-release: the operator's upgrade has restarted no broker");

        for tag in [version, "older"] {
            space.change(Kind::Cluster, "demo", held_with_image(tag)).await?;
            for name in names {
                space.await_ready(Kind::Stream, name).await?;
                expect(space, &format!("tail {name} --exit"), 0, "kept").await?;
            }
            ensure!(
                stored_streams(space).await? == before,
                "the broker {tag} has changed a stream"
            );
        }
        eprintln!(
            "last-release: the upgrade and the rollback have changed none of {} streams",
            names.len()
        );
        Ok(())
    })
}

/// The finished run keeps its results, and the same manifest runs against the older broker.
async fn benchmark_runs_again(space: &Space, former: &Value) -> Result<()> {
    let kept = passed_benchmark(space, "first").await?;
    ensure!(kept["rows"] == former["rows"], "{former:#} has become {kept:#}");
    space
        .apply_manifests(&FIRST_BENCHMARK.replace("name: first", "name: second"))
        .await?;
    let status = passed_benchmark(space, "second").await?;
    let version = &status["environment"]["brokerVersion"];
    ensure!(version == "0.7.0", "{status:#}");
    let streams = space.felix(Kind::Stream);
    await_list(
        &streams,
        "felix.dev/benchmark",
        "the run's stream is gone",
        USUAL,
        |left| left.is_empty().then_some(()),
    )
    .await?;
    eprintln!(
        "last-release: its FelixBenchmark runs against a broker of {version}: {}",
        status["message"]
    );
    Ok(())
}

async fn passed_benchmark(space: &Space, name: &str) -> Result<Value> {
    let status = space.await_benchmark(name).await?;
    ensure!(status["phase"] == "Succeeded", "{name}: {status:#}");
    Ok(status)
}

/// The identity and the settings of each stream, as the broker has them.
async fn stored_streams(space: &Space) -> Result<Vec<Value>> {
    let output = expect(space, "streams --json", 0, "").await?;
    let mut streams = Vec::new();
    for line in str::from_utf8(&output.stdout)?.lines() {
        let stream: Value = serde_json::from_str(line)?;
        // A memory stream gets another incarnation with each restart.
        if stream["name"] == "benchmark" {
            continue;
        }
        let fields = ["name", "incarnation", "owner", "spec"].map(|field| &stream[field]);
        ensure!(fields.iter().all(|value| !value.is_null()), "{stream}");
        streams.push(json!(fields));
    }
    Ok(streams)
}

/// Without the hold, the new broker would finalize the upgrade at once, and the older one could not start again.
fn held_with_image(tag: &str) -> Value {
    json!({
        "image": { "repository": "localhost/felix-broker", "tag": tag },
        "holdFormatsAt": "0.7.0",
        "authentication": { "type": "None" },
    })
}

async fn install(space: &Space, chart: &str, tag: &str) -> Result<()> {
    let values = format!(
        "crds.enabled=false,images.operator.tag={tag},images.broker.tag={tag},images.bench.tag={tag}"
    );
    helm(&[
        "upgrade",
        "--install",
        "felix",
        chart,
        "--namespace",
        &space.name,
        "--wait",
        "--set",
        &values,
    ])
    .await?;
    space.operator_pod().await.map(drop)
}
