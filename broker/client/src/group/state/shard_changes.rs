//! Decides when the program is told that its member has gained or lost a shard. For each shard the two take turns, and jobs begin only
//! between a gain that the program has handled and the next loss.

use super::{State, shard::Shard};

/// What the program knows about one shard.
#[derive(Default)]
pub(super) struct Ownership {
    /// The shard's records come to this member.
    is_held: bool,
    /// The program was last told of a gain.
    is_told: bool,
    /// Another member may have had records since then.
    is_outdated: bool,
    /// The program has not finished with the last change.
    is_changing: bool,
}

impl Shard {
    /// Records have arrived, or the shard has said that they will.
    pub(super) fn gain(&mut self) {
        self.ownership.is_held |= self.is_assigned;
    }

    /// Has to follow each change of the assignment, and the end of each job.
    pub(super) fn check_loss(&mut self) {
        if !self.is_assigned && self.in_progress == 0 {
            self.ownership.is_held = false;
            self.ownership.is_outdated = true;
        }
    }

    fn has_change(&self) -> bool {
        let own = &self.ownership;
        let is_due = if own.is_told {
            own.is_outdated && self.in_progress == 0
        } else {
            own.is_held
        };
        is_due && !own.is_changing
    }
}

impl State {
    /// Handles a `new holder` frame.
    pub(in crate::group) fn become_holder(&mut self, index: usize) {
        let shard = &mut self.shards[index];
        shard.ownership.is_outdated = true;
        shard.gain();
    }

    /// Whether the program is ready for the jobs of this shard.
    pub(super) fn is_prepared(&self, shard: &Shard) -> bool {
        let own = &shard.ownership;
        !self.settings.reports_shards || (own.is_told && !own.is_outdated && !own.is_changing)
    }

    /// Whether the program will be told of no further change.
    pub(in crate::group) fn have_shard_changes_ended(&self) -> bool {
        self.is_closing || !self.settings.reports_shards
    }

    /// Whether a call that waits for a change has to be woken.
    pub(in crate::group) fn has_shard_change(&self) -> bool {
        self.settings.reports_shards && (self.is_closing || self.shards.iter().any(Shard::has_change))
    }

    /// The next shard that has changed, and whether the member has gained it.
    pub(in crate::group) fn take_shard_change(&mut self) -> Option<(usize, bool)> {
        let index = self.shards.iter().position(Shard::has_change)?;
        let own = &mut self.shards[index].ownership;
        own.is_told = !own.is_told;
        own.is_outdated = false;
        own.is_changing = true;
        Some((index, own.is_told))
    }

    pub(in crate::group) fn end_shard_change(&mut self, index: usize) {
        self.shards[index].ownership.is_changing = false;
    }
}
