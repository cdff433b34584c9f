//! Sends a log to the target of a move. Each frame is a piece of it. An empty frame asks for a sync, and is answered with whether
//! the log is complete.

use std::{sync::Arc, time::Duration};

use anyhow::{Context, ensure};
use felix_log::{Export, ShardLog};
use felix_quic::{RecvStream, SendStream};
use tokio::time::{self, Instant};

use crate::{
    cluster::{
        Cluster,
        bulk::{PIECE_BYTES, on_disk, open_bulk},
    },
    peers::protocol::{self, MAX_REQUEST_BYTES, MoveId, Transfer},
    shards::rate_limiter::RateLimiter,
};

/// Timeout for a move that makes no progress.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct Sender {
    export: Export,
    target: Target,
}

struct Target(SendStream, RecvStream);

impl Sender {
    pub(super) async fn open(
        cluster: &Cluster,
        to: u64,
        id: &MoveId,
        log: &Arc<ShardLog>,
    ) -> anyhow::Result<Self> {
        let export = Export::new(Arc::clone(log), PIECE_BYTES as u64);
        let (send, recv) = open_bulk(
            cluster,
            to,
            Transfer::Move {
                id: id.clone(),
                bytes: export.bytes_left(),
            },
        )
        .await?;
        Ok(Self {
            export,
            target: Target(send, recv),
        })
    }

    /// Sends until little is left, and has that synced. Only the bytes by which the target gains on the publishers count for the rate
    /// limit. Otherwise it would never catch up with a shard that is written faster than the limit.
    pub(super) async fn catch_up(self, pace: &RateLimiter) -> anyhow::Result<Self> {
        let Self {
            mut export,
            mut target,
        } = self;
        let mut least_left = export.bytes_left();
        let mut gained_at = Instant::now();
        loop {
            let piece;
            (export, piece) = on_disk(export, Export::next_piece).await?;
            let Some(piece) = piece else { break };
            let length = piece.len() as u64;
            let left = export.bytes_left();
            target.write(piece).await?;
            if left < least_left {
                pace.take(length.min(least_left - left)).await;
                least_left = left;
                gained_at = Instant::now();
            }
            if left < PIECE_BYTES as u64 {
                break;
            }
            ensure!(
                gained_at.elapsed() < PROGRESS_TIMEOUT,
                "the shard is written faster than it can be copied; slow its publishers down"
            );
        }
        target.sync().await?;
        Ok(Self { export, target })
    }

    /// Sends the rest of a sealed log at full speed, and has it synced.
    pub(super) async fn finish(self) -> anyhow::Result<()> {
        let Self {
            mut export,
            mut target,
        } = self;
        while let (rest, Some(piece)) = on_disk(export, Export::next_piece).await? {
            target.write(piece).await?;
            export = rest;
        }
        ensure!(target.sync().await?, "the other broker lacks the end of the log");
        Ok(())
    }
}

impl Target {
    async fn write(&mut self, piece: Vec<u8>) -> anyhow::Result<()> {
        time::timeout(PROGRESS_TIMEOUT, protocol::write_frame(&mut self.0, piece))
            .await
            .context("the other broker takes nothing; check its disk")?
    }

    async fn sync(&mut self) -> anyhow::Result<bool> {
        self.write(Vec::new()).await?;
        time::timeout(PROGRESS_TIMEOUT, protocol::read(&mut self.1, MAX_REQUEST_BYTES))
            .await
            .context("the other broker does not sync; check its disk")?
    }
}
