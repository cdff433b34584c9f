//! `kubectl felix backup` and `restore`: they run `felix` in a Job like those of `spec.backup`, which has the store's credentials.

use std::process::Stdio;

use clap::Subcommand;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{
    cluster::Cluster,
    kubectl::{Kubectl, cannot_run},
    pod::{POLL_INTERVAL, START_TIMEOUT},
};
use crate::{
    command::Options,
    exit::{Exit, Failure},
    json::{items, text},
    output,
    stop::Stop,
};

#[derive(Subcommand)]
pub(super) enum Action {
    /// Show what can be restored
    List,
    /// Read all backups, and check them
    Verify,
    /// Delete all backups of one stream
    Forget {
        /// Name of the stream
        stream: String,
        /// Its incarnation, as `backup list` shows it
        incarnation: String,
    },
}

/// The words before the URL and those after it; `None` keeps those of the CronJob.
pub(super) type Line = Option<(Vec<&'static str>, Vec<String>)>;

pub(super) fn line_of(action: Option<Action>) -> Line {
    let (word, after) = match action? {
        Action::List => ("list", Vec::new()),
        Action::Verify => ("verify", Vec::new()),
        Action::Forget { stream, incarnation } => ("forget", vec![stream, incarnation]),
    };
    Some((vec!["backup", word], after))
}

/// Shows the Job's output, and ends as its `felix` has. The Job goes on if the connection to Kubernetes is lost.
pub(super) async fn run(
    kubectl: &Kubectl,
    cluster: Option<&str>,
    (line, options): (Line, Options),
    stop: &Stop,
) -> Result<Exit, Failure> {
    let cluster = stop.guard(Cluster::find(kubectl, cluster)).await?;
    let cron_job = kubectl
        .get(&["cronjob", &format!("{}-backup", cluster.name)])
        .await;
    let cron_job = cron_job.map_err(|failure| {
        Failure::new(
            failure.exit,
            format!("{}; set spec.backup of the FelixCluster", failure.message),
        )
    })?;
    let job = kubectl.create(&job(&cron_job, line, options)).await?;
    let name = text(&job["metadata"]["name"]);
    output::note(&format!("starting the Job {name}"));
    let ended = stop.guard(follow(kubectl, name)).await;
    if !ended.as_ref().is_err_and(|failure| failure.exit == Exit::Retry) {
        kubectl.delete("job", name).await;
    }
    ended
}

/// It has no owner, so that the CronJob does not take a restore for a backup.
fn job(cron_job: &Value, line: Line, options: Options) -> Value {
    let mut spec = cron_job["spec"]["jobTemplate"]["spec"].clone();
    // Unlike a backup, a restore that is cut short begins again.
    (spec["activeDeadlineSeconds"], spec["ttlSecondsAfterFinished"]) = (Value::Null, 86_400.into());
    let arguments = &mut spec["template"]["spec"]["containers"][0]["args"];
    let mut words = items(arguments).to_vec();
    if let Some((before, after)) = line {
        let url = words.get(1).cloned();
        words = Vec::from_iter(
            before
                .into_iter()
                .map(Value::from)
                .chain(url)
                .chain(after.into_iter().map(Value::from)),
        );
    }
    words.extend(options.json.then(|| "--json".into()));
    words.extend(
        options
            .timeout
            .map(|timeout| format!("--timeout={}ms", timeout.as_millis()).into()),
    );
    *arguments = words.into();
    let metadata =
        json!({ "generateName": "felix-backup-", "labels": spec["template"]["metadata"]["labels"] });
    json!({ "apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": spec })
}

async fn follow(kubectl: &Kubectl, job: &str) -> Result<Exit, Failure> {
    let state = async || {
        sleep(POLL_INTERVAL * 2).await;
        let pods = kubectl
            .get(&["pods", &format!("--selector=job-name={job}")])
            .await?;
        Ok::<_, Failure>(pods["items"][0]["status"]["containerStatuses"][0]["state"].clone())
    };
    let mut last = Value::Null;
    let started = async {
        while last["running"].is_null() && last["terminated"].is_null() {
            last = state().await?;
        }
        Ok::<_, Failure>(())
    };
    let started = tokio::time::timeout(START_TIMEOUT, started).await;
    started.map_err(|_| {
        let why = last["waiting"]["message"]
            .as_str()
            .unwrap_or("see `kubectl get events`");
        Failure::permanent(format!("the pod did not start within {START_TIMEOUT:?}: {why}"))
    })??;
    let mut logs = kubectl.command(&["logs", "--follow", &format!("job/{job}")]);
    logs.stdout(Stdio::inherit()).stderr(Stdio::inherit());
    logs.status().await.map_err(cannot_run)?;
    loop {
        let state = state().await?;
        if state.is_null() {
            return Err(Failure::retry("the pod is gone; run the command again"));
        }
        if let Some(code) = state["terminated"]["exitCode"].as_i64() {
            let reason = text(&state["terminated"]["reason"]);
            return Exit::from_code(code as i32)
                .ok_or_else(|| Failure::retry(format!("felix has ended with {code} ({reason})")));
        }
    }
}
