//! Publishers race with the same ids while brokers are killed at random, shards move, streams grow and retention removes records.
//! Each id is stored once, and every receipt names that record.
//!
//! `FELIX_FAULTS` sets the number of faults.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    env,
    sync::{Arc, Mutex},
    time::Duration,
};

use felix_client::{Client, Delivery, ErrorKind, ID_HEADER, IdReceipt, Record, Start};
use hyper::Method;
use serde_json::{Value, json};
use tokio::{sync::watch, task::JoinSet};

use super::{
    durable_moves::drain,
    records::publisher,
    test_cluster::{TestCluster, until},
};
use crate::{records_with_ids::publish_id, support::within};

const STREAMS: [&str; 2] = ["durable", "quorum"];
const WINDOW: u64 = 8000;
/// Each racer has so many records in flight.
const ROUND: u64 = 12;
/// Large enough that retention soon removes records.
static VALUE: [u8; 50_000] = [0; _];

/// What racers and the reader have learned about one stream.
#[derive(Default)]
struct History {
    /// The shard and offset of each id.
    places: BTreeMap<u64, (u32, u64)>,
    ids: BTreeMap<(u32, u64), u64>,
    /// The offsets that a reader has got, and those of the receipts that did not say `duplicate`.
    read: Vec<(u32, u64)>,
    first_receipts: Vec<(u32, u64)>,
    gaps: Vec<(u32, std::ops::Range<u64>)>,
    duplicates: u64,
    failures: u64,
}

impl History {
    fn learn(&mut self, id: u64, place: (u32, u64)) {
        match self.places.entry(id) {
            Entry::Occupied(known) => assert_eq!(*known.get(), place, "the id {id} is stored twice"),
            Entry::Vacant(new) => {
                new.insert(place);
                assert_eq!(self.ids.insert(place, id), None, "{place:?} has two ids");
            }
        }
    }

    fn take(&mut self, id: u64, receipt: IdReceipt) {
        let place = (receipt.shard, receipt.offset);
        self.learn(id, place);
        if receipt.duplicate {
            self.duplicates += 1;
        } else {
            assert!(
                !self.first_receipts.contains(&place),
                "two receipts of {id} are the first"
            );
            self.first_receipts.push(place);
        }
    }

    /// The places in receipts for which the reader has neither a record nor a gap.
    fn unread(&self) -> usize {
        let in_gap = |(shard, offset): &(u32, u64)| {
            self.gaps
                .iter()
                .any(|gap| gap.0 == *shard && gap.1.contains(offset))
        };
        self.ids
            .keys()
            .filter(|place| !self.read.contains(place) && !in_gap(place))
            .count()
    }
}

/// Publishes all ids below the target, as an outbox relay does: it repeats what has failed, and now and then it starts again with a
/// new publisher and an earlier id. Each value of `done` is how far it has come.
async fn race(
    client: Client,
    stream: &str,
    history: &Mutex<History>,
    mut target: watch::Receiver<u64>,
    done: watch::Sender<u64>,
) {
    let mut own = publisher(&client, stream).await;
    let mut next = 0;
    while target.wait_for(|target| *target > next).await.is_ok() {
        let mut acks = Vec::new();
        let mut has_failed = false;
        for id in next..next + ROUND {
            acks.push((
                id,
                own.send_with_id(id.to_string(), Record::new(&VALUE))
                    .await
                    .unwrap(),
            ));
        }
        for (id, ack) in acks {
            match ack.await {
                Ok(receipt) => history.lock().unwrap().take(id, receipt),
                Err(error) => {
                    assert_ne!(error.kind(), ErrorKind::DoNotRetry, "{error}");
                    history.lock().unwrap().failures += 1;
                    has_failed = true;
                }
            }
        }
        next += if has_failed { 0 } else { ROUND };
        done.send_replace(next);
        if rand::random_ratio(1, 8)
            && let Ok(new) = client.publisher(stream).open().await
        {
            own = new;
            next = next.saturating_sub(2 * ROUND);
        }
    }
}

async fn read(client: Client, stream: &str, history: &Mutex<History>) {
    let mut all = client
        .subscribe(stream)
        .start(Start::Earliest)
        .open()
        .await
        .unwrap();
    loop {
        match all.next().await.unwrap().unwrap() {
            Delivery::Record(record) => {
                let id = str::from_utf8(record.headers.get(ID_HEADER).unwrap()).unwrap();
                let mut history = history.lock().unwrap();
                let place = (record.shard, record.offset);
                history.learn(id.parse().unwrap(), place);
                history.read.push(place);
            }
            Delivery::Gap(gap) => {
                assert_eq!(gap.reason, felix_client::GapReason::NotKept);
                history
                    .lock()
                    .unwrap()
                    .gaps
                    .push((gap.shard, gap.from..gap.to.unwrap()));
            }
        }
    }
}

fn spec(class: &str, shards: u32) -> Value {
    json!({"class": class, "shards": shards, "deduplicationWindow": WINDOW, "retention": {"bytes": 1 << 20}})
}

struct Race {
    histories: [Arc<Mutex<History>>; 2],
    target: watch::Sender<u64>,
    done: Vec<watch::Receiver<u64>>,
    tasks: JoinSet<()>,
}

