//! Transactions at one broker: what each reader gets, who is fenced, and requests that come late.

use std::mem;

use felix_broker::EmbeddedBroker;
use felix_client::Start;
use kafka_protocol::{ResponseError, messages::ApiVersionsRequest};
use serde_json::json;

use super::{
    client::{Kafka, LATEST, batch, broker_with, plaintext},
    consoles::{create, new_topic},
    member::{Member, NO_OFFSET},
    topics::managed_broker,
    transactor::{ABORT, COMMIT, Transactor, read_settled},
};
use crate::{
    authentication::setup::{put_stream, start, until},
    quotas::teams::put_spec,
    support::{STREAM, client_of, numbered, read_until, within},
};

/// A broker with a durable stream, a producer, and a consumer with `read_committed`.
pub(super) async fn broker_with_producer() -> (EmbeddedBroker, Transactor, Kafka) {
    let (broker, mut reader) = broker_with(json!({"class": "durable"})).await;
    reader.reads_committed = true;
    let producer = Transactor::ready(Kafka::of(&broker).await, "bank").await;
    (broker, producer, reader)
}

/// Gives the producer a new connection, and returns the former one, on which a request may still arrive.
async fn reconnect(broker: &EmbeddedBroker, producer: &mut Transactor) -> Kafka {
    mem::replace(&mut producer.member.kafka, Kafka::of(broker).await)
}

#[tokio::test]
async fn records_and_offsets_commit_together_in_every_version() {
    let (broker, mut producer, mut reader) = broker_with_producer().await;
    assert_eq!(producer.epoch, 0, "Flink recognizes a new id by that");
    let mut member = Member::new(Kafka::of(&broker).await, "billing");
    member.enter().await.unwrap();
    let mut committed = NO_OFFSET;
    for number in 0..=4_u8 {
        producer.member.version = number.into();
        for commits in [ABORT, COMMIT] {
            producer.write(number.into()..(number + 1).into()).await;
            producer.send_offset(number.into()).await.unwrap();
            member.requires_stable = false;
            assert_eq!(member.committed().await, Ok(committed));
            member.requires_stable = true;
            assert_eq!(member.committed().await, Err(ResponseError::UnstableOffsetCommit));
            producer.end(commits).await.unwrap();
            if commits {
                committed = number.into();
            }
            assert_eq!(member.committed().await, Ok(committed));
            assert_eq!(producer.end(commits).await, Ok(()));
            assert_eq!(producer.end(!commits).await, Err(ResponseError::InvalidTxnState));
        }
    }
    assert_eq!(read_settled(&mut reader).await, [0, 1, 2, 3, 4]);
    assert_eq!(member.kafka.read_all().await, [0, 0, 1, 1, 2, 2, 3, 3, 4, 4]);
    let client = client_of(&broker).await;
    let mut subscription = within(client.subscribe(STREAM).start(Start::Earliest).open())
        .await
        .unwrap();
    assert_eq!(
        read_until(&mut subscription, 4).await,
        (vec![0, 1, 2, 3, 4], None)
    );
}

#[tokio::test]
async fn only_read_committed_waits_behind_an_open_transaction() {
    let (broker, mut producer, mut reader) = broker_with_producer().await;
    let mut plain = Kafka::of(&broker).await;
    let stable = plain.produce(&batch(0..1, 8)).await.unwrap() + 1;
    let first = producer.write(1..2).await;
    let mut later = batch(2..3, 8);
    later[0].timestamp += 1;
    let last = plain.produce(&later).await.unwrap();
    for (kafka, count, end, by_time) in [(&mut reader, 1, stable, -1), (&mut plain, 3, last + 1, last)] {
        let fetched = kafka.fetch(0).await.unwrap();
        assert_eq!(fetched.records.len(), count);
        assert_eq!(
            (fetched.last_stable_offset, fetched.high_watermark),
            (stable, last + 1)
        );
        assert_eq!(kafka.offset(LATEST).await, Ok(end));
        assert_eq!(kafka.offset(later[0].timestamp).await, Ok(by_time));
    }
    assert_eq!(reader.fetch(last).await.unwrap().records, []);
    reader.send_fetch(stable, 30_000, 1 << 20).await;
    producer.end(COMMIT).await.unwrap();
    assert_eq!(reader.fetched().await.unwrap().numbers(), [(first, 1), (last, 2)]);
}

/// Reads as Kafka Streams restores a store: up to the end that `read_uncommitted` is told.
async fn restore(kafka: &mut Kafka) -> Vec<u64> {
    kafka.reads_committed = false;
    let end = kafka.offset(LATEST).await.unwrap();
    kafka.reads_committed = true;
    let mut next = 0;
    let mut numbers = Vec::new();
    while next < end {
        kafka.send_fetch(next, 30_000, 1).await;
        let fetched = kafka.fetched().await.unwrap();
        numbers.extend(fetched.numbers().into_iter().map(|(_, number)| number));
        next = fetched.records.last().unwrap().offset + 1;
    }
    let last = kafka.fetch(next).await.unwrap();
    assert_eq!((next, last.last_stable_offset, last.records.len()), (end, end, 0));
    numbers
}

