//! The last release opens the logs of a broker that was killed while it held its formats, and leaves those of a finalized one alone.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use felix_client::Delivery;
use felix_log::MIN_OFFSET_JUMP;
use felix_released::LAST_RELEASE;
use hyper::Method;
use serde_json::json;

use super::{
    records::{Stored, from_the_start, publisher, receive_all, send},
    test_cluster::{TestCluster, until},
    upgrades::{CURRENT_RELEASE, command, first_line_with, until_finalized},
    versions::released_program,
};
use crate::support::{
    STREAM, logs, next, number_of,
    process::{self, Process},
};

const RECORD_BYTES: usize = 50_000;
/// These fill about three segments.
const RECORDS: u64 = 64;

/// A stream of one shard, with the records that were acknowledged.
struct Filled {
    name: &'static str,
    stored: Stored,
}

impl Filled {
    /// Makes the stream, lets retention remove its first segments, and then fills further ones.
    async fn new(broker: &Process, name: &'static str, class: &str) -> Self {
        let api = broker.api();
        let path = format!("/api/v1/streams/{name}");
        let keep = async |bytes: u64| {
            let body = json!({"owner": "test", "spec": {"class": class, "retention": {"bytes": bytes}}});
            let put = async || api.call(Method::PUT, &path, Some(body.clone())).await;
            until(put, |(status, _)| *status < 300).await;
        };
        let mut filled = Self {
            name,
            stored: Stored::new(),
        };
        keep(1 << 20).await;
        filled.publish(broker).await;
        let shards = async || api.call(Method::GET, &format!("{path}/shards"), None).await.1;
        until(shards, |view| view["shards"][0]["firstOffset"].as_u64() > Some(1)).await;
        keep(1 << 30).await;
        filled.publish(broker).await;
        filled
    }

    async fn publish(&mut self, broker: &Process) {
        let publisher = publisher(&broker.client().await, self.name).await;
        let first = self.stored.len() as u64;
        // A segment ends only between two batches.
        for number in (first..first + RECORDS).step_by(4) {
            self.stored
                .extend(send(&publisher, number..number + 4, RECORD_BYTES).await);
        }
    }

    /// Publishes further records, and reads all that retention has kept. There must be neither a gap nor an offset jump.
    async fn check(&mut self, broker: &Process) {
        self.publish(broker).await;
        assert!(self.stored.values().all(|(_, offset)| *offset < MIN_OFFSET_JUMP));
        let mut reader = from_the_start(&broker.client().await, self.name).await;
        let Delivery::Record(first) = next(&mut reader).await else {
            panic!("{} begins with a gap", self.name)
        };
        let first = number_of(&first.value);
        assert!(first < RECORDS, "{} begins with record {first}", self.name);
        receive_all(&mut reader, self.stored.clone().split_off(&(first + 1))).await;
    }
}

fn contents(volume: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let with_bytes = |path: PathBuf| (path.clone(), fs::read(path).unwrap());
    logs::files(volume).into_iter().map(with_bytes).collect()
}

/// Starts the last release on a finalized volume, and waits until it refuses that.
async fn assert_refused(released: &Path, volume: &Path, flags: &[String]) {
    assert!(!logs::names(volume, "shared-").is_empty());
    let before = contents(volume);
    let refusal = "use the version that wrote it";
    first_line_with(command(released, volume, flags), &[refusal]).await;
    let mut after = contents(volume);
    for (path, bytes) in before {
        assert!(
            after.remove(&path) == Some(bytes),
            "{} was changed",
            path.display()
        );
    }
    assert!(after.is_empty(), "{:?} were created", after.keys());
}

#[tokio::test]
async fn last_release_opens_the_held_logs_of_a_single_broker_and_refuses_finalized_ones() {
    let Some(released) = released_program(&[]) else {
        return;
    };
    let directory = tempfile::tempdir().unwrap();
    let volume = directory.path();
    let start = async |program: &Path, flags: &[&str]| {
        let command = process::command_of(program);
        process::start_by(command, volume, process::own_addresses(), flags).await
    };
    let current = process::program();
    let broker = start(&current, &["--hold-formats-at", LAST_RELEASE]).await;
    let mut orders = Filled::new(&broker, STREAM, "durable").await;
    broker.kill().await;
    assert!(!logs::names(volume, "journal-kept-").is_empty());

    let broker = start(&released, &[]).await;
    orders.check(&broker).await;
    broker.kill().await;

    let broker = start(&current, &[]).await;
    until_finalized(&broker, CURRENT_RELEASE).await;
    orders.check(&broker).await;
    broker.kill().await;
    assert_refused(&released, volume, &[]).await;
    orders.check(&start(&current, &[]).await).await;
}

#[tokio::test]
async fn last_release_opens_the_held_logs_of_a_cluster_after_a_kill_under_load() {
    let Some(released) = released_program(&[]) else {
        return;
    };
    let mut cluster = TestCluster::new();
    cluster.flags.insert("hold-formats-at", LAST_RELEASE.to_owned());
    let mut cluster = cluster.with_three_brokers().await;
    let mut loads = Vec::new();
    let mut streams = Vec::new();
    for (class, name) in [("durable", STREAM), ("quorum", "ledger")] {
        loads.push(cluster.load(class, json!({"class": class, "shards": 3})).await);
        streams.push(Filled::new(&cluster[0], name, class).await);
    }
    for broker in 0..3 {
        cluster.kill(broker).await;
    }
    cluster.program = released;
    for broker in 0..3 {
        assert!(!logs::names(&cluster.volume(broker), "journal-kept-").is_empty());
        cluster.start(broker).await;
    }
    cluster.until_healthy().await;
    for stream in &mut streams {
        stream.check(&cluster[0]).await;
    }
    for load in loads {
        load.until_acks().await.unwrap();
        let records = load.finish().await.unwrap();
        println!("back after a kill: {records} records, none lost");
    }
}

/// The finalization is the last change of the catalogue here, so the broker's stored catalogue may lack it.
#[tokio::test]
async fn last_release_refuses_the_finalized_logs_of_a_cluster() {
    let Some(released) = released_program(&[]) else {
        return;
    };
    let mut cluster = TestCluster::new();
    let current = std::mem::replace(&mut cluster.program, released.clone());
    let mut cluster = cluster.with_three_brokers().await;
    let mut orders = Filled::new(&cluster[0], STREAM, "durable").await;
    let mut ledger = Filled::new(&cluster[0], "ledger", "quorum").await;
    cluster.program = current;
    for broker in 0..3 {
        cluster.stop(broker).await;
        cluster.start(broker).await;
        cluster.until_healthy().await;
    }
    let owner = cluster.leaders(0, STREAM).await[0];
    until_finalized(&cluster[owner], CURRENT_RELEASE).await;
    orders.publish(&cluster[owner]).await;
    ledger.publish(&cluster[owner]).await;
    let volume = cluster.volume(owner);
    until(async || logs::names(&volume, "journal-kept-"), Vec::is_empty).await;
    cluster.kill(owner).await;

    assert_refused(&released, &volume, &cluster.arguments(owner)).await;
    cluster.start(owner).await;
    cluster.until_healthy().await;
    orders.check(&cluster[owner]).await;
    ledger.check(&cluster[owner]).await;
}
