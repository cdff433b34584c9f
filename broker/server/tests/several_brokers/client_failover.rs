//! Clients follow a shard to its next leader. The former one is paused, so it neither responds nor closes its connections.

use std::time::{Duration, Instant};

use felix_client::{GroupEvent, Record};
use felix_wire::{ErrorCode, FEATURE_LEADERS, Frame, MetadataRequest, StreamName};
use rustix::process::Signal;
use serde_json::json;

use super::{
    records::{publisher, receive_all, send},
    test_cluster::{TestCluster, until},
};
use crate::{
    groups::workers::{member_of, next_job, number_and_attempt, open},
    requests::requester,
    support::{STREAM, wire, within},
};

/// Makes a stream, and returns the leader of shard 0 and another broker.
async fn with_stream(cluster: &TestCluster, shards: u32) -> (u8, u8) {
    cluster
        .put_stream(0, STREAM, json!({"class": "quorum", "shards": shards}))
        .await;
    let leader = cluster.stable_leaders(STREAM).await[0];
    (leader, (leader + 1) % 3)
}

/// Opens a control stream with the feature for leaders, and requests the stream's metadata.
async fn ask_for_updates(connection: &quinn::Connection) -> (quinn::SendStream, quinn::RecvStream) {
    let (mut send, updates) = within(connection.open_bi()).await.unwrap();
    let mut hello = wire::hello();
    if let Frame::Hello(hello) = &mut hello {
        hello.features |= FEATURE_LEADERS;
    }
    let stream = StreamName::new(STREAM).unwrap();
    for frame in [hello, Frame::MetadataRequest(MetadataRequest { stream })] {
        within(send.write_all(&wire::encoded(&frame))).await.unwrap();
    }
    (send, updates)
}

#[tokio::test]
async fn a_client_without_routes_is_reset_and_its_openings_wait_for_the_election() {
    let cluster = TestCluster::new().with_three_brokers().await;
    let (leader, other) = with_stream(&cluster, 1).await;
    let (_endpoint, connection, _requests, _answers) = wire::greeted(&cluster[other]).await;
    let (mut send, mut recv) = wire::publisher(&connection).await;
    within(send.write_all(&wire::batch(7, 0, b"value")))
        .await
        .unwrap();
    let stored = wire::responses(&mut recv, 1).await;
    assert!(stored[0].is_ok());

    cluster.signal(leader, Signal::STOP);
    let paused = Instant::now();
    let (mut again, mut responses) = wire::publisher_again(&connection, 7).await;
    let reset = within(recv.received_reset()).await.unwrap();
    assert_eq!(reset, Some(ErrorCode::NotLeader.to_wire().into()));
    within(again.write_all(&wire::batch(7, 0, b"value")))
        .await
        .unwrap();
    assert_eq!(wire::responses(&mut responses, 1).await, stored);
    println!(
        "without routes: reset, opened and answered after {:?}",
        paused.elapsed()
    );
}

#[tokio::test]
async fn a_broker_reports_leaders_and_live_brokers() {
    let cluster = TestCluster::new().with_three_brokers().await;
    let (leader, other) = with_stream(&cluster, 1).await;
    let (_endpoint, connection) = wire::connect(&cluster[other]).await;
    let (_send, mut updates) = ask_for_updates(&connection).await;
    let mut living = 0;
    let mut term = 0;
    let mut until_reported = async |brokers: usize, above: u64| {
        while living != brokers || term <= above {
            let frame = wire::read_frame(&mut updates).await;
            if let Frame::Brokers(reported) = frame {
                living = reported.living.len();
            } else if let Frame::Leaders(reported) = frame {
                term = reported.shards[0].1.0;
            }
        }
        term
    };
    let first = until_reported(3, 0).await;
    cluster.signal(leader, Signal::STOP);
    until_reported(2, first).await;
    cluster.signal(3 - leader - other, Signal::STOP);
    until_reported(0, 0).await;

    // The links reconnect after they were given up.
    cluster
        .until_view(other, |view| {
            view["brokers"]
                .as_array()
                .unwrap()
                .iter()
                .filter(|broker| broker["up"] == true)
                .count()
                == 1
        })
        .await;
    (0..3).for_each(|broker| cluster.signal(broker, Signal::CONT));
    let resumed = Instant::now();
    until_reported(3, 0).await;
    println!("all are alive again after {:?}", resumed.elapsed());
}

