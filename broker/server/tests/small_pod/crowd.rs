//! Thousands of clients in a pod: how many fit, what each takes, and what happens when all misbehave.

mod member;

use std::{
    net::SocketAddr,
    sync::mpsc,
    time::{Duration, Instant},
};

use felix_client::{Record, Transport};
use serde_json::json;
use tokio::runtime::{Builder, Runtime};

use crate::{pod::Pod, support::within};
use member::{FLOODED, GOOD, Kind, Member, Port, STORED};

const LIMIT: u64 = 1 << 30;
/// How long a crowd misbehaves. Stalled clients are closed after 20 s, so this includes the time after that.
const MISBEHAVING: Duration = Duration::from_secs(25);

/// Starts a pod of 1 GiB for one kind of client.
async fn start(kind: Kind) -> (Pod, Port) {
    let arguments: &[&str] = if kind == Kind::KafkaPlaintext {
        &["--kafka-plaintext"]
    } else {
        &[]
    };
    let (pod, kafka) = start_with(LIMIT, arguments).await;
    let port = Port::new(kind, &pod.broker, kafka);
    (pod, port)
}

/// Returns the pod and its address for Kafka's clients.
async fn start_with(limit: u64, arguments: &[&str]) -> (Pod, SocketAddr) {
    let arguments = [&["--lanes", "2", "--kafka-bind", "127.0.0.1:0"], arguments].concat();
    let mut pod = Pod::start_on(tempfile::tempdir().unwrap(), limit, &arguments).await;
    let kafka = loop {
        if let Some(address) = pod.broker.next_log_line().await["fields"]["kafka"].as_str() {
            break address.parse().unwrap();
        }
    };
    pod.broker.print_log("broker".into());
    for name in [FLOODED, GOOD, STORED] {
        pod.create_stream(name, json!({})).await;
    }
    (pod, kafka)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn as_many_idle_connections_fit_as_promised() {
    for kind in [Kind::KafkaTls, Kind::KafkaPlaintext, Kind::Tcp, Kind::Udp] {
        let (pod, port) = start(kind).await;
        let mut members = vec![port.connect().await.unwrap()];
        let before = (pod.resident_bytes(), pod.charged_bytes());
        while let Some(member) = port.connect().await {
            members.push(member);
        }
        let each = |now: u64, before| (now.saturating_sub(before) / members.len() as u64) >> 10;
        eprintln!(
            "{kind:?}: {} connections fit, and each takes {} KiB of the process and {} KiB of the control group",
            members.len(),
            each(pod.resident_bytes(), before.0),
            each(pod.charged_bytes(), before.1),
        );
        assert!(members.len() >= kind.promised());
        pod.check().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn subscribers_of_16_shards_take_no_more_than_they_are_charged_and_then_stop_reading() {
    const SUBSCRIBERS: u64 = 1500;
    const WIDE: &str = "wide";
    for class in ["memory", "durable"] {
        let (pod, port) = start(Kind::Udp).await;
        pod.create_stream(WIDE, json!({ "class": class, "shards": 16 }))
            .await;
        let before = pod.resident_bytes();
        let builder = pod.broker.client_builder().transport(Transport::Udp);
        let stalling = Thread::new();
        let subscribing = stalling.runtime().spawn(async move {
            let mut subscribers = Vec::new();
            for _ in 0..SUBSCRIBERS {
                let client = within(builder.clone().connect()).await.unwrap();
                let subscription = within(client.subscribe(WIDE).open()).await.unwrap();
                subscribers.push((client, subscription));
            }
            subscribers
        });
        let subscribers = subscribing.await.unwrap();
        pod.until_metric("felix_subscriptions", |open| open == 16 * SUBSCRIBERS)
            .await;
        let taken = (pod.resident_bytes() - before) / SUBSCRIBERS;
        let charged = pod.metric("felix_memory_used_bytes{share=\"connections\"}").await / SUBSCRIBERS;
        eprintln!("{class}: a subscriber of 16 shards takes {taken} bytes, and is charged {charged}");
        assert!(taken <= charged);
        let mut good = port.connect().await.unwrap();
        within(good.write_and_read(0)).await;

        // Small batches are copied for each subscription, so these block a write with bytes of its own in every one.
        let frozen = stalling.freeze();
        let client = pod.client(0).await;
        let publisher = within(client.publisher(WIDE).open()).await.unwrap();
        for key in 0..1000 {
            let record = Record::new(vec![0; 2 << 10]).key(key.to_string());
            publisher.send(record).await.unwrap().await.unwrap();
        }
        within(good.write_and_read(1)).await;
        pod.check_memory().await;
        drop((frozen, stalling, subscribers));
        pod.check().await;
    }
}

/// Felix's clients over TCP are the most expensive kind.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ten_thousand_of_any_kinds_fit_into_4_gib() {
    for kinds in [&[Kind::Tcp][..], &[Kind::Udp, Kind::Tcp, Kind::KafkaTls]] {
        let (pod, kafka) = start_with(4 * LIMIT, &["--many-connections"]).await;
        let ports = Vec::from_iter(kinds.iter().map(|kind| Port::new(*kind, &pod.broker, kafka)));
        let mut members = Vec::new();
        for port in ports.iter().cycle().take(10_000) {
            let Some(member) = port.connect().await else {
                panic!("{kinds:?}: only {} connections fit", members.len());
            };
            members.push(member);
        }
        within(members[0].write_and_read(0)).await;
        let connected = pod.metric("felix_connections").await + pod.metric("felix_kafka_connections").await;
        eprintln!("{kinds:?}: {connected} connections in 4 GiB");
        assert_eq!(connected, 10_000);
        pod.check().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kafka_clients_with_tls_flood_and_stop_reading() {
    half_flood_and_half_stop_reading(Kind::KafkaTls).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_over_tcp_flood_and_stop_reading() {
    half_flood_and_half_stop_reading(Kind::Tcp).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_over_udp_flood_and_stop_reading() {
    half_flood_and_half_stop_reading(Kind::Udp).await;
}

async fn half_flood_and_half_stop_reading(kind: Kind) {
    let (pod, port) = start(kind).await;
    store_records(&pod).await;
    let mut good = port.connect().await.unwrap();
    let half = kind.promised() / 2;
    let flooding = Thread::new();
    let stalling = Thread::new();
    let flooders = flooding.connect(&port, half).await;
    let mut stallers = stalling.connect(&port, kind.promised() - half - 1).await;
    for member in &mut stallers {
        member.ask_for_records().await;
    }
    let frozen = stalling.freeze();
    for member in flooders {
        flooding.runtime().spawn(member.flood());
    }

    let start = Instant::now();
    let mut times = Vec::new();
    let mut sockets = 0;
    while start.elapsed() < MISBEHAVING {
        let began = Instant::now();
        within(good.write_and_read(times.len() as u64)).await;
        times.push(began.elapsed());
        sockets = sockets.max(pod.socket_bytes());
    }
    times.sort_unstable();
    eprintln!(
        "{kind:?}: beside {} others, the good client wrote and read {} records, in {:.0?} at the median and {:.0?} at most; \
         the flood stored {} MiB, sockets held up to {} MiB, and {} stalled clients were closed for their buffers",
        kind.promised() - 1,
        times.len(),
        times[times.len() / 2],
        times[times.len() - 1],
        pod.metric("felix_publish_bytes_total").await >> 20,
        sockets >> 20,
        pod.metric("felix_connections_stalled_total").await,
    );
    pod.check_memory().await;
    drop((frozen, flooding, stalling, stallers));
    pod.check().await;
}

/// Stores more in [`STORED`] than the sockets of a consumer take.
async fn store_records(pod: &Pod) {
    let client = pod.client(0).await;
    let publisher = within(client.publisher(STORED).open()).await.unwrap();
    for _ in 0..128 {
        let ack = within(publisher.send(Record::new(vec![0; 16 << 10]))).await;
        within(ack.unwrap()).await.unwrap();
    }
    client.close().await;
    pod.until_metric("felix_memory_used_bytes{share=\"connections\"}", |bytes| {
        bytes == 0
    })
    .await;
}

/// A thread for one half of a crowd, so that the good client does not wait for it.
struct Thread(Option<Runtime>);

impl Thread {
    fn new() -> Self {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build();
        Self(Some(runtime.unwrap()))
    }

    fn runtime(&self) -> &Runtime {
        self.0.as_ref().unwrap()
    }

    async fn connect(&self, port: &Port, count: usize) -> Vec<Member> {
        let port = port.clone();
        let connecting = self.runtime().spawn(async move {
            let mut members = Vec::new();
            for _ in 0..count {
                members.push(port.connect().await.expect("the broker has room"));
            }
            members
        });
        connecting.await.unwrap()
    }

    /// Stops its clients until the result is dropped, so that they do not even read their sockets.
    fn freeze(&self) -> mpsc::Sender<()> {
        let (frozen, thawed) = mpsc::channel();
        self.runtime().spawn(async move { thawed.recv() });
        frozen
    }
}

impl Drop for Thread {
    fn drop(&mut self) {
        self.0.take().unwrap().shutdown_background();
    }
}
