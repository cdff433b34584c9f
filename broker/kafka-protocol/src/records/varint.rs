//! The signed varints of records, and the bytes that they prefix.

use bytes::BufMut;

/// Takes a number from the front. `None` if the bytes end or it has more than ten.
#[inline]
pub(super) fn take(bytes: &mut &[u8]) -> Option<i64> {
    let mut folded = 0_u64;
    for shift in (0..64).step_by(7) {
        let byte = *bytes.split_off_first()?;
        folded |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some((folded >> 1).cast_signed() ^ -(folded & 1).cast_signed());
        }
    }
    None
}

/// Takes a length and that many bytes. The inner `None` is null.
#[inline]
pub(super) fn take_bytes<'a>(bytes: &mut &'a [u8]) -> Option<Option<&'a [u8]>> {
    match usize::try_from(take(bytes)?) {
        Ok(length) => bytes.split_off(..length).map(Some),
        Err(_) => Some(None),
    }
}

const fn fold(number: i64) -> u64 {
    ((number << 1) ^ (number >> 63)).cast_unsigned()
}

#[inline]
pub(super) fn put(out: &mut impl BufMut, number: i64) {
    let mut folded = fold(number);
    while folded >= 0x80 {
        out.put_u8(folded as u8 | 0x80);
        folded >>= 7;
    }
    out.put_u8(folded as u8);
}

#[inline]
pub(super) fn put_bytes(out: &mut impl BufMut, bytes: Option<&[u8]>) {
    put(out, bytes.map_or(-1, |bytes| bytes.len() as i64));
    out.put_slice(bytes.unwrap_or_default());
}

/// How many bytes [`put`] writes.
pub(super) const fn len(number: i64) -> usize {
    (fold(number) | 1).ilog2() as usize / 7 + 1
}

/// How many bytes [`put_bytes`] writes.
pub(super) fn bytes_len(bytes: Option<&[u8]>) -> usize {
    bytes.map_or(1, |bytes| len(bytes.len() as i64) + bytes.len())
}