/// Pauses `leader` under a client of the broker `first`, which then does all that a client can do.
async fn goes_on(cluster: &TestCluster, leader: u8, first: u8, what: &str) {
    let client = cluster[first].client().await;
    let old = publisher(&client, STREAM).await;
    let mut named = within(client.subscribe(STREAM).name("billing").open())
        .await
        .unwrap();
    receive_all(&mut named, send(&old, 0..100, 100).await).await;

    cluster.signal(leader, Signal::STOP);
    let paused = Instant::now();
    let (committed, mut stored, new) = tokio::join!(
        within(named.commit()),
        send(&old, 100..200, 100),
        publisher(&client, STREAM)
    );
    committed.unwrap();
    stored.extend(send(&new, 200..300, 100).await);
    receive_all(&mut named, stored.clone()).await;
    println!(
        "{what}: committed, opened, published and read after {:?}",
        paused.elapsed()
    );

    let mut next = within(client.subscribe(STREAM).name("billing").open())
        .await
        .unwrap();
    receive_all(&mut next, stored).await;
}

#[tokio::test]
async fn a_client_goes_on_without_the_broker_at_its_address() {
    let cluster = TestCluster::new().with_three_brokers().await;
    let (leader, _) = with_stream(&cluster, 6).await;
    goes_on(&cluster, leader, leader, "without its first broker").await;
}

#[tokio::test]
async fn a_client_from_outside_goes_on_through_its_one_broker() {
    let cluster = TestCluster::new()
        .without_direct_routes()
        .with_three_brokers()
        .await;
    let (leader, other) = with_stream(&cluster, 6).await;
    goes_on(&cluster, leader, other, "from outside").await;
}

#[tokio::test]
async fn each_role_with_a_client_of_its_own_goes_on_without_the_broker_at_its_address() {
    let cluster = TestCluster::new().with_three_brokers().await;
    let (leader, other) = with_stream(&cluster, 1).await;
    let member = open(member_of(&cluster[leader].client().await, "billing")).await;
    let mut subscription = within(cluster[leader].client().await.subscribe(STREAM).open())
        .await
        .unwrap();
    let publisher = publisher(&cluster[leader].client().await, STREAM).await;
    let standbys = async || {
        cluster.metric(other, "felix_connections").await
            + cluster.metric(3 - leader - other, "felix_connections").await
    };
    until(standbys, |standbys| *standbys >= 3).await;

    cluster.signal(leader, Signal::STOP);
    receive_all(&mut subscription, send(&publisher, 0..1, 100).await).await;
    assert_eq!(number_and_attempt(&next_job(&member).await).0, 0);
}

#[tokio::test]
async fn a_responder_and_a_requester_follow_a_memory_shard_that_restarts_elsewhere() {
    let cluster = TestCluster::new().with_three_brokers().await;
    cluster.put_stream(0, STREAM, json!({"shards": 1})).await;
    let leader = cluster.leaders(0, STREAM).await[0];
    cluster.leaders(leader, STREAM).await;
    let responder = open(cluster[leader].client().await.responder(STREAM)).await;
    tokio::spawn(async move {
        while let Ok(Some(event)) = responder.next().await {
            if let GroupEvent::Job(job) = event {
                job.reply("7.50").ok();
            }
        }
    });
    let requester = requester(&cluster[leader].client().await, Duration::from_secs(2)).await;
    let until_reply = async || {
        until(
            async || requester.request(Record::new("price")).await,
            Result::is_ok,
        )
        .await
    };
    // When this connection gets the list of brokers, the older ones get it too.
    let (_endpoint, connection) = wire::connect(&cluster[leader]).await;
    let (_send, mut updates) = ask_for_updates(&connection).await;
    while !matches!(wire::read_frame(&mut updates).await, Frame::Brokers(_)) {}
    until_reply().await.unwrap();

    cluster.signal(leader, Signal::STOP);
    assert_eq!(until_reply().await.unwrap(), "7.50");
}
