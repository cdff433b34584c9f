//! Gives a copy's writes to its log in their order, counts those that are safe, and notices when the disk does not take them.

use std::{
    collections::VecDeque,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use felix_log::{BatchKind, HardState, ReserveError, ShardLog, ShardState, Truncation};
use felix_wire::{Batch, Offset};

use crate::{ReplicationBudget, status::Fitness};

/// The disk hangs if a write waits for so many ticks while the volume finishes no sync, or if one commit takes so long.
const HANG_TICKS: u32 = 50;
/// It also hangs if a log waits for so long while one file operation takes so long. The wait alone proves nothing: on a slow disk, a
/// thousand logs take minutes for one turn each.
const HANG_TIME: Duration = Duration::from_secs(5);

pub(crate) enum Write {
    Append(Batch),
    /// It may reach the disk before or after its neighbours.
    HardState(HardState),
    /// It begins after all earlier writes are safe, and ends before any later one begins.
    Truncation(Truncation),
    /// Later writes begin after all earlier ones are safe.
    Barrier,
}

/// What shows that a write is safe.
enum Sign {
    Synced(Offset),
    Noted(u64, HardState),
    /// The log is open again: at this offset, or else with an outline to be recalled.
    Opened(Option<Offset>),
}

pub(crate) struct Writes {
    pub(crate) log: Arc<ShardLog>,
    waiting: VecDeque<Write>,
    under_way: VecDeque<Sign>,
    /// How many writes are safe.
    pub(crate) safe: u64,
    pub(crate) synced: Offset,
    /// The serial number of the last safe note.
    pub(crate) noted: u64,
    pub(crate) last_note: HardState,
    pub(crate) safe_note: HardState,
    /// For how many ticks the oldest write has waited, and for how many of them the volume has been at `progress`.
    waited: u32,
    stood_still: u32,
    progress: u64,
    /// For how many ticks the commit behind this offset has been under way.
    committing: (Offset, u32),
    is_learner: bool,
}

impl Writes {
    pub(crate) fn new(log: Arc<ShardLog>) -> Self {
        Self {
            log,
            waiting: VecDeque::new(),
            under_way: [Sign::Opened(None)].into(),
            safe: 0,
            synced: Offset::ZERO,
            noted: 0,
            last_note: HardState::default(),
            safe_note: HardState::default(),
            waited: 0,
            stood_still: 0,
            progress: 0,
            committing: (Offset::ZERO, 0),
            is_learner: false,
        }
    }

    /// What `safe` will be when all writes until now are safe.
    pub(crate) fn given(&self) -> u64 {
        self.safe + (self.under_way.len() + self.waiting.len()) as u64
    }

    pub(crate) fn are_done(&self) -> bool {
        self.given() == self.safe
    }

    /// Whether the log is being recovered with batches that the outline knows nothing of.
    pub(crate) fn recalls(&self) -> bool {
        matches!(self.under_way.front(), Some(Sign::Opened(None)))
    }

    /// Whether the log may have batches that the outline has given up.
    pub(crate) fn cuts(&self) -> bool {
        matches!(self.under_way.front(), Some(Sign::Opened(_)))
            || self
                .waiting
                .iter()
                .any(|write| matches!(write, Write::Truncation(_)))
    }

    pub(crate) fn push(&mut self, write: Write) {
        if let Write::HardState(note) = write {
            self.last_note = note;
            self.waiting
                .pop_back_if(|last| matches!(last, Write::HardState(_)));
        }
        self.waiting.push_back(write);
    }

    /// See [`ShardLog::set_learner`].
    pub(crate) fn set_learner(&mut self, is_learner: bool) {
        if std::mem::replace(&mut self.is_learner, is_learner) != is_learner {
            self.log.set_learner(is_learner);
        }
    }

    pub(crate) fn drop_waiting(&mut self) {
        self.waiting.clear();
    }

    /// The log was recovered. Says whether it ends where it should.
    pub(crate) fn opened(&mut self, end: Offset) -> bool {
        if self.safe == 0 {
            self.safe_note = self.log.hard_state();
            self.last_note = self.safe_note;
        }
        (self.synced, self.safe) = (end, self.safe + 1);
        matches!(self.under_way.pop_front(), Some(Sign::Opened(expected)) if expected.is_none_or(|offset| offset == end))
    }

    /// Counts what has become safe, and begins what can begin.
    pub(crate) fn advance(&mut self) {
        while let Some(sign) = self.under_way.front() {
            match *sign {
                Sign::Synced(offset) if offset <= self.synced => {}
                Sign::Noted(serial, note) if serial <= self.noted => self.safe_note = note,
                Sign::Synced(_) | Sign::Noted(..) | Sign::Opened(_) => break,
            }
            self.under_way.pop_front();
            (self.safe, self.waited, self.stood_still) = (self.safe + 1, 0, 0);
        }
        while !matches!(self.under_way.back(), Some(Sign::Opened(_)))
            && let Some(write) = self.waiting.front()
        {
            match write {
                Write::Append(batch) => {
                    let need = if batch.is_control() {
                        BatchKind::Control
                    } else {
                        BatchKind::Records
                    };
                    let room = match self.log.reserve_for(batch, need) {
                        // Its publisher can no longer be refused, and all later answers wait for it.
                        Err(ReserveError::Full) => self.log.reserve_for(batch, BatchKind::Replicated),
                        room => room,
                    };
                    let Ok(slot) = room else {
                        return;
                    };
                    slot.append(batch.clone());
                    self.under_way.push_back(Sign::Synced(batch.next_offset()));
                }
                Write::HardState(note) => self
                    .under_way
                    .push_back(Sign::Noted(self.log.save_hard_state(*note), *note)),
                Write::Truncation(_) | Write::Barrier if !self.under_way.is_empty() => return,
                Write::Barrier => self.safe += 1,
                Write::Truncation(cut) => {
                    self.log.truncate(cut.clone());
                    self.under_way.push_back(Sign::Opened(match cut {
                        Truncation::From(offset) => Some(*offset),
                        Truncation::All(..) | Truncation::Skip(..) => None,
                    }));
                }
            }
            self.waiting.pop_front();
        }
    }

    /// Counts a tick, and says whether the disk hangs. One that is only slow, or has a long queue, does not.
    pub(crate) fn tick(&mut self, commons: &ReplicationBudget) -> bool {
        let progress = self.log.volume_progress();
        if self.are_done() {
            self.waiting.shrink_to(4);
            self.under_way.shrink_to(4);
        } else {
            self.waited = self.waited.saturating_add(1);
            // A cut waits for the journal to be emptied, which takes many syncs.
            self.stood_still = if progress == self.progress && !self.cuts() {
                self.stood_still.saturating_add(1)
            } else {
                0
            };
            self.progress = progress;
            if self.stood_still >= HANG_TICKS && self.fitness() == Fitness::Fit {
                commons.hung_at.store(progress, Relaxed);
            }
        }
        let goes_on = !self.are_done() && self.committing.0 == self.synced && self.log.is_committing();
        self.committing = (
            self.synced,
            if goes_on {
                self.committing.1.saturating_add(1)
            } else {
                0
            },
        );
        let volume_hangs = commons.hung_at.load(Relaxed) == progress;
        if volume_hangs && self.are_done() {
            // Only a sync can show that it works again.
            self.push(Write::HardState(self.last_note));
        }
        let is_held_up = self.waited >= HANG_TICKS || self.log.write_slot_time() >= HANG_TIME;
        volume_hangs
            || self.committing.1 >= HANG_TICKS
            || (is_held_up && self.log.longest_operation() >= HANG_TIME)
    }

    pub(crate) fn fitness(&self) -> Fitness {
        match self.log.state() {
            ShardState::Opening | ShardState::Open => Fitness::Fit,
            ShardState::Full => Fitness::Full,
            ShardState::Failed | ShardState::Unreadable => Fitness::Failed,
        }
    }
}
