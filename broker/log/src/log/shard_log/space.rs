//! How much of a volume's free space each kind of batch has to leave. Batches that lead to free space may use more of it than
//! ordinary records.
//!
//! | batch | leaves free |
//! |---|---|
//! | records | the margin, and the [space for compaction](crate::files::kept_space) |
//! | records of a compacted log | also enough for a snapshot in which each record above the horizon has a new key |
//! | deletions, and records that a leader has accepted | half of the margin |
//! | parts of a snapshot | an eighth of the margin. A round plans to leave a quarter, because its followers may have less space |
//! | other control batches | nothing |
//!
//! Records also leave the size of a shared file for settling, and the next two rows as much as the open file has.

use std::{io, sync::Arc};

use felix_wire::Offset;

use super::{BatchKind, ShardLog, Shared};
use crate::{files::capacity::Figures, log::segments::Segments};

/// After this many ticks without a new part, the parts so far no longer count towards the next snapshot, because their round may have
/// been given up.
const PART_TIMEOUT_TICKS: u32 = 10;
/// Live data is expected to take at most a third of the space that its log has or can take. The manual plans a quarter. Without this
/// limit, a flood on such a volume would be refused in each round, and not only slowed down.
const MAX_LIVE_PART: u64 = 3;

/// What a compacted log knows of its next snapshot.
#[derive(Debug, Default)]
pub(super) struct NextSnapshot {
    /// The horizon and the size of a snapshot for which a round has found no space.
    postponed: Option<(Offset, u64)>,
    /// Whether a round is writing into the space that records may not use.
    is_urgent: bool,
    /// The horizon of the last snapshot; `None` unless the log is compacted.
    horizon: Option<Offset>,
    /// The size of the last snapshot. The next one is expected to be as large.
    expected_bytes: u64,
    /// The bytes of the parts since retention has run for the last snapshot. They have taken the space that was kept for them, and
    /// retention gives it back.
    written_bytes: u64,
    ticks_since_part: u32,
    /// The horizon with which retention has last run.
    horizon_of_retention: Offset,
}

impl NextSnapshot {
    /// The space that records have to leave for it.
    const fn missing_bytes(&self) -> u64 {
        self.expected_bytes.saturating_sub(self.written_bytes)
    }

    /// The space that the log's own records have to leave for it. The live data may have grown by all that lies above the horizon.
    fn max_missing_bytes(&self, segments: &Segments, free: u64) -> u64 {
        let Some(horizon) = self.horizon else { return 0 };
        let postponed = self.postponed.map_or(0, |(_, bytes)| bytes);
        // Retention removes the history below the horizon without a snapshot. Beside such history, the backlog may be many times
        // the live data, and the volume is not planned for a snapshot of that size.
        if segments.bytes_below(horizon) > 0 {
            return postponed;
        }
        let max_live_bytes = segments
            .max_bytes_from(horizon)
            .saturating_sub(self.written_bytes)
            .min((segments.bytes() + free) / MAX_LIVE_PART);
        max_live_bytes.saturating_sub(self.written_bytes).max(postponed)
    }
}

/// The bytes that a round may write now.
#[derive(Clone, Copy, Debug)]
pub struct SnapshotSpace {
    /// The space that records may use too.
    pub spare: u64,
    /// The most for a whole snapshot.
    pub whole: u64,
    /// The most for a partial snapshot, which takes all that it is offered.
    pub partial: u64,
}

/// The bytes of a log that can be read, for a caller that limits its size.
#[derive(Clone, Copy, Debug, Default)]
pub struct LogSize {
    /// The length of all segments.
    pub bytes: u64,
    /// The part of `bytes` in a new snapshot, until retention has run for it.
    pub new_snapshot_bytes: u64,
    /// The first offset after the oldest segment.
    pub second_segment: Offset,
    /// The part of `bytes` from there on.
    pub later_bytes: u64,
}

/// Keeps records out of the space that a round is about to write, until it is dropped.
#[derive(Debug)]
pub struct SpaceHold {
    log: Arc<ShardLog>,
    bytes: u64,
}

