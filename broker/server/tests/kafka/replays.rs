//! What a consumer of old records makes the broker read. The tests of the log count the bytes of single reads.

use kafka_protocol::{
    messages::{
        FetchRequest, FetchResponse,
        fetch_request::{FetchPartition, FetchTopic},
    },
    records::RecordBatchDecoder,
};
use serde_json::json;

use super::{
    client::{LATEST, batch, topic},
    offsets::broker_in,
};
use crate::{
    authentication::setup::put_stream,
    support::{metric, within},
};

#[tokio::test]
async fn a_fetch_of_several_partitions_reads_no_batch_that_it_cannot_return() {
    const PARTITIONS: i32 = 4;
    let directory = tempfile::tempdir().unwrap();
    let (broker, mut kafka) = broker_in(directory.path(), None).await;
    put_stream(&broker, json!({"class": "durable", "shards": PARTITIONS})).await;
    for partition in 0..PARTITIONS {
        kafka.partition = partition;
        kafka.produce(&batch(0..1, 100_000)).await.unwrap();
    }
    within(broker.shutdown()).await;

    let (broker, mut kafka) = broker_in(directory.path(), None).await;
    for partition in 0..PARTITIONS {
        kafka.partition = partition;
        assert_eq!(kafka.offset(LATEST).await, Ok(1), "the log is recovered");
    }
    let mut returned = 0;
    // The limit of the partitions, that of the response, and the batches that fit.
    for (partition_bytes, response_bytes, expected) in [(50_000, 1 << 20, 1), (1 << 20, 250_000, 2)] {
        let partitions = (0..PARTITIONS).map(|index| {
            FetchPartition::default()
                .with_partition(index)
                .with_partition_max_bytes(partition_bytes)
        });
        let asked = FetchTopic::default()
            .with_topic(topic())
            .with_partitions(partitions.collect());
        let request = FetchRequest::default()
            .with_max_bytes(response_bytes)
            .with_topics(vec![asked]);
        kafka.send(&request, 11).await;
        let mut response: FetchResponse = kafka.receive(11).await;
        let partitions = response.responses.remove(0).partitions.into_iter();
        let batches =
            partitions.flat_map(|it| RecordBatchDecoder::decode_all(&mut it.records.unwrap()).unwrap());
        assert_eq!(batches.count() as u64, expected);
        returned += expected;
        let read = metric(&broker.metrics_text(), "felix_log_read_bytes_total").unwrap();
        assert_eq!(read / 100_000, returned);
    }
}
