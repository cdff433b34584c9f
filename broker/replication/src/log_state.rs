//! What a replica knows about its log without reading it: the state after the applied batches, and a short entry for each later batch.

use std::collections::VecDeque;

use bytes::{Buf, BufMut};
use felix_core::{Limits, ReplicatedState, StateUpdate};
use felix_log::{End, ShardKey};
use felix_wire::{Batch, IdWindow, Nanos, Offset, Stamp, Term};

use crate::{Members, ReplicaId};

/// The tag of its section in a state file.
const SECTION: u32 = 4;
/// Maximum bytes of state in a Raft snapshot beside its ids, so that it fits a message. The producers that have been silent for longest are left out.
const RAFT_SNAPSHOT_BYTES: u64 = 4 << 20;

#[derive(Clone, Debug)]
pub(crate) struct LogState {
    pub(crate) applied: End,
    /// `state` and `members` include the batches up to this log index. After a Raft snapshot they are ahead of the log.
    pub(crate) state_index: u64,
    pub(crate) state: ReplicatedState,
    pub(crate) members: Members,
    /// The log index of the batch with these members.
    pub(crate) members_index: u64,
    /// The offset up to which every replica had synced, according to the stamp of the last batch.
    pub(crate) synced_by_all: Offset,
    unapplied: VecDeque<(End, StateUpdate)>,
}

impl Default for LogState {
    /// The state of an empty log. A replica that joins later also starts from the initial members.
    fn default() -> Self {
        Self {
            applied: End::default(),
            state_index: 0,
            state: ReplicatedState::from_summary(&[], Limits::default()),
            members: Members::of([1, 2, 3].map(ReplicaId).into()),
            members_index: 0,
            synced_by_all: Offset::ZERO,
            unapplied: VecDeque::new(),
        }
    }
}

impl LogState {
    pub(crate) fn end(&self) -> End {
        self.unapplied.back().map_or(self.applied, |(end, _)| *end)
    }

    /// The end of the batch at a log index, if that is the last applied batch or a later one.
    pub(crate) fn end_of(&self, index: u64) -> Option<End> {
        if index == self.applied.index {
            return Some(self.applied);
        }
        self.unapplied_entry(index).map(|(end, _)| *end)
    }

    /// Whether the library would take the batch at a log index for one with this term, although it does not end at this offset. The
    /// library compares only terms, and reads the term 0 beyond the end of the log.
    pub(crate) fn is_false_match(&self, index: u64, term: Term, offset: Option<Offset>) -> bool {
        match self.end_of(index) {
            Some(own) => own.term == term && offset.is_some_and(|offset| offset != own.offset),
            None => index > self.applied.index && term == Term(0),
        }
    }

    fn unapplied_entry(&self, index: u64) -> Option<&(End, StateUpdate)> {
        self.unapplied
            .get(index.checked_sub(self.applied.index + 1)? as usize)
    }

    /// The members that the batch at a log index will put in force when it is applied.
    pub(crate) fn change_at(&self, index: u64) -> Option<Members> {
        let (_, StateUpdate::Control(batch)) = self.unapplied_entry(index)? else {
            return None;
        };
        if index <= self.state_index {
            return None;
        }
        Members::in_batch(batch)
    }

