//! The frames that QUIC has not taken yet, and the order in which they get a connection's window. It has no IO and no clock.
//!
//! A frame is what a writer hands over at once. The connection itself writes the queued frames when its window opens, so the shares of
//! the streams do not depend on the order in which a runtime polls their tasks.

use std::collections::{BTreeSet, VecDeque};
use std::mem;

use bytes::{Buf, Bytes};
use quinn_proto::StreamId;
use rustc_hash::FxHashMap;

/// A stream may queue frames until it has this many bytes in the queue. Peers open the window in large steps, and only queued frames get
/// a part of a step. So one frame would be too little for a stream of small frames.
const FULL_BYTES: usize = 64 << 10;
/// The link's window is handed over in this many steps. Over TCP a single packet could take all of it, and the link would then be idle
/// until that packet is acknowledged.
const STEPS: usize = 8;
const MIN_STEP_BYTES: usize = 4 << 10;
/// The bytes of a stream's turn, unless a step is smaller.
const QUANTUM_BYTES: usize = 32 << 10;
/// The bytes that may be expedited for each byte that is not. So bulk frames keep a quarter of the link.
const TOKENS_PER_BYTE: usize = 3;

/// How a frame shares the connection with those of other streams. The frames of one stream always keep their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrameClass {
    /// The peer has a short timeout for the stream. Such streams go first, and take turns among themselves.
    Urgent,
    /// The peer holds memory for the whole frame, so a begun frame goes before the other bulk frames.
    Bulk,
    /// Bulk data whose stream has to show steady progress. Such streams take turns within their frames.
    Interleaved,
}

/// How bytes are handed to QUIC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Precedence {
    /// They have to fit into the link's window.
    Normal,
    /// They may exceed it, and overtake what QUIC has not sent yet.
    Expedited,
}

/// Where the frames go.
pub(crate) trait Sink {
    /// The bytes that the link needs to stay busy.
    fn link_window(&self) -> usize;

    /// Removes from `bytes` what the stream takes.
    fn write(&mut self, stream: StreamId, bytes: &mut Bytes, precedence: Precedence);
}

/// The queued frames of one connection.
pub(crate) struct FrameQueue {
    /// Only the streams that have a queued frame.
    streams: FxHashMap<StreamId, StreamQueue>,
    /// The streams that are not blocked, by their rank.
    urgent: BTreeSet<(u64, StreamId)>,
    bulk: BTreeSet<(u64, StreamId)>,
    /// The bytes that were written so far. They are the clock of fair queueing: that frame or turn goes first which would end first if
    /// all streams shared the link evenly.
    clock: u64,
    /// A token bucket: the bytes that may be expedited now.
    tokens: usize,
}

struct StreamQueue {
    /// The class of the frame with which this queue began.
    class: FrameClass,
    frames: VecDeque<QueuedFrame>,
    bytes: usize,
    /// Whether the first frame is partly written.
    is_within_frame: bool,
    /// When the stream's turn would end with an even share.
    turn_due: u64,
    /// The bytes that the stream has written in this turn. A turn lasts for a quantum, however small the frames are.
    turn_bytes: usize,
}

struct QueuedFrame {
    rest: Bytes,
    /// When the frame would end with an even share.
    due: u64,
}

impl StreamQueue {
    /// The stream with the lowest rank writes next.
    fn rank(&self) -> u64 {
        match self.class {
            FrameClass::Urgent | FrameClass::Interleaved => self.turn_due,
            FrameClass::Bulk if self.is_within_frame => 0,
            FrameClass::Bulk => self.frames.front().map_or(0, |frame| frame.due),
        }
    }
}

impl FrameQueue {
    pub(crate) fn new() -> Self {
        Self {
            streams: FxHashMap::default(),
            urgent: BTreeSet::new(),
            bulk: BTreeSet::new(),
            clock: 0,
            tokens: TOKENS_PER_BYTE * MIN_STEP_BYTES,
        }
    }

