//! Cuts the bytes of a TCP connection into datagrams, each of which follows its length. It has no IO and no clock.
//!
//! A large datagram keeps the buffer that it was read into. A small one is copied, so that it does not hold much more memory than
//! its length. A connection has a buffer only while a datagram is incomplete.

use std::cell::RefCell;
use std::collections::VecDeque;

use bytes::{Buf, BytesMut};

/// Maximum length of a datagram.
pub const MAX_DATAGRAM_BYTES: u16 = 65_000;
/// The length of a datagram is a little-endian `u32`.
pub(super) const LENGTH_BYTES: usize = 4;
/// Size of a receive buffer. It is a little more than a datagram, because only a read that leaves space shows that the socket is empty.
pub const RECEIVE_BUFFER_BYTES: usize = 66 << 10;
/// Datagrams of fewer bytes are copied.
const COPIED_BELOW: usize = 48 << 10;
/// Maximum number of buffers that a thread keeps for reuse.
const MAX_POOLED: usize = 16;

thread_local! {
    /// An empty handle to each buffer that was used lately, the newest last. A datagram may still hold the buffer.
    static POOL: RefCell<VecDeque<BytesMut>> = RefCell::default();
}

/// A length that no datagram may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the peer does not speak QUIC over TCP: it announces a datagram of {0} bytes")]
pub struct BadLength(pub u32);

/// The bytes that precede a datagram.
pub(super) fn encode_length(datagram: &[u8]) -> [u8; LENGTH_BYTES] {
    u32::try_from(datagram.len()).unwrap_or(u32::MAX).to_le_bytes()
}

pub(super) fn decode_length(bytes: [u8; LENGTH_BYTES]) -> Result<usize, BadLength> {
    let length = u32::from_le_bytes(bytes);
    if (1..=u32::from(MAX_DATAGRAM_BYTES)).contains(&length) {
        Ok(length as usize)
    } else {
        Err(BadLength(length))
    }
}

/// The receiving state of one TCP connection.
#[derive(Debug, Default)]
pub struct Deframer {
    /// The beginning of the next datagram with its length, at the start of a receive buffer. It has no capacity while it is empty.
    incomplete: BytesMut,
}

impl Deframer {
    /// Lets `read` append to a buffer, at most as much as its spare capacity, which is never 0. Then passes each datagram that is
    /// complete to `deliver`, and returns the result of `read`.
    ///
    /// # Errors
    /// A length is not allowed. The datagrams before it were delivered, and the connection must end.
    pub fn read<T>(
        &mut self,
        read: impl FnOnce(&mut BytesMut) -> T,
        mut deliver: impl FnMut(BytesMut),
    ) -> Result<T, BadLength> {
        let mut buffer = std::mem::take(&mut self.incomplete);
        if buffer.is_empty() {
            buffer = take_buffer();
        }
        let result = read(&mut buffer);
        let filled = buffer.len();
        while let Some(datagram) = cut_datagram(&mut buffer)? {
            deliver(datagram);
        }
        if filled > 0 && buffer.len() == filled {
            self.incomplete = buffer;
            return Ok(result);
        }
        if !buffer.is_empty() {
            self.incomplete = take_buffer();
            self.incomplete.extend_from_slice(&buffer);
        }
        return_buffer(buffer);
        Ok(result)
    }
}

/// Removes the first datagram from the buffer, if it is complete.
fn cut_datagram(buffer: &mut BytesMut) -> Result<Option<BytesMut>, BadLength> {
    let Some((length, rest)) = buffer.split_first_chunk() else {
        return Ok(None);
    };
    let length = decode_length(*length)?;
    if rest.len() < length {
        return Ok(None);
    }
    buffer.advance(LENGTH_BYTES);
    if length >= COPIED_BELOW {
        return Ok(Some(buffer.split_to(length)));
    }
    let datagram = BytesMut::from(&buffer[..length]);
    buffer.advance(length);
    Ok(Some(datagram))
}

/// An empty receive buffer: the newest that no datagram holds, which is the likeliest to be in the processor's cache.
fn take_buffer() -> BytesMut {
    let reclaimed = POOL.with_borrow_mut(|pool| {
        let index = pool
            .iter_mut()
            .rposition(|buffer| buffer.try_reclaim(RECEIVE_BUFFER_BYTES))?;
        pool.remove(index)
    });
    reclaimed.unwrap_or_else(|| BytesMut::with_capacity(RECEIVE_BUFFER_BYTES))
}

fn return_buffer(mut buffer: BytesMut) {
    buffer.clear();
    POOL.with_borrow_mut(|pool| {
        if pool.len() == MAX_POOLED {
            pool.pop_front();
        }
        pool.push_back(buffer);
    });
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    const LARGEST: usize = MAX_DATAGRAM_BYTES as usize;

    fn framed(datagram: &[u8]) -> Vec<u8> {
        [&encode_length(datagram), datagram].concat()
    }

    /// Feeds the bytes in reads of at most `step` bytes.
    fn feed(deframer: &mut Deframer, mut bytes: &[u8], step: usize) -> Result<Vec<BytesMut>, BadLength> {
        let mut datagrams = Vec::new();
        while !bytes.is_empty() {
            let read = |buffer: &mut BytesMut| {
                let count = bytes.len().min(step).min(buffer.capacity() - buffer.len());
                assert!(count > 0 && buffer.capacity() == RECEIVE_BUFFER_BYTES);
                buffer.extend_from_slice(bytes.split_off(..count).unwrap());
            };
            deframer.read(read, |datagram| datagrams.push(datagram))?;
        }
        Ok(datagrams)
    }

    #[test]
    fn datagrams_arrive_whole_however_the_bytes_are_split() {
        let lengths = [1, LARGEST, LARGEST, 1200, COPIED_BELOW - 1, COPIED_BELOW, 7].repeat(6);
        let sent: Vec<_> = (0..)
            .zip(lengths)
            .map(|(byte, length)| vec![byte; length])
            .collect();
        let bytes = sent
            .iter()
            .map(|datagram| framed(datagram))
            .collect::<Vec<_>>()
            .concat();
        for step in [3, 1448, LARGEST + LENGTH_BYTES, usize::MAX] {
            let mut deframer = Deframer::default();
            assert!(feed(&mut deframer, &bytes, step).unwrap() == sent, "{step}");
            assert_eq!(
                deframer.incomplete.capacity(),
                0,
                "an idle connection has no buffer"
            );
        }
        assert!(POOL.with_borrow(VecDeque::len) <= MAX_POOLED);
    }

    #[test]
    fn a_bad_length_is_refused_before_its_datagram_arrives() {
        for length in [0, u32::from(MAX_DATAGRAM_BYTES) + 1, u32::MAX] {
            let refused = feed(&mut Deframer::default(), &length.to_le_bytes(), 1);
            assert_eq!(refused, Err(BadLength(length)));
        }
    }

    #[test]
    fn the_buffer_of_a_dropped_datagram_is_reused() {
        let mut deframer = Deframer::default();
        let bytes = framed(&[0; LARGEST]);
        let address = |_| feed(&mut deframer, &bytes, usize::MAX).unwrap()[0].as_ptr();
        assert_eq!((0..50).map(address).collect::<HashSet<_>>().len(), 1);
        assert_eq!(POOL.with_borrow(VecDeque::len), 1);
    }
}
