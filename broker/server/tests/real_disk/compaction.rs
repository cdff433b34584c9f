//! A compacted stream loses no key on volumes that something else has filled. Deleting keys frees them, and so does the end of the trouble.

use std::{collections::BTreeMap, fs::File, slice, time::Duration};

use felix_client::{Client, Delivery, Publisher, Record, Start};
use futures::future::join_all;
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::{
    admin,
    bulk::{log_bytes, until_series},
    full::{FOREIGN, keep_full},
    image::Image,
    machines::Machines,
    support::{
        STREAM, metric, number_of, numbered,
        process::{self, Process},
        within,
    },
    test_cluster::until,
};

const VOLUME_BYTES: u64 = 64 << 20;
const KEYS: u64 = 60;
const VALUE_BYTES: usize = 100_000;
const LIVE_BYTES: u64 = KEYS * VALUE_BYTES as u64;

/// The number of each key's latest update.
type Table = BTreeMap<u64, u64>;

fn spec(class: &str) -> Value {
    json!({"class": class, "ringBytes": 1 << 20, "retention": {"bytes": 1 << 20}, "compaction": {}})
}

/// What the metrics of one broker say about the stream.
#[derive(Debug)]
struct Replica {
    log_bytes: u64,
    kept_bytes: u64,
    /// This field and the next two are 0 at a follower, and may be a moment old.
    backlog_bytes: u64,
    snapshot_bytes: u64,
    lag_records: u64,
}

impl Replica {
    async fn of(broker: &Process) -> Self {
        let text = broker.metrics_text().await;
        let value = |series: &str| metric(&text, series).unwrap();
        Self {
            log_bytes: value(&log_bytes(STREAM)),
            kept_bytes: value("felix_volume_kept_bytes"),
            backlog_bytes: value("felix_compaction_backlog_bytes"),
            snapshot_bytes: value("felix_compaction_snapshot_bytes"),
            // A broker without peers has no such series.
            lag_records: metric(&text, "felix_replication_lag_records").unwrap_or(0),
        }
    }

    /// Whether the log will neither grow nor shrink by itself. In so small a log no round is due, and a partial snapshot would not
    /// fit on a full volume. The space for the next snapshot is kept only once retention has run for the last one.
    const fn is_at_rest(&self) -> bool {
        self.log_bytes < 3 * LIVE_BYTES / 2 && self.kept_bytes > LIVE_BYTES && self.lag_records == 0
    }

    /// Whether the backlog may be too large for a log at rest, but is too small for a round.
    const fn needs_updates(&self) -> bool {
        self.backlog_bytes > LIVE_BYTES / 4 && self.backlog_bytes <= self.snapshot_bytes / 4 * 3
    }
}

/// The brokers of the stream, and what was published to it.
struct Scene<'a> {
    brokers: Vec<&'a Process>,
    disks: &'a [Image],
    client: Client,
    publisher: Publisher,
    table: Table,
    updates: u64,
}

impl<'a> Scene<'a> {
    async fn new(brokers: Vec<&'a Process>, disks: &'a [Image]) -> Self {
        let client = brokers[0].client().await;
        Self {
            publisher: within(client.publisher(STREAM).open()).await.unwrap(),
            brokers,
            disks,
            client,
            table: Table::new(),
            updates: 0,
        }
    }

    /// Updates the next key. While that waits, `make_space` is called again and again.
    async fn update(&mut self, make_space: impl Fn()) {
        let number = self.updates;
        let key = self.updates % KEYS;
        let record = Record::new(numbered(number, VALUE_BYTES)).key(numbered(key, 8));
        let mut receipt = within(self.publisher.send(record)).await.unwrap();
        within(async {
            loop {
                if let Ok(stored) = timeout(Duration::from_millis(300), &mut receipt).await {
                    return stored.unwrap();
                }
                make_space();
            }
        })
        .await;
        self.table.insert(key, number);
        self.updates += 1;
    }

    async fn update_all(&mut self) {
        for _ in 0..KEYS {
            self.update(|| {}).await;
        }
    }

    async fn until_each_broker(&self, series: &str, holds: impl Fn(&u64) -> bool) {
        for broker in &self.brokers {
            until_series(broker, series, &holds).await;
        }
    }

