//! The operations on a shard's consumer groups. None of them appends to the log: they make groups due, and
//! [`Shard::due_control_batch`] stores those.

use alloc::vec::Vec;
use core::time::Duration;
use felix_wire::{
    BeginJob, ErrorCode, FetchIsolated, Generation, Incarnation, IncomingBatch, JoinGroup, MemberCredit,
    MemberOptions, Nanos, Offset, Reply, Settlement, ShardId, Start, StuckKey, SubscriptionName,
};

use super::{Publish, RequestTime, Shard, UnreadBatch};
use crate::{
    attach::Attach,
    cursor::Delivery,
    effect::{Effect, PublisherId},
    groups::{
        Consumer, ConsumerId, Context, FailedRecords, Group, GroupConfig, GroupLogLimits, GroupRefusal,
        Groups, MemberOutput, MemberProgress, NotRedriven, PartlyFailedBatch, Queue, Redrive, Requests,
        Session, StallLimit, Users,
    },
};

/// The publisher of requests.
#[derive(Clone, Debug)]
pub struct Requester {
    /// Its QUIC stream.
    pub publisher: PublisherId,
    /// The group of the responders.
    pub group: SubscriptionName,
    /// How long it waits for each reply.
    pub timeout: Duration,
}

/// Mutable access to a shard's groups at one moment; see [`ClientAccess::groups`](crate::ClientAccess::groups).
///
/// A member's task calls [`Self::join`], then [`Self::poll`] whenever it is woken or its time has come, one method for each frame
/// that it reads, and finally [`Self::disconnect`].
#[derive(Debug)]
pub struct GroupAccess<'a> {
    pub(super) shard: &'a mut Shard,
    pub(super) effects: &'a mut Vec<Effect>,
    pub(super) now: Duration,
}

