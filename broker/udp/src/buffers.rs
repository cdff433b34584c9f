//! The receive buffers for GRO batches. A large batch keeps the buffer that it came in, which is reused once the batch is dropped.
//! A small one is copied, so that it does not hold much more memory than its length.

use std::collections::VecDeque;

use bytes::BytesMut;

/// Size of a buffer. The kernel makes no larger GRO batch.
const BUFFER_BYTES: usize = 64 << 10;
/// GRO batches of fewer bytes are copied.
const COPIED_BELOW: usize = BUFFER_BYTES / 8 * 7;
/// Maximum number of lent buffers that are tracked for reuse. Older ones are freed together with their batches.
const MAX_LENT: usize = 16;

/// The buffers of one thread.
#[derive(Default)]
pub(crate) struct Buffers {
    free: Vec<BytesMut>,
    /// An empty handle to each buffer that was lent with a GRO batch, the newest last.
    lent: VecDeque<BytesMut>,
}

impl Buffers {
    /// The first `count` buffers.
    pub(crate) fn first(&mut self, count: usize) -> &mut [BytesMut] {
        if self.free.len() < count {
            self.free.resize_with(count, || BytesMut::zeroed(BUFFER_BYTES));
        }
        &mut self.free[..count]
    }

    /// Takes the first `length` bytes of a buffer.
    pub(crate) fn take(&mut self, index: usize, length: usize) -> BytesMut {
        if length < COPIED_BELOW {
            return BytesMut::from(&self.free[index][..length]);
        }
        let next = self.reclaim().unwrap_or_else(|| BytesMut::zeroed(BUFFER_BYTES));
        let mut buffer = std::mem::replace(&mut self.free[index], next);
        let gro_batch = buffer.split_to(length);
        buffer.clear();
        if self.lent.len() == MAX_LENT {
            self.lent.pop_front();
        }
        self.lent.push_back(buffer);
        gro_batch
    }

    /// Reclaims the newest buffer whose batch was dropped. It is the likeliest to be in the processor's cache.
    #[allow(
        unsafe_code,
        reason = "filling the buffer anew would cost what the saved copy does"
    )]
    fn reclaim(&mut self) -> Option<BytesMut> {
        let index = self
            .lent
            .iter_mut()
            .rposition(|buffer| buffer.try_reclaim(BUFFER_BYTES))?;
        let mut buffer = self.lent.remove(index)?;
        // SAFETY: `try_reclaim` never allocates, so this is the whole of an allocation of `BUFFER_BYTES` bytes that `zeroed` has
        // initialised, and no other handle to it is left.
        unsafe { buffer.set_len(BUFFER_BYTES) };
        Some(buffer)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    fn receive(buffers: &mut Buffers, byte: u8, length: usize) -> BytesMut {
        buffers.first(1)[0].fill(byte);
        buffers.take(0, length)
    }

    #[test]
    fn a_gro_batch_that_is_kept_is_never_overwritten() {
        let mut buffers = Buffers::default();
        let lengths = [1, COPIED_BELOW - 1, COPIED_BELOW, BUFFER_BYTES];
        let gro_batches = (0..200).zip(lengths.into_iter().cycle());
        let last_bytes = gro_batches
            .map(|(byte, length)| (byte, receive(&mut buffers, byte, length).split_off(length - 1)));
        let kept: Vec<_> = last_bytes.filter(|(byte, _)| byte % 3 == 0).collect();
        assert!(kept.iter().all(|(byte, rest)| rest[..] == [*byte]));
        assert!(buffers.lent.len() <= MAX_LENT);
    }

    #[test]
    fn the_buffers_of_dropped_gro_batches_are_reused() {
        let mut buffers = Buffers::default();
        let addresses: HashSet<_> = (0..50)
            .map(|byte| receive(&mut buffers, byte, COPIED_BELOW).as_ptr())
            .collect();
        assert_eq!(addresses.len(), 2);
    }

    #[test]
    fn a_small_gro_batch_holds_no_buffer() {
        let mut buffers = Buffers::default();
        assert_eq!(receive(&mut buffers, 7, 3), [7; 3][..]);
        assert!(buffers.lent.is_empty());
    }
}
