//! Where Felix's readers start and end while transactions are open, and what they say while they wait.

use std::time::Duration;

use felix_client::{Start, TableError};
use serde_json::json;

use super::{
    client::{Kafka, broker_with, plaintext},
    transactions::broker_with_producer,
    transactor::{ABORT, COMMIT, Transactor},
};
use crate::{
    authentication::setup::{put_stream, start, until},
    groups::workers::{next_job, number_and_attempt},
    support::{STREAM, client_of, next_number, publish, read_until, within},
};

#[tokio::test]
async fn latest_has_whole_transactions_and_no_other_earlier_record_also_after_a_restart() {
    const EXPECTED: [u64; 5] = [1, 4, 6, 7, 8];
    let directory = tempfile::tempdir().unwrap();
    let start = || {
        start(|config| {
            plaintext(config);
            config.data_dir = Some(directory.path().to_owned());
        })
    };
    let broker = start().await;
    put_stream(&broker, json!({"class": "durable"})).await;
    let client = client_of(&broker).await;
    let mut one = Transactor::ready(Kafka::of(&broker).await, "one").await;
    let mut other = Transactor::ready(Kafka::of(&broker).await, "other").await;
    one.write(0..1).await;
    other.write(1..2).await;
    one.produce(2..3).await.unwrap();
    one.end(COMMIT).await.unwrap();
    publish(&client, 3..4, 8).await;
    one.write(4..5).await;
    publish(&client, 5..6, 8).await;

    let latest = client.subscribe(STREAM).start(Start::Latest);
    let mut live = within(latest.clone().open()).await.unwrap();
    assert!(live.is_caught_up().unwrap());
    let position = live.position().to_string();
    within(latest.clone().name("audit").open()).await.unwrap();
    let member = within(latest.group("workers").open()).await.unwrap();
    within(member.close()).await.unwrap();
    publish(&client, 6..7, 8).await;
    for (producer, number) in [(&mut one, 7), (&mut other, 8)] {
        producer.produce(number..number + 1).await.unwrap();
        producer.end(COMMIT).await.unwrap();
    }
    assert_eq!(read_until(&mut live, 8).await, (EXPECTED.to_vec(), None));
    within(client.close()).await;
    within(broker.shutdown()).await;

    let broker = start().await;
    let latest = client_of(&broker).await.subscribe(STREAM).start(Start::Latest);
    for builder in [
        latest.clone().resume(position.parse().unwrap()),
        latest.clone().name("audit"),
    ] {
        let mut resumed = within(builder.open()).await.unwrap();
        assert_eq!(read_until(&mut resumed, 8).await, (EXPECTED.to_vec(), None));
    }
    let member = within(latest.group("workers").open()).await.unwrap();
    for number in EXPECTED {
        let job = next_job(&member).await;
        assert_eq!(number_and_attempt(&job), (number, 1));
        job.ack();
    }
}

#[tokio::test]
async fn the_last_records_before_an_end_are_counted_when_its_transactions_have_ended() {
    for (outcome, expected) in [(COMMIT, [3, 4]), (ABORT, [1, 3])] {
        let (broker, mut producer, _) = broker_with_producer().await;
        let client = client_of(&broker).await;
        publish(&client, 0..2, 8).await;
        producer.write(2..3).await;
        publish(&client, 3..4, 8).await;
        producer.produce(4..5).await.unwrap();
        let builder = client.subscribe(STREAM).start(Start::Last(2)).until_end();
        let mut last = within(builder.open()).await.unwrap();
        publish(&client, 5..6, 8).await;
        producer.end(outcome).await.unwrap();
        for number in expected {
            assert_eq!(next_number(&mut last).await, number);
        }
        assert!(within(last.next()).await.unwrap().is_none());
    }
}

#[tokio::test]
async fn readers_say_that_they_wait_until_the_transaction_ends() {
    let (broker, kafka) = broker_with(json!({"class": "durable", "compaction": {}})).await;
    let mut producer = Transactor::ready(kafka, "bank").await;
    let client = client_of(&broker).await;
    producer.add().await.unwrap();
    until(async || {
        let table = client.table(STREAM).open_timeout(Duration::from_millis(600));
        let error = table.open().await.unwrap_err();
        assert!(matches!(error, TableError::TimedOut { .. }), "{error}");
        error.to_string().contains("wait for a transaction")
    })
    .await;

    let latest = client.subscribe(STREAM).start(Start::Latest);
    let _member = within(latest.clone().group("workers").open()).await.unwrap();
    for builder in [
        latest.clone(),
        latest.clone().key("ann"),
        latest.start(Start::Last(1)).until_end(),
    ] {
        let mut subscription = within(builder.open()).await.unwrap();
        tokio::spawn(async move { subscription.next().await });
    }
    until(async || client.transaction_waits().all().len() == 4).await;
    assert_eq!(client.state().waiting_for_transactions[STREAM], [0]);
    producer.end(ABORT).await.unwrap();
    until(async || client.state().waiting_for_transactions.is_empty()).await;
}
