//! A minimal stand-in for the broker, for measuring the Felix client alone. It speaks only the required part of the protocol, assigns
//! offsets to each batch and forwards it. It has no ring, cursor, policy or permits, and parses no record.

use std::sync::Arc;

use anyhow::{Context, bail};
use bytes::{BufMut, Bytes, BytesMut};
use felix_quic::{Connection, Endpoint, RecvStream, SendStream};
use felix_wire::{
    AckEntry, Acks, Deliver, FRAME_HEAD_LEN, Frame, FrameHead, FrameKind, Incarnation, IncomingBatch,
    MAX_BATCH_BYTES, MAX_FRAME_BYTES, Metadata, Offset, PublishOpened, Reached, Selection, SlowPolicy, Stamp,
    StreamClass, Subscribe, Subscribed, VERSION, Welcome, take_frame,
};
use tokio::sync::Mutex;
use tokio::sync::mpsc::{self, error::TrySendError};
use tokio::task::JoinSet;

use crate::servers::bare_quic::accept_connection;

/// Maximum number of reads queued for one subscriber. Beyond it, the forwarder stops reading from publishers.
const QUEUE: usize = 64;

/// Size of the read buffer in bytes, so that one read from QUIC returns many batches.
const READ_BUFFER_BYTES: usize = 256 << 10;

/// Batches below this size are joined into one write, because QUIC sends one large chunk faster than many small ones.
const JOINED_BELOW: usize = 4 << 10;

/// The stream's only incarnation.
const INCARNATION: Incarnation = Incarnation(1);

/// Batches with their frame headers, ready to be written; shared by all subscribers.
type Forwarded = Arc<[Bytes]>;

/// What publishers and subscribers share.
struct Shared {
    next: Offset,
    queues: Vec<mpsc::Sender<Forwarded>>,
}

type Hub = Arc<Mutex<Shared>>;

/// Serves until the endpoint is closed.
pub(super) async fn serve(endpoint: Endpoint) {
    let hub = Arc::new(Mutex::new(Shared {
        next: Offset::ZERO,
        queues: Vec::new(),
    }));
    let mut connections = JoinSet::new();
    while let Some(incoming) = endpoint.accept().await {
        let hub = hub.clone();
        connections.spawn(async move {
            match accept_connection(incoming).await {
                Ok(connection) => serve_connection(connection, hub).await,
                Err(error) => tracing::warn!(%error, "a handshake failed"),
            }
        });
    }
}

async fn serve_connection(connection: Connection, hub: Hub) {
    let mut streams = JoinSet::new();
    while let Ok((send, recv)) = connection.accept_bi().await {
        let hub = hub.clone();
        streams.spawn(async move {
            if let Err(error) = serve_stream(send, recv, hub).await {
                tracing::debug!(%error, "a stream ended");
            }
        });
    }
}

async fn serve_stream(mut send: SendStream, mut recv: RecvStream, hub: Hub) -> anyhow::Result<()> {
    let mut buffer = BytesMut::new();
    match next(&mut recv, &mut buffer).await? {
        Some(Frame::Hello(_)) => control(send, recv, buffer).await,
        Some(Frame::OpenPublish(_)) => {
            let opened = Frame::PublishOpened(PublishOpened {
                incarnation: INCARNATION,
                max_batch_bytes: MAX_BATCH_BYTES as u32,
                max_record_bytes: MAX_BATCH_BYTES as u32 / 2,
                owner: None,
                knows_ids: false,
                deduplication_window: 0,
                retention_seconds: 0,
                compression: None,
                is_compacted: false,
                knows_conditions: false,
            });
            send.write_chunk(encode(&opened)).await?;
            publisher(send, recv, buffer, hub).await
        }
        Some(Frame::Subscribe(subscribe)) => {
            // The other direction of the QUIC stream stays open, and is ignored.
            let served = subscriber(send, subscribe, hub).await;
            drop(recv);
            served
        }
        _ => bail!("not a first frame"),
    }
}

/// Answers the requests on a client's control stream.
async fn control(mut send: SendStream, mut recv: RecvStream, mut buffer: BytesMut) -> anyhow::Result<()> {
    let welcome = Frame::Welcome(Welcome {
        version: VERSION,
        features: 0,
        cluster_id: "felix-bench".into(),
        broker_id: "relay".into(),
    });
    send.write_chunk(encode(&welcome)).await?;
    while let Some(frame) = next(&mut recv, &mut buffer).await? {
        let Frame::MetadataRequest(request) = frame else {
            bail!("only metadata is answered here");
        };
        let metadata = Frame::Metadata(Metadata {
            stream: request.stream,
            incarnation: INCARNATION,
            class: StreamClass::Memory,
            shards: 1,
        });
        send.write_chunk(encode(&metadata)).await?;
    }
    Ok(())
}

