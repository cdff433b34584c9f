//! Lists the transactions that a client's readers wait for, and decides which waits are logged.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use crate::error::TransactionWait;
use crate::link::Links;

/// A wait for a younger transaction is not worth a warning.
const LOGGED_FROM: Duration = Duration::from_secs(2);

/// The least time between two warnings about one stream. Some producers always have a transaction open, in each shard.
const LOG_INTERVAL: Duration = Duration::from_mins(1);

/// Tells which transactions the readers of a client wait for. It does not keep the client open.
#[derive(Clone, Debug)]
pub struct TransactionWaits(Weak<Links>);

impl TransactionWaits {
    pub(crate) fn new(links: &Arc<Links>) -> Self {
        Self(Arc::downgrade(links))
    }

    /// The present waits, one for each reader and shard, from the oldest transaction on.
    pub fn all(&self) -> Vec<TransactionWait> {
        let Some(links) = self.0.upgrade().filter(|links| !links.is_closed()) else {
            return Vec::new();
        };
        let now = Instant::now();
        let shards = links.shards().all();
        let mut waits = Vec::from_iter(shards.iter().filter_map(|shard| shard.transaction_wait(now)));
        waits.sort_by_key(|wait| Reverse(wait.open_for));
        waits
    }

    /// The wait for the oldest transaction in this stream, if there is one.
    pub fn in_stream(&self, stream: &str) -> Option<TransactionWait> {
        self.all().into_iter().find(|wait| wait.stream == stream)
    }
}

/// Decides which waits are logged. `felix` uses it for its terminal.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct WaitLog(BTreeMap<String, Instant>);

impl WaitLog {
    /// Returns whether to log this wait, and counts it as logged if so.
    pub fn admit(&mut self, wait: &TransactionWait, now: Instant) -> bool {
        self.0.retain(|_, logged_at| now < *logged_at + LOG_INTERVAL);
        let is_due = wait.open_for >= LOGGED_FROM && !self.0.contains_key(&wait.stream);
        if is_due {
            self.0.insert(wait.stream.clone(), now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_wait_is_logged_once_a_minute_for_each_stream() {
        let begun = Instant::now();
        let mut log = WaitLog::default();
        for (stream, seconds, is_logged) in [
            ("a", 1, false),
            ("a", 2, true),
            ("b", 4, true),
            ("a", 32, false),
            ("a", 64, true),
        ] {
            let open_for = Duration::from_secs(seconds);
            let wait = TransactionWait {
                stream: stream.to_owned(),
                shard: 0,
                open_for,
            };
            assert_eq!(log.admit(&wait, begun + open_for), is_logged, "{wait}");
        }
    }
}
