//! Which offsets of a group have changed since its last entry in the log.

use alloc::collections::BTreeMap;
use core::ops::Range;

use felix_wire::Offset;

use crate::groups::ledger::runs::{Run, State};

/// Ranges of offsets. Those that touch are merged.
#[derive(Clone, Debug, Default)]
pub(crate) struct OffsetSet(BTreeMap<Offset, Offset>);

impl OffsetSet {
    pub(crate) fn insert(&mut self, mut range: Range<Offset>) {
        if range.is_empty() {
            return;
        }
        while let Some((&from, &to)) = self.0.range(..=range.end).next_back()
            && to >= range.start
        {
            self.0.remove(&from);
            range = range.start.min(from)..range.end.max(to);
        }
        self.0.insert(range.start, range.end);
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = Range<Offset>> {
        self.0.iter().map(|(from, to)| *from..*to)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn retain(&mut self, keeps: impl Fn(Range<Offset>) -> bool) {
        self.0.retain(|from, to| keeps(*from..*to));
    }
}

/// The changes of the runs that the log has. Their number is bounded by that of the runs, then and now.
#[derive(Clone, Debug, Default)]
pub(crate) struct Changes {
    /// All offsets from here on count as changed. Most records are dispatched and acknowledged between two entries, and are never
    /// tracked. Neither are those of a memory stream.
    pub(crate) tracked_below: Offset,
    /// The offsets that the next entry has to have, such as the acknowledged ones.
    pub(crate) required: OffsetSet,
    /// The offsets whose failures, losses or delays have changed. They may be deferred.
    pub(crate) failed: OffsetSet,
}

impl Changes {
    /// Makes the next entry have the runs in `range`, also if failures are deferred.
    pub(crate) fn require(&mut self, range: Range<Offset>) {
        self.required
            .insert(range.start..range.end.min(self.tracked_below));
    }

    /// Records that `run` became `changed` in `range`. The log does not say who holds a run, and a delay ends there by itself.
    pub(crate) fn record(&mut self, range: &Range<Offset>, run: Run, changed: Option<Run>) {
        let tracked = range.start..range.end.min(self.tracked_below);
        let Some(changed) = changed else {
            return self.required.insert(tracked);
        };
        let is_delayed_anew = match changed.state {
            State::Delayed(_) | State::Postponed(_) => changed.state != run.state,
            State::Due => run.is_held(),
            State::Ready | State::Held(_) => false,
        };
        if is_delayed_anew || (changed.failures, changed.losses) != (run.failures, run.losses) {
            self.failed.insert(tracked);
        }
    }
}
