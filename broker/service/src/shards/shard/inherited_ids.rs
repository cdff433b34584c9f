//! The pages of ids that one shard gives to its children, and takes from its parent.

use felix_core::{ID_PAGE_KEY, IdCursor};
use felix_wire::{IncomingBatch, Nanos, Offset};

use super::{
    Ended, ShardHandle,
    control_state::{ControlStateError, append_control, was_appended},
};

/// Such a page has 64 KiB, so it holds a shard's lock and a link between brokers only briefly.
const IDS_PER_PAGE: usize = 2048;

impl ShardHandle {
    /// See [`felix_core::Shard::next_id_page`].
    pub(crate) fn next_id_page(&self) -> Result<Option<IdCursor>, ControlStateError> {
        self.check_log()?;
        Ok(self.lock()?.core().next_id_page())
    }

    /// See [`felix_core::Shard::id_page`].
    pub(crate) fn id_page(&self, from: IdCursor, cut: Offset) -> Result<Vec<u8>, Ended> {
        Ok(self.lock()?.core().id_page(from, cut, IDS_PER_PAGE))
    }

    /// Appends a page of the parent, as soon as the log has space.
    pub(crate) async fn append_id_page(&self, page: &[u8], now: Nanos) -> Result<(), ControlStateError> {
        self.until(|| {
            self.check_log()?;
            let batch = IncomingBatch::control(now, ID_PAGE_KEY, page).ok_or(ControlStateError::Failed)?;
            was_appended(self.lock()?.update(|backend| append_control(backend, batch, now)))
        })
        .await
    }

    /// Waits until the shard has the last page.
    pub(crate) async fn until_ids_are_inherited(&self) -> Result<(), ControlStateError> {
        self.until(|| Ok(self.lock_served()?.core().next_id_page().is_none()))
            .await
    }
}
