//! Write slots: fair scheduling of the writes that the QUIC streams of one connection make.
//!
//! While a connection's send window is full, QUIC blocks every stream. As soon as a part of the window is free, QUIC wakes all of
//! these streams, the first ones take the free part, and the others wait again. With a thousand streams, this thundering herd took
//! four times the processor time of everything else. So a write first waits for a slot, in FIFO order, and only the few writes with
//! a slot wait for QUIC.
//!
//! A write may also be blocked by the flow control of its own stream, which looks the same from here. So a write that stays blocked
//! for its whole time slice gives up its slot and moves to a separate queue, where it delays only other stalled writes. If the
//! client has granted credit for the write, only the connection's window can block it. Such a write gets a longer time slice, and
//! there is only one slot for them, so that all streams get equal shares.
//!
//! On a slow link all writes stall. QUIC wakes them round robin, and each then writes only a quantum, so that they get equal numbers of
//! bytes. QUIC frees its window only when a whole chunk is acknowledged, so small chunks also make the turns frequent.

use std::{
    future::Future,
    pin::pin,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use bytes::Bytes;
use felix_quic::{QUANTUM_BYTES, SendStream, WriteError};
use tokio::{sync::Semaphore, task, time};

/// Number of slots for writes without credit. With several, one stream that is blocked by its own window does not delay all others.
const SLOTS: usize = 4;
/// Number of [writes in slices](super::slices) that have their turn at a time. With two, one can unpack while the other writes.
const SLICE_TURNS: usize = 2;
/// How long a write keeps its slot while QUIC blocks it.
const TIME_SLICE: Duration = Duration::from_millis(5);
/// The same for a write with credit: longer than acknowledgements take on most paths.
const CREDITED_TIME_SLICE: Duration = Duration::from_millis(250);
/// How often a write that waits for the others takes over their progress. It is far below any useful stall timeout.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

/// The write slots of one connection.
#[derive(Debug)]
pub(crate) struct WriteSlots {
    /// The slot for [`WriteQueue::Credited`].
    credited: Semaphore,
    /// The slots for [`WriteQueue::Normal`].
    normal: Semaphore,
    /// The slots for [`WriteQueue::Stalled`].
    stalled: Semaphore,
    /// The turns of writes in slices. Each of their slices needs a slot too.
    pub(super) slice_turns: Semaphore,
    /// The bytes that QUIC has taken of all writes.
    progress: AtomicU64,
}

/// The queue in which a write waits for a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WriteQueue {
    /// The client has granted credit for the whole write.
    Credited,
    /// The stream's own flow control may block the write.
    Normal,
    /// The write stayed blocked for its first time slice.
    Stalled,
}

impl WriteSlots {
    pub(crate) const fn new() -> Self {
        Self {
            credited: Semaphore::const_new(1),
            normal: Semaphore::const_new(SLOTS),
            stalled: Semaphore::const_new(SLOTS),
            slice_turns: Semaphore::const_new(SLICE_TURNS),
            progress: AtomicU64::new(0),
        }
    }

    /// Writes chunks to QUIC, and calls `taken` with the number of bytes each time that QUIC has accepted some. If the future is
    /// dropped before it is done, a part of a frame may have been written, so the QUIC stream has to be reset.
    pub(crate) async fn write(
        &self,
        send: &mut SendStream,
        chunks: &mut [Bytes],
        queue: WriteQueue,
        mut taken: impl FnMut(usize),
    ) -> Result<(), WriteError> {
        let mut write = self.enqueue(queue);
        let mut rest = chunks;
        let mut count = |bytes: usize| {
            self.progress.fetch_add(bytes as u64, Relaxed);
            taken(bytes);
        };
        while !rest.is_empty() {
            let is_stalled = write.queue == WriteQueue::Stalled;
            let part = async {
                if is_stalled {
                    write_quantum(send, rest, &mut count).await
                } else {
                    write_some(send, rest, &mut count).await
                }
            };
            let Some(done) = write.take(part).await else {
                continue;
            };
            rest = &mut rest[done?..];
            if is_stalled {
                // QUIC has woken the other stalled writes too, and the rest of the free window is theirs.
                task::yield_now().await;
            }
        }
        Ok(())
    }

    /// Lets `taken` grow as fast as the bytes of all writes, and never completes. This is for a write that waits for the others, and
    /// not for its reader. A stall timeout then blames the client only if its whole connection is slow.
    pub(crate) async fn share_progress(&self, taken: &AtomicU64) {
        let (own, all) = (taken.load(Relaxed), self.progress.load(Relaxed));
        loop {
            time::sleep(PROGRESS_INTERVAL).await;
            taken.fetch_max(own + (self.progress.load(Relaxed) - all), Relaxed);
        }
    }

    const fn enqueue(&self, queue: WriteQueue) -> QueuedWrite<'_> {
        QueuedWrite {
            write_slots: self,
            queue,
        }
    }
}

/// A write that needs a slot for each of its parts.
struct QueuedWrite<'a> {
    write_slots: &'a WriteSlots,
    queue: WriteQueue,
}

