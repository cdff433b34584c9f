//! Gaps that were sent to a member and may not have arrived. The member confirms a gap with an ack of its first offset. If its QUIC
//! stream ends before that, or the shard gets another leader, the gap is sent again. Dispatch does not wait for the confirmation.

use core::ops::Range;

use felix_wire::{Gap, GapReason, Lost, MemberId, Offset};

use super::member::ConsumerId;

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
    /// The first offset of the gap that was added last. Frames arrive in order, so its ack confirms the earlier ones too.
    latest: Offset,
    /// The member that was sent that gap. Another one's ack of the same offset is the late ack of a job.
    member: Option<MemberId>,
}

impl UnconfirmedGap {
    /// A gap that was read from the log. It may join several, so no ack confirms it before it is sent again.
    pub(super) const fn recovered(range: Range<Offset>, reason: GapReason) -> Self {
        Self {
            gap: Some(Gap {
                from: range.start,
                to: Some(range.end),
                reason,
                lost: Lost::AtMost(range.start.distance_to(range.end)),
            }),
            latest: range.start,
            member: None,
        }
    }

    pub(super) fn add(&mut self, gap: Gap, member: Option<MemberId>) {
        (self.latest, self.member) = (gap.from, member);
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
        let Some(gap) = other.gap else { return };
        if self.gap.is_none() {
            *self = other;
        } else {
            // One member's ack says nothing about the gaps of another.
            self.add(gap, None);
        }
    }

    /// Returns whether the ack has confirmed the gap.
    pub(super) fn confirm(&mut self, member: MemberId, acked: &Range<Offset>) -> bool {
        let confirms = self.member == Some(member) && acked.contains(&self.latest);
        self.gap.take_if(|_| confirms).is_some()
    }

    pub(super) const fn take(&mut self) -> Option<Gap> {
        self.gap.take()
    }
}
