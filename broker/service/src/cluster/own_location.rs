//! Stores the settings `zone` and `node` in the catalogue, once for each start. The broker serves meanwhile, however long that takes.

use std::time::Duration;

use felix_catalogue::{Catalogue, ChangeError};
use tokio::time;

use super::Cluster;
use crate::shards::catalogue::CatalogueService;

/// The time between two tries. It is well below the time that a new broker serves before it receives shards.
const RETRY: Duration = Duration::from_secs(1);

/// Tries until both are stored. That has to wait while the cluster has no majority, and the node also for the end of an upgrade.
pub(crate) async fn store(cluster: &Cluster, service: &CatalogueService) {
    cluster.status.until_serving().await;
    let own = cluster.node_id;
    if let Some(zone) = &cluster.zone {
        until_stored(service, "zone", |next| next.set_zone(own, Some(zone))).await;
    }
    if let Some(node) = &cluster.node {
        until_stored(service, "node", |next| next.set_node(own, Some(node))).await;
    }
}

async fn until_stored(
    service: &CatalogueService,
    setting: &str,
    change: impl Fn(&mut Catalogue) -> Result<(), ChangeError> + Copy + Send + Sync,
) {
    let mut logged = None;
    while let Err(error) = service.change(change).await {
        let reason = error.to_string();
        if logged.as_ref() != Some(&reason) {
            tracing::warn!(reason, "the broker's {setting} is not stored yet");
            logged = Some(reason);
        }
        time::sleep(RETRY).await;
    }
}
