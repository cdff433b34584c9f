//! Measures the rate and the latency of acks without subscribers.

mod felix;
#[cfg(feature = "nats")]
mod jetstream;

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use felix_latency::clock::now_ns;
use felix_latency::cpu;
use felix_latency::engine::load::{Load, Until};
use felix_latency::engine::publishers::{Outgoing, Publishers, Sender, Span};
use serde_json::{Value, json};

use super::setup::Setup;
use crate::experiments::cli::{AcksArgs, AcksTarget};

/// Duration of the warm-up, unless the measurement is shorter.
const WARMUP: Duration = Duration::from_millis(500);

/// Timeout for the last acks.
const ACK_TIMEOUT: Duration = Duration::from_secs(60);

/// Starts the target, and returns its figures as a JSON object.
pub(super) async fn run(setup: Setup<'_>, args: AcksArgs, seconds: f64) -> anyhow::Result<Value> {
    args.check().map_err(anyhow::Error::msg)?;
    let time = Duration::from_secs_f64(seconds);
    match args.target {
        AcksTarget::Felix => felix::measure(setup, args, time).await,
        #[cfg(feature = "nats")]
        AcksTarget::JetStream => jetstream::measure(setup, args, time).await,
        #[cfg(not(feature = "nats"))]
        AcksTarget::JetStream => anyhow::bail!(crate::plan::WITHOUT_NATS),
    }
}

/// A sender that fails unless its batches are stored in the order in which they were sent.
struct InOrder<S> {
    sender: S,
    /// The lowest position that the next batch may have.
    next: u64,
    /// Whether it must have just that position.
    consecutive: bool,
}

impl<S> InOrder<S> {
    /// Positions may be skipped, unless `consecutive` is set.
    fn new(sender: S, consecutive: bool) -> Self {
        Self {
            sender,
            next: 0,
            consecutive,
        }
    }
}

impl<S: Sender> Sender for InOrder<S> {
    type Pending = S::Pending;

    fn send(&mut self, batch: Outgoing<'_>) -> impl Future<Output = anyhow::Result<S::Pending>> + Send {
        self.sender.send(batch)
    }

    async fn wait(&mut self, pending: S::Pending) -> anyhow::Result<u64> {
        let position = self.sender.wait(pending).await?;
        let next = self.next;
        ensure!(
            position == next || (position > next && !self.consecutive),
            "a batch was stored out of order, at {position} instead of {next}"
        );
        self.next = position + 1;
        Ok(position)
    }
}

/// Returns the figures as a JSON object. `pids` are the processes of the system.
async fn measure(
    senders: Vec<InOrder<impl Sender>>,
    load: Load,
    pids: &[u32],
    time: Duration,
) -> anyhow::Result<Value> {
    let mut publishers = Publishers::new(senders, load);
    let span = |time: Duration| Span::unpaced(Until::Time(now_ns() + time.as_nanos() as u64));
    let stalled = "the last acks did not come: is the disk of --data-dir full?";
    let warmup = publishers.publish(span(WARMUP.min(time)));
    tokio::time::timeout(WARMUP + ACK_TIMEOUT, warmup)
        .await
        .context(stalled)??;
    let used_before = cpu::of_all(pids)? + cpu::time();
    let began = Instant::now();
    let published = tokio::time::timeout(time + ACK_TIMEOUT, publishers.publish(span(time))).await;
    let latency = published.context(stalled)??.ack_latency;
    let seconds = began.elapsed().as_secs_f64();
    let used = (cpu::of_all(pids)? + cpu::time()).saturating_sub(used_before);
    let records = latency.len() * load.batch;
    let bytes = records * load.value_bytes as u64;
    Ok(json!({
        "seconds": seconds,
        "acksPerSecond": records as f64 / seconds,
        "ackedBytesPerSecond": bytes as f64 / seconds,
        "ackP50Nanoseconds": latency.value_at_quantile(0.5),
        "ackP99Nanoseconds": latency.value_at_quantile(0.99),
        "cpuSecondsPerGigabyte": cpu::seconds_per_gigabyte(used, bytes),
    }))
}
