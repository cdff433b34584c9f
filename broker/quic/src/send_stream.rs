//! The sending half of a QUIC stream.

use std::future::poll_fn;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};

use bytes::Bytes;
use quinn_proto::{ConnectionError, FinishError, StreamId, VarInt};

use crate::connection::{Shared, State};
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
    /// This side has finished or reset the stream.
    is_closed: bool,
}

impl SendStream {
    pub(crate) const fn new(connection: Connection, id: StreamId) -> Self {
        Self {
            connection,
            id,
            is_closed: false,
        }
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

    /// Takes the chunks without a copy, and waits until QUIC has all of them. Meanwhile it calls `on_progress` with the number of further
    /// bytes that QUIC has taken. If the future is dropped, a part may have been written, and the rest is given up.
    ///
    /// # Errors
    /// The stream or the connection has ended.
    pub fn write_chunks(
        &mut self,
        chunks: &mut [Bytes],
        class: FrameClass,
        mut on_progress: impl FnMut(usize),
    ) -> impl Future<Output = Result<(), WriteError>> {
        let mut unwritten: usize = chunks.iter().map(Bytes::len).sum();
        let mut write = QueuedWrite {
            stream: self,
            is_queued: false,
        };
        poll_fn(move |cx| {
            let queued = write.advance(cx, chunks, class)?;
            if queued < unwritten {
                on_progress(unwritten - queued);
                unwritten = queued;
            }
            if queued == 0 {
                Poll::Ready(Ok(()))
            } else {
                Poll::Pending
            }
        })
    }

    /// Writes all of the chunks as urgent ones. If the future is dropped, a part may have been written.
    ///
    /// # Errors
    /// The stream or the connection has ended.
    pub async fn write_all_chunks(&mut self, chunks: &mut [Bytes]) -> Result<(), WriteError> {
        self.write_chunks(chunks, FrameClass::Urgent, drop).await
    }

    /// Writes all of one chunk. If the future is dropped, a part may have been written.
    ///
    /// # Errors
    /// The stream or the connection has ended.
    pub async fn write_chunk(&mut self, chunk: Bytes) -> Result<(), WriteError> {
        self.write_chunks(&mut [chunk], FrameClass::Urgent, drop).await
    }

    /// Takes a whole frame, or nothing while the stream's queue is full. The connection queues what QUIC does not take at once, and
    /// writes it in its turn.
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
            self.check_open(state)?;
            if state.frame_queue.is_full(self.id) {
                state.writers.insert(self.id, cx.waker().clone());
                return Poll::Pending;
            }
            shared.write(state, self.id, &mut [frame.clone()], class);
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

    fn check_open(&self, state: &mut State) -> Result<(), WriteError> {
        if let Some(reason) = &state.end {
            return Err(WriteError::ConnectionLost(reason.clone()));
        }
        match state.protocol.send_stream(self.id).stopped() {
            Ok(Some(code)) => Err(WriteError::Stopped(code)),
            Ok(None) if !self.is_closed => Ok(()),
            Ok(None) | Err(_) => Err(WriteError::ClosedStream),
        }
    }

    /// Streams with a higher priority are sent first. It is 0 at first.
    pub fn set_priority(&mut self, priority: i32) {
        let mut state = self.connection.shared().lock();
        state.protocol.send_stream(self.id).set_priority(priority).ok();
    }

    /// Ends the stream after what was written, unless it has ended already. Frames that are still queued are given up.
    pub fn finish(&mut self) {
        self.is_closed = true;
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
        self.is_closed = true;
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

/// A write whose caller counts its memory, so its chunks must not outlive it in the queue.
struct QueuedWrite<'a> {
    stream: &'a SendStream,
    is_queued: bool,
}

impl QueuedWrite<'_> {
    /// Hands the chunks to the connection at the first call. Returns the bytes that are still queued.
    fn advance(
        &mut self,
        cx: &Context<'_>,
        chunks: &mut [Bytes],
        class: FrameClass,
    ) -> Result<usize, WriteError> {
        let id = self.stream.id;
        let shared = self.stream.connection.shared();
        let mut state = shared.lock();
        self.stream.check_open(&mut state)?;
        if !self.is_queued {
            shared.write(&mut state, id, chunks, class);
            shared.schedule(&mut state);
        }
        let queued = state.frame_queue.queued_bytes(id);
        self.is_queued = queued > 0;
        if self.is_queued {
            state.writers.insert(id, cx.waker().clone());
        }
        Ok(queued)
    }
}

impl Drop for QueuedWrite<'_> {
    fn drop(&mut self) {
        if self.is_queued {
            self.stream
                .connection
                .shared()
                .lock()
                .frame_queue
                .remove(self.stream.id);
        }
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
