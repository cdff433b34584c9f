//! The id of a record, by which a shard stores the record once, whoever sends it.

use twox_hash::XxHash3_128;

use crate::header::BatchHeader;
use crate::limits::MAX_ID_BYTES;
use crate::record::RecordCursor;

/// The name of the header that holds a record's id.
pub const ID_HEADER: &str = "felix.id";

/// What a shard remembers of an id: its XXH3 of 128 bits, little-endian. State files hold these, so the function cannot change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct IdHash(pub [u8; 16]);

impl IdHash {
    /// The hash of an id.
    pub fn of(id: &[u8]) -> Self {
        Self(XxHash3_128::oneshot(id).to_le_bytes())
    }
}

/// How many ids a shard remembers, in units of 16, which fit the two free bytes of a batch's stamp.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IdWindow(pub u16);

impl IdWindow {
    const UNIT: u32 = 16;

    /// The smallest window for this number of ids, or else the largest.
    pub fn at_least(ids: u32) -> Self {
        Self(u16::try_from(ids.div_ceil(Self::UNIT)).unwrap_or(u16::MAX))
    }

    /// The number of ids.
    pub const fn ids(self) -> usize {
        self.0 as usize * Self::UNIT as usize
    }
}

/// The id in a batch that announces one; `None` unless the batch is one record whose first header is an id.
pub(crate) fn find_id<'a>(header: &BatchHeader, payload: &'a [u8]) -> Option<&'a [u8]> {
    let first = RecordCursor::at_start(header)
        .read(payload)?
        .ok()?
        .headers
        .next()?;
    let is_id = first.name == ID_HEADER && (1..=MAX_ID_BYTES).contains(&first.value.len());
    (is_id && header.offsets() == 1).then_some(first.value)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number is the reference implementation's.
    #[test]
    fn the_hash_does_not_change() {
        let empty = 0x99aa_06d3_0147_98d8_6001_c324_468d_497f_u128;
        assert_eq!(IdHash::of(b""), IdHash(empty.to_le_bytes()));
    }

    #[test]
    fn a_window_is_rounded_up() {
        let ids = [0, 1, 16, 17, 131_072].map(|ids| IdWindow::at_least(ids).ids());
        assert_eq!(ids, [0, 16, 16, 32, 131_072]);
    }
}
