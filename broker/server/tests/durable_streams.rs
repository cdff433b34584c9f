//! Durable streams of a whole broker on a real disk: restarts, reading the past, retention, damage and deletion.

mod files;
mod shared_files;

use std::{
    fs,
    ops::Range,
    path::{Path, PathBuf},
    time::{SystemTime, UNIX_EPOCH},
};

use crate::support::{
    STREAM, metric, next, next_number, numbered,
    process::{self, Process},
    publish, within,
};
use felix_client::{Client, Delivery, Record, Start, SubscribeError, Subscription};
use felix_wire::{ErrorCode, GapReason, Nanos, Reached, SlowPolicy};
use hyper::Method;
use serde_json::{Value, json};
use tempfile::TempDir;

/// A broker with a durable stream whose ring holds next to nothing.
async fn broker() -> (TempDir, Process) {
    let directory = tempfile::tempdir().unwrap();
    let broker = process::start(directory.path(), None).await;
    put(&broker, STREAM, json!({})).await;
    (directory, broker)
}

async fn put(broker: &Process, name: &str, retention: Value) {
    let spec = json!({"class": "durable", "ringBytes": 65536, "retention": retention});
    let body = Some(json!({"owner": "test", "spec": crate::support::memory_unless_named(spec)}));
    let (status, response) = broker
        .api()
        .call(Method::PUT, &format!("/api/v1/streams/{name}"), body)
        .await;
    assert!(status < 300, "{response}");
}

async fn get(broker: &Process, path: &str) -> Value {
    broker
        .api()
        .call(Method::GET, &format!("/api/v1/streams/{path}"), None)
        .await
        .1
}

async fn shard_when(broker: &Process, name: &str, wanted: impl Fn(&Value) -> bool) -> Value {
    within(async {
        loop {
            let shard = get(broker, &format!("{name}/shards")).await["shards"][0].take();
            if wanted(&shard) {
                return shard;
            }
        }
    })
    .await
}

async fn folder(directory: &TempDir, broker: &Process, name: &str) -> PathBuf {
    let incarnation = get(broker, name).await["stream"]["incarnation"].take();
    directory
        .path()
        .join(format!("logs/{}-0", incarnation.as_str().unwrap()))
}

async fn subscribe(client: &Client, start: Start) -> Subscription {
    within(client.subscribe(STREAM).start(start).open())
        .await
        .unwrap()
}

async fn expect(subscription: &mut Subscription, numbers: Range<u64>) {
    for number in numbers {
        assert_eq!(next_number(subscription).await, number);
    }
}

async fn expect_gap(subscription: &mut Subscription, offsets: Range<u64>, reason: GapReason) {
    let Delivery::Gap(gap) = next(subscription).await else {
        panic!("a record comes in place of the gap")
    };
    assert_eq!(
        (gap.from, gap.to, gap.reason),
        (offsets.start, Some(offsets.end), reason)
    );
}

async fn check(directory: &Path) -> (i32, String) {
    let output = within(process::command(&["check".as_ref(), directory.as_ref()]).output())
        .await
        .unwrap();
    (
        output.status.code().unwrap(),
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
    )
}

async fn until(happened: impl Fn() -> bool) {
    within(async {
        while !happened() {
            tokio::task::yield_now().await;
        }
    })
    .await;
}

#[tokio::test]
async fn what_was_acknowledged_is_read_back_after_a_kill_and_joins_the_live_records() {
    let (directory, broker) = broker().await;
    publish(&broker.client().await, 0..3000, 1000).await;
    broker.kill().await;
    let broker = process::start(directory.path(), None).await;
    let client = broker.client().await;
    let mut subscription = subscribe(&client, Start::Earliest).await;
    tokio::join!(
        publish(&client, 3000..6000, 1000),
        expect(&mut subscription, 0..6000)
    );
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    let ack = within(publisher.send(Record::new(numbered(6000, 8))))
        .await
        .unwrap();
    assert_eq!(within(ack).await.unwrap().reached, Reached::Synced);
    expect(&mut subscription, 6000..6001).await;
}

#[tokio::test]
async fn the_past_is_found_by_offset_and_by_time() {
    let (_directory, broker) = broker().await;
    let client = broker.client().await;
    publish(&client, 0..2500, 1000).await;
    let between = Nanos(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_nanos() as u64);
    publish(&client, 2500..4000, 1000).await;
    for (start, first) in [
        (Start::Offset(1234), 1234),
        (Start::Time(between), 2500),
        (Start::Time(Nanos(0)), 0),
    ] {
        expect(&mut subscribe(&client, start).await, first..4000).await;
    }
}

