//! Any broker forwards clients to the leader of any shard, until they connect to that leader directly.

use felix_client::Start;
use felix_wire::{ErrorCode, Frame};
use hyper::Method;
use serde_json::{Value, json};

use super::{
    records::{from_the_start, publisher, receive_all, send, shards_of},
    test_cluster::{TestCluster, until},
};
use crate::{
    authentication::setup::{self as auth, BOTH, CHECKOUT, KEY, rule},
    groups::workers,
    kafka::passwords::{FIRST, FIRST_HASH},
    support::{STREAM, wire, within},
};

#[tokio::test]
async fn a_client_with_one_address_uses_64_shards_and_soon_nothing_is_forwarded() {
    let cluster = TestCluster::new().with_three_brokers().await;
    cluster.put_stream(1, STREAM, json!({"shards": 64})).await;
    let leaders = cluster.current_leaders(2, STREAM).await;
    let shards = [0, 1, 2].map(|broker| shards_of(&leaders, broker).len());
    assert!(shards.iter().all(|count| (21..=22).contains(count)), "{shards:?}");
    let client = cluster[0].client().await;
    let publisher = publisher(&client, STREAM).await;
    let mut subscription = from_the_start(&client, STREAM).await;
    let mut sent = 0;
    let mut round = async || {
        sent += 1000;
        receive_all(&mut subscription, send(&publisher, sent - 1000..sent, 100).await).await;
        (
            sent,
            cluster.metric(0, "felix_forwarded_streams_open").await,
            cluster.metric(0, "felix_forwarded_bytes_total").await,
        )
    };
    let (records, _, bytes) = until(&mut round, |(_, open, _)| *open == 0).await;
    assert!(bytes > 0);
    assert_eq!(round().await, (records + 1000, 0, bytes));
    println!(
        "shards on the brokers: {shards:?}; forwarded: {bytes} bytes during the first {records} records, 0 during the next 1000"
    );
}

#[tokio::test]
async fn one_broker_forwards_a_publisher_a_subscription_and_a_member_of_256_shards() {
    let cluster = TestCluster::new()
        .without_direct_routes()
        .with_three_brokers()
        .await;
    cluster.put_stream(0, STREAM, json!({"shards": 256})).await;
    let client = cluster[0].client().await;
    let publisher = publisher(&client, STREAM).await;
    let mut subscription = from_the_start(&client, STREAM).await;
    let member = workers::open(workers::member_of(&client, "billing")).await;
    receive_all(&mut subscription, send(&publisher, 0..1000, 100).await).await;
    for _ in 0..1000 {
        workers::next_job(&member).await.ack();
    }
    // The broker leads a third of the shards itself.
    assert!(cluster.metric(0, "felix_forwarded_streams_open").await >= 3 * 170);
}

#[tokio::test]
async fn named_subscriptions_and_large_records_work_through_one_broker() {
    let cluster = TestCluster::new()
        .without_direct_routes()
        .with_three_brokers()
        .await;
    cluster
        .put_stream(0, STREAM, json!({"class": "durable", "shards": 6}))
        .await;
    let first = cluster.current_leaders(0, STREAM).await[0];
    let near = (first + 1) % 3;
    let far = (first + 2) % 3;
    let client = cluster[near].client().await;
    let other = cluster[far].client().await;
    let publisher = publisher(&client, STREAM).await;
    let mut old = within(client.subscribe(STREAM).name("billing").open())
        .await
        .unwrap();
    receive_all(&mut old, send(&publisher, 0..60, 200_000).await).await;
    within(old.commit()).await.unwrap();
    assert!(cluster.metric(near, "felix_forwarded_bytes_total").await > 60 * 200_000);
    let listed = cluster.get(far, "streams/orders/subscriptions").await;
    assert_eq!(listed["subscriptions"].as_array().unwrap().len(), 1);
    assert_eq!(listed["subscriptions"][0]["shards"].as_array().unwrap().len(), 6);

    let mut new = within(
        other
            .subscribe(STREAM)
            .name("billing")
            .start(Start::Earliest)
            .open(),
    )
    .await
    .unwrap();
    assert!(
        within(old.next())
            .await
            .unwrap_err()
            .to_string()
            .contains("taken the name over")
    );
    receive_all(&mut new, send(&publisher, 60..120, 100).await).await;
    for status in [204, 404] {
        assert_eq!(
            cluster
                .call(far, Method::DELETE, "streams/orders/subscriptions/billing")
                .await
                .0,
            status
        );
    }
    assert!(within(new.next()).await.is_err());
    assert_eq!(
        cluster.get(near, "streams/orders/subscriptions").await["subscriptions"],
        json!([])
    );

    drop((publisher, old, new));
    until(
        async || {
            cluster
                .metric(near, "felix_memory_used_bytes{share=\"peers\"}")
                .await
        },
        |bytes| *bytes == 0,
    )
    .await;
    cluster
        .change(near, Method::DELETE, "streams/orders?owner=test", None)
        .await;
    let logs = || (0..3).flat_map(|broker| cluster.volume(broker).join("logs").read_dir().unwrap().flatten());
    until(
        async || logs().filter(|entry| entry.path().is_dir()).count(),
        |folders| *folders == 0,
    )
    .await;
}

