//! How a copy comes into its group and out of it. The note of its log says which copy the files belong to.

use std::mem;

use felix_log::{End, HardState, Truncation};
use felix_wire::{IncomingBatch, Offset, Term};

use super::{Replica, Stage};
use crate::{
    Event, Members, Message, Output, Role, group::Group, outline::Outline, status::Fitness, writes::Write,
};

pub(super) const LOST: u64 = HardState::LOST;
/// A forced group skips so many terms, and 2^32 offsets so many times. The lost copies cannot have been that far ahead.
const SKIPPED_TERMS: u64 = 1 << 20;
const LOSS_BATCHES: usize = 16;

/// For a log that was forced and ends at `tail`: an offset behind all that its lost copies had. It lies among the skipped ones until
/// the log has grown by billions of records.
pub const fn behind_lost_copies(tail: Offset) -> Offset {
    Offset(tail.0 - tail.0 % ((LOSS_BATCHES as u64 / 2) << 32))
}

/// The offset that a log must pass after so many restores from a backup in which it ends near `end`. Each restore skips as many offsets
/// as a forced group does. Half a batch less is asked for, so that the leap of a replica whose log was a little shorter satisfies all.
pub const fn floor_after_restores(end: Offset, restores: u32) -> Offset {
    Offset(end.0 + ((restores as u64 * LOSS_BATCHES as u64) << 32).saturating_sub(1 << 31))
}

impl Replica {
    pub(super) fn advance_life(&mut self, out: &mut Output) {
        let has_failed = self.log_fitness == Fitness::Failed;
        match &self.stage {
            Stage::Outside(Role::Failed | Role::Diverged, _) => {}
            // A leader hands over first.
            Stage::Member(_) | Stage::Outside(..) if has_failed && self.leads().is_none() => {
                self.leave(Role::Failed);
                self.local.writes.drop_waiting();
            }
            Stage::Member(group) if group.has_diverged => {
                self.leave(Role::Diverged);
                out.events.push(Event::Diverged {
                    copy: self.local.placement.id,
                });
            }
            Stage::Member(group) if group.is_lost => self.give_up(out),
            Stage::Outside(Role::Opening, _) if self.local.writes.are_done() => self.join(out),
            Stage::Member(_) | Stage::Outside(..) => {}
        }
    }

    pub(super) fn leave(&mut self, role: Role) {
        self.stage = Stage::Outside(role, Box::new(mem::take(self.outline_mut())));
    }

    /// Takes the next step into the group, with a log that is open and safe.
    fn join(&mut self, out: &mut Output) {
        let (note, id, end) = (
            self.local.writes.last_note,
            self.local.placement.id,
            self.outline().end(),
        );
        let is_whole = !self.has_hole && end.offset >= note.synced_to && end.index >= note.committed;
        if note.replica == id.0 && is_whole {
            let mut outline = mem::take(self.outline_mut());
            outline.settle(note.committed);
            self.stage = Stage::Member(Box::new(Group::open(outline, &self.local, self.seed)));
        } else if note.is_invalidated() {
            self.give_up(out);
        } else if note.replica < id.0 && self.local.placement.forced == Some(id) {
            self.found_anew();
        } else if note.replica == 0 && is_whole && end.index == 0 {
            self.local.writes.push(Write::HardState(HardState {
                replica: id.0,
                ..note
            }));
        } else if [0, id.0].contains(&note.replica) {
            self.give_up(out);
        } else {
            self.leave(Role::Waiting);
        }
    }

    fn give_up(&mut self, out: &mut Output) {
        self.leave(Role::Lost);
        let writes = &mut self.local.writes;
        writes.push(Write::HardState(HardState {
            replica: self.local.placement.id.0,
            committed: LOST,
            ..writes.last_note
        }));
        out.events.push(Event::Lost);
    }

    /// A leader knows the new id, so the group no longer needs the old files.
    pub(super) fn replace_former_copy(&mut self) {
        let (former, copy) = (self.local.writes.last_note, self.local.placement.id.0);
        // Otherwise the catalogue is older than the files.
        if former.replica < copy {
            self.begin_log(
                HardState {
                    committed: LOST,
                    ..former
                },
                Offset::ZERO,
                Truncation::All(End::default(), Vec::new()),
            );
            self.local.writes.push(Write::HardState(HardState {
                replica: copy,
                ..HardState::default()
            }));
        }
    }

    pub(super) fn take_snapshot(&mut self, message: Message) {
        if let Some(outline) = Outline::decode(&message.summary, self.core.config().limits)
            && self
                .group()
                .is_some_and(|group| group.needs_snapshot(message.head.term, outline.settled))
        {
            let own = self.outline();
            let keeps_all =
                message.head.reject && own.end().index <= own.settled.index.max(message.head.commit);
            let cut = if keeps_all {
                Truncation::Skip
            } else {
                Truncation::All
            };
            self.begin_log(
                self.local.writes.last_note,
                outline.settled.offset,
                cut(outline.settled, message.summary),
            );
        }
    }

    fn begin_log(&mut self, note: HardState, base: Offset, cut: Truncation) {
        self.leave(Role::Opening);
        let writes = &mut self.local.writes;
        writes.drop_waiting();
        writes.push(Write::HardState(HardState {
            synced_to: note.synced_to.min(base),
            ..note
        }));
        writes.push(Write::Truncation(cut));
    }

    /// Takes the whole log for committed, and makes this copy the only voter. After a crash before the note, it is done once more.
    fn found_anew(&mut self) {
        let Stage::Outside(_, outline) = &mut self.stage else {
            return;
        };
        let (local, end) = (&mut self.local, outline.end());
        let term = Term(local.writes.last_note.term.max(end.term).0 + SKIPPED_TERMS);
        outline.leap_to(end);
        (outline.synced_by_all, self.has_hole) = (Offset::ZERO, false);
        // With these numbers, recovery can count on behind a hole.
        let losses = (end.index..)
            .take(LOSS_BATCHES)
            .filter_map(|before| IncomingBatch::loss(local.now, &before.to_le_bytes()));
        for batch in losses.chain([Members::of([local.placement.id].into()).to_batch(local.now)]) {
            let batch = batch.stamp(&outline.stamp(local.key, term, local.now));
            outline.push(&batch);
            local.writes.push(Write::Append(batch));
        }
        let end = outline.end();
        local.writes.push(Write::Barrier);
        local.writes.push(Write::HardState(HardState {
            replica: local.placement.id.0,
            term,
            vote: 0,
            synced_to: end.offset,
            committed: end.index,
        }));
    }
}
