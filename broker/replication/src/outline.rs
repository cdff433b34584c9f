//! What a copy knows of its log without reading it: what the settled batches have said, and a line for each later one.

use std::collections::VecDeque;

use bytes::{Buf, BufMut};
use felix_core::{Limits, ReplicatedState, StateUpdate};
use felix_log::{End, ShardKey};
use felix_wire::{Batch, Nanos, Offset, Stamp, Term};

use crate::{Members, ReplicaId};

/// The tag of its section in a state file.
const SECTION: u32 = 4;
/// A snapshot leaves out the producers that have been silent for longest, so that it fits a message.
const SNAPSHOT_BYTES: u64 = 4 << 20;

#[derive(Clone, Debug)]
pub(crate) struct Outline {
    pub(crate) settled: End,
    /// Tables and members include the batches up to this number. After a snapshot they are ahead of the log.
    pub(crate) known_to: u64,
    pub(crate) tables: ReplicatedState,
    pub(crate) members: Members,
    /// The number of the batch that has these members.
    pub(crate) members_at: u64,
    /// What every copy had synced, as the last batch says.
    pub(crate) synced_by_all: Offset,
    lines: VecDeque<(End, StateUpdate)>,
}

impl Default for Outline {
    /// That of an empty log. A copy that joins later begins with the founders too.
    fn default() -> Self {
        Self {
            settled: End::default(),
            known_to: 0,
            tables: ReplicatedState::from_summary(&[], Limits::default()),
            members: Members::of([1, 2, 3].map(ReplicaId).into()),
            members_at: 0,
            synced_by_all: Offset::ZERO,
            lines: VecDeque::new(),
        }
    }
}

impl Outline {
    pub(crate) fn end(&self) -> End {
        self.lines.back().map_or(self.settled, |(end, _)| *end)
    }

    /// The end behind the last settled batch or a later one.
    pub(crate) fn behind(&self, number: u64) -> Option<End> {
        if number == self.settled.index {
            return Some(self.settled);
        }
        self.line(number).map(|(end, _)| *end)
    }

    fn line(&self, number: u64) -> Option<&(End, StateUpdate)> {
        self.lines
            .get(number.checked_sub(self.settled.index + 1)? as usize)
    }

    /// The members that a batch will put in force when it is settled.
    pub(crate) fn change_at(&self, number: u64) -> Option<Members> {
        let (_, StateUpdate::Control(batch)) = self.line(number)? else {
            return None;
        };
        Members::in_batch(batch).filter(|_| number > self.known_to)
    }

    /// The stamp of the next batch.
    pub(crate) fn stamp(&self, key: ShardKey, term: Term, now: Nanos) -> Stamp {
        let end = self.end();
        Stamp {
            incarnation: key.incarnation,
            shard: key.shard,
            term,
            previous_term: end.term,
            base_offset: end.offset,
            append_time: now.max(end.time),
            synced: self.synced_by_all,
        }
    }

    pub(crate) fn push(&mut self, batch: &Batch) {
        let stamp = batch.stamp();
        let end = End {
            offset: batch.next_offset(),
            index: self.end().index + 1,
            term: stamp.term,
            time: stamp.append_time,
        };
        self.synced_by_all = stamp.synced;
        self.lines.push_back((end, StateUpdate::of(batch)));
    }

    /// Adds a batch that recovery has found, in a log whose note says how far it is `committed`.
    pub(crate) fn recall(&mut self, batch: &Batch, committed: u64) {
        // A change proves that the one before is committed, even if a crash has torn the note that said so. A copy that was two
        // changes behind its own log could be elected by voters that are long gone.
        if Members::in_batch(batch).is_some()
            && let Some(earlier) =
                (self.settled.index..=self.end().index).rfind(|number| self.change_at(*number).is_some())
        {
            self.settle(earlier);
        }
        self.push(batch);
        self.settle(committed);
    }

