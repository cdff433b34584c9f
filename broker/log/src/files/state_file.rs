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
        control_runs::ControlRuns,
        end::End,
        frame::{Location, MAX_INDEX, checksum},
        hints::Hints,
        markers,
        paths::ShardKey,
    },
};

const MAGIC: &[u8] = b"FLXS\x01\0\0\0";
/// A longer file counts as damaged. Even a shard with the maximum number of producers needs less.
const MAX_BYTES: u64 = 256 << 20;
// The tags of the sections that the log writes itself. They follow those of the summary, and older releases skip them.
const CONTROL_RUNS: u32 = 20;
const HINTS: u32 = 21;
/// This section of the summary begins with the latest run of control batches. Releases before 0.5.0 have stored no other.
const NAMED_SUBSCRIPTIONS: u32 = 2;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StateFile {
    pub(crate) end: End,
    /// Where the batch after `end` begins, unless it has begun a new segment.
    pub(crate) location: Location,
    pub(crate) damaged: Vec<Range<Offset>>,
    /// The result of [`LogListener::summary`](crate::LogListener::summary).
    pub(crate) summary: Vec<u8>,
    pub(crate) control_runs: ControlRuns,
    pub(crate) hints: Hints,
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
        put_control_runs(&mut out, &self.control_runs);
        put_section(&mut out, HINTS, |out| self.hints.encode(out));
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
        let mut state = Self {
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
            ..Self::default()
        };
        state.decode_sections(rest);
        Some(state)
    }

    /// Takes the log's own sections. All other bytes are the summary.
    fn decode_sections(&mut self, mut rest: &[u8]) {
        let mut runs = Vec::new();
        while let Some((tag, section, later)) = split_section(rest) {
            match tag {
                CONTROL_RUNS => runs.extend(ranges(section)),
                HINTS => self.hints = Hints::decode(section),
                _ => self.summary.extend(&rest[..rest.len() - later.len()]),
            }
            if tag == NAMED_SUBSCRIPTIONS {
                runs.extend(ranges(section).next());
            }
            rest = later;
        }
        self.summary.extend(rest);
        self.control_runs = ControlRuns::new(runs, self.end.offset);
    }
}

/// Appends their section to a summary.
pub(crate) fn put_control_runs(summary: &mut Vec<u8>, runs: &ControlRuns) {
    put_section(summary, CONTROL_RUNS, |out| runs.encode(out));
}

/// An empty section is left out.
fn put_section(out: &mut Vec<u8>, tag: u32, write: impl FnOnce(&mut Vec<u8>)) {
    let mut section = Vec::new();
    write(&mut section);
    if !section.is_empty() {
        out.put_u32_le(tag);
        out.put_u32_le(section.len() as u32);
        out.put_slice(&section);
    }
}

/// The tag and the bytes of the first section, and what follows it.
fn split_section(mut bytes: &[u8]) -> Option<(u32, &[u8], &[u8])> {
    let tag = bytes.try_get_u32_le().ok()?;
    let length = bytes.try_get_u32_le().ok()?;
    let (section, later) = bytes.split_at_checked(length as usize)?;
    Some((tag, section, later))
}

fn ranges(mut bytes: &[u8]) -> impl Iterator<Item = Range<Offset>> {
    let mut field = move || bytes.try_get_u64_le().ok().map(Offset);
    std::iter::from_fn(move || Some(field()?..field()?))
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
            ..StateFile::default()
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

    #[test]
    fn the_sections_of_the_log_have_the_bytes_of_the_manual() {
        let shard = ShardKey {
            incarnation: Incarnation(1),
            shard: ShardId(0),
        };
        let sections = |sections: &[(u32, &[u64])]| {
            let mut out = Vec::new();
            for (tag, numbers) in sections {
                put_section(&mut out, *tag, |out| {
                    numbers.iter().for_each(|it| out.put_u64_le(*it))
                });
            }
            out
        };
        let with = |summary| StateFile {
            end: End {
                offset: Offset(99),
                ..End::default()
            },
            summary,
            ..StateFile::default()
        };
        let decoded = |summary| StateFile::decode(shard, &with(summary).encode(shard)).unwrap();

        let all = sections(&[(4, &[1]), (20, &[3, 5, 8, 9]), (21, &[70, 60, 5, 1 << 20])]);
        let state = decoded(all.clone());
        assert_eq!(state.summary, sections(&[(4, &[1])]));
        let starts = [5, 7, 9].map(|base| state.control_runs.start_before(Offset(base)).0);
        assert_eq!(starts, [3, 7, 8]);
        let hint = state.hints.nearest(Offset(80)).unwrap();
        assert_eq!((hint.offset, hint.index), (Offset(70), 60));
        assert_eq!(hint.location, Location::start_of(Offset(5)).plus(1 << 20));
        assert_eq!(state.encode(shard), with(all).encode(shard));

        let of_older_release = sections(&[(2, &[90, 99, 1, 2])]);
        let state = decoded(of_older_release.clone());
        assert_eq!(state.control_runs.start_before(Offset(99)), Offset(90));
        assert_eq!(state.summary, of_older_release);
    }
}
