//! [`Table`]: the public interface for the latest values of a compacted stream. A [task](task) keeps its [state](state) current.

mod changes;
mod entries;
mod key_shards;
mod recovery;
mod state;
mod task;

use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::Notify;
use tokio_util::task::AbortOnDropHandle;

use crate::backoff::Backoff;
use crate::client::Client;
use crate::error::TableError;
use crate::get::Entry;
use crate::lock::lock;
use crate::record::{Delivery, Gap, IdReceipt, StreamHash};
use crate::subscription::{Start, SubscribeBuilder, Versions};
pub use changes::Changes;
pub use entries::Change;
use recovery::Phase;
use state::State;
use task::Source;

const DEFAULT_MAX_BYTES: u64 = 256 << 20;
const DEFAULT_MAX_QUEUED_BYTES: u64 = 16 << 20;

/// A builder for a [`Table`].
#[derive(Clone, Debug)]
pub struct TableBuilder {
    subscribe: SubscribeBuilder,
    max_bytes: u64,
    max_queued_bytes: u64,
    open_timeout: Duration,
}

impl TableBuilder {
    pub(crate) fn new(client: &Client, stream: &str) -> Self {
        Self {
            subscribe: SubscribeBuilder {
                is_table: true,
                ..client.subscribe(stream).start(Start::Earliest)
            },
            max_bytes: DEFAULT_MAX_BYTES,
            max_queued_bytes: DEFAULT_MAX_QUEUED_BYTES,
            open_timeout: Duration::MAX,
        }
    }

    /// Keeps only this key, and those of further calls; see [`SubscribeBuilder::key`].
    #[must_use]
    pub fn key(mut self, key: impl AsRef<[u8]>) -> Self {
        self.subscribe = self.subscribe.key(key);
        self
    }

    /// Keeps only the keys that begin with these bytes, and those of further calls; see [`SubscribeBuilder::prefix`].
    #[must_use]
    pub fn prefix(mut self, prefix: impl AsRef<[u8]>) -> Self {
        self.subscribe = self.subscribe.prefix(prefix);
        self
    }

    /// How much memory the table may take, in bytes (256 MiB unless set). Keys and values count, and 200 bytes for each key. A
    /// rebuild needs as much again. A table that outgrows the limit ends with [`TableError::TooLarge`].
    #[must_use]
    pub fn max_bytes(mut self, bytes: u64) -> Self {
        self.max_bytes = bytes;
        self
    }

    /// How many bytes of changes may wait unread in each [`Changes`] (16 MiB unless set). A reader that falls further behind gets
    /// [`TableError::ChangesOverflowed`]. The changes of one rebuild do not count, because they all come at once.
    #[must_use]
    pub fn max_queued_bytes(mut self, bytes: u64) -> Self {
        self.max_queued_bytes = bytes;
        self
    }

    /// How long [`open`](Self::open) may take (no limit unless set). It then fails with [`TableError::TimedOut`], which says if an open
    /// transaction is the reason.
    #[must_use]
    pub fn open_timeout(mut self, timeout: Duration) -> Self {
        self.open_timeout = timeout;
        self
    }

    /// Reads the stream, and returns when the table has all that was stored before this call. Dropping the future gives up.
    pub async fn open(self) -> Result<Table, TableError> {
        let source = Source {
            subscribe: self.subscribe,
            max_bytes: self.max_bytes,
        };
        let built = {
            // The subscription has to outlive the timeout, because it knows the reason.
            let building = pin!(source.build(Phase::Opening));
            let SubscribeBuilder { client, stream, .. } = &source.subscribe;
            let timed = tokio::time::timeout(self.open_timeout, building).await;
            timed.map_err(|_| TableError::TimedOut {
                timeout: self.open_timeout,
                wait: client.transaction_waits().in_stream(stream),
            })??
        };
        let mut state = State::new(built.entries, built.gaps, self.max_queued_bytes);
        state.keys = built.keys;
        state.set_versions(&built.subscription);
        let shared = Arc::new(Shared {
            state: Mutex::new(state),
            changed: Notify::new(),
        });
        let at_end = Arc::new(source.subscribe.clone().start(Start::Latest));
        let task = Arc::new(task::spawn(source, built.subscription, shared.clone()));
        Ok(Table { shared, task, at_end })
    }
}

