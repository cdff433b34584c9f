//! Producers of more partitions than the broker has memory for, sockets that are silent at first, and the memory of TLS.

use std::time::{Duration, Instant};

use felix_broker::{
    EmbeddedBroker,
    settings::{Bytes, Settings},
};
use futures::future::join_all;
use kafka_protocol::{
    messages::{
        FetchRequest, FetchResponse, ProduceResponse,
        fetch_request::{FetchPartition, FetchTopic},
    },
    records::Record,
};
use serde_json::json;
use tokio::{io::AsyncWriteExt, time::sleep};

use super::client::{EARLIEST, Kafka, batch, broker_of, broker_with, idempotent, plaintext, tcp, topic};
use crate::{
    authentication::setup::start,
    idle_publishers::subscribe_until_refused,
    support::{
        client_of, metric, until_metric,
        wire::{greeted, publisher_of},
        within,
    },
};

const PARTITIONS: i32 = 96;

async fn small_broker() -> (EmbeddedBroker, Kafka) {
    let smallest = |settings: &mut Settings| settings.memory_budget = Some(Bytes(32 << 20));
    broker_of(smallest, json!({"shards": PARTITIONS})).await
}

/// Sends one request with this batch for each partition.
async fn send_to_all(kafka: &mut Kafka, records: &[Record]) {
    let mut request = kafka.produce_request(records);
    let partitions = &mut request.topic_data[0].partition_data;
    *partitions = Vec::from_iter((0..PARTITIONS).map(|index| partitions[0].clone().with_index(index)));
    kafka.send(&request, 8).await;
}

/// The offsets in the next response, which must have no error.
async fn stored_in_all(kafka: &mut Kafka) -> Vec<i64> {
    let response: ProduceResponse = kafka.receive(8).await;
    let partitions = &response.responses[0].partition_responses;
    assert!(
        partitions.iter().all(|each| each.error_code == 0),
        "{partitions:?}"
    );
    partitions.iter().map(|each| each.base_offset).collect()
}

fn fetch_of_all() -> FetchRequest {
    let partitions = (0..PARTITIONS).map(|index| FetchPartition::default().with_partition(index));
    let topic = FetchTopic::default()
        .with_topic(topic())
        .with_partitions(partitions.collect());
    FetchRequest::default().with_topics(vec![topic])
}

async fn fetch_all(kafka: &mut Kafka) {
    let response = kafka.call(&fetch_of_all(), 11).await;
    let errors = response.responses[0]
        .partitions
        .iter()
        .map(|each| each.error_code);
    assert_eq!(Vec::from_iter(errors), [0; PARTITIONS as usize]);
}

