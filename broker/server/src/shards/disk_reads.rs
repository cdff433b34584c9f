//! Runs reads of logs off the lanes, a few at a time and within the memory budget.

use std::{io, sync::Arc};

use felix_log::{Read, Reader};
use felix_wire::Offset;
use tokio::{
    runtime::Handle,
    sync::{OwnedSemaphorePermit, Semaphore},
};

use crate::shards::memory_account::MemoryAccount;

/// So many reads run at the same time. Each takes a thread and a file descriptor.
const AT_ONCE: usize = 4;
/// Most bytes of one read. Handing a read to another thread costs little beside so many.
const LARGE_READ: u64 = 1 << 20;
/// Most bytes of one read while slow subscribers hold much of what was read for them.
const SMALL_READ: u64 = 16 << 10;

pub(crate) struct DiskReads {
    permits: Arc<Semaphore>,
    threads: Handle,
    memory: MemoryAccount,
}

impl DiskReads {
    pub(crate) fn new(threads: Handle, memory: MemoryAccount) -> Self {
        Self {
            permits: Arc::new(Semaphore::new(AT_ONCE)),
            threads,
            memory,
        }
    }

    /// Reads at most `credit` bytes, but one batch at least. The caller counts what it holds on to.
    pub(crate) async fn read(&self, reader: &mut Reader, from: Offset, credit: u64) -> io::Result<Read> {
        let permit = self.permit().await?;
        self.wait_for_memory().await;
        let budget = self.memory.budget();
        let most = if self.memory.held_by_writes() > budget / 4 {
            SMALL_READ
        } else {
            LARGE_READ.min(budget / 32)
        };
        let bytes = credit.min(most);
        let _counted = self.memory.hold(bytes);
        let mut moved = reader.clone();
        let reading = self
            .threads
            .spawn_blocking(move || (moved.read(from, bytes as usize), moved, permit));
        let (read, moved, _permit) = reading.await?;
        *reader = moved;
        read
    }

    /// Runs a search that keeps nothing of what it reads.
    pub(crate) async fn search<T: Send + 'static>(
        &self,
        search: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let permit = self.permit().await?;
        self.threads.spawn_blocking(move || (search(), permit)).await?.0
    }

    /// The permit goes with the read, which runs on if its caller leaves.
    async fn permit(&self) -> io::Result<OwnedSemaphorePermit> {
        Arc::clone(&self.permits)
            .acquire_owned()
            .await
            .map_err(io::Error::other)
    }

    /// Waits as a publisher does, so that subscriptions which hold memory without reading are ended for readers too.
    async fn wait_for_memory(&self) {
        if !self.memory.is_full() {
            return;
        }
        let request = self.memory.ask_for_room();
        loop {
            let freed = self.memory.freed();
            if request.look() {
                return;
            }
            freed.await;
        }
    }
}
