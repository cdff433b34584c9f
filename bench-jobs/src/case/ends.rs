//! What the publishers and the subscribers (the ends) of a case do and report.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use felix_latency::clock::now_ns;
use felix_latency::engine::arrivals::Arrivals;
use felix_latency::engine::load::Until;
use felix_latency::engine::meter::{Counted, Shared, Totals, Window};
use felix_latency::engine::pace::{Marks, Pace, Report, STALL};
use felix_latency::engine::publishers::{Publishers, Span};
use felix_latency::engine::subscribers::{Consumers, DUPLICATE_GRACE, Subscriber};
use felix_latency::engine::verify::Faults;
use hdrhistogram::Histogram;
use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;

use crate::plan::{Case, Pattern};

/// Percentiles of latencies in ns, as a case prints them.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Latencies {
    pub(super) p50_nanoseconds: u64,
    pub(super) p99_nanoseconds: u64,
    p999_nanoseconds: u64,
    /// How many there were.
    pub(super) latencies: u64,
}

impl Latencies {
    fn of(histogram: &Histogram<u64>) -> Self {
        Self {
            p50_nanoseconds: histogram.value_at_quantile(0.5),
            p99_nanoseconds: histogram.value_at_quantile(0.99),
            p999_nanoseconds: histogram.value_at_quantile(0.999),
            latencies: histogram.len(),
        }
    }
}

/// What the publishers of a run did.
#[derive(Debug, Deserialize, Serialize)]
pub(super) struct Sent {
    /// The records of each publisher.
    pub(super) counts: Vec<u64>,
    /// From the first record of the warm-up to the last ack.
    pub(super) time: Duration,
    /// The 99th percentiles of the delays behind the schedule.
    pub(super) delays: (u64, u64),
    /// From request to reply, or from publish to ack, for the records of the window.
    pub(super) round_trips: Latencies,
}

impl Sent {
    /// The records of all publishers.
    pub(super) fn records(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// Adds the publishers of another copy or pod, which time no acks. The delays are the worse ones.
    pub(super) fn plus(mut self, other: Self) -> Self {
        self.counts.extend(other.counts);
        self.time = self.time.max(other.time);
        self.delays = (
            self.delays.0.max(other.delays.0),
            self.delays.1.max(other.delays.1),
        );
        self
    }
}

/// The window of a warm-up that begins now. Both lengths are in seconds.
pub(super) fn window(warmup: f64, seconds: f64) -> Window {
    let ns = |seconds: f64| (seconds * 1e9) as u64;
    let begin_ns = now_ns() + ns(warmup);
    Window {
        begin_ns,
        end_ns: begin_ns + ns(seconds),
    }
}

/// Publishes until the window ends.
pub(super) async fn publish(
    publishers: &mut Publishers,
    case: &Case,
    window: Window,
    pace: Arc<Pace>,
) -> anyhow::Result<Sent> {
    let span = Span {
        until: Until::Time(window.end_ns),
        pace,
        times_acks: case.pattern == Pattern::Requests || case.times_acks(),
        measured_from_ns: window.begin_ns,
    };
    let began = Instant::now();
    let published = publishers.publish(span).await.context("publishing")?;
    Ok(Sent {
        counts: published.counts,
        time: began.elapsed(),
        round_trips: Latencies::of(&published.ack_latency),
        delays: published.delays.p99(),
    })
}

/// What all subscribers of a run got, for the process that started them.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) struct Delivered {
    /// Bytes of values that arrived in the window.
    pub(super) window_bytes: u64,
    /// The same in records, for each subscriber.
    pub(super) window_records_of_each: Vec<u64>,
    /// Records that arrived in all.
    pub(super) records: u64,
    /// The same for each subscriber.
    pub(super) records_of_each: Vec<u64>,
    pub(super) faults: Faults,
    /// Publish to delivery.
    pub(super) latencies: Latencies,
}

impl Delivered {
    pub(super) fn of(got: Totals, case: &Case) -> Self {
        let records = |bytes| bytes / case.value_bytes() as u64;
        Self {
            window_records_of_each: got.counted_bytes_of_each.into_iter().map(records).collect(),
            window_bytes: got.counted_bytes,
            records: got.records,
            records_of_each: got.records_of_each,
            faults: Faults {
                // Nobody else publishes to a target that was started for this run, so these went to the wrong topic or were changed.
                corrupt: got.faults.corrupt + got.foreign,
                ..got.faults
            },
            latencies: Latencies::of(&got.latency),
        }
    }
}

