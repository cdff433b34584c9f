//! A subscription of one shard yields only that shard, and its position skips nothing in the others.

use felix_client::{Delivery, ErrorKind, Record, Start, SubscribeError, Subscription};

use crate::support::{Broker, STREAM};

async fn shard_and_offset(subscription: &mut Subscription) -> (u32, u64) {
    match subscription.next().await.unwrap().unwrap() {
        Delivery::Record(record) => (record.shard, record.offset),
        Delivery::Gap(gap) => panic!("{gap:?}"),
    }
}

#[tokio::test]
async fn only_its_shard_is_read_and_moves_in_the_position() {
    let broker = Broker::start(3).await;
    let client = broker.client().await;
    let publisher = client.publisher(STREAM).open().await.unwrap();
    // Batches without a key go to the shards in turn.
    for _ in 0..6 {
        let mut batch = publisher.batch();
        batch.push(&Record::new("x")).unwrap();
        publisher.send_batch(batch).await.unwrap().await.unwrap();
    }
    let subscribe = |shard| client.subscribe(STREAM).start(Start::Earliest).shard(shard);

    let mut last = subscribe(2).open().await.unwrap();
    assert_eq!(shard_and_offset(&mut last).await, (2, 0));
    assert_eq!(shard_and_offset(&mut last).await, (2, 1));
    assert!(last.next_buffered().is_none());
    assert_eq!(Vec::from_iter(last.position().offsets()), [0, 0, 2]);

    let mut middle = subscribe(1).resume(last.position()).open().await.unwrap();
    assert_eq!(shard_and_offset(&mut middle).await, (1, 0));
    assert_eq!(Vec::from_iter(middle.position().offsets()), [0, 1, 2]);
}

#[tokio::test]
async fn a_shard_that_does_not_exist_and_a_name_are_refused() {
    let broker = Broker::start(3).await;
    let client = broker.client().await;
    for shard in [3, u32::MAX] {
        let error = client.subscribe(STREAM).shard(shard).open().await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::DoNotRetry);
        assert!(error.to_string().contains("from 0 to 2"), "{error}");
    }
    let named = client.subscribe(STREAM).shard(0).name("billing").open().await;
    assert!(matches!(named, Err(SubscribeError::NameAndShard)), "{named:?}");
}
