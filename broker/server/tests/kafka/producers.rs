//! Idempotent producers, and the limits that hold for all publishers.

use std::{
    ops::Range,
    time::{Instant, SystemTime, UNIX_EPOCH},
};

use kafka_protocol::{ResponseError, messages::InitProducerIdRequest, records::Record};
use serde_json::json;

use super::{
    client::{Kafka, batch, broker_with, idempotent, plaintext},
    consoles::{create, delete, new_topic},
    topics::managed_broker,
};
use crate::{
    authentication::setup::{put_stream, start},
    support::{metric, within},
};

#[tokio::test]
async fn producers_get_ids_of_their_own() {
    let (_broker, mut kafka) = broker_with(json!({})).await;
    let request = InitProducerIdRequest::default().with_transactional_id(None);
    let ids = [
        kafka.call(&request, 1).await.producer_id.0,
        kafka.call(&request, 1).await.producer_id.0,
    ];
    assert!(ids[0] >= 0 && ids[1] >= 0 && ids[0] != ids[1], "{ids:?}");
}

#[tokio::test]
async fn a_batch_is_stored_once_across_connections_and_restarts() {
    let directory = tempfile::tempdir().unwrap();
    for is_first_start in [true, false] {
        let broker = start(|config| {
            plaintext(config);
            config.data_dir = Some(directory.path().to_owned());
        })
        .await;
        if is_first_start {
            put_stream(&broker, json!({"class": "durable"})).await;
            assert_eq!(
                Kafka::of(&broker).await.produce(&idempotent(0, 0..2)).await,
                Ok(0)
            );
        }
        let mut kafka = Kafka::of(&broker).await;
        assert_eq!(kafka.produce(&idempotent(0, 2..5)).await, Ok(2));
        assert_eq!(kafka.produce(&idempotent(0, 0..2)).await, Ok(0));
        assert_eq!(kafka.read_all().await, [0, 1, 2, 3, 4]);
        within(broker.shutdown()).await;
    }
}

#[tokio::test]
async fn wrong_sequences_and_epochs_get_the_errors_of_kafka() {
    let (_broker, mut kafka) = broker_with(json!({"class": "durable"})).await;
    assert_eq!(kafka.produce(&idempotent(0, 0..2)).await, Ok(0));
    assert_eq!(
        kafka.produce(&idempotent(0, 3..4)).await,
        Err(ResponseError::OutOfOrderSequenceNumber)
    );
    assert_eq!(kafka.produce(&idempotent(1, 0..1)).await, Ok(2));
    assert_eq!(
        kafka.produce(&idempotent(0, 2..3)).await,
        Err(ResponseError::InvalidProducerEpoch)
    );
}

#[tokio::test]
async fn a_producer_outlives_its_topic_and_keeps_its_order() {
    let (broker, mut admin) = managed_broker().await;
    let mut kafka = Kafka::of(&broker).await;
    let mut produce = async |sequences| {
        let mut request = kafka.produce_request(&idempotent(0, sequences));
        request.topic_data[0].name.0 = "new".into();
        kafka.send(&request, 8).await;
        kafka.produced().await
    };
    for sequences in [0..2, 2..3] {
        create(&mut admin, new_topic("new", 1, 1)).await.unwrap();
        assert_eq!(produce(sequences).await, Ok(0));
        delete(&mut admin, "new").await.unwrap();
    }
    assert_eq!(produce(3..4).await, Err(ResponseError::UnknownTopicOrPartition));
    create(&mut admin, new_topic("new", 1, 1)).await.unwrap();
    assert_eq!(produce(4..5).await, Err(ResponseError::NotLeaderOrFollower));
    assert_eq!([produce(3..4).await, produce(4..5).await], [Ok(0), Ok(1)]);
}

#[tokio::test]
async fn a_producer_goes_on_when_it_has_given_up_its_first_batch() {
    let (_broker, mut kafka) = broker_with(json!({"class": "durable", "ringBytes": 65536})).await;
    let mut large = idempotent(0, 0..1);
    large[0].value = Some(vec![0; 70_000].into());
    for _ in 0..2 {
        assert_eq!(kafka.produce(&large).await, Err(ResponseError::MessageTooLarge));
        assert_eq!(
            kafka.produce(&idempotent(0, 1..2)).await,
            Err(ResponseError::NotLeaderOrFollower)
        );
    }
    assert_eq!(kafka.produce(&idempotent(0, 1..2)).await, Ok(0));
}

#[tokio::test]
async fn a_memory_stream_lets_a_producer_go_on_that_it_does_not_know() {
    let (broker, mut kafka) = broker_with(json!({})).await;
    let first = kafka.produce(&idempotent(0, 7..9)).await.unwrap();
    let mut kafka = Kafka::of(&broker).await;
    let out_of_order = Err(ResponseError::OutOfOrderSequenceNumber);
    assert_eq!(kafka.produce(&idempotent(0, 10..11)).await, out_of_order);
    assert_eq!(kafka.produce(&idempotent(0, 7..9)).await, Ok(first));
    assert_eq!(
        kafka.produce(&idempotent(0, 5..7)).await,
        out_of_order,
        "it was never stored, so it is no duplicate"
    );
    assert_eq!(kafka.read_all().await, [7, 8]);
}

