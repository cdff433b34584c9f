//! The two steps of an upgrade: when a start may raise an older catalogue, and the task that finalizes the current release.

use std::time::Duration;

use felix_catalogue::{Announcement, Release};
use tokio::time;

use super::Cluster;
use crate::shards::catalogue::CatalogueService;

/// How long after its start a broker waits for a member that it has not reached, before it raises the catalogue without it.
const RAISE_DELAY: Duration = Duration::from_secs(3);
/// How often a broker checks whether all have been upgraded.
const INTERVAL: Duration = Duration::from_millis(500);

/// Whether this broker's start would raise the catalogue while a member may be running that could not read it afterwards. A member
/// that is down delays the start only briefly, because a lost volume would otherwise lock the others.
pub(super) fn delays_start(cluster: &Cluster) -> bool {
    let catalogue = cluster.catalogue();
    let is_discovering = cluster.status.started_at.elapsed() < RAISE_DELAY;
    let may_be_older =
        |broker: &u64| !cluster.is_reached(*broker) && (is_discovering || cluster.peers.is_older(*broker));
    catalogue.finalized_release().is_none() && catalogue.members().keys().any(may_be_older)
}

/// Finalizes the upgrade as soon as all brokers run the current release without a hold. A broker that holds its `formats` only warns
/// if that comes too late.
pub(crate) async fn finalize(service: &CatalogueService, cluster: Option<&Cluster>, formats: Release) {
    if let Some(cluster) = cluster {
        cluster.status.until_serving().await;
    }
    let current = Release::CURRENT;
    if formats < current {
        if service
            .watch()
            .wait_for(|catalogue| catalogue.is_finalized())
            .await
            .is_ok()
        {
            tracing::warn!(
                "hold_formats_at (spec.holdFormatsAt in Kubernetes) comes too late: the stored formats need {current} or later, so a rollback to {formats} is not possible; remove it"
            );
        }
        return;
    }
    let announced = |broker| announcement(cluster?, broker);
    while !service.current().is_finalized() {
        // After a failure, the next round tries again.
        if service.current().can_finalize(announced)
            && let Ok(changed) = service.update(|next| next.finalize_upgrade(announced)).await
            && changed.is_finalized()
        {
            return tracing::info!("the upgrade is finalized, so the stored formats need {current} or later");
        }
        time::sleep(INTERVAL).await;
    }
}

/// What a broker has announced on a link that is still open.
fn announcement(cluster: &Cluster, broker: u64) -> Option<Announcement> {
    let (boot_id, level) = if broker == cluster.node_id {
        (cluster.started.boot_id, cluster.level)
    } else {
        let link = cluster.peers.link(broker)?;
        (link.boot_id, link.level)
    };
    Some(Announcement { boot_id, level })
}
