//! The sending half of a QUIC stream.

use std::future::poll_fn;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};

use bytes::Bytes;
use quinn_proto::{ConnectionError, FinishError, StreamId, VarInt, Written};

use crate::connection::Shared;
use crate::{Connection, FrameClass};

/// Why nothing more can be written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    /// The peer reads no more, and has given this code.
    #[error("the peer has stopped the stream with code {0}")]
    Stopped(VarInt),
    /// The connection has ended.
    #[error("the connection is lost: {0}")]
    ConnectionLost(ConnectionError),
    /// This side has finished or reset the stream.
    #[error("the stream is closed")]
    ClosedStream,
}

/// The sending half of a stream. Dropping it finishes the stream.
#[derive(Debug)]
pub struct SendStream {
    connection: Connection,
    id: StreamId,
}

impl SendStream {
    pub(crate) const fn new(connection: Connection, id: StreamId) -> Self {
        Self { connection, id }
    }

    /// The connection of the stream.
    pub const fn connection(&self) -> &Connection {
        &self.connection
    }

    /// A handle with which another task can check the stream.
    pub fn downgrade(&self) -> WeakSendStream {
        WeakSendStream {
            shared: Arc::downgrade(self.connection.shared()),
            id: self.id,
        }
    }

    /// Takes as much of the chunks as flow control allows, without a copy, and removes that part from them.
    ///
    /// # Errors
    /// The stream or the connection has ended.
    pub fn poll_write_chunks(
        &mut self,
        cx: &Context<'_>,
        chunks: &mut [Bytes],
    ) -> Poll<Result<Written, WriteError>> {
        // A blocked write has to schedule the connection too, because QUIC reports the blocking to the peer.
        self.connection.shared().change(|state| {
            if let Some(reason) = &state.end {
                return Poll::Ready(Err(WriteError::ConnectionLost(reason.clone())));
            }
            let mut stream = state.protocol.send_stream(self.id);
            Poll::Ready(match stream.write_chunks(chunks) {
                Ok(written) => {
                    let is_partial = written.chunks < chunks.len();
                    state.round_robin.record_write(self.id, written.bytes, is_partial);
                    self.connection.shared().send_if_alone(state, written.bytes);
                    Ok(written)
                }
                Err(quinn_proto::WriteError::Stopped(code)) => Err(WriteError::Stopped(code)),
                Err(quinn_proto::WriteError::ClosedStream) => Err(WriteError::ClosedStream),
                // While the connection's window is full, quinn-proto reports even a stopped stream as blocked.
                Err(quinn_proto::WriteError::Blocked) => match stream.stopped() {
                    Ok(Some(code)) => Err(WriteError::Stopped(code)),
                    Ok(None) | Err(_) => {
                        state.writers.insert(self.id, cx.waker().clone());
                        return Poll::Pending;
                    }
                },
            })
        })
    }

    /// Waits until a part of the chunks is taken. Nothing is written if the future is dropped.
    ///
    /// # Errors
    /// The stream or the connection has ended.
    pub async fn write_chunks(&mut self, chunks: &mut [Bytes]) -> Result<Written, WriteError> {
        poll_fn(|cx| self.poll_write_chunks(cx, chunks)).await
    }

    /// Writes all of the chunks. If the future is dropped, a part may have been written.
    ///
    /// # Errors
    /// The stream or the connection has ended.
    pub async fn write_all_chunks(&mut self, mut chunks: &mut [Bytes]) -> Result<(), WriteError> {
        while !chunks.is_empty() {
            let written = self.write_chunks(chunks).await?;
            chunks = &mut chunks[written.chunks..];
        }
        Ok(())
    }

    /// Writes all of one chunk. If the future is dropped, a part may have been written.
    ///
    /// # Errors
    /// The stream or the connection has ended.
    pub async fn write_chunk(&mut self, chunk: Bytes) -> Result<(), WriteError> {
        self.write_all_chunks(&mut [chunk]).await
    }

