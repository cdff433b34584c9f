//! The failed jobs of the groups with key order, by which the broker decides whether the stream may grow.

use core::{ops::Range, time::Duration};

use felix_wire::{Offset, SubscriptionName};

use super::{
    Groups, StuckKeyReport,
    group::Group,
    ledger::runs::{ALL_OFFSETS, Run, State},
    members::member::Member,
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
        let groups = self
            .groups
            .iter()
            .filter(|(_, group)| group.has_key_order() || (group.is_ordered() && group.awaits_claims()));
        groups.flat_map(move |(name, group)| {
            let stuck = group.stuck_key(tail);
            let awaits_members = !group.has_key_order();
            let failed = group.runs.within(ALL_OFFSETS).filter(|(_, run)| run.failures > 0);
            failed.map(move |(offsets, run)| FailedJobs {
                group: name,
                failures: run.failures,
                delay: group.retry_delay(run, now),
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

impl Group {
    fn has_key_order(&self) -> bool {
        self.last_holder_had_key_order || self.members.values().any(Member::has_key_order)
    }

    fn retry_delay(&self, run: Run, now: Duration) -> Duration {
        // The delays of a recovered group end at wall times.
        let now = if self.is_recovered() {
            self.storage.time
        } else {
            now
        };
        match run.state {
            State::Delayed(until) => until.saturating_sub(now),
            State::Held(hold) => hold.retries_at().saturating_sub(now),
            State::Ready | State::Postponed(_) | State::Due => Duration::ZERO,
        }
    }
}
