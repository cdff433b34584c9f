//! The rules for a group's gaps: only records that are gone are in one, and each of these reaches a member.

use std::collections::BTreeSet;

use felix_wire::{Gap, Lost, Offset};

use super::model::Model;

/// The gaps of one leader.
pub(super) struct Gaps {
    /// A memory stream may have dropped records.
    pub(super) may_have_dropped: bool,
    /// The records of gaps that were written and have not arrived.
    pub(super) untold: BTreeSet<u64>,
    starts: BTreeSet<Offset>,
    /// The starts of former leaders' gaps. The log may have them as unconfirmed gaps, or as records that wait.
    former_starts: BTreeSet<Offset>,
}

impl Gaps {
    pub(super) const fn new(may_have_dropped: bool) -> Self {
        Self {
            may_have_dropped,
            untold: BTreeSet::new(),
            starts: BTreeSet::new(),
            former_starts: BTreeSet::new(),
        }
    }

    pub(super) fn crash(&mut self) {
        self.untold.clear();
        self.former_starts.append(&mut self.starts);
    }

    /// The record may get another gap.
    pub(super) fn redrive(&mut self, offset: u64) {
        if self.starts.remove(&Offset(offset)) {
            self.former_starts.insert(Offset(offset));
        }
    }

    /// `first` is the first offset of the log.
    pub(super) const fn may_be_lost(&self, offset: u64, first: Offset) -> bool {
        offset < first.0 || self.may_have_dropped
    }

    /// Checks a gap that the shard writes. One that repeats unconfirmed gaps changes nothing.
    pub(super) fn write(&mut self, gap: Gap, model: &mut Model, first: Offset) {
        let offsets = gap.from.0..gap.to.unwrap().0;
        assert!(
            self.may_be_lost(offsets.end - 1, first),
            "nothing has removed the records of {gap:?}"
        );
        if !self.starts.insert(gap.from) {
            // The gap of a range of scheduled records may begin where an earlier one did, and still have new records.
            if model.has_scheduled() {
                model.unclear_gap(offsets);
            }
            return;
        }
        let records = model.records.range(offsets.clone()).count() as u64;
        match gap.lost {
            Lost::Exactly(lost) => assert_eq!(lost, records, "{gap:?} counts wrongly"),
            Lost::AtMost(lost) => assert!(lost >= records, "{gap:?} counts too few"),
            Lost::Unknown => {}
        }
        self.untold.extend(offsets.clone());
        let may_repeat = self.former_starts.contains(&gap.from);
        if may_repeat {
            // A joined gap spans records that still wait, and that get a gap of their own.
            self.former_starts.extend(offsets.clone().map(Offset));
        }
        model.gap(offsets, may_repeat);
    }

    pub(super) fn receive(&mut self, gap: Gap) {
        self.untold
            .retain(|offset| !(Some(gap.from)..gap.to).contains(&Some(Offset(*offset))));
    }
}
