//! How a [`Subscription`] follows a stream that grows. It fetches the new layout, adds readers, and holds each of them back for as
//! long as [`order`](super::order) says.

use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use felix_wire::{Offset, Parent, ShardId, Start};

use super::named::Named;
use super::opening::SubscribeParams;
use super::order::awaited_ancestors;
use super::reader::{ShardReader, open_together};
use super::{Subscription, filter};
use crate::backoff::Backoff;
use crate::cursor::Cursor;
use crate::error::SubscribeError;
use crate::layout::Layout;
use crate::reopen::OpenFailure;
use crate::route::Route;

pub(super) type NextLayout = Pin<Box<dyn Future<Output = Result<Layout, SubscribeError>> + Send + Sync>>;

impl Subscription {
    /// Begins to ask for a layout that differs from the known one.
    pub(super) fn request_layout(&mut self) {
        if self.next_layout.is_none() {
            self.next_layout = Some(Box::pin(next_layout(self.params.clone())));
        }
    }

    /// Adopts the requested layout if it has arrived.
    pub(super) fn poll_layout(&mut self, cx: &mut Context<'_>) -> Result<(), SubscribeError> {
        while let Some(request) = &mut self.next_layout
            && let Poll::Ready(layout) = request.as_mut().poll(cx)
        {
            self.next_layout = None;
            self.adopt_layout(layout?)?;
        }
        Ok(())
    }

    fn adopt_layout(&mut self, layout: Layout) -> Result<(), SubscribeError> {
        let mut params = SubscribeParams::clone(&self.params);
        let known = params.routes.len();
        let routes = Route::to_shards(&params.links, &layout.metadata);
        params.routes.extend(routes.into_iter().skip(known).map(Arc::new));
        if let Some(named) = &params.named {
            named.grow(layout.shards());
        }
        params.layout = layout;
        self.params = Arc::new(params);
        for reader in &mut self.shards {
            reader.set_params(self.params.clone());
        }
        let shards = self.params.routes.len();
        match self.params.only_shard {
            None => self.add_readers()?,
            Some(shard) if shards > known => {
                tracing::warn!(stream = %self.params.stream, shard, shards, "the stream has grown, and the subscription still reads only its one shard");
            }
            Some(_) => {}
        }
        self.hold_added_shards();
        Ok(())
    }

    fn add_readers(&mut self) -> Result<(), SubscribeError> {
        for shard in filter::shards_to_read(&self.params)?.into_iter().map(ShardId) {
            if let Err(index) = self.shards.binary_search_by_key(&shard, |reader| reader.shard) {
                let reader = ShardReader::added(self.params.clone(), shard);
                self.reachability.add(&reader.tracked);
                self.shards.insert(index, reader);
            }
        }
        Ok(())
    }

    /// Decides anew which shards wait for their ancestors. A shard that is read alone waits for none.
    pub(super) fn hold_added_shards(&mut self) {
        if self.params.only_shard.is_some() {
            return;
        }
        for reader in &mut self.shards {
            reader.is_held = true;
        }
        self.has_held_shards = true;
        self.release_shards();
        if !self.params.layout.growths.is_complete() {
            self.request_layout();
        }
    }

    /// Releases the shards whose wait is over, and returns whether there were any.
    pub(super) fn release_shards(&mut self) -> bool {
        if !std::mem::take(&mut self.has_held_shards) {
            return false;
        }
        let mut has_released = false;
        let named = self.params.named.as_deref();
        for index in 0..self.shards.len() {
            if !self.shards[index].is_held {
                continue;
            }
            let position = |shard| self.reader(shard)?.position();
            let has_passed_cuts = |shard| named.is_some_and(|named| named.has_passed_cuts(shard));
            let awaited = awaited_ancestors(
                &self.params.layout,
                self.shards[index].shard,
                position,
                has_passed_cuts,
            )
            .next();
            match awaited {
                // The subscription stops before the cut, so it opened before this shard took records.
                Some(parent) if self.has_stopped_in(&parent) => self.shards[index].set_newer_than_opening(),
                Some(parent) => {
                    self.shards[index].tracked.set_awaited_parent(Some(parent.shard));
                    self.has_held_shards = true;
                    continue;
                }
                None => {}
            }
            self.shards[index].is_held = false;
            self.shards[index].tracked.set_awaited_parent(None);
            has_released = true;
        }
        if has_released {
            self.shards.iter_mut().for_each(ShardReader::close_if_passed);
        }
        has_released
    }

    /// The added shards whose leaders do not know yet that the name has passed their cuts. A commit tells them, even without records.
    pub(super) fn newly_released(&self, named: &Named) -> Vec<ShardId> {
        let layout = &self.params.layout;
        let position = |shard| self.reader(shard)?.position();
        let is_new = |shard: &ShardId| {
            layout.growths.parent(*shard).is_some()
                && !named.has_passed_cuts(*shard)
                && awaited_ancestors(layout, *shard, position, |_| false)
                    .next()
                    .is_none()
        };
        // An unavailable shard must not fail a commit that has no records of it.
        let open = self
            .shards
            .iter()
            .filter(|reader| reader.is_open() || reader.is_finished());
        open.map(|reader| reader.shard).filter(is_new).collect()
    }

    fn has_stopped_in(&self, parent: &Parent) -> bool {
        parent.cut.is_some() && self.reader(parent.shard).is_some_and(ShardReader::is_finished)
    }

    pub(super) fn reader(&self, shard: ShardId) -> Option<&ShardReader> {
        let index = self.shards.binary_search_by_key(&shard, |reader| reader.shard);
        self.shards.get(index.ok()?)
    }
}

/// Opens the shards of a filter at the last records of its keys, which are now in the shards `searched`. The search goes on in a
/// parent only if it has reached the start of the added shard. Otherwise records would be missing between the two.
pub(super) async fn open_at_last_records(
    params: &Arc<SubscribeParams>,
    mut searched: BTreeSet<ShardId>,
    unavailable: &mut Option<SubscribeError>,
) -> Result<Vec<ShardReader>, SubscribeError> {
    let mut readers = Vec::new();
    // A parent has a lower number than the shards that were added to it.
    for number in filter::shards_to_read(params)?.into_iter().rev() {
        let shard = ShardId(number);
        let is_searched = searched.contains(&shard);
        let cursor = if is_searched {
            Cursor::new(Start::Latest)
        } else {
            filter::at_last_cut(params, shard).unwrap_or_else(Cursor::at_very_end)
        };
        let mut reader = ShardReader::new(params.clone(), shard, cursor);
        open_together(std::slice::from_mut(&mut reader), false, unavailable).await?;
        if is_searched && reader.position().is_some_and(|start| start.next == Offset::ZERO) {
            searched.extend(params.layout.growths.parent(shard).map(|parent| parent.shard));
        }
        readers.push(reader);
    }
    readers.reverse();
    Ok(readers)
}

/// Asks until a broker describes the stream differently. Brokers learn of a growth and of its cuts at slightly different times.
async fn next_layout(params: Arc<SubscribeParams>) -> Result<Layout, SubscribeError> {
    let mut pauses = Backoff::default();
    loop {
        match params.present_layout().await {
            Ok(layout) if layout != params.layout => return Ok(layout),
            Err(OpenFailure::Final(error)) => return Err(error),
            // If the stream or the right to it is gone, the readers of the shards report that.
            Ok(_) | Err(OpenFailure::Transient | OpenFailure::Broker { .. }) => {}
        }
        tokio::time::sleep(pauses.next_pause()).await;
    }
}