    /// The stamp of the next batch, as a control batch has it.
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
            id_window: IdWindow(0),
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
        self.unapplied.push_back((end, StateUpdate::of(batch)));
    }

    /// Adds a batch that recovery has found. `committed` is the commit index in the log's hard state.
    pub(crate) fn replay(&mut self, batch: &Batch, committed: u64) {
        // A membership change proves that the one before is committed, even if a crash has torn the hard state that said so. A replica
        // that was two changes behind its own log could be elected by voters that are long gone.
        if Members::in_batch(batch).is_some()
            && let Some(earlier) =
                (self.applied.index..=self.end().index).rfind(|index| self.change_at(*index).is_some())
        {
            self.apply(earlier);
        }
        self.push(batch);
        self.apply(committed);
    }

    /// Applies the batches up to the log index `last`, and returns the old and new members of each change among them.
    pub(crate) fn apply(&mut self, last: u64) -> Vec<(Members, Members)> {
        let mut changes = Vec::new();
        while self.applied.index < last {
            let change = self.change_at(self.applied.index + 1);
            let Some((end, fact)) = self.unapplied.pop_front() else {
                break;
            };
            if end.index > self.state_index {
                self.state.apply(&fact);
                self.state_index = end.index;
            }
            if let Some(new) = change {
                changes.push((std::mem::replace(&mut self.members, new.clone()), new));
                self.members_index = end.index;
            }
            self.applied = end;
        }
        changes
    }

    /// Applies all batches, and continues from `end` whatever is missing before it.
    pub(crate) fn jump_to(&mut self, end: End) {
        self.apply(u64::MAX);
        self.applied = end;
        self.state_index = end.index;
    }

    pub(crate) fn truncate(&mut self, last: u64) {
        assert!(last >= self.applied.index, "an applied batch is never truncated");
        self.unapplied.truncate((last - self.applied.index) as usize);
    }

    /// Frees the capacity that a burst has left.
    pub(crate) fn shrink(&mut self) {
        self.unapplied.shrink_to(2 * self.unapplied.len() + 4);
    }

    /// The summary for a state file, as it will be when the batches below `offset` are applied.
    pub(crate) fn summary(&self, offset: Offset) -> Vec<u8> {
        let mut then = self.clone();
        then.apply(
            self.applied.index + self.unapplied.partition_point(|(end, _)| end.offset <= offset) as u64,
        );
        then.encode()
    }

    /// The summary for a replica whose log starts after `base`, which is applied.
    pub(crate) fn raft_snapshot(&self, base: End) -> Vec<u8> {
        let mut other = Self {
            applied: base,
            ..self.clone()
        };
        let excess = (self.state.bytes() - self.state.id_bytes()).saturating_sub(RAFT_SNAPSHOT_BYTES);
        other.state.forget_producers(Nanos(u64::MAX), excess);
        other.encode()
    }

    fn encode(&self) -> Vec<u8> {
        let mut section = Vec::new();
        let mut out = Vec::new();
        let End {
            offset,
            index,
            term,
            time,
        } = self.applied;
        for field in [
            offset.0,
            index,
            term.0,
            time.0,
            self.state_index,
            self.synced_by_all.0,
            self.members_index,
        ] {
            section.put_u64_le(field);
        }
        self.members.encode(&mut section);
        out.put_u32_le(SECTION);
        out.put_u32_le(section.len() as u32);
        out.put_slice(&section);
        self.state.summarize(&mut out);
        out
    }

    pub(crate) fn decode(summary: &[u8], limits: Limits) -> Option<Self> {
        let state = ReplicatedState::from_summary(summary, limits);
        if summary.is_empty() {
            return Some(Self {
                state,
                ..Self::default()
            });
        }
        let mut rest = summary.strip_prefix(&SECTION.to_le_bytes())?.get(4..)?;
        let mut field = || rest.try_get_u64_le().ok();
        let decoded = Self {
            applied: End {
                offset: Offset(field()?),
                index: field()?,
                term: Term(field()?),
                time: Nanos(field()?),
            },
            state_index: field()?,
            synced_by_all: Offset(field()?),
            members_index: field()?,
            members: Members::decode(&mut rest)?,
            state,
            unapplied: VecDeque::new(),
        };
        let counters = [
            decoded.applied.index,
            decoded.applied.term.0,
            decoded.state_index,
            decoded.members_index,
        ];
        counters
            .iter()
            .all(|counter| *counter <= felix_log::MAX_INDEX)
            .then_some(decoded)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_of_members_puts_the_one_before_in_force() {
        let members = |id| Members::of([ReplicaId(id)].into());
        let mut log_state = LogState::default();
        for id in [4, 5] {
            log_state.replay(&members(id).to_batch(Nanos(1)).stamp(&Stamp::default()), 0);
        }
        assert_eq!(
            (log_state.change_at(2), log_state.members),
            (Some(members(5)), members(4))
        );
    }

    /// The state of a log with two batches of term 1 and one offset each, of which the first is applied.
    fn two_batches() -> LogState {
        let mut log_state = LogState::default();
        for _ in 0..2 {
            let stamp = Stamp {
                term: Term(1),
                base_offset: log_state.end().offset,
                ..Stamp::default()
            };
            log_state.replay(&felix_core::leader_batch(Nanos(1)).stamp(&stamp), 1);
        }
        log_state
    }

    #[test]
    fn a_batch_with_a_matching_term_has_to_end_at_the_same_offset() {
        let log_state = two_batches();
        let is_false =
            |index, term, offset| log_state.is_false_match(index, Term(term), Some(Offset(offset)));
        assert!(is_false(1, 1, 2) && is_false(2, 1, 3) && is_false(3, 0, 3));
        assert!(!is_false(0, 0, 0) && !is_false(2, 1, 2) && !is_false(2, 2, 3) && !is_false(3, 1, 9));
    }

    #[test]
    #[should_panic(expected = "an applied batch is never truncated")]
    fn truncating_an_applied_batch_panics() {
        two_batches().truncate(0);
    }

    #[test]
    #[should_panic(expected = "neither a hole nor an overlap")]
    fn appending_after_a_hole_panics() {
        let stamp = Stamp {
            term: Term(1),
            base_offset: Offset(3),
            ..Stamp::default()
        };
        let mut storage = crate::raft_storage::RaftStorage::new(two_batches(), Default::default());
        storage.push(&felix_core::leader_batch(Nanos(1)).stamp(&stamp));
    }

    #[test]
    fn the_summary_of_a_snapshot_has_the_bytes_of_the_last_release() {
        let released = include_bytes!("../../../tests/released/0.7.0/peers/replica-snapshot-summary.bin");
        let log_state = LogState::decode(released, Limits::default()).unwrap();
        assert_eq!(log_state.members.voters.len(), 3);
        assert_eq!(log_state.raft_snapshot(log_state.applied), released);
    }
}
