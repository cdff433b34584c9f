//! The frames that move a group's records: a member gives credit, the shard dispatches jobs, the member settles them, and the shard
//! reports what is stored.

use alloc::vec::Vec;
use core::ops::Range;

use bytes::{BufMut, Bytes, BytesMut};

use crate::batch_error::BatchError;
use crate::codec::Fields;
use crate::frame::{DecodeError, FrameHead, FrameKind};
use crate::header::HEADER_LEN;
use crate::ids::Offset;
use crate::limits::MAX_SETTLEMENTS;

/// Records that the shard has dispatched to this member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Jobs {
    /// This is the response to [`FetchIsolated`], and may have no record.
    pub isolated: bool,
    /// How many further records could be dispatched now. It saturates, and may be an estimate.
    pub backlog: u32,
    /// The records.
    pub batches: Vec<JobBatch>,
}

/// One entry of [`Jobs`]. Every record of its batch is a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobBatch {
    /// 1 plus the number of failures of each of these records.
    pub attempt: u32,
    /// For requests, how many milliseconds the requester still waits. 0 for records that are not requests.
    pub expires_in_ms: u32,
    /// The stamped batch, not yet checked; see [`Batch::check`](crate::Batch::check).
    pub batch: Bytes,
}

impl Jobs {
    /// Length of the body in bytes without the entries.
    pub const FIXED_LEN: usize = 1 + 4;

    /// Appends everything that stands before the entries. To write the frame without copying its batches, the caller goes on with
    /// [`JobBatch::encode_head`] and the batch of each entry.
    pub fn encode_head(&self, out: &mut BytesMut) {
        let entries = self
            .batches
            .iter()
            .map(|entry| JobBatch::HEAD_LEN + entry.batch.len());
        let head = FrameHead {
            kind: FrameKind::Jobs,
            length: (Self::FIXED_LEN + entries.sum::<usize>()) as u32,
        };
        out.put_slice(&head.to_bytes());
        self.encode_fixed(out);
    }

    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let mut fields = Fields::new(body);
        let mut jobs = Self {
            isolated: fields.flag("isolated")?,
            backlog: fields.u32("backlog")?,
            batches: Vec::new(),
        };
        while !fields.is_at_end() {
            jobs.batches.push(JobBatch::decode(&mut fields)?);
        }
        Ok(jobs)
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        self.encode_fixed(out);
        for entry in &self.batches {
            entry.encode_head(out);
            out.put_slice(&entry.batch);
        }
    }

    fn encode_fixed(&self, out: &mut BytesMut) {
        out.put_u8(self.isolated.into());
        out.put_u32_le(self.backlog);
    }
}

impl JobBatch {
    /// Length in bytes of what stands before the batch.
    pub const HEAD_LEN: usize = 4 + 4 + 4;

    /// Appends what stands before the batch.
    pub fn encode_head(&self, out: &mut BytesMut) {
        out.put_u32_le(self.attempt);
        out.put_u32_le(self.expires_in_ms);
        out.put_u32_le(self.batch.len() as u32);
    }

    fn decode(fields: &mut Fields) -> Result<Self, DecodeError> {
        let attempt = fields.positive_u32("attempt")?;
        let expires_in_ms = fields.u32("expires in")?;
        let length = fields.u32("batch")? as usize;
        // This also keeps the decoded entries smaller than their frame.
        if length < HEADER_LEN {
            return Err(BatchError::Length.into());
        }
        Ok(Self {
            attempt,
            expires_in_ms,
            batch: fields.raw("batch", length)?,
        })
    }
}

/// What a member says about records that were dispatched to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Outcome {
    /// They are processed.
    Ack,
    /// They have failed, and are redelivered after a delay.
    Nack,
    /// The member returns them. That is no failure.
    Release,
    /// The member resumes, and is still processing them.
    Claim,
    /// The program has got gaps. The settlement does not name offsets, but the gap frames of this QUIC stream, numbered from 0.
    ConfirmGaps,
    /// They are dispatched again after a delay. That is no failure. Only after [`Frame::MayPostpone`](crate::Frame::MayPostpone).
    Postpone,
}

impl Outcome {
    const fn to_wire(self) -> u8 {
        match self {
            Self::Ack => 0,
            Self::Nack => 1,
            Self::Release => 2,
            Self::Claim => 3,
            Self::ConfirmGaps => 4,
            Self::Postpone => 5,
        }
    }

