//! Measures one row of the benchmark matrix: one combination of payload size, fanout and batch size. It opens the subscriptions,
//! publishes the warm-up and then the measured records, and verifies every delivery.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Context;
use felix_client::{Client, Publisher};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::Class;
use crate::WINDOW_BYTES;
use crate::clock::now_ns;
use crate::cpu;
use crate::engine::arrivals::Arrivals;
use crate::engine::audience::Audience;
use crate::engine::felix::FelixSender;
use crate::engine::load::{Load, Until};
use crate::engine::meter::{Counted, Shared, Totals};
use crate::engine::opening::open_all;
use crate::engine::pace::{self, Marks, Pace, Report};
use crate::engine::payload::Content;
use crate::engine::publishers::{Publishers, Span};
use crate::engine::schedule::SendDelays;
use crate::engine::subscribers::{Consumers, DUPLICATE_GRACE, Subscriber};
use crate::environment::Environment;
use crate::options::Options;
use crate::outcome::Measured;
use crate::pods::Place;
use crate::row::Row;
use crate::stream::{allowed_policy, class_of, content_for};

/// One trial of a row, as pod 0 orders it.
#[derive(Deserialize, Serialize)]
pub(crate) struct Trial {
    pub(crate) row: Row,
    /// Tells its records from all others.
    pub(crate) run: u32,
}

/// What the latest trial has learnt about stream and network.
pub(crate) struct Seen {
    pub(crate) class: Class,
    pub(crate) environment: Environment,
}

impl Seen {
    pub(crate) fn new(options: &Options) -> Self {
        Self {
            class: options.class,
            environment: options.pods.with_nodes(Environment::read()),
        }
    }
}

/// The connections of one pod for a trial.
struct Bench<'a> {
    options: &'a Options,
    /// The publisher's client: a connection of its own.
    publisher: Client,
    /// The subscribers' clients; subscribers are assigned to them round-robin.
    subscribers: Vec<Client>,
    /// The subscribers in this pod.
    fanout: u64,
    /// The class of the stream.
    class: Class,
    shards: u32,
    /// Whether all records were published, and the wait for them has ended. Until then, one that is missing may never have been sent.
    is_complete: AtomicBool,
}

/// What is opened on these connections.
struct Ends {
    publisher: Publisher,
    content: Content,
    subscriptions: Vec<Subscriber>,
    warnings: Vec<String>,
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

/// Measures this pod's share of a trial, on connections of its own, so that rows do not inherit each other's congestion windows. An
/// error means that the measurement could not begin. Later failures are reported in [`Measured`].
pub(crate) async fn measure(options: &Options, trial: &Trial, seen: &mut Seen) -> Result<Measured, String> {
    let opened = tokio::select! {
        opened = Bench::open(options, &trial.row) => opened.map_err(|error| format!("{error:#}")),
        () = options.cancel.cancelled() => Err("stopped while connecting".into()),
    };
    // Nothing is published before the subscribers of all pods are ready.
    let (bench, ends) = options.pods.barrier(opened).await?;
    seen.class = bench.class;
    seen.environment.note_stream(bench.shards, &ends.publisher);
    let measured = bench.measure(trial, ends).await;
    seen.environment.note_connection(&bench.publisher);
    bench.close().await;
    measured
}

/// The connections that the subscribers of one pod share.
pub(crate) fn connections(options: &Options, row: &Row, place: Place) -> u32 {
    let subscribers = place.amount(row.fanout.into()) as u32;
    match options.subscriber_connections {
        0 => subscribers,
        shared => shared.min(subscribers),
    }
}

impl<'a> Bench<'a> {
    async fn open(options: &'a Options, row: &Row) -> anyhow::Result<(Self, Ends)> {
        let target = &options.target;
        let place = options.pods.place();
        let publisher = target.connect().await.context("connecting the publisher")?;
        let target = target.like(&publisher);
        let connect = |_| {
            let target = target.clone();
            async move { target.connect().await.context("connecting a subscriber") }
        };
        let subscribers = open_all((0..connections(options, row, place)).map(connect)).await?;
        let bench = Self {
            class: class_of(&publisher, &options.stream).await?,
            shards: publisher.metadata(&options.stream).await?.shards,
            options,
            publisher,
            subscribers,
            fanout: place.amount(row.fanout.into()),
            is_complete: AtomicBool::new(false),
        };
        let mut warnings: Vec<String> = row.guard_warning().into_iter().collect();
        let subscriptions = bench.subscribe(&mut warnings).await?;
        let publisher = bench.publisher.publisher(&options.stream).open().await;
        let publisher = publisher.context("opening the publisher")?;
        let ends = Ends {
            content: content_for(&publisher, &mut warnings),
            publisher,
            subscriptions,
            warnings,
        };
        Ok((bench, ends))
    }

