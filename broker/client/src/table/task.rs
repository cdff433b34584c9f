//! Reads a table's stream: from the start until it is caught up, and then each new batch. [`recovery`] decides when it starts over.

use std::future::poll_fn;
use std::sync::Arc;

use felix_wire::{Lost, Offset, ShardId};
use tokio::task::coop::consume_budget;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use super::Shared;
use super::entries::Entries;
use super::key_shards::KeyShards;
use super::recovery::{self, Next, Phase};
use super::state::State;
use crate::backoff::Backoff;
use crate::error::{SubscribeError, TableError};
use crate::key_order::Place;
use crate::received::{BatchDelivery, ReceivedBatch};
use crate::record::Gap;
use crate::subscription::{SubscribeBuilder, Subscription};

/// How many gaps of damaged records a table lists.
const MAX_GAPS: usize = 100;

/// What a table is built from.
pub(super) struct Source {
    pub(super) subscribe: SubscribeBuilder,
    pub(super) max_bytes: u64,
}

/// Entries that are caught up, and the subscription that continues them.
pub(super) struct CaughtUpTable {
    pub(super) entries: Entries,
    pub(super) gaps: Vec<Gap>,
    pub(super) keys: KeyShards,
    pub(super) subscription: Subscription,
}

/// Why the table stops reading a subscription.
enum StopReason {
    StartOver,
    Failed(TableError),
}

impl<E: Into<TableError>> From<E> for StopReason {
    fn from(error: E) -> Self {
        Self::Failed(error.into())
    }
}

impl Source {
    /// Reads the stream from its start, until one reading is complete.
    pub(super) async fn build(&self, phase: Phase) -> Result<CaughtUpTable, TableError> {
        // Otherwise `is_following` would stay true until the next keep-alive finds a dead broker.
        self.subscribe.client.links().ping_when_idle();
        let mut pauses = Backoff::default();
        loop {
            match self.build_once(phase, pauses.failures().saturating_add(1)).await {
                Ok(built) => return Ok(built),
                Err(StopReason::StartOver) => sleep(pauses.next_pause()).await,
                Err(StopReason::Failed(error)) => return Err(error),
            }
        }
    }

    async fn build_once(&self, phase: Phase, attempt: u32) -> Result<CaughtUpTable, StopReason> {
        let mut subscription = match self.subscribe.clone().open().await {
            Ok(subscription) => subscription,
            Err(error) => {
                self.handle_error(phase, error, attempt)?;
                return Err(StopReason::StartOver);
            }
        };
        check_compacted(&subscription)?;
        let mut entries = Entries::new(self.max_bytes);
        let mut gaps = Vec::new();
        let mut keys = KeyShards::new(self.max_bytes);
        let shards = subscription.layout().shards();
        loop {
            match subscription.next_batch_until_caught_up().await {
                Ok(Some(BatchDelivery::Batch(batch))) => {
                    check_shards(&subscription, shards)?;
                    self.for_each_record(&subscription, &batch, &mut keys, |key, value| {
                        entries.apply(key, value).map(drop)
                    })?;
                }
                Ok(Some(BatchDelivery::Gap(gap))) => {
                    self.handle_gap(phase, gap, attempt)?;
                    keys.add_gap(ShardId(gap.shard), Offset(gap.to.unwrap_or(gap.from)));
                    list_gap(&mut gaps, gap);
                }
                Ok(None) if subscription.is_caught_up()? => {
                    check_shards(&subscription, shards)?;
                    keys.check_decided()?;
                    return Ok(CaughtUpTable {
                        entries,
                        gaps,
                        keys,
                        subscription,
                    });
                }
                Ok(None) => return Err(TableError::Closed.into()),
                Err(error) => self.handle_error(phase, error, attempt)?,
            }
            consume_budget().await;
        }
    }

    /// Keeps the table current, and returns why it has ended.
    async fn keep_current(&self, mut subscription: Subscription, shared: &Shared) -> TableError {
        let mut shards = subscription.layout().shards();
        loop {
            match self.follow(&mut subscription, shards, shared).await {
                Ok(()) => consume_budget().await,
                Err(StopReason::Failed(error)) => return error,
                Err(StopReason::StartOver) => {
                    // Left unread, the former subscription would hold its credit.
                    drop(subscription);
                    shared.lock().begin_rebuild();
                    let built = match self.build(Phase::Rebuilding).await {
                        Ok(built) => built,
                        Err(error) => return error,
                    };
                    subscription = built.subscription;
                    shards = subscription.layout().shards();
                    shared.update(|state| {
                        state.finish_rebuild(built.entries, built.gaps);
                        state.keys = built.keys;
                        state.set_versions(&subscription);
                    });
                }
            }
        }
    }

    /// Handles the next delivery. The records of a batch are applied under one lock, so readers see all of them or none.
    async fn follow(
        &self,
        subscription: &mut Subscription,
        shards: u32,
        shared: &Shared,
    ) -> Result<(), StopReason> {
        // A subscription opens its shards again without an error, so only its state shows that one is missing.
        let next = poll_fn(|cx| {
            let polled = subscription.poll_next_batch(cx);
            shared
                .lock()
                .set_all_shards_open(subscription.are_all_shards_open());
            // Offsets also advance without a batch, past the keys that the table leaves out.
            if polled.is_pending() {
                shared.update(|state| {
                    state.set_offsets(subscription.open_offsets());
                    state.set_versions(subscription);
                });
            }
            polled
        });
        match next.await {
            Ok(Some(BatchDelivery::Batch(batch))) => {
                check_shards(subscription, shards)?;
                shared.update(|state| self.apply(subscription, &batch, state))
            }
            Ok(Some(BatchDelivery::Gap(gap))) => self.handle_gap(Phase::Following, gap, 1),
            Ok(None) => Err(TableError::Closed.into()),
            Err(error) => self.handle_error(Phase::Following, error, 1),
        }
    }

