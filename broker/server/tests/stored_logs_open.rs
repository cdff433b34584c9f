//! Every later version opens the sample logs in `tests/released` without loss.
//!
//! `log-1` has two segments with five records of producer 7, a named
//! subscription that has committed the first record, and a state file. The last record is only in the journal, as after a power loss.
//! `log-2` has a direct segment with the offsets 2 to 5. Retention has removed those before.
//! `restored-1` comes from a backup whose last object was missing. A named subscription stands at that gap. Another restore is unfinished.
//! `restored-2` has the restored offsets 0 and 1, of which the name `billing` has had the first, and one record after its jump.
//! `restored-3` was restored three times, and has one record before each jump and one after the last.
//! `restored-compacted` comes from `backup-compacted`, and has no snapshot yet.
//! `ids-1` has the ids `a` and `b` in its state file, and `c` in the log behind that.
//! `grown-1` has grown from one shard to two, after the name `billing` and two records.
//! `grown-ids-1` had the ids `a` to `h` when it grew from one shard to two. Its window is 16, and shard 0 has forgotten them since.
//! `transactions-1` has 261 transactions of one record, and a page of aborted ones. 1 and 258 are committed, and the last is open.
//! `transactions-2` has 74 such transactions, whose batches have the attribute for that, and the coordinator's entry for the open one.
//! `cutoffs-1` has a transaction with the records 1 and 3. The name `billing` and the group `workers` began at `latest` after the plain record 2.
//! `compressed-1` has three records with zstd, three with LZ4 and three plain ones. Each is a letter from `a` on, repeated 2,000 times.
//! `shared-1` was killed. Its segment's file has the records 0 and 1. A shared file with a footer has 2 and 3, beside the punched slice of a
//! deleted stream. The open shared file has 4 before its checkpoint, and 5 after it. Each record is a letter from `a` on, repeated.
//! `shared-held-1` was killed while it held the formats of 0.7.0. It has the same records: 0 and 1 in the segment's file, the others in a held file.
//! `sync-interval-1` was killed twice while it had a sync interval, with `a` before the first kill and `b` before the second.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use crate::groups::workers::{next_job, number_and_attempt};
use crate::several_brokers::test_cluster::until;
use crate::support::{
    STREAM, next, next_number, numbered, process, publish, sample_clock,
    wire::{batch, greeted, publisher_again, responses},
    within,
};
use felix_client::{Delivery, Start};
use hyper::Method;
use serde_json::json;
use tempfile::TempDir;

pub(crate) fn copy(sample: &str) -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../../tests/released/{sample}/."));
    assert!(
        Command::new("cp")
            .arg("-R")
            .arg(sample)
            .arg(directory.path())
            .status()
            .unwrap()
            .success()
    );
    directory
}

fn log_folder(directory: &Path) -> PathBuf {
    let entries = fs::read_dir(directory.join("logs")).unwrap();
    let mut paths = entries.map(|entry| entry.unwrap().path());
    paths.find(|path| path.is_dir()).unwrap()
}

pub(crate) fn remove_state_file(directory: &Path) {
    fs::remove_file(log_folder(directory).join("state")).unwrap();
}

async fn has_records_producer_and_name(directory: &Path) {
    let broker = process::start(directory, None).await;
    let (_endpoint, connection, _send, _recv) = greeted(&broker).await;
    let (mut send, mut recv) = publisher_again(&connection, 7).await;
    // The first two are retries.
    for number in [0, 4, 5] {
        within(send.write_all(&batch(7, number, &numbered(99, 20))))
            .await
            .unwrap();
    }
    assert_eq!(responses(&mut recv, 3).await, [Ok(1), Ok(6), Ok(7)]);
    let client = broker.client().await;
    let all = client.subscribe(STREAM).start(Start::Earliest);
    for (subscription, first) in [(all, 0), (client.subscribe(STREAM).name("billing"), 1)] {
        let mut subscription = within(subscription.open()).await.unwrap();
        for number in (first..5).chain([99]) {
            assert_eq!(next_number(&mut subscription).await, number);
        }
    }
}

