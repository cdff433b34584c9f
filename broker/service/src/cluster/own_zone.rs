//! Stores the setting `zone` in the catalogue, once for each start. The broker serves meanwhile, however long that takes.

use std::time::Duration;

use tokio::time;

use super::Cluster;
use crate::shards::catalogue::CatalogueService;

/// The time between two tries. It is well below the time that a new broker serves before it receives shards.
const RETRY: Duration = Duration::from_secs(1);

/// Tries until the zone is stored. That has to wait while the cluster has no majority.
pub(crate) async fn store(cluster: &Cluster, service: &CatalogueService) {
    let Some(zone) = &cluster.zone else { return };
    cluster.status.until_serving().await;
    let mut logged = None;
    while let Err(error) = service
        .change(|next| next.set_zone(cluster.node_id, Some(zone)))
        .await
    {
        let reason = error.to_string();
        if logged.as_ref() != Some(&reason) {
            tracing::warn!(zone, reason, "the broker's zone is not stored yet");
            logged = Some(reason);
        }
        time::sleep(RETRY).await;
    }
}
