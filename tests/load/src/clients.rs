//! The publishers and readers of a load, which record every ack and delivery.

use std::{
    collections::VecDeque,
    future::pending,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail};
use felix_client::{Ack, Client, Delivery, PublishError, Publisher, Receipt, Record, Start};
use tokio::time::{MissedTickBehavior, interval_at};

use crate::{
    history::History,
    record::{Id, ShardName},
    times::{Progress, Times},
};

/// Maximum number of a client's unacknowledged records in one shard. At this limit it skips ticks.
const MAX_UNACKED: usize = 256;

/// Smaller batches stay plain.
const COMPRESSED_FROM_BYTES: usize = 1024;

/// What each client sends to each shard. It does not wait for acks.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    /// The time between two records.
    pub interval: Duration,
    /// The size of a value, which is at least 16 bytes.
    pub bytes: usize,
    /// Whether each fourth value is so much longer that a stream with a codec compresses its batch.
    pub has_long_values: bool,
}

impl Default for Pace {
    fn default() -> Self {
        Self {
            interval: Duration::from_millis(50),
            bytes: 32,
            has_long_values: false,
        }
    }
}

impl Pace {
    pub(crate) const fn bytes_of(self, id: Id) -> usize {
        if self.has_long_values && id.number.is_multiple_of(4) {
            self.bytes + COMPRESSED_FROM_BYTES
        } else {
            self.bytes
        }
    }
}

pub(crate) struct Shard {
    pub(crate) name: ShardName,
    key: [u8; 4],
    pace: Pace,
    stops: AtomicBool,
    state: Mutex<ShardState>,
}

pub(crate) struct ShardState {
    pub(crate) history: History,
    /// One for each client.
    pub(crate) progress: Vec<Progress>,
    pub(crate) latencies: Times,
    /// The clients that still send or wait for acks.
    pub(crate) publishers: usize,
    /// The changes of the leader whose pauses were taken.
    changes_taken: usize,
}

impl ShardState {
    /// For each change of the leader since the last call, the longest pause that a client has had.
    pub(crate) fn take_leader_changes(&mut self) -> Vec<Duration> {
        let longest = |offset| {
            let clients = self.progress.iter().enumerate();
            clients
                .map(|(client, acks)| acks.pause_around(self.history.acks_before(client, offset)))
                .max()
        };
        let pauses: Vec<_> = self
            .history
            .control_offsets()
            .skip(self.changes_taken)
            .filter_map(longest)
            .collect();
        self.changes_taken += pauses.len();
        pauses
    }
}

impl Shard {
    /// Each client has a reader, and one more reads all again at the end.
    pub(crate) fn new(name: ShardName, key: [u8; 4], pace: Pace, clients: usize) -> Self {
        let state = ShardState {
            history: History::new(clients, clients + 1),
            progress: vec![Progress::new(Instant::now()); clients],
            latencies: Times::default(),
            publishers: clients,
            changes_taken: 0,
        };
        Self {
            name,
            key,
            pace,
            stops: AtomicBool::new(false),
            state: Mutex::new(state),
        }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, ShardState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn stop_sending(&self) {
        self.stops.store(true, Ordering::Relaxed);
    }

    pub(crate) async fn publish(
        self: Arc<Self>,
        client: usize,
        publisher: Publisher,
        first: Instant,
    ) -> Result<()> {
        let mut ticks = interval_at(first.into(), self.pace.interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        let mut unacked = VecDeque::new();
        let mut id = Id {
            client: client.try_into()?,
            number: 0,
        };
        let failed = || format!("a record of client {client} for {:?} has failed", self.name);
        loop {
            let stops = self.stops.load(Ordering::Relaxed);
            if stops && unacked.is_empty() {
                self.state().publishers -= 1;
                return Ok(());
            }
            let may_send = !stops && unacked.len() < MAX_UNACKED;
            tokio::select! {
                biased;
                (sent, result) = next_ack(&mut unacked) => {
                    let mut state = self.state();
                    let now = Instant::now();
                    state.history.ack(client, result.with_context(failed)?.offset);
                    state.progress[client].ack(sent, now);
                    state.latencies.extend([now - sent]);
                }
                _ = ticks.tick(), if may_send => {
                    let record = Record::new(id.value(&self.name, self.pace.bytes_of(id))).key(&self.key);
                    unacked.push_back((Instant::now(), publisher.send(record).await.with_context(failed)?));
                    id.number += 1;
                }
            }
        }
    }
}

async fn next_ack(unacked: &mut VecDeque<(Instant, Ack)>) -> (Instant, Result<Receipt, PublishError>) {
    let Some((sent, ack)) = unacked.front_mut() else {
        return pending().await;
    };
    let result = (*sent, ack.await);
    unacked.pop_front();
    result
}

/// Reads the shards of one stream from the start, until something is wrong.
pub(crate) async fn read(reader: usize, client: Client, shards: Vec<Arc<Shard>>) -> Result<()> {
    let stream = &shards[0].name.0;
    let failed = || format!("reader {reader} of {stream} has failed");
    let mut subscription = client
        .subscribe(stream)
        .start(Start::Earliest)
        .open()
        .await
        .with_context(failed)?;
    loop {
        let record = match subscription
            .next()
            .await
            .with_context(failed)?
            .with_context(failed)?
        {
            Delivery::Record(record) => record,
            Delivery::Gap(gap) => bail!("reader {reader} of {stream} got a gap: {gap}"),
        };
        let shard = &shards[record.shard as usize];
        let offset = record.offset;
        let id = Id::of(&record.value, &shard.name, |id| shard.pace.bytes_of(id)).with_context(|| {
            format!(
                "offset {offset} of {:?} has bytes that the load did not send",
                shard.name
            )
        })?;
        shard
            .state()
            .history
            .read(reader, offset, id)
            .with_context(|| format!("reader {reader} of {:?}", shard.name))?;
    }
}
