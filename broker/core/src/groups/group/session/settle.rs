//! Applies what a member says about its records: acks, nacks, postponements, releases and claims, and its confirmations of gaps.

use alloc::vec::Vec;
use core::{ops::Range, time::Duration};
use felix_wire::{MemberId, Offset, Outcome, Settlement, backoff_after};

use crate::groups::{
    GroupRefusal, MAX_UNACKNOWLEDGED, THROTTLED_LIMIT,
    group::Group,
    kind::shared::MAX_RANGES,
    ledger::runs::{Hold, Run, State},
    members::member::{Claims, Consumer, Member},
    members::unconfirmed_gap::FormerIncarnationGap,
};

/// After a failover, the offsets since the stored state are unacknowledged too, and settlements split them. At this number of runs,
/// those for records that the member does not hold are ignored, which only repeats records.
const MAX_RUNS: usize = 4 * MAX_UNACKNOWLEDGED as usize;
/// Claims are ignored beyond this number of records in progress. The former leader has allowed only half as many.
const MAX_CLAIMED: u64 = 2 * MAX_UNACKNOWLEDGED;

/// Counts a failure. The records become ready after `delay`, or else after the backoff.
pub(crate) fn fail(run: Run, delay: Option<Duration>, now: Duration) -> Run {
    let delay = delay.unwrap_or_else(|| backoff_after(run.attempt()));
    Run {
        state: if delay.is_zero() {
            State::Ready
        } else {
            State::Delayed(now + delay)
        },
        failures: run.failures.saturating_add(1),
        ..run
    }
}

fn delay(settlement: &Settlement) -> Option<Duration> {
    let millis = settlement.delay_ms?;
    Some(Duration::from_millis(millis.into()))
}

impl Group {
    /// Applies one settle frame, up to the first settlement that is refused.
    pub(crate) fn settle(
        &mut self,
        consumer: &Consumer,
        settlements: &[Settlement],
        tail: Offset,
    ) -> Result<(), GroupRefusal> {
        let claims = self.connection(consumer)?.claims;
        let claimable = (claims == Some(Claims::Valid)).then_some(tail);
        for settlement in settlements {
            if settlement.outcome == Outcome::ConfirmGaps {
                self.confirm_gaps(consumer, settlement.range().end.0)?;
            } else if claims != Some(Claims::Stale) {
                self.settle_one(consumer.member, settlement, claimable)?;
                let delay = delay(settlement).unwrap_or_default();
                if settlement.outcome == Outcome::Postpone && self.defers(delay) {
                    let until = self.now() + delay;
                    self.connection(consumer)?.withhold_confirmation(until);
                }
            }
        }
        self.connection(consumer)?.settles += 1;
        Ok(())
    }

    /// The member's program has got the first `count` gaps of its QUIC stream. They are kept as one, so only all of them count.
    pub(crate) fn confirm_gaps(&mut self, consumer: &Consumer, count: u64) -> Result<(), GroupRefusal> {
        let connection = self.connection(consumer)?;
        if count == connection.gaps_sent {
            let was_unconfirmed = connection.unconfirmed_gap.take().is_some();
            self.storage.is_due |= was_unconfirmed;
            self.former_gap
                .take_if(|gap| *gap == FormerIncarnationGap::SentTo(consumer.id));
        }
        Ok(())
    }

