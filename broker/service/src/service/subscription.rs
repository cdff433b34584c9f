//! A subscription on one shard: what it reads next. Its front end decides when to poll, and writes the deliveries.

mod aborted;
mod opening;
mod table;

use std::{pin::Pin, sync::Arc};

use felix_core::{AwaitedTransaction, Delivery, Shard, Source};
use felix_wire::{AppendBound, Nanos, Offset, Snapshot};
use tokio::sync::futures::Notified;

use crate::{
    auth::{
        report::{Detail, Progress},
        session::Grant,
    },
    base::{metrics::LaneCounters, request_error::RequestError},
    context::BrokerContext,
    shards::{
        memory_account::{Batches, HeldByWrite},
        shard::{Attached, Ended, ShardHandle},
    },
    subscriptions::{
        cursor::{Cursor, ReadCredit},
        filter::{Filter, FilterPoll},
        last_records::DeferredSearch,
    },
};

pub use opening::Subscriber;

/// Reads one shard for as long as its subscriber stays. It keeps only its own shard in memory, not all shards of a deleted stream.
///
/// A broker may have tens of thousands of idle ones, so all that few of them need is boxed.
pub struct ShardSubscription<'a> {
    context: &'a BrokerContext,
    shard: &'a ShardHandle,
    cursor: Cursor<'a>,
    filter: Option<Box<Filter<'a>>>,
    counters: Arc<LaneCounters>,
    progress: Arc<Progress>,
    /// Only with a name.
    aborts: Option<Box<aborted::TrailingAborts>>,
    /// Nothing is delivered before it is done.
    deferred_search: Option<Box<DeferredSearch>>,
}

impl<'a> ShardSubscription<'a> {
    /// Lets the list of clients show its lag and its losses under the client that has this grant.
    pub fn show(&mut self, grant: &Grant) {
        self.cursor.read_for(self.context, grant);
        grant.show(Detail::Subscription(Arc::clone(&self.progress)));
    }

    /// The bytes that it takes from the share for connections.
    pub fn bytes(&self) -> usize {
        self.progress.cost.bytes as usize
    }

    /// Fails once this broker no longer serves the shard.
    pub fn check_served(&self) -> Result<(), Ended> {
        self.shard.check_served()
    }

    /// Has to return true before a poll. It returns false while a transaction keeps the last records from being counted.
    pub async fn try_start(&mut self) -> Result<bool, RequestError> {
        if let Some(search) = &self.deferred_search
            && let Some(cursor) = self.cursor.in_log()
            && !Box::pin(search.try_apply(self.context, self.shard, cursor)).await?
        {
            return Ok(false);
        }
        self.deferred_search = None;
        Ok(true)
    }

    /// Whether it has a key filter, and so needs [`Self::poll_filtered`].
    pub const fn is_filtered(&self) -> bool {
        self.filter.is_some()
    }

    /// See [`Cursor::poll`]. Pass its deliveries to [`Self::skip_aborted`], which is a call of its own so that the future stays small.
    pub fn poll(
        &mut self,
        credit: ReadCredit,
        out: &mut Vec<Delivery>,
    ) -> impl Future<Output = Result<Source, RequestError>> {
        self.cursor.poll(credit, out)
    }

    /// Keeps the aborted records at the end of these deliveries out of the lag of a named subscription.
    pub fn skip_aborted(&mut self, deliveries: &[Delivery]) -> Result<(), Ended> {
        if let Some(aborts) = &mut self.aborts
            && let Some(offsets) = aborts.observe(deliveries)
        {
            self.shard
                .update_core(|core| core.skip_aborted(&aborts.name, offsets))?;
        }
        Ok(())
    }

    /// Reads once, and returns what matches. `None` without a filter.
    pub async fn poll_filtered(&mut self, credit: ReadCredit) -> Result<Option<FilterPoll>, RequestError> {
        let Some(filter) = &mut self.filter else {
            return Ok(None);
        };
        let polled = filter.poll(&mut self.cursor, credit, &mut Vec::new()).await?;
        self.progress.advance(filter.lags_from());
        Ok(Some(polled))
    }

    /// A bound for the offset before `next`, which the subscription has reached. A memory shard needs none, because it never uses an
    /// offset again in one incarnation.
    pub fn append_bound_below(&self, next: Offset) -> Option<AppendBound> {
        self.shard.disk_log()?;
        // A shard whose term has just ended reports 0, which every batch would exceed.
        let time = Some(self.shard.read_core(Shard::last_append_time)).filter(|time| *time > Nanos(0))?;
        Some(AppendBound {
            offset: Offset(next.0.checked_sub(1)?),
            time,
        })
    }

    /// Whether its filter has caught up, and waits for a matching key.
    pub fn is_parked(&self) -> bool {
        self.filter.as_ref().is_some_and(|filter| filter.is_parked())
    }

    /// Makes the next poll of a filter report its position, even if nothing has matched.
    pub fn request_position(&mut self) {
        if let Some(filter) = &mut self.filter {
            filter.request_position();
        }
    }

    /// The frame that has to precede the deliveries of the last poll, if they are the first from a snapshot.
    pub fn take_snapshot_frame(&mut self) -> Option<Snapshot> {
        self.cursor.take_snapshot_frame()
    }

    /// The wake-up for [`Self::changed`]. Call it before the poll, so that a batch which arrives in between is not missed.
    pub fn watch(&self, has_credit: bool) -> Notified<'a> {
        // Without credit nothing can be sent, so a new batch need not wake this subscription. There may be thousands.
        if has_credit {
            self.cursor.changed()
        } else {
            self.cursor.ended()
        }
    }

    /// Completes when there may be more to deliver.
    pub async fn changed(&mut self, watched: Pin<&mut Notified<'_>>) {
        let Some(filter) = &mut self.filter else {
            return watched.await;
        };
        self.progress.advance(filter.lags_from());
        filter.changed(watched).await;
    }

    /// Its cursor in the ring, if it has the policy `block` and so can make publishers wait.
    pub fn blocking(&self) -> Option<&Arc<Attached>> {
        self.cursor.blocking()
    }

    /// Whether it has undelivered records that exist only in memory.
    pub fn would_lose_records(&self) -> bool {
        self.cursor.would_lose_records()
    }

    /// Whether a transaction was open at the last poll. It takes no lock.
    pub fn has_met_transaction(&self) -> bool {
        self.cursor.has_met_transaction()
    }

    /// The open transaction for which the shard's readers wait.
    pub fn awaited_transaction(&self) -> Option<AwaitedTransaction> {
        self.shard.read_core(Shard::awaited_transaction)
    }

    /// Counts batches of the shard towards a blocked write. A batch that several writes hold counts once.
    pub fn share(&self, held: &mut HeldByWrite<'a>, batches: Batches) {
        held.share(self.shard.holder(), batches);
    }

    /// Counts a write that has moved the subscriber to `next`. The latency counts from the append time `oldest`.
    pub fn count_delivered(&self, next: Option<Offset>, records: u64, bytes: u64, oldest: Option<Nanos>) {
        if let Some(next) = next {
            self.progress.advance(next);
        }
        self.context
            .count_delivered(&self.counters, records, bytes, oldest);
    }
}
