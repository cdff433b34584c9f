//! Forwards a client's QUIC stream, as bytes, to the broker that leads its shard.

mod boundaries;
mod redirect;
mod relay;

use std::{future::poll_fn, sync::Arc, time::Duration};

use bytes::Bytes;
use felix_broker_service::{
    BrokerContext, Phase, RequestError, close_code,
    memory::{Permit, Pool, shares},
    metrics::Limit,
    routing::{ShardLeader, read_exactly},
};
use felix_quic::{FrameClass, ReadError, RecvStream, SendStream, VarInt, WriteError};
use felix_wire::{ErrorCode, FRAME_HEAD_LEN, Frame, FrameHead, MAX_REQUEST_BYTES};
use tokio::time;

use crate::{
    connections::{ConnectionState, Role},
    route::OpenRequest,
};
use boundaries::Boundaries;
use redirect::redirect;
use relay::Relay;

pub(crate) use relay::Relays;

/// Maximum bytes that are copied at once while the memory for forwarding has free capacity.
const PIECE_BYTES: usize = 64 << 10;
/// Maximum bytes that are copied at once otherwise. The QUIC stream's own permit covers them.
const SMALL_PIECE_BYTES: usize = 2 << 10;
/// A publisher whose leader does not read it for this long is parked, as it would be at the leader.
const PARKED_AFTER: Duration = Duration::from_millis(250);
/// If a piece waits this long for the client, deliveries may have filled the relay's window.
const SLOW_WRITE: Duration = Duration::from_millis(20);
/// Timeout for the last responses to reach the client before its QUIC stream is stopped.
const LAST_RESPONSES_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a `NotLeader` error is held back. The update that its sender has stepped down comes over another connection.
const STEP_DOWN_DELAY: Duration = Duration::from_millis(250);

/// The outcome of forwarding a QUIC stream.
pub(crate) enum Forwarded {
    Completed,
    /// The leader was gone before it had opened the QUIC stream. The client has noticed nothing, so the next leader can be tried.
    LeaderLost,
}

/// The request with which a client has opened a QUIC stream, and the way to the leader that serves it.
pub(crate) struct ForwardRequest<'a> {
    pub(crate) relays: &'a Relays,
    pub(crate) leader: ShardLeader,
    pub(crate) request: &'a OpenRequest<'a>,
    /// The request's frame, which was read already.
    pub(crate) first: Bytes,
}

/// Copies both directions until they have ended. If this fails, nothing has been written to the client.
pub(crate) async fn forward_stream(
    context: &BrokerContext,
    client: &Arc<ConnectionState>,
    forward: ForwardRequest<'_>,
    to_client: &mut SendStream,
    from_client: &mut RecvStream,
) -> Result<Forwarded, RequestError> {
    let ForwardRequest {
        relays,
        mut leader,
        request,
        first,
    } = forward;
    let what = format!("shard {} of stream {}", request.shard, request.stream);
    let opening = Box::pin(async {
        match open(relays, &mut leader, &what, first).await {
            Err(refused) if refused.refusal.code == ErrorCode::Overloaded => {
                context.limits().record_refusal(Limit::Forwarding);
                Err(redirect(relays, &leader, request.stream, &what, &refused.message).await)
            }
            opened => opened,
        }
    });
    let Some(((relay, mut to_leader, mut from_leader), response)) = opening.await? else {
        return Ok(Forwarded::LeaderLost);
    };
    let _role_guard = client.begin(request.role);
    let _counted = context.forwarding().streams.try_acquire();
    // Replies can come only on this QUIC stream, so a broker that stops waits for its end. All other roles resume elsewhere.
    let is_requester = request.is_requester;
    let _task = is_requester.then(|| context.stopping().publisher_tasks.token());
    context.metrics().observe_forwarded_stream();
    let pump = Pump {
        context,
        client,
        relay: &relay,
        memory: &context.forwarding().memory,
        role: request.role,
        is_requester,
    };
    let copying = async {
        let (code, ()) = tokio::join!(pump.run(from_client, &mut to_leader, Towards::Leader), async {
            if let Some(response) = response {
                // The pump finds out if the client is gone.
                to_client.write_chunk(response).await.ok();
            }
            let code = pump.run(&mut from_leader, to_client, Towards::Client).await;
            from_leader.stop(code);
        });
        // A client whose QUIC stream is stopped reads no further responses, so they have to arrive first.
        time::timeout(LAST_RESPONSES_TIMEOUT, to_client.stopped())
            .await
            .ok();
        code
    };
    let code = tokio::select! {
        biased;
        code = copying => code,
        // The former leader may never send anything again.
        () = leader.deposed() => {
            let code = close_code(ErrorCode::NotLeader);
            to_leader.reset(code);
            to_client.reset(code);
            code
        }
    };
    from_client.stop(code);
    Ok(Forwarded::Completed)
}

type Upstream = (Arc<Relay>, SendStream, RecvStream);

