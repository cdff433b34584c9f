//! [`Cursor`]: the position of a subscription in one shard, and where it resumes after a reconnect. It is pure.

use felix_wire::{AppendBound, Deliver, Gap, Incarnation, Offset, Snapshot, Start, Subscribe, Subscribed};

use crate::position::ShardPosition;

/// A frame does not continue where the last one ended, so records would be missing without a gap.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("the broker answers from offset {found} on, expected was {expected}")]
pub(crate) struct OffsetMismatch {
    found: Offset,
    expected: Offset,
}

/// The position of a subscription in one shard.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cursor {
    first: Start,
    /// The incarnation that `next` belongs to.
    incarnation: Option<Incarnation>,
    /// The next offset that a record or a gap must cover; `None` before the first response, and between two incarnations.
    next: Option<Offset>,
    /// The shard's current incarnation, if it differs from `incarnation`. The cursor enters it after the gap that ends the former
    /// one.
    present: Option<Incarnation>,
    /// What the broker has last said about the snapshots of a compacted shard in this incarnation.
    snapshot: Snapshot,
    /// Whether the reader began at the earliest record, and so accepts a compacted shard's snapshot. The first response
    /// of a broker clears it.
    wants_snapshot: bool,
    is_at_very_end: bool,
    /// See [`Subscribed::cutoff`].
    cutoff: Offset,
    /// The end of the shard in the first response, from which last records count. It is 0 in a later incarnation, and after a saved
    /// position.
    first_end: Offset,
    /// See [`Subscribe::append_bound`].
    append_bound: Option<AppendBound>,
}

impl Cursor {
    pub(crate) fn new(first: Start) -> Self {
        Self {
            first,
            incarnation: None,
            next: None,
            present: None,
            snapshot: Snapshot::default(),
            wants_snapshot: false,
            is_at_very_end: false,
            cutoff: Offset::ZERO,
            first_end: Offset::ZERO,
            append_bound: None,
        }
    }

    /// A cursor at the very end of the shard, which goes back neither for last records nor for transactions.
    pub(crate) fn at_very_end() -> Self {
        Self {
            is_at_very_end: true,
            ..Self::new(Start::Latest)
        }
    }

    pub(crate) const fn is_at_very_end(&self) -> bool {
        self.is_at_very_end
    }

    /// A cursor that resumes at a saved position.
    pub(crate) fn at(position: ShardPosition) -> Self {
        Self {
            first: Start::Offset(position.next),
            incarnation: Some(position.incarnation),
            next: Some(position.next),
            present: None,
            snapshot: Snapshot {
                horizon: position.horizon,
                first_horizon: position.first_horizon,
            },
            wants_snapshot: false,
            is_at_very_end: false,
            cutoff: position.cutoff,
            first_end: Offset::ZERO,
            append_bound: position.append_bound,
        }
    }

    /// Makes this cursor the replacement of `former`, which could not be opened. If `former` would have accepted a
    /// snapshot, so does this cursor.
    pub(crate) fn in_place_of(self, former: &Self) -> Self {
        Self {
            wants_snapshot: former.first == Start::Earliest || former.wants_snapshot,
            ..self
        }
    }

    /// The first horizon to subscribe with.
    pub(crate) fn requested_first_horizon(&self) -> Offset {
        if self.wants_snapshot {
            Subscribe::ANY_HORIZON
        } else {
            self.first_horizon()
        }
    }

    /// The start and incarnation to subscribe with: at first the user's start, and later the position that was reached.
    pub(crate) fn request(&self) -> (Start, Incarnation) {
        self.position().map_or((self.first, Incarnation(0)), |position| {
            (Start::Offset(position.next), position.incarnation)
        })
    }

    /// [`Subscribe::cutoff`] and [`Subscribe::last_below_cutoff`]. `last_records` is 0 unless the subscription yields only that many.
    pub(crate) fn requested_cutoff(&self, last_records: u64) -> (Offset, u64) {
        match (self.position(), self.first) {
            (Some(position), _) if last_records > 0 && position.next < self.first_end => {
                (self.first_end, last_records)
            }
            (Some(position), _) => (position.cutoff, 0),
            (None, Start::Latest | Start::Time(_)) if !self.is_at_very_end => {
                (Subscribe::NEW_CUTOFF, last_records)
            }
            (None, _) => (Offset::ZERO, 0),
        }
    }

