//! Reads a [`Cursor`] through a key filter. While no record matches, the subscription is parked in the shard and only a timer wakes
//! it, to tell the subscriber its position.

use std::{pin::Pin, time::Duration};

use felix_core::{Delivery, Selected, Selector, Source, filter_bytes};
use felix_wire::{ErrorCode, KeyFilter, Offset};
use tokio::time::{Instant, Sleep, sleep};

use crate::{
    base::{pool::Permit, request_error::RequestError},
    context::BrokerContext,
    shards::{
        shard::{RegisteredFilter, ShardHandle},
        unpacker::may_wait,
    },
    subscriptions::cursor::{Cursor, ReadCredit},
};

/// Maximum number of position updates of a broker in a second. A subscription gets one each second, or fewer if there are more.
const POSITIONS_PER_SECOND: usize = 1000;
/// The timers of all subscriptions expire at multiples of this many nanoseconds, so that their updates share wake-ups and packets.
const TIMER_GRID_NANOS: u64 = 100_000_000;
/// Bytes of a filter that the permit of its QUIC stream covers: a key or two.
const COVERED_BYTES: u64 = 1 << 10;
/// A cut of this size takes no more memory than any write may while memory is short.
const SMALL_CUT_BYTES: usize = 16 << 10;
/// Until memory is full, a cut may have the size of its stored batch divided by this. The whole batch would be much more to send,
/// and much more to hold for a subscriber that stalls on it alone.
const CUT_DIVISOR: usize = 8;

/// The key filter of one subscription in one shard.
pub(crate) struct Filter<'a> {
    context: &'a BrokerContext,
    registered: RegisteredFilter<'a>,
    selector: Selector,
    /// The client's feature bits, which say what it unpacks itself.
    features: u64,
    /// Whether it was parked at the last poll, and has not been woken since.
    is_parked: bool,
    was_ever_parked: bool,
    is_position_due: bool,
    position_timer: Pin<Box<Sleep>>,
    _memory: Permit,
}

/// The result of [`Filter::poll`].
pub struct FilterPoll {
    /// What the subscriber has to be sent.
    pub items: Vec<Selected>,
    /// Where they were read.
    pub source: Source,
    /// Bytes of the batches that were read, matching or not.
    pub read_bytes: u64,
}

impl<'a> Filter<'a> {
    /// Adds a filter to a cursor that has not been polled, and whose deliveries begin at `from`. `features` are the client's.
    pub(crate) fn open(
        context: &'a BrokerContext,
        shard: &'a ShardHandle,
        cursor: &Cursor<'_>,
        from: Offset,
        filter: &KeyFilter,
        features: u64,
    ) -> Result<Self, RequestError> {
        let memory = context
            .connection_share
            .try_for_reader(Self::extra_bytes(filter))
            .ok_or_else(|| {
                let message =
                    "the broker has no memory for this filter; use fewer keys, or raise memory_budget";
                RequestError::new(ErrorCode::Overloaded, message)
            })?;
        Ok(Self {
            context,
            registered: shard.add_filter(filter.clone(), cursor.attached())??,
            selector: Selector::new(filter.clone(), from),
            features,
            is_parked: false,
            was_ever_parked: false,
            is_position_due: false,
            position_timer: Box::pin(sleep(position_interval(context))),
            _memory: memory,
        })
    }

    /// The memory that a filter takes beside the permit of its QUIC stream.
    pub(crate) fn extra_bytes(filter: &KeyFilter) -> usize {
        filter_bytes(filter).saturating_sub(COVERED_BYTES) as usize
    }

    /// Polls the cursor once, unless it is parked. `deliveries` is empty before and after. If nothing was read and nothing has to be
    /// sent, wait for [`Self::changed`]. If the future is dropped, the cursor may have passed records, so the subscription has to end.
    pub(crate) async fn poll(
        &mut self,
        cursor: &mut Cursor<'_>,
        credit: ReadCredit,
        deliveries: &mut Vec<Delivery>,
    ) -> Result<FilterPoll, RequestError> {
        let mut polled = FilterPoll {
            items: Vec::new(),
            source: Source::Ring,
            read_bytes: 0,
        };
        if self.is_parked && !self.is_position_due {
            return Ok(polled);
        }
        let status = self.registered.status()?;
        self.selector.skip_to(status.skip_to);
        self.is_parked = status.is_parked;
        if !self.is_parked {
            cursor.skip_to(status.skip_to);
            polled.source = cursor.poll(credit, deliveries).await?;
            polled.read_bytes = deliveries.iter().map(batch_bytes).sum();
            // It is parked before the records are filtered. On a busy shard it would otherwise never find itself at the tail.
            let next = deliveries.last().and_then(Delivery::end);
            self.is_parked = self
                .registered
                .park(next.unwrap_or_else(|| self.selector.next_offset()));
            self.select(deliveries, &mut polled).await?;
        }
        // A subscription that reads a long log does not wait, so it has to look at the timer here.
        let has_expired = !self.is_parked && self.position_timer.deadline() <= Instant::now();
        if self.is_position_due || has_expired || (self.is_parked && !self.was_ever_parked) {
            self.selector.report_position(&mut polled.items);
            self.is_position_due = false;
            let deadline = Instant::now() + position_interval(self.context);
            self.position_timer.as_mut().reset(deadline);
        }
        self.was_ever_parked |= self.is_parked;
        Ok(polled)
    }