#[tokio::test]
async fn a_consumer_reaches_the_end_of_a_log_that_ends_with_an_abort() {
    let directory = tempfile::tempdir().unwrap();
    for is_first_start in [true, false] {
        let broker = start(|config| {
            plaintext(config);
            config.data_dir = Some(directory.path().to_owned());
        })
        .await;
        if is_first_start {
            put_stream(&broker, json!({"class": "durable"})).await;
            let mut producer = Transactor::ready(Kafka::of(&broker).await, "bank").await;
            for (numbers, commits) in [(0..2, ABORT), (2..4, COMMIT), (4..6, ABORT), (6..8, ABORT)] {
                producer.write(numbers).await;
                producer.end(commits).await.unwrap();
            }
        }
        assert_eq!(restore(&mut Kafka::of(&broker).await).await, [2, 3]);
        within(broker.shutdown()).await;
    }
}

#[tokio::test]
async fn a_consumer_reaches_the_end_when_compaction_has_removed_the_last_abort() {
    let spec = json!({"class": "durable", "compaction": {}, "retention": {"bytes": 1 << 20}});
    let (broker, mut kafka) = broker_with(spec).await;
    let mut producer = Transactor::ready(Kafka::of(&broker).await, "bank").await;
    for (numbers, commits) in [(0..1, COMMIT), (1..40, ABORT)] {
        producer.add().await.unwrap();
        for number in numbers {
            let mut records = producer.batch(number..number + 1);
            records[0].key = Some("account".into());
            records[0].value = Some(numbered(number, 100_000).into());
            producer.member.kafka.produce(&records).await.unwrap();
        }
        producer.end(commits).await.unwrap();
    }
    until(async || kafka.fetch(0).await.unwrap().numbers().len() == 1).await;
    assert_eq!(restore(&mut kafka).await, [0]);
}

#[tokio::test]
async fn records_of_an_open_transaction_can_be_deleted() {
    let (broker, mut admin) = managed_broker().await;
    create(&mut admin, new_topic("new", 1, 1)).await.unwrap();
    let mut reader = admin.kafka;
    reader.topic = "new";
    reader.reads_committed = true;
    let mut producer = Transactor::ready(Kafka::of(&broker).await, "bank").await;
    producer.member.kafka.topic = "new";
    let kept = producer.write(0..3).await + 2;
    assert_eq!(reader.delete_records(kept).await, Ok(kept));
    assert_eq!(reader.offset(LATEST).await, Ok(kept));
    reader.send_fetch(kept, 30_000, 1 << 20).await;
    producer.end(COMMIT).await.unwrap();
    assert_eq!(reader.fetched().await.unwrap().numbers(), [(kept, 2)]);
}

#[tokio::test]
async fn a_producer_whose_offsets_do_not_come_is_disconnected_and_can_go_on() {
    let (broker, mut producer, _) = broker_with_producer().await;
    producer.add_group().await.unwrap();
    producer.add().await.unwrap();
    assert!(producer.member.kafka.is_closed().await);
    reconnect(&broker, &mut producer).await;
    producer.send_offset(1).await.unwrap();
    producer.end(COMMIT).await.unwrap();
}

#[tokio::test]
async fn a_new_producer_fences_the_former_one_and_aborts_its_transaction() {
    let (broker, mut former, mut reader) = broker_with_producer().await;
    former.write(0..1).await;
    former.send_offset(1).await.unwrap();
    let mut new = Transactor::ready(Kafka::of(&broker).await, "bank").await;
    assert_eq!(
        former.produce(1..2).await,
        Err(ResponseError::InvalidProducerEpoch)
    );
    new.write(2..3).await;
    let outcomes = [
        former.add().await,
        former.send_offset(2).await,
        former.end(COMMIT).await,
    ];
    assert_eq!(outcomes, [Err(ResponseError::ProducerFenced); 3]);
    new.end(COMMIT).await.unwrap();
    assert_eq!(read_settled(&mut reader).await, [2]);
    assert_eq!(new.member.committed().await, Ok(NO_OFFSET));
}

#[tokio::test]
async fn a_former_member_cannot_commit_offsets() {
    let (_broker, mut producer, _) = broker_with_producer().await;
    producer.member.enter().await.unwrap();
    assert_eq!(producer.send_offset(1).await, Ok(()));
    producer.member.generation -= 1;
    assert_eq!(
        producer.send_offset(2).await,
        Err(ResponseError::IllegalGeneration)
    );
}