    /// The position that was reached; `None` before the first response.
    pub(crate) fn position(&self) -> Option<ShardPosition> {
        let incarnation = self.incarnation?;
        // Between two incarnations, nothing of the new one has been seen, so the position is its beginning.
        let next = self.next.unwrap_or(Offset::ZERO);
        Some(ShardPosition {
            incarnation,
            next,
            first_horizon: self.first_horizon(),
            horizon: self.later_horizon(),
            cutoff: if next < self.cutoff {
                self.cutoff
            } else {
                Offset::ZERO
            },
            append_bound: self.append_bound,
        })
    }

    /// See [`Subscribe::first_horizon`](felix_wire::Subscribe::first_horizon).
    pub(crate) fn first_horizon(&self) -> Offset {
        let Snapshot { first_horizon, .. } = self.snapshot;
        if self.next.unwrap_or_default() < first_horizon {
            first_horizon
        } else {
            Offset::ZERO
        }
    }

    /// See [`Subscribe::horizon`](felix_wire::Subscribe::horizon).
    pub(crate) fn later_horizon(&self) -> Offset {
        if self.next.unwrap_or_default().max(self.first_horizon()) < self.horizon() {
            self.horizon()
        } else {
            Offset::ZERO
        }
    }

    /// The highest horizon of the snapshots that the cursor has begun to read; 0 if it has read none.
    pub(crate) const fn horizon(&self) -> Offset {
        self.snapshot.horizon
    }

    /// Records that the next deliveries come from a snapshot.
    pub(crate) fn enter(&mut self, snapshot: Snapshot) {
        let horizon = self.horizon().max(snapshot.horizon);
        self.snapshot = Snapshot { horizon, ..snapshot };
    }

    /// The incarnation that the cursor is in; `None` before the first response.
    pub(crate) fn incarnation(&self) -> Option<Incarnation> {
        self.incarnation
    }

    /// Records that the broker has opened the subscription.
    pub(crate) fn subscribed(&mut self, subscribed: &Subscribed) {
        self.wants_snapshot = false;
        if self.incarnation.is_none() {
            self.cutoff = subscribed.cutoff;
            self.append_bound = subscribed.append_bound;
            if self.first == Start::Latest {
                self.first_end = subscribed.end.unwrap_or_default();
            }
        }
        let incarnation = *self.incarnation.get_or_insert(subscribed.incarnation);
        if incarnation == subscribed.incarnation {
            self.present = None;
            self.next.get_or_insert(subscribed.from);
            if subscribed.first_horizon > Offset::ZERO {
                self.snapshot.first_horizon = subscribed.first_horizon;
            }
        } else {
            // The gap that ends the former incarnation comes next. Stay in that one until then, so that the gap is requested
            // again if the connection breaks.
            self.present = Some(subscribed.incarnation);
        }
    }

    /// Advances over a range that was delivered.
    pub(crate) fn delivered(&mut self, deliver: &Deliver) -> Result<(), OffsetMismatch> {
        self.advance(deliver.from, Some(deliver.to))
    }

    /// Records when a batch was appended that the cursor has passed.
    pub(crate) const fn set_append_bound(&mut self, bound: AppendBound) {
        self.append_bound = Some(bound);
    }

    /// Advances over a gap.
    pub(crate) fn skipped(&mut self, gap: &Gap) -> Result<(), OffsetMismatch> {
        self.advance(gap.from, gap.to)
    }

