//! A million keys of 100 bytes with ten million updates, ten times as many in ten shards, and a shard of 2 GB: the size of the log, the
//! broker's memory, the time of a late joiner, and the latency of publishers. `make figures PART=compaction` runs it.

use std::{
    fs,
    time::{Duration, Instant},
};

use felix_client::{Client, Delivery, Record};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{board::late_joiner, count, put};
use crate::support::{
    STREAM,
    logs::live_bytes,
    number_of,
    process::{self, Process},
};

const KEYS_PER_SHARD: u64 = 1_000_000;
const KEY_BYTES: usize = 8;
/// The full history that each shard keeps.
const HISTORY_BYTES: u64 = 16 << 20;
const THROTTLED: &str = "felix_compaction_throttled_total";

#[derive(Clone, Copy)]
struct Workload {
    shards: u64,
    value_bytes: usize,
    updates_per_key: u64,
    budget: u64,
}

const SMALL: Workload = Workload {
    shards: 1,
    value_bytes: 100,
    updates_per_key: 10,
    budget: 512 << 20,
};

/// The key of an update: first each in turn, and then any.
const fn key_of(number: u64, keys: u64) -> u64 {
    if number < keys {
        number
    } else {
        (number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 24) % keys
    }
}

/// The highest resident memory in bytes, and the processor time so far.
fn usage(broker: &Process) -> (u64, Duration) {
    let read = |file| fs::read_to_string(format!("/proc/{}/{file}", broker.id())).unwrap();
    let number = |text: &str, at| text.split_whitespace().nth(at).unwrap().parse::<u64>().unwrap();
    let status = read("status");
    let stat = read("stat");
    let peak = number(status.split_once("VmHWM:").unwrap().1, 0) << 10;
    (
        peak,
        Duration::from_millis(10 * (number(&stat, 13) + number(&stat, 14))),
    )
}

