//! Compacted streams of a whole broker: late joiners, readers that lag, expired deletions, restarts and the size of the log.

pub(crate) mod board;
mod gets;
mod million_keys;
mod readers;

use std::{fs, path::Path, time::Duration};

use felix_client::{Position, Record, Start};
use felix_wire::GapReason;
use hyper::Method;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{
    groups::workers::{member_of, next_job, open},
    several_brokers::released_volumes::copy_stored_volume,
    support::{
        STREAM, logs, metric,
        process::{self, Process},
        within,
    },
};
use board::{Board, KEYS, Reading, Table, VALUE_BYTES, apply, late_joiner, spec};

async fn broker(compaction: Value) -> (TempDir, Process) {
    let directory = tempfile::tempdir().unwrap();
    let broker = process::start(directory.path(), None).await;
    put(&broker, STREAM, spec("durable", &compaction)).await;
    (directory, broker)
}

async fn put(broker: &Process, name: &str, spec: Value) {
    let path = format!("/api/v1/streams/{name}");
    let body = json!({"owner": "test", "spec": crate::support::memory_unless_named(spec)});
    let (status, response) = broker.api().call(Method::PUT, &path, Some(body)).await;
    assert!(status < 300, "{response}");
}

async fn count(broker: &Process, series: &str) -> u64 {
    metric(&broker.metrics_text().await, series).unwrap()
}

