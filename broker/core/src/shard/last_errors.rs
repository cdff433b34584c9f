//! Tells a group why its jobs have failed, so that a listing of the jobs can show it.

use felix_wire::{Offset, SubscriptionName};

use super::GroupAccess;
use crate::groups::Consumer;

impl GroupAccess<'_> {
    /// Keeps the reason for which a member has nacked the job at `offset`, just before or after that nack. An empty reason removes
    /// the former one. Does nothing if the job is finished, or the member is gone.
    pub fn note_failure(&mut self, consumer: &Consumer, offset: Offset, reason: &str) {
        let noted = self.with_group(&consumer.group, |group, _| {
            group.session(consumer).note_failure(offset, reason)
        });
        // The member learns from its next poll that it is gone.
        noted.ok();
    }

    /// Like [`Self::note_failure`], for an error of the broker's own.
    pub fn note_error(&mut self, group: &SubscriptionName, offset: Offset, reason: &str) {
        let noted = self.with_group(group, |group, _| {
            group.note_error(offset, reason);
            Ok(())
        });
        // A deleted group has no jobs.
        noted.ok();
    }
}
