//! The requests that wait for a reply from the group of responders. A request whose requester is gone or has timed out is
//! *abandoned*: it counts as acknowledged, and is not dispatched any more. One that has waited too long for a responder is *shed*: it
//! counts as acknowledged too, and its requester is told. The requests of a *paused* requester are delayed, and others pass them.

mod load;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::ops::Range;
use core::time::Duration;

use felix_wire::{ErrorCode, Offset, Shed};

use crate::cursor::Delivery;
use crate::effect::{Answer, Effect, PublisherId};
use crate::groups::{
    MAX_PENDING_REQUESTS, MAX_UNACKNOWLEDGED, THROTTLED_LIMIT,
    context::Context,
    ledger::{Ledger, Run, State},
    members::Member,
    queue::Queue,
};
use load::Load;

/// A batch of requests.
#[derive(Clone, Copy, Debug)]
struct Request {
    to: Offset,
    /// `None` once the batch is abandoned. It then stays only until dispatch has skipped it.
    requester: Option<PublisherId>,
    timeout: Duration,
    expires_at: Duration,
}

impl Request {
    /// The state of its records while their requester is paused.
    const fn paused(&self) -> Run {
        Run::NEW.with(State::Delayed(self.expires_at))
    }

    fn waited(&self, now: Duration) -> Duration {
        (now + self.timeout).saturating_sub(self.expires_at)
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Requests {
    /// By their first offset.
    batches: BTreeMap<Offset, Request>,
    paused: BTreeSet<PublisherId>,
    load: Load,
}

impl Requests {
    /// The number of batches.
    pub(super) fn len(&self) -> usize {
        self.batches.len()
    }

    fn find(&self, offset: Offset) -> Option<&Request> {
        let (_, request) = self.batches.range(..=offset).next_back()?;
        (offset < request.to).then_some(request)
    }

    /// When the request at `offset` expires; `None` unless a requester waits for it.
    pub(super) fn expiry_of(&self, offset: Offset) -> Option<Duration> {
        let request = self.find(offset)?;
        request.requester.map(|_| request.expires_at)
    }

    pub(crate) fn is_request(&self, offset: Offset) -> bool {
        self.find(offset).is_some()
    }

    pub(crate) fn requester_of(&self, offset: Offset) -> Option<PublisherId> {
        self.find(offset)?.requester
    }

    /// Fails unless the group can take another batch of requests.
    pub(crate) fn check_room(&self, queue: &Queue) -> Result<(), ErrorCode> {
        if !queue.members.any(Member::is_present) {
            return Err(ErrorCode::NoResponders);
        }
        let limit = if queue.limits.is_throttled() {
            THROTTLED_LIMIT
        } else {
            MAX_PENDING_REQUESTS
        };
        if self.len() >= limit {
            return Err(ErrorCode::Overloaded);
        }
        Ok(())
    }

    /// Marks records that the shard has just appended as requests.
    pub(crate) fn add(
        &mut self,
        queue: &mut Queue,
        range: Range<Offset>,
        requester: PublisherId,
        timeout: Duration,
    ) {
        let request = Request {
            to: range.end,
            requester: Some(requester),
            timeout,
            expires_at: queue.timer.now() + timeout,
        };
        queue.timer.end_by(request.expires_at);
        self.batches.insert(range.start, request);
    }

    pub(super) fn dispatch(&mut self, queue: &mut Queue, context: &mut Context<'_>) {
        let stable = context.stable_offset();
        if queue.next_available(stable).is_none() || queue.members.await_claims() {
            return;
        }
        let share = queue.even_share(stable);
        while let Some((range, run)) = queue.next_available(stable) {
            if self.skip(queue, range.clone(), context) || self.shed(queue, range.clone(), run, context) {
                continue;
            }
            let is_new = range.start >= queue.ledger.next();
            let most = share.min(queue.capacity());
            if most == 0 || (is_new && !queue.takes_new_records()) {
                return;
            }
            let Some(id) = queue.next_member(run, |_, _| true) else {
                return;
            };
            let given = match queue.fetch(range.start, context) {
                None => return queue.request_read(range.start, context),
                Some(Delivery::Gap(gap)) => queue.members.give_gap(id, range, gap),
                Some(Delivery::Batch { to, batch, .. }) => {
                    let range = range.start..range.end.min(to).min(range.start.plus(most));
                    if self.delay_if_paused(queue, range.clone(), run) {
                        continue;
                    }
                    let expires_at = self.expiry_of(range.start);
                    let given = queue.give_records(id, range, run, batch, expires_at);
                    given.inspect(|given| self.time_dispatch(given.clone(), queue.timer.now()))
                }
            };
            if let Some(given) = given {
                queue.hold(id, given, run, context);
            }
        }
    }

    /// Notes the dispatch of records of one batch, if they are requests.
    fn time_dispatch(&mut self, range: Range<Offset>, now: Duration) {
        if let Some(&Request { timeout, .. }) = self.find(range.start) {
            self.load.on_dispatch(range, timeout, now);
        }
    }

    /// A reply has come, in time or not.
    pub(crate) fn time_reply(&mut self, offset: Offset, now: Duration) {
        self.load.on_reply(offset, now);
    }

    pub(super) const fn note_backlog(&mut self, backlog: u32) {
        self.load.on_backlog(backlog);
    }

    /// Acknowledges the start of `range` if no responder has to see it: a control batch, or requests that nobody waits for.
    pub(super) fn skip(
        &mut self,
        queue: &mut Queue,
        range: Range<Offset>,
        context: &mut Context<'_>,
    ) -> bool {
        if queue.header.has_log() {
            return queue.skip_empty_offsets(range, context);
        }
        let Some(abandoned) = self
            .find(range.start)
            .filter(|request| request.requester.is_none())
        else {
            return false;
        };
        let skipped = range.start..abandoned.to.min(range.end);
        queue.skip(skipped.clone(), context);
        self.prune(skipped, &queue.ledger);
        true
    }

    /// Sheds the requests at the start of `range` if they are late. Returns whether it did.
    fn shed(&mut self, queue: &mut Queue, range: Range<Offset>, run: Run, context: &mut Context<'_>) -> bool {
        // After a failure or a loss, the request may have been carried out.
        if run != Run::NEW {
            return false;
        }
        let request = self.find(range.start);
        let is_wanted = || queue.members.any(Member::has_capacity);
        let late = request.filter(|request| self.is_late(request, queue.timer.now(), is_wanted));
        let Some(&Request {
            to,
            requester: Some(requester),
            ..
        }) = late
        else {
            return false;
        };
        let from = range.start;
        let to = to.min(range.end);
        let answer = Answer::Shed(Shed { from, to });
        context.effects.push(Effect::Answer { requester, answer });
        self.load.on_late();
        queue.skip(from..to, context);
        self.prune(from..to, &queue.ledger);
        true
    }

    /// Whether a request that no responder has is to be shed. `is_wanted` says whether one could take it now.
    fn is_late(&self, request: &Request, now: Duration, is_wanted: impl FnOnce() -> bool) -> bool {
        let longest = |request: &Request| self.load.longest_wait(request.timeout);
        if request.waited(now) > longest(request) {
            return self.load.is_overloaded() || is_wanted();
        }
        // Under overload, newer requests go first. That leaves time to spare for the reply, and the surplus fails early.
        let is_old = |request: &Request| request.waited(now) > longest(request) / 2;
        let has_newer = || {
            self.batches
                .last_key_value()
                .is_some_and(|(_, newest)| !is_old(newest))
        };
        self.load.is_overloaded() && is_old(request) && has_newer()
    }

    pub(super) fn acknowledge(&mut self, queue: &mut Queue, range: Range<Offset>) {
        queue.acknowledge(range.clone());
        self.prune(range, &queue.ledger);
    }

    /// Drops the batches that overlap `range` and are done.
    fn prune(&mut self, range: Range<Offset>, ledger: &Ledger) {
        let mut below = range.end;
        while let Some((&from, &Request { to, .. })) = self.batches.range(..below).next_back()
            && to > range.start
        {
            if ledger.is_done(from..to) {
                self.batches.remove(&from);
            }
            below = from;
        }
    }

    /// Whether a requester has requests that a responder may still answer.
    pub(crate) fn owes_replies(&self, queue: &Queue, requester: PublisherId) -> bool {
        let mut requests = self.batches.values();
        queue.members.any(Member::is_present) && requests.any(|request| request.requester == Some(requester))
    }

    /// See [`GroupAccess::are_others_late`](crate::GroupAccess::are_others_late).
    pub(crate) fn are_others_late(&self, offset: Offset, now: Duration) -> bool {
        let own = self.requester_of(offset);
        let is_other = |id| Some(id) != own && !self.paused.contains(&id);
        let is_late = |request: &Request| {
            request.requester.is_some_and(is_other) && request.waited(now) > request.timeout / 2
        };
        self.batches.values().any(is_late)
    }

    pub(crate) fn pause(&mut self, requester: PublisherId) {
        self.paused.insert(requester);
    }

    pub(crate) fn resume(&mut self, queue: &mut Queue, requester: PublisherId) {
        self.paused.remove(&requester);
        for (&from, request) in self.batches.range(..queue.ledger.next()) {
            if request.requester == Some(requester) {
                queue.ledger.resume(from..request.to, request.paused());
            }
        }
    }

    /// Delays records of one batch if they are requests of a paused requester. Returns whether it did.
    fn delay_if_paused(&self, queue: &mut Queue, range: Range<Offset>, run: Run) -> bool {
        if self.paused.is_empty() || run != Run::NEW {
            return false;
        }
        // Delayed records count as in progress, and must leave room for the requests of others.
        let in_progress = queue.runs().records_in_progress() + range.start.distance_to(range.end);
        if in_progress > MAX_UNACKNOWLEDGED / 2 || queue.limits.is_throttled() {
            return false;
        }
        let is_paused = |request: &&Request| request.requester.is_some_and(|id| self.paused.contains(&id));
        let Some(request) = self.find(range.start).filter(is_paused) else {
            return false;
        };
        queue.ledger.hold(range, request.paused());
        true
    }

    /// Abandons the request at `offset` with the others of its batch.
    pub(crate) fn abandon_batch(&mut self, queue: &mut Queue, offset: Offset) {
        if let Some(&Request { to, .. }) = self.find(offset) {
            self.abandon(queue, |request| request.to == to);
        }
    }

    /// Abandons the requests of a requester whose QUIC stream has ended.
    pub(crate) fn close_requester(&mut self, queue: &mut Queue, requester: PublisherId) {
        self.paused.remove(&requester);
        self.abandon(queue, |request| request.requester == Some(requester));
    }

    /// Abandons the requests that have expired. Returns when the next one does.
    pub(super) fn expire(&mut self, queue: &mut Queue) -> Duration {
        let now = queue.timer.now();
        self.abandon(queue, |request| request.expires_at <= now);
        let pending = self
            .batches
            .values()
            .filter(|request| request.requester.is_some());
        pending
            .map(|request| request.expires_at)
            .fold(Duration::MAX, Duration::min)
    }

    fn abandon(&mut self, queue: &mut Queue, applies: impl Fn(&Request) -> bool) {
        let mut abandoned = Vec::new();
        for (&from, request) in &mut self.batches {
            if applies(request) {
                if request.expires_at <= queue.timer.now() && request.to > queue.ledger.next() {
                    self.load.on_late();
                }
                request.requester = None;
            }
            if request.requester.is_none() {
                abandoned.push(from..request.to);
            }
        }
        for range in abandoned {
            // Dispatch skips the requests from `next` on, and moves the cursor past them. A group without members neither dispatches
            // nor has a cursor, so they are acknowledged here.
            let next = queue.ledger.next();
            let is_next = !queue.records.is_attached() && range.start <= next;
            let end = if is_next { range.end } else { range.end.min(next) };
            if range.start < end {
                self.acknowledge(queue, range.start..end);
            }
        }
    }
}
