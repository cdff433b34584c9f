//! The unfinished jobs of a group in one shard, which a backup reads and a restore uploads.

use serde::{Deserialize, Serialize};

/// Maximum number of runs in one response, except for an ordered group. An upload sends no more in one piece.
pub const MAX_RUNS_PER_PAGE: usize = 4096;
/// Maximum number of runs and scheduled ranges in the upload of one shard. Their entries then fit into one batch.
pub const MAX_RESTORED_RANGES: usize = 300_000;

/// The response of `GET /api/v1/streams/{name}/groups/{group}/unfinished`. The group has finished all other jobs from the requested
/// offset to `end`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UnfinishedJobs {
    /// The lists say nothing about the offsets from here on.
    pub end: u64,
    /// Whether the group has come further than `end`. Otherwise all jobs from there on are unfinished.
    pub is_partial: bool,
    /// In the order of their offsets.
    pub runs: Vec<JobRun>,
    /// In the order of their offsets. They may overlap runs.
    pub scheduled: Vec<ScheduledJobs>,
}

/// Consecutive unfinished jobs that have the same state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct JobRun {
    /// The first offset.
    pub from: u64,
    /// The offset after the last one.
    pub to: u64,
    /// How often they have failed.
    pub failures: u32,
    /// When they are due, in milliseconds since 1970; 0 if they do not wait.
    pub due_ms: u64,
    /// Whether they count as postponed, and not as in progress.
    pub is_postponed: bool,
}

/// The records in a range that still wait for their `deliver_at`: one that is due first, and all that are due after it. Records
/// with the same time are due in the order of their offsets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ScheduledJobs {
    /// The first offset of the range.
    pub from: u64,
    /// The offset after its last one.
    pub to: u64,
    /// The offset of the record that is due first.
    pub first_offset: u64,
    /// Its time, in milliseconds since 1970.
    pub first_due_ms: u64,
    /// No record has a later time.
    pub last_due_ms: u64,
    /// An estimate of their number.
    pub records: u64,
}

impl UnfinishedJobs {
    /// The number of its runs and scheduled ranges.
    pub const fn ranges(&self) -> usize {
        self.runs.len() + self.scheduled.len()
    }

    /// The offset below which all jobs are finished.
    pub fn position(&self) -> u64 {
        let run = self.runs.first().map_or(self.end, |run| run.from);
        self.scheduled.first().map_or(run, |range| run.min(range.from))
    }

    /// Appends the jobs of later offsets.
    pub fn append(&mut self, later: Self) {
        self.end = later.end;
        self.is_partial = later.is_partial;
        self.runs.extend(later.runs);
        self.scheduled.extend(later.scheduled);
    }
}
