//! What a nack, or the loss of a member, means for the records that it held. Most losses have nothing to do with them, but any of
//! those records may have killed the member. So each further loss narrows the search:
//!
//! | losses | the records go out |
//! |---|---|
//! | 1 | like all others |
//! | 2 | isolated: a few at a time, to a member that holds nothing else |
//! | more | isolated, and one at a time |
//!
//! Only the loss of a member that has fetched a single record counts as a failure of that record. A member with key order
//! gets isolated records with all others, and announces each before it begins.

use core::{ops::Range, time::Duration};

use felix_wire::{Backoff, MemberId, Offset};

use super::{ALL_OFFSETS, Hold, Ledger, Run, State};

/// From this number of losses on, records are isolated.
pub(crate) const ISOLATED_AT: u8 = 2;

impl Run {
    /// Whether the records go out only in response to `fetch isolated`.
    pub(crate) const fn is_isolated(self) -> bool {
        self.losses >= ISOLATED_AT
    }

    pub(crate) const fn goes_alone(self) -> bool {
        self.losses > ISOLATED_AT
    }

    /// The run after the loss of the member that had this hold on it.
    fn after_loss(self, hold: Hold, backoff: Backoff, now: Duration) -> Self {
        if hold.is_unannounced {
            return self.with(State::Ready);
        }
        let run = Self {
            losses: self.losses.saturating_add(1),
            ..self
        };
        if hold.is_alone {
            fail(run, backoff.after(run.attempt()), now)
        } else {
            run.with(State::Ready)
        }
    }
}

/// Counts a failure. The records become ready after `delay`.
fn fail(run: Run, delay: Duration, now: Duration) -> Run {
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

impl Ledger {
    pub(crate) const fn backoff(&self) -> Backoff {
        self.backoff
    }

    pub(crate) const fn set_backoff(&mut self, backoff: Backoff) {
        self.backoff = backoff;
    }

    /// Counts a failure of the records in `range` that the member holds. Returns when the first of their delays ends.
    pub(crate) fn nack(
        &mut self,
        id: MemberId,
        range: Range<Offset>,
        delay: Option<Duration>,
        stays_held: bool,
        now: Duration,
    ) -> Duration {
        let mut first_end = Duration::MAX;
        let has_failed = self.runs.update(range.clone(), |run| {
            if run.hold_of(id).is_none() {
                return Some(run);
            }
            // The member has survived the record, so the record needs no isolation.
            let delay = delay.unwrap_or_else(|| self.backoff.after(run.attempt()));
            let failed = fail(Run { losses: 0, ..run }, delay, now);
            let mut hold = Hold::of(id);
            if let State::Delayed(until) = failed.state {
                first_end = first_end.min(until);
                hold = hold.delayed_until(until);
            }
            Some(if stays_held {
                failed.with(State::Held(hold))
            } else {
                failed
            })
        });
        if has_failed {
            self.storage
                .store_delay(range, delay.unwrap_or_default(), self.runs.changes_mut());
        }
        first_end
    }

    /// Lets the delays in `range` end after `delay` at the latest. A zero delay also ends postponements.
    pub(crate) fn shorten_delay(&mut self, range: Range<Offset>, delay: Duration, now: Duration) {
        let end = now + delay;
        let has_changed = self.runs.update(range.clone(), |run| {
            Some(run.with(match run.state {
                State::Delayed(_) if delay.is_zero() => State::Ready,
                State::Postponed(_) if delay.is_zero() => State::Due,
                State::Delayed(until) => State::Delayed(until.min(end)),
                State::Held(hold) if hold.retries_at() > end => State::Held(hold.delayed_until(end)),
                State::Held(_) | State::Postponed(_) | State::Ready | State::Due => run.state,
            }))
        });
        if has_changed {
            self.storage.store_delay(range, delay, self.runs.changes_mut());
        }
    }

    /// Counts a loss for the records that a member holds at these offsets. Returns false if there are none.
    pub(crate) fn lose(&mut self, id: MemberId, offsets: Range<Offset>, now: Duration) -> bool {
        let held = self.runs.held_records();
        self.runs.update_held(offsets, |run, hold| {
            let is_lost = hold.member == id;
            if is_lost {
                run.after_loss(hold, self.backoff, now)
            } else {
                run
            }
        });
        let has_lost = self.runs.held_records() < held;
        if has_lost {
            self.storage.store_failures();
        }
        has_lost
    }

    /// Counts a loss for all records of the members whose sessions have expired. Their ids are sorted.
    pub(crate) fn lose_members(&mut self, expired: &[MemberId], now: Duration) {
        self.runs.update_held(ALL_OFFSETS, |run, hold| {
            let is_lost = expired.binary_search(&hold.member).is_ok();
            if is_lost {
                run.after_loss(hold, self.backoff, now)
            } else {
                run
            }
        });
        self.storage.mark_due();
    }
}
