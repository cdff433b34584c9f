//! Collects the status of the replicas of all brokers, for decisions that need fresh data: may a broker stop, and which shards need
//! recovery.

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use felix_catalogue::{BrokerStatus, BrokerStatuses, Catalogue};
use futures::future::join_all;
use tokio::time;

use super::{Cluster, MemberState};
use crate::{
    peers::{
        protocol::SHORT_TIMEOUT,
        requests::{CountFullyReplicated, StatusQuery},
    },
    shards::{
        catalogue::{CatalogueError, CatalogueService},
        replicas::LocalReplicas,
    },
};

/// A shard that still has a majority elects a leader within this time.
const ELECTION: Duration = Duration::from_secs(3);

/// Marks this broker as stopping in its status, and transfers the leadership of the catalogue if it has it.
pub(crate) async fn begin_to_stop(cluster: &Cluster) {
    cluster.status.is_stopping.store(true, Relaxed);
    cluster.raft.retire();
    let mut status = cluster.raft.status.clone();
    let is_successor = |node_id: &u64| *node_id != cluster.node_id && cluster.is_reached(*node_id);
    if status.borrow().leader == Some(cluster.node_id) && status.borrow().voters.iter().any(is_successor) {
        let handed_over =
            status.wait_for(|status| status.leader.is_some_and(|leader| leader != cluster.node_id));
        // After a timeout, the others elect a leader when this one is gone.
        time::timeout(SHORT_TIMEOUT, handed_over).await.ok();
    }
}

/// Returns why this broker should not be stopped now, if there is a reason.
pub(crate) async fn reason_not_to_stop(cluster: &Cluster, service: &CatalogueService) -> Option<String> {
    if cluster.state() != MemberState::Serving {
        return None;
    }
    reason_to_keep(cluster, service, cluster.node_id).await
}

/// Returns why the cluster cannot do without a member now, if there is a reason. The member may be down already.
pub(crate) async fn reason_to_keep(
    cluster: &Cluster,
    service: &CatalogueService,
    member: u64,
) -> Option<String> {
    if let Err(error) = service.catch_up().await {
        return Some(error.to_string());
    }
    let catalogue = cluster.catalogue();
    if member != cluster.node_id && !catalogue.members().contains_key(&member) {
        return Some("no member has this id; GET /api/v1/cluster lists them".to_owned());
    }
    let statuses = broker_statuses(cluster, service, &catalogue).await;
    statuses.reason_not_to_stop(&catalogue, &cluster.voters(), member)
}

/// Removes the `lost` brokers, and restarts the quorum shards without a majority from their best remaining replica. Returns the number of
/// these shards.
pub(crate) async fn recover_shards(
    cluster: &Cluster,
    service: &CatalogueService,
    lost: &[u64],
) -> Result<usize, CatalogueError> {
    service.catch_up().await?;
    let catalogue = cluster.catalogue();
    let earlier = broker_statuses(cluster, service, &catalogue)
        .await
        .seeds(&catalogue, lost)?;
    if !earlier.is_empty() {
        time::sleep(ELECTION).await;
    }
    let statuses = broker_statuses(cluster, service, &cluster.catalogue()).await;
    let recovered = service.change(|next| {
        let mut seeds = statuses.seeds(next, lost)?;
        // Skip the shards that a concurrent call has recovered meanwhile.
        let losses = |catalogue: &Catalogue, at: &_| catalogue.shard(at).map(|shard| shard.losses);
        seeds.retain(|at, _| earlier.contains_key(at) && losses(next, at) == losses(&catalogue, at));
        next.recover_shards(lost, &seeds).map(|()| seeds.len())
    });
    let (shards, _) = recovered.await?;
    if shards > 0 {
        tracing::warn!(
            shards,
            "quorum shards go on from one replica; acknowledged records may be missing"
        );
    }
    Ok(shards)
}

/// The number of quorum shards that have all their replicas, as far as their leaders respond.
pub(crate) async fn count_fully_replicated_shards(cluster: &Cluster, service: &CatalogueService) -> usize {
    let others = cluster
        .peers
        .request_all(&CountFullyReplicated, SHORT_TIMEOUT)
        .await;
    own_status(cluster, service).fully_replicated_shards() + others.into_iter().flatten().sum::<usize>()
}

pub(crate) fn own_status(cluster: &Cluster, service: &CatalogueService) -> BrokerStatus {
    BrokerStatus {
        is_stopping: cluster.status.is_stopping.load(Relaxed),
        replicas: service.streams().replica_statuses(LocalReplicas::all),
    }
}

/// The statuses of the brokers that serve and have applied `catalogue`.
pub(crate) async fn broker_statuses(
    cluster: &Cluster,
    service: &CatalogueService,
    catalogue: &Catalogue,
) -> BrokerStatuses {
    let version = catalogue.version();
    let asked = cluster.serving().into_iter().map(|node_id| async move {
        let own_status = if node_id == cluster.node_id {
            own_status(cluster, service)
        } else {
            cluster
                .peers
                .request(node_id, &StatusQuery { version })
                .await?
                .ok()?
        };
        Some((node_id, own_status))
    });
    BrokerStatuses::new(join_all(asked).await.into_iter().flatten())
}
