//! Injects faults on a broker's node, bypassing Kubernetes: kills its process, fills its volume, or damages its files. Needs
//! `dev/kube` (FELIX_KUBE names it).

use anyhow::{Context, Result};
use k8s_openapi::api::core::v1::{ContainerStatus, PersistentVolume, PersistentVolumeClaim, Pod};
use kube::{Api, ResourceExt};

use crate::{
    Space, USUAL, await_object,
    container::{Container, node_number, on_node},
};

/// The node with the volume of a broker.
pub struct BrokerNode<'a> {
    space: &'a Space,
    pod: String,
    /// The number of the node.
    number: String,
    /// The path of the volume on the node.
    volume: String,
}

impl<'a> BrokerNode<'a> {
    /// Finds that of a cluster's first broker, while the broker runs.
    ///
    /// # Errors
    /// If node or volume are not those of `dev/kube`.
    pub async fn of(space: &'a Space, cluster: &str) -> Result<Self> {
        Self::of_pod(space, &format!("{cluster}-broker-0")).await
    }

    /// The same for the broker in this pod.
    ///
    /// # Errors
    /// If node or volume are not those of `dev/kube`.
    pub async fn of_pod(space: &'a Space, name: &str) -> Result<Self> {
        let pod = space.api::<Pod>().get(name).await?;
        let name = pod.name_any();
        let number = node_number(&pod)?;
        let claim = space
            .api::<PersistentVolumeClaim>()
            .get(&format!("data-{name}"))
            .await?;
        let volume = claim
            .spec
            .and_then(|spec| spec.volume_name)
            .context("the claim has no volume")?;
        let volume = Api::<PersistentVolume>::all(space.client.clone())
            .get(&volume)
            .await?;
        let local = volume
            .spec
            .and_then(|spec| spec.local)
            .context("the volume is not local")?;
        Ok(Self {
            space,
            pod: name,
            number,
            volume: local.path,
        })
    }

    /// Sends the broker SIGKILL, and waits until the kubelet has started it again and it is ready.
    ///
    /// # Errors
    /// After the usual timeout.
    pub async fn kill_broker(&self) -> Result<()> {
        let pods = self.space.api::<Pod>();
        let pod = pods.get(&self.pod).await?;
        let id = container(&pod).and_then(|broker| broker.container_id.as_deref());
        let id = id.context("the broker has no container")?;
        self.kill_container(id).await?;
        await_object(
            &pods,
            &self.pod,
            "the killed broker is ready again",
            USUAL,
            |pod| {
                let broker = container(pod?)?;
                // The kubelet may collect the dead container at once, and then reports no last state.
                let is_new = !broker.container_id.as_ref()?.ends_with(id);
                (broker.ready && is_new).then_some(())
            },
        )
        .await
    }

    /// Sends a container SIGKILL, without asking the API server.
    ///
    /// # Errors
    /// If it does not run on this node.
    pub async fn kill_container(&self, id: &str) -> Result<()> {
        Container::new(&self.number, id).kill().await
    }

    /// Fills the volume until only `leave` bytes are free.
    ///
    /// # Errors
    /// If less is free.
    pub async fn fill_volume(&self, leave: u64) -> Result<()> {
        self.in_volume(&format!(
            "fallocate --length $(($(stat -f -c '%a * %S' .) - {leave})) filler-{leave}"
        ))
        .await
    }

    /// Frees the space that [`Self::fill_volume`] took.
    ///
    /// # Errors
    /// If it took nothing.
    pub async fn free_volume(&self) -> Result<()> {
        self.in_volume("rm filler-*").await
    }

    /// Changes the first byte of a text in the segment's file that holds it. Small records are settled there when the broker stops.
    ///
    /// # Errors
    /// If no segment does.
    pub async fn damage(&self, text: &str) -> Result<()> {
        let script = format!(
            "at=$(grep -abo '{text}' $segment); printf '#' | dd of=$segment bs=1 seek=${{at%%:*}} conv=notrunc"
        );
        self.with_segment(text, &script).await
    }

    /// Removes all permissions from the segment that contains a text.
    ///
    /// # Errors
    /// If no segment does.
    pub async fn make_unreadable(&self, text: &str) -> Result<()> {
        self.with_segment(text, "chmod 0 $segment").await
    }

    async fn with_segment(&self, text: &str, script: &str) -> Result<()> {
        self.in_volume(&format!(
            "segment=$(grep -rla --include '*.log' '{text}' .); {script}"
        ))
        .await
    }

    /// Runs a shell script as root in the folder of the volume.
    async fn in_volume(&self, script: &str) -> Result<()> {
        on_node(&self.number, &format!("cd '{}'; {script}", self.volume)).await
    }
}

fn container(pod: &Pod) -> Option<&ContainerStatus> {
    pod.status.as_ref()?.container_statuses.as_ref()?.first()
}
