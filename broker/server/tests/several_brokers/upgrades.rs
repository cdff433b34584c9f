//! Brokers finalize the upgrade by themselves as soon as none holds its formats, and refuse a hold that they cannot keep.

use std::{ffi::OsStr, fs, path::Path, process::Stdio};

use felix_released::{LAST_RELEASE, path};
use hyper::Method;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    process::Command,
};

use super::{
    released_volumes::copy_stored_volume,
    test_cluster::{TestCluster, until},
};
use crate::support::{
    process::{self, Process},
    within,
};

pub(super) const CURRENT_RELEASE: &str = env!("CARGO_PKG_VERSION");

pub(super) async fn finalized_release(broker: &Process) -> Value {
    let (_, mut info) = broker.api().call(Method::GET, "/api/v1/broker", None).await;
    info["finalizedRelease"].take()
}

pub(super) async fn until_finalized(broker: &Process, release: &str) {
    until(
        async || finalized_release(broker).await,
        |finalized| finalized == release,
    )
    .await;
}

async fn start_alone(directory: &Path, flags: &[&str]) -> Process {
    process::start_with(directory, process::own_addresses(), flags).await
}

/// A broker that is not expected to serve, or whose log the test reads from its first line.
pub(super) fn command(program: &Path, directory: &Path, flags: &[impl AsRef<OsStr>]) -> Command {
    let mut command = process::command_of(program);
    command.arg("--data-dir").arg(directory).args(flags);
    command.args(["quic", "metrics", "admin"].map(|port| format!("--{port}-bind=127.0.0.1:0")));
    command
}

/// Runs a broker until it logs a line with one of these texts, and returns that line.
pub(super) async fn first_line_with(mut command: Command, texts: &[&str]) -> String {
    let mut broker = command.stderr(Stdio::piped()).spawn().unwrap();
    let mut log = BufReader::new(broker.stderr.take().unwrap()).lines();
    loop {
        let line = within(log.next_line()).await.unwrap().unwrap();
        if texts.iter().any(|text| line.contains(text)) {
            broker.kill().await.unwrap();
            return line;
        }
    }
}

#[tokio::test]
async fn a_new_broker_is_finalized_from_its_first_start() {
    let volume = tempfile::tempdir().unwrap();
    let broker = start_alone(volume.path(), &[]).await;
    assert_eq!(finalized_release(&broker).await, CURRENT_RELEASE);
}

#[tokio::test]
async fn a_single_broker_finalizes_when_its_hold_is_removed_and_then_warns_of_one() {
    let volume = tempfile::tempdir().unwrap();
    for _ in 0..2 {
        let broker = start_alone(volume.path(), &["--hold-formats-at", LAST_RELEASE]).await;
        assert_eq!(finalized_release(&broker).await, LAST_RELEASE);
        assert!(broker.terminate().await.success());
    }
    let broker = start_alone(volume.path(), &[]).await;
    until_finalized(&broker, CURRENT_RELEASE).await;
    broker.kill().await;

    // The warning may precede the line which says that the broker serves.
    let held = command(
        &process::program(),
        volume.path(),
        &["--hold-formats-at", LAST_RELEASE],
    );
    let warning = first_line_with(held, &["comes too late"]).await;
    assert!(
        warning.contains(&format!("a rollback to {LAST_RELEASE} is not possible")),
        "{warning}"
    );
}

#[tokio::test]
async fn an_older_hold_is_refused_before_anything_changes() {
    let folder = tempfile::tempdir().unwrap();
    let volume = folder.path().join("volume");
    copy_stored_volume(&path("samples/level-2-single/volumes/0"), &volume);
    let stored = || fs::read(volume.join("catalogue.json")).unwrap();
    let before = stored();
    let held = command(&process::program(), &volume, &["--hold-formats-at=0.6.0"]);
    let (status, errors) = process::run_to_end(held).await;
    assert!(!status.success());
    assert!(
        errors.contains("set the hold to 0.7.0 while the brokers still run 0.7.0"),
        "{errors}"
    );
    assert_eq!(stored(), before);
}

#[tokio::test]
async fn a_cluster_finalizes_when_its_last_broker_has_dropped_the_hold() {
    let mut cluster = TestCluster::new();
    cluster.flags.insert("hold-formats-at", LAST_RELEASE.to_owned());
    let mut cluster = cluster.with_three_brokers().await;
    cluster.flags.remove("hold-formats-at");
    for broker in 0..2 {
        cluster.stop(broker).await;
        cluster.start(broker).await;
        cluster.until_healthy().await;
    }
    // A broker that is down may come back with the last release.
    cluster.kill(2).await;
    cluster.put_stream(0, "orders", json!({"class": "quorum"})).await;
    assert_eq!(finalized_release(&cluster[0]).await, LAST_RELEASE);
    cluster.start(2).await;
    for broker in 0..3 {
        until_finalized(&cluster[broker], CURRENT_RELEASE).await;
    }
}
