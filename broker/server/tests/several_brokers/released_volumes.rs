//! The volumes that brokers of released versions have left open without loss, take further records, and open again.
//!
//! Each sample has `volumes`, with a folder for each broker. `volumes-api.json` has what the admin API of its release has responded for them,
//! and `volumes.json` lists the acknowledged records:
//!
//! | field | meaning |
//! |---|---|
//! | `committed` | the named subscription `billing` has committed it. After a kill, the later records are only in the journals |
//! | `acked` | the group `workers` has acked it. 0.2.0 had no groups. At level 2 the group does not exist yet |
//! | `attempt` | the attempt with which the group gets it next. By default 2 for a committed record, which was nacked, and otherwise 1 |
//! | `waits` | it is scheduled for the year 2120. Another scheduled job was still waiting when the brokers ended, and is due by now |
//!
//! From 0.5.0 on, the batches are compressed: those of `orders` with zstd, and those of `payments` with LZ4. From 0.6.0 on, `payments` has
//! grown, and the catalogue has `maxBytes`. At level 7, `tables` has an ordered group with a stuck key.

use std::{collections::BTreeSet, fs, ops::Range, path::Path, process::Stdio};

use felix_client::{Client, Delivery, Member, Start, Subscription};
use felix_released::{LAST_RELEASE, VARYING_FIELDS, copies, lost, path};
use hyper::Method;
use serde_json::Value;

use super::{
    records::{Stored, from_the_start, named, publisher, receive_all, send},
    test_cluster::{TestCluster, copy_volume, until},
    upgrades::{CURRENT_RELEASE, until_finalized},
};
use crate::{
    groups::workers::{next_job, number_and_attempt, open},
    support::{
        next,
        process::{self, Process},
        within,
    },
};

/// Each sample of a cluster has it.
const QUORUM_STREAM: &str = "orders";
const JOURNAL_BYTES: usize = 16 << 20;
const TRAILER_BYTES: usize = 24;
/// Each election of a quorum shard adds a control batch, and the memory shard leaves a broker that starts late. A start raises the
/// level. A position passes control batches; the records that come next show that it is right.
const ALSO_VARYING: &[&str] = &[
    "bytes",
    "catalogueVersion",
    "lag",
    "leader",
    "level",
    "nextOffset",
    "position",
    "shards",
];

fn list(path: &Path) -> Vec<Value> {
    serde_json::from_slice(&fs::read(path).unwrap()).unwrap()
}

/// Copies a volume of `tests/released`. Its journals are stored without the zeros after their entries.
pub(crate) fn copy_stored_volume(from: &Path, to: &Path) {
    copy_volume(from, to);
    for journal in ["logs/journal-0", "logs/journal-1"] {
        let mut bytes = fs::read(to.join(journal)).unwrap();
        // The journals of 0.2.0 have no trailer.
        let has_trailer = to.join("logs/has-journal-0").exists();
        let trailer = bytes.split_off(bytes.len() - if has_trailer { TRAILER_BYTES } else { 0 });
        // Without optimisation, `resize` would write the zeros one by one, which takes minutes in an emulator.
        let zeros = vec![0; JOURNAL_BYTES - bytes.len() - trailer.len()];
        fs::write(to.join(journal), [bytes, zeros, trailer].concat()).unwrap();
    }
    assert!(felix_broker::check(to, &mut Vec::new()).unwrap());
}

#[tokio::test]
async fn clusters_before_0_7_open_after_a_kill() {
    for volumes in copies("volumes") {
        open_cluster(volumes.parent().unwrap(), cluster_in(2).with_sample_clock()).await;
    }
}

#[tokio::test]
async fn a_cluster_that_has_never_finalized_opens_after_a_kill() {
    open_cluster(&path("samples/level-2"), cluster_in(3)).await;
}

#[tokio::test]
async fn a_single_broker_that_has_never_finalized_opens() {
    open_single_broker(&path("samples/level-2-single")).await;
}

#[tokio::test]
async fn a_cluster_that_was_held_at_0_3_opens_after_a_kill() {
    open_cluster(&path("samples/held-at-0.3"), cluster_in(5)).await;
}

#[tokio::test]
async fn a_cluster_that_was_held_at_0_6_opens_with_a_hold_at_the_last_release() {
    let mut cluster = cluster_in(6);
    cluster.flags.insert("hold-formats-at", LAST_RELEASE.to_owned());
    open_cluster(&path("samples/held-at-0.6"), cluster).await;
}

