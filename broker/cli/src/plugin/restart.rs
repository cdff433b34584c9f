//! `kubectl felix restart`: asks the operator to restart all brokers, and can wait until it has.

use clap::Args;
use jiff::Timestamp;
use serde_json::{Value, json};

use super::{
    cluster::Cluster,
    follow::{NOT_REPORTED, Step, follow},
    kubectl::Kubectl,
    object::{annotation, condition, is_pod_serving},
};
use crate::{command::Options, confirm, exit::Failure, json::text, output, stop::Stop};

/// The operator copies this annotation from the FelixCluster to each pod that it creates.
const RESTARTED_AT: &str = "felix.dev/restarted-at";

#[derive(Args)]
pub(super) struct Restart {
    /// Show the progress, and end when all brokers serve again, or at --timeout
    #[arg(long)]
    wait: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

impl Restart {
    pub(super) async fn run(
        self,
        kubectl: &Kubectl,
        wanted: Option<&str>,
        options: Options,
        stop: &Stop,
    ) -> Result<(), Failure> {
        let cluster = Cluster::find(kubectl, wanted).await?;
        let before = cluster.read(kubectl).await?;
        check_running(&before)?;
        if !self.yes {
            let action = "restart all brokers, which empties the memory streams";
            confirm::ask_for(action, &cluster.title(), stop).await?;
        }
        let now = Timestamp::now().to_string();
        cluster.annotate(kubectl, RESTARTED_AT, &now).await?;
        let line = if self.wait {
            follow(
                options.timeout,
                "the restart is not over yet, and the operator goes on with it",
                async || {
                    // The status is read last, so that it is at least as new as the pods.
                    let pods = cluster.broker_pods(kubectl).await?;
                    progress(
                        &cluster.read(kubectl).await?,
                        &pods,
                        annotation(&before, RESTARTED_AT),
                    )
                },
            )
            .await?;
            "all brokers have restarted"
        } else {
            "the restart is requested; `kubectl felix status` shows its progress"
        };
        output::result(
            line,
            &json!({ "restartedAt": now, "done": self.wait }),
            options.json,
        )
        .await
    }
}

fn check_running(cluster: &Value) -> Result<(), Failure> {
    if cluster["spec"]["paused"] == true {
        return Err(Failure::permanent(
            "the operator restarts no broker while spec.paused is true; set it to false",
        ));
    }
    if cluster["spec"]["replicas"] == 0 {
        return Err(Failure::permanent(
            "the cluster is stopped; raise spec.replicas to start it",
        ));
    }
    Ok(())
}

/// An annotation does not change the generation, so Ready may be from before the request. Only the pods prove a restart. If somebody
/// requests another restart meanwhile, this waits for that one.
fn progress(cluster: &Value, pods: &[Value], former_request: Option<&str>) -> Result<Step<()>, Failure> {
    check_running(cluster)?;
    let request = annotation(cluster, RESTARTED_AT);
    if request.is_none() || request == former_request {
        return Err(Failure::permanent(format!(
            "the annotation {RESTARTED_AT} was taken back; if a GitOps tool has done that, remove the annotation from Git"
        )));
    }
    let has_restarted = |pod: &&Value| annotation(pod, RESTARTED_AT) == request && is_pod_serving(pod);
    let restarted = pods.iter().filter(has_restarted).count() as u64;
    let total = cluster["spec"]["replicas"]
        .as_u64()
        .unwrap_or(1)
        .max(pods.len() as u64);
    let ready = condition(cluster, "Ready");
    let is_settled = match text(&condition(cluster, "Available")["reason"]) {
        // The brokers run, but Ready stays False until the recovery is complete.
        "Recovering" => true,
        "Restarting" => false,
        _ => ready["status"] == "True",
    };
    if restarted == total && is_settled {
        return Ok(Step::Done(()));
    }
    let why = match text(&ready["status"]) {
        "" => NOT_REPORTED,
        "True" if restarted == 0 => "the operator has not begun yet",
        "True" => text(&condition(cluster, "Progressing")["message"]),
        _ => text(&ready["message"]),
    };
    Ok(Step::Waiting(why.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(request: &str, ready: &str, health: &str) -> Value {
        json!({
            "metadata": { "annotations": { RESTARTED_AT: request } },
            "spec": { "replicas": 3 },
            "status": { "conditions": [{ "type": "Ready", "status": ready }, { "type": "Available", "reason": health }] },
        })
    }

    fn pod(request: &str, ready: &str) -> Value {
        json!({
            "metadata": { "annotations": { RESTARTED_AT: request } },
            "status": { "conditions": [{ "type": "Ready", "status": ready }] },
        })
    }

    #[test]
    fn a_restart_is_over_only_if_pods_and_status_say_so() {
        for (last_pod, ready, health, is_over) in [
            (Some(pod("new", "True")), "True", "Healthy", true),
            (Some(pod("new", "True")), "False", "Recovering", true),
            (Some(pod("new", "True")), "False", "Degraded", false),
            (Some(pod("new", "True")), "True", "Restarting", false),
            (Some(pod("old", "True")), "True", "Healthy", false),
            (Some(pod("new", "False")), "True", "Healthy", false),
            (None, "True", "Healthy", false),
        ] {
            let mut pods = vec![pod("new", "True"); 2];
            pods.extend(last_pod);
            let step = progress(&cluster("new", ready, health), &pods, Some("old")).unwrap();
            assert_eq!(step == Step::Done(()), is_over, "{pods:?} {ready} {health}");
        }
    }

    #[test]
    fn a_request_that_was_taken_back_is_no_restart() {
        let pods = vec![pod("old", "True"); 3];
        let failure = progress(&cluster("old", "True", "Healthy"), &pods, Some("old")).unwrap_err();
        assert!(failure.message.contains("taken back"));
    }
}
