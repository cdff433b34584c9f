//! What a restore or a lost volume means for the consumers of a shard.
//!
//! After a disaster, a named subscription or a group that looks new may be one that the shard has lost. With the start `latest` it
//! would skip records without a gap. So it begins earlier, but only for [`RETURN_TIME`].

use std::{sync::Arc, time::Duration};

use felix_catalogue::{RestoredShard, StreamEntry};
use felix_log::{Reader, start_of_offset_epoch};
use felix_wire::{Nanos, Offset, Start, Subscribe};

use super::restore_gaps::RestoreGaps;
use crate::{context::BrokerContext, shards::shard::ShardHandle};

/// For how long after a disaster the consumers that it has lost are expected back.
const RETURN_TIME: Duration = Duration::from_secs(3600);

/// The restore of the shard that `request` names, unless the shard has been lost since.
fn restore_of<'a>(stream: &'a StreamEntry, request: &Subscribe) -> Option<&'a RestoredShard> {
    let shard = stream.shards.get(request.shard.0 as usize)?;
    if shard.losses_since_restore() > 0 {
        return None;
    }
    shard.restored.as_ref()
}

/// The gaps of a restored shard, for a reader that began after the restore. `None` if the shard was not restored.
pub(super) fn restore_gaps(context: &BrokerContext, request: &Subscribe) -> Option<RestoreGaps> {
    let catalogue = context.catalogue.current();
    let restored = restore_of(catalogue.streams().get(request.stream.as_str())?, request)?;
    let jumps_from = restored.earlier_jumps_from.iter().chain([&restored.jump_from]);
    Some(RestoreGaps {
        end: Offset(restored.end),
        jumps_from: jumps_from.copied().map(Offset).collect(),
        expired_below: Offset(restored.expired_below),
        is_reader_older: false,
    })
}

/// Where a new named subscription or group begins in place of `latest`, if the stream was restored recently. That is the last
/// offset of the jump, so it gets a gap and all later records, but none of the backup.
pub(super) fn latest_after_restore(context: &BrokerContext, request: &Subscribe) -> Option<Start> {
    let catalogue = context.catalogue.current();
    let stream = catalogue.streams().get(request.stream.as_str())?;
    let start = match stream.growth_of(request.shard.0) {
        // The shard was added after the restore, so all its records are later ones.
        Some(growth) if growth.version > 0 => 0,
        Some(_) | None => restore_of(stream, request)?.end.checked_sub(1)?,
    };
    let restored_at = Nanos(stream.restored_at_ms()?.saturating_mul(1_000_000));
    is_recent(context, restored_at).then_some(Start::Offset(Offset(start)))
}

/// Whether a shard that has lost data still expects its consumers back. The time counts from the first batch after the loss, and
/// ends early if retention removes that.
pub(super) async fn is_loss_recent(context: &BrokerContext, shard: &ShardHandle) -> bool {
    let (Some(log), Ok(tail)) = (shard.disk_log(), shard.tail()) else {
        return true;
    };
    // The time of damage is unknown. It takes effect when the log is opened, so that time counts.
    if !log.is_replicated() && !log.status().damaged.is_empty() && is_recent(context, shard.opened_at) {
        return true;
    }
    let after_jumps = log.jumps().last().map_or(Offset::ZERO, |jump| jump.end);
    let after_loss = after_jumps.max(start_of_offset_epoch(tail));
    if after_loss < log.first_offset() {
        return false;
    }
    let mut reader = Reader::new(Arc::clone(log));
    let found = context
        .disk_reads
        .run_blocking(move || reader.first_time_from(after_loss));
    found
        .await
        .ok()
        .flatten()
        .is_none_or(|time| is_recent(context, time))
}

fn is_recent(context: &BrokerContext, time: Nanos) -> bool {
    Duration::from_nanos(context.clock.now().0.saturating_sub(time.0)) < RETURN_TIME
}
