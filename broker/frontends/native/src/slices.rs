//! Writes unpacked bytes in slices, for subscribers that do not know a codec and for members of groups.
//!
//! A write that has stalled keeps only its stored batches and one slice, and unpacks them again when it goes on. So a client that
//! stalls holds no more memory than with plain batches, however much a batch grows.
//!
//! The large writes of one connection take turns. They share a link, so they would finish no sooner side by side, but would need all
//! of their plain bytes at once. A write keeps its turn until it is done or stalls. Small writes and other connections never wait for it.

use std::{
    fmt::Display,
    future,
    future::Future,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use felix_broker_service::{BrokerContext, RequestError};
use felix_quic::{FrameClass, SendStream};
use felix_wire::ErrorCode;
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time,
};

use crate::connections::ConnectionState;

/// The bytes of a slice, unless memory is short. A write of up to this size needs no turn.
const SLICE_BYTES: u64 = 256 << 10;
/// A write has stalled when QUIC has taken nothing of it for this long.
const STALLED_AFTER: Duration = Duration::from_millis(100);
/// Number of writes that have their turn at a time. With two, one can unpack while the other writes.
const TURNS: usize = 2;
/// How often a write that waits for its turn takes over the progress of the others. It is far below any useful stall timeout.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

/// The turns of one connection.
#[derive(Debug)]
pub(super) struct SliceTurns {
    permits: Semaphore,
    /// The bytes that QUIC has taken of all slices.
    written: AtomicU64,
}

impl SliceTurns {
    pub(super) const fn new() -> Self {
        Self {
            permits: Semaphore::const_new(TURNS),
            written: AtomicU64::new(0),
        }
    }

    /// Waits for a turn. That is not the reader's fault, so the progress of the other writes is added to `taken`.
    async fn wait(&self, taken: &AtomicU64) -> Option<SemaphorePermit<'_>> {
        let mut acquiring = std::pin::pin!(self.permits.acquire());
        loop {
            let before = self.written.load(Relaxed);
            if let Ok(acquired) = time::timeout(PROGRESS_INTERVAL, &mut acquiring).await {
                // Acquiring fails only if the semaphore is closed, which nobody does.
                return acquired.ok();
            }
            taken.fetch_add(self.written.load(Relaxed) - before, Relaxed);
        }
    }
}

/// One write in slices.
pub(super) struct SliceWriter<'a> {
    context: &'a BrokerContext,
    connection: &'a ConnectionState,
    /// Counts the write's progress: the bytes that QUIC takes of it, or of the writes before it while it waits for its turn.
    taken: &'a AtomicU64,
}

impl<'a> SliceWriter<'a> {
    pub(super) const fn new(
        context: &'a BrokerContext,
        connection: &'a ConnectionState,
        taken: &'a AtomicU64,
    ) -> Self {
        Self {
            context,
            connection,
            taken,
        }
    }

    /// Writes the `len` bytes of the chunks that each call of `unpack` makes. `unpacked` are these chunks, if the caller has them.
    pub(super) async fn write<F: Future<Output = Result<Vec<Bytes>, RequestError>>>(
        self,
        send: &mut SendStream,
        len: usize,
        mut unpacked: Option<Vec<Bytes>>,
        mut unpack: impl FnMut() -> F,
    ) -> Result<(), RequestError> {
        let (context, connection, taken) = (self.context, self.connection, self.taken);
        let turns = &connection.slice_turns;
        let count = |bytes: usize| {
            taken.fetch_add(bytes as u64, Relaxed);
            turns.written.fetch_add(bytes as u64, Relaxed);
        };
        let mut turn = None;
        let mut position = 0;
        while position < len {
            if turn.is_none() && len as u64 > SLICE_BYTES {
                turn = turns.permits.try_acquire().ok();
                if turn.is_none() {
                    // A write holds no plain bytes while it waits.
                    drop(unpacked.take());
                    turn = turns.wait(taken).await;
                }
            }
            let chunks = match unpacked.take() {
                Some(chunks) => chunks,
                None => unpack().await?,
            };
            let length = slice_bytes(context).min(len - position);
            let mut slice = [copy_slice(&chunks, position, length)];
            position += length;
            unpacked = Some(chunks);
            let _held = context.memory().hold(length as u64);
            // This is polled only if QUIC cannot take the slice at once.
            let release = async {
                let permit = context.unpacker().try_keep(len);
                if permit.is_none() {
                    // The unpacker's cache usually has the batches for the next slice.
                    drop(unpacked.take());
                }
                until_stalled(taken).await;
                drop((unpacked.take(), permit, turn.take()));
                future::pending::<()>().await;
            };
            tokio::select! {
                biased;
                written = connection.write(send, &mut slice, FrameClass::Interleaved, count) => {
                    written.map_err(write_failed)?;
                }
                () = release => {}
            }
        }
        Ok(())
    }
}

/// The most bytes of a slice at this moment.
pub(super) fn slice_bytes(context: &BrokerContext) -> usize {
    context.disk_reads().limit_while_short().unwrap_or(SLICE_BYTES) as usize
}

pub(super) fn write_failed(error: impl Display) -> RequestError {
    RequestError::new(ErrorCode::Overloaded, error.to_string())
}

async fn until_stalled(taken: &AtomicU64) {
    loop {
        let before = taken.load(Relaxed);
        time::sleep(STALLED_AFTER).await;
        if taken.load(Relaxed) == before {
            return;
        }
    }
}

/// Up to `most` bytes from the position `from` on. They are copied, because QUIC would otherwise keep their batches in memory.
fn copy_slice(chunks: &[Bytes], mut from: usize, most: usize) -> Bytes {
    let mut slice = BytesMut::with_capacity(most);
    for chunk in chunks {
        let rest = chunk.get(from..).unwrap_or_default();
        let length = rest.len().min(most - slice.len());
        slice.extend_from_slice(&rest[..length]);
        from = from.saturating_sub(chunk.len());
    }
    slice.freeze()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slices_of_any_size_add_up_to_the_chunks() {
        let chunks = ["abc", "", "d", "efghijk"].map(Bytes::from);
        for most in 1..=12 {
            let starts = (0..11).step_by(most);
            let joined = Vec::from_iter(starts.flat_map(|from| copy_slice(&chunks, from, most)));
            assert_eq!(joined, b"abcdefghijk");
        }
    }
}
