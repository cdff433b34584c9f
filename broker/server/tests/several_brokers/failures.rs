//! Brokers restart, fall silent, and lose their majority.

use std::{cell::Cell, fs};

use felix_wire::{ErrorCode, FEATURE_ROUTES, Frame, Incarnation, MetadataRequest, ShardId, StreamName};
use hyper::Method;
use rustix::process::Signal;
use serde_json::json;

use super::{
    records::{from_the_start, publisher, receive, receive_all, send, shards_of},
    test_cluster::{TestCluster, until},
};
use crate::{
    authentication::setup as auth,
    support::{STREAM, wire, within},
};

#[tokio::test]
async fn a_restart_ends_only_the_memory_shards_of_its_broker() {
    let mut cluster = TestCluster::new()
        .without_direct_routes()
        .with_three_brokers()
        .await;
    cluster
        .put_stream(0, STREAM, json!({"class": "durable", "shards": 6}))
        .await;
    cluster.put_stream(0, "prices", json!({"shards": 6})).await;
    let client = cluster[1].client().await;
    let leaders = cluster.current_leaders(1, "prices").await;
    let orders = publisher(&client, STREAM).await;
    let mut read_orders = from_the_start(&client, STREAM).await;
    let mut read_prices = from_the_start(&client, "prices").await;
    receive_all(
        &mut read_prices,
        send(&publisher(&client, "prices").await, 0..100, 8).await,
    )
    .await;
    // A shard recognises a retry only from a producer of which it has stored a batch.
    receive_all(&mut read_orders, send(&orders, 0..100, 8).await).await;
    let is_back = Cell::new(false);
    let restart = async {
        until(
            async || cluster.metric(0, "felix_publish_records_total").await,
            |records| *records > 150,
        )
        .await;
        cluster.kill(0).await;
        cluster.start(0).await;
        cluster.until_healthy().await;
        is_back.set(true);
    };
    let load = async {
        for first in (100..).step_by(100).take_while(|_| !is_back.get()) {
            receive_all(&mut read_orders, send(&orders, first..first + 100, 100).await).await;
        }
    };
    tokio::join!(load, restart);
    let later = send(&publisher(&client, "prices").await, 100..200, 8).await;
    assert_eq!(receive(&mut read_prices, later).await, shards_of(&leaders, 0));
}

#[tokio::test]
async fn durable_shards_wait_for_a_silent_broker_and_memory_shards_move() {
    let cluster = TestCluster::new().with_three_brokers().await;
    cluster
        .put_stream(0, STREAM, json!({"class": "durable", "shards": 3}))
        .await;
    cluster.put_stream(0, "prices", json!({"shards": 3})).await;
    let silent = cluster.current_leaders(0, STREAM).await[0];
    let near = (silent + 1) % 3;
    let moving = shards_of(&cluster.current_leaders(0, "prices").await, silent);
    let client = cluster[near].client().await;
    let stored = send(&publisher(&client, STREAM).await, 0..50, 8).await;
    let mut prices = from_the_start(&client, "prices").await;
    let early = send(&publisher(&client, "prices").await, 0..50, 8).await;
    let held = early.values().filter(|(shard, _)| *shard == moving[0]).count() as u64;
    receive_all(&mut prices, early).await;
    let (_endpoint, connection) = wire::connect(&cluster[near]).await;
    let (mut requests, mut updates) = within(connection.open_bi()).await.unwrap();
    let Frame::Hello(mut hello) = wire::hello() else {
        unreachable!()
    };
    hello.features |= FEATURE_ROUTES;
    for frame in [
        Frame::Hello(hello),
        Frame::MetadataRequest(MetadataRequest {
            stream: StreamName::new("prices").unwrap(),
        }),
    ] {
        within(requests.write_all(&wire::encoded(&frame))).await.unwrap();
        auth::response(&mut updates).await.unwrap();
    }

    cluster.signal(silent, Signal::STOP);
    let Frame::Routes(routes) = wire::read_frame(&mut updates).await else {
        panic!("no routes")
    };
    assert_eq!(routes.shards, [ShardId(moving[0])]);
    assert!(!cluster.current_leaders(near, "prices").await.contains(&silent));
    assert_eq!(
        cluster.get(near, "streams/orders").await["stream"]["waitingShards"],
        json!([0])
    );
    assert_eq!(
        cluster.get(near, "streams/orders/shards").await["shards"][0]["state"],
        "waiting"
    );
    assert_eq!(cluster.metric(near, "felix_shards_waiting").await, 1);
    let (code, message) = auth::hello(&cluster[near], "")
        .await
        .unwrap()
        .open(wire::open_publish(7))
        .await
        .unwrap_err();
    assert!(
        code == ErrorCode::NotLeader && message.contains(&format!("broker b{silent}")),
        "{message}"
    );
    let later = send(
        &publisher(&cluster[near].client().await, "prices").await,
        50..100,
        8,
    )
    .await;

    wake_alone_and_publish(&cluster, silent, moving[0]).await;
    cluster.until_healthy().await;
    let abandoned = until(
        async || cluster.metric(silent, "felix_abandoned_records_total").await,
        |records| *records > 0,
    )
    .await;
    // It cannot know when it was replaced, so it may count all records of the former incarnation.
    assert!(abandoned <= held + 1, "{abandoned} records of {held} and one");
    assert_eq!(cluster.metric(near, "felix_abandoned_records_total").await, 0);
    assert_eq!(receive(&mut prices, later).await, moving);
    assert_eq!(cluster.metric(silent, "felix_shards_led").await, 1);
    receive_all(&mut from_the_start(&client, STREAM).await, stored).await;
}

