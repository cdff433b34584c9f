//! Decides in which order the writers of a connection are woken when its send window opens. It has no IO and no clock.
//!
//! The first writer may take the whole free window. quinn-proto reports the streams in the reverse of the order in which it has blocked
//! them, so two streams would alternate, and all others would starve.

use std::collections::VecDeque;

use quinn_proto::StreamId;

/// Lets each stream that waits for the window be the first in turn.
#[derive(Default)]
pub(crate) struct RoundRobin {
    /// The next round begins after this stream.
    last_served: Option<StreamId>,
    /// The streams that were woken after that one, in their order.
    woken: VecDeque<StreamId>,
}

impl RoundRobin {
    /// Orders the streams that have become writable together.
    pub(crate) fn order(&mut self, streams: &mut [StreamId]) {
        // A single stream competes with nobody. If it took a turn, one whose own window often opens would keep resetting the round.
        if streams.len() < 2 {
            return;
        }
        streams.sort_unstable();
        let served = streams.partition_point(|stream| Some(*stream) <= self.last_served);
        streams.rotate_left(served);
        self.woken.clear();
        self.woken.extend(&*streams);
        // The first stream has had its turn even if it writes nothing. A runtime with several threads may poll another one first.
        self.last_served = self.woken.pop_front();
    }

    /// Records that a stream has written. The free window may be enough for many streams, which have all had their turn then.
    pub(crate) fn record_write(&mut self, stream: StreamId) {
        if self.woken.front() == Some(&stream) {
            self.last_served = self.woken.pop_front();
        }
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
            round_robin.record_write(stream(index));
        }
        assert_eq!(first(&mut round_robin, &waiting), 3);
    }
}
