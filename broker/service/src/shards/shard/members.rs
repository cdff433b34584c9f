//! A member's handle on its consumer group in one shard.

use std::sync::Arc;

use felix_core::{Consumer, GroupAccess, GroupRefusal, MemberOutput, MemberProgress};
use felix_wire::Offset;
use tokio::sync::Notify;

use super::{GroupError, ShardHandle};
use crate::{
    base::{memory::shares, session_clock::SessionClock},
    shards::{disk_reads::ReadState, replies::Replies},
};

/// A member of a group on one QUIC stream. Dropping it disconnects the member.
#[derive(Debug)]
pub(crate) struct Membership<'a> {
    pub(crate) shard: &'a ShardHandle,
    pub(crate) consumer: Consumer,
    /// Notified when a poll may have a new result.
    pub(crate) woken: Arc<Notify>,
    pub(crate) clock: &'a SessionClock,
}

impl Membership<'_> {
    pub(crate) const fn view(&self) -> MemberView<'_> {
        MemberView {
            shard: self.shard,
            consumer: &self.consumer,
            clock: self.clock,
        }
    }

    /// See [`MemberView::apply`].
    pub(crate) fn apply<T>(
        &self,
        operation: impl FnOnce(&mut GroupAccess<'_>, &Consumer) -> Result<T, GroupRefusal>,
    ) -> Result<T, GroupError> {
        self.view().apply(operation)
    }

    /// Whether the reply to the request at `offset` has to wait; see [`Replies::is_full`].
    pub(crate) fn reply_has_to_wait(&self, offset: Offset) -> Result<bool, GroupError> {
        if !self.shard.slot.memory.is_full_for_replies(shares::UNSENT_REPLIES) {
            return Ok(false);
        }
        let Some(requester) = self.apply(|groups, own| Ok(groups.requester_of(own, offset)))? else {
            return Ok(false);
        };
        let mailbox = self.shard.lock_served()?.mailbox(requester);
        Ok(mailbox.is_some_and(|mailbox| mailbox.replies().is_some_and(Replies::is_full)))
    }

    /// See [`GroupAccess::poll`] and [`MemberProgress::sent_bytes`].
    pub(crate) fn poll(&self, sent_bytes: u64) -> Result<MemberOutput, GroupError> {
        let progress = self.view().progress(sent_bytes);
        self.apply(|groups, consumer| groups.poll(consumer, progress))
    }
}

impl Drop for Membership<'_> {
    fn drop(&mut self) {
        self.view().disconnect();
    }
}

/// A member of a group, whether it has a QUIC stream or is hosted.
#[derive(Clone, Copy)]
pub(crate) struct MemberView<'a> {
    pub(crate) shard: &'a ShardHandle,
    pub(crate) consumer: &'a Consumer,
    pub(crate) clock: &'a SessionClock,
}

impl MemberView<'_> {
    /// Runs an operation of this member on its group.
    pub(crate) fn apply<T>(
        &self,
        operation: impl FnOnce(&mut GroupAccess<'_>, &Consumer) -> Result<T, GroupRefusal>,
    ) -> Result<T, GroupError> {
        self.shard
            .with_groups(self.clock.now(), |groups| operation(groups, self.consumer))
    }

    /// What the member reports when it asks for records.
    pub(crate) fn progress(&self, sent_bytes: u64) -> MemberProgress {
        MemberProgress {
            sent_bytes,
            control_pressure: self.shard.slot.memory.control_pressure(),
            postponed_pressure: self.shard.slot.memory.postponed_pressure(),
        }
    }

    /// The reader with which any member of the group has last read the log. It knows where the next batch lies.
    pub(crate) fn last_reader(&self) -> Option<ReadState> {
        self.shard
            .lock()
            .ok()?
            .group_readers()
            .get(&self.consumer.group)
            .cloned()
    }

    pub(crate) fn keep_reader(&self, reader: ReadState) {
        if let Ok(mut locked) = self.shard.lock() {
            locked.group_readers().insert(self.consumer.group.clone(), reader);
        }
    }

    /// See [`GroupAccess::disconnect`].
    pub(crate) fn disconnect(&self) {
        if let Ok(mut locked) = self.shard.lock() {
            locked.remove_member(self.consumer.id);
            // The reader is dropped, so that none outlives the members of its group.
            locked.group_readers().remove(&self.consumer.group);
            let now = self.clock.now();
            locked.update(|backend| backend.client_access().groups(now).disconnect(self.consumer));
        }
    }
}
