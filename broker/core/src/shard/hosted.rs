//! The operations of [hosted members](crate::groups), which the broker runs for its clients.
//!
//! Their task calls [`GroupAccess::host`], and for each request of its client [`GroupAccess::settle`], [`GroupAccess::take`] until it has
//! enough, and [`GroupAccess::withdraw`]. At [`GroupAccess::disconnect`], the member is lost at once unless it has left.

use core::ops::Range;

use felix_wire::{JoinGroup, Offset};

use super::GroupAccess;
use crate::groups::{Consumer, ConsumerId, Demand, GroupRefusal, MemberProgress, Taken};

impl GroupAccess<'_> {
    /// Like [`Self::join`], for a hosted member. If the group has this member already, that is lost with what it holds.
    pub fn host(&mut self, id: ConsumerId, join: &JoinGroup, shards: u32) -> Result<Consumer, GroupRefusal> {
        self.with_group(&join.group, |group, _| group.check_join(join))?;
        self.attach_cursor(&join.group)?;
        let config = self.shard.config;
        self.with_group(&join.group, |group, context| {
            let consumer = group.host(id, join, &config, shards, context);
            group.dispatch(context);
            Ok(consumer)
        })
    }

    /// Gives a hosted member records. If it gets nothing, its demand stands: the group dispatches to it and wakes it, until it takes
    /// again or withdraws.
    pub fn take(
        &mut self,
        consumer: &Consumer,
        demand: Demand,
        progress: MemberProgress,
    ) -> Result<Taken, GroupRefusal> {
        self.with_group(&consumer.group, |group, context| {
            group.session(consumer).take(demand, progress, context)
        })
    }

    /// Whether isolated records wait for a member that holds nothing else.
    pub fn has_isolated(&mut self, consumer: &Consumer) -> Result<bool, GroupRefusal> {
        self.with_group(&consumer.group, |group, _| {
            Ok(group.session(consumer).has_isolated())
        })
    }

    /// Ends the demand of a hosted member. What it has not taken goes to others.
    pub fn withdraw(&mut self, consumer: &Consumer) -> Result<(), GroupRefusal> {
        self.with_group(&consumer.group, |group, context| {
            group.session(consumer).withdraw()?;
            group.dispatch(context);
            Ok(())
        })
    }

    /// Takes records from a hosted member whose client has not answered for them. That counts like the loss of a member.
    pub fn lose(&mut self, consumer: &Consumer, offsets: Range<Offset>) -> Result<(), GroupRefusal> {
        self.with_group(&consumer.group, |group, context| {
            group.session(consumer).lose(offsets)?;
            group.dispatch(context);
            Ok(())
        })
    }
}
