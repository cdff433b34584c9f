//! The queues through which a log requests work from the volume's threads.

use std::{
    collections::BTreeMap,
    io, iter, mem,
    sync::{
        Arc, Mutex, Weak,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use felix_wire::Incarnation;

use super::{ShardLog, Truncation};
use crate::{
    base::{fair_mutex::FairMutex, lock, queue::Queue},
    formats::{
        hard_state::{HardState, HardStateEntry},
        paths::ShardKey,
    },
};

/// The work queues of the volume's threads.
#[derive(Default)]
pub(crate) struct Queues {
    /// Logs with batches, or with requests for space. `None` wakes the thread without a log, for queued hard states.
    pub(crate) commits: Queue<Option<Arc<ShardLog>>>,
    /// Logs whose batches nobody waits for. They wake no thread, and go with the next commit.
    pub(crate) deferred: Queue<Arc<ShardLog>>,
    /// Held during a commit, from taking its batches to their confirmation.
    pub(super) committing: FairMutex<()>,
    /// Logs with work that no commit should wait for: recovery, state files and retention.
    pub(crate) maintenance: Queue<Arc<ShardLog>>,
    /// Jobs that concern the whole volume.
    pub(crate) jobs: Queue<Job>,
    /// Whether `jobs` has a [`Job::Settle`].
    pub(crate) is_settling_queued: AtomicBool,
    /// Hard states for the next commit.
    pub(crate) hard_states: HardStateQueue,
}

impl Queues {
    /// Waits for the commit that is running.
    pub(crate) fn await_commit(&self) {
        drop(self.committing.lock());
    }

    /// Queues the deferred logs for a commit. Returns whether there were any.
    pub(crate) fn end_deferrals(&self) -> bool {
        let logs = Vec::from_iter(iter::from_fn(|| self.deferred.pop()));
        logs.iter().for_each(ShardLog::end_deferral);
        !logs.is_empty()
    }

    /// Lets the volume's worker look for work on the shared files.
    pub(crate) fn request_settling(&self) {
        if !self.is_settling_queued.swap(true, Relaxed) {
            self.jobs.push(Job::Settle);
        }
    }
}

pub(crate) type Done = Box<dyn FnOnce(io::Result<()>) + Send>;

/// The logs that a job removes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Removed {
    Stream(Incarnation),
    Shard(ShardKey),
}

impl Removed {
    pub(crate) fn has(self, key: ShardKey) -> bool {
        match self {
            Self::Stream(incarnation) => key.incarnation == incarnation,
            Self::Shard(shard) => key == shard,
        }
    }
}

pub(crate) enum Job {
    Start,
    Open(Arc<ShardLog>),
    /// One step of the work on the shared files.
    Settle,
    Tick,
    Truncation(Arc<ShardLog>, Truncation),
    Remove(Removed, Done),
    /// One step of erasing removed logs from the shared files up to this number.
    Purge(Removed, u64, Done),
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
