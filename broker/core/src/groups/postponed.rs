//! Records that a member has postponed. They wait for a wall time, and are then *due*: dispatched after retries, and before new
//! records.
//!
//! Until they are dispatched, they count neither as in progress nor as control state, but have a limit of their own. So they hold up
//! no other record, and no other group. At that limit, members are told to postpone no more.

use core::ops::Range;
use core::time::Duration;

use felix_wire::{MemberId, Offset};

use super::group::{Group, RANGE_BYTES};
use super::ledger::runs::{Run, State};
use super::{CRITICAL_LIMIT, MAX_POSTPONED, MAX_UNACKNOWLEDGED, MemoryPressure, THROTTLED_LIMIT};

/// The batch of a postponed record is kept only this long before its time, if the log has it. Otherwise it would displace the rings.
const KEPT_FOR: Duration = Duration::from_secs(60);
/// The limit, and the records that were in progress when it was reached, under this leader and the former one.
const MAX_ACCEPTED: u64 = MAX_POSTPONED + 2 * MAX_UNACKNOWLEDGED;

/// The state of a group that has reached its limit. A member does not wait for the shard when it postpones, so the shard still
/// accepts that for the records which were in progress then.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AtLimit {
    /// Only members that ignore the limit postpone more records than this. The group then takes no new ones.
    expected: u64,
    /// The records that resuming members have postponed since.
    claimed: u64,
}

impl Run {
    /// Whether the records may be dispatched soon after the wall time `wall`.
    pub(crate) fn is_needed_soon(self, wall: Duration) -> bool {
        !matches!(self.state, State::Postponed(until) if until > wall + KEPT_FOR)
    }
}

impl Group {
    /// Postpones the records in `range` that the member holds. With `claims`, it also postpones those that wait for a member.
    pub(crate) fn postpone(&mut self, member: MemberId, range: Range<Offset>, delay: Duration, claims: bool) {
        let state = if delay.is_zero() {
            State::Due
        } else {
            State::Postponed(self.wall + delay)
        };
        let before = self.runs.later_records();
        let has_changed = self.runs.update(range.clone(), |run| {
            let is_own = run.hold_of(member).is_some() || (claims && run.is_available());
            // The member has survived the records, so they need no isolation.
            Some(if is_own {
                Run { losses: 0, ..run }.with(state)
            } else {
                run
            })
        });
        if !has_changed {
            return;
        }
        if claims && let Some(at_limit) = &mut self.at_limit {
            let records = self.runs.later_records() - before;
            at_limit.claimed += records;
            at_limit.expected += records;
        }
        self.timer = self.timer.min(self.now() + delay);
        self.store_delay(range, delay);
    }

    /// How many records the group may have postponed.
    pub(crate) const fn postponed_limit(&self) -> u64 {
        limit(self.postponed_pressure)
    }

    /// Whether the group has as many postponed and redriven records as it may.
    pub(crate) const fn has_too_many_postponed(&self, pressure: MemoryPressure) -> bool {
        self.runs.postponed_records() >= limit(pressure)
    }

    /// Decides whether members may postpone. Under critical pressure none may, because a member could then postpone all jobs that it
    /// holds.
    pub(crate) fn check_postponed_limit(&mut self) {
        let later = self.runs.later_records();
        if later < self.postponed_limit() && self.postponed_pressure < MemoryPressure::Critical {
            self.at_limit = None;
        } else if self.at_limit.is_none() {
            self.at_limit = Some(AtLimit {
                expected: later + self.runs.held_records(),
                claimed: 0,
            });
        }
    }

    /// Whether members have gone on postponing at the limit.
    pub(crate) fn exceeds_postponed_limit(&self) -> bool {
        let least = self.postponed_limit().min(THROTTLED_LIMIT as u64);
        let most = |at_limit: AtLimit| at_limit.expected.clamp(least, MAX_ACCEPTED);
        self.at_limit
            .is_some_and(|at_limit| self.runs.later_records() > most(at_limit))
    }

    /// Whether a member that resumes may postpone so many records that it does not hold. The former leader has accepted them.
    pub(crate) fn may_postpone_claims(&self, records: u64) -> bool {
        let fits = |at_limit: AtLimit| at_limit.claimed + records <= MAX_UNACKNOWLEDGED;
        self.at_limit.is_none_or(fits) && self.runs.postponed_records() + records <= MAX_ACCEPTED
    }

    /// Bytes of memory for the postponed and scheduled records. Each postponed one counts as a run, as in [`Self::bytes`].
    pub(crate) fn postponed_bytes(&self) -> u64 {
        self.runs.postponed_records() * RANGE_BYTES + self.schedule.bytes()
    }

    /// Drops the batches that have only records for much later. They are read from the log again.
    pub(crate) fn drop_postponed_batches(&mut self) {
        if self.has_log() && self.runs.postponed_records() > 0 {
            let is_needed = |(_, run): (_, Run)| run.is_needed_soon(self.wall);
            self.records.release(u64::MAX, |range| {
                range.end > self.next || self.runs.within(range).any(is_needed)
            });
        }
    }
}

const fn limit(pressure: MemoryPressure) -> u64 {
    match pressure {
        MemoryPressure::Low => MAX_POSTPONED,
        MemoryPressure::High => THROTTLED_LIMIT as u64,
        MemoryPressure::Critical | MemoryPressure::Exhausted => CRITICAL_LIMIT,
    }
}
