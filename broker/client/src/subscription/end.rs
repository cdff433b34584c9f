//! [`End`]: the offset that a subscription has to reach in one shard to be caught up. It is pure.

use felix_wire::{Incarnation, Offset, Subscribed};

use crate::position::ShardPosition;

/// A reader gives up when it has passed its end this often, and has each time found that end raised. It then reads more slowly than
/// the shard is written. The number of snapshots would be no proof, because many small ones may follow each other during one pass.
const MAX_PASSES: u8 = 3;

/// Where a shard ended when the subscription first opened it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum End {
    /// The shard has not been open yet.
    NotOpened,
    /// The shard was added later, so all its records are newer than the subscription.
    Empty,
    At(Target),
}

/// An end that is known.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Target {
    incarnation: Incarnation,
    next: Offset,
    /// Where the end was when the reader began its present pass towards it.
    pass_end: Offset,
    /// The passes that have not reached the end.
    passes: u8,
}

impl End {
    /// Records that the broker has opened the shard. The first end stays, or a reader that often reconnects would never reach it.
    pub(super) fn subscribed(&mut self, subscribed: &Subscribed) {
        let incarnation = subscribed.incarnation;
        let at = |next| {
            Self::At(Target {
                incarnation,
                next,
                pass_end: next,
                passes: 0,
            })
        };
        *self = match *self {
            Self::Empty => return,
            Self::At(end) if end.incarnation == incarnation => return,
            // What was stored at the opening is gone. Only the gap that says so is left to deliver.
            Self::At(_) => at(Offset::ZERO),
            Self::NotOpened => subscribed.end.map_or(Self::NotOpened, at),
        };
    }

    /// Lowers the end to where the shard was at an earlier time. Without that position, or in another incarnation, all records are newer.
    pub(super) fn lower(&mut self, earlier: Option<ShardPosition>) {
        let Self::At(end) = self else { return };
        let earlier = earlier.filter(|earlier| earlier.incarnation == end.incarnation);
        // A reader that starts within a transaction goes back to its beginning, and keeps its start as its cutoff.
        end.next = end
            .next
            .min(earlier.map_or(Offset::ZERO, |earlier| earlier.next.max(earlier.cutoff)));
    }

    /// Raises the end to the horizon of a snapshot. Compaction has removed records from the snapshot, and the reader
    /// has all that replaced them only when it reaches the horizon. `next` is the reader's offset.
    pub(super) fn raise(&mut self, horizon: Offset, next: Offset) {
        let Self::At(end) = self else { return };
        if horizon <= end.next {
            return;
        }
        if next >= end.pass_end {
            let was_reached = next >= end.next;
            end.passes = if was_reached {
                0
            } else {
                end.passes.saturating_add(1)
            };
            end.pass_end = horizon;
        }
        end.next = horizon;
    }

    /// Returns whether the reader should give up waiting for the end, and then counts its passes anew.
    pub(super) const fn take_overrun(&mut self) -> bool {
        match self {
            Self::At(end) if end.passes >= MAX_PASSES => {
                end.passes = 0;
                true
            }
            Self::At(_) | Self::NotOpened | Self::Empty => false,
        }
    }

    /// The end's offset, if a reader at `position` is in its incarnation.
    pub(super) fn offset_for(self, position: Option<ShardPosition>) -> Option<Offset> {
        let Self::At(end) = self else { return None };
        (position?.incarnation == end.incarnation).then_some(end.next)
    }

    /// Whether a reader at `position` is caught up.
    pub(super) fn is_reached(self, position: Option<ShardPosition>) -> bool {
        let offsets = position.zip(self.offset_for(position));
        self == Self::Empty || offsets.is_some_and(|(position, end)| position.next >= end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The end after responses with these incarnations and ends.
    fn after(responses: &[(u128, u64)]) -> End {
        let mut end = End::NotOpened;
        for &(incarnation, told) in responses {
            end.subscribed(&Subscribed {
                incarnation: Incarnation(incarnation),
                from: Offset::ZERO,
                policy: None,
                window: 0,
                owner: None,
                end: Some(Offset(told)),
                first_horizon: Offset::ZERO,
                cutoff: Offset::ZERO,
                has_passed_cuts: false,
                append_bound: None,
            });
        }
        end
    }

    fn is_reached(end: End, incarnation: u128, next: u64) -> bool {
        let incarnation = Incarnation(incarnation);
        let next = Offset(next);
        end.is_reached(Some(ShardPosition::new(incarnation, next)))
    }

    #[test]
    fn the_first_end_outlasts_reconnects() {
        let end = after(&[(1, 10), (1, 20), (1, 5)]);
        let reached = [9, 10, 11].map(|next| is_reached(end, 1, next));
        assert_eq!(reached, [false, true, true]);
    }

    #[test]
    fn offsets_of_a_former_incarnation_do_not_count() {
        assert!(!is_reached(after(&[(2, 10)]), 1, 50));
        assert!(!is_reached(after(&[(2, 0)]), 1, 0));
    }

    #[test]
    fn a_later_incarnation_is_the_end_once_it_is_entered() {
        let end = after(&[(1, 10), (2, 20), (2, 30)]);
        assert!(!is_reached(end, 1, 5));
        assert!(is_reached(end, 2, 0));
    }

    #[test]
    fn a_reader_gives_up_only_if_the_end_keeps_ahead_of_it() {
        // The offset at which a reader gives up that meets a later snapshot at each offset.
        let gives_up_at = |ahead: u64, offsets: u64| {
            let mut end = after(&[(1, 100)]);
            (1..offsets).find(|next| {
                end.raise(Offset(next + ahead), Offset(*next));
                end.take_overrun()
            })
        };
        assert_eq!(gives_up_at(100, 1000), Some(300));
        assert_eq!(gives_up_at(5000, 1000), None, "it is still in its second pass");
        assert_eq!(gives_up_at(1, 1000), None, "it has caught up in between");
    }

    #[test]
    fn an_unknown_end_is_never_reached() {
        assert!(!is_reached(after(&[]), 1, 0));
    }
}
