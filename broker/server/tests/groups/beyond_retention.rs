//! No job is scheduled for a time at which retention may have removed its record.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::BytesMut;
use felix_broker::{EmbeddedBroker, StreamClass};
use felix_client::{DELIVER_AT_HEADER, ErrorCode, Header, Nanos, PublishError, Record};
use felix_wire::{BatchBuilder, Origin, ProducerEpoch, ProducerId, Sequence};
use serde_json::{Value, json};

use super::{
    start,
    workers::{member_of, next_job, open},
};
use crate::support::{STREAM, client_of, wire, within};

const DAY: Duration = Duration::from_hours(24);

async fn put(broker: &EmbeddedBroker, name: &str, spec: Value) {
    let spec = serde_json::from_value(crate::support::memory_unless_named(spec)).unwrap();
    broker.put_stream(name, spec).await.unwrap();
}

fn keeping(days: u32) -> Value {
    json!({ "class": "durable", "deduplicationWindow": 10, "retention": { "ageSeconds": (days * DAY).as_secs() } })
}

fn due_in(days: u32) -> Record<'static> {
    Record::new("job")
        .key("k")
        .deliver_at(SystemTime::now() + days * DAY)
}

#[tokio::test]
async fn the_client_refuses_only_that_record_and_learns_of_a_longer_retention() {
    let (broker, client) = start(StreamClass::Durable, 1).await;
    put(&broker, STREAM, keeping(7)).await;
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    for _ in 0..100 {
        drop(within(publisher.send(due_in(6))).await.unwrap());
        let error = within(publisher.send(due_in(7))).await.unwrap_err();
        assert!(
            matches!(
                error,
                PublishError::Refused {
                    code: ErrorCode::BeyondRetention,
                    detail: 604_800
                }
            ),
            "{error}"
        );
    }
    let error = within(publisher.send_with_id("a", due_in(8))).await.unwrap_err();
    assert!(error.to_string().contains("deliver_at"), "{error}");
    let error = publisher.batch().push(&due_in(8)).unwrap_err();
    assert!(error.to_string().contains("raise retention.age"), "{error}");
    within(publisher.flush()).await.unwrap();

    put(&broker, STREAM, keeping(9)).await;
    let receipt = within(async {
        loop {
            match publisher.send(due_in(8)).await {
                Ok(ack) => return ack.await.unwrap(),
                Err(_) => tokio::time::sleep(Duration::from_millis(5)).await,
            }
        }
    });
    assert_eq!(receipt.await.offset, 100);
}

#[tokio::test]
async fn the_broker_refuses_a_client_that_does_not_check_but_no_batch_that_it_has_stored() {
    let frame = |sequence, days: u32| {
        let time = (SystemTime::now() + days * DAY)
            .duration_since(UNIX_EPOCH)
            .unwrap();
        let millis = time.as_millis().to_string();
        let header = Header {
            name: DELIVER_AT_HEADER,
            value: millis.as_bytes(),
        };
        let mut builder = BatchBuilder::new(BytesMut::new(), 1 << 20);
        builder
            .push(Nanos(1), None, [header].into_iter(), b"job")
            .unwrap();
        let origin = Origin {
            producer: ProducerId(7),
            epoch: ProducerEpoch(0),
            sequence: Sequence(sequence),
        };
        builder.seal(origin).unwrap().frame().clone()
    };
    let (broker, _client) = start(StreamClass::Durable, 1).await;
    let (_endpoint, connection, _send, _recv) = wire::greeted(&broker).await;
    let (mut send, mut recv) = wire::publisher(&connection).await;
    let stored = frame(0, 6);
    let refused = Err(ErrorCode::BeyondRetention);
    within(send.write_all(&[frame(0, 8), stored.clone()].concat()))
        .await
        .unwrap();
    assert_eq!(wire::responses(&mut recv, 2).await, [refused, Ok(0)]);

    put(&broker, STREAM, keeping(1)).await;
    let (mut send, mut recv) = wire::publisher_again(&connection, 7).await;
    within(send.write_all(&[stored, frame(1, 6)].concat()))
        .await
        .unwrap();
    assert_eq!(wire::responses(&mut recv, 2).await, [Ok(0), refused]);
}

#[tokio::test]
async fn memory_streams_compacted_streams_and_dead_letters_have_no_such_limit() {
    let (broker, _) = start(StreamClass::Memory, 1).await;
    put(&broker, "table", json!({ "class": "durable", "compaction": {} })).await;
    put(&broker, "dead", keeping(1)).await;
    let client = client_of(&broker).await;
    let ledger = member_of(&client, "ledger").ordered().ignore_deliver_at();
    let member = open(ledger.dead_letters("dead", 5)).await;
    let mut dead = within(client.subscribe("dead").open()).await.unwrap();
    for stream in [STREAM, "table"] {
        let publisher = within(client.publisher(stream).open()).await.unwrap();
        within(publisher.send(due_in(1000)).await.unwrap()).await.unwrap();
    }
    let job = next_job(&member).await;
    let time = job.deliver_at().unwrap();
    job.reject("hopeless").unwrap();
    let Some(felix_client::Delivery::Record(letter)) = within(dead.next()).await.unwrap() else {
        panic!("no dead letter");
    };
    assert_eq!(letter.deliver_at(), Some(time));
}

#[tokio::test]
async fn a_postponement_counts_the_age_of_its_record_and_follows_the_retention() {
    let (broker, client) = start(StreamClass::Durable, 1).await;
    put(&broker, STREAM, keeping(7)).await;
    let member = open(member_of(&client, "billing")).await;
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    let before = SystemTime::now();
    // The publisher's timestamp says nothing of how long the record is kept.
    let record = Record::new("job").exact_timestamp(Nanos(1));
    within(publisher.send(record).await.unwrap()).await.unwrap();
    // This is a moment beyond the margin of a second for the record, and within it for one that is published later.
    let until = SystemTime::now() + 7 * DAY - Duration::from_millis(999);
    next_job(&member).await.nack_after(Duration::from_millis(50));
    let error = next_job(&member).await.postpone(until).unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::BeyondRetention));
    assert!(error.to_string().starts_with("until is not within"), "{error}");
    let ack = publisher.send(Record::new("later").deliver_at(until)).await;
    within(ack.unwrap()).await.unwrap();

    put(&broker, STREAM, keeping(9)).await;
    let mut job = error.into_job();
    within(async {
        while let Err(error) = job.postpone(before + 8 * DAY) {
            job = error.into_job();
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
}

#[tokio::test]
async fn an_age_that_nobody_has_set_limits_no_postponement() {
    let (_broker, client) = start(StreamClass::Durable, 1).await;
    let member = open(member_of(&client, "billing")).await;
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    within(publisher.send(Record::new("job")).await.unwrap())
        .await
        .unwrap();
    let job = next_job(&member).await;
    job.postpone(SystemTime::now() + 30 * DAY).unwrap();
}
