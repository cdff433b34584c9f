//! `felix-bench quorum`: rate and latency of acks from three processes that each keep a synced replica. The publishers are in this
//! process and are connected to the leader. Nobody subscribes, because the sink could not deliver.

mod felix;
#[cfg(feature = "nats")]
mod jetstream;
pub(crate) mod sink;

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use bytes::Bytes;
use felix_latency::clock::now_ns;
use felix_latency::cpu;
use felix_latency::engine::meter::latency_histogram;
use hdrhistogram::Histogram;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::cli::{QuorumArgs, QuorumTarget};
use crate::disk;

/// Duration of the warm-up, unless the measurement is shorter.
const WARMUP: Duration = Duration::from_millis(500);

/// Timeout for the last acks.
const ACK_TIMEOUT: Duration = Duration::from_secs(60);

/// A publisher of one of the targets.
trait Sender: Send + 'static {
    /// What is needed to wait for the ack of a batch.
    type Sent: Send;

    /// Sends a batch. `values` holds its values one after the other, each of `value_bytes`.
    fn send(
        &mut self,
        values: &Bytes,
        value_bytes: usize,
    ) -> impl Future<Output = anyhow::Result<Self::Sent>> + Send;

    /// Waits until a batch is acknowledged, and returns its position in the target's log.
    fn wait_for(&mut self, sent: Self::Sent) -> impl Future<Output = anyhow::Result<u64>> + Send;
}

/// Measures, and prints one JSON object.
pub(crate) async fn run(args: &QuorumArgs) -> anyhow::Result<()> {
    args.check().map_err(anyhow::Error::msg)?;
    let folder = disk::folder_in(&args.data_dir)?;
    let object = match args.target {
        QuorumTarget::Felix => felix::run(args, folder.path()).await?,
        QuorumTarget::Sink => sink::run(args, folder.path()).await?,
        #[cfg(feature = "nats")]
        QuorumTarget::JetStream => jetstream::run(args, folder.path()).await?,
        #[cfg(not(feature = "nats"))]
        QuorumTarget::JetStream => return Err(crate::systems::nats::missing()),
    };
    println!("{object}");
    Ok(())
}

/// Puts the same load on every target. `pids` are the target's processes.
async fn measure(senders: Vec<impl Sender>, pids: &[u32], args: &QuorumArgs) -> anyhow::Result<Value> {
    let used = || -> anyhow::Result<Duration> {
        pids.iter()
            .map(|pid| cpu::of(*pid))
            .chain([Ok(cpu::time())])
            .sum()
    };
    // Some devices take zeros faster than data.
    let values: Bytes = rand::random_iter::<u8>()
        .take(args.payload * args.batch)
        .collect();
    let publishers = senders.into_iter().map(|sender| Publisher {
        sender,
        values: values.clone(),
        value_bytes: args.payload,
        batches_in_flight: args.batches_in_flight,
        latency: latency_histogram(),
    });
    let time = Duration::from_secs_f64(args.seconds);
    let mut publishers = publish_for(publishers.collect(), WARMUP.min(time)).await?;
    publishers
        .iter_mut()
        .for_each(|publisher| publisher.latency.reset());
    let (used_before, began) = (used()?, Instant::now());
    let publishers = publish_for(publishers, time).await?;
    let (seconds, used) = (began.elapsed().as_secs_f64(), used()? - used_before);
    let mut latency = latency_histogram();
    for publisher in &publishers {
        latency.add(&publisher.latency)?;
    }
    let bytes = latency.len() * values.len() as u64;
    Ok(json!({
        "target": args.target,
        "payloadBytes": args.payload,
        "batch": args.batch,
        "batchesInFlight": args.batches_in_flight,
        "publishers": args.publishers,
        "seconds": seconds,
        "acksPerSecond": latency.len() as f64 * args.batch as f64 / seconds,
        "ackedBytesPerSecond": bytes as f64 / seconds,
        "ackP50Nanoseconds": latency.value_at_quantile(0.5),
        "ackP99Nanoseconds": latency.value_at_quantile(0.99),
        "cpuSecondsPerGigabyte": cpu::seconds_per_gigabyte(used, bytes),
    }))
}

async fn publish_for<S: Sender>(
    publishers: Vec<Publisher<S>>,
    time: Duration,
) -> anyhow::Result<Vec<Publisher<S>>> {
    let end = Instant::now() + time;
    let tasks: JoinSet<_> = publishers
        .into_iter()
        .map(|publisher| publisher.publish_until(end))
        .collect();
    let ended = tokio::time::timeout(time + ACK_TIMEOUT, tasks.join_all()).await;
    ended
        .context("the last acks did not come: is the disk of --data-dir full?")?
        .into_iter()
        .collect()
}

/// A sender with its load.
struct Publisher<S> {
    sender: S,
    values: Bytes,
    value_bytes: usize,
    batches_in_flight: usize,
    /// From sending a batch to its ack, in ns.
    latency: Histogram<u64>,
}

impl<S: Sender> Publisher<S> {
    /// Publishes at least one batch, and waits for all acks.
    async fn publish_until(mut self, end: Instant) -> anyhow::Result<Self> {
        let (mut unanswered, mut last) = (VecDeque::new(), None);
        loop {
            unanswered.push_back((now_ns(), self.sender.send(&self.values, self.value_bytes).await?));
            let is_over = Instant::now() >= end;
            while (is_over || unanswered.len() == self.batches_in_flight)
                && let Some((left_ns, sent)) = unanswered.pop_front()
            {
                let position = self.sender.wait_for(sent).await?;
                self.latency.saturating_record(now_ns() - left_ns);
                ensure!(
                    last < Some(position),
                    "the batch at {position} was stored out of order"
                );
                last = Some(position);
            }
            if is_over {
                return Ok(self);
            }
        }
    }
}
