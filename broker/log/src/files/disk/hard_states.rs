//! The hard states of all logs on a volume: how far each log was synced and, for a replica, Raft's term and vote.
//!
//! A hard state is written to the journal, where it shares the sync of a commit. Before its shared file gets a footer or is removed,
//! the newest hard state of every log is written to one file, which is named `notes`.

use std::{
    collections::BTreeMap,
    io::{self, IoSlice},
    sync::Mutex,
};

use super::Disk;
use crate::{
    base::{lock, machine::Access},
    formats::{
        damage::PossibleLoss,
        hard_state::{FILE, HardState, HardStateEntry, encode_file},
        paths::ShardKey,
    },
};

/// This file has its own temporary name, because the volume worker may use the usual one at the same time.
pub(crate) const TEMPORARY: &str = "notes.tmp";

#[derive(Default)]
pub(crate) struct HardStates {
    /// Never held during a file operation.
    state: Mutex<State>,
    /// Held while the file is written.
    file: Mutex<()>,
}

#[derive(Default)]
struct State {
    serial: u64,
    synced: BTreeMap<ShardKey, HardStateEntry>,
}

impl HardStates {
    pub(crate) fn are_none_synced(&self) -> bool {
        lock(&self.state).synced.is_empty()
    }

    pub(crate) fn of(&self, shard: ShardKey) -> HardState {
        lock(&self.state)
            .synced
            .get(&shard)
            .map(|synced| synced.hard_state)
            .unwrap_or_default()
    }

    /// Gives a hard state the next serial number.
    pub(crate) fn new_entry(&self, shard: ShardKey, hard_state: HardState) -> HardStateEntry {
        let mut state = lock(&self.state);
        state.serial += 1;
        HardStateEntry {
            shard,
            serial: state.serial,
            hard_state,
        }
    }

    pub(crate) fn merge(&self, hard_states: impl IntoIterator<Item = HardStateEntry>) {
        let mut state = lock(&self.state);
        for hard_state in hard_states {
            state.serial = state.serial.max(hard_state.serial);
            let known = state.synced.entry(hard_state.shard).or_insert(hard_state);
            if known.serial < hard_state.serial {
                *known = hard_state;
            }
        }
    }

    /// Removes the hard states of the shards for which `is_gone` holds. No file without a footer may have one of theirs.
    pub(crate) fn forget(&self, disk: &Disk, is_gone: impl Fn(ShardKey) -> bool) -> io::Result<()> {
        let forgotten: Vec<_> = lock(&self.state)
            .synced
            .extract_if(.., |shard, _| is_gone(*shard))
            .map(|(_, hard_state)| hard_state)
            .collect();
        if forgotten.is_empty() {
            return Ok(());
        }
        // After a failure the file still has these entries, so keep them in memory for the retry.
        self.save(disk).inspect_err(|_| self.merge(forgotten))
    }

    /// Replaces the hard states of all known logs, and of `shards`, with ones that record a loss. This applies to every log,
    /// because it is not known here which of them are replicas.
    pub(crate) fn invalidate(&self, shards: impl Iterator<Item = ShardKey>, possible_loss: PossibleLoss) {
        let mut state = lock(&self.state);
        state.serial += 1;
        let known: Vec<ShardKey> = state.synced.keys().copied().collect();
        for shard in shards.chain(known) {
            let last = state
                .synced
                .get(&shard)
                .map(|synced| synced.hard_state)
                .unwrap_or_default();
            let hard_state = HardState {
                replica: 0,
                vote: if possible_loss == PossibleLoss::Records {
                    HardState::END_LOST
                } else {
                    last.vote
                },
                committed: HardState::LOST,
                ..last
            };
            let serial = state.serial;
            state.synced.insert(
                shard,
                HardStateEntry {
                    shard,
                    serial,
                    hard_state,
                },
            );
        }
    }

    /// Writes the file, unless the volume has never had a hard state.
    pub(crate) fn save(&self, disk: &Disk) -> io::Result<()> {
        let _guard = lock(&self.file);
        let state = lock(&self.state);
        if state.serial == 0 {
            return Ok(());
        }
        let bytes = encode_file(state.synced.values());
        drop(state);
        disk.replace_through(TEMPORARY, &disk.root.join(FILE), |file| {
            file.write_at(0, &mut [IoSlice::new(&bytes)])
        })?;
        reserve_next_file(disk, bytes.len()).ok();
        Ok(())
    }

    /// Renews the reservation for the next file, at a start. It is not synced, so a power loss may have taken it.
    pub(crate) fn renew_reservation(&self, disk: &Disk) {
        let _guard = lock(&self.file);
        let bytes = encode_file(lock(&self.state).synced.values());
        reserve_next_file(disk, bytes.len()).ok();
    }
}

/// Reserves the space for the successor of a file of this length. Without it, a full disk would keep replicas from opening, and would
/// make the journal drop the ends of the other logs.
fn reserve_next_file(disk: &Disk, length: usize) -> io::Result<()> {
    let spare = disk.machine.open(&disk.root.join(TEMPORARY), Access::Create)?;
    spare.reserve(0, 2 * length as u64)
}
