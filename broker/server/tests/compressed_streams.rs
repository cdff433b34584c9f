//! Compressed streams of one broker. Each kind of reader gets the same records as from a plain stream.

mod bad_batches;
mod kafka_payloads;
mod members;
mod slow_readers;

use std::time::Duration;

use felix_broker::{Compression, FullStreamSpec, RetentionSpec, StreamClass};
use felix_client::{Delivery, GapReason, Record, Start};

use crate::{
    groups::workers::{Workers, member_of, next_job, open},
    requests::{requester, responder},
    support::{
        STREAM, TIMEOUT, client_of,
        compression::{KINDS, assert_compressed, compressed_broker, compressible, published_bytes},
        metric, next, next_number, numbered, publish, until_metric, within,
    },
};

#[tokio::test]
async fn subscribers_get_the_stored_bytes_from_the_ring_and_from_the_log() {
    for kind in KINDS {
        let ring_bytes = if kind.0 == StreamClass::Memory {
            8 << 20
        } else {
            64 << 10
        };
        let broker = compressed_broker(kind, |spec| spec.ring_bytes = ring_bytes).await;
        let client = client_of(&broker).await;
        let publisher = within(client.publisher(STREAM).open()).await.unwrap();
        for number in 0..1000 {
            drop(
                within(publisher.send(Record::new(compressible(number, 2000))))
                    .await
                    .unwrap(),
            );
        }
        within(publisher.close()).await.unwrap();
        assert_compressed(&broker);
        let subscription = client.subscribe(STREAM).start(Start::Offset(7)).open();
        let mut subscription = within(subscription).await.unwrap();
        for number in 7..1000 {
            let delivery = next(&mut subscription).await;
            assert!(
                matches!(delivery, Delivery::Record(record) if record.value == compressible(number, 2000))
            );
        }
        let text = broker.metrics_text();
        let value = |series| metric(&text, series).unwrap_or(0);
        assert_eq!(value("felix_unpacked_bytes_total"), 0);
        assert!(value("felix_subscribe_bytes_total") <= published_bytes(&broker)[0]);
        assert_eq!(
            value("felix_log_read_bytes_total") > 0,
            kind.0 == StreamClass::Durable
        );
    }
}

#[tokio::test]
async fn retention_counts_stored_bytes_and_readers_get_one_gap() {
    const RETAINED: u64 = felix_catalogue::MIN_RETENTION_BYTES;
    const VALUE_BYTES: usize = 64 << 10;
    let retention = RetentionSpec {
        bytes: Some(RETAINED),
        ..RetentionSpec::default()
    };
    let broker = compressed_broker(KINDS[1], |spec| spec.retention = Some(retention)).await;
    let client = client_of(&broker).await;
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    // They take three times the limit on the disk.
    let records = 3 * 8 * RETAINED / VALUE_BYTES as u64;
    for number in 0..records {
        let record = Record::new(compressible(number, VALUE_BYTES));
        drop(within(publisher.send(record)).await.unwrap());
    }
    within(publisher.close()).await.unwrap();
    let stored = format!("felix_stream_stored_bytes{{stream=\"{STREAM}\"}}");
    until_metric(&broker, &stored, |bytes| bytes < 2 * RETAINED).await;
    let subscription = client.subscribe(STREAM).start(Start::Offset(0)).open();
    let mut subscription = within(subscription).await.unwrap();
    let Delivery::Gap(gap) = next(&mut subscription).await else {
        panic!("nothing was removed")
    };
    let first = gap.to.unwrap();
    assert_eq!(gap.reason, GapReason::NotKept);
    assert!((records - first) * VALUE_BYTES as u64 > 4 * RETAINED, "{gap:?}");
    assert_eq!(next_number(&mut subscription).await, first);
}

#[tokio::test]
async fn every_reader_gets_each_record_once_while_the_field_changes() {
    const EACH: u64 = 300;
    let codecs = [Compression::Lz4, Compression::None, Compression::Zstd].repeat(2);
    let records = EACH * codecs.len() as u64;
    for (class, first) in KINDS {
        let broker = compressed_broker((class, first), |_| {}).await;
        let client = client_of(&broker).await;
        let mut all = within(client.subscribe(STREAM).open()).await.unwrap();
        let mut filtered = within(client.subscribe(STREAM).key("3").open()).await.unwrap();
        let mut workers = Workers::default();
        for _ in 0..2 {
            workers.add(member_of(&client, "billing"), Duration::ZERO).await;
        }
        let publisher = within(client.publisher(STREAM).open()).await.unwrap();
        let publishing = async {
            let mut acks = Vec::new();
            for (round, &compression) in (0..).zip(&codecs) {
                for number in round * EACH..(round + 1) * EACH {
                    let record = Record::new(numbered(number, 2000)).key((number % 10).to_string());
                    acks.push(within(publisher.send(record)).await.unwrap());
                }
                // The latest batches are still on their way.
                let halfway = acks.swap_remove(acks.len() - EACH as usize / 2);
                within(halfway).await.unwrap();
                let spec = FullStreamSpec {
                    class,
                    compression,
                    ..FullStreamSpec::memory()
                };
                broker.put_stream(STREAM, spec).await.unwrap();
            }
            for ack in acks {
                within(ack).await.unwrap();
            }
        };
        let reading = async {
            for number in 0..records {
                assert_eq!(next_number(&mut all).await, number);
                if number % 10 == 3 {
                    assert_eq!(next_number(&mut filtered).await, number);
                }
            }
        };
        tokio::join!(publishing, reading);
        workers.finish_once_each(records).await;
        let [stored, plain] = published_bytes(&broker);
        assert!(stored < plain, "nothing was compressed");
        // A new publisher uses the last codec.
        publish(&client, records..records + 1, 100_000).await;
        assert!(published_bytes(&broker)[0] < stored + 1000);
    }
}

#[tokio::test]
async fn a_request_gets_its_reply_although_the_field_changes() {
    let (class, _) = KINDS[0];
    let broker = compressed_broker(KINDS[0], |_| {}).await;
    let client = client_of(&broker).await;
    let member = open(responder(&client)).await;
    let requester = requester(&client, TIMEOUT).await;
    for compression in [Compression::Zstd, Compression::None] {
        let replying = async {
            let job = next_job(&member).await;
            let spec = FullStreamSpec {
                class,
                compression,
                ..FullStreamSpec::memory()
            };
            broker.put_stream(STREAM, spec).await.unwrap();
            // These round trips give the broker time to act on the change.
            drop(within(client.publisher(STREAM).open()).await.unwrap());
            job.reply("4.20").unwrap();
        };
        let (reply, ()) = tokio::join!(within(requester.request(Record::new("beer"))), replying);
        assert_eq!(&reply.unwrap()[..], b"4.20");
    }
}