    fn advance(&mut self, from: Offset, to: Option<Offset>) -> Result<(), OffsetMismatch> {
        match self.next {
            Some(expected) if expected != from => Err(OffsetMismatch {
                found: from,
                expected,
            }),
            _ => {
                self.incarnation = self.present.take().or(self.incarnation);
                self.next = to;
                if to.is_none() {
                    self.snapshot = Snapshot::default();
                    self.cutoff = Offset::ZERO;
                    self.first_end = Offset::ZERO;
                    self.append_bound = None;
                }
                Ok(())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use felix_wire::{GapReason, Lost, Selection, SlowPolicy};

    use super::*;

    const INCARNATION: Incarnation = Incarnation(7);
    const NEXT_INCARNATION: Incarnation = Incarnation(8);

    fn subscribed(incarnation: Incarnation, from: u64) -> Subscribed {
        Subscribed {
            incarnation,
            from: Offset(from),
            policy: Some(SlowPolicy::DropNew),
            window: 1,
            owner: None,
            end: None,
            first_horizon: Offset::ZERO,
            cutoff: Offset::ZERO,
            has_passed_cuts: false,
            append_bound: None,
        }
    }

    fn deliver(from: u64, to: u64) -> Deliver {
        Deliver {
            from: Offset(from),
            to: Offset(to),
            selection: Selection::All,
            batch: Default::default(),
        }
    }

    fn gap(from: u64, to: Option<u64>) -> Gap {
        let reason = if to.is_some() {
            GapReason::DropNew
        } else {
            GapReason::FormerIncarnation
        };
        Gap {
            from: Offset(from),
            to: to.map(Offset),
            reason,
            lost: Lost::AtMost(1),
        }
    }

    #[test]
    fn it_comes_back_where_it_was() {
        let mut cursor = Cursor::new(Start::Latest);
        assert_eq!(cursor.request(), (Start::Latest, Incarnation(0)));
        cursor.subscribed(&subscribed(INCARNATION, 100));
        assert_eq!(
            cursor.request(),
            (Start::Offset(Offset(100)), INCARNATION),
            "latest is asked for once only"
        );
        cursor.delivered(&deliver(100, 110)).unwrap();
        cursor.skipped(&gap(110, Some(150))).unwrap();
        assert_eq!(cursor.request(), (Start::Offset(Offset(150)), INCARNATION));
        cursor.subscribed(&subscribed(INCARNATION, 150));
        cursor.delivered(&deliver(150, 151)).unwrap();
    }

    #[test]
    fn it_names_a_later_snapshot_until_it_has_passed_its_horizon() {
        let mut cursor = Cursor::at(ShardPosition::new(Incarnation(1), Offset(3)));
        for (horizon, named) in [(10, 0), (20, 20), (15, 20)] {
            cursor.enter(Snapshot {
                horizon: Offset(horizon),
                first_horizon: Offset(10),
            });
            assert_eq!(cursor.later_horizon(), Offset(named));
        }
        let mut resumed = Cursor::at(cursor.position().unwrap());
        assert_eq!(resumed.later_horizon(), Offset(20));
        resumed.delivered(&deliver(3, 20)).unwrap();
        assert_eq!(resumed.later_horizon(), Offset::ZERO);
    }

    #[test]
    fn a_late_joiner_asks_for_the_snapshot_again_before_it_has_read_a_frame() {
        let mut cursor = Cursor::new(Start::Earliest);
        let unopened = Cursor::at(ShardPosition::new(INCARNATION, Offset::ZERO)).in_place_of(&cursor);
        assert_eq!(unopened.requested_first_horizon(), Subscribe::ANY_HORIZON);
        cursor.subscribed(&Subscribed {
            first_horizon: Offset(40),
            ..subscribed(INCARNATION, 0)
        });
        for cursor in [cursor, Cursor::at(cursor.position().unwrap())] {
            assert_eq!(cursor.requested_first_horizon(), Offset(40));
        }
    }

    #[test]
    fn a_hole_that_nobody_explains_is_found() {
        let mut cursor = Cursor::new(Start::Earliest);
        cursor.subscribed(&subscribed(INCARNATION, 0));
        cursor.delivered(&deliver(0, 10)).unwrap();
        let found = cursor.delivered(&deliver(11, 12)).unwrap_err();
        assert_eq!(
            found,
            OffsetMismatch {
                found: Offset(11),
                expected: Offset(10)
            }
        );
        assert!(cursor.skipped(&gap(9, Some(11))).is_err());
    }

    #[test]
    fn a_former_incarnation_is_left_with_the_gap_that_ends_it() {
        let mut cursor = Cursor::new(Start::Earliest);
        cursor.subscribed(&subscribed(INCARNATION, 0));
        cursor.delivered(&deliver(0, 10)).unwrap();
        for incarnation in [NEXT_INCARNATION, Incarnation(9)] {
            cursor.subscribed(&subscribed(incarnation, 10));
            assert_eq!(cursor.request(), (Start::Offset(Offset(10)), INCARNATION));
        }
        cursor.skipped(&gap(10, None)).unwrap();
        assert_eq!(cursor.request(), (Start::Offset(Offset(0)), Incarnation(9)));
    }

    #[test]
    fn a_new_incarnation_begins_with_a_gap_and_any_offset() {
        let mut cursor = Cursor::new(Start::Earliest);
        cursor.subscribed(&subscribed(INCARNATION, 0));
        cursor.delivered(&deliver(0, 10)).unwrap();
        cursor.subscribed(&subscribed(NEXT_INCARNATION, 0));
        cursor.skipped(&gap(10, None)).unwrap();
        assert_eq!(
            cursor.request(),
            (Start::Offset(Offset(0)), NEXT_INCARNATION),
            "what is no longer kept of it is reported, too"
        );
        cursor.delivered(&deliver(0, 3)).unwrap();
        assert_eq!(cursor.request(), (Start::Offset(Offset(3)), NEXT_INCARNATION));
    }
}
