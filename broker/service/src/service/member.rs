//! A member of a consumer group on one shard. Its front end passes on what the worker says, and writes what a poll returns.

use std::{
    collections::VecDeque,
    mem,
    sync::{Arc, Weak},
    time::Duration,
};

use felix_core::{MemberOutput, Repair};
use felix_log::Read;
use felix_wire::{
    ErrorCode, Frame, Gap, GapReason, Generation, GroupSettings, JoinGroup, Offset, Reject, ShardId,
};
use futures::{
    FutureExt,
    future::{BoxFuture, join_all},
};
use parking_lot::Mutex;
use tokio::{
    sync::{futures::Notified, oneshot::error::TryRecvError},
    time::timeout,
};

use crate::{
    auth::session::Session,
    base::{metrics::LaneCounters, request_error::RequestError},
    context::BrokerContext,
    service::{
        dead_letters::{PendingLetter, last_error, order, repair},
        local_shard::LocalShard,
        member_settings::{held_for_member, settings_for_members, update_backoff},
    },
    shards::{
        dead_letter_queue::ShardJob,
        shard::{GroupError, Membership, ShardHandle},
        streams::Stream,
    },
    subscriptions::{groups, groups::ancestors::AncestorWait},
};

/// For how long a member that leaves waits for its dead letters. They are written after that too.
const LETTERS_TIMEOUT: Duration = Duration::from_secs(10);

/// The reason for a job that has had all its attempts, if neither its member nor its shard knows one.
const UNREPORTED: &str = "the last attempt left no reason: its member may have crashed";

/// Takes and settles the jobs of one group in one shard. Dropping it disconnects the member.
pub struct GroupMember<'a> {
    context: &'a BrokerContext,
    session: Arc<Session>,
    membership: Membership<'a>,
    shard: &'a Arc<ShardHandle>,
    request: &'a JoinGroup,
    /// A member keeps only its own shard in memory, not all shards of a deleted stream.
    stream: Weak<Stream>,
    counters: Arc<LaneCounters>,
    awaited_ancestor: Mutex<Option<ShardId>>,
    /// The dead letters of the jobs that it has rejected, oldest first.
    letters: Mutex<VecDeque<PendingLetter>>,
}

impl<'a> GroupMember<'a> {
    /// Joins the group, and creates it in this shard if necessary. Returns once that is stored.
    pub async fn join(
        context: &'a BrokerContext,
        session: &Arc<Session>,
        stream: &Arc<Stream>,
        LocalShard(shard): &'a LocalShard,
        request: &'a JoinGroup,
        lane: u8,
    ) -> Result<Self, RequestError> {
        Ok(Self {
            context,
            session: Arc::clone(session),
            membership: groups::join(context, stream, shard, request).await?,
            shard,
            request,
            stream: Arc::downgrade(stream),
            counters: stream.counters().of_lane(lane),
            awaited_ancestor: Mutex::default(),
            letters: Mutex::default(),
        })
    }

