//! The frames that wait for flow control, and the order in which they get a connection's window. It has no IO and no clock.
//!
//! A frame is a unit of the application's protocol, which the peer can use only as a whole. The connection itself writes the queued
//! frames when its window opens, so the shares of the streams do not depend on the order in which a runtime polls their tasks.
//!
//! The order is that of fair queueing: the frame goes first that would end first if all queued frames shared the link evenly. So a small
//! frame overtakes large ones, but only until these are due.

use bytes::{Buf, Bytes};
use quinn_proto::StreamId;
use rustc_hash::FxHashMap;

/// Holds at most one frame for each stream.
#[derive(Default)]
pub(crate) struct FrameQueue {
    frames: FxHashMap<StreamId, QueuedFrame>,
    /// The bytes that have left the queue so far.
    written_bytes: u64,
}

pub(crate) struct QueuedFrame {
    rest: Bytes,
    /// Whether a part of the frame is written.
    pub(crate) is_begun: bool,
    /// The value of `written_bytes` at which the frame would end with an even share.
    due: u64,
}

impl FrameQueue {
    pub(crate) fn contains(&self, stream: StreamId) -> bool {
        self.frames.contains_key(&stream)
    }

    /// Queues what follows the first `written` bytes of a frame, if anything does. The stream must have no frame in the queue.
    pub(crate) fn push(&mut self, stream: StreamId, frame: &Bytes, written: usize) {
        if written == frame.len() {
            return;
        }
        let rest = frame.slice(written..);
        let streams = self.frames.len() as u64 + 1;
        let queued = QueuedFrame {
            is_begun: written > 0,
            due: self.written_bytes + rest.len() as u64 * streams,
            rest,
        };
        self.frames.insert(stream, queued);
    }

    pub(crate) fn remove(&mut self, stream: StreamId) -> Option<QueuedFrame> {
        self.frames.remove(&stream)
    }

    /// Offers the frames of the `writable` streams to `write`, which returns how many bytes it has taken.
    pub(crate) fn flush(&mut self, writable: &[StreamId], mut write: impl FnMut(StreamId, &Bytes) -> usize) {
        let mut order = Vec::new();
        for stream in writable {
            if let Some(frame) = self.frames.get(stream) {
                // A begun frame goes first, because the peer already holds memory for all of it.
                order.push((!frame.is_begun, frame.due, *stream));
            }
        }
        order.sort_unstable();
        for (_, _, stream) in order {
            // A stream may be reported as writable twice.
            let Some(frame) = self.frames.get_mut(&stream) else {
                continue;
            };
            let written = write(stream, &frame.rest);
            self.written_bytes += written as u64;
            frame.is_begun |= written > 0;
            frame.rest.advance(written);
            if frame.rest.is_empty() {
                self.frames.remove(&stream);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use quinn_proto::{Dir, Side};

    use super::*;

    fn stream(index: usize) -> StreamId {
        StreamId::new(Side::Client, Dir::Bi, index as u64)
    }

    fn frame(length: usize) -> Bytes {
        vec![0; length].into()
    }

    /// Opens the window by `free` bytes for the first `streams` streams. Returns the index and the bytes of each write.
    fn open(queue: &mut FrameQueue, streams: usize, mut free: usize) -> Vec<(usize, usize)> {
        let mut writes = Vec::new();
        queue.flush(&Vec::from_iter((0..streams).map(stream)), |stream, rest| {
            let bytes = rest.len().min(free);
            free -= bytes;
            if bytes > 0 {
                writes.push((stream.index() as usize, bytes));
            }
            bytes
        });
        writes
    }

    #[test]
    fn a_small_frame_overtakes_large_ones_but_not_one_that_is_begun() {
        let mut queue = FrameQueue::default();
        queue.push(stream(2), &frame(1000), 0);
        queue.push(stream(0), &frame(1000), 0);
        assert_eq!(open(&mut queue, 3, 100), [(2, 100)]);
        queue.push(stream(1), &frame(10), 0);
        assert_eq!(open(&mut queue, 3, 5000), [(2, 900), (1, 10), (0, 1000)]);
        assert!(queue.frames.is_empty());
    }

    #[test]
    fn busy_streams_get_about_equal_bytes_whatever_the_sizes_of_their_frames() {
        let sizes = [1000, 1000, 3000, 50_000, 50_000].repeat(6);
        let mut queue = FrameQueue::default();
        let mut shares = vec![0; sizes.len()];
        for _ in 0..20_000 {
            for (index, size) in sizes.iter().enumerate() {
                if !queue.contains(stream(index)) {
                    queue.push(stream(index), &frame(*size), 0);
                }
            }
            for (index, bytes) in open(&mut queue, sizes.len(), 1400) {
                shares[index] += bytes;
            }
        }
        let even = shares.iter().sum::<usize>() / shares.len();
        assert!(shares.iter().all(|bytes| *bytes > even / 2), "{shares:?}");
    }
}
