//! [`FireAndForget`]: a publisher whose call never waits. The call copies its record into a bounded backlog, and a task publishes that.

mod backlog;
mod task;

use std::fmt;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use felix_wire::StreamName;
use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::{PublisherBuilder, PushBatchError, check_units};
use crate::config::TIMEOUT_MAX;
use crate::error::{ConnectError, PublishError};
use crate::lock::lock;
use crate::record::{self, Record};
use crate::undelivered::Tally;
use backlog::Backlog;

/// How long the buffered records still get when the publisher is dropped, or its client is closed.
const CLOSING_TIMEOUT: Duration = Duration::from_secs(5);

const FULL: &str =
    "the buffer of the fire-and-forget publisher is full; check the broker, or raise buffer_bytes";
const CLOSED: &str = "the fire-and-forget publisher was closed before it could send them";

/// A publisher for logs and metrics, which drops records rather than wait. It counts each record that it does not deliver, and warns.
///
/// It connects in the background, and recovers from an outage of any length. Clones share the same publisher.
///
/// ```no_run
/// # use std::time::Duration;
/// # use felix_client::{Client, Record};
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let client = Client::builder("localhost:5000").ca_file("ca.crt").connect_in_background()?;
/// let logs = client.publisher("logs").fire_and_forget()?;
/// logs.send(&Record::new("started"))?;
/// println!("{:?}", logs.close(Duration::from_secs(2)).await);
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct FireAndForget(Arc<ClosesOnDrop>);

/// What has become of the records that a [`FireAndForget`] publisher was given. Each is in one of these numbers.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct Counts {
    /// The broker has acknowledged them.
    pub delivered: u64,
    /// They are certainly not stored.
    pub dropped: u64,
    /// They were sent, but no acknowledgement has come. They may be stored.
    pub unknown: u64,
    /// They are buffered or in flight.
    pub pending: u64,
}

struct ClosesOnDrop(Arc<Shared>);

/// What the callers share with the task.
struct Shared {
    state: Mutex<State>,
    tally: Arc<Tally>,
    /// Notified when the backlog gets its first record, and at the closing.
    has_work: Notify,
    /// When the task gives up what is left. `None` while the publisher is open.
    deadline: watch::Sender<Option<Instant>>,
    ended: CancellationToken,
}

struct State {
    backlog: Backlog,
    given: u64,
    is_closed: bool,
}

impl PublisherBuilder {
    /// Returns a publisher that never waits, without waiting for a broker or for the stream.
    ///
    /// It fails only if the stream's name is invalid, the client is closed, or there is no tokio runtime.
    pub fn fire_and_forget(self) -> Result<FireAndForget, PublishError> {
        let stream = StreamName::new(&self.stream)?;
        if self.client.links().is_closed() {
            return Err(PublishError::Closed);
        }
        let runtime = Handle::try_current().map_err(|_| ConnectError::no_runtime("fire_and_forget"))?;
        let backlog_bytes = self.limits.buffer_bytes - task::bytes_of_shards(self.limits.buffer_bytes);
        let shared = Arc::new(Shared {
            state: Mutex::new(State {
                backlog: Backlog::new(backlog_bytes),
                given: 0,
                is_closed: false,
            }),
            tally: Tally::new(stream.clone(), self.client.links().undelivered()),
            has_work: Notify::new(),
            deadline: watch::Sender::new(None),
            ended: CancellationToken::new(),
        });
        self.client.fire_and_forgets().add(&shared);
        runtime.spawn(task::Task::new(self, stream, Arc::clone(&shared)).run());
        Ok(FireAndForget(Arc::new(ClosesOnDrop(shared))))
    }
}

impl FireAndForget {
    /// Buffers a record, or drops it if the buffer is full or the publisher is closed. It never waits, and any thread may call it.
    ///
    /// It fails only for a record that no stream would take, such as one whose key is too long. Such a record is not counted.
    pub fn send(&self, record: &Record<'_>) -> Result<(), PublishError> {
        check_units(record)?;
        record.check_form().map_err(PushBatchError::Record)?;
        let shared = &self.0.0;
        let now = record::now();
        let mut state = lock(&shared.state);
        state.given += 1;
        let was_empty = state.backlog.is_empty();
        let is_closed = state.is_closed;
        let is_taken = !is_closed && state.backlog.push(record, now);
        drop(state);
        if !is_taken {
            shared.tally.add_dropped(1, if is_closed { CLOSED } else { FULL });
        } else if was_empty {
            shared.has_work.notify_one();
        }
        Ok(())
    }

    /// What has become of its records so far.
    pub fn counts(&self) -> Counts {
        let shared = &self.0.0;
        // The outcomes are read first, so that they are of records that `given` has.
        let (delivered, undelivered) = shared.tally.counts();
        let given = lock(&shared.state).given;
        Counts {
            delivered,
            dropped: undelivered.dropped,
            unknown: undelivered.unknown,
            pending: given.saturating_sub(delivered + undelivered.dropped + undelivered.unknown),
        }
    }

    /// Takes no more records, and waits for the pending ones until the timeout. The rest then count as dropped or unknown.
    pub async fn close(&self, timeout: Duration) -> Counts {
        self.0.0.begin_close(timeout);
        self.0.0.ended.cancelled().await;
        self.counts()
    }
}

impl fmt::Debug for FireAndForget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("FireAndForget").field(&self.counts()).finish()
    }
}

impl Drop for ClosesOnDrop {
    fn drop(&mut self) {
        if !lock(&self.0.state).is_closed {
            self.0.begin_close(CLOSING_TIMEOUT);
        }
    }
}

impl Shared {
    fn begin_close(&self, timeout: Duration) {
        lock(&self.state).is_closed = true;
        let new = Instant::now() + timeout.min(TIMEOUT_MAX);
        self.deadline
            .send_modify(|deadline| *deadline = Some(deadline.map_or(new, |former| former.min(new))));
        self.has_work.notify_one();
    }
}

/// The fire-and-forget publishers of a client, which are closed before its connections.
#[derive(Default)]
pub(crate) struct FireAndForgets(Mutex<Vec<Weak<Shared>>>);

impl FireAndForgets {
    fn add(&self, shared: &Arc<Shared>) {
        let mut all = lock(&self.0);
        all.retain(|one| one.strong_count() > 0);
        all.push(Arc::downgrade(shared));
    }

    /// Closes all of them together. They get a few seconds, or less.
    pub(crate) async fn close(&self, timeout: Duration) {
        let all: Vec<_> = lock(&self.0).iter().filter_map(Weak::upgrade).collect();
        for shared in &all {
            shared.begin_close(timeout.min(CLOSING_TIMEOUT));
        }
        for shared in all {
            shared.ended.cancelled().await;
        }
    }
}
