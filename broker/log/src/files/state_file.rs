//! The state file of a shard: a checkpoint with the synced end of its log at some time, and the shard's state at that end. It
//! shortens recovery, and reveals a loss of the last batches. A log can be opened without it.

use std::{
    io::{self, IoSlice},
    ops::Range,
    path::Path,
};

use bytes::{Buf, BufMut};
use felix_wire::{Nanos, Offset, Term};

use crate::{
    base::machine::{Access, Machine, if_found},
    files::disk::Disk,
    formats::{
        end::End,
        frame::{Location, MAX_INDEX, checksum},
        markers,
        paths::ShardKey,
    },
};

const MAGIC: &[u8] = b"FLXS\x01\0\0\0";
/// A longer file counts as damaged. Even a shard with the maximum number of producers needs less.
const MAX_BYTES: u64 = 256 << 20;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StateFile {
    pub(crate) end: End,
    /// Where the batch after `end` begins, unless it has begun a new segment.
    pub(crate) location: Location,
    pub(crate) damaged: Vec<Range<Offset>>,
    /// The result of [`LogListener::summary`](crate::LogListener::summary).
    pub(crate) summary: Vec<u8>,
}

/// The result of loading a state file.
pub(crate) enum Loaded {
    Good(StateFile),
    NeverWritten,
    Missing,
    Damaged,
}

impl StateFile {
    pub(crate) fn load(machine: &dyn Machine, root: &Path, shard: ShardKey) -> io::Result<Loaded> {
        let path = shard.state_file(root);
        let Some(info) = if_found(machine.info(&path))? else {
            let marker = if_found(machine.info(&markers::of(&path)))?;
            return Ok(marker.map_or(Loaded::NeverWritten, |_| Loaded::Missing));
        };
        if info.length > MAX_BYTES {
            return Ok(Loaded::Damaged);
        }
        let bytes = machine
            .open(&path, Access::Read)?
            .read_at(0, info.length as usize)?;
        Ok(Self::decode(shard, &bytes).map_or(Loaded::Damaged, Loaded::Good))
    }

    pub(crate) fn save(&self, disk: &Disk, shard: ShardKey) -> io::Result<()> {
        let bytes = self.encode(shard);
        disk.replace(&shard.state_file(&disk.root), |file| {
            file.write_at(0, &mut [IoSlice::new(&bytes)])
        })
    }

    pub(crate) fn encode(&self, shard: ShardKey) -> Vec<u8> {
        let mut out = header(shard);
        for field in [
            self.end.offset.0,
            self.end.index,
            self.end.term.0,
            self.end.time.0,
        ] {
            out.put_u64_le(field);
        }
        self.location.encode(&mut out);
        out.put_u32_le(self.damaged.len() as u32);
        for range in &self.damaged {
            out.put_u64_le(range.start.0);
            out.put_u64_le(range.end.0);
        }
        out.put_slice(&self.summary);
        out.put_u32_le(checksum(&out));
        out
    }

    fn decode(shard: ShardKey, bytes: &[u8]) -> Option<Self> {
        let (covered, sum) = bytes.split_last_chunk()?;
        if u32::from_le_bytes(*sum) != checksum(covered) {
            return None;
        }
        let rest = &mut covered.strip_prefix(&header(shard)[..])?;
        let field = |rest: &mut &[u8]| rest.try_get_u64_le().ok();
        Some(Self {
            end: End {
                offset: Offset(field(rest)?),
                index: field(rest).filter(|index| *index <= MAX_INDEX)?,
                term: Term(field(rest)?),
                time: Nanos(field(rest)?),
            },
            location: Location::decode(rest)?,
            damaged: (0..rest.try_get_u32_le().ok()?)
                .map(|_| Some(Offset(field(rest)?)..Offset(field(rest)?)))
                .collect::<Option<_>>()?,
            summary: rest.to_vec(),
        })
    }
}

fn header(shard: ShardKey) -> Vec<u8> {
    let mut header = MAGIC.to_vec();
    header.put_u128_le(shard.incarnation.0);
    header.put_u32_le(shard.shard.0);
    header
}

#[cfg(test)]
mod tests {
    use felix_wire::{Incarnation, ShardId};

    use super::*;

    #[test]
    fn a_state_comes_back_only_whole_and_for_its_own_shard() {
        let shard = |shard| ShardKey {
            incarnation: Incarnation(1),
            shard: ShardId(shard),
        };
        let state = StateFile {
            end: End {
                offset: Offset(9),
                index: 4,
                term: Term(2),
                time: Nanos(77),
            },
            location: Location::start_of(Offset(3)).plus(500),
            damaged: vec![Offset(1)..Offset(2), Offset(4)..Offset(6)],
            summary: b"producers".to_vec(),
        };
        let bytes = state.encode(shard(0));
        assert_eq!(StateFile::decode(shard(0), &bytes), Some(state));
        assert_eq!(StateFile::decode(shard(1), &bytes), None);
        for at in 0..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[at] ^= 1;
            assert_eq!(StateFile::decode(shard(0), &flipped), None);
            assert_eq!(StateFile::decode(shard(0), &bytes[..at]), None);
        }
    }
}