#[tokio::test]
async fn a_cluster_at_level_7_opens_after_a_kill() {
    open_cluster(&path("samples/level-7"), cluster_in(7)).await;
}

#[tokio::test]
async fn a_single_broker_at_level_7_opens_after_a_kill() {
    open_single_broker(&path("samples/level-7-single")).await;
}

/// The catalogue of each sample has addresses in a network 127.77.N.0/24.
fn cluster_in(network: u8) -> TestCluster {
    TestCluster::in_network([77, network]).expect("no other test has this network")
}

/// The first start has only two of the brokers, and ends with a kill as soon as it has raised the catalogue.
async fn open_cluster(sample: &Path, mut cluster: TestCluster) {
    for broker in 0..3 {
        copy_stored_volume(&sample.join(format!("volumes/{broker}")), &cluster.volume(broker));
    }
    for broker in 0..2 {
        cluster.start(broker).await;
    }
    until_finalized(&cluster[0], LAST_RELEASE).await;
    restart_all(&mut cluster, 0..2).await;
    cluster.until_view(0, |view| view["state"] == "serving").await;
    expect_stored(sample, &cluster[0].client().await, QUORUM_STREAM).await;

    cluster.start(2).await;
    cluster.until_healthy().await;
    let written = read_and_write(sample, &cluster[0]).await;
    let is_held = cluster.flags.contains_key("hold-formats-at");
    until_finalized(&cluster[0], if is_held { LAST_RELEASE } else { CURRENT_RELEASE }).await;

    restart_all(&mut cluster, 0..3).await;
    cluster.until_healthy().await;
    read_again(sample, &cluster[0], written).await;
    for broker in 0..3 {
        cluster.kill(broker).await;
    }
}

async fn restart_all(cluster: &mut TestCluster, brokers: Range<u8>) {
    for broker in brokers.clone() {
        cluster.kill(broker).await;
    }
    for broker in brokers {
        cluster.start(broker).await;
    }
}

/// The first start ends with a kill as soon as it has replaced the catalogue, which is before it opens a log.
async fn open_single_broker(sample: &Path) {
    let folder = tempfile::tempdir().unwrap();
    let volume = folder.path().join("volume");
    copy_stored_volume(&sample.join("volumes/0"), &volume);
    let catalogue = || fs::read(volume.join("catalogue.json")).unwrap();
    let stored = catalogue();
    let first = process::start_with_unread_log(&volume, process::own_addresses(), Stdio::null()).await;
    within(async {
        while catalogue() == stored {
            tokio::task::yield_now().await;
        }
    })
    .await;
    first.kill().await;

    let broker = process::start(&volume, None).await;
    let written = read_and_write(sample, &broker).await;
    until_finalized(&broker, CURRENT_RELEASE).await;
    broker.kill().await;
    read_again(sample, &process::start(&volume, None).await, written).await;
}

/// Returns a subscription that has read the sample's records of a stream.
async fn expect_stored(sample: &Path, client: &Client, stream: &str) -> Subscription {
    let records = list(&sample.join("volumes.json"));
    let mut reader = from_the_start(client, stream).await;
    expect(
        &mut reader,
        Vec::from_iter(records.iter().filter(|record| record["stream"] == stream)),
    )
    .await;
    reader
}

/// Expects the sample's records, and those that were `written` since.
async fn read_again(sample: &Path, broker: &Process, written: Vec<(String, Stored)>) {
    let client = broker.client().await;
    let records = list(&sample.join("volumes.json"));
    for (stream, written) in written {
        let stored = records.iter().filter(|record| record["stream"] == stream);
        let mut places = BTreeSet::from_iter(stored.map(|record| {
            let number = |field: &str| record[field].as_u64().unwrap();
            (number("shard"), number("offset"))
        }));
        places.extend(
            written
                .values()
                .map(|(shard, offset)| (u64::from(*shard), *offset)),
        );
        let mut reader = from_the_start(&client, &stream).await;
        while !places.is_empty() {
            let Delivery::Record(record) = next(&mut reader).await else {
                panic!("a gap in {stream} comes before {places:?}");
            };
            assert!(places.remove(&(record.shard.into(), record.offset)), "{stream}");
        }
    }
}

