//! Records that a member has postponed. They wait for a wall time, and are then *due*: dispatched after retries, and before new
//! records.
//!
//! Until they are dispatched, they count neither as in progress nor as control state, but have a limit of their own. So they hold up
//! no other record, and no other group.

use core::ops::Range;
use core::time::Duration;

use felix_wire::{MemberId, Offset};

use super::group::{Group, RANGE_BYTES};
use super::runs::{Run, State};
use super::{MAX_POSTPONED, MAX_UNACKNOWLEDGED, THROTTLED_LIMIT};

/// The batch of a postponed record is kept only this long before its time, if the log has it. Otherwise it would displace the rings.
const KEPT_FOR: Duration = Duration::from_secs(60);

impl Run {
    /// Whether the records may be dispatched soon after the wall time `wall`.
    pub(super) fn is_needed_soon(self, wall: Duration) -> bool {
        !matches!(self.state, State::Postponed(until) if until > wall + KEPT_FOR)
    }
}

impl Group {
    /// Postpones the records in `range` that the member holds.
    pub(super) fn postpone(&mut self, member: MemberId, range: Range<Offset>, delay: Duration) {
        let state = if delay.is_zero() {
            State::Due
        } else {
            State::Postponed(self.wall + delay)
        };
        // The member has survived the records, so they need no isolation.
        let postponed = |run: Run| Run { losses: 0, ..run }.with(state);
        let has_changed = self.runs.update(range, |run| {
            Some(run.hold_of(member).map_or(run, |_| postponed(run)))
        });
        if has_changed {
            self.timer = self.timer.min(self.now() + delay);
            // A record can be postponed for ever, as it can fail for ever.
            self.store_failures();
        }
    }

    /// Whether the group has as many postponed records as it may. It then takes no new ones.
    pub(super) const fn has_too_many_postponed(&self, is_memory_short: bool) -> bool {
        let limit = if is_memory_short {
            THROTTLED_LIMIT as u64
        } else {
            MAX_POSTPONED
        };
        self.runs.postponed_records() >= limit
    }

    /// Whether a member that resumes may postpone so many records that it does not hold. The former leader has allowed the limit,
    /// and the records that were in progress then.
    pub(super) const fn may_postpone_claims(&self, records: u64) -> bool {
        let is_refused = self.is_postponing_short && self.has_too_many_postponed(true);
        !is_refused && self.runs.postponed_records() + records <= MAX_POSTPONED + MAX_UNACKNOWLEDGED
    }

    /// Bytes of memory for the postponed records. Each counts as a run, as in [`Self::bytes`].
    pub(super) const fn postponed_bytes(&self) -> u64 {
        self.runs.postponed_records() * RANGE_BYTES
    }

    /// Drops the batches that have only records for much later. They are read from the log again.
    pub(super) fn drop_postponed_batches(&mut self) {
        if self.has_log() && self.runs.postponed_records() > 0 {
            let is_needed = |(_, run): (_, Run)| run.is_needed_soon(self.wall);
            self.records.release(u64::MAX, |range| {
                range.end > self.next || self.runs.within(range).any(is_needed)
            });
        }
    }
}
