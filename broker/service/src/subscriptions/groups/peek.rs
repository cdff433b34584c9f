//! Reads a shard as one of its groups would get it, but takes no job and moves nothing.

use felix_core::{Delivery, SnapshotCursor, Source};
use felix_wire::{Gap, GapReason, Lost, Offset, ShardId, Start, Subscribe, SubscriptionName};

use crate::{
    base::request_error::RequestError,
    context::BrokerContext,
    shards::{shard::ShardHandle, streams::Stream},
    subscriptions::{cursor::ReadCredit, log_cursor::LogCursor},
};

/// One group in one shard that this broker leads.
#[derive(Clone, Copy)]
pub(crate) struct Peek<'a> {
    pub(crate) context: &'a BrokerContext,
    pub(crate) stream: &'a Stream,
    pub(crate) number: ShardId,
    pub(crate) shard: &'a ShardHandle,
    pub(crate) group: &'a SubscriptionName,
}

impl Peek<'_> {
    /// About so many bytes of committed batches and gaps from `from` on. None at the end, or while the log waits for its repair.
    pub(crate) async fn read(self, from: Offset, bytes: u64) -> Result<Vec<Delivery>, RequestError> {
        let Some(log) = self.shard.disk_log() else {
            return self.read_memory(from, bytes);
        };
        let (first_horizon, below_cutoff) = self.shard.try_read_core(|core| {
            let groups = core.groups();
            (groups.first_horizon(self.group), groups.below_cutoff(self.group))
        })?;
        let snapshots = SnapshotCursor::default().begun_at(first_horizon);
        let mut cursor = LogCursor::internal(self.context, self.shard, log, snapshots, from);
        let request = Subscribe::new(self.stream.name().clone(), self.number, Start::Offset(from));
        cursor.look_up_restore(&request);
        if below_cutoff.contains(&from) {
            cursor.set_cutoff(below_cutoff);
        }
        let credit = ReadCredit {
            ring: bytes,
            log: bytes,
        };
        let mut deliveries = Vec::new();
        let _source = cursor.poll(credit, &mut deliveries).await?;
        Ok(deliveries)
    }

    /// What the ring has evicted, the group may still keep for a retry or for later.
    fn read_memory(self, from: Offset, bytes: u64) -> Result<Vec<Delivery>, RequestError> {
        let mut deliveries = Vec::new();
        if self.shard.read(from, bytes, &mut deliveries)? == Source::Ring {
            return Ok(deliveries);
        }
        let in_ring = self.shard.status().offsets.start;
        let kept = self
            .shard
            .try_read_core(|core| core.groups().view(self.group)?.kept_from(from).cloned())?;
        let lost_to = match kept {
            Some(Delivery::Batch {
                from: first,
                to,
                batch,
            }) if first <= from => {
                return Ok(vec![Delivery::Batch { from, to, batch }]);
            }
            Some(Delivery::Batch { from: first, .. }) => first.min(in_ring),
            Some(Delivery::Gap(gap)) => gap.to.unwrap_or(in_ring).min(in_ring),
            None => in_ring,
        };
        Ok(vec![Delivery::Gap(Gap {
            from,
            to: Some(lost_to),
            reason: GapReason::NotKept,
            lost: Lost::Unknown,
        })])
    }
}
