//! A growth takes nothing from the programs that use the stream: not their room, their records, their gaps or their replies.

use std::{collections::BTreeMap, time::Duration};

use felix_client::{Client, Delivery, GroupEvent, Job, Member, Record, Start};
use felix_wire::shard_of_key;
use hyper::Method;
use serde_json::json;

use super::{KEYS, TestCluster, Traffic, cluster_with, grow, key, record, until};
use crate::support::{STREAM, number_of, within};

async fn publish(client: &Client, numbers: impl IntoIterator<Item = u64>) {
    let publisher = client.publisher(STREAM).open().await.unwrap();
    for number in numbers {
        drop(publisher.send(record(number)).await.unwrap());
    }
    within(publisher.flush()).await.unwrap();
}

async fn next_job(member: &Member) -> Job {
    let Some(GroupEvent::Job(job)) = within(member.next()).await.unwrap() else {
        panic!("no job")
    };
    job
}

#[tokio::test]
async fn a_growth_is_refused_if_the_readers_of_another_broker_would_not_fit() {
    let spec = json!({"class": "durable"});
    let cluster = TestCluster::new().with_little_memory().with_three_brokers().await;
    cluster.put_stream(0, STREAM, spec.clone()).await;
    let leader = cluster.leaders(0, STREAM).await[0];
    let client = cluster[leader].client().await;
    let mut subscriptions = Vec::new();
    for _ in 0..44 {
        subscriptions.push(client.subscribe(STREAM).open().await.unwrap());
    }
    let body = json!({"owner": "test", "spec": {"class": "durable", "shards": 256}});
    let (_, refusal) = cluster
        .change((leader + 1) % 3, Method::PUT, "streams/orders", Some(body))
        .await;
    assert_eq!(refusal["code"], "GrowthRefused", "{refusal}");
    assert!(
        refusal.to_string().contains("44 readers would each open"),
        "{refusal}"
    );
    grow(&cluster, &spec, 3).await;
}

#[tokio::test]
async fn two_growths_cannot_spend_the_same_room() {
    let cluster = TestCluster::new().with_little_memory().with_three_brokers().await;
    // Nobody reads them, so they do not reopen after a growth.
    let mut subscriptions = Vec::new();
    let mut clients = Vec::new();
    for name in ["a", "b"] {
        cluster.put_stream(0, name, json!({"class": "durable"})).await;
        let client = cluster[cluster.leaders(0, name).await[0]].client().await;
        for _ in 0..25 {
            subscriptions.push(client.subscribe(name).open().await.unwrap());
        }
        clients.push(client);
    }
    let grow = async |broker, path| {
        let body = json!({"owner": "test", "spec": {"class": "durable", "shards": 256}});
        cluster.change(broker, Method::PUT, path, Some(body)).await
    };
    let (one, other) = tokio::join!(grow(0, "streams/a"), grow(1, "streams/b"));
    assert!((one.0 == 200) != (other.0 == 200), "{one:?} {other:?}");
}

#[tokio::test]
async fn the_readers_of_a_deleted_stream_keep_no_room() {
    let spec = json!({"class": "durable"});
    let cluster = TestCluster::new().with_little_memory().with_three_brokers().await;
    cluster.put_stream(0, STREAM, spec.clone()).await;
    let client = cluster[cluster.leaders(0, STREAM).await[0]].client().await;
    let mut subscriptions = Vec::new();
    for _ in 0..44 {
        subscriptions.push(client.subscribe(STREAM).open().await.unwrap());
    }
    grow(&cluster, &spec, 2).await;
    drop(subscriptions);
    let (status, body) = cluster
        .change(0, Method::DELETE, "streams/orders?owner=test", None)
        .await;
    assert!(status < 300, "{body}");
    cluster.put_stream(0, STREAM, spec.clone()).await;
    grow(&cluster, &spec, 256).await;
}

#[tokio::test]
async fn a_growth_is_refused_until_a_stuck_key_is_finished() {
    let spec = json!({"class": "durable"});
    let cluster = cluster_with(&spec).await;
    let other = (cluster.leaders(0, STREAM).await[0] + 1) % 3;
    let client = cluster[0].client().await;
    let group = client.subscribe(STREAM).group("senders");
    let member = group.ordered().keys_at_once(8).open().await.unwrap();
    publish(&client, [7]).await;
    for _ in 0..5 {
        next_job(&member).await.nack_after(Duration::from_millis(1));
    }
    let job = next_job(&member).await;
    until(
        async || cluster.get(0, "streams/orders/groups").await,
        |shown| shown["groups"][0]["stuckKeys"].is_array(),
    )
    .await;
    let body = json!({"owner": "test", "spec": {"class": "durable", "shards": 2}});
    let (_, refusal) = cluster
        .change(other, Method::PUT, "streams/orders", Some(body))
        .await;
    let message = refusal["message"].as_str().unwrap();
    assert!(
        message.contains("group senders would wait for key \"7\""),
        "{message}"
    );
    job.ack();
    grow(&cluster, &spec, 2).await;
}

