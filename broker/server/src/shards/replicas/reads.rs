//! Reads logs for followers that are behind, on threads that may wait for the disk.

use std::sync::{Arc, Weak};

use felix_replication::LogRead;
use tokio::{runtime::Handle, sync::Semaphore, task::spawn_blocking};

use crate::{
    base::fatal::essential_blocking,
    shards::{memory_account::MemoryAccount, rate_limiter::RateLimiter, slot::ShardSlot},
};

/// So many reads of each kind run at the same time.
const AT_ONCE: usize = 3;

/// Subscriptions have permits of their own, so they cannot hold up replication.
pub(crate) struct CatchUpReads {
    throttled: Semaphore,
    /// For reads that a majority waits for, or that only make up for what is newly published.
    prompt: Semaphore,
    pace: Arc<RateLimiter>,
    memory: MemoryAccount,
    threads: Handle,
}

impl CatchUpReads {
    pub(crate) fn new(threads: Handle, pace: Arc<RateLimiter>, memory: MemoryAccount) -> Arc<Self> {
        Arc::new(Self {
            throttled: Semaphore::new(AT_ONCE),
            prompt: Semaphore::new(AT_ONCE),
            pace,
            memory,
            threads,
        })
    }

    /// A copy asks for one read for each follower at a time, which bounds the tasks.
    pub(crate) fn start(self: &Arc<Self>, read: LogRead, slot: Weak<ShardSlot>) {
        self.threads.spawn(Arc::clone(self).run(read, slot));
    }

    async fn run(self: Arc<Self>, read: LogRead, slot: Weak<ShardSlot>) -> Option<()> {
        let is_throttled = read.is_throttled();
        let permits = if is_throttled {
            &self.throttled
        } else {
            &self.prompt
        };
        let _permit = permits.acquire().await.ok()?;
        let finished = spawn_blocking(|| essential_blocking("catch-up", || read.run()))
            .await
            .ok()?;
        if is_throttled {
            let _counted = self.memory.hold(finished.bytes());
            self.pace.take(finished.bytes()).await;
        }
        slot.upgrade()?
            .with_replica(|quorum| quorum.driver.finish_read(finished))
    }
}