    pub(crate) fn queued_bytes(&self, stream: StreamId) -> usize {
        self.streams.get(&stream).map_or(0, |queue| queue.bytes)
    }

    pub(crate) fn is_full(&self, stream: StreamId) -> bool {
        self.queued_bytes(stream) >= FULL_BYTES
    }

    /// Whether a frame of the stream is partly written.
    pub(crate) fn is_within_frame(&self, stream: StreamId) -> bool {
        self.streams
            .get(&stream)
            .is_some_and(|queue| queue.is_within_frame)
    }

    /// Whether a stream waits for its turn, and not for the peer's flow control.
    pub(crate) fn has_ready_streams(&self) -> bool {
        !self.urgent.is_empty() || !self.bulk.is_empty()
    }

    /// Takes the frames. It writes what need not wait for other streams, and queues the rest. Returns the bytes that are written.
    pub(crate) fn push(
        &mut self,
        sink: &mut impl Sink,
        stream: StreamId,
        frames: &mut [Bytes],
        class: FrameClass,
    ) -> usize {
        let length: usize = frames.iter().map(Bytes::len).sum();
        let is_new = !self.streams.contains_key(&stream);
        let mut may_write = is_new;
        let mut written = 0;
        for frame in frames {
            let before = frame.len();
            if may_write {
                self.write_at_once(sink, stream, frame, class, length);
                written += before - frame.len();
            }
            if frame.is_empty() {
                continue;
            }
            may_write = false;
            let streams = self.streams.len() as u64 + u64::from(!self.streams.contains_key(&stream));
            let queue = self.streams.entry(stream).or_insert(StreamQueue {
                class,
                frames: VecDeque::new(),
                bytes: 0,
                is_within_frame: frame.len() < before,
                turn_due: self.clock + length.min(quantum(sink)) as u64 * streams,
                turn_bytes: 0,
            });
            queue.bytes += frame.len();
            queue.frames.push_back(QueuedFrame {
                rest: mem::take(frame),
                due: self.clock + queue.bytes as u64 * streams,
            });
        }
        if is_new {
            self.unblock(stream);
        }
        written
    }

    /// Writes a frame that is part of a write of `length` bytes, if no other stream waits or the write is small.
    fn write_at_once(
        &mut self,
        sink: &mut impl Sink,
        stream: StreamId,
        frame: &mut Bytes,
        class: FrameClass,
        length: usize,
    ) {
        let is_urgent = class == FrameClass::Urgent;
        let reserved_for_urgent = if is_urgent { 0 } else { quantum(sink) };
        let may_expedite = length <= quantum(sink) && frame.len() + reserved_for_urgent <= self.tokens;
        let goes_first = is_urgent && may_expedite;
        if !goes_first && !self.has_ready_streams() {
            let most = step(sink);
            while !frame.is_empty() && self.write(sink, stream, frame, most, Precedence::Normal) > 0 {}
        }
        if may_expedite && !frame.is_empty() {
            self.write(sink, stream, frame, length, Precedence::Expedited);
        }
    }

    /// Gives up all frames of the stream.
    pub(crate) fn remove(&mut self, stream: StreamId) {
        if let Some(queue) = self.streams.remove(&stream) {
            self.order(queue.class).remove(&(queue.rank(), stream));
            // Nothing counts the memory that a burst on thousands of streams would leave behind.
            self.streams.shrink_to(4 * self.streams.len() + 1);
        }
    }

    /// Lets a stream compete for the window, if it has a queued frame.
    pub(crate) fn unblock(&mut self, stream: StreamId) {
        if let Some(queue) = self.streams.get(&stream) {
            let rank = queue.rank();
            self.order(queue.class).insert((rank, stream));
        }
    }

    const fn order(&mut self, class: FrameClass) -> &mut BTreeSet<(u64, StreamId)> {
        match class {
            FrameClass::Urgent => &mut self.urgent,
            FrameClass::Bulk | FrameClass::Interleaved => &mut self.bulk,
        }
    }

