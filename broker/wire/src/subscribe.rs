//! The frames of a subscription's QUIC stream: opening it, records, gaps, and credit for flow control.

use bytes::{BufMut, Bytes, BytesMut};

use crate::codec::{Fields, put_optional_u64, put_text, put_varint, read_varint};
use crate::filter::{FilterError, KeyFilter};
use crate::frame::{DecodeError, FrameHead, FrameKind};
use crate::ids::{Incarnation, Nanos, Offset, ShardId};
use crate::limits::MAX_BATCH_RECORDS;
use crate::name::StreamName;
use crate::named::Generation;
use crate::route::Owner;

/// Such a subscription sends [`Credit`] whenever it has read this many bytes since the last one, even if the limit is the same.
pub const READ_REPORT_BYTES: u64 = 256 << 10;

/// Where a subscription begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// With the next record that is stored.
    Latest,
    /// With the oldest record that is kept.
    Earliest,
    /// With this offset, or the oldest one that is kept after a gap.
    Offset(Offset),
    /// With the first batch that the leader appended at this time or later.
    Time(Nanos),
}

/// What happens when a subscription falls further behind than its window.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SlowPolicy {
    /// Publishers wait.
    Block,
    /// The oldest bytes up to the window are kept, later records are lost until these are read.
    DropNew,
    /// The newest bytes up to the window are kept, earlier records are lost.
    DropOld,
}

impl SlowPolicy {
    /// The policy's name in settings and metrics.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Block => "block",
            Self::DropNew => "drop_new",
            Self::DropOld => "drop_old",
        }
    }

    const fn to_wire(self) -> u8 {
        match self {
            Self::Block => 1,
            Self::DropNew => 2,
            Self::DropOld => 3,
        }
    }

    const fn from_wire(number: u8) -> Option<Self> {
        match number {
            1 => Some(Self::Block),
            2 => Some(Self::DropNew),
            3 => Some(Self::DropOld),
            _ => None,
        }
    }
}

/// Says that the batch at an offset was appended no later than a time. If a log has a later batch there, it has used the offset again, as
/// it does on a volume that was restored from an older copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AppendBound {
    /// An offset that the reader has passed.
    pub offset: Offset,
    /// By the leader's clock.
    pub time: Nanos,
}

impl AppendBound {
    fn decode(fields: &mut Fields, field: &'static str) -> Result<Option<Self>, DecodeError> {
        let bound = Self {
            offset: Offset(fields.u64(field)?),
            time: Nanos(fields.u64(field)?),
        };
        // That is how a frame says "none" before a field that a later version adds.
        Ok((bound != Self::default()).then_some(bound))
    }

    fn encode(self, out: &mut BytesMut) {
        out.put_u64_le(self.offset.0);
        out.put_u64_le(self.time.0);
    }
}

/// Opens a subscription of one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subscribe {
    /// The stream.
    pub stream: StreamName,
    /// The shard.
    pub shard: ShardId,
    /// Where to begin.
    pub start: Start,
    /// The incarnation of the stream that the start refers to; 0 for any. If it is a former one, a gap with the reason
    /// [`GapReason::FormerIncarnation`] comes first, and then the current incarnation from its earliest record on.
    pub incarnation: Incarnation,
    /// What to do when the subscriber is slow; `None` for the stream's default.
    pub policy: Option<SlowPolicy>,
    /// The window in bytes, 0 for the stream's default.
    pub window: u64,
    /// How many bytes of deliver frames the broker may send before it is given more by [`Credit`]; 0 for no limit but
    /// QUIC's own.
    pub credit: u64,
    /// The keys whose records are delivered; `None` for all records.
    pub filter: Option<KeyFilter>,
    /// What the last [`Snapshot`](crate::Snapshot) frame of this incarnation has said, if the subscription resumes; otherwise 0.
    pub first_horizon: Offset,
    /// The highest horizon that the subscription was told of, if that lies above its start and its first horizon; otherwise 0.
    pub horizon: Offset,
    /// A named subscription that asks for a new generation takes its name over only from a generation below this one; 0 for no limit.
    pub takeover_limit: Generation,
    /// Moves [`Start::Latest`] back by this many records that match the filter. It is 0 with any other start, and for a group.
    pub last_records: u64,
    /// The number of shards that the reader knows. With 0, no growth concerns it.
    pub shards: u32,
    /// Below this offset, the reader gets only the records of the transactions that were open there. A new subscription asks for one with
    /// [`Self::NEW_CUTOFF`], and resumes with [`Subscribed::cutoff`].
    pub cutoff: Offset,
    /// Unless this is 0, the reader instead gets only this many last records below the cutoff, once their transactions have ended.
    pub last_below_cutoff: u64,
    /// Whether the reader is a table, which needs all records of the shard. Brokers of 0.7.0 ignore it.
    pub is_table: bool,
    /// What a reader that resumes knows of the log. The broker refuses it with [`LogDiverged`](crate::ErrorCode::LogDiverged) if the log
    /// contradicts that.
    pub append_bound: Option<AppendBound>,
}

