//! Lets a person declare a data directory the newest after its file `cluster/marks` was lost.
//!
//! That file holds the sync counter of the logs, so without it peers reject the directory as an older copy. No broker can tell whether it
//! is one, and an older copy has forgotten votes and acknowledged records. So only a person may decide.

use std::{sync::atomic::Ordering::Relaxed, time::UNIX_EPOCH};

use tokio::task::spawn_blocking;

use super::Cluster;

pub(super) const MARKS_LOST: &str = "cluster/marks is missing or damaged, so peers cannot tell the data directory from an older copy; if it was never restored or copied, send POST /api/v1/cluster/trust-volume to this broker and restart it; otherwise put the newest one back, or move this one aside";
pub(super) const TRUSTED: &str = "a person has declared this data directory the newest; restart the broker";

/// Writes a new `cluster/marks`, with which peers accept the data directory at the next start.
pub(crate) async fn trust_volume(cluster: &Cluster) -> Result<(), String> {
    if !cluster.status.is_refused_for_lost_marks() {
        return Err(
            "the broker is not refused for the loss of cluster/marks; see its problem in GET /api/v1/cluster"
                .to_owned(),
        );
    }
    // The Raft thread may write the file once more before it ends.
    cluster.raft.stop().await;
    let disk = cluster.status.disk.clone();
    let mut marks = cluster.peers.detector();
    // No disk syncs more than once a microsecond, so no peer has seen a higher counter.
    marks.own_syncs = UNIX_EPOCH.elapsed().unwrap_or_default().as_micros() as u64;
    let written = async { spawn_blocking(move || disk.write_marks(&marks)).await? };
    written.await.map_err(|error| {
        format!(
            "cluster/marks cannot be written: {error}; free space in the data directory, or make it writable"
        )
    })?;
    cluster.status.is_trusted.store(true, Relaxed);
    tracing::warn!("{TRUSTED}");
    Ok(())
}
