//! Applies what a member says about its records: acks, nacks, postponements, releases and claims, and its confirmations of gaps.

use alloc::vec::Vec;
use core::{ops::Range, time::Duration};

use felix_wire::{Backoff, JobChanged, Offset, Outcome, Reject, Settlement};

use super::Session;
use crate::groups::{
    GroupRefusal, MAX_UNACKNOWLEDGED, THROTTLED_LIMIT,
    kind::Standing,
    ledger::{Run, State},
    members::{Claims, Member},
    queue::MAX_RANGES,
};

/// After a failover, the offsets since the stored state are unacknowledged too, and settlements split them. At this number of runs,
/// those for records that the member does not hold are ignored, which only repeats records.
const MAX_RUNS: usize = 4 * MAX_UNACKNOWLEDGED as usize;
/// Claims are ignored beyond this number of records in progress. The former leader has allowed only half as many.
const MAX_CLAIMED: u64 = 2 * MAX_UNACKNOWLEDGED;

fn delay(settlement: &Settlement) -> Option<Duration> {
    let millis = settlement.delay_ms?;
    Some(Duration::from_millis(millis.into()))
}

impl Session<'_> {
    /// Applies one settle frame, up to the first settlement that is refused.
    pub(crate) fn settle(&mut self, settlements: &[Settlement], tail: Offset) -> Result<(), GroupRefusal> {
        let claims = self.connection()?.claims();
        let claimable = (claims == Some(Claims::Valid)).then_some(tail);
        for settlement in settlements {
            if settlement.outcome == Outcome::ConfirmGaps {
                let storage = self.queue.ledger.storage_mut();
                self.queue
                    .members
                    .confirm_gaps(self.consumer, settlement.range().end.0, storage);
            } else if claims != Some(Claims::Stale) {
                self.settle_one(settlement, claimable)?;
                let delay = delay(settlement).unwrap_or_default();
                if settlement.outcome == Outcome::Postpone && self.queue.ledger.storage().defers(delay) {
                    let until = self.queue.timer.now() + delay;
                    self.connection()?.status_mut().withhold_confirmation(until);
                }
            }
        }
        self.connection()?.status_mut().count_settle_frame();
        Ok(())
    }

    pub(crate) const fn set_backoff(&mut self, backoff: Backoff) {
        self.queue.ledger.set_backoff(backoff);
    }

    /// Applies a reject frame. Returns false if the record is finished, or another member has it by now.
    pub(crate) fn reject(&mut self, offset: Offset, tail: Offset) -> Result<bool, GroupRefusal> {
        let nack = Settlement {
            outcome: Outcome::Nack,
            from: offset,
            count: 1,
            delay_ms: u32::try_from(Reject::DELAY.as_millis()).ok(),
        };
        self.settle(&[nack], tail)?;
        if self.connection()?.claims() == Some(Claims::Stale) {
            return Ok(false);
        }
        let Some(run) = self.queue.runs().at(offset) else {
            // A member with key order would keep the record, and its key would wait.
            self.connection()?.tell_change(JobChanged {
                offset,
                retries_in_ms: None,
            });
            return Ok(false);
        };
        // After a failover, the log may have the nack although the former leader has made no dead letter.
        let is_own = run.hold_of(self.consumer.member).is_some() || matches!(run.state, State::Delayed(_));
        Ok(is_own && run.failures > 0)
    }

    /// While the member resumes, it may name any offset below `claimable`, because a new leader does not know what was dispatched.
    fn settle_one(&mut self, settlement: &Settlement, claimable: Option<Offset>) -> Result<(), GroupRefusal> {
        let id = self.consumer.member;
        let standing = self.kind.standing(id);
        let resumes = claimable.is_some();
        let mut range = settlement.range();
        let end = claimable.unwrap_or_else(|| self.queue.ledger.next());
        if range.end > end.max(standing.former_next) {
            return Err(GroupRefusal::NotDelivered(range.start.max(end)));
        }
        // An ordered group delivers the records from `next` on again, so their late settlements do not count.
        range.end = range.end.min(end);
        if range.is_empty() {
            return Ok(());
        }
        let runs = self.queue.runs();
        let max_runs = if self.queue.limits.is_throttled() && !standing.needs_all_settlements {
            THROTTLED_LIMIT
        } else {
            MAX_RUNS
        };
        // Postponed records have a limit of their own.
        let postpones_claims = settlement.outcome == Outcome::Postpone
            && resumes
            && self
                .queue
                .limits
                .allow_postponed_claims(settlement.count.into(), runs);
        if runs.active_runs() >= max_runs
            && !postpones_claims
            && !runs
                .within(range.clone())
                .any(|(_, run)| run.hold_of(id).is_some())
        {
            return Ok(());
        }
        // Each claim may split a range, beyond the usual number of those.
        if postpones_claims || (resumes && self.queue.ledger.schedule().len() < MAX_RANGES + max_runs) {
            self.unschedule_claims(range.clone());
        }
        if self.queue.ledger.extend_to(range.end) {
            self.kind.forget_checked_times();
        }
        let unacknowledged = self.queue.runs().records();
        let kept_to = standing.sent_to.clamp(range.start, range.end);
        match settlement.outcome {
            Outcome::Ack => self.acknowledge(range, standing, resumes),
            Outcome::Release => self.queue.ledger.release(id, kept_to..range.end, |_| true),
            // In a shared group, a redriven record cannot be claimed. The member's job may be the one that became the dead letter, and
            // its ack must not count.
            Outcome::Claim if resumes => {
                // With key order the member ends a delay, and the shard's copy of it ends a little later.
                let ends_delays = self.queue.members.get(id).is_some_and(Member::has_key_order);
                let is_open =
                    |run: &Run| run.is_available() || (ends_delays && matches!(run.state, State::Delayed(_)));
                self.claim(range, standing, |run| {
                    is_open(run) && (standing.needs_all_settlements || !run.is_redriven)
                });
            }
            Outcome::Claim | Outcome::ConfirmGaps => {}
            Outcome::Nack => {
                if resumes {
                    self.claim(range.clone(), standing, |run| run.is_available());
                }
                self.nack(range.start..kept_to, delay(settlement), true);
                self.nack(kept_to..range.end, delay(settlement), false);
            }
            Outcome::Postpone => {
                self.kind.check_postpone()?;
                self.postpone(range, delay(settlement).unwrap_or_default(), postpones_claims);
            }
        }
        if self.queue.runs().records() < unacknowledged {
            self.kind.note_acks_of(id);
        }
        Ok(())
    }

    /// Takes the offsets that a resuming member names out of the schedule's due ranges. The former leader may have dispatched them
    /// since its last entry.
    fn unschedule_claims(&mut self, offsets: Range<Offset>) {
        let now = self.queue.timer.wall_millis();
        for due in Vec::from_iter(self.queue.ledger.schedule().due_within(offsets, now)) {
            self.queue.ledger.unschedule(due);
            self.kind.forget_checked_times();
        }
    }

    fn acknowledge(&mut self, range: Range<Offset>, standing: Standing, resumes: bool) {
        let is_own = |run: &Run| run.hold_of(self.consumer.member).is_some();
        let runs = self.queue.runs();
        if standing.is_superseded {
            for (own, _) in Vec::from_iter(runs.within(range).filter(|(_, run)| is_own(run))) {
                self.kind.acknowledge(self.queue, own);
            }
            return;
        }
        let mut from = range.start;
        if runs.has_redriven() {
            // The former ack of a redriven record may arrive again, from a member that resumes.
            let is_spared = |run: &Run| run.is_redriven && (resumes || !is_own(run));
            for (spared, _) in Vec::from_iter(runs.within(range.clone()).filter(|(_, run)| is_spared(run))) {
                self.kind.acknowledge(self.queue, from..spared.start);
                from = spared.end;
            }
        }
        self.kind.acknowledge(self.queue, from..range.end);
    }

    /// Gives the member the records that it held, and those that it `may_have`. Others were settled since.
    fn claim(&mut self, range: Range<Offset>, standing: Standing, may_have: impl Fn(&Run) -> bool) {
        let fits =
            self.queue.runs().records_in_progress() + range.start.distance_to(range.end) <= MAX_CLAIMED;
        let may_take = fits && !standing.is_superseded;
        self.queue
            .ledger
            .claim(self.consumer.member, range, |run| may_take && may_have(run));
    }

    fn nack(&mut self, range: Range<Offset>, delay: Option<Duration>, stays_held: bool) {
        let queue = &mut *self.queue;
        if stays_held {
            queue.count_redeliveries(range.start.distance_to(range.end));
        }
        let retry_at = queue
            .ledger
            .nack(self.consumer.member, range, delay, stays_held, queue.timer.now());
        queue.timer.end_by(retry_at);
    }

    /// Postpones the records in `range` that the member holds. With `claims`, it also postpones those that wait for a member.
    fn postpone(&mut self, range: Range<Offset>, delay: Duration, claims: bool) {
        let queue = &mut *self.queue;
        let is_own = |run: Run| run.hold_of(self.consumer.member).is_some() || (claims && run.is_available());
        let before = queue.runs().later_records();
        if !queue.ledger.postpone(range, delay, queue.timer.wall(), is_own) {
            return;
        }
        if claims {
            let records = queue.runs().later_records() - before;
            queue.limits.count_postponed_claims(records);
        }
        queue.timer.end_by(queue.timer.now() + delay);
    }
}