impl Subscribe {
    /// The first horizon with which a subscriber at offset 0 asks for the snapshot, if it has not been told of one.
    pub const ANY_HORIZON: Offset = Offset(1);

    /// The cutoff with which a new subscription lets the broker choose one.
    pub const NEW_CUTOFF: Offset = Offset(u64::MAX);

    /// A new subscription of all records in any incarnation, with the stream's defaults and no limit of credit.
    #[must_use]
    pub const fn new(stream: StreamName, shard: ShardId, start: Start) -> Self {
        Self {
            stream,
            shard,
            start,
            incarnation: Incarnation(0),
            policy: None,
            window: 0,
            credit: 0,
            filter: None,
            first_horizon: Offset::ZERO,
            horizon: Offset::ZERO,
            takeover_limit: Generation(0),
            last_records: 0,
            shards: 0,
            cutoff: Offset::ZERO,
            last_below_cutoff: 0,
            is_table: false,
            append_bound: None,
        }
    }

    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let mut fields = Fields::new(body);
        let stream = fields.stream_name()?;
        let shard = ShardId(fields.u32("shard")?);
        let kind = fields.u8("start")?;
        let number = fields.u64("start")?;
        let start = match kind {
            0 => Start::Latest,
            1 => Start::Earliest,
            2 => Start::Offset(Offset(number)),
            3 => Start::Time(Nanos(number)),
            _ => return Err(DecodeError::Value { field: "start" }),
        };
        let incarnation = Incarnation(fields.u128("incarnation")?);
        let policy = match fields.u8("policy")? {
            0 => None,
            number => Some(SlowPolicy::from_wire(number).ok_or(DecodeError::Value { field: "policy" })?),
        };
        let window = fields.u64("window")?;
        let credit = fields.u64("credit")?;
        let subscribe = Self {
            stream,
            shard,
            start,
            incarnation,
            policy,
            window,
            credit,
            filter: KeyFilter::decode_optional(&mut fields)?,
            first_horizon: Offset(fields.trailing(Fields::u64, "first horizon")?),
            horizon: Offset(fields.trailing(Fields::u64, "horizon")?),
            takeover_limit: Generation(fields.trailing(Fields::u64, "takeover limit")?),
            last_records: fields.trailing(Fields::u64, "last records")?,
            shards: fields.trailing(Fields::u32, "shards")?,
            cutoff: Offset(fields.trailing(Fields::u64, "cutoff")?),
            last_below_cutoff: fields.trailing(Fields::u64, "last below cutoff")?,
            is_table: fields.trailing(Fields::flag, "is table")?,
            append_bound: fields.trailing(AppendBound::decode, "append bound")?,
        };
        if subscribe.last_records > 0 && start != Start::Latest {
            return Err(DecodeError::Value {
                field: "last records",
            });
        }
        Ok(subscribe)
    }

    /// Decodes the fields as part of a request to join a group.
    pub(crate) fn decode_for_group(body: Bytes) -> Result<Self, DecodeError> {
        let subscribe = Self::decode_unfiltered(body)?;
        if subscribe.last_records > 0 {
            return Err(DecodeError::Value {
                field: "last records",
            });
        }
        Ok(subscribe)
    }

    /// Decodes the fields as part of a request that takes no filter. Ignoring one would deliver records that were not asked for.
    pub(crate) fn decode_unfiltered(body: Bytes) -> Result<Self, DecodeError> {
        let subscribe = Self::decode(body)?;
        match subscribe.filter {
            None => Ok(subscribe),
            Some(_) => Err(FilterError::NotAllowed.into()),
        }
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        put_text(out, self.stream.as_str());
        out.put_u32_le(self.shard.0);
        let (kind, number) = match self.start {
            Start::Latest => (0, 0),
            Start::Earliest => (1, 0),
            Start::Offset(offset) => (2, offset.0),
            Start::Time(time) => (3, time.0),
        };
        out.put_u8(kind);
        out.put_u64_le(number);
        out.put_u128_le(self.incarnation.0);
        out.put_u8(self.policy.map_or(0, SlowPolicy::to_wire));
        out.put_u64_le(self.window);
        out.put_u64_le(self.credit);
        let has_table = self.is_table || self.append_bound.is_some();
        let has_last_below_cutoff = self.last_below_cutoff > 0 || has_table;
        let has_cutoff = self.cutoff > Offset::ZERO || has_last_below_cutoff;
        let has_shards = self.shards > 0 || has_cutoff;
        // The frame ends with the last of these numbers that is not 0, unless `shards` follows.
        let numbers = [
            self.first_horizon.0,
            self.horizon.0,
            self.takeover_limit.0,
            self.last_records,
        ];
        let count = numbers
            .iter()
            .rposition(|number| *number > 0 || has_shards)
            .map_or(0, |last| last + 1);
        match &self.filter {
            Some(filter) => filter.encode(out),
            None if count > 0 => out.put_u8(0),
            None => {}
        }
        for number in &numbers[..count] {
            out.put_u64_le(*number);
        }
        if has_shards {
            out.put_u32_le(self.shards);
        }
        if has_cutoff {
            out.put_u64_le(self.cutoff.0);
        }
        if has_last_below_cutoff {
            out.put_u64_le(self.last_below_cutoff);
        }
        if has_table {
            out.put_u8(self.is_table.into());
        }
        if let Some(bound) = self.append_bound {
            bound.encode(out);
        }
    }
}