    /// Has to be called before the first credit. In an added shard, an ordered group gets no jobs until the returned future has seen it
    /// finish the shard's ancestors.
    pub fn wait_for_ancestors(
        &self,
        stream: &Arc<Stream>,
    ) -> Result<Option<BoxFuture<'_, Result<(), RequestError>>>, RequestError> {
        let wait = AncestorWait::begin(
            self.context,
            stream,
            self.request.subscribe.shard,
            &self.membership,
            &self.awaited_ancestor,
        )?;
        Ok(wait.map(|wait| wait.run().boxed()))
    }

    /// The shard that [`Self::wait_for_ancestors`] waits for now. A change wakes the member.
    pub fn awaited_ancestor(&self) -> Option<ShardId> {
        *self.awaited_ancestor.lock()
    }

    /// Tells its group from a former one of the same name.
    pub const fn generation(&self) -> Generation {
        self.membership.consumer.generation
    }

    /// The settings of its group, if the catalogue has changed since the `told` ones. The group follows them from then on.
    pub fn changed_settings(
        &self,
        told: Option<&GroupSettings>,
    ) -> Result<Option<GroupSettings>, RequestError> {
        if told.is_some_and(|told| told.version == self.context.catalogue.current().version()) {
            return Ok(None);
        }
        let stream = &self.request.subscribe.stream;
        update_backoff(self.context, stream, self.membership.view())?;
        Ok(Some(settings_for_members(
            self.context,
            &self.session,
            stream,
            &self.request.group,
        )))
    }

    /// Whether the shard keeps its records through a restart.
    pub fn has_log(&self) -> bool {
        self.membership.shard.disk_log().is_some()
    }

    /// The age at which retention removes a job that the group has yet to finish.
    pub fn job_retention(&self) -> Option<Duration> {
        self.stream.upgrade()?.unfinished_job_retention()
    }

    /// The next jobs, gaps and statuses. `sent_bytes` counts all batches so far that have used up credit.
    pub fn poll(&self, sent_bytes: u64) -> Result<MemberOutput, RequestError> {
        Ok(self.membership.poll(sent_bytes)?)
    }

    /// Completes when a poll may have a new result.
    pub fn woken(&self) -> Notified<'_> {
        self.membership.woken.notified()
    }

    /// Reads the log where a poll has asked for that. Returns false if nothing can be read yet.
    pub async fn read_log(&self, from: Offset) -> Result<bool, RequestError> {
        // Boxed, so that the tasks of members which never read the disk stay small.
        Box::pin(groups::read_log(
            self.context,
            self.membership.view(),
            &self.request.subscribe,
            from,
        ))
        .await
    }

    /// Applies what the member has sent: outcomes of jobs, credit, a reply, and so on. Any other frame breaks the protocol.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "every other frame is equally out of place"
    )]
    pub fn apply(&self, frame: Frame) -> Result<(), RequestError> {
        let member = &self.membership;
        Ok(match frame {
            Frame::Settle(settle) => member.apply(|groups, own| groups.settle(own, &settle.settlements)),
            Frame::MemberCredit(credit) => member.apply(|groups, own| groups.credit(own, credit)),
            Frame::Reply(reply) => member.apply(|groups, own| groups.reply(own, reply)),
            Frame::FetchIsolated(fetch) => member.apply(|groups, own| groups.fetch_isolated(own, fetch)),
            Frame::MemberOptions(options) => member.apply(|groups, own| groups.set_options(own, options)),
            Frame::BeginJob(job) => member.apply(|groups, own| groups.begin_job(own, job)),
            Frame::StuckKey(stuck) => member.apply(|groups, own| groups.set_stuck_key(own, stuck)),
            Frame::Failure(failure) => member.apply(|groups, own| {
                groups.note_failure(own, failure.offset, &failure.reason);
                Ok(())
            }),
            Frame::Reject(reject) => return self.reject(reject),
            other => {
                let message = format!("a {:?} frame has no place on a member's stream", other.kind());
                return Err(RequestError::new(ErrorCode::ProtocolViolation, message));
            }
        }?)
    }

    fn reject(&self, mut reject: Reject) -> Result<(), RequestError> {
        let offset = reject.offset;
        if reject.reason.is_empty() {
            let known = last_error(self.shard, &self.request.group, offset);
            reject.reason = known.unwrap_or_else(|| UNREPORTED.to_owned());
        }
        let found = self.membership.apply(|groups, own| {
            groups.note_failure(own, offset, &reject.reason);
            groups.reject(own, offset)
        });
        let Some(found) = found? else {
            return Ok(());
        };
        let JoinGroup { group, subscribe, .. } = self.request;
        let job = ShardJob {
            stream: self.stream.upgrade().ok_or(GroupError::StreamEnded)?,
            shard_id: subscribe.shard,
            shard: Arc::clone(self.shard),
            group: group.clone(),
            found,
        };
        let held = held_for_member(self.context, &self.session, &subscribe.stream, group);
        let Some(target) = held.dead_letters else {
            // The member has counted on a stream that the group no longer has.
            return repair(self.context, &job, Repair::RetryAfterBackoff).map(drop);
        };
        if let Some(pending) = order(self.context, job, target, reject, true) {
            let mut letters = self.letters.lock();
            let is_done = |letter: &mut PendingLetter| letter.try_recv() != Err(TryRecvError::Empty);
            while letters.pop_front_if(is_done).is_some() {}
            letters.push_back(pending);
        }
        Ok(())
    }

    /// Waits for the dead letters of the jobs that it has rejected, so that a program finds them once it has closed its member.
    pub async fn until_letters_are_written(&self) {
        let letters = mem::take(&mut *self.letters.lock());
        timeout(LETTERS_TIMEOUT, join_all(letters)).await.ok();
    }

    /// Renews the member's session.
    pub fn heartbeat(&self) -> Result<(), RequestError> {
        Ok(self.membership.apply(|groups, own| groups.heartbeat(own))?)
    }

    /// Leaves the group, and waits until that is stored. A further poll returns the last status.
    pub async fn leave(&self) -> Result<(), RequestError> {
        self.membership.apply(|groups, own| groups.leave(own))?;
        Ok(self
            .membership
            .shard
            .store_groups(self.context.clock.now())
            .await?)
    }

    /// Whether the requester has no room yet for the reply to the request at `offset`.
    pub fn reply_has_to_wait(&self, offset: Offset) -> Result<bool, RequestError> {
        Ok(self.membership.reply_has_to_wait(offset)?)
    }

    /// See [`felix_core::GroupAccess::are_others_late`].
    pub fn are_others_late(&self, offset: Offset) -> Result<bool, RequestError> {
        Ok(self
            .membership
            .apply(|groups, own| Ok(groups.are_others_late(own, offset)))?)
    }

    /// Gives up the request at `offset`, which then times out.
    pub fn abandon_request(&self, offset: Offset) -> Result<(), RequestError> {
        Ok(self
            .membership
            .apply(|groups, own| groups.abandon_request(own, offset))?)
    }

    /// Counts those gaps of a poll that stand for deleted records. The reads of the log have counted the others.
    pub fn count_gaps(&self, gaps: &[Gap]) {
        for &gap in gaps {
            let deleted_below = self.membership.shard.deleted().below;
            if gap.reason == GapReason::NotKept && gap.to.is_some_and(|to| to <= deleted_below) {
                self.context.metrics.log.observe_read(&Read::Gap(gap));
            }
        }
    }

    /// Counts jobs that were written. Their age says nothing about the broker's latency, because they may have waited for credit.
    pub fn count_delivered(&self, records: u64, bytes: u64) {
        self.context.count_delivered(&self.counters, records, bytes, None);
    }
}
