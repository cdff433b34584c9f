//! Notices streams that are not read as fast as their data arrives. Pure.
//!
//! QUIC counts the bytes that wait in a stream, but each packet keeps its whole train in memory. Beside busy streams, one that is
//! not read would so hold up to 45 times its window. Therefore its connection gets each datagram in memory of its own.

use quinn_proto::StreamId;
use rustc_hash::FxHashMap;

/// A stream is behind when so many trains have brought data since it was last read to the end. It is more than a turn's long trains.
const MAX_TRAINS: u8 = 12;

/// The backlog of a connection's streams.
#[derive(Default)]
pub(crate) struct Backlog {
    /// The number of the current train.
    train: u64,
    streams: FxHashMap<StreamId, Unread>,
    streams_behind: usize,
}

#[derive(Default)]
struct Unread {
    trains: u8,
    last_train: u64,
}

impl Backlog {
    pub(crate) const fn is_behind(&self) -> bool {
        self.streams_behind > 0
    }

    pub(crate) const fn note_train(&mut self) {
        self.train += 1;
    }

    /// The current train has brought data for a stream.
    pub(crate) fn note_data(&mut self, stream: StreamId) {
        if let Some(unread) = self.streams.get_mut(&stream)
            && unread.last_train != self.train
            && unread.trains < MAX_TRAINS
        {
            (unread.trains, unread.last_train) = (unread.trains + 1, self.train);
            self.streams_behind += usize::from(unread.trains == MAX_TRAINS);
        }
    }

    /// A stream is new, or all was read that has arrived.
    pub(crate) fn note_empty(&mut self, stream: StreamId) {
        let former = self.streams.insert(stream, Unread::default());
        self.streams_behind -= usize::from(former.is_some_and(|unread| unread.trains == MAX_TRAINS));
    }

    pub(crate) fn forget(&mut self, stream: StreamId) {
        self.note_empty(stream);
        self.streams.remove(&stream);
    }
}

#[cfg(test)]
mod tests {
    use quinn_proto::{Dir, Side};

    use super::*;

    #[test]
    fn a_connection_is_behind_until_all_its_streams_are_read_or_gone() {
        let streams = [0, 1].map(|index| StreamId::new(Side::Client, Dir::Bi, index));
        let mut backlog = Backlog::default();
        streams.into_iter().for_each(|stream| backlog.note_empty(stream));
        for trains in 0..u8::MAX {
            assert_eq!(backlog.is_behind(), trains >= MAX_TRAINS);
            backlog.note_train();
            streams
                .repeat(20)
                .into_iter()
                .for_each(|stream| backlog.note_data(stream));
        }
        backlog.note_empty(streams[0]);
        assert!(backlog.is_behind());
        backlog.forget(streams[1]);
        backlog.note_data(streams[1]);
        assert!(!backlog.is_behind() && backlog.streams.len() == 1);
    }
}
