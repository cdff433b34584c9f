//! Stores the setting `zone` in the catalogue, once for each start. The broker serves meanwhile, however long that takes.

use std::time::Duration;

use tokio::time;

use super::{
    Cluster,
    upgrade_gate::{Feature, UpgradeGate},
};

/// The time between two tries. It is well below the time that a new broker serves before it receives shards.
const RETRY: Duration = Duration::from_secs(1);

/// Tries until the zone is stored. That has to wait while a broker is older, holds its formats or has an unknown version.
pub(crate) async fn store(cluster: &Cluster, gate: &UpgradeGate) {
    let Some(zone) = &cluster.zone else { return };
    cluster.status.until_serving().await;
    let mut logged = None;
    while let Err(reason) = try_to_store(cluster.node_id, zone, gate).await {
        if logged.as_ref() != Some(&reason) {
            tracing::warn!(zone, reason, "the broker's zone is not stored yet");
            logged = Some(reason);
        }
        time::sleep(RETRY).await;
    }
}

async fn try_to_store(broker: u64, zone: &str, gate: &UpgradeGate) -> Result<(), String> {
    let finalized = gate.finalize_upgrade(Feature::Zones).await;
    finalized.map_err(|error| error.message)?;
    let changed = gate
        .catalogue
        .change(|next| next.set_zone(broker, Some(zone)))
        .await;
    changed.map(drop).map_err(|error| error.to_string())
}
