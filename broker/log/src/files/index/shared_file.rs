//! [`SharedFile`]: what is kept in memory about one shared file.

use std::time::Duration;

use super::SharedBytes;
use crate::base::sizes::Sizes;
use crate::formats::{
    hard_state::HardStateEntry,
    paths::ShardKey,
    shared::{
        footer::{Footer, States},
        name::FileName,
        slice::{SegmentId, Slice, Table},
    },
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// It takes commits.
    Open,
    /// Only memory has its tables. The remains of a failed commit may follow its entries.
    Closed,
    /// Its footer is synced, but the file may not end with it yet.
    FooterPending(States),
    HasFooter(States),
}

/// Which hard states a file has that `notes` may lack. Each variant includes the ones before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum HardStatesIn {
    None,
    /// They only say how far logs without replicas were synced.
    Optional,
    /// Those of replicas, and marks of early acks. Without its mark, a log would hide what a crash has lost.
    Required,
}

#[derive(Debug)]
pub(crate) struct SharedFile {
    pub(crate) name: FileName,
    pub(crate) stage: Stage,
    /// Where its entries end, once it is closed.
    pub(crate) end: u64,
    /// The live and the dead ones, sorted by their id.
    pub(crate) slices: Vec<Slice>,
    pub(crate) bytes: SharedBytes,
    pub(crate) hard_states: HardStatesIn,
    /// The slices that are to be settled. Some may have died since.
    pub(crate) to_settle: Vec<SegmentId>,
    /// Those that could not be settled since the last tick.
    pub(crate) postponed: Vec<SegmentId>,
    /// Whether it can only be erased as a whole, so that all its slices have to be settled.
    pub(crate) is_indivisible: bool,
    /// When its dead bytes have to be erased, by the monotonic clock. `None` if it has none.
    pub(crate) erase_at: Option<Duration>,
    /// Whether it may have dead bytes of slices that are not in the list.
    pub(crate) has_unlisted: bool,
    /// The tick from which on its marker may become a late one. `None` if that is done, or the file is open.
    pub(crate) mark_late_at: Option<u64>,
    /// Whether all of it was read ahead for settling.
    pub(crate) is_prefetched: bool,
    /// Whether work on it has failed since the last tick.
    pub(crate) is_paused: bool,
}

impl SharedFile {
    pub(crate) fn new(name: FileName, slices: Vec<Slice>) -> Self {
        Self {
            name,
            stage: Stage::Open,
            end: 0,
            bytes: SharedBytes {
                live: slices.iter().map(Slice::bytes).sum(),
                dead: 0,
            },
            slices,
            hard_states: HardStatesIn::None,
            to_settle: Vec::new(),
            postponed: Vec::new(),
            is_indivisible: name.is_held,
            erase_at: None,
            has_unlisted: false,
            mark_late_at: None,
            is_prefetched: false,
            is_paused: false,
        }
    }