#[tokio::test]
async fn the_first_format_opens() {
    let directory = copy("log-1");
    let mut printed = Vec::new();
    assert!(felix_broker::check(directory.path(), &mut printed).unwrap());
    assert!(!String::from_utf8(printed).unwrap().contains("state file"));
    has_records_producer_and_name(directory.path()).await;
}

#[tokio::test]
async fn the_first_format_opens_without_its_state_file() {
    let directory = copy("log-1");
    remove_state_file(directory.path());
    has_records_producer_and_name(directory.path()).await;
}

#[tokio::test]
async fn a_direct_segment_opens_with_and_without_its_state_file_and_its_log_is_continued() {
    for has_state_file in [true, false] {
        let directory = copy("log-2");
        assert!(felix_broker::check(directory.path(), &mut Vec::new()).unwrap());
        if !has_state_file {
            remove_state_file(directory.path());
        }
        let broker = process::start(directory.path(), None).await;
        let client = broker.client().await;
        publish(&client, 6..7, 70_000).await;
        let mut all = within(client.subscribe(STREAM).start(Start::Earliest).open())
            .await
            .unwrap();
        // Large commits are padded, and small ones are not.
        for (offset, letter, bytes) in [(2, b'c', 66_000), (3, b'd', 20), (4, b'e', 66_000), (5, b'f', 20)] {
            let Delivery::Record(record) = next(&mut all).await else {
                panic!("a gap in place of offset {offset}")
            };
            assert!(
                record.offset == offset && record.value == vec![letter; bytes],
                "offset {offset}"
            );
        }
        assert_eq!(next_number(&mut all).await, 6);
    }
}

#[tokio::test]
async fn a_direct_segment_without_its_header_is_read_by_its_marker_or_else_leaves_a_gap() {
    for has_marker in [true, false] {
        let directory = copy("log-2");
        let folder = directory.path().join("logs/307df8d09ab1b17120aa3d7ce9ae35d3-0");
        // As after a crash, nothing else says that the segment had records.
        for name in ["state", "has-state", "../notes", "../has-notes"] {
            fs::remove_file(folder.join(name)).unwrap();
        }
        if has_marker {
            fs::write(folder.join("format2-2-8ca74e0d4e9caff8"), "").unwrap();
        }
        let segment = folder.join(format!("{:020}.log", 2));
        let mut bytes = fs::read(&segment).unwrap();
        bytes[..8192].fill(0);
        fs::write(segment, bytes).unwrap();
        assert!(!felix_broker::check(directory.path(), &mut Vec::new()).unwrap());

        let broker = process::start(directory.path(), None).await;
        let client = broker.client().await;
        publish(&client, 6..7, 8).await;
        let mut all = within(client.subscribe(STREAM).start(Start::Offset(2)).open())
            .await
            .unwrap();
        if has_marker {
            for offset in 2..6 {
                assert!(matches!(next(&mut all).await, Delivery::Record(record) if record.offset == offset));
            }
        } else {
            // One gap is for the segment, and one for the offset jump.
            for from in [2, 3] {
                assert!(matches!(next(&mut all).await, Delivery::Gap(gap) if gap.from == from));
            }
        }
        assert!(matches!(next(&mut all).await, Delivery::Record(record) if record.offset >= 6));
    }
}

#[tokio::test]
async fn shared_files_open_with_and_without_the_state_file() {
    for (sample, has_state_file) in [("shared-1", true), ("shared-1", false), ("shared-held-1", true)] {
        let directory = copy(sample);
        assert!(felix_broker::check(directory.path(), &mut Vec::new()).unwrap());
        if !has_state_file {
            remove_state_file(directory.path());
        }
        let broker = sample_clock::start(directory.path()).await;
        let client = broker.client().await;
        publish(&client, 6..7, 8).await;
        let mut all = within(client.subscribe(STREAM).start(Start::Earliest).open())
            .await
            .unwrap();
        let values = (b'a'..).zip([20, 20, 15_000, 70_000, 20, 20]);
        let values = values.map(|(letter, bytes)| vec![letter; bytes]);
        for (offset, value) in (0..).zip(values.chain([numbered(6, 8)])) {
            let Delivery::Record(record) = next(&mut all).await else {
                panic!("{sample} has a gap in place of offset {offset}")
            };
            assert!(
                record.offset == offset && record.value == value,
                "offset {offset} of {sample}"
            );
        }
    }
}

