//! The hard state of a log, and the file `notes`, which holds the hard states of all logs on a volume.

use std::{io, path::Path};

use bytes::{Buf, BufMut};
use felix_wire::{Incarnation, Offset, ShardId, Term};

use crate::{
    base::machine::{Access, Machine, if_found},
    formats::{frame::checksum, paths::ShardKey},
};

pub(crate) const FILE: &str = "notes";
pub(crate) const HARD_STATE_LEN: usize = 16 + 4 + 6 * 8;
const MAGIC: &[u8] = b"FLXN\x01\0\0\0";
/// Maximum number of bytes that are read from the file. It is enough for a million logs.
const MAX_BYTES: u64 = 64 << 20;

/// The persistent Raft state of a replica. A log without replicas uses only `synced_to`, and `vote` for two marks.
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
    pub(crate) const END_LOST: u64 = u64::MAX;
    /// This value of `vote` means that the log may have acknowledged batches that are not synced.
    pub(crate) const ACKS_EARLY: u64 = u64::MAX - 1;

    /// Whether the volume has lost hard states, so that the log's replica id, term and vote are unknown.
    pub const fn is_invalidated(&self) -> bool {
        self.replica == 0 && self.committed == Self::LOST
    }

    /// Whether the log may have acknowledged more than its files show.
    pub(crate) const fn is_end_lost(&self) -> bool {
        self.vote == Self::END_LOST
    }

    /// Whether it has the mark [`Self::ACKS_EARLY`].
    pub(crate) const fn acks_early(&self) -> bool {
        self.replica == 0 && self.vote == Self::ACKS_EARLY
    }
}

/// A hard state as it is stored, with its shard and a serial number.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HardStateEntry {
    pub(crate) shard: ShardKey,
    /// The entry with the highest serial number is the valid one. The files of the journal have no order of their own.
    pub(crate) serial: u64,
    pub(crate) hard_state: HardState,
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

/// The bytes of a file with these entries.
pub(crate) fn encode_file<'a>(entries: impl Iterator<Item = &'a HardStateEntry>) -> Vec<u8> {
    let mut bytes = MAGIC.to_vec();
    entries.for_each(|entry| entry.encode(&mut bytes));
    bytes.put_u32_le(checksum(&bytes));
    bytes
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
