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
use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;

use crate::plan::{Case, Target};

/// What the publishers of a run did.
#[derive(Debug, Deserialize, Serialize)]
pub(super) struct Sent {
    /// The records of each publisher.
    pub(super) counts: Vec<u64>,
    /// From the first record of the warm-up to the last ack.
    pub(super) time: Duration,
}

/// Publishes until the window ends.
pub(super) async fn publish(
    publishers: &mut Publishers,
    window: Window,
    pace: Arc<Pace>,
) -> anyhow::Result<Sent> {
    let span = Span {
        until: Until::Time(window.end_ns),
        pace,
        times_acks: false,
    };
    let began = Instant::now();
    let published = publishers.publish(span).await.context("publishing")?;
    Ok(Sent {
        counts: published.counts,
        time: began.elapsed(),
    })
}

/// What all subscribers of a run got, for the process that started them.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) struct Delivered {
    /// Bytes of values that arrived in the window.
    pub(super) window_bytes: u64,
    /// Records that arrived in all.
    pub(super) records: u64,
    pub(super) faults: Faults,
    /// Publish to delivery, in ns; 0 where it was not measured.
    pub(super) p50_ns: u64,
    pub(super) p99_ns: u64,
    /// Number of deliveries in these percentiles.
    pub(super) latencies: u64,
}

/// Subscribers begin to count.
pub(super) fn begin(subscribers: Vec<Subscriber>, case: &Case, window: Window, report: Report) -> Consumers {
    let load = case.load();
    let shared = Shared {
        counted: Counted::In(window),
        marks: Marks::new(case.fanout, case.step(), report),
        arrivals: Arrivals::new(Arc::new(Progress::new())),
        pattern: (case.target != Target::Relay).then(|| load.pattern()),
        load,
        timed: case.acked,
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
    let expected = published.iter().sum::<u64>() * case.fanout as u64;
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
    Ok(Delivered {
        window_bytes: got.counted_bytes,
        records: got.records,
        faults: Faults {
            // Nobody else publishes to a target that was started for this run.
            corrupt: got.faults.corrupt + got.foreign,
            ..got.faults
        },
        p50_ns: got.latency.value_at_quantile(0.5),
        p99_ns: got.latency.value_at_quantile(0.99),
        latencies: got.latency.len(),
    })
}
