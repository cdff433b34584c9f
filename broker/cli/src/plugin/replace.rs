//! `kubectl felix replace`: marks the claims of brokers, and shows how the operator replaces them.

use std::time::Duration;

use clap::Args;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::{
    cluster::{CLUSTERS, Cluster},
    kubectl::Kubectl,
};
use crate::{
    command::Options,
    confirm,
    exit::{Exit, Failure},
    json::{items, text},
    output,
    stop::Stop,
};

const CLAIMS: &str = "persistentvolumeclaims";
const MARK: &str = "felix.dev/replace";
/// A replacement takes minutes or hours.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The reason of the condition `Replacing` that only a change of the spec ends.
const FINAL_REASON: &str = "SpareBrokerNeeded";

#[derive(Args)]
pub(super) struct Replace {
    /// Pods whose brokers get a new volume, such as demo-broker-0 [default: mark none, and show the progress]
    #[arg(value_name = "POD")]
    pods: Vec<String>,
    /// Take back the marks of these pods, or all marks
    #[arg(long)]
    cancel: bool,
    /// Print the progress once and exit. Otherwise wait for the end, or until --timeout
    #[arg(long)]
    no_wait: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

impl Replace {
    pub(super) async fn run(
        self,
        kubectl: &Kubectl,
        wanted: Option<&str>,
        options: Options,
        stop: &Stop,
    ) -> Result<(), Failure> {
        let cluster = stop.guard(Cluster::find(kubectl, wanted)).await?;
        let progress = stop.guard(Progress::read(kubectl, &cluster)).await?;
        progress.check_names(&self.pods, self.cancel)?;
        if self.cancel {
            return stop.guard(cancel(kubectl, &progress, &self.pods, options)).await;
        }
        if !self.pods.is_empty() {
            stop.guard(note_open_nodes(kubectl, &self.pods)).await?;
            if !self.yes {
                let action = format!(
                    "replace the volumes of {}, which empties their memory shards",
                    self.pods.join(", ")
                );
                confirm::ask_for(&action, &cluster.title(), stop).await?;
            }
            stop.guard(annotate(kubectl, &self.pods, &format!("{MARK}=true")))
                .await?;
        }
        stop.guard(follow(kubectl, &cluster, self.no_wait, options)).await
    }
}

/// The claim of one broker.
struct Claim {
    pod: String,
    /// Whether `spec.replicas` includes its pod.
    is_used: bool,
    mark: Option<String>,
    is_deleted: bool,
}

/// What the claims and the cluster's status say.
struct Progress {
    claims: Vec<Claim>,
    /// The conditions for the current spec.
    conditions: Vec<Value>,
}

impl Progress {
    /// The status is read last, so that it is at least as new as the claims.
    async fn read(kubectl: &Kubectl, cluster: &Cluster) -> Result<Self, Failure> {
        let claims = kubectl.get(&[CLAIMS]).await?;
        let object = kubectl.get(&[CLUSTERS, &cluster.name]).await?;
        Ok(Self::of(&object, items(&claims["items"])))
    }

    fn of(cluster: &Value, claims: &[Value]) -> Self {
        let prefix = format!("{}-broker-", text(&cluster["metadata"]["name"]));
        let claims = claims.iter().filter_map(|claim| {
            let metadata = &claim["metadata"];
            let pod = text(&metadata["name"]).strip_prefix("data-")?;
            let ordinal: u64 = pod.strip_prefix(&prefix)?.parse().ok()?;
            Some(Claim {
                pod: pod.to_owned(),
                is_used: Some(ordinal) < cluster["spec"]["replicas"].as_u64(),
                mark: metadata["annotations"][MARK].as_str().map(str::to_owned),
                is_deleted: !metadata["deletionTimestamp"].is_null(),
            })
        });
        let conditions = items(&cluster["status"]["conditions"]).iter();
        let current = conditions
            .filter(|condition| condition["observedGeneration"] == cluster["metadata"]["generation"]);
        Self {
            claims: claims.collect(),
            conditions: current.cloned().collect(),
        }
    }

    /// A mark can also be taken from the claim of a broker that has left in a scale-down.
    fn check_names(&self, pods: &[String], with_unused: bool) -> Result<(), Failure> {
        let known = self.claims.iter().filter(|claim| claim.is_used || with_unused);
        let known: Vec<_> = known.map(|claim| claim.pod.as_str()).collect();
        match pods.iter().find(|pod| !known.contains(&pod.as_str())) {
            Some(pod) if known.is_empty() => Err(Failure::usage(format!(
                "{pod} has no claim, and no other broker has one"
            ))),
            Some(pod) => Err(Failure::usage(format!(
                "{pod} is not a broker with a claim; choose from {}",
                known.join(", ")
            ))),
            None => Ok(()),
        }
    }

