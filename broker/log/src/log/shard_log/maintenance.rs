//! The background work on a log, which no commit should wait for: opening and closing it, writing its state file, and retention.

use std::{io, mem, ops::Range, sync::Arc};

use felix_wire::Offset;

use super::{ShardLog, ShardState, Spares, unfinished::READ_BYTES_PER_RUN};
use crate::{
    base::{lock, machine::is_resource_exhausted},
    log::{
        listener::LogListener,
        recovery::{Recovered, recover},
        retention::ClockReading,
        segment_age::AgeProbe,
        segments::Segments,
        shard_log::writer::Writer,
    },
};

/// An idle log waits one more tick for each of these in its summary, before it writes its state file. Otherwise each rare commit of a
/// Kafka group would rewrite the offsets of all groups.
const SUMMARY_BYTES_PER_TICK: usize = 1 << 20;

impl ShardLog {
    /// Requests the work that has become due with time. Returns for how many whole ticks the log has been idle with an outdated
    /// state file, beyond the delay for a large one.
    pub(crate) fn tick(self: &Arc<Self>) -> u32 {
        if self.shared().state == ShardState::Open {
            self.tick_snapshot();
            self.notify(|listener| {
                let deleted_below = listener.deleted_below();
                self.shared().segments.deleted_below = deleted_below;
            });
        }
        let now = self.disk.machine.monotonic_time();
        let mut shared = self.shared();
        if shared.state != ShardState::Open {
            if shared.state == ShardState::Opening && shared.stall.is_some() {
                drop(shared);
                self.request_maintenance();
            }
            return 0;
        }
        let quiet_for = shared
            .unsaved_for
            .as_mut()
            .map_or(0, |ticks| mem::replace(ticks, ticks.saturating_add(1)));
        let delay = u32::try_from(shared.summary_bytes / SUMMARY_BYTES_PER_TICK).unwrap_or(u32::MAX);
        let closes = shared.segments.is_close_due(&shared.retention, now);
        shared.inbox.tasks.close_segment |= closes;
        shared.inbox.tasks.trim |= shared.spares.is_trim_due(now);
        shared.inbox.tasks.reserve |= shared.inbox.is_full();
        let is_due = shared.segments.expired(&shared.retention, now).is_some()
            || shared.segments.needs_age_probe(&shared.retention, now).is_some();
        let is_unfinished =
            shared.to_save.is_some() || shared.removing.is_some() || !shared.spares.is_empty();
        self.request_write_slot(shared);
        self.save_end();
        if is_unfinished || is_due {
            self.request_maintenance();
        }
        quiet_for.saturating_sub(delay)
    }

    /// Requests that the state file of an idle log is written.
    pub(crate) fn save_soon(self: &Arc<Self>) {
        let mut shared = self.shared();
        shared.inbox.tasks.save = true;
        shared.inbox.step = 0;
        self.request_write_slot(shared);
    }

    pub(crate) fn request_maintenance(self: &Arc<Self>) {
        if !mem::replace(&mut self.shared().is_maintenance_queued, true) {
            self.queues.maintenance.push(Arc::clone(self));
        }
    }

    pub(crate) fn run_maintenance(self: &Arc<Self>) {
        let _guard = lock(&self.maintenance);
        self.shared().is_maintenance_queued = false;
        let state = self.shared().state;
        let done = match state {
            ShardState::Opening => self.open(),
            ShardState::Open | ShardState::Full => self
                .remove_unused_spares()
                .and_then(|()| self.write_state_file())
                .and_then(|()| self.remove_expired()),
            ShardState::Failed | ShardState::Unreadable => Ok(()),
        };
        match done {
            Ok(()) => {}
            // Commits do not depend on this work, so the log does not stall. The next tick requests the work again.
            Err(error) if is_resource_exhausted(&error) && state != ShardState::Opening => {
                self.disk.report_exhaustion(&error)
            }
            Err(error) => self.fail(&error),
        }
    }

    fn open(self: &Arc<Self>) -> io::Result<()> {
        let Some(listener) = self.listener.upgrade() else {
            return Ok(());
        };
        let mut write_slot = self.write_slot();
        self.finish_truncation()?;
        let Recovered {
            mut segments,
            key,
            is_marked,
            is_saved,
            saved_to,
        } = recover(&self.disk, self.key, &*listener, || {
            self.queues.maintenance.is_closed() || self.state() != ShardState::Opening
        })?;
        segments.opened = ClockReading::now(&*self.disk.machine);
        segments.layout = self.disk.trails.new_layout();
        *write_slot.writer = Some(Writer::new(self.key, &segments, key, is_marked));
        // Clear the stall first: the listener may save a hard state at once, which may stall the log again.
        self.shared().stall = None;
        listener.opened(segments.end());
        self.follow_snapshot();
        let mut shared = self.shared();
        shared.state = ShardState::Open;
        shared.accepted_to = segments.end().offset;
        shared.segments = segments;
        shared.saved_to = saved_to;
        shared.removing = None;
        shared.spares = Spares::default();
        shared.unsaved_for = (!is_saved).then_some(0);
        drop(shared);
        self.save_end();
        listener.capacity_changed();
        Ok(())
    }

