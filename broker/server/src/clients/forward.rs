//! Forwards a client's QUIC stream, as bytes, to the broker that leads its shard.

mod relay;

use std::{future::poll_fn, sync::Arc, time::Duration};

use bytes::Bytes;
use felix_quic::{ReadError, RecvStream, SendStream, VarInt, WriteError};
use felix_wire::{ErrorCode, FRAME_HEAD_LEN, Frame, FrameHead, MAX_REQUEST_BYTES};
use tokio::time;

use relay::Relay;
pub(crate) use relay::Relays;

use crate::{
    base::{
        limiter::{Limiter, Permit},
        request_error::{RequestError, close_code},
    },
    clients::{
        connections::{Entered, Use},
        context::ClientContext,
        route::OpenRequest,
        turns::Line,
    },
    cluster::shard_leader::ShardLeader,
    peers::protocol::read_exactly,
};

/// Maximum bytes that are copied at once while the memory for forwarding has free capacity.
const PIECE_BYTES: usize = 64 << 10;
/// Maximum bytes that are copied at once otherwise. The QUIC stream's own permit covers them.
const SMALL_PIECE_BYTES: usize = 2 << 10;
/// A publisher whose leader does not read it for this long is parked, as it would be at the leader.
const PARKED_AFTER: Duration = Duration::from_millis(250);
/// Timeout for the last responses to reach the client before its QUIC stream is stopped.
const LAST_ANSWERS: Duration = Duration::from_secs(1);
/// How long a `NotLeader` error is held back. The update that its sender has stepped down comes over another connection.
const NEWS_TIME: Duration = Duration::from_millis(250);

/// The outcome of forwarding a QUIC stream.
pub(crate) enum Passed {
    ToItsEnd,
    /// The leader was gone before it had opened the QUIC stream. The client has noticed nothing, so the next leader can be tried.
    ToFormerLeader,
}

/// Copies both directions until they have ended. `first` is the frame that was read already. If this fails, nothing has been
/// written to the client.
pub(crate) async fn pass_on(
    broker: &ClientContext,
    (client, relays): (&Arc<Entered>, &Relays),
    (mut owner, request): (ShardLeader, &OpenRequest<'_>),
    first: Bytes,
    (to_client, from_client): (&mut SendStream, &mut RecvStream),
) -> Result<Passed, RequestError> {
    let what = format!("shard {} of stream {}", request.shard, request.stream);
    let Some(((_relay, mut to_owner, mut from_owner), answer)) =
        Box::pin(open(relays, &mut owner, &what, first)).await?
    else {
        return Ok(Passed::ToFormerLeader);
    };
    let _counted = (client.begin(request.what), broker.forwarding.streams.enter());
    broker.metrics.cluster.forwarded_streams.inc();
    let pump = Pump {
        broker,
        client,
        memory: &broker.forwarding.memory,
        what: request.what,
    };
    let copying = async {
        let (code, ()) = tokio::join!(pump.run(from_client, &mut to_owner, Towards::Owner), async {
            if let Some(answer) = answer {
                // The pump finds out if the client is gone.
                to_client.write_chunk(answer).await.ok();
            }
            let code = pump.run(&mut from_owner, to_client, Towards::Client).await;
            from_owner.stop(code);
        });
        // A client whose QUIC stream is stopped reads no further responses, so they have to arrive first.
        time::timeout(LAST_ANSWERS, to_client.stopped()).await.ok();
        code
    };
    let code = tokio::select! {
        biased;
        code = copying => code,
        // The former leader may never send anything again.
        () = owner.deposed() => {
            let code = close_code(ErrorCode::NotLeader);
            to_owner.reset(code);
            to_client.reset(code);
            code
        }
    };
    from_client.stop(code);
    Ok(Passed::ToItsEnd)
}

type Upstream = (Arc<Relay>, SendStream, RecvStream);

/// Opens the QUIC stream at the leader. For an elected leader it also reads the response, and returns `None` if that leader is gone
/// first.
async fn open(
    relays: &Relays,
    owner: &mut ShardLeader,
    what: &str,
    first: Bytes,
) -> Result<Option<(Upstream, Option<Bytes>)>, RequestError> {
    let key = owner.broker;
    if !owner.is_elected() {
        return Ok(Some((relays.open(key, what, first).await?, None)));
    }
    let attempt = async {
        let (relay, send, mut recv) = relays.open(key, what, first).await?;
        let answer = read_answer(&mut recv)
            .await
            .map_err(|error| match error.downcast_ref() {
                Some(ReadError::Reset(code)) if *code == close_code(ErrorCode::Overloaded) => {
                    relay::takes_no_stream(what)
                }
                Some(_) | None => relays.cluster.unreachable_error(key, what),
            })??;
        Ok(Some(((relay, send, recv), Some(answer))))
    };
    let outcome: Result<_, RequestError> = tokio::select! {
        outcome = attempt => outcome,
        () = owner.deposed() => return Ok(None),
    };
    match outcome {
        Err(refused) if refused.refusal.code == ErrorCode::NotLeader => {
            time::timeout(NEWS_TIME, owner.gone())
                .await
                .map(|()| None)
                .map_err(|_| refused)
        }
        other => other,
    }
}

/// Reads the bytes of a leader's first frame. If that frame is a `NotLeader` error, it returns the error instead.
async fn read_answer(recv: &mut RecvStream) -> anyhow::Result<Result<Bytes, RequestError>> {
    let mut bytes = read_exactly(recv, FRAME_HEAD_LEN).await?;
    let head = FrameHead::decode(bytes[..].try_into()?, MAX_REQUEST_BYTES)?;
    bytes.extend(read_exactly(recv, head.length as usize).await?);
    let bytes = Bytes::from(bytes);
    if let Ok(Frame::Error(error)) = Frame::decode(head.kind, bytes.slice(FRAME_HEAD_LEN..))
        && error.code == ErrorCode::NotLeader
    {
        return Ok(Err(RequestError::new(error.code, error.message)));
    }
    Ok(Ok(bytes))
}

#[derive(Clone, Copy)]
enum Towards {
    Owner,
    Client,
}

struct Pump<'a> {
    broker: &'a ClientContext,
    client: &'a Arc<Entered>,
    memory: &'a Limiter,
    what: Use,
}

