//! Where a command runs: the pod with `felix`, and the brokers whose admin API it may ask.

use serde_json::Value;

use super::{
    cluster::Cluster,
    job::{self, Identity},
    kubectl::Kubectl,
    object::{is_pod_ready, is_terminating},
    pod,
};
use crate::{command::Options, exit::Failure, json::text};

pub(super) struct Target {
    /// Runs `kubectl` in the pod's namespace.
    pub(super) kubectl: Kubectl,
    pub(super) pod: String,
    /// The value of `--admin-api`, if the pod has the admin token. `felix` uses the first address whose broker serves.
    pub(super) admin_apis: Option<String>,
}

impl Target {
    /// The brokers are chosen last, and for each command anew: the pod may take minutes to start, and later commands share it.
    pub(super) async fn prepare(
        kubectl: &Kubectl,
        cluster: &Cluster,
        identity: &Identity,
        options: Options,
    ) -> Result<Self, Failure> {
        let job = job::build(cluster, &cluster.broker(kubectl).await?, identity);
        let kubectl = kubectl.clone().in_namespace(&job.namespace);
        let pod = pod::find_or_start(&kubectl, job, options).await?;
        let admin_apis = match identity {
            Identity::Client(_) => None,
            Identity::Admin | Identity::AdminAndClient(_) => {
                Some(admin_apis(cluster, &cluster.broker_pods(&kubectl).await?))
            }
        };
        Ok(Self {
            kubectl,
            pod,
            admin_apis,
        })
    }
}

/// Ready brokers come first. The others follow, because a broker that is not ready can still say what is wrong. A terminating broker
/// may stop in the middle of a command, so it is asked only if there is no other.
fn admin_apis(cluster: &Cluster, pods: &[Value]) -> String {
    let mut pods = Vec::from_iter(pods);
    if !pods.iter().all(|pod| is_terminating(pod)) {
        pods.retain(|pod| !is_terminating(pod));
    }
    pods.sort_by_key(|pod| !is_pod_ready(pod));
    if pods.is_empty() {
        return cluster.admin_api(&format!("{}-broker-0", cluster.name));
    }
    let names = pods.iter().map(|pod| text(&pod["metadata"]["name"]));
    Vec::from_iter(names.map(|name| cluster.admin_api(name))).join(",")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The names of the chosen brokers. Each pod is named after its state.
    fn chosen(names: &[&str]) -> String {
        let pods = names.iter().map(|name| {
            let deleted = (*name == "terminating").then_some("2026-01-01T00:00:00Z");
            let ready = if *name == "unready" { "False" } else { "True" };
            json!({
                "metadata": { "name": name, "deletionTimestamp": deleted },
                "status": { "conditions": [{ "type": "Ready", "status": ready }] },
            })
        });
        let cluster = Cluster {
            name: "demo".into(),
            namespace: "felix".into(),
            ..Cluster::default()
        };
        admin_apis(&cluster, &Vec::from_iter(pods)).replace(".demo-brokers.felix.svc:8443", "")
    }

    #[test]
    fn ready_brokers_are_asked_first_and_a_terminating_one_only_if_it_is_alone() {
        let all = ["terminating", "unready", "ready"];
        assert_eq!(chosen(&all), "ready,unready");
        assert_eq!(chosen(&all[..1]), "terminating");
        assert_eq!(chosen(&[]), "demo-broker-0");
    }
}