    /// Takes a whole frame, or nothing while the stream's queue is full. The connection queues what flow control blocks, and writes it
    /// when the window opens. Queued frames go before all chunks, so the streams of a connection must write either frames or chunks.
    ///
    /// # Errors
    /// The peer has stopped the stream, or the connection has ended.
    pub fn poll_write_frame(
        &mut self,
        cx: &Context<'_>,
        frame: &Bytes,
        class: FrameClass,
    ) -> Poll<Result<(), WriteError>> {
        let shared = self.connection.shared();
        shared.change(|state| {
            if let Some(reason) = &state.end {
                return Poll::Ready(Err(WriteError::ConnectionLost(reason.clone())));
            }
            match state.protocol.send_stream(self.id).stopped() {
                Ok(None) => {}
                Ok(Some(code)) => return Poll::Ready(Err(WriteError::Stopped(code))),
                Err(_) => return Poll::Ready(Err(WriteError::ClosedStream)),
            }
            if state.frame_queue.is_full(self.id) {
                state.writers.insert(self.id, cx.waker().clone());
                return Poll::Pending;
            }
            let written = state.write_frame(self.id, frame, class);
            if written > 0 {
                shared.send_if_alone(state, written);
            }
            Poll::Ready(Ok(()))
        })
    }

    /// Waits until [`Self::poll_write_frame`] takes the frame as an urgent one. Nothing is written if the future is dropped.
    ///
    /// # Errors
    /// The peer has stopped the stream, or the connection has ended.
    pub async fn write_frame(&mut self, frame: &Bytes) -> Result<(), WriteError> {
        poll_fn(|cx| self.poll_write_frame(cx, frame, FrameClass::Urgent)).await
    }

    /// Streams with a higher priority are sent first. It is 0 at first.
    pub fn set_priority(&mut self, priority: i32) {
        let mut state = self.connection.shared().lock();
        state.protocol.send_stream(self.id).set_priority(priority).ok();
    }

    /// Ends the stream after what was written, unless it has ended already. Frames that are still queued are given up.
    pub fn finish(&mut self) {
        self.connection.shared().change(|state| {
            state.writers.remove(&self.id);
            let is_within_frame = state.frame_queue.is_within_frame(self.id);
            state.frame_queue.remove(self.id);
            if state.end.is_some() {
                return;
            }
            let mut stream = state.protocol.send_stream(self.id);
            if is_within_frame {
                // The peer would take a stream that is finished within a frame for a protocol violation.
                stream.reset(VarInt::from_u32(0)).ok();
            } else if let Err(FinishError::Stopped(code)) = stream.finish() {
                // Only a reset frees a stream that the peer has stopped.
                stream.reset(code).ok();
            }
        });
    }

    /// Ends the stream at once, unless it has ended already. What the peer has not read yet may be lost.
    pub fn reset(&mut self, code: VarInt) {
        self.connection.shared().change(|state| {
            state.frame_queue.remove(self.id);
            state.protocol.send_stream(self.id).reset(code).ok();
        });
    }

    /// Waits until the peer has stopped the stream or has received it up to its finish, or the connection has ended.
    pub async fn stopped(&mut self) {
        poll_fn(|cx| {
            let mut state = self.connection.shared().lock();
            if state.end.is_some() || state.protocol.send_stream(self.id).stopped() != Ok(None) {
                return Poll::Ready(());
            }
            state.writers.insert(self.id, cx.waker().clone());
            Poll::Pending
        })
        .await;
    }
}

impl Drop for SendStream {
    fn drop(&mut self) {
        self.finish();
    }
}

/// Refers to a [`SendStream`], and keeps neither the stream nor its connection open.
#[derive(Debug)]
pub struct WeakSendStream {
    shared: Weak<Shared>,
    id: StreamId,
}

impl WeakSendStream {
    /// Whether [`SendStream::stopped`] would return at once.
    pub fn is_stopped(&self) -> bool {
        let Some(shared) = self.shared.upgrade() else {
            return true;
        };
        let mut state = shared.lock();
        state.end.is_some() || state.protocol.send_stream(self.id).stopped() != Ok(None)
    }
}
