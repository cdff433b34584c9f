//! The threads of a volume, simulated on one. Large commits are done in steps, so that they finish in any order, and any other
//! work can happen while they are in flight.

use std::sync::Arc;

use felix_log::{PendingCommit, Volume, Worker};

use crate::dice::Dice;

/// As many as a volume has threads for segments.
const MAX_COMMITS: usize = 4;

#[derive(Default)]
pub(crate) struct Threads {
    commits: Vec<PendingCommit>,
    /// The number of commits that began while another of their log was in flight.
    pub(crate) second_commits: usize,
}

impl Threads {
    /// Does a step of a worker, and returns whether it may have more to do.
    pub(crate) fn step(&mut self, volume: &Volume, worker: Worker, dice: &mut Dice) -> bool {
        if worker != Worker::Segments {
            return volume.step(worker);
        }
        if self.commits.len() < MAX_COMMITS
            && let Some(commit) = volume.begin_commit()
        {
            let is_of_same_log = |other: &PendingCommit| Arc::ptr_eq(other.log(), commit.log());
            self.second_commits += usize::from(self.commits.iter().any(is_of_same_log));
            self.commits.push(commit);
        }
        for _ in 0..dice.below(4) {
            if !self.commits.is_empty() {
                let commit = self.commits.swap_remove(dice.index(self.commits.len()));
                self.commits.extend(commit.step());
            }
        }
        !self.commits.is_empty()
    }

    /// Leaves the commits in flight as they are.
    pub(crate) fn kill(&mut self) {
        self.commits.clear();
    }

    /// Finishes the commits in flight, the newest first.
    pub(crate) fn finish(&mut self) {
        self.commits.drain(..).rev().for_each(PendingCommit::finish);
    }
}
