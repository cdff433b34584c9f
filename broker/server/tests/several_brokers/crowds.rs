//! A crowd of subscribers connects at once through one broker, and comes back after that broker is killed. A publisher that was there
//! before is served throughout. The times are printed; `FELIX_SUBSCRIBERS` changes the size of the long form's crowd.

use std::{
    collections::BTreeSet,
    env,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    thread,
    time::{Duration, Instant, UNIX_EPOCH},
};

use felix_client::{Builder, Client, Delivery, Publisher, Record, Subscription, Transport};
use futures::future::join_all;
use hyper::Method;
use rustix::process::{Resource, getrlimit, setrlimit};
use serde_json::json;
use tokio::{runtime, sync::oneshot, task::JoinSet, time::sleep};

use super::{
    records::{Stored, publisher, send},
    test_cluster::{TestCluster, until},
};
use crate::{
    authentication::setup::{self as auth, BOTH, CHECKOUT, KEY, rule},
    support::{self, TIMEOUT, number_of, within},
};

/// The broker at the crowd's address.
const ENTRANCE: u8 = 0;
/// Each stream has a shard on each broker. Subscribers read one of the first two, which are named after their classes.
const QUORUM: &str = "quorum";
const DURABLE: &str = "durable";
const STEADY: &str = "steady";
/// This many records have keys of all shards.
const RECORDS: u64 = 12;

struct Scene {
    cluster: TestCluster,
    transport: Transport,
    token: String,
}

impl Scene {
    /// Starts brokers that ask for tokens, because they limit the connections that have not shown one yet.
    async fn start(cluster: TestCluster, transport: Transport) -> Self {
        let cluster = cluster.with_three_brokers().await;
        let tokens = json!({"spec": auth::document("token")});
        cluster
            .change(0, Method::PUT, "authentication", Some(tokens))
            .await;
        for (stream, class) in [(QUORUM, "quorum"), (DURABLE, "durable"), (STEADY, "quorum")] {
            let spec = json!({"class": class, "shards": 3, "access": [rule("shop/*", BOTH)]});
            cluster.put_stream(0, stream, spec).await;
        }
        for stream in [QUORUM, STEADY] {
            cluster.stable_leaders(stream).await;
        }
        let expiry = UNIX_EPOCH.elapsed().unwrap().as_secs() + auth::HOUR;
        Self {
            cluster,
            transport,
            token: KEY.sign(&auth::with(auth::claims(CHECKOUT), "exp", expiry)),
        }
    }

    fn builder(&self) -> Builder {
        let token = self.token.clone();
        self.cluster[ENTRANCE]
            .client_builder()
            .transport(self.transport)
            // A crowd in one process that is not optimised takes longer than the default timeouts allow.
            .ready_timeout(TIMEOUT)
            .token_from(move || std::future::ready(Ok::<_, String>(token.clone())))
    }

    async fn publisher(&self, stream: &str) -> Publisher {
        publisher(&within(self.builder().connect()).await.unwrap(), stream).await
    }

    /// The sum of a counter of all brokers.
    async fn count(&self, series: &str) -> u64 {
        let counts = join_all((0..3).map(|broker| self.cluster.metric(broker, series)));
        counts.await.into_iter().sum()
    }

    async fn print_refusals(&self) {
        for broker in 0..3 {
            let metrics = self.cluster[broker].metrics_text().await;
            let is_refusal = |line: &&str| {
                !line.starts_with('#')
                    && ["_refusals_total", "_dropped_packets"]
                        .iter()
                        .any(|name| line.contains(name))
                    && !line.ends_with(" 0")
            };
            for line in metrics.lines().filter(is_refusal) {
                println!("  b{broker}: {line}");
            }
        }
    }
}

/// Publishes one record after the other to all brokers. It has its own thread, so that only the brokers can delay it.
struct SteadyPublisher {
    longest_wait_ms: Arc<AtomicU64>,
    stop: oneshot::Sender<()>,
    thread: thread::JoinHandle<()>,
}

impl SteadyPublisher {
    async fn start(client: Builder) -> Self {
        let longest_wait_ms = Arc::new(AtomicU64::new(0));
        let longest = Arc::clone(&longest_wait_ms);
        let (started, has_started) = oneshot::channel();
        let (stop, mut stopped) = oneshot::channel();
        let publish = async move {
            let publisher = publisher(&client.connect().await.unwrap(), STEADY).await;
            send(&publisher, 0..RECORDS, 8).await;
            started.send(()).unwrap();
            while stopped.try_recv() == Err(oneshot::error::TryRecvError::Empty) {
                let sent = Instant::now();
                let record = Record::new("steady").key(rand::random::<u32>().to_string());
                publisher.send(record).await.unwrap().await.unwrap();
                longest.fetch_max(sent.elapsed().as_millis() as u64, Relaxed);
                sleep(Duration::from_millis(20)).await;
            }
        };
        let thread = thread::spawn(move || {
            let runtime = runtime::Builder::new_current_thread().enable_all().build();
            runtime.unwrap().block_on(publish);
        });
        within(has_started).await.unwrap();
        Self {
            longest_wait_ms,
            stop,
            thread,
        }
    }

    /// The longest wait for an ack since the last call.
    fn take_longest_wait(&self) -> Duration {
        Duration::from_millis(self.longest_wait_ms.swap(0, Relaxed))
    }

    /// Panics if a record has failed.
    fn finish(self) {
        drop(self.stop);
        self.thread.join().unwrap();
    }
}

/// The subscribers of one stream, each with a client of its own.
struct Crowd(Vec<(Client, Subscription)>);

