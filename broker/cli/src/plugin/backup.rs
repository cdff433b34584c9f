//! `kubectl felix backup` and `restore`: they run `felix` in a Job like those of `spec.backup`, which has the store's credentials.

mod template;

use clap::{Args, Subcommand};
use felix_backup::Location;
use serde_json::{Value, json};
use tokio::time::sleep;

use self::template::Template;
use super::{
    cluster::Cluster,
    job_log::JobLog,
    kubectl::Kubectl,
    pod::{POLL_INTERVAL, START_TIMEOUT},
};
use crate::{
    command::{Options, backup::Restore},
    exit::{Exit, Failure},
    json::{items, text},
    output,
    stop::Stop,
};

/// How long a Job stays after its end, unless it is deleted at once. The operator reads its result in that time.
const KEPT_SECONDS: u32 = 3600;

#[derive(Subcommand)]
pub(super) enum Action {
    /// Show what can be restored
    List(Source),
    /// Read all backups, and check them
    Verify(Source),
    /// Delete all backups of one stream
    Forget {
        /// Name of the stream
        stream: String,
        /// Its incarnation, as `backup list` shows it
        incarnation: String,
    },
}

/// Backups that are only read.
#[derive(Args)]
pub(super) struct Source {
    /// Read the backups at this URL [default: that of spec.backup, or else of spec.recovery]
    #[arg(long, value_name = "URL")]
    from: Option<Location>,
    /// Take the store's variables from this Secret [default: that of spec.backup or spec.recovery]
    #[arg(long, value_name = "NAME", requires = "from")]
    secret: Option<String>,
}

/// What the Job's `felix` does.
pub(super) enum Work {
    BackUp,
    List(Source),
    Verify(Source),
    Forget { stream: String, incarnation: String },
    Restore(Source, Box<Restore>),
}

impl Work {
    pub(super) fn of(action: Option<Action>) -> Self {
        match action {
            None => Self::BackUp,
            Some(Action::List(source)) => Self::List(source),
            Some(Action::Verify(source)) => Self::Verify(source),
            Some(Action::Forget { stream, incarnation }) => Self::Forget { stream, incarnation },
        }
    }

    /// `None`: it writes to the store, and so it may only use that of `spec.backup`.
    const fn source(&self) -> Option<&Source> {
        match self {
            Self::List(source) | Self::Verify(source) | Self::Restore(source, _) => Some(source),
            Self::BackUp | Self::Forget { .. } => None,
        }
    }

    /// Whether its result belongs into the status of the FelixCluster.
    const fn is_reported(&self) -> bool {
        matches!(self, Self::BackUp | Self::Verify(_))
    }

    fn arguments(&self, template: &Template) -> Vec<String> {
        let url = template.url.as_str();
        let words = |words: &[&str]| Vec::from_iter(words.iter().map(|word| (*word).to_owned()));
        match self {
            Self::BackUp => Vec::from_iter(
                items(&template.container()["args"])
                    .iter()
                    .map(|word| text(word).to_owned()),
            ),
            Self::List(_) => words(&["backup", "list", url]),
            Self::Verify(_) => words(&["backup", "verify", url]),
            Self::Forget { stream, incarnation } => {
                words(&["backup", "forget", url, "--", stream, incarnation])
            }
            Self::Restore(_, flags) => [words(&["restore", url]), flags.to_arguments()].concat(),
        }
    }
}

/// Shows the Job's output, and ends as its `felix` has. The Job goes on if the connection to Kubernetes is lost.
pub(super) async fn run(
    kubectl: &Kubectl,
    cluster: Option<&str>,
    work: &Work,
    options: Options,
    stop: &Stop,
) -> Result<Exit, Failure> {
    let cluster = stop.guard(Cluster::find(kubectl, cluster)).await?;
    let template = match work.source() {
        Some(source) => stop.guard(Template::to_read(kubectl, &cluster, source)).await?,
        None => stop.guard(Template::to_write(kubectl, &cluster)).await?,
    };
    let job = kubectl.create(&job(&template, work, options)).await?;
    let name = text(&job["metadata"]["name"]);
    output::note(&format!("starting the Job {name}"));
    let ended = stop.guard(follow(kubectl, name)).await;
    let is_kept = match &ended {
        Ok(_) => work.is_reported(),
        Err(failure) => failure.exit == Exit::Retry,
    };
    if !is_kept {
        kubectl.delete("job", name).await;
    }
    ended
}

/// Builds the Job. It has no owner, so that the CronJob does not take a restore for a backup. It has no deadline,
/// because a restore that is cut short has to begin again.
fn job(template: &Template, work: &Work, options: Options) -> Value {
    let mut arguments = work.arguments(template);
    // `felix` takes all that follows `--` for names.
    let end_of_flags = arguments.iter().position(|word| word == "--");
    let names = arguments.split_off(end_of_flags.unwrap_or(arguments.len()));
    arguments.extend(options.json.then(|| "--json".to_owned()));
    arguments.extend(
        options
            .timeout
            .map(|timeout| format!("--timeout={}ms", timeout.as_millis())),
    );
    arguments.extend(names);
    let mut pod = template.pod.clone();
    pod["spec"]["containers"][0]["args"] = json!(arguments);
    // The operator reports this verification, so it has to warn as the scheduled one does.
    if matches!(work, Work::Verify(_))
        && let Some(variables) = pod["spec"]["containers"][0]["env"].as_array_mut()
    {
        variables.push(json!({ "name": "FELIX_RESTORE_EXCLUSIVE", "value": "true" }));
    }
    json!({
        "apiVersion": "batch/v1",
        "kind": "Job",
        "metadata": { "generateName": "felix-backup-", "labels": pod["metadata"]["labels"] },
        "spec": { "backoffLimit": 0, "ttlSecondsAfterFinished": KEPT_SECONDS, "template": pod },
    })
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
    let log = JobLog::follow(kubectl, job).await?;
    loop {
        let state = state().await?;
        if state.is_null() {
            return Err(Failure::retry("the pod is gone; run the command again"));
        }
        if let Some(code) = state["terminated"]["exitCode"].as_i64() {
            let reason = text(&state["terminated"]["reason"]);
            let exit = Exit::from_code(code as i32)
                .ok_or_else(|| Failure::retry(format!("felix has ended with {code} ({reason})")));
            let printed = log.finish(kubectl).await.map_err(Failure::report);
            return if code == 0 { printed.and(exit) } else { exit };
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn options_come_before_the_names() {
        let template = Template {
            pod: json!({ "spec": { "containers": [{}] } }),
            url: "s3://backups".to_owned(),
        };
        let work = Work::Forget {
            stream: "-orders".to_owned(),
            incarnation: "5e1f".to_owned(),
        };
        let options = Options {
            json: true,
            timeout: Some(Duration::from_secs(1)),
        };
        let job = job(&template, &work, options);
        let arguments = items(&job["spec"]["template"]["spec"]["containers"][0]["args"]);
        assert_eq!(
            Vec::from_iter(arguments.iter().map(text)).join(" "),
            "backup forget s3://backups --json --timeout=1000ms -- -orders 5e1f"
        );
    }
}
