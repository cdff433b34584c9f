//! The state of a durable stream's group in its log: what survives a crash, a stop, retention and damage.

use std::{collections::BTreeSet, fs, ops::Range, time::Duration};

use felix_client::{Record, Start};
use felix_wire::{Frame, GapReason, Offset, Outcome, ShardId};
use hyper::Method;
use serde_json::json;
use tempfile::TempDir;

use crate::groups::workers::next_job;
use crate::support::{
    STREAM,
    member::{RawMember, join_request},
    metric, number_of, numbered,
    process::{self, Process},
    publish,
    wire::{batch, greeted, publisher, publisher_of, responses},
    within,
};

async fn start(shards: u32) -> (TempDir, Process) {
    let dir = tempfile::tempdir().unwrap();
    let broker = process::start(dir.path(), None).await;
    let spec = json!({ "class": "durable", "shards": shards, "retention": { "bytes": 1 << 20 } });
    let body = Some(json!({ "owner": "test", "spec": crate::support::memory_unless_named(spec) }));
    let (status, response) = broker
        .api()
        .call(Method::PUT, &format!("/api/v1/streams/{STREAM}"), body)
        .await;
    assert_eq!(status, 201, "{response}");
    (dir, broker)
}

/// Kills the broker, and starts another that has nothing but the batches of the logs.
async fn crash(dir: &TempDir, broker: Process) -> Process {
    broker.kill().await;
    for folder in fs::read_dir(dir.path().join("logs")).unwrap() {
        fs::remove_file(folder.unwrap().path().join("state")).ok();
    }
    process::start(dir.path(), None).await
}

/// Waits until retention has removed the first records, and returns the first offset that is left.
async fn until_removed(broker: &Process) -> u64 {
    within(async {
        loop {
            let path = format!("/api/v1/streams/{STREAM}/shards");
            let (_, response) = broker.api().call(Method::GET, &path, None).await;
            match response["shards"][0]["firstOffset"].as_u64() {
                Some(first @ 3..) => return first,
                Some(_) | None => tokio::time::sleep(Duration::from_millis(20)).await,
            }
        }
    })
    .await
}

#[tokio::test]
async fn acks_and_attempts_survive_a_crash_and_a_stop_and_claims_prevent_repeats() {
    let (dir, mut broker) = start(1).await;
    let (_endpoint, connection, _send, _recv) = greeted(&broker).await;
    // The join takes offset 0.
    let mut first = RawMember::join(&connection, join_request("billing", 1))
        .await
        .unwrap();
    publish(&broker.client().await, 0..6, 8).await;
    first.credit(5).await;
    first.jobs(5).await;
    first.settle(Outcome::Ack, 1..2).await;
    first.settle(Outcome::Nack, 2..3).await;
    first.settle(Outcome::Ack, 3..4).await;
    first.until_stored().await;
    broker = crash(&dir, broker).await;

    for is_last in [false, true] {
        let (_endpoint, connection, _send, _recv) = greeted(&broker).await;
        // This member comes first, and gets nothing until the other has claimed offset 4.
        let mut second = RawMember::join(&connection, join_request("billing", 2))
            .await
            .unwrap();
        second.credit(10).await;
        let mut first = RawMember::join(&connection, first.resumption()).await.unwrap();
        first.settle(Outcome::Claim, 4..5).await;
        first.credit(0).await;
        assert_eq!(second.jobs(3).await, [(2, 2), (5, 1), (6, 1)]);
        if !is_last {
            assert!(broker.terminate().await.success());
            broker = process::start(dir.path(), None).await;
        }
    }
}

#[tokio::test]
async fn a_group_outlives_retention_and_its_unacknowledged_records_become_a_gap() {
    let (dir, broker) = start(1).await;
    let (_endpoint, connection, _send, _recv) = greeted(&broker).await;
    let mut member = RawMember::join(&connection, join_request("billing", 1))
        .await
        .unwrap();
    let client = broker.client().await;
    publish(&client, 0..2, 8).await;
    member.credit(2).await;
    member.jobs(2).await;
    member.settle(Outcome::Ack, 1..2).await;
    member.until_stored().await;
    publish(&client, 0..64, 64 << 10).await;
    until_removed(&broker).await;
    let broker = crash(&dir, broker).await;
    // The first offset may move before the file is gone, so the log could begin at 0 again.
    let first = until_removed(&broker).await;

    let (_endpoint, connection, _send, _recv) = greeted(&broker).await;
    // Had the group been lost, this join would create it at the end of the log.
    let mut member = RawMember::join(&connection, join_request("billing", 1))
        .await
        .unwrap();
    member.credit(1).await;
    let mut gaps = Vec::new();
    while let Frame::Gap(gap) = member.next().await {
        assert_eq!(gap.reason, GapReason::NotKept);
        gaps.push(gap.from..gap.to.unwrap());
    }
    // Offset 1 was acknowledged, and 3 is the control batch that stored that.
    assert_eq!(gaps[0], Offset(2)..Offset(3));
    assert_eq!(gaps[1].start, Offset(4));
    let next = gaps.last().unwrap().end;
    assert!(
        next.0 >= first,
        "the gaps end at {next}, and the log begins at {first}"
    );
}

