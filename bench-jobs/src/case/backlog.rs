//! The backlog of a case. After its window, publishers go on at their rate without any consumer until the backlog has piled up. Then the
//! brokers' files are dropped from the page cache, and the consumers catch up beside the publishers.

use std::{path::PathBuf, time::Duration};

use anyhow::Context;
use felix_latency::engine::{
    arrivals::Arrivals,
    load::Until,
    meter::{Totals, Window},
    pace::Report,
    publishers::{Published, Publishers, Span},
};
use serde::{Deserialize, Serialize};
use tokio::{
    runtime::{Builder, Runtime},
    time::Instant,
};
use tokio_util::sync::CancellationToken;

use super::ends;
use crate::{host::page_cache, plan::Case, systems::FelixStream};

/// Consumers have caught up once they lag by no more than the records of this many milliseconds.
const CAUGHT_UP_MS: u64 = 250;

/// What was measured while the backlog was read.
#[derive(Debug, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct CatchUp {
    /// Bytes of the values that had piled up.
    backlog_bytes: u64,
    seconds: f64,
    /// Deliveries, including those of records that were published meanwhile.
    records_per_second: f64,
    bytes_per_second: f64,
    published_per_second: f64,
    ack_p50_nanoseconds: u64,
    ack_p99_nanoseconds: u64,
    caught_up: bool,
    cold_cache: bool,
}

impl CatchUp {
    pub(super) fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        if !self.caught_up {
            warnings.push("the consumers stopped gaining on the publishers before they had caught up".into());
        }
        if !self.cold_cache {
            warnings.push(
                "the brokers' page cache was not emptied, so it may have held a part of the backlog".into(),
            );
        }
        warnings
    }
}

/// Piles the backlog up and reads it. `folders` hold the brokers' files. Publishers and consumers each get `threads` of their own, so
/// that a busy consumer delays no ack.
pub(super) async fn measure(
    case: &Case,
    stream: FelixStream,
    folders: Vec<PathBuf>,
    threads: usize,
    stall: Duration,
) -> anyhow::Result<(CatchUp, Totals)> {
    let case = Case {
        run: rand::random(),
        ..case.clone()
    };
    let measuring = pile_up_and_read(case, stream, folders, Threads::start(threads)?, stall);
    Threads::start(threads)?.run(measuring).await
}

async fn pile_up_and_read(
    case: Case,
    mut stream: FelixStream,
    folders: Vec<PathBuf>,
    readers: Threads,
    stall: Duration,
) -> anyhow::Result<(CatchUp, Totals)> {
    let rate = case.rate.context("--backlog-mib needs --rate")?;
    let value_bytes = case.value_bytes() as u64;
    stream.from = Some(stream.end(&case).await?);
    let mut publishers = stream.publishers(&case).await?;
    let records_of_each = case
        .keyed
        .backlog_bytes()
        .div_ceil(value_bytes * case.publishers as u64);
    let span = Span::unpaced(Until::Sequence(records_of_each));
    publishers
        .publish(span.clone())
        .await
        .context("piling up the backlog")?;

    let can_evict = folders.iter().all(|folder| page_cache::can_evict(folder));
    let (_, evicted) = publish_during(&mut publishers, &span, evict(folders)).await?;
    // Folders with much less than the backlog are not those of the brokers.
    let cold_cache = can_evict && evicted >= case.keyed.backlog_bytes() / 2;

    let piled_up = span.pace.admitted();
    let pace = span.pace.clone();
    let readers_case = case.clone();
    let reading = readers.run(async move {
        let began = Instant::now();
        let subscribers = stream.subscribers(&readers_case).await?;
        let always = Window {
            begin_ns: 0,
            end_ns: u64::MAX,
        };
        let consumers = ends::begin(subscribers, &readers_case, always, Report::Here(pace.clone()));
        let arrivals = &consumers.shared().arrivals;
        let caught_up = chase(arrivals, || pace.admitted(), rate, stall).await?;
        Ok((
            caught_up,
            arrivals.accounted(),
            began.elapsed().as_secs_f64(),
            consumers,
        ))
    });
    let (published, (caught_up, read, seconds, consumers)) =
        publish_during(&mut publishers, &span, reading).await?;
    let catch_up = CatchUp {
        backlog_bytes: piled_up * value_bytes,
        seconds,
        records_per_second: read as f64 / seconds,
        bytes_per_second: (read * value_bytes) as f64 / seconds,
        published_per_second: (span.pace.admitted() - piled_up) as f64 / seconds,
        ack_p50_nanoseconds: published.ack_latency.value_at_quantile(0.5),
        ack_p99_nanoseconds: published.ack_latency.value_at_quantile(0.99),
        caught_up,
        cold_cache,
    };
    Ok((
        catch_up,
        ends::drain(consumers, &case, &published.counts, stall).await?,
    ))
}

