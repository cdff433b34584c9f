//! Asks all brokers about their copies, for the questions that need fresh answers.

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use felix_catalogue::{BrokerStatus, BrokerStatuses, Catalogue, REPLICATION_LEVEL};
use futures::future::join_all;
use tokio::time;

use super::{Cluster, MemberState};
use crate::{
    cluster::rebalancer::raise_level,
    peers::protocol::{Request, SHORT_TIMEOUT},
    shards::{
        catalogue::{CatalogueError, CatalogueService},
        replicas::LocalReplicas,
    },
};

/// A shard that still has a majority elects a leader within this time.
const ELECTION: Duration = Duration::from_secs(3);

/// Tells other brokers not to count on this one, and hands the catalogue over if this one leads it.
pub(crate) async fn begin_to_stop(cluster: &Cluster) {
    cluster.status.is_stopping.store(true, Relaxed);
    cluster.keeper.retire();
    let mut status = cluster.keeper.status.clone();
    let is_successor = |key: &u64| *key != cluster.node_id && cluster.is_reached(*key);
    if status.borrow().leader == Some(cluster.node_id) && status.borrow().voters.iter().any(is_successor) {
        let handed_over =
            status.wait_for(|status| status.leader.is_some_and(|leader| leader != cluster.node_id));
        // Otherwise the others elect a leader when this one is gone.
        time::timeout(SHORT_TIMEOUT, handed_over).await.ok();
    }
}

/// Says why this broker should not be stopped now, if there is a reason.
pub(crate) async fn reason_not_to_stop(cluster: &Cluster, service: &CatalogueService) -> Option<String> {
    if cluster.state() != MemberState::Serving {
        return None;
    }
    if let Err(error) = service.catch_up().await {
        return Some(error.to_string());
    }
    let catalogue = cluster.catalogue();
    let statuses = broker_statuses(cluster, service, &catalogue).await;
    statuses.reason_not_to_stop(&catalogue, &cluster.voters(), cluster.node_id)
}

/// Gives up the `lost` brokers, and has the quorum shards without a majority go on from the best copy that is left. Returns how
/// many these are.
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
        // Another call may have done it meanwhile.
        let losses = |catalogue: &Catalogue, at: &_| catalogue.shard(at).map(|shard| shard.losses);
        seeds.retain(|at, _| earlier.contains_key(at) && losses(next, at) == losses(&catalogue, at));
        raise_level(cluster, next, lost);
        next.recover_shards(lost, &seeds).map(|()| seeds.len())
    });
    let (shards, _) = recovered.await?;
    if shards > 0 {
        tracing::warn!(
            shards,
            "quorum shards go on from one copy; acknowledged records may be missing"
        );
    }
    Ok(shards)
}

/// How many quorum shards have all their copies, as far as their leaders answer.
pub(crate) async fn count_whole_shards(cluster: &Cluster, service: &CatalogueService) -> usize {
    let others = cluster
        .peers
        .request_all::<usize>(&Request::WholeShards, SHORT_TIMEOUT)
        .await;
    own_status(cluster, service).fully_replicated_shards() + others.into_iter().flatten().sum::<usize>()
}

pub(crate) fn own_status(cluster: &Cluster, service: &CatalogueService) -> BrokerStatus {
    BrokerStatus {
        is_stopping: cluster.status.is_stopping.load(Relaxed),
        replicas: service.streams().replica_statuses(LocalReplicas::all),
    }
}

/// The statements of the brokers that serve and have caught up with `catalogue`.
pub(crate) async fn broker_statuses(
    cluster: &Cluster,
    service: &CatalogueService,
    catalogue: &Catalogue,
) -> BrokerStatuses {
    let version = catalogue.version();
    let asked = cluster.serving().into_iter().map(|key| async move {
        let own_status = if key == cluster.node_id {
            own_status(cluster, service)
        } else if cluster.peers.level(key)? >= REPLICATION_LEVEL {
            cluster
                .peers
                .request(key, &Request::BrokerStatus { version })
                .await?
                .ok()?
        } else {
            cluster
                .peers
                .request::<()>(key, &Request::Follow { version })
                .await?
                .ok()?;
            BrokerStatus::default()
        };
        Some((key, own_status))
    });
    BrokerStatuses::new(join_all(asked).await.into_iter().flatten())
}