impl QueuedWrite<'_> {
    /// Waits for a slot, then for QUIC to accept a part of the write. If the time slice ends first, the write gives up the slot. A
    /// write that was stalled already continues to wait for QUIC. Any other is stalled from now on, and gets `None`.
    async fn take<T>(&mut self, part: impl Future<Output = T>) -> Option<T> {
        let (write_slots, length) = match self.queue {
            WriteQueue::Credited => (&self.write_slots.credited, CREDITED_TIME_SLICE),
            WriteQueue::Normal => (&self.write_slots.normal, TIME_SLICE),
            WriteQueue::Stalled => (&self.write_slots.stalled, TIME_SLICE),
        };
        // Acquiring fails only if the semaphore is closed, which nobody does.
        let slot = write_slots.acquire().await.ok();
        let mut part = pin!(part);
        tokio::select! {
            biased;
            taken = &mut part => return Some(taken),
            // This is polled only if QUIC blocks, so other writes need no timer.
            () = async { time::sleep(length).await } => {}
        }
        drop(slot);
        if self.queue == WriteQueue::Stalled {
            return Some(part.await);
        }
        self.queue = WriteQueue::Stalled;
        None
    }
}

/// Writes as much as QUIC takes at once, and removes it from the chunks. Returns the number of the chunks that are done.
async fn write_some(
    send: &mut SendStream,
    chunks: &mut [Bytes],
    taken: &mut impl FnMut(usize),
) -> Result<usize, WriteError> {
    let written = send.write_chunks(chunks).await?;
    taken(written.bytes);
    Ok(written.chunks)
}

/// Like [`write_some`], but writes a whole quantum. A write that waited for a slot within its quantum would miss the rest of its turn.
async fn write_quantum(
    send: &mut SendStream,
    chunks: &mut [Bytes],
    taken: &mut impl FnMut(usize),
) -> Result<usize, WriteError> {
    let (mut quantum, done) = split_quantum(chunks);
    while !quantum.is_empty() {
        let written = write_some(send, &mut quantum, taken).await?;
        quantum.drain(..written);
    }
    Ok(done)
}

/// Removes up to [`QUANTUM_BYTES`] from the front of the chunks. Returns these bytes, and how many chunks at the front are empty then.
fn split_quantum(chunks: &mut [Bytes]) -> (Vec<Bytes>, usize) {
    let mut quantum = Vec::new();
    let mut left = QUANTUM_BYTES;
    for (done, chunk) in chunks.iter_mut().enumerate() {
        let length = chunk.len().min(left);
        if length > 0 {
            quantum.push(chunk.split_to(length));
            left -= length;
        }
        if !chunk.is_empty() {
            return (quantum, done);
        }
    }
    (quantum, chunks.len())
}

#[cfg(test)]
mod tests {
    use std::{
        future::{pending, ready},
        task::{Context, Poll, Waker},
    };

    use super::*;

    fn poll<T>(future: std::pin::Pin<&mut impl Future<Output = T>>) -> Poll<T> {
        future.poll(&mut Context::from_waker(Waker::noop()))
    }

    #[test]
    fn quanta_add_up_to_the_chunks() {
        let chunk = |length: usize| Bytes::from_iter((0..length).map(|index| (index % 251) as u8));
        let mut chunks = [0, 6, 2 * QUANTUM_BYTES - 6, 0, 7, QUANTUM_BYTES, 0].map(chunk);
        let all = chunks.concat();
        let mut rest = &mut chunks[..];
        for expected in all.chunks(QUANTUM_BYTES) {
            let (quantum, done) = split_quantum(rest);
            assert!(quantum.concat() == expected);
            rest = &mut rest[done..];
        }
        assert!(rest.is_empty());
    }

    #[tokio::test]
    async fn stalled_writes_delay_each_other_and_nobody_else() {
        let write_slots = WriteSlots::new();
        let mut writes: Vec<_> = (0..SLOTS)
            .map(|_| write_slots.enqueue(WriteQueue::Normal))
            .collect();
        for write in &mut writes {
            assert_eq!(write.take(pending::<()>()).await, None);
        }
        let mut waiting: Vec<_> = writes
            .iter_mut()
            .map(|write| Box::pin(write.take(pending::<()>())))
            .collect();
        for part in &mut waiting {
            assert!(poll(part.as_mut()).is_pending());
        }
        let mut normal = write_slots.enqueue(WriteQueue::Normal);
        assert!(poll(pin!(normal.take(ready(())))).is_ready());
        let mut stalled = write_slots.enqueue(WriteQueue::Stalled);
        assert!(
            poll(pin!(stalled.take(ready(())))).is_pending(),
            "it has no slot yet"
        );
    }

    #[tokio::test]
    async fn a_waiting_write_shares_the_progress_of_all_and_counts_its_own_once() {
        let write_slots = WriteSlots::new();
        write_slots.progress.store(1, Relaxed);
        let taken = AtomicU64::new(20);
        let mut sharing = pin!(write_slots.share_progress(&taken));
        assert!(poll(sharing.as_mut()).is_pending());
        write_slots.progress.fetch_add(4300, Relaxed);
        taken.fetch_add(300, Relaxed);
        // The timer of `sharing` began earlier, so it has expired by then.
        assert!(time::timeout(2 * PROGRESS_INTERVAL, sharing).await.is_err());
        assert_eq!(taken.load(Relaxed), 4320);
    }

    #[tokio::test]
    async fn a_blocked_write_with_credit_lets_the_next_one_continue() {
        let write_slots = WriteSlots::new();
        let mut first = write_slots.enqueue(WriteQueue::Credited);
        let mut next = write_slots.enqueue(WriteQueue::Credited);
        let mut blocked = pin!(first.take(pending::<()>()));
        assert!(poll(blocked.as_mut()).is_pending());
        let mut next = pin!(next.take(ready(())));
        assert!(poll(next.as_mut()).is_pending(), "one at a time");
        assert!(poll(pin!(write_slots.enqueue(WriteQueue::Normal).take(ready(())))).is_ready());
        assert_eq!(blocked.await, None);
        assert_eq!(next.await, Some(()));
    }
}
