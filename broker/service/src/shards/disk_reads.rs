//! Runs subscriptions' reads of logs on blocking threads, a few at a time and within the memory budget.
//!
//! A subscription that is far behind has its next chunk read while it sends this one. The kernel's own read-ahead works beneath that.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use felix_core::{CutoffFilter, SnapshotCursor};
use felix_log::{Read, Reader, ShardLog};
use felix_wire::{Batch, Offset};
use tokio::{
    runtime::Handle,
    sync::{OwnedSemaphorePermit, Semaphore},
    task::JoinHandle,
};

use crate::{
    base::{
        memory::shares,
        pool::{Permit, Pool},
    },
    shards::memory_account::{HeldByWrite, MemoryAccount},
};

/// Maximum number of concurrent reads, and of concurrent calls of [`DiskReads::run_blocking`]. Each takes a thread and a file descriptor.
const MAX_CONCURRENT: usize = 4;
/// Maximum bytes of one read. At this size, handing the read to another thread costs little.
const LARGE_READ: u64 = 1 << 20;
/// Maximum bytes of one read while memory is full, or slow subscribers hold much of what was read for them.
const SMALL_READ: u64 = 16 << 10;

/// What a reader of a log remembers between two reads, apart from its offset.
#[derive(Clone, Debug)]
pub(crate) struct ReadState {
    pub(crate) reader: Reader,
    /// It has no effect unless the stream is compacted.
    pub(crate) snapshots: SnapshotCursor,
    /// Only for a reader that has begun within a transaction.
    pub(crate) cutoff: Option<Box<CutoffFilter>>,
}

impl ReadState {
    pub(crate) fn new(log: &Arc<ShardLog>, snapshots: SnapshotCursor) -> Self {
        Self {
            reader: Reader::new(Arc::clone(log)),
            snapshots,
            cutoff: None,
        }
    }
}

/// Reads logs for all readers, within a part of the memory budget.
pub struct DiskReads {
    reads: Arc<Semaphore>,
    /// The permits of [`Self::run_blocking`]. They are separate, because reads keep theirs while they wait for memory.
    other_work: Arc<Semaphore>,
    /// Bytes that were read and wait for QUIC. It has no limit, because they exist already: further reads wait instead.
    unsent: Pool,
    threads: Handle,
    memory: MemoryAccount,
    /// See [`Self::scheduling_delay`].
    delay_nanoseconds: AtomicU64,
}

/// The result of a read on a blocking thread, with the times that show how long it has waited for threads.
struct Timed<T> {
    result: T,
    start_delay: Duration,
    ended_at: Instant,
}

type TimedRead<T> = JoinHandle<Timed<T>>;

/// The read of a subscription's next chunk. Its bytes count in the budget until this is dropped.
pub(crate) struct ReadAhead<'a> {
    reads: &'a DiskReads,
    from: Offset,
    reading: TimedRead<Option<(Vec<Batch>, Reader)>>,
    _counted: HeldByWrite<'a>,
}

impl ReadAhead<'_> {
    /// The batches from `from` on. `None` if the caller has to read by itself: gaps and errors are never taken from a read that may
    /// be old.
    pub(crate) async fn finish(self, reader: &mut Reader, from: Offset) -> Option<Read> {
        if from != self.from {
            return None;
        }
        let batches;
        (batches, *reader) = self.reads.join(self.reading).await.ok()??;
        Some(Read::Batches(batches))
    }
}

impl DiskReads {
    pub(crate) fn new(threads: Handle, memory: MemoryAccount) -> Self {
        Self {
            reads: Arc::new(Semaphore::new(MAX_CONCURRENT)),
            other_work: Arc::new(Semaphore::new(MAX_CONCURRENT)),
            unsent: Pool::new(usize::MAX),
            threads,
            memory,
            delay_nanoseconds: AtomicU64::new(0),
        }
    }

    /// Reads at most `credit` bytes, but one batch at least. The caller counts what it holds on to.
    pub(crate) async fn read(&self, reader: &mut Reader, from: Offset, credit: u64) -> io::Result<Read> {
        let permit = Self::permit(&self.reads).await?;
        self.wait_for_capacity().await;
        let most = self.limit_while_short().unwrap_or_else(|| self.chunk_bytes());
        let bytes = credit.min(most);
        let _counted = self.memory.hold(bytes);
        let mut moved = reader.clone();
        let reading = self.spawn(move || (moved.read(from, bytes as usize), moved, permit));
        let (read, moved, _permit) = self.join(reading).await?;
        *reader = moved;
        read
    }

    /// How long the last read has waited for its thread to run, and then for its lane. It grows when the lane is busy, when the cores
    /// are, and when a CPU quota is used up, but not with a slow disk.
    pub(crate) fn scheduling_delay(&self) -> Duration {
        Duration::from_nanos(self.delay_nanoseconds.load(Relaxed))
    }

