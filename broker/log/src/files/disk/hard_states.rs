//! The hard states of all logs on a volume: how far each log was synced and, for a replica, Raft's term and vote.
//!
//! A hard state is written to the journal, where it shares the sync of the small group commits. Before the journal is emptied,
//! the newest hard state of every log is written to one file, which is named `notes`.

use std::{
    collections::BTreeMap,
    io::{self, IoSlice},
    mem,
    path::Path,
    sync::{Arc, Mutex, Weak},
};

use bytes::{Buf, BufMut};
use felix_wire::{Incarnation, Offset, ShardId, Term};

use crate::{
    base::{
        lock,
        machine::{Access, Machine, if_found},
    },
    files::{audit::PossibleLoss, disk::Disk},
    formats::{frame::checksum, paths::ShardKey},
    log::shard_log::ShardLog,
};

pub(crate) const FILE: &str = "notes";
/// This file has its own temporary name, because the volume worker may use the usual one at the same time.
pub(crate) const TEMPORARY: &str = "notes.tmp";
pub(crate) const HARD_STATE_LEN: usize = 16 + 4 + 6 * 8;
const MAGIC: &[u8] = b"FLXN\x01\0\0\0";
/// Maximum number of bytes that are read from the file. It is enough for a million logs.
const MAX_BYTES: u64 = 64 << 20;

/// The persistent Raft state of a replica. A log without replicas uses only `synced_to`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HardState {
    /// The id of the replica that the log belongs to, or 0.
    pub replica: u64,
    /// The highest term that the replica has seen.
    pub term: Term,
    /// The replica that it has voted for in this term, or 0.
    pub vote: u64,
    /// The log was synced up to this offset before the hard state was saved. Recovery treats missing batches below it as damage.
    pub synced_to: Offset,
    /// The log index of a synced batch that is known to be committed by Raft.
    pub committed: u64,
}

impl HardState {
    /// A replica that has lost data stores this as `committed`. No log reaches this index, so the loss is remembered over
    /// restarts.
    pub const LOST: u64 = u64::MAX;
    /// This value of `vote` means that the journal has lost entries since the log was last opened.
    const END_LOST: u64 = u64::MAX;

    /// Whether the volume has lost hard states, so that the log's replica id, term and vote are unknown.
    pub const fn is_invalidated(&self) -> bool {
        self.replica == 0 && self.committed == Self::LOST
    }

    /// Whether the log may have acknowledged more than its files show.
    pub(crate) const fn is_end_lost(&self) -> bool {
        self.vote == Self::END_LOST
    }
}

/// A hard state as it is stored, with its shard and a serial number.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HardStateEntry {
    shard: ShardKey,
    /// The entry with the highest serial number is the valid one. The files of the journal have no order of their own.
    pub(crate) serial: u64,
    hard_state: HardState,
}

impl HardStateEntry {
    pub(crate) const fn is_of_replica(&self) -> bool {
        self.hard_state.replica > 0
    }

    pub(crate) fn encode(&self, out: &mut impl BufMut) {
        out.put_u128_le(self.shard.incarnation.0);
        out.put_u32_le(self.shard.shard.0);
        let HardState {
            replica,
            term,
            vote,
            synced_to,
            committed,
        } = self.hard_state;
        for field in [self.serial, replica, term.0, vote, synced_to.0, committed] {
            out.put_u64_le(field);
        }
    }

    /// Returns `None` if the serial number is so high that later ones could overflow.
    pub(crate) fn decode(bytes: &[u8; HARD_STATE_LEN]) -> Option<Self> {
        let mut rest = &bytes[..];
        let entry = Self {
            shard: ShardKey {
                incarnation: Incarnation(rest.get_u128_le()),
                shard: ShardId(rest.get_u32_le()),
            },
            serial: rest.get_u64_le(),
            hard_state: HardState {
                replica: rest.get_u64_le(),
                term: Term(rest.get_u64_le()),
                vote: rest.get_u64_le(),
                synced_to: Offset(rest.get_u64_le()),
                committed: rest.get_u64_le(),
            },
        };
        (entry.serial <= u64::MAX / 2).then_some(entry)
    }
}

