//! What logs remember beside their batches: how far they were safe, and a replica's votes. A note is made safe in the journal, with the sync of the small commits.
//! Before the journal forgets it, the newest notes of all logs are written to one file.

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
    audit::PossibleLoss,
    disk::Disk,
    frame::checksum,
    lock,
    machine::{Access, Machine, if_found},
    paths::ShardKey,
    shard_log::ShardLog,
};

pub(crate) const FILE: &str = "notes";
/// The keeper may use the usual name at the same time.
pub(crate) const TEMPORARY: &str = "notes.tmp";
pub(crate) const HARD_STATE_LEN: usize = 16 + 4 + 6 * 8;
const MAGIC: &[u8] = b"FLXN\x01\0\0\0";
/// This is enough for a million logs, so no more is read.
const MAX_BYTES: u64 = 64 << 20;

/// What a copy of a shard has promised to the other copies. A log without replicas uses only `synced_to`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HardState {
    /// The copy that the log belongs to, or 0.
    pub replica: u64,
    /// The highest term that it has heard of.
    pub term: Term,
    /// The copy that it has voted for in this term, or 0.
    pub vote: u64,
    /// The log was safe up to here before the note was taken. Recovery takes what is missing below for damage.
    pub synced_to: Offset,
    /// The number of a safe batch that is known to be committed.
    pub committed: u64,
}

impl HardState {
    /// A lost copy notes this as committed, so that no log ever satisfies its note.
    pub const LOST: u64 = u64::MAX;
    /// This vote says that the journal has lost entries since the log was last opened.
    const END_LOST: u64 = u64::MAX;

    /// Whether the volume has lost notes, so that nobody knows which copy the log belongs to, or what that has promised.
    pub const fn is_invalidated(&self) -> bool {
        self.replica == 0 && self.committed == Self::LOST
    }

    /// Whether the log may have acknowledged more than its files show.
    pub(crate) const fn is_end_lost(&self) -> bool {
        self.vote == Self::END_LOST
    }
}

/// A note as it is stored.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HardStateEntry {
    shard: ShardKey,
    /// The highest one counts, because the files of the journal have no order.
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

    /// `None` if the serial number leaves no room for later notes.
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

/// Notes on their way to the disk, each with the log that waits for it.
pub(crate) type Waiting = Vec<(HardStateEntry, Arc<ShardLog>)>;

#[derive(Default)]
pub(crate) struct HardStates {
    /// Never locked while the disk is called.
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
    /// Whether the volume has had a note since the start.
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

    /// Takes a note in place of the log's last one that still waits. Gives its serial number, and whether no other note waited.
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

    /// Takes a note that could not be written, unless a newer one waits. Says whether no other note waited.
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

    /// The journal must hold no note of these shards.
    pub(crate) fn forget(&self, disk: &Disk, is_gone: impl Fn(ShardKey) -> bool) -> io::Result<()> {
        let forgotten: Vec<_> = lock(&self.state)
            .synced
            .extract_if(.., |shard, _| is_gone(*shard))
            .map(|(_, hard_state)| hard_state)
            .collect();
        if forgotten.is_empty() {
            return Ok(());
        }
        // The file still has them, which the next try has to know.
        self.save(disk).inspect_err(|_| self.merge(forgotten))
    }

    pub(crate) fn drop_waiting(&self, shard: ShardKey) {
        lock(&self.state).waiting.remove(&shard);
    }

    /// Replaces the notes of all logs, and of `shards`, with ones that tell of a loss. It is not known here which logs have replicas.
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

    /// Writes the file, unless the volume has never had a note.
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
        // This keeps the space for the next time: without it the journal of a full disk could not be emptied, and no log opened.
        let spare = disk.machine.open(&disk.root.join(TEMPORARY), Access::Create);
        spare
            .and_then(|spare| spare.reserve(0, 2 * bytes.len() as u64))
            .ok();
        Ok(())
    }
}

/// The notes in the file, if there is one; `None` if it is damaged.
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
