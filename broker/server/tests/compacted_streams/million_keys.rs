//! A million keys of 100 bytes with ten million updates, and ten times as many in ten shards: the size of the log, the broker's
//! memory, and the time of a late joiner. `dev/test-long` runs it with release programs.

use std::{
    fs,
    path::Path,
    time::{Duration, Instant},
};

use felix_client::{Client, Delivery, Record};
use serde_json::json;

use super::{
    board::{late_joiner, segments},
    count, put,
};
use crate::support::{
    STREAM, number_of,
    process::{self, Process},
};

const KEYS_PER_SHARD: u64 = 1_000_000;
const UPDATES_PER_KEY: u64 = 10;
const KEY_BYTES: usize = 8;
const VALUE_BYTES: usize = 100;
const BUDGET: u64 = 512 << 20;

/// The key of an update: first each in turn, and then any.
const fn key_of(number: u64, keys: u64) -> u64 {
    if number < keys {
        number
    } else {
        (number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 24) % keys
    }
}

fn log_bytes(volume: &Path) -> u64 {
    segments(volume).iter().map(|(_, bytes)| bytes).sum()
}

/// The highest resident memory in bytes, and the processor time so far.
fn usage(broker: &Process) -> (u64, Duration) {
    let read = |file| fs::read_to_string(format!("/proc/{}/{file}", broker.id())).unwrap();
    let number = |text: &str, at| text.split_whitespace().nth(at).unwrap().parse::<u64>().unwrap();
    let (status, stat) = (read("status"), read("stat"));
    let peak = number(status.split_once("VmHWM:").unwrap().1, 0) << 10;
    (
        peak,
        Duration::from_millis(10 * (number(&stat, 13) + number(&stat, 14))),
    )
}

/// Returns the latest update of each key, and the largest size of the logs.
async fn publish(client: &Client, keys: u64, volume: &Path) -> (Vec<u64>, u64) {
    let publisher = client.publisher(STREAM).open().await.unwrap();
    let (mut latest, mut value, mut peak) = (vec![0; keys as usize], [b'.'; VALUE_BYTES], 0);
    for number in 0..keys * (1 + UPDATES_PER_KEY) {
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
        if number % (keys / 20) == 0 {
            peak = peak.max(log_bytes(volume));
        }
    }
    publisher.close().await.unwrap();
    (latest, peak)
}

/// Returns the number of records that it has read.
async fn join(client: &Client, latest: &[u64]) -> u64 {
    let (mut subscription, mut table) = (
        late_joiner(client).open().await.unwrap(),
        vec![u64::MAX; latest.len()],
    );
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

async fn run(shards: u64) {
    let (directory, any) = (tempfile::tempdir().unwrap(), ([127, 0, 0, 1], 0).into());
    let (volume, keys) = (directory.path(), shards * KEYS_PER_SHARD);
    let broker = process::start_with(volume, [any; 3], &[&format!("--memory-budget={BUDGET}")]).await;
    let spec =
        json!({"class": "durable", "shards": shards, "retention": {"bytes": 16 << 20}, "compaction": {}});
    put(&broker, STREAM, spec).await;
    let (client, began) = (broker.client().await, Instant::now());
    let (latest, peak) = publish(&client, keys, volume).await;
    let (published, live) = (began.elapsed(), keys * (KEY_BYTES + VALUE_BYTES) as u64);
    let has_settled = async || {
        let backlog = count(&broker, "felix_compaction_backlog_bytes").await;
        backlog <= count(&broker, "felix_compaction_snapshot_bytes").await && log_bytes(volume) < 4 * live
    };
    while !has_settled().await {
        assert!(
            began.elapsed() < 20 * published,
            "the logs keep {} bytes",
            log_bytes(volume)
        );
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let (settled, (memory, processor)) = (began.elapsed(), usage(&broker));
    let joining = Instant::now();
    let records = join(&client, &latest).await;
    let share = |bytes: u64| bytes as f64 / live as f64;
    println!(
        "{keys} keys in {shards} shards: published in {published:.1?}, compacted after {settled:.1?} in {} rounds; logs {:.2} times the live \
         data, {:.2} at most; {} MiB of memory; {:.2?} of processor time for each update; a late joiner reads {:.2} records for each key in {:.2?}",
        count(&broker, "felix_compaction_rounds_total").await,
        share(log_bytes(volume)),
        share(peak),
        memory >> 20,
        processor / (keys * (1 + UPDATES_PER_KEY)) as u32,
        records as f64 / keys as f64,
        joining.elapsed(),
    );
    assert!(memory < BUDGET && records < keys * 5 / 2);
    assert_eq!(count(&broker, "felix_compaction_failures_total").await, 0);
}

#[tokio::test]
#[ignore = "writes 3 GB"]
async fn in_one_shard() {
    run(1).await;
}

#[tokio::test]
#[ignore = "writes 30 GB"]
async fn ten_times_in_ten_shards() {
    run(10).await;
}
