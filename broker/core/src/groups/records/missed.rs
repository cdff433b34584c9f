//! Counts the records that a group misses, so that the broker can say who loses records.

use alloc::vec::Vec;
use core::mem;

use felix_wire::{Gap, GapReason, Lost, SlowPolicy, SubscriptionName};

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
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct MissedCounts {
    /// The part of the group's dropped records that was taken.
    dropped_taken: u64,
    not_kept: u64,
    damaged: u64,
}

impl MissedCounts {
    /// A member gets this gap. Dropped records are left out, because they count from the moment of their drop.
    pub(super) fn add(&mut self, gap: Gap) {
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

    /// Moves the counts to `out`. `all_dropped` is the number of records that the group's cursors have ever dropped.
    pub(super) fn take(
        &mut self,
        name: &SubscriptionName,
        policy: Option<SlowPolicy>,
        all_dropped: u64,
        out: &mut Vec<Missed>,
    ) {
        let dropped = all_dropped.saturating_sub(self.dropped_taken);
        self.dropped_taken += dropped;
        let policy = policy.map(|policy| (policy.as_str(), dropped));
        let in_gaps = [
            ("not_kept", mem::take(&mut self.not_kept)),
            ("damaged", mem::take(&mut self.damaged)),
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
}