/// A crash makes such a stream forget all producers, and librdkafka would then fail for good.
#[tokio::test]
async fn a_stream_with_a_sync_interval_lets_a_forgotten_producer_go_on_with_any_batch() {
    let directory = tempfile::tempdir().unwrap();
    let start = || {
        start(|config| {
            plaintext(config);
            config.data_dir = Some(directory.path().to_owned());
        })
    };
    let broker = start().await;
    put_stream(&broker, json!({"class": "durable", "syncIntervalSeconds": 1})).await;
    assert_eq!(Kafka::of(&broker).await.produce(&batch(0..1, 8)).await, Ok(0));
    within(broker.shutdown()).await;

    let broker = start().await;
    let records = idempotent(0, 5..7).into_iter();
    let old = Vec::from_iter(records.map(|record| Record {
        timestamp: 1,
        ..record
    }));
    assert_eq!(Kafka::of(&broker).await.produce(&old).await, Ok(1));
}

/// After a restart a durable shard cannot tell a producer that it has forgotten from one that it has never seen.
#[tokio::test]
async fn a_forgotten_producer_goes_on_with_a_batch_that_cannot_be_a_retry() {
    let directory = tempfile::tempdir().unwrap();
    let start = || {
        start(|config| {
            plaintext(config);
            config.data_dir = Some(directory.path().to_owned());
        })
    };
    let made_at = |time: SystemTime, sequences: Range<u64>| {
        // The broker allows for a clock that is this far ahead.
        let timestamp = time.duration_since(UNIX_EPOCH).unwrap().as_millis() as i64 + 250;
        let records = idempotent(0, sequences).into_iter();
        Vec::from_iter(records.map(|record| Record { timestamp, ..record }))
    };
    let broker = start().await;
    put_stream(&broker, json!({"class": "durable"})).await;
    let retry = made_at(SystemTime::now(), 5..7);
    assert_eq!(Kafka::of(&broker).await.produce(&batch(0..1, 8)).await, Ok(0));
    within(broker.shutdown()).await;

    let broker = start().await;
    let mut kafka = Kafka::of(&broker).await;
    assert_eq!(kafka.produce(&retry).await, Err(ResponseError::UnknownProducerId));
    let new = made_at(SystemTime::now(), 7..9);
    let mut other = Kafka::of(&broker).await;
    let mut refused = other.produce_request(&new);
    refused.topic_data[0].partition_data[0].records = Some("damaged".into());
    other.send(&refused, 8).await;
    other.produced().await.unwrap_err();
    assert_eq!(
        other.produce(&made_at(SystemTime::now(), 9..10)).await,
        Err(ResponseError::NotLeaderOrFollower),
        "it must not overtake a refused batch"
    );
    assert_eq!(
        kafka.produce(&new).await,
        Err(ResponseError::NotLeaderOrFollower),
        "it may have been in flight behind the batch that was too old"
    );
    for _ in 0..2 {
        assert_eq!(kafka.produce(&new).await, Ok(1));
    }
    assert_eq!(
        kafka.produce(&retry).await,
        Err(ResponseError::OutOfOrderSequenceNumber),
        "it may never have been stored, so it is no duplicate"
    );
    assert_eq!(kafka.read_all().await, [0, 7, 8]);
}

#[tokio::test]
async fn a_batch_behind_a_refused_one_is_only_retried() {
    let (_broker, mut kafka) = broker_with(json!({})).await;
    kafka.produce(&idempotent(0, 0..1)).await.unwrap();
    let mut refused = kafka.produce_request(&idempotent(0, 1..2));
    refused.topic_data[0].partition_data[0].index = 1;
    kafka.send(&refused, 8).await;
    kafka.send_produce(&idempotent(0, 2..3)).await;
    assert_eq!(
        kafka.produced().await,
        Err(ResponseError::UnknownTopicOrPartition)
    );
    assert_eq!(kafka.produced().await, Err(ResponseError::NotLeaderOrFollower));
    kafka.produce(&idempotent(0, 1..3)).await.unwrap();
    assert_eq!(kafka.read_all().await, [0, 1, 2]);
}

#[tokio::test]
async fn a_batch_that_is_too_large_does_not_hold_up_the_next() {
    let (_broker, mut kafka) = broker_with(json!({"class": "durable", "ringBytes": 65536})).await;
    assert_eq!(
        kafka.produce(&batch(0..70, 1000)).await,
        Err(ResponseError::MessageTooLarge)
    );
    assert_eq!(kafka.produce(&batch(0..1, 1000)).await, Ok(0));
}

#[tokio::test]
async fn the_rate_limit_delays_producers_or_refuses_them() {
    const RATE: usize = 100_000;
    let (broker, mut kafka) = broker_with(json!({"publishBytesPerSecond": RATE})).await;
    let begun = Instant::now();
    for number in 0..4 {
        kafka.produce(&batch(number..number + 1, RATE / 2)).await.unwrap();
    }
    assert!(begun.elapsed().as_millis() >= 400, "{:?}", begun.elapsed());
    assert!(
        metric(
            &broker.metrics_text(),
            "felix_publish_throttled_total{stream=\"orders\"}"
        ) > Some(0)
    );

    for overload in ["shed", "pace"] {
        let (_broker, mut kafka) =
            broker_with(json!({"publishBytesPerSecond": 1024, "overload": overload})).await;
        kafka.produce(&batch(0..1, 500_000)).await.unwrap();
        kafka
            .send(&kafka.produce_request(&batch(1..2, 8)).with_timeout_ms(1), 8)
            .await;
        assert_eq!(kafka.produced().await, Err(ResponseError::RequestTimedOut));
        assert_eq!(kafka.read_all().await, [0]);
    }
}
