//! Serves a shared QUIC stream, on which one task takes the small batches of many shards, and writes their acks together.
//!
//! Nothing waits here for one shard. A publisher that would have to wait, or that is refused, is *evicted*. Its client then opens it on a
//! QUIC stream of its own, which has flow control and error frames for that shard alone.

mod channel;
mod channels;

use std::{convert::Infallible, sync::Arc, time::Duration};

use felix_broker_service::{
    BrokerContext, Phase, RequestError, close_code,
    sockets::{BATCH_GRACE, BATCH_TIMEOUT},
};
use felix_quic::{FrameClass, SendStream};
use felix_wire::{ChannelId, ErrorCode, Frame, FrameHead, FrameKind, MAX_REQUEST_BYTES, OpenChannel};
use tokio::time;

use super::{
    acks::{unread, yield_once},
    reading::{read_body, skip_batch, too_slow},
    until_acks_have_arrived,
};
use crate::{
    connections::ConnectionState,
    control::out_of_place,
    frames::{ClientStream, FrameError, FrameReader},
    open::Caller,
    refusal::refuse,
};
use channels::{Channels, Offered};

/// While batches keep coming, their acks are gathered up to this many bytes, which is about a packet.
const GATHERED_BYTES: usize = 1 << 10;
/// A QUIC stream without channels ends after this time, because nobody can take its permit.
const EMPTY_TIMEOUT: Duration = Duration::from_secs(2);

/// Why the QUIC stream ends.
enum End {
    /// The client has finished it, or it has no channels.
    Unneeded,
    Failed(RequestError),
}

impl From<RequestError> for End {
    fn from(refused: RequestError) -> Self {
        Self::Failed(refused)
    }
}

/// Serves the QUIC stream until it ends.
pub(crate) async fn serve(
    context: &Arc<BrokerContext>,
    caller: Caller,
    first: OpenChannel,
    ClientStream { send, reader }: &mut ClientStream,
) {
    let connection = Arc::clone(&caller.connection);
    let mut shared = SharedStream {
        context,
        connection: &connection,
        channels: Channels::new(Arc::clone(context), caller),
        send,
    };
    let Err(end) = shared.serve(first, reader).await;
    // The publishers leave their shards before the client sees the end of the QUIC stream.
    drop(shared);
    match end {
        End::Unneeded => send.finish(),
        End::Failed(refused) => refuse(context, send, reader.stream(), refused).await,
    }
    if context.stopping().has_reached(Phase::Leaving) {
        until_acks_have_arrived(send).await;
    }
}

struct SharedStream<'a> {
    context: &'a BrokerContext,
    connection: &'a ConnectionState,
    channels: Channels,
    send: &'a mut SendStream,
}

impl SharedStream<'_> {
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "every other frame is equally out of place"
    )]
    async fn serve(&mut self, first: OpenChannel, reader: &mut FrameReader) -> Result<Infallible, End> {
        let mut selected = first.channel;
        self.channels.open(first)?;
        loop {
            let head = match self.beside_events(reader.head()).await? {
                Ok(head) => head,
                Err(FrameError::End) => return Err(End::Unneeded),
                Err(error) => return Err(End::Failed(error.into())),
            };
            if head.kind == FrameKind::Publish {
                self.read_batch(selected, reader, head.length).await?;
            } else {
                match self.beside_events(read_control(reader, head)).await?? {
                    Frame::Channel(channel) => selected = channel,
                    Frame::OpenChannel(open) => self.channels.open(open)?,
                    Frame::CloseChannel(channel) => self.channels.close(channel),
                    // The shard may have to search its log for the key.
                    Frame::Condition(_) => self.channels.evict(selected),
                    other => return Err(out_of_place(other.kind()).into()),
                }
            }
            tokio::task::consume_budget().await;
        }
    }

    /// Reads the batch whose frame head was read, and gives it to its shard. It is skipped unless its channel admits it.
    async fn read_batch(&mut self, id: ChannelId, reader: &mut FrameReader, bytes: u32) -> Result<(), End> {
        let Some(permit) = self.channels.admit(id, bytes) else {
            self.beside_events(skip_batch(reader, bytes as usize)).await??;
            return Ok(());
        };
        let reading = read_body(self.connection, reader, bytes as usize, |_| {});
        let batch = self.beside_events(reading).await??;
        match self.channels.offer(id, batch, permit).await {
            Offered::AtOnce => Ok(()),
            // The next batches may wait too, and the acks must not wait for all of them.
            Offered::AfterWaiting => self.write().await,
        }
    }

    /// Awaits a read. Meanwhile it handles the events of the channels, and writes their frames when nothing more can be read at once.
    async fn beside_events<T>(&mut self, reading: impl Future<Output = T>) -> Result<T, End> {
        tokio::pin!(reading);
        loop {
            let unwritten = self.channels.unwritten_bytes();
            let is_empty = self.channels.is_empty();
            tokio::select! {
                biased;
                Some((id, event)) = self.channels.next_event() => self.channels.handle(id, event),
                read = &mut reading, if unwritten < GATHERED_BYTES => return Ok(read),
                // The subscriptions that these batches have woken go first.
                () = yield_once(), if unwritten > 0 => self.write().await?,
                () = until_unneeded(self.context), if is_empty && unwritten == 0 => return Err(End::Unneeded),
            }
        }
    }

    /// Writes the frames of the channels. If the client's flow control blocks them, the QUIC stream is reset, because nothing is read
    /// meanwhile. The client then goes on with a QUIC stream for each shard.
    async fn write(&mut self) -> Result<(), End> {
        let mut chunks = [self.channels.take_unwritten()];
        let writing = self
            .connection
            .write(self.send, &mut chunks, FrameClass::Urgent, drop);
        let Ok(written) = time::timeout(BATCH_GRACE, writing).await else {
            let refused = unread();
            self.send.reset(close_code(refused.refusal.code));
            return Err(refused.into());
        };
        written.map_err(|error| RequestError::new(ErrorCode::ProtocolViolation, error.to_string()).into())
    }
}

async fn read_control(reader: &mut FrameReader, head: FrameHead) -> Result<Frame, RequestError> {
    let reading = time::timeout(BATCH_TIMEOUT, reader.rest_of(head, MAX_REQUEST_BYTES));
    Ok(reading.await.map_err(|_| too_slow())??)
}

async fn until_unneeded(context: &BrokerContext) {
    let leaving = context.stopping().reached(Phase::Leaving);
    time::timeout(EMPTY_TIMEOUT, leaving).await.ok();
}
