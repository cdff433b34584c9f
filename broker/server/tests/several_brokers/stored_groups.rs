//! Every version opens the volumes in `tests/released/catalogue-5` and `groups-2` (one broker, durable), and `cluster-3` (three
//! brokers, quorum).
//!
//! Their stream has the records 0 to 4 in one shard. The group `billing` has acked 0, 1 and 3, and has nacked 2 once. In
//! `groups-2-postponed`, it has postponed 2 instead, to a time that has passed, and 0 was redriven. In `groups-2-scheduled`, the
//! five records were scheduled for times that have passed, and a range of the schedule still has 2 and 4.

use std::{fs, path::Path};

use felix_client::{Client, Start};
use tempfile::TempDir;

use super::{released_volumes::copy_stored_volume, test_cluster::TestCluster};
use crate::{
    groups::workers::next_job,
    support::{STREAM, number_of, process::Process, sample_clock, within},
};

const AFTER_THE_NACK: &[(u64, u32)] = &[(2, 2), (4, 1)];

fn copy_sample(name: &str, to: &Path) {
    let released = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released");
    copy_stored_volume(&released.join(name), to);
}

async fn start_on(sample: &str, has_state_file: bool) -> (TempDir, Process) {
    let directory = tempfile::tempdir().unwrap();
    let volume = directory.path().join("volume");
    copy_sample(sample, &volume);
    for folder in fs::read_dir(volume.join("logs"))
        .unwrap()
        .filter(|_| !has_state_file)
    {
        fs::remove_file(folder.unwrap().path().join("state")).ok();
    }
    (directory, sample_clock::start(&volume).await)
}

/// `expected` has the number and the attempt of each job.
async fn group_resumes(client: &Client, expected: &[(u64, u32)]) {
    let member = within(
        client
            .subscribe(STREAM)
            .group("billing")
            .start(Start::Latest)
            .open(),
    )
    .await
    .unwrap();
    let mut attempts = Vec::new();
    for _ in expected {
        let job = next_job(&member).await;
        attempts.push((number_of(&job.record().value), job.attempt()));
        job.ack();
    }
    attempts.sort_unstable();
    assert_eq!(attempts, expected);
}

#[tokio::test]
async fn the_first_format_of_a_single_broker_opens() {
    let (_directory, broker) = start_on("catalogue-5", true).await;
    group_resumes(&broker.client().await, AFTER_THE_NACK).await;
}

#[tokio::test]
async fn the_second_format_opens_from_its_state_file_and_from_its_deltas() {
    for has_state_file in [true, false] {
        let (_directory, broker) = start_on("groups-2", has_state_file).await;
        group_resumes(&broker.client().await, AFTER_THE_NACK).await;
    }
}

#[tokio::test]
async fn postponed_and_redriven_records_open_from_the_state_file_and_from_the_log() {
    for has_state_file in [true, false] {
        let (_directory, broker) = start_on("groups-2-postponed", has_state_file).await;
        group_resumes(&broker.client().await, &[(0, 1), (2, 1), (4, 1)]).await;
    }
}

#[tokio::test]
async fn scheduled_records_open_from_the_state_file_and_from_the_log() {
    for has_state_file in [true, false] {
        let (_directory, broker) = start_on("groups-2-scheduled", has_state_file).await;
        group_resumes(&broker.client().await, &[(2, 1), (4, 1)]).await;
    }
}

#[tokio::test]
async fn the_first_format_of_a_cluster_opens() {
    let mut cluster = TestCluster::new().with_sample_clock();
    for broker in 0..3 {
        copy_sample(&format!("cluster-3/{broker}"), &cluster.volume(broker));
        cluster.start(broker).await;
    }
    cluster.until_healthy().await;
    assert!(cluster.get(0, "cluster").await["level"].as_u64() >= Some(3));
    group_resumes(&cluster[0].client().await, AFTER_THE_NACK).await;
}
