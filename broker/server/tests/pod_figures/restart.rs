//! How soon idle clients are subscribed again after their broker was killed.

use std::time::Instant;

use felix_client::{Delivery, GapReason, Subscription};
use hyper::Method;
use serde_json::json;
use tokio::task::JoinSet;

use crate::{
    support::{
        STREAM,
        process::{start, start_at},
        within,
    },
    table::{Bound, print},
};

const RUNS: usize = 9;
/// Connections with a subscription each.
const CLIENTS: u64 = 100;

pub(crate) async fn figures() {
    let mut seconds = Vec::with_capacity(RUNS);
    for _ in 0..RUNS {
        seconds.push(after_a_kill().await);
    }
    print(
        "restart: seconds from the start of the new process until the last of 100 idle clients is subscribed again",
        &seconds,
        Bound::Below(1.0),
    );
}

/// Seconds from the start of the new process, which includes the time until its port is open.
async fn after_a_kill() -> f64 {
    let directory = tempfile::tempdir().unwrap();
    let first = start(directory.path(), None).await;
    let path = format!("/api/v1/streams/{STREAM}");
    let api = first.api();
    let (status, response) = api
        .call(
            Method::PUT,
            &path,
            Some(json!({ "owner": "test", "spec": { "class": "memory" } })),
        )
        .await;
    assert_eq!(status, 201, "{response}");
    let mut readers = JoinSet::new();
    for _ in 0..CLIENTS {
        let subscription = within(first.client().await.subscribe(STREAM).open())
            .await
            .unwrap();
        readers.spawn(until_new_incarnation(subscription));
    }
    first.until_reset_table_has(CLIENTS).await;
    let addresses = first.addresses();
    first.kill().await;
    let begun = Instant::now();
    let second = start_at(directory.path(), addresses).await;
    readers.join_all().await;
    let seconds = begun.elapsed().as_secs_f64();
    second.kill().await;
    seconds
}

/// Waits until a subscription is open at the new process, which a gap shows.
async fn until_new_incarnation(mut subscription: Subscription) {
    let next = within(subscription.next()).await.unwrap().unwrap();
    assert!(matches!(next, Delivery::Gap(gap) if gap.reason == GapReason::FormerIncarnation));
}
