//! Brokers send records to each other over TCP. Where a firewall blocks that port they go on over UDP, and say so.

use anyhow::{Result, ensure};
use felix_e2e::{Container, Prometheus, Space, USUAL, await_alert, poll};
use felix_load::Load;
use k8s_openapi::api::core::v1::Pod;

use super::{CLUSTER, PODS, await_reason};

const CONDITION: &str = "ReplicatesOverTcp";
const ALERT: &str = "FelixReplicationOverUdp";

/// Waits until metrics, condition and alert agree that all links use TCP, and records are acknowledged.
pub(super) async fn uses_tcp(space: &Space, prometheus: &Prometheus<'_>, quorum: &Load) -> Result<()> {
    poll(
        "each broker sends records to both peers over TCP",
        USUAL,
        async || {
            for pod in PODS {
                let links = space.scrape(pod, 8080).await?.peers_over("tcp");
                ensure!(links == 2, "{pod} has {links} such links");
            }
            Ok(Some(()))
        },
    )
    .await?;
    quorum.until_acks().await?;
    space
        .await_condition(CLUSTER, CONDITION, ("True", None), USUAL)
        .await?;
    await_alert(prometheus, ALERT, false).await
}

/// Blocks the TCP port of the first pod until that is deleted. Only the long form waits the minutes that the condition takes.
pub(super) async fn falls_back(
    space: &Space,
    prometheus: &Prometheus<'_>,
    quorum: &Load,
    is_long: bool,
) -> Result<()> {
    let pod = space.api::<Pod>().get(PODS[0]).await?;
    Container::of(&pod)?.block_port("tcp", 5001).await?;
    await_alert(prometheus, ALERT, true).await?;
    quorum.until_acks().await?;
    if is_long {
        await_reason(space, CLUSTER, CONDITION, "PortUnreachable").await?;
        space
            .await_condition(CLUSTER, "Available", ("True", Some("Healthy")), USUAL)
            .await?;
        space.await_ready(CLUSTER.0, CLUSTER.1).await?;
    }
    Ok(())
}
