//! The requests that wait for a reply from the group of responders. A request whose requester is gone or has timed out is
//! *abandoned*: it counts as acknowledged, and is not dispatched any more.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::ops::Range;
use core::time::Duration;

use felix_wire::{ErrorCode, GroupKind, Offset, Outcome, Settlement};

use super::group::Group;
use super::member::{Claims, Consumer, Member};
use super::{GroupRefusal, MAX_PENDING_REQUESTS, THROTTLED_LIMIT};
use crate::effect::PublisherId;

/// A batch of requests.
#[derive(Clone, Copy, Debug)]
pub(super) struct Request {
    to: Offset,
    /// `None` once the batch is abandoned. It then stays only until dispatch has skipped it.
    requester: Option<PublisherId>,
    pub(super) expires_at: Duration,
}

/// The batches of requests by their first offset.
#[derive(Clone, Debug, Default)]
pub(super) struct Requests(BTreeMap<Offset, Request>);

impl Requests {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    fn find(&self, offset: Offset) -> Option<&Request> {
        let (_, request) = self.0.range(..=offset).next_back()?;
        (offset < request.to).then_some(request)
    }

    /// When the request at `offset` expires; `None` unless a requester waits for it.
    pub(super) fn expiry_of(&self, offset: Offset) -> Option<Duration> {
        let request = self.find(offset)?;
        request.requester.map(|_| request.expires_at)
    }

    pub(super) fn end_of_abandoned(&self, offset: Offset) -> Option<Offset> {
        let request = self.find(offset)?;
        request.requester.is_none().then_some(request.to)
    }

    pub(super) fn next_expiry(&self) -> Duration {
        let pending = self.0.values().filter(|request| request.requester.is_some());
        pending
            .map(|request| request.expires_at)
            .fold(Duration::MAX, Duration::min)
    }

    /// Drops the batches that overlap `range` and are done.
    pub(super) fn prune(&mut self, range: Range<Offset>, is_done: impl Fn(Range<Offset>) -> bool) {
        let mut below = range.end;
        while let Some((&from, &Request { to, .. })) = self.0.range(..below).next_back()
            && to > range.start
        {
            if is_done(from..to) {
                self.0.remove(&from);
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
        let limit = if self.is_throttled {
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
            expires_at: self.now() + timeout,
        };
        self.timer = self.timer.min(request.expires_at);
        self.requests.0.insert(range.start, request);
    }

    pub(crate) fn close_requester(&mut self, requester: PublisherId) {
        self.abandon_requests(|request| request.requester == Some(requester));
    }

    pub(super) fn abandon_requests(&mut self, applies: impl Fn(&Request) -> bool) {
        let mut abandoned = Vec::new();
        for (&from, request) in &mut self.requests.0 {
            if applies(request) {
                request.requester = None;
            }
            if request.requester.is_none() {
                abandoned.push(from..request.to);
            }
        }
        for range in abandoned {
            // Dispatch skips the rest, and moves the cursor with it. A group without members has neither.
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

    /// Acknowledges a request, and returns the requester that waits for the reply. Only the first reply has one.
    pub(crate) fn reply(
        &mut self,
        consumer: &Consumer,
        offset: Offset,
        tail: Offset,
    ) -> Result<Option<PublisherId>, GroupRefusal> {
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
        self.settle(consumer, &[ack], tail)?;
        Ok(request.filter(|_| is_open).and_then(|request| request.requester))
    }
}