async fn until(mut holds: impl AsyncFnMut() -> bool) {
    within(async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
}

fn remove_state_files(volume: &Path) {
    for folder in fs::read_dir(volume.join("logs")).unwrap() {
        fs::remove_file(folder.unwrap().path().join("state")).ok();
    }
}

#[tokio::test]
async fn a_late_joiner_gets_every_key_from_a_small_log_also_after_kills() {
    let (directory, mut broker) = broker(json!({})).await;
    let mut board = Board::default();
    board.update(&broker.client().await, 20 * KEYS).await;
    // A log this small is rounded up by segments of 1 MiB.
    let most = 4 * KEYS * VALUE_BYTES as u64 + (2 << 20);
    until(async || logs::live_bytes(&broker).await < most).await;
    let client = broker.client().await;
    until(async || Reading::of(late_joiner(&client)).await.records < 3 * KEYS).await;
    for has_state_file in [true, false] {
        broker.kill().await;
        if !has_state_file {
            remove_state_files(directory.path());
        }
        broker = process::start(directory.path(), None).await;
        let client = broker.client().await;
        let reading = Reading::of(late_joiner(&client)).await;
        reading.assert_has(&board.table);
        assert!(reading.records < 3 * KEYS, "{} records", reading.records);

        let mut some = board.table.clone();
        some.retain(|key, _| key.starts_with(b"key-19"));
        Reading::of(late_joiner(&client).prefix("key-19"))
            .await
            .assert_has(&some);
    }
}

#[tokio::test]
async fn the_full_history_stays_for_readers_at_an_offset_but_late_joiners_skip_it() {
    let (_directory, broker) = broker(json!({})).await;
    let mut board = Board::default();
    put(&broker, STREAM, json!({"class": "durable", "compaction": {}})).await;
    let client = broker.client().await;
    board.update(&client, 10 * KEYS).await;
    // A name that has begun before the first snapshot is no late joiner any more, so each try takes a new one.
    let mut tries = 0;
    until(async || {
        tries += 1;
        let named = late_joiner(&client).name(&format!("board-{tries}"));
        Reading::of(named).await.records < 10 * KEYS
    })
    .await;
    let all = Reading::of(late_joiner(&client).start(Start::Offset(0))).await;
    all.assert_has(&board.table);
    assert_eq!(all.records, 10 * KEYS);
}

#[tokio::test]
async fn a_named_subscription_and_groups_that_lag_lose_no_key() {
    let (directory, broker) = broker(json!({})).await;
    let mut board = Board::default();
    let client = broker.client().await;
    board.update(&client, 100).await;
    let mut reading = Reading::default();
    let mut named = within(late_joiner(&client).name("board").open()).await.unwrap();
    reading.read(&mut named, u64::MAX).await;
    within(named.commit()).await.unwrap();
    let groups = || {
        [
            member_of(&client, "shared"),
            member_of(&client, "ordered").ordered(),
        ]
    };
    for group in groups() {
        within(open(group).await.close()).await.unwrap();
    }
    let before = board.table.clone();
    board.update_until_removal(&client, directory.path()).await;

    let mut named = within(late_joiner(&client).name("board").open()).await.unwrap();
    reading.read(&mut named, u64::MAX).await;
    reading.assert_has(&board.table);
    for group in groups() {
        let member = open(group).await;
        let mut table = before.clone();
        while table != board.table {
            let job = next_job(&member).await;
            apply(&mut table, job.record());
            job.ack();
        }
        within(member.close()).await.unwrap();
    }
}

#[tokio::test]
async fn expired_deletions_are_a_gap_only_for_a_reader_that_may_have_missed_them() {
    let (directory, broker) = broker(json!({"deletionRetentionSeconds": 1})).await;
    let client = broker.client().await;
    let mut board = Board::default();
    board.update(&client, KEYS).await;
    let mut early = within(late_joiner(&client).open()).await.unwrap();
    Reading::default().read(&mut early, u64::MAX).await;
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    let deletion = within(publisher.send(Record::deletion("key-1999")))
        .await
        .unwrap();
    within(deletion).await.unwrap();
    board.table.remove(&b"key-1999"[..]);
    while Reading::of(late_joiner(&client).key("key-1999")).await.records > 0 {
        board.update_until_removal(&client, directory.path()).await;
    }

    let gaps = Reading::of(client.subscribe(STREAM).resume(early.position()).until_end())
        .await
        .gaps;
    assert_eq!(
        Vec::from_iter(gaps.iter().map(|gap| gap.reason)),
        [GapReason::NotKept]
    );
    let skipped = count(&broker, r#"felix_subscribe_skipped_total{reason="not_kept"}"#).await;
    assert_eq!(skipped, 1);

    let mut reading = Reading::default();
    let mut late = within(late_joiner(&client).open()).await.unwrap();
    reading.read(&mut late, 10).await;
    let position: Position = late.position().to_string().parse().unwrap();
    let resumed = client.subscribe(STREAM).resume(position).until_end();
    reading
        .read(&mut within(resumed.open()).await.unwrap(), u64::MAX)
        .await;
    reading.assert_has(&board.table);
}

#[tokio::test]
async fn a_reader_that_falls_into_a_later_snapshot_ends_only_at_its_horizon() {
    let (directory, broker) = broker(json!({})).await;
    let mut board = Board::default();
    put(&broker, STREAM, json!({"class": "durable", "compaction": {}})).await;
    let client = broker.client().await;
    // This is more than the client's credit, so the broker has not sent all when the snapshot changes.
    board.update(&client, 30 * KEYS).await;
    let from_zero = late_joiner(&client).start(Start::Offset(0));
    let mut reading = Reading::default();
    let mut slow = within(from_zero.open()).await.unwrap();
    let rounds = count(&broker, "felix_compaction_rounds_total").await;
    board.update(&client, 4 * KEYS).await;
    until(async || {
        board.update(&client, 100).await;
        count(&broker, "felix_compaction_rounds_total").await > rounds + 1
    })
    .await;
    put(&broker, STREAM, spec("durable", &json!({}))).await;
    // The segment with that offset may still be open, or reach above the horizon.
    until(async || {
        board.update(&client, 100).await;
        logs::first_offset(directory.path()) > 30 * KEYS
    })
    .await;

    reading.read(&mut slow, u64::MAX).await;
    let position = slow.position();
    assert!(
        position.offsets().next() > Some(30 * KEYS + 100),
        "it has ended at {position}"
    );
    let rest = client.subscribe(STREAM).resume(position).until_end();
    reading
        .read(&mut within(rest.open()).await.unwrap(), u64::MAX)
        .await;
    reading.assert_has(&board.table);
}

/// Small records cost compaction the most, and prepared batches cost the publisher nothing.
#[tokio::test]
async fn publishers_that_outrun_compaction_wait_for_it() {
    const BATCH_KEYS: u32 = 20_000;
    let (_directory, broker) = broker(json!({})).await;
    let client = broker.client().await;
    let publisher = within(client.publisher(STREAM).batch_bytes(1 << 20).open())
        .await
        .unwrap();
    let batch_of = |number: u32| {
        let mut batch = publisher.batch();
        for key in 0..BATCH_KEYS {
            let key = (number % 4 * BATCH_KEYS + key).to_le_bytes();
            batch.push(&Record::new(&[0; 32][..]).key(&key[..])).unwrap();
        }
        batch
    };
    let mut peak = 0;
    for (number, batch) in Vec::from_iter((0..100).map(batch_of)).into_iter().enumerate() {
        if number == 4 {
            until(async || count(&broker, "felix_compaction_rounds_total").await > 0).await;
        }
        drop(within(publisher.send_batch(batch)).await.unwrap());
        peak = peak.max(logs::live_bytes(&broker).await);
    }
    within(publisher.close()).await.unwrap();
    // Of 80 MiB, 3 are live and 8 are the reserve. The rest is for retention, which may lag.
    assert!(peak < 40 << 20, "the log has taken {peak} bytes");
    assert!(count(&broker, "felix_compaction_throttled_total").await > 0);
}

#[tokio::test]
async fn an_idle_shard_writes_nothing() {
    let (_directory, broker) = broker(json!({})).await;
    put(&broker, "busy", spec("durable", &json!({}))).await;
    let client = broker.client().await;
    // The second batch makes a round due.
    for (stream, rounds) in [(STREAM, 1), ("busy", 2), ("busy", 3), ("busy", 4)] {
        let publisher = within(client.publisher(stream).batch_bytes(1 << 20).open())
            .await
            .unwrap();
        for _ in 0..2 {
            let mut batch = publisher.batch();
            for bytes in [600_000, 8] {
                batch.push(&Record::new(vec![0; bytes]).key("one")).unwrap();
            }
            within(within(publisher.send_batch(batch)).await.unwrap())
                .await
                .unwrap();
        }
        // The rounds of the other stream show that time passes.
        until(async || count(&broker, "felix_compaction_rounds_total").await >= rounds).await;
    }
    let path = format!("/api/v1/streams/{STREAM}/shards");
    let (_, shards) = broker.api().call(Method::GET, &path, None).await;
    assert_eq!(
        shards["shards"][0]["nextOffset"], 6,
        "four records, a part and its list"
    );
}

/// The sample has the keys 0 to 9, whose values are their last updates. Key 3 is deleted, and retention has removed the history.
#[tokio::test]
async fn the_first_format_of_snapshots_opens_from_its_state_file_and_from_its_batches() {
    for has_state_file in [true, false] {
        let directory = tempfile::tempdir().unwrap();
        let volume = directory.path().join("volume");
        let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/snapshot-1");
        copy_stored_volume(&sample, &volume);
        if !has_state_file {
            remove_state_files(&volume);
        }
        let broker = process::start(&volume, None).await;
        let keys = (0..10).filter(|key| *key != 3);
        let table = Table::from_iter(keys.map(|key| (key.to_string().into_bytes(), 100 + key)));
        Reading::of(late_joiner(&broker.client().await))
            .await
            .assert_has(&table);
    }
}