impl SpaceHold {
    /// The bytes that are still held.
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The round has written this many bytes.
    pub fn release(&mut self, bytes: u64) {
        self.bytes = self.bytes.saturating_sub(bytes);
        self.log.disk.kept.hold(self.log.key, self.bytes);
    }
}

impl Drop for SpaceHold {
    fn drop(&mut self) {
        self.log.disk.kept.release(self.log.key);
        self.log.shared().next_snapshot.is_urgent = false;
    }
}

impl ShardLog {
    /// See [`LogListener::is_compacted`](crate::LogListener::is_compacted).
    pub fn is_compacted(&self) -> bool {
        self.listener
            .upgrade()
            .is_some_and(|listener| listener.is_compacted())
    }

    /// The bytes of the segments that end at or before `offset`. Retention can remove them once the horizon is there.
    pub fn bytes_below(&self, offset: Offset) -> u64 {
        self.segments(|segments| segments.bytes_below(offset))
    }

    /// The present size of the log.
    pub fn size(&self) -> LogSize {
        let shared = self.shared();
        let bytes = shared.segments.bytes() + shared.early_acks.bytes();
        let mut segments = shared.segments.starting_at(Offset::ZERO);
        let oldest_bytes = segments.next().map_or(0, |oldest| oldest.bytes);
        let second = segments.next();
        LogSize {
            bytes,
            new_snapshot_bytes: shared.next_snapshot.written_bytes.min(bytes),
            second_segment: second.map_or(shared.accepted_to, |second| second.base),
            later_bytes: second.map_or(0, |_| bytes - oldest_bytes),
        }
    }

    /// How much a round may write. Blocks.
    pub fn snapshot_space(&self) -> io::Result<SnapshotSpace> {
        let figures = self.disk.figures()?;
        // A batch that needs the space of dead slices gets it.
        let dead = self.disk.store.index().bytes().dead;
        let (space, urgent_free) = (figures.space(), figures.urgent_free() + dead);
        let margin = self.disk.sizes.margin;
        Ok(SnapshotSpace {
            spare: (space.free + dead).saturating_sub(margin + self.disk.kept.bytes(space.size)),
            whole: urgent_free.saturating_sub(margin / 4),
            partial: urgent_free.saturating_sub(margin / 2),
        })
    }

    /// Holds space for the snapshot that a round begins to write. It `is_urgent` if it needs more than the
    /// [spare](SnapshotSpace::spare) space.
    pub fn hold_space(self: &Arc<Self>, bytes: u64, is_urgent: bool) -> SpaceHold {
        self.disk.kept.hold(self.key, bytes);
        self.shared().next_snapshot.is_urgent = is_urgent;
        SpaceHold {
            log: Arc::clone(self),
            bytes,
        }
    }

    /// Whether an [urgent](Self::hold_space) snapshot is being written. A new leader might find no space to begin it again.
    pub fn writes_urgent_snapshot(&self) -> bool {
        self.shared().next_snapshot.is_urgent
    }

    /// A round has found no space for a snapshot of `bytes`. Until the log has one with this `horizon`, its own records leave that
    /// much free. Other logs do not, because the space may never come.
    pub fn postpone_snapshot(&self, horizon: Offset, bytes: u64) {
        self.shared().next_snapshot.postponed = Some((horizon, bytes));
    }

    /// Lets retention run now, and not only at the next tick.
    pub fn request_retention(self: &Arc<Self>) {
        self.request_maintenance();
    }

    /// The horizon with which retention has last run on a compacted log.
    pub fn horizon_of_retention(&self) -> Offset {
        self.shared().next_snapshot.horizon_of_retention
    }

    /// The horizon of the last snapshot; `None` unless the log is compacted.
    pub(super) fn horizon(&self) -> Option<Offset> {
        let listener = self.listener.upgrade()?;
        listener.is_compacted().then(|| listener.removal_limit())
    }