/// Adds up the copies of a case. They are never timed, so they have no latencies to merge.
pub(super) fn total(copies: Vec<(Sent, Delivered)>) -> anyhow::Result<(Sent, Delivered)> {
    let mut copies = copies.into_iter();
    let (mut sent, mut delivered) = copies.next().context("a case without a copy")?;
    for (more_sent, more) in copies {
        sent = sent.plus(more_sent);
        delivered.window_bytes += more.window_bytes;
        delivered
            .window_records_of_each
            .extend(more.window_records_of_each);
        delivered.records += more.records;
        delivered.records_of_each.extend(more.records_of_each);
        delivered.faults = delivered.faults.plus(more.faults);
    }
    Ok((sent, delivered))
}

/// Publishes and subscribes in this process.
pub(super) async fn exchange(
    case: Case,
    mut publishers: Publishers,
    subscribers: Vec<Subscriber>,
    window: Window,
) -> anyhow::Result<(Sent, Delivered)> {
    let pace = Arc::new(Pace::new(case.in_flight(), STALL));
    let consumers = begin(subscribers, &case, window, Report::Here(pace.clone()));
    let sent = tokio::select! {
        sent = publish(&mut publishers, &case, window, pace) => sent?,
        why = consumers.shared().arrivals.until_failed() => bail!("{why}"),
    };
    let delivered = finish(consumers, &case, &sent.counts).await?;
    Ok((sent, delivered))
}

/// Subscribers begin to count.
pub(super) fn begin(subscribers: Vec<Subscriber>, case: &Case, window: Window, report: Report) -> Consumers {
    let load = case.load();
    let shared = Shared {
        audience: case.audience(),
        counted: Counted::In(window),
        marks: Marks::new(case.audience().independent_readers(), case.step(), report),
        arrivals: Arrivals::new(Arc::default()),
        pattern: load.pattern(),
        load,
        timed: case.is_timed() && case.pattern != Pattern::Requests,
        stop: CancellationToken::new(),
    };
    Consumers::begin(subscribers, shared)
}

/// Waits for the records of each publisher, and verifies them. Fails if a subscriber failed; missing records are reported as faults
/// instead.
pub(super) async fn finish(
    consumers: Consumers,
    case: &Case,
    published: &[u64],
) -> anyhow::Result<Delivered> {
    Ok(Delivered::of(
        drain(consumers, case, published, STALL).await?,
        case,
    ))
}

/// [`finish`] with the totals as the engine has them, and a timeout for a time in which nothing arrives.
pub(super) async fn drain(
    consumers: Consumers,
    case: &Case,
    published: &[u64],
    stall: Duration,
) -> anyhow::Result<Totals> {
    let expected = case.audience().deliveries(published);
    let arrivals = &consumers.shared().arrivals;
    let waited = arrivals.wait_for(expected, stall).await;
    if let Some(why) = arrivals.failure() {
        bail!("{why}");
    }
    match waited {
        Ok(()) => tokio::time::sleep(DUPLICATE_GRACE).await,
        Err(why) => tracing::warn!(why, "not everything arrived"),
    }
    consumers.stop(published).await
}

#[cfg(test)]
mod tests {
    use felix_latency::engine::publishers::{Outgoing, Sender};

    use super::*;
    use crate::cli::CaseArgs;
    use crate::systems::channels;

    /// Loses its first batch.
    struct Lossy(channels::Publisher);

    impl Sender for Lossy {
        type Pending = ();

        async fn send(&mut self, batch: Outgoing<'_>) -> anyhow::Result<()> {
            if batch.sequences.start > 0 {
                self.0.send(batch).await?;
            }
            Ok(())
        }

        async fn wait(&mut self, (): ()) -> anyhow::Result<u64> {
            Ok(0)
        }
    }

    /// The test's clock is paused, so the wait for the lost records takes no time.
    #[tokio::test(start_paused = true)]
    async fn the_loss_of_a_system_is_counted_for_each_subscriber_of_each_copy() {
        let args = CaseArgs::of_flags("--target channels --fanout 3 --batch 4 --copies 2").unwrap();
        let mut copies = Vec::new();
        for case in args.case().each_copy() {
            let (senders, subscribers) = channels::connect(&case);
            let publishers = Publishers::new(senders.into_iter().map(Lossy), case.load());
            let begin_ns = now_ns();
            let window = Window {
                begin_ns,
                end_ns: begin_ns + 5_000_000,
            };
            copies.push(exchange(case, publishers, subscribers, window).await.unwrap());
        }
        let (sent, delivered) = total(copies).unwrap();
        assert_eq!(delivered.faults.lost, 2 * 3 * 4);
        assert_eq!(
            delivered.records + delivered.faults.lost,
            3 * sent.counts.iter().sum::<u64>()
        );
    }
}
