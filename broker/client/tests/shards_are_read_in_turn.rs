//! A shard that always has something to read does not keep a subscription from reading the others.

use crate::support::{Broker, STREAM};
use felix_client::{BatchDelivery, Client, Delivery, Record, Start, Subscription};

/// Which shards get a batch, of two records.
const BATCHES: [u32; 6] = [0, 0, 0, 0, 1, 1];

async fn fill(client: &Client) {
    let publisher = client.publisher(STREAM).open().await.unwrap();
    let (mut left, mut shard) = (BATCHES.to_vec(), 0);
    while !left.is_empty() {
        // They are for the shards in turn. One that is not sent is passed.
        let mut batch = publisher.batch();
        if let Some(at) = left.iter().position(|&due| due == shard) {
            batch.push(&Record::new("1")).unwrap();
            batch.push(&Record::new("2")).unwrap();
            let receipt = publisher.send_batch(batch).await.unwrap().await.unwrap();
            assert_eq!(receipt.shard, shard);
            left.remove(at);
        }
        shard = 1 - shard;
    }
}

/// All that the broker holds comes with the answer to the subscription.
async fn subscribed(client: &Client) -> Subscription {
    let subscribe = client.subscribe(STREAM).start(Start::Earliest);
    subscribe.open().await.unwrap()
}

fn shard_of_record(delivery: Option<Delivery>) -> u32 {
    match delivery {
        Some(Delivery::Record(record)) => record.shard,
        other => panic!("{other:?}"),
    }
}

fn shard_of_batch(delivery: Option<BatchDelivery>) -> u32 {
    match delivery {
        Some(BatchDelivery::Batch(batch)) => batch.shard(),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_frame_of_each_shard_that_has_one() {
    let broker = Broker::start(2).await;
    let client = broker.client().await;
    fill(&client).await;
    let batches = [1, 0, 1, 0, 0, 0];
    let records = batches.map(|shard| [shard, shard]).concat();

    let mut subscription = subscribed(&client).await;
    for &shard in &records {
        assert_eq!(shard_of_record(subscription.next().await.unwrap()), shard);
    }
    let mut subscription = subscribed(&client).await;
    for &shard in &records {
        assert_eq!(shard_of_record(subscription.next_buffered()), shard);
    }
    let mut subscription = subscribed(&client).await;
    for shard in batches {
        assert_eq!(shard_of_batch(subscription.next_batch().await.unwrap()), shard);
    }
    let mut subscription = subscribed(&client).await;
    for shard in batches {
        assert_eq!(shard_of_batch(subscription.next_batch_buffered()), shard);
    }
}
