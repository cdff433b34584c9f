//! The brokers' side of a stream's growth, seen with raw frames: fences, cuts, and the clients that cannot follow.

use felix_wire::{
    BatchBuilder, ErrorCode, Frame, GroupKind, Header, ID_HEADER, Nanos, Origin, Outcome, ProducerId,
    ShardId, Start,
};
use hyper::Method;
use quinn::{Connection, RecvStream, SendStream};
use serde_json::{Value, json};

use super::{
    records::named,
    test_cluster::{TestCluster, until},
};
use crate::kafka::{self, client::Kafka};
use crate::support::{
    STREAM,
    member::{RawMember, join_request},
    syncs::Syncs,
    wire::{batch, encoded, greeted, open_publish, read_frame, responses},
    within,
};

const PRODUCER: u128 = 7;

/// Three brokers with a stream of one shard, and the leader of that.
async fn with_stream(class: &str) -> (TestCluster, u8) {
    let cluster = TestCluster::new().with_three_brokers().await;
    cluster.put_stream(0, STREAM, json!({"class": class})).await;
    let leader = cluster.leaders(0, STREAM).await[0];
    (cluster, leader)
}

async fn try_grow(cluster: &TestCluster, broker: u8, class: &str, shards: u32) -> Value {
    let body = json!({"owner": "test", "spec": {"class": class, "shards": shards}});
    let path = "streams/orders?discardRecords=true";
    cluster.change(broker, Method::PUT, path, Some(body)).await.1
}

async fn grow(cluster: &TestCluster, broker: u8, class: &str, shards: u32) {
    until(
        async || try_grow(cluster, broker, class, shards).await,
        |response| response["code"].is_null(),
    )
    .await;
}

async fn until_cut(cluster: &TestCluster, broker: u8) {
    until(
        async || cluster.get(broker, "streams/orders").await,
        |shown| shown["stream"]["growths"][0]["cuts"][0].is_u64(),
    )
    .await;
}

fn code(frame: &Frame) -> Option<ErrorCode> {
    if let Frame::Error(error) = frame {
        Some(error.code)
    } else {
        None
    }
}

async fn try_open(connection: &Connection, first: &Frame) -> (Frame, SendStream, RecvStream) {
    let (mut send, mut recv) = within(connection.open_bi()).await.unwrap();
    within(send.write_all(&encoded(first))).await.unwrap();
    (read_frame(&mut recv).await, send, recv)
}

/// Tries again while the shard has no leader.
async fn open(connection: &Connection, first: &Frame) -> (Frame, SendStream, RecvStream) {
    until(
        async || try_open(connection, first).await,
        |(response, ..)| code(response) != Some(ErrorCode::NotLeader),
    )
    .await
}

fn publisher_of(shard: u32, shards: u32) -> Frame {
    let mut first = open_publish(PRODUCER);
    if let Frame::OpenPublish(open) = &mut first {
        open.shard = ShardId(shard);
        open.shards = shards;
    }
    first
}

/// Sends the producer's first batches on a new QUIC stream, and returns the responses.
async fn publish(connection: &Connection, first: &Frame, batches: u64) -> Vec<Result<u64, ErrorCode>> {
    let (_, mut send, mut recv) = open(connection, first).await;
    for sequence in 0..batches {
        within(send.write_all(&batch(PRODUCER, sequence, b"v")))
            .await
            .unwrap();
    }
    responses(&mut recv, batches as usize).await
}

#[tokio::test]
async fn an_idle_kafka_producer_with_keys_at_another_broker_delays_the_growth() {
    const KAFKA_PORT: u16 = 15_002;
    let (mut cluster, leader) = with_stream("durable").await;
    let other = (leader + 1) % 3;
    cluster.kill(leader).await;
    let address = cluster.address(leader, KAFKA_PORT);
    cluster.flags.insert("kafka-plaintext", "true".to_owned());
    cluster.flags.insert("kafka-bind", address.to_string());
    cluster.start(leader).await;
    cluster.until_healthy().await;
    let mut producer = Kafka::connect(address).await;
    let mut records = kafka::client::batch(0..1, 100);
    records[0].key = Some("a".into());
    until(async || producer.produce(&records).await, Result::is_ok)
        .await
        .unwrap();
    let refusal = try_grow(&cluster, other, "durable", 2).await;
    assert_eq!(refusal["code"], "OlderClients", "{refusal}");
    assert!(
        refusal["message"].as_str().unwrap().contains("test at 127."),
        "{refusal}"
    );

    drop(producer);
    grow(&cluster, other, "durable", 2).await;
}

