//! The names of a shard's subscriptions: who holds each one, and where it stands.
//!
//! A change is first prepared as a control batch, and takes effect when that batch is appended. Recovery applies the same batches,
//! so it arrives at the same table. Only a commit takes effect at once; the next control batch carries it.

mod stored;

use alloc::collections::BTreeMap;
use core::ops::Range;

use felix_wire::{Batch, ErrorCode, Generation, IncomingBatch, Nanos, Offset, SubscriptionName};

/// Most names of a stream.
pub const MAX_NAMES: usize = 1000;

/// Bytes of memory that a name takes in one shard at most: its text, and its entry in a tree whose nodes may be half empty.
pub const NAME_BYTES: u64 = 256;

/// Which subscription holds a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The generation that created the name. It tells the name from a deleted one that a crash has left in some shards.
    pub created: Generation,
    /// The generation of the newest subscription.
    pub generation: Generation,
}

/// Why something cannot be done under a name.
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
    /// There is no place for another name.
    #[error("the stream has {MAX_NAMES} names, as many as it may; delete one with the admin API")]
    TooMany,
    /// A commit covers records that nobody can have read.
    #[error("the committed offset lies beyond the end of the shard")]
    BeyondEnd,
}

impl NameRefusal {
    /// What the client is told.
    pub const fn code(self) -> ErrorCode {
        match self {
            Self::Superseded => ErrorCode::Superseded,
            Self::Unknown => ErrorCode::UnknownName,
            Self::TooMany => ErrorCode::TooManyNames,
            Self::BeyondEnd => ErrorCode::ProtocolViolation,
        }
    }
}

/// What the log holds of a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Standing {
    claim: Claim,
    /// Everything below this offset is done.
    position: Offset,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    standing: Standing,
    /// The last control batch that has the name.
    written_at: Offset,
    /// The control batch that recovery would rely on while that one is not safe.
    fallback: Offset,
    /// The next control batch has to carry the name.
    due: bool,
}

