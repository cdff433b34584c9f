//! [`Gaps`]: the gaps that a member was told of and its program has not got yet.

use std::collections::VecDeque;

use felix_wire::Lost;

use crate::record::Gap;

/// From this many waiting gaps on, a new one is joined with the last one of its shard.
const MAX_GAPS: usize = 1024;

/// The gaps that wait for the program. Each has its number on its shard's QUIC stream, until that stream ends.
#[derive(Default)]
pub(super) struct Gaps(VecDeque<(Gap, Option<u64>)>);

impl Gaps {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn pop(&mut self) -> Option<(Gap, Option<u64>)> {
        self.0.pop_front()
    }

    /// A shard's QUIC stream has ended, so its gaps cannot be confirmed any more. The shard sends them again if it still can.
    pub(super) fn forget_numbers(&mut self, shard: usize) {
        for (_, number) in self.0.iter_mut().filter(|(gap, _)| gap.shard as usize == shard) {
            *number = None;
        }
    }

    pub(super) fn push(&mut self, gap: Gap, number: u64) {
        if self.0.len() >= MAX_GAPS
            && let Some((last, last_number)) = self.0.iter_mut().rfind(|(last, _)| last.shard == gap.shard)
        {
            // Confirming a later gap confirms the earlier ones too.
            *last_number = Some(number);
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
            self.0.push_back((gap, Some(number)));
        }
    }
}
