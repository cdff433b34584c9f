//! The buffers of acknowledged batches, which a busy outbox fills again. If it freed them, the allocator would return their pages to
//! the kernel, and each page of the next batches would cost a fault.

use bytes::{Bytes, BytesMut};

/// Allocators reuse smaller buffers well by themselves.
const MIN_BYTES: usize = 32 << 10;

/// Each new batch removes a buffer. So buffers and batches together are never more than the outbox has held at once.
#[derive(Default)]
pub(super) struct SpareBuffers(Vec<BytesMut>);

impl SpareBuffers {
    /// Keeps the buffer of a frame, unless QUIC still has a part of it.
    pub(super) fn keep(&mut self, frame: Bytes) {
        if frame.len() >= MIN_BYTES
            && let Ok(mut buffer) = frame.try_into_mut()
        {
            buffer.clear();
            self.0.push(buffer);
        }
    }

    /// An empty buffer for about `bytes`. The newest one is the likeliest to be in the processor's cache.
    pub(super) fn take(&mut self, bytes: usize) -> BytesMut {
        // Batches of equal records still differ by a few bytes.
        let suitable = bytes - bytes / 16..=bytes + bytes / 4;
        if let Some(buffer) = self.0.pop_if(|buffer| suitable.contains(&buffer.capacity())) {
            return buffer;
        }
        // The size of the batches has changed.
        self.clear();
        BytesMut::with_capacity(bytes)
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    #[cfg(test)]
    pub(super) const fn count(&self) -> usize {
        self.0.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame() -> Bytes {
        BytesMut::zeroed(MIN_BYTES).freeze()
    }

    #[test]
    fn a_buffer_is_reused_only_when_nobody_else_has_it() {
        let mut spares = SpareBuffers::default();
        let frame = frame();
        let address = frame.as_ptr();
        spares.keep(frame.clone());
        assert_eq!(spares.count(), 0);
        spares.keep(frame);
        assert_eq!(spares.count(), 1);
        let buffer = spares.take(MIN_BYTES);
        assert_eq!((buffer.as_ptr(), buffer.len()), (address, 0));
    }

    #[test]
    fn a_batch_of_another_size_frees_all_buffers() {
        for bytes in [100, 2 * MIN_BYTES] {
            let mut spares = SpareBuffers::default();
            spares.keep(frame());
            spares.keep(frame());
            assert_eq!(spares.take(bytes).capacity(), bytes);
            assert_eq!(spares.count(), 0);
        }
    }
}
