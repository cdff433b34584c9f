//! Repairs the damage that was found in this broker's copies of quorum shards, and gives batches to brokers that do the same.
//!
//! Records are given up only when every other copy has said that it lacks them. One that is away is waited for, until it is back or
//! has been replaced: a gap cannot be taken back.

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
    cluster::bulk::open_bulk,
    peers::protocol::{self, MAX_REQUEST_BYTES, Transfer},
    shards::{catalogue::CatalogueService, rate_limiter::RateLimiter, replicas::LocalReplica, storage},
};

/// The time between two looks for damage.
const ROUND: Duration = Duration::from_secs(1);
/// The wait after a repair that could not be completed. Each try reads a segment.
const REST: Duration = Duration::from_secs(5);
/// The longest wait for a question or an answer.
const PATIENCE: Duration = Duration::from_secs(30);

/// Repairs one copy at a time.
pub(crate) async fn run(cluster: &Cluster, service: &CatalogueService, metrics: &ClusterMetrics) {
    let Some(replicas) = service.streams().replicas() else {
        return;
    };
    let mut rests = BTreeMap::new();
    loop {
        time::sleep(ROUND).await;
        rests.retain(|_, end| Instant::now() < *end);
        for copy in replicas.all() {
            if copy.log.awaits_repair_from(Offset::ZERO).is_none() || rests.contains_key(&copy.key) {
                continue;
            }
            let mut repair = Repair {
                cluster,
                metrics,
                copy: &copy,
                donors: BTreeMap::new(),
            };
            if let Err(error) = repair.fill_all().await {
                tracing::warn!(shard = %copy.key, error = format!("{error:#}"), "damaged records are not repaired yet, and their subscribers wait");
                rests.insert(copy.key, Instant::now() + REST);
            }
            if let Some(shard) = copy.served() {
                shard.readers().notify_waiters();
            }
        }
    }
}

struct Repair<'a> {
    cluster: &'a Cluster,
    metrics: &'a ClusterMetrics,
    copy: &'a LocalReplica,
    /// The brokers that were asked. One that has failed to answer has `None`.
    donors: BTreeMap<u64, Option<(SendStream, RecvStream)>>,
}

impl Repair<'_> {
    /// A hole that has to wait does not hold up those behind it.
    async fn fill_all(&mut self) -> anyhow::Result<()> {
        let (mut from, committed, mut outcome) = (Offset::ZERO, self.copy.applied_offset(), Ok(()));
        while let (_, Some(hole)) = on_disk(Arc::clone(&self.copy.log), move |log| {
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
        let (offsets, mut batches) = (hole.wanted(), 0);
        while !hole.wanted().is_empty() {
            let offer = self.ask_all(hole.wanted().start).await;
            let repaired;
            (hole, repaired) = on_disk(hole, |hole| hole.take(offer)).await?;
            self.metrics.repaired_batches.inc_by(repaired);
            batches += repaired;
        }
        if batches > 0 {
            tracing::info!(shard = %self.copy.key, from = offsets.start.0, to = offsets.end.0, batches, "damaged batches were repaired from another copy");
        }
        Ok(())
    }

    async fn ask_all(&mut self, from: Offset) -> RepairResponse {
        let (mut peers, mut offer) = (self.copy.other_brokers(), RepairResponse::NOTHING);
        peers.sort_by_cached_key(|peer| !self.cluster.replication.is_alive(*peer));
        for peer in peers {
            let answer = time::timeout(PATIENCE, self.ask(peer, from)).await;
            offer = offer.or(answer.ok().flatten().unwrap_or(RepairResponse::Later));
            if matches!(offer, RepairResponse::Batches(_)) {
                break;
            }
        }
        offer
    }

    async fn ask(&mut self, peer: u64, from: Offset) -> Option<RepairResponse> {
        let ShardKey { incarnation, shard } = self.copy.key;
        let transfer = Transfer::Repair {
            incarnation: incarnation.to_string(),
            shard: shard.0,
        };
        let (mut send, mut recv) = match self.donors.insert(peer, None) {
            Some(asked_before) => asked_before?,
            None => open_bulk(self.cluster, peer, transfer).await.ok()?,
        };
        protocol::write(&mut send, &from.0).await.ok()?;
        let answer = protocol::read_frame(&mut recv, protocol::MAX_FRAME_BYTES)
            .await
            .ok()?;
        self.donors.insert(peer, Some((send, recv)));
        RepairResponse::decode(answer.into())
    }
}

/// Answers each offset that another broker sends with an [`RepairResponse`], until that broker leaves.
pub(super) async fn donate(
    service: &CatalogueService,
    pace: &RateLimiter,
    incarnation: &str,
    shard: u32,
    (mut send, mut recv): (SendStream, RecvStream),
) -> anyhow::Result<()> {
    let key = ShardKey {
        incarnation: storage::parse(incarnation)?,
        shard: ShardId(shard),
    };
    let copy = service
        .streams()
        .replicas()
        .and_then(|replicas| replicas.get(key))
        .context("this broker has no copy of the shard")?;
    let mut donor = RepairSource::new(Arc::clone(&copy.log));
    while let Ok(Ok(from)) = time::timeout(PATIENCE, protocol::read(&mut recv, MAX_REQUEST_BYTES)).await {
        let committed = copy.applied_offset();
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
