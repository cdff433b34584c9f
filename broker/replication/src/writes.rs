//! Passes a replica's writes to its log in order, counts those that are synced, and detects a disk that hangs.

use std::{
    collections::VecDeque,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use felix_log::{BatchKind, HardState, ReserveError, ShardLog, ShardState, Truncation};
use felix_wire::{Batch, Offset};

use crate::{ReplicationBudget, status::Health};

/// The disk hangs if a write waits this number of ticks while the volume finishes no sync, or if one group commit takes that long.
const HANG_TICKS: u32 = 50;
/// The disk also hangs if a log waits this long while a single file operation takes this long. The wait alone proves nothing: on a slow
/// disk, it takes minutes until each of a thousand logs has been written once.
const HANG_TIME: Duration = Duration::from_secs(5);

pub(crate) enum Write {
    Append(Batch),
    /// A hard state may reach the disk before or after the writes next to it.
    HardState(HardState),
    /// A truncation starts after all earlier writes are synced, and ends before any later one starts.
    Truncation(Truncation),
    /// Later writes start after all earlier ones are synced.
    Barrier,
}

/// The event of the log that completes a write.
enum Completion {
    Synced(Offset),
    HardState(u64, HardState),
    /// The log is open again: at this offset, or with `None` after it has replayed a new log state.
    Opened(Option<Offset>),
}

pub(crate) struct Writes {
    pub(crate) log: Arc<ShardLog>,
    waiting: VecDeque<Write>,
    in_flight: VecDeque<Completion>,
    /// The number of writes that are synced.
    pub(crate) synced_writes: u64,
    pub(crate) synced: Offset,
    /// The serial number of the last synced hard state.
    pub(crate) synced_serial: u64,
    pub(crate) last_hard_state: HardState,
    pub(crate) synced_hard_state: HardState,
    /// The ticks that the oldest write has waited, and those of them in which the volume has stayed at `progress`.
    waited: u32,
    ticks_without_progress: u32,
    progress: u64,
    /// The value of `synced` at the last tick, and the ticks for which the group commit after it has been in progress.
    synced_at_tick: Offset,
    commit_ticks: u32,
    is_learner: bool,
}

impl Writes {
    pub(crate) fn new(log: Arc<ShardLog>) -> Self {
        Self {
            log,
            waiting: VecDeque::new(),
            in_flight: [Completion::Opened(None)].into(),
            synced_writes: 0,
            synced: Offset::ZERO,
            synced_serial: 0,
            last_hard_state: HardState::default(),
            synced_hard_state: HardState::default(),
            waited: 0,
            ticks_without_progress: 0,
            progress: 0,
            synced_at_tick: Offset::ZERO,
            commit_ticks: 0,
            is_learner: false,
        }
    }

    /// The number of writes so far, synced or not.
    pub(crate) fn submitted(&self) -> u64 {
        self.synced_writes + (self.in_flight.len() + self.waiting.len()) as u64
    }

    pub(crate) fn all_synced(&self) -> bool {
        self.submitted() == self.synced_writes
    }

    /// Whether the log is replaying batches that the log state does not know.
    pub(crate) fn is_replaying(&self) -> bool {
        matches!(self.in_flight.front(), Some(Completion::Opened(None)))
    }

    /// Whether the log may still have batches that the log state has dropped.
    pub(crate) fn is_truncating(&self) -> bool {
        matches!(self.in_flight.front(), Some(Completion::Opened(_)))
            || self
                .waiting
                .iter()
                .any(|write| matches!(write, Write::Truncation(_)))
    }

    pub(crate) fn push(&mut self, write: Write) {
        if let Write::HardState(hard_state) = write {
            self.last_hard_state = hard_state;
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

    /// The log was recovered. Returns whether it ends where it should.
    pub(crate) fn opened(&mut self, end: Offset) -> bool {
        if self.synced_writes == 0 {
            self.synced_hard_state = self.log.hard_state();
            self.last_hard_state = self.synced_hard_state;
        }
        self.synced = end;
        self.synced_writes += 1;
        matches!(self.in_flight.pop_front(), Some(Completion::Opened(expected)) if expected.is_none_or(|offset| offset == end))
    }

    /// Counts the writes that have been synced, and starts those that can start.
    pub(crate) fn advance(&mut self) {
        while let Some(completion) = self.in_flight.front() {
            match *completion {
                Completion::Synced(offset) if offset <= self.synced => {}
                Completion::HardState(serial, hard_state) if serial <= self.synced_serial => {
                    self.synced_hard_state = hard_state
                }
                Completion::Synced(_) | Completion::HardState(..) | Completion::Opened(_) => break,
            }
            self.in_flight.pop_front();
            self.synced_writes += 1;
            self.waited = 0;
            self.ticks_without_progress = 0;
        }
        while !matches!(self.in_flight.back(), Some(Completion::Opened(_)))
            && let Some(write) = self.waiting.front()
        {
            match write {
                Write::Append(batch) => {
                    let reserved = match self
                        .log
                        .reserve(batch.len(), crate::batch_kind(batch.control_key()))
                    {
                        // The batch can no longer be refused, and all later acks wait for it.
                        Err(ReserveError::Full) if batch.only_deletes() && self.log.is_compacted() => {
                            self.log.reserve(batch.len(), BatchKind::Snapshot)
                        }
                        Err(ReserveError::Full) => self.log.reserve(batch.len(), BatchKind::Replicated),
                        reserved => reserved,
                    };
                    let Ok(reservation) = reserved else {
                        return;
                    };
                    reservation.append(batch.clone());
                    self.in_flight.push_back(Completion::Synced(batch.next_offset()));
                }
                Write::HardState(hard_state) => self.in_flight.push_back(Completion::HardState(
                    self.log.save_hard_state(*hard_state),
                    *hard_state,
                )),
                Write::Truncation(_) | Write::Barrier if !self.in_flight.is_empty() => return,
                Write::Barrier => self.synced_writes += 1,
                Write::Truncation(truncate) => {
                    self.log.truncate(truncate.clone());
                    self.in_flight.push_back(Completion::Opened(match truncate {
                        Truncation::From(offset) => Some(*offset),
                        Truncation::All(..) | Truncation::Skip(..) => None,
                    }));
                }
            }
            self.waiting.pop_front();
        }
    }

    /// Counts a tick, and returns whether the disk hangs. A disk that is only slow, or has a long queue, does not.
    pub(crate) fn tick(&mut self, budget: &ReplicationBudget) -> bool {
        let progress = self.log.volume_progress();
        if self.all_synced() {
            self.waiting.shrink_to(4);
            self.in_flight.shrink_to(4);
        } else {
            self.waited = self.waited.saturating_add(1);
            // A truncation waits for its slices to be settled, which takes many syncs.
            self.ticks_without_progress = if progress == self.progress && !self.is_truncating() {
                self.ticks_without_progress.saturating_add(1)
            } else {
                0
            };
            self.progress = progress;
            if self.ticks_without_progress >= HANG_TICKS && self.health() == Health::Healthy {
                budget.hung_at.store(progress, Relaxed);
            }
        }
        let is_same_commit =
            !self.all_synced() && self.synced_at_tick == self.synced && self.log.is_committing();
        self.synced_at_tick = self.synced;
        self.commit_ticks = if is_same_commit {
            self.commit_ticks.saturating_add(1)
        } else {
            0
        };
        let volume_hangs = budget.hung_at.load(Relaxed) == progress;
        if volume_hangs && self.all_synced() {
            // Only a sync can show that the volume works again.
            self.push(Write::HardState(self.last_hard_state));
        }
        let is_delayed = self.waited >= HANG_TICKS || self.log.commit_time() >= HANG_TIME;
        volume_hangs
            || self.commit_ticks >= HANG_TICKS
            || (is_delayed && self.log.longest_operation() >= HANG_TIME)
    }

    pub(crate) fn health(&self) -> Health {
        match self.log.state() {
            ShardState::Opening | ShardState::Open => Health::Healthy,
            ShardState::Full => Health::Full,
            ShardState::Failed | ShardState::Unreadable => Health::Failed,
        }
    }
}
