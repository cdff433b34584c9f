//! The footer of a closed shared file: the tables of its slices, a byte with the state of each, a directory, and a trailer.
//!
//! Only the states are ever overwritten. Each is one byte, so a crash cannot tear it.

use std::io;

use bytes::{Buf, BufMut};
use felix_wire::{Incarnation, Nanos, Offset, ShardId};

use super::slice::{Slice, StoredTable, Table};
use crate::{
    base::machine::ReadAt,
    formats::{frame::checksum, journal::header::Salt, paths::ShardKey},
};

const RECORD_LEN: usize = 16 + 4 + 6 * 8 + 3 * 4;
const TRAILER_LEN: usize = 8 + 4 + 4;
/// The length of a footer without slices. It has one state, for all slices that it does not list.
pub(crate) const EMPTY_LEN: u64 = TRAILER_LEN as u64 + 1;
/// What a slice adds to a footer, beside its table.
pub(crate) const SLICE_LEN: u64 = RECORD_LEN as u64 + 1;
/// No file has as many slices, so a larger number is damage.
const MAX_SLICES: usize = 1 << 18;

/// The length of a footer that lists these slices.
pub(crate) fn length(slices: &[Slice]) -> u64 {
    let lengths = slices.iter().map(|slice| match &slice.table {
        Table::InMemory(table) => SLICE_LEN + table.len() as u64,
        Table::InFooter(stored) => SLICE_LEN + u64::from(stored.length),
    });
    EMPTY_LEN + lengths.sum::<u64>()
}

/// The values differ in four bits or more, and none is 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum State {
    Live = 0x55,
    Dead = 0xaa,
    Erased = 0x33,
}

/// Where the states lie.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct States {
    pub(crate) at: u64,
    count: usize,
}

impl States {
    /// Where the footer ends.
    pub(crate) const fn footer_end(self) -> u64 {
        self.at + EMPTY_LEN + (self.count as u64 - 1) * SLICE_LEN
    }

    /// The bytes that make the slices in `slots` live, and give all others the state `others`.
    pub(crate) fn encode(self, slots: impl Iterator<Item = u32>, others: State) -> Vec<u8> {
        let mut bytes = vec![others as u8; self.count];
        slots.for_each(|slot| bytes[slot as usize] = State::Live as u8);
        bytes
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Footer {
    /// Where it begins, which is where the entries end.
    pub(crate) at: u64,
    pub(crate) states: States,
    /// The live ones.
    pub(crate) slices: Vec<Slice>,
    /// Whether the file may have bytes of other slices.
    pub(crate) has_unerased: bool,
}

impl Footer {
    /// A footer for slices with these tables, and its bytes.
    pub(crate) fn encode(
        salt: Salt,
        at: u64,
        live: Vec<(Slice, Vec<u8>)>,
        has_unerased: bool,
    ) -> (Self, Vec<u8>) {
        let (mut bytes, mut directory, mut slices) = (Vec::new(), Vec::new(), Vec::new());
        for (slot, (slice, table)) in (0..).zip(live) {
            let stored = StoredTable {
                at: at + bytes.len() as u64,
                length: table.len() as u32,
                checksum: checksum(&table),
            };
            bytes.extend(table);
            encode_record(&mut directory, &slice, stored);
            slices.push(Slice {
                table: Table::InFooter(stored),
                slot: Some(slot),
                ..slice
            });
        }
        let states = States {
            at: at + bytes.len() as u64,
            count: slices.len() + 1,
        };
        let others = if has_unerased { State::Dead } else { State::Erased };
        bytes.extend(states.encode(0..slices.len() as u32, others));
        directory.put_u64_le(at);
        directory.put_u32_le(slices.len() as u32);
        directory.put_u32_le(salted_checksum(salt, &directory));
        bytes.extend(directory);
        let footer = Self {
            at,
            states,
            slices,
            has_unerased,
        };
        (footer, bytes)
    }

    /// Reads all but the tables. `None` if the file does not end with an intact footer.
    pub(crate) fn read(file: &dyn ReadAt, length: u64, salt: Salt) -> io::Result<Option<Self>> {
        let trailer = file.read_at(length.saturating_sub(TRAILER_LEN as u64), TRAILER_LEN)?;
        let count = trailer.get(8..).and_then(|mut rest| rest.try_get_u32_le().ok());
        let Some(count) = count
            .map(|count| count as usize)
            .filter(|count| *count <= MAX_SLICES)
        else {
            return Ok(None);
        };
        let bytes = EMPTY_LEN + count as u64 * SLICE_LEN;
        let Some(at) = length.checked_sub(bytes) else {
            return Ok(None);
        };
        let states = States { at, count: count + 1 };
        Ok(Self::decode(salt, states, &file.read_at(at, bytes as usize)?))
    }

    fn decode(salt: Salt, states: States, bytes: &[u8]) -> Option<Self> {
        let (state_bytes, rest) = bytes.split_at_checked(states.count)?;
        let (covered, sum) = rest.split_last_chunk()?;
        let (directory, mut trailer) = covered.split_at_checked((states.count - 1) * RECORD_LEN)?;
        let is_state = |byte: &u8| [State::Live as u8, State::Dead as u8, State::Erased as u8].contains(byte);
        if u32::from_le_bytes(*sum) != salted_checksum(salt, covered) || !state_bytes.iter().all(is_state) {
            return None;
        }
        let at = trailer.try_get_u64_le().ok()?;
        let mut table_at = at;
        let mut slices = Vec::new();
        for (slot, record) in (0..).zip(directory.chunks(RECORD_LEN)) {
            let slice = decode_record(record, slot, &mut table_at)?;
            if state_bytes[slot as usize] == State::Live as u8 {
                slices.push(slice);
            }
        }
        (table_at == states.at && slices.is_sorted_by(|one, next| one.id < next.id)).then(|| Self {
            at,
            states,
            slices,
            has_unerased: state_bytes.contains(&(State::Dead as u8)),
        })
    }
}

fn salted_checksum(salt: Salt, bytes: &[u8]) -> u32 {
    checksum(&[&salt, bytes].concat())
}

fn encode_record(out: &mut Vec<u8>, slice: &Slice, table: StoredTable) {
    let (shard, base) = slice.id;
    out.put_u128_le(shard.incarnation.0);
    out.put_u32_le(shard.shard.0);
    let Slice {
        positions, offsets, ..
    } = slice;
    for field in [
        base.0,
        positions.start,
        positions.end,
        offsets.start.0,
        offsets.end.0,
        slice.time.0,
    ] {
        out.put_u64_le(field);
    }
    for field in [slice.extents, table.length, table.checksum] {
        out.put_u32_le(field);
    }
}

/// Moves `table_at` past the slice's table.
fn decode_record(mut record: &[u8], slot: u32, table_at: &mut u64) -> Option<Slice> {
    let shard = ShardKey {
        incarnation: Incarnation(record.get_u128_le()),
        shard: ShardId(record.get_u32_le()),
    };
    let [base, start, end, from, to, time] = [(); 6].map(|()| record.get_u64_le());
    let [extents, length, checksum] = [(); 3].map(|()| record.get_u32_le());
    let at = *table_at;
    *table_at = at.checked_add(length.into())?;
    (start < end && end <= u32::MAX.into()).then_some(Slice {
        id: (shard, Offset(base)),
        positions: start..end,
        offsets: Offset(from)..Offset(to),
        time: Nanos(time),
        extents,
        table: Table::InFooter(StoredTable { at, length, checksum }),
        slot: Some(slot),
        is_dead: false,
    })
}
