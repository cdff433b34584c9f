//! The work on a log that no commit should wait for: opening and closing it, its state file, and retention.

use std::{io, mem, ops::Range, sync::Arc};

use felix_wire::Offset;

use super::{ShardLog, ShardState};
use crate::{
    dating::Dating,
    lock,
    machine::{if_found, is_resource_exhausted},
    recovery::{Recovered, recover},
    retention::Moment,
    segments::Segments,
    writer::Writer,
};

impl ShardLog {
    /// Asks for what has become due with time. Says for how many whole ticks the log has been quiet without being saved.
    pub(crate) fn tick(self: &Arc<Self>) -> u32 {
        let now = self.disk.machine.monotonic_time();
        let mut shared = self.shared();
        if shared.state != ShardState::Open {
            if shared.state == ShardState::Opening && shared.stall.is_some() {
                drop(shared);
                self.ask_for_upkeep();
            }
            return 0;
        }
        let quiet_for = shared
            .unsaved_for
            .as_mut()
            .map_or(0, |ticks| mem::replace(ticks, ticks.saturating_add(1)));
        let last = shared.segments.last();
        let closes = last.is_some_and(|last| last.bytes > 0 && shared.retention.closes(last.first.at(now)));
        shared.inbox.chores.close_segment |= closes;
        shared.inbox.chores.reserve |= shared.inbox.is_full();
        let is_due = shared.segments.expired(&shared.retention, now).is_some()
            || shared.segments.undated(&shared.retention, now).is_some();
        let is_unfinished = shared.to_save.is_some() || shared.removing.is_some();
        self.ask_for_turn(shared);
        self.note_end();
        if is_unfinished || is_due {
            self.ask_for_upkeep();
        }
        quiet_for
    }

    /// Has the state file of a log written that has fallen quiet.
    pub(crate) fn save_soon(self: &Arc<Self>) {
        let mut shared = self.shared();
        shared.inbox.chores.save = true;
        shared.inbox.step = 0;
        self.ask_for_turn(shared);
    }

    pub(crate) fn ask_for_upkeep(self: &Arc<Self>) {
        if !mem::replace(&mut self.shared().waits_for_upkeep, true) {
            self.queues.upkeep.push(Arc::clone(self));
        }
    }

    pub(crate) fn do_upkeep(self: &Arc<Self>) {
        let _alone = lock(&self.upkeep);
        self.shared().waits_for_upkeep = false;
        let state = self.shared().state;
        let done = match state {
            ShardState::Opening => self.open(),
            ShardState::Open | ShardState::Full => {
                self.write_state_file().and_then(|()| self.remove_expired())
            }
            ShardState::Failed | ShardState::Unreadable => Ok(()),
        };
        match done {
            Ok(()) => {}
            // Commits do not depend on this work, and the next tick asks for it again.
            Err(error) if is_resource_exhausted(&error) && state != ShardState::Opening => {
                self.disk.note_lack(&error)
            }
            Err(error) => self.fail(&error),
        }
    }

    fn open(self: &Arc<Self>) -> io::Result<()> {
        let Some(owner) = self.owner.upgrade() else {
            return Ok(());
        };
        let mut turn = self.turn();
        self.finish_cut()?;
        let Recovered {
            mut segments,
            is_saved,
            saved_to,
        } = recover(&self.disk, self.key, &*owner, || {
            self.queues.upkeep.is_closed() || self.state() != ShardState::Opening
        })?;
        segments.opened = Moment::now(&*self.disk.machine);
        *turn.writer = Some(Writer::new(self.key, &segments));
        // First, because the owner may take a note at once, which may stall the log again.
        self.shared().stall = None;
        owner.opened(segments.end());
        let mut shared = self.shared();
        (shared.state, shared.segments) = (ShardState::Open, segments);
        (shared.saved_to, shared.removing) = (saved_to, None);
        shared.unsaved_for = (!is_saved).then_some(0);
        drop(shared);
        self.note_end();
        owner.capacity_changed();
        Ok(())
    }

