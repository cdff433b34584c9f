//! The renewal of a connection's token, and how a token is shown.

use core::fmt;

use bytes::{Bytes, BytesMut};

use crate::codec::{Fields, put_bytes};
use crate::frame::DecodeError;
use crate::limits::MAX_TOKEN_BYTES;

/// Replaces the token of a connection, on its control stream. If the response is an error, the former token stays in force.
#[derive(Clone, PartialEq, Eq)]
pub struct RenewToken {
    /// The new token.
    pub token: Bytes,
}

impl RenewToken {
    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let token = Fields::new(body).bytes("token", MAX_TOKEN_BYTES)?;
        Ok(Self { token })
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        put_bytes(out, &self.token, MAX_TOKEN_BYTES);
    }
}

impl fmt::Debug for RenewToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RenewToken")
            .field("token", &Hidden(&self.token))
            .finish()
    }
}

/// Shows only the length of a token, because whoever reads a token in a log can use it.
pub(crate) struct Hidden<'a>(pub(crate) &'a [u8]);

impl fmt::Debug for Hidden<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "({} bytes)", self.0.len())
    }
}
