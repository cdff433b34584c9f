//! `kubectl felix bench`: creates a FelixBenchmark and shows its progress and results.

use std::{path::Path, process::Stdio, time::Duration};

use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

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
/// How long a benchmark may wait for the others of its cluster.
const TURN_TIMEOUT: Duration = Duration::from_secs(6 * 3600);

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
                let spec = json!({ "class": "memory", "slowSubscriber": { "allowBlock": true }, "deletionPolicy": "Delete" });
                kubectl.create(&object("FelixStream", spec)).await?;
                &name
            };
            let spec = json!({ "streamRef": { "name": stream }, "latency": { "preset": "quick" } });
            kubectl.create(&object("FelixBenchmark", spec)).await?;
            output::note(&format!(
                "starting the FelixBenchmark {name}, which keeps the results"
            ));
            follow(kubectl, &name, options.json, flags.output.as_deref()).await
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

/// Returns the status, and prints meanwhile what the run waits for. The wait for its turn has a longer timeout.
async fn await_start(kubectl: &Kubectl, name: &str) -> Result<Value, Failure> {
    let began = Instant::now();
    let mut deadline = began + START_TIMEOUT;
    let mut reported = Value::Null;
    while Instant::now() < deadline {
        let status = next_status(kubectl, name).await?;
        if ["Running", "Succeeded", "Failed"].contains(&text(&status["phase"])) {
            return Ok(status);
        }
        if status["reason"] == "WaitingForTurn" {
            deadline = (Instant::now() + START_TIMEOUT).min(began + TURN_TIMEOUT);
        }
        if status["phase"] == "Pending" && status["message"] != reported {
            reported = status["message"].clone();
            output::note(text(&reported));
        }
    }
    Err(Failure::retry(format!(
        "the benchmark did not start within {} s",
        began.elapsed().as_secs()
    )))
}

async fn follow(kubectl: &Kubectl, name: &str, json: bool, page: Option<&Path>) -> Result<(), Failure> {
    let status = await_start(kubectl, name).await?;
    if !json && let Some(job) = status["jobName"].as_str() {
        let mut logs = kubectl.command(&["logs", "--follow", &format!("job/{job}")]);
        logs.stdout(Stdio::inherit())
            .stderr(Stdio::inherit())
            .status()
            .await
            .map_err(cannot_run)?;
    }
    // The deadline of the FelixBenchmark bounds this wait.
    let status = await_end(kubectl, name).await?;
    if json {
        output::write(
            items(&status["rows"])
                .iter()
                .map(escape::json_line)
                .collect::<String>(),
        )
        .await?;
    }
    let saved = match page {
        Some(path) => save_page(kubectl, &status, path).await,
        None => Ok(()),
    };
    if status["phase"] == "Failed" {
        return Err(Failure::permanent(format!(
            "the benchmark failed: {}",
            text(&status["message"])
        )));
    }
    saved
}

/// Copies the page that the Job has left in its ConfigMap. A failure is final, so that the FelixBenchmark and its results stay.
async fn save_page(kubectl: &Kubectl, status: &Value, path: &Path) -> Result<(), Failure> {
    let name = text(&status["resultRefs"][0]["name"]);
    let not_saved = |why: &str| {
        Failure::permanent(format!(
            "{} was not saved: {why}; the ConfigMap {name} keeps the results",
            path.display()
        ))
    };
    let results = kubectl.get(&["configmap", name]).await;
    let results = results.map_err(|failure| not_saved(&failure.message))?;
    let page = results["data"]["report.html"].as_str();
    let page = page.ok_or_else(|| not_saved("the benchmark has left no page"))?;
    std::fs::write(path, page).map_err(|error| not_saved(&error.to_string()))?;
    output::note(&format!("saved the page as {}", path.display()));
    Ok(())
}

/// Returns the final status.
async fn await_end(kubectl: &Kubectl, name: &str) -> Result<Value, Failure> {
    loop {
        let status = next_status(kubectl, name).await?;
        if ["Succeeded", "Failed"].contains(&text(&status["phase"])) {
            return Ok(status);
        }
    }
}

async fn next_status(kubectl: &Kubectl, name: &str) -> Result<Value, Failure> {
    sleep(POLL_INTERVAL * 4).await;
    Ok(kubectl.get(&[BENCHMARKS, name]).await?["status"].clone())
}
