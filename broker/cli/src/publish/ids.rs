//! Tells when an input has more ids than its stream remembers. Sending it again would then store it twice.

use std::collections::HashMap;

/// How many records with an id each shard has acknowledged.
#[derive(Default)]
pub(super) struct IdCounts {
    by_shard: HashMap<u32, u64>,
    /// The highest of these counts.
    most: u64,
}

impl IdCounts {
    pub(super) fn count(&mut self, shard: u32) {
        let count = self.by_shard.entry(shard).or_default();
        *count += 1;
        self.most = self.most.max(*count);
    }

    /// The warning if a shard has got more ids than its `window` holds.
    pub(super) fn warning(&self, window: u32) -> Option<String> {
        let most = self.most;
        (most > u64::from(window)).then(|| {
            format!(
                "warning: a shard got {most} ids and remembers only {window}, so it cannot recognise all of these records as duplicates; raise the stream's --deduplication-window"
            )
        })
    }
}
