//! Gaps that were sent to a member and may not have arrived. If the member's QUIC stream ends before it has
//! confirmed them, or the shard gets another leader, they are sent again. Dispatch does not wait for the confirmation.

use core::ops::Range;

use felix_wire::{Gap, GapReason, Lost, Offset};

use crate::groups::members::member::ConsumerId;

/// The gap for the records of a former incarnation of the shard. It cannot be joined with others, because it has no end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FormerIncarnationGap {
    Due,
    SentTo(ConsumerId),
}

impl FormerIncarnationGap {
    pub(crate) const GAP: Gap = Gap {
        from: Offset::ZERO,
        to: None,
        reason: GapReason::FormerIncarnation,
        lost: Lost::Unknown,
    };
}

/// The unconfirmed gaps, joined into one so that their memory is bounded.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct UnconfirmedGap {
    gap: Option<Gap>,
}

impl UnconfirmedGap {
    /// A gap that was read from the log.
    pub(crate) const fn recovered(range: Range<Offset>, reason: GapReason) -> Self {
        Self {
            gap: Some(Gap {
                from: range.start,
                to: Some(range.end),
                reason,
                lost: Lost::AtMost(range.start.distance_to(range.end)),
            }),
        }
    }

    pub(crate) fn add(&mut self, gap: Gap) {
        self.gap = Some(self.gap.map_or(gap, |before| Gap {
            from: before.from.min(gap.from),
            to: before.to.max(gap.to),
            reason: gap.reason,
            // Some of the earlier gaps may have arrived.
            lost: match (before.lost, gap.lost) {
                (Lost::Exactly(one) | Lost::AtMost(one), Lost::Exactly(other) | Lost::AtMost(other)) => {
                    Lost::AtMost(one.saturating_add(other))
                }
                (Lost::Unknown, _) | (_, Lost::Unknown) => Lost::Unknown,
            },
        }));
    }

    /// Adds the gaps of a QUIC stream that has ended.
    pub(crate) fn append(&mut self, other: Self) {
        if let Some(gap) = other.gap {
            self.add(gap);
        }
    }

    pub(crate) const fn take(&mut self) -> Option<Gap> {
        self.gap.take()
    }
}
