//! Reads a member's frames and applies them to its group.

use std::{
    future::pending,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Buf as _;
use felix_broker_service::{RequestError, groups::GroupMember};
use felix_wire::{ErrorCode, Frame, FrameHead, FrameKind, MAX_REQUEST_BYTES, Offset, Reply};
use tokio::time;

use crate::{
    connections::ConnectionState,
    frames::{FrameError, FrameReader},
    publish::read_body,
};

/// The interval at which a large reply that is still arriving counts as a heartbeat.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(100);
/// How often a reply that waits for its requester checks whether there is room.
const ROOM_CHECK: Duration = Duration::from_millis(5);
/// How long a reply may wait if its connection cannot be parked. It then blocks the heartbeats and batches of other QUIC streams.
const MAX_UNPARKED_WAIT: Duration = Duration::from_secs(1);
/// Stands for the bytes of a reply that have arrived, while the broker does not read it for lack of memory.
const AWAITS_PERMIT: u64 = u64::MAX;

pub(super) struct Reading<'a> {
    pub(super) connection: &'a Arc<ConnectionState>,
    pub(super) member: &'a GroupMember<'a>,
    pub(super) max_reply_bytes: usize,
}

impl Reading<'_> {
    /// Returns when the member ends its QUIC stream without leaving, or breaks the protocol.
    pub(super) async fn run(&self, reader: &mut FrameReader) -> Result<(), RequestError> {
        let member = self.member;
        loop {
            match self.next(reader).await? {
                None => return Ok(()),
                Some(Frame::LeaveGroup) => {
                    member.leave().await?;
                    // The other half ends the QUIC stream after the last status.
                    return pending().await;
                }
                Some(frame) => member.apply(frame)?,
            }
            tokio::task::consume_budget().await;
        }
    }

    /// The next frame; `None` once the QUIC stream has ended.
    async fn next(&self, reader: &mut FrameReader) -> Result<Option<Frame>, RequestError> {
        let read = match reader.head().await {
            Ok(head)
                if head.kind == FrameKind::Reply
                    && head.length as usize > self.max_reply_bytes + Reply::FIXED_LEN =>
            {
                return Err(self.too_large());
            }
            Ok(head) if head.kind == FrameKind::Reply && head.length as usize > MAX_REQUEST_BYTES => {
                // Boxed, so that the tasks of other members stay small.
                return Box::pin(self.large_reply(reader, head)).await.map(Some);
            }
            Ok(head) => reader.rest_of(head, MAX_REQUEST_BYTES).await,
            Err(error) => Err(error),
        };
        match read {
            Ok(Frame::Reply(reply)) if self.member.reply_has_to_wait(reply.offset)? => {
                Box::pin(self.wait_for_requester(reply.offset)).await?;
                Ok(Some(Frame::Reply(reply)))
            }
            Ok(frame) => Ok(Some(frame)),
            Err(FrameError::End | FrameError::Read(_)) => Ok(None),
            Err(error @ (FrameError::Cut | FrameError::Decode(_))) => Err(error.into()),
        }
    }

    /// Reads a reply as a publisher's batch is read: with a memory permit, and with a timeout.
    async fn large_reply(&self, reader: &mut FrameReader, head: FrameHead) -> Result<Frame, RequestError> {
        let offset = Offset(reader.body(Reply::FIXED_LEN).await?.get_u64_le());
        let length = head.length as usize - Reply::FIXED_LEN;
        let arrived = AtomicU64::new(AWAITS_PERMIT);
        let mut counted = 0;
        let read = async {
            let _permit = loop {
                let permit = self.connection.in_flight().acquire(length).await;
                if !self.member.reply_has_to_wait(offset)? {
                    break permit;
                }
                // Publishers must not wait for a slow requester.
                drop(permit);
                self.wait_for_requester(offset).await?;
            };
            let on_progress = |bytes| arrived.store(bytes, Relaxed);
            on_progress(0);
            read_body(self.connection, reader, length, on_progress).await
        };
        tokio::pin!(read);
        loop {
            if let Ok(body) = time::timeout(HEARTBEAT_INTERVAL, &mut read).await {
                let value = body?.freeze();
                return Ok(Frame::Reply(Reply { offset, value }));
            }
            // The member's heartbeats wait behind the reply. A member that has died sends no more of it.
            let bytes = arrived.load(Relaxed);
            if bytes == AWAITS_PERMIT || bytes != counted {
                counted = bytes;
                self.member.heartbeat()?;
            }
        }
    }

    /// Waits until the requester has room for the reply to the request at `offset`, is gone, or has timed out. The replies to
    /// other requesters wait behind it, so it is given up before those time out.
    async fn wait_for_requester(&self, offset: Offset) -> Result<(), RequestError> {
        let began = time::Instant::now();
        let mut parked = None;
        while self.member.reply_has_to_wait(offset)? {
            parked = parked.or_else(|| self.connection.park());
            let blocks_connection = parked.is_none() && began.elapsed() > MAX_UNPARKED_WAIT;
            let are_others_late = self.member.are_others_late(offset)?;
            if blocks_connection || are_others_late {
                tracing::debug!(offset = offset.0, "a reply to a slow requester is dropped");
                self.member.abandon_request(offset)?;
                break;
            }
            // The member's heartbeats wait behind the reply.
            self.member.heartbeat()?;
            time::sleep(ROOM_CHECK).await;
        }
        Ok(())
    }

    fn too_large(&self) -> RequestError {
        let limit = self.max_reply_bytes;
        let message =
            format!("a reply has at most {limit} bytes; send a smaller one, or raise max_record_bytes");
        let mut refused = RequestError::new(ErrorCode::RecordTooLarge, message);
        refused.refusal.detail = limit as u64;
        refused
    }
}
