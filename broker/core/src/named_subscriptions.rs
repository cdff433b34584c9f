//! The named subscriptions of one shard: which subscriber holds each name, and its committed offset (Kafka's consumer offset).
//!
//! A change is first prepared as a control batch, and takes effect when that batch is appended. Recovery applies the same batches,
//! so it arrives at the same table. Only an offset commit takes effect at once; the next control batch stores it.

mod stored;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::ops::Range;

use felix_wire::{Batch, ErrorCode, Generation, IncomingBatch, Nanos, Offset, SubscriptionName};

use crate::control::ControlState;
use crate::summary::{NAMED_SUBSCRIPTIONS, write_section};
pub(crate) use stored::restored;

/// Maximum number of named subscriptions of a stream.
pub const MAX_NAMED_SUBSCRIPTIONS: usize = 1000;

/// Maximum bytes of memory for a named subscription in one shard: its name, and its entry in a tree whose nodes may be half empty.
pub const NAMED_SUBSCRIPTION_BYTES: u64 = 256;

/// Says which subscriber holds a name. A generation is a fencing token: a higher one supersedes all lower ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The generation that created the name. It distinguishes the name from a deleted one that a crash has left in some shards.
    pub created: Generation,
    /// The generation of the newest subscriber.
    pub generation: Generation,
}

/// Why an operation on a named subscription is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NameRefusal {
    /// A higher generation holds the name.
    #[error(
        "a newer subscription has taken the name over; give each program that reads at the same time a name of its own"
    )]
    Superseded,
    /// The shard does not know the name with this generation.
    #[error("the name was deleted, alone or with its stream; open a new subscription to begin again")]
    Unknown,
    /// The stream has the maximum number of named subscriptions.
    #[error(
        "the stream has reached its limit of {MAX_NAMED_SUBSCRIPTIONS} named subscriptions; delete one with the admin API"
    )]
    TooMany,
    /// An offset commit covers records that nobody can have read.
    #[error("the committed offset lies beyond the end of the shard")]
    BeyondEnd,
}

impl NameRefusal {
    /// The error code for the client.
    pub const fn code(self) -> ErrorCode {
        match self {
            Self::Superseded => ErrorCode::Superseded,
            Self::Unknown => ErrorCode::UnknownName,
            Self::TooMany => ErrorCode::TooManyNames,
            Self::BeyondEnd => ErrorCode::ProtocolViolation,
        }
    }
}

/// What the log stores about a named subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct SubscriptionState {
    claim: Claim,
    /// The subscriber has processed everything below this offset.
    committed: Offset,
    /// The horizon of the snapshot with which the name has begun at offset 0; otherwise 0.
    first_horizon: Offset,
    /// See [`NamedSubscriptions::cutoff`].
    cutoff: Offset,
    /// See [`NamedSubscriptions::has_passed_cuts`].
    has_passed_cuts: bool,
}

/// Where a name that is new in a shard begins.
#[derive(Clone, Copy, Debug, Default)]
pub struct NameStart {
    /// Its first committed offset.
    pub offset: Offset,
    /// See [`NamedSubscriptions::first_horizon`].
    pub first_horizon: Offset,
    /// See [`NamedSubscriptions::cutoff`].
    pub cutoff: Offset,
}

impl From<Offset> for NameStart {
    fn from(offset: Offset) -> Self {
        Self {
            offset,
            first_horizon: Offset::ZERO,
            cutoff: Offset::ZERO,
        }
    }
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    state: SubscriptionState,
    /// The offset of the last control batch that contains the name.
    written_at: Offset,
    /// The offset of the control batch that recovery would use while the one at `written_at` is not synced.
    fallback: Offset,
    /// The next control batch has to contain the name.
    due: bool,
    /// The start and the end of the offsets that [`NamedSubscriptions::skip_aborted`] has got last. They are not stored.
    aborted: (Offset, Offset),
}

