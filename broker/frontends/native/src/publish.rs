//! Serves one publisher: reads a batch when there is memory for it, copies it once, gives it to the shard, and sends the acks in
//! the order of the batches. There is no queue between reading a batch and the ring.

mod acks;
mod conditions;
mod growth;
mod lease;
mod pacing;
mod reading;
mod replies;
mod shared;
mod throttling;
mod validation;

use std::{
    ops::RangeInclusive,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::BytesMut;
use felix_broker_service::{
    BrokerContext, Ended, Phase, RequestError,
    access::{Action, Detail, Grant, Session},
    close_code,
    memory::Permit,
    publish::{Added, BeyondRetention, ShardPublisher, Undecided, Unfit, max_batch_bytes},
};
use felix_quic::SendStream;
use felix_wire::{
    AckEntry, Compression, ErrorCode, Frame, HEADER_LEN, Incarnation, OpenPublish, PublishOpened, Refusal,
    Version,
};
use tokio::time;

use crate::{
    connections::ConnectionState,
    frames::{ClientStream, FrameReader},
    open::{Caller, Opened, open_shard},
    refusal::{encode, refuse, write_frame},
};
use acks::{PendingAcks, Sent};
use conditions::Waiting;
use lease::Lease;
use pacing::Pacing;
use reading::{Incoming, Read};
use replies::Requests;
use throttling::RateWaits;

pub(super) use reading::read_body;
pub(super) use shared::serve as serve_shared;

/// When the broker stops, it still accepts batches for this long, because some are under way.
const SHUTDOWN_GRACE: Duration = Duration::from_millis(100);
/// Timeout for the last acks to arrive when the broker stops, in round trips. It allows some retransmissions on a lossy path, whose
/// pauses double.
const LAST_ACKS_ROUND_TRIPS: u32 = 64;
/// The bounds of that timeout. A client that has vanished delays the stop by the whole timeout.
const LAST_ACKS_TIMEOUT: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(10);

/// How a publisher's QUIC stream ends: as its client wanted, or with an error.
type Ending = Result<(), RequestError>;

/// Serves a publisher until its QUIC stream ends. With a `reply_timeout` it is a requester.
pub(crate) async fn serve(
    context: Arc<BrokerContext>,
    caller: Caller,
    open: OpenPublish,
    reply_timeout: Option<Duration>,
    mut stream: ClientStream,
    permit: Permit,
) {
    let (lease, taken) = Lease::begin(&context, permit);
    tokio::select! {
        biased;
        _ = taken => {}
        () = open_and_serve(&context, caller, open, reply_timeout, &mut stream, &lease) => return,
    }
    // An error frame might wait for flow control, and the task has no permit any more.
    let code = close_code(ErrorCode::Overloaded);
    stream.send.reset(code);
    stream.reader.stream().stop(code);
    context.metrics().closed_idle_publishers.inc();
}

async fn open_and_serve(
    context: &Arc<BrokerContext>,
    caller: Caller,
    open: OpenPublish,
    reply_timeout: Option<Duration>,
    ClientStream { send, reader }: &mut ClientStream,
    lease: &Arc<Lease>,
) {
    let opened = open_for_publisher(context, &caller, &open, reply_timeout.is_some()).await;
    let Opened {
        stream,
        shard,
        role_guard: _role_guard,
        grant,
    } = match opened {
        Ok(opened) => opened,
        Err(refused) => {
            context.metrics().observe_refused(refused.refusal.code);
            return refuse(context, send, reader.stream(), refused).await;
        }
    };
    let incarnation = shard.incarnation();
    let (mut publisher, _permit) =
        match ShardPublisher::open(context, stream, shard, &open, caller.connection.lane.index) {
            Ok((inner, permit)) => (Publisher::new(inner, &open, caller, Arc::clone(lease)), permit),
            Err(refused) => return refuse(context, send, reader.stream(), refused).await,
        };
    if let Some(timeout) = reply_timeout {
        publisher.expect_replies(open.producer, timeout);
        grant.show(Detail::Requester);
    }
    let unsealed = tokio::select! {
        biased;
        unsealed = publisher.inner.unsealed() => unsealed.map_err(RequestError::from),
        () = context.stopping().reached(Phase::Leaving) => Err(RequestError::stopping()),
        _ = send.stopped() => return,
    };
    if let Err(refused) = unsealed {
        return refuse(context, send, reader.stream(), refused).await;
    }
    let opened = publisher.opened_frame(incarnation);
    // The limit comes first, so that the client knows it before it takes a record.
    if let Some(limit) = publisher.take_changed_limit()
        && !write_frame(context, send, &limit).await
    {
        return;
    }
    if !write_frame(context, send, &opened).await {
        return;
    }
    let served = tokio::select! {
        biased;
        served = publisher.serve(send, reader, grant) => served,
        Some(never) = publisher.follow_pauses() => match never {},
    };
    let is_revoked = served.as_ref().is_err_and(|refused| {
        matches!(
            refused.refusal.code,
            ErrorCode::Forbidden | ErrorCode::ShardsGrown
        )
    });
    // The publisher leaves the shard before its client sees the end of the QUIC stream.
    drop(publisher);
    match served {
        Ok(()) => {
            send.finish();
        }
        // The client's half is not stopped, because a client that is stopped reads no further acks.
        Err(refused) if is_revoked || refused.refusal.code == ErrorCode::ShuttingDown => {
            if write_frame(context, send, &refused.frame()).await {
                send.finish();
            }
        }
        Err(refused) => refuse(context, send, reader.stream(), refused).await,
    }
    if is_revoked || context.stopping().has_reached(Phase::Leaving) {
        until_acks_have_arrived(send).await;
    }
    if is_revoked {
        // With this code a client still reads its last acks, however late they come.
        reader.stream().stop(close_code(ErrorCode::Forbidden));
    }
}

/// The last acks have to arrive before the QUIC stream is dropped, which stops the client, and before the connection is closed, because
/// QUIC retransmits nothing after that.
async fn until_acks_have_arrived(send: &mut SendStream) {
    let round_trips = send.connection().stats().path.rtt * LAST_ACKS_ROUND_TRIPS;
    let timeout = round_trips.clamp(*LAST_ACKS_TIMEOUT.start(), *LAST_ACKS_TIMEOUT.end());
    time::timeout(timeout, send.stopped()).await.ok();
}

async fn open_for_publisher(
    context: &BrokerContext,
    caller: &Caller,
    open: &OpenPublish,
    is_requester: bool,
) -> Result<Opened, RequestError> {
    let opened = open_shard(
        context,
        caller,
        &open.stream,
        open.shard,
        open.shards,
        Action::Publish,
    )
    .await?;
    // Boxed, so that its state is freed once the publisher is open.
    Box::pin(ShardPublisher::until_ready(
        context,
        &opened.stream,
        &opened.shard,
        open,
        is_requester,
    ))
    .await?;
    Ok(opened)
}

/// A publisher on one shard, with the state of its QUIC stream.
struct Publisher {
    inner: ShardPublisher,
    connection: Arc<ConnectionState>,
    session: Arc<Session>,
    lease: Arc<Lease>,
    max_batch_bytes: usize,
    max_record_bytes: usize,
    /// See [`OpenPublish::shards`].
    shards: u32,
    /// The retention of jobs that the client was told.
    retention: Option<Duration>,
    /// The compression that the client was told.
    compression: Option<Compression>,
    /// Whether a part of a batch has been read. The batch holds memory, or waits for some.
    begun: AtomicBool,
    rate_waits: RateWaits,
    pacing: Pacing,
    /// Set for a requester.
    requests: Option<Box<Requests>>,
}

impl Publisher {
    /// The stream's spec is read after the publisher is registered, so that it is woken for every change that it has not seen.
    fn new(
        inner: ShardPublisher,
        open: &OpenPublish,
        Caller {
            connection, session, ..
        }: Caller,
        lease: Arc<Lease>,
    ) -> Self {
        inner.wake_with(connection.wake_group());
        let context = inner.context();
        let stream = inner.stream();
        let max_batch_bytes = max_batch_bytes(context, stream);
        Self {
            connection,
            session,
            lease,
            max_batch_bytes,
            max_record_bytes: context.max_record_bytes().min(max_batch_bytes - HEADER_LEN),
            shards: open.shards,
            retention: stream.job_retention(),
            compression: stream.compression(),
            inner,
            begun: AtomicBool::new(false),
            rate_waits: RateWaits::default(),
            pacing: Pacing::default(),
            requests: None,
        }
    }

    fn opened_frame(&self, incarnation: Incarnation) -> Frame {
        Frame::PublishOpened(PublishOpened {
            incarnation,
            max_batch_bytes: u32::try_from(self.max_batch_bytes).unwrap_or(u32::MAX),
            max_record_bytes: u32::try_from(self.max_record_bytes).unwrap_or(u32::MAX),
            owner: self.inner.context().as_owner(),
            knows_ids: true,
            deduplication_window: self.inner.stream().spec().deduplication_window.unwrap_or(0),
            retention_seconds: self.retention.map_or(0, |age| age.as_secs()),
            compression: self.compression,
            is_compacted: self.inner.stream().is_compacted(),
            knows_conditions: true,
        })
    }

    /// Serves the QUIC stream until it ends and all its batches are acknowledged or refused.
    async fn serve(&self, send: &mut SendStream, reader: &mut FrameReader, grant: Grant) -> Ending {
        let mut pending = PendingAcks::new();
        let ending = self.take_batches(send, reader, &mut pending, grant).await?;
        self.flush_acks(send, &mut pending).await?;
        if self.refuses_requests() {
            Box::pin(self.write_replies(send, &mut pending)).await?;
        }
        ending.map_err(|mut refused| {
            growth::explain_end(self.inner.stream(), &mut refused.refusal);
            refused
        })
    }

    /// Reads batches and sends their acks; neither waits for the other. Returns how the QUIC stream is to end, or fails if no ack
    /// can be written any more.
    async fn take_batches(
        &self,
        send: &mut SendStream,
        reader: &mut FrameReader,
        pending: &mut PendingAcks,
        mut grant: Grant,
    ) -> Result<Ending, RequestError> {
        let leaving = async {
            self.inner.context().stopping().reached(Phase::Leaving).await;
            time::sleep(SHUTDOWN_GRACE).await;
            Box::pin(self.replies_have_come()).await;
        };
        let woken = self.inner.woken();
        // These futures are made once for the QUIC stream, not for each batch.
        tokio::pin!(leaving, woken);
        let mut next_notice = None;
        loop {
            let incoming = {
                let next = self.next(reader);
                tokio::pin!(next);
                loop {
                    if pending.expected_acks() == 0 && !pending.are_gathered() {
                        self.lease.record_answered();
                    }
                    tokio::select! {
                        biased;
                        refused = grant.revoked() => break Err(refused),
                        () = &mut leaving => break Err(RequestError::stopping()),
                        incoming = &mut next, if pending.may_read_more() => break incoming,
                        () = &mut woken => {
                            woken.set(self.inner.woken());
                            self.handle_wake_up(send, pending).await?;
                            if let Some(refused) = self.reason_to_reopen() {
                                break Err(refused);
                            }
                        }
                        () = self.throttling_is_due(&mut next_notice) => {
                            Box::pin(self.update_throttling(send, &mut next_notice)).await?;
                        }
                        // Nothing more can be read at once, so the gathered acks are sent in one frame.
                        () = pending.are_due(), if pending.are_gathered() => self.write(send, pending).await?,
                    }
                }
            };
            self.begun.store(false, Relaxed);
            self.lease.end_frame();
            match incoming {
                Ok(Some(Read::Notice(notice))) => Box::pin(self.write_notice(send, pending, notice)).await?,
                Ok(Some(Read::Incoming(incoming))) => {
                    let undecided = tokio::select! {
                        biased;
                        undecided = self.take(incoming, pending) => undecided,
                        // This is polled only while the batch is unpacked or waits for capacity, so the shard has not accepted it.
                        refused = grant.revoked() => return Ok(Err(refused)),
                    };
                    if let Some(waiting) = undecided
                        && let Err(refused) =
                            Box::pin(self.decide(waiting, send, pending, &mut grant, woken.as_mut())).await?
                    {
                        return Ok(Err(refused));
                    }
                }
                Ok(None) if self.requests.is_some() => {
                    return Box::pin(self.write_last_replies(send, pending, &mut grant)).await;
                }
                Ok(None) => return Ok(Ok(())),
                Err(refused) => return Ok(Err(refused)),
            }
            if let Err(ended) = self.inner.check_served() {
                return Ok(Err(ended.into()));
            }
            tokio::task::consume_budget().await;
        }
    }

    /// Takes the acks from the mailbox, and writes replies and a changed rate limit. The writes are boxed, so that the tasks of other
    /// publishers stay small.
    async fn handle_wake_up(
        &self,
        send: &mut SendStream,
        pending: &mut PendingAcks,
    ) -> Result<(), RequestError> {
        self.empty_mailbox(pending);
        if self.requests.is_some() {
            Box::pin(self.write_replies(send, pending)).await?;
        }
        if let Some(limit) = self.take_changed_limit().as_ref().map(encode) {
            Box::pin(self.write_chunk(send, limit)).await?;
        }
        Ok(())
    }

    /// Why the client has to open the publisher again, if it has to. It then learns what has changed, and sends its unacknowledged
    /// batches again.
    fn reason_to_reopen(&self) -> Option<RequestError> {
        // If the incarnation has ended while a batch is arriving, that batch gets the refusal itself.
        if let Err(ended) = self.inner.check_served()
            && (ended == Ended::Term || !self.begun.load(Relaxed))
        {
            return Some(ended.into());
        }
        let context = self.inner.context();
        let stream = self.inner.stream();
        let stores_otherwise =
            stream.job_retention() != self.retention || stream.compression() != self.compression;
        // A requester would lose the replies that it waits for. Its requests stay plain, and are answered or given up soon.
        let is_other = max_batch_bytes(context, stream) != self.max_batch_bytes
            || (stores_otherwise && self.requests.is_none());
        is_other.then(|| {
            RequestError::new(
                ErrorCode::StreamEnded,
                "the largest batch, the retention or the compression has changed",
            )
        })
    }

    /// Gives a batch to the shard, which acknowledges or refuses it, now or later. It is returned if its condition needs a search.
    async fn take(&self, incoming: Incoming, pending: &mut PendingAcks) -> Option<Waiting> {
        let sent = match incoming {
            Incoming::Batch {
                bytes,
                condition,
                permit,
                read_at,
            } => {
                let added = match self.store(bytes, condition, &mut pending.gathered).await {
                    Ok(added) => added,
                    Err(undecided) => {
                        return Some(Waiting {
                            undecided,
                            permit,
                            read_at,
                        });
                    }
                };
                drop(permit);
                Sent {
                    read_at: Some(read_at),
                    added,
                }
            }
            Incoming::Refused(header, refusal) => {
                self.inner.refuse(header.as_ref(), refusal, &mut pending.gathered);
                Sent::default()
            }
        };
        pending.expect(sent, &self.inner);
        if pending.waits_for_reply() {
            // The ack's time is counted now, because the wait for the responder would make the broker look slow.
            self.observe_ack_time(pending);
        }
        None
    }

    /// Validates a batch and offers it to the shard until that has decided.
    async fn store(
        &self,
        bytes: BytesMut,
        condition: Option<Box<Version>>,
        out: &mut Vec<AckEntry>,
    ) -> Result<Added, Box<Undecided>> {
        let batch = match self.validate(bytes, condition).await {
            Ok(batch) => batch,
            Err((header, refusal)) => {
                self.inner.refuse(header.as_ref(), refusal, out);
                return Ok(Added::default());
            }
        };
        let refusal = match self.inner.check(&batch, batch.needed_until()) {
            Err(Unfit::LacksKey) => {
                self.inner.refuse(None, ErrorCode::KeyRequired.into(), out);
                return Ok(Added::default());
            }
            _ if self.refuses_requests() => Some(ErrorCode::ShuttingDown.into()),
            Err(Unfit::BeyondRetention(error)) => Some(self.beyond_retention(&error)),
            Ok(()) => None,
        };
        // An earlier attempt may have stored the batch before these reasons arose. The shard then acknowledges it instead.
        if let Some(refusal) = refusal {
            self.inner.refuse(Some(batch.header()), refusal, out);
            return Ok(Added::default());
        }
        self.inner.offer(batch, self.shards, out).await
    }

    /// Logs the reason, because a refusal has no message.
    fn beyond_retention(&self, error: &BeyondRetention) -> Refusal {
        let code = ErrorCode::BeyondRetention;
        let stream = self.inner.stream().name();
        let message = format_args!(
            "a batch for stream {stream} is refused with {:#06x}: {error}",
            code.to_wire()
        );
        self.inner.context().warn(code.name(), message);
        Refusal {
            code,
            detail: error.seconds,
        }
    }
}
