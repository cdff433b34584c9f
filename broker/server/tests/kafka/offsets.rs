//! What consumers see of offsets without records: control batches, retention, offset jumps and former incarnations.

use std::{path::Path, time::UNIX_EPOCH};

use felix_broker::EmbeddedBroker;
use felix_client::{Delivery, Start};
use felix_kafka_protocol::{is_of_former_incarnation, memory_base};
use kafka_protocol::ResponseError;
use serde_json::json;

use super::{
    client::{EARLIEST, Kafka, LATEST, batch, broker_with, plaintext},
    member::Member,
};
use crate::{
    authentication::setup::{get, put_stream, start, until},
    groups::workers::next_job,
    stored_logs_open::copy,
    support::{STREAM, client_of, metric, next, within},
};

pub(super) async fn broker_in(directory: &Path, restores: Option<u32>) -> (EmbeddedBroker, Kafka) {
    let broker = start(|config| {
        plaintext(config);
        config.data_dir = Some(directory.to_owned());
        config.settings.restores = restores;
    })
    .await;
    let kafka = Kafka::of(&broker).await;
    (broker, kafka)
}

/// A new named subscription takes an offset.
pub(super) async fn append_control_batch(broker: &EmbeddedBroker, name: &str) {
    within(client_of(broker).await.subscribe(STREAM).name(name).open())
        .await
        .unwrap();
}

fn gaps(broker: &EmbeddedBroker, reason: &str) -> Option<u64> {
    metric(
        &broker.metrics_text(),
        &format!("felix_kafka_gaps_total{{reason=\"{reason}\"}}"),
    )
}

pub(super) fn not_kept(broker: &EmbeddedBroker) -> Option<u64> {
    metric(
        &broker.metrics_text(),
        "felix_subscribe_skipped_total{reason=\"not_kept\"}",
    )
}

/// In the sample, retention has removed the record at offset 0 and the control batches after it. Then came a record and another
/// control batch.
#[tokio::test]
async fn a_reader_that_has_missed_only_control_batches_gets_no_gap() {
    let directory = copy("control-runs-1");
    let (broker, mut kafka) = broker_in(directory.path(), None).await;
    assert_eq!(kafka.offset(EARLIEST).await, Ok(1));
    let kept = kafka.offset(LATEST).await.unwrap() - 1;
    assert!(kept > 1);
    assert_eq!(kafka.fetch(1).await.unwrap().records[0].offset, kept);

    let client = client_of(&broker).await;
    let from = |offset| client.subscribe(STREAM).start(Start::Offset(offset));
    for subscription in [from(1), from(1).name("late")] {
        let delivery = next(&mut within(subscription.open()).await.unwrap()).await;
        assert!(matches!(delivery, Delivery::Record(record) if record.offset == kept.cast_unsigned()));
    }
    let member = within(from(1).group("workers").open()).await.unwrap();
    assert_eq!(next_job(&member).await.record().offset, kept.cast_unsigned());
    assert_eq!(not_kept(&broker), Some(0));

    assert_eq!(kafka.fetch(0).await, Err(ResponseError::OffsetOutOfRange));
    assert_eq!(not_kept(&broker), Some(kept.cast_unsigned()));
    let delivery = next(&mut within(from(0).open()).await.unwrap()).await;
    assert!(matches!(delivery, Delivery::Gap(gap) if gap.from == 0));
}

#[tokio::test]
async fn control_batches_are_skipped_and_leave_no_lag() {
    let (broker, mut kafka) = broker_with(json!({"class": "durable"})).await;
    kafka.produce(&batch(0..1, 8)).await.unwrap();
    append_control_batch(&broker, "a").await;
    assert_eq!(
        (
            kafka.offset(LATEST).await,
            kafka.fetch(0).await.unwrap().high_watermark
        ),
        (Ok(1), 1)
    );
    let offset = kafka.produce(&batch(1..2, 8)).await.unwrap();
    append_control_batch(&broker, "b").await;

    let fetched = kafka.fetch(1).await.unwrap();
    assert!(offset > 1);
    assert_eq!(
        (fetched.numbers(), fetched.high_watermark),
        (vec![(offset, 1)], offset + 1)
    );
    assert_eq!(kafka.offset(LATEST).await, Ok(offset + 1));
    assert_eq!(
        kafka.fetch(offset + 99).await,
        Err(ResponseError::OffsetOutOfRange)
    );
    assert_eq!(gaps(&broker, "damaged"), Some(0));
}

#[tokio::test]
async fn offsets_that_retention_or_the_ring_has_removed_are_out_of_range() {
    let durable = json!({"class": "durable", "retention": {"bytes": 1 << 20}});
    let memory = json!({"ringBytes": 1 << 20, "slowSubscriber": {"windowBytes": 4096}});
    for spec in [durable, memory] {
        let (_broker, mut kafka) = broker_with(spec).await;
        let first = kafka.offset(EARLIEST).await.unwrap();
        for number in 0..45 {
            kafka.produce(&batch(number..number + 1, 100_000)).await.unwrap();
        }
        until(async || kafka.offset(EARLIEST).await.unwrap() > first).await;
        assert_eq!(kafka.fetch(first).await, Err(ResponseError::OffsetOutOfRange));
        assert!(
            kafka.offset(0).await.unwrap() > first,
            "a search by time stays in range"
        );
    }
}

