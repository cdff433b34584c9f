//! Gets a running pod for a command: that of an earlier command, or that of a new Job.

use std::time::Duration;

use jiff::Timestamp;
use serde_json::Value;
use tokio::time::{Instant, sleep, timeout};

use super::{
    job::{CONTAINER, Job, LIFETIME_SECONDS, PROGRAM},
    kubectl::Kubectl,
};
use crate::{
    command::Options,
    connection::CONNECT_TIMEOUT,
    exit::Failure,
    json::{items, text},
    output,
};

/// How long a pod may take to start, the pull of its image included.
pub(super) const START_TIMEOUT: Duration = Duration::from_secs(180);
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Returns the name of the pod.
pub(super) async fn find_or_start(
    kubectl: &Kubectl,
    mut job: Job,
    options: Options,
) -> Result<String, Failure> {
    let pods = kubectl.get(&["pods", "--selector", &job.selector]).await?;
    // An older pod may have been replaced because it did not respond.
    let newest = items(&pods["items"])
        .iter()
        .filter(|pod| is_reusable(pod, Timestamp::now()))
        .max_by_key(|pod| text(&pod["metadata"]["creationTimestamp"]));
    if let Some(pod) = newest {
        let name = text(&pod["metadata"]["name"]);
        let node = text(&pod["spec"]["nodeName"]);
        if timeout(probe_timeout(options), is_reachable(kubectl, name)).await == Ok(true) {
            return Ok(name.to_owned());
        }
        output::note(&format!("the pod {name} on the node {node} does not answer"));
        job.avoid_node(node);
    }
    let created = kubectl.create(&job.object).await?;
    let name = text(&created["metadata"]["name"]);
    output::note(&format!(
        "starting the Job {name}, which removes itself after an hour"
    ));
    let started = await_start(kubectl, name).await;
    if started.is_err() {
        kubectl.delete("job", name).await;
    }
    started
}

/// What `felix --version` prints in the pod.
pub(super) async fn version(kubectl: &Kubectl, pod: &str) -> Result<String, Failure> {
    let exec = ["exec", pod, "--container", CONTAINER, "--", PROGRAM, "--version"];
    kubectl.print(&exec).await
}

/// How long a pod may take to tell its [`version`].
pub(super) fn probe_timeout(options: Options) -> Duration {
    options.timeout.unwrap_or_default().max(CONNECT_TIMEOUT)
}

/// A pod on a dead node is `Running` for minutes. So it is probed first: a command that was sent cannot be repeated safely.
async fn is_reachable(kubectl: &Kubectl, pod: &str) -> bool {
    // With these errors the pod is reachable, so another one would not help. The command itself reports them.
    let from_the_pod = ["command terminated with exit code", "(Forbidden)"];
    let failure = version(kubectl, pod).await.err();
    failure.is_none_or(|failure| from_the_pod.iter().any(|words| failure.message.contains(words)))
}

/// Each command gets at least half of a pod's lifetime.
fn is_reusable(pod: &Value, now: Timestamp) -> bool {
    let created = text(&pod["metadata"]["creationTimestamp"]).parse::<Timestamp>();
    pod["status"]["phase"] == "Running"
        && pod["metadata"]["deletionTimestamp"].is_null()
        && created.is_ok_and(|created| now.duration_since(created).as_secs() < LIFETIME_SECONDS / 2)
}

/// Returns the name of the Job's pod.
pub(super) async fn await_start(kubectl: &Kubectl, job: &str) -> Result<String, Failure> {
    let deadline = Instant::now() + START_TIMEOUT;
    loop {
        sleep(POLL_INTERVAL).await;
        let pods = kubectl
            .get(&[
                "pods",
                "--selector",
                &format!("batch.kubernetes.io/job-name={job}"),
            ])
            .await?;
        let pod = &pods["items"][0];
        let name = text(&pod["metadata"]["name"]);
        if pod.is_null() {
            if let Some(warning) = last_warning(kubectl, job).await {
                return Err(refusal(&warning));
            }
        } else if has_started(pod)? {
            return Ok(name.to_owned());
        }
        if Instant::now() > deadline {
            let why = last_warning(kubectl, name)
                .await
                .unwrap_or_else(|| "Kubernetes names no reason".to_owned());
            return Err(Failure::retry(format!(
                "the pod did not start within {START_TIMEOUT:?}: {why}"
            )));
        }
    }
}

/// `None` also if the user has no permission to read events.
async fn last_warning(kubectl: &Kubectl, object: &str) -> Option<String> {
    let fields = format!("--field-selector=type=Warning,involvedObject.name={object}");
    let events = kubectl.get(&["events", &fields]).await.ok()?;
    Some(text(&items(&events["items"]).last()?["message"]).to_owned())
}

fn refusal(warning: &str) -> Failure {
    let message = format!("Kubernetes refused the pod: {warning}");
    if warning.contains("quota") {
        Failure::retry(message)
    } else {
        Failure::permanent(message)
    }
}

fn has_started(pod: &Value) -> Result<bool, Failure> {
    let state = &pod["status"]["containerStatuses"][0]["state"];
    let waiting = &state["waiting"];
    let terminated = &state["terminated"];
    let message = [waiting, terminated, &pod["status"]]
        .map(|part| text(&part["message"]))
        .concat();
    if pod["status"]["phase"] == "Failed" || text(&waiting["reason"]).contains("Image") {
        return Err(Failure::retry(format!("the pod cannot start: {message}")));
    }
    Ok(!state["running"].is_null())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_pod_is_used_again_for_half_an_hour() {
        let mut pod = json!({ "metadata": { "creationTimestamp": Timestamp::UNIX_EPOCH }, "status": { "phase": "Running" } });
        assert!(is_reusable(&pod, Timestamp::constant(1799, 0)));
        assert!(!is_reusable(&pod, Timestamp::constant(1800, 0)));
        pod["metadata"]["deletionTimestamp"] = json!(Timestamp::UNIX_EPOCH);
        assert!(!is_reusable(&pod, Timestamp::UNIX_EPOCH));
    }

    #[test]
    fn a_pod_that_cannot_start_is_not_waited_for() {
        let started =
            |state: Value| has_started(&json!({ "status": { "containerStatuses": [{ "state": state }] } }));
        assert!(started(json!({ "running": {} })).unwrap());
        assert!(!started(json!({ "waiting": { "reason": "ContainerCreating" } })).unwrap());
        assert!(started(json!({ "waiting": { "reason": "ErrImagePull" } })).is_err());
        let failed = json!({ "status": { "phase": "Failed", "message": "no such file" } });
        assert!(has_started(&failed).unwrap_err().message.contains("no such file"));
    }
}