/// Returns the record that it has written to each stream.
async fn read_and_write(sample: &Path, broker: &Process) -> Vec<(String, Stored)> {
    let client = broker.client().await;
    let records = list(&sample.join("volumes.json"));
    let streams = BTreeSet::from_iter(records.iter().map(|record| record["stream"].as_str().unwrap()));
    let records_of = |stream| Vec::from_iter(records.iter().filter(|record| record["stream"] == stream));
    let mut readers = Vec::new();
    for &stream in &streams {
        readers.push((stream, expect_stored(sample, &client, stream).await));
        let mut records = records_of(stream);
        records.retain(|record| record["committed"] == false);
        expect(&mut named(&client, stream, "billing").await, records).await;
    }
    for exchange in list(&sample.join("volumes-api.json")) {
        replay(broker, &exchange).await;
    }
    let mut all_written = Vec::new();
    for (stream, mut reader) in readers {
        let mut jobs = records_of(stream);
        jobs.retain(|record| record["acked"] == false);
        let member = if jobs.is_empty() {
            None
        } else {
            Some(do_jobs(&client, stream, jobs).await)
        };
        let written = send(&publisher(&client, stream).await, 0..1, 8).await;
        receive_all(&mut reader, written.clone()).await;
        all_written.push((stream.to_owned(), written));
        if let Some(member) = member {
            let job = next_job(&member).await;
            assert_eq!(number_and_attempt(&job), (0, 1));
            job.ack();
            within(member.close()).await.unwrap();
            let waiting = records_of(stream)
                .into_iter()
                .filter(|record| record["waits"] == true);
            until_unfinished(broker, stream, waiting.count()).await;
        }
    }
    all_written
}

/// Expects exactly these records, in the order of each shard.
async fn expect(subscription: &mut Subscription, mut records: Vec<&Value>) {
    assert!(!records.is_empty());
    while !records.is_empty() {
        let Delivery::Record(record) = next(subscription).await else {
            panic!("a gap comes before {records:?}");
        };
        let expected = records.iter().position(|stored| stored["shard"] == record.shard);
        let expected = records.remove(expected.unwrap());
        assert_eq!(expected["offset"], record.offset);
        assert_eq!(expected["value"].as_str().unwrap().as_bytes(), record.value);
    }
}

/// Joins the group `workers`, and expects exactly those of these records that are due.
async fn do_jobs(client: &Client, stream: &str, mut records: Vec<&Value>) -> Member {
    records.retain(|record| record["waits"] != true);
    let mut group = client.subscribe(stream).start(Start::Earliest).group("workers");
    if stream == "tables" {
        group = group.ordered().keys_at_once(4);
    }
    let member = open(group).await;
    while !records.is_empty() {
        let job = next_job(&member).await;
        let is_same = |stored: &&Value| stored["value"].as_str().unwrap().as_bytes() == job.record().value;
        let expected = records.remove(records.iter().position(is_same).unwrap());
        let usual_attempt = if expected["committed"] == true { 2 } else { 1 };
        let attempt = expected["attempt"].as_u64().unwrap_or(usual_attempt);
        assert_eq!(u64::from(job.attempt()), attempt, "{expected}");
        job.ack();
    }
    member
}

/// Waits until the group `workers` has this many unfinished jobs. A scheduled one counts as lag until it is postponed.
async fn until_unfinished(broker: &Process, stream: &str, jobs: usize) {
    let path = format!("/api/v1/streams/{stream}/groups");
    until(
        async || broker.api().call(Method::GET, &path, None).await.1["groups"][0].take(),
        |group| {
            let count = |field: &str| group[field].as_u64();
            count("lag")
                .zip(count("postponed"))
                .is_some_and(|(lag, postponed)| lag + postponed == jobs as u64)
        },
    )
    .await;
}

/// Repeats a request until it is answered as it was, since leaders may still change.
async fn replay(broker: &Process, exchange: &Value) {
    let method = exchange["method"].as_str().unwrap();
    let path = exchange["path"].as_str().unwrap();
    let body = Some(exchange["body"].clone()).filter(|body| !body.is_null());
    let varying = [VARYING_FIELDS, ALSO_VARYING].concat();
    let differences = async || {
        let (status, response) = broker
            .api()
            .call(method.parse().unwrap(), path, body.clone())
            .await;
        (
            method,
            path,
            status,
            lost(&exchange["answer"], &response, &varying),
        )
    };
    until(differences, |(.., status, lost)| {
        exchange["status"] == *status && lost.is_empty()
    })
    .await;
}
