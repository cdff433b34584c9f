//! A search by time finds the first record whose own timestamp is at or after the time.

use kafka_protocol::records::Record;
use serde_json::json;

use super::{
    client::{batch, broker_with},
    deleted_records::{broker_with_topic, manage},
    offsets::broker_in,
};
use crate::{authentication::setup::put_stream, support::within};

const HIGHEST: i64 = -3;
/// In the year 2200.
const FUTURE: i64 = 7_260_000_000_000;

fn with_timestamps(timestamps: &[i64], bytes: usize) -> Vec<Record> {
    let records = batch(0..timestamps.len() as u64, bytes)
        .into_iter()
        .zip(timestamps);
    let stamped = |(record, &timestamp): (Record, &i64)| Record {
        timestamp,
        key: Some(timestamp.to_string().into()),
        ..record
    };
    records.map(stamped).collect()
}

#[tokio::test]
async fn timestamps_may_come_in_any_order_and_lie_in_the_future() {
    let compacted = json!({"class": "durable", "compaction": {}});
    for spec in [json!({}), json!({"class": "durable"}), compacted] {
        let (_broker, mut kafka) = broker_with(spec).await;
        assert_eq!(kafka.offset(0).await, Ok(-1));
        assert_eq!(kafka.offset(HIGHEST).await, Ok(-1));
        let mut records = Vec::new();
        for timestamps in [&[20, 10, 40, 30][..], &[5], &[35, FUTURE, 50], &[60]] {
            let first = kafka.produce(&with_timestamps(timestamps, 8)).await.unwrap();
            records.extend((first..).zip(timestamps));
            let (highest, _) = records.iter().max_by_key(|(_, timestamp)| **timestamp).unwrap();
            assert_eq!(kafka.offset(HIGHEST).await, Ok(*highest));
            for wanted in [0, 20, 21, 40, 41, 55, FUTURE, FUTURE + 1, i64::MAX] {
                let expected = records.iter().find(|(_, timestamp)| **timestamp >= wanted);
                let expected = expected.map_or(-1, |(offset, _)| *offset);
                assert_eq!(kafka.offset(wanted).await, Ok(expected), "{wanted}");
            }
        }
    }
}

/// The log is larger than a range of the index, and only the disk has it.
#[tokio::test]
async fn searches_after_a_restart_find_their_records_in_any_order() {
    let directory = tempfile::tempdir().unwrap();
    let (broker, mut kafka) = broker_in(directory.path(), None).await;
    put_stream(&broker, json!({"class": "durable"})).await;
    for first in (0..40).step_by(2) {
        kafka
            .produce(&with_timestamps(&[first, first + 1], 100_000))
            .await
            .unwrap();
    }
    within(broker.shutdown()).await;

    let (_broker, mut kafka) = broker_in(directory.path(), None).await;
    for wanted in [15, 3, 39, 0, 22, 23, 38] {
        assert_eq!(kafka.offset(wanted).await, Ok(wanted));
    }
    assert_eq!(kafka.offset(40).await, Ok(-1));
    assert_eq!(kafka.offset(HIGHEST).await, Ok(39));
}

/// That the search misses the record from the future shows that it has not read the log.
#[tokio::test]
async fn a_search_in_a_large_log_skips_what_was_appended_an_hour_before_its_time() {
    let (_broker, mut kafka) = broker_with(json!({"class": "durable"})).await;
    for timestamp in 0..20 {
        kafka
            .produce(&with_timestamps(&[timestamp], 500_000))
            .await
            .unwrap();
    }
    let last = kafka.produce(&with_timestamps(&[FUTURE], 8)).await.unwrap();
    let in_minutes = |minutes: i64| jiff::Timestamp::now().as_millisecond() + minutes * 60_000;
    for (wanted, offset) in [(in_minutes(70), -1), (7, 7), (in_minutes(50), last)] {
        assert_eq!(kafka.offset(wanted).await, Ok(offset), "{wanted}");
    }
    assert_eq!(kafka.offset(HIGHEST).await, Ok(last));
}

#[tokio::test]
async fn the_highest_timestamp_is_that_of_the_first_record_that_is_not_deleted() {
    let (_broker, mut kafka) = broker_with_topic(manage, json!({"class": "durable"})).await;
    kafka
        .produce(&with_timestamps(&[90, 20, 50, 50, 30], 8))
        .await
        .unwrap();
    for (first, highest) in [(0, 0), (1, 2), (3, 3), (4, 4), (5, -1)] {
        kafka.delete_records(first).await.unwrap();
        assert_eq!(kafka.offset(HIGHEST).await, Ok(highest), "from {first} on");
    }
}
