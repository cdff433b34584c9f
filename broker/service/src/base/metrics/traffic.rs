//! Counts the records and bytes that one stream takes and delivers. Each lane has its own counters, so no lane waits for another's
//! cache line, and a client looks them up only once.

use std::{
    ops::AddAssign,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use parking_lot::Mutex;

/// Records and bytes of one stream. The bytes include headers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Traffic {
    pub(crate) published_records: u64,
    pub(crate) published_bytes: u64,
    /// What `published_bytes` would be without compression.
    pub(crate) published_plain_bytes: u64,
    pub(crate) delivered_records: u64,
    pub(crate) delivered_bytes: u64,
}

impl AddAssign for Traffic {
    fn add_assign(&mut self, more: Self) {
        self.published_records += more.published_records;
        self.published_bytes += more.published_bytes;
        self.published_plain_bytes += more.published_plain_bytes;
        self.delivered_records += more.delivered_records;
        self.delivered_bytes += more.delivered_bytes;
    }
}

/// The counters of one stream, for each lane that has had one of its clients.
#[derive(Debug, Default)]
pub(crate) struct StreamCounters(Mutex<Vec<(u8, Arc<LaneCounters>)>>);

impl StreamCounters {
    /// The counters for a client on the lane with this index.
    pub(crate) fn of_lane(&self, lane: u8) -> Arc<LaneCounters> {
        let mut lanes = self.0.lock();
        if let Some((_, counters)) = lanes.iter().find(|(index, _)| *index == lane) {
            return Arc::clone(counters);
        }
        let counters = Arc::default();
        lanes.push((lane, Arc::clone(&counters)));
        counters
    }

    /// What all lanes have counted since the last call.
    pub(crate) fn take(&self) -> Traffic {
        let mut sum = Traffic::default();
        for (_, counters) in &*self.0.lock() {
            sum += Traffic {
                published_records: counters.published_records.swap(0, Relaxed),
                published_bytes: counters.published_bytes.swap(0, Relaxed),
                published_plain_bytes: counters.published_plain_bytes.swap(0, Relaxed),
                delivered_records: counters.delivered_records.swap(0, Relaxed),
                delivered_bytes: counters.delivered_bytes.swap(0, Relaxed),
            };
        }
        sum
    }
}

/// The counters of one stream on one lane, in a cache line of their own.
#[derive(Debug, Default)]
#[repr(align(64))]
pub(crate) struct LaneCounters {
    published_records: AtomicU64,
    published_bytes: AtomicU64,
    published_plain_bytes: AtomicU64,
    delivered_records: AtomicU64,
    delivered_bytes: AtomicU64,
}

impl LaneCounters {
    /// A batch was stored.
    pub(crate) fn observe_stored(&self, records: u32, bytes: usize, plain_bytes: usize) {
        self.published_records.fetch_add(records.into(), Relaxed);
        self.published_bytes.fetch_add(bytes as u64, Relaxed);
        self.published_plain_bytes.fetch_add(plain_bytes as u64, Relaxed);
    }

    /// Batches were handed to QUIC for a subscription or a member of a group.
    pub(crate) fn observe_delivered(&self, records: u64, bytes: u64) {
        self.delivered_records.fetch_add(records, Relaxed);
        self.delivered_bytes.fetch_add(bytes, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lanes_count_apart_and_are_taken_together_once() {
        let counters = StreamCounters::default();
        let first = counters.of_lane(0);
        let second = counters.of_lane(3);
        assert!(Arc::ptr_eq(&first, &counters.of_lane(0)) && !Arc::ptr_eq(&first, &second));
        first.observe_stored(1, 10, 10);
        second.observe_stored(2, 20, 90);
        second.observe_delivered(4, 40);
        let expected = Traffic {
            published_records: 3,
            published_bytes: 30,
            published_plain_bytes: 100,
            delivered_records: 4,
            delivered_bytes: 40,
        };
        assert_eq!(counters.take(), expected);
        assert_eq!(counters.take(), Traffic::default());
    }
}