/// What the task and the readers of a table share.
struct Shared {
    state: Mutex<State>,
    changed: Notify,
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Changes the state, and wakes those who wait for changes.
    fn update<T>(&self, update: impl FnOnce(&mut State) -> T) -> T {
        let result = update(&mut self.lock());
        self.changed.notify_waiters();
        result
    }
}

/// The latest value of each key of a compacted stream, in this program's memory. A task keeps it current, also through restarts and
/// failovers of brokers. While no broker can be reached, it has the last known values, and
/// [`is_following`](Self::is_following) is false.
///
/// After a gap, the table reads the stream again. It keeps its former values meanwhile, and then takes all new ones at once.
/// Once it has ended, each read fails with the reason, so a table that no longer follows its stream is never taken for a current one.
///
/// Clones share the table. It is closed when the last of them and of their [`Changes`] is dropped.
///
/// ```no_run
/// # async fn example(client: felix_client::Client) -> Result<(), felix_client::TableError> {
/// let menu = client.table("menu").open().await?;
/// println!("beer costs {:?}", menu.get("beer")?);
///
/// let (prices, changes) = menu.watch()?;
/// println!("{} prices", prices.len());
/// while let Some(change) = changes.next().await? {
///     println!("{:?} is now {:?}", change.key, change.value);
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Table {
    shared: Arc<Shared>,
    task: Arc<AbortOnDropHandle<()>>,
    /// Subscribes to the table's keys at the end of its stream.
    at_end: Arc<SubscribeBuilder>,
}

