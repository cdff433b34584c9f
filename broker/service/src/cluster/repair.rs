//! Repairs damage in this broker's replicas of quorum shards with batches from peers, and serves batches to peers that do the same.
//!
//! Records are given up only when every other replica has reported that it lacks them. A replica that is down is waited for until it is
//! back or has been replaced, because a gap that was reported to subscribers is permanent.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use anyhow::Context;
use felix_log::{Hole, RepairResponse, RepairSource, ShardKey};
use felix_quic::{RecvStream, SendStream};
use felix_wire::{Offset, ShardId};
use tokio::time::{self, Instant};

use super::{
    Cluster,
    bulk::{PIECE_BYTES, on_disk},
};
use crate::{
    base::metrics::ClusterMetrics,
    cluster::bulk::{BulkContext, open_bulk},
    peers::protocol::{self, MAX_REQUEST_BYTES, PeerStream, Transfer},
    shards::{catalogue::CatalogueService, replicas::LocalReplica, storage},
};

/// The interval between two polls for damage.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The back-off after a repair that could not be completed. Each try reads a segment.
const BACKOFF: Duration = Duration::from_secs(5);
/// Timeout for a request or a response.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(30);

/// Repairs one replica at a time.
pub(crate) async fn run(cluster: &Cluster, service: &CatalogueService, metrics: &ClusterMetrics) {
    let Some(replicas) = service.streams().replicas() else {
        return;
    };
    let mut backoffs = BTreeMap::new();
    loop {
        time::sleep(POLL_INTERVAL).await;
        backoffs.retain(|_, end| Instant::now() < *end);
        for replica in replicas.all() {
            if replica.log.awaits_repair_from(Offset::ZERO).is_none() || backoffs.contains_key(&replica.key) {
                continue;
            }
            let mut repair = Repair {
                cluster,
                metrics,
                replica: &replica,
                donors: BTreeMap::new(),
            };
            if let Err(error) = repair.fill_all().await {
                tracing::warn!(shard = %replica.key, error = format!("{error:#}"), "damaged records are not repaired yet, and their subscribers wait");
                backoffs.insert(replica.key, Instant::now() + BACKOFF);
            }
            if let Some(shard) = replica.served() {
                shard.readers().notify_waiters();
            }
        }
    }
}

struct Repair<'a> {
    cluster: &'a Cluster,
    metrics: &'a ClusterMetrics,
    replica: &'a LocalReplica,
    /// The QUIC stream to each peer that was asked for batches. `None` marks a peer that has failed to respond, and is not asked again.
    donors: BTreeMap<u64, Option<(SendStream, RecvStream)>>,
}

impl Repair<'_> {
    /// Tries to repair every hole in the log, and returns the first error. A hole that cannot be repaired yet does not block later ones.
    async fn fill_all(&mut self) -> anyhow::Result<()> {
        let mut from = Offset::ZERO;
        let committed = self.replica.applied_offset();
        let mut outcome = Ok(());
        while let (_, Some(hole)) = on_disk(Arc::clone(&self.replica.log), move |log| {
            Hole::find(log, from, committed)
        })
        .await?
        {
            from = hole.wanted().end;
            outcome = outcome.and(self.fill(hole).await);
        }
        outcome
    }

    async fn fill(&mut self, mut hole: Hole) -> anyhow::Result<()> {
        let offsets = hole.wanted();
        let mut batches = 0;
        while !hole.wanted().is_empty() {
            let offer = self.request_all(hole.wanted().start).await;
            let repaired;
            (hole, repaired) = on_disk(hole, |hole| hole.take(offer)).await?;
            self.metrics.repaired_batches.inc_by(repaired);
            batches += repaired;
        }
        if batches > 0 {
            tracing::info!(shard = %self.replica.key, from = offsets.start.0, to = offsets.end.0, batches, "damaged batches were repaired from another replica");
        }
        Ok(())
    }

    /// Asks the other replicas, live ones first, until one sends batches. A timeout or an error counts as `Later`.
    async fn request_all(&mut self, from: Offset) -> RepairResponse {
        let mut peers = self.replica.other_brokers();
        let mut offer = RepairResponse::NOTHING;
        peers.sort_by_cached_key(|peer| !self.cluster.replication.is_alive(*peer));
        for peer in peers {
            let response = time::timeout(REPAIR_TIMEOUT, self.request(peer, from)).await;
            offer = offer.or(response.ok().flatten().unwrap_or(RepairResponse::Later));
            if matches!(offer, RepairResponse::Batches(_)) {
                break;
            }
        }
        offer
    }

    async fn request(&mut self, peer: u64, from: Offset) -> Option<RepairResponse> {
        let ShardKey { incarnation, shard } = self.replica.key;
        let transfer = Transfer::Repair {
            incarnation: incarnation.to_string(),
            shard: shard.0,
        };
        let (mut send, mut recv) = match self.donors.insert(peer, None) {
            Some(asked_before) => asked_before?,
            None => open_bulk(self.cluster, peer, transfer).await.ok()?,
        };
        protocol::write(&mut send, &from.0).await.ok()?;
        let response = protocol::read_frame(&mut recv, protocol::MAX_FRAME_BYTES)
            .await
            .ok()?;
        self.donors.insert(peer, Some((send, recv)));
        RepairResponse::decode(response.into())
    }
}

/// Responds to each offset that a peer sends with a [`RepairResponse`], until that peer closes the transfer.
pub(super) async fn serve_repair(
    BulkContext { service, pace, .. }: BulkContext<'_>,
    incarnation: &str,
    shard: u32,
    PeerStream { mut send, mut recv }: PeerStream,
) -> anyhow::Result<()> {
    let key = ShardKey {
        incarnation: storage::parse(incarnation)?,
        shard: ShardId(shard),
    };
    let replica = service
        .streams()
        .replicas()
        .and_then(|replicas| replicas.get(key))
        .context("this broker has no replica of the shard")?;
    let mut donor = RepairSource::new(Arc::clone(&replica.log));
    while let Ok(Ok(from)) = time::timeout(REPAIR_TIMEOUT, protocol::read(&mut recv, MAX_REQUEST_BYTES)).await
    {
        let committed = replica.applied_offset();
        let offer;
        (donor, offer) = on_disk(donor, move |donor| {
            Ok(donor.read(Offset(from), committed, PIECE_BYTES)?.encode())
        })
        .await?;
        let bytes = offer.len() as u64;
        protocol::write_frame(&mut send, offer).await?;
        pace.take(bytes).await;
    }
    Ok(())
}
