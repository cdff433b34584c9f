//! A subscription's key filter in a shard, and the wake-up that a matching record causes.

use std::sync::Arc;

use felix_core::{AttachError, FilterId, FilterStatus};
use felix_wire::{KeyFilter, Offset};
use tokio::sync::Notify;

use super::{Attached, Ended, ShardHandle};

/// A filter that the shard knows until this is dropped.
#[derive(Debug)]
pub(crate) struct RegisteredFilter<'a> {
    shard: &'a ShardHandle,
    id: FilterId,
    woken: Arc<Notify>,
}

impl ShardHandle {
    /// Adds the filter of a subscription, with its cursor if that is in the ring. The outer error says that the term is over.
    pub(crate) fn add_filter(
        &self,
        filter: KeyFilter,
        attached: Option<&Attached>,
    ) -> Result<Result<RegisteredFilter<'_>, AttachError>, Ended> {
        let cursor = attached.map(|attached| attached.cursor);
        let woken = Arc::default();
        let added = self.lock()?.add_filter(filter, cursor, &woken);
        Ok(added.map(|id| RegisteredFilter {
            shard: self,
            id,
            woken,
        }))
    }
}

impl RegisteredFilter<'_> {
    /// See [`felix_core::Shard::filter_status`]. Fails once this broker no longer serves the shard.
    pub(crate) fn status(&self) -> Result<FilterStatus, Ended> {
        Ok(self.shard.lock_served()?.core().filter_status(self.id))
    }

    /// See [`felix_core::Shard::park_filter`].
    pub(crate) fn park(&self, next: Offset) -> bool {
        self.shard.update_core(|core| core.park_filter(self.id, next)) == Ok(true)
    }

    /// Completes when a record has matched the parked filter, or the shard has ended. A wake-up is kept until this is called.
    pub(crate) async fn woken(&self) {
        self.woken.notified().await;
    }
}

impl Drop for RegisteredFilter<'_> {
    fn drop(&mut self) {
        if let Ok(locked) = self.shard.lock() {
            locked.remove_filter(self.id);
        }
    }
}
