//! Runs the reads of logs for followers that are behind, on threads that may block.

use std::sync::{Arc, Weak};

use felix_replication::LogRead;
use tokio::{runtime::Handle, sync::Semaphore, task::spawn_blocking};

use crate::{
    base::fatal::essential_blocking,
    shards::{memory_account::MemoryAccount, rate_limiter::RateLimiter, slot::ShardSlot},
};

/// Maximum number of concurrent reads of each kind.
const MAX_CONCURRENT: usize = 3;

/// The permits for these reads. Subscriptions have their own, so they cannot delay replication.
pub(crate) struct CatchUpReads {
    throttled: Semaphore,
    /// For reads that a majority waits for, or that only compensate for newly published batches.
    unthrottled: Semaphore,
    rate_limiter: Arc<RateLimiter>,
    memory: MemoryAccount,
    threads: Handle,
}

impl CatchUpReads {
    pub(crate) fn new(threads: Handle, rate_limiter: Arc<RateLimiter>, memory: MemoryAccount) -> Arc<Self> {
        Arc::new(Self {
            throttled: Semaphore::new(MAX_CONCURRENT),
            unthrottled: Semaphore::new(MAX_CONCURRENT),
            rate_limiter,
            memory,
            threads,
        })
    }

    /// A replica asks for one read for each follower at a time, which bounds the tasks.
    pub(crate) fn start(self: &Arc<Self>, read: LogRead, slot: Weak<ShardSlot>) {
        self.threads.spawn(Arc::clone(self).run(read, slot));
    }

    async fn run(self: Arc<Self>, read: LogRead, slot: Weak<ShardSlot>) -> Option<()> {
        let is_throttled = read.is_throttled();
        let permits = if is_throttled {
            &self.throttled
        } else {
            &self.unthrottled
        };
        let _permit = permits.acquire().await.ok()?;
        let finished = spawn_blocking(|| essential_blocking("catch-up", || read.run()))
            .await
            .ok()?;
        if is_throttled {
            let _counted = self.memory.hold(finished.bytes());
            self.rate_limiter.take(finished.bytes()).await;
        }
        slot.upgrade()?
            .with_replica(|quorum| quorum.driver.finish_read(finished))
    }
}