#[tokio::test]
async fn slow_test_only_readers_before_the_cut_wait_for_an_absent_parent() {
    let spec = json!({"class": "durable", "shards": 2});
    let mut cluster = cluster_with(&spec).await;
    let client = cluster[cluster.leaders(0, STREAM).await[0]].client().await;
    let subscribe = || client.subscribe(STREAM).start(Start::Earliest);
    let member = async |name| subscribe().group(name).ordered().open().await.unwrap();
    let waits = async || {
        client
            .state()
            .waiting_for_parents
            .remove(STREAM)
            .unwrap_or_default()
    };
    publish(&client, 0..KEYS).await;
    grow(&cluster, &spec, 6).await;
    let leaders = until(
        async || cluster.leaders(0, STREAM).await,
        |leaders| leaders.len() == 6,
    )
    .await;
    let added = if leaders[3] == leaders[1] { 5 } else { 3 };
    let moved = (KEYS..2 * KEYS)
        .find(|number| shard_of_key(key(*number).as_bytes(), 6).0 == added)
        .unwrap();

    let worker = member("ledger").await;
    until(waits, |waits| {
        *waits == BTreeMap::from([(2, 0), (3, 1), (4, 0), (5, 1)])
    })
    .await;
    let shown = cluster.get(0, "streams/orders/groups").await;
    assert_eq!(shown["groups"][0]["shards"][5]["waitsForShard"], 1, "{shown}");
    for _ in 0..KEYS {
        next_job(&worker).await.ack();
    }
    until(waits, BTreeMap::is_empty).await;
    within(worker.close()).await.unwrap();
    // The added shards have no records yet, so only the commit tells them of the cuts.
    let mut named = subscribe().name("archive").until_end().open().await.unwrap();
    while within(named.next()).await.unwrap().is_some() {}
    named.commit().await.unwrap();
    subscribe()
        .name("lagging")
        .open()
        .await
        .unwrap()
        .commit()
        .await
        .unwrap();
    let mut by_key = subscribe().key(key(moved)).open().await.unwrap();
    while within(by_key.next_until_caught_up()).await.unwrap().is_some() {}

    cluster.stop(leaders[added as usize]).await;
    cluster.stop(leaders[1]).await;
    cluster.start(leaders[added as usize]).await;
    let latest = client.subscribe(STREAM).key(key(moved)).open().await.unwrap();
    publish(&client, [moved]).await;
    let resumed = subscribe().key(key(moved)).resume(latest.position());
    let named = subscribe().name("archive");
    for (mut subscription, uses_parent) in [
        (by_key, false),
        (latest, false),
        (resumed.open().await.unwrap(), false),
        (named.open().await.unwrap(), true),
    ] {
        let delivery = within(subscription.next()).await.unwrap();
        assert!(matches!(delivery, Some(Delivery::Record(record)) if number_of(&record.value) == moved));
        assert!(uses_parent || subscription.unreachable_shards().is_empty());
    }
    let worker = member("ledger").await;
    assert_eq!(number_of(&next_job(&worker).await.record().value), moved);
    let _lagging = subscribe().name("lagging").open().await.unwrap();
    assert_eq!(waits().await[&added], 1);
}

#[tokio::test]
async fn the_first_offset_of_a_group_applies_only_to_the_shards_of_its_time() {
    let spec = json!({"class": "durable"});
    let cluster = cluster_with(&spec).await;
    let client = cluster[0].client().await;
    let group = |name| client.subscribe(STREAM).start(Start::Offset(10)).group(name);
    publish(&client, 0..10).await;
    within(group("early").open().await.unwrap().close())
        .await
        .unwrap();
    grow(&cluster, &spec, 2).await;
    publish(&client, 0..KEYS).await;
    let worker = group("early").open().await.unwrap();
    for _ in 0..KEYS {
        next_job(&worker).await.ack();
    }
}

#[tokio::test]
async fn a_memory_stream_keeps_its_groups_and_fails_no_request_or_record() {
    let spec = json!({"class": "memory"});
    let cluster = cluster_with(&spec).await;
    let client = cluster[0].client().await;
    let group = || client.subscribe(STREAM).group("workers");
    within(group().open().await.unwrap().close()).await.unwrap();

    let responder = client.responder(STREAM).open().await.unwrap();
    let requester = client.requester(STREAM).open().await.unwrap();
    let reply = tokio::spawn(async move { requester.request(Record::new("ping")).await });
    let unanswered = next_job(&responder).await;
    grow(&cluster, &spec, 2).await;
    next_job(&responder).await.reply("pong").unwrap();
    assert_eq!(within(reply).await.unwrap().unwrap(), "pong");
    drop((unanswered, responder));

    let mut traffic = Traffic::start(client.publisher(STREAM).open().await.unwrap(), 1000);
    for shards in 3..7 {
        grow(&cluster, &spec, shards).await;
        traffic.until_shards(shards).await;
    }
    traffic.stop().await;

    grow(&cluster, &spec, 7).await;
    publish(&client, 0..KEYS).await;
    let worker = group().open().await.unwrap();
    let mut jobs = 0;
    let mut has_gap = false;
    while jobs < KEYS || !has_gap {
        match within(worker.next()).await.unwrap().unwrap() {
            GroupEvent::Job(job) => {
                job.ack();
                jobs += 1;
            }
            GroupEvent::Gap(_) => has_gap = true,
        }
    }
}
