//! The methods of a handle that concern the shard's log: its state, and what a subscription needs to read it.

use std::sync::Arc;

use felix_core::{AttachError, Delivery, Isolation, LogStart, Source};
use felix_log::{ShardLog, ShardState, Status, is_offset_jump};
use felix_wire::{Batch, Gap, GapReason, Incarnation, Nanos, Offset, Start};

use super::{Ended, ShardHandle};
use crate::shards::jumps::{Jumps, RecordsNearJumps};

impl ShardHandle {
    /// `None` for a memory stream.
    pub(crate) fn disk_log(&self) -> Option<&Arc<ShardLog>> {
        self.slot.log.as_ref()
    }

    /// How much of its stream's `maxBytes` the log takes; `None` without that limit.
    pub(crate) fn max_bytes_ratio(&self) -> Option<f64> {
        self.slot.max_bytes().map(|(limit, size)| limit.used_ratio(size))
    }

    /// Whether the shard refuses records because of its stream's `maxBytes`.
    pub(crate) fn has_reached_max_bytes(&self) -> bool {
        self.max_bytes_ratio().is_some_and(|ratio| ratio >= 1.0)
    }

    /// Whether a snapshot would take the log above its charge, while it has this much `history` below its horizon.
    pub(crate) fn defers_snapshot(&self, history: u64) -> bool {
        self.slot
            .max_bytes()
            .is_some_and(|(limit, size)| limit.defers_snapshot(size, history))
    }

    /// What the shard keeps: in its log, or else in its ring.
    pub(crate) fn status(&self) -> Status {
        let Some(log) = self.disk_log() else {
            return self.ring_status();
        };
        let mut status = log.status();
        // While the opening is stalled, clients only wait. But the admin API and the metrics have to show the problem.
        if status.state == ShardState::Opening && status.stall_reason.is_some() {
            status.state = ShardState::Unreadable;
        }
        // A compacted shard begins at offset 0, because its snapshot replaces what retention has removed.
        status.offsets.start = if self.is_compacted() {
            Offset::ZERO
        } else {
            self.first_offset_in(log).min(status.offsets.end)
        };
        // The log of a replica may have batches that are not committed.
        if self.slot.is_replicated
            && let Ok(locked) = self.lock()
        {
            status.offsets.end = locked.core().tail().max(status.offsets.start);
        }
        status
    }

    fn ring_status(&self) -> Status {
        let (offsets, bytes) = self.read_core(|core| {
            let start = core
                .oldest_in_ring()
                .map_or_else(|| core.tail(), Batch::base_offset);
            (start..core.tail(), core.ring_bytes())
        });
        Status {
            state: ShardState::Open,
            failure: None,
            stall_reason: None,
            offsets,
            bytes,
            damaged: Vec::new(),
        }
    }

    /// The offsets that the shard has skipped. It takes the shard's lock.
    pub(crate) fn jumps(&self) -> Jumps {
        let Some(log) = self.disk_log() else {
            return Jumps::default();
        };
        let first = log.first_offset();
        let jumps = Jumps::of_log(first, log.jumps());
        if !self.is_compacted() {
            return jumps.after_deletion(self.deleted().below);
        }
        if !is_offset_jump(Offset::ZERO, first) {
            return jumps.with_snapshot(std::iter::empty());
        }
        let snapshot = self.snapshot().ok().flatten().unwrap_or_default();
        jumps.with_snapshot(snapshot.offsets_of_parts())
    }

    /// The same with the control batches on both sides of each jump, as far as those are known.
    pub(crate) fn jumps_for_lags(&self) -> Jumps {
        let jumps = self.jumps();
        let last_controls = self.read_core(|core| core.records_end()..core.tail());
        jumps.widened(&self.records_near_jumps(), last_controls)
    }

    /// What the searches have found so far.
    pub(crate) fn records_near_jumps(&self) -> parking_lot::MutexGuard<'_, RecordsNearJumps> {
        self.slot.records_near_jumps.lock()
    }

    /// See [`ShardLog::start_of_control_before`]. A memory shard has no control batches.
    pub(crate) fn start_of_control_before(&self, first: Offset) -> Offset {
        self.disk_log()
            .map_or(first, |log| log.start_of_control_before(first))
    }

    /// Whether a gap in the log hides no records, because retention has removed only control batches there.
    pub(crate) fn had_no_records(&self, gap: &Gap) -> bool {
        gap.reason == GapReason::NotKept
            && gap
                .to
                .is_some_and(|first| self.start_of_control_before(first) <= gap.from)
    }

    /// The append time of the oldest batch in the ring.
    pub(crate) fn oldest_time_in_ring(&self) -> Option<Nanos> {
        self.read_core(|core| core.oldest_in_ring().map(Batch::append_time))
    }

    /// Waits until the log has been recovered. Fails with the reason if it cannot be read.
    pub(crate) async fn recovered(&self) -> Result<(), String> {
        let Some(log) = self.disk_log() else { return Ok(()) };
        loop {
            let woken = self.publishers().notified();
            let status = log.status();
            match status.state {
                ShardState::Opening | ShardState::Unreadable if self.has_stepped_down() => return Ok(()),
                ShardState::Opening => woken.await,
                ShardState::Unreadable => return Err(status.failure.unwrap_or_default()),
                ShardState::Open | ShardState::Full | ShardState::Failed => return Ok(()),
            }
        }
    }

    /// Whether a move is sending the end of the log to another broker.
    pub(super) fn is_sealed(&self) -> bool {
        self.disk_log().is_some_and(|log| log.is_sealed())
    }

    /// Waits while the log is sealed. Fails if the shard has moved.
    pub(crate) async fn unsealed(&self) -> Result<(), Ended> {
        loop {
            let woken = self.publishers().notified();
            if !self.is_sealed() {
                return Ok(());
            }
            self.check_served()?;
            woken.await;
        }
    }

    /// See [`felix_core::Shard::start_in_log`]. The outer error says that the term is over.
    pub(crate) fn start_in_log(
        &self,
        start: Start,
        incarnation: Incarnation,
    ) -> Result<Result<LogStart, AttachError>, Ended> {
        let first = self.status().offsets.start;
        Ok(self.lock()?.core().start_in_log(start, incarnation, first))
    }

    /// See [`felix_core::Shard::read`].
    pub(crate) fn read(&self, from: Offset, credit: u64, out: &mut Vec<Delivery>) -> Result<Source, Ended> {
        Ok(self.lock_served()?.core().read(from, credit, out))
    }

    /// See [`felix_core::Shard::read_as`]. Also returns whether a transaction is open, which spares idle readers another lock.
    pub(crate) fn read_as(
        &self,
        isolation: Isolation,
        from: Offset,
        credit: u64,
        out: &mut Vec<Delivery>,
    ) -> Result<(Source, bool), Ended> {
        let locked = self.lock_served()?;
        let core = locked.core();
        Ok((
            core.read_as(isolation, from, credit, out),
            core.stable_offset() < core.tail(),
        ))
    }

    /// The deliveries from `from` on of batches from the log, committed or not. They end at the core's tail: the log has a batch a
    /// moment before the core learns of its sync, and until then the core would refuse an offset commit or a start after it for good.
    pub(crate) fn deliveries_of(&self, from: Offset, batches: Vec<Batch>) -> impl Iterator<Item = Delivery> {
        let tail = self.tail();
        let known = batches
            .into_iter()
            .take_while(move |batch| tail.is_ok_and(|tail| batch.next_offset() <= tail));
        known.map(move |batch| Delivery::from_offset(from, batch))
    }
}
