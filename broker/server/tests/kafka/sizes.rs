//! Kafka's numbers of partitions, names of topics, numbers of headers and sizes of records.

use std::time::Duration;

use felix_broker::StreamSpec;
use felix_client::{DEAD_LETTER_HEADER, Delivery, Record, Start};
use serde_json::json;

use super::client::{EARLIEST, batch, broker_with};
use crate::{
    authentication::setup::put,
    groups::workers::{next_job, open},
    support::{STREAM, TIMEOUT, client_of, next, next_number, publish, within},
};

fn with_headers(count: usize) -> Vec<kafka_protocol::records::Record> {
    let mut records = batch(0..1, 8);
    let headers = (0..count).map(|number| (number.to_string().into(), None));
    records[0].headers.extend(headers);
    records
}

#[tokio::test]
async fn each_protocol_writes_and_reads_256_shards() {
    let (broker, mut kafka) = broker_with(json!({"shards": 256})).await;
    let client = client_of(&broker).await;
    let mut subscription = within(client.subscribe(STREAM).open()).await.unwrap();
    for partition in 0..256 {
        kafka.partition = partition;
        kafka.produce(&batch(1000..1001, 8)).await.unwrap();
        assert_eq!(next_number(&mut subscription).await, 1000);
    }
    publish(&client, 0..1000, 8).await;
    let mut numbers = Vec::new();
    for partition in 0..256 {
        kafka.partition = partition;
        numbers.extend(kafka.read_all().await);
    }
    numbers.sort_unstable();
    assert_eq!(numbers, Vec::from_iter((0..1000).chain([1000; 256])));
}

#[tokio::test]
async fn a_name_may_begin_and_end_with_punctuation() {
    let (broker, mut kafka) = broker_with(json!({})).await;
    let client = client_of(&broker).await;
    for name in ["-", "...", "__debezium-heartbeat.shop", "_schemas"] {
        let body = json!({"owner": "test", "spec": {"class": "memory"}});
        assert_eq!(put(&broker, &format!("streams/{name}"), body).await.0, 201);
        let publisher = within(client.publisher(name).open()).await.unwrap();
        within(publisher.send(Record::new(name)).await.unwrap())
            .await
            .unwrap();
        let subscription = client.subscribe(name).start(Start::Earliest).open();
        let read = next(&mut within(subscription).await.unwrap()).await;
        assert!(matches!(read, Delivery::Record(record) if record.value == name));
        let topics = kafka.metadata().await.topics;
        assert!(
            topics
                .iter()
                .any(|topic| topic.name.as_ref().unwrap().as_str() == name)
        );
    }
}

#[tokio::test]
async fn a_dead_letter_keeps_all_headers_and_their_null_values() {
    // With 63, the packed header takes the last place, and the dead letter displaces it.
    for count in [62, 63, 100] {
        check_dead_letter(count).await;
    }
}

async fn check_dead_letter(header_count: usize) {
    let (broker, mut kafka) = broker_with(json!({})).await;
    broker.create_stream("jobs", StreamSpec::memory()).await.unwrap();
    let client = client_of(&broker).await;
    let sent = with_headers(header_count);
    let mut request = kafka.produce_request(&sent);
    request.topic_data[0].name.0 = "jobs".into();
    let builder = client.subscribe("jobs").group("billing");
    let member = open(builder.session_timeout(TIMEOUT).dead_letters(STREAM, 1)).await;
    let mut letters = within(client.subscribe(STREAM).open()).await.unwrap();
    kafka.call(&request, 8).await;
    next_job(&member).await.nack_after(Duration::ZERO);
    tokio::select! {
        _ = next(&mut letters) => {}
        _ = next_job(&member) => panic!("the job comes again"),
    }
    let earliest = kafka.offset(EARLIEST).await.unwrap();
    let mut headers = kafka.fetch(earliest).await.unwrap().records.remove(0).headers;
    assert_eq!(headers.pop().unwrap().0.as_str(), DEAD_LETTER_HEADER);
    assert!(headers.iter().eq(&sent[0].headers), "{header_count}");
}
