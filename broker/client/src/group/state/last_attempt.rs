//! A record's last attempt. However it fails, this member publishes one dead letter, and holds the record until that is stored.

use std::time::Instant;

use super::{JobKey, Started, State};

impl State {
    /// Whether a failure of this job makes its record a dead letter. For a job that has timed out, the timeout has
    /// already counted as the failure.
    pub(in crate::group) fn is_last_attempt(&self, key: &JobKey) -> bool {
        self.in_progress.is_running(key) && self.has_no_further_attempt(key)
    }

    fn has_no_further_attempt(&self, key: &JobKey) -> bool {
        self.settings.max_attempts == Some(self.in_progress.lease(key).attempt)
    }

    /// Stops the ack timeout of a job whose dead letter is to be published, because the publisher has its own. Ends the job and
    /// returns `None` if its timeout has already made the dead letter.
    pub(in crate::group) fn begin_dead_letter(&mut self, key: JobKey) -> Option<JobKey> {
        if !self.in_progress.is_running(&key) && self.has_no_further_attempt(&key) {
            self.in_progress.remove(key);
            return None;
        }
        self.in_progress.extend(&key, None);
        Some(key)
    }

    /// Returns a new job, for the dead letter, in place of each last attempt that times out now. Call it before [`Self::tick`].
    pub(in crate::group) fn time_out_last_attempts(&mut self, now: Instant) -> Vec<Started> {
        self.in_progress.take_over_overdue(now)
    }
}
