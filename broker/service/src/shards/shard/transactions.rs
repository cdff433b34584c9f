//! The transactions of one shard: writes their markers, and keeps the pages of aborted ones that readers have used last.

use bytes::Bytes;
use felix_core::{
    CACHED_PAGES, Marker, MarkerStep, OPEN_TRANSACTION_BYTES, OpenTransaction, Outcome, Transaction,
};
use felix_log::{BatchKind, ReserveError};
use felix_wire::{Batch, Nanos, Offset};

use super::{
    Ended, ShardHandle,
    control_state::{ControlStateError, append_control, was_appended},
};
use crate::{
    base::fatal,
    shards::{backend::Backend, size_limit::Verdict},
};

/// A shard may have this many open transactions even if other state has used up the memory.
const ASSURED_TRANSACTIONS: usize = 16;

impl ShardHandle {
    /// Writes a marker, and returns once it is synced. It may be cancelled and repeated.
    pub(crate) async fn write_marker(
        &self,
        transaction: Transaction,
        marker: Marker,
        now: Nanos,
    ) -> Result<(), ControlStateError> {
        self.until(|| {
            self.check_log()?;
            let has_memory = self.control_state_room() >= OPEN_TRANSACTION_BYTES;
            self.lock()?
                .update(|backend| self.try_marker(backend, transaction, marker, has_memory, now))
        })
        .await
    }

    /// Appends what the marker needs. Returns whether all of that is synced.
    fn try_marker(
        &self,
        backend: &mut Backend,
        transaction: Transaction,
        marker: Marker,
        has_memory: bool,
        now: Nanos,
    ) -> Result<bool, ControlStateError> {
        loop {
            let core = backend.core();
            let batch = match core.prepare_marker(transaction, marker, now) {
                MarkerStep::Done => return Ok(true),
                MarkerStep::Wait => return Ok(false),
                MarkerStep::Append(batch) => batch,
            };
            // The space that records have to leave is for the ends of open transactions. A producer that tries again and again on
            // a full shard must not use it up.
            let ends_one = core.open_transaction(transaction.producer).is_some();
            let space = match marker {
                _ if ends_one => Ok(()),
                Marker::End(Outcome::Commit) => Ok(()),
                Marker::End(Outcome::Abort) => match self.check_space(backend, batch.len()) {
                    // If the transaction is open at another leader, or begins late, the shard asks the coordinator about it.
                    Err(ReserveError::Full) => return Ok(true),
                    space => space,
                },
                Marker::Begin if !has_memory && core.open_transactions().count() >= ASSURED_TRANSACTIONS => {
                    return Err(ControlStateError::NoMemory);
                }
                Marker::Begin => self.check_space(backend, batch.len()),
            };
            if !was_appended(space.and_then(|()| append_control(backend, batch, now)))? {
                return Ok(false);
            }
        }
    }

    /// Fails unless the shard would take some records of a transaction. In a compacted shard those may be deletions.
    fn check_space(&self, backend: &Backend, bytes: usize) -> Result<(), ReserveError> {
        let kind = if self.is_compacted() {
            BatchKind::Deletions
        } else {
            BatchKind::Records
        };
        match self.slot.check_size_of(backend, |_| kind) {
            Verdict::Take => backend.check_capacity(bytes, kind),
            Verdict::Wait => Err(ReserveError::Pending),
            Verdict::Refuse => Err(ReserveError::Full),
        }
    }

    /// See [`Shard::open_transactions`].
    pub(crate) fn open_transactions(&self) -> Vec<OpenTransaction> {
        self.read_core(|core| core.open_transactions().collect())
    }

    /// See [`Shard::stable_offset`]. Fails once the term is over.
    pub(crate) fn stable_offset(&self) -> Result<Offset, Ended> {
        Ok(self.lock()?.core().stable_offset())
    }

    /// The page at this offset, if a reader has loaded it lately.
    pub(crate) fn cached_page(&self, at: Offset) -> Option<Batch> {
        let pages = self.pages.lock().unwrap_or_else(fatal::poisoned);
        pages.iter().find(|page| page.base_offset() == at).cloned()
    }

    /// Keeps a page for later reads, in place of the oldest one.
    pub(crate) fn cache_page(&self, page: &Batch) {
        // The batches of a read share one buffer, which may be far larger.
        let copy = Batch::check(Bytes::copy_from_slice(page.bytes()));
        let mut pages = self.pages.lock().unwrap_or_else(fatal::poisoned);
        if pages.len() == CACHED_PAGES {
            pages.pop_front();
        }
        pages.extend(copy);
    }
}
