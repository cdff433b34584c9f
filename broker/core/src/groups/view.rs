//! A look into one group, for people who search a job or want to know why nothing moves. It changes nothing.

mod jobs;
mod stop;

use core::{ops::Range, time::Duration};

use felix_wire::{Offset, SubscriptionName};

use super::{GroupReport, Groups, group::Group};
use crate::cursor::Delivery;
pub use jobs::{JobOrder, JobSelection, JobState, JobStatus};
pub use stop::{ShardCondition, StopReason};

/// An ordered group that has finished no job for this long may only wait for jobs that are not due.
const COUNT_DISPATCHED_AFTER: Duration = Duration::from_secs(2);

/// One group of a shard, as it was after its latest operation or tick.
#[derive(Clone, Copy, Debug)]
pub struct GroupView<'a> {
    name: &'a SubscriptionName,
    group: &'a Group,
}

impl Groups {
    /// `None` if the shard lacks the group.
    pub fn view(&self, name: &SubscriptionName) -> Option<GroupView<'_>> {
        let (name, group) = self.groups.get_key_value(name)?;
        Some(GroupView { name, group })
    }
}

impl<'a> GroupView<'a> {
    /// One for each group of a shard, sorted by name.
    pub fn all(groups: &'a Groups) -> impl Iterator<Item = Self> {
        groups.groups.iter().map(|(name, group)| Self { name, group })
    }

    /// The group's name.
    pub const fn name(self) -> &'a SubscriptionName {
        self.name
    }

    /// Why the unfinished job at `offset` has last failed, if this leader knows.
    pub fn last_error(self, offset: Offset) -> Option<&'a str> {
        let queue = self.group.queue();
        queue.last_errors.of(offset, queue.runs().at(offset)?)
    }

    /// The first batch or gap that the group keeps in memory for `offset` or a later one.
    pub fn kept_from(self, offset: Offset) -> Option<&'a Delivery> {
        self.group.queue().records.first_from(offset)
    }

    /// From this offset on, the group's lag counts every offset. Below it, the lag leaves out what is not due or no job.
    pub fn counted_to(self) -> Offset {
        let queue = self.group.queue();
        queue.backlog.end(queue.ledger.next())
    }

    /// The offsets whose jobs should be [counted](crate::GroupAccess::add_counted_jobs), if any lie below the shard's stable offset. A fast group
    /// needs no count, because it soon passes its jobs itself.
    pub fn uncounted(self, stable: Offset) -> Option<Range<Offset>> {
        let queue = self.group.queue();
        let dispatched = queue.backlog.dispatched_end(self.group.position())..queue.ledger.next();
        if self.group.order().is_some()
            && queue.progress.stalled_for() >= COUNT_DISPATCHED_AFTER
            && !dispatched.is_empty()
        {
            return Some(dispatched);
        }
        let is_wanted = self.counted_to() < stable
            && self.group.kind().needs_old_records()
            && !queue.progress.is_fast()
            && queue.backlog.is_worth_counting(queue.timer.wall_millis());
        is_wanted.then(|| self.counted_to()..Offset(u64::MAX))
    }

    /// Its entry in [`Groups::reports`]. `tail` is the shard's.
    pub fn report(self, tail: Offset) -> GroupReport {
        self.group.report(self.name, tail)
    }
}