impl GroupAccess<'_> {
    /// Tells the groups the wall time, in which they store their delays and their start. The caller does this before each
    /// [`Self::create`], [`Self::join`], [`Self::reset`] and [`Self::tick`].
    pub const fn set_wall_time(&mut self, wall: Nanos) {
        self.shard.control.groups.set_wall_time(wall, self.now);
    }

    /// Tells the groups that their state may be from a leader below level 7. That passed an ordered group's shard to the next member before
    /// the former one's acks were stored, so it may have stored later acks without earlier ones.
    pub fn expect_older_leaders(&mut self) {
        self.shard.control.groups.expect_older_leaders();
    }

    /// Tells the groups what their log allows, and makes deferred failures due when it is their turn. The caller does this after
    /// [`Self::set_wall_time`], if the shard has a log.
    pub fn set_log_limits(&mut self, limits: &GroupLogLimits) {
        let control = &mut self.shard.control;
        control.groups.log_start = limits.first_offset;
        let used = control.bytes_in_log_from(limits.first_offset);
        control.groups.pace(limits, used);
    }

    /// Creates a group that begins at `start`, which is not beyond the tail. Does nothing if the shard has it with this generation or
    /// a higher one. Like a reset, it goes back to the [beginning of transactions](Shard::reader_start).
    pub fn create(
        &mut self,
        name: &SubscriptionName,
        config: GroupConfig,
        start: Offset,
    ) -> Result<(), GroupRefusal> {
        self.create_for(Users::Felix, name, config, start)
    }

    /// Like [`Self::create`], for a group with these users.
    pub fn create_for(
        &mut self,
        users: Users,
        name: &SubscriptionName,
        config: GroupConfig,
        start: Offset,
    ) -> Result<(), GroupRefusal> {
        self.shard.with_groups(self.effects, |groups, context| {
            groups.create(users, name, config, start, self.now, context)
        })
    }

    /// Deletes a group if its generation is at most `up_to`, and returns that generation. Its members are woken.
    pub fn delete(&mut self, name: &SubscriptionName, up_to: Generation) -> Option<Generation> {
        self.shard.with_groups(self.effects, |groups, context| {
            groups.delete(name, up_to, context)
        })
    }

    /// Lets a group without members begin again. `offset` is where `start` lies in this shard, and is not beyond the tail.
    pub fn reset(
        &mut self,
        name: &SubscriptionName,
        start: Start,
        offset: Offset,
    ) -> Result<(), GroupRefusal> {
        self.shard.with_groups(self.effects, |groups, context| {
            groups.reset(name, start, offset, self.now, context)
        })
    }

    /// Makes records of a group due again, without failures. It may be repeated. The caller stores the group before it responds.
    pub fn redrive(
        &mut self,
        name: &SubscriptionName,
        redrive: Redrive<'_>,
    ) -> Result<NotRedriven, GroupRefusal> {
        self.with_group(name, |group, context| group.redrive(redrive, context))
    }

    /// Runs the timers of groups that no member polls, copies failed records out of their plain batches, and deletes idle groups of a
    /// memory stream. The caller does this about once a second.
    pub fn tick(&mut self) {
        self.shard
            .with_groups(self.effects, |groups, context| groups.tick(self.now, context));
    }

    /// The compressed batches that groups keep for only a few failed records. The caller takes them about once a second. It unpacks
    /// and cuts them without the shard's lock, and passes the results to [`Self::keep_failed_records`] before it takes the next ones.
    pub fn take_partly_failed(&mut self) -> Vec<(SubscriptionName, PartlyFailedBatch)> {
        self.shard.control.groups.take_partly_failed()
    }

    /// Lets a group keep failed records instead of their batch. Does nothing if it has dropped that batch meanwhile.
    pub fn keep_failed_records(&mut self, name: &SubscriptionName, failed: FailedRecords) {
        self.shard.control.groups.keep_failed_records(name, failed);
    }

    /// Runs the stall timeout of groups with the policy `block`, and returns those that have lost records by it. The caller does this
    /// with each tick; `limit` is `None` unless publishers wait for memory.
    pub fn drop_stalled_records(&mut self, limit: Option<StallLimit>) -> Vec<SubscriptionName> {
        let stalled = self.shard.with_groups(self.effects, |groups, context| {
            groups.detach_stalled(limit, self.now, context)
        });
        for name in &stalled {
            let attached = self.attach_cursor(name).and_then(|()| {
                self.with_group(name, |group, context| {
                    group.dispatch(context);
                    Ok(())
                })
            });
            // The new cursor takes the place of the former one, so it is within the limit.
            attached.ok();
        }
        stalled
    }

    /// Adds a member to an existing group, or resumes it on a new QUIC stream. The caller has checked the generation; `shards` is the
    /// stream's number of shards.
    ///
    /// On a stream with a log, the caller has to store the group before the first poll. A later leader waits only for the claims of
    /// the members that it knows.
    pub fn join(&mut self, id: ConsumerId, join: &JoinGroup, shards: u32) -> Result<Consumer, GroupRefusal> {
        self.with_group(&join.group, |group, _| group.check_join(join))?;
        self.attach_cursor(&join.group)?;
        let config = self.shard.config;
        self.with_group(&join.group, |group, context| {
            let consumer = group.join(id, join, &config, shards, context);
            group.dispatch(context);
            Ok(consumer)
        })
    }

    /// Lets an ordered group dispatch nothing until [`Self::end_wait_for_ancestors`], and returns the ancestor that it waits for. It has
    /// reached the cuts of those below `from`. In a shard that has a parent, the caller does this between each join and the member's
    /// first frame.
    pub fn wait_for_ancestors(
        &mut self,
        consumer: &Consumer,
        from: ShardId,
    ) -> Result<Option<ShardId>, GroupRefusal> {
        self.with_group(&consumer.group, |group, _| {
            group.session(consumer).wait_for_ancestors(from)
        })
    }

    /// The group's synced position has reached the cut in each ancestor of the shard.
    pub fn end_wait_for_ancestors(&mut self, consumer: &Consumer) -> Result<(), GroupRefusal> {
        self.with_group(&consumer.group, |group, context| {
            group.session(consumer).end_wait_for_ancestors()?;
            group.dispatch(context);
            Ok(())
        })
    }

    /// Returns what the member has to be sent. The frames of the previous poll have to be written by then.
    pub fn poll(
        &mut self,
        consumer: &Consumer,
        progress: MemberProgress,
    ) -> Result<MemberOutput, GroupRefusal> {
        self.with_group(&consumer.group, |group, context| {
            group.session(consumer).poll(progress, context)
        })
    }

    /// Takes the result of the read that [`MemberOutput::read_from`] has asked for. The member polls next.
    pub fn supply(&mut self, consumer: &Consumer, deliveries: Vec<Delivery>) -> Result<(), GroupRefusal> {
        self.with_group(&consumer.group, |group, context| {
            group.session(consumer).supply(deliveries, context)?;
            group.dispatch(context);
            Ok(())
        })
    }

    /// Renews the member's session while one of its frames is still arriving.
    pub fn heartbeat(&mut self, consumer: &Consumer) -> Result<(), GroupRefusal> {
        self.on_frame(consumer, |_, _| Ok(()))
    }

    /// Handles a `member credit` frame.
    pub fn credit(&mut self, consumer: &Consumer, credit: MemberCredit) -> Result<(), GroupRefusal> {
        self.on_frame(consumer, |session, context| session.set_credit(credit, context))
    }

    /// Handles a `settle` frame.
    pub fn settle(&mut self, consumer: &Consumer, settlements: &[Settlement]) -> Result<(), GroupRefusal> {
        let tail = self.shard.tail();
        self.on_frame(consumer, |session, _| session.settle(settlements, tail))
    }

    /// Handles a `reply` frame. If its requester waits for it, that causes an [`Effect::Answer`].
    pub fn reply(&mut self, consumer: &Consumer, reply: Reply) -> Result<(), GroupRefusal> {
        self.on_frame(consumer, |session, context| session.reply(reply, context))
    }

    /// Handles a `fetch isolated` frame.
    pub fn fetch_isolated(&mut self, consumer: &Consumer, fetch: FetchIsolated) -> Result<(), GroupRefusal> {
        self.on_frame(consumer, |session, _| session.request_isolated(fetch))
    }

    /// Handles a `member options` frame.
    pub fn set_options(&mut self, consumer: &Consumer, options: MemberOptions) -> Result<(), GroupRefusal> {
        self.on_frame(consumer, |session, context| session.set_options(options, context))
    }

    /// Handles a `begin job` frame.
    pub fn begin_job(&mut self, consumer: &Consumer, job: BeginJob) -> Result<(), GroupRefusal> {
        self.on_frame(consumer, |session, _| session.begin_job(job))
    }

    /// Handles a `stuck key` frame.
    pub fn set_stuck_key(&mut self, consumer: &Consumer, stuck: StuckKey) -> Result<(), GroupRefusal> {
        self.on_frame(consumer, |session, _| session.set_stuck_key(stuck))
    }

    /// Handles a `leave group` frame. The member polls on until [`MemberOutput::has_left`].
    pub fn leave(&mut self, consumer: &Consumer) -> Result<(), GroupRefusal> {
        self.on_frame(consumer, |session, context| session.leave(context))
    }

    /// The member's QUIC stream has ended, for whatever reason.
    pub fn disconnect(&mut self, consumer: &Consumer) {
        let disconnected = self.with_group(&consumer.group, |group, context| {
            group.disconnect(consumer, context);
            group.dispatch(context);
            Ok(())
        });
        // A deleted group has no members.
        disconnected.ok();
    }

    /// Whether a requester has requests that a responder may still answer.
    pub fn owes_replies(&mut self, requester: &Requester) -> bool {
        self.with_requests(&requester.group, |requests, queue| {
            requests.owes_replies(queue, requester.publisher)
        }) == Some(true)
    }

    /// The requester that waits for this responder's reply to the request at `offset`.
    pub fn requester_of(&mut self, consumer: &Consumer, offset: Offset) -> Option<PublisherId> {
        self.with_requests(&consumer.group, |requests, _| requests.requester_of(offset))?
    }

    /// Whether another requester than that of `offset` has waited for half of its timeout, although it is not paused.
    pub fn are_others_late(&mut self, consumer: &Consumer, offset: Offset) -> bool {
        self.with_requests(&consumer.group, |requests, queue| {
            requests.are_others_late(offset, queue.timer.now())
        }) == Some(true)
    }

    /// Abandons the request at `offset` with the others of its batch, so that their replies are dropped.
    pub fn abandon_request(&mut self, consumer: &Consumer, offset: Offset) -> Result<(), GroupRefusal> {
        self.with_group(&consumer.group, |group, _| {
            group.with_requests(|requests, queue| requests.abandon_batch(queue, offset));
            Ok(())
        })
    }

    /// Stops or resumes the dispatch of a requester's requests. Their timeouts go on.
    pub fn set_requester_paused(&mut self, requester: &Requester, is_paused: bool) {
        let set = self.with_group(&requester.group, |group, context| {
            group.with_requests(|requests, queue| {
                if is_paused {
                    requests.pause(requester.publisher);
                } else {
                    requests.resume(queue, requester.publisher);
                }
            });
            group.dispatch(context);
            Ok(())
        });
        // Without the group there are no requests.
        set.ok();
    }

    /// Abandons the requests of a requester whose QUIC stream has ended.
    pub fn close_requester(&mut self, requester: &Requester) {
        let closed = self.with_group(&requester.group, |group, context| {
            group.with_requests(|requests, queue| requests.close_requester(queue, requester.publisher));
            group.dispatch(context);
            Ok(())
        });
        // Without the group there are no requests.
        closed.ok();
    }

    /// Gives a group of a memory stream its cursor, unless it has one.
    pub(super) fn attach_cursor(&mut self, name: &SubscriptionName) -> Result<(), GroupRefusal> {
        let Some((policy, window, next)) = self.with_group(name, |group, _| Ok(group.missing_cursor()))?
        else {
            return Ok(());
        };
        let attached = self.shard.attach(Attach {
            start: Start::Offset(next),
            incarnation: Incarnation(0),
            policy,
            window,
        });
        let (cursor, _) = attached.map_err(|_| GroupRefusal::TooManyMembers)?;
        self.with_group(name, |group, _| {
            group.attach(cursor);
            Ok(())
        })
    }

    /// `None` unless the shard has the group, and its members are responders.
    fn with_requests<T>(
        &mut self,
        name: &SubscriptionName,
        operation: impl FnOnce(&mut Requests, &mut Queue) -> T,
    ) -> Option<T> {
        self.with_group(name, |group, _| Ok(group.with_requests(operation)))
            .ok()?
    }

    pub(super) fn on_frame<T>(
        &mut self,
        consumer: &Consumer,
        handle: impl FnOnce(&mut Session<'_>, &mut Context<'_>) -> Result<T, GroupRefusal>,
    ) -> Result<T, GroupRefusal> {
        self.with_group(&consumer.group, |group, context| {
            let mut session = group.session(consumer);
            let handled = session.heartbeat().and_then(|()| handle(&mut session, context));
            session.after_frame(context);
            handled
        })
    }

    pub(super) fn with_group<T>(
        &mut self,
        name: &SubscriptionName,
        operation: impl FnOnce(&mut Group, &mut Context<'_>) -> Result<T, GroupRefusal>,
    ) -> Result<T, GroupRefusal> {
        self.shard.with_groups(self.effects, |groups, context| {
            operation(groups.advanced(name, self.now, context)?, context)
        })
    }
}