    async fn measure(&self, trial: &Trial, ends: Ends) -> Result<Measured, String> {
        let options = self.options;
        let row = &trial.row;
        let place = self.options.pods.place();
        let label = format!(
            "payload {} fanout {} batch {}",
            row.value_bytes(),
            row.fanout,
            row.batch
        );
        let records: Vec<u64> = place.all().map(|place| row.records_of(place)).collect();
        options
            .progress
            .begin(&label, records.iter().sum::<u64>() * self.fanout);
        let load = Load {
            content: ends.content,
            ..row.load(trial.run, place)
        };
        let mut publishers = Publishers::new([FelixSender::new(ends.publisher, false)], load);
        let in_flight = self.in_flight(row);
        let pace = Arc::new(Pace::new(in_flight, options.stall_timeout));
        let shared = Shared {
            audience: Audience::broadcast(self.fanout as usize),
            counted: Counted::From(row.warmup_of_each(place)),
            marks: Marks::new(
                self.fanout as usize,
                pace::step(in_flight),
                Report::Here(pace.clone()),
            ),
            arrivals: Arrivals::new(options.progress.clone()),
            pattern: load.pattern(),
            load,
            timed: true,
            stop: CancellationToken::new(),
        };
        let consumers = Consumers::begin(ends.subscriptions, shared);
        let lost_before = self.lost_packets();
        let arrivals = &consumers.shared().arrivals;
        let published = self.publish_all(row, &mut publishers, &pace, arrivals).await;
        if published.is_ok() {
            tokio::time::sleep(DUPLICATE_GRACE).await;
        }
        let published = match arrivals.failure() {
            Some(why) => published.and_then(|_| Err(why.clone())),
            None => published,
        };
        let is_complete = self.is_complete.load(Ordering::Relaxed);
        let got = consumers
            .stop(if is_complete { &records } else { &[] })
            .await
            .map_err(|error| format!("{error:#}"))?;
        let mut warnings = ends.warnings;
        if got.foreign > 0 {
            warnings.push(format!(
                "{} records of other publishers were on the stream: use a stream that nobody else publishes to",
                got.foreign
            ));
        }
        if options.broker_is_embedded {
            warnings.extend(published.iter().filter_map(|published| published.busy.clone()));
        }
        Ok(Measured {
            lost_packets: self.lost_packets().saturating_sub(lost_before),
            warnings,
            ..measured(row, got, published)
        })
    }

    /// Publishes the warm-up and waits until all pods have it, then does the same with the measured records.
    async fn publish_all(
        &self,
        row: &Row,
        publishers: &mut Publishers,
        pace: &Arc<Pace>,
        arrivals: &Arrivals,
    ) -> Result<Published, String> {
        let options = self.options;
        let place = self.options.pods.place();
        let span = |end| Span {
            until: Until::Sequence(end),
            pace: pace.clone(),
            times_acks: false,
            measured_from_ns: 0,
        };
        let all_warmup = row.warmup_of_each(place) * u64::from(place.count);
        let delivered = |records| arrivals.wait_for(records * self.fanout, options.stall_timeout);
        let failed = |error: anyhow::Error| error.to_string();
        let warm_up = async {
            publishers
                .publish(span(row.warmup_of_each(place)))
                .await
                .map_err(failed)?;
            delivered(all_warmup).await
        };
        self.together(warm_up, arrivals).await?;
        let measure = async {
            let machine = cpu::Machine::read();
            let cpu_before = cpu::time();
            let first_ns = now_ns();
            let published = publishers
                .publish(span(row.records_of(place)))
                .await
                .map_err(failed)?;
            let last_ns = now_ns();
            let arrived = delivered(all_warmup + row.total).await;
            self.is_complete
                .store(arrivals.failure().is_none(), Ordering::Relaxed);
            arrived?;
            let cpu = cpu::time() - cpu_before;
            Ok(Published {
                first_ns,
                last_ns,
                cpu,
                busy: cpu::Machine::read().warning_since(machine, cpu),
                delays: published.delays.p99(),
            })
        };
        self.together(measure, arrivals).await
    }

    /// Does the work unless a subscriber fails or the run is stopped, and then waits for the other pods.
    async fn together<T>(
        &self,
        work: impl Future<Output = Result<T, String>>,
        arrivals: &Arrivals,
    ) -> Result<T, String> {
        let done = tokio::select! {
            done = work => done,
            why = arrivals.until_failed() => Err(why),
            () = self.options.cancel.cancelled() => Err("stopped before it was finished".into()),
        };
        self.options.pods.barrier(done).await
    }

    /// The maximum number of records by which the publisher may be ahead of the slowest subscriber in its pod.
    fn in_flight(&self, row: &Row) -> u64 {
        if self.fanout == 0 {
            return u64::MAX;
        }
        if self.options.await_delivery && row.waits_for_each_ack() {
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

    /// Closes all connections at once, because each lingers for several round trips.
    async fn close(self) {
        let clients = self.subscribers.into_iter().chain([self.publisher]);
        JoinSet::from_iter(clients.map(|client| async move { client.abort().await }))
            .join_all()
            .await;
    }

    fn lost_packets(&self) -> u64 {
        let stats = self.publisher.transport_stats();
        stats.map_or(0, |stats| stats.lost_packets)
    }

    async fn subscribe(&self, warnings: &mut Vec<String>) -> anyhow::Result<Vec<Subscriber>> {
        let stream = &self.options.stream;
        let wanted = self.options.policy.for_class(self.class);
        let asking = self.subscribers.first().unwrap_or(&self.publisher);
        let policy = allowed_policy(asking, stream, wanted, warnings).await?;
        let open = |number: usize| {
            let mut builder = self.subscribers[number % self.subscribers.len()].subscribe(stream);
            if let Some(policy) = policy {
                builder = builder.policy(policy);
            }
            async move { Ok(Box::new(builder.open().await?) as Subscriber) }
        };
        let opened = open_all((0..self.fanout as usize).map(open)).await;
        opened.with_context(|| format!("subscribing to stream {stream:?}"))
    }
}

/// Combines the results of publisher and subscribers.
fn measured(row: &Row, got: Totals, published: Result<Published, String>) -> Measured {
    let failure = published.as_ref().err().cloned();
    let published = published.unwrap_or_default();
    let p99 = got.latency.value_at_quantile(0.99);
    let (lateness_ns, held_ns) = published.delays;
    Measured {
        timeliness: row.rate.map(|_| SendDelays::of(lateness_ns, held_ns, p99)),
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
