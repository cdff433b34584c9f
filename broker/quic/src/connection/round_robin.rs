//! Decides in which order the writers of a connection are woken when its send window opens. It has no IO and no clock.
//!
//! The first writer may take the whole free window. quinn-proto reports the streams in the reverse of the order in which it has blocked
//! them, so two streams would alternate, and all others would starve.
//!
//! A turn is measured in bytes, and may last for several openings of the window. Peers open it in steps of equal size, so the few bytes
//! at the end of each step can go to the same streams again and again.

use std::collections::VecDeque;
use std::mem;

use quinn_proto::StreamId;

/// A stream that waits for the connection's window stays first until it has written this many bytes, or all that it has offered.
/// Writers that offer no more at a time get equal shares.
pub const QUANTUM_BYTES: usize = 32 << 10;

/// Lets each stream that waits for the window be the first in turn.
#[derive(Default)]
pub(crate) struct RoundRobin {
    /// The turn that has begun last.
    turn: Turn,
    /// The streams that were woken after the stream of that turn, in their order.
    woken: VecDeque<StreamId>,
}

#[derive(Default)]
struct Turn {
    stream: Option<StreamId>,
    written_bytes: usize,
    /// The turn goes on when the window opens again.
    is_unfinished: bool,
}

impl RoundRobin {
    /// Orders the streams that have become writable together.
    pub(crate) fn order(&mut self, streams: &mut [StreamId]) {
        // A single stream competes with nobody. If it took a turn, one whose own window often opens would keep resetting the round.
        if streams.len() < 2 {
            return;
        }
        // The first stream loses its turn if it writes nothing. A runtime with several threads may always poll another one first.
        let is_unfinished = mem::take(&mut self.turn.is_unfinished);
        streams.sort_unstable();
        let served = if is_unfinished {
            streams.partition_point(|stream| Some(*stream) < self.turn.stream)
        } else {
            streams.partition_point(|stream| Some(*stream) <= self.turn.stream)
        };
        streams.rotate_left(served);
        self.woken.clear();
        self.woken.extend(&streams[1..]);
        if self.turn.stream != Some(streams[0]) {
            self.begin_turn(streams[0]);
        }
    }

    /// Records that a stream has written. `is_partial` says that it has offered more than these bytes.
    pub(crate) fn record_write(&mut self, stream: StreamId, bytes: usize, is_partial: bool) {
        // The free window may be enough for the turns of many streams.
        if self.woken.front() == Some(&stream) {
            self.woken.pop_front();
            self.begin_turn(stream);
        }
        if self.turn.stream == Some(stream) {
            self.turn.written_bytes = self.turn.written_bytes.saturating_add(bytes);
            self.turn.is_unfinished = is_partial && self.turn.written_bytes < QUANTUM_BYTES;
        }
    }

    fn begin_turn(&mut self, stream: StreamId) {
        self.turn = Turn {
            stream: Some(stream),
            ..Turn::default()
        };
    }
}

#[cfg(test)]
mod tests {
    use quinn_proto::{Dir, Side};

    use super::*;

    fn stream(index: u64) -> StreamId {
        StreamId::new(Side::Client, Dir::Bi, index)
    }

    fn first(round_robin: &mut RoundRobin, indices: &[u64]) -> u64 {
        let mut streams = Vec::from_iter(indices.iter().copied().map(stream));
        round_robin.order(&mut streams);
        streams[0].index()
    }

    #[test]
    fn each_stream_is_first_in_turn_while_others_come_and_go() {
        let mut round_robin = RoundRobin::default();
        let waiting: [&[u64]; 6] = [&[3, 1, 2], &[2, 3, 1], &[0], &[0, 1, 3, 7], &[7, 1], &[7, 1, 0]];
        let firsts = waiting.map(|indices| first(&mut round_robin, indices));
        assert_eq!(firsts, [1, 2, 0, 3, 7, 0]);
    }

    #[test]
    fn a_round_begins_after_the_streams_that_have_written_in_their_order() {
        let mut round_robin = RoundRobin::default();
        let waiting = [0, 1, 2, 3, 4, 5];
        assert_eq!(first(&mut round_robin, &waiting), 0);
        for index in [5, 0, 1, 1, 9, 2] {
            round_robin.record_write(stream(index), 1, false);
        }
        assert_eq!(first(&mut round_robin, &waiting), 3);
    }

    #[test]
    fn a_turn_ends_after_a_quantum_or_when_its_stream_writes_nothing() {
        let mut round_robin = RoundRobin::default();
        let waiting = [0, 1, 2];
        for (expected, bytes) in [(0, QUANTUM_BYTES - 1), (0, 1), (1, 1)] {
            assert_eq!(first(&mut round_robin, &waiting), expected);
            round_robin.record_write(stream(expected), bytes, true);
        }
        assert_eq!(first(&mut round_robin, &waiting), 1);
        assert_eq!(first(&mut round_robin, &waiting), 2);
    }

    /// The bytes that each stream has written, quantum by quantum, after the window has opened 200 times by `step` bytes.
    fn shares(streams: u64, step: usize) -> Vec<usize> {
        let mut round_robin = RoundRobin::default();
        let mut written = vec![0; streams as usize];
        let mut waiting = Vec::from_iter((0..streams).map(stream));
        for _ in 0..200 {
            round_robin.order(&mut waiting);
            let mut free = step;
            for stream in &waiting {
                let written = &mut written[stream.index() as usize];
                let offered = QUANTUM_BYTES - *written % QUANTUM_BYTES;
                let bytes = offered.min(free);
                round_robin.record_write(*stream, bytes, bytes < offered);
                *written += bytes;
                free -= bytes;
                if free == 0 {
                    break;
                }
            }
        }
        written
    }

    #[test]
    fn shares_differ_by_at_most_a_quantum_in_whatever_steps_the_window_opens() {
        for streams in [2, 3, 5, 24, 32] {
            for step in (500..5 * QUANTUM_BYTES).step_by(2500) {
                let shares = shares(streams, step);
                let spread = shares.iter().max().unwrap() - shares.iter().min().unwrap();
                assert!(spread <= QUANTUM_BYTES, "steps of {step}: {shares:?}");
            }
        }
    }
}
