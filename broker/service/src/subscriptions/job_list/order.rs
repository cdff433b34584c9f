//! Finds the earlier job that a job of an ordered group waits for. The shard knows no keys, so this follows from the listed jobs.

use std::{
    collections::HashMap,
    hash::{BuildHasher, RandomState},
};

use felix_admin::{Job, JobState};
use felix_core::JobOrder;

/// The first unfinished jobs of one shard. It has an entry for each key that a search has selected, so the limits of those bound it.
#[derive(Default)]
pub(super) struct FirstJobs {
    of_shard: Option<u64>,
    /// By the hash of the key.
    of_keys: HashMap<u64, u64>,
    hasher: RandomState,
}

impl FirstJobs {
    /// For a search that begins after the shard's first job, which lies at this offset.
    pub(super) fn after(offset: u64) -> Self {
        Self {
            of_shard: Some(offset),
            ..Self::default()
        }
    }

    pub(super) const fn has_first_of_shard(&self) -> bool {
        self.of_shard.is_some()
    }

    /// Marks a job that waits for an earlier one. The jobs have to come in the order of their offsets.
    pub(super) fn place(&mut self, job: &mut Job, key: Option<&[u8]>, order: JobOrder) {
        let of_shard = *self.of_shard.get_or_insert(job.offset);
        let first = match order {
            JobOrder::Any => return,
            JobOrder::ByShard => of_shard,
            JobOrder::ByKey => {
                let hash = self.hasher.hash_one(key.unwrap_or_default());
                *self.of_keys.entry(hash).or_insert(job.offset)
            }
            JobOrder::AfterShard(ancestor) => {
                job.behind_shard = Some(ancestor.0);
                job.offset
            }
        };
        // A redriven job waits behind the later job of its key that the member is retrying.
        let is_tried = order == JobOrder::ByKey && job.state == JobState::Retrying;
        job.behind_offset = (first < job.offset && !is_tried).then_some(first);
        if job.behind_offset.is_some() || job.behind_shard.is_some() {
            job.attempts -= u32::from(job.state == JobState::Running);
            job.state = JobState::Behind;
        }
    }
}

#[cfg(test)]
mod tests {
    use felix_wire::ShardId;

    use super::*;

    fn placed(order: JobOrder) -> Vec<(Option<u64>, u32)> {
        let mut first = FirstJobs::default();
        let place = |(offset, key): (u64, &str)| {
            let mut job = Job {
                offset,
                state: JobState::Running,
                attempts: 1,
                ..Job::default()
            };
            first.place(&mut job, Some(key.as_bytes()), order);
            (job.behind_offset, job.attempts)
        };
        [(3, "a"), (4, "b"), (5, "b")].map(place).into()
    }

    #[test]
    fn only_the_first_job_of_a_key_or_shard_runs() {
        assert_eq!(placed(JobOrder::Any), [(None, 1); 3]);
        assert_eq!(placed(JobOrder::ByKey), [(None, 1), (None, 1), (Some(4), 0)]);
        assert_eq!(placed(JobOrder::ByShard), [(None, 1), (Some(3), 0), (Some(3), 0)]);
        assert_eq!(placed(JobOrder::AfterShard(ShardId(0))), [(None, 0); 3]);
    }
}
