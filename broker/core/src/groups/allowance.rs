//! Keeps a shard's groups within their allowance: the bytes that control batches may take in the log beside the records.
//!
//! Each record is acknowledged once, but may fail again and again. So only failures and short delays are paced. Once half of the
//! allowance is used, they may take another quarter in the time for which the log keeps a batch. The last quarter is left to acks,
//! long delays and members.

use core::time::Duration;

use felix_wire::{HEADER_LEN, Offset};

use super::{Groups, clocks::Clocks, stored::next_entry};
use crate::control::bytes_in_log;

/// An upper limit of the bytes of a control batch apart from the state in its one entry.
const ENTRY_OVERHEAD: usize = HEADER_LEN + 128;

/// What a shard's log allows its groups.
#[derive(Clone, Copy, Debug)]
pub struct GroupLogLimits {
    /// The bytes that control batches may take.
    pub allowance: u64,
    /// How long the log keeps a batch at most.
    pub retention_age: Duration,
    /// Where the log begins.
    pub first_offset: Offset,
}

impl Groups {
    /// Whether the groups are near their allowance, and store failures less often.
    pub fn defers_failures(&self) -> bool {
        let mut groups = self.groups.values();
        groups.any(|group| group.queue().ledger.storage().next_turn().is_some())
    }

    /// Gives their turn to the groups whose time has come. The control batches in the log take `used` bytes.
    pub(crate) fn pace(&mut self, limits: &GroupLogLimits, used: u64) {
        let Clocks { monotonic: now, wall } = self.clocks;
        let share = limits.allowance / 4 / self.groups.len().max(1) as u64;
        for group in self.groups.values_mut() {
            let storage = group.queue_mut().ledger.storage_mut();
            if used < limits.allowance / 2 {
                storage.begin_turn();
                storage.set_next_turn(None);
                continue;
            }
            let mut next_turn = storage.next_turn().unwrap_or(now);
            if next_turn <= now && storage.begin_turn() {
                let entry = next_entry(group.queue(), self.clocks, wall);
                let bytes = bytes_in_log(ENTRY_OVERHEAD + entry.len());
                let pause = limits.retention_age.as_millis() * u128::from(bytes) / u128::from(share.max(1));
                let pause = Duration::from_millis(u64::try_from(pause).unwrap_or(u64::MAX));
                next_turn = now.saturating_add(pause);
            }
            group
                .queue_mut()
                .ledger
                .storage_mut()
                .set_next_turn(Some(next_turn));
        }
    }

    /// See [`Shard::flush_failures`](crate::Shard::flush_failures).
    pub(crate) fn flush_failures(&mut self) {
        for group in self.groups.values_mut() {
            group.queue_mut().ledger.storage_mut().begin_turn();
        }
    }

    /// Whether control batches must not displace the log below `offset`, even beyond the allowance, because a group has not
    /// acknowledged all of it.
    pub(crate) fn protects_below(&self, offset: Offset) -> bool {
        self.lowest_position().is_some_and(|lowest| lowest < offset)
    }
}