#[tokio::test]
async fn the_next_leader_acknowledges_what_lies_before_the_fence_and_refuses_the_rest() {
    let (mut cluster, _) = with_stream("quorum").await;
    let leader = cluster.stable_leaders(STREAM).await[0];
    let other = (leader + 1) % 3;
    let (_endpoint, connection, _send, _recv) = greeted(&cluster[other]).await;
    let outdated = publisher_of(0, 1);
    let offset = publish(&connection, &outdated, 1).await[0].unwrap();
    grow(&cluster, other, "quorum", 2).await;
    cluster.kill(leader).await;
    until(
        async || cluster.leaders(other, STREAM).await,
        |leaders| !leaders.contains(&leader),
    )
    .await;
    until_cut(&cluster, other).await;
    let grown = Err(ErrorCode::ShardsGrown);
    assert_eq!(
        publish(&connection, &outdated, 3).await,
        [Ok(offset), grown, grown]
    );
    assert!(publish(&connection, &publisher_of(1, 2), 1).await[0].is_ok());
}

#[tokio::test]
async fn slow_test_an_added_shard_and_the_next_growth_wait_while_a_parent_is_down() {
    let mut cluster = TestCluster::new().with_faulty_disks().with_three_brokers().await;
    cluster.put_stream(0, STREAM, json!({"class": "durable"})).await;
    let leader = cluster.leaders(0, STREAM).await[0];
    grow(&cluster, leader, "durable", 2).await;
    until_cut(&cluster, leader).await;
    cluster.kill(leader).await;
    let other = (leader + 1) % 3;
    until(
        async || try_grow(&cluster, other, "durable", 4).await,
        |refusal| refusal["code"] == "Growing" && refusal.to_string().contains("shard 0 has no leader"),
    )
    .await;

    // The parent passes the check, and fails before it has synced its fence.
    cluster.start(leader).await;
    cluster.until_healthy().await;
    cluster.set_syncs(leader, Syncs::Hang);
    grow(&cluster, other, "durable", 6).await;
    cluster.kill(leader).await;
    cluster.set_syncs(leader, Syncs::Normal);
    let (_endpoint, connection, _send, _recv) = greeted(&cluster[other]).await;
    let response = async |shard| try_open(&connection, &publisher_of(shard, 6)).await.0;
    // One child of the other parent may be on the dead broker.
    until(
        async || [code(&response(3).await), code(&response(5).await)],
        |codes| codes.contains(&None),
    )
    .await;
    until(
        async || response(2).await,
        |refused| matches!(refused, Frame::Error(error) if error.message.contains("waits for the shard")),
    )
    .await;
    assert_eq!(try_grow(&cluster, other, "durable", 12).await["code"], "Growing");
    cluster.start(leader).await;
    assert!(publish(&connection, &publisher_of(2, 6), 1).await[0].is_ok());
}

