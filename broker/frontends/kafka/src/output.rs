//! Writes the responses of one connection, in the order of their requests.

use std::{
    io::IoSlice,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use bytes::Bytes;
use felix_broker_service::{
    BrokerContext, Phase,
    sockets::{MIN_BLOCKING_THROUGHPUT, StallTimeout},
};
use tokio::{
    io::{AsyncWrite, AsyncWriteExt},
    sync::{SemaphorePermit, mpsc},
    time,
};

use super::{
    closed::Closed,
    context::KafkaContext,
    produce::{PendingProduce, Refusals},
};

/// A client that reads nothing of a response for this long is closed, even if it blocks nobody.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for a blocked response after the broker has begun to stop, because acks may wait behind it.
const SHUTDOWN_WRITE_TIMEOUT: Duration = Duration::from_secs(1);
/// The most bytes of a blocked response of which TLS holds a copy.
const ENCRYPTED_BYTES: u64 = 64 << 10;

#[expect(clippy::large_enum_variant, reason = "the queue boxes all responses")]
pub(super) enum Response {
    Ready(Vec<Bytes>),
    /// It is complete when the shards have acknowledged its batches.
    Produce(PendingProduce),
}

/// A response with its request's permits, which bound the queue. It is boxed, because an empty queue has room for 32.
pub(super) type Queued<'a> = (Box<Response>, SemaphorePermit<'a>);

/// Writes responses until the queue ends.
pub(super) async fn write_responses(
    context: &KafkaContext,
    mut socket: impl AsyncWrite + Unpin,
    mut queue: mpsc::UnboundedReceiver<Queued<'_>>,
) -> Result<(), Closed> {
    let mut refusals = Refusals::default();
    while let Some((response, _permit)) = queue.recv().await {
        let chunks = match *response {
            Response::Ready(chunks) => chunks,
            Response::Produce(pending) => pending.finish(context, &mut refusals).await?,
        };
        let written = AtomicU64::new(0);
        // The Produce requests in the queue keep their memory until this response is written.
        let holds_up_producers = || !queue.is_empty() && context.reserves.produce.is_full();
        tokio::select! {
            biased;
            done = write(&mut socket, &chunks, &written) => done?,
            // This is polled only if the socket cannot take the response at once.
            () = hold(&context.broker, &chunks, &written, holds_up_producers) => return Err(Closed::Slow),
        }
    }
    Ok(socket.shutdown().await?)
}

async fn write(
    socket: &mut (impl AsyncWrite + Unpin),
    chunks: &[Bytes],
    written: &AtomicU64,
) -> Result<(), Closed> {
    let mut slices: Vec<_> = chunks.iter().map(|chunk| IoSlice::new(chunk)).collect();
    let mut rest = &mut slices[..];
    while !rest.is_empty() {
        let bytes = socket.write_vectored(rest).await?;
        if bytes == 0 {
            return Err(Closed::Ended);
        }
        written.fetch_add(bytes as u64, Relaxed);
        IoSlice::advance_slices(&mut rest, bytes);
    }
    Ok(socket.flush().await?)
}

/// Counts the memory of a blocked response. Completes when others have waited for that memory for too long.
async fn hold(
    context: &BrokerContext,
    chunks: &[Bytes],
    written: &AtomicU64,
    holds_up_producers: impl Fn() -> bool,
) {
    let bytes: u64 = chunks.iter().map(|chunk| chunk.len() as u64).sum();
    let memory = context.memory();
    let reads = context.disk_reads();
    let held = memory.hold(bytes + bytes.min(ENCRYPTED_BYTES));
    let _unsent = reads.hold(bytes);
    let others_wait = || held.is_needed() || reads.are_held_up() || holds_up_producers();
    let blocks_others = StallTimeout::new(context.block_timeout(), MIN_BLOCKING_THROUGHPUT)
        .expired(|| (others_wait(), written.load(Relaxed)));
    let mut stall_timeout = StallTimeout::new(WRITE_TIMEOUT, 1);
    let delays_stop = async {
        context.stopping().reached(Phase::Leaving).await;
        time::sleep(SHUTDOWN_WRITE_TIMEOUT).await;
    };
    tokio::select! {
        () = blocks_others => {}
        () = delays_stop => {}
        _ = stall_timeout.watch(|| (true, written.load(Relaxed))) => {}
    }
}