    /// Syncs all accepted batches, and accepts no more. If `saves` is set, the state file is brought up to date.
    pub(crate) fn close(self: &Arc<Self>, saves: bool) {
        // This state makes a running recovery give up. A recovery that has just finished opens the log again, so the state is set
        // once more under the lock.
        self.shared().state = ShardState::Failed;
        let _guard = lock(&self.maintenance);
        self.shared().state = ShardState::Failed;
        let mut write_slot = self.write_slot();
        if write_slot.writer.is_some() {
            let closed = write_slot.commit_to_segment().and_then(|()| {
                if !saves {
                    return Ok(());
                }
                if write_slot.writer()?.key().is_some() {
                    write_slot.trim()?;
                }
                if self.shared().unsaved_for.is_some() {
                    write_slot.prepare_state_file();
                }
                self.write_state_file()
            });
            if let Err(error) = closed {
                tracing::error!(shard = %self.key, %error, "the log failed while it was closed");
                self.shared().failure = (!is_resource_exhausted(&error)).then(|| error.to_string());
            }
        }
        write_slot.end_writing();
        self.queues.hard_states.remove(self.key);
        self.disk.kept.set_snapshot(self.key, 0);
        // The files may be removed from now on. Forget the segments, so that no reader mistakes that for damage.
        let mut shared = self.shared();
        shared.segments = Segments::new(Vec::new(), shared.segments.end());
        shared.unwritten.clear();
    }

    fn write_state_file(&self) -> io::Result<()> {
        let Some(state) = self.shared().to_save.take() else {
            return Ok(());
        };
        if !self
            .listener
            .upgrade()
            .is_some_and(|listener| listener.is_committed(state.end))
        {
            let mut shared = self.shared();
            if shared.to_save.replace(state).is_some() {
                shared.unsaved_for.get_or_insert(0);
            }
            return Ok(());
        }
        match state.save(&self.disk, self.key) {
            Err(error) if is_resource_exhausted(&error) => {
                self.disk.report_exhaustion(&error);
                self.shared().unsaved_for.get_or_insert(0);
                Ok(())
            }
            written => written.map(|()| self.shared().saved_to = state.end.offset),
        }
    }

    /// `budget` is how many bytes it may still read to find unfinished batches.
    fn find_expired(
        &self,
        listener: &dyn LogListener,
        budget: &mut usize,
    ) -> io::Result<Option<Range<Offset>>> {
        let now = self.disk.machine.monotonic_time();
        let mut retention = self.retention();
        if let Some(bytes) = retention.bytes
            && let Some(oldest) = self.segments(|segments| segments.expired(&retention, now))
        {
            retention.bytes =
                Some(bytes.saturating_add(listener.bytes_beside_records(oldest.end, retention)));
        }
        let (needs_age_probe, opened) =
            self.segments(|segments| (segments.needs_age_probe(&retention, now), segments.opened));
        if let Some((oldest, next)) = needs_age_probe {
            let probe = AgeProbe {
                disk: &self.disk,
                shard: self.key,
                opened,
                now,
            };
            let probed = probe.probe_age(oldest, next, retention.age)?;
            self.shared().segments.replace_oldest(probed);
        }
        match self.segments(|segments| segments.expired(&retention, now)) {
            Some(offsets) if self.is_spared(&offsets, retention, listener, budget)? => Ok(None),
            expired => Ok(expired),
        }
    }

    fn remove_expired(&self) -> io::Result<()> {
        let Some(listener) = self.listener.upgrade() else {
            return Ok(());
        };
        let horizon = self.horizon();
        let mut last_removed = self.shared().removing;
        self.finish_removal()?;
        let mut budget = READ_BYTES_PER_RUN;
        while let Some(offsets) = self.find_expired(&*listener, &mut budget)?
            && offsets.end <= listener.removal_limit()
            && (listener.may_remove_below(offsets.end) || self.shared().is_completely_full())
        {
            // A replica removes only what its state file covers. Afterwards only that file knows the Raft members, and it holds
            // nothing that is uncommitted.
            if listener.is_replicated() && self.shared().saved_to < offsets.end {
                break;
            }
            // Forget the segment before its file is removed, so that no reader mistakes the missing file for damage.
            self.shared().segments.remove_oldest();
            self.shared().removing = Some(offsets.start);
            listener.removed_below(offsets.end);
            self.finish_removal()?;
            last_removed = Some(offsets.start);
        }
        if let Some(horizon) = horizon {
            self.retention_has_run(horizon);
        }
        // The folder of a long log takes time to list, so that is done once for all these segments. An error is ignored: the next
        // removal or start tries again.
        if let Some(last) = last_removed {
            let markers = self.disk.formats(self.key).markers(|base| base <= last);
            markers
                .and_then(|markers| self.disk.unmark_formats(self.key, &markers))
                .ok();
        }
        Ok(())
    }

    fn finish_removal(&self) -> io::Result<()> {
        let Some(base) = self.shared().removing else {
            return Ok(());
        };
        let first = self.segments(Segments::first_offset);
        self.disk.move_first_marker(self.key, base, first)?;
        self.remove_or_keep_segment(base)?;
        self.shared().removing = None;
        Ok(())
    }
}