#[tokio::test]
async fn a_slow_consumer_that_jumps_to_the_end_has_missed_all_and_raises_the_alert_but_a_seek_does_not() {
    let memory = json!({"ringBytes": 1 << 20, "slowSubscriber": {"windowBytes": 4096}});
    let (broker, mut searching) = broker_with(memory).await;
    let first = searching.offset(EARLIEST).await.unwrap();
    for number in 0..15 {
        searching
            .produce(&batch(number..number + 1, 100_000))
            .await
            .unwrap();
    }
    let mut slow = Kafka::of(&broker).await;
    slow.offset(LATEST).await.unwrap();
    for _ in 0..2 {
        assert_eq!(slow.fetch(first).await, Err(ResponseError::OffsetOutOfRange));
    }
    let end = slow.offset(LATEST).await.unwrap();
    slow.fetch(end - 1).await.unwrap();
    assert_eq!(
        (not_kept(&broker), gaps(&broker, "not_kept")),
        (Some(14), Some(1))
    );

    let kept = slow.offset(EARLIEST).await.unwrap();
    for offset in [kept, end - 1] {
        slow.fetch(offset).await.unwrap();
    }
    assert_eq!(not_kept(&broker), Some(14));
    searching.fetch(end - 1).await.unwrap();
    assert_eq!(searching.fetch(first).await, Err(ResponseError::OffsetOutOfRange));
    assert_eq!(
        (not_kept(&broker), gaps(&broker, "not_kept")),
        (Some(14), Some(1))
    );
}

#[tokio::test]
async fn an_offset_jump_leaves_no_lag_and_is_counted_when_a_consumer_passes_it() {
    let directory = tempfile::tempdir().unwrap();
    let (broker, mut kafka) = broker_in(directory.path(), None).await;
    put_stream(&broker, json!({"class": "durable"})).await;
    kafka.produce(&batch(0..3, 8)).await.unwrap();
    within(broker.shutdown()).await;

    let (broker, mut kafka) = broker_in(directory.path(), Some(1)).await;
    assert_eq!(kafka.offset(LATEST).await, Ok(3));
    assert_eq!(kafka.read_all().await, [0, 1, 2]);
    assert_eq!(gaps(&broker, "damaged"), Some(0));
    let after = kafka.produce(&batch(3..4, 8)).await.unwrap();
    assert!(after >= 1 << 32);
    let before_jump = kafka.fetch(0).await.unwrap();
    assert_eq!(before_jump.numbers().len(), 3);
    assert_eq!(before_jump.high_watermark, 4, "the lag is one record");
    for from in [3, after / 2] {
        assert_eq!(kafka.fetch(from).await.unwrap().numbers(), [(after, 3)]);
    }
    assert_eq!(gaps(&broker, "damaged"), Some(2));
}

#[tokio::test]
async fn the_control_batches_around_offset_jumps_are_no_lag_of_a_group() {
    let directory = tempfile::tempdir().unwrap();
    let (mut broker, mut kafka) = broker_in(directory.path(), None).await;
    put_stream(&broker, json!({"class": "durable"})).await;
    kafka.produce(&batch(0..3, 8)).await.unwrap();
    for restores in 1..=2 {
        for name in ["a", "b", "c"] {
            append_control_batch(&broker, name).await;
        }
        within(broker.shutdown()).await;
        (broker, kafka) = broker_in(directory.path(), Some(restores)).await;
    }
    let mut member = Member::ready(Kafka::of(&broker).await, "billing").await;
    let mut lag_at = async |offset| {
        member.commit(offset).await.unwrap();
        let listed = get(&broker, "streams/orders/groups").await["groups"][0]["lag"].as_u64();
        let series = r#"felix_group_lag_records{stream="orders",group="kafka:billing"}"#;
        assert_eq!(metric(&broker.metrics_text(), series), listed);
        listed.unwrap()
    };
    append_control_batch(&broker, "a").await;
    assert_eq!([lag_at(1).await, lag_at(3).await], [2, 0]);
    let after = kafka.produce(&batch(3..5, 8)).await.unwrap();
    assert_eq!(
        [lag_at(1).await, lag_at(3).await, lag_at(after + 2).await],
        [4, 2, 0]
    );
}

#[tokio::test]
async fn the_offsets_of_a_memory_stream_rise_across_incarnations() {
    let directory = tempfile::tempdir().unwrap();
    let (broker, mut kafka) = broker_in(directory.path(), None).await;
    put_stream(&broker, json!({})).await;
    let position = kafka.produce(&batch(0..2, 8)).await.unwrap() + 2;
    for made_up in [0, position - 10, position - 100_000] {
        assert_eq!(kafka.fetch(made_up).await.unwrap().records.len(), 2);
    }
    assert_eq!(gaps(&broker, "former_incarnation"), Some(0));
    within(broker.shutdown()).await;
    // The clock gives the next base. An offset just below that base may also be one that a client has counted back from the end.
    let next_base = || memory_base(u64::try_from(UNIX_EPOCH.elapsed().unwrap().as_millis()).unwrap());
    until(async || is_of_former_incarnation(position, next_base(), None)).await;

    let (broker, mut kafka) = broker_in(directory.path(), None).await;
    assert_eq!(
        kafka.fetch(position).await.unwrap().high_watermark,
        position,
        "no lag"
    );
    let first = kafka.produce(&batch(2..5, 8)).await.unwrap();
    assert!(first > position && first < 1 << 53, "{first}");
    assert_eq!(
        kafka.fetch(position).await.unwrap().numbers(),
        [(first, 2), (first + 1, 3), (first + 2, 4)]
    );
    for made_up in [0, first - 10] {
        assert_eq!(kafka.fetch(made_up).await.unwrap().records.len(), 3);
    }
    assert_eq!(gaps(&broker, "former_incarnation"), Some(1));
}
