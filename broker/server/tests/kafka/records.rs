//! Records go through in both directions, between Kafka's protocol and Felix's.

use felix_client::{Delivery, Record, Start};
use felix_wire::Nanos;
use kafka_protocol::{
    ResponseError,
    messages::{ApiVersionsResponse, MetadataRequest, metadata_request::MetadataRequestTopic},
    protocol::StrBytes,
};
use serde_json::json;

use super::client::{EARLIEST, Kafka, LATEST, batch, broker_with};
use crate::support::{self, STREAM, client_of, metric, next, publish, until_metric, within};

#[tokio::test]
async fn the_port_is_closed_unless_it_is_asked_for() {
    assert_eq!(support::broker_with(|_| {}).await.kafka_addr(), None);
}

#[tokio::test]
async fn a_new_client_learns_the_versions_the_broker_and_the_streams() {
    let (broker, mut kafka) = broker_with(json!({"shards": 2})).await;
    let api_versions_99 = [0, 18, 0, 99, 0, 0, 0, 1, 0, 0, 0];

    let mut newer = Kafka::of(&broker).await;
    newer.send_bytes(&api_versions_99).await;
    let response: ApiVersionsResponse = newer.receive(0).await;
    assert_eq!(response.error_code, ResponseError::UnsupportedVersion.code());
    assert_eq!(response.api_keys.len(), 1, "franz-go asks again only then");

    let metadata = kafka.metadata().await;
    let own = &metadata.brokers[0];
    assert_eq!(
        format!("{}:{}", own.host, own.port),
        broker.kafka_addr().unwrap().to_string()
    );
    let leaders = metadata.topics[0]
        .partitions
        .iter()
        .map(|partition| partition.leader_id);
    assert_eq!(Vec::from_iter(leaders), [own.node_id; 2]);

    let named = |name| MetadataRequestTopic::default().with_name(Some(StrBytes::from(name).into()));
    let request = MetadataRequest::default()
        .with_topics(Some(["__consumer_offsets", "other", "other"].map(named).into()));
    let errors = kafka
        .call(&request, 8)
        .await
        .topics
        .into_iter()
        .map(|topic| topic.error_code);
    let expected = [
        ResponseError::InvalidTopicException,
        ResponseError::UnknownTopicOrPartition,
    ];
    assert_eq!(Vec::from_iter(errors), expected.map(|error| error.code()));
    kafka.partition = 2;
    assert_eq!(
        kafka.produce(&batch(0..1, 8)).await,
        Err(ResponseError::UnknownTopicOrPartition)
    );
}

#[tokio::test]
async fn each_protocol_reads_the_keys_headers_timestamps_and_deletions_of_the_other() {
    let (broker, mut kafka) = broker_with(json!({"class": "durable"})).await;
    let mut sent = batch(0..2, 8);
    sent[0].key = Some("a".into());
    sent[1].key = Some("b".into());
    sent[1].value = None;
    sent[0].headers.insert("trace".into(), Some("1".into()));
    assert_eq!(kafka.produce(&sent).await, Ok(0));

    let client = client_of(&broker).await;
    let mut subscription = within(client.subscribe(STREAM).start(Start::Earliest).open())
        .await
        .unwrap();
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    for expected in &sent {
        let Delivery::Record(record) = next(&mut subscription).await else {
            panic!("a gap")
        };
        assert_eq!(
            (&record.key, record.deletes),
            (&expected.key, expected.value.is_none())
        );
        assert_eq!(record.timestamp, Nanos(1_800_000_000_000_000_000));
        let key = record.key.clone().unwrap();
        let copy = if record.deletes {
            Record::deletion(key)
        } else {
            Record::new(&record.value[..]).key(key)
        };
        let copy = record
            .headers
            .iter()
            .fold(copy, |copy, header| copy.header(header.name, header.value));
        within(
            within(publisher.send(copy.exact_timestamp(record.timestamp)))
                .await
                .unwrap(),
        )
        .await
        .unwrap();
    }

    let copies = kafka.fetch(2).await.unwrap().records;
    let content = |it: &kafka_protocol::records::Record| {
        (it.key.clone(), it.value.clone(), it.headers.clone(), it.timestamp)
    };
    assert_eq!(
        Vec::from_iter(copies.iter().map(content)),
        Vec::from_iter(sent.iter().map(content))
    );
    assert_eq!(
        metric(
            &broker.metrics_text(),
            "felix_stream_published_records_total{stream=\"orders\"}"
        ),
        Some(4)
    );
}

