//! The step that durable and quorum shards share: a batch reaches the core only once the log has space for it.

use felix_core::{Effect, Publish, PublisherId, Shard, UnreadBatch};
use felix_log::{BatchKind, ReserveError, ShardLog};
use felix_wire::{Batch, ErrorCode, IncomingBatch, Nanos};

/// Offers a batch to the core if the log has given a `reservation` for it. So a full disk is a refusal, and never a failed write.
///
/// If the core has appended a batch, that comes back with the reservation, and the caller has to write it. `effects` gets no
/// [`Effect::Write`].
pub fn reserve_and_publish<R>(
    core: &mut Shard,
    publisher: PublisherId,
    batch: IncomingBatch,
    now: Nanos,
    effects: &mut Vec<Effect>,
    reservation: Result<R, ReserveError>,
) -> (Publish, Option<(R, Batch)>) {
    match reservation {
        Ok(reservation) => {
            let published = core.publish(publisher, batch, now, effects);
            let mut writes = effects.extract_if(.., |effect| matches!(effect, Effect::Write(_)));
            let Some(Effect::Write(appended)) = writes.next() else {
                return (published, None);
            };
            (published, Some((reservation, appended)))
        }
        Err(ReserveError::Pending) => (Publish::Wait(batch), None),
        Err(ReserveError::Full) => {
            let unread = UnreadBatch::of(batch.header());
            core.refuse_unread(publisher, unread, ErrorCode::StorageFull.into(), effects);
            // If the core acknowledges the batch, an earlier try has stored it.
            (Publish::Known, None)
        }
        Err(ReserveError::Failed) => {
            core.refuse(publisher, ErrorCode::LogFailed.into(), effects);
            (Publish::Taken, None)
        }
    }
}

/// How much of a volume's margin a batch with this [control key](felix_wire::Batch::control_key) may use. The parts of a snapshot
/// and inherited ids must leave something for the batches that let retention go on.
pub fn batch_kind(control_key: Option<&[u8]>) -> BatchKind {
    match control_key {
        None | Some(felix_core::ID_PAGE_KEY) => BatchKind::Records,
        Some(felix_core::PART_KEY) => BatchKind::Snapshot,
        Some(_) => BatchKind::Control,
    }
}

/// The same for a publisher's batch. Deletions free space only in a compacted log.
pub fn published_kind(log: &ShardLog, batch: &IncomingBatch) -> BatchKind {
    if batch.only_deletes() && log.is_compacted() {
        BatchKind::Deletions
    } else {
        BatchKind::Records
    }
}