    pub(crate) fn note_hard_states<'a>(&mut self, entries: impl IntoIterator<Item = &'a HardStateEntry>) {
        for entry in entries {
            let kind = if entry.is_of_replica() || entry.hard_state.acks_early() {
                HardStatesIn::Required
            } else {
                HardStatesIn::Optional
            };
            self.hard_states = self.hard_states.max(kind);
        }
    }

    /// Chooses the slices that are settled: those with small extents, because they read slowly and keep more space than they need.
    /// A file with little data is not worth its place in the index, and is settled as a whole.
    pub(crate) fn close(&mut self, end: u64, sizes: &Sizes) {
        self.stage = Stage::Closed;
        self.end = end;
        let is_scattered =
            |slice: &&Slice| slice.bytes() < sizes.smallest_extent.saturating_mul(slice.extents.into());
        self.to_settle = self.live().filter(is_scattered).map(|slice| slice.id).collect();
        if self.is_indivisible || self.bytes.live < (sizes.shared_file / 16).min(1 << 20) {
            self.settle_all();
        }
    }

    pub(crate) fn settle_all(&mut self) {
        self.to_settle = self.live().map(|slice| slice.id).collect();
        self.postponed.clear();
    }

    /// Takes the tables of the slices that the footer lists, and drops them from memory.
    pub(crate) fn take_footer(&mut self, footer: Footer) {
        self.stage = Stage::FooterPending(footer.states);
        self.hard_states = HardStatesIn::None;
        for listed in footer.slices {
            if let Ok(at) = self.position(listed.id) {
                (self.slices[at].table, self.slices[at].slot) = (listed.table, listed.slot);
            }
        }
    }

    pub(crate) const fn finish_footer(&mut self) {
        if let Stage::FooterPending(states) = self.stage {
            self.stage = Stage::HasFooter(states);
        }
    }

    /// Replaces the tables of a damaged footer with those that a scan has found.
    pub(crate) fn take_scanned(&mut self, found: Vec<Slice>) {
        for slice in &mut self.slices {
            slice.table = Table::InMemory(Vec::new());
        }
        for slice in found {
            if let Ok(at) = self.position(slice.id) {
                self.slices[at].table = slice.table;
            }
        }
        self.note_unlisted();
        // The tables would stay in memory otherwise.
        self.settle_all();
    }

    pub(crate) const fn has_footer(&self) -> bool {
        matches!(self.stage, Stage::HasFooter(_))
    }

    pub(crate) fn slice(&self, id: SegmentId) -> Option<&Slice> {
        self.position(id).ok().map(|at| &self.slices[at])
    }

    pub(crate) fn live(&self) -> impl Iterator<Item = &Slice> {
        self.slices.iter().filter(|slice| !slice.is_dead)
    }

    /// Whether a start could find a dead batch of these logs in the file, or one of their hard states.
    pub(crate) fn may_revive(&self, is_meant: impl Fn(ShardKey) -> bool) -> bool {
        let has_dead = || {
            self.slices
                .iter()
                .any(|slice| slice.is_dead && is_meant(slice.id.0))
        };
        !self.has_footer() || self.has_unlisted || (self.erase_at.is_some() && has_dead())
    }

    /// The file may have dead bytes that no slice describes. They are erased at once.
    pub(crate) fn note_unlisted(&mut self) {
        self.has_unlisted = true;
        self.erase_by(Duration::ZERO);
    }

    fn erase_by(&mut self, time: Duration) {
        self.erase_at = Some(self.erase_at.map_or(time, |earlier| earlier.min(time)));
    }

    pub(super) fn kill(&mut self, id: SegmentId, erase_at: Duration) -> bool {
        let found = self.position(id).ok().map(|at| &mut self.slices[at]);
        let Some(slice) = found.filter(|slice| !slice.is_dead) else {
            return false;
        };
        slice.is_dead = true;
        self.bytes.live -= slice.bytes();
        self.bytes.dead += slice.bytes();
        if self.is_indivisible {
            slice.table = Table::InMemory(Vec::new());
        }
        self.erase_by(erase_at);
        true
    }

    /// Forgets the dead slices that were erased. `erased` is sorted. Others may have died meanwhile.
    pub(crate) fn forget(&mut self, erased: &[SegmentId]) {
        self.slices
            .retain(|slice| erased.binary_search(&slice.id).is_err());
        self.slices.shrink_to_fit();
        self.to_settle.shrink_to_fit();
        self.has_unlisted = false;
        // The footer keeps the tables of erased slices, which must not outweigh what is left.
        if let Stage::HasFooter(states) = self.stage
            && self.bytes.live < (self.end / 16).max(8 * states.at.saturating_sub(self.end))
        {
            self.settle_all();
        }
        self.bytes.dead = self
            .slices
            .iter()
            .filter(|slice| slice.is_dead)
            .map(Slice::bytes)
            .sum();
        self.erase_at
            .take_if(|_| self.slices.iter().all(|slice| !slice.is_dead));
    }

    pub(super) fn table_bytes(&self) -> u64 {
        let bytes = self.slices.iter().map(|slice| match &slice.table {
            Table::InMemory(table) => table.capacity() as u64,
            Table::InFooter(_) => 0,
        });
        bytes.sum()
    }

    fn position(&self, id: SegmentId) -> Result<usize, usize> {
        self.slices.binary_search_by_key(&id, |slice| slice.id)
    }
}

#[cfg(test)]
mod tests {
    use felix_wire::{Incarnation, ShardId};

    use super::*;
    use crate::formats::hard_state::HardState;

    #[test]
    fn a_full_disk_may_drop_the_end_of_a_log_but_not_its_mark_of_early_acks() {
        for (vote, expected) in [
            (0, HardStatesIn::Optional),
            (HardState::ACKS_EARLY, HardStatesIn::Required),
        ] {
            let name = FileName {
                number: 1,
                salt: Default::default(),
                is_held: false,
            };
            let mut file = SharedFile::new(name, Vec::new());
            file.note_hard_states(&[HardStateEntry {
                shard: ShardKey {
                    incarnation: Incarnation(1),
                    shard: ShardId(0),
                },
                serial: 1,
                hard_state: HardState {
                    vote,
                    ..HardState::default()
                },
            }]);
            assert_eq!(file.hard_states, expected);
        }
    }
}