/// The subscription is registered: every record from here on is delivered or accounted for by a gap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subscribed {
    /// The stream's current incarnation.
    pub incarnation: Incarnation,
    /// The first offset that the subscription's deliveries and gaps cover.
    pub from: Offset,
    /// The policy in force; `None` where it is one that this version does not know.
    pub policy: Option<SlowPolicy>,
    /// The window in force, in bytes.
    pub window: u64,
    /// The broker that leads the shard; `None` from a broker without peers.
    pub owner: Option<Owner>,
    /// The offset after all that the shard can deliver now. Brokers always send it.
    pub end: Option<Offset>,
    /// The subscription's [first horizon](Subscribe::first_horizon), if it begins in a snapshot; otherwise 0. A subscriber that
    /// resumes before it has read a frame needs it to get the snapshot too.
    pub first_horizon: Offset,
    /// The subscription's [cutoff](Subscribe::cutoff), if it begins below that for the sake of a transaction; otherwise 0.
    pub cutoff: Offset,
    /// The subscription's name has committed in this added shard, so it has passed the cuts of the shard's ancestors.
    pub has_passed_cuts: bool,
    /// The bound of the offset before `from`, for a reader that resumes before it has got a batch.
    pub append_bound: Option<AppendBound>,
}

impl Subscribed {
    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let mut fields = Fields::new(body);
        Ok(Self {
            incarnation: Incarnation(fields.u128("incarnation")?),
            from: Offset(fields.u64("from")?),
            policy: SlowPolicy::from_wire(fields.u8("policy")?),
            window: fields.u64("window")?,
            owner: Owner::decode_optional(&mut fields)?,
            end: fields.trailing(Fields::optional_u64, "end")?.map(Offset),
            first_horizon: Offset(fields.trailing(Fields::u64, "first horizon")?),
            cutoff: Offset(fields.trailing(Fields::u64, "cutoff")?),
            has_passed_cuts: fields.trailing(Fields::flag, "passed cuts")?,
            append_bound: fields.trailing(AppendBound::decode, "append bound")?,
        })
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        out.put_u128_le(self.incarnation.0);
        out.put_u64_le(self.from.0);
        out.put_u8(self.policy.map_or(0, SlowPolicy::to_wire));
        out.put_u64_le(self.window);
        let has_cuts = self.has_passed_cuts || self.append_bound.is_some();
        let has_cutoff = self.cutoff > Offset::ZERO || has_cuts;
        let has_horizon = self.first_horizon > Offset::ZERO || has_cutoff;
        let has_end = self.end.is_some() || has_horizon;
        if let Some(owner) = &self.owner {
            owner.encode(out);
        } else if has_end {
            Owner::encode_none(out);
        }
        if has_end {
            put_optional_u64(out, self.end.map(|end| end.0));
        }
        if has_horizon {
            out.put_u64_le(self.first_horizon.0);
        }
        if has_cutoff {
            out.put_u64_le(self.cutoff.0);
        }
        if has_cuts {
            out.put_u8(self.has_passed_cuts.into());
        }
        if let Some(bound) = self.append_bound {
            bound.encode(out);
        }
    }
}

