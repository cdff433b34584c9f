//! Volumes that come from a volume snapshot use no offset twice, and every subscriber gets a gap. If nobody has marked
//! them, they refuse the readers that would skip records.

use std::{collections::BTreeSet, ffi::OsStr, path::Path};

use felix_client::{Client, ErrorCode, Start, SubscribeError};
use serde_json::json;

use super::{
    records::{Stored, from_the_start, named, publisher, receive, receive_all, send},
    test_cluster::{TestCluster, copy_volume},
};
use crate::support::{process, within};

const CLASSES: [&str; 2] = ["durable", "quorum"];

async fn mark_restored(volume: &Path, number: &str) -> (bool, String) {
    let arguments = [OsStr::new("restored"), volume.as_os_str(), OsStr::new(number)];
    let (status, errors) = process::run_to_end(process::command(&arguments)).await;
    (status.success(), errors)
}

/// The shards that had a gap before these records came.
async fn gaps_before(mut subscription: felix_client::Subscription, records: Stored) -> Vec<u32> {
    let mut shards = receive(&mut subscription, records).await;
    shards.dedup();
    shards
}

async fn start_all(cluster: &mut TestCluster) -> Client {
    for number in 0..3 {
        cluster.start(number).await;
    }
    cluster.until_fully_replicated().await;
    cluster[0].client().await
}

async fn stop_all(cluster: &mut TestCluster) {
    for number in 0..3 {
        cluster.kill(number).await;
    }
}

#[tokio::test]
async fn the_same_backup_is_restored_twice_and_no_offset_is_used_again() {
    let mut cluster = TestCluster::new().with_three_brokers().await;
    let client = cluster[0].client().await;
    let mut kept = Vec::new();
    for class in CLASSES {
        cluster
            .put_stream(0, class, json!({"class": class, "shards": 3}))
            .await;
        cluster.until_fully_replicated().await;
        drop(named(&client, class, "billing").await);
        kept.push(send(&publisher(&client, class).await, 0..30, 8).await);
    }
    let (is_marked, errors) = mark_restored(&cluster.volume(0), "1").await;
    assert!(!is_marked && errors.contains("in use"), "{errors}");
    stop_all(&mut cluster).await;
    (0..3).for_each(|number| copy_volume(&cluster.volume(number), &cluster.volume(10 + number)));

    let mut positions = [None, None];
    let mut used = BTreeSet::new();
    for restore in 0..3_u64 {
        for number in 0..3 {
            copy_volume(&cluster.volume(10 + number), &cluster.volume(number));
            if restore == 1 {
                assert!(mark_restored(&cluster.volume(number), "1").await.0);
            }
        }
        if restore == 2 {
            cluster.flags.insert("restores", "2".to_owned());
        }
        let client = start_all(&mut cluster).await;
        for ((class, kept), position) in CLASSES.into_iter().zip(&kept).zip(&mut positions) {
            let numbers = 100 * (restore + 1)..100 * (restore + 1) + 60;
            let new = send(&publisher(&client, class).await, numbers, 8).await;
            assert!(
                new.values().all(|position| used.insert((class, *position))),
                "{class}: {new:?}"
            );
            let all: Stored = kept
                .iter()
                .chain(&new)
                .map(|(number, position)| (*number, *position))
                .collect();
            if let Some(later_than_the_backup) = position.take() {
                let resumed = within(client.subscribe(class).resume(later_than_the_backup).open()).await;
                assert_eq!(gaps_before(resumed.unwrap(), new).await, [0, 1, 2], "{class}");
                let billing = named(&client, class, "billing").await;
                assert_eq!(gaps_before(billing, all.clone()).await, [0, 1, 2], "{class}");
            }
            let mut reader = from_the_start(&client, class).await;
            receive(&mut reader, all).await;
            *position = Some(reader.position());
            let losses = &cluster.get(0, &format!("streams/{class}")).await["stream"]["losses"];
            assert_eq!(losses.as_u64().unwrap_or(0), 3 * restore, "{class}");
        }
        stop_all(&mut cluster).await;
    }

    // The setting stays the same, so the offsets do not jump again. An offset jump does not count as damage.
    let (is_marked, errors) = mark_restored(&cluster.volume(0), "2").await;
    assert!(!is_marked && errors.contains("a higher number"), "{errors}");
    assert!(felix_broker::check(&cluster.volume(0), &mut std::io::stdout()).unwrap());
    let client = start_all(&mut cluster).await;
    for (class, position) in CLASSES.into_iter().zip(positions) {
        let mut reader = within(client.subscribe(class).resume(position.unwrap()).open())
            .await
            .unwrap();
        let new = send(&publisher(&client, class).await, 900..930, 8).await;
        receive_all(&mut reader, new).await;
    }
}

fn refusal<T>(outcome: Result<T, SubscribeError>) -> ErrorCode {
    let Err(SubscribeError::Refused { code, .. }) = outcome else {
        panic!("the reader is not refused");
    };
    code
}

#[tokio::test]
async fn an_unmarked_snapshot_refuses_each_reader_that_would_skip_records() {
    let mut cluster = TestCluster::new().with_three_brokers().await;
    let client = cluster[0].client().await;
    let mut early = Vec::new();
    for class in CLASSES {
        cluster.put_stream(0, class, json!({"class": class})).await;
        cluster.until_fully_replicated().await;
        let kept = send(&publisher(&client, class).await, 0..5, 8).await;
        let mut reader = from_the_start(&client, class).await;
        receive_all(&mut reader, kept).await;
        early.push(reader.position());
    }
    stop_all(&mut cluster).await;
    (0..3).for_each(|number| copy_volume(&cluster.volume(number), &cluster.volume(10 + number)));

    let client = start_all(&mut cluster).await;
    let mut late = Vec::new();
    for (class, early) in CLASSES.into_iter().zip(&early) {
        let lost = send(&publisher(&client, class).await, 5..10, 8).await;
        let mut reader = within(client.subscribe(class).resume(early.clone()).open())
            .await
            .unwrap();
        receive_all(&mut reader, lost).await;
        let idle = within(client.subscribe(class).open()).await.unwrap();
        let filtered = client
            .subscribe(class)
            .key("none")
            .start(Start::Earliest)
            .until_end();
        let mut filtered = within(filtered.open()).await.unwrap();
        assert!(within(filtered.next()).await.unwrap().is_none());
        // The text is what programs save.
        let saved = [&reader, &idle, &filtered].map(|reader| reader.position().to_string());
        late.push((reader, saved));
    }
    stop_all(&mut cluster).await;
    (0..3).for_each(|number| copy_volume(&cluster.volume(10 + number), &cluster.volume(number)));

    let client = start_all(&mut cluster).await;
    for ((class, early), (mut running, saved)) in CLASSES.into_iter().zip(early).zip(late) {
        let mut code = refusal(within(running.next()).await);
        assert_eq!(code, ErrorCode::StartBeyondEnd, "{class}");
        let new = send(&publisher(&client, class).await, 10..30, 8).await;
        // An attempt from before the new records may still fail.
        while code == ErrorCode::StartBeyondEnd {
            code = refusal(within(running.next()).await);
        }
        assert_eq!(code, ErrorCode::LogDiverged, "{class}");
        for position in saved {
            let resumed = within(client.subscribe(class).resume(position.parse().unwrap()).open()).await;
            assert_eq!(refusal(resumed), ErrorCode::LogDiverged, "{class}: {position}");
        }
        let mut reader = within(client.subscribe(class).resume(early).open())
            .await
            .unwrap();
        receive_all(&mut reader, new).await;
    }
}