/// Even producers are idempotent. The record's number tells the producer and the sequence.
fn record_of(producer: u64, sequence: u64) -> Vec<Record> {
    let number = 10 * producer + sequence;
    let plain = batch(number..number + 1, 8).remove(0);
    if producer % 2 == 1 {
        return vec![plain];
    }
    vec![Record {
        producer_id: producer as i64,
        value: plain.value,
        ..idempotent(0, sequence..sequence + 1).remove(0)
    }]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn producers_beyond_the_permits_store_once_and_in_order_and_give_way_to_others() {
    const PRODUCERS: u64 = 8;
    let (broker, mut consumer) = small_broker().await;
    fetch_all(&mut consumer).await;
    let mut producers = Vec::new();
    for _ in 0..PRODUCERS {
        let mut kafka = Kafka::of(&broker).await;
        kafka.metadata().await;
        producers.push(kafka);
    }
    let busy = (0..).zip(&mut producers).map(async |(producer, kafka)| {
        for sequence in 0..3 {
            send_to_all(kafka, &record_of(producer, sequence)).await;
        }
        stored_in_all(kafka).await;
        stored_in_all(kafka).await;
        stored_in_all(kafka).await
    });
    let (last_offsets, ()) = tokio::join!(join_all(busy), fetch_all(&mut consumer));

    let publishers = || metric(&broker.metrics_text(), "felix_publishers").unwrap();
    let kept = publishers();
    assert!((100..PRODUCERS * PARTITIONS as u64).contains(&kept), "{kept}");
    let (_endpoint, connection, _control, _answers) = greeted(&broker).await;
    let mut others = subscribe_until_refused(&connection).await;
    for producer in 0..150 {
        others.push(publisher_of(&connection, producer).await);
    }
    assert!(publishers() < kept + 150);

    for (producer, kafka) in (0..).zip(&mut producers) {
        if producer % 2 == 0 {
            send_to_all(kafka, &record_of(producer, 2)).await;
            assert_eq!(stored_in_all(kafka).await, last_offsets[producer as usize]);
        }
        send_to_all(kafka, &record_of(producer, 3)).await;
        stored_in_all(kafka).await;
    }
    for partition in [0, PARTITIONS - 1] {
        consumer.partition = partition;
        let mut numbers = consumer.read_all().await;
        // The sort is stable, so it keeps the order of each producer.
        numbers.sort_by_key(|number| number / 10);
        let expected = (0..PRODUCERS).flat_map(|producer| 10 * producer..10 * producer + 4);
        assert_eq!(numbers, Vec::from_iter(expected));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_are_served_while_subscriptions_hold_all_permits() {
    let (broker, mut kafka) = small_broker().await;
    let (_endpoint, connection, _control, _answers) = greeted(&broker).await;
    let _subscriptions = subscribe_until_refused(&connection).await;
    for sequence in 0..2 {
        send_to_all(&mut kafka, &record_of(0, sequence)).await;
        stored_in_all(&mut kafka).await;
    }
    fetch_all(&mut kafka).await;
    kafka.partition = PARTITIONS - 1;
    assert_eq!(kafka.read_all().await, [0, 1]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_long_poll_ends_early_when_others_wait_for_its_memory() {
    let (broker, mut first) = small_broker().await;
    let (_endpoint, connection, _control, _answers) = greeted(&broker).await;
    let _subscriptions = subscribe_until_refused(&connection).await;
    let long_poll = fetch_of_all().with_min_bytes(1).with_max_wait_ms(30_000);
    let began = Instant::now();
    first.send(&long_poll, 11).await;
    let mut later = join_all((0..20).map(|_| Kafka::of(&broker))).await;
    for kafka in &mut later {
        kafka.send(&long_poll, 11).await;
    }
    let _: FetchResponse = first.receive(11).await;
    assert!(began.elapsed() < Duration::from_secs(25));
}

#[tokio::test]
async fn tls_takes_large_requests_but_no_large_handshake_message() {
    let broker = start(|config| {
        plaintext(config);
        config.settings.kafka_plaintext = None;
    })
    .await;
    let mut good = Kafka::with_tls(&broker).await;
    let request = good.produce_request(&batch(0..1, 500_000));
    let _: ProduceResponse = good.call(&request, 8).await;

    // Three records of 8 KiB, with the beginning of a hello of 60 KiB.
    let mut record = vec![0; 5 + (8 << 10)];
    record[..9].copy_from_slice(&[22, 3, 1, 0x20, 0, 1, 0, 0xf0, 0]);
    let mut socket = tcp(broker.kafka_addr().unwrap()).await;
    within(socket.write_all(&record.repeat(3))).await.ok();
    let closed = "felix_kafka_closed_connections_total{reason=\"tls\"}";
    until_metric(&broker, closed, |count| count == 1).await;
    good.metadata().await;
}

#[tokio::test]
async fn clients_that_come_together_get_into_a_broker_that_is_three_quarters_full() {
    let (broker, _first) = broker_of(|settings| settings.max_connections = 100, json!({})).await;
    let mut earlier = Vec::new();
    for _ in 0..76 {
        let mut kafka = Kafka::of(&broker).await;
        kafka.metadata().await;
        earlier.push(kafka);
    }
    let mut together = join_all((0..10).map(|_| Kafka::of(&broker))).await;
    for kafka in together.iter_mut().rev() {
        kafka.metadata().await;
    }
}

#[tokio::test]
async fn slow_test_silent_sockets_stay_until_a_client_is_refused() {
    let (_broker, mut pooled) = broker_with(json!({})).await;

    let with_tls = start(|config| {
        plaintext(config);
        config.settings.kafka_plaintext = None;
    })
    .await;
    let before_handshake = tcp(with_tls.kafka_addr().unwrap()).await;
    let mut after_handshake = Kafka::with_tls(&with_tls).await;

    let (full, mut silent) = broker_of(|settings| settings.max_connections = 4, json!({})).await;

    // The time is the promise under test.
    sleep(Duration::from_secs(11)).await;
    pooled.offset(EARLIEST).await.unwrap();
    after_handshake.metadata().await;
    let handshake = Kafka::handshake(before_handshake, with_tls.ca_pem(), "localhost");
    handshake.await.unwrap().metadata().await;

    // Clients over UDP cannot displace a socket, and the last one needs its place.
    let _clients = join_all((0..4).map(|_| client_of(&full))).await;
    assert!(silent.is_closed().await);
}
