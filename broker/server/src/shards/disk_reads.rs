//! Runs subscriptions' reads of logs on blocking threads, a few at a time and within the memory budget.

use std::{io, sync::Arc};

use felix_log::{Read, Reader};
use felix_wire::Offset;
use tokio::{
    runtime::Handle,
    sync::{OwnedSemaphorePermit, Semaphore, watch},
};

use crate::shards::memory_account::MemoryAccount;

/// Maximum number of concurrent reads, and of concurrent searches. Each takes a thread and a file descriptor.
const MAX_CONCURRENT: usize = 4;
/// Maximum bytes of one read. At this size, handing the read to another thread costs little.
const LARGE_READ: u64 = 1 << 20;
/// Maximum bytes of one read while slow subscribers hold much of what was read for them.
const SMALL_READ: u64 = 16 << 10;
/// What was read and waits for QUIC may take the budget divided by this. Subscriptions that read a log lose nothing by waiting, so they
/// must not take the memory of publishers and of memory streams.
const UNSENT_PART: u64 = 2;

pub(crate) struct DiskReads {
    reads: Arc<Semaphore>,
    /// Searches have their own permits, because reads keep theirs while they wait for memory.
    searches: Arc<Semaphore>,
    /// Bytes that were read and wait for QUIC. The receivers are the reads that wait for this to fall.
    unsent: watch::Sender<u64>,
    threads: Handle,
    memory: MemoryAccount,
}

/// Bytes that count as read and not yet sent until this is dropped.
pub(crate) struct Unsent<'a>(&'a DiskReads, u64);

impl Drop for Unsent<'_> {
    fn drop(&mut self) {
        self.0.unsent.send_modify(|unsent| *unsent -= self.1);
    }
}

impl DiskReads {
    pub(crate) fn new(threads: Handle, memory: MemoryAccount) -> Self {
        Self {
            reads: Arc::new(Semaphore::new(MAX_CONCURRENT)),
            searches: Arc::new(Semaphore::new(MAX_CONCURRENT)),
            unsent: watch::Sender::new(0),
            threads,
            memory,
        }
    }

    /// Reads at most `credit` bytes, but one batch at least. The caller counts what it holds on to.
    pub(crate) async fn read(&self, reader: &mut Reader, from: Offset, credit: u64) -> io::Result<Read> {
        let permit = Self::permit(&self.reads).await?;
        // The sender is a field of `self`, so the watch does not end.
        self.unsent
            .subscribe()
            .wait_for(|unsent| self.has_capacity(*unsent))
            .await
            .ok();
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

    /// Counts bytes of a read that QUIC cannot take yet.
    pub(crate) fn hold(&self, bytes: u64) -> Unsent<'_> {
        self.unsent.send_modify(|unsent| *unsent += bytes);
        Unsent(self, bytes)
    }

    /// Whether reads wait until earlier ones are sent.
    pub(crate) fn are_held_up(&self) -> bool {
        self.unsent.receiver_count() > 0 && !self.has_capacity(*self.unsent.borrow())
    }

    fn has_capacity(&self, unsent: u64) -> bool {
        unsent <= self.memory.budget() / UNSENT_PART
    }

    /// Runs a search that keeps nothing of what it reads.
    pub(crate) async fn search<T: Send + 'static>(
        &self,
        search: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let permit = Self::permit(&self.searches).await?;
        self.threads.spawn_blocking(move || (search(), permit)).await?.0
    }

    /// The permit moves into the blocking task, which runs on if its caller is cancelled.
    async fn permit(permits: &Arc<Semaphore>) -> io::Result<OwnedSemaphorePermit> {
        Arc::clone(permits)
            .acquire_owned()
            .await
            .map_err(io::Error::other)
    }

    /// Waits for memory as a publisher does, so that subscriptions which hold memory without reading are ended for these reads too.
    async fn wait_for_memory(&self) {
        if !self.memory.is_full() {
            return;
        }
        let request = self.memory.request_memory();
        loop {
            let freed = self.memory.freed();
            if request.poll() {
                return;
            }
            freed.await;
        }
    }
}
