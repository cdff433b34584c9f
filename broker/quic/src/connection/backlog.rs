//! Detects QUIC streams that are not read as fast as their data arrives. It has no IO and no clock.
//!
//! QUIC counts the bytes that wait in a stream, but each packet keeps its whole GRO batch in memory. Beside busy streams, one that
//! is not read could hold up to 45 times its window in this way. So each datagram of its connection is copied into memory of its
//! own.

use quinn_proto::StreamId;
use rustc_hash::FxHashMap;

/// A stream is behind once this many GRO batches have brought data since it was last read to the end. One iteration of the driver
/// receives fewer large batches than this.
const MAX_GRO_BATCHES: u8 = 12;

/// The backlog of a connection's streams.
#[derive(Default)]
pub(crate) struct Backlog {
    /// The number of the current GRO batch.
    gro_batch: u64,
    streams: FxHashMap<StreamId, Unread>,
    streams_behind: usize,
}

#[derive(Default)]
struct Unread {
    gro_batches: u8,
    last_gro_batch: u64,
}

impl Backlog {
    pub(crate) const fn is_behind(&self) -> bool {
        self.streams_behind > 0
    }

    pub(crate) fn has_unread_data(&self) -> bool {
        self.streams.values().any(|unread| unread.gro_batches > 0)
    }

    pub(crate) const fn record_gro_batch(&mut self) {
        self.gro_batch += 1;
    }

    /// The current GRO batch has brought data for a stream.
    pub(crate) fn record_data(&mut self, stream: StreamId) {
        if let Some(unread) = self.streams.get_mut(&stream)
            && unread.last_gro_batch != self.gro_batch
            && unread.gro_batches < MAX_GRO_BATCHES
        {
            unread.gro_batches += 1;
            unread.last_gro_batch = self.gro_batch;
            self.streams_behind += usize::from(unread.gro_batches == MAX_GRO_BATCHES);
        }
    }

    /// A stream is new, or everything that has arrived on it was read.
    pub(crate) fn record_empty(&mut self, stream: StreamId) {
        let former = self.streams.insert(stream, Unread::default());
        self.streams_behind -=
            usize::from(former.is_some_and(|unread| unread.gro_batches == MAX_GRO_BATCHES));
    }

    pub(crate) fn forget(&mut self, stream: StreamId) {
        self.record_empty(stream);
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
        streams
            .into_iter()
            .for_each(|stream| backlog.record_empty(stream));
        for gro_batches in 0..u8::MAX {
            assert_eq!(backlog.is_behind(), gro_batches >= MAX_GRO_BATCHES);
            backlog.record_gro_batch();
            streams
                .repeat(20)
                .into_iter()
                .for_each(|stream| backlog.record_data(stream));
        }
        backlog.record_empty(streams[0]);
        assert!(backlog.is_behind() && backlog.has_unread_data());
        backlog.forget(streams[1]);
        backlog.record_data(streams[1]);
        assert!(!backlog.is_behind() && backlog.streams.len() == 1);
        assert!(!backlog.has_unread_data());
    }
}
