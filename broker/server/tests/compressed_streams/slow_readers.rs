//! A subscriber with the policy `block` is judged by the plain bytes that its program reads.

use std::time::Duration;

use felix_broker::{Compression, EmbeddedConfig, FullStreamSpec, StreamClass, embedded, settings::Millis};
use felix_client::{Record, SlowPolicy};

use crate::support::{
    STREAM, builder, client_of, compression::assert_compressed, next_number, numbered, within,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_blocking_reader_stays_although_it_takes_few_stored_bytes() {
    const RECORDS: u64 = 1500;
    const SLOW_RECORDS: u64 = 60;
    let mut config = EmbeddedConfig::default();
    config.settings.block_timeout_ms = Millis(Duration::from_secs(4));
    let broker = embedded(config).await.unwrap();
    let mut spec = FullStreamSpec {
        class: StreamClass::Memory,
        compression: Compression::Zstd,
        ..FullStreamSpec::memory()
    };
    spec.slow_subscriber.allow_block = true;
    broker.put_stream(STREAM, spec).await.unwrap();
    // With the least credit and a small window, a few hundred batches make the publisher wait.
    let reading = builder(broker.addr(), broker.ca_pem()).unread_bytes(0);
    let reading = within(reading.connect()).await.unwrap();
    let slow = reading.subscribe(STREAM).policy(SlowPolicy::Block);
    let mut slow = within(slow.window_bytes(64 << 10).open()).await.unwrap();
    let client = client_of(&broker).await;
    let publisher = within(client.publisher(STREAM).batch_records(1).open())
        .await
        .unwrap();
    let publishing = tokio::spawn(async move {
        for number in 0..RECORDS {
            let record = Record::new(numbered(number, 16 << 10));
            drop(within(publisher.send(record)).await.unwrap());
        }
        within(publisher.close()).await.unwrap();
    });
    // The program reads 160 KiB/s. That is about 2 KiB/s as stored, so it does not use half of its credit meanwhile.
    for number in 0..SLOW_RECORDS {
        assert_eq!(next_number(&mut slow).await, number);
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert!(!publishing.is_finished(), "the publisher has not waited");
    for number in SLOW_RECORDS..RECORDS {
        assert_eq!(next_number(&mut slow).await, number);
    }
    within(publishing).await.unwrap();
    assert_compressed(&broker);
}
