//! Decides in which order the writers of a connection are woken when its send window opens. It has no IO and no clock.
//!
//! The first writer may take the whole free window. quinn-proto reports the streams in the reverse of the order in which it has blocked
//! them, so two streams would alternate, and all others would starve.

use quinn_proto::StreamId;

/// Lets each stream that waits for the window be the first in turn.
#[derive(Default)]
pub(crate) struct RoundRobin {
    last_first: Option<StreamId>,
}

impl RoundRobin {
    /// Orders the streams that have become writable together.
    pub(crate) fn order(&mut self, streams: &mut [StreamId]) {
        // A single stream competes with nobody. If it took a turn, one whose own window often opens would keep resetting the round.
        if streams.len() < 2 {
            return;
        }
        streams.sort_unstable();
        let served = streams.partition_point(|stream| Some(*stream) <= self.last_first);
        streams.rotate_left(served);
        self.last_first = streams.first().copied();
    }
}

#[cfg(test)]
mod tests {
    use quinn_proto::{Dir, Side};

    use super::*;

    fn first(round_robin: &mut RoundRobin, indices: &[u64]) -> u64 {
        let stream = |index: &u64| StreamId::new(Side::Client, Dir::Bi, *index);
        let mut streams = Vec::from_iter(indices.iter().map(stream));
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
}
