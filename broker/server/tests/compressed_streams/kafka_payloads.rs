//! Subscribers get plain batches of what Kafka's producers have compressed. What those hold counts against their credit, and not
//! against the broker's memory.

use felix_broker::{
    Compression, EmbeddedBroker, EmbeddedConfig, FullStreamSpec, StreamClass, embedded, settings::Bytes,
};
use felix_client::Record;
use felix_wire::{KeyFilter, KeyPattern, Offset, Start};
use futures::future::join_all;

use crate::{
    kafka::client::plaintext,
    support::{
        STREAM, client_of,
        compression::{KINDS, KafkaProducer, PlainSubscriber, compressible},
        metric, numbered, until_metric,
        wire::{greeted, greeted_by, narrow},
        within,
    },
};

/// A broker that listens for Kafka's clients, with a compressed stream.
async fn start(
    (class, compression): (StreamClass, Compression),
    memory_budget: Option<Bytes>,
) -> EmbeddedBroker {
    let mut config = EmbeddedConfig::default();
    plaintext(&mut config);
    config.settings.memory_budget = memory_budget.or(config.settings.memory_budget);
    let broker = embedded(config).await.unwrap();
    let spec = FullStreamSpec {
        class,
        compression,
        ..FullStreamSpec::memory()
    };
    broker.put_stream(STREAM, spec).await.unwrap();
    broker
}

/// Publishes compressed batches with these numbers of records, which are numbered from 0.
async fn publish(broker: &EmbeddedBroker, batches: &[u64], value: impl Fn(u64) -> Vec<u8>) {
    let mut producer = KafkaProducer::connect(broker.kafka_addr().unwrap()).await;
    let client = client_of(broker).await;
    let plain = within(client.publisher(STREAM).open()).await.unwrap();
    let mut next = 0;
    for &count in batches {
        if count == 1 {
            // A plain one among the others, which is too small to be compressed.
            let ack = within(plain.send(Record::new(value(next)))).await.unwrap();
            within(ack).await.unwrap();
        } else {
            producer
                .produce(&KafkaProducer::request(next..next + count, &value))
                .await;
        }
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
        let broker = start(kind, None).await;
        let (_endpoint, connection, _send, _recv) = greeted(&broker).await;
        let mut live = PlainSubscriber::open(&connection, |_| {}).await;
        let publishing = publish(&broker, &BATCHES, |number| compressible(number, 1000));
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
            let mut replaying = PlainSubscriber::open(&connection, |request| {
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
    let broker = start(KINDS[0], None).await;
    let (_endpoint, connection, _send, _recv) = greeted(&broker).await;
    publish(&broker, &[2000], |number| compressible(number, 1000)).await;
    let patterns = (0..3).map(|key: u64| KeyPattern::Key(key.to_string().into()));
    let mut subscriber = PlainSubscriber::open(&connection, |request| {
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
        let broker = start(kind, None).await;
        let (_endpoint, connection, _send, _recv) = greeted(&broker).await;
        publish(&broker, &[100; 100], |number| compressible(number, 1000)).await;
        if kind.0 == StreamClass::Durable {
            empty_the_ring(&broker).await;
        }
        let mut subscriber = PlainSubscriber::open(&connection, |request| {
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
    let broker = start(KINDS[0], None).await;
    let (_endpoint, connection, _send, _recv) = greeted_by(&broker, narrow(&broker, 64 << 10)).await;
    // Each batch has nearly 4 MiB.
    publish(&broker, &[4; SUBSCRIBERS as usize], |number| {
        numbered(number, 1_000_000)
    })
    .await;
    let mut stalled = Vec::new();
    for first in (0..SUBSCRIBERS).map(|batch| 4 * batch) {
        let start = Start::Offset(Offset(first));
        stalled.push((
            first,
            PlainSubscriber::open(&connection, |request| request.start = start).await,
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
    // Its share `rings` has 10 MiB.
    let broker = start((StreamClass::Memory, Compression::Zstd), Some(Bytes(32 << 20))).await;
    let (_endpoint, connection, _send, _recv) = greeted_by(&broker, narrow(&broker, 64 << 10)).await;
    let connection = &connection;
    // Together they have twice the size of the share `rings`.
    publish(&broker, &[9; BATCHES as usize], |number| {
        numbered(number, 100_000)
    })
    .await;
    let reads = (0..BATCHES).map(|batch| async move {
        let first = 9 * batch;
        let mut subscriber = PlainSubscriber::open(connection, |request| {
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
