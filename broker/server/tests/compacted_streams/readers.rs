//! Readers that meet a damaged snapshot, start at a time, or come back before their first record or commit.

use std::{path::Path, time::SystemTime};

use felix_client::{Client, GroupBuilder, GroupEvent, Record, Start};
use felix_wire::{GapReason, Nanos};
use serde_json::json;

use super::{
    board::{KEYS, Reading, apply, late_joiner, spec},
    broker, count, put, until,
};
use crate::{
    groups::workers::{next_job, open},
    several_brokers::test_cluster::copy_volume,
    support::{
        STREAM, TIMEOUT, logs, numbered,
        process::{self, Process},
        within,
    },
};

const ROUNDS: &str = "felix_compaction_rounds_total";

async fn publish(client: &Client, records: impl IntoIterator<Item = Record<'static>>) {
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    for record in records {
        drop(within(publisher.send(record)).await.unwrap());
    }
    within(publisher.close()).await.unwrap();
}

fn value(key: String, bytes: usize) -> Record<'static> {
    Record::new(numbered(0, bytes)).key(key.into_bytes())
}

fn earliest_member(client: &Client, group: &str) -> GroupBuilder {
    let subscribe = client.subscribe(STREAM).start(Start::Earliest);
    subscribe.group(group).session_timeout(TIMEOUT)
}

/// Updates one key until another round has ended.
async fn compact(broker: &Process, client: &Client) {
    let rounds = count(broker, ROUNDS).await;
    publish(client, (0..12).map(|_| value("other".into(), 100_000))).await;
    until(async || count(broker, ROUNDS).await > rounds).await;
}

/// Deletes a key, and waits until the deletion has expired.
async fn delete_and_expire(broker: &Process, client: &Client, key: &'static str) {
    publish(client, [Record::deletion(key)]).await;
    while Reading::of(late_joiner(client).key(key)).await.records > 0 {
        compact(broker, client).await;
    }
}

/// Changes one byte in the last copy of `text` in the logs of a volume.
fn damage_last(volume: &Path, text: &[u8]) {
    let (path, at) = logs::find(volume, text).pop().unwrap();
    logs::damage(&path, at);
}

#[tokio::test]
async fn a_damaged_snapshot_is_replaced_at_once_and_costs_no_key() {
    let (directory, broker) = broker(json!({})).await;
    put(&broker, STREAM, json!({"class": "durable", "compaction": {}})).await;
    let client = broker.client().await;
    publish(&client, (0..KEYS).map(|key| value(format!("key-{key}"), 8))).await;
    compact(&broker, &client).await;
    let table = Reading::of(late_joiner(&client)).await.table;
    broker.terminate().await;
    damage_last(directory.path(), b"key-1000");

    let broker = process::start(directory.path(), None).await;
    let client = broker.client().await;
    Reading::of(late_joiner(&client)).await.assert_has(&table);
    until(async || count(&broker, ROUNDS).await > 0).await;
    put(&broker, STREAM, spec("durable", &json!({}))).await;
    while logs::first_offset(directory.path()) < KEYS {
        compact(&broker, &client).await;
    }
    Reading::of(late_joiner(&client)).await.assert_has(&table);
}

#[tokio::test]
async fn a_late_joiner_that_resumes_before_its_first_record_skips_the_full_history() {
    let (_directory, broker) = broker(json!({})).await;
    put(&broker, STREAM, json!({"class": "durable", "compaction": {}})).await;
    let client = broker.client().await;
    publish(&client, (0..KEYS).map(|_| value("one".into(), 8))).await;
    compact(&broker, &client).await;
    let position = within(late_joiner(&client).open()).await.unwrap().position();
    let resumed = late_joiner(&client).resume(position.to_string().parse().unwrap());
    assert!(Reading::of(resumed).await.records < 20);
}

#[tokio::test]
async fn a_start_by_time_gets_no_older_key_from_the_snapshot() {
    let (directory, broker) = broker(json!({})).await;
    let client = broker.client().await;
    publish(&client, (0..100).map(|key| value(format!("old-{key}"), 8))).await;
    let time = Nanos(SystemTime::UNIX_EPOCH.elapsed().unwrap().as_nanos() as u64);
    publish(&client, (0..100).map(|key| value(format!("new-{key}"), 8))).await;
    while logs::first_offset(directory.path()) < 200 {
        compact(&broker, &client).await;
    }
    let mut expected = Reading::of(late_joiner(&client)).await.table;
    expected.retain(|key, _| !key.starts_with(b"old"));
    let since = late_joiner(&client).start(Start::Time(time));
    Reading::of(since).await.assert_has(&expected);
}