#[tokio::test]
async fn a_slow_subscriber_loses_nothing_and_may_not_ask_for_a_policy() {
    let (_directory, broker) = broker().await;
    let client = broker.client().await;
    let mut unread = subscribe(&client, Start::Latest).await;
    publish(&client, 0..2000, 10_000).await;
    expect(&mut unread, 0..2000).await;
    assert!(metric(&broker.metrics_text().await, "felix_log_read_bytes_total") > Some(0));
    let refused = within(client.subscribe(STREAM).policy(SlowPolicy::DropOld).open())
        .await
        .unwrap_err();
    assert!(
        matches!(
            refused,
            SubscribeError::Refused {
                code: ErrorCode::PolicyNotAllowed,
                ..
            }
        ),
        "{refused}"
    );
}

#[tokio::test]
async fn a_shorter_retention_removes_old_records_and_readers_get_one_gap() {
    let (_directory, broker) = broker().await;
    let client = broker.client().await;
    publish(&client, 0..4500, 1000).await;
    put(&broker, STREAM, json!({"bytes": 1 << 20})).await;
    let shard = shard_when(&broker, STREAM, |shard| shard["bytes"].as_u64() < Some(2 << 20)).await;
    assert!(
        shard["bytes"].as_u64() >= Some(1 << 20) && shard["oldestRecord"].is_string(),
        "{shard}"
    );
    let first = shard["firstOffset"].as_u64().unwrap();
    let mut overtaken = subscribe(&client, Start::Offset(7)).await;
    expect_gap(&mut overtaken, 7..first, GapReason::NotKept).await;
    expect(&mut overtaken, first..4500).await;
    expect(&mut subscribe(&client, Start::Earliest).await, first..4500).await;
    let skipped = metric(
        &broker.metrics_text().await,
        "felix_subscribe_skipped_total{reason=\"not_kept\"}",
    );
    assert_eq!(skipped, Some(first - 7));
}

#[tokio::test]
async fn damage_is_named_by_the_check_and_reported_to_readers_also_in_the_last_batch() {
    let (directory, broker) = broker().await;
    let client = broker.client().await;
    for number in 0..5 {
        publish(&client, number..number + 1, 1000).await;
    }
    let segment = folder(&directory, &broker, STREAM)
        .await
        .join("00000000000000000000.log");
    assert!(matches!(check(directory.path()).await, (2, printed) if printed.contains("stop it first")));
    assert!(broker.terminate().await.success());
    assert_eq!(check(directory.path()).await.0, 0);
    let mut bytes = fs::read(&segment).unwrap();
    let batch = bytes.len() / 5;
    // The length in the frame of one batch, and a value in another.
    bytes[batch + 5] ^= 1;
    bytes[5 * batch - 1] ^= 1;
    fs::write(&segment, bytes).unwrap();
    let (code, printed) = check(directory.path()).await;
    assert!(
        code == 1
            && printed.contains("offsets 1 to 1 are lost")
            && printed.contains("offsets 4 to 4 are lost"),
        "{printed}"
    );

    let broker = process::start(directory.path(), None).await;
    let client = broker.client().await;
    publish(&client, 5..6, 1000).await;
    let mut subscription = subscribe(&client, Start::Earliest).await;
    expect(&mut subscription, 0..1).await;
    expect_gap(&mut subscription, 1..2, GapReason::Damaged).await;
    expect(&mut subscription, 2..4).await;
    expect_gap(&mut subscription, 4..5, GapReason::Damaged).await;
    expect(&mut subscription, 5..6).await;
    let damaged = json!([{"from": 1, "to": 2}, {"from": 4, "to": 5}]);
    assert_eq!(shard_when(&broker, STREAM, |_| true).await["damaged"], damaged);
    assert_eq!(
        get(&broker, STREAM).await["stream"]["storage"]["damagedShards"],
        json!([0])
    );
}

#[tokio::test]
async fn a_lost_folder_stops_its_shard_alone_and_is_not_taken_for_an_empty_log() {
    let (directory, broker) = broker().await;
    put(&broker, "lost", json!({})).await;
    let lost = folder(&directory, &broker, "lost").await;
    broker.kill().await;
    fs::remove_dir_all(lost).unwrap();
    let broker = process::start(directory.path(), None).await;
    let shard = shard_when(&broker, "lost", |shard| shard["state"] != "opening").await;
    assert!(
        shard["state"] == "unreadable" && shard["failure"].as_str().unwrap().contains("is missing"),
        "{shard}"
    );
    assert!(
        get(&broker, "lost/subscriptions").await["code"].is_string(),
        "it lists no named subscriptions in place of an error"
    );
    publish(&broker.client().await, 0..1, 8).await;
}