/// Flow control: the broker may send this many bytes of deliver frames in total, heads included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Credit {
    /// Bytes since the subscription began; a lower number than before has no effect.
    pub limit: u64,
}

impl Credit {
    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            limit: Fields::new(body).u64("limit")?,
        })
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.limit);
    }
}

/// Which records of a batch a delivery is about.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Selection {
    /// All whose offsets lie in the delivery's range.
    #[default]
    All,
    /// The records with these indices, as validated varints: the first index, then for each further one its distance minus one.
    Some(Bytes),
}

impl Selection {
    /// The records of these indices, which rise.
    pub fn of(indices: impl Iterator<Item = u32>) -> Self {
        let mut bytes = BytesMut::new();
        let mut next = 0;
        for index in indices {
            debug_assert!(u64::from(index) >= next, "indices rise");
            put_varint(&mut bytes, u64::from(index).saturating_sub(next));
            next = u64::from(index) + 1;
        }
        Self::Some(bytes.freeze())
    }

    /// The selected indices in rising order; `None` stands for all.
    pub fn indices(&self) -> Option<impl Iterator<Item = u32> + '_> {
        let Self::Some(bytes) = self else { return None };
        let mut at = 0;
        let mut next = 0_u64;
        Some(core::iter::from_fn(move || {
            let index = next.saturating_add(read_varint(bytes, &mut at)?);
            next = index.saturating_add(1);
            u32::try_from(index).ok()
        }))
    }

    fn check(bytes: &Bytes) -> Result<(), DecodeError> {
        let mut at = 0;
        let mut next = 0_u64;
        while at < bytes.len() {
            let step = read_varint(bytes, &mut at).ok_or(DecodeError::Value { field: "selection" })?;
            next = next.saturating_add(step).saturating_add(1);
            if next > u64::from(MAX_BATCH_RECORDS) {
                return Err(DecodeError::Value { field: "selection" });
            }
        }
        Ok(())
    }
}

/// Records: one batch, the range of offsets that the delivery covers, and which of the records are selected. Offsets of the range
/// without a record (control, compacted, filtered) are no gap. Records of the batch outside the range are skipped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Deliver {
    /// The first offset of the range.
    pub from: Offset,
    /// The offset after the range.
    pub to: Offset,
    /// Which of the records in the range.
    pub selection: Selection,
    /// The stamped batch, not yet checked; see [`Batch::check`](crate::Batch::check). Empty if the range has none.
    pub batch: Bytes,
}

