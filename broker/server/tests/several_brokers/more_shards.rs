//! Publishers and all kinds of readers follow a stream that grows under load. Each record arrives once, and each key in order.

mod readers;

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use felix_client::{Ack, Delivery, GroupEvent, Member, Publisher, Received, Record, Start, Subscription};
use hyper::Method;
use serde_json::{Value, json};
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinHandle, JoinSet};

use super::test_cluster::{TestCluster, until};
use crate::support::{STREAM, number_of, numbered, within};

/// Records are numbered, and a record's key is its number modulo this.
const KEYS: u64 = 100;

fn key(number: u64) -> String {
    (number % KEYS).to_string()
}

fn record(number: u64) -> Record<'static> {
    Record::new(numbered(number, 100)).key(key(number))
}

async fn cluster_with(spec: &Value) -> TestCluster {
    let cluster = TestCluster::new().with_three_brokers().await;
    cluster.put_stream(0, STREAM, spec.clone()).await;
    cluster.leaders(0, STREAM).await;
    cluster
}

/// Repeats the request while the former growth is incomplete.
async fn grow(cluster: &TestCluster, spec: &Value, shards: u32) {
    let mut body = json!({"owner": "test", "spec": spec});
    body["spec"]["shards"] = json!(shards);
    let path = format!("streams/{STREAM}?discardRecords=true");
    let put = async || cluster.change(0, Method::PUT, &path, Some(body.clone())).await;
    until(put, |(status, _)| *status < 300).await;
}

#[derive(Clone, Copy, Default)]
struct Acked {
    records: u64,
    highest_shard: u32,
    /// From the call of `send` to the ack.
    longest_wait: Duration,
}

/// Publishes without a pause, and fails unless every record is acknowledged.
struct Traffic {
    acked: watch::Receiver<Acked>,
    sending: JoinHandle<()>,
    waiting: JoinHandle<()>,
}

impl Traffic {
    fn start(publisher: Publisher, in_flight: usize) -> Self {
        let (sent, mut unacknowledged) = mpsc::channel::<(Instant, Ack)>(in_flight);
        let (progress, acked) = watch::channel(Acked::default());
        let sending = tokio::spawn(async move {
            for number in 0..u64::MAX {
                let permit = sent.reserve().await.unwrap();
                permit.send((Instant::now(), publisher.send(record(number)).await.unwrap()));
            }
        });
        let waiting = tokio::spawn(async move {
            while let Some((since, ack)) = unacknowledged.recv().await {
                let receipt = ack.await.unwrap();
                progress.send_modify(|acked| {
                    acked.records += 1;
                    acked.highest_shard = acked.highest_shard.max(receipt.shard);
                    acked.longest_wait = acked.longest_wait.max(since.elapsed());
                });
            }
        });
        Self {
            acked,
            sending,
            waiting,
        }
    }

    /// Waits until the last of so many shards has a record, and then for two more records of each key.
    async fn until_shards(&mut self, shards: u32) {
        let reached = self.acked.wait_for(|acked| acked.highest_shard + 1 == shards);
        let wanted = within(reached).await.unwrap().records + 2 * KEYS;
        within(self.acked.wait_for(|acked| acked.records >= wanted))
            .await
            .unwrap();
    }

    async fn stop(self) -> Acked {
        self.sending.abort();
        within(self.waiting).await.unwrap();
        *self.acked.borrow()
    }
}

/// The numbers that a reader has got, in their order.
#[derive(Clone, Default)]
struct Seen(Arc<Mutex<Vec<u64>>>);

impl Seen {
    fn add(&self, record: &Received) {
        self.0.lock().unwrap().push(number_of(&record.value));
    }

    fn numbers(&self) -> Vec<u64> {
        self.0.lock().unwrap().clone()
    }

    async fn read(self, mut subscription: Subscription) {
        while let Some(Delivery::Record(record)) = subscription.next().await.unwrap() {
            self.add(&record);
        }
    }

    async fn work(self, member: Member) {
        while let Some(GroupEvent::Job(job)) = member.next().await.unwrap() {
            tokio::task::yield_now().await;
            self.add(job.record());
            job.ack();
        }
    }

    /// Waits for these numbers. Each has to come once, and after the lower ones of its key.
    async fn expect(&self, reader: &str, expected: impl Iterator<Item = u64>) {
        let mut expected: Vec<_> = expected.collect();
        let missing = async || (reader, expected.len().saturating_sub(self.numbers().len()));
        until(missing, |(_, missing)| *missing == 0).await;
        let mut seen = self.numbers();
        seen.sort_by_key(|number| number % KEYS);
        expected.sort_by_key(|number| number % KEYS);
        assert!(seen == expected, "{reader} has repeated or reordered records");
    }
}