#[tokio::test]
async fn only_the_folders_of_deleted_streams_are_removed_also_after_a_kill() {
    let (directory, broker) = broker().await;
    put(&broker, "other", json!({})).await;
    publish(&broker.client().await, 0..10, 8).await;
    let deleted = folder(&directory, &broker, STREAM).await;
    let cut_off = folder(&directory, &broker, "other").await;
    let path = format!("/api/v1/streams/{STREAM}?owner=test");
    assert_eq!(broker.api().call(Method::DELETE, &path, None).await.0, 200);
    until(|| !deleted.exists()).await;
    broker.kill().await;

    let file = directory.path().join("catalogue.json");
    let read = || serde_json::from_slice::<Value>(&fs::read(&file).unwrap()).unwrap();
    let mut catalogue = read();
    catalogue["deleted"] = json!([catalogue["streams"]["other"]["incarnation"]]);
    catalogue["streams"] = json!({});
    fs::write(&file, catalogue.to_string()).unwrap();
    let unknown = directory.path().join(format!("logs/{:032x}-0", 7));
    fs::create_dir(&unknown).unwrap();
    let _broker = process::start(directory.path(), None).await;
    until(|| read()["deleted"].is_null()).await;
    assert!(!cut_off.exists() && unknown.exists());
}

#[tokio::test]
async fn a_publisher_that_is_ahead_of_a_restored_backup_gets_one_error_and_continues() {
    let (directory, broker) = broker().await;
    let backup = tempfile::tempdir().unwrap();
    let addresses = broker.addresses();
    let client = broker.client().await;
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    let send = async || within(within(publisher.send(Record::new("value"))).await.unwrap()).await;
    send().await.unwrap();
    assert!(broker.terminate().await.success());
    let mut copy = tokio::process::Command::new("cp");
    copy.arg("-a").arg(directory.path().join(".")).arg(backup.path());
    assert!(within(copy.status()).await.unwrap().success());
    let broker = process::start_at(directory.path(), addresses).await;
    send().await.unwrap();
    assert!(broker.terminate().await.success());

    let _restored = process::start_at(backup.path(), addresses).await;
    // Once the client has its new connection, the next batch is a first try.
    within(client.publisher(STREAM).open()).await.unwrap();
    assert_eq!(send().await.unwrap_err().kind(), felix_client::ErrorKind::Retry);
    assert_eq!(send().await.unwrap().offset, 1);
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn the_broker_raises_its_limit_of_open_files_and_survives_their_exhaustion() {
    use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};
    let directory = tempfile::tempdir().unwrap();
    let mut command = process::command_of("/bin/sh".as_ref());
    command.args([
        "-c",
        r#"ulimit -Sn 64 && exec "$0" "$@""#,
        env!("CARGO_BIN_EXE_felix-broker"),
    ]);
    let any_port = "127.0.0.1:0".parse().unwrap();
    let mut broker = process::start_by(command, directory.path(), [any_port; 3], &[]).await;
    put(&broker, STREAM, json!({})).await;
    let client = broker.client().await;
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    // The ring cannot keep these, so a subscriber needs the disk.
    for number in 0..3 {
        let ack = within(publisher.send(Record::new(numbered(number, 50_000)))).await;
        within(ack.unwrap()).await.unwrap();
    }
    let pid = Pid::from_raw(broker.id() as i32);
    let maximum = getrlimit(Resource::Nofile).maximum;
    let set_limit = |current| prlimit(pid, Resource::Nofile, Rlimit { current, maximum }).unwrap();
    assert_eq!(set_limit(Some(0)).current, maximum);

    let mut subscription = subscribe(&client, Start::Earliest).await;
    let mut acks = Vec::new();
    for number in 3..9 {
        acks.push(
            within(publisher.send(Record::new(numbered(number, 50_000))))
                .await
                .unwrap(),
        );
    }
    let mut awaited = vec!["cannot be read for a subscription", "try again each second"];
    while !awaited.is_empty() {
        let line = broker.next_log_line().await.to_string();
        awaited.retain(|words| !line.contains(words));
    }
    set_limit(maximum);
    for ack in acks {
        within(ack).await.unwrap();
    }
    expect(&mut subscription, 0..9).await;
}