impl Deliver {
    /// Appends everything that stands before the batch: head of the frame, range, selection. The batch's
    /// `batch_len` bytes follow on the stream as they lie in the ring.
    pub fn encode_head(
        from: Offset,
        to: Offset,
        selection: &Selection,
        batch_len: usize,
        out: &mut BytesMut,
    ) {
        let selected = match selection {
            Selection::All => None,
            Selection::Some(bytes) => Some(bytes),
        };
        let selected_len = selected.map_or(0, Bytes::len);
        let length = FIXED_LEN + selected_len + batch_len;
        out.put_slice(
            &FrameHead {
                kind: FrameKind::Deliver,
                length: length as u32,
            }
            .to_bytes(),
        );
        put_range(from, to, selected.map(Bytes::len), out);
        out.put_slice(selected.map_or(&[][..], |bytes| bytes));
    }

    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let mut fields = Fields::new(body);
        let from = Offset(fields.u64("from")?);
        let to = Offset(fields.u64("to")?);
        if from >= to {
            return Err(DecodeError::Value { field: "range" });
        }
        let selection = match fields.u32("selection")? {
            ALL => Selection::All,
            length => {
                let bytes = fields.raw("selection", length as usize)?;
                Selection::check(&bytes)?;
                Selection::Some(bytes)
            }
        };
        Ok(Self {
            from,
            to,
            selection,
            batch: fields.rest(),
        })
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        match &self.selection {
            Selection::All => put_range(self.from, self.to, None, out),
            Selection::Some(bytes) => {
                put_range(self.from, self.to, Some(bytes.len()), out);
                out.put_slice(bytes);
            }
        }
        out.put_slice(&self.batch);
    }
}

/// Length in bytes of range and selection length.
const FIXED_LEN: usize = 8 + 8 + 4;
/// The value of the selection's length that means: there is no selection, all records are delivered.
const ALL: u32 = u32::MAX;

fn put_range(from: Offset, to: Offset, selected_len: Option<usize>, out: &mut BytesMut) {
    out.put_u64_le(from.0);
    out.put_u64_le(to.0);
    out.put_u32_le(selected_len.map_or(ALL, |length| length as u32));
}

/// Why a subscription was not given records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum GapReason {
    /// It was slow, and the policy is [`SlowPolicy::DropNew`].
    DropNew,
    /// It was slow, and the policy is [`SlowPolicy::DropOld`].
    DropOld,
    /// They were no longer kept when it asked for them.
    NotKept,
    /// They belonged to a former incarnation of the stream.
    FormerIncarnation,
    /// They were damaged.
    Damaged,
    /// A reason that this version does not know.
    Unlisted(u8),
}

impl GapReason {
    /// The reason's number.
    pub const fn to_wire(self) -> u8 {
        match self {
            Self::DropNew => 1,
            Self::DropOld => 2,
            Self::NotKept => 3,
            Self::FormerIncarnation => 4,
            Self::Damaged => 5,
            Self::Unlisted(number) => number,
        }
    }

    /// The reason of a number.
    pub const fn from_wire(number: u8) -> Self {
        match number {
            1 => Self::DropNew,
            2 => Self::DropOld,
            3 => Self::NotKept,
            4 => Self::FormerIncarnation,
            5 => Self::Damaged,
            other => Self::Unlisted(other),
        }
    }
}

/// How many records a gap stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lost {
    /// This many.
    Exactly(u64),
    /// This many or fewer.
    AtMost(u64),
    /// The number is unknown.
    Unknown,
}

/// Records that the subscription was not given.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gap {
    /// The first offset of the gap.
    pub from: Offset,
    /// The offset after the gap. `None` if the gap reaches to the end of a former incarnation; the next delivery's offsets then belong
    /// to the current one.
    pub to: Option<Offset>,
    /// Why.
    pub reason: GapReason,
    /// How many.
    pub lost: Lost,
}

impl Gap {
    pub(crate) fn decode(body: Bytes) -> Result<Self, DecodeError> {
        let mut fields = Fields::new(body);
        let from = Offset(fields.u64("from")?);
        let to = fields.optional_u64("to")?.map(Offset);
        if to.is_some_and(|to| to <= from) {
            return Err(DecodeError::Value { field: "to" });
        }
        let reason = GapReason::from_wire(fields.u8("reason")?);
        let exact = fields.u8("lost")?;
        let records = fields.u64("lost")?;
        let lost = match exact {
            0 => Lost::Exactly(records),
            1 => Lost::AtMost(records),
            2.. => Lost::Unknown,
        };
        Ok(Self {
            from,
            to,
            reason,
            lost,
        })
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.from.0);
        put_optional_u64(out, self.to.map(|to| to.0));
        out.put_u8(self.reason.to_wire());
        let (exact, records) = match self.lost {
            Lost::Exactly(records) => (0, records),
            Lost::AtMost(records) => (1, records),
            Lost::Unknown => (2, 0),
        };
        out.put_u8(exact);
        out.put_u64_le(records);
    }
}
