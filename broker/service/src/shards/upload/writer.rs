//! Turns the pieces of an upload into the files of a log. Every function here blocks.

use bytes::{Bytes, BytesMut};
use felix_admin::{GroupKind, JobsPiece, Piece, ShardEnd, Upload};
use felix_catalogue::{RestoredShard, ShardEntry, StreamSpec};
use felix_core::Positions;
use felix_log::{Rebuild, losses_before, offset_after_losses};
use felix_replication::{BOOTSTRAP_JUMP, RestoredLog};
use felix_wire::{Nanos, Offset, SubscriptionName};

use super::{UploadError, jobs::UploadedJobs};
use crate::{
    peers::group_response::stored_users,
    shards::{slot::retention, storage::Arrival},
};

pub(super) struct Writer<'a> {
    arrival: &'a Arrival,
    log: RestoredLog,
    files: Rebuild,
    jobs: UploadedJobs,
    /// The offset epoch in which a durable shard goes on. Replicas skip offsets when they bootstrap their group.
    next_epoch: Option<u32>,
    has_expiring_deletions: bool,
}

impl<'a> Writer<'a> {
    pub(super) fn begin(
        arrival: &'a Arrival,
        spec: &StreamSpec,
        shard: &ShardEntry,
        upload: Upload,
    ) -> Result<Self, UploadError> {
        let key = arrival.key();
        let is_replicated = shard.replicas.is_some();
        let log = match spec.compaction {
            Some(_) => RestoredLog::compacted(key, is_replicated),
            None => RestoredLog::new(
                key,
                is_replicated,
                Offset(upload.first),
                felix_kafka_protocol::unpack_any,
            ),
        };
        Ok(Self {
            arrival,
            log,
            jobs: UploadedJobs::default(),
            files: Rebuild::new(arrival.begin(upload.bytes)?, retention(spec)),
            next_epoch: shard.replicas.is_none().then_some(shard.losses),
            has_expiring_deletions: spec.deletion_expiry().is_some(),
        })
    }

    /// Writes up to the last piece, and syncs the log. The caller sets `at_ms` in the result.
    pub(super) fn write_all(
        mut self,
        chunks: impl Iterator<Item = Bytes>,
        now: Nanos,
    ) -> Result<RestoredShard, UploadError> {
        let mut arrived = BytesMut::new();
        for chunk in chunks {
            arrived.extend_from_slice(&chunk);
            while let Some(piece) = self.next_piece(&mut arrived)? {
                let sink = &mut |batch, index| self.files.append(batch, index);
                match piece {
                    Piece::Batch(batch) => self.log.append(batch, sink)?,
                    Piece::Gap(gap) => self.log.append_gap(Offset(gap.start)..Offset(gap.end), sink)?,
                    Piece::End(end) => return self.finish(end, now),
                }
            }
        }
        Err(UploadError::refused("the upload lacks its last piece"))
    }

    /// Takes the next piece of the log, and collects the jobs before it.
    fn next_piece(&mut self, arrived: &mut BytesMut) -> Result<Option<Piece>, UploadError> {
        while let Some(piece) = JobsPiece::decode(arrived).map_err(UploadError::refused)? {
            self.jobs.add(&piece.group, &piece.jobs)?;
        }
        Piece::decode(arrived).map_err(UploadError::refused)
    }

    fn finish(mut self, end: ShardEnd, now: Nanos) -> Result<RestoredShard, UploadError> {
        let offset = Offset(end.offset);
        if self
            .next_epoch
            .is_some_and(|epoch| epoch <= losses_before(offset))
        {
            return Err(UploadError::refused("the shard ends beyond its offset in `ends`"));
        }
        let sink = &mut |batch, index| self.files.append(batch, index);
        let mut positions = positions(end)?;
        self.jobs.move_into(&mut positions)?;
        let log = self.log.finish(offset, &positions, now, sink)?;
        self.files.finish(log.summary)?;
        let mut restored = RestoredShard {
            jump_from: log.end.0,
            earlier_jumps_from: log.jumps_from.iter().map(|offset| offset.0).collect(),
            ..RestoredShard::default()
        };
        if let Some(epoch) = self.next_epoch {
            self.arrival.begin_offset_epoch(epoch)?;
            restored.end = offset_after_losses(epoch)?.0;
            restored.losses = epoch;
        } else {
            // The bootstrap of its group is still to come, and counts as a loss.
            restored.end = log.end.0.saturating_add(BOOTSTRAP_JUMP);
            restored.losses = 1;
        }
        if self.has_expiring_deletions {
            restored.expired_below = log.compacted_below.0;
        }
        Ok(restored)
    }
}

fn positions(end: ShardEnd) -> Result<Positions, UploadError> {
    let parse = |name: &str| SubscriptionName::new(name).map_err(UploadError::refused);
    let mut positions = Positions::default();
    for (name, offset) in end.subscriptions {
        positions.subscriptions.push((parse(&name)?, Offset(offset)));
    }
    for (name, (kind, offset)) in end.groups {
        let kind = match kind {
            GroupKind::Shared => felix_wire::GroupKind::Shared,
            GroupKind::Ordered => felix_wire::GroupKind::Ordered,
            GroupKind::Responders | GroupKind::Kafka | GroupKind::Unknown => {
                return Err(UploadError::refused(format!(
                    "group {name} is neither shared nor ordered"
                )));
            }
        };
        positions.groups.push((parse(&name)?, kind, Offset(offset)));
    }
    for (name, users) in end.users {
        positions.users.insert(parse(&name)?, stored_users(users));
    }
    Ok(positions)
}