#[tokio::test]
async fn a_group_that_shard_0_has_lost_skips_nothing_and_a_new_one_begins_at_its_start() {
    let (dir, broker) = start(2).await;
    let (_endpoint, connection, _send, _recv) = greeted(&broker).await;
    let member = RawMember::join(&connection, join_request("billing", 1))
        .await
        .unwrap();
    let mut request = join_request("billing", 1);
    request.generation = member.joined.generation;
    request.subscribe.shard = ShardId(1);
    RawMember::join(&connection, request).await.unwrap();
    let (mut send, mut recv) = publisher(&connection).await;
    within(send.write_all(&batch(7, 0, b"old"))).await.unwrap();
    assert_eq!(responses(&mut recv, 1).await, [Ok(1)]);
    assert!(broker.terminate().await.success());

    let mut folders = fs::read_dir(dir.path().join("logs"))
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let first = folders
        .find(|path| path.is_dir() && path.to_str().unwrap().ends_with("-0"))
        .unwrap();
    fs::remove_file(first.join("state")).unwrap();
    let segment = first.join("00000000000000000000.log");
    let mut bytes = fs::read(&segment).unwrap();
    let name = bytes.windows(7).position(|window| window == b"billing").unwrap();
    bytes[name] ^= 1;
    fs::write(segment, bytes).unwrap();

    let broker = process::start(dir.path(), None).await;
    let (_endpoint, connection, _send, _recv) = greeted(&broker).await;
    let mut lost = RawMember::join(&connection, join_request("billing", 2))
        .await
        .unwrap();
    lost.credit(1).await;
    let Frame::Gap(gap) = lost.next().await else {
        panic!("no gap is reported")
    };
    assert_eq!((gap.from, gap.reason), (Offset(0), GapReason::Damaged));
    assert_eq!(lost.jobs(1).await, [(1, 1)]);

    let mut new = RawMember::join(&connection, join_request("audit", 3))
        .await
        .unwrap();
    new.credit(1).await;
    let (mut send, mut recv) = publisher_of(&connection, 8).await;
    within(send.write_all(&batch(8, 0, b"new"))).await.unwrap();
    let offset = responses(&mut recv, 1).await[0].unwrap();
    assert_eq!(new.jobs(1).await, [(offset, 1)]);
}

async fn until_failures_are_deferred(broker: &Process) {
    within(async {
        while metric(
            &broker.metrics_text().await,
            "felix_log_shards_deferring_failures",
        ) != Some(1)
        {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
}

/// Each redrive stores the whole state, which quickly makes megabytes.
#[tokio::test]
async fn slow_test_state_evicts_no_record_also_after_a_crash() {
    const RECORDS: u64 = 10_000;
    let (dir, broker) = start(1).await;
    let (_endpoint, connection, _send, _recv) = greeted(&broker).await;
    let mut member = RawMember::join(&connection, join_request("billing", 1))
        .await
        .unwrap();
    publish(&broker.client().await, 0..RECORDS, 8).await;
    member.credit(RECORDS).await;
    let jobs = member.jobs(RECORDS as usize).await;
    for (offset, _) in jobs.iter().skip(1).step_by(2) {
        member.settle(Outcome::Ack, *offset..offset + 1).await;
    }
    member.until_stored().await;
    let (api, path) = (broker.api(), format!("/api/v1/streams/{STREAM}"));
    let incarnation = api.call(Method::GET, &path, None).await.1["stream"]["incarnation"].take();
    let body = json!({ "shard": 0, "incarnation": incarnation, "offsets": [jobs[1].0] });
    let redrive = format!("{path}/groups/billing/redrive");
    for _ in 0..400 {
        let (status, response) = api.call(Method::POST, &redrive, Some(body.clone())).await;
        assert_eq!(status, 200, "{response}");
    }
    until_failures_are_deferred(&broker).await;

    let broker = crash(&dir, broker).await;
    until_failures_are_deferred(&broker).await;
    let path = format!("/api/v1/streams/{STREAM}/shards");
    let (_, response) = broker.api().call(Method::GET, &path, None).await;
    assert_eq!(response["shards"][0]["firstOffset"], 0, "{response}");
}

#[tokio::test]
async fn a_shard_that_hears_of_a_group_late_begins_where_the_group_was_created() {
    let (dir, broker) = start(2).await;
    let client = broker.client().await;
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    let publish_to_both_shards = async |numbers: Range<u64>| {
        for number in numbers {
            let record = Record::new(numbered(number, 8)).key(number.to_string());
            within(publisher.send(record).await.unwrap()).await.unwrap();
        }
    };
    publish_to_both_shards(0..20).await;
    let (_endpoint, connection, _send, _recv) = greeted(&broker).await;
    let mut request = join_request("billing", 1);
    request.session_timeout_ms = 100;
    RawMember::join(&connection, request).await.unwrap();
    publish_to_both_shards(20..40).await;

    // After a restart, a group is no longer new.
    let broker = crash(&dir, broker).await;
    let client = broker.client().await;
    let member = within(
        client
            .subscribe(STREAM)
            .group("billing")
            .start(Start::Latest)
            .open(),
    )
    .await
    .unwrap();
    let mut new = BTreeSet::from_iter(20..40);
    while !new.is_empty() {
        let job = next_job(&member).await;
        let number = number_of(&job.record().value);
        assert!(number >= 20, "record {number} is older than the group");
        new.remove(&number);
        job.ack();
    }
}