/// The named subscriptions of one shard. `tail` is always the offset below which its log is synced.
#[derive(Clone, Debug, Default)]
pub struct NamedSubscriptions {
    entries: BTreeMap<SubscriptionName, Entry>,
    /// The offsets of the latest run of consecutive control batches. Committed offsets move past them by themselves. Otherwise each
    /// offset commit would cause the next, and a subscription that has read everything would get a gap when retention removes them.
    controls: Range<Offset>,
}

impl NamedSubscriptions {
    /// The claim on a name, if `generation` holds it.
    pub fn held_by(&self, name: &SubscriptionName, generation: Generation) -> Result<Claim, NameRefusal> {
        match self.claim(name) {
            Some(claim) if claim.generation == generation => Ok(claim),
            Some(claim) if claim.generation > generation => Err(NameRefusal::Superseded),
            Some(_) | None => Err(NameRefusal::Unknown),
        }
    }

    /// The claim on a name, if the shard knows the name.
    pub fn claim(&self, name: &SubscriptionName) -> Option<Claim> {
        self.entries.get(name).map(|entry| entry.state.claim)
    }

    /// The committed offset for a subscriber with this claim; `None` if the name is new in this shard.
    pub fn committed_offset(&self, name: &SubscriptionName, claim: Claim) -> Option<Offset> {
        let state = self.entries.get(name)?.state;
        (state.claim.created == claim.created).then_some(state.committed)
    }

    /// The horizon of the snapshot with which a name has begun; see [`SnapshotCursor::begun_at`](crate::SnapshotCursor::begun_at).
    pub fn first_horizon(&self, name: &SubscriptionName) -> Offset {
        let entry = self.entries.get(name);
        entry.map_or(Offset::ZERO, |entry| entry.state.first_horizon)
    }

    /// The [cutoff](crate::ReaderStart::cutoff) with which a name has begun.
    pub fn cutoff(&self, name: &SubscriptionName) -> Offset {
        let entry = self.entries.get(name);
        entry.map_or(Offset::ZERO, |entry| entry.state.cutoff)
    }

    /// Whether a name has read the ancestors of this added shard up to their cuts. Its committed offset does not tell, because that
    /// begins anywhere, and moves past control batches by itself.
    pub fn has_passed_cuts(&self, name: &SubscriptionName) -> bool {
        self.entries
            .get(name)
            .is_some_and(|entry| entry.state.has_passed_cuts)
    }

    pub(crate) fn pass_cuts(&mut self, name: &SubscriptionName) {
        if let Some(entry) = self.entries.get_mut(name) {
            entry.due |= !entry.state.has_passed_cuts;
            entry.state.has_passed_cuts = true;
        }
    }

    /// See [`Shard::lower_first_horizons`](crate::Shard::lower_first_horizons).
    pub(crate) fn lower_first_horizons(&mut self, offset: Offset) {
        for entry in self.entries.values_mut() {
            if entry.state.first_horizon > offset.max(entry.state.committed) {
                entry.state.first_horizon = offset;
                entry.due = true;
            }
        }
    }

    /// Fails if the name has a generation of `limit` or above, unless that is 0. A subscriber sets the limit just above the generation
    /// that it knows. So a request that arrives after its own retry, or after any other takeover, has no effect.
    pub fn check_takeover(&self, name: &SubscriptionName, limit: Generation) -> Result<(), NameRefusal> {
        match self.claim(name) {
            Some(claim) if limit.0 > 0 && claim.generation >= limit => Err(NameRefusal::Superseded),
            Some(_) | None => Ok(()),
        }
    }

    /// The claim that shard 0 gives to a new subscriber while its log ends at `end`, and the control batch that stores it. The
    /// generation is the offset after that batch, so it rises whatever is deleted or removed. Only a new name takes `start`.
    pub fn prepare_takeover(
        &self,
        name: &SubscriptionName,
        end: Offset,
        start: NameStart,
        now: Nanos,
    ) -> Result<(Claim, Option<IncomingBatch>), NameRefusal> {
        // A summary may contain a higher generation whose batch was lost in a crash. No client has received that one.
        let generation = Generation(end.0 + 1);
        let created = self.claim(name).map_or(generation, |claim| claim.created);
        let claim = Claim { created, generation };
        Ok((claim, self.prepare_holder(name, claim, start, now)?))
    }

