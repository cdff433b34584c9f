//! Decides what is done next with the shared files.

use std::time::Duration;

use super::{Index, SharedFile, Stage};
use crate::{base::sizes::Sizes, formats::paths::ShardKey};

/// Commits slow down while more closed files than this have no footer, because their tables take memory and a start has to scan them.
const MAX_WITHOUT_FOOTER: usize = 2;

/// A step of settling ends after about this many bytes or slices, so that other work need not wait long for it.
pub(crate) const BYTES_PER_STEP: u64 = 8 << 20;
pub(crate) const SLICES_PER_STEP: usize = 16;
/// The steps that a file needs beside settling, for its footer, its erasure and its removal.
const OTHER_STEPS: f64 = 3.0;

/// A piece of work on one file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Close,
    /// Settles some of the slices that were chosen for it.
    Settle,
    /// Chooses all slices for settling, and settles some.
    SettleAll,
    WriteFooter,
    /// Punches out the dead slices.
    Erase,
    Remove,
    MarkLate,
}

impl SharedFile {
    /// The next step towards a file from which no start can take dead batches. Small slices need not be settled for that.
    fn step_to_erase(&self) -> Step {
        match self.stage {
            Stage::Open => Step::Close,
            _ if self.live().next().is_none() => Step::Remove,
            _ if self.is_indivisible && self.to_settle.is_empty() => Step::SettleAll,
            _ if self.is_indivisible => Step::Settle,
            Stage::Closed | Stage::FooterPending(_) => Step::WriteFooter,
            Stage::HasFooter(_) => Step::Erase,
        }
    }

    /// Like [`Self::step_to_erase`], but small slices are settled first. That keeps the footer small, and makes fewer and larger holes.
    fn step_to_free(&self) -> Option<Step> {
        match self.step_to_erase() {
            Step::WriteFooter | Step::Erase if !self.to_settle.is_empty() => Some(Step::Settle),
            Step::SettleAll => None,
            step @ (Step::Close
            | Step::Settle
            | Step::WriteFooter
            | Step::Erase
            | Step::Remove
            | Step::MarkLate) => Some(step),
        }
    }

    const fn awaits_footer(&self) -> bool {
        matches!(self.stage, Stage::Closed | Stage::FooterPending(_))
    }

    fn due_step(&self, now: Duration, ticks: u64) -> Option<Step> {
        let is_empty = self.bytes.live == 0 && self.stage != Stage::Open;
        let is_due = self.erase_at.is_some_and(|time| time <= now);
        if self.awaits_footer() || is_empty || is_due || !self.to_settle.is_empty() {
            return self.step_to_free();
        }
        self.mark_late_at
            .filter(|tick| *tick <= ticks)
            .map(|_| Step::MarkLate)
    }
}

impl Index {
    /// The next step in the background, with the number of its file. Records may still use `spare` bytes of the volume.
    pub(crate) fn plan(&self, now: Duration, spare: u64, sizes: &Sizes) -> Option<(u64, Step)> {
        let due = || {
            self.workable()
                .filter_map(|file| Some((file.name.number, file.due_step(now, self.ticks)?)))
        };
        // Removing a file is quick, and frees the most.
        let removal = due().find(|(_, step)| *step == Step::Remove);
        let bytes = self.bytes();
        // Most files die as a whole if their logs are given time, and that is much cheaper than punching.
        let is_wasteful = bytes.dead > (bytes.live / 8 + sizes.shared_file).min(spare / 4);
        removal
            .or_else(|| due().next())
            .or_else(|| is_wasteful.then(|| self.plan_freeing()).flatten())
            .or_else(|| self.plan_fewer_slices(sizes.slices))
    }

    /// The next step that may lead to free space.
    pub(crate) fn plan_freeing(&self) -> Option<(u64, Step)> {
        let files = self
            .workable()
            .filter(|file| file.erase_at.is_some() || file.awaits_footer());
        let steps = files.filter_map(|file| Some((file, file.step_to_free()?)));
        let (file, step) = steps.max_by_key(|(file, _)| file.bytes.dead)?;
        Some((file.name.number, step))
    }

    /// The steps that a commit of so many bytes and batches owes while the work is behind. They are twice those that it causes, so the
    /// work catches up, and no commit waits for much more than its own share.
    pub(crate) fn steps_owed(&self, bytes: u64, batches: usize, sizes: &Sizes) -> f64 {
        let Some(newest) = self.files().next_back() else {
            return 0.0;
        };
        let file_bytes = if newest.name.is_held {
            sizes.held_file
        } else {
            sizes.shared_file
        };
        let part_of_file = (bytes as f64 / file_bytes as f64)
            .max(batches as f64 / sizes.entries as f64)
            .min(1.0);
        let steps_per_file = OTHER_STEPS + self.logs.len() as f64 / SLICES_PER_STEP as f64;
        2.0 * (part_of_file * steps_per_file + bytes as f64 / BYTES_PER_STEP as f64)
    }

    /// The next step, if the work is so far behind that commits have to help. That keeps the memory bounded.
    pub(crate) fn plan_catching_up(&self, sizes: &Sizes) -> Option<(u64, Step)> {
        let closed = self.workable().filter(|file| file.stage == Stage::Closed);
        let mut steps = closed.map(|file| (file.name.number, file.step_to_erase()));
        let oldest = steps.clone().find(|(_, step)| *step != Step::SettleAll);
        let oldest = oldest.filter(|_| steps.nth(MAX_WITHOUT_FOOTER).is_some());
        oldest.or_else(|| self.plan_fewer_slices(sizes.slices.saturating_mul(2)))
    }

    /// The next step after which no file up to the number `last` may bring back anything of these logs.
    pub(crate) fn plan_purge(&self, last: u64, is_meant: impl Fn(ShardKey) -> bool) -> Option<(u64, Step)> {
        let mut files = self.files().take_while(|file| file.name.number <= last);
        let file = files.find(|file| file.may_revive(&is_meant))?;
        Some((file.name.number, file.step_to_erase()))
    }

    /// Dead slices go first, and then the newest files. If the oldest did, every byte of a long log would be copied.
    fn plan_fewer_slices(&self, most: usize) -> Option<(u64, Step)> {
        if self.slice_count() <= most {
            return None;
        }
        let mut with_dead = self
            .workable()
            .filter(|file| file.has_footer() && file.erase_at.is_some());
        if let Some(erasure) = with_dead.find_map(|file| Some((file.name.number, file.step_to_free()?))) {
            return Some(erasure);
        }
        let mut files = self
            .workable()
            .filter(|file| file.stage != Stage::Open && file.postponed.is_empty());
        let file = files.next_back()?;
        let step = match file.step_to_free() {
            Some(step @ (Step::Settle | Step::Remove)) => step,
            Some(_) | None => Step::SettleAll,
        };
        Some((file.name.number, step))
    }

    /// Counts a tick, and lets the work that has failed be tried again.
    pub(crate) fn tick(&mut self) {
        self.ticks += 1;
        for file in self.files.values_mut() {
            file.is_paused = false;
            file.to_settle.append(&mut file.postponed);
        }
    }

    fn workable(&self) -> impl DoubleEndedIterator<Item = &SharedFile> + Clone {
        self.files().filter(|file| !file.is_paused)
    }
}
