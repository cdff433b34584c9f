//! Counts the records that have failed without anybody being told, and warns of them at a limited rate.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use felix_wire::{ErrorKind, StreamName};
use tokio::runtime::Handle;

use crate::ack::Outcomes;
use crate::error::PublishError;
use crate::lock::lock;

/// Minimum time between two warnings about one stream.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// Numbers of records that no ack has confirmed.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Undelivered {
    /// They are certainly not stored.
    pub(crate) dropped: u64,
    /// They may be stored.
    pub(crate) unknown: u64,
}

impl Undelivered {
    fn add(&mut self, more: Self) {
        self.dropped += more.dropped;
        self.unknown += more.unknown;
    }
}

/// The undelivered records of all publishers of a client.
#[derive(Debug)]
pub(crate) struct UndeliveredLog {
    /// A record may be dropped on a thread without a runtime.
    runtime: Option<Handle>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    total: Undelivered,
    /// What the next warning tells of each stream, with the first reason.
    untold: BTreeMap<StreamName, (Undelivered, String)>,
    has_task: bool,
}

impl UndeliveredLog {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self {
            runtime: Handle::try_current().ok(),
            state: Mutex::default(),
        })
    }

    pub(crate) fn total(&self) -> Undelivered {
        lock(&self.state).total
    }

    /// A task warns, because the caller may hold a publisher's lock, and the program may publish its log lines.
    fn add(self: &Arc<Self>, stream: &StreamName, records: Undelivered, reason: impl FnOnce() -> String) {
        let mut state = lock(&self.state);
        state.total.add(records);
        if let Some((untold, _)) = state.untold.get_mut(stream) {
            return untold.add(records);
        }
        state.untold.insert(stream.clone(), (records, reason()));
        if !std::mem::replace(&mut state.has_task, true)
            && let Some(runtime) = &self.runtime
        {
            drop(state);
            runtime.spawn(warn_while_records_fail(Arc::downgrade(self)));
        }
    }

    /// Warns of all that no warning has told yet.
    pub(crate) fn warn_now(&self) {
        let untold = std::mem::take(&mut lock(&self.state).untold);
        for (stream, (Undelivered { dropped, unknown }, reason)) in untold {
            tracing::warn!(%stream, dropped, unknown, reason, "records were not delivered");
        }
    }

    /// Returns whether the task has to go on.
    fn keep_task(&self) -> bool {
        let mut state = lock(&self.state);
        state.has_task = !state.untold.is_empty();
        state.has_task
    }
}

impl Drop for UndeliveredLog {
    fn drop(&mut self) {
        self.warn_now();
    }
}

async fn warn_while_records_fail(log: Weak<UndeliveredLog>) {
    while let Some(log) = log.upgrade().filter(|log| log.keep_task()) {
        log.warn_now();
        drop(log);
        tokio::time::sleep(WARNING_INTERVAL).await;
    }
}

/// What has become of the records of one publisher.
#[derive(Debug)]
pub(crate) struct Tally {
    stream: StreamName,
    log: Arc<UndeliveredLog>,
    delivered: AtomicU64,
    undelivered: Mutex<Undelivered>,
}

impl Tally {
    pub(crate) fn new(stream: StreamName, log: &Arc<UndeliveredLog>) -> Arc<Self> {
        Arc::new(Self {
            stream,
            log: Arc::clone(log),
            delivered: AtomicU64::new(0),
            undelivered: Mutex::default(),
        })
    }

    pub(crate) fn counts(&self) -> (u64, Undelivered) {
        (self.delivered.load(Ordering::Acquire), *lock(&self.undelivered))
    }

    pub(crate) fn add_dropped(&self, dropped: u64, reason: &str) {
        self.add(Undelivered { dropped, unknown: 0 }, || reason.to_owned());
    }

    fn add(&self, records: Undelivered, reason: impl FnOnce() -> String) {
        if records.dropped + records.unknown > 0 {
            self.log.add(&self.stream, records, reason);
            lock(&self.undelivered).add(records);
        }
    }
}

impl Outcomes for Tally {
    fn add_delivered(&self, records: u32) {
        self.delivered.fetch_add(records.into(), Ordering::Release);
    }

    fn add_failed(&self, records: u64, error: &PublishError) {
        let unknown = if error.kind() == ErrorKind::Unknown {
            records
        } else {
            0
        };
        let dropped = records - unknown;
        self.add(Undelivered { dropped, unknown }, || error.to_string());
    }
}
