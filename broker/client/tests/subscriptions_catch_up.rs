//! Tests that a subscription knows when it has yielded all that was stored at its opening, and can end there.

use std::ops::Range;

use felix_client::{Client, Delivery, ErrorCode, GapReason, Record, Start, Subscription};

use crate::support::{Broker, STREAM};

async fn publish(client: &Client, key: &str, values: Range<u8>) {
    let publisher = client.publisher(STREAM).open().await.unwrap();
    for value in values {
        let ack = publisher.send(Record::new(&[value]).key(key)).await.unwrap();
        ack.await.unwrap();
    }
}

/// The values up to the end, with the reason in the place of each gap.
async fn rest(subscription: &mut Subscription) -> Vec<Result<u8, GapReason>> {
    let mut found = Vec::new();
    while let Some(delivery) = subscription.next().await.unwrap() {
        found.push(match delivery {
            Delivery::Record(record) => Ok(record.value[0]),
            Delivery::Gap(gap) => Err(gap.reason),
        });
    }
    assert!(subscription.is_caught_up().unwrap());
    found
}

/// A subscription from offset 0 to the end, of which nothing has arrived because its broker has only opened it.
async fn opened_without_records(broker: &Broker, client: &Client) -> Subscription {
    broker.withhold_deliveries(true);
    let subscription = client.subscribe(STREAM).start(Start::Offset(0)).until_end();
    subscription.open().await.unwrap()
}

fn reconnect(broker: &Broker) {
    broker.drop_connections();
    broker.withhold_deliveries(false);
}

#[tokio::test]
async fn it_is_caught_up_with_the_last_record_and_not_before() {
    let broker = Broker::start(1).await;
    let client = broker.client().await;
    publish(&client, "a", 0..3).await;
    let subscribe = client.subscribe(STREAM);
    assert!(subscribe.clone().open().await.unwrap().is_caught_up().unwrap());
    let mut subscription = subscribe.start(Start::Earliest).open().await.unwrap();
    publish(&client, "a", 3..4).await;
    for _ in 0..3 {
        assert!(!subscription.is_caught_up().unwrap());
        subscription.next_until_caught_up().await.unwrap().unwrap();
    }
    assert!(subscription.is_caught_up().unwrap());
    assert!(subscription.next_until_caught_up().await.unwrap().is_none());
    assert!(matches!(subscription.next().await, Ok(Some(Delivery::Record(record))) if record.offset == 3));
}

#[tokio::test]
async fn a_reconnect_does_not_move_the_end() {
    let broker = Broker::start(1).await;
    let client = broker.client().await;
    publish(&client, "a", 0..3).await;
    let mut subscription = opened_without_records(&broker, &client).await;
    publish(&client, "a", 3..6).await;
    reconnect(&broker);
    assert_eq!(rest(&mut subscription).await, [Ok(0), Ok(1), Ok(2)]);
    assert!(subscription.position().offsets().eq([3]));
}

#[tokio::test]
async fn a_loss_is_told_before_the_end() {
    let lose: [(fn(&Broker), _); 2] = [
        (|broker| broker.trim(0), GapReason::NotKept),
        (Broker::new_incarnation, GapReason::FormerIncarnation),
    ];
    for (lose, reason) in lose {
        let broker = Broker::start(1).await;
        let client = broker.client().await;
        publish(&client, "a", 0..3).await;
        let mut subscription = opened_without_records(&broker, &client).await;
        lose(&broker);
        reconnect(&broker);
        publish(&client, "a", 3..9).await;
        assert_eq!(rest(&mut subscription).await, [Err(reason)]);
    }
}

#[tokio::test]
async fn a_position_of_a_former_incarnation_reads_the_present_one_to_its_end() {
    let broker = Broker::start(1).await;
    let client = broker.client().await;
    publish(&client, "a", 0..5).await;
    let position = client.subscribe(STREAM).open().await.unwrap().position();
    broker.new_incarnation();
    publish(&client, "a", 5..7).await;
    let resuming = client.subscribe(STREAM).resume(position).until_end();
    let found = rest(&mut resuming.open().await.unwrap()).await;
    assert_eq!(found, [Err(GapReason::FormerIncarnation), Ok(5), Ok(6)]);
}

#[tokio::test]
async fn a_filtered_delivery_that_reaches_beyond_the_end_is_cut() {
    let broker = Broker::start(1).await;
    let client = broker.client().await;
    publish(&client, "a", 0..1).await;
    publish(&client, "b", 1..3).await;
    let filtered = client.subscribe(STREAM).start(Start::Earliest).key("a");
    let mut subscription = filtered.until_end().open().await.unwrap();
    publish(&client, "a", 3..4).await;
    assert_eq!(rest(&mut subscription).await, [Ok(0)]);
    assert!(subscription.position().offsets().eq([3]));
}

#[tokio::test]
async fn a_shard_that_is_not_open_yet_is_not_caught_up() {
    let broker = Broker::start(1).await;
    let client = broker.client().await;
    publish(&client, "a", 0..2).await;
    broker.close_to_subscribers(Some(ErrorCode::NotLeader));
    let late = client.subscribe(STREAM).start(Start::Earliest).until_end();
    let mut subscription = late.open().await.unwrap();
    assert!(!subscription.is_caught_up().unwrap());
    broker.close_to_subscribers(None);
    assert_eq!(rest(&mut subscription).await, [Ok(0), Ok(1)]);
}

#[tokio::test]
async fn a_group_has_no_end() {
    let broker = Broker::start(1).await;
    let ending = broker.client().await.subscribe(STREAM).until_end();
    let error = ending.group("billing").open().await.unwrap_err();
    assert!(error.to_string().contains("until_end()"), "{error}");
}
