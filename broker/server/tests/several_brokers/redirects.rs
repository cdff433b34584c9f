//! A broker that has no room to forward a client sends it to the shard's leader.

use std::time::Duration;

use felix_client::{Client, Subscription};
use felix_wire::{ErrorCode, ErrorFrame, FEATURE_ROUTES, Frame, Hello};
use quinn::RecvStream;
use serde_json::json;

use super::{
    records::{from_the_start, publisher, receive_all, send},
    test_cluster::{CLIENT_PORT, TestCluster, until},
};
use crate::{
    groups::workers,
    requests::{assert_echoed, echo, requester, responder},
    support::{STREAM, TIMEOUT, wire, within},
};

const REFUSALS: &str = "felix_limit_refusals_total{limit=\"forwarding\"}";
const FORWARDED: &str = "felix_forwarded_streams_total";

/// A cluster with a stream of one shard, in which the broker `near` has no memory left to forward a client there.
struct Full {
    cluster: TestCluster,
    near: u8,
    leader_address: String,
    /// These stay forwarded, because nobody reads them.
    forwarded: Vec<(Client, Subscription)>,
}

impl Full {
    async fn of(cluster: TestCluster) -> Self {
        let cluster = cluster.with_little_memory().with_three_brokers().await;
        cluster.put_stream(0, STREAM, json!({})).await;
        let leader = cluster.current_leaders(0, STREAM).await[0];
        let near = (leader + 1) % 3;
        let mut forwarded = Vec::new();
        while cluster.metric(near, REFUSALS).await == 0 {
            let client = cluster[near].client().await;
            // With this start, `open` returns even if the shard cannot be opened yet.
            let subscription = from_the_start(&client, STREAM).await;
            forwarded.push((client, subscription));
        }
        Self {
            leader_address: cluster.address(leader, CLIENT_PORT).to_string(),
            cluster,
            near,
            forwarded,
        }
    }

    async fn client(&self) -> Client {
        self.cluster[self.near].client().await
    }

    /// The answer to a subscriber that has these further features, and its control stream.
    async fn refusal(&self, features: u64) -> (ErrorFrame, RecvStream, impl Sized) {
        let (endpoint, connection) = wire::connect(&self.cluster[self.near]).await;
        let Frame::Hello(hello) = wire::hello() else {
            panic!("no hello")
        };
        let request = async |frame| {
            let (mut send, mut recv) = connection.open_bi().await.unwrap();
            send.write_all(&wire::encoded(&frame)).await.unwrap();
            (wire::read_frame(&mut recv).await, send, recv)
        };
        let features = hello.features | features;
        let (_welcome, send, control) = request(Frame::Hello(Hello { features, ..hello })).await;
        let (answer, ..) = request(wire::subscribe(None, 0)).await;
        let Frame::Error(error) = answer else {
            panic!("{answer:?}")
        };
        (error, control, (endpoint, connection, send))
    }
}

#[tokio::test]
async fn each_kind_of_client_goes_to_the_leader() {
    let full = Full::of(TestCluster::new()).await;
    let forwarded = full.cluster.metric(full.near, FORWARDED).await;

    // With this start, `open` may return without a shard. The subscription would not know then that the shard is empty.
    let replay = from_the_start(&full.client().await, STREAM).await;
    assert!(replay.is_caught_up().unwrap());
    let mut subscription = within(full.client().await.subscribe(STREAM).open())
        .await
        .unwrap();
    let member = workers::open(workers::member_of(&full.client().await, "billing")).await;
    let publisher = publisher(&full.client().await, STREAM).await;
    receive_all(&mut subscription, send(&publisher, 0..1, 100).await).await;
    workers::next_job(&member).await.ack();
    echo(&workers::open(responder(&full.client().await)).await);
    assert_echoed(&requester(&full.client().await, TIMEOUT).await, 0..1, 100).await;
    assert_eq!(full.cluster.metric(full.near, FORWARDED).await, forwarded);

    let (error, mut control, _open) = full.refusal(FEATURE_ROUTES).await;
    assert_eq!(error.code, ErrorCode::NotLeader);
    let routes = wire::read_frame(&mut control).await;
    assert!(
        matches!(&routes, Frame::Routes(routes) if routes.owner.address == full.leader_address),
        "{routes:?}"
    );
    // A client that takes no routes cannot be sent to the leader.
    let (error, ..) = full.refusal(0).await;
    assert_eq!(error.code, ErrorCode::Overloaded);
    assert!(error.message.contains("raise memory_budget"), "{error:?}");
}

#[tokio::test]
async fn a_client_that_does_not_reach_the_leader_learns_the_remedy_and_gets_in_when_there_is_room() {
    let mut full = Full::of(TestCluster::new().without_direct_routes()).await;
    let hasty = full.cluster[full.near]
        .client_builder()
        .delivery_timeout(Duration::from_secs(3));
    let hasty = within(hasty.connect()).await.unwrap();
    let error = within(hasty.subscribe(STREAM).open()).await.unwrap_err();
    let remedy = format!(
        "raise memory_budget, or let the client reach the leader of shard 0 of stream {STREAM} at {}",
        full.leader_address
    );
    assert!(error.to_string().contains(&remedy), "{error}");

    let patient = full.client().await;
    let refusals = full.cluster.metric(full.near, REFUSALS).await;
    let make_room = async {
        let now = async || full.cluster.metric(full.near, REFUSALS).await;
        until(now, |now| *now > refusals).await;
        full.forwarded.swap_remove(0).0.close().await;
    };
    let opening = patient.subscribe(STREAM).open();
    tokio::join!(within(opening), make_room).0.unwrap();
}