#[tokio::test]
async fn an_ordered_group_gets_nothing_from_an_added_shard_before_it_has_reached_the_cut() {
    let (cluster, leader) = with_stream("durable").await;
    let (_endpoint, connection, _send, _recv) = greeted(&cluster[leader]).await;
    let older = publish(&connection, &publisher_of(0, 1), 1).await[0].unwrap();
    let mut join = join_request("ledger", 1);
    join.kind = GroupKind::Ordered;
    join.subscribe.start = Start::Earliest;
    join.subscribe.shards = 1;
    let mut outdated = RawMember::join(&connection, join.clone()).await.unwrap();
    assert!(matches!(outdated.next().await, Frame::Assignment(_)));
    grow(&cluster, leader, "durable", 2).await;
    let ended = outdated.error().await;
    assert_eq!((ended.code, ended.detail), (ErrorCode::ShardsGrown, 2));

    let newer = publish(&connection, &publisher_of(1, 2), 1).await[0].unwrap();
    join.generation = outdated.joined.generation;
    join.subscribe.shards = 2;
    let mut parent = RawMember::join(&connection, join.clone()).await.unwrap();
    assert!(matches!(parent.next().await, Frame::Assignment(assigned) if assigned.shards.len() == 2));
    join.subscribe.shard = ShardId(1);
    let mut added = RawMember::join(&connection, join).await.unwrap();
    added.credit(1).await;
    // The shard confirms this frame after it has handled the credit, so a job would come first.
    added.settle_nothing().await;
    added.until_stored().await;

    parent.credit(2).await;
    assert_eq!(parent.jobs(1).await, [(older, 1)]);
    parent.settle(Outcome::Ack, older..older + 1).await;
    assert_eq!(added.jobs(1).await, [(newer, 1)]);
}

#[tokio::test]
async fn the_lag_of_stopped_consumers_counts_the_added_shards() {
    let (cluster, leader) = with_stream("durable").await;
    drop(named(&cluster[leader].client().await, STREAM, "billing").await);
    let (_endpoint, connection, _send, _recv) = greeted(&cluster[leader]).await;
    drop(
        RawMember::join(&connection, join_request("workers", 1))
            .await
            .unwrap(),
    );
    grow(&cluster, leader, "durable", 2).await;
    publish(&connection, &publisher_of(1, 2), 5).await;
    for list in ["groups", "subscriptions"] {
        let path = format!("streams/orders/{list}");
        until(
            async || cluster.get(leader, &path).await,
            |shown| shown[list][0]["shards"][1]["lag"].as_u64() >= Some(5),
        )
        .await;
    }
}

#[tokio::test]
async fn a_memory_stream_begins_anew_and_refuses_an_outdated_publisher() {
    let (cluster, leader) = with_stream("memory").await;
    let (_endpoint, connection, _send, _recv) = greeted(&cluster[leader]).await;
    let (_, _send, mut recv) = open(&connection, &publisher_of(0, 1)).await;
    grow(&cluster, leader, "memory", 5).await;
    assert_eq!(code(&read_frame(&mut recv).await), Some(ErrorCode::ShardsGrown));
    for shard in 0..5 {
        assert_eq!(publish(&connection, &publisher_of(shard, 5), 1).await, [Ok(0)]);
    }
    assert_eq!(
        code(&open(&connection, &publisher_of(0, 1)).await.0),
        Some(ErrorCode::ShardsGrown)
    );
}

#[tokio::test]
async fn slow_test_a_duplicate_of_an_inherited_id_gets_the_offset_in_the_ancestor() {
    let cluster = TestCluster::new().with_three_brokers().await;
    let spec = |shards| json!({"class": "durable", "shards": shards, "deduplicationWindow": 100});
    cluster.put_stream(0, STREAM, spec(1)).await;
    let publisher = super::records::publisher(&cluster[0].client().await, STREAM).await;
    for id in ["a", "b"] {
        crate::records_with_ids::publish_id(&publisher, id).await.unwrap();
    }
    cluster.put_stream(0, STREAM, spec(2)).await;
    let mut builder = BatchBuilder::new(bytes::BytesMut::new(), 1 << 16);
    let id = Header {
        name: ID_HEADER,
        value: b"b",
    };
    builder.push(Nanos(1), None, [id].into_iter(), b"").unwrap();
    builder.announce_id();
    let origin = Origin {
        producer: ProducerId(PRODUCER),
        ..Origin::default()
    };
    let duplicate = builder.seal(origin).unwrap();
    let (_endpoint, connection, _send, _recv) = greeted(&cluster[0]).await;
    let (_, mut send, mut recv) = open(&connection, &publisher_of(1, 2)).await;
    within(send.write_all(duplicate.frame())).await.unwrap();
    assert_eq!(responses(&mut recv, 1).await, [Ok(1)]);
}
