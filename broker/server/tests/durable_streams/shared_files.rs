//! Large batches stay in the shared files, and small ones are settled.

use felix_client::Start;

use super::{broker, expect, subscribe};
use crate::{
    several_brokers::test_cluster::until,
    support::{
        logs::{self, SHARED_BYTES},
        metric, numbered,
        process::{self, Process},
        publish,
    },
};

const SETTLED_BYTES: &str = "felix_log_settled_bytes_total";
/// The stream's ring takes such a batch.
const LARGE: usize = 50_000;

async fn value(broker: &Process, series: &str) -> u64 {
    metric(&broker.metrics_text().await, series).unwrap()
}

#[tokio::test]
async fn large_batches_stay_in_a_shared_file_after_a_kill_and_small_ones_are_settled() {
    let (directory, broker) = broker().await;
    let volume = directory.path();
    publish(&broker.client().await, 0..3, 8).await;
    broker.kill().await;

    // A start closes the file that was open.
    let broker = process::start(volume, None).await;
    until(async || value(&broker, SHARED_BYTES).await, |bytes| *bytes == 0).await;
    assert!(value(&broker, SETTLED_BYTES).await > 0);
    // A file with less than 1 MiB is settled as a whole.
    publish(&broker.client().await, 3..33, LARGE).await;
    let shared_bytes = value(&broker, SHARED_BYTES).await;
    assert!(shared_bytes > 30 * LARGE as u64);
    broker.kill().await;

    let broker = process::start(volume, None).await;
    let mut subscription = subscribe(&broker.client().await, Start::Earliest).await;
    expect(&mut subscription, 0..33).await;
    assert_eq!(value(&broker, SHARED_BYTES).await, shared_bytes);
    // An orderly stop finishes all work on the shared files.
    assert!(broker.terminate().await.success());
    let copies = logs::find(volume, &numbered(4, LARGE));
    assert_eq!(copies.len(), 1);
    assert_eq!(copies[0].0.parent(), Some(&*volume.join("logs")));
}
