//! Tests of automatic batching: a single sender sends at once, and many senders fill batches together, without a timer.

use std::time::Duration;

use crate::support::{Broker, STREAM};
use felix_client::Record;
use tokio::time::timeout;

#[tokio::test]
async fn one_sender_alone_sends_each_record_at_once() {
    let broker = Broker::start(1).await;
    let publisher = broker.client().await.publisher(STREAM).open().await.unwrap();
    for n in 0..50_u8 {
        publisher.send(Record::new(&[n])).await.unwrap().await.unwrap();
    }
    assert_eq!(broker.batch_sizes(0), [1; 50]);
}

#[tokio::test]
async fn sixty_four_senders_make_batches_of_sixteen_or_more() {
    sixty_four_senders().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sixty_four_senders_on_two_threads_do_so_too() {
    sixty_four_senders().await;
}

async fn sixty_four_senders() {
    let broker = Broker::start(1).await;
    let publisher = broker.client().await.publisher(STREAM).open().await.unwrap();
    let senders: Vec<_> = (0..64_u8)
        .map(|n| {
            let publisher = publisher.clone();
            tokio::spawn(async move {
                for _ in 0..100 {
                    publisher
                        .send(Record::new(&[n; 256]))
                        .await
                        .unwrap()
                        .await
                        .unwrap();
                }
            })
        })
        .collect();
    for sender in senders {
        sender.await.unwrap();
    }
    let sizes = broker.batch_sizes(0);
    let mean = sizes.iter().sum::<u32>() as usize / sizes.len();
    assert!(mean >= 16, "{} batches of {mean} records: {sizes:?}", sizes.len());
}

#[tokio::test]
async fn who_sends_without_a_pause_leaves_capacity_for_others() {
    let broker = Broker::start(1).await;
    let builder = broker.client().await.publisher(STREAM).buffer_bytes(4000);
    let publisher = builder.open().await.unwrap();
    let busy = publisher.clone();
    let endless = tokio::spawn(async move {
        loop {
            drop(busy.send(Record::new(&[1; 1000])).await.unwrap());
        }
    });
    for _ in 0..20 {
        let sent = publisher.send(Record::new(&[2; 1000]));
        drop(timeout(Duration::from_secs(30), sent).await.unwrap().unwrap());
    }
    endless.abort();
}

#[tokio::test]
async fn a_batch_made_by_hand_is_stored_in_one_piece() {
    let broker = Broker::start(2).await;
    let publisher = broker.client().await.publisher(STREAM).open().await.unwrap();
    let mut acks = Vec::new();
    for _ in 0..2 {
        let mut batch = publisher.batch();
        for n in 0..64_u8 {
            batch.push(&Record::new(&[n; 100])).unwrap();
        }
        acks.push(publisher.send_batch(batch).await.unwrap());
    }
    for ack in acks {
        assert_eq!(ack.await.unwrap().offset, 0);
    }
    assert_eq!(
        (broker.batch_sizes(0), broker.batch_sizes(1)),
        (vec![64], vec![64]),
        "shards take turns"
    );
    assert!(
        publisher.send_batch(publisher.batch()).await.is_err(),
        "an empty batch is no batch"
    );
}
