//! The failed jobs of the groups with key order, by which the broker decides whether the stream may grow.

use core::{ops::Range, time::Duration};

use felix_wire::{Offset, SubscriptionName};

use super::{
    Groups, StuckKeyReport,
    ledger::{ALL_OFFSETS, Run, State},
    queue::Queue,
};

/// Consecutive unfinished jobs of an ordered group that have failed equally often.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedJobs<'a> {
    /// The name of the group.
    pub group: &'a SubscriptionName,
    /// Their offsets.
    pub offsets: Range<Offset>,
    /// How often they have failed.
    pub failures: u32,
    /// The time until their retry.
    pub delay: Duration,
    /// For how long a member has held them since their retry was due. A handler that hangs fails only at each ack timeout.
    pub overdue: Duration,
    /// The member's report, if it is about one of these jobs.
    pub reported: Option<StuckKeyReport>,
    /// The group may have no key order. A new leader learns that only when the members have joined again.
    pub awaits_members: bool,
}

impl Groups {
    /// The failed jobs of the groups that have key order or may have it, also while no member is connected. `tail` is the shard's.
    pub fn failed_jobs(&self, tail: Offset, now: Duration) -> impl Iterator<Item = FailedJobs<'_>> {
        let groups = self.groups.iter().filter_map(move |(name, group)| {
            let (order, queue) = (group.order()?, group.queue());
            let awaits_members = !order.has_key_order(queue);
            let may_have_key_order = !awaits_members || queue.members.await_claims();
            may_have_key_order.then(|| (name, queue, order.stuck_key(queue, tail), awaits_members))
        });
        groups.flat_map(move |(name, queue, stuck, awaits_members)| {
            let failed = queue
                .runs()
                .within(ALL_OFFSETS)
                .filter(|(_, run)| run.failures > 0);
            failed.map(move |(offsets, run)| FailedJobs {
                group: name,
                failures: run.failures,
                delay: retry_delay(queue, run, now),
                overdue: overdue(run, now),
                reported: stuck.clone().filter(|key| offsets.contains(&key.offset)),
                offsets,
                awaits_members,
            })
        })
    }
}

fn overdue(run: Run, now: Duration) -> Duration {
    match run.state {
        State::Held(hold) if !hold.retries_at().is_zero() => now.saturating_sub(hold.retries_at()),
        State::Held(_) | State::Ready | State::Delayed(_) | State::Postponed(_) | State::Due => {
            Duration::ZERO
        }
    }
}

fn retry_delay(queue: &Queue, run: Run, now: Duration) -> Duration {
    // The delays of a recovered group end at wall times.
    let now = if queue.timer.is_recovered() {
        queue.ledger.storage().time()
    } else {
        now
    };
    match run.state {
        State::Delayed(until) => until.saturating_sub(now),
        State::Held(hold) => hold.retries_at().saturating_sub(now),
        State::Ready | State::Postponed(_) | State::Due => Duration::ZERO,
    }
}