#[tokio::test]
async fn a_transaction_ends_at_its_timeout() {
    let (broker, mut producer, mut reader) = broker_with_producer().await;
    producer.timeout_ms = 3_600_001;
    assert_eq!(
        producer.init().await,
        Err(ResponseError::InvalidTransactionTimeout)
    );
    producer.timeout_ms = 200;
    until(async || {
        producer.init().await.unwrap();
        producer.add().await.is_ok() && producer.produce(0..1).await.is_ok()
    })
    .await;
    reader.produce(&batch(1..2, 8)).await.unwrap();
    assert_eq!(read_settled(&mut reader).await, [1]);
    assert_eq!(
        producer.produce(2..3).await,
        Err(ResponseError::InvalidProducerEpoch)
    );
    assert!(producer.end(COMMIT).await.is_err());
    assert_eq!(producer.end(ABORT).await, Err(ResponseError::ProducerFenced));
    reconnect(&broker, &mut producer).await;
    let java = ApiVersionsRequest::default().with_client_software_name("apache-kafka-java".into());
    producer.member.kafka.call(&java, 3).await;
    assert_eq!(producer.end(ABORT).await, Ok(()));
}

#[tokio::test]
async fn a_late_request_to_the_coordinator_does_not_touch_the_next_transaction() {
    let (broker, mut producer, mut reader) = broker_with_producer().await;
    for (number, commits) in [(0, COMMIT), (2, ABORT)] {
        producer.write(number..number + 1).await;
        let mut former = reconnect(&broker, &mut producer).await;
        producer.end(commits).await.unwrap();
        producer.write(number + 1..number + 2).await;
        former.send(&producer.end_request(commits), 3).await;
        assert!(former.is_closed().await);
        producer.end(!commits).await.unwrap();
    }
    assert_eq!(read_settled(&mut reader).await, [0, 3]);

    let mut former = reconnect(&broker, &mut producer).await;
    producer.send_offset(1).await.unwrap();
    producer.end(COMMIT).await.unwrap();
    producer.send_offset(2).await.unwrap();
    former.send(&producer.offset_request(1), 3).await;
    assert!(former.is_closed().await);
    producer.end(COMMIT).await.unwrap();
    assert_eq!(producer.member.committed().await, Ok(2));
}

#[tokio::test]
async fn a_late_batch_opens_no_transaction_and_is_not_committed_with_the_next() {
    let (broker, mut producer, mut reader) = broker_with_producer().await;
    producer.write(0..1).await;
    let late = producer.batch(1..2);
    let mut former = reconnect(&broker, &mut producer).await;
    producer.end(ABORT).await.unwrap();
    read_settled(&mut reader).await;
    assert_eq!(former.produce(&late).await, Err(ResponseError::InvalidTxnState));

    producer.add().await.unwrap();
    assert_eq!(former.produce(&late).await, Err(ResponseError::RequestTimedOut));
    producer.sequence = 1;
    producer.produce(2..3).await.unwrap();
    producer.end(COMMIT).await.unwrap();
    assert_eq!(read_settled(&mut reader).await, [2]);
}

#[tokio::test]
async fn a_batch_with_the_sequence_of_an_aborted_one_ends_its_transaction_at_once() {
    let (_broker, mut producer, mut reader) = broker_with_producer().await;
    producer.write(0..1).await;
    producer.end(ABORT).await.unwrap();
    producer.sequence = 0;
    producer.add().await.unwrap();
    assert_eq!(producer.produce(1..2).await, Err(ResponseError::RequestTimedOut));
    assert_eq!(producer.end(COMMIT).await, Err(ResponseError::ProducerFenced));
    reader.produce(&batch(2..3, 8)).await.unwrap();
    assert_eq!(read_settled(&mut reader).await, [2]);
}

#[tokio::test]
async fn no_partition_is_added_beside_a_missing_one_or_one_that_is_not_synced() {
    let (broker, mut producer, _) = broker_with_producer().await;
    put_spec(&broker, "fast", json!({})).await;
    let periodic = json!({"class": "durable", "syncIntervalSeconds": 1});
    put_spec(&broker, "periodic", periodic).await;
    let errors = [
        ResponseError::OperationNotAttempted,
        ResponseError::UnknownTopicOrPartition,
        ResponseError::UnknownTopicOrPartition,
        ResponseError::PolicyViolation,
        ResponseError::PolicyViolation,
        ResponseError::InvalidTopicException,
    ];
    let partitions = [
        (STREAM, 0),
        (STREAM, 1),
        ("missing", 0),
        ("fast", 0),
        ("periodic", 0),
        ("__kafka_groups_durable", 0),
    ];
    assert_eq!(producer.add_all(&partitions).await, errors.map(Some));
    for topic in [STREAM, "fast", "periodic"] {
        producer.member.kafka.topic = topic;
        producer.sequence = 0;
        assert_eq!(producer.produce(0..1).await, Err(ResponseError::InvalidTxnState));
    }
}