impl Pump<'_> {
    /// Copies one direction, ends `to` as `from` has ended, and returns the code with which `from` is to be stopped.
    async fn run(&self, from: &mut RecvStream, to: &mut SendStream, towards: Towards) -> VarInt {
        let lost = close_code(ErrorCode::NotLeader);
        let code = loop {
            let read = tokio::select! {
                biased;
                read = self.read(from) => read,
                // Only a write returns the code with which the stream was stopped.
                () = to.stopped() => break if let Err(WriteError::Stopped(code)) = to.write_chunks(&mut []).await { code } else { lost },
            };
            let (piece, _memory) = match read {
                Ok(Some(read)) => read,
                Ok(None) => {
                    to.finish();
                    return VarInt::default();
                }
                Err(ReadError::Reset(code)) => break code,
                Err(ReadError::ConnectionLost(_)) => break lost,
            };
            self.broker
                .metrics
                .cluster
                .forwarded_bytes
                .inc_by(piece.len() as u64);
            let written = match towards {
                Towards::Owner => self.write_to_owner(to, piece).await,
                Towards::Client => {
                    self.client
                        .turns()
                        .write(to, &mut [piece], Line::Usual, drop)
                        .await
                }
            };
            match written {
                Ok(()) => tokio::task::consume_budget().await,
                Err(WriteError::Stopped(code)) => break code,
                Err(WriteError::ConnectionLost(_) | WriteError::ClosedStream) => break lost,
            }
        };
        // The stream may be in the middle of a frame, so it is reset and not finished.
        to.reset(code);
        code
    }

    /// Reads what has arrived into a new buffer, because a chunk of QUIC keeps a whole receive buffer in memory. While it waits, it
    /// holds no memory.
    async fn read(&self, from: &mut RecvStream) -> Result<Option<(Bytes, Option<Permit>)>, ReadError> {
        poll_fn(|cx| {
            let is_roomy = self.memory.count() < self.memory.limit() / 4 * 3;
            let memory = is_roomy.then(|| self.memory.enter_many(PIECE_BYTES)).flatten();
            let mut wanted = if memory.is_some() {
                PIECE_BYTES
            } else {
                SMALL_PIECE_BYTES
            };
            let mut chunks = Vec::new();
            let read = from.poll_read(cx, wanted, |chunk| {
                wanted -= chunk.len();
                chunks.push(chunk);
                wanted
            });
            read.map_ok(|read| {
                read.map(|bytes| {
                    (
                        chunks.concat().into(),
                        memory.map(|memory| memory.shrunk_to(bytes)),
                    )
                })
            })
        })
        .await
    }

    /// Writes to the leader. Fails if waiting for it would block the subscriptions of the client's connection.
    async fn write_to_owner(&self, to: &mut SendStream, piece: Bytes) -> Result<(), WriteError> {
        self.client.read(piece.len() as u64);
        let in_the_way = async {
            loop {
                time::sleep(PARKED_AFTER).await;
                match self.client.park() {
                    Some(_parked) => std::future::pending().await,
                    None if self.client.is_cut_off() => return,
                    None => {}
                }
            }
        };
        tokio::select! {
            biased;
            written = to.write_chunk(piece) => written,
            () = in_the_way, if self.what == Use::Publish => Err(WriteError::Stopped(close_code(ErrorCode::Overloaded))),
        }
    }
}
