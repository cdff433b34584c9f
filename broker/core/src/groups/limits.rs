//! How many records a group may take, and may have postponed, under the present pressure on the broker's memory.
//!
//! A postponed record waits for a wall time, and is then *due*: dispatched after retries, and before new records. Until it is
//! dispatched, it counts neither as in progress nor as control state, but has a limit of its own. So it holds up no other record, and
//! no other group. At that limit, members are told to postpone no more.

use super::{
    CRITICAL_LIMIT, MAX_POSTPONED, MAX_UNACKNOWLEDGED, THROTTLED_LIMIT,
    ledger::Runs,
    output::{MemberProgress, MemoryPressure},
};

/// Records are not split into smaller shares than this for evenness alone, because each share costs a wake-up and a frame.
pub(super) const MIN_SHARE: u64 = 32;
/// The limit, and the records that were in progress when it was reached, under this leader and the former one.
const MAX_ACCEPTED: u64 = MAX_POSTPONED + 2 * MAX_UNACKNOWLEDGED;

/// The state of a group that has reached its limit. A member does not wait for the shard when it postpones, so the shard still
/// accepts that for the records which were in progress then.
#[derive(Clone, Copy, Debug)]
struct AtLimit {
    /// Only members that ignore the limit postpone more records than this. The group then takes no new ones.
    expected: u64,
    /// The records that resuming members have postponed since.
    claimed: u64,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Limits {
    /// What the last poll has said about the broker's memory.
    control_pressure: MemoryPressure,
    postponed_pressure: MemoryPressure,
    /// Set while members may not postpone.
    at_limit: Option<AtLimit>,
}

impl Limits {
    pub(crate) const fn set_pressure(&mut self, progress: MemberProgress) {
        self.control_pressure = progress.control_pressure;
        self.postponed_pressure = progress.postponed_pressure;
    }

    /// Whether the broker is short of memory for control state.
    pub(crate) fn is_throttled(&self) -> bool {
        self.control_pressure != MemoryPressure::Low
    }

    /// The most records that a member gets in one turn while the group is throttled.
    pub(crate) const fn throttled_share(&self) -> Option<u64> {
        match self.control_pressure {
            MemoryPressure::Low => None,
            MemoryPressure::High => Some(MIN_SHARE),
            MemoryPressure::Critical => Some(CRITICAL_LIMIT),
            MemoryPressure::Exhausted => Some(1),
        }
    }

    pub(crate) const fn allow_due_records(&self, runs: &Runs) -> bool {
        match self.control_pressure {
            MemoryPressure::Low => true,
            MemoryPressure::High => runs.active_records() < THROTTLED_LIMIT as u64,
            MemoryPressure::Critical => runs.active_records() < CRITICAL_LIMIT,
            MemoryPressure::Exhausted => runs.active_records() == 0,
        }
    }

    pub(crate) fn allow_new_records(&self, runs: &Runs) -> bool {
        self.allow_due_records(runs) && !self.is_postponed_limit_exceeded(runs)
    }

    pub(crate) const fn postponed_pressure(&self) -> MemoryPressure {
        self.postponed_pressure
    }

    /// How many records the group may have postponed.
    pub(crate) const fn postponed_limit(&self) -> u64 {
        postponed_limit(self.postponed_pressure)
    }

    pub(crate) const fn is_at_postponed_limit(&self) -> bool {
        self.at_limit.is_some()
    }

    /// Decides whether members may postpone. Under critical pressure none may, because a member could then postpone all jobs that it
    /// holds.
    pub(crate) fn check_postponed_limit(&mut self, runs: &Runs) {
        let later = runs.later_records();
        if later < self.postponed_limit() && self.postponed_pressure < MemoryPressure::Critical {
            self.at_limit = None;
        } else if self.at_limit.is_none() {
            self.at_limit = Some(AtLimit {
                expected: later + runs.held_records(),
                claimed: 0,
            });
        }
    }

    /// Whether members have gone on postponing at the limit.
    fn is_postponed_limit_exceeded(&self, runs: &Runs) -> bool {
        let least = self.postponed_limit().min(THROTTLED_LIMIT as u64);
        let most = |at_limit: AtLimit| at_limit.expected.clamp(least, MAX_ACCEPTED);
        self.at_limit
            .is_some_and(|at_limit| runs.later_records() > most(at_limit))
    }

    /// Whether a member that resumes may postpone so many records that it does not hold. The former leader has accepted them.
    pub(crate) fn allow_postponed_claims(&self, records: u64, runs: &Runs) -> bool {
        let fits = |at_limit: AtLimit| at_limit.claimed + records <= MAX_UNACKNOWLEDGED;
        self.at_limit.is_none_or(fits) && runs.postponed_records() + records <= MAX_ACCEPTED
    }

    pub(crate) const fn count_postponed_claims(&mut self, records: u64) {
        if let Some(at_limit) = &mut self.at_limit {
            at_limit.claimed += records;
            at_limit.expected += records;
        }
    }
}

/// How many postponed and redriven records a group may have.
pub(super) const fn postponed_limit(pressure: MemoryPressure) -> u64 {
    match pressure {
        MemoryPressure::Low => MAX_POSTPONED,
        MemoryPressure::High => THROTTLED_LIMIT as u64,
        MemoryPressure::Critical | MemoryPressure::Exhausted => CRITICAL_LIMIT,
    }
}
