//! Injects faults into a running container, bypassing Kubernetes: kills or stops it, or blocks a port of its pod. Needs `dev/kube`
//! (FELIX_KUBE names it).

use anyhow::{Context, Result};
use k8s_openapi::api::core::v1::Pod;

use crate::run;

/// A container on a node of `dev/kube`.
pub struct Container {
    /// The number of its node.
    node: String,
    id: String,
}

impl Container {
    /// The first container of a pod.
    ///
    /// # Errors
    /// If it has not started, or its node is not one of `dev/kube`.
    pub fn of(pod: &Pod) -> Result<Self> {
        let id = || {
            pod.status
                .as_ref()?
                .container_statuses
                .as_ref()?
                .first()?
                .container_id
                .as_deref()
        };
        Ok(Self::new(
            &node_number(pod)?,
            id().context("the pod has no container")?,
        ))
    }

    pub(crate) fn new(node: &str, id: &str) -> Self {
        Self {
            node: node.to_owned(),
            id: id.trim_start_matches("containerd://").to_owned(),
        }
    }

    /// Sends it SIGKILL.
    ///
    /// # Errors
    /// If it does not run.
    pub async fn kill(&self) -> Result<()> {
        on_node(
            &self.node,
            &format!("{} tasks kill --signal SIGKILL {}", self.ctr(), self.id),
        )
        .await
    }

    /// Stops its process with SIGSTOP, runs `meanwhile`, and lets the process continue.
    ///
    /// # Errors
    /// If it does not run, or `meanwhile` fails.
    pub async fn while_stopped(&self, meanwhile: impl Future<Output = Result<()>>) -> Result<()> {
        let signal = |name| format!("{} tasks kill --signal {name} {}", self.ctr(), self.id);
        // On a busy machine the threads run on for a moment.
        let stop = format!(
            r#"pid=$({} tasks list | awk '$1 == "{}" {{ print $2 }}')
            {}
            while grep -q '^State:.[RSD]' /proc/"${{pid:?}}"/task/*/status; do sleep 0.01; done"#,
            self.ctr(),
            self.id,
            signal("SIGSTOP")
        );
        on_node(&self.node, &stop).await?;
        let outcome = meanwhile.await;
        on_node(&self.node, &signal("SIGCONT")).await?;
        outcome
    }

    /// Drops the packets that reach a port from the network, as a firewall would. The rule ends with the pod.
    ///
    /// # Errors
    /// If it does not run.
    pub async fn block_port(&self, protocol: &str, port: u16) -> Result<()> {
        let script = format!(
            r#"pid=$({} tasks list | awk '$1 == "{}" {{ print $2 }}')
            nsenter --target "${{pid:?}}" --net iptables --wait -A INPUT -i eth0 -p {protocol} --dport {port} -j DROP"#,
            self.ctr(),
            self.id
        );
        on_node(&self.node, &script).await
    }

    fn ctr(&self) -> String {
        format!(
            "ctr -a /run/felix-kube/node-{}/containerd.sock -n k8s.io",
            self.node
        )
    }
}

/// Nodes of `dev/kube` are called node-1 to node-3.
pub(crate) fn node_number(pod: &Pod) -> Result<String> {
    let node = pod.spec.as_ref().and_then(|spec| spec.node_name.as_deref());
    let number = node.and_then(|node| node.strip_prefix("node-"));
    Ok(number
        .with_context(|| format!("{node:?} is no node of dev/kube"))?
        .to_owned())
}

/// Runs a shell script as root on a node.
pub(crate) async fn on_node(number: &str, script: &str) -> Result<()> {
    let kube =
        std::env::var("FELIX_KUBE").context("FELIX_KUBE must name dev/kube, which can reach the nodes")?;
    run(&kube, &["exec-node", number, "sh", "-euc", script])
        .await
        .map(drop)
}
