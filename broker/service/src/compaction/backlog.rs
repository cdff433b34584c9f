//! Measures the log of a shard above its horizon. That takes a read or two for each snapshot, and none while the shard grows.

use std::{sync::Arc, time::Duration};

use felix_core::{Backlog, Shard};
use felix_log::{Read, Reader};
use felix_wire::{Nanos, Offset};

use crate::{context::BrokerContext, shards::shard::ShardHandle};

#[derive(Default)]
pub(super) struct BacklogMeter {
    first: Option<BacklogStart>,
    /// At the stable offset, which would be the horizon of the next round.
    unstable: Option<BacklogStart>,
}

/// The first batch above a horizon.
struct BacklogStart {
    horizon: Offset,
    end: Offset,
    bytes: u64,
    time: Nanos,
    /// A reader that is positioned after the batch.
    reader: Reader,
}

impl BacklogMeter {
    /// `None` while the log cannot be read.
    pub(super) async fn measure(&mut self, context: &BrokerContext, shard: &ShardHandle) -> Option<Backlog> {
        shard.check_log().ok()?;
        let snapshot = shard.snapshot().ok()?.unwrap_or_default();
        let horizon = snapshot.horizon();
        let tail = shard.tail().ok()?;
        let stable = shard.stable_offset().ok()?;
        if stable <= horizon {
            return Some(Backlog::new(&snapshot, 0, None));
        }
        let first = BacklogStart::find(&mut self.first, context, shard, horizon).await?;
        let age = Duration::from_nanos(context.clock.now().0.saturating_sub(first.time.0));
        let age = (shard.read_core(Shard::committed_end) > horizon).then_some(age);
        let log = shard.disk_log()?;
        let mut backlog = Backlog {
            history_bytes: log.bytes_below(horizon),
            retention_bytes: log.retention().bytes,
            retention_age: log.retention().age,
            ..Backlog::new(&snapshot, first.log_bytes()?, age)
        };
        // No round can pass an open transaction. If the bytes from there on counted, its producer would wait for credit for ever.
        if stable < tail && backlog.needs_round() {
            let unstable = BacklogStart::find(&mut self.unstable, context, shard, stable).await?;
            backlog.bytes = backlog.bytes.saturating_sub(unstable.log_bytes()?);
        }
        Some(backlog)
    }
}

impl BacklogStart {
    /// The bytes of the log from this batch on.
    fn log_bytes(&self) -> Option<u64> {
        Some(self.bytes + self.reader.bytes_from(self.end)?)
    }

    /// Reads the batch at `horizon`, unless that is the `known` one.
    async fn find<'a>(
        known: &'a mut Option<Self>,
        context: &BrokerContext,
        shard: &ShardHandle,
        horizon: Offset,
    ) -> Option<&'a Self> {
        let is_current = |first: &Self| first.horizon == horizon && first.log_bytes().is_some();
        if !known.as_ref().is_some_and(is_current) {
            *known = Self::read(context, shard, horizon).await;
        }
        known.as_ref()
    }

    async fn read(context: &BrokerContext, shard: &ShardHandle, horizon: Offset) -> Option<Self> {
        let mut reader = Reader::new(Arc::clone(shard.disk_log()?));
        let search = move || {
            let mut from = horizon;
            loop {
                match reader.read(from, 0)? {
                    Read::Gap(gap) => from = gap.to.unwrap_or(Offset(u64::MAX)),
                    Read::Batches(batches) => {
                        return Ok(batches.last().map(|batch| Self {
                            horizon,
                            end: batch.next_offset(),
                            bytes: batch.len() as u64,
                            time: batch.append_time(),
                            reader,
                        }));
                    }
                }
            }
        };
        context.disk_reads.run_blocking(search).await.ok()?
    }
}
