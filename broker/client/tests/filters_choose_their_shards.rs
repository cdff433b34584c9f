//! The client's part of a key filter: its checks, the shards that it opens, and its position when the stream or the route changes.

use std::time::Duration;

use felix_client::{
    Client, Delivery, ErrorCode, ErrorKind, FilterError, GapReason, Publisher, Record, SubscribeError,
    Subscription,
};
use felix_wire::shard_of_key;

use crate::support::{Broker, STREAM};

const TIMEOUT: Duration = Duration::from_secs(60);

async fn start(shards: usize) -> (Broker, Client) {
    let broker = Broker::start(shards).await;
    let client = broker.client().await;
    (broker, client)
}

fn key_of(shard: u32, shards: u32) -> String {
    let mut keys = (0..).map(|number| format!("key-{number}"));
    keys.find(|key| shard_of_key(key.as_bytes(), shards).0 == shard)
        .unwrap()
}

async fn send(publisher: &Publisher, key: &str) {
    let ack = publisher.send(Record::new("x").key(key)).await.unwrap();
    ack.await.unwrap();
}

async fn next(subscription: &mut Subscription) -> Delivery {
    let next = tokio::time::timeout(TIMEOUT, subscription.next()).await;
    next.unwrap().unwrap().unwrap()
}

async fn shard_and_offset(subscription: &mut Subscription) -> (u32, u64) {
    match next(subscription).await {
        Delivery::Record(record) => (record.shard, record.offset),
        Delivery::Gap(gap) => panic!("{gap:?}"),
    }
}

#[tokio::test]
async fn keys_open_only_their_shards_and_a_prefix_opens_all() {
    let (broker, client) = start(8).await;
    let third = key_of(2, 8);
    let last = key_of(7, 8);
    let subscribe = || client.subscribe(STREAM).key(&last).key(&third);
    let mut subscription = subscribe().open().await.unwrap();
    broker.open_at([2, 0, 0]).await;
    let _all = subscribe().prefix("room.").open().await.unwrap();
    broker.open_at([10, 0, 0]).await;

    let publisher = client.publisher(STREAM).open().await.unwrap();
    for (key, shard) in [(&last, 7), (&third, 2)] {
        send(&publisher, key).await;
        assert_eq!(shard_and_offset(&mut subscription).await, (shard, 0));
    }
    let position = subscription.position();
    assert_eq!(Vec::from_iter(position.offsets()), [0, 0, 1, 0, 0, 0, 0, 1]);
    send(&publisher, &last).await;
    let mut resumed = subscribe().resume(position).open().await.unwrap();
    assert_eq!(shard_and_offset(&mut resumed).await, (7, 1));
}

#[tokio::test]
async fn a_stream_with_other_shards_ends_the_subscription_and_its_position_gives_a_gap() {
    let (broker, client) = start(2).await;
    let key = key_of(5, 8);
    let mut subscription = client.subscribe(STREAM).key(&key).open().await.unwrap();
    broker.new_incarnation_with(8);
    let ended = subscription.next().await;
    assert!(matches!(ended, Err(SubscribeError::ShardsChanged { shards: 8 })));

    send(&client.publisher(STREAM).open().await.unwrap(), &key).await;
    let resumed = client.subscribe(STREAM).key(&key).resume(subscription.position());
    let mut resumed = resumed.open().await.unwrap();
    let first = next(&mut resumed).await;
    assert!(
        matches!(&first, Delivery::Gap(gap) if gap.reason == GapReason::FormerIncarnation),
        "{first:?}"
    );
    assert_eq!(shard_and_offset(&mut resumed).await, (5, 0));
}

#[tokio::test]
async fn a_delivery_that_passes_the_start_of_the_new_route_switches_to_it() {
    let (broker, client) = start(1).await;
    let leader = broker.new_leader(0, 1);
    let publisher = client.publisher(STREAM).open().await.unwrap();
    let mut subscription = client.subscribe(STREAM).key("mine").open().await.unwrap();
    send(&publisher, "other").await;
    broker.accept(leader, 1);
    tokio::select! {
        delivery = subscription.next() => panic!("{delivery:?}"),
        () = async {
            broker.open_at([1, 2, 0]).await;
            // The publisher's round trip lets the response to the second QUIC stream arrive.
            send(&publisher, "other").await;
        } => {}
    }
    // Reopening would lose what a memory shard holds for the second QUIC stream.
    broker.slow_to_open(true);
    for offset in [2, 3] {
        send(&publisher, "mine").await;
        assert_eq!(shard_and_offset(&mut subscription).await, (0, offset));
    }
}

#[tokio::test]
async fn bad_filters_are_refused_with_the_remedy() {
    let (_broker, client) = start(4).await;
    let subscribe = || client.subscribe(STREAM);
    let many = (0..65).fold(subscribe(), |builder, number| builder.key(number.to_string()));
    for (builder, remedy) in [
        (many, "use a common prefix"),
        (subscribe().prefix([b'x'; 2049]), "use shorter prefixes"),
        (subscribe().key("a").name("billing"), "remove the keys"),
        (subscribe().key(key_of(1, 4)).shard(2), "leave out the shard"),
    ] {
        let error = builder.open().await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::DoNotRetry);
        assert!(error.to_string().contains(remedy), "{error}");
    }
    let named = subscribe().prefix("a").name("billing").open().await;
    assert!(matches!(
        named,
        Err(SubscribeError::Filter(FilterError::NotAllowed))
    ));
}

#[tokio::test]
async fn an_upgrade_refuses_new_subscriptions_and_lets_open_ones_wait() {
    let (broker, client) = start(1).await;
    let mut subscription = client.subscribe(STREAM).key("a").open().await.unwrap();
    broker.close_to_subscribers(Some(ErrorCode::UpgradeInProgress));
    let refused = client.subscribe(STREAM).key("a").open().await.unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::DoNotRetry);
    broker.drop_connections();
    let upgrade = async {
        // The subscription was refused once, and tries again.
        broker.openings(4).await;
        broker.close_to_subscribers(None);
        send(&client.publisher(STREAM).open().await.unwrap(), "a").await;
    };
    assert_eq!(
        tokio::join!(shard_and_offset(&mut subscription), upgrade).0,
        (0, 0)
    );
}
