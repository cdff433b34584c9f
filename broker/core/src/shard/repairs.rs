//! The operations on single jobs: a member's rejection, and the broker's repairs.

use felix_wire::{Backoff, Batch, Offset, SubscriptionName};

use super::GroupAccess;
use crate::groups::{Consumer, FoundJob, GroupRefusal, Job, Repair};

impl GroupAccess<'_> {
    /// Gives a member's group the backoff of its settings. It is not stored, so the caller does this when a member joins and before a nack.
    pub fn set_backoff(&mut self, consumer: &Consumer, backoff: Backoff) -> Result<(), GroupRefusal> {
        self.with_group(&consumer.group, |group, _| {
            group.session(consumer).set_backoff(backoff);
            Ok(())
        })
    }

    /// Handles a `reject` frame as a nack with [`Reject::DELAY`](felix_wire::Reject::DELAY). Returns the job, unless the rejection has
    /// come too late. The caller makes its dead letter, and then [repairs](Self::repair) it.
    pub fn reject(&mut self, consumer: &Consumer, offset: Offset) -> Result<Option<FoundJob>, GroupRefusal> {
        let tail = self.shard.tail();
        if !self.on_frame(consumer, |session, _| session.reject(offset, tail))? {
            return Ok(None);
        }
        self.find_job(&consumer.group, offset)
    }

    /// `None` unless the record at `offset` was dispatched, and is not acknowledged.
    pub fn find_job(
        &mut self,
        name: &SubscriptionName,
        offset: Offset,
    ) -> Result<Option<FoundJob>, GroupRefusal> {
        self.with_group(name, |group, _| Ok(Job::new(group, offset).find()))
    }

    /// Whether a job is still unfinished.
    pub fn has_job(&mut self, name: &SubscriptionName, found: FoundJob) -> bool {
        self.with_group(name, |group, _| Ok(Job::new(group, found.offset).is(found))) == Ok(true)
    }

    /// The batch with the record at `offset`, if the group has that in memory.
    pub fn kept_batch(
        &mut self,
        name: &SubscriptionName,
        offset: Offset,
    ) -> Result<Option<Batch>, GroupRefusal> {
        self.with_group(name, |group, _| Ok(Job::new(group, offset).kept_batch()))
    }

    /// Changes a job, and tells the member that holds it. Returns false if the repair has missed the job.
    pub fn repair(
        &mut self,
        name: &SubscriptionName,
        found: FoundJob,
        repair: Repair,
    ) -> Result<bool, GroupRefusal> {
        self.with_group(name, |group, context| {
            let mut job = Job::new(group, found.offset);
            Ok(job.is(found) && job.repair(repair, context))
        })
    }
}
