//! The error of a request from a client or a peer: a code of the wire protocol, and a message for people.

use felix_quic::{Connection, VarInt};
use felix_wire::{ErrorCode, ErrorFrame, Frame, Refusal};

/// Why a connection or a QUIC stream is not served, as it is sent to the client.
#[derive(Debug)]
pub struct RequestError {
    /// The code, and its detail.
    pub refusal: Refusal,
    /// The reason and the remedy, for people.
    pub message: String,
}

impl RequestError {
    /// An error without a detail.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self {
            refusal: code.into(),
            message: message.into(),
        }
    }

    /// The error of a broker that stops.
    pub fn stopping() -> Self {
        Self::new(ErrorCode::ShuttingDown, "the broker stops")
    }

    /// The error as a frame of Felix's protocol.
    pub fn frame(self) -> Frame {
        Frame::Error(ErrorFrame {
            code: self.refusal.code,
            detail: self.refusal.detail,
            message: self.message,
        })
    }

    /// Closes a connection with this error.
    pub fn close(self, connection: &Connection) {
        tracing::debug!(peer = %connection.remote_address(), code = %self.refusal.code, self.message, "closed");
        connection.close(close_code(self.refusal.code), self.message.as_bytes());
    }
}

/// The error that a close code of a stream or connection stands for; `None` if it is too large for one.
pub fn error_code(code: VarInt) -> Option<ErrorCode> {
    u16::try_from(code.into_inner()).ok().map(ErrorCode::from_wire)
}

/// The close code of streams and connections for an error.
pub fn close_code(code: ErrorCode) -> VarInt {
    VarInt::from_u32(u32::from(code.to_wire()))
}