/// The names of one shard. `tail` is always the offset below which its log is safe.
#[derive(Clone, Debug, Default)]
pub struct NamedSubscriptions {
    entries: BTreeMap<SubscriptionName, Entry>,
    /// The latest control batches in a row. Positions move past them without a commit: otherwise each commit would cause the next,
    /// and a name that has read everything would be told a gap when retention removes them.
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
        self.entries.get(name).map(|entry| entry.standing.claim)
    }

    /// Where a subscription with this claim begins, unless the name is new here.
    pub fn position(&self, name: &SubscriptionName, claim: Claim) -> Option<Offset> {
        let standing = self.entries.get(name)?.standing;
        (standing.claim.created == claim.created).then_some(standing.position)
    }

    /// The claim that shard 0 gives to a new subscription while its log ends at `end`, and the control batch that stores it. The
    /// generation is the offset behind that batch, so it rises whatever is deleted or removed. A new name stands at `start`.
    pub fn prepare_takeover(
        &self,
        name: &SubscriptionName,
        end: Offset,
        start: Offset,
        now: Nanos,
    ) -> Result<(Claim, Option<IncomingBatch>), NameRefusal> {
        // A summary may hold a higher generation whose batch a crash took back. No client was told that one.
        let generation = Generation(end.0 + 1);
        let created = self.claim(name).map_or(generation, |claim| claim.created);
        let claim = Claim { created, generation };
        Ok((claim, self.prepare_holder(name, claim, start, now)?))
    }

    /// The control batch with which another shard follows a claim; `None` if it has done so. A new name stands at `start`.
    pub fn prepare_claim(
        &self,
        name: &SubscriptionName,
        claim: Claim,
        start: Offset,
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
        start: Offset,
        now: Nanos,
    ) -> Result<Option<IncomingBatch>, NameRefusal> {
        if self.entries.len() >= MAX_NAMES && !self.entries.contains_key(name) {
            return Err(NameRefusal::TooMany);
        }
        let position = self.past_controls(self.position(name, claim).unwrap_or(start));
        Ok(self.prepare(Some((name, Some(Standing { claim, position }))), now))
    }

    /// The control batch that deletes the name which the generation `created` has made; `None` if the shard does not have that.
    pub fn prepare_deletion(
        &self,
        name: &SubscriptionName,
        created: Generation,
        now: Nanos,
    ) -> Option<IncomingBatch> {
        self.claim(name).filter(|claim| claim.created == created)?;
        self.prepare(Some((name, None)), now)
    }

    /// The control batch with the positions that the log needs; `None` if it has them all.
    pub fn prepare_positions(&self, now: Nanos) -> Option<IncomingBatch> {
        self.prepare(None, now)
    }

    fn prepare(
        &self,
        change: Option<(&SubscriptionName, Option<Standing>)>,
        now: Nanos,
    ) -> Option<IncomingBatch> {
        let due = self.entries.iter().filter(|(_, entry)| entry.due);
        let due = due.map(|(name, entry)| (name, Some(entry.standing)));
        stored::control_batch(due.chain(change), now)
    }

    /// Each name with its position and its lag: the offsets from there to the last record, control batches between them included.
    pub fn list(&self, tail: Offset) -> impl Iterator<Item = (&SubscriptionName, Offset, u64)> {
        let records_end = if self.controls.end >= tail {
            self.controls.start.min(tail)
        } else {
            tail
        };
        self.entries.iter().map(move |(name, entry)| {
            let position = entry.standing.position.min(tail);
            (name, position, records_end.0.saturating_sub(position.0))
        })
    }

    /// Bytes of memory that the names take.
    pub fn bytes(&self) -> u64 {
        self.entries.len() as u64 * NAME_BYTES
    }

    /// The offset behind the last control batch. Once the log is safe up to there, a crash takes back no claim and no deletion.
    pub const fn written_to(&self) -> Offset {
        self.controls.end
    }

    /// Notes that the holder of a name is done with everything below `offset`. A position never moves back.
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
        let offset = self.past_controls(offset);
        if let Some(entry) = self.entries.get_mut(name)
            && offset > entry.standing.position
        {
            entry.standing.position = offset;
            entry.due = true;
        }
        Ok(())
    }

    /// Takes a control batch that was appended or recovered.
    pub(crate) fn apply(&mut self, batch: &Batch, tail: Offset) {
        let (at, behind) = (batch.base_offset(), batch.next_offset());
        for (name, standing) in stored::changes(batch) {
            let Some(standing) = standing else {
                self.entries.remove(&name);
                continue;
            };
            let entry = Entry {
                standing,
                written_at: at,
                fallback: self.entries.get(&name).map_or(at, |entry| entry.relies_on(tail)),
                due: false,
            };
            self.entries.insert(name, entry);
        }
        if self.controls.end != at {
            self.controls.start = at;
        }
        self.controls.end = behind;
        for entry in self.entries.values_mut() {
            if entry.standing.position == at {
                entry.standing.position = behind;
            }
        }
    }

    /// The log is to lose what lies below `offset`, so the names that were last written there become due. Returns whether it can
    /// do that now without losing a name.
    pub(crate) fn vacate_below(&mut self, offset: Offset, tail: Offset) -> bool {
        for entry in self.entries.values_mut() {
            entry.due |= entry.written_at < offset;
        }
        self.entries.values().all(|entry| entry.relies_on(tail) >= offset)
    }

    /// Makes every name due.
    pub(crate) fn write_all_again(&mut self) {
        for entry in self.entries.values_mut() {
            entry.due = true;
        }
    }

    /// The log ends at `end` now. Records will take the offsets from there on, so no position may stand behind them.
    pub(crate) fn cut(&mut self, end: Offset) {
        self.controls = self.controls.start.min(end)..self.controls.end.min(end);
        for entry in self.entries.values_mut() {
            *entry = entry.cut(end);
        }
    }

    fn past_controls(&self, offset: Offset) -> Offset {
        if self.controls.contains(&offset) {
            self.controls.end
        } else {
            offset
        }
    }
}

impl Entry {
    /// The control batch from which recovery would take the name.
    fn relies_on(&self, tail: Offset) -> Offset {
        if self.written_at < tail {
            self.written_at
        } else {
            self.fallback
        }
    }

    /// What holds of the entry in a log that ends at `end`.
    fn cut(mut self, end: Offset) -> Self {
        self.standing.position = self.standing.position.min(end);
        self.due |= self.written_at >= end;
        self.written_at = self.relies_on(end);
        self
    }
}
