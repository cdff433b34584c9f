//! Subscribers that know no codec get plain batches. What those hold counts against their credit, and not against the broker's memory.

use felix_broker::{EmbeddedBroker, FullStreamSpec, StreamClass};
use felix_wire::{KeyFilter, KeyPattern, Offset, Start};
use futures::future::join_all;
use quinn::Connection;

use super::members::small_broker;
use crate::support::{
    STREAM,
    compression::{KINDS, OlderSubscriber, compressed, compressed_broker, compressible, origin, records},
    metric, numbered, until_metric,
    wire::{batch, greeted, greeted_by, narrow, publisher, responses},
    within,
};

/// Publishes compressed batches with these numbers of records, which are numbered from 0.
async fn publish(connection: &Connection, batches: &[u64], value: impl Fn(u64) -> Vec<u8>) {
    let (mut send, mut recv) = publisher(connection).await;
    let mut next = 0;
    for &count in batches {
        let frame = match count {
            // A plain one among the others.
            1 => batch(7, next, &value(next)).freeze(),
            _ => compressed(records(next..next + count, &value), origin(7, next)),
        };
        within(send.write_all(&frame)).await.unwrap();
        assert_eq!(responses(&mut recv, 1).await, [Ok(next)]);
        next += count;
    }
}

/// Lets a durable stream's ring forget all batches but the last few.
async fn empty_the_ring(broker: &EmbeddedBroker) {
    let spec = FullStreamSpec {
        class: StreamClass::Durable,
        ring_bytes: 64 << 10,
        ..FullStreamSpec::memory()
    };
    broker.put_stream(STREAM, spec).await.unwrap();
}

#[tokio::test]
async fn batches_of_every_size_arrive_plain_with_and_without_a_filter() {
    const BATCHES: [u64; 9] = [2, 1, 3, 200, 2000, 1, 1, 300, 10];
    let end = BATCHES.iter().sum();
    for kind in KINDS {
        let broker = compressed_broker(kind, |_| {}).await;
        let (_endpoint, connection, _send, _recv) = greeted(&broker).await;
        let mut live = OlderSubscriber::open(&connection, |_| {}).await;
        let publishing = publish(&connection, &BATCHES, |number| compressible(number, 1000));
        tokio::join!(publishing, live.expect(0..end));
        if kind.0 == StreamClass::Durable {
            empty_the_ring(&broker).await;
        }
        // The first filter gets cuts, and the others mostly whole batches with a selection.
        for keys in [0..1, 0..4, 0..7, 0..0] {
            let patterns = keys
                .clone()
                .map(|key: u64| KeyPattern::Key(key.to_string().into()));
            let filter = KeyFilter::new(patterns).ok();
            let mut replaying = OlderSubscriber::open(&connection, |request| {
                request.start = Start::Offset(Offset(100));
                request.filter = filter;
            })
            .await;
            let is_plain_and_keyless = |number: &u64| [2206, 2207].contains(number);
            let matches = |number: &u64| keys.contains(&(number % 10)) && !is_plain_and_keyless(number);
            replaying
                .expect((100..end).filter(|number| keys.is_empty() || matches(number)))
                .await;
        }
    }
}

#[tokio::test]
async fn a_filter_gets_only_its_records_of_a_large_batch() {
    let broker = compressed_broker(KINDS[0], |_| {}).await;
    let (_endpoint, connection, _send, _recv) = greeted(&broker).await;
    publish(&connection, &[2000], |number| compressible(number, 1000)).await;
    let patterns = (0..3).map(|key: u64| KeyPattern::Key(key.to_string().into()));
    let mut subscriber = OlderSubscriber::open(&connection, |request| {
        request.start = Start::Earliest;
        request.filter = KeyFilter::new(patterns).ok();
    })
    .await;
    subscriber
        .expect((0..2000).filter(|number| number % 10 < 3))
        .await;
    assert!(subscriber.received < 700_000, "{}", subscriber.received);
}

#[tokio::test]
async fn the_credit_counts_plain_bytes() {
    const BATCH_BYTES: u64 = 101_000;
    const CREDIT: u64 = 250_000;
    for kind in KINDS {
        let broker = compressed_broker(kind, |_| {}).await;
        let (_endpoint, connection, _send, _recv) = greeted(&broker).await;
        publish(&connection, &[100; 100], |number| compressible(number, 1000)).await;
        if kind.0 == StreamClass::Durable {
            empty_the_ring(&broker).await;
        }
        let mut subscriber = OlderSubscriber::open(&connection, |request| {
            request.start = Start::Earliest;
            request.credit = CREDIT;
        })
        .await;
        let mut limit = CREDIT;
        let mut next = 0;
        while next < 10_000 {
            subscriber.expect(next..next + 100).await;
            next += 100;
            // Until it has used up its credit, nothing makes the broker send more.
            if subscriber.received >= limit {
                let sent = metric(&broker.metrics_text(), "felix_subscribe_bytes_total").unwrap();
                assert!(sent <= subscriber.received && subscriber.received < limit + BATCH_BYTES);
                limit = subscriber.received + CREDIT;
                subscriber.credit(limit).await;
            }
        }
    }
}

#[tokio::test]
async fn stalled_subscribers_hold_one_slice_each_and_go_on_later() {
    const SUBSCRIBERS: u64 = 20;
    const USED: &str = "felix_memory_used_bytes{share=\"rings\"}";
    let broker = compressed_broker(KINDS[0], |_| {}).await;
    let (_endpoint, connection, _send, _recv) = greeted_by(&broker, narrow(&broker, 64 << 10)).await;
    // Each batch has nearly 4 MiB.
    publish(&connection, &[4; SUBSCRIBERS as usize], |number| {
        numbered(number, 1_000_000)
    })
    .await;
    let mut stalled = Vec::new();
    for first in (0..SUBSCRIBERS).map(|batch| 4 * batch) {
        let start = Start::Offset(Offset(first));
        stalled.push((
            first,
            OlderSubscriber::open(&connection, |request| request.start = start).await,
        ));
    }
    until_metric(&broker, "felix_unpacked_bytes_total", |bytes| {
        bytes >= SUBSCRIBERS * 4_000_000
    })
    .await;
    // The cache empties within two seconds.
    until_metric(&broker, USED, |bytes| bytes <= SUBSCRIBERS * (300 << 10)).await;
    for (first, subscriber) in stalled.iter_mut().step_by(7) {
        subscriber.expect(*first..*first + 4).await;
    }
}

#[tokio::test]
async fn subscribers_of_one_connection_do_not_unpack_their_batches_for_each_slice() {
    const BATCHES: u64 = 24;
    let broker = small_broker().await;
    let (_endpoint, connection, _send, _recv) = greeted_by(&broker, narrow(&broker, 64 << 10)).await;
    let connection = &connection;
    // Together they have twice the size of the share `rings`.
    publish(connection, &[9; BATCHES as usize], |number| {
        numbered(number, 100_000)
    })
    .await;
    let reads = (0..BATCHES).map(|batch| async move {
        let first = 9 * batch;
        let mut subscriber = OlderSubscriber::open(connection, |request| {
            request.start = Start::Offset(Offset(first));
            // It gets one batch.
            request.credit = 1000;
        })
        .await;
        subscriber.expect(first..first + 9).await;
    });
    join_all(reads).await;
    let unpacked = metric(&broker.metrics_text(), "felix_unpacked_bytes_total").unwrap();
    assert!(unpacked < 2 * BATCHES * 900_000, "{unpacked}");
}
