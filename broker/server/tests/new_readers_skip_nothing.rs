//! Without a start, a group, a named subscription and `until_end` begin with the oldest record that the stream has, and get no gap.

use felix_broker::StreamClass;
use felix_client::{Client, Start};

use crate::{
    groups::workers::{next_job, number_and_attempt, open},
    support::{STREAM, TIMEOUT, broker_with, client_of, next_number, publish, within},
};

/// Checks the first record of a new group and of `until_end`.
async fn assert_begin_with(client: &Client, number: u64) {
    let member = open(
        client
            .subscribe(STREAM)
            .group("mailers")
            .ordered()
            .session_timeout(TIMEOUT),
    )
    .await;
    assert_eq!(number_and_attempt(&next_job(&member).await), (number, 1));
    let mut all = within(client.subscribe(STREAM).until_end().open()).await.unwrap();
    assert_eq!(next_number(&mut all).await, number);
}

#[tokio::test]
async fn they_get_what_was_published_before_them() {
    let broker = broker_with(|spec| spec.class = StreamClass::Durable).await;
    let client = client_of(&broker).await;
    publish(&client, 0..5, 8).await;
    assert_begin_with(&client, 0).await;
    let plain = client.subscribe(STREAM);
    let mut readers = Vec::new();
    for (builder, first) in [
        (plain.clone().name("archive"), 0),
        (plain.clone().name("later").start(Start::Latest), 5),
        (plain, 5),
    ] {
        readers.push((within(builder.open()).await.unwrap(), first));
    }
    publish(&client, 5..6, 8).await;
    for (mut reader, first) in readers {
        assert_eq!(next_number(&mut reader).await, first);
    }
}

#[tokio::test]
async fn records_that_left_the_ring_before_them_are_no_gap() {
    let broker = broker_with(|spec| {
        spec.class = StreamClass::Memory;
        spec.ring_bytes = 64 << 10;
        spec.slow_subscriber.window_bytes = 64 << 10;
    })
    .await;
    let client = client_of(&broker).await;
    publish(&client, 0..100, 4 << 10).await;
    let earliest = client.subscribe(STREAM).start(Start::Earliest);
    let oldest = next_number(&mut within(earliest.open()).await.unwrap()).await;
    assert!(oldest > 0);
    assert_begin_with(&client, oldest).await;
}
