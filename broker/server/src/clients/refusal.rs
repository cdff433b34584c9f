//! Telling a client why a connection or a stream is not served, and other frames that the broker writes by themselves.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use felix_core::AttachError;
use felix_quic::{Connection, RecvStream, SendStream, VarInt};
use felix_wire::{ErrorCode, ErrorFrame, Frame, Refusal};
use tokio::time;

use crate::{
    app::broker::{Broker, Phase},
    clients::frames::FrameError,
    shards::shard::{Ended, ShardHandle},
};

/// How long a client has for the last words of a broker that stops.
const FAREWELL: Duration = Duration::from_secs(1);

/// Why a connection or a stream is not served, as the client is told.
#[derive(Debug)]
pub(crate) struct Refused {
    pub(crate) refusal: Refusal,
    pub(crate) message: String,
}

impl Refused {
    pub(crate) fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self {
            refusal: code.into(),
            message: message.into(),
        }
    }

    pub(crate) fn stopping() -> Self {
        Self::new(ErrorCode::ShuttingDown, "the broker stops")
    }

    pub(crate) fn frame(self) -> Frame {
        Frame::Error(ErrorFrame {
            code: self.refusal.code,
            detail: self.refusal.detail,
            message: self.message,
        })
    }

    pub(crate) fn close(self, connection: &Connection) {
        tracing::debug!(peer = %connection.remote_address(), code = %self.refusal.code, self.message, "closed");
        connection.close(close_code(self.refusal.code), self.message.as_bytes());
    }
}

impl From<FrameError> for Refused {
    fn from(error: FrameError) -> Self {
        let code = match &error {
            FrameError::Decode(error) => error.code(),
            FrameError::End | FrameError::Cut | FrameError::Read(_) => ErrorCode::ProtocolViolation,
        };
        Self::new(code, error.to_string())
    }
}

impl From<AttachError> for Refused {
    fn from(error: AttachError) -> Self {
        Self {
            refusal: error.into(),
            message: error.to_string(),
        }
    }
}

impl From<Ended> for Refused {
    fn from(ended: Ended) -> Self {
        match ended {
            Ended::Life => Self::new(
                ErrorCode::StreamEnded,
                "the stream was deleted, or the shard has begun a new life",
            ),
            Ended::Lead => Self::new(
                ErrorCode::NotLeader,
                "the shard is getting another leader; open it again",
            ),
        }
    }
}

/// Passes on the outcome of a request to a shard. A client that may only have known more than a replaced leader is sent to the next
/// one, because it would take the refusal as final.
pub(crate) async fn confirmed<T>(
    shard: &ShardHandle,
    outcome: Result<T, impl Into<Refused>>,
) -> Result<T, Refused> {
    let refused: Refused = match outcome {
        Ok(granted) => return Ok(granted),
        Err(error) => error.into(),
    };
    let may_know_more = [
        ErrorCode::StartBeyondEnd,
        ErrorCode::UnknownName,
        ErrorCode::ProtocolViolation,
    ]
    .contains(&refused.refusal.code);
    if shard.has_stepped_down() || (may_know_more && Box::pin(shard.turns_out_replaced()).await) {
        return Err(Ended::Lead.into());
    }
    Err(refused)
}

/// The close code of streams and connections for an error.
pub(crate) fn close_code(code: ErrorCode) -> VarInt {
    VarInt::from_u32(u32::from(code.to_wire()))
}

/// A control frame's bytes, in a buffer of its own.
pub(crate) fn encode(frame: &Frame) -> Bytes {
    let mut bytes = BytesMut::new();
    frame.encode(&mut bytes);
    bytes.freeze()
}

/// Writes a frame, and says whether QUIC has taken it. A client that leaves no room for it has until shortly after the broker
/// has begun to stop; then the stream is reset.
pub(crate) async fn write_frame(broker: &Broker, send: &mut SendStream, frame: &Frame) -> bool {
    let too_late = async {
        broker.stopping.reached(Phase::Leaving).await;
        time::sleep(FAREWELL).await;
    };
    tokio::select! {
        biased;
        written = send.write_chunk(encode(frame)) => written.is_ok(),
        () = too_late => {
            send.reset(close_code(ErrorCode::ShuttingDown));
            false
        }
    }
}

/// Ends a stream with an error frame, and lets the client send no more on it.
pub(crate) async fn refuse(broker: &Broker, send: &mut SendStream, recv: &mut RecvStream, refused: Refused) {
    let code = close_code(refused.refusal.code);
    tracing::debug!(code = %refused.refusal.code, refused.message, "a stream is refused");
    // Where the client is gone, there is nobody to tell.
    if write_frame(broker, send, &refused.frame()).await {
        send.finish();
    }
    recv.stop(code);
}
