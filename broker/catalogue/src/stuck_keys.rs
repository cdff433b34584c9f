//! Decides whether a stuck key forbids a growth. An ordered group begins an added shard only when it has finished the earlier records of
//! the parent, so all keys that move would wait for the stuck one.

use serde::{Deserialize, Serialize};

use crate::GrowthRefusal;

/// A busy group nearly always has a job that has failed once.
const FAILURES_TO_WAIT: u32 = 2;
/// With fewer failures, the next attempt or a dead letter may soon finish the job. The default backoff reaches this after 15 s.
const FAILURES_TO_REFUSE: u32 = 5;
/// A retry that has not ended after this time may hang.
const OVERDUE_SECONDS_TO_WAIT: u64 = 5;
/// A job that is due later than this, or is overdue for longer, holds up the other keys for too long.
const MAX_DELAY_SECONDS: u64 = 60;

/// The first job of a stuck key. Brokers send it to each other.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct StuckJob {
    /// The name of the group.
    pub group: String,
    /// The key, as printable text. It is empty for records without a key, and `None` if no member has reported it.
    pub key: Option<String>,
    /// The number of its shard.
    pub shard: u64,
    /// Its offset.
    pub offset: u64,
    /// How often it has failed.
    pub failures: u32,
    /// The time until it is due.
    pub delay_seconds: u64,
    /// For how long its retry has been due without ending.
    pub overdue_seconds: u64,
    /// Its shard has a new leader, which does not know yet whether the group has key order.
    pub awaits_members: bool,
}

impl StuckJob {
    const fn is_lasting(&self) -> bool {
        let hangs = self.overdue_seconds > MAX_DELAY_SECONDS;
        !self.awaits_members && (self.failures >= FAILURES_TO_REFUSE || self.is_due_late() || hangs)
    }

    const fn delays_growth(&self) -> bool {
        self.failures >= FAILURES_TO_WAIT
            || self.is_due_late()
            || self.overdue_seconds >= OVERDUE_SECONDS_TO_WAIT
    }

    const fn is_due_late(&self) -> bool {
        self.delay_seconds > MAX_DELAY_SECONDS
    }

    /// The job that speaks most against a growth, if any does.
    pub fn worst(jobs: impl IntoIterator<Item = Self>) -> Option<Self> {
        jobs.into_iter()
            .filter(Self::delays_growth)
            .max_by_key(|job| (job.is_lasting(), job.key.is_some(), job.failures))
    }

    /// Why the stream does not grow beside this job.
    pub fn refusal(&self) -> GrowthRefusal {
        let key = match self.key.as_deref() {
            None => "a stuck key".to_owned(),
            Some("") => "the records without a key".to_owned(),
            Some(key) => format!("key \"{key}\""),
        };
        let state = if self.awaits_members {
            "has failed; try again when the group's members have reconnected".to_owned()
        } else if self.is_due_late() {
            format!(
                "is due only in {} s; try again when it is finished, or delete the group if it is unused",
                self.delay_seconds
            )
        } else if self.overdue_seconds >= OVERDUE_SECONDS_TO_WAIT {
            format!(
                "has failed, and has been overdue for {} s; try again when it is finished, and check whether its handler hangs",
                self.overdue_seconds
            )
        } else {
            format!(
                "has failed {} times; mend the cause, give the group dead letters with a limit of attempts, or delete the group if it is unused",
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
            key: Some("down".to_owned()),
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
    fn a_job_without_a_report_is_named_by_its_place() {
        let job = StuckJob {
            offset: 7,
            failures: 5,
            ..StuckJob::default()
        };
        let refusal = StuckJob::worst([job]).unwrap().refusal();
        let text = refusal.to_string();
        assert!(
            text.contains("a stuck key, whose job at offset 7 of shard 0")
                && text.contains("delete the group")
        );
        assert!(!refusal.is_transient());
    }

    #[test]
    fn a_group_that_may_have_no_key_order_only_delays_a_growth() {
        for (failures, delay_seconds) in [(5, 0), (1, 61)] {
            let job = StuckJob {
                failures,
                delay_seconds,
                awaits_members: true,
                ..StuckJob::default()
            };
            assert!(StuckJob::worst([job]).unwrap().refusal().is_transient());
        }
    }

    #[test]
    fn a_job_that_hangs_after_one_failure_delays_and_then_forbids_a_growth() {
        let is_transient = |overdue_seconds| {
            let job = StuckJob {
                failures: 1,
                overdue_seconds,
                ..StuckJob::default()
            };
            StuckJob::worst([job]).map(|job| job.refusal().is_transient())
        };
        assert_eq!([4, 5, 61].map(is_transient), [None, Some(true), Some(false)]);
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
