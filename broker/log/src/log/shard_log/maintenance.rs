//! The background work on a log, which no commit should wait for: opening and closing it, closing a segment that has become
//! old, and writing its state file.

use std::{io, mem, sync::Arc};

use felix_wire::Offset;

use super::{Inbox, ShardLog, ShardState};
use crate::{
    base::{lock, machine::is_resource_exhausted},
    log::{
        recovery::{Recovered, recover},
        retention::ClockReading,
        segments::Segments,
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
            self.retry();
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
        shared.inbox.needs_space |= shared.inbox.is_full();
        shared.early_acks.clear_mark_if_quiet(now);
        let is_due = shared.segments.is_close_due(&shared.retention, now)
            || shared.segments.expired(&shared.retention, now).is_some()
            || shared.segments.needs_age_probe(&shared.retention, now).is_some();
        let is_unfinished =
            shared.to_save.is_some() || shared.removing.is_some() || shared.wants_first_segment;
        self.request_commit(shared);
        self.save_end();
        if is_unfinished || is_due {
            self.request_maintenance();
        }
        quiet_for.saturating_sub(delay)
    }

    /// Requests that the state file of an idle log is written.
    pub(crate) fn save_soon(self: &Arc<Self>) {
        self.shared().is_save_due = true;
        self.request_maintenance();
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
                .begin_empty_segment()
                .and_then(|()| self.save_if_due())
                .and_then(|()| self.remove_expired()),
            ShardState::Failed | ShardState::Unreadable => Ok(()),
        };
        match done {
            Ok(()) => {}
            // Commits do not depend on this work, so the log does not stall. The next tick requests the work again.
            Err(error) if is_resource_exhausted(&error) && state != ShardState::Opening => {
                self.disk.report_retry(&error)
            }
            Err(error) => self.fail(&error),
        }
    }

    fn open(self: &Arc<Self>) -> io::Result<()> {
        let Some(listener) = self.listener.upgrade() else {
            return Ok(());
        };
        let _confirming = lock(&self.confirming);
        self.finish_truncation()?;
        let Recovered {
            mut segments,
            is_direct,
            is_saved,
            saved_to,
        } = recover(
            &self.disk,
            self.key,
            &*listener,
            self.sync_interval().is_some(),
            || self.queues.maintenance.is_closed() || self.state() != ShardState::Opening,
        )?;
        segments.opened = ClockReading::now(&*self.disk.machine);
        segments.layout = self.disk.trails.new_layout();
        // Clear the stall first: the listener may save a hard state at once, which may stall the log again.
        self.shared().stall = None;
        listener.opened(segments.end());
        self.follow_snapshot();
        let mut shared = self.shared();
        shared.state = ShardState::Open;
        shared.is_writable = true;
        // A direct segment is not continued, because slices have format 1.
        shared.inbox = Inbox::new(
            (!is_direct).then(|| segments.end_location()),
            segments.end().index,
        );
        shared.accepted_to = segments.end().offset;
        shared.segments = segments;
        shared.saved_to = saved_to;
        shared.removing = None;
        shared.unsaved_bytes = if is_saved {
            0
        } else {
            self.disk.sizes.largest_segment
        };
        shared.unsaved_for = (!is_saved).then_some(0);
        drop(shared);
        self.save_end();
        listener.capacity_changed();
        Ok(())
    }

    /// Syncs all accepted batches, and accepts no more. If `saves` is set, the state file is brought up to date. Returns whether the
    /// log has a new hard state, which the caller has to save.
    pub(crate) fn close(self: &Arc<Self>, saves: bool) -> bool {
        // This state makes a running recovery give up. A recovery that has just finished opens the log again, so the state is set
        // once more under the lock.
        self.shared().state = ShardState::Failed;
        let _guard = lock(&self.maintenance);
        self.shared().state = ShardState::Failed;
        let closed = self.commit_accepted().map(|()| {
            let shared = self.shared();
            saves && shared.is_writable && (shared.unsaved_for.is_some() || shared.to_save.is_some())
        });
        if let Err(error) = closed.and_then(|saves| if saves { self.save() } else { Ok(()) }) {
            tracing::error!(shard = %self.key, %error, "the log failed while it was closed");
            self.shared().failure = (!is_resource_exhausted(&error)).then(|| error.to_string());
        }
        let has_new_hard_state = self.clear_mark();
        self.end_writing();
        self.queues.hard_states.remove(self.key);
        self.disk.kept.set_snapshot(self.key, 0);
        // The files may be removed from now on. Forget the segments, so that no reader mistakes that for damage.
        let mut shared = self.shared();
        shared.segments = Segments::new(Vec::new(), shared.segments.end());
        has_new_hard_state
    }

    /// Begins a segment without a batch: the first one, or one that lets retention remove the last. Only such a segment needs a file at
    /// once, because nothing else would have its first offset.
    fn begin_empty_segment(&self) -> io::Result<()> {
        let now = self.disk.machine.monotonic_time();
        let mut shared = self.shared();
        let is_first = shared.wants_first_segment && shared.segments.last().is_none();
        if !is_first && !shared.segments.is_close_due(&shared.retention, now) {
            return Ok(());
        }
        let (base, location) = (shared.segments.end().offset, shared.segments.end_location());
        shared.inbox.end_segment(location);
        // Otherwise the next batch begins the segment, or a later tick does.
        if shared.accepted_to != base {
            return Ok(());
        }
        drop(shared);
        let mut created = self.disk.create_segment(self.key, base);
        if is_first {
            created = created.and_then(|()| self.disk.mark_first(self.key, base));
        }
        match created {
            Err(error) if is_resource_exhausted(&error) && is_first => self.stall(&error, None),
            // Retention can still remove the segments before the last.
            Err(error) if is_resource_exhausted(&error) => self.disk.report_retry(&error),
            created => {
                created?;
                let mut shared = self.shared();
                if is_first || shared.segments.end().offset == base {
                    shared.segments.begin_segment(now);
                    shared.is_save_due |= base > Offset::ZERO;
                }
                shared.wants_first_segment = false;
                drop(shared);
                self.notify(|listener| listener.capacity_changed());
            }
        }
        Ok(())
    }

    fn save_if_due(self: &Arc<Self>) -> io::Result<()> {
        let is_due = mem::take(&mut self.shared().is_save_due);
        if is_due {
            self.save()
        } else {
            self.write_state_file()
        }
    }

    /// Brings the state file up to date, as far as Raft has committed the log.
    pub(super) fn save(self: &Arc<Self>) -> io::Result<()> {
        // A state that has waited for its Raft commit comes first. Under steady load the newest state is never committed, so replacing
        // that one would mean that none is ever written.
        if self.is_replicated() {
            self.write_state_file()?;
            if self.shared().to_save.is_some() {
                return Ok(());
            }
        }
        // An error is ignored: the commit has stalled or failed the log, and the state file stays due.
        self.while_released_are_synced(|| self.prepare_state_file()).ok();
        self.write_state_file()
    }

    fn prepare_state_file(&self) {
        self.notify(|listener| {
            let _confirming = lock(&self.confirming);
            let summary = listener.summary();
            let mut shared = self.shared();
            shared.summary_bytes = summary.len();
            shared.to_save = Some(shared.segments.state(summary));
            shared.unsaved_for = None;
            shared.unsaved_bytes = 0;
        });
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
            self.shared().to_save = Some(state);
            return Ok(());
        }
        match state.save(&self.disk, self.key) {
            Err(error) if is_resource_exhausted(&error) => {
                self.disk.report_retry(&error);
                self.shared().unsaved_for.get_or_insert(0);
                Ok(())
            }
            written => written.map(|()| self.shared().saved_to = state.end.offset),
        }
    }
}