    /// The control batch with which another shard adopts a claim of shard 0; `None` if it has done so. Only a new name takes `start`.
    pub fn prepare_claim(
        &self,
        name: &SubscriptionName,
        claim: Claim,
        start: NameStart,
        now: Nanos,
    ) -> Result<Option<IncomingBatch>, NameRefusal> {
        match self.claim(name) {
            Some(held) if held == claim => Ok(None),
            Some(held) if held.generation > claim.generation => Err(NameRefusal::Superseded),
            Some(_) | None => self.prepare_holder(name, claim, start, now),
        }
    }

    fn prepare_holder(
        &self,
        name: &SubscriptionName,
        claim: Claim,
        start: NameStart,
        now: Nanos,
    ) -> Result<Option<IncomingBatch>, NameRefusal> {
        if self.entries.len() >= MAX_NAMED_SUBSCRIPTIONS && !self.entries.contains_key(name) {
            return Err(NameRefusal::TooMany);
        }
        let start = self
            .committed_offset(name, claim)
            .map_or(start, |offset| NameStart {
                offset,
                first_horizon: self.first_horizon(name),
                cutoff: self.cutoff(name),
            });
        let state = SubscriptionState {
            claim,
            committed: self.skip_control_batches(start.offset),
            first_horizon: start.first_horizon,
            cutoff: start.cutoff,
            has_passed_cuts: self.committed_offset(name, claim).is_some() && self.has_passed_cuts(name),
        };
        Ok(self.prepare(name, Some(state), now))
    }

    /// The control batch that deletes the name, if the generation `created` has created it; otherwise `None`.
    pub fn prepare_deletion(
        &self,
        name: &SubscriptionName,
        created: Generation,
        now: Nanos,
    ) -> Option<IncomingBatch> {
        if self.claim(name)?.created != created {
            return None;
        }
        self.prepare(name, None, now)
    }

    /// Each name with its committed offset and its lag. The lag counts the offsets up to the last record, including control batches
    /// in between.
    pub fn list(&self, tail: Offset) -> impl Iterator<Item = (&SubscriptionName, Offset, u64)> {
        let records_end = self.records_end(tail);
        self.entries.iter().map(move |(name, entry)| {
            let committed = entry.state.committed.min(tail);
            (name, committed, records_end.0.saturating_sub(committed.0))
        })
    }

    /// Whether the shard knows a name, and that has committed the record at `offset`.
    pub fn has_committed(&self, name: &SubscriptionName, offset: Offset) -> bool {
        self.entries
            .get(name)
            .is_some_and(|entry| offset < entry.state.committed)
    }

    /// The lowest committed offset of any name.
    pub(crate) fn lowest_committed(&self) -> Option<Offset> {
        self.entries.values().map(|entry| entry.state.committed).min()
    }

    pub(crate) fn records_end(&self, tail: Offset) -> Offset {
        if self.controls.end >= tail {
            self.controls.start.min(tail)
        } else {
            tail
        }
    }

    /// Records that the holder of a name has processed everything below `offset`. A committed offset never moves back.
    pub(crate) fn commit(
        &mut self,
        name: &SubscriptionName,
        generation: Generation,
        offset: Offset,
        tail: Offset,
    ) -> Result<(), NameRefusal> {
        self.held_by(name, generation)?;
        if offset > tail {
            return Err(NameRefusal::BeyondEnd);
        }
        self.advance(name, offset);
        Ok(())
    }

    /// These offsets have only aborted records and control batches. A subscriber gets nothing there that it could commit, so its
    /// committed offset moves past them once it has reached them.
    pub(crate) fn skip_aborted(&mut self, name: &SubscriptionName, offsets: Range<Offset>) {
        if let Some(entry) = self.entries.get_mut(name) {
            entry.aborted = (offsets.start, offsets.end);
            let committed = entry.state.committed;
            self.advance(name, committed);
        }
    }

