//! Moves durable shards to the brokers that the catalogue names. The source broker takes every step:
//!
//! 1. It sends the log while it serves the shard.
//! 2. It records in the catalogue that the move is sealed, pauses the publishers, and sends the rest.
//! 3. When the target has synced everything, it assigns the shard to the target. Its own folder is then removed.
//!
//! Any error cancels the move. A broker serves nothing before its start is registered, and that cancels its moves too. So if a dead
//! process has proposed to finish a move, either that proposal is committed or the next process accepts records, never both.

mod receive;
mod send;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use anyhow::Context;
use felix_catalogue::{Catalogue, Move, ShardRef};
use felix_log::ShardLog;
use felix_wire::ShardId;
use tokio::time::{self, Instant};

use super::{Cluster, MemberState};
use crate::{
    peers::protocol::{MoveId, SHORT_TIMEOUT},
    shards::{catalogue::CatalogueService, rate_limiter::RateLimiter},
};
pub(super) use receive::receive;
use send::Sender;

/// The back-off for a shard whose move has failed doubles up to this time.
const MAX_BACKOFF: Duration = Duration::from_secs(64);
/// Timeout for pausing publishers while a target that is alive does not finish. Finishing takes four syncs.
const SEAL_TIMEOUT: Duration = Duration::from_secs(10);

impl MoveId {
    fn find(&self, catalogue: &Catalogue) -> Option<Move> {
        catalogue
            .shard(&self.at)?
            .moving
            .filter(|moving| moving.since == self.since)
    }

    /// Runs `work`, unless the move ends first.
    async fn unless_ended<T>(
        &self,
        cluster: &Cluster,
        work: impl Future<Output = anyhow::Result<T>>,
    ) -> anyhow::Result<T> {
        let mut newest = cluster.watch();
        tokio::select! {
            biased;
            _ = newest.wait_for(|catalogue| self.find(catalogue).is_none()) => anyhow::bail!("the move was cancelled"),
            done = work => done,
        }
    }
}

/// Moves this broker's shards one at a time, since they would share one rate limit anyway.
pub(crate) async fn run(cluster: &Cluster, service: &CatalogueService, pace: &RateLimiter) {
    let mut followed = cluster.status.watch_applied();
    // When each shard may be tried again, and the length of its back-off.
    let mut backoffs = BTreeMap::<ShardRef, (Instant, Duration)>::new();
    loop {
        followed.mark_unchanged();
        let now = Instant::now();
        backoffs.retain(|_, (end, _)| now < *end + MAX_BACKOFF);
        let Some(id) = next_move(cluster, |at| backoffs.get(at).is_some_and(|(end, _)| now < *end)) else {
            tokio::select! {
                _ = followed.changed() => {}
                () = time::sleep(SHORT_TIMEOUT), if !backoffs.is_empty() => {}
            }
            continue;
        };
        if let Err(error) = run_move(cluster, service, pace, &id).await {
            tracing::warn!(shard = %id.at, error = format!("{error:#}"), "a durable shard could not be moved, and stays here for now");
            let backoff = backoffs
                .get(&id.at)
                .map_or(SHORT_TIMEOUT, |(_, backoff)| MAX_BACKOFF.min(2 * *backoff));
            backoffs.insert(id.at, (Instant::now() + backoff, backoff));
        }
    }
}

fn next_move(cluster: &Cluster, is_backing_off: impl Fn(&ShardRef) -> bool) -> Option<MoveId> {
    // Until this broker serves, the catalogue may name the moves of its former process.
    let catalogue = (cluster.state() == MemberState::Serving).then(|| cluster.catalogue())?;
    let own = catalogue
        .stored_shards()
        .filter(|(at, shard)| shard.broker == cluster.node_id && !is_backing_off(at));
    own.filter_map(|(at, shard)| {
        Some(MoveId {
            at,
            since: shard.moving?.since,
        })
    })
    .min_by_key(|id| id.since)
}

/// Returns when the catalogue has finished or cancelled the move.
async fn run_move(
    cluster: &Cluster,
    service: &CatalogueService,
    pace: &RateLimiter,
    id: &MoveId,
) -> anyhow::Result<()> {
    let seal = match id
        .unless_ended(cluster, send_log(cluster, service, pace, id))
        .await
    {
        Ok(seal) => seal,
        Err(error) => {
            conclude(cluster, service, id, |next| next.fail_move(&id.at, id.since)).await;
            return Err(error);
        }
    };
    // Once the finish is proposed, only the catalogue can decide whether this log may accept another batch.
    let log = seal.keep();
    conclude(cluster, service, id, |next| {
        let term = next.shard(&id.at).map_or(0, |shard| shard.term);
        next.finish_move(&id.at, id.since, term);
    })
    .await;
    if cluster
        .catalogue()
        .shard(&id.at)
        .is_some_and(|shard| shard.broker == cluster.node_id)
    {
        log.unseal();
        anyhow::bail!("the move was cancelled");
    }
    tracing::info!(shard = %id.at, "a durable shard has moved to another broker");
    Ok(())
}

/// Returns when the target has synced the whole log.
async fn send_log(
    cluster: &Cluster,
    service: &CatalogueService,
    pace: &RateLimiter,
    id: &MoveId,
) -> anyhow::Result<Seal> {
    service
        .until_applied(id.since)
        .await
        .context("this broker does not keep up with the catalogue")?;
    let stream = service
        .streams()
        .get_incarnation(&id.at.stream, &id.at.incarnation);
    let shard = stream
        .and_then(|stream| stream.location(ShardId(id.at.shard))?.shard)
        .context("the shard is not served")?;
    shard.recovered().await.map_err(anyhow::Error::msg)?;
    let log = shard.disk_log().context("the shard has no log")?;
    let to = id
        .find(&cluster.catalogue())
        .context("the move was cancelled")?
        .to;
    let sender = Sender::open(cluster, to, id, log).await?.catch_up(pace).await?;
    // This also proves that there is a majority, without which the publishers would be paused for long.
    service.update(|next| next.seal_move(&id.at, id.since)).await?;
    let sender = sender.catch_up(pace).await?;
    let seal = Seal::of(log);
    time::timeout(SEAL_TIMEOUT, sender.finish())
        .await
        .context("the other broker has not synced the end of the log in time")??;
    Ok(seal)
}

/// Proposes `end` until the catalogue no longer has the move.
async fn conclude(cluster: &Cluster, service: &CatalogueService, id: &MoveId, end: impl Fn(&mut Catalogue)) {
    while id.find(&cluster.catalogue()).is_some() {
        let changed = service.update(&end).await;
        if !changed.is_ok_and(|after| id.find(&after).is_none()) {
            time::sleep(SHORT_TIMEOUT).await;
        }
    }
}

/// Keeps a log sealed until this is dropped.
struct Seal {
    log: Arc<ShardLog>,
    is_kept: bool,
}

impl Seal {
    fn of(log: &Arc<ShardLog>) -> Self {
        log.seal();
        Self {
            log: Arc::clone(log),
            is_kept: false,
        }
    }

    /// Leaves the log sealed.
    fn keep(mut self) -> Arc<ShardLog> {
        self.is_kept = true;
        Arc::clone(&self.log)
    }
}

impl Drop for Seal {
    fn drop(&mut self) {
        if !self.is_kept {
            self.log.unseal();
        }
    }
}