/// Does `work`, and also returns the most live bytes that the logs had meanwhile.
async fn with_peak<T>(broker: &Process, work: impl Future<Output = T>) -> (T, u64) {
    let mut peak = 0;
    let watch = async {
        loop {
            peak = peak.max(live_bytes(broker).await);
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    let outcome = tokio::select! {
        outcome = work => outcome,
        () = watch => panic!("the watch has ended"),
    };
    (outcome, peak)
}

async fn start(Workload { shards, budget, .. }: Workload, compaction: Value) -> (TempDir, Process) {
    let directory = tempfile::tempdir().unwrap();
    let any = ([127, 0, 0, 1], 0).into();
    let budget = format!("--memory-budget={budget}");
    let broker = process::start_with(directory.path(), [any; 3], &[&budget]).await;
    let retention = json!({"bytes": HISTORY_BYTES});
    let spec =
        json!({"class": "durable", "shards": shards, "retention": retention, "compaction": compaction});
    put(&broker, STREAM, spec).await;
    (directory, broker)
}

/// Publishes as fast as it can, or else one thousand records in each `pace`. Returns the latest update of each key.
async fn publish(client: &Client, workload: Workload, pace: Option<Duration>) -> Vec<u64> {
    let keys = workload.shards * KEYS_PER_SHARD;
    let publisher = client.publisher(STREAM).open().await.unwrap();
    let mut latest = vec![0; keys as usize];
    let mut value = vec![b'.'; workload.value_bytes];
    let mut ticks = pace.map(tokio::time::interval);
    for number in 0..keys * (1 + workload.updates_per_key) {
        if let Some(ticks) = ticks.as_mut().filter(|_| number % 1000 == 0) {
            ticks.tick().await;
        }
        let key = key_of(number, keys);
        latest[key as usize] = number;
        value[..8].copy_from_slice(&number.to_le_bytes());
        let key: [u8; KEY_BYTES] = key.to_le_bytes();
        drop(
            publisher
                .send(Record::new(&value[..]).key(&key[..]))
                .await
                .unwrap(),
        );
    }
    publisher.close().await.unwrap();
    latest
}

/// Returns the number of records that it has read.
async fn join(client: &Client, latest: &[u64]) -> u64 {
    let mut subscription = late_joiner(client).open().await.unwrap();
    let mut table = vec![u64::MAX; latest.len()];
    let mut records = 0;
    while let Some(delivery) = subscription.next().await.unwrap() {
        let Delivery::Record(record) = delivery else {
            panic!("a late joiner gets a gap")
        };
        table[number_of(&record.key.unwrap()) as usize] = number_of(&record.value);
        records += 1;
    }
    assert!(table == latest, "the table is wrong");
    records
}

async fn run(workload: Workload) {
    let Workload {
        shards,
        value_bytes,
        updates_per_key,
        budget,
    } = workload;
    let (_directory, broker) = start(workload, json!({})).await;
    let keys = shards * KEYS_PER_SHARD;
    let client = broker.client().await;
    let began = Instant::now();
    let (latest, peak) = with_peak(&broker, publish(&client, workload, None)).await;
    let published = began.elapsed();
    let live = keys * (KEY_BYTES + value_bytes) as u64;
    let has_settled = async || {
        let backlog = count(&broker, "felix_compaction_backlog_bytes").await;
        4 * backlog <= 3 * count(&broker, "felix_compaction_snapshot_bytes").await
            && live_bytes(&broker).await < 5 * live / 2
    };
    let settling = async {
        while !has_settled().await {
            assert!(
                began.elapsed() < 20 * published,
                "the logs keep {} bytes",
                live_bytes(&broker).await
            );
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    let peak = peak.max(with_peak(&broker, settling).await.1);
    let settled = began.elapsed();
    let (memory, processor) = usage(&broker);
    let joining = Instant::now();
    let records = join(&client, &latest).await;
    let share = |bytes: u64| bytes as f64 / live as f64;
    println!(
        "{keys} keys of {value_bytes} B in {shards} shards: published in {published:.1?}, compacted after {settled:.1?} in {} rounds; logs {:.2} times the live \
         data, {:.2} at most; {} of {} MiB of memory; {:.2?} of processor time for each update; a late joiner reads {:.2} records for each key in {:.2?}",
        count(&broker, "felix_compaction_rounds_total").await,
        share(live_bytes(&broker).await),
        share(peak),
        memory >> 20,
        budget >> 20,
        processor / (keys * (1 + updates_per_key)) as u32,
        records as f64 / keys as f64,
        joining.elapsed(),
    );
    assert!(peak < 4 * live + shards * HISTORY_BYTES);
    assert!(memory < budget && records < keys * 5 / 2);
    assert_eq!(count(&broker, "felix_compaction_failures_total").await, 0);
}

#[tokio::test]
#[ignore = "writes 3 GB"]
async fn in_one_shard() {
    run(SMALL).await;
}

#[tokio::test]
#[ignore = "writes 30 GB"]
async fn ten_times_in_ten_shards() {
    run(Workload { shards: 10, ..SMALL }).await;
}

#[tokio::test]
#[ignore = "writes 20 GB"]
async fn in_a_shard_of_2_gb() {
    run(Workload {
        value_bytes: 2000,
        updates_per_key: 3,
        ..SMALL
    })
    .await;
}

#[tokio::test]
#[ignore = "takes a minute"]
async fn with_a_table_for_a_sixth_of_the_keys() {
    run(Workload {
        budget: 128 << 20,
        updates_per_key: 3,
        ..SMALL
    })
    .await;
}

/// The times to the acks of single records, in rising order, beside 100,000 updates a second.
async fn ack_times(broker: &Process) -> Vec<Duration> {
    let bulk = broker.client().await;
    let client = broker.client().await;
    let workload = Workload {
        updates_per_key: 2,
        ..SMALL
    };
    let updates =
        tokio::spawn(async move { publish(&bulk, workload, Some(Duration::from_millis(10))).await });
    let publisher = client.publisher(STREAM).open().await.unwrap();
    let mut times = Vec::new();
    // Its period is no divisor of the other publisher's.
    let mut ticks = tokio::time::interval(Duration::from_millis(7));
    while !updates.is_finished() {
        let due = ticks.tick().await;
        publisher
            .send(Record::new("probe").key("probe"))
            .await
            .unwrap()
            .await
            .unwrap();
        times.push(due.elapsed());
    }
    updates.await.unwrap();
    times.sort_unstable();
    times
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes a minute"]
async fn a_publisher_that_is_slower_than_compaction_is_not_throttled() {
    for (name, compaction) in [("plain", Value::Null), ("compacted", json!({}))] {
        let (_directory, broker) = start(SMALL, compaction).await;
        let times = ack_times(&broker).await;
        let [p50, p99, max] = [50, 99, 100].map(|percent| times[(times.len() - 1) * percent / 100]);
        let rounds = count(&broker, "felix_compaction_rounds_total").await;
        println!(
            "acks of a {name} stream beside 100000 updates a second and {rounds} rounds: p50 {p50:.1?}, p99 {p99:.1?}, at most {max:.1?}"
        );
        assert_eq!(
            (rounds > 2, count(&broker, THROTTLED).await),
            (name == "compacted", 0)
        );
    }
}
