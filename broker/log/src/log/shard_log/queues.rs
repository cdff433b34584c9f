//! The queues through which a log requests work from the volume's threads.

use std::{
    collections::BTreeMap,
    io, mem,
    sync::{Arc, Mutex, Weak},
};

use felix_wire::Incarnation;

use super::{ShardLog, Truncation};
use crate::{
    base::{lock, queue::Queue},
    formats::{
        hard_state::{HardState, HardStateEntry},
        paths::ShardKey,
    },
};

/// The work queues of the volume's threads. A log is in `journal` or in `segments`, never in both.
#[derive(Default)]
pub(crate) struct Queues {
    /// Logs with a small commit. `None` wakes the thread without a log, for queued hard states.
    pub(crate) journal: Queue<Option<Arc<ShardLog>>>,
    /// Logs with a medium or large commit, or with [`Tasks`](super::inbox::Tasks).
    pub(crate) segments: Queue<Arc<ShardLog>>,
    /// Logs with work that no commit should wait for: recovery, state files and retention.
    pub(crate) maintenance: Queue<Arc<ShardLog>>,
    /// Jobs that concern the whole volume.
    pub(crate) jobs: Queue<Job>,
    /// Hard states for the next commit of the journal.
    pub(crate) hard_states: HardStateQueue,
}

pub(crate) enum Job {
    Start,
    Open(Arc<ShardLog>),
    EmptyJournal,
    Tick,
    Truncation(Arc<ShardLog>, Truncation),
    RemoveShard(ShardKey, Box<dyn FnOnce(io::Result<()>) + Send>),
    Remove(Incarnation, Box<dyn FnOnce(io::Result<()>) + Send>),
}

/// Hard states that are not yet synced, each with the log that waits for it.
pub(crate) type Waiting = Vec<(HardStateEntry, Arc<ShardLog>)>;

/// The newest hard state of each log, until the journal takes it.
#[derive(Default)]
pub(crate) struct HardStateQueue(Mutex<BTreeMap<ShardKey, (HardStateEntry, Weak<ShardLog>)>>);

impl HardStateQueue {
    /// Queues a hard state, replacing one of the same log that is still queued. Returns its serial number, and whether the queue
    /// was empty.
    pub(super) fn push(&self, log: &Arc<ShardLog>, hard_state: HardState) -> (u64, bool) {
        let mut waiting = lock(&self.0);
        // The serial number is taken under the lock, so that no hard state replaces a newer one.
        let entry = log.disk.hard_states.new_entry(log.key, hard_state);
        let is_first = waiting.is_empty();
        waiting.insert(log.key, (entry, Arc::downgrade(log)));
        (entry.serial, is_first)
    }

    /// Queues a hard state again after its write has failed, unless a newer one is queued. Returns whether the queue was empty.
    pub(super) fn push_again(&self, log: &Arc<ShardLog>, hard_state: HardStateEntry) -> bool {
        let mut waiting = lock(&self.0);
        let is_first = waiting.is_empty();
        waiting
            .entry(log.key)
            .or_insert_with(|| (hard_state, Arc::downgrade(log)));
        is_first
    }

    pub(super) fn remove(&self, shard: ShardKey) {
        lock(&self.0).remove(&shard);
    }

    pub(crate) fn take_all(&self) -> Waiting {
        let waiting = mem::take(&mut *lock(&self.0));
        waiting
            .into_values()
            .filter_map(|(hard_state, log)| Some((hard_state, log.upgrade()?)))
            .collect()
    }
}
