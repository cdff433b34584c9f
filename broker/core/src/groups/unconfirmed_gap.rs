//! Gaps that were sent to a member and may not have arrived. The member confirms a gap with an ack of its first offset. If its QUIC
//! stream ends before that, the gap is sent again. Dispatch does not wait for the confirmation.

use core::ops::Range;

use felix_wire::{Gap, Lost, Offset};

/// The unconfirmed gaps, joined into one so that their memory is bounded.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct UnconfirmedGap {
    gap: Option<Gap>,
    /// The first offset of the gap that was added last. Frames arrive in order, so its ack confirms the earlier ones too.
    latest: Offset,
}

impl UnconfirmedGap {
    pub(super) fn add(&mut self, gap: Gap) {
        self.latest = gap.from;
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
            self.add(gap);
            // One member's ack says nothing about the gaps of another.
            self.latest = Offset(u64::MAX);
        }
    }

    pub(super) fn confirm(&mut self, acked: &Range<Offset>) {
        self.gap.take_if(|_| acked.contains(&self.latest));
    }

    pub(super) const fn take(&mut self) -> Option<Gap> {
        self.gap.take()
    }
}
