//! Which offsets of a group have changed since its last entry in the log.

use alloc::collections::BTreeMap;
use core::ops::Range;

use felix_wire::Offset;

use super::runs::{Run, State};

/// Ranges of offsets. Those that touch are merged.
#[derive(Clone, Debug, Default)]
pub(super) struct OffsetSet(BTreeMap<Offset, Offset>);

impl OffsetSet {
    pub(super) fn insert(&mut self, mut range: Range<Offset>) {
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

    pub(super) fn iter(&self) -> impl Iterator<Item = Range<Offset>> {
        self.0.iter().map(|(from, to)| *from..*to)
    }

    fn retain(&mut self, keeps: impl Fn(Range<Offset>) -> bool) {
        self.0.retain(|from, to| keeps(*from..*to));
    }
}

/// The changes of the runs that the log has. Their number is bounded by that of the runs, then and now.
#[derive(Clone, Debug, Default)]
pub(super) struct Changes {
    /// All offsets from here on count as changed. Most records are dispatched and acknowledged between two entries, and are never
    /// tracked. Neither are those of a memory stream.
    tracked_below: Offset,
    /// The offsets that the next entry has to have, such as the acknowledged ones.
    required: OffsetSet,
    /// The offsets whose failures, losses or delays have changed. They may be deferred.
    failed: OffsetSet,
}

impl Changes {
    pub(super) fn failed(&self) -> impl Iterator<Item = Range<Offset>> {
        self.failed.iter()
    }

    /// The changed offsets within `open`.
    pub(super) fn within(&self, open: &Range<Offset>, with_failures: bool) -> OffsetSet {
        let mut ranges = OffsetSet::default();
        let failed = with_failures.then(|| self.failed.iter());
        let untracked = self.tracked_below..open.end;
        let tracked = self.required.iter().chain(failed.into_iter().flatten());
        for range in tracked.chain([untracked]) {
            ranges.insert(range.start.max(open.start)..range.end.min(open.end));
        }
        ranges
    }

    /// What is left after an entry that ends at `next`: the failed ranges that are `still_deferred`.
    pub(super) fn after_entry(
        mut self,
        next: Offset,
        still_deferred: impl Fn(Range<Offset>) -> bool,
    ) -> Self {
        self.failed.retain(still_deferred);
        Self {
            tracked_below: next,
            required: OffsetSet::default(),
            failed: self.failed,
        }
    }

    /// Lets all offsets from here on count as changed.
    pub(super) fn stop_tracking_from(&mut self, offset: Offset) {
        self.tracked_below = self.tracked_below.min(offset);
    }

    /// Makes the next entry have the runs in `range`, also if failures are deferred.
    pub(super) fn require(&mut self, range: Range<Offset>) {
        self.required
            .insert(range.start..range.end.min(self.tracked_below));
    }

    /// Records that `run` became `changed` in `range`. The log does not say who holds a run, and a delay ends there by itself.
    pub(super) fn record(&mut self, range: &Range<Offset>, run: Run, changed: Option<Run>) {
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