    const fn from_wire(number: u8) -> Option<Self> {
        match number {
            0 => Some(Self::Ack),
            1 => Some(Self::Nack),
            2 => Some(Self::Release),
            3 => Some(Self::Claim),
            4 => Some(Self::ConfirmGaps),
            5 => Some(Self::Postpone),
            _ => None,
        }
    }
}

/// The outcome of a run of offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settlement {
    /// What has become of the records.
    pub outcome: Outcome,
    /// The first offset.
    pub from: Offset,
    /// How many offsets. Not 0.
    pub count: u32,
    /// For a nack or a postponement, the milliseconds until redelivery, below `u32::MAX`. `None` is the group's backoff for a nack,
    /// and no delay for a postponement. Other outcomes ignore it.
    pub delay_ms: Option<u32>,
}

/// The delay on the wire that stands for the group's backoff.
const BACKOFF: u32 = u32::MAX;

impl Settlement {
    /// The offsets.
    pub const fn range(&self) -> Range<Offset> {
        self.from..self.from.plus(self.count as u64)
    }

    fn decode(fields: &mut Fields) -> Result<Self, DecodeError> {
        let field = "outcome";
        Ok(Self {
            outcome: Outcome::from_wire(fields.u8(field)?).ok_or(DecodeError::Value { field })?,
            from: Offset(fields.u64("from")?),
            count: fields.positive_u32("count")?,
            delay_ms: Some(fields.u32("delay")?).filter(|delay| *delay != BACKOFF),
        })
    }

    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(self.outcome.to_wire());
        out.put_u64_le(self.from.0);
        out.put_u32_le(self.count);
        out.put_u32_le(self.delay_ms.map_or(BACKOFF, |delay| delay.min(BACKOFF - 1)));
    }
}

/// A member's acks, nacks, postponements, releases and claims.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settle {
    /// At most [`MAX_SETTLEMENTS`], which the shard applies in order.
    pub settlements: Vec<Settlement>,
}

impl Settle {
    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let mut fields = Fields::new(body);
        let count = usize::from(fields.u16("settlements")?);
        if count > MAX_SETTLEMENTS {
            return Err(DecodeError::Value { field: "settlements" });
        }
        let mut settlements = Vec::with_capacity(count);
        for _ in 0..count {
            settlements.push(Settlement::decode(&mut fields)?);
        }
        Ok(Self { settlements })
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        out.put_u16_le(u16::try_from(self.settlements.len()).unwrap_or(u16::MAX));
        for settlement in &self.settlements {
            settlement.encode(out);
        }
    }
}

/// Flow control of a member: limits of what the shard dispatches on this QUIC stream, counted from its beginning. They may go down.
/// Isolated records do not count. A member with nothing else to send repeats this frame as its heartbeat.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemberCredit {
    /// The limit in records.
    pub records: u64,
    /// The limit in bytes of batches. Records of uneven size may exceed it by a part of one batch.
    pub bytes: u64,
}

impl MemberCredit {
    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let mut fields = Fields::new(body);
        Ok(Self {
            records: fields.u64("records")?,
            bytes: fields.u64("bytes")?,
        })
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.records);
        out.put_u64_le(self.bytes);
    }
}

/// Asks for isolated records, which may have killed other members. [`Jobs`] is the response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FetchIsolated {
    /// How many records the member takes besides the first.
    pub more: u16,
}

impl FetchIsolated {
    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let more = Fields::new(body).trailing(Fields::u16, "more")?;
        Ok(Self { more })
    }

    pub(crate) fn encode(self, out: &mut BytesMut) {
        if self.more > 0 {
            out.put_u16_le(self.more);
        }
    }
}

/// What the shard has stored for a member, and what work it has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GroupStatus {
    /// The first so many [`Settle`] and [`Reply`](crate::Reply) frames of this QUIC stream survive a crash. On a memory stream they
    /// are applied.
    pub stored: u64,
    /// As in [`Jobs::backlog`].
    pub backlog: u32,
    /// How many isolated records could be fetched now.
    pub isolated: u32,
}

impl GroupStatus {
    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let mut fields = Fields::new(body);
        Ok(Self {
            stored: fields.u64("stored")?,
            backlog: fields.u32("backlog")?,
            isolated: fields.u32("isolated")?,
        })
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.stored);
        out.put_u32_le(self.backlog);
        out.put_u32_le(self.isolated);
    }
}
