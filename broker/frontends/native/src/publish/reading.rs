//! Reads a publisher's next batch, after waiting for the rate limit, for backpressure to end and for a memory permit.

use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use backon::{BackoffBuilder, ExponentialBuilder};
use bytes::BytesMut;
use felix_broker_service::{
    RequestError,
    memory::Permit,
    publish::Charge,
    sockets::{BATCH_CHECK, BATCH_TIMEOUT, BatchTimeout, StallTimeout},
};
use felix_core::Admission;
use felix_wire::{
    BatchHeader, ErrorCode, Frame, FrameHead, FrameKind, HEADER_LEN, MAX_REQUEST_BYTES, Refusal, Version,
};
use tokio::time;

use super::{Publisher, pacing::Notice};
use crate::{
    connections::ConnectionState,
    frames::{FrameError, FrameReader},
};

/// While other publishers of the same connection wait for memory, a batch is abandoned if nothing of it arrives for this long. What
/// the others have sent may fill the connection's window, so that the rest of the batch cannot come. A slow rate is no reason here,
/// because it may be that of the connection.
const BATCH_STOPPED: Duration = Duration::from_secs(2);
/// The timeout of a batch that is skipped begins again after this many bytes.
const SKIPPED_AT_ONCE: usize = 16 << 10;
/// A publisher that has waited for this long is parked: its connection gets a larger receive window for what the publisher has
/// sent.
const PARKED_AFTER: Duration = Duration::from_millis(50);
/// The pauses between attempts to park a publisher.
const PARKING_RETRIES: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(BATCH_CHECK)
    .with_max_delay(Duration::from_secs(BATCH_TIMEOUT.as_secs() / 4))
    .without_max_times();

/// A batch as it was read.
pub(super) enum Incoming {
    Batch {
        bytes: BytesMut,
        /// It is boxed so that the tasks of other publishers stay small.
        condition: Option<Box<Version>>,
        permit: Permit,
        read_at: u64,
    },
    /// The batch was skipped. It gets this refusal, unless an earlier attempt has stored it.
    Refused(Option<BatchHeader>, Refusal),
}

/// What the reading of the QUIC stream has yielded.
pub(super) enum Read {
    Incoming(Incoming),
    Notice(Notice),
}

impl Publisher {
    /// The next batch or notice; `None` when the client has ended the QUIC stream. The futures for the rate limit are boxed, so that
    /// the tasks of other publishers stay small.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "every other frame is equally out of place"
    )]
    pub(super) async fn next(&self, reader: &mut FrameReader) -> Result<Option<Read>, RequestError> {
        loop {
            let head = match reader.head().await {
                Ok(head) => head,
                Err(FrameError::End) => return Ok(None),
                Err(error @ (FrameError::Cut | FrameError::Read(_) | FrameError::Decode(_))) => {
                    return Err(error.into());
                }
            };
            self.lease.begin_frame();
            let (head, condition) = if head.kind == FrameKind::Condition {
                Box::pin(read_condition(reader, head)).await?
            } else {
                (head, None)
            };
            match head.kind {
                FrameKind::Publish if self.pacing.is_skipping() => {
                    skip_batch(reader, head.length as usize).await?;
                    tokio::task::consume_budget().await;
                }
                FrameKind::Publish => {
                    return self.read_batch(reader, head.length, condition).await.map(Some);
                }
                FrameKind::Reserve => {
                    let notice = Box::pin(self.reserve(reader, head)).await?;
                    return Ok(Some(Read::Notice(notice)));
                }
                kind => {
                    let message = format!("a {kind:?} frame has no place on a publisher's stream");
                    return Err(RequestError::new(ErrorCode::ProtocolViolation, message));
                }
            }
        }
    }

    /// Reads or skips the batch of `bytes` bytes whose frame head was read.
    async fn read_batch(
        &self,
        reader: &mut FrameReader,
        bytes: u32,
        condition: Option<Box<Version>>,
    ) -> Result<Read, RequestError> {
        self.begun.store(true, Relaxed);
        let length = bytes as usize;
        if length > self.max_batch_bytes {
            let detail = self.max_batch_bytes as u64;
            let code = ErrorCode::BatchTooLarge;
            return refuse_batch(reader, length, Refusal { code, detail }).await;
        }
        let admission = match self.inner.charge(bytes) {
            Charge::Charged(admission) => admission,
            Charge::Shed(limited) => {
                let code = ErrorCode::RateLimited;
                let detail = limited.bytes_per_second;
                return refuse_batch(reader, length, Refusal { code, detail }).await;
            }
            Charge::Throttled(limited) => {
                self.pacing.begin_skipping();
                skip_batch(reader, length).await?;
                return Ok(Read::Notice(Notice::Skipped(limited)));
            }
        };
        let Some(permit) = self.admit(bytes, admission).await? else {
            return refuse_batch(reader, length, ErrorCode::Overloaded.into()).await;
        };
        let bytes = read_body(&self.connection, reader, length, |_| {}).await?;
        Ok(Read::Incoming(Incoming::Batch {
            bytes,
            condition,
            permit,
            read_at: self.inner.context().clock().now().0,
        }))
    }

    /// Waits until subscriptions, the log and the memory budget admit a batch. Meanwhile the publisher holds no memory. Returns
    /// `None` if memory is full and the stream then refuses batches. Fails if waiting would block other QUIC streams of the
    /// connection. `admission` is what the shard has just said.
    async fn admit(&self, length: u32, admission: Admission) -> Result<Option<Permit>, RequestError> {
        if !self.inner.context().memory().is_full()
            && admission == Admission::Open
            && let Some(permit) = self.connection.in_flight().try_acquire_many(length as usize)
        {
            return Ok(Some(permit));
        }
        let is_admitted = AtomicBool::new(false);
        let waiting = self.wait_for_admission(length, &is_admitted);
        tokio::pin!(waiting);
        if let Ok(permit) = time::timeout(PARKED_AFTER, &mut waiting).await {
            return Ok(permit);
        }
        // Parking permits come free as other publishers continue, so this one retries with exponential backoff.
        let mut pauses = PARKING_RETRIES.build();
        loop {
            let parked = self.connection.park();
            if parked.is_some() {
                return Ok(waiting.await);
            }
            // Permits for batches come free whatever the subscriptions do. Giving up would lose the place in their queue, again and again.
            if !is_admitted.load(Relaxed) && self.connection.starves_others() {
                return Err(RequestError::new(
                    ErrorCode::Overloaded,
                    "there is no memory to let this publisher wait beside the other shards of its connection",
                ));
            }
            if let Ok(permit) = time::timeout(pauses.next().unwrap_or(BATCH_CHECK), &mut waiting).await {
                return Ok(permit);
            }
        }
    }

    /// Sets `is_admitted` once only the permit is missing.
    async fn wait_for_admission(&self, length: u32, is_admitted: &AtomicBool) -> Option<Permit> {
        let sheds = self.inner.stream().sheds();
        if !self.inner.until_admitted().await {
            return None;
        }
        is_admitted.store(true, Relaxed);
        let in_flight = self.connection.in_flight();
        if sheds {
            return in_flight.try_acquire_many(length as usize);
        }
        Some(in_flight.acquire(length as usize).await)
    }
}

