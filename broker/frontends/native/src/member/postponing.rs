//! Decides when a member may postpone jobs. A member does not wait for the broker when it settles one, so it is told beforehand.

use std::time::Duration;

use felix_broker_service::{BrokerContext, groups::GroupMember};
use felix_wire::{Frame, GroupKind};

/// While an upgrade is unfinished, the gate is asked at this interval.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The frames `may postpone` and `postponed limit` of one QUIC stream.
pub(super) struct Announcement {
    /// `None` once the first `may postpone` was sent, and in a group that cannot postpone.
    next_check: Option<Duration>,
    /// Whether the member was last told of the limit. `None` until it may postpone at all.
    is_at_limit: Option<bool>,
}

impl Announcement {
    pub(super) fn new(kind: GroupKind) -> Self {
        Self {
            next_check: (kind == GroupKind::Shared).then_some(Duration::ZERO),
            is_at_limit: None,
        }
    }

    /// Returns true once, when the first `may postpone` has to be sent.
    pub(super) fn take_if_due(&mut self, context: &BrokerContext, member: &GroupMember<'_>) -> bool {
        if self.next_check.is_none_or(|time| context.session_time() < time) {
            return false;
        }
        let is_allowed = member.may_postpone();
        self.next_check = (!is_allowed).then(|| context.session_time() + CHECK_INTERVAL);
        self.is_at_limit = is_allowed.then_some(false);
        is_allowed
    }

    /// The frame that tells the member that its group has reached the limit of postponed records, or is below it again.
    pub(super) fn take_change(&mut self, is_at_limit: bool) -> Option<Frame> {
        let told = self.is_at_limit.as_mut().filter(|told| **told != is_at_limit)?;
        *told = is_at_limit;
        Some(if is_at_limit {
            Frame::PostponedLimit
        } else {
            Frame::MayPostpone
        })
    }
}
