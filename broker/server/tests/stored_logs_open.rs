//! Every version opens the log in `tests/released/log-1` without loss. It has two segments with five records of producer 7, a named
//! subscription that has committed the first record, and a state file. The last record is only in the journal, as after a power loss.

use std::{fs, path::Path, process::Command};

use crate::support::{
    STREAM, next_number, numbered, process,
    wire::{batch, greeted, publisher_again, responses},
    within,
};
use felix_client::Start;
use tempfile::TempDir;

fn copy() -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/log-1/.");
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
    let (directory, mut printed) = (copy(), Vec::new());
    assert!(felix_broker::check(directory.path(), &mut printed).unwrap());
    assert!(!String::from_utf8(printed).unwrap().contains("state file"));
    has_records_producer_and_name(directory.path()).await;
}

#[tokio::test]
async fn the_first_format_opens_without_its_state_file() {
    let directory = copy();
    let entries = fs::read_dir(directory.path().join("logs")).unwrap();
    let folder = entries
        .map(|entry| entry.unwrap().path())
        .find(|path| path.is_dir())
        .unwrap();
    fs::remove_file(folder.join("state")).unwrap();
    has_records_producer_and_name(directory.path()).await;
}
