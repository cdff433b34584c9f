//! Tells a group which of the jobs that it has not dispatched are due, so that its lag leaves out the others.

use felix_wire::SubscriptionName;

use super::GroupAccess;
use crate::groups::{CountedJobs, GroupRefusal};

impl GroupAccess<'_> {
    /// Takes the count of a read that has begun at [`GroupView::counted_to`](crate::GroupView::counted_to).
    pub fn add_counted_jobs(
        &mut self,
        name: &SubscriptionName,
        jobs: CountedJobs,
    ) -> Result<(), GroupRefusal> {
        self.with_group(name, |group, _| {
            group.add_counted_jobs(jobs);
            Ok(())
        })
    }
}