/// Reads the rest of a `condition` frame, and the head of the `publish` frame that has to follow.
async fn read_condition(
    reader: &mut FrameReader,
    head: FrameHead,
) -> Result<(FrameHead, Option<Box<Version>>), RequestError> {
    let reading = async {
        let condition = reader.rest_of(head, MAX_REQUEST_BYTES).await?;
        Ok::<_, FrameError>((condition, reader.head().await?))
    };
    match time::timeout(BATCH_TIMEOUT, reading)
        .await
        .map_err(|_| too_slow())??
    {
        (Frame::Condition(version), next) if next.kind == FrameKind::Publish => {
            Ok((next, Some(Box::new(version))))
        }
        (_, next) => {
            let message = format!("a {:?} frame has no place after a condition", next.kind);
            Err(RequestError::new(ErrorCode::ProtocolViolation, message))
        }
    }
}

/// Skips a batch that is to be refused.
async fn refuse_batch(
    reader: &mut FrameReader,
    length: usize,
    refusal: Refusal,
) -> Result<Read, RequestError> {
    let header = skip_batch(reader, length).await?;
    Ok(Read::Incoming(Incoming::Refused(header, refusal)))
}

/// Skips a batch, and keeps only its header.
pub(super) async fn skip_batch(
    reader: &mut FrameReader,
    length: usize,
) -> Result<Option<BatchHeader>, RequestError> {
    let head = time::timeout(BATCH_TIMEOUT, reader.body(length.min(HEADER_LEN))).await;
    let head = head.map_err(|_| too_slow())??;
    for skipped in (head.len()..length).step_by(SKIPPED_AT_ONCE) {
        let piece = reader.skip(SKIPPED_AT_ONCE.min(length - skipped));
        time::timeout(BATCH_TIMEOUT, piece)
            .await
            .map_err(|_| too_slow())??;
    }
    Ok(BatchHeader::peek(&head))
}

/// Reads a batch or a reply whose memory permit the caller holds, unless it stalls. While it is incomplete, `on_progress`
/// is told now and then how many bytes have come.
pub(crate) async fn read_body(
    connection: &ConnectionState,
    reader: &mut FrameReader,
    length: usize,
    on_progress: impl Fn(u64),
) -> Result<BytesMut, RequestError> {
    let mut timeout = BatchTimeout::new(time::Instant::now());
    let mut body = BytesMut::with_capacity(length);
    let mut stall_timeout = StallTimeout::new(BATCH_STOPPED, 1);
    loop {
        match time::timeout(BATCH_CHECK, reader.fill(&mut body, length)).await {
            Ok(filled) => {
                filled?;
                return Ok(body);
            }
            Err(_) => {
                let now = time::Instant::now();
                let moved = body.len() as u64;
                on_progress(moved);
                let in_flight = connection.in_flight();
                let is_slow = timeout.record(now, body.len(), Some(in_flight));
                if is_slow || stall_timeout.record(now, in_flight.own_is_short(), moved) {
                    return Err(too_slow());
                }
            }
        }
    }
}

pub(super) fn too_slow() -> RequestError {
    RequestError::new(
        ErrorCode::Overloaded,
        "a batch has stopped arriving, or came too slowly while others waited for its memory",
    )
}