    /// Settles the batches up to a number, and gives each change of members among them.
    pub(crate) fn settle(&mut self, last: u64) -> Vec<(Members, Members)> {
        let mut changes = Vec::new();
        while self.settled.index < last {
            let change = self.change_at(self.settled.index + 1);
            let Some((end, fact)) = self.lines.pop_front() else {
                break;
            };
            if end.index > self.known_to {
                self.tables.apply(&fact);
                self.known_to = end.index;
            }
            if let Some(new) = change {
                changes.push((std::mem::replace(&mut self.members, new.clone()), new));
                self.members_at = end.index;
            }
            self.settled = end;
        }
        changes
    }

    /// Takes all for settled, and goes on from `end` whatever is missing before it.
    pub(crate) fn leap_to(&mut self, end: End) {
        self.settle(u64::MAX);
        (self.settled, self.known_to) = (end, end.index);
    }

    pub(crate) fn cut(&mut self, last: u64) {
        self.lines.truncate((last - self.settled.index) as usize);
    }

    /// Gives back the memory of a burst.
    pub(crate) fn shrink(&mut self) {
        self.lines.shrink_to(2 * self.lines.len() + 4);
    }

    /// The summary for a state file, as it will be when the batches below `offset` are settled.
    pub(crate) fn summary(&self, offset: Offset) -> Vec<u8> {
        let mut then = self.clone();
        then.settle(self.settled.index + self.lines.partition_point(|(end, _)| end.offset <= offset) as u64);
        then.encode()
    }

    /// The summary for a copy whose log begins behind `base`, which is settled.
    pub(crate) fn snapshot(&self, base: End) -> Vec<u8> {
        let mut other = Self {
            settled: base,
            ..self.clone()
        };
        other.tables.forget_producers(
            Nanos(u64::MAX),
            self.tables.bytes().saturating_sub(SNAPSHOT_BYTES),
        );
        other.encode()
    }

    fn encode(&self) -> Vec<u8> {
        let (
            mut section,
            mut out,
            End {
                offset,
                index: number,
                term,
                time,
            },
        ) = (Vec::new(), Vec::new(), self.settled);
        for field in [
            offset.0,
            number,
            term.0,
            time.0,
            self.known_to,
            self.synced_by_all.0,
            self.members_at,
        ] {
            section.put_u64_le(field);
        }
        self.members.encode(&mut section);
        out.put_u32_le(SECTION);
        out.put_u32_le(section.len() as u32);
        out.put_slice(&section);
        self.tables.summarize(&mut out);
        out
    }

    pub(crate) fn decode(summary: &[u8], limits: Limits) -> Option<Self> {
        let tables = ReplicatedState::from_summary(summary, limits);
        if summary.is_empty() {
            return Some(Self {
                tables,
                ..Self::default()
            });
        }
        let mut rest = summary.strip_prefix(&SECTION.to_le_bytes())?.get(4..)?;
        let mut field = || rest.try_get_u64_le().ok();
        Some(Self {
            settled: End {
                offset: Offset(field()?),
                index: field()?,
                term: Term(field()?),
                time: Nanos(field()?),
            },
            known_to: field()?,
            synced_by_all: Offset(field()?),
            members_at: field()?,
            members: Members::decode(&mut rest)?,
            tables,
            lines: VecDeque::new(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_of_members_puts_the_one_before_in_force() {
        let members = |id| Members::of([ReplicaId(id)].into());
        let mut outline = Outline::default();
        for id in [4, 5] {
            outline.recall(&members(id).to_batch(Nanos(1)).stamp(&Stamp::default()), 0);
        }
        assert_eq!(
            (outline.change_at(2), outline.members),
            (Some(members(5)), members(4))
        );
    }

    #[test]
    fn the_summary_of_a_snapshot_has_the_bytes_of_0_2_0() {
        let released = include_bytes!("../../../tests/released/0.2.0/peers/replica-snapshot-summary.bin");
        let outline = Outline::decode(released, Limits::default()).unwrap();
        assert_eq!(outline.members.voters.len(), 3);
        assert_eq!(outline.snapshot(outline.settled), released);
    }
}
