//! The frames that wait for flow control, and the order in which they get a connection's window. It has no IO and no clock.
//!
//! A frame is a unit of the application's protocol, which the peer can use only as a whole. The connection itself writes the queued
//! frames when its window opens, so the shares of the streams do not depend on the order in which a runtime polls their tasks.
//!
//! Within a [`FrameClass`], a begun frame goes first, because the peer already holds memory for all of it. The others follow by fair
//! queueing: that frame goes first which would end first if all streams shared the link evenly.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};

use bytes::{Buf, Bytes};
use quinn_proto::StreamId;
use rustc_hash::FxHashMap;

/// A stream may queue frames until it has this many bytes in the queue. Peers open the window in large steps, and only queued frames get
/// a part of a step. So one frame would be too little for a stream of small frames.
const FULL_BYTES: usize = 64 << 10;

/// Which frames get the connection's window first. The frames of one stream always keep their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FrameClass {
    /// A timeout may depend on the frame, or on a later frame of its stream.
    Urgent,
    /// The frame gets what urgent frames leave of the window.
    Bulk,
}

/// The queued frames of one connection.
#[derive(Default)]
pub(crate) struct FrameQueue {
    /// Only the streams that have a queued frame.
    streams: FxHashMap<StreamId, StreamQueue>,
    /// The bytes that have left the queue so far.
    written_bytes: u64,
}

#[derive(Default)]
struct StreamQueue {
    frames: VecDeque<QueuedFrame>,
    bytes: usize,
}

struct QueuedFrame {
    rest: Bytes,
    rank: Rank,
}

/// The frame with the lowest rank is written first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    class: FrameClass,
    /// Whether no byte of the frame is written yet.
    is_whole: bool,
    /// The value of [`FrameQueue::written_bytes`] at which the frame would end with an even share.
    due: u64,
}

impl FrameQueue {
    pub(crate) fn contains(&self, stream: StreamId) -> bool {
        self.streams.contains_key(&stream)
    }

    pub(crate) fn is_full(&self, stream: StreamId) -> bool {
        self.streams
            .get(&stream)
            .is_some_and(|queue| queue.bytes >= FULL_BYTES)
    }

    /// Whether a frame of the stream is partly written.
    pub(crate) fn is_within_frame(&self, stream: StreamId) -> bool {
        self.first_rank(stream).is_some_and(|rank| !rank.is_whole)
    }

    /// Queues what follows the first `written` bytes of a frame, if anything does.
    pub(crate) fn push(&mut self, stream: StreamId, frame: &Bytes, class: FrameClass, written: usize) {
        if written == frame.len() {
            return;
        }
        let rest = frame.slice(written..);
        let streams = self.streams.len() + usize::from(!self.contains(stream));
        let queue = self.streams.entry(stream).or_default();
        queue.bytes += rest.len();
        let rank = Rank {
            class,
            is_whole: written == 0,
            due: self.written_bytes + queue.bytes as u64 * streams as u64,
        };
        queue.frames.push_back(QueuedFrame { rest, rank });
    }

    /// Gives up all frames of the stream.
    pub(crate) fn remove(&mut self, stream: StreamId) {
        self.streams.remove(&stream);
    }

    /// Offers the frames of the `writable` streams to `write`, which returns how many bytes it has taken.
    pub(crate) fn flush(&mut self, writable: &[StreamId], mut write: impl FnMut(StreamId, &Bytes) -> usize) {
        let mut order = BinaryHeap::new();
        for stream in writable {
            order.extend(self.first_rank(*stream).map(|rank| Reverse((rank, *stream))));
        }
        while let Some(Reverse((_, stream))) = order.pop() {
            if let Some(rank) = self.write_first(stream, &mut write) {
                order.push(Reverse((rank, stream)));
            }
        }
    }

    /// Offers the stream's first frame. If all of it is taken, returns the rank of the next frame.
    fn write_first(
        &mut self,
        stream: StreamId,
        write: impl FnOnce(StreamId, &Bytes) -> usize,
    ) -> Option<Rank> {
        let queue = self.streams.get_mut(&stream)?;
        let frame = queue.frames.front_mut()?;
        let written = write(stream, &frame.rest);
        self.written_bytes += written as u64;
        queue.bytes -= written;
        if written < frame.rest.len() {
            frame.rank.is_whole &= written == 0;
            frame.rest.advance(written);
            return None;
        }
        queue.frames.pop_front();
        if queue.frames.is_empty() {
            self.remove(stream);
        }
        self.first_rank(stream)
    }

    fn first_rank(&self, stream: StreamId) -> Option<Rank> {
        Some(self.streams.get(&stream)?.frames.front()?.rank)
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
        queue.push(stream(2), &frame(1000), FrameClass::Bulk, 0);
        queue.push(stream(0), &frame(1000), FrameClass::Bulk, 0);
        assert_eq!(open(&mut queue, 3, 100), [(2, 100)]);
        queue.push(stream(1), &frame(10), FrameClass::Bulk, 0);
        assert_eq!(open(&mut queue, 3, 5000), [(2, 900), (1, 10), (0, 1000)]);
        assert!(queue.streams.is_empty());
    }

    #[test]
    fn urgent_frames_go_first_whatever_their_size() {
        let mut queue = FrameQueue::default();
        queue.push(stream(0), &frame(100), FrameClass::Bulk, 50);
        queue.push(stream(1), &frame(1000), FrameClass::Urgent, 0);
        queue.push(stream(1), &frame(10), FrameClass::Urgent, 0);
        assert_eq!(open(&mut queue, 2, 5000), [(1, 1000), (1, 10), (0, 50)]);
    }

    /// The bytes that busy streams with frames of these `sizes` get while the window opens by `step` bytes at a time.
    fn shares(sizes: &[usize], step: usize) -> Vec<usize> {
        let mut queue = FrameQueue::default();
        let mut shares = vec![0; sizes.len()];
        for _ in 0..(64 << 20) / step {
            for (index, size) in sizes.iter().enumerate() {
                while !queue.is_full(stream(index)) {
                    queue.push(stream(index), &frame(*size), FrameClass::Bulk, 0);
                }
            }
            for (index, bytes) in open(&mut queue, sizes.len(), step) {
                shares[index] += bytes;
            }
        }
        shares
    }

    #[test]
    fn busy_streams_get_about_equal_bytes_whatever_the_sizes_of_frames_and_steps() {
        for step in [10_000, 1 << 20] {
            let shares = shares(&[300, 3000, 60_000, 500_000].repeat(4), step);
            let even = shares.iter().sum::<usize>() / shares.len();
            assert!(
                shares.iter().all(|bytes| *bytes > even / 2),
                "steps of {step}: {shares:?}"
            );
        }
    }
}