/// Hard states that are not yet synced, each with the log that waits for it.
pub(crate) type Waiting = Vec<(HardStateEntry, Arc<ShardLog>)>;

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
    waiting: BTreeMap<ShardKey, (HardStateEntry, Weak<ShardLog>)>,
}

impl HardStates {
    /// Whether any hard state was loaded or saved since the start.
    pub(crate) fn are_used(&self) -> bool {
        lock(&self.state).serial > 0
    }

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

    /// Queues a hard state, replacing one of the same log that is still queued. Returns its serial number, and whether the queue
    /// was empty.
    pub(crate) fn push(&self, log: &Arc<ShardLog>, hard_state: HardState) -> (u64, bool) {
        let mut state = lock(&self.state);
        state.serial += 1;
        let (shard, serial, is_first) = (log.key, state.serial, state.waiting.is_empty());
        state.waiting.insert(
            shard,
            (
                HardStateEntry {
                    shard,
                    serial,
                    hard_state,
                },
                Arc::downgrade(log),
            ),
        );
        (serial, is_first)
    }

    /// Queues a hard state again after its write has failed, unless a newer one is queued. Returns whether the queue was empty.
    pub(crate) fn push_again(&self, log: &Arc<ShardLog>, hard_state: HardStateEntry) -> bool {
        let waiting = &mut lock(&self.state).waiting;
        let is_first = waiting.is_empty();
        waiting
            .entry(log.key)
            .or_insert_with(|| (hard_state, Arc::downgrade(log)));
        is_first
    }

    pub(crate) fn take_waiting(&self) -> Waiting {
        let waiting = mem::take(&mut lock(&self.state).waiting);
        waiting
            .into_values()
            .filter_map(|(hard_state, log)| Some((hard_state, log.upgrade()?)))
            .collect()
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

    /// Removes the hard states of the shards for which `is_gone` holds. The journal must hold no hard state of these shards.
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

    pub(crate) fn drop_waiting(&self, shard: ShardKey) {
        lock(&self.state).waiting.remove(&shard);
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
        let mut bytes = MAGIC.to_vec();
        state
            .synced
            .values()
            .for_each(|hard_state| hard_state.encode(&mut bytes));
        drop(state);
        bytes.put_u32_le(checksum(&bytes));
        disk.replace_through(TEMPORARY, &disk.root.join(FILE), |file| {
            file.write_at(0, &mut [IoSlice::new(&bytes)])
        })?;
        // Reserve the space for the next write now. Otherwise the journal could not be emptied on a full disk, and no log could
        // be opened.
        let spare = disk.machine.open(&disk.root.join(TEMPORARY), Access::Create);
        spare
            .and_then(|spare| spare.reserve(0, 2 * bytes.len() as u64))
            .ok();
        Ok(())
    }
}

/// Reads the file. Returns no entries if it does not exist, and `None` if it is damaged.
pub(crate) fn read(machine: &dyn Machine, root: &Path) -> io::Result<Option<Vec<HardStateEntry>>> {
    let path = root.join(FILE);
    let Some(info) = if_found(machine.info(&path))? else {
        return Ok(Some(Vec::new()));
    };
    let bytes = machine
        .open(&path, Access::Read)?
        .read_at(0, info.length.min(MAX_BYTES) as usize)?;
    let body = bytes
        .split_last_chunk()
        .filter(|(covered, sum)| u32::from_le_bytes(**sum) == checksum(covered))
        .and_then(|(covered, _)| covered.strip_prefix(MAGIC));
    Ok(body.and_then(|body| body.as_chunks().0.iter().map(HardStateEntry::decode).collect()))
}
