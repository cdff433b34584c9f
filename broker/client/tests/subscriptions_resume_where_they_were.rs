//! Tests that a subscription survives lost connections and restarts, and reports what it has missed as a gap.

use std::time::Duration;

use crate::support::{Broker, STREAM};
use felix_client::{
    Client, Delivery, ErrorCode, ErrorKind, GapReason, Lost, Record, Start, SubscribeError, Subscription,
};

async fn publish(client: &Client, values: std::ops::Range<u8>) {
    let publisher = client.publisher(STREAM).open().await.unwrap();
    for n in values {
        publisher.send(Record::new(&[n])).await.unwrap().await.unwrap();
    }
}

async fn read(subscription: &mut Subscription, count: usize) -> Vec<u8> {
    let mut values = Vec::new();
    while values.len() < count {
        match subscription.next().await.unwrap().unwrap() {
            Delivery::Record(record) => values.push(record.value[0]),
            Delivery::Gap(gap) => panic!("{gap:?} after {values:?}"),
        }
    }
    values
}

#[tokio::test]
async fn a_lost_connection_is_not_noticed() {
    let broker = Broker::start(1).await;
    let client = broker.client().await;
    let mut subscription = client.subscribe(STREAM).open().await.unwrap();
    publish(&client, 0..3).await;
    assert_eq!(read(&mut subscription, 2).await, [0, 1]);
    broker.drop_connections();
    publish(&client, 3..6).await;
    assert_eq!(read(&mut subscription, 4).await, [2, 3, 4, 5]);
}

#[tokio::test]
async fn what_is_no_longer_kept_is_an_exact_gap() {
    let broker = Broker::start(1).await;
    let client = broker.client().await;
    let mut subscription = client.subscribe(STREAM).open().await.unwrap();
    publish(&client, 0..1).await;
    assert_eq!(read(&mut subscription, 1).await, [0]);
    broker.close_to_subscribers(Some(ErrorCode::Overloaded));
    broker.drop_connections();
    publish(&client, 1..10).await;
    broker.trim(2);
    broker.close_to_subscribers(None);
    let Delivery::Gap(gap) = subscription.next().await.unwrap().unwrap() else {
        panic!("no gap")
    };
    assert_eq!((gap.reason, gap.from, gap.to), (GapReason::NotKept, 1, Some(8)));
    assert_eq!(gap.lost, Lost::Exactly(7));
    assert_eq!(read(&mut subscription, 2).await, [8, 9]);
}

#[tokio::test]
async fn a_saved_offset_that_is_no_longer_kept_is_a_gap_and_then_records() {
    let broker = Broker::start(1).await;
    let client = broker.client().await;
    publish(&client, 0..10).await;
    broker.trim(2);
    let saved = Start::Offset(5);
    let mut subscription = client.subscribe(STREAM).start(saved).open().await.unwrap();
    let Delivery::Gap(gap) = subscription.next().await.unwrap().unwrap() else {
        panic!("no gap")
    };
    assert_eq!((gap.reason, gap.from, gap.to), (GapReason::NotKept, 5, Some(8)));
    assert_eq!(read(&mut subscription, 2).await, [8, 9]);
}

#[tokio::test]
async fn a_new_incarnation_is_a_gap_and_then_its_records() {
    let broker = Broker::start(1).await;
    let client = broker.client().await;
    let mut subscription = client.subscribe(STREAM).open().await.unwrap();
    publish(&client, 0..2).await;
    assert_eq!(read(&mut subscription, 2).await, [0, 1]);
    broker.new_incarnation();
    publish(&client, 7..9).await;
    let Some(Delivery::Gap(gap)) = subscription.next().await.unwrap() else {
        panic!("no gap")
    };
    assert_eq!(
        (gap.reason, gap.from, gap.to),
        (GapReason::FormerIncarnation, 2, None)
    );
    assert_eq!(read(&mut subscription, 2).await, [7, 8]);
}

#[tokio::test]
async fn a_shard_that_stays_refused_is_reported_and_read_once_there_is_room() {
    let refused_with = async |refusal| {
        let broker = Broker::start(1).await;
        let impatient = broker.builder().delivery_timeout(Duration::from_millis(300));
        let client = impatient.connect().await.unwrap();
        // On a busy machine, an opening can miss so short a timeout.
        let mut subscription = loop {
            if let Ok(subscription) = client.subscribe(STREAM).open().await {
                break subscription;
            }
        };
        broker.close_to_subscribers(Some(refusal));
        broker.drop_connections();
        for _ in 0..2 {
            let error = subscription.next().await.unwrap_err();
            assert!(
                matches!(error, SubscribeError::Refused { code, .. } if code == refusal),
                "{error}"
            );
        }
        publish(&broker.client().await, 5..6).await;
        broker.close_to_subscribers(None);
        assert_eq!(read(&mut subscription, 1).await, [5]);
    };
    tokio::join!(
        refused_with(ErrorCode::Overloaded),
        refused_with(ErrorCode::TooManySubscriptions)
    );
}

#[tokio::test]
async fn a_refusal_that_passes_is_waited_out_and_a_final_one_is_reported() {
    let broker = Broker::start(1).await;
    let client = broker.client().await;
    let mut subscription = client.subscribe(STREAM).open().await.unwrap();
    broker.close_to_subscribers(Some(ErrorCode::TooManySubscriptions));
    let refused = client.subscribe(STREAM).open().await.unwrap_err();
    assert_eq!(
        refused.kind(),
        ErrorKind::Retry,
        "the first opening is the user's to repeat"
    );
    broker.drop_connections();
    let waiting = tokio::spawn(async move { (read(&mut subscription, 1).await, subscription) });
    broker.close_to_subscribers(None);
    publish(&client, 5..6).await;
    let (values, mut subscription) = waiting.await.unwrap();
    assert_eq!(values, [5]);
    broker.close_to_subscribers(Some(ErrorCode::PolicyNotAllowed));
    broker.drop_connections();
    let error = subscription.next().await.unwrap_err();
    assert!(
        matches!(
            error,
            SubscribeError::Refused {
                code: ErrorCode::PolicyNotAllowed,
                ..
            }
        ),
        "{error}"
    );
    assert!(subscription.next().await.unwrap().is_none(), "it is over");
}

#[tokio::test]
async fn shards_are_merged_and_keys_keep_their_order() {
    let broker = Broker::start(4).await;
    let client = broker.client().await;
    let mut subscription = client.subscribe(STREAM).open().await.unwrap();
    let publisher = client.publisher(STREAM).open().await.unwrap();
    for n in 0..200_u8 {
        let key = [n % 10];
        drop(
            publisher
                .send(Record::new(&[n]).key(&key).header("n", &key))
                .await
                .unwrap(),
        );
    }
    let mut last = [None; 10];
    let mut shards = std::collections::HashSet::new();
    for _ in 0..200 {
        let Some(Delivery::Record(record)) = subscription.next().await.unwrap() else {
            panic!("no record")
        };
        let key = record.key.as_ref().unwrap()[0] as usize;
        assert!(last[key] < Some(record.value[0]), "key {key}");
        assert_eq!(record.headers.get("n"), Some(&[key as u8][..]));
        last[key] = Some(record.value[0]);
        shards.insert(record.shard);
    }
    assert!(shards.len() > 1);
}

#[tokio::test]
async fn a_closed_client_ends_its_subscriptions() {
    let broker = Broker::start(1).await;
    let client = broker.client().await;
    let mut subscription = client.subscribe(STREAM).open().await.unwrap();
    client.close().await;
    assert!(subscription.next().await.unwrap().is_none());
}