    /// Filters the deliveries of a poll. Only one of their batches is plain at a time.
    async fn select(
        &mut self,
        deliveries: &mut Vec<Delivery>,
        polled: &mut FilterPoll,
    ) -> Result<(), RequestError> {
        let context = self.context;
        for delivery in deliveries.drain(..) {
            let (from, to, batch) = match delivery {
                Delivery::Batch { from, to, batch } => (from, to, batch),
                Delivery::Gap(gap) => {
                    self.selector.select_gap(gap, &mut polled.items);
                    continue;
                }
            };
            // A large batch waits for a thread, and thousands of subscriptions could read the log meanwhile.
            let waits = polled.source == Source::Log && may_wait(&batch);
            let _held = waits.then(|| {
                let bytes = polled.read_bytes + polled.items.iter().map(cut_bytes).sum::<u64>();
                (context.memory.hold(bytes), context.disk_reads.hold(bytes))
            });
            let plain = context.unpacker.unpack(&batch).await?;
            let max_cut_bytes = max_cut_bytes(
                batch.len(),
                batch.codec().is_known_with(self.features),
                polled.source,
                context.memory.writes_hold_much(),
                context.memory.is_full(),
            );
            self.selector
                .select_batch(from..to, batch, plain, max_cut_bytes, &mut polled.items);
        }
        self.selector.extend_last(&mut polled.items);
        Ok(())
    }

    /// Completes when a poll may have a new result. `cursor_changed` is what a subscription without a filter would wait for.
    pub(crate) async fn changed(&mut self, cursor_changed: impl Future<Output = ()>) {
        tokio::select! {
            biased;
            // The timer comes first, so that frequent wake-ups do not keep it from being polled.
            () = &mut self.position_timer, if !self.is_position_due => self.is_position_due = true,
            () = self.registered.woken(), if self.is_parked => self.is_parked = false,
            // A subscription that waits for an open transaction is not parked, and has to report its position too.
            () = cursor_changed, if !self.is_parked => {}
        }
    }

    /// Lets the next poll tell the subscriber its position.
    pub(crate) const fn request_position(&mut self) {
        self.is_position_due = true;
    }

    pub(crate) const fn is_parked(&self) -> bool {
        self.is_parked
    }

    /// The offset from which the subscription's lag counts. A parked one has none.
    pub(crate) const fn lags_from(&self) -> Offset {
        if self.is_parked {
            Offset(u64::MAX)
        } else {
            self.selector.next_offset()
        }
    }
}

/// The time until a subscription's next position update.
fn position_interval(context: &BrokerContext) -> Duration {
    let seconds = context
        .subscriptions
        .count()
        .div_ceil(POSITIONS_PER_SECOND)
        .max(1);
    Duration::from_secs(seconds as u64) - Duration::from_nanos(context.clock.now().0 % TIMER_GRID_NANOS)
}

fn cut_bytes(item: &Selected) -> u64 {
    match item {
        Selected::Range(_, Some(matches)) if matches.is_cut => matches.batch.len() as u64,
        Selected::Range(..) | Selected::Gap(_) => 0,
    }
}

fn batch_bytes(delivery: &Delivery) -> u64 {
    match delivery {
        Delivery::Batch { batch, .. } => batch.len() as u64,
        Delivery::Gap(_) => 0,
    }
}

/// Beyond this size of a cut, the subscriber gets the whole batch with a selection.
fn max_cut_bytes(
    stored_bytes: usize,
    is_sent_as_stored: bool,
    source: Source,
    writes_hold_much: bool,
    memory_is_full: bool,
) -> usize {
    // A longer cut would be more to send.
    let for_traffic = if is_sent_as_stored {
        stored_bytes
    } else {
        usize::MAX
    };
    if !writes_hold_much {
        return for_traffic;
    }
    // Each stalled subscriber holds its own cut, and its own batch from the log. But they all share a batch of the ring.
    let for_memory = if source == Source::Log {
        stored_bytes
    } else if memory_is_full {
        0
    } else {
        stored_bytes / CUT_DIVISOR
    };
    for_traffic.min(for_memory.max(SMALL_CUT_BYTES))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_and_compressed_cuts_of_the_ring_shrink_as_memory_gets_short() {
        const STORED: usize = 1 << 20;
        for (is_sent_as_stored, usual) in [(true, STORED), (false, usize::MAX)] {
            let most = |writes_hold_much, memory_is_full| {
                [Source::Ring, Source::Log].map(|source| {
                    max_cut_bytes(
                        STORED,
                        is_sent_as_stored,
                        source,
                        writes_hold_much,
                        memory_is_full,
                    )
                })
            };
            assert_eq!([most(false, false), most(false, true)], [[usual; 2]; 2]);
            assert_eq!(most(true, false), [128 << 10, STORED]);
            assert_eq!(most(true, true), [SMALL_CUT_BYTES, STORED]);
        }
    }
}
