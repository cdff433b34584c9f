//! Reads frames from a QUIC stream: control frames whole, and batches with one copy out of QUIC's buffers.

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use felix_quic::{ReadError, RecvStream, SendStream};
use felix_wire::{DecodeError, FRAME_HEAD_LEN, Frame, FrameHead, FrameKind, MAX_FRAME_BYTES};

use crate::connections::ConnectionState;

/// The most bytes of a body that [`FrameReader::small_control`] keeps.
const SMALL_BODY_BYTES: usize = 128;

/// Both directions of a QUIC stream that a client has opened.
pub(crate) struct ClientStream {
    pub(crate) send: SendStream,
    pub(crate) reader: FrameReader,
}

/// Reads the frames of one QUIC stream in order. It has no buffer and takes no more from QUIC than it is asked for: unread bytes
/// stay counted by the connection's receive window, and a chunk of QUIC would keep a whole receive buffer in memory.
pub(crate) struct FrameReader {
    connection: Arc<ConnectionState>,
    stream: RecvStream,
}

/// Why there is no next frame.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FrameError {
    /// The peer ended the stream where a frame begins.
    #[error("the stream has ended")]
    End,
    /// The peer ended the stream inside a frame.
    #[error("the stream has ended inside a frame")]
    Cut,
    /// The stream or the connection is gone.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The bytes are no frame.
    #[error(transparent)]
    Decode(#[from] DecodeError),
}

impl FrameReader {
    pub(crate) fn new(connection: Arc<ConnectionState>, stream: RecvStream) -> Self {
        Self { connection, stream }
    }

    /// Reads the head of the next frame, and skips optional frames of unknown kinds. It is not cancel safe.
    pub(crate) async fn head(&mut self) -> Result<FrameHead, FrameError> {
        loop {
            let head = FrameHead::decode(self.head_bytes().await?, MAX_FRAME_BYTES)?;
            if !matches!(head.kind, FrameKind::Optional(_)) {
                return Ok(head);
            }
            // Boxed, so that the tasks that wait for a head stay small.
            Box::pin(self.skip(head.length as usize)).await?;
        }
    }

    /// Reads the body of a frame into one buffer.
    pub(crate) async fn body(&mut self, length: usize) -> Result<BytesMut, FrameError> {
        let mut body = BytesMut::with_capacity(length);
        self.fill(&mut body, length).await?;
        Ok(body)
    }

    /// Reads the rest of a frame's body, until `body` has `length` bytes. It is cancel safe.
    pub(crate) async fn fill(&mut self, body: &mut BytesMut, length: usize) -> Result<(), FrameError> {
        while body.len() < length {
            let missing = length - body.len();
            let read = self
                .stream
                .read(body.limit(missing))
                .await?
                .ok_or(FrameError::Cut)?;
            self.connection.read(read as u64);
        }
        Ok(())
    }

    /// Skips bytes without keeping them.
    pub(crate) async fn skip(&mut self, mut length: usize) -> Result<(), FrameError> {
        while length > 0 {
            let chunk = self.stream.read_chunk(length).await?;
            let read = chunk.ok_or(FrameError::Cut)?.len();
            self.connection.read(read as u64);
            length -= read;
        }
        Ok(())
    }

    /// Reads a control frame with a body of at most `limit` bytes.
    pub(crate) async fn control(&mut self, limit: usize) -> Result<Frame, FrameError> {
        let head = self.head().await?;
        self.rest_of(head, limit).await
    }

    /// Like [`Self::control`], where only frames with a few bytes of known fields may come. It skips their other fields, so a client that
    /// stops in the middle of a frame holds no buffer.
    pub(crate) async fn small_control(&mut self, limit: usize) -> Result<Frame, FrameError> {
        let head = self.head().await?;
        // Boxed, because each idle subscription waits for the head.
        Box::pin(self.known_fields(head, limit)).await
    }

    async fn known_fields(&mut self, head: FrameHead, limit: usize) -> Result<Frame, FrameError> {
        let bytes = head.length as usize;
        if bytes > limit {
            return Err(DecodeError::FrameTooLarge { bytes, limit }.into());
        }
        let known = self.body(bytes.min(SMALL_BODY_BYTES)).await?;
        self.skip(bytes - known.len()).await?;
        Ok(Frame::decode(head.kind, known.freeze())?)
    }

    /// Reads the rest of a control frame whose head was read.
    pub(crate) async fn rest_of(&mut self, head: FrameHead, limit: usize) -> Result<Frame, FrameError> {
        Ok(Frame::decode(head.kind, self.short_body(head, limit).await?)?)
    }

    /// Reads a control frame and also returns its bytes, which may have fields that this broker does not know.
    pub(crate) async fn control_with_bytes(&mut self, limit: usize) -> Result<(Frame, Bytes), FrameError> {
        let head = self.head().await?;
        let body = self.short_body(head, limit).await?;
        let bytes = [&head.to_bytes()[..], &body].concat();
        Ok((Frame::decode(head.kind, body)?, bytes.into()))
    }

    async fn short_body(&mut self, head: FrameHead, limit: usize) -> Result<Bytes, FrameError> {
        let bytes = head.length as usize;
        if bytes > limit {
            return Err(DecodeError::FrameTooLarge { bytes, limit }.into());
        }
        Ok(self.body(bytes).await?.freeze())
    }

    /// The underlying QUIC stream, to stop or forward it.
    pub(crate) fn stream(&mut self) -> &mut RecvStream {
        &mut self.stream
    }

    async fn head_bytes(&mut self) -> Result<[u8; FRAME_HEAD_LEN], FrameError> {
        let mut head = [0; FRAME_HEAD_LEN];
        let mut filled = 0;
        while filled < FRAME_HEAD_LEN {
            let Some(read) = self.stream.read(&mut head[filled..]).await? else {
                return Err(if filled == 0 {
                    FrameError::End
                } else {
                    FrameError::Cut
                });
            };
            self.connection.read(read as u64);
            filled += read;
        }
        Ok(head)
    }
}
