//! The requests that wait for a reply from the group of responders. A request whose requester is gone or has timed out is
//! *abandoned*: it counts as acknowledged, and is not dispatched any more. One that has waited too long for a responder is *shed*: it
//! counts as acknowledged too, and its requester is told. The requests of a *paused* requester are delayed, and others pass them.

pub(crate) mod load;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::ops::Range;
use core::time::Duration;

use felix_wire::{ErrorCode, GroupKind, Offset, Outcome, Reply, Settlement, Shed};

use crate::effect::{Answer, Effect, PublisherId};
use crate::groups::group::{Context, Group};
use crate::groups::kind::requests::load::Load;
use crate::groups::ledger::runs::{Run, State};
use crate::groups::members::member::{Claims, Consumer, Member};
use crate::groups::{GroupRefusal, MAX_PENDING_REQUESTS, MAX_UNACKNOWLEDGED, THROTTLED_LIMIT};

/// A batch of requests.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Request {
    to: Offset,
    /// `None` once the batch is abandoned. It then stays only until dispatch has skipped it.
    requester: Option<PublisherId>,
    timeout: Duration,
    pub(crate) expires_at: Duration,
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
    pub(crate) load: Load,
}

impl Requests {
    pub(crate) fn len(&self) -> usize {
        self.batches.len()
    }

    fn find(&self, offset: Offset) -> Option<&Request> {
        let (_, request) = self.batches.range(..=offset).next_back()?;
        (offset < request.to).then_some(request)
    }

    /// When the request at `offset` expires; `None` unless a requester waits for it.
    pub(crate) fn expiry_of(&self, offset: Offset) -> Option<Duration> {
        let request = self.find(offset)?;
        request.requester.map(|_| request.expires_at)
    }

    pub(crate) fn end_of_abandoned(&self, offset: Offset) -> Option<Offset> {
        let request = self.find(offset)?;
        request.requester.is_none().then_some(request.to)
    }

    pub(crate) fn next_expiry(&self) -> Duration {
        let pending = self
            .batches
            .values()
            .filter(|request| request.requester.is_some());
        pending
            .map(|request| request.expires_at)
            .fold(Duration::MAX, Duration::min)
    }

    /// Whether a request that no responder has is to be shed. `is_wanted` says whether one could take it now.
    fn is_late(&self, request: &Request, now: Duration, is_wanted: impl FnOnce() -> bool) -> bool {
        let longest = |request: &Request| self.load.longest_wait(request.timeout);
        if request.waited(now) > longest(request) {
            return self.load.is_overloaded || is_wanted();
        }
        // Under overload, newer requests go first. That leaves time to spare for the reply, and the surplus fails early.
        let is_old = |request: &Request| request.waited(now) > longest(request) / 2;
        let has_newer = || {
            self.batches
                .last_key_value()
                .is_some_and(|(_, newest)| !is_old(newest))
        };
        self.load.is_overloaded && is_old(request) && has_newer()
    }

    /// Drops the batches that overlap `range` and are done.
    pub(crate) fn prune(&mut self, range: Range<Offset>, is_done: impl Fn(Range<Offset>) -> bool) {
        let mut below = range.end;
        while let Some((&from, &Request { to, .. })) = self.batches.range(..below).next_back()
            && to > range.start
        {
            if is_done(from..to) {
                self.batches.remove(&from);
            }
            below = from;
        }
    }
}

impl Group {
    /// Fails unless the group can take another batch of requests.
    pub(crate) fn check_request(&self) -> Result<(), ErrorCode> {
        if self.config.kind != GroupKind::Responders || !self.members.values().any(Member::is_present) {
            return Err(ErrorCode::NoResponders);
        }
        let limit = if self.is_throttled() {
            THROTTLED_LIMIT
        } else {
            MAX_PENDING_REQUESTS
        };
        if self.requests.len() >= limit {
            return Err(ErrorCode::Overloaded);
        }
        Ok(())
    }

    /// Marks records that the shard has just appended as requests.
    pub(crate) fn add_requests(&mut self, range: Range<Offset>, requester: PublisherId, timeout: Duration) {
        let request = Request {
            to: range.end,
            requester: Some(requester),
            timeout,
            expires_at: self.now() + timeout,
        };
        self.timer = self.timer.min(request.expires_at);
        self.requests.batches.insert(range.start, request);
    }

    /// Notes the dispatch of records of one batch, if they are requests.
    pub(crate) fn time_requests(&mut self, range: Range<Offset>) {
        if let Some(&Request { timeout, .. }) = self.requests.find(range.start) {
            let now = self.now();
            self.requests.load.on_dispatch(range, timeout, now);
        }
    }

