//! Shows, bootstraps, shrinks and recovers a cluster, for the admin API. A broker is named by its id.

use std::time::Duration;

use felix_admin::ClusterStatus;
use tokio::time;

use super::Node;
use crate::{
    cluster::{Cluster, replica_status, report, trust},
    peers::protocol::node_id_of,
    shards::catalogue::{CatalogueError, CatalogueService},
};

/// How long the response to a bootstrap waits for the broker to serve. The operator's requests time out after 5 s.
const BOOTSTRAP_WAIT: Duration = Duration::from_secs(2);

/// Manages the members of a cluster.
#[derive(Clone, Copy)]
pub struct ClusterAdmin<'a> {
    cluster: &'a Cluster,
    catalogue: &'a CatalogueService,
}

impl Node {
    /// `None` for a broker without peers.
    pub fn cluster_admin(&self) -> Option<ClusterAdmin<'_>> {
        Some(ClusterAdmin {
            cluster: self.context.cluster.as_deref()?,
            catalogue: &self.context.catalogue,
        })
    }
}

impl ClusterAdmin<'_> {
    /// Why this broker does not serve, and what helps.
    pub fn problem(self) -> Option<String> {
        self.cluster.problem()
    }

    /// The cluster as this broker sees it.
    pub async fn status(self) -> ClusterStatus {
        report::status(self.cluster, self.catalogue).await
    }

    /// Makes this broker the first member, unless it is a member already.
    pub async fn bootstrap(self) -> Result<(), String> {
        self.cluster.bootstrap().await?;
        // The first member is its own majority, and serves in a moment. Until then the status would show a problem.
        time::timeout(BOOTSTRAP_WAIT, self.cluster.status.until_serving())
            .await
            .ok();
        Ok(())
    }

    /// Restarts the catalogue's Raft group from this broker's catalogue, after most volumes were lost.
    pub async fn recover(self) -> Result<(), String> {
        self.cluster.recover().await
    }

    /// Lets the shards that have lost their majority with these brokers go on. Returns their number.
    pub async fn recover_shards(self, lost: &[String]) -> Result<usize, CatalogueError> {
        let lost: Vec<_> = lost.iter().map(|id| node_id_of(id)).collect();
        replica_status::recover_shards(self.cluster, self.catalogue, &lost).await
    }

    /// Accepts this broker's data directory although it has lost `cluster/marks`.
    pub async fn trust_volume(self) -> Result<(), String> {
        trust::trust_volume(self.cluster).await
    }

    /// Why this broker must not stop now.
    pub async fn reason_not_to_stop(self) -> Option<String> {
        replica_status::reason_not_to_stop(self.cluster, self.catalogue).await
    }

    /// The same for any broker.
    pub async fn reason_to_keep(self, id: &str) -> Option<String> {
        replica_status::reason_to_keep(self.cluster, self.catalogue, node_id_of(id)).await
    }

    /// Removes a broker that is drained, or whose volume is lost.
    pub async fn remove_broker(self, id: &str, is_volume_lost: bool) -> Result<(), CatalogueError> {
        let Self { cluster, catalogue } = self;
        let key = node_id_of(id);
        let statuses = if is_volume_lost {
            Some(replica_status::broker_statuses(cluster, catalogue, &cluster.catalogue()).await)
        } else {
            None
        };
        let removed = catalogue.change(|next| {
            if let Some(statuses) = &statuses {
                next.remove_lost_broker(key, statuses)
            } else {
                next.remove_broker(key, cluster.voters().contains(&key))
            }
        });
        tokio::select! {
            removed = removed => drop(removed?),
            // A broker that removes itself gets no confirmation, because it is no longer a member.
            _ = cluster.until_removed(), if key == cluster.node_id => {}
        }
        Ok(())
    }
}
