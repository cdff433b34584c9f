//! Tests of the linger: a batch waits for further records, but not when somebody waits for it.

use std::time::Duration;

use crate::support::{Broker, STREAM};
use felix_client::{PublisherBuilder, Record};
use felix_wire::shard_of_key;
use tokio::time::{Instant, timeout};

const HOUR: Duration = Duration::from_secs(3600);
const DEADLINE: Duration = Duration::from_secs(30);

/// A publisher whose linger does not pass during a test.
async fn patient(broker: &Broker) -> PublisherBuilder {
    let client = broker.builder().delivery_timeout(HOUR).connect().await.unwrap();
    client.publisher(STREAM).linger(HOUR)
}

#[tokio::test]
async fn a_lone_record_leaves_when_the_linger_has_passed() {
    let broker = Broker::start(1).await;
    let linger = Duration::from_millis(20);
    let publisher = patient(&broker).await.linger(linger).open().await.unwrap();
    for _ in 0..2 {
        let start = Instant::now();
        let ack = publisher.send(Record::new("a")).await.unwrap();
        timeout(DEADLINE, ack).await.unwrap().unwrap();
        assert!(start.elapsed() >= linger);
    }
}

#[tokio::test]
async fn flush_and_close_end_the_linger_of_all_shards() {
    let broker = Broker::start(2).await;
    let publisher = patient(&broker).await.open().await.unwrap();
    for shard in [0, 1].repeat(5) {
        let mut keys = (0_u32..).map(u32::to_le_bytes);
        let key = keys.find(|key| shard_of_key(key, 2).0 == shard).unwrap();
        drop(publisher.send(Record::new("a").key(&key)).await.unwrap());
        tokio::task::yield_now().await;
    }
    timeout(DEADLINE, publisher.flush()).await.unwrap().unwrap();
    assert_eq!([broker.batch_sizes(0), broker.batch_sizes(1)], [[5], [5]]);

    let ack = publisher.send(Record::new("a")).await.unwrap();
    publisher.begin_close();
    timeout(DEADLINE, ack).await.unwrap().unwrap();
}

#[tokio::test]
async fn a_sender_that_waits_for_space_ends_the_linger() {
    let broker = Broker::start(1).await;
    let publisher = patient(&broker).await.buffer_bytes(1000).open().await.unwrap();
    let first = publisher.send(Record::new(&[0; 600])).await.unwrap();
    tokio::task::yield_now().await;
    let second = timeout(DEADLINE, publisher.send(Record::new(&[0; 600]))).await;
    assert!(second.unwrap().is_ok());
    first.await.unwrap();
}

#[tokio::test]
async fn records_without_keys_fill_the_batch_of_one_shard_after_the_other() {
    let broker = Broker::start(4).await;
    let publisher = patient(&broker).await.open().await.unwrap();
    for _ in 0..4 {
        for _ in 0..10 {
            drop(publisher.send(Record::new("a")).await.unwrap());
        }
        timeout(DEADLINE, publisher.flush()).await.unwrap().unwrap();
    }
    for shard in 0..4 {
        assert_eq!(broker.batch_sizes(shard), [10]);
    }
}

#[tokio::test]
async fn a_busy_publisher_with_a_linger_uses_all_shards() {
    let broker = Broker::start(4).await;
    let publisher = patient(&broker).await.batch_bytes(1000).open().await.unwrap();
    for _ in 0..200 {
        drop(publisher.send(Record::new(&[0; 100])).await.unwrap());
    }
    timeout(DEADLINE, publisher.flush()).await.unwrap().unwrap();
    for shard in 0..4 {
        let records = broker.stored(shard).len();
        assert!((35..=65).contains(&records), "{records} in shard {shard}");
    }
}
