//! One interface for the publishers and subscribers (the ends) of all targets.

use std::sync::Arc;

use anyhow::{Context, bail};
use felix_latency::engine::arrivals::Arrivals;
use felix_latency::engine::load::{Span, Until};
use felix_latency::engine::meter::{Counted, Meter, Shared, Totals, Window};
use felix_latency::engine::pace::{Marks, Pace, Report, STALL};
use felix_latency::engine::payload::Pattern;
use felix_latency::engine::progress::Progress;
use felix_latency::engine::subscribers::{Consume, Consumers, DUPLICATE_GRACE};
use felix_latency::engine::verify::Faults;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::access::Access;
use crate::plan::{Case, Target};
use crate::systems::{felix, nats, relay};

/// Maximum number of subscribers that connect at the same time, because handshakes are expensive.
const CONCURRENT_CONNECTS_MAX: usize = 16;

/// A publisher that is connected.
pub(super) struct Publisher {
    pattern: Arc<Pattern>,
    end: End,
}

enum End {
    Felix(felix_client::Publisher),
    Raw(relay::Publisher),
    Nats(nats::Publisher),
}

impl Publisher {
    pub(super) async fn open(case: &Case, access: &Access) -> anyhow::Result<Self> {
        let end = match case.target {
            Target::Felix | Target::RelayEnds => End::Felix(felix::open(case, access).await?),
            Target::Relay => End::Raw(relay::open(access).await?),
            Target::Nats | Target::NatsPlain | Target::JetStream => {
                End::Nats(nats::open(case, access).await?)
            }
        };
        Ok(Self {
            pattern: case.load().pattern(),
            end,
        })
    }

    /// Publishes until the window ends. Returns how many records each publisher sent.
    pub(super) async fn publish(
        &mut self,
        case: &Case,
        window: Window,
        pace: &Arc<Pace>,
    ) -> anyhow::Result<Vec<u64>> {
        let (pattern, load) = (&self.pattern, case.load());
        let span = Span {
            from: 0,
            until: Until::Time(window.end_ns),
        };
        let published = match &mut self.end {
            End::Felix(publisher) => {
                felix_latency::engine::felix::publish(publisher, pattern, &load, span, pace).await
            }
            End::Raw(publisher) => {
                let sent = relay::publish(publisher, &load, span, pace).await;
                sent.map(|sent| vec![sent])
            }
            End::Nats(publisher) => nats::publish(publisher, pattern, case, span, pace).await,
        };
        published.context("publishing")
    }
}

/// A subscriber that is connected.
pub(super) enum Subscriber {
    Felix(felix_client::Subscription),
    Raw(relay::Subscriber),
    Nats(nats::Subscriber),
}

impl Subscriber {
    async fn open(case: &Case, access: &Access) -> anyhow::Result<Self> {
        Ok(match case.target {
            Target::Felix | Target::RelayEnds => Self::Felix(felix::subscribe(case, access).await?),
            Target::Relay => Self::Raw(relay::subscribe(case, access).await?),
            Target::Nats | Target::NatsPlain | Target::JetStream => {
                Self::Nats(nats::subscribe(case, access).await?)
            }
        })
    }
}

impl Consume for Subscriber {
    async fn consume_all(&mut self, meter: &mut Meter) -> anyhow::Result<()> {
        match self {
            Self::Felix(subscription) => subscription.consume_all(meter).await,
            Self::Raw(subscriber) => subscriber.consume_all(meter).await,
            Self::Nats(subscriber) => subscriber.consume_all(meter).await,
        }
    }
}

/// Connects all subscribers. Once this returns, the target knows of every one.
pub(super) async fn subscribe(case: &Case, access: &Access) -> anyhow::Result<Vec<Subscriber>> {
    let permits = Arc::new(Semaphore::new(CONCURRENT_CONNECTS_MAX));
    let mut opening = JoinSet::new();
    for _ in 0..case.fanout {
        let (case, access, permits) = (case.clone(), access.clone(), permits.clone());
        opening.spawn(async move {
            let _permit = permits.acquire().await?;
            Subscriber::open(&case, &access).await
        });
    }
    let mut subscribers = Vec::with_capacity(case.fanout);
    while let Some(opened) = opening.join_next().await {
        subscribers.push(opened??);
    }
    Ok(subscribers)
}

/// What all subscribers of a run got, for the process that started them.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct Delivered {
    /// Bytes of values that arrived in the window.
    pub(crate) window_bytes: u64,
    /// Records that arrived in all.
    pub(crate) records: u64,
    pub(crate) faults: Faults,
    /// Publish to delivery, in ns; 0 where it was not measured.
    pub(crate) p50_ns: u64,
    pub(crate) p99_ns: u64,
    /// Number of deliveries in these percentiles.
    pub(crate) latencies: u64,
}

/// Subscribers begin to count.
pub(super) fn begin(
    subscribers: Vec<Subscriber>,
    case: &Case,
    window: Window,
    report: Report,
) -> Consumers<Subscriber> {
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
    consumers: Consumers<Subscriber>,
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
    let meters = consumers.stop().await?;
    let got = Totals::of(&meters, published);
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
