//! The frames that wait for flow control, and the order in which they get a connection's window. It has no IO and no clock.
//!
//! A frame is a unit of the application's protocol, which the peer can use only as a whole. The connection itself writes the queued
//! frames when its window opens, so the shares of the streams do not depend on the order in which a runtime polls their tasks.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};

use bytes::{Buf, Bytes};
use quinn_proto::StreamId;
use rustc_hash::FxHashMap;

use super::round_robin::QUANTUM_BYTES;

/// A stream may queue frames until it has this many bytes in the queue. Peers open the window in large steps, and only queued frames get
/// a part of a step. So one frame would be too little for a stream of small frames.
const FULL_BYTES: usize = 64 << 10;
/// While frames of both classes wait, bulk frames get one of this many quanta.
const QUANTA_PER_ROUND: u64 = 4;

/// How a frame shares the connection's window with those of other streams. The frames of one stream always keep their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrameClass {
    /// The peer has a short timeout for the stream. Such streams get most of the window, round robin and a quantum at a time.
    Urgent,
    /// The peer holds memory for the whole frame, so a begun frame goes before the other bulk frames. These follow by fair queueing: that
    /// frame goes first which would end first if all streams shared the link evenly.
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

struct StreamQueue {
    /// The class of the frame with which this queue began.
    class: FrameClass,
    frames: VecDeque<QueuedFrame>,
    bytes: usize,
    /// Whether the first frame is partly written.
    is_within_frame: bool,
    /// The value of [`FrameQueue::written_bytes`] when the stream's last turn ended, or else when it began to wait.
    waits_since: u64,
    /// The bytes that the stream has written since then. A turn lasts for a quantum, however small the frames are.
    turn_bytes: usize,
}

struct QueuedFrame {
    rest: Bytes,
    /// The value of [`FrameQueue::written_bytes`] at which the frame would end with an even share.
    due: u64,
}

impl StreamQueue {
    /// Within a class, the stream with the lowest rank writes next.
    fn rank(&self) -> u64 {
        match self.class {
            FrameClass::Urgent => self.waits_since,
            FrameClass::Bulk if self.is_within_frame => 0,
            FrameClass::Bulk => self.frames.front().map_or(0, |frame| frame.due),
        }
    }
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
        self.streams
            .get(&stream)
            .is_some_and(|queue| queue.is_within_frame)
    }

    /// Queues what follows the first `written` bytes of a frame, if anything does.
    pub(crate) fn push(&mut self, stream: StreamId, frame: &Bytes, class: FrameClass, written: usize) {
        if written == frame.len() {
            return;
        }
        let rest = frame.slice(written..);
        let streams = self.streams.len() + usize::from(!self.contains(stream));
        let queue = self.streams.entry(stream).or_insert(StreamQueue {
            class,
            frames: VecDeque::new(),
            bytes: 0,
            is_within_frame: written > 0,
            waits_since: self.written_bytes,
            turn_bytes: 0,
        });
        queue.bytes += rest.len();
        let due = self.written_bytes + queue.bytes as u64 * streams as u64;
        queue.frames.push_back(QueuedFrame { rest, due });
    }

    /// Gives up all frames of the stream.
    pub(crate) fn remove(&mut self, stream: StreamId) {
        self.streams.remove(&stream);
    }

    /// Offers the frames of the `writable` streams to `write`, which returns how many bytes it has taken.
    pub(crate) fn flush(&mut self, writable: &[StreamId], mut write: impl FnMut(StreamId, &Bytes) -> usize) {
        let mut urgent = BinaryHeap::new();
        let mut bulk = BinaryHeap::new();
        for stream in writable {
            let Some(queue) = self.streams.get(stream) else {
                continue;
            };
            let entry = Reverse((queue.rank(), *stream));
            match queue.class {
                FrameClass::Urgent => urgent.push(entry),
                FrameClass::Bulk => bulk.push(entry),
            }
        }
        loop {
            let takes_bulk = urgent.is_empty() || (self.is_turn_of_bulk() && !bulk.is_empty());
            let order = if takes_bulk { &mut bulk } else { &mut urgent };
            let Some(Reverse((_, stream))) = order.pop() else {
                return;
            };
            if let Some(rank) = self.write_quantum(stream, &mut write) {
                order.push(Reverse((rank, stream)));
            }
        }
    }

    fn is_turn_of_bulk(&self) -> bool {
        let quanta = self.written_bytes / QUANTUM_BYTES as u64;
        quanta % QUANTA_PER_ROUND == QUANTA_PER_ROUND - 1
    }

    /// Offers up to a quantum of the stream's first frame. Returns the stream's new rank, unless it is blocked or has no frame left.
    fn write_quantum(
        &mut self,
        stream: StreamId,
        write: impl FnOnce(StreamId, &Bytes) -> usize,
    ) -> Option<u64> {
        let queue = self.streams.get_mut(&stream)?;
        let rest = &mut queue.frames.front_mut()?.rest;
        let offered = rest.len().min(QUANTUM_BYTES);
        let written = write(stream, &rest.slice(..offered));
        if written == 0 {
            return None;
        }
        rest.advance(written);
        self.written_bytes += written as u64;
        queue.bytes -= written;
        queue.turn_bytes += written;
        if queue.turn_bytes >= QUANTUM_BYTES {
            queue.turn_bytes = 0;
            queue.waits_since = self.written_bytes;
        }
        queue.is_within_frame = !rest.is_empty();
        if rest.is_empty() {
            queue.frames.pop_front();
        }
        if queue.frames.is_empty() {
            self.remove(stream);
            return None;
        }
        (written == offered).then(|| queue.rank())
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
    fn urgent_frames_overtake_a_begun_bulk_frame() {
        let mut queue = FrameQueue::default();
        queue.push(stream(0), &frame(100), FrameClass::Bulk, 50);
        queue.push(stream(1), &frame(1000), FrameClass::Urgent, 0);
        queue.push(stream(1), &frame(10), FrameClass::Urgent, 0);
        assert_eq!(open(&mut queue, 2, 5000), [(1, 1000), (1, 10), (0, 50)]);
    }

    #[test]
    fn large_urgent_frames_take_turns_and_leave_a_quarter_to_bulk_frames() {
        let mut queue = FrameQueue::default();
        for (index, class) in [FrameClass::Urgent, FrameClass::Bulk]
            .repeat(2)
            .into_iter()
            .enumerate()
        {
            queue.push(stream(index), &frame(1 << 20), class, 0);
        }
        let expected = [0, 2, 0, 1, 2, 0, 2, 1].map(|index| (index, QUANTUM_BYTES));
        assert_eq!(open(&mut queue, 4, 8 * QUANTUM_BYTES), expected);
    }

    /// The bytes that busy streams with frames of these `sizes` get while the window opens by `step` bytes at a time.
    fn shares(class: FrameClass, sizes: &[usize], step: usize) -> Vec<usize> {
        let mut queue = FrameQueue::default();
        let mut shares = vec![0; sizes.len()];
        for _ in 0..(64 << 20) / step {
            for (index, size) in sizes.iter().enumerate() {
                while !queue.is_full(stream(index)) {
                    queue.push(stream(index), &frame(*size), class, 0);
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
        for class in [FrameClass::Urgent, FrameClass::Bulk] {
            for step in [10_000, 1 << 20] {
                let shares = shares(class, &[300, 3000, 60_000, 500_000].repeat(4), step);
                let even = shares.iter().sum::<usize>() / shares.len();
                assert!(
                    shares.iter().all(|bytes| *bytes > even / 2),
                    "{class:?}, steps of {step}: {shares:?}"
                );
            }
        }
    }
}