    fn apply(
        &self,
        subscription: &Subscription,
        batch: &ReceivedBatch,
        state: &mut State,
    ) -> Result<(), StopReason> {
        let mut admitted = Vec::new();
        self.for_each_record(subscription, batch, &mut state.keys, |key, value| {
            admitted.push((key, value));
            Ok(())
        })?;
        // A reading up to the end may find a later record of the key. Otherwise it ends the table.
        state.keys.check_decided().map_err(|_| StopReason::StartOver)?;
        for (key, value) in admitted {
            state.apply(key, value)?;
        }
        state.set_offsets(subscription.open_offsets());
        state.set_versions(subscription);
        Ok(())
    }

    /// Calls `apply` with the key and value of each record that none in another shard has replaced. A deletion has no value.
    fn for_each_record<'a>(
        &self,
        subscription: &Subscription,
        batch: &'a ReceivedBatch,
        keys: &mut KeyShards,
        mut apply: impl FnMut(&'a [u8], Option<&'a [u8]>) -> Result<(), TableError>,
    ) -> Result<(), TableError> {
        let has_warned = keys.warning().is_some();
        let horizon = subscription.horizon(batch.shard());
        for record in batch.records() {
            let record = record?;
            let key = record.key.ok_or(TableError::NotCompacted {
                reason: "this one has a record without a key",
            })?;
            let value = (!record.deletes).then_some(record.value);
            let place = Place {
                shard: ShardId(record.shard),
                offset: Offset(record.offset),
                stored: batch.stored().append_time(),
                timestamp: record.timestamp,
                is_compacted: record.offset < horizon,
            };
            if keys.admit(subscription.layout(), key, value, place)? {
                apply(key, value)?;
            }
        }
        if !has_warned && let Some(warning) = keys.warning() {
            tracing::warn!(stream = self.subscribe.stream, "{warning}");
        }
        Ok(())
    }

    fn handle_gap(&self, phase: Phase, gap: Gap, attempt: u32) -> Result<(), StopReason> {
        let stream = &self.subscribe.stream;
        match recovery::after_gap(phase, &gap, attempt) {
            Next::ReadOn => {
                tracing::warn!(stream, %gap, "the table lacks records that damage or a restore has destroyed, so keys may be missing or outdated");
                Ok(())
            }
            Next::StartOver => {
                tracing::warn!(stream, %gap, "the table reads its stream again after a gap");
                Err(StopReason::StartOver)
            }
            Next::Fail => Err(TableError::RepeatedGaps { last: gap }.into()),
        }
    }

    fn handle_error(&self, phase: Phase, error: SubscribeError, attempt: u32) -> Result<(), StopReason> {
        let stream = &self.subscribe.stream;
        match recovery::after_error(phase, &error, attempt) {
            Next::ReadOn => {
                tracing::warn!(stream, %error, "the table may be outdated, and keeps trying");
                Ok(())
            }
            Next::StartOver => {
                tracing::warn!(
                    stream,
                    "the table reads its stream again, because that was created anew or restored"
                );
                Err(StopReason::StartOver)
            }
            Next::Fail => Err(error.into()),
        }
    }
}

/// The shards of a compacted stream always begin at offset 0, and another stream gives the right table too as long as they do. Brokers
/// end the table's subscription when that changes, but those of 0.7.0 do not check it at all.
fn check_compacted(subscription: &Subscription) -> Result<(), TableError> {
    if !subscription.layout().has_log() {
        let reason = "this is a memory stream";
        return Err(TableError::NotCompacted { reason });
    }
    if subscription.position().offsets().any(|offset| offset > 0) {
        return Err(TableError::LACKS_OLDEST);
    }
    Ok(())
}

/// After a growth, Kafka's producers may write any key to another shard. [`KeyShards`] has not kept what it needs for that.
fn check_shards(subscription: &Subscription, shards_at_opening: u32) -> Result<(), StopReason> {
    let layout = subscription.layout();
    if layout.has_keys_anywhere() && layout.shards() != shards_at_opening {
        return Err(StopReason::StartOver);
    }
    Ok(())
}

/// Joins adjacent gaps, because a quorum shard skips its offsets with several.
fn list_gap(gaps: &mut Vec<Gap>, gap: Gap) {
    let is_continued = |earlier: &Gap| earlier.shard == gap.shard && earlier.to == Some(gap.from);
    if let Some(index) = gaps.iter().position(is_continued) {
        gaps[index].to = gap.to;
        gaps[index].lost = Lost::Unknown;
    } else if gaps.len() < MAX_GAPS {
        gaps.push(gap);
    }
}

/// Ends the table when its task is dropped, as it is with its runtime.
struct EndsOnDrop(Arc<Shared>);

impl Drop for EndsOnDrop {
    fn drop(&mut self) {
        self.0.update(|state| state.end(TableError::Closed));
    }
}

pub(super) fn spawn(
    mut source: Source,
    subscription: Subscription,
    shared: Arc<Shared>,
) -> AbortOnDropHandle<()> {
    // A rebuild waits as long for a stream that is being created again as an open subscription does.
    source.subscribe.client = source.subscribe.client.waiting_until_delivery_timeout();
    let shared = EndsOnDrop(shared);
    AbortOnDropHandle::new(tokio::spawn(async move {
        let reason = source.keep_current(subscription, &shared.0).await;
        if !matches!(reason, TableError::Closed) {
            tracing::warn!(stream = source.subscribe.stream, %reason, "the table has ended");
        }
        shared.0.update(|state| state.end(reason));
    }))
}