#[tokio::test]
async fn a_log_that_has_acknowledged_early_jumps_and_is_not_damaged() {
    const JUMP: u64 = 10_000_000_000;
    let directory = copy("sync-interval-1");
    assert!(felix_broker::check(directory.path(), &mut Vec::new()).unwrap());
    let broker = sample_clock::start(directory.path()).await;
    let client = broker.client().await;
    let mut all = within(client.subscribe(STREAM).start(Start::Earliest).open())
        .await
        .unwrap();
    for (offset, value) in [(0, "a"), (JUMP, "b")] {
        let (Delivery::Record(record), Delivery::Gap(gap)) = (next(&mut all).await, next(&mut all).await)
        else {
            panic!("no record and gap at {offset}")
        };
        assert!(record.offset == offset && record.value == value);
        assert_eq!((gap.from, gap.to), (offset + 1, Some(offset + JUMP)));
    }
}

#[tokio::test]
async fn ids_are_known_with_and_without_their_state_file() {
    for has_state_file in [true, false] {
        let directory = copy("ids-1");
        if !has_state_file {
            remove_state_file(directory.path());
        }
        let broker = sample_clock::start(directory.path()).await;
        let publisher = within(broker.client().await.publisher(STREAM).open())
            .await
            .unwrap();
        for (offset, id) in (0..).zip(["a", "b", "c", "d"]) {
            let receipt = crate::records_with_ids::publish_id(&publisher, id).await.unwrap();
            assert_eq!((receipt.offset, receipt.duplicate), (offset, id != "d"));
        }
    }
}

#[tokio::test]
async fn compressed_batches_reach_subscribers_and_groups_with_and_without_their_state_file() {
    for has_state_file in [true, false] {
        let directory = copy("compressed-1");
        assert!(felix_broker::check(directory.path(), &mut Vec::new()).unwrap());
        if !has_state_file {
            remove_state_file(directory.path());
        }
        let broker = process::start(directory.path(), None).await;
        let client = broker.client().await;
        let earliest = || client.subscribe(STREAM).start(Start::Earliest);
        let mut all = within(earliest().open()).await.unwrap();
        let member = within(earliest().group("billing").open()).await.unwrap();
        for value in (b'a'..=b'i').map(|letter| vec![letter; 2000]) {
            assert!(matches!(next(&mut all).await, Delivery::Record(record) if record.value == value));
            let job = next_job(&member).await;
            assert!(job.record().value == value);
            job.ack();
        }
    }
}

#[tokio::test]
async fn stored_transactions_stay_hidden_with_and_without_their_state_file() {
    for has_state_file in [true, false] {
        let directory = copy("transactions-1");
        assert!(felix_broker::check(directory.path(), &mut Vec::new()).unwrap());
        if !has_state_file {
            remove_state_file(directory.path());
        }
        let broker = process::start(directory.path(), None).await;
        let client = broker.client().await;
        let from = |start| client.subscribe(STREAM).start(start);
        let mut all = within(from(Start::Earliest).open()).await.unwrap();
        let mut last = within(from(Start::Last(2)).open()).await.unwrap();
        let member = within(from(Start::Earliest).group("billing").open())
            .await
            .unwrap();
        for number in [1, 258] {
            assert_eq!(next_number(&mut all).await, number);
            assert_eq!(next_number(&mut last).await, number);
            let job = next_job(&member).await;
            assert_eq!(number_and_attempt(&job).0, number);
            job.ack();
        }
    }
}

