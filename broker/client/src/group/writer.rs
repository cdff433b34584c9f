//! [`FrameWriter`]: writes a member's frames to one shard. The large replies of a connection take turns.
//!
//! The broker reads a reply only once it has memory for all of it. If many arrived side by side, the unread ones would fill the
//! connection's window, and the others could never be completed.

use std::pin::pin;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use felix_quic::{SendStream, WriteError};
use felix_wire::{Frame, MemberCredit};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;

use crate::link::BEGUN_REPLY_BYTES;

/// A smaller reply needs no turn.
const LARGE_REPLY_BYTES: usize = 64 << 10;

pub(super) struct FrameWriter<'a> {
    send: &'a mut SendStream,
    begun_replies: &'a Semaphore,
    heartbeat_interval: Duration,
    /// The last credit on this QUIC stream. Repeating it is a heartbeat.
    credit: Option<MemberCredit>,
}

impl<'a> FrameWriter<'a> {
    pub(super) fn new(
        send: &'a mut SendStream,
        begun_replies: &'a Semaphore,
        heartbeat_interval: Duration,
    ) -> Self {
        Self {
            send,
            begun_replies,
            heartbeat_interval,
            credit: None,
        }
    }

    /// Removes the frames, and writes them in their order.
    pub(super) async fn write(&mut self, frames: &mut Vec<Frame>) -> Result<(), WriteError> {
        let mut encoded = BytesMut::with_capacity(256);
        for frame in frames.drain(..) {
            if let Frame::MemberCredit(credit) = &frame {
                self.credit = Some(*credit);
            }
            if let Frame::Reply(reply) = &frame
                && reply.value.len() >= LARGE_REPLY_BYTES
            {
                self.flush(&mut encoded).await?;
                let _turn = self.wait_for_turn(reply.value.len()).await?;
                frame.encode(&mut encoded);
                self.flush(&mut encoded).await?;
                // The queue takes a further frame once QUIC has nearly all of the reply.
                self.send.write_frame(&Bytes::new()).await?;
            } else {
                frame.encode(&mut encoded);
            }
        }
        self.flush(&mut encoded).await
    }

    async fn flush(&mut self, encoded: &mut BytesMut) -> Result<(), WriteError> {
        if encoded.is_empty() {
            return Ok(());
        }
        self.send.write_frame(&std::mem::take(encoded).freeze()).await
    }

    /// Sends heartbeats meanwhile. A member that still has to make its claims can send none, so it goes on without a turn instead.
    async fn wait_for_turn(&mut self, bytes: usize) -> Result<Option<SemaphorePermit<'a>>, WriteError> {
        let bytes = u32::try_from(bytes.min(BEGUN_REPLY_BYTES)).unwrap_or(u32::MAX);
        let mut turn = pin!(self.begun_replies.acquire_many(bytes));
        loop {
            if let Ok(permit) = timeout(self.heartbeat_interval, &mut turn).await {
                return Ok(permit.ok());
            }
            let Some(credit) = self.credit else {
                return Ok(None);
            };
            let mut heartbeat = BytesMut::new();
            Frame::MemberCredit(credit).encode(&mut heartbeat);
            self.flush(&mut heartbeat).await?;
        }
    }
}
