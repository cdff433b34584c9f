//! A publisher holds only a part of its delivery timeout, however many shards it has.

use std::pin::pin;
use std::task::{Context, Waker};
use std::time::Duration;

use felix_client::{Publisher, Record};
use tokio::time::timeout;

use crate::support::{Broker, STREAM};

/// Sends records until `send` would wait, and returns their number.
fn fill(publisher: &Publisher, record: &Record<'_>) -> usize {
    let mut cx = Context::from_waker(Waker::noop());
    (0..1000)
        .take_while(|_| pin!(publisher.send(record.clone())).poll(&mut cx).is_ready())
        .count()
}

#[tokio::test]
async fn a_sender_waits_for_the_acks_of_other_shards() {
    let broker = Broker::start(32).await;
    let publisher = broker.client().await.publisher(STREAM).open().await.unwrap();
    broker.answer(0);
    let record = Record::new(vec![0; 50_000]);
    assert_eq!(fill(&publisher, &record), 5);
    assert!(publisher.try_send(&record).is_ok(), "it may use the whole buffer");
    let waiting = timeout(Duration::from_secs(30), publisher.send(record.clone()));
    let (sent, ()) = tokio::join!(waiting, async { broker.answer(usize::MAX) });
    sent.unwrap().unwrap().await.unwrap();
    publisher.flush().await.unwrap();
}

#[tokio::test]
async fn a_waiting_sender_keeps_its_turn_when_all_acks_come_at_once() {
    let broker = Broker::start(1).await;
    let publisher = broker.client().await.publisher(STREAM).open().await.unwrap();
    let record = Record::new(vec![0; 50_000]);
    fill(&publisher, &record);
    let mut first = Box::pin(publisher.send(record.clone()));
    assert!(
        first
            .as_mut()
            .poll(&mut Context::from_waker(Waker::noop()))
            .is_pending()
    );
    publisher.flush().await.unwrap();
    assert!(publisher.try_send(&record).is_err());
    first.await.unwrap().await.unwrap();
}

#[tokio::test]
async fn records_that_are_refused_leave_the_window_open() {
    let broker = Broker::start(4).await;
    let publisher = broker.client().await.publisher(STREAM).open().await.unwrap();
    let too_large = Record::new(vec![0; 20 << 20]);
    assert!(publisher.send(too_large).await.is_err());
    assert_eq!(fill(&publisher, &Record::new(vec![0; 100_000])), 3);
}

#[tokio::test]
async fn the_whole_buffer_is_used_during_an_outage() {
    let broker = Broker::start(1).await;
    let publisher = broker.client().await.publisher(STREAM).open().await.unwrap();
    broker.stop().await;
    for _ in 0..40 {
        let sending = publisher.send(Record::new(vec![0; 100_000]));
        drop(timeout(Duration::from_secs(30), sending).await.unwrap().unwrap());
    }
}