    fn advance(&mut self, name: &SubscriptionName, mut offset: Offset) {
        if let Some((start, end)) = self.entries.get(name).map(|entry| entry.aborted)
            && (start..end).contains(&offset)
        {
            offset = end;
        }
        let offset = self.skip_control_batches(offset);
        if let Some(entry) = self.entries.get_mut(name)
            && offset > entry.state.committed
        {
            entry.state.committed = offset;
            entry.due = true;
        }
    }

    /// The changes that the log does not have yet.
    fn due_changes(&self) -> impl Iterator<Item = (&SubscriptionName, Option<SubscriptionState>)> {
        let due = self.entries.iter().filter(|(_, entry)| entry.due);
        due.map(|(name, entry)| (name, Some(entry.state)))
    }

    /// The control batch that sets or deletes one name, and carries all due changes too. It has one record, so it takes one offset.
    fn prepare(
        &self,
        name: &SubscriptionName,
        state: Option<SubscriptionState>,
        now: Nanos,
    ) -> Option<IncomingBatch> {
        let value = stored::encode_changes(self.due_changes().chain([(name, state)]));
        IncomingBatch::control(now, stored::KEY, &value)
    }

    fn skip_control_batches(&self, offset: Offset) -> Offset {
        if self.controls.contains(&offset) {
            self.controls.end
        } else {
            offset
        }
    }
}

impl ControlState for NamedSubscriptions {
    fn key(&self) -> &'static [u8] {
        stored::KEY
    }

    fn due(&self, _: Nanos) -> Vec<u8> {
        stored::encode_changes(self.due_changes())
    }

    fn write_summary(&self, tail: Offset, out: &mut Vec<u8>) {
        write_section(out, NAMED_SUBSCRIPTIONS, |out| {
            stored::encode_summary(self, tail, out)
        });
    }

    fn read_summary(&mut self, tag: u32, section: &[u8]) {
        if tag == NAMED_SUBSCRIPTIONS {
            *self = stored::decode_summary(section).unwrap_or_default();
        }
    }

    fn apply(&mut self, batch: &Batch, tail: Offset) {
        let at = batch.base_offset();
        let behind = batch.next_offset();
        for (name, state) in stored::decode_changes(batch) {
            let Some(state) = state else {
                self.entries.remove(&name);
                continue;
            };
            let entry = Entry {
                state,
                written_at: at,
                fallback: self.entries.get(&name).map_or(at, |entry| entry.relies_on(tail)),
                due: false,
                aborted: self
                    .entries
                    .get(&name)
                    .map(|entry| entry.aborted)
                    .unwrap_or_default(),
            };
            self.entries.insert(name, entry);
        }
        if self.controls.end != at {
            self.controls.start = at;
        }
        self.controls.end = behind;
        for entry in self.entries.values_mut() {
            if entry.state.committed == at {
                entry.state.committed = behind;
            }
        }
    }

    fn prepare_removal_below(&mut self, offset: Offset, tail: Offset) -> bool {
        for entry in self.entries.values_mut() {
            entry.due |= entry.written_at < offset;
        }
        self.entries.values().all(|entry| entry.relies_on(tail) >= offset)
    }

    fn mark_all_due(&mut self) {
        for entry in self.entries.values_mut() {
            entry.due = true;
        }
    }

    fn truncate(&mut self, end: Offset) {
        // New records will take the offsets from `end` on, so no committed offset may lie after it.
        self.controls = self.controls.start.min(end)..self.controls.end.min(end);
        for entry in self.entries.values_mut() {
            *entry = entry.cut(end);
        }
    }

    fn bytes(&self) -> u64 {
        self.entries.len() as u64 * NAMED_SUBSCRIPTION_BYTES
    }

    fn written_to(&self) -> Offset {
        self.controls.end
    }
}

impl Entry {
    /// The offset of the control batch from which recovery would take the name.
    fn relies_on(&self, tail: Offset) -> Offset {
        if self.written_at < tail {
            self.written_at
        } else {
            self.fallback
        }
    }

    /// The entry as it is valid in a log that is truncated at `end`.
    fn cut(mut self, end: Offset) -> Self {
        self.state.committed = self.state.committed.min(end);
        self.due |= self.written_at >= end;
        self.written_at = self.relies_on(end);
        self
    }
}
