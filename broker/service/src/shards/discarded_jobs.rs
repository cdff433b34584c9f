//! Counts the jobs that the groups of this broker's shards have discarded, for the metrics.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use super::streams::{MAX_SERIES, OTHERS};

/// What has become of the discarded jobs of one group.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Discards {
    pub(crate) dead_letters: u64,
    /// Dead letters that were not stored. Their jobs come again.
    pub(crate) failures: u64,
    pub(crate) given_up: u64,
}

/// By stream and group.
pub(crate) type DiscardsByGroup = BTreeMap<(String, String), Discards>;

/// The counts outlive the leadership of a shard, so that no scrape misses them.
#[derive(Default)]
pub(crate) struct DiscardedJobs(Mutex<DiscardsByGroup>);

impl DiscardedJobs {
    pub(crate) fn count(&self, stream: &str, group: &str, count: impl FnOnce(&mut Discards)) {
        let mut counts = self.0.lock();
        let mut key = (stream.to_owned(), group.to_owned());
        if counts.len() >= MAX_SERIES && !counts.contains_key(&key) {
            key = (OTHERS.to_owned(), OTHERS.to_owned());
        }
        count(counts.entry(key).or_default());
    }

    /// Forgets the streams that no longer `exist`, and returns the rest.
    pub(crate) fn of_streams(&self, exists: impl Fn(&str) -> bool) -> DiscardsByGroup {
        let mut counts = self.0.lock();
        counts.retain(|(stream, _), _| stream == OTHERS || exists(stream));
        counts.clone()
    }
}