/// Opens the QUIC stream at the leader; see [`Relays::open`]. For an elected leader it also reads the response, and returns `None` if
/// that leader is gone first.
async fn open(
    relays: &Relays,
    leader: &mut ShardLeader,
    what: &str,
    first: Bytes,
) -> Result<Option<(Upstream, Option<Bytes>)>, RequestError> {
    let node_id = leader.broker;
    if !leader.is_elected() {
        return Ok(Some((relays.open(node_id, what, first).await?, None)));
    }
    let attempt = async {
        let (relay, send, mut recv) = relays.open(node_id, what, first).await?;
        let response = read_response(&mut recv)
            .await
            .map_err(|error| match error.downcast_ref() {
                Some(ReadError::Reset(code)) if *code == close_code(ErrorCode::Overloaded) => {
                    relay::takes_no_stream(what)
                }
                Some(_) | None => relays.cluster.unreachable_error(node_id, what),
            })??;
        Ok(Some(((relay, send, recv), Some(response))))
    };
    let outcome: Result<_, RequestError> = tokio::select! {
        outcome = attempt => outcome,
        () = leader.deposed() => return Ok(None),
    };
    match outcome {
        Err(refused) if refused.refusal.code == ErrorCode::NotLeader => {
            time::timeout(STEP_DOWN_DELAY, leader.gone())
                .await
                .map(|()| None)
                .map_err(|_| refused)
        }
        other => other,
    }
}

/// Reads the bytes of a leader's first frame. If that frame is a `NotLeader` error, it returns the error instead.
async fn read_response(recv: &mut RecvStream) -> anyhow::Result<Result<Bytes, RequestError>> {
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
    Leader,
    Client,
}

struct Pump<'a> {
    context: &'a BrokerContext,
    client: &'a Arc<ConnectionState>,
    relay: &'a Relay,
    memory: &'a Pool,
    role: Role,
    is_requester: bool,
}

impl Pump<'_> {
    /// Copies one direction, ends `to` as `from` has ended, and returns the code with which `from` is to be stopped.
    async fn run(&self, from: &mut RecvStream, to: &mut SendStream, towards: Towards) -> VarInt {
        let lost = close_code(ErrorCode::NotLeader);
        let mut requests =
            (self.is_requester && matches!(towards, Towards::Leader)).then(Boundaries::default);
        let code = loop {
            let may_end = requests.as_ref().is_some_and(Boundaries::is_between_frames);
            let read = tokio::select! {
                biased;
                // The leader sends the outstanding replies and ends the QUIC stream. The client then sends the other requests again.
                () = async { self.context.stopping().reached(Phase::Leaving).await }, if may_end => Ok(None),
                read = self.read(from) => read,
                // Only a write returns the code with which the stream was stopped.
                () = to.stopped() => break if let Err(WriteError::Stopped(code)) = to.write_all_chunks(&mut []).await { code } else { lost },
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
            if let Some(requests) = &mut requests {
                requests.pass(&piece);
            }
            self.context.metrics().observe_forwarded_bytes(piece.len() as u64);
            let written = match towards {
                Towards::Leader => self.write_to_leader(to, piece).await,
                Towards::Client => self.write_to_client(to, piece).await,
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
            let has_capacity = self.memory.count() < shares::LARGE_PIECES.of_usize(self.memory.limit());
            let memory = has_capacity
                .then(|| self.memory.try_acquire_many(PIECE_BYTES))
                .flatten();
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
                        memory.map(|mut memory| {
                            memory.shrink_to(bytes);
                            memory
                        }),
                    )
                })
            })
        })
        .await
    }

    async fn write_to_client(&self, to: &mut SendStream, piece: Bytes) -> Result<(), WriteError> {
        let class = match self.role {
            Role::Publish => FrameClass::Urgent,
            Role::Subscribe => FrameClass::Interleaved,
        };
        let began = time::Instant::now();
        let on_progress = |bytes| {
            if began.elapsed() >= SLOW_WRITE {
                self.relay.advance_credit(bytes);
            }
        };
        self.client.write(to, &mut [piece], class, on_progress).await
    }

    /// Writes to the leader. Fails if waiting for it would block the subscriptions of the client's connection.
    async fn write_to_leader(&self, to: &mut SendStream, piece: Bytes) -> Result<(), WriteError> {
        self.client.read(piece.len() as u64);
        let class = match self.role {
            Role::Publish => FrameClass::Interleaved,
            Role::Subscribe => FrameClass::Urgent,
        };
        let mut chunks = [piece];
        let blocks_subscriptions = async {
            loop {
                time::sleep(PARKED_AFTER).await;
                match self.client.park() {
                    Some(_parked) => std::future::pending().await,
                    None if self.client.starves_others() => return,
                    None => {}
                }
            }
        };
        tokio::select! {
            biased;
            written = to.write_chunks(&mut chunks, class, drop) => written,
            () = blocks_subscriptions, if self.role == Role::Publish => Err(WriteError::Stopped(close_code(ErrorCode::Overloaded))),
        }
    }
}
