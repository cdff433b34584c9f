//! A load that follows keys instead of shards, for a stream that gets more shards meanwhile.
//!
//! In each *round*, every key gets one record with the round's number. So a reader knows which record of a key has to come next.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use felix_client::{
    Ack, Builder, Client, Delivery, GroupEvent, Member, Publisher, Record, Start, Subscription,
};
use tokio::{
    sync::{mpsc, watch},
    task::JoinSet,
    time::{sleep, timeout},
};

use crate::record::key_of;

/// Timeout for anything that is expected to happen.
const TIMEOUT: Duration = Duration::from_secs(180);
/// The publisher waits while it has this many rounds without their acks.
const MAX_UNACKED_ROUNDS: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reader {
    /// A subscription that keeps up.
    Live,
    /// An ordered group of two members.
    Group,
    /// A subscription that is opened at the start, and reads only at the end.
    Lagging,
    /// A subscription that is opened at the end.
    Late,
}

const READERS: [Reader; 4] = [Reader::Live, Reader::Group, Reader::Lagging, Reader::Late];

#[derive(Debug, Default)]
struct State {
    begun_rounds: u32,
    acked_rounds: u32,
    /// The shards that have stored the last acknowledged round.
    shards: BTreeSet<u32>,
    /// For each reader and key, the round that has to come next.
    next: [Vec<u32>; READERS.len()],
    stops: bool,
    first_fault: Option<String>,
}

impl State {
    fn new(keys: u32) -> Self {
        Self {
            next: READERS.map(|_| vec![0; keys as usize]),
            ..Self::default()
        }
    }

    fn read(&mut self, reader: Reader, value: &[u8]) -> Result<()> {
        let (key, round) = str::from_utf8(value)?
            .split_once(' ')
            .context("a foreign record")?;
        let next = self.next[reader as usize].get_mut(key.parse::<usize>()?);
        let next = next.context("a foreign key")?;
        let round: u32 = round.parse()?;
        // A group delivers at least once.
        if reader == Reader::Group && round < *next {
            return Ok(());
        }
        ensure!(round == *next, "key {key} has round {round} in place of {next}");
        *next += 1;
        Ok(())
    }

    fn has_read(&self, reader: Reader, rounds: u32) -> bool {
        self.next[reader as usize].iter().all(|next| *next >= rounds)
    }
}

type Shared = Arc<watch::Sender<State>>;

/// One publisher and several kinds of readers, each with its own client.
///
/// Every wait fails as soon as a record has failed, or a reader has got a gap or a record out of its key's order.
pub struct KeyedLoad {
    builder: Builder,
    stream: String,
    keys: u32,
    clients: Vec<Client>,
    state: Shared,
    tasks: JoinSet<()>,
}

impl KeyedLoad {
    /// Starts on an empty stream, and returns when records flow. When the stream has `keys` shards, each of them has one key.
    /// `interval` is the time between two rounds.
    pub async fn start(builder: Builder, stream: &str, keys: u32, interval: Duration) -> Result<Self> {
        let mut load = Self {
            builder: builder.connect_timeout(TIMEOUT).delivery_timeout(TIMEOUT),
            stream: stream.to_owned(),
            keys,
            clients: Vec::new(),
            state: Arc::new(watch::Sender::new(State::new(keys))),
            tasks: JoinSet::new(),
        };
        load.subscribe(Reader::Live).await?;
        load.subscribe(Reader::Lagging).await?;
        for _ in 0..2 {
            let group = load.connect().await?.subscribe(stream).group("in-order");
            let member = group.ordered().start(Start::Earliest).open().await?;
            load.spawn("the ordered group", work(Arc::clone(&load.state), member));
        }
        let publisher = load.connect().await?.publisher(stream).open().await?;
        let (sent, unacked) = mpsc::channel(MAX_UNACKED_ROUNDS);
        let sending = publish(Arc::clone(&load.state), publisher, keys, interval, sent);
        load.spawn("the publisher", sending);
        load.spawn("a record", await_acks(Arc::clone(&load.state), unacked));
        load.until_records_flow().await?;
        Ok(load)
    }

    /// Waits until a round that begins after this call is acknowledged, and the running readers have it. Returns the number of shards
    /// that the publisher uses.
    pub async fn until_records_flow(&self) -> Result<usize> {
        let rounds = self.state.borrow().begun_rounds + 1;
        self.until_read(rounds, &[Reader::Live, Reader::Group]).await?;
        Ok(self.state.borrow().shards.len())
    }

