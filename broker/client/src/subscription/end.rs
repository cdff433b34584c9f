//! [`End`]: the offset that a subscription has to reach in one shard to be caught up. It is pure.

use felix_wire::{Offset, Subscribed};

use crate::error::SubscribeError;
use crate::position::ShardPosition;

/// Where a shard ended when the subscription first opened it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum End {
    /// The shard has not been open yet.
    NotOpened,
    /// Its leader is of 0.3.0 or older, and did not say.
    NotTold,
    At(ShardPosition),
}

impl End {
    /// Records that the broker has opened the shard. The first end stays, or a reader that often reconnects would never reach it.
    pub(super) fn subscribed(&mut self, subscribed: &Subscribed) {
        let incarnation = subscribed.incarnation;
        let at = |next| Self::At(ShardPosition::new(incarnation, next));
        *self = match *self {
            Self::At(end) if end.incarnation == incarnation => return,
            // What was stored at the opening is gone. Only the gap that says so is left to deliver.
            Self::At(_) => at(Offset::ZERO),
            Self::NotOpened | Self::NotTold => subscribed.end.map_or(Self::NotTold, at),
        };
    }

    /// A reader that has got records of a snapshot lacks those that replaced the others, until it is at the snapshot's horizon.
    pub(super) fn raise(&mut self, horizon: Offset) {
        if let Self::At(end) = self {
            end.next = end.next.max(horizon);
        }
    }

    /// The end's offset, if a reader at `position` is in its incarnation.
    pub(super) fn offset_for(self, position: Option<ShardPosition>) -> Option<Offset> {
        let Self::At(end) = self else { return None };
        (position?.incarnation == end.incarnation).then_some(end.next)
    }

    /// Whether a reader at `position` is caught up.
    pub(super) fn is_reached(self, position: Option<ShardPosition>) -> Result<bool, SubscribeError> {
        if self == Self::NotTold {
            return Err(SubscribeError::CaughtUpUnsupported);
        }
        let offsets = position.zip(self.offset_for(position));
        Ok(offsets.is_some_and(|(position, end)| position.next >= end))
    }
}

#[cfg(test)]
mod tests {
    use felix_wire::Incarnation;

    use super::*;

    /// The end after responses with these incarnations and ends.
    fn after(responses: &[(u128, Option<u64>)]) -> End {
        let mut end = End::NotOpened;
        for &(incarnation, told) in responses {
            end.subscribed(&Subscribed {
                incarnation: Incarnation(incarnation),
                from: Offset::ZERO,
                policy: None,
                window: 0,
                owner: None,
                end: told.map(Offset),
            });
        }
        end
    }

    fn is_reached(end: End, incarnation: u128, next: u64) -> Option<bool> {
        let (incarnation, next) = (Incarnation(incarnation), Offset(next));
        end.is_reached(Some(ShardPosition::new(incarnation, next))).ok()
    }

    #[test]
    fn the_first_end_outlasts_reconnects_and_rollbacks() {
        let end = after(&[(1, Some(10)), (1, Some(20)), (1, None), (1, Some(5))]);
        let reached = [9, 10, 11].map(|next| is_reached(end, 1, next));
        assert_eq!(reached, [Some(false), Some(true), Some(true)]);
    }

    #[test]
    fn offsets_of_a_former_incarnation_do_not_count() {
        assert_eq!(is_reached(after(&[(2, Some(10))]), 1, 50), Some(false));
        assert_eq!(is_reached(after(&[(2, Some(0))]), 1, 0), Some(false));
    }

    #[test]
    fn a_later_incarnation_is_the_end_once_it_is_entered() {
        let end = after(&[(1, Some(10)), (2, Some(20)), (2, Some(30))]);
        assert_eq!(is_reached(end, 1, 5), Some(false));
        assert_eq!(is_reached(end, 2, 0), Some(true));
    }

    #[test]
    fn an_unknown_end_is_never_reached() {
        assert_eq!(is_reached(after(&[]), 1, 0), Some(false));
        assert_eq!(is_reached(after(&[(1, None)]), 1, 0), None);
        assert_eq!(is_reached(after(&[(1, None), (1, Some(3))]), 1, 3), Some(true));
    }
}
