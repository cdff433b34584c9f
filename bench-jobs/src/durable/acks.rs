//! Publishers that each have a shard of their own and one record in flight, and the time that their acks take.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use felix_broker::FullStreamSpec;
use felix_client::{Publisher, Record};
use felix_latency::clock::now_ns;
use felix_latency::cpu;
use felix_latency::engine::meter::latency_histogram;
use felix_wire::{ShardId, shard_of_key};
use hdrhistogram::Histogram;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::access::Access;
use crate::cli::Class;
use crate::servers::cluster::Cluster;
use crate::servers::felix::BrokerProcess;
use crate::stream::stream_spec;

/// Maximum number of shards of a stream.
const SHARDS_OF_A_STREAM: u16 = 64;

/// Duration of the warm-up, in which each shard gets at least one record.
const WARMUP: Duration = Duration::from_millis(250);

/// The only publisher of a shard.
pub(super) struct Sender {
    publisher: Publisher,
    /// A key that maps to the shard.
    key: [u8; 4],
    value: Vec<u8>,
    next_offset: u64,
    /// Whether offsets may be skipped: each new leader of a quorum shard takes one.
    may_skip: bool,
    /// Publish to ack, in ns.
    pub(super) latency: Histogram<u64>,
}

impl Sender {
    /// A sender to one of a stream's `shards`, whose next record will have `next_offset`.
    pub(super) fn new(
        publisher: Publisher,
        shard: u32,
        shards: u32,
        next_offset: u64,
        value_bytes: usize,
    ) -> anyhow::Result<Self> {
        let key = (0..u32::MAX)
            .map(u32::to_le_bytes)
            .find(|key| shard_of_key(key, shards) == ShardId(shard));
        Ok(Self {
            publisher,
            key: key.context("no key leads to the shard")?,
            value: rand::random_iter().take(value_bytes).collect(),
            next_offset,
            may_skip: false,
            latency: latency_histogram(),
        })
    }

    /// Publishes one record after the other, and at least one. Fails if one is not stored directly after the previous one.
    pub(super) async fn send_until(&mut self, done: impl Fn() -> bool) -> anyhow::Result<()> {
        loop {
            let before = now_ns();
            let record = Record::new(&self.value).key(&self.key);
            let receipt = self.publisher.send(record).await?.await?;
            self.latency.saturating_record(now_ns() - before);
            ensure!(
                receipt.offset == self.next_offset || (self.may_skip && receipt.offset > self.next_offset),
                "shard {} stored a record at offset {} instead of {}",
                receipt.shard,
                receipt.offset,
                self.next_offset
            );
            self.next_offset = receipt.offset + 1;
            if done() {
                return Ok(());
            }
        }
    }
}

/// As many brokers as the class needs.
enum Brokers {
    One(Box<BrokerProcess>),
    Three(Box<Cluster>),
}

impl Brokers {
    async fn start(program: &Path, data: &Path, class: Class) -> anyhow::Result<Self> {
        Ok(match class {
            Class::Memory | Class::Durable => {
                Self::One(BrokerProcess::start(program, &[], data).await?.into())
            }
            Class::Quorum => Self::Three(Cluster::start(program, &[], data).await?.into()),
        })
    }

    async fn create_stream(&self, name: &str, spec: &FullStreamSpec) -> anyhow::Result<Access> {
        match self {
            Self::One(broker) => broker.create_stream(name, spec).await.map(|()| broker.access()),
            Self::Three(cluster) => Ok(cluster.access_at(cluster.create_stream(name, spec).await?)),
        }
    }

    fn cpu(&self) -> anyhow::Result<Duration> {
        match self {
            Self::One(broker) => broker.cpu(),
            Self::Three(cluster) => cluster.pids().into_iter().map(cpu::of).sum(),
        }
    }

    async fn kill(self) -> anyhow::Result<()> {
        match self {
            Self::One(broker) => broker.kill().await,
            Self::Three(cluster) => cluster.kill().await,
        }
    }
}

pub(super) async fn measure(
    program: &Path,
    data: &Path,
    class: Class,
    shards: u16,
    value_bytes: usize,
    time: Duration,
) -> anyhow::Result<Value> {
    let brokers = Brokers::start(program, data, class).await?;
    let mut senders = send_for(open(&brokers, class, shards, value_bytes).await?, WARMUP).await?;
    senders.iter_mut().for_each(|sender| sender.latency.reset());
    let (cpu_before, began) = (brokers.cpu()? + cpu::time(), Instant::now());
    let senders = send_for(senders, time).await?;
    let seconds = began.elapsed().as_secs_f64();
    let used = brokers.cpu()? + cpu::time() - cpu_before;
    brokers.kill().await?;
    let mut latency = latency_histogram();
    for sender in &senders {
        latency.add(&sender.latency)?;
    }
    Ok(json!({
        "class": class,
        "shards": senders.len(),
        "seconds": seconds,
        "acksPerSecond": latency.len() as f64 / seconds,
        "ackP50Nanoseconds": latency.value_at_quantile(0.5),
        "ackP99Nanoseconds": latency.value_at_quantile(0.99),
        "cpuSecondsPerGigabyte": cpu::seconds_per_gigabyte(used, latency.len() * value_bytes as u64),
    }))
}

/// Creates streams with the given total number of shards, and a sender for each shard.
async fn open(brokers: &Brokers, class: Class, all: u16, value_bytes: usize) -> anyhow::Result<Vec<Sender>> {
    let mut senders = Vec::with_capacity(all.into());
    for first in (0..all).step_by(SHARDS_OF_A_STREAM.into()) {
        let stream = format!("felix-bench-{first}");
        let shards = SHARDS_OF_A_STREAM.min(all - first);
        let spec = FullStreamSpec {
            shards,
            ..stream_spec(class)
        };
        let access = brokers.create_stream(&stream, &spec).await?;
        let client = access.client().near_shard(&stream, 0).connect().await?;
        let publisher = client.publisher(&stream).open().await?;
        for shard in 0..shards {
            let sender = Sender::new(publisher.clone(), shard.into(), shards.into(), 0, value_bytes)?;
            senders.push(Sender {
                may_skip: class == Class::Quorum,
                ..sender
            });
        }
    }
    Ok(senders)
}

async fn send_for(senders: Vec<Sender>, time: Duration) -> anyhow::Result<Vec<Sender>> {
    let (mut tasks, end) = (JoinSet::new(), Instant::now() + time);
    for mut sender in senders {
        tasks.spawn(async move {
            sender.send_until(|| Instant::now() >= end).await?;
            Ok(sender)
        });
    }
    tasks.join_all().await.into_iter().collect()
}
