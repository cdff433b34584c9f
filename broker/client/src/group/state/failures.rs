//! What becomes of a job that fails: a nack, or after its last attempt a rejection. The group's settings decide, which the shards tell.

use std::time::Duration;

use felix_wire::{GroupSettings, JobChanged};

use super::{JobKey, State, Verdict, in_progress::Lease};

const TIMED_OUT: &str = "the job exceeded its ack timeout";
/// The reason in a dead letter for which the program has given none.
const NACKED: &str = "the job was nacked without a reason";

impl State {
    /// Takes settings, unless the member has later ones from another shard.
    pub(in crate::group) fn follow_settings(&mut self, group: GroupSettings) {
        if group.version >= self.settings.group.version {
            self.settings.group = group;
        }
    }

    /// Takes settings whatever their version, because that begins again in a new cluster.
    pub(in crate::group) fn replace_settings(&mut self, group: GroupSettings) {
        self.settings.group = group;
    }

    pub(in crate::group) fn has_dead_letters(&self) -> bool {
        self.settings.group.has_dead_letters
    }

    /// Whether a failure of this job rejects it. For a job that has timed out, the timeout has already counted as the failure.
    pub(in crate::group) fn is_last_attempt(&self, key: &JobKey) -> bool {
        let attempt = self.in_progress.lease(key).attempt;
        self.in_progress.is_running(key) && self.settings.group.is_last_attempt(attempt)
    }

    /// Settles a job that has failed. Without a delay, it waits for the group's backoff.
    pub(in crate::group) fn fail(&mut self, key: JobKey, delay: Option<Duration>, reason: Option<&str>) {
        let verdict = if self.in_progress.is_running(&key) {
            self.explain_failure(self.in_progress.lease(&key), delay, reason)
        } else {
            Verdict::Nack(delay)
        };
        self.settle(key, verdict);
    }

    pub(super) fn time_out(&mut self, lease: Lease) {
        let verdict = self.explain_failure(lease, None, Some(TIMED_OUT));
        self.end_lease(lease, verdict);
    }

    /// Rejects a job that the program has not seen, because it has had all its attempts. The shard fills in its last error.
    pub(in crate::group) fn reject_exhausted(&mut self, key: JobKey) {
        let verdict = Verdict::Reject {
            attempts: self.in_progress.lease(&key).attempt - 1,
            reason: String::new(),
        };
        self.settle(key, verdict);
    }

    /// Returns the verdict. The shard gets the reason with it, or just before it.
    fn explain_failure(&mut self, lease: Lease, delay: Option<Duration>, reason: Option<&str>) -> Verdict {
        if self.settings.group.is_last_attempt(lease.attempt) {
            return Verdict::reject(lease.attempt, reason.unwrap_or(NACKED));
        }
        let shard = &mut self.shards[lease.shard];
        if let Some(reason) = reason
            && shard.epoch == lease.epoch
        {
            shard.settlements.push_reason(lease.offset, reason);
        }
        Verdict::Nack(delay)
    }

    /// Handles a `job changed` frame. A handler that still works on a finished job counts as timed out, so its key goes on.
    pub(in crate::group) fn change_job(&mut self, index: usize, change: JobChanged) {
        let offset = change.offset.0;
        let shard = &mut self.shards[index];
        let queues = &mut shard.stream.keys.queues;
        if let Some(delay_ms) = change.retries_in_ms {
            queues.replace_delay(offset, Duration::from_millis(delay_ms.into()));
        } else if let Some(lease) = self.in_progress.stop_job(index, shard.epoch, offset) {
            self.end_lease(lease, Verdict::Ack);
        } else {
            queues.remove_waiting(offset);
        }
        self.serve_keys(index);
    }
}
