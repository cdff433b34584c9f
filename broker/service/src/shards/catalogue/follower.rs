//! The one loop that applies each new version of the catalogue to the live streams, for a broker with peers and for one without.

use std::{io, sync::Arc, time::Duration};

use felix_catalogue::Catalogue;
use tokio::{sync::watch, task::spawn_blocking, time};

use crate::{base::metrics::ClusterMetrics, shards::streams::LiveStreams};

/// The pause before work on the disk is tried again.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// How far the follower has come.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Applied {
    /// The last version of the catalogue that was handled.
    pub(crate) version: u64,
    /// Whether streams are served. In a cluster that begins with the version that registers this process; earlier ones are skipped.
    pub(crate) is_serving: bool,
}

/// What the follower needs in a cluster. There any broker may place shards on this one, so the follower makes their folders. Without
/// peers they are made before the change is stored.
pub(crate) struct ClusterMember {
    pub(crate) boot_id: u64,
    /// The version of the catalogue up to which this broker's shards have got their folders.
    pub(crate) prepared: u64,
    /// Writes `prepared` to the disk. It blocks.
    pub(crate) store_prepared: Arc<dyn Fn(u64) -> io::Result<()> + Send + Sync>,
    pub(crate) metrics: Arc<ClusterMetrics>,
}

/// Opens and closes this broker's shards as the catalogue changes.
pub struct Follower {
    pub(super) newest: watch::Receiver<Arc<Catalogue>>,
    pub(super) streams: Arc<LiveStreams>,
    pub(super) applied: watch::Sender<Applied>,
    /// `None` for a broker without peers.
    pub(super) member: Option<ClusterMember>,
}

impl Follower {
    /// Applies versions until the store ends. Changes of the catalogue wait for this loop.
    pub(crate) async fn run(mut self) {
        loop {
            let is_complete = self.apply_newest().await;
            tokio::select! {
                Ok(()) = self.newest.changed() => {}
                () = time::sleep(RETRY_PAUSE), if !is_complete => {}
                else => return,
            }
        }
    }

    /// Returns false if some shards still lack their folders.
    pub(super) async fn apply_newest(&mut self) -> bool {
        let catalogue = Arc::clone(&self.newest.borrow_and_update());
        let was_serving = self.applied.borrow().is_serving;
        let is_serving = was_serving || self.is_registered_in(&catalogue);
        let is_complete = !is_serving || self.apply(&catalogue).await;
        if is_serving && !was_serving {
            let storage = self.streams.storage();
            let node_id = self.streams.broker();
            if let Err(error) = storage.report_unknown(Arc::clone(&catalogue), node_id).await {
                tracing::warn!(%error, "the folder of the logs cannot be listed");
            }
        }
        if is_serving && !was_serving && self.member.is_some() {
            tracing::info!(
                brokers = catalogue.members().len(),
                "the cluster has registered this broker's start"
            );
        }
        self.applied.send_replace(Applied {
            version: catalogue.version(),
            is_serving,
        });
        is_complete
    }

    /// Until the cluster has registered this process, the catalogue names the incarnations and terms of the former one.
    fn is_registered_in(&self, catalogue: &Catalogue) -> bool {
        let own = catalogue.members().get(&self.streams.broker());
        self.member
            .as_ref()
            .is_none_or(|member| own.is_some_and(|own| own.boot_id == member.boot_id))
    }

    async fn apply(&mut self, catalogue: &Arc<Catalogue>) -> bool {
        let storage = self.streams.storage();
        let node_id = self.streams.broker();
        while let Err(error) = storage
            .finish_offset_jump(catalogue, node_id, self.prepared())
            .await
        {
            tracing::error!(%error, "the offsets of the restored volume cannot jump ahead, so nothing is served; free space in the data directory, or make it writable");
            time::sleep(RETRY_PAUSE).await;
        }
        let created = self.create_folders(catalogue).await.inspect_err(|error| {
            tracing::error!(%error, "new durable shards get no folders; free space in the data directory, or make it writable");
        });
        let abandoned = self.streams.follow_prepared(catalogue, self.prepared());
        if let Some(member) = &self.member
            && abandoned > 0
        {
            member.metrics.abandoned_records.inc_by(abandoned);
            tracing::warn!(
                records = abandoned,
                "memory shards have got a new incarnation while this broker was isolated; the records that it accepted meanwhile are lost"
            );
        }
        created.is_ok()
    }

    fn prepared(&self) -> u64 {
        self.member.as_ref().map_or(u64::MAX, |member| member.prepared)
    }

    /// Makes the folders of the shards that were placed here after the version `prepared`. No folder is made twice, so a missing one
    /// always means a loss.
    async fn create_folders(&mut self, catalogue: &Arc<Catalogue>) -> io::Result<()> {
        let Some(member) = &mut self.member else {
            return Ok(());
        };
        let storage = self.streams.storage();
        let node_id = self.streams.broker();
        let prepared = member.prepared;
        // The catalogue at the start may have lacked its last change. If all logs are lost too, nothing has opened the volume.
        if prepared > 0 && storage.volume().is_none() {
            storage.start(catalogue).await?;
        }
        let is_new = |shard: &felix_catalogue::ShardEntry| shard.placed_on(node_id) > Some(prepared);
        let mut version = prepared;
        for (_, entry) in catalogue.durable_streams() {
            if entry.shards.iter().any(is_new) {
                storage.create(entry, is_new).await?;
                version = catalogue.version();
            }
        }
        if version > prepared {
            let store_prepared = Arc::clone(&member.store_prepared);
            spawn_blocking(move || store_prepared(version)).await??;
            member.prepared = version;
        }
        Ok(())
    }
}
