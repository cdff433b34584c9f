//! A scheduled benchmark passes while nothing changes, and fails after the brokers' CPU limit is cut to a tenth. An application
//! publishes beside it. It compares speeds, so it needs the machine for itself.

use std::time::Duration;

use anyhow::{Result, ensure};
use felix_e2e::{
    Kind, SLOW, Space, USUAL, await_list, await_object, benchmark, cluster, scenario_within, stream,
};
use felix_load::KeyedLoad;
use k8s_openapi::api::core::v1::Pod;
use serde_json::{Value, json};

/// The time between two records of the application.
const INTERVAL: Duration = Duration::from_millis(250);

#[test]
#[ignore = "takes ten minutes on an idle machine"]
fn a_schedule_finds_a_lower_cpu_limit_and_harms_no_application() -> Result<()> {
    scenario_within("scheduled", Duration::from_mins(25), async |space| {
        space.install_operator(&[]).await?;
        let three = json!({ "replicas": 3, "storage": { "size": "1Gi" }, "resources": { "limits": { "cpu": "2", "memory": "1Gi" } } });
        let payments = stream("payments", "demo", &json!({ "class": "quorum" }));
        space.ready_cluster(&cluster("demo", &three), &[payments]).await?;
        let load = KeyedLoad::start(space.client_of("demo").await?, "payments", 1, INTERVAL).await?;

        // One broker serves the whole row, so that its limit is what bounds the rate.
        let row = json!({ "payloadBytes": 1024, "fanout": 4, "batch": 64, "records": 140_000 });
        let spec = json!({
            "streamRef": null, "stream": { "class": "memory" }, "latency": { "rows": [row] }, "trials": 3,
            "schedule": "* * * * *", "thresholds": { "maxRegressionPercent": 30 },
        });
        space
            .apply(Kind::Benchmark, &benchmark("minutely", "demo", "", &spec))
            .await?;
        eprintln!(
            "scheduled: run                  CPU  reason            records/s    baseline       limit  noise"
        );
        let mut last = Value::Null;
        for _ in 0..4 {
            last = next_run(space, &last, "2").await?;
            ensure!(last["passed"] == true, "{last:#}");
        }

        // A run during the restart would fail for that reason.
        space
            .change(Kind::Benchmark, "minutely", json!({ "suspend": true }))
            .await?;
        space
            .change(
                Kind::Cluster,
                "demo",
                json!({ "resources": { "limits": { "cpu": "200m" } } }),
            )
            .await?;
        await_restart(space).await?;
        space
            .change(Kind::Benchmark, "minutely", json!({ "suspend": false }))
            .await?;
        let slow = next_run(space, &last, "200m").await?;
        eprintln!("scheduled: {}", slow["message"]);
        ensure!(slow["lastRun"]["reason"] == "ThresholdMissed", "{slow:#}");

        space
            .delete_and_await(&space.felix(Kind::Benchmark), "minutely")
            .await?;
        let streams = space.felix(Kind::Stream);
        await_list(
            &streams,
            "felix.dev/benchmark",
            "no run has a stream",
            USUAL,
            |left| left.is_empty().then_some(()),
        )
        .await?;
        eprintln!(
            "scheduled: the application has all its {} records, once and in order",
            load.finish().await?
        );
        Ok(())
    })
}

/// Waits for the status with the run after that of `before`, and prints its line.
async fn next_run(space: &Space, before: &Value, cpu: &str) -> Result<Value> {
    let status = await_object(
        &space.felix(Kind::Benchmark),
        "minutely",
        "another run has ended",
        SLOW,
        |object| {
            let status = &object?.data["status"];
            (status["lastRun"] != before["lastRun"]).then(|| status.clone())
        },
    )
    .await?;
    let text = |value: &Value| match value {
        Value::Null => "-".to_owned(),
        Value::String(text) => text.clone(),
        Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_) => value.to_string(),
    };
    let row = &status["rows"][0];
    let check = &row["checks"][0];
    eprintln!(
        "scheduled: {:18} {cpu:>5}  {:15} {:>11} {:>11} {:>11} {:>4} ‰",
        text(&status["lastRun"]["name"]),
        text(&status["lastRun"]["reason"]),
        text(&row["deliveredPerSecond"]),
        text(&check["baseline"]),
        text(&check["limit"]),
        text(&check["noisePermille"]),
    );
    Ok(status)
}

async fn await_restart(space: &Space) -> Result<()> {
    let pods = space.api::<Pod>();
    await_list(
        &pods,
        "app.kubernetes.io/component=broker",
        "all brokers have the new limit",
        SLOW,
        |pods| {
            let limits = pods
                .iter()
                .map(|pod| json!(pod)["spec"]["containers"][0]["resources"]["limits"]["cpu"].clone());
            (limits.filter(|limit| limit == "200m").count() == 3).then_some(())
        },
    )
    .await?;
    space.await_ready(Kind::Cluster, "demo").await.map(drop)
}
