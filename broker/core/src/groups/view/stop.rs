//! Decides why a group gets nowhere in a shard.

use core::time::Duration;

use felix_wire::Offset;

use super::{GroupView, JobOrder};
use crate::groups::{ledger::State, members::Member};

/// Some states are part of normal work. They count as a stop only if no job was finished for this long.
const PATIENCE: Duration = Duration::from_secs(10);

/// Why a group that has lag gets nowhere in a shard. If several reasons apply, the first one counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopReason {
    /// The shard's log has failed.
    LogFailed,
    /// A new leader waits for the members of the former one.
    FormerMembers,
    /// No member has joined the shard.
    NoMembers,
    /// An ordered group first has to finish the shard's parent.
    ParentShard,
    /// The failed jobs of a shared group have reached the limit of unacknowledged ones.
    FailedJobs,
    /// The records behind stuck keys have reached their limit.
    StuckKey,
    /// All of the lag lies behind an open transaction.
    OpenTransaction,
    /// The first job of a group that is ordered by shard fails, hangs or is not due.
    FirstJob,
    /// The broker is short of memory, so the group may take no more jobs.
    Memory,
    /// No more jobs can be set aside for later.
    DelayedJobs,
    /// The members hold as many jobs as the shard allows.
    UnacknowledgedJobs,
    /// All jobs that were delivered have failed, and none has succeeded since.
    Retries,
    /// Jobs wait, and the members ask for none.
    BusyMembers,
}

/// What the caller knows about the shard.
#[derive(Clone, Copy, Debug)]
pub struct ShardCondition {
    /// The group's lag, without the offsets that are known to have no record.
    pub lag: u64,
    /// See [`Shard::stable_offset`](crate::Shard::stable_offset).
    pub stable: Offset,
    /// See [`Shard::tail`](crate::Shard::tail).
    pub tail: Offset,
    /// Whether its log takes no more changes.
    pub has_log_failed: bool,
}

impl GroupView<'_> {
    /// `None` if the group has no lag, or works it off.
    pub fn stop_reason(self, shard: ShardCondition) -> Option<StopReason> {
        if shard.lag == 0 {
            return None;
        }
        let is_stalled = self.group.queue().progress.stalled_for() >= PATIENCE;
        self.certain_stop(shard)
            .or_else(|| is_stalled.then(|| self.cause_of_stall(shard))?)
    }

    /// The reasons that are never part of normal work.
    fn certain_stop(self, shard: ShardCondition) -> Option<StopReason> {
        let (queue, order) = (self.group.queue(), self.group.order());
        let stuck_key = order.and_then(|order| order.stuck_key(queue, shard.tail));
        if shard.has_log_failed {
            Some(StopReason::LogFailed)
        } else if queue.members.await_claims() {
            Some(StopReason::FormerMembers)
        } else if !queue.members.any(Member::is_present) {
            Some(StopReason::NoMembers)
        } else if matches!(self.job_order(), JobOrder::AfterShard(_)) {
            Some(StopReason::ParentShard)
        } else if queue.ledger.next() < shard.tail && self.group.kind().is_full_of_failures(queue) {
            Some(StopReason::FailedJobs)
        } else if stuck_key.is_some_and(|stuck| stuck.holds_up_shard) {
            Some(StopReason::StuckKey)
        } else {
            None
        }
    }

    /// `None` if jobs only take long, and no other waits for them.
    fn cause_of_stall(self, shard: ShardCondition) -> Option<StopReason> {
        let queue = self.group.queue();
        let runs = queue.runs();
        let is_ordered_by_shard = self.job_order() == JobOrder::ByShard;
        let first_is_taken = runs
            .first_from(Offset::ZERO)
            .is_some_and(|(_, run)| run.state != State::Ready || run.failures > 0);
        let undecided = queue.ledger.next().max(shard.stable).distance_to(shard.tail);
        let unfinished = shard.lag + queue.kept_for_later();
        let has_waiting = unfinished > runs.records_in_progress() - runs.isolated_records() + undecided;
        let are_all_retried = runs.retried_records() >= runs.active_records().max(1);
        // The jobs behind a key that keeps failing are with the member, and have not failed themselves.
        let stuck_key = self
            .group
            .order()
            .and_then(|order| order.stuck_key(queue, shard.tail));
        let waits_for_retries = stuck_key.is_some() && runs.retried_records() > 0;
        if undecided > 0 && !has_waiting {
            Some(StopReason::OpenTransaction)
        } else if is_ordered_by_shard && first_is_taken && unfinished > 1 {
            Some(StopReason::FirstJob)
        } else if has_waiting && !queue.takes_due_records() {
            Some(StopReason::Memory)
        } else if has_waiting && !self.group.kind().takes_new_records(queue) {
            Some(StopReason::DelayedJobs)
        } else if has_waiting && queue.capacity() == 0 {
            Some(StopReason::UnacknowledgedJobs)
        } else if are_all_retried || waits_for_retries {
            Some(StopReason::Retries)
        } else {
            has_waiting.then_some(StopReason::BusyMembers)
        }
    }
}