impl Crowd {
    async fn join(client: Builder, stream: &'static str, size: usize) -> Result<Self, String> {
        let joining = (0..size).map(|_| {
            let client = client.clone();
            async move {
                let client = client.connect().await.map_err(|error| error.to_string())?;
                let subscription = client.subscribe(stream).open().await;
                Ok::<_, String>((client, subscription.map_err(|error| error.to_string())?))
            }
        });
        let outcomes = JoinSet::from_iter(joining).join_all().await;
        let errors = BTreeSet::from_iter(outcomes.iter().filter_map(|outcome| outcome.as_ref().err()));
        let joined = outcomes.iter().flatten().count();
        if !errors.is_empty() {
            return Err(format!("{joined} of {size} got in: {errors:?}"));
        }
        Ok(Self(outcomes.into_iter().flatten().collect()))
    }

    /// Each subscriber reads the records of a round, each once and without a gap, while they are published.
    async fn receive(self, publisher: &Publisher, round: u64) -> Self {
        let numbers = round * RECORDS..(round + 1) * RECORDS;
        let reading = self.0.into_iter().map(|(client, mut subscription)| {
            let mut missing = BTreeSet::from_iter(numbers.clone());
            async move {
                while !missing.is_empty() {
                    match support::next(&mut subscription).await {
                        Delivery::Record(record) => assert!(missing.remove(&number_of(&record.value))),
                        Delivery::Gap(gap) => panic!("{gap}"),
                    }
                }
                (client, subscription)
            }
        });
        let reading = JoinSet::from_iter(reading);
        let stored: Stored = send(publisher, numbers, 100).await;
        let shards = BTreeSet::from_iter(stored.into_values().map(|(shard, _)| shard));
        assert_eq!(shards.len(), 3);
        Self(reading.join_all().await)
    }
}

/// Returns the steady publisher's longest wait while the crowd joined, and the number of failovers meanwhile.
async fn join_and_come_back(cluster: TestCluster, transport: Transport, size: usize) -> (Duration, u64) {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    setrlimit(Resource::Nofile, limit).unwrap();
    let mut scene = Scene::start(cluster, transport).await;
    let to_quorum = scene.publisher(QUORUM).await;
    let to_durable = scene.publisher(DURABLE).await;
    let steady = SteadyPublisher::start(scene.builder()).await;
    let report = |what: &str, since: Instant| {
        let longest = steady.take_longest_wait();
        let took = since.elapsed();
        println!(
            "{size} subscribers, {transport}: {what} after {took:.1?}; the longest wait for an ack was {longest:.1?}"
        );
        longest
    };
    let failovers = scene.count("felix_failovers_total").await;

    let began = Instant::now();
    let (quorum, durable) = tokio::join!(
        Crowd::join(scene.builder(), QUORUM, size / 2),
        Crowd::join(scene.builder(), DURABLE, size - size / 2)
    );
    let while_joining = report("all have subscribed or failed", began);
    scene.print_refusals().await;
    let (quorum, durable) = (quorum.unwrap(), durable.unwrap());
    let (quorum, durable) = tokio::join!(quorum.receive(&to_quorum, 0), durable.receive(&to_durable, 0));
    let while_reading = report("all have read from all shards", began);
    let failovers = scene.count("felix_failovers_total").await - failovers;
    println!("  failovers: {failovers}");

    let killed = Instant::now();
    scene.cluster.kill(ENTRANCE).await;
    let quorum = quorum.receive(&to_quorum, 1).await;
    report(
        "a broker is killed, and those of the quorum stream read again",
        killed,
    );
    let restarted = Instant::now();
    scene.cluster.start(ENTRANCE).await;
    let _crowds = tokio::join!(quorum.receive(&to_quorum, 2), durable.receive(&to_durable, 1));
    report("it is started again, and all read again", restarted);
    steady.finish();
    // Each subscriber and each of the three publishers keeps one connection there. One that is still forwarded has a relay too.
    let connections = async || {
        let all = scene.cluster.metric(ENTRANCE, "felix_connections").await;
        all.saturating_sub(scene.count("felix_forwarded_streams_open").await)
    };
    let connections = until(connections, |count| *count <= size as u64 + 3).await;
    println!("  direct connections to that broker: {connections}");
    (while_joining.max(while_reading), failovers)
}

/// These brokers have the memory to forward about a dozen of them.
#[tokio::test(flavor = "multi_thread")]
async fn a_small_crowd_gets_in_and_comes_back() {
    join_and_come_back(TestCluster::new().with_little_memory(), support::transport(), 24).await;
}

async fn a_thousand_get_in_and_come_back(transport: Transport) {
    let mut cluster = TestCluster::new();
    cluster.flags.remove("lanes");
    cluster.flags.insert("memory-budget", "512MiB".to_owned());
    let size = env::var("FELIX_SUBSCRIBERS").map_or(1000, |size| size.parse().unwrap());
    let (longest_wait, failovers) = join_and_come_back(cluster, transport, size).await;
    // These need a quiet machine.
    if env::var_os("LONG").is_some() {
        assert!(longest_wait < Duration::from_secs(2), "{longest_wait:?}");
        assert_eq!(failovers, 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "it needs a quiet machine; make figures PART=rates runs it"]
async fn a_thousand_over_udp() {
    a_thousand_get_in_and_come_back(Transport::Udp).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "it needs a quiet machine; make figures PART=rates runs it"]
async fn a_thousand_over_tcp() {
    a_thousand_get_in_and_come_back(Transport::Tcp).await;
}

/// A broker that is slow to answer makes these clients try TCP too.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "it needs a quiet machine; make figures PART=rates runs it"]
async fn a_thousand_with_the_default_transport() {
    a_thousand_get_in_and_come_back(Transport::Auto).await;
}