    /// Sheds the requests at the start of `range` if they are late. Returns whether it did.
    pub(crate) fn shed(&mut self, range: Range<Offset>, run: Run, context: &mut Context<'_>) -> bool {
        // After a failure or a loss, the request may have been carried out.
        if run != Run::NEW {
            return false;
        }
        let request = self.requests.find(range.start);
        let is_wanted = || self.members.values().any(Member::has_capacity);
        let late = request.filter(|request| self.requests.is_late(request, self.now(), is_wanted));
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
        self.requests.load.is_overloaded = true;
        self.records.skip_to(to, context);
        self.acknowledge(from..to);
        true
    }

    /// Whether a requester has requests that a responder may still answer.
    pub(crate) fn owes_replies(&self, requester: PublisherId) -> bool {
        let mut requests = self.requests.batches.values();
        self.members.values().any(Member::is_present)
            && requests.any(|request| request.requester == Some(requester))
    }

    pub(crate) fn requester_of(&self, offset: Offset) -> Option<PublisherId> {
        self.requests.find(offset)?.requester
    }

    pub(crate) fn are_others_late(&self, offset: Offset) -> bool {
        let own = self.requester_of(offset);
        let is_other = |id| Some(id) != own && !self.requests.paused.contains(&id);
        let is_late = |request: &Request| {
            request.requester.is_some_and(is_other) && request.waited(self.now()) > request.timeout / 2
        };
        self.requests.batches.values().any(is_late)
    }

    pub(crate) fn abandon_request(&mut self, offset: Offset) {
        if let Some(&Request { to, .. }) = self.requests.find(offset) {
            self.abandon_requests(|request| request.to == to);
        }
    }

    pub(crate) fn pause_requester(&mut self, requester: PublisherId) {
        self.requests.paused.insert(requester);
    }

    pub(crate) fn resume_requester(&mut self, requester: PublisherId) {
        self.requests.paused.remove(&requester);
        for (&from, request) in self.requests.batches.range(..self.next) {
            if request.requester == Some(requester) {
                let resume = |run| Some(if run == request.paused() { Run::NEW } else { run });
                self.runs.update(from..request.to, resume);
            }
        }
    }

    /// Delays records of one batch if they are requests of a paused requester. Returns whether it did.
    pub(crate) fn delay_if_paused(&mut self, range: Range<Offset>, run: Run) -> bool {
        if self.requests.paused.is_empty() || run != Run::NEW {
            return false;
        }
        // Delayed records count as in progress, and must leave room for the requests of others.
        let in_progress = self.runs.records_in_progress() + range.start.distance_to(range.end);
        if in_progress > MAX_UNACKNOWLEDGED / 2 || self.is_throttled() {
            return false;
        }
        let is_paused = |request: &&Request| {
            request
                .requester
                .is_some_and(|id| self.requests.paused.contains(&id))
        };
        let Some(request) = self.requests.find(range.start).filter(is_paused) else {
            return false;
        };
        self.hold(range, request.paused());
        true
    }

    pub(crate) fn close_requester(&mut self, requester: PublisherId) {
        self.requests.paused.remove(&requester);
        self.abandon_requests(|request| request.requester == Some(requester));
    }

    pub(crate) fn abandon_requests(&mut self, applies: impl Fn(&Request) -> bool) {
        let mut abandoned = Vec::new();
        let now = self.now();
        for (&from, request) in &mut self.requests.batches {
            if applies(request) {
                self.requests.load.is_overloaded |= request.expires_at <= now && request.to > self.next;
                request.requester = None;
            }
            if request.requester.is_none() {
                abandoned.push(from..request.to);
            }
        }
        for range in abandoned {
            // Dispatch skips the requests from `next` on, and moves the cursor past them. A group without members neither dispatches
            // nor has a cursor, so they are acknowledged here.
            let is_next = !self.records.is_attached() && range.start <= self.next;
            let end = if is_next {
                range.end
            } else {
                range.end.min(self.next)
            };
            if range.start < end {
                self.acknowledge(range.start..end);
            }
        }
    }

    /// Acknowledges a request, and passes the reply on if its requester waits for it.
    pub(crate) fn reply(
        &mut self,
        consumer: &Consumer,
        reply: Reply,
        context: &mut Context<'_>,
    ) -> Result<(), GroupRefusal> {
        let offset = reply.offset;
        let now = self.now();
        let is_stale = self.connection(consumer)?.claims == Some(Claims::Stale);
        let is_open = !is_stale && self.runs.within(offset..offset.plus(1)).next().is_some();
        let request = self.requests.find(offset).copied();
        if self.config.kind != GroupKind::Responders || (is_open && request.is_none()) {
            return Err(GroupRefusal::NotARequest(offset));
        }
        let ack = Settlement {
            outcome: Outcome::Ack,
            from: offset,
            count: 1,
            delay_ms: None,
        };
        self.settle(consumer, &[ack], context.tail())?;
        self.requests.load.on_reply(offset, now);
        if is_open && let Some(requester) = request.and_then(|request| request.requester) {
            let answer = Answer::Reply(reply);
            context.effects.push(Effect::Answer { requester, answer });
        }
        Ok(())
    }
}
