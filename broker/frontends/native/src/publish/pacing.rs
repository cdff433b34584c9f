//! Paces a client, so that its batches wait for the rate limit at the client. Unread here, they would fill
//! the connection's receive window and stop its other QUIC streams.
//!
//! A client sends freely until a batch reaches the limit. The broker skips that batch and all behind it. From then on the client
//! reserves the bytes of its batches before it sends them.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use felix_broker_service::{RequestError, publish::RateLimited};
use felix_quic::SendStream;
use felix_wire::{Frame, FrameHead, MAX_REQUEST_BYTES, RateLimit, Reserve, Skipped};

use super::{Publisher, acks::PendingAcks};
use crate::{control::out_of_place, frames::FrameReader, refusal::encode};

/// How far the client's pacing is. Only the publisher's task uses it.
#[derive(Debug, Default)]
pub(super) struct Pacing {
    /// The limit that the client was told last, in bytes a second; 0 for none.
    announced: AtomicU64,
    is_skipping: AtomicBool,
}

/// What the client has to be told after a frame was read.
#[derive(Clone, Copy, Debug)]
pub(super) enum Notice {
    Skipped(RateLimited),
    Reserved,
}

impl Pacing {
    pub(super) fn is_skipping(&self) -> bool {
        self.is_skipping.load(Relaxed)
    }

    /// Batches are skipped from now until the next reservation.
    pub(super) fn begin_skipping(&self) {
        self.is_skipping.store(true, Relaxed);
    }
}

impl Publisher {
    /// Reads a `reserve` frame, and waits until its bytes are charged to the rate limit.
    pub(super) async fn reserve(
        &self,
        reader: &mut FrameReader,
        head: FrameHead,
    ) -> Result<Notice, RequestError> {
        let Frame::Reserve(Reserve { bytes }) = reader.rest_of(head, MAX_REQUEST_BYTES).await? else {
            return Err(out_of_place(head.kind));
        };
        // A reservation replaces the former one and is as large as a batch at most, so no client can save up for a burst.
        let bytes = bytes.min(u32::try_from(self.max_batch_bytes).unwrap_or(u32::MAX));
        let follows_throttled = self.pacing.is_skipping.swap(false, Relaxed);
        self.inner
            .reserve(bytes, follows_throttled, || self.rate_waits.begin())
            .await;
        self.rate_waits.end();
        Ok(Notice::Reserved)
    }

    /// Writes a notice, after the acks that are gathered.
    pub(super) async fn write_notice(
        &self,
        send: &mut SendStream,
        pending: &mut PendingAcks,
        notice: Notice,
    ) -> Result<(), RequestError> {
        self.write(send, pending).await?;
        let frame = match notice {
            Notice::Reserved => Frame::Reserved,
            Notice::Skipped(RateLimited { bytes_per_second }) => Frame::Skipped(Skipped {
                bytes_per_second,
                unanswered: pending.expected_acks(),
            }),
        };
        self.write_chunk(send, encode(&frame)).await
    }

    /// The stream's limit in bytes a second, unless it sheds. A client that is told of a limit keeps reserving, and is never shed.
    pub(super) fn pacing_limit(&self) -> Option<u64> {
        if self.inner.stream().sheds() {
            return None;
        }
        self.inner.stream().spec().publish_bytes_per_second
    }

    /// The frame that tells the client the stream's limit, if it knows another one. The caller has to write it.
    pub(super) fn take_changed_limit(&self) -> Option<Frame> {
        let bytes_per_second = self.pacing_limit();
        let number = bytes_per_second.unwrap_or(0);
        let has_changed = self.pacing.announced.swap(number, Relaxed) != number;
        has_changed.then_some(Frame::RateLimit(RateLimit { bytes_per_second }))
    }
}
