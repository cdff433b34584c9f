//! Decides whether a stuck key forbids a growth. An ordered group begins an added shard only when it has finished the earlier records of
//! the parent, so all keys that move would wait for the stuck one.

use serde::{Deserialize, Serialize};

use crate::GrowthRefusal;

/// A busy group nearly always has a job that has failed once.
const FAILURES_TO_WAIT: u32 = 2;
/// With fewer failures, the next attempt or a dead letter may soon finish the job. The default backoff reaches this after 15 s.
const FAILURES_TO_REFUSE: u32 = 5;
/// A job that is due later than this holds up the other keys for too long.
const MAX_DELAY_SECONDS: u64 = 60;

/// The first job of a stuck key. Brokers send it to each other.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct StuckJob {
    /// The name of the group.
    pub group: String,
    /// The key, as printable text. It is empty for records without a key.
    pub key: String,
    /// The number of its shard.
    pub shard: u64,
    /// Its offset.
    pub offset: u64,
    /// How often it has failed.
    pub failures: u32,
    /// The time until it is due.
    pub delay_seconds: u64,
}

impl StuckJob {
    const fn is_lasting(&self) -> bool {
        self.failures >= FAILURES_TO_REFUSE || self.delay_seconds > MAX_DELAY_SECONDS
    }

    /// The job that speaks most against a growth, if any does.
    pub fn worst(jobs: impl IntoIterator<Item = Self>) -> Option<Self> {
        jobs.into_iter()
            .filter(|job| job.is_lasting() || job.failures >= FAILURES_TO_WAIT)
            .max_by_key(|job| (job.is_lasting(), job.failures))
    }

    /// Why the stream does not grow beside this job.
    pub fn refusal(&self) -> GrowthRefusal {
        let key = if self.key.is_empty() {
            "the records without a key".to_owned()
        } else {
            format!("key \"{}\"", self.key)
        };
        let state = if self.delay_seconds > MAX_DELAY_SECONDS {
            format!(
                "is due only in {} s; try again when it is finished",
                self.delay_seconds
            )
        } else {
            format!(
                "has failed {} times; mend the cause, or give the group dead letters with a limit of attempts, and try again",
                self.failures
            )
        };
        GrowthRefusal::StuckKey {
            reason: format!(
                "the other keys of group {} would wait for {key}, whose job at offset {} of shard {} {state}",
                self.group, self.offset, self.shard
            ),
            is_lasting: self.is_lasting(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The refusal for jobs with these failures and delays.
    fn refusal(jobs: &[(u32, u64)]) -> Option<GrowthRefusal> {
        let jobs = jobs.iter().map(|&(failures, delay_seconds)| StuckJob {
            group: "senders".to_owned(),
            key: "down".to_owned(),
            failures,
            delay_seconds,
            ..StuckJob::default()
        });
        StuckJob::worst(jobs).map(|job| job.refusal())
    }

    #[test]
    fn a_job_that_is_slow_or_has_failed_once_delays_no_growth() {
        assert_eq!(refusal(&[(0, 0), (1, 1), (0, 60)]), None);
    }

    #[test]
    fn a_growth_waits_for_a_job_that_may_end_soon() {
        assert!(refusal(&[(1, 1), (2, 2), (4, 8)]).unwrap().is_transient());
    }

    #[test]
    fn a_lasting_job_is_named_with_its_remedy() {
        for (job, words) in [((5, 16), "dead letters"), ((0, 61), "due only in 61 s")] {
            let refusal = refusal(&[job, (4, 8)]).unwrap();
            let text = refusal.to_string();
            assert!(text.contains("group senders would wait for key \"down\"") && text.contains(words));
            assert!(!refusal.is_transient());
        }
    }
}