impl Race {
    async fn start(cluster: &TestCluster, shards: u32) -> Self {
        let mut race = Self {
            histories: Default::default(),
            target: watch::Sender::new(0),
            done: Vec::new(),
            tasks: JoinSet::new(),
        };
        for (stream, history) in STREAMS.into_iter().zip(&race.histories) {
            cluster.put_stream(0, stream, spec(stream, shards)).await;
            for broker in 0..3 {
                let client = within(
                    cluster[broker]
                        .client_builder()
                        .ready_timeout(Duration::from_secs(60))
                        .connect(),
                )
                .await
                .unwrap();
                if broker == 0 {
                    let client = client.clone();
                    let history = history.clone();
                    race.tasks
                        .spawn(async move { read(client, stream, &history).await });
                }
                let history = history.clone();
                let target = race.target.subscribe();
                let (done, watched) = watch::channel(0);
                race.tasks
                    .spawn(async move { self::race(client, stream, &history, target, done).await });
                race.done.push(watched);
            }
        }
        race
    }

    /// Lets the racers go on, and returns when they are under way.
    async fn release(&mut self, ids: u64) {
        let before = *self.target.borrow();
        self.target.send_replace(before + ids);
        let racer = rand::random_range(0..self.done.len());
        within(self.done[racer].wait_for(|done| *done > before))
            .await
            .unwrap();
    }

    async fn until_done(&mut self) {
        let target = *self.target.borrow();
        for done in &mut self.done {
            within(done.wait_for(|done| *done >= target)).await.unwrap();
        }
    }
}

async fn first_offsets(cluster: &TestCluster, stream: &str) -> Vec<u64> {
    let view = cluster.get(0, &format!("streams/{stream}/shards")).await;
    let shards = view["shards"].as_array().into_iter().flatten();
    shards.filter_map(|shard| shard["firstOffset"].as_u64()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn racing_publishers_store_each_id_once_under_kills_moves_and_retention() {
    let faults = env::var("FELIX_FAULTS").map_or(2, |faults| faults.parse::<u64>().unwrap());
    // The first brokers are reached through forwarding, until they are started again.
    let mut cluster = TestCluster::new()
        .without_direct_routes()
        .with_three_brokers()
        .await;
    cluster
        .flags
        .insert("advertised-tls-name", "localhost".to_owned());
    let mut race = Race::start(&cluster, 4).await;
    // The fourth broker gets shards, and gives them back whenever it is drained.
    cluster.start(3).await;
    for fault in 0..faults {
        race.release(8 * ROUND).await;
        let victim = rand::random_range(0..3);
        eprintln!("b{victim} is killed");
        cluster.kill(victim).await;
        cluster.start(victim).await;
        race.until_done().await;
        race.release(2 * ROUND).await;
        let is_drained = fault % 2 == 1;
        drain(&cluster, 3, if is_drained { Method::PUT } else { Method::DELETE }).await;
        until(
            async || cluster.leaders(3, "durable").await,
            |leaders| leaders.contains(&3) != is_drained,
        )
        .await;
        race.until_done().await;
    }
    let ids = *race.target.borrow();
    assert!(ids < 3 * WINDOW, "raise the window for so many faults");
    for (stream, history) in STREAMS.into_iter().zip(&race.histories) {
        until(async || history.lock().unwrap().unread(), |unread| *unread == 0).await;
        let is_removed = |firsts: &Vec<u64>| firsts.iter().any(|first| *first >= ROUND);
        until(async || first_offsets(&cluster, stream).await, is_removed).await;
        let late = publisher(&cluster[0].client().await, stream).await;
        for id in 0..ROUND {
            let receipt = publish_id(&late, &id.to_string()).await.unwrap();
            assert!(receipt.duplicate);
            history.lock().unwrap().take(id, receipt);
        }
        let History {
            places,
            read,
            duplicates,
            failures,
            ..
        } = &*history.lock().unwrap();
        assert_eq!(places.len() as u64, ids);
        println!(
            "{stream}: {ids} ids in {faults} kills and moves, {} read, {duplicates} duplicates, {failures} repeated",
            read.len()
        );
    }
    assert!(
        race.tasks.try_join_next().is_none(),
        "a racer or a reader has failed"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_test_racing_publishers_store_each_id_once_through_two_growths_and_kills() {
    let mut cluster = TestCluster::new().with_three_brokers().await;
    let mut race = Race::start(&cluster, 1).await;
    for shards in [2, 6] {
        race.release(8 * ROUND).await;
        for stream in STREAMS {
            let path = format!("streams/{stream}");
            let body = json!({"owner": "test", "spec": spec(stream, shards)});
            let grow = async || cluster.change(0, Method::PUT, &path, Some(body.clone())).await.1;
            until(grow, |response| response["code"].is_null()).await;
        }
        let victim = rand::random_range(0..3);
        cluster.kill(victim).await;
        cluster.start(victim).await;
        race.until_done().await;
    }
    for broker in 0..3 {
        cluster.kill(broker).await;
        cluster.start(broker).await;
    }
    let ids = *race.target.borrow();
    for (stream, history) in STREAMS.into_iter().zip(&race.histories) {
        let late = publisher(&cluster[0].client().await, stream).await;
        for id in 0..ids {
            let receipt = publish_id(&late, &id.to_string()).await.unwrap();
            assert!(receipt.duplicate);
            history.lock().unwrap().take(id, receipt);
        }
        until(async || history.lock().unwrap().unread(), |unread| *unread == 0).await;
    }
    assert!(
        race.tasks.try_join_next().is_none(),
        "a racer or a reader has failed"
    );
}