/// Grows twice. With `kills`, a broker is killed right after the second growth has begun.
async fn follow_two_growths(spec: Value, kills: bool) {
    let mut cluster = cluster_with(&spec).await;
    let client = cluster[1].client().await;
    let subscribe = || client.subscribe(STREAM).start(Start::Earliest);
    let [all, named, filtered, lagging, late, ordered] = std::array::from_fn(|_| Seen::default());
    let mut readers = JoinSet::new();
    readers.spawn(all.clone().read(subscribe().open().await.unwrap()));
    readers.spawn(
        named
            .clone()
            .read(subscribe().name("audit").open().await.unwrap()),
    );
    let by_key = subscribe().key(key(0)).key(key(1)).key(key(2));
    readers.spawn(filtered.clone().read(by_key.open().await.unwrap()));
    // With several keys at once, a failover may repeat the records after an unacknowledged one.
    let keys_at_once = if kills { 1 } else { 8 };
    let group = subscribe().group("ledger").ordered().keys_at_once(keys_at_once);
    let member = group
        .session_timeout(Duration::from_secs(120))
        .open()
        .await
        .unwrap();
    for _ in 0..8 {
        readers.spawn(ordered.clone().work(member.clone()));
    }
    let unread = subscribe().open().await.unwrap();

    let mut traffic = Traffic::start(client.publisher(STREAM).open().await.unwrap(), 50);
    traffic.until_shards(2).await;
    grow(&cluster, &spec, 4).await;
    traffic.until_shards(4).await;
    grow(&cluster, &spec, 12).await;
    if kills {
        cluster.kill(2).await;
        cluster.start(2).await;
    }
    traffic.until_shards(12).await;
    let numbers = 0..traffic.stop().await.records;

    readers.spawn(lagging.clone().read(unread));
    within(late.clone().read(subscribe().until_end().open().await.unwrap())).await;
    for (reader, seen) in [
        ("late", late),
        ("all", all),
        ("named", named),
        ("lagging", lagging),
        ("ordered", ordered),
    ] {
        seen.expect(reader, numbers.clone()).await;
    }
    filtered
        .expect("filtered", numbers.filter(|number| number % KEYS < 3))
        .await;
}

#[tokio::test]
async fn on_a_compressed_durable_stream() {
    follow_two_growths(
        json!({"class": "durable", "shards": 2, "compression": "lz4"}),
        false,
    )
    .await;
}

#[tokio::test]
async fn slow_test_on_a_quorum_stream_while_a_broker_is_killed() {
    follow_two_growths(json!({"class": "quorum", "shards": 2}), true).await;
}

#[tokio::test]
async fn a_crash_after_a_commit_in_added_shards_repeats_nothing_before_the_cut() {
    let spec = json!({"class": "durable", "shards": 1});
    let mut cluster = cluster_with(&spec).await;
    let parent = cluster.leaders(0, STREAM).await[0];
    let client = cluster[(parent + 1) % 3].client().await;
    let mut traffic = Traffic::start(client.publisher(STREAM).open().await.unwrap(), 50);
    traffic.until_shards(1).await;
    grow(&cluster, &spec, 3).await;
    traffic.until_shards(3).await;
    traffic.stop().await;

    let subscribe = || {
        client
            .subscribe(STREAM)
            .name("audit")
            .start(Start::Earliest)
            .until_end()
    };
    let mut first = subscribe().open().await.unwrap();
    while within(first.next()).await.unwrap().is_some() {}
    first.commit().await.unwrap();
    drop(first);
    cluster.kill(parent).await;
    cluster.start(parent).await;

    let repeated = Seen::default();
    within(repeated.clone().read(subscribe().open().await.unwrap())).await;
    assert!(repeated.numbers().iter().all(|number| *number >= 2 * KEYS));
}

#[tokio::test]
async fn waiting_senders_and_begun_batches_keep_their_order() {
    let spec = json!({"class": "durable", "shards": 1});
    let cluster = cluster_with(&spec).await;
    let client = cluster[0].client().await;
    let publisher = client.publisher(STREAM).buffer_bytes(2000).open().await.unwrap();
    let mut begun = publisher.batch();
    begun.push(&record(500)).unwrap();
    let mut parted = publisher.batch();
    (0..KEYS).for_each(|number| parted.push(&record(number)).unwrap());
    grow(&cluster, &spec, 2).await;
    // The second growth begins only when the first has fenced the publisher.
    grow(&cluster, &spec, 4).await;

    let mut senders = JoinSet::new();
    for number in 0..500 {
        let publisher = publisher.clone();
        senders.spawn(async move { drop(publisher.send(record(number)).await.unwrap()) });
    }
    within(senders.join_all()).await;
    drop(publisher.send_batch(begun).await.unwrap());
    drop(publisher.send_batch(parted).await.unwrap());
    let error = within(publisher.close()).await.unwrap_err().to_string();
    assert!(
        error.starts_with("100 of the records") && error.contains("ShardsGrown"),
        "{error}"
    );

    let stored = client.subscribe(STREAM).start(Start::Earliest).until_end();
    let seen = Seen::default();
    within(seen.clone().read(stored.open().await.unwrap())).await;
    seen.expect("the subscription", 0..=500).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "it needs a quiet machine; make figures PART=shards runs it"]
async fn longest_wait_for_an_ack() {
    const PHASE: Duration = Duration::from_secs(3);
    let spec = json!({"class": "quorum", "shards": 3});
    let cluster = cluster_with(&spec).await;
    cluster.stable_leaders(STREAM).await;
    let client = cluster[1].client().await;
    let mut traffic = Traffic::start(client.publisher(STREAM).open().await.unwrap(), 1000);
    tokio::time::sleep(PHASE).await;
    let before = *traffic.acked.borrow();
    grow(&cluster, &spec, 12).await;
    traffic.until_shards(12).await;
    tokio::time::sleep(PHASE).await;
    let longest = traffic.stop().await.longest_wait;
    eprintln!(
        "{} records a second; longest wait for an ack: {:.2?} before, {longest:.2?} with the growth from 3 to 12 shards",
        before.records / PHASE.as_secs(),
        before.longest_wait
    );
    assert!(longest <= Duration::from_secs(1));
}
