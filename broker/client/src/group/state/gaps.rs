//! [`Gaps`]: the gaps that a member was told of and its program has not got yet.

use std::collections::VecDeque;

use felix_wire::{FORMER_INCARNATION_ACK, Lost};

use crate::record::Gap;

/// From this many waiting gaps on, a new one is joined with the last one of its shard.
const MAX_GAPS: usize = 1024;

/// The ack that confirms a gap to its shard.
#[derive(Clone, Copy)]
pub(super) struct Confirmation {
    /// The shard's epoch, to which the offset belongs.
    pub(super) epoch: u32,
    pub(super) offset: u64,
}

/// The gaps that wait for the program.
#[derive(Default)]
pub(super) struct Gaps(VecDeque<(Gap, Confirmation)>);

impl Gaps {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn pop(&mut self) -> Option<(Gap, Confirmation)> {
        self.0.pop_front()
    }

    pub(super) fn push(&mut self, gap: Gap, epoch: u32) {
        let confirmation = Confirmation {
            epoch,
            offset: gap.to.map_or(FORMER_INCARNATION_ACK.0, |_| gap.from),
        };
        if self.0.len() >= MAX_GAPS
            && let Some((last, confirms_last)) = self.0.iter_mut().rfind(|(last, _)| last.shard == gap.shard)
        {
            // The ack of a later gap confirms the earlier ones too.
            *confirms_last = confirmation;
            last.from = last.from.min(gap.from);
            last.to = last.to.zip(gap.to).map(|(one, other)| one.max(other));
            last.lost = match (last.lost, gap.lost) {
                (Lost::Exactly(one), Lost::Exactly(other)) => Lost::Exactly(one.saturating_add(other)),
                (Lost::Exactly(one) | Lost::AtMost(one), Lost::Exactly(other) | Lost::AtMost(other)) => {
                    Lost::AtMost(one.saturating_add(other))
                }
                (Lost::Unknown, _) | (_, Lost::Unknown) => Lost::Unknown,
            };
        } else {
            self.0.push_back((gap, confirmation));
        }
    }
}
