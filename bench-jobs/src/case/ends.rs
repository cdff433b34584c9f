//! What the publishers and the subscribers (the ends) of a case do and report, in either layout.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use felix_latency::engine::arrivals::Arrivals;
use felix_latency::engine::load::Until;
use felix_latency::engine::meter::{Counted, Shared, Window};
use felix_latency::engine::pace::{Marks, Pace, Report, STALL};
use felix_latency::engine::progress::Progress;
use felix_latency::engine::publishers::{Publishers, Span};
use felix_latency::engine::subscribers::{Consumers, DUPLICATE_GRACE, Subscriber};
use felix_latency::engine::verify::Faults;
use hdrhistogram::Histogram;
use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;

use crate::plan::{Case, Pattern, Target};

/// Percentiles of latencies in ns, as a case prints them.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Latencies {
    p50_nanoseconds: u64,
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
    /// From request to reply, for the requests of the window.
    pub(super) round_trips: Latencies,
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
        times_acks: case.pattern == Pattern::Requests,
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
    pub(super) faults: Faults,
    /// Publish to delivery.
    pub(super) latencies: Latencies,
}

/// Subscribers begin to count.
pub(super) fn begin(subscribers: Vec<Subscriber>, case: &Case, window: Window, report: Report) -> Consumers {
    let load = case.load();
    let shared = Shared {
        audience: case.audience(),
        counted: Counted::In(window),
        marks: Marks::new(case.audience().independent_readers(), case.step(), report),
        arrivals: Arrivals::new(Arc::new(Progress::new())),
        pattern: (case.target != Target::Relay).then(|| load.pattern()),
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
    let expected = case.audience().deliveries(published);
    let arrivals = &consumers.shared().arrivals;
    let waited = arrivals.wait_for(expected, STALL).await;
    if let Some(why) = arrivals.failure() {
        bail!("{why}");
    }
    match waited {
        Ok(()) => tokio::time::sleep(DUPLICATE_GRACE).await,
        Err(why) => tracing::warn!(why, "not everything arrived"),
    }
    let got = consumers.stop(published).await?;
    let records = |bytes| bytes / case.value_bytes() as u64;
    Ok(Delivered {
        window_records_of_each: got.counted_bytes_of_each.into_iter().map(records).collect(),
        window_bytes: got.counted_bytes,
        records: got.records,
        faults: Faults {
            // Nobody else publishes to a target that was started for this run, so these went to the wrong topic or were changed.
            corrupt: got.faults.corrupt + got.foreign,
            ..got.faults
        },
        latencies: Latencies::of(&got.latency),
    })
}
