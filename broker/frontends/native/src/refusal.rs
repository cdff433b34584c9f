//! Writes single control frames to a client, above all the error with which a QUIC stream is refused.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use felix_broker_service::{BrokerContext, Phase, RequestError, close_code, error_code};
use felix_quic::{ReadError, RecvStream, SendStream, VarInt};
use felix_wire::{ErrorCode, ErrorKind, Frame};
use tokio::time;

use crate::frames::FrameError;

/// Timeout for a client to accept a frame after the broker has begun to stop.
const SHUTDOWN_WRITE_TIMEOUT: Duration = Duration::from_secs(1);

impl From<FrameError> for RequestError {
    fn from(error: FrameError) -> Self {
        let code = match &error {
            FrameError::Decode(error) => error.code(),
            FrameError::Read(ReadError::Reset(code)) => response_to_reset(*code),
            FrameError::End | FrameError::Cut | FrameError::Read(_) => ErrorCode::ProtocolViolation,
        };
        Self::new(code, error.to_string())
    }
}

/// A broker that forwards a QUIC stream resets it with a transient error, such as `Overloaded`. Its client gets the response, and
/// has to try again.
fn response_to_reset(code: VarInt) -> ErrorCode {
    match error_code(code) {
        Some(code) if code.kind() == ErrorKind::Retry => code,
        Some(_) | None => ErrorCode::ProtocolViolation,
    }
}

/// A control frame's bytes, in a buffer of its own.
pub(crate) fn encode(frame: &Frame) -> Bytes {
    let mut bytes = BytesMut::new();
    frame.encode(&mut bytes);
    bytes.freeze()
}

/// Writes a frame, and returns whether QUIC has accepted it. If the client's flow control still blocks it shortly after the broker
/// has begun to stop, the QUIC stream is reset.
pub(crate) async fn write_frame(context: &BrokerContext, send: &mut SendStream, frame: &Frame) -> bool {
    let too_late = async {
        context.stopping().reached(Phase::Leaving).await;
        time::sleep(SHUTDOWN_WRITE_TIMEOUT).await;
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

/// Ends a QUIC stream with an error frame, and stops the client's half of it.
pub(crate) async fn refuse(
    context: &BrokerContext,
    send: &mut SendStream,
    recv: &mut RecvStream,
    refused: RequestError,
) {
    let code = close_code(refused.refusal.code);
    tracing::debug!(code = %refused.refusal.code, refused.message, "a stream is refused");
    // If the client is gone, the write fails and there is nothing to finish.
    if write_frame(context, send, &refused.frame()).await {
        send.finish();
    }
    recv.stop(code);
}