impl Table {
    /// The latest value of a key; `None` if it has none or was deleted. This never waits for the broker.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>, TableError> {
        Ok(self.shared.lock().entries()?.get(key.as_ref()))
    }

    /// Like [`get`](Self::get), with the version with which the key can be [replaced](crate::Publisher::send_if_unchanged). If the table
    /// lags, that only leads to a conflict. Then call [`wait_until_current`](Self::wait_until_current), and read again.
    pub fn entry(&self, key: impl AsRef<[u8]>) -> Result<Entry, TableError> {
        let state = self.shared.lock();
        let versions = state.versions()?;
        let version = versions.of(key.as_ref()).ok_or(TableError::NoVersion)?;
        Ok(Entry {
            value: state.entries()?.get(key.as_ref()),
            version,
            record: None,
            after_gap: state.keys.is_after_gap(versions.layout(), key.as_ref()),
        })
    }

    /// Waits until the table has all that was stored before this call. It asks the leader of each shard for its end, and fails if one
    /// does not answer within the delivery timeout. Then it waits through outages and rebuilds; drop the future to give up.
    pub async fn wait_until_current(&self) -> Result<(), TableError> {
        let mut pauses = Backoff::default();
        loop {
            let ends = self.ends().await.inspect_err(|error| {
                // The task would learn of it a moment later, and later reads must not return the removed keys.
                if matches!(error, TableError::NotCompacted { .. }) {
                    self.end(error.clone());
                }
            })?;
            loop {
                let changed = self.shared.changed.notified();
                let have_reached = self.shared.lock().versions()?.have_reached(&ends);
                match have_reached {
                    Some(true) => return Ok(()),
                    Some(false) => changed.await,
                    None => break,
                }
            }
            // The stream has a new incarnation, and either the table or the ends are of the former one.
            tokio::time::sleep(pauses.next_pause()).await;
        }
    }

    /// The positions at which the table has all that is stored now.
    async fn ends(&self) -> Result<Versions, TableError> {
        let position = self.shared.lock().versions()?.position();
        let subscribe = SubscribeBuilder::clone(&self.at_end);
        if subscribe.patterns.is_empty() {
            return Ok(subscribe.open().await?.versions());
        }
        // The table passes other keys only once a second. So it waits just for the records of its own keys.
        let mut rest = subscribe.resume(position).until_end().open().await?;
        let mut ends = rest.versions();
        while let Some(delivery) = rest.next().await? {
            match delivery {
                Delivery::Record(record) => ends.pass(&record),
                Delivery::Gap(_) => ends.update(&rest),
            }
        }
        Ok(ends)
    }

    /// Waits until the table has applied the record of a [`Receipt`](crate::Receipt) or an [`IdReceipt`] from its stream. Reads then
    /// return that record's value, or a later one. This waits through outages and rebuilds; drop the future to give up.
    ///
    /// A receipt of another stream is refused.
    pub async fn wait_for(&self, receipt: impl Into<IdReceipt>) -> Result<(), TableError> {
        let IdReceipt {
            shard,
            offset,
            stream,
            ..
        } = receipt.into();
        if stream.is_some_and(|stream| stream != StreamHash::of(&self.at_end.stream)) {
            return Err(TableError::ReceiptOfOtherStream);
        }
        loop {
            // The future is created before the state is read, so that it sees a change that comes right afterwards.
            let changed = self.shared.changed.notified();
            let applied = self.shared.lock().has_applied(shard, offset);
            match applied {
                Ok(true) => return Ok(()),
                Ok(false) => {}
                Err(TableError::ForeignReceipt { .. }) if self.may_have_shard(shard).await => {}
                Err(error) => return Err(error),
            }
            changed.await;
        }
    }

    /// Asks the broker, because a publisher may learn of a growth before the table does.
    async fn may_have_shard(&self, shard: u32) -> bool {
        let metadata = self.at_end.client.metadata(&self.at_end.stream).await;
        metadata.ok().is_none_or(|metadata| shard < metadata.shards)
    }

    /// The number of keys.
    pub fn len(&self) -> Result<usize, TableError> {
        Ok(self.shared.lock().entries()?.len())
    }

    /// Whether it has no key.
    pub fn is_empty(&self) -> Result<bool, TableError> {
        Ok(self.len()? == 0)
    }

    /// All keys and values of this moment, sorted by key. They share their bytes with the table.
    pub fn snapshot(&self) -> Result<Vec<(Bytes, Bytes)>, TableError> {
        Ok(self.shared.lock().entries()?.to_vec())
    }

    /// The changes from now on. Each call has a queue of its own.
    pub fn changes(&self) -> Result<Changes, TableError> {
        let queue = self.shared.lock().open_queue()?;
        Ok(Changes::new(self.clone(), queue))
    }

    /// A [snapshot](Self::snapshot), and exactly the [changes](Self::changes) that follow it.
    pub fn watch(&self) -> Result<(Vec<(Bytes, Bytes)>, Changes), TableError> {
        let mut state = self.shared.lock();
        let snapshot = state.entries()?.to_vec();
        let queue = state.open_queue()?;
        Ok((snapshot, Changes::new(self.clone(), queue)))
    }

    /// Whether the table gets the new records of all shards. While it does not, its values may be outdated: a broker
    /// cannot be reached, the stream or the right to it is missing, or the table is rebuilding or has ended. A broker
    /// that stops without closing its connection is noticed only after a timeout.
    pub fn is_following(&self) -> bool {
        self.shared.lock().is_following()
    }

    /// Whether it is reading the stream again after a gap. It has the values from before the gap meanwhile.
    pub fn is_rebuilding(&self) -> bool {
        self.shared.lock().is_rebuilding()
    }

    /// The first 100 ranges of records that damage or a restore has destroyed, and that reading again cannot bring back. Keys whose latest
    /// record was among them are missing, or have an older value. Usually there is none.
    pub fn gaps(&self) -> Vec<Gap> {
        self.shared.lock().gaps().to_vec()
    }

    /// The warning that was logged if producers have written one key to two shards. The table takes the later record, and fails with
    /// [`TableError::KeyWithoutOrder`] if it cannot tell which that is.
    pub fn partitioner_warning(&self) -> Option<String> {
        self.shared.lock().keys.warning().map(str::to_owned)
    }

    /// Stops following the stream and frees the values, for all clones. Its [`Changes`] end after those that are queued.
    pub fn close(&self) {
        self.end(TableError::Closed);
    }

    fn end(&self, reason: TableError) {
        self.shared.update(|state| state.end(reason));
        self.task.abort();
    }
}

impl std::fmt::Debug for Table {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Table")
            .field("keys", &self.len())
            .finish_non_exhaustive()
    }
}
