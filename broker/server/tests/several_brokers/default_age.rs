//! An age that nobody has set removes no record that a group or a named subscription has yet to finish, and no dead letter that waits
//! for a redrive.

use std::time::Duration;

use felix_client::{Delivery, GroupEvent};
use serde_json::{Value, json};

use super::{
    records::{from_the_start, named, publisher, receive_all, send},
    test_cluster::TestCluster,
};
use crate::support::{next, number_of, numbered, syncs::build_preloaded, within};

async fn until_removed(cluster: &TestCluster, stream: &str) {
    let path = format!("streams/{stream}/shards");
    within(async {
        let has_first = |shard: &Value| shard["firstOffset"] == 0;
        while cluster.get(0, &path).await["shards"]
            .as_array()
            .unwrap()
            .iter()
            .any(has_first)
        {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    })
    .await;
}

async fn restart_eight_days_later(cluster: &mut TestCluster) {
    let library = cluster.directory.path().join("clock.so");
    build_preloaded(&library, include_str!("../support/clock.c"));
    let library = library.display().to_string().leak();
    cluster
        .variables
        .extend([("LD_PRELOAD", &*library), ("DAYS_AHEAD", "8")]);
    for number in 0..3 {
        cluster.kill(number).await;
    }
    for number in 0..3 {
        cluster.start(number).await;
    }
    cluster.until_fully_replicated().await;
}

#[tokio::test]
async fn after_eight_days_only_the_streams_with_a_consumer_and_no_age_have_their_records() {
    let mut cluster = TestCluster::new().with_three_brokers().await;
    let client = cluster[0].client().await;
    let week = json!({ "ageSeconds": 7 * 86_400 });
    let mut kept = Vec::new();
    for (stream, spec) in [
        ("durable-group", json!({ "class": "durable" })),
        ("durable-name", json!({ "class": "durable" })),
        ("quorum-group", json!({ "class": "quorum" })),
        ("quorum-name", json!({ "class": "quorum" })),
        ("unread", json!({ "class": "quorum" })),
        ("set-name", json!({ "class": "quorum", "retention": week })),
    ] {
        cluster.put_stream(0, stream, spec).await;
        cluster.until_fully_replicated().await;
        if stream.ends_with("group") {
            let member = client.subscribe(stream).group("mailers");
            within(within(member.open()).await.unwrap().close())
                .await
                .unwrap();
        } else if stream.ends_with("name") {
            drop(named(&client, stream, "archive").await);
        }
        // They fill a segment, so the batch of the next election cannot make the first one young again.
        let records = send(&publisher(&client, stream).await, 0..5, 512 << 10).await;
        kept.push((stream, records));
    }
    let expiring = kept.split_off(4);
    let topic = json!({ "class": "durable", "shards": 3, "partitioner": "kafka" });
    cluster.put_stream(0, "topic", topic).await;
    send(&publisher(&client, "topic").await, 0..30, 8).await;
    cluster.until_fully_replicated().await;

    restart_eight_days_later(&mut cluster).await;
    for (stream, _) in expiring {
        until_removed(&cluster, stream).await;
    }

    // What the other shards have removed is older than a fresh value, although all that they still have is newer.
    until_removed(&cluster, "topic").await;
    let client = cluster[0].client().await;
    let topic = publisher(&client, "topic").await;
    for key in 0..10 {
        send(&topic, key..key + 1, 8).await;
    }
    let first = within(client.get("topic", numbered(0, 8))).await.unwrap();
    assert_eq!(first.value.unwrap(), numbered(0, 8));

    // The followers have to keep the records too.
    for (stream, records) in kept.clone() {
        receive_all(&mut from_the_start(&client, stream).await, records).await;
    }
    for stopped in 0..3 {
        cluster.stop(stopped).await;
        let client = cluster[(stopped + 1) % 3].client().await;
        for (stream, records) in kept[2..].iter().cloned() {
            receive_all(&mut from_the_start(&client, stream).await, records).await;
        }
        cluster.start(stopped).await;
        cluster.until_fully_replicated().await;
    }
}

#[tokio::test]
async fn after_eight_days_every_replica_has_the_dead_letters_that_no_redrive_has_done() {
    let mut cluster = TestCluster::new().with_three_brokers().await;
    let client = cluster[0].client().await;
    for stream in ["jobs", "waiting", "done"] {
        cluster.put_stream(0, stream, json!({ "class": "quorum" })).await;
    }
    cluster.until_fully_replicated().await;
    send(&publisher(&client, "jobs").await, 0..5, 512 << 10).await;
    for letters in ["waiting", "done"] {
        let builder = client.subscribe("jobs").group(letters).dead_letters(letters, 1);
        let member = within(builder.open()).await.unwrap();
        for _ in 0..5 {
            let Some(GroupEvent::Job(job)) = within(member.next()).await.unwrap() else {
                panic!("a job is missing");
            };
            job.reject("no such account").unwrap();
        }
        within(member.close()).await.unwrap();
    }
    // A redrive ends by committing this name.
    let name = felix_dead_letter::progress_name("jobs", "done");
    let mut redrive = within(client.subscribe("done").name(&name).open()).await.unwrap();
    for _ in 0..5 {
        next(&mut redrive).await;
    }
    within(redrive.commit()).await.unwrap();
    drop(redrive);
    // This stores the commit on all replicas.
    drop(named(&client, "done", "later").await);
    cluster.until_fully_replicated().await;

    restart_eight_days_later(&mut cluster).await;
    until_removed(&cluster, "done").await;
    for stopped in 0..3 {
        cluster.stop(stopped).await;
        let client = cluster[(stopped + 1) % 3].client().await;
        let first = next(&mut from_the_start(&client, "waiting").await).await;
        assert!(matches!(first, Delivery::Record(letter) if number_of(&letter.value) == 0));
        cluster.start(stopped).await;
        cluster.until_fully_replicated().await;
    }
}