    /// While the member resumes, it may name any offset below `claimable`, because a new leader does not know what was dispatched.
    fn settle_one(
        &mut self,
        member: MemberId,
        settlement: &Settlement,
        claimable: Option<Offset>,
    ) -> Result<(), GroupRefusal> {
        let mut range = settlement.range();
        let end = claimable.unwrap_or(self.next);
        if range.end > end.max(self.former_next) {
            return Err(GroupRefusal::NotDelivered(range.start.max(end)));
        }
        // An ordered group delivers the records from `next` on again, so their late settlements do not count.
        range.end = range.end.min(end);
        if range.is_empty() {
            return Ok(());
        }
        let is_own = |(_, run): (Range<Offset>, Run)| run.hold_of(member).is_some();
        // With key order, no ack may count without the earlier ones.
        let max_runs = if self.is_throttled() && !self.is_ordered() {
            THROTTLED_LIMIT
        } else {
            MAX_RUNS
        };
        // Postponed records have a limit of their own.
        let postpones_claims = settlement.outcome == Outcome::Postpone
            && claimable.is_some()
            && self.may_postpone_claims(settlement.count.into());
        if self.runs.active_runs() >= max_runs
            && !postpones_claims
            && !self.runs.within(range.clone()).any(is_own)
        {
            return Ok(());
        }
        // Each claim may split a range, beyond the usual number of those.
        if postpones_claims || (claimable.is_some() && self.schedule.len() < MAX_RANGES + max_runs) {
            self.unschedule_claims(range.clone());
        }
        if range.end > self.next {
            self.runs.insert(self.next..range.end, Run::NEW);
            self.next = range.end;
            self.search.forget_checks();
        }
        let unacknowledged = self.runs.records();
        // A member with key order keeps the records that it has been sent.
        let kept_to = self.sent_to(member).clamp(range.start, range.end);
        match settlement.outcome {
            Outcome::Ack if self.is_superseded(member) => {
                let own = self.runs.within(range).filter(|part| is_own(part.clone()));
                for (range, _) in Vec::from_iter(own) {
                    self.acknowledge(range);
                }
            }
            Outcome::Ack if self.runs.has_redriven() => {
                self.acknowledge_around_redriven(range, claimable.is_none().then_some(member));
            }
            Outcome::Ack => self.acknowledge(range),
            Outcome::Release => self.release(member, kept_to..range.end, |_| true),
            // In a shared group, a redriven record cannot be claimed. The member's job may be the one that became the dead letter, and
            // its ack must not count.
            Outcome::Claim if claimable.is_some() => {
                // With key order the member ends a delay, and the shard's copy of it ends a little later.
                let ends_delays = self.members.get(&member).is_some_and(Member::has_key_order);
                let is_open =
                    |run: &Run| run.is_available() || (ends_delays && matches!(run.state, State::Delayed(_)));
                let is_ordered = self.is_ordered();
                self.claim(member, range, |run| {
                    is_open(run) && (is_ordered || !run.is_redriven)
                });
            }
            Outcome::Claim | Outcome::ConfirmGaps => {}
            Outcome::Nack => {
                if claimable.is_some() {
                    self.claim(member, range.clone(), |run| run.is_available());
                }
                self.nack(member, range.start..kept_to, delay(settlement), true);
                self.nack(member, kept_to..range.end, delay(settlement), false);
            }
            Outcome::Postpone => {
                self.check_shared()?;
                let delay = delay(settlement).unwrap_or_default();
                self.postpone(member, range, delay, postpones_claims);
            }
        }
        if self.runs.records() < unacknowledged {
            self.handover.unstored = Some(member);
        }
        Ok(())
    }

    /// Gives the member the records that it held, and those that it `may_have`. Others were settled since.
    fn claim(&mut self, member: MemberId, range: Range<Offset>, may_have: impl Fn(&Run) -> bool) {
        let fits = self.runs.records_in_progress() + range.start.distance_to(range.end) <= MAX_CLAIMED;
        let may_take = fits && !self.is_superseded(member);
        self.runs.update(range, |run| {
            Some(match run.hold_of(member) {
                Some(hold) => run.held_by(member, hold.is_alone),
                None if may_take && may_have(&run) => run.held_by(member, false),
                None => run,
            })
        });
    }

    fn nack(&mut self, member: MemberId, range: Range<Offset>, delay: Option<Duration>, stays_held: bool) {
        let now = self.now();
        let has_failed = self.runs.update(range.clone(), |run| {
            if run.hold_of(member).is_none() {
                return Some(run);
            }
            // The member has survived the record, so the record needs no isolation.
            let failed = fail(Run { losses: 0, ..run }, delay, now);
            let mut hold = Hold::of(member);
            if let State::Delayed(until) = failed.state {
                self.timer = self.timer.min(until);
                hold = hold.delayed_until(until);
            }
            Some(if stays_held {
                failed.with(State::Held(hold))
            } else {
                failed
            })
        });
        if stays_held {
            self.redeliveries += range.start.distance_to(range.end);
        }
        if has_failed {
            self.store_delay(range, delay.unwrap_or_default());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_backoff_doubles_from_a_second_to_a_minute() {
        let after = |failures| fail(Run { failures, ..Run::NEW }, None, Duration::ZERO).state;
        assert_eq!(
            [0, 1, 5, 6, u32::MAX].map(after),
            [1, 2, 32, 60, 60].map(|seconds| State::Delayed(Duration::from_secs(seconds)))
        );
    }
}
