//! Tests that sending and reading allocate at most for each batch, and never for each record.

use crate::support::{Broker, STREAM};
use allocation_counter::measure;
use felix_client::{BatchDelivery, Delivery, Header, Record};

const RECORDS: u64 = 1000;

const HEADERS: &[Header<'_>] = &[Header {
    name: "trace",
    value: &[1; 16],
}];

/// The allocations of a batch: its buffer (which grows while it fills), its shared acknowledgement, and those of QUIC's write.
const PER_BATCH: u64 = 40;

#[tokio::test]
async fn sending() {
    let broker = Broker::start(1).await;
    let publisher = broker.client().await.publisher(STREAM).open().await.unwrap();
    let value = [7; 100];
    // The first record is sent at once. The others gather in the next batch, because nothing else runs on this thread meanwhile.
    let mut acks = Vec::with_capacity(RECORDS as usize + 1);
    acks.push(publisher.try_send(&Record::new(&value)).unwrap());
    let sending = measure(|| {
        for _ in 0..RECORDS {
            let record = Record::new(&value).key(b"key").headers(HEADERS);
            acks.push(publisher.try_send(&record).unwrap());
        }
    });
    assert!(sending.count_total <= PER_BATCH, "{sending:?}");
    publisher.flush().await.unwrap();
    let answers = measure(|| {
        for ack in &acks {
            ack.try_take().unwrap().unwrap();
        }
    });
    assert_eq!(answers.count_total, 0, "{answers:?}");
    assert!(broker.batch_sizes(0).len() < 20, "{:?}", broker.batch_sizes(0));
}

#[tokio::test]
async fn reading() {
    let broker = Broker::start(1).await;
    let client = broker.client().await;
    let mut subscription = client.subscribe(STREAM).open().await.unwrap();
    let publisher = client.publisher(STREAM).open().await.unwrap();
    let mut batch = publisher.batch();
    for _ in 0..RECORDS {
        let record = Record::new(&[7; 100]).key(b"key").headers(HEADERS);
        batch.push(&record).unwrap();
    }
    publisher.send_batch(batch).await.unwrap().await.unwrap();
    let first = subscription.next().await.unwrap();
    assert!(matches!(first, Some(Delivery::Record(_))));
    let mut read = 1;
    let reading = measure(|| {
        while let Some(Delivery::Record(record)) = subscription.next_buffered() {
            assert_eq!(
                (record.value.len(), record.key.as_deref()),
                (100, Some(&b"key"[..]))
            );
            assert_eq!(record.headers.get("trace"), Some(&[1; 16][..]));
            read += 1;
        }
    });
    assert_eq!(read, RECORDS, "they came in one piece");
    assert_eq!(reading.count_total, 0, "{reading:?}");
}

#[tokio::test]
async fn reading_batches() {
    let broker = Broker::start(1).await;
    let client = broker.client().await;
    let mut subscription = client.subscribe(STREAM).open().await.unwrap();
    let publisher = client.publisher(STREAM).open().await.unwrap();
    let mut batch = publisher.batch();
    for _ in 0..RECORDS {
        batch.push(&Record::new(&[7; 100]).headers(HEADERS)).unwrap();
    }
    publisher.send_batch(batch).await.unwrap().await.unwrap();
    let Some(BatchDelivery::Batch(batch)) = subscription.next_batch().await.unwrap() else {
        panic!("no batch");
    };
    let mut read = 0;
    let reading = measure(|| {
        for record in batch.records() {
            let mut record = record.unwrap();
            assert_eq!((record.value.len(), record.key), (100, None));
            assert_eq!(record.headers.next().map(|header| header.name), Some("trace"));
            read += 1;
        }
    });
    assert_eq!(read, RECORDS, "they are those that were published");
    assert_eq!(reading.count_total, 0, "{reading:?}");
}