#[tokio::test]
async fn only_names_and_groups_that_began_before_a_deletion_get_its_gap_also_after_a_kill() {
    let (directory, broker) = broker(json!({"deletionRetentionSeconds": 1})).await;
    let client = broker.client().await;
    publish(&client, ["ann", "bob"].map(|key| value(key.into(), 8))).await;
    compact(&broker, &client).await;
    // They get records, and neither commit nor acknowledge.
    let begin = async |name| {
        assert_eq!(Reading::of(late_joiner(&client).name(name)).await.gaps, []);
        within(open(earliest_member(&client, name)).await.close())
            .await
            .unwrap();
    };
    begin("early").await;
    delete_and_expire(&broker, &client, "ann").await;
    begin("late").await;
    broker.kill().await;

    let broker = process::start(directory.path(), None).await;
    let client = broker.client().await;
    publish(&client, [value("last".into(), 8)]).await;
    for (name, expected) in [("early", vec![GapReason::NotKept]), ("late", vec![])] {
        let named = Reading::of(late_joiner(&client).name(name)).await;
        let member = open(earliest_member(&client, name)).await;
        let mut mirror = Reading::default();
        while !mirror.table.contains_key(&b"last"[..]) {
            match within(member.next()).await.unwrap().unwrap() {
                GroupEvent::Gap(gap) => mirror.gaps.push(gap),
                GroupEvent::Job(job) => {
                    apply(&mut mirror.table, job.record());
                    job.ack();
                }
            }
        }
        for gaps in [named.gaps, mirror.gaps] {
            let mut reasons = Vec::from_iter(gaps.iter().map(|gap| gap.reason));
            reasons.dedup();
            assert_eq!(reasons, expected, "{name}");
        }
    }
}

/// The sample has the keys 0 to 99, which were stored one by one, and `other`. The deletion of key 3 has expired, and retention has
/// removed the history. The name and the group `mirror` have begun afterwards, and are still at offset 0.
#[tokio::test]
async fn stored_first_horizons_and_times_are_read() {
    let directory = tempfile::tempdir().unwrap();
    let volume = directory.path().join("volume");
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/first-horizon-1");
    copy_volume(&sample, &volume);
    let broker = process::start(&volume, None).await;
    let client = broker.client().await;
    let named = Reading::of(late_joiner(&client).name("mirror")).await;
    assert_eq!((named.records, named.gaps), (100, Vec::new()));
    let member = open(earliest_member(&client, "mirror")).await;
    let mut timestamps = Vec::new();
    for _ in 0..100 {
        let job = next_job(&member).await;
        timestamps.push(job.record().timestamp);
        job.ack();
    }
    // The publisher has waited for each ack, so a record's timestamp lies between two append times.
    for (skipped, &timestamp) in timestamps.iter().enumerate().take(14).skip(10) {
        let since = late_joiner(&client).start(Start::Time(timestamp));
        assert_eq!(Reading::of(since).await.records, 100 - skipped as u64);
    }
}

/// The sample has the keys 0 to 100, each with its number, in parts with the header `round`. The deletion of key 3 had a `deliver_at`,
/// and has expired. Retention has removed the history.
#[tokio::test]
async fn stored_linked_parts_are_read() {
    let directory = tempfile::tempdir().unwrap();
    let volume = directory.path().join("volume");
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/linked-parts-1");
    copy_volume(&sample, &volume);
    let broker = process::start(&volume, None).await;
    let reading = Reading::of(late_joiner(&broker.client().await)).await;
    assert_eq!(reading.gaps, Vec::new());
    let mut values = Vec::from_iter(reading.table.into_values());
    values.sort_unstable();
    assert_eq!(values, Vec::from_iter((0..=100).filter(|key| *key != 3)));
}

/// The sample has the keys 0 to 100, each with its number, in a partial snapshot whose part has the header `ahead`. The keys 50 to 99 got
/// 1000 more before its end, most of them after its horizon. Retention has removed their first values.
#[tokio::test]
async fn a_stored_partial_snapshot_is_read() {
    let directory = tempfile::tempdir().unwrap();
    let volume = directory.path().join("volume");
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/partial-snapshot-1");
    copy_volume(&sample, &volume);
    let broker = process::start(&volume, None).await;
    let reading = Reading::of(late_joiner(&broker.client().await)).await;
    assert_eq!((reading.records, reading.gaps), (101, Vec::new()));
    let mut values = Vec::from_iter(reading.table.into_values());
    values.sort_unstable();
    assert_eq!(values, Vec::from_iter((0..50).chain([100]).chain(1050..1100)));
}

#[tokio::test]
async fn the_last_records_are_those_of_a_late_joiner_also_after_a_resume() {
    let (_directory, broker) = broker(json!({"deletionRetentionSeconds": 1})).await;
    let client = broker.client().await;
    publish(&client, (0..100).map(|key| value(format!("key-{key}"), 8))).await;
    delete_and_expire(&broker, &client, "key-98").await;
    let last = || late_joiner(&client).prefix("key-").start(Start::Last(3));
    let position = within(last().open()).await.unwrap().position();
    for builder in [last(), last().resume(position)] {
        let reading = Reading::of(builder).await;
        assert_eq!(
            Vec::from_iter(reading.table.keys()),
            [b"key-96", b"key-97", b"key-99"]
        );
        assert_eq!(reading.gaps, []);
    }
}