async fn evict(folders: Vec<PathBuf>) -> anyhow::Result<u64> {
    let evict = |folder: &PathBuf| {
        page_cache::evict(folder)
            .with_context(|| format!("dropping {} from the page cache", folder.display()))
    };
    tokio::task::spawn_blocking(move || folders.iter().map(evict).sum::<anyhow::Result<u64>>()).await?
}

/// Publishes for as long as the work takes.
async fn publish_during<T>(
    publishers: &mut Publishers,
    like: &Span,
    work: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<(Published, T)> {
    let done = CancellationToken::new();
    let span = Span {
        until: Until::Cancelled(done.clone()),
        ..like.clone()
    };
    tokio::try_join!(publishers.publish(span), async {
        work.await.inspect(|_| done.cancel())
    })
}

/// Waits for all that has been published, then for what was published meanwhile, and so on. Returns whether the consumers have caught up.
/// It gives up after a round that has not shortened their lag by a tenth, so it reads at most ten times the backlog.
async fn chase(
    arrivals: &Arrivals,
    published: impl Fn() -> u64,
    rate: u64,
    stall: Duration,
) -> anyhow::Result<bool> {
    let lag = || published().saturating_sub(arrivals.accounted());
    loop {
        let before = lag();
        arrivals
            .wait_for(published(), stall)
            .await
            .map_err(anyhow::Error::msg)?;
        let after = lag();
        if after <= (rate * CAUGHT_UP_MS).div_ceil(1000) {
            return Ok(true);
        }
        if 10 * after > 9 * before {
            return Ok(false);
        }
    }
}

/// A runtime that another may drop. Its tasks end with it.
struct Threads(Option<Runtime>);

impl Threads {
    fn start(threads: usize) -> anyhow::Result<Self> {
        Ok(Self(Some(
            Builder::new_multi_thread()
                .worker_threads(threads)
                .enable_all()
                .build()?,
        )))
    }

    async fn run<T: Send + 'static>(
        &self,
        work: impl Future<Output = anyhow::Result<T>> + Send + 'static,
    ) -> anyhow::Result<T> {
        self.0
            .as_ref()
            .context("the runtime has ended")?
            .spawn(work)
            .await?
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use felix_latency::engine::pace::STALL;

    use super::*;

    /// Whether and after how many seconds consumers catch up with 1,000 records, beside publishers of 100 a second.
    async fn chased(read_per_second: u64) -> (bool, u64) {
        let arrivals = Arrivals::new(Arc::default());
        let began = Instant::now();
        let published = || 1000 + 100 * began.elapsed().as_secs();
        let read = async {
            loop {
                tokio::time::sleep(Duration::from_secs(1)).await;
                arrivals.add(read_per_second);
            }
        };
        tokio::select! {
            caught_up = chase(&arrivals, published, 100, STALL) => (caught_up.unwrap(), began.elapsed().as_secs()),
            never = read => never,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn reading_lasts_until_the_consumers_have_caught_up_or_gain_no_more() {
        assert_eq!(chased(200).await, (true, 10));
        assert_eq!(chased(50).await, (false, 20));
    }
}
