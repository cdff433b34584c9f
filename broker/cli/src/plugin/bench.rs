//! `kubectl felix bench`: creates a FelixBenchmark and shows its progress and results.

use std::process::Stdio;

use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::{
    cluster::Cluster,
    kubectl::{Kubectl, cannot_run},
    pod::{POLL_INTERVAL, START_TIMEOUT},
    streams::STREAMS,
};
use crate::{
    bench::temporary_name,
    command::{Bench, Options},
    escape,
    exit::{Exit, Failure},
    json::{items, text},
    output,
    stop::Stop,
};

const BENCHMARKS: &str = "felixbenchmarks.felix.dev";

pub(super) async fn run(
    kubectl: &Kubectl,
    cluster: &Cluster,
    flags: &Bench,
    options: Options,
    stop: &Stop,
) -> Result<(), Failure> {
    let name = temporary_name();
    let object = |kind: &str, mut spec: Value| {
        spec["clusterRef"] = json!({ "name": cluster.name });
        json!({ "apiVersion": "felix.dev/v1alpha1", "kind": kind, "metadata": { "name": name, "labels": cluster.labels }, "spec": spec })
    };
    let ended = stop
        .guard(async {
            let stream = if let Some(stream) = &flags.stream {
                kubectl.get(&[STREAMS, stream]).await?;
                stream
            } else {
                let spec = json!({ "slowSubscriber": { "allowBlock": true }, "deletionPolicy": "Delete" });
                kubectl.create(&object("FelixStream", spec)).await?;
                &name
            };
            let spec = json!({ "streamRef": { "name": stream }, "latency": { "preset": "quick" } });
            kubectl.create(&object("FelixBenchmark", spec)).await?;
            output::note(&format!(
                "starting the FelixBenchmark {name}, which keeps the results"
            ));
            follow(kubectl, &name, options.json).await
        })
        .await;
    // A run that is given up must not keep loading the broker.
    if ended.as_ref().is_err_and(|failure| failure.exit != Exit::Final) {
        kubectl.delete(BENCHMARKS, &name).await;
    }
    if flags.stream.is_none() {
        kubectl.delete(STREAMS, &name).await;
    }
    ended
}

async fn follow(kubectl: &Kubectl, name: &str, json: bool) -> Result<(), Failure> {
    let started = timeout(
        START_TIMEOUT,
        await_phase(kubectl, name, &["Running", "Succeeded", "Failed"]),
    )
    .await;
    let status = started
        .map_err(|_| Failure::retry(format!("the benchmark did not start within {START_TIMEOUT:?}")))??;
    if !json && let Some(job) = status["jobName"].as_str() {
        let mut logs = kubectl.command(&["logs", "--follow", &format!("job/{job}")]);
        logs.stdout(Stdio::inherit())
            .stderr(Stdio::inherit())
            .status()
            .await
            .map_err(cannot_run)?;
    }
    // The deadline of the FelixBenchmark bounds this wait.
    let status = await_phase(kubectl, name, &["Succeeded", "Failed"]).await?;
    if json {
        output::write(
            items(&status["rows"])
                .iter()
                .map(escape::json_line)
                .collect::<String>(),
        )
        .await?;
    }
    if status["phase"] == "Failed" {
        return Err(Failure::permanent(format!(
            "the benchmark failed: {}",
            text(&status["message"])
        )));
    }
    Ok(())
}

/// Returns the status, and prints meanwhile what a pending run waits for.
async fn await_phase(kubectl: &Kubectl, name: &str, phases: &[&str]) -> Result<Value, Failure> {
    let mut reported = Value::Null;
    loop {
        sleep(POLL_INTERVAL * 4).await;
        let status = kubectl.get(&[BENCHMARKS, name]).await?["status"].clone();
        if phases.contains(&text(&status["phase"])) {
            return Ok(status);
        }
        if status["phase"] == "Pending" && status["message"] != reported {
            reported = status["message"].clone();
            output::note(text(&reported));
        }
    }
}
