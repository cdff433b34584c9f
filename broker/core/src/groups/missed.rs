//! Counts the records that a group misses, so that the broker can say who loses records.

use alloc::vec::Vec;
use core::{mem, ops::Range};

use felix_wire::{Gap, GapReason, GroupKind, Lost, Offset, SubscriptionName};

use super::{
    Groups,
    group::{Context, Group},
};
use crate::cursor::Delivery;

/// A longer gap spans an offset jump, so nobody knows the number of its records.
const MAX_COUNTED_GAP: u64 = 1 << 31;

/// Records that a group has missed for one reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Missed {
    /// The group's name.
    pub group: SubscriptionName,
    /// The policy that has dropped them, `not_kept` or `damaged`.
    pub reason: &'static str,
    /// Their number. Unless they were dropped, it is an upper limit.
    pub records: u64,
}

/// What one group has missed since the caller has last taken it.
#[derive(Clone, Debug, Default)]
pub(crate) struct MissedCounts {
    /// The part of the group's dropped records that was taken.
    dropped_taken: u64,
    not_kept: u64,
    damaged: u64,
}

impl MissedCounts {
    /// A member gets this gap. Dropped records are left out, because they count from the moment of their drop.
    pub(crate) fn add(&mut self, gap: Gap) {
        let (Lost::Exactly(records) | Lost::AtMost(records)) = gap.lost else {
            return;
        };
        let records = if records < MAX_COUNTED_GAP { records } else { 1 };
        if gap.reason == GapReason::NotKept {
            self.not_kept += records;
        } else if gap.reason == GapReason::Damaged {
            self.damaged += records;
        }
    }
}

impl Group {
    pub(crate) fn take_missed(
        &mut self,
        name: &SubscriptionName,
        context: &Context<'_>,
        out: &mut Vec<Missed>,
    ) {
        let counts = &mut self.missed;
        let dropped = self.records.dropped(context).saturating_sub(counts.dropped_taken);
        counts.dropped_taken += dropped;
        let policy = self.config.window.map(|(policy, _)| (policy.as_str(), dropped));
        let in_gaps = [
            ("not_kept", mem::take(&mut counts.not_kept)),
            ("damaged", mem::take(&mut counts.damaged)),
        ];
        let all = policy.into_iter().chain(in_gaps);
        out.extend(
            all.filter(|(_, records)| *records > 0)
                .map(|(reason, records)| Missed {
                    group: name.clone(),
                    reason,
                    records,
                }),
        );
    }

    /// The first offset that the group has neither dispatched nor in memory. `None` while a cursor keeps its records, and for
    /// responders, whose old requests have no requester any more.
    fn first_needed(&self) -> Option<Offset> {
        if self.records.is_attached() || self.config.kind == GroupKind::Responders {
            return None;
        }
        let mut first = self.next;
        while let Some(Delivery::Batch { to, .. }) = self.records.find(first) {
            first = *to;
        }
        Some(first)
    }
}

impl Groups {
    /// False if there is certainly nothing [`Missed`] to take.
    pub fn may_have_missed(&self) -> bool {
        !self.is_empty() || !self.missed_by_deleted.is_empty()
    }

    /// See [`ClientAccess::take_missed_by_groups`](crate::ClientAccess::take_missed_by_groups).
    pub(crate) fn take_missed(&mut self, context: &Context<'_>) -> Vec<Missed> {
        let mut missed = mem::take(&mut self.missed_by_deleted);
        for (name, group) in &mut self.groups {
            group.take_missed(name, context, &mut missed);
        }
        missed
    }

    /// The offsets below the shard's `first` one that each group still needs. They count as [`Missed`] once a member gets their gap.
    pub fn overtaken(&self, first: Offset) -> impl Iterator<Item = (&SubscriptionName, Range<Offset>)> {
        let all = self.groups.iter();
        all.filter_map(move |(name, group)| Some((name, group.first_needed()?..first)))
            .filter(|(_, offsets)| !offsets.is_empty())
    }
}