#[tokio::test]
async fn a_fetch_waits_for_the_next_record() {
    for class in ["memory", "durable"] {
        let (broker, mut kafka) = broker_with(json!({"class": class})).await;
        let end = kafka.offset(LATEST).await.unwrap();
        kafka.send_fetch(end, 30_000, 1 << 20).await;
        until_metric(&broker, "felix_kafka_requests_total{api=\"Fetch\"}", |count| {
            count == 1
        })
        .await;
        publish(&client_of(&broker).await, 7..8, 8).await;
        let fetched = kafka.fetched().await.unwrap();
        assert_eq!(
            (fetched.numbers(), fetched.high_watermark),
            (vec![(end, 7)], end + 1)
        );
    }
}

#[tokio::test]
async fn a_fetch_keeps_its_limit_but_gets_a_larger_first_batch_and_may_begin_inside_it() {
    let (_broker, mut kafka) = broker_with(json!({"class": "durable"})).await;
    for first in [0, 2, 4] {
        kafka.produce(&batch(first..first + 2, 1000)).await.unwrap();
    }
    for (offset, max_bytes, records) in [(0, 1, 2), (1, 1, 1), (0, 5000, 4), (0, 9000, 6)] {
        kafka.send_fetch(offset, 30_000, max_bytes).await;
        let fetched = kafka.fetched().await.unwrap();
        assert_eq!(
            (
                fetched.records[0].offset,
                fetched.records.len(),
                fetched.high_watermark
            ),
            (offset, records, 6)
        );
    }
}

#[tokio::test]
async fn overlapping_requests_are_answered_in_order_and_read_back_from_the_log() {
    let (_broker, mut kafka) = broker_with(json!({"class": "durable", "ringBytes": 65536})).await;
    for first in (0..400).step_by(4) {
        kafka.send_produce(&batch(first..first + 4, 4000)).await;
    }
    for first in (0..400).step_by(4) {
        assert_eq!(kafka.produced().await, Ok(first));
    }
    assert_eq!(kafka.read_all().await, Vec::from_iter(0..400));
}

#[tokio::test]
async fn a_producer_with_acks_0_gets_no_response_and_may_leave_at_once() {
    let (broker, mut kafka) = broker_with(json!({"class": "durable"})).await;
    kafka
        .send(&kafka.produce_request(&batch(0..1, 8)).with_acks(0), 8)
        .await;
    assert_eq!(kafka.offset(EARLIEST).await, Ok(0));
    kafka
        .send(&kafka.produce_request(&batch(1..2, 8)).with_acks(0), 8)
        .await;
    drop(kafka);

    let mut kafka = Kafka::of(&broker).await;
    kafka.send_fetch(1, 30_000, 1000).await;
    assert_eq!(kafka.fetched().await.unwrap().numbers(), [(1, 1)]);
    kafka.partition = 1;
    kafka
        .send(&kafka.produce_request(&batch(2..3, 8)).with_acks(0), 8)
        .await;
    assert!(kafka.is_closed().await, "nothing else tells it of a refusal");
}

#[tokio::test]
async fn a_record_that_is_scheduled_beyond_the_retention_or_in_another_unit_is_refused() {
    let (_broker, mut kafka) = broker_with(json!({"class": "durable"})).await;
    let scheduled = |number, millis: &'static str| {
        let mut records = batch(number..number + 1, 8);
        let name = StrBytes::from(felix_wire::DELIVER_AT_HEADER);
        records[0].headers.insert(name, Some(millis.into()));
        records
    };
    for time in ["9000000000000", "1800000000", "2027-05-04T12:00Z"] {
        let response = kafka.call(&kafka.produce_request(&scheduled(0, time)), 8).await;
        let refused = &response.responses[0].partition_responses[0];
        assert_eq!(refused.error_code, ResponseError::InvalidRecord.code());
        let message = refused.error_message.as_ref().unwrap();
        assert!(message.contains("felix.deliver-at"), "{message}");
    }
    kafka.produce(&scheduled(1, "1000")).await.unwrap();
    assert_eq!(kafka.read_all().await, [1]);
}