    fn spawn<T: Send + 'static>(&self, read: impl FnOnce() -> T + Send + 'static) -> TimedRead<T> {
        let spawned_at = Instant::now();
        self.threads.spawn_blocking(move || Timed {
            start_delay: spawned_at.elapsed(),
            result: read(),
            ended_at: Instant::now(),
        })
    }

    async fn join<T>(&self, reading: TimedRead<T>) -> io::Result<T> {
        // A read ahead may have ended long before its subscriber wants it.
        let wanted_at = Instant::now();
        let timed = reading.await?;
        let delay = timed.start_delay + timed.ended_at.max(wanted_at).elapsed();
        self.delay_nanoseconds.store(delay.as_nanos() as u64, Relaxed);
        Ok(timed.result)
    }

    /// The most bytes to read at once, while memory is full or slow subscribers hold much of it. With small reads, it takes thousands
    /// of them to hold up the others.
    pub fn limit_while_short(&self) -> Option<u64> {
        (self.memory.is_full() || self.memory.writes_hold_much()).then_some(SMALL_READ)
    }

    /// Waits until there is memory for more that may have to wait for its subscriber.
    pub async fn wait_for_capacity(&self) {
        self.unsent.wait_until_within(self.max_unsent()).await;
        self.wait_for_memory().await;
    }

    /// Begins to read the chunk after the batches `just_read`, if `credit` covers both and nobody else needs the memory or the thread.
    pub(crate) fn read_ahead(
        &self,
        reader: &Reader,
        just_read: &[Batch],
        credit: u64,
    ) -> Option<ReadAhead<'_>> {
        let from = just_read.last()?.next_offset();
        let bytes = self.chunk_bytes();
        let has_memory = !self.memory.is_full()
            && self.memory.held_by_writes() + bytes <= shares::READ_AHEAD.of(self.memory.budget());
        // After a batch that is larger than a chunk, the next one is probably too large as well.
        if !has_memory || credit < 2 * LARGE_READ || bytes_of(just_read) > bytes {
            return None;
        }
        let permit = Arc::clone(&self.reads).try_acquire_owned().ok()?;
        let mut reader = reader.clone();
        let read = move || {
            let _permit = permit;
            let Ok(Read::Batches(batches)) = reader.read(from, bytes as usize) else {
                return None;
            };
            // A stalled subscription may keep the result for long, so it must not be larger than what is counted.
            (1..=bytes)
                .contains(&bytes_of(&batches))
                .then_some((batches, reader))
        };
        Some(ReadAhead {
            reads: self,
            from,
            _counted: self.memory.hold(bytes),
            reading: self.spawn(read),
        })
    }

    fn chunk_bytes(&self) -> u64 {
        LARGE_READ.min(shares::ONE_READ.of(self.memory.budget()))
    }

    /// Counts bytes of a read that QUIC cannot take yet.
    pub fn hold(&self, bytes: u64) -> Permit {
        let permit = self.unsent.try_acquire_many(bytes as usize);
        permit.unwrap_or_else(|| self.unsent.empty_permit())
    }

    /// Like [`Self::hold`], for bytes that are about to be unpacked. It waits for capacity first, as a read does.
    pub async fn reserve(&self, bytes: u64) -> Permit {
        loop {
            self.wait_for_capacity().await;
            // Others may have taken the capacity while this waited for memory.
            if self.unsent.count() <= self.max_unsent() {
                return self.hold(bytes);
            }
        }
    }

    /// Whether reads wait until earlier ones are sent.
    pub fn are_held_up(&self) -> bool {
        self.unsent.is_short() && self.unsent.count() > self.max_unsent()
    }

    fn max_unsent(&self) -> usize {
        shares::UNSENT_READS.of(self.memory.budget()) as usize
    }

    /// Runs other work on a blocking thread: a search in a log, or a step of compaction. The caller counts the memory that the work keeps.
    pub(crate) async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let permit = Self::permit(&self.other_work).await?;
        self.threads.spawn_blocking(move || (work(), permit)).await?.0
    }

    /// The permit moves into the blocking task, which runs on if its caller is cancelled.
    async fn permit(permits: &Arc<Semaphore>) -> io::Result<OwnedSemaphorePermit> {
        Arc::clone(permits)
            .acquire_owned()
            .await
            .map_err(io::Error::other)
    }

    /// Beyond the reserved part, this waits for memory as a publisher does. So subscriptions which hold memory without reading are ended
    /// for these reads too.
    async fn wait_for_memory(&self) {
        self.memory.reclaim();
        // The last byte of the assured part has to be free.
        let assured = shares::ONE_READ.of(self.memory.budget()) as usize - 1;
        if !self.memory.is_full() || self.unsent.count() <= assured {
            return;
        }
        let request = self.memory.request_memory();
        loop {
            let freed = self.memory.freed();
            if request.poll() {
                return;
            }
            tokio::select! {
                () = freed => {}
                () = self.unsent.wait_until_within(assured) => return,
            }
        }
    }
}

pub(crate) fn bytes_of(batches: &[Batch]) -> u64 {
    batches.iter().map(|batch| batch.len() as u64).sum()
}

#[cfg(test)]
mod tests {
    use std::{
        pin::pin,
        task::{Context, Waker},
    };

    use super::*;

    #[tokio::test]
    async fn reads_go_on_in_full_memory_as_long_as_their_readers_take_them() {
        let memory = MemoryAccount::new(3200);
        let reads = DiskReads::new(Handle::current(), memory.clone());
        let context = &mut Context::from_waker(Waker::noop());
        memory.change(0, 10_000);
        assert!(pin!(reads.wait_for_capacity()).poll(context).is_ready());
        let unsent = reads.hold(100);
        let mut waiting = pin!(reads.wait_for_capacity());
        assert!(waiting.as_mut().poll(context).is_pending() && memory.keeps_publishers_out());
        drop(unsent);
        assert!(waiting.poll(context).is_ready());
    }
}
