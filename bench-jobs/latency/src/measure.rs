//! Measures one row of the benchmark matrix: one combination of payload size, fanout and batch size. It opens the subscriptions,
//! publishes the warm-up and then the measured records, and verifies every delivery.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use felix_client::{Client, ErrorCode, MetadataError, SlowPolicy, StreamClass, SubscribeError, Subscription};
use tokio_util::sync::CancellationToken;

use crate::Class;
use crate::WINDOW_BYTES;
use crate::clock::now_ns;
use crate::cpu;
use crate::engine::arrivals::Arrivals;
use crate::engine::audience::Audience;
use crate::engine::felix::FelixSender;
use crate::engine::load::Until;
use crate::engine::meter::{Counted, Shared, Totals};
use crate::engine::pace::{self, Marks, Pace, Report};
use crate::engine::progress::Progress;
use crate::engine::publishers::{Publishers, Span};
use crate::engine::schedule::SendDelays;
use crate::engine::subscribers::{Consumers, DUPLICATE_GRACE, Subscriber};
use crate::outcome::Measured;
use crate::row::Row;

/// Where and how a row is measured.
pub(crate) struct Bench {
    /// The publisher's client: a connection of its own.
    pub(crate) publisher: Client,
    /// The subscribers' clients; subscribers are assigned to them round-robin.
    pub(crate) subscribers: Vec<Client>,
    /// The stream.
    pub(crate) stream: String,
    /// The class of the stream.
    pub(crate) class: Class,
    /// The slow-subscriber policy to request; `None` for the stream's default.
    pub(crate) policy: Option<SlowPolicy>,
    /// With a batch size of 1, the publisher waits for the deliveries of each record, and not only for its ack.
    pub(crate) await_delivery: bool,
    /// Whether this process is all that takes part, so that other busy programs deserve a warning.
    pub(crate) broker_is_embedded: bool,
    /// A row fails if nothing arrives for this long.
    pub(crate) stall: Duration,
    /// Counts every delivery.
    pub(crate) progress: Arc<Progress>,
}

/// When publishing of the measured records began and ended, in nanoseconds of [`now_ns`].
#[derive(Default)]
struct Published {
    first_ns: u64,
    last_ns: u64,
    /// Processor time of the process from the first publish to the last delivery.
    cpu: Duration,
    /// The warning if other programs were busy meanwhile.
    busy: Option<String>,
    /// The 99th percentiles of the delays.
    delays: (u64, u64),
}

/// Asks the broker for the class of a stream. A class that this version does not know is measured as durable.
pub(crate) async fn class_of(client: &Client, stream: &str) -> anyhow::Result<Class> {
    match client.metadata(stream).await {
        Ok(metadata) if metadata.class == StreamClass::Memory => Ok(Class::Memory),
        Ok(metadata) if metadata.class == StreamClass::Quorum => Ok(Class::Quorum),
        Ok(_) => Ok(Class::Durable),
        Err(
            error @ MetadataError::Refused {
                code: ErrorCode::UnknownStream,
                ..
            },
        ) => Err(error).context(format!(
            "the broker has no stream {stream:?}: create it, or name another one with --stream"
        )),
        Err(error) => Err(error).context(format!("asking for the class of stream {stream:?}")),
    }
}

impl Bench {
    /// Measures a row. An error means that the measurement could not begin. Later failures are reported in [`Measured`].
    pub(crate) async fn measure(&self, row: &Row, cancel: &CancellationToken) -> anyhow::Result<Measured> {
        let label = format!(
            "payload {} fanout {} batch {}",
            row.payload, row.fanout, row.batch
        );
        self.progress.begin(&label, row.records() * u64::from(row.fanout));
        let mut warnings: Vec<String> = row.guard_warning().into_iter().collect();
        let subscriptions = self.subscribe(row, &mut warnings).await?;
        let builder = self.publisher.publisher(&self.stream);
        let publisher = builder.open().await.context("opening the publisher")?;
        let load = row.load(rand::random());
        let mut publishers = Publishers::new([FelixSender::new(publisher, false)], load);
        let in_flight = self.in_flight(row);
        let pace = Arc::new(Pace::new(in_flight, self.stall));
        let shared = Shared {
            audience: Audience::broadcast(row.fanout as usize),
            counted: Counted::From(row.warmup),
            marks: Marks::new(
                row.fanout as usize,
                pace::step(in_flight),
                Report::Here(pace.clone()),
            ),
            arrivals: Arrivals::new(self.progress.clone()),
            pattern: Some(load.pattern()),
            load,
            timed: true,
            stop: CancellationToken::new(),
        };
        let consumers = Consumers::begin(subscriptions, shared);
        let lost_before = self.lost_packets();
        let arrivals = &consumers.shared().arrivals;
        let published = tokio::select! {
            published = self.publish_all(row, &mut publishers, &pace, arrivals) => published,
            why = arrivals.until_failed() => Err(why),
            () = cancel.cancelled() => Err("stopped before it was finished".into()),
        };
        if published.is_ok() {
            tokio::time::sleep(DUPLICATE_GRACE).await;
        }
        let published = match consumers.shared().arrivals.failure() {
            Some(why) => published.and_then(|_| Err(why.clone())),
            None => published,
        };
        let got = consumers.stop(&[row.records()]).await?;
        if got.foreign > 0 {
            warnings.push(format!(
                "{} records of other publishers were on the stream: use a stream that nobody else publishes to",
                got.foreign
            ));
        }
        if self.broker_is_embedded {
            warnings.extend(published.iter().filter_map(|published| published.busy.clone()));
        }
        Ok(Measured {
            lost_packets: self.lost_packets().saturating_sub(lost_before),
            warnings,
            ..measured(row, got, published)
        })
    }

