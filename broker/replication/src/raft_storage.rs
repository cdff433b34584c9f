//! The log as the library's `Storage`: the log state, and the newest batches. A Raft entry shares the bytes of its batch, so the
//! library's size limit for a message counts them.

use std::collections::VecDeque;

use felix_core::BATCH_OVERHEAD;
use felix_wire::Batch;
use raft::{
    GetEntriesContext, RaftState, Storage, StorageError,
    eraftpb::{Entry, EntryType, HardState, Snapshot},
};

use crate::log_state::LogState;

pub(crate) struct RaftStorage {
    pub(crate) log_state: LogState,
    at_start: HardState,
    /// The last batches of the log, each with the value of `pushed_bytes` before it.
    recent: VecDeque<(Batch, u64)>,
    pub(crate) pushed_bytes: u64,
    /// Older batches that have just been read from the log, with the log index of the first.
    pub(crate) fetched: Option<(u64, Vec<Batch>)>,
}

impl RaftStorage {
    pub(crate) const fn new(log_state: LogState, at_start: HardState) -> Self {
        Self {
            log_state,
            at_start,
            recent: VecDeque::new(),
            pushed_bytes: 0,
            fetched: None,
        }
    }

    pub(crate) fn first_recent(&self) -> u64 {
        self.log_state.end().index + 1 - self.recent.len() as u64
    }

    pub(crate) fn batch(&self, index: u64) -> Option<&Batch> {
        if let Some(at) = index.checked_sub(self.first_recent()) {
            return self.recent.get(at as usize).map(|(batch, _)| batch);
        }
        let (first, batches) = self.fetched.as_ref()?;
        batches.get(index.checked_sub(*first)? as usize)
    }

    /// The bytes of memory that the recent batches up to the log index `last` take.
    pub(crate) fn bytes_to(&self, last: u64) -> u64 {
        let before = |at: u64| {
            self.recent
                .get(at as usize)
                .map_or(self.pushed_bytes, |(_, bytes)| *bytes)
        };
        before((last + 1).saturating_sub(self.first_recent())) - before(0)
    }

    /// The same for those after the log index `last`.
    pub(crate) fn bytes_after(&self, last: u64) -> u64 {
        self.bytes_to(self.log_state.end().index) - self.bytes_to(last)
    }

    pub(crate) fn push(&mut self, batch: &Batch) {
        let end = self.log_state.end();
        assert_eq!(
            batch.base_offset(),
            end.offset,
            "a replica's log has neither a hole nor an overlap"
        );
        assert!(batch.stamp().term >= end.term, "the terms of a log never go back");
        self.log_state.push(batch);
        self.recent.push_back((batch.clone(), self.pushed_bytes));
        self.pushed_bytes += batch.len() as u64 + BATCH_OVERHEAD;
    }

    pub(crate) fn truncate(&mut self, last: u64) {
        self.recent
            .truncate((last + 1).saturating_sub(self.first_recent()) as usize);
        self.log_state.truncate(last);
    }

    /// Drops recent batches up to the log index `last`, while those take more than `bytes`.
    pub(crate) fn release(&mut self, last: u64, bytes: u64) {
        while self.bytes_to(last) > bytes {
            self.recent.pop_front();
        }
    }

    /// Frees the capacity that a burst has left.
    pub(crate) fn shrink(&mut self) {
        self.recent.shrink_to(2 * self.recent.len() + 4);
        self.log_state.shrink();
    }
}

pub(crate) fn entry(index: u64, batch: &Batch) -> Entry {
    Entry {
        index,
        term: batch.stamp().term.0,
        data: batch.bytes().clone(),
        ..Default::default()
    }
}

impl Storage for RaftStorage {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState::new(
            self.at_start.clone(),
            self.log_state.members.conf_state(),
        ))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        context: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if !context.can_async() {
            // These entries are not to be sent, and the library only looks at their types.
            let bare = |index| Entry {
                index,
                entry_type: self
                    .log_state
                    .change_at(index)
                    .map_or(EntryType::EntryNormal, |_| EntryType::EntryConfChangeV2),
                ..Default::default()
            };
            return Ok((low..high).map(bare).collect());
        }
        if self.batch(low).is_none() {
            return Err(StorageError::LogTemporarilyUnavailable.into());
        }
        let most = max_size.into().unwrap_or(u64::MAX);
        let mut bytes = 0;
        let if_it_fits = |index| {
            let batch = self.batch(index)?;
            bytes += batch.len() as u64;
            (index == low || bytes <= most).then(|| entry(index, batch))
        };
        Ok((low..high).map_while(if_it_fits).collect())
    }

    /// The term of an older batch matters only when the next one is sent, whose stamp has that term.
    fn term(&self, index: u64) -> raft::Result<u64> {
        let term = self.log_state.end_of(index).map(|end| end.term);
        Ok(term
            .or_else(|| Some(self.batch(index + 1)?.stamp().previous_term))
            .map_or(0, |term| term.0))
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.log_state.end().index)
    }

    /// The library never calls this. Only a read of the log shows that batches are gone, and the group then sends the Raft snapshot itself.
    fn snapshot(&self, _: u64, _: u64) -> raft::Result<Snapshot> {
        Err(StorageError::SnapshotTemporarilyUnavailable.into())
    }
}