#[tokio::test]
async fn the_leader_validates_the_clients_own_token_and_each_new_one() {
    let cluster = TestCluster::new().with_three_brokers().await;
    let expiry = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs() + auth::HOUR;
    let token = |account| KEY.sign(&auth::with(auth::claims(account), "exp", expiry));
    cluster
        .change(
            0,
            Method::PUT,
            "authentication",
            Some(json!({"spec": auth::document("token")})),
        )
        .await;
    cluster
        .put_stream(1, STREAM, json!({"access": [rule("shop/*", BOTH)]}))
        .await;
    let leader = cluster.current_leaders(0, STREAM).await[0];
    let near = (leader + 1) % 3;
    assert_eq!(
        auth::code(auth::hello(&cluster[near], "").await),
        Some(ErrorCode::Unauthenticated)
    );

    let mut client = auth::hello(&cluster[near], token(CHECKOUT)).await.unwrap();
    let (mut send, mut recv) = client.open(wire::open_publish(7)).await.unwrap();
    within(send.write_all(&wire::batch(7, 0, b"value")))
        .await
        .unwrap();
    assert_eq!(wire::responses(&mut recv, 1).await, [Ok(0)]);
    let clients = cluster.get(near, "clients").await;
    let at = |broker: u8| {
        clients["clients"]
            .as_array()
            .unwrap()
            .iter()
            .find(|client| client["broker"] == format!("b{broker}"))
            .unwrap()
    };
    assert_eq!(
        (&at(leader)["who"], &at(leader)["address"]),
        (&Value::from(CHECKOUT), &at(near)["address"])
    );

    assert_eq!(client.renew(token("other/thing")).await, Ok(Frame::TokenRenewed));
    assert_eq!(
        auth::code(auth::response(&mut recv).await),
        Some(ErrorCode::Forbidden)
    );
    assert_eq!(
        cluster
            .metric(leader, "felix_forbidden_total{action=\"publish\"}")
            .await,
        1
    );
    assert_eq!(
        auth::code(client.open(wire::open_publish(8)).await),
        Some(ErrorCode::Forbidden)
    );

    client.renew(token(CHECKOUT)).await.unwrap();
    let (_send, mut recv) = client.open(wire::subscribe(None, 0)).await.unwrap();
    cluster.put_stream(near, STREAM, json!({"access": []})).await;
    assert_eq!(
        auth::code(auth::response(&mut recv).await),
        Some(ErrorCode::Forbidden)
    );

    // In audit mode, only the leader counts a violation.
    let audit = json!({"spec": auth::document("audit")});
    cluster
        .change(near, Method::PUT, "authentication", Some(audit))
        .await;
    cluster.get(leader, "streams").await;
    let counts = async || {
        let series = "felix_forbidden_total{action=\"publish\"}";
        (
            cluster.metric(near, series).await,
            cluster.metric(leader, series).await,
        )
    };
    let before = counts().await;
    client.open(wire::open_publish(9)).await.unwrap();
    assert_eq!(counts().await, (before.0, before.1 + 1));
}

#[tokio::test]
async fn a_user_with_a_password_is_forwarded_but_its_hash_is_no_password() {
    let cluster = TestCluster::new()
        .without_direct_routes()
        .with_three_brokers()
        .await;
    let users = [json!({"name": "ann", "passwordHash": FIRST_HASH})];
    let spec = json!({"spec": auth::with(auth::document("token"), "users", users.to_vec())});
    cluster.change(0, Method::PUT, "authentication", Some(spec)).await;
    let rules = json!([{"user": "password:ann", "may": BOTH}]);
    cluster.put_stream(1, STREAM, json!({"access": rules})).await;
    let near = (cluster.current_leaders(0, STREAM).await[0] + 1) % 3;
    let login = |password| within(cluster[near].client_builder().password("ann", password).connect());

    let refused = login(FIRST_HASH).await.unwrap_err().to_string();
    assert!(refused.contains("the password is wrong"), "{refused}");
    let client = login(FIRST).await.unwrap();
    let publisher = publisher(&client, STREAM).await;
    let mut subscription = from_the_start(&client, STREAM).await;
    receive_all(&mut subscription, send(&publisher, 0..10, 100).await).await;
    assert!(cluster.metric(near, "felix_forwarded_streams_open").await > 0);
}
