//! `kubectl felix bench`: creates a FelixBenchmark and shows its progress and results.

use std::{path::Path, time::Duration};

use felix_admin::StreamClass;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::{
    cluster::Cluster,
    job_log::JobLog,
    kubectl::Kubectl,
    pod::{POLL_INTERVAL, START_TIMEOUT},
    streams::STREAMS,
};
use crate::{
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
    if flags.write_into_stream {
        return Err(Failure::usage(
            "only felix takes --write-into-stream; a FelixBenchmark always measures a stream of its own",
        ));
    }
    stop.count_hangups()?;
    let stream = stop.guard(stream_settings(kubectl, flags)).await?;
    let name = format!("bench-{:08x}", rand::random::<u32>());
    let object = json!({
        "apiVersion": "felix.dev/v1alpha1",
        "kind": "FelixBenchmark",
        "metadata": { "name": name, "labels": cluster.labels },
        "spec": { "clusterRef": { "name": cluster.name }, "stream": stream, "latency": { "preset": "quick" } },
    });
    let ended = stop
        .guard(async {
            kubectl.create(&object).await.map_err(explain_refusal)?;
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
    ended
}

/// The value of `spec.stream`. The FelixBenchmark never names the user's stream, because the operator of 0.7.0 would write into it.
async fn stream_settings(kubectl: &Kubectl, flags: &Bench) -> Result<Value, Failure> {
    let Some(name) = &flags.stream else {
        let class = flags.class.as_ref().unwrap_or(&StreamClass::Memory);
        return Ok(json!({ "class": class, "shards": flags.shards.unwrap_or(1) }));
    };
    let model = kubectl.get(&[STREAMS, name]).await?;
    // The status has what the brokers have chosen for a spec that leaves it open.
    let fields = ["class", "syncInterval", "shards", "compression"]
        .into_iter()
        .filter_map(|field| {
            let value = model["status"].get(field).or_else(|| model["spec"].get(field))?;
            Some((field.to_owned(), value.clone()))
        });
    Ok(Value::Object(fields.collect()))
}

/// The definition of 0.7.0 has no `spec.stream`, and requires `spec.streamRef`.
fn explain_refusal(failure: Failure) -> Failure {
    let of_last_release = ["unknown field \"spec.stream\"", "spec.streamRef: Required"];
    if of_last_release
        .iter()
        .any(|words| failure.message.contains(words))
    {
        return Failure::permanent(
            "this cluster's FelixBenchmarks cannot make a stream of their own yet; upgrade the operator and its definitions to 0.8.0",
        );
    }
    failure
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
    let log = match status["jobName"].as_str() {
        Some(job) if !json => Some(JobLog::follow(kubectl, job).await?),
        Some(_) | None => None,
    };
    // The deadline of the FelixBenchmark bounds this wait.
    let status = await_end(kubectl, name).await?;
    let printed = match log {
        // The failure is final, so that the FelixBenchmark and its results stay.
        Some(log) => log
            .finish(kubectl)
            .await
            .map_err(|failure| Failure::permanent(failure.message)),
        None => Ok(()),
    };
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
    printed.and(saved)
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