impl Shard {
    /// The shard's consumer groups.
    pub const fn groups(&self) -> &Groups {
        &self.control.groups
    }

    /// Like [`Self::publish`], for a batch of requests to a memory stream.
    pub fn publish_requests(
        &mut self,
        requester: &Requester,
        batch: IncomingBatch,
        RequestTime { wall, monotonic: now }: RequestTime,
        effects: &mut Vec<Effect>,
    ) -> Publish {
        let checked = self.with_groups(effects, |groups, context| {
            let group = groups.advanced(&requester.group, now, context).ok()?;
            group.with_requests(|requests, queue| requests.check_room(queue))
        });
        if let Err(code) = checked.unwrap_or(Err(ErrorCode::NoResponders)) {
            let unread = UnreadBatch::of(batch.header());
            self.refuse_unread(requester.publisher, unread, code.into(), effects);
            return Publish::Taken;
        }
        let from = self.end();
        let published = self.publish(requester.publisher, batch, wall, effects);
        let range = from..self.end();
        self.with_groups(effects, |groups, context| {
            if let Ok(group) = groups.advanced(&requester.group, now, context)
                && !range.is_empty()
            {
                group.with_requests(|requests, queue| {
                    requests.add(queue, range, requester.publisher, requester.timeout)
                });
            }
        });
        published
    }

    pub(super) fn with_groups<T>(
        &mut self,
        effects: &mut Vec<Effect>,
        operation: impl FnOnce(&mut Groups, &mut Context<'_>) -> T,
    ) -> T {
        let mut context = Context {
            history: &self.history,
            snapshot: self.control.snapshots.at(self.tail()).map(|snapshot| &**snapshot),
            deleted_below: self.deleted().below,
            transactions: &self.control.transactions,
            cursors: &mut self.cursors,
            effects,
            has_unblocked: false,
        };
        let outcome = operation(&mut self.control.groups, &mut context);
        if context.has_unblocked {
            self.wake_publishers(effects);
        }
        outcome
    }
}