    /// Stops sending, and waits until all readers have every record. Returns the number of records.
    pub async fn finish(mut self) -> Result<u32> {
        // What a retry has stored a second time then lies before the last round, where it is read.
        self.until_records_flow().await?;
        self.state.send_modify(|state| state.stops = true);
        let rounds = self.state.borrow().begun_rounds;
        self.subscribe(Reader::Late).await?;
        self.until_read(rounds, &READERS).await?;
        Ok(rounds * self.keys)
    }

    async fn connect(&mut self) -> Result<Client> {
        let client = self.builder.clone().connect().await?;
        self.clients.push(client.clone());
        Ok(client)
    }

    async fn subscribe(&mut self, reader: Reader) -> Result<()> {
        let client = self.connect().await?;
        let subscription = client
            .subscribe(&self.stream)
            .start(Start::Earliest)
            .open()
            .await?;
        let reading = read(Arc::clone(&self.state), reader, subscription);
        self.spawn(&format!("the subscription {reader:?}"), reading);
        Ok(())
    }

    fn spawn(&mut self, who: &str, task: impl Future<Output = Result<()>> + Send + 'static) {
        let state = Arc::clone(&self.state);
        let who = who.to_owned();
        self.tasks.spawn(async move {
            if let Err(fault) = task.await {
                state.send_modify(|state| {
                    state
                        .first_fault
                        .get_or_insert_with(|| format!("{who} has failed: {fault:#}"));
                });
            }
        });
    }

    async fn until_read(&self, rounds: u32, readers: &[Reader]) -> Result<()> {
        let is_done = |state: &State| {
            state.acked_rounds >= rounds && readers.iter().all(|reader| state.has_read(*reader, rounds))
        };
        let mut changes = self.state.subscribe();
        let decided = changes.wait_for(|state| state.first_fault.is_some() || is_done(state));
        let is_in_time = timeout(TIMEOUT, decided).await.is_ok();
        let state = self.state.borrow();
        if let Some(fault) = &state.first_fault {
            bail!("{fault}");
        }
        ensure!(
            is_in_time,
            "{readers:?} have waited {TIMEOUT:?} for {rounds} rounds: {:?}",
            *state
        );
        Ok(())
    }
}

async fn publish(
    state: Shared,
    publisher: Publisher,
    keys: u32,
    interval: Duration,
    sent: mpsc::Sender<Vec<Ack>>,
) -> Result<()> {
    let begin_round = |state: &mut State| {
        state.begun_rounds += u32::from(!state.stops);
        !state.stops
    };
    while state.send_if_modified(begin_round) {
        let round = state.borrow().begun_rounds - 1;
        let mut acks = Vec::new();
        for number in 0..keys {
            let key = key_of(number, keys);
            acks.push(
                publisher
                    .send(Record::new(format!("{number} {round}")).key(&key))
                    .await?,
            );
        }
        ensure!(sent.send(acks).await.is_ok(), "an earlier record has failed");
        sleep(interval).await;
    }
    Ok(publisher.flush().await?)
}

async fn await_acks(state: Shared, mut unacked: mpsc::Receiver<Vec<Ack>>) -> Result<()> {
    while let Some(round) = unacked.recv().await {
        let mut shards = BTreeSet::new();
        for ack in round {
            shards.insert(ack.await?.shard);
        }
        state.send_modify(|state| {
            state.acked_rounds += 1;
            state.shards = shards;
        });
    }
    Ok(())
}

async fn read(state: Shared, reader: Reader, mut subscription: Subscription) -> Result<()> {
    if reader == Reader::Lagging {
        state.subscribe().wait_for(|state| state.stops).await?;
    }
    loop {
        match subscription.next().await?.context("it has ended")? {
            Delivery::Record(record) => check(&state, reader, &record.value)?,
            Delivery::Gap(gap) => bail!("it got a gap: {gap}"),
        }
    }
}

async fn work(state: Shared, member: Member) -> Result<()> {
    loop {
        match member.next().await?.context("it has ended")? {
            GroupEvent::Job(job) => {
                check(&state, Reader::Group, &job.record().value)?;
                job.ack();
            }
            GroupEvent::Gap(gap) => bail!("it got a gap: {gap}"),
        }
    }
}

fn check(state: &Shared, reader: Reader, value: &[u8]) -> Result<()> {
    let mut outcome = Ok(());
    state.send_modify(|state| outcome = state.read(reader, value));
    outcome
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_reader_may_skip_a_round_and_only_a_group_may_repeat_one() {
        for reader in READERS {
            let mut state = State::new(2);
            state.read(reader, b"1 0").unwrap();
            assert!(state.read(reader, b"1 2").is_err());
            assert_eq!(state.read(reader, b"1 0").is_ok(), reader == Reader::Group);
            assert!(!state.has_read(reader, 1));
            state.read(reader, b"0 0").unwrap();
            assert!(state.has_read(reader, 1));
        }
    }
}