    /// Makes safe what the log has taken, and takes no more. If `saves`, the state file is brought up to date.
    pub(crate) fn close(self: &Arc<Self>, saves: bool) {
        // This makes a recovery give up. One that is just done opens the log again, so the state is set once more.
        self.shared().state = ShardState::Failed;
        let _alone = lock(&self.upkeep);
        self.shared().state = ShardState::Failed;
        let mut turn = self.turn();
        if turn.writer.is_some() {
            let closed = turn.commit_to_segment().and_then(|()| {
                if !saves {
                    return Ok(());
                }
                if self.shared().unsaved_for.is_some() {
                    turn.prepare_state_file();
                }
                self.write_state_file()
            });
            if let Err(error) = closed {
                tracing::error!(shard = %self.key, %error, "the log failed while it was closed");
                self.shared().failure = (!is_resource_exhausted(&error)).then(|| error.to_string());
            }
        }
        turn.end_writing();
        self.disk.notes.drop_waiting(self.key);
        // The files may be removed now, which a reader must not take for damage.
        let mut shared = self.shared();
        shared.segments = Segments::new(Vec::new(), shared.segments.end());
        shared.unwritten.clear();
    }

    fn write_state_file(&self) -> io::Result<()> {
        let Some(state) = self.shared().to_save.take() else {
            return Ok(());
        };
        if !self
            .owner
            .upgrade()
            .is_some_and(|owner| owner.is_committed(state.end))
        {
            let mut shared = self.shared();
            if shared.to_save.replace(state).is_some() {
                shared.unsaved_for.get_or_insert(0);
            }
            return Ok(());
        }
        match state.save(&self.disk, self.key) {
            Err(error) if is_resource_exhausted(&error) => {
                self.disk.note_lack(&error);
                self.shared().unsaved_for.get_or_insert(0);
                Ok(())
            }
            written => written.map(|()| self.shared().saved_to = state.end.offset),
        }
    }

    fn find_expired(&self) -> io::Result<Option<Range<Offset>>> {
        let (now, retention) = (self.disk.machine.monotonic_time(), self.shared().retention);
        let (undated, opened) =
            self.segments(|segments| (segments.undated(&retention, now), segments.opened));
        if let Some((oldest, next)) = undated {
            let dating = Dating {
                disk: &self.disk,
                shard: self.key,
                opened,
                now,
            };
            let dated = dating.date(oldest, next, retention.age)?;
            self.shared().segments.replace_oldest(dated);
        }
        Ok(self.segments(|segments| segments.expired(&retention, now)))
    }

    fn remove_expired(&self) -> io::Result<()> {
        let Some(owner) = self.owner.upgrade() else {
            return Ok(());
        };
        self.finish_removal()?;
        while let Some(offsets) = self.find_expired()?
            && (owner.may_remove_below(offsets.end) || self.shared().lacks_all_space())
        {
            // Only the state file knows the members then, and it has nothing that is not committed.
            if owner.is_replicated() && self.shared().saved_to < offsets.end {
                break;
            }
            // First, so that no reader takes the missing file for damage.
            self.shared().segments.remove_oldest();
            self.shared().removing = Some(offsets.start);
            owner.removed_below(offsets.end);
            self.finish_removal()?;
        }
        Ok(())
    }

    fn finish_removal(&self) -> io::Result<()> {
        let Some(base) = self.shared().removing else {
            return Ok(());
        };
        let first = self.segments(Segments::first_offset);
        self.disk.move_first_marker(self.key, base, first)?;
        if_found(self.disk.machine.remove(&self.key.segment(&self.disk.root, base)))?;
        // If a crash brought back this segment but not the next one, that would look like damage too.
        self.disk.sync_folder(self.key)?;
        self.shared().removing = None;
        Ok(())
    }
}