#[tokio::test]
async fn a_stored_open_transaction_ends_by_its_timeout() {
    let directory = copy("transactions-2");
    assert!(felix_broker::check(directory.path(), &mut Vec::new()).unwrap());
    let broker = process::start(directory.path(), None).await;
    let client = broker.client().await;
    publish(&client, 300..301, 8).await;
    let all = client.subscribe(STREAM).start(Start::Earliest);
    let mut all = within(all.open()).await.unwrap();
    for number in [1, 258, 300] {
        assert_eq!(next_number(&mut all).await, number);
    }
}

#[tokio::test]
async fn stored_cutoffs_hide_the_plain_record_before_the_start() {
    let directory = copy("cutoffs-1");
    let broker = process::start(directory.path(), None).await;
    let client = broker.client().await;
    let latest = client.subscribe(STREAM).start(Start::Latest);
    let mut named = within(latest.clone().name("billing").open()).await.unwrap();
    let member = within(latest.group("workers").open()).await.unwrap();
    for number in [1, 3] {
        assert_eq!(next_number(&mut named).await, number);
        let job = next_job(&member).await;
        assert_eq!(number_and_attempt(&job).0, number);
        job.ack();
    }
}

#[tokio::test]
async fn inherited_ids_are_known_with_and_without_their_state_file() {
    for has_state_file in [true, false] {
        let directory = copy("grown-ids-1");
        if !has_state_file {
            for folder in fs::read_dir(directory.path().join("logs")).unwrap() {
                fs::remove_file(folder.unwrap().path().join("state")).unwrap();
            }
        }
        let broker = process::start(directory.path(), None).await;
        let publisher = within(broker.client().await.publisher(STREAM).open())
            .await
            .unwrap();
        for (offset, id) in (0..).zip(["a", "b", "c", "d", "e", "f", "g", "h"]) {
            let has_moved = felix_wire::shard_of_key(id.as_bytes(), 2).0 == 1;
            let receipt = crate::records_with_ids::publish_id(&publisher, id).await.unwrap();
            assert_eq!((receipt.shard, receipt.duplicate), (0, has_moved));
            assert_eq!(receipt.offset == offset, has_moved);
        }
    }
}

