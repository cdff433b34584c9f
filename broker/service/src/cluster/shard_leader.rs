//! Finds the leader of a shard. The catalogue names it, except for a quorum shard, where the broker with the newest claim leads.

use std::{future::pending, time::Duration};

use felix_log::ShardKey;
use felix_wire::{ErrorCode, ShardId, StreamClass, Term};
use tokio::{sync::watch, time};

use crate::{
    base::request_error::RequestError,
    cluster::Cluster,
    peers::{leaders::Leader, requests::PeerRequest},
    shards::{lookup::find_location, streams::Stream},
};

/// Timeout for a request that waits for an election. An error would make the client back off, or fail its first opening.
pub const ELECTION_TIMEOUT: Duration = Duration::from_secs(3);

/// The broker that serves a shard now.
pub struct ShardLeader {
    /// Its node id.
    pub broker: u64,
    /// For a quorum shard, the leader's term and a watch on its successors.
    elected: Option<(Term, watch::Receiver<Option<Leader>>)>,
}

impl ShardLeader {
    /// Waits up to the deadline if the shard has no leader.
    pub(crate) async fn find(
        cluster: Option<&Cluster>,
        stream: &Stream,
        shard: ShardId,
        deadline: time::Instant,
    ) -> Result<Self, RequestError> {
        let location = find_location(stream, shard)?;
        let (Some(cluster), StreamClass::Quorum) = (cluster, stream.class()) else {
            return Ok(Self {
                broker: location.broker,
                elected: None,
            });
        };
        let mut leaders = cluster.replication.leaders.watch(ShardKey {
            incarnation: stream.incarnation(),
            shard,
        });
        let found =
            time::timeout_at(deadline, async { *leaders.wait_for(Option::is_some).await.ok()? }).await;
        let leader = found.ok().flatten().ok_or_else(|| {
            let message = format!(
                "broker {} knows no leader of shard {shard} of stream {}; the shard waits until two of its three brokers run and reach each other",
                cluster.contact.name,
                stream.name()
            );
            RequestError::new(ErrorCode::NotLeader, message)
        })?;
        Ok(Self {
            broker: leader.broker,
            elected: Some((leader.term, leaders)),
        })
    }

    /// Sends a request to the leader of a shard, and again to its successor if it is deposed first. Returns the leader's node id and its
    /// response, or `None` if this broker is the leader.
    pub(crate) async fn request<R: PeerRequest>(
        cluster: &Cluster,
        stream: &Stream,
        shard: ShardId,
        request: &R,
    ) -> Result<Option<(u64, R::Response)>, RequestError> {
        loop {
            let deadline = time::Instant::now() + ELECTION_TIMEOUT;
            let mut leader = Self::find(Some(cluster), stream, shard, deadline).await?;
            let broker = leader.broker;
            if broker == cluster.node_id {
                return Ok(None);
            }
            let response = tokio::select! {
                response = cluster.peers.request(broker, request) => response,
                () = leader.deposed() => continue,
            };
            let Some(response) = response else {
                let what = format!("shard {shard} of stream {}", stream.name());
                return Err(cluster.unreachable_error(broker, &what));
            };
            return Ok(Some((broker, response?)));
        }
    }

    /// Whether it leads a quorum shard, and so may be replaced at any time.
    pub const fn is_elected(&self) -> bool {
        self.elected.is_some()
    }

    /// Waits until a newer leader is known. That never happens for a memory or durable shard.
    pub async fn deposed(&mut self) {
        self.until(|own, known| known > Some(own)).await;
    }

    /// Like [`Self::deposed`], but also returns when the leader has stepped down or is not alive, and has no successor yet.
    pub async fn gone(&mut self) {
        self.until(|own, known| known != Some(own)).await;
    }

    async fn until(&mut self, holds: fn(Term, Option<Term>) -> bool) {
        if let Some((term, leaders)) = &mut self.elected
            && leaders
                .wait_for(|leader| holds(*term, leader.map(|leader| leader.term)))
                .await
                .is_ok()
        {
            return;
        }
        pending().await
    }
}