    /// Publishes the warm-up and waits for its delivery, then does the same with the measured records.
    async fn publish_all(
        &self,
        row: &Row,
        publishers: &mut Publishers,
        pace: &Arc<Pace>,
        arrivals: &Arrivals,
    ) -> Result<Published, String> {
        let span = |end| Span {
            until: Until::Sequence(end),
            pace: pace.clone(),
            times_acks: false,
            measured_from_ns: 0,
        };
        let delivered = |records| arrivals.wait_for(records * u64::from(row.fanout), self.stall);
        let failed = |error: anyhow::Error| error.to_string();
        publishers.publish(span(row.warmup)).await.map_err(failed)?;
        delivered(row.warmup).await?;
        let (machine, cpu_before, first_ns) = (cpu::Machine::read(), cpu::time(), now_ns());
        let published = publishers.publish(span(row.records())).await.map_err(failed)?;
        let last_ns = now_ns();
        delivered(row.records()).await?;
        let cpu = cpu::time() - cpu_before;
        Ok(Published {
            first_ns,
            last_ns,
            cpu,
            busy: cpu::Machine::read().warning_since(machine, cpu),
            delays: published.delays.p99(),
        })
    }

    /// The maximum number of records by which the publisher may be ahead of the slowest subscriber.
    fn in_flight(&self, row: &Row) -> u64 {
        if self.await_delivery && row.waits_for_each_ack() {
            return 1;
        }
        match self.class {
            // Subscribers that ask for `block` pace the publisher by themselves.
            Class::Memory => u64::MAX,
            // Slow subscribers cause no back-pressure here, so retention could delete records before they are read.
            Class::Durable | Class::Quorum => {
                (WINDOW_BYTES / row.value_bytes() as u64).max(2 * u64::from(row.batch))
            }
        }
    }

    /// Closes all connections.
    pub(crate) async fn close(self) {
        for client in self.subscribers.iter().chain([&self.publisher]) {
            client.close().await;
        }
    }

    fn lost_packets(&self) -> u64 {
        let stats = self.publisher.transport_stats();
        stats.map_or(0, |stats| stats.lost_packets)
    }

    async fn subscribe(&self, row: &Row, warnings: &mut Vec<String>) -> anyhow::Result<Vec<Subscriber>> {
        let mut subscriptions: Vec<Subscriber> = Vec::with_capacity(row.fanout as usize);
        let mut policy = self.policy;
        for client in self.subscribers.iter().cycle().take(row.fanout as usize) {
            let one = match self.subscribe_one(client, policy).await {
                Err(SubscribeError::Refused {
                    code: ErrorCode::PolicyNotAllowed,
                    ..
                }) if policy.is_some() => {
                    warnings.push(format!(
                        "stream {:?} does not let subscribers slow the publisher down (allowBlock): if one of them cannot keep \
                         up, records are dropped and the row fails",
                        self.stream
                    ));
                    policy = None;
                    self.subscribe_one(client, None).await
                }
                other => other,
            };
            let one = one.with_context(|| format!("subscribing to stream {:?}", self.stream))?;
            subscriptions.push(Box::new(one));
        }
        Ok(subscriptions)
    }

    async fn subscribe_one(
        &self,
        client: &Client,
        policy: Option<SlowPolicy>,
    ) -> Result<Subscription, SubscribeError> {
        let builder = client.subscribe(&self.stream);
        match policy {
            Some(policy) => builder.policy(policy).open().await,
            None => builder.open().await,
        }
    }
}

/// Combines the results of publisher and subscribers.
fn measured(row: &Row, got: Totals, published: Result<Published, String>) -> Measured {
    let failure = published.as_ref().err().cloned();
    let published = published.unwrap_or_default();
    let p99 = got.latency.value_at_quantile(0.99);
    Measured {
        timeliness: row.rate.map(|_| SendDelays::of(published.delays, p99)),
        latency: got.latency,
        faults: got.faults,
        delivered: got.counted_bytes / row.value_bytes() as u64,
        window_ns: if failure.is_some() {
            0
        } else {
            got.last_ns.saturating_sub(published.first_ns)
        },
        publish_ns: published.last_ns - published.first_ns,
        cpu_ns: u64::try_from(published.cpu.as_nanos()).unwrap_or(u64::MAX),
        lost_packets: 0,
        warnings: Vec::new(),
        failure,
    }
}