    async fn until_logs_are_below(&self, most: u64) {
        self.until_each_broker(&log_bytes(STREAM), |bytes| *bytes < most)
            .await;
    }

    /// Brings all brokers to rest at once, with further updates if that takes one more round.
    async fn come_to_rest(&mut self) {
        let poll = async || {
            let replicas = join_all(self.brokers.iter().copied().map(Replica::of)).await;
            if !replicas.iter().all(Replica::is_at_rest) && replicas.iter().any(Replica::needs_updates) {
                self.update(|| {}).await;
            }
            replicas
        };
        until(poll, |replicas| replicas.iter().all(Replica::is_at_rest)).await;
    }

    async fn check_table(&self) {
        let late_joiner = self.client.subscribe(STREAM).start(Start::Earliest).until_end();
        let mut subscription = within(late_joiner.open()).await.unwrap();
        let mut table = Table::new();
        while let Some(delivery) = within(subscription.next()).await.unwrap() {
            let Delivery::Record(record) = delivery else {
                panic!("a late joiner gets a gap")
            };
            let key = number_of(record.key.as_ref().unwrap());
            table.remove(&key);
            table.extend((!record.deletes).then(|| (key, number_of(&record.value))));
        }
        assert_eq!(table, self.table);
    }

    /// The foreign files leave the space for settling and less than the margin, and stay. The next snapshot fits only after the deletions.
    async fn delete_keys_on_full_volumes(&mut self) {
        self.update_all().await;
        self.update_all().await;
        // A running round would take the space that is meant for the deletions, and the retention after it would free the volume.
        self.come_to_rest().await;
        for (disk, broker) in self.disks.iter().zip(&self.brokers) {
            keep_full(disk, broker).await;
        }
        let volume = self.disks[0].bytes();
        shorten_foreign_files(self.disks, volume / 32 + volume / 40);
        self.until_each_broker("felix_volume_full", |is_full| *is_full == 1)
            .await;
        self.check_table().await;

        // A round between two deletions could free the volume with half of the keys left, and no further round would be due.
        let mut deletions = self.publisher.batch();
        for key in self.table.split_off(&1).into_keys() {
            deletions.push(&Record::deletion(numbered(key, 8))).unwrap();
        }
        let receipt = within(self.publisher.send_batch(deletions)).await;
        within(receipt.unwrap()).await.unwrap();
        self.until_logs_are_below(LIVE_BYTES / 2).await;
        self.update(|| {}).await;
        self.check_table().await;
    }

    /// A publisher takes all the space that it is offered.
    async fn give_space_back_in_steps(&mut self) {
        let disks = self.disks;
        for _ in 0..3 * KEYS {
            self.update(|| shorten_foreign_files(disks, 2 << 20)).await;
        }
        shorten_foreign_files(disks, u64::MAX);
        self.update_all().await;
        self.until_logs_are_below(3 * LIVE_BYTES).await;
        self.check_table().await;
    }

    async fn play(mut self) {
        self.delete_keys_on_full_volumes().await;
        self.give_space_back_in_steps().await;
    }
}

fn shorten_foreign_files(disks: &[Image], bytes: u64) {
    for disk in disks {
        let file = File::options()
            .write(true)
            .open(disk.top().join(FOREIGN))
            .unwrap();
        file.set_len(file.metadata().unwrap().len().saturating_sub(bytes))
            .unwrap();
        file.sync_all().unwrap();
    }
}

#[tokio::test]
async fn a_full_volume_of_a_durable_stream_loses_no_key_and_recovers() {
    let disk = Image::new(VOLUME_BYTES);
    let broker = process::start(&disk.data_dir(), None).await;
    admin::put(&broker, STREAM, spec("durable")).await;
    let scene = Scene::new(vec![&broker], slice::from_ref(&disk)).await;
    scene.play().await;
}

#[tokio::test]
async fn full_volumes_of_a_quorum_stream_lose_no_key_and_recover() {
    let machines = Machines::start(VOLUME_BYTES).await;
    let cluster = &machines.cluster;
    cluster.put_stream(0, STREAM, spec("quorum")).await;
    cluster.until_balanced(STREAM).await;
    let scene = Scene::new(vec![&cluster[0], &cluster[1], &cluster[2]], &machines.disks).await;
    scene.play().await;
}