    /// Writes about one step, and calls `wake` for the streams whose writers have to know. If the sink refuses a stream, this stops
    /// and returns that stream, which is blocked until [`Self::unblock`].
    pub(crate) fn flush(&mut self, sink: &mut impl Sink, mut wake: impl FnMut(StreamId)) -> Option<StreamId> {
        let end = self.clock + step(sink) as u64;
        while self.clock < end {
            let (order, precedence) = if self.tokens > 0 && !self.urgent.is_empty() {
                (&mut self.urgent, Precedence::Expedited)
            } else if self.bulk.is_empty() {
                (&mut self.urgent, Precedence::Normal)
            } else {
                (&mut self.bulk, Precedence::Normal)
            };
            let (_, stream) = order.pop_first()?;
            let mut queue = self.streams.remove(&stream)?;
            let written = self.write_piece(sink, stream, &mut queue, precedence);
            // The writers of bulk frames only wait for room. The others count their progress.
            if written > 0 && (queue.class != FrameClass::Bulk || queue.bytes < FULL_BYTES) {
                wake(stream);
            }
            let is_done = queue.frames.is_empty();
            self.streams.insert(stream, queue);
            if written == 0 {
                return Some(stream);
            } else if is_done {
                self.remove(stream);
            } else {
                self.unblock(stream);
            }
        }
        None
    }

    /// Writes a piece of the first frame of a queue that was taken out of `self.streams`. Returns the bytes that are written.
    fn write_piece(
        &mut self,
        sink: &mut impl Sink,
        stream: StreamId,
        queue: &mut StreamQueue,
        precedence: Precedence,
    ) -> usize {
        let Some(frame) = queue.frames.front_mut() else {
            return 0;
        };
        let streams = self.streams.len() + 1;
        let quantum = quantum(sink);
        // QUIC interleaves the streams, and frees a piece only as a whole. With one piece each, it would free all at once and run dry.
        let most = match streams {
            1 => step(sink),
            _ => (step(sink) / streams).clamp(quantum / 4, quantum),
        };
        let written = self.write(sink, stream, &mut frame.rest, most, precedence);
        if written == 0 {
            return 0;
        }
        queue.is_within_frame = !frame.rest.is_empty();
        if frame.rest.is_empty() {
            queue.frames.pop_front();
        }
        queue.bytes -= written;
        queue.turn_bytes += written;
        if queue.turn_bytes >= quantum {
            queue.turn_bytes = 0;
            queue.turn_due = self.clock + (queue.bytes.min(quantum) * streams) as u64;
        }
        written
    }

    /// Offers up to `most` of the bytes. It removes what the sink takes, and returns how much that is.
    fn write(
        &mut self,
        sink: &mut impl Sink,
        stream: StreamId,
        bytes: &mut Bytes,
        mut most: usize,
        precedence: Precedence,
    ) -> usize {
        if precedence == Precedence::Expedited {
            most = most.min(self.tokens);
        }
        let before = bytes.len();
        if before <= most {
            sink.write(stream, bytes, precedence);
        } else {
            let mut piece = bytes.slice(..most);
            sink.write(stream, &mut piece, precedence);
            bytes.advance(most - piece.len());
        }
        let written = before - bytes.len();
        self.clock += written as u64;
        match precedence {
            Precedence::Expedited => self.tokens -= written,
            Precedence::Normal => {
                let room = (TOKENS_PER_BYTE * quantum(sink)).saturating_sub(self.tokens);
                self.tokens += room.min(TOKENS_PER_BYTE * written);
            }
        }
        written
    }
}

fn step(sink: &impl Sink) -> usize {
    (sink.link_window() / STEPS).max(MIN_STEP_BYTES)
}

fn quantum(sink: &impl Sink) -> usize {
    step(sink).min(QUANTUM_BYTES)
}

#[cfg(test)]
mod tests;
