//! Records that fail too often go to a dead-letter stream.

use std::time::{Duration, SystemTime};

use felix_broker::{EmbeddedBroker, FullStreamSpec, StreamClass, StreamSpec};
use felix_client::{
    Client, DEAD_LETTER_HEADER, Delivery, Member, Nanos, Received, Record, Start, Subscription,
};
use felix_wire::shard_of_key;
use serde_json::{Value, json};

use super::{
    CLASSES, refusal, start,
    workers::{member_of, next_job, number_and_attempt, open},
};
use crate::support::{
    STREAM, client_of,
    compression::{KINDS, assert_compressed, compressed_broker},
    next, number_of, numbered, publish, until_metric, within,
};

const DEAD: &str = "orders-dead";

fn series(what: &str) -> String {
    format!(r#"felix_group_{what}_total{{stream="{STREAM}",group="billing"}}"#)
}

fn of_class(class: StreamClass) -> StreamSpec {
    StreamSpec {
        class,
        ..StreamSpec::default()
    }
}

async fn from_the_start(client: &Client, stream: &str) -> Subscription {
    let builder = client.subscribe(stream).start(Start::Earliest);
    within(builder.open()).await.unwrap()
}

/// The next dead letter, the JSON of its header, and what follows that.
async fn next_letter(letters: &mut Subscription) -> (Received, Value, Vec<u8>) {
    let Delivery::Record(letter) = next(letters).await else {
        panic!("a gap")
    };
    let header = letter.headers.get(DEAD_LETTER_HEADER).unwrap().to_vec();
    let mut parts = header.splitn(2, |byte| *byte == b'\n');
    let origin = serde_json::from_slice(parts.next().unwrap()).unwrap();
    (letter, origin, parts.next().unwrap_or_default().to_vec())
}

#[tokio::test]
async fn a_dead_letter_says_where_it_came_from_and_frees_its_ordered_shard() {
    for class in CLASSES {
        let (broker, client) = start(class, 1).await;
        broker.create_stream(DEAD, of_class(class)).await.unwrap();
        let member = open(member_of(&client, "billing").ordered().dead_letters(DEAD, 2)).await;
        let publisher = within(client.publisher(STREAM).open()).await.unwrap();
        let record = Record::new("bad")
            .key("k")
            .header("trace", "7")
            .exact_timestamp(Nanos(5));
        let offset = within(publisher.send(record).await.unwrap())
            .await
            .unwrap()
            .offset;
        publish(&client, 1..2, 8).await;
        for attempt in [1, 2] {
            let job = next_job(&member).await;
            assert_eq!((job.offset(), job.attempt()), (offset, attempt));
            job.nack_after(Duration::ZERO);
        }
        assert_eq!(number_and_attempt(&next_job(&member).await), (1, 1));

        let (letter, origin, _) = next_letter(&mut from_the_start(&client, DEAD).await).await;
        let incarnation = client.metadata(STREAM).await.unwrap().incarnation.to_string();
        let expected = json!({
            "stream": STREAM, "shard": 0, "incarnation": incarnation, "offset": offset, "group": "billing", "attempts": 2,
            "reason": "the job was nacked without a reason", "failed_at": origin["failed_at"].as_str().unwrap(),
        });
        assert_eq!(origin, expected);
        assert_eq!(
            (&letter.value[..], letter.key.as_deref()),
            (&b"bad"[..], Some(&b"k"[..]))
        );
        assert_eq!(
            (letter.headers.get("trace"), letter.timestamp),
            (Some(&b"7"[..]), Nanos(5))
        );
    }
}

#[tokio::test]
async fn records_of_compressed_batches_become_dead_letters_in_a_compressed_stream() {
    for (class, compression) in KINDS {
        let broker = compressed_broker((class, compression), |_| {}).await;
        let spec = FullStreamSpec {
            class,
            compression,
            ..FullStreamSpec::memory()
        };
        broker.put_stream(DEAD, spec).await.unwrap();
        let client = client_of(&broker).await;
        let member = open(member_of(&client, "billing").dead_letters(DEAD, 2)).await;
        publish(&client, 0..20, 2000).await;
        assert_compressed(&broker);
        // Its letter keeps the header, so it has to stay plain.
        let scheduled = Record::new(numbered(20, 2000)).deliver_at(SystemTime::now());
        let publisher = within(client.publisher(STREAM).open()).await.unwrap();
        within(publisher.send(scheduled).await.unwrap()).await.unwrap();
        for _ in 0..2 * 21 {
            let job = next_job(&member).await;
            if job.attempt() == 1 {
                job.nack_after(Duration::ZERO);
            } else {
                job.reject("bad").unwrap();
            }
        }
        let mut letters = from_the_start(&client, DEAD).await;
        let mut numbers = Vec::new();
        for _ in 0..21 {
            numbers.push(number_of(&next_letter(&mut letters).await.0.value));
        }
        numbers.sort_unstable();
        assert!(numbers.into_iter().eq(0..21));
    }
}

#[tokio::test]
async fn a_rejected_record_is_a_dead_letter_at_once_and_frees_its_ordered_shard() {
    let (broker, client) = start(StreamClass::Memory, 1).await;
    broker.create_stream(DEAD, StreamSpec::memory()).await.unwrap();
    let member = open(member_of(&client, "billing").ordered().dead_letters(DEAD, 5)).await;
    publish(&client, 0..2, 8).await;
    let reason = "no such account\n".repeat(1000);
    next_job(&member).await.reject(&reason).unwrap();
    assert_eq!(number_and_attempt(&next_job(&member).await), (1, 1));
    let (letter, origin, _) = next_letter(&mut from_the_start(&client, DEAD).await).await;
    assert_eq!((number_of(&letter.value), &origin["attempts"]), (0, &json!(1)));
    assert_eq!(origin["reason"], reason[..377]);
}

#[tokio::test]
async fn the_largest_record_with_all_headers_becomes_a_dead_letter_twice() {
    let (broker, client) = start(StreamClass::Memory, 1).await;
    let names: Vec<_> = (0..64).map(|number| format!("name-{number:02}")).collect();
    let value = vec![7; (1 << 20) - 64 * (7 + 2000)];
    let record = names.iter().fold(Record::new(&value), |record, name| {
        record.header(name, vec![b'\n'; 2000])
    });
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    within(publisher.send(record).await.unwrap()).await.unwrap();
    for (from, to) in [(STREAM, DEAD), (DEAD, "dead-again")] {
        broker.create_stream(to, StreamSpec::memory()).await.unwrap();
        let builder = client.subscribe(from).group("billing").start(Start::Earliest);
        let member = open(builder.dead_letters(to, 1)).await;
        next_job(&member).await.nack();
        let mut letters = from_the_start(&client, to).await;
        let (letter, origin, displaced) = tokio::select! {
            event = member.next() => panic!("{event:?}"),
            letter = next_letter(&mut letters) => letter,
        };
        assert_eq!((letter.headers.len(), &letter.value[..]), (64, &value[..]));
        assert_eq!(
            (&origin["stream"], &origin["displaced_name_bytes"]),
            (&json!(from), &json!(7))
        );
        assert_eq!(displaced, [&b"name-63"[..], &[b'\n'; 2000]].concat());
        within(member.close()).await.unwrap();
    }
}

#[tokio::test]
async fn a_record_stays_in_its_group_until_its_dead_letter_is_stored() {
    let (broker, client) = start(StreamClass::Memory, 1).await;
    broker.create_stream(DEAD, StreamSpec::memory()).await.unwrap();
    let member = open(member_of(&client, "billing").dead_letters(DEAD, 1)).await;
    broker.delete_stream(DEAD).await.unwrap();
    publish(&client, 0..1, 8).await;
    next_job(&member).await.nack();
    let take = async {
        until_metric(&broker, &series("dead_letter_failures"), |count| count > 0).await;
        broker.create_stream(DEAD, StreamSpec::memory()).await.unwrap();
        next_letter(&mut from_the_start(&client, DEAD).await).await.0
    };
    tokio::select! {
        event = member.next() => panic!("{event:?}"),
        letter = within(take) => assert_eq!(number_of(&letter.value), 0),
    }
}

#[tokio::test]
async fn the_settings_of_the_latest_member_hold_for_those_that_give_none() {
    let (broker, client) = start(StreamClass::Durable, 1).await;
    put(&broker, DEAD, json!({"class": "durable"})).await;
    let running = open(member_of(&client, "billing")).await;
    until_metric(&broker, &series("dead_letters"), |count| count == 0).await;
    publish(&client, 0..1, 8).await;
    let job = next_job(&running).await.reject("bad").unwrap_err().into_job();
    for max_attempts in [9, 1] {
        let other = open(member_of(&client, "billing").dead_letters(DEAD, max_attempts)).await;
        within(other.close()).await.unwrap();
    }
    // The shard tells a running member with its next status.
    within(async {
        while !job.is_last_attempt() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
    job.nack_with_reason("running");
    within(running.close()).await.unwrap();
    let later = open(member_of(&client, "billing")).await;
    publish(&client, 1..2, 8).await;
    next_job(&later).await.nack_with_reason("later");
    let mut letters = from_the_start(&client, DEAD).await;
    for reason in ["running", "later"] {
        assert_eq!(next_letter(&mut letters).await.1["reason"], reason);
    }
    until_metric(&broker, &series("dead_letters"), |count| count == 2).await;
}

#[tokio::test]
async fn a_slow_shard_holds_up_no_letter_of_another() {
    const SLOW_JOBS: usize = 200;
    let (broker, client) = start(StreamClass::Memory, 1).await;
    let limited = json!({"class": "memory", "shards": 2, "publishBytesPerSecond": 40_000});
    put(&broker, DEAD, limited).await;
    let mut keys = (0..).map(|number| format!("key-{number}"));
    let [slow, quick] = [0, 1].map(|shard| {
        keys.find(|key| shard_of_key(key.as_bytes(), 2).0 == shard)
            .unwrap()
    });
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    for key in std::iter::repeat_n(&slow, SLOW_JOBS).chain([&quick]) {
        let ack = publisher
            .send(Record::new(vec![7; 10_000]).key(key.clone()))
            .await;
        within(ack.unwrap()).await.unwrap();
    }
    let member = open(
        member_of(&client, "billing")
            .start(Start::Earliest)
            .dead_letters(DEAD, 1),
    )
    .await;
    for _ in 0..=SLOW_JOBS {
        next_job(&member).await.nack();
    }
    let mut letters = from_the_start(&client, DEAD).await;
    let mut earlier = 0;
    while next_letter(&mut letters).await.0.shard == 0 {
        earlier += 1;
    }
    assert!(earlier < SLOW_JOBS / 2, "{earlier}");
}

/// The streams that could lose the dead letters of a durable stream, each with the remedy.
fn unsuitable_streams() -> [(Value, &'static str); 2] {
    [
        (json!({"class": "memory"}), "of the class durable"),
        (
            json!({"class": "durable", "compaction": {}}),
            "that is not compacted",
        ),
    ]
}

async fn put(broker: &EmbeddedBroker, stream: &str, spec: Value) {
    let spec = serde_json::from_value(spec).unwrap();
    broker.put_stream(stream, spec).await.unwrap();
}

async fn create_again(broker: &EmbeddedBroker, stream: &str, spec: Value) {
    broker.delete_stream(stream).await.unwrap();
    put(broker, stream, spec).await;
}

/// Publishes a job with a key and rejects it, until it comes again because its letter is not safe.
async fn reject_until_it_comes_again(client: &Client, member: &Member) {
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    let record = Record::new(numbered(7, 8)).key("k");
    within(publisher.send(record).await.unwrap()).await.unwrap();
    for attempt in [1, 2] {
        let job = next_job(member).await;
        assert_eq!(number_and_attempt(&job), (7, attempt));
        job.reject("bad").unwrap();
    }
}

#[tokio::test]
async fn a_member_refuses_a_stream_that_could_lose_its_dead_letters() {
    for (spec, remedy) in unsuitable_streams() {
        let (broker, client) = start(StreamClass::Durable, 1).await;
        put(&broker, DEAD, spec).await;
        let error = refusal(member_of(&client, "billing").dead_letters(DEAD, 1)).await;
        assert!(error.contains(DEAD) && error.contains(remedy), "{error}");
    }
}

#[tokio::test]
async fn a_job_stays_while_its_dead_letter_stream_is_unsuitable() {
    let run = async |(spec, _)| {
        let (broker, client) = start(StreamClass::Durable, 1).await;
        put(&broker, DEAD, json!({"class": "durable"})).await;
        let member = open(member_of(&client, "billing").dead_letters(DEAD, 9)).await;
        create_again(&broker, DEAD, spec).await;
        reject_until_it_comes_again(&client, &member).await;
        let job = next_job(&member).await;
        create_again(&broker, DEAD, json!({"class": "durable"})).await;
        job.reject("bad").unwrap();
        let (letter, ..) = next_letter(&mut from_the_start(&client, DEAD).await).await;
        assert_eq!(number_of(&letter.value), 7);
    };
    futures::future::join_all(unsuitable_streams().map(run)).await;
}

#[tokio::test]
async fn a_job_stays_if_its_own_stream_has_become_stronger_than_that_of_its_dead_letters() {
    let (broker, client) = start(StreamClass::Memory, 1).await;
    put(&broker, DEAD, json!({"class": "memory"})).await;
    let member = open(member_of(&client, "billing").dead_letters(DEAD, 9)).await;
    create_again(&broker, STREAM, json!({"class": "durable"})).await;
    let event = within(member.next()).await.unwrap();
    assert!(
        matches!(event, Some(felix_client::GroupEvent::Gap(_))),
        "{event:?}"
    );
    // The new stream has no settings, and refuses those of the member.
    publish(&client, 7..8, 8).await;
    let job = next_job(&member).await.reject("bad").unwrap_err().into_job();
    job.nack_after(Duration::ZERO);
    assert_eq!(number_and_attempt(&next_job(&member).await), (7, 2));
}
