//! Subscribers that read and count at the same time, each in a task of its own.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use tokio::task::JoinSet;

use super::meter::{Meter, Shared};

/// The clock is read once for this many records, rounded up to the end of a batch, because they arrive together.
pub const RECORDS_PER_CLOCK: u32 = 64;

/// Time to keep reading after the last expected record, to catch duplicates.
pub const DUPLICATE_GRACE: Duration = Duration::from_millis(20);

/// What a subscriber reads from.
pub trait Consume: Send + 'static {
    /// Counts deliveries until the subscription ends or fails.
    fn consume_all(&mut self, meter: &mut Meter) -> impl Future<Output = anyhow::Result<()>> + Send;
}

/// The running subscriber tasks.
pub struct Consumers<S> {
    shared: Arc<Shared>,
    tasks: JoinSet<(Meter, S)>,
}

impl<S: Consume> Consumers<S> {
    /// Begins to read.
    pub fn begin(subscribers: Vec<S>, shared: Shared) -> Self {
        let shared = Arc::new(shared);
        let mut tasks = JoinSet::new();
        for subscriber in subscribers {
            tasks.spawn(consume_all(subscriber, Meter::new(shared.clone())));
        }
        Self { shared, tasks }
    }

    /// The state that the subscribers share, including their progress.
    pub fn shared(&self) -> &Shared {
        &self.shared
    }

    /// Stops the subscribers and returns their meters. Their connections are closed once all have stopped.
    pub async fn stop(mut self) -> anyhow::Result<Vec<Meter>> {
        self.shared.stop.cancel();
        let (mut meters, mut subscribers) = (Vec::new(), Vec::new());
        while let Some(ended) = self.tasks.join_next().await {
            let (meter, subscriber) = ended.context("a subscriber's task died")?;
            meters.push(meter);
            subscribers.push(subscriber);
        }
        Ok(meters)
    }
}

async fn consume_all<S: Consume>(mut subscriber: S, mut meter: Meter) -> (Meter, S) {
    let shared = meter.shared();
    tokio::select! {
        ended = subscriber.consume_all(&mut meter) => if let Err(error) = ended {
            shared.arrivals.fail(format!("{error:#}"));
        },
        () = shared.stop.cancelled() => {}
    }
    (meter, subscriber)
}

/// The number of records that each concurrent publisher has sent, ordered by publisher number.
pub async fn counts(
    mut tasks: JoinSet<anyhow::Result<(usize, u64)>>,
    publishers: usize,
) -> anyhow::Result<Vec<u64>> {
    let mut counts = vec![0; publishers];
    while let Some(done) = tasks.join_next().await {
        let (number, sent) = done.context("a publisher's task died")??;
        counts[number] = sent;
    }
    Ok(counts)
}