/// Receives batches, forwards them and acknowledges them.
async fn publisher(
    mut send: SendStream,
    mut recv: RecvStream,
    mut buffer: BytesMut,
    hub: Hub,
) -> anyhow::Result<()> {
    let mut acks: Vec<AckEntry> = Vec::new();
    loop {
        forward(&mut buffer, &hub, &mut acks).await?;
        while !acks.is_empty() {
            send.write_chunk(encode(&Frame::Acks(Acks::take_from(&mut acks))))
                .await?;
        }
        if !fill(&mut recv, &mut buffer).await? {
            send.finish();
            return Ok(());
        }
    }
}

/// Assigns offsets to the buffered batches and queues them for every subscriber.
async fn forward(buffer: &mut BytesMut, hub: &Hub, acks: &mut Vec<AckEntry>) -> anyhow::Result<()> {
    let mut shared = hub.lock().await;
    let mut chunks = Vec::new();
    let mut joined = BytesMut::new();
    while let Some(batch) = take_batch(buffer)? {
        let stamp = Stamp {
            incarnation: INCARNATION,
            base_offset: shared.next,
            ..Stamp::default()
        };
        let batch = IncomingBatch::trust(batch)?.stamp(&stamp);
        let from = batch.base_offset();
        let to = batch.next_offset();
        Deliver::encode_head(from, to, &Selection::All, batch.len(), &mut joined);
        if batch.len() < JOINED_BELOW {
            joined.extend_from_slice(batch.bytes());
        } else {
            chunks.push(joined.split().freeze());
            chunks.push(batch.into_bytes());
        }
        shared.next = to;
        acks.push(Ok(felix_wire::Ack {
            base_offset: from,
            reached: Reached::InMemory,
            duplicate: false,
            ancestor: None,
        }));
    }
    if !joined.is_empty() {
        chunks.push(joined.freeze());
    }
    if chunks.is_empty() {
        return Ok(());
    }
    let chunks: Forwarded = chunks.into();
    for queue in &shared.queues {
        // No await if the queue has capacity: an await would let the writers run, and they would write too little at once.
        if let Err(TrySendError::Full(chunks)) = queue.try_send(chunks.clone()) {
            // The benchmark itself detects a subscriber that has left.
            queue.send(chunks).await.ok();
        }
    }
    Ok(())
}

/// Writes what is queued, all of it at once.
async fn subscriber(mut send: SendStream, subscribe: Subscribe, hub: Hub) -> anyhow::Result<()> {
    let (queue, mut queued) = mpsc::channel(QUEUE);
    let from = {
        let mut shared = hub.lock().await;
        shared.queues.push(queue);
        shared.next
    };
    let subscribed = Frame::Subscribed(Subscribed {
        incarnation: INCARNATION,
        from,
        policy: subscribe.policy.or(Some(SlowPolicy::Block)),
        window: subscribe.window,
        owner: None,
        end: Some(from),
        first_horizon: Offset::ZERO,
        cutoff: Offset::ZERO,
        has_passed_cuts: false,
        append_bound: None,
    });
    send.write_chunk(encode(&subscribed)).await?;
    let mut taken: Vec<Forwarded> = Vec::with_capacity(QUEUE);
    while queued.recv_many(&mut taken, QUEUE).await > 0 {
        let mut chunks: Vec<Bytes> = taken.drain(..).flat_map(|chunks| chunks.to_vec()).collect();
        send.write_all_chunks(&mut chunks).await?;
    }
    Ok(())
}

/// Cuts a publisher's next batch from the buffer, if all of it is there.
fn take_batch(buffer: &mut BytesMut) -> anyhow::Result<Option<BytesMut>> {
    let Some(head) = buffer.first_chunk() else {
        return Ok(None);
    };
    let head = FrameHead::decode(*head, MAX_FRAME_BYTES)?;
    if head.kind != FrameKind::Publish {
        bail!("only batches are taken here");
    }
    let length = FRAME_HEAD_LEN + head.length as usize;
    if buffer.len() < length {
        let missing = length - buffer.len();
        buffer.reserve(missing);
        return Ok(None);
    }
    let mut frame = buffer.split_to(length);
    Ok(Some(frame.split_off(FRAME_HEAD_LEN)))
}

/// The next frame; `None` at the end of the stream.
async fn next(recv: &mut RecvStream, buffer: &mut BytesMut) -> anyhow::Result<Option<Frame>> {
    loop {
        if let Some((kind, body)) = take_frame(buffer, MAX_FRAME_BYTES)? {
            return Ok(Some(Frame::decode(kind, body)?));
        }
        if !fill(recv, buffer).await? {
            return Ok(None);
        }
    }
}

/// Reads what is there; `false` at the end of the stream.
async fn fill(recv: &mut RecvStream, buffer: &mut BytesMut) -> anyhow::Result<bool> {
    if buffer.capacity() - buffer.len() < READ_BUFFER_BYTES / 4 {
        buffer.reserve(READ_BUFFER_BYTES);
    }
    let room = buffer.capacity() - buffer.len();
    Ok(recv.read(buffer.limit(room)).await.context("reading")?.is_some())
}

fn encode(frame: &Frame) -> Bytes {
    let mut bytes = BytesMut::new();
    frame.encode(&mut bytes);
    bytes.freeze()
}
