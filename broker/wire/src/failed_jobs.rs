//! The frames about jobs that have failed: why they have, which of them become dead letters, and what the broker has done with them.

use alloc::string::String;
use core::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};

use crate::{
    codec::{Fields, put_text},
    frame::DecodeError,
    ids::Offset,
};

/// Why an attempt has failed. It precedes the nack, and the broker only shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The job.
    pub offset: Offset,
    /// For people.
    pub reason: String,
}

impl Failure {
    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let mut fields = Fields::new(body);
        Ok(Self {
            offset: Offset(fields.u64("offset")?),
            reason: fields.text("reason")?,
        })
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.offset.0);
        put_text(out, &self.reason);
    }
}

/// A job is to become a dead letter. That counts as a nack with [`Self::DELAY`], and the broker acknowledges the job when it has stored
/// the letter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reject {
    /// The job.
    pub offset: Offset,
    /// How often it was tried.
    pub attempts: u32,
    /// For people.
    pub reason: String,
}

impl Reject {
    /// A rejected job comes again after this time if nothing else has happened to it, as after a failover.
    pub const DELAY: Duration = Duration::from_secs(30);

    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let mut fields = Fields::new(body);
        Ok(Self {
            offset: Offset(fields.u64("offset")?),
            attempts: fields.u32("attempts")?,
            reason: fields.text("reason")?,
        })
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.offset.0);
        out.put_u32_le(self.attempts);
        put_text(out, &self.reason);
    }
}

/// The broker has changed a job that the member holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JobChanged {
    /// The job.
    pub offset: Offset,
    /// The job's delay now ends in this many milliseconds. With `None` the job is acknowledged, and the member drops it.
    pub retries_in_ms: Option<u32>,
}

impl JobChanged {
    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let mut fields = Fields::new(body);
        let offset = Offset(fields.u64("offset")?);
        let is_finished = fields.flag("finished")?;
        let delay_ms = fields.u32("delay")?;
        Ok(Self {
            offset,
            retries_in_ms: (!is_finished).then_some(delay_ms),
        })
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.offset.0);
        out.put_u8(self.retries_in_ms.is_none().into());
        out.put_u32_le(self.retries_in_ms.unwrap_or(0));
    }
}