/// A broker that did not find the fence would append another, and report a later cut.
#[tokio::test]
async fn the_fence_of_a_grown_stream_is_found_with_and_without_its_state_file() {
    for has_state_file in [true, false] {
        let directory = copy("grown-1");
        assert!(felix_broker::check(directory.path(), &mut Vec::new()).unwrap());
        if !has_state_file {
            for folder in fs::read_dir(directory.path().join("logs")).unwrap() {
                fs::remove_file(folder.unwrap().path().join("state")).unwrap();
            }
        }
        let catalogue = directory.path().join("catalogue.json");
        let stored = fs::read_to_string(&catalogue).unwrap();
        fs::write(&catalogue, stored.replace(r#""cuts":[4]"#, r#""cuts":[null]"#)).unwrap();
        let broker = process::start(directory.path(), None).await;
        let cut = async || {
            let (_, shown) = broker
                .api()
                .call(Method::GET, "/api/v1/streams/orders", None)
                .await;
            shown["stream"]["growths"][0]["cuts"][0].as_u64()
        };
        assert_eq!(until(cut, Option::is_some).await, Some(4));
    }
}

#[tokio::test]
async fn a_restored_log_tells_its_gap_with_and_without_its_state_file() {
    for has_state_file in [true, false] {
        let directory = copy("restored-1");
        assert!(felix_broker::check(directory.path(), &mut Vec::new()).unwrap());
        if !has_state_file {
            remove_state_file(directory.path());
        }
        let broker = process::start(directory.path(), None).await;
        let client = broker.client().await;
        let mut named = within(client.subscribe(STREAM).name("billing").open())
            .await
            .unwrap();
        let Delivery::Gap(gap) = next(&mut named).await else {
            unreachable!("the subscription has had the only record");
        };
        assert_eq!((gap.from, gap.to), (3, Some(4)));
        assert!(
            fs::read_to_string(directory.path().join("catalogue.json"))
                .unwrap()
                .contains(r#""restores":{"half""#)
        );
    }
}

#[tokio::test]
async fn the_jump_of_a_restored_log_is_found_with_and_without_its_state_file() {
    // The name in `restored-1` has had the only record.
    for (sample, has_state_file, lags) in [
        ("restored-1", true, 0..1),
        ("restored-1", false, 0..1),
        ("restored-2", true, 2..10),
    ] {
        let directory = copy(sample);
        if !has_state_file {
            remove_state_file(directory.path());
        }
        let broker = process::start(directory.path(), None).await;
        // This waits until the log is open.
        within(broker.client().await.subscribe(STREAM).name("billing").open())
            .await
            .unwrap();
        let get = async |path| broker.api().call(Method::GET, path, None).await.1;
        let jumps = &get("/api/v1/streams/orders/shards").await["shards"][0]["jumps"];
        assert_eq!(jumps[0]["to"], json!(10_u64.pow(15)), "{sample}");
        let lag = async || {
            get("/api/v1/streams/orders/subscriptions").await["subscriptions"][0]["lag"]
                .as_u64()
                .unwrap()
        };
        until(lag, |lag| lags.contains(lag)).await;
    }
}

/// The log takes the offsets of a missing segment for a part of the next jump. Only the catalogue knows where that begins.
#[tokio::test]
async fn a_segment_that_is_missing_before_any_jump_is_a_gap() {
    for missing in [None, Some(1), Some(2)] {
        let directory = copy("restored-3");
        if let Some(epoch) = missing {
            let segment = format!("{:020}.log", epoch * 10_u64.pow(15));
            fs::remove_file(log_folder(directory.path()).join(segment)).unwrap();
        }
        let broker = process::start(directory.path(), None).await;
        let client = broker.client().await;
        let subscription = client.subscribe(STREAM).start(Start::Earliest).open();
        let mut subscription = within(subscription).await.unwrap();
        for epoch in 0..4 {
            let is_gap = matches!(next(&mut subscription).await, Delivery::Gap(_));
            assert_eq!(is_gap, missing == Some(epoch), "{missing:?}");
        }
    }
}

/// The catalogue of `restored-1` has its restore as a loss, which its log dates to the time when the sample was written.
#[tokio::test]
async fn latest_means_latest_long_after_a_restore_or_a_loss() {
    for sample in ["restored-1", "restored-2"] {
        let directory = copy(sample);
        let catalogue = directory.path().join("catalogue.json");
        let stored = fs::read_to_string(&catalogue).unwrap();
        fs::write(&catalogue, stored.replace(r#""atMs":179"#, r#""atMs":159"#)).unwrap();
        let broker = process::start(directory.path(), None).await;
        let client = broker.client().await;
        let latest = || client.subscribe(STREAM).start(Start::Latest);
        let mut named = within(latest().name("fresh").open()).await.unwrap();
        let member = within(latest().group("fresh").open()).await.unwrap();
        publish(&client, 7..8, 8).await;
        assert_eq!(next_number(&mut named).await, 7, "{sample}");
        assert_eq!(number_and_attempt(&next_job(&member).await).0, 7, "{sample}");
    }
}

#[tokio::test]
async fn a_restored_compacted_log_has_no_gap_between_its_records() {
    for has_state_file in [true, false] {
        let directory = copy("restored-compacted");
        assert!(felix_broker::check(directory.path(), &mut Vec::new()).unwrap());
        if !has_state_file {
            remove_state_file(directory.path());
        }
        let broker = sample_clock::start(directory.path()).await;
        let client = broker.client().await;
        let mut named = within(client.subscribe(STREAM).name("billing").open())
            .await
            .unwrap();
        for offset in [3, 4, 18, 56] {
            let delivery = next(&mut named).await;
            assert!(
                matches!(&delivery, Delivery::Record(record) if record.offset == offset),
                "{delivery:?}"
            );
        }
    }
}