    fn marked(&self) -> Vec<&str> {
        let claims = self.claims.iter();
        let marked = claims.filter(|claim| claim.is_used && claim.mark.as_deref() == Some("true"));
        marked.map(|claim| claim.pod.as_str()).collect()
    }

    fn condition(&self, kind: &str) -> &Value {
        let found = self.conditions.iter().find(|condition| condition["type"] == kind);
        found.unwrap_or(&Value::Null)
    }

    /// The last pod has no mark any more while it starts, so only Ready tells that it has joined.
    fn is_done(&self) -> bool {
        self.marked().is_empty()
            && self.condition("Replacing")["status"] != "True"
            && self.condition("Ready")["status"] == "True"
    }

    /// The line for people, and the same as JSON.
    fn describe(&self) -> (String, Value) {
        let marked = self.marked();
        let replacing = self.condition("Replacing");
        let shown = if replacing.is_null() && marked.is_empty() {
            self.condition("Ready")
        } else {
            replacing
        };
        let message = match shown["message"].as_str() {
            Some(_) if self.is_done() && replacing.is_null() => "the cluster is ready",
            Some(message) => message,
            None => "the operator has not reported yet; check that it runs",
        };
        let json = json!({ "marked": marked, "done": self.is_done(), "reason": shown["reason"], "message": message });
        (format!("{} marked: {message}", marked.len()), json)
    }
}

/// Prints each change of the progress.
async fn follow(kubectl: &Kubectl, cluster: &Cluster, once: bool, options: Options) -> Result<(), Failure> {
    let began = Instant::now();
    let mut printed = String::new();
    loop {
        match Progress::read(kubectl, cluster).await {
            Ok(progress) => {
                let (line, json) = progress.describe();
                if line != printed {
                    output::result(&line, &json, options.json).await?;
                    printed = line;
                }
                if once || progress.is_done() {
                    return Ok(());
                }
                if !progress.marked().is_empty() && json["reason"] == FINAL_REASON {
                    return Err(Failure::retry(
                        "the marks stay, and the operator continues when the spec allows it",
                    ));
                }
            }
            // The API server may be upgraded along with the nodes.
            Err(failure) if failure.exit == Exit::Retry && !once => output::note(&failure.message),
            Err(failure) => return Err(failure),
        }
        if options.timeout.is_some_and(|timeout| began.elapsed() >= timeout) {
            return Err(Failure::retry(
                "the replacement is not over yet; `kubectl felix replace` shows its progress",
            ));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// A claim that is already deleted keeps its mark, so that the operator finishes its replacement.
async fn cancel(
    kubectl: &Kubectl,
    progress: &Progress,
    pods: &[String],
    options: Options,
) -> Result<(), Failure> {
    let is_meant = |claim: &&Claim| claim.mark.is_some() && (pods.is_empty() || pods.contains(&claim.pod));
    let mut unmarked = Vec::new();
    for claim in progress.claims.iter().filter(is_meant) {
        if claim.is_deleted {
            output::note(&format!(
                "the claim of {} is already deleted, so its replacement continues",
                claim.pod
            ));
        } else {
            unmarked.push(claim.pod.clone());
        }
    }
    let line = if unmarked.is_empty() {
        "no mark was taken back".to_owned()
    } else {
        annotate(kubectl, &unmarked, &format!("{MARK}-")).await?;
        format!("took back the marks of {}", unmarked.join(", "))
    };
    output::result(&line, &json!({ "unmarked": unmarked }), options.json).await
}

async fn annotate(kubectl: &Kubectl, pods: &[String], change: &str) -> Result<(), Failure> {
    let claims: Vec<_> = pods.iter().map(|pod| format!("data-{pod}")).collect();
    let mut arguments = vec!["annotate", "--overwrite", CLAIMS];
    arguments.extend(claims.iter().map(String::as_str).chain([change]));
    kubectl.run(&arguments, "").await.map(drop)
}

/// Warns of each pod that may get its old node again. It says nothing to a user who may not read Nodes.
async fn note_open_nodes(kubectl: &Kubectl, pods: &[String]) -> Result<(), Failure> {
    for name in pods {
        let pod = kubectl.get(&["pod", name]).await.unwrap_or_default();
        let Some(node) = pod["spec"]["nodeName"].as_str() else {
            continue;
        };
        let found = kubectl.get(&["node", node]).await;
        if found.is_ok_and(|found| found["spec"]["unschedulable"] != true) {
            output::note(&format!(
                "{name} may get its node again; to prevent that: kubectl cordon {node}"
            ));
        }
    }
    Ok(())
}
