//! Makes the live streams follow the catalogue, whichever broker has changed it.

use std::{
    io,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use felix_catalogue::{Catalogue, Store as _};
use tokio::{task::spawn_blocking, time};

use super::Cluster;
use crate::{
    base::metrics::ClusterMetrics,
    shards::{catalogue::CatalogueService, storage::Storage},
};

/// The time between two tries to make the folders of new shards.
const PAUSE: Duration = Duration::from_secs(5);
/// The longest wait for the live streams, which wait for the disk.
const PATIENCE: Duration = Duration::from_secs(10);

pub(crate) async fn run(cluster: &Cluster, service: &CatalogueService, metrics: &ClusterMetrics) {
    let (mut newest, streams) = (cluster.watch(), service.streams());
    let mut prepared = cluster.prepared_at_start;
    loop {
        let catalogue = Arc::clone(&newest.borrow_and_update());
        // Until its start is noted, the catalogue names the lives and terms of the former process.
        let is_noted = catalogue
            .members()
            .get(&cluster.node_id)
            .is_some_and(|own| own.boot_id == cluster.started.boot_id);
        let mut has_failed = false;
        if is_noted || cluster.has_begun.load(Relaxed) {
            while let Err(error) = streams
                .storage()
                .finish_restore(&catalogue, cluster.node_id, prepared)
                .await
            {
                tracing::error!(%error, "the offsets of the restored volume cannot leap, so nothing is served; free space in the data directory, or make it writable");
                time::sleep(PAUSE).await;
            }
            match prepare(cluster, streams.storage(), &catalogue, prepared).await {
                Ok(version) => prepared = version,
                Err(error) => {
                    tracing::error!(%error, "new durable shards get no folders; free space in the data directory, or make it writable");
                    has_failed = true;
                }
            }
            let abandoned = streams.follow_prepared(&catalogue, prepared);
            if abandoned > 0 {
                metrics.abandoned_records.inc_by(abandoned);
                tracing::warn!(
                    records = abandoned,
                    "memory shards have begun a new life while this broker was cut off; what it took meanwhile is gone"
                );
            }
            if !cluster.has_begun.swap(true, Relaxed) {
                tracing::info!(
                    brokers = catalogue.members().len(),
                    "the cluster has noted this broker's start"
                );
            }
        }
        cluster.followed.send_replace(catalogue.version());
        tokio::select! {
            Ok(()) = newest.changed() => {}
            () = time::sleep(PAUSE), if has_failed => {}
            else => return,
        }
    }
}

/// Makes the folders of the shards that were placed here after the version `prepared`, and returns how far that is done. No folder is
/// made twice, so a missing one always means a loss.
async fn prepare(
    cluster: &Cluster,
    storage: &Arc<Storage>,
    catalogue: &Arc<Catalogue>,
    prepared: u64,
) -> io::Result<u64> {
    // The catalogue at the start may have lacked its last change. If all logs are lost too, nothing has opened the volume.
    if prepared > 0 && storage.volume().is_none() {
        storage.start(Arc::clone(catalogue), cluster.node_id).await?;
    }
    let mut version = prepared;
    for (_, entry) in catalogue.durable_streams() {
        if entry
            .shards
            .iter()
            .any(|shard| shard.placed_on(cluster.node_id) > Some(prepared))
        {
            storage
                .create(entry, |shard| shard.placed_on(cluster.node_id) > Some(prepared))
                .await?;
            version = catalogue.version();
        }
    }
    if version > prepared {
        let disk = cluster.disk.clone();
        spawn_blocking(move || disk.write_prepared(version)).await??;
    }
    Ok(version)
}

impl Cluster {
    /// Waits until the live streams stand for this version or a later one.
    pub(crate) async fn until_followed(&self, version: u64) -> Option<()> {
        let mut followed = self.followed.subscribe();
        time::timeout(PATIENCE, followed.wait_for(|followed| *followed >= version))
            .await
            .ok()
            .map(drop)
    }
}