    /// Makes the volume keep space for a snapshot like the log's last one.
    pub(super) fn follow_snapshot(&self) {
        let Some(listener) = self.listener.upgrade().filter(|listener| listener.is_compacted()) else {
            return;
        };
        let horizon = listener.removal_limit();
        let expected_bytes = listener.snapshot_bytes();
        let next = &mut self.shared().next_snapshot;
        next.horizon = Some(horizon);
        next.expected_bytes = expected_bytes;
        next.postponed.take_if(|(wanted, _)| *wanted <= horizon);
        self.disk.kept.set_snapshot(self.key, next.missing_bytes());
    }

    /// The tick of a compacted log.
    pub(super) fn tick_snapshot(self: &Arc<Self>) {
        let Some(horizon) = self.horizon() else { return };
        let mut shared = self.shared();
        let next = &mut shared.next_snapshot;
        next.ticks_since_part = next.ticks_since_part.saturating_add(1);
        if next.ticks_since_part > PART_TIMEOUT_TICKS {
            next.written_bytes = 0;
        }
        let is_new = horizon != next.horizon_of_retention;
        drop(shared);
        self.follow_snapshot();
        if is_new {
            self.request_maintenance();
        }
    }

    /// The log has accepted a part of a snapshot. A follower learns only in this way that its leader has begun a round.
    pub(super) fn count_part(&self, shared: &mut Shared, bytes: u64) {
        let next = &mut shared.next_snapshot;
        next.written_bytes += bytes;
        next.ticks_since_part = 0;
        self.disk.kept.set_snapshot(self.key, next.missing_bytes());
    }

    /// Retention has removed what it may with this horizon. From now on the volume keeps space for a whole snapshot again.
    pub(super) fn retention_has_run(&self, horizon: Offset) {
        let mut shared = self.shared();
        let next = &mut shared.next_snapshot;
        if horizon != next.horizon_of_retention {
            next.horizon_of_retention = horizon;
            next.written_bytes = 0;
            drop(shared);
            self.follow_snapshot();
        }
    }

    /// Whether a batch of this kind may take `bytes`.
    pub(super) fn may_take(&self, shared: &Shared, figures: Figures, bytes: u64, kind: BatchKind) -> bool {
        if kind == BatchKind::Control {
            return true;
        }
        let space = figures.space();
        let margin = self.disk.sizes.margin;
        let kept = self.disk.kept.bytes(space.size);
        let own_snapshot = shared
            .next_snapshot
            .max_missing_bytes(&shared.segments, space.free);
        match kind {
            _ if shared.is_learner => space.free >= bytes + 2 * margin + kept,
            BatchKind::Records => space.free >= bytes + margin + kept.max(own_snapshot),
            BatchKind::Deletions | BatchKind::Replicated => figures.urgent_free() >= bytes + margin / 2,
            BatchKind::Snapshot => figures.urgent_free() >= bytes + margin / 8,
            BatchKind::Control => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::{
        formats::end::End,
        log::{retention::Age, segments::Segment},
    };

    #[test]
    fn live_data_may_grow_to_a_third_of_the_space_of_a_log_without_older_history() {
        let segment = |base, bytes| Segment {
            base: Offset(base),
            bytes,
            first: Age::zero(Duration::ZERO),
            age: Age::zero(Duration::ZERO),
            has_exact_age: true,
        };
        let segments = Segments::new(vec![segment(0, 10), segment(5, 90)], End::default());
        let missing = |horizon: Option<u64>, written_bytes, free| {
            let next = NextSnapshot {
                horizon: horizon.map(Offset),
                written_bytes,
                ..NextSnapshot::default()
            };
            next.max_missing_bytes(&segments, free)
        };
        assert_eq!(missing(None, 0, 1000), 0);
        assert_eq!(missing(Some(0), 0, 1000), 100);
        assert_eq!(missing(Some(0), 0, 50), 50);
        assert_eq!(missing(Some(0), 20, 1000), 60);
        assert_eq!(missing(Some(5), 0, 1000), 0);
    }
}