/// Resumes a broker while the others are paused. It then accepts one record for a shard of `prices` that has a new incarnation elsewhere.
async fn wake_alone_and_publish(cluster: &TestCluster, broker: u8, shard: u32) {
    let signal_others = |signal| [1, 2].map(|step| cluster.signal((broker + step) % 3, signal));
    signal_others(Signal::STOP);
    cluster.signal(broker, Signal::CONT);
    let (_endpoint, connection, _send, _recv) = wire::greeted(&cluster[broker]).await;
    let mut first = wire::open_publish(7);
    if let Frame::OpenPublish(open) = &mut first {
        open.stream = StreamName::new("prices").unwrap();
        open.shard = ShardId(shard);
    }
    let (mut batches, mut responses) = wire::opened_by(&connection, first).await;
    within(batches.write_all(&wire::batch(7, 0, b"lost")))
        .await
        .unwrap();
    wire::responses(&mut responses, 1).await[0].unwrap();
    // Records that it accepted before it noticed its isolation count too.
    cluster.until_view(broker, |view| view["leader"].is_null()).await;
    signal_others(Signal::CONT);
}

#[tokio::test]
async fn without_a_majority_a_broker_serves_on_but_does_not_start() {
    let mut cluster = TestCluster::new().with_three_brokers().await;
    cluster.put_stream(0, STREAM, json!({"class": "durable"})).await;
    let last = cluster.current_leaders(0, STREAM).await[0];
    cluster.kill((last + 1) % 3).await;
    cluster.kill((last + 2) % 3).await;
    cluster.until_view(last, |view| view["leader"].is_null()).await;
    let stored = send(&publisher(&cluster[last].client().await, STREAM).await, 0..50, 8).await;
    assert_eq!(cluster.metric(last, "felix_ready").await, 1);
    assert_eq!(
        cluster
            .call(last, Method::DELETE, "streams/orders?owner=test")
            .await
            .1["code"],
        "NoMajority"
    );
    let Frame::Subscribe(mut unknown_incarnation) = wire::subscribe(None, 0) else {
        unreachable!()
    };
    unknown_incarnation.incarnation = Incarnation(7);
    let open = async |broker: &_| {
        auth::code(
            auth::hello(broker, "")
                .await
                .unwrap()
                .open(Frame::Subscribe(unknown_incarnation.clone()))
                .await,
        )
    };
    assert_eq!(open(&cluster[last]).await, Some(ErrorCode::NotLeader));

    // All come back at other addresses.
    cluster.kill(last).await;
    (0..3).for_each(|broker| {
        fs::rename(cluster.volume((last + broker) % 3), cluster.volume(broker + 3)).unwrap()
    });
    cluster.join(&[3, 4, 5]);
    cluster.start(3).await;
    cluster.until_problem(3, "starting", "waits for a majority").await;
    cluster.start(4).await;
    cluster.until_healthy().await;
    assert_eq!(open(&cluster[3]).await, None);
    receive_all(
        &mut from_the_start(&cluster[4].client().await, STREAM).await,
        stored,
    )
    .await;
}
