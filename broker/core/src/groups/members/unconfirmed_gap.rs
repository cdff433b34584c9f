//! Gaps that were sent to a member and may not have arrived. If the member's QUIC stream ends before it has
//! confirmed them, or the shard gets another leader, they are sent again. Dispatch does not wait for the confirmation.

use core::ops::Range;

use felix_wire::{Gap, GapReason, Lost, Offset};

use crate::groups::consumer::ConsumerId;

/// The gap for the records of a former incarnation of the shard. It cannot be joined with others, because it has no end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FormerIncarnationGap {
    Due,
    SentTo(ConsumerId),
}

impl FormerIncarnationGap {
    pub(super) const GAP: Gap = Gap {
        from: Offset::ZERO,
        to: None,
        reason: GapReason::FormerIncarnation,
        lost: Lost::Unknown,
    };
}

/// The unconfirmed gaps, joined into one so that their memory is bounded.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct UnconfirmedGap {
    gap: Option<Gap>,
}

impl UnconfirmedGap {
    /// A gap that was read from the log.
    pub(super) const fn recovered(range: Range<Offset>, reason: GapReason) -> Self {
        Self {
            gap: Some(Gap {
                from: range.start,
                to: Some(range.end),
                reason,
                lost: Lost::AtMost(range.start.distance_to(range.end)),
            }),
        }
    }

    pub(super) fn add(&mut self, gap: Gap) {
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
    pub(super) fn append(&mut self, other: Self) {
        if let Some(gap) = other.gap {
            self.add(gap);
        }
    }

    pub(super) const fn take(&mut self) -> Option<Gap> {
        self.gap.take()
    }
}

/// The gaps of one QUIC stream.
#[derive(Clone, Debug, Default)]
pub(crate) struct SentGaps {
    /// The gap of the last poll. The next poll shows that it was written.
    in_write: Option<Range<Offset>>,
    unconfirmed: UnconfirmedGap,
    count: u64,
}

impl SentGaps {
    /// The number of gap frames.
    pub(crate) const fn count(&self) -> u64 {
        self.count
    }

    pub(super) const fn unconfirmed(&self) -> UnconfirmedGap {
        self.unconfirmed
    }

    /// A poll has taken these gaps. `own` was dispatched to this member, and `orphaned` to one whose QUIC stream has ended.
    pub(super) fn add(&mut self, orphaned: Option<Gap>, own: Option<Gap>) {
        for gap in [orphaned, own].into_iter().flatten() {
            self.unconfirmed.add(gap);
            self.count += 1;
        }
        self.in_write = own.and_then(|gap| Some(gap.from..gap.to?));
    }

    /// A poll has taken the [`FormerIncarnationGap`].
    pub(super) const fn add_former(&mut self) {
        self.count += 1;
    }

    /// The offsets of the last poll's gap, which the member still holds.
    pub(crate) const fn take_in_write(&mut self) -> Option<Range<Offset>> {
        self.in_write.take()
    }

    /// The member has got all gaps. Returns whether any was unconfirmed.
    pub(super) const fn confirm(&mut self) -> bool {
        self.unconfirmed.take().is_some()
    }
}
