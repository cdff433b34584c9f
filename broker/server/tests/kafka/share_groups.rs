//! Kafka's share consumers as members of Felix's shared groups.

use std::time::Duration;

use felix_broker::{EmbeddedBroker, settings::Bytes};
use felix_client::{DEAD_LETTER_HEADER, Delivery, Start};
use kafka_protocol::{
    ResponseError,
    messages::{
        DescribeShareGroupOffsetsRequest, ListGroupsRequest, ShareGroupDescribeRequest,
        describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup,
    },
};
use serde_json::{Value, json};

use super::{
    client::{Kafka, batch, broker_of},
    consoles::{create, delete, new_topic},
    member::Member,
    offsets::broker_in,
    share_consumer::{
        ACCEPT, EARLIEST, REJECT, RELEASE, RENEW, ShareConsumer, configure, counted, dead_letters,
    },
    teams,
    topics::managed_broker,
    transactor::{ABORT, COMMIT, Transactor},
};
use crate::{
    authentication::setup::{get, put_stream, rule, until},
    groups::workers::{member_of, next_job, number_and_attempt, open},
    quotas::teams::{broker_with_teams, put_spec},
    stored_logs_open::{copy, remove_state_file},
    support::{
        STREAM, client_of,
        compression::KafkaProducer,
        member::{RawMember, join_request},
        metric, next, number_of, numbered,
        wire::greeted,
        within,
    },
};

const GROUP: &str = "workers";

async fn consumer(broker: &EmbeddedBroker, id: &'static str) -> ShareConsumer {
    ShareConsumer::new(Kafka::of(broker).await, GROUP, id).await
}

/// A broker whose group has these settings and so many jobs, and a consumer that has not fetched yet.
async fn queue(jobs: u64, settings: &[(&'static str, &'static str)]) -> (EmbeddedBroker, ShareConsumer) {
    let (broker, mut admin) = managed_broker().await;
    admin.kafka.produce(&batch(0..jobs, 8)).await.unwrap();
    configure(&mut admin.kafka, GROUP, &[&[EARLIEST], settings].concat())
        .await
        .unwrap();
    let consumer = consumer(&broker, "first").await;
    (broker, consumer)
}

fn records(broker: &EmbeddedBroker, outcome: &str) -> u64 {
    let series = format!("felix_kafka_share_records_total{{outcome=\"{outcome}\"}}");
    metric(&broker.metrics_text(), &series).unwrap()
}

async fn group(broker: &EmbeddedBroker) -> Value {
    get(broker, "streams/orders/groups").await["groups"][0].take()
}

#[tokio::test]
async fn released_and_abandoned_records_come_again_and_accepted_ones_do_not() {
    let (broker, mut first) = queue(4, &[]).await;
    let jobs = first.jobs(3).await;
    assert_eq!(counted(&jobs), [(0, 1), (1, 1), (2, 1)]);
    first.acknowledge(&jobs[..1], ACCEPT).await.unwrap();
    let again = first.acknowledge(&jobs[..1], ACCEPT).await;
    assert_eq!(again, Err(ResponseError::InvalidRecordState));
    first.acknowledge(&jobs[1..2], RELEASE).await.unwrap();
    drop(first);

    let mut second = consumer(&broker, "second").await;
    let jobs = second.jobs(3).await;
    assert_eq!(counted(&jobs), [(1, 2), (2, 2), (3, 1)]);
    second.acknowledge(&jobs, ACCEPT).await.unwrap();
    assert_eq!(second.fetch(1, 0).await, Ok(vec![]));
    let outcomes = ["accepted", "released", "lost", "given_up"];
    assert_eq!(outcomes.map(|outcome| records(&broker, outcome)), [4, 1, 1, 0]);
    assert_eq!(group(&broker).await["shards"][0]["lag"], 0);
}

#[tokio::test]
async fn a_waiting_consumer_gets_a_new_record_of_each_class() {
    for class in ["memory", "durable"] {
        let (broker, mut producer) = broker_of(|_| {}, json!({"class": class})).await;
        producer.produce(&batch(0..1, 8)).await.unwrap();
        let mut consumer = consumer(&broker, "first").await;
        assert_eq!(
            consumer.fetch(5, 0).await,
            Ok(vec![]),
            "a group begins at the end"
        );
        let records = batch(1..2, 8);
        let (jobs, _) = tokio::join!(consumer.fetch(5, 30_000), producer.produce(&records));
        let jobs = jobs.unwrap();
        assert_eq!(counted(&jobs), [(1, 1)]);
        consumer.acknowledge(&jobs, ACCEPT).await.unwrap();
    }
}

#[tokio::test]
async fn a_record_goes_to_another_consumer_when_its_lock_ends() {
    let (broker, mut first) = queue(1, &[("share.record.lock.duration.ms", "1000")]).await;
    let jobs = first.jobs(1).await;
    assert_eq!(
        counted(&consumer(&broker, "second").await.jobs(1).await),
        [(0, 2)]
    );
    assert_eq!(
        first.acknowledge(&jobs, ACCEPT).await,
        Err(ResponseError::InvalidRecordState)
    );
}

#[tokio::test]
async fn a_session_takes_its_next_epoch_from_any_connection() {
    let (broker, mut first) = queue(1, &[]).await;
    let jobs = first.jobs(1).await;
    let mut other = consumer(&broker, "first").await;
    other.epoch = first.epoch + 1;
    assert_eq!(
        other.acknowledge(&jobs, ACCEPT).await,
        Err(ResponseError::InvalidShareSessionEpoch)
    );
    other.epoch = first.epoch;
    other.acknowledge(&jobs, ACCEPT).await.unwrap();
    let mut stranger = consumer(&broker, "second").await;
    stranger.epoch = other.epoch;
    assert_eq!(
        stranger.fetch(1, 0).await,
        Err(ResponseError::ShareSessionNotFound)
    );
}

#[tokio::test]
async fn a_record_that_two_consumers_were_lost_with_goes_out_without_new_ones() {
    let (broker, mut first) = queue(3, &[]).await;
    for _ in 0..2 {
        assert_eq!(first.jobs(2).await[1].number, 1);
        first.epoch = 0;
    }
    let mut second = consumer(&broker, "second").await;
    assert_eq!(first.fetch(0, 0).await, Ok(vec![]));
    let jobs = second.fetch(5, 500).await.unwrap();
    assert_eq!(counted(&jobs), [(0, 2), (1, 2)]);
    assert_eq!(second.fetch(5, 0).await, Ok(vec![]));
    second.acknowledge(&jobs, ACCEPT).await.unwrap();
    assert_eq!(counted(&second.jobs(1).await), [(2, 1)]);
}

#[tokio::test]
async fn without_settings_only_a_rejected_record_is_given_up() {
    let (broker, mut consumer) = queue(2, &[]).await;
    let jobs = consumer.jobs(2).await;
    consumer.acknowledge(&jobs[..1], REJECT).await.unwrap();
    consumer.acknowledge(&jobs[1..], RELEASE).await.unwrap();
    assert_eq!(group(&broker).await["users"], "shareConsumers");

    // A member of Felix can use up Kafka's five attempts without their backoff.
    let client = client_of(&broker).await;
    let member = open(member_of(&client, GROUP)).await;
    for attempt in 2..=5 {
        let job = next_job(&member).await;
        assert_eq!(number_and_attempt(&job), (1, attempt));
        if attempt == 5 {
            member.begin_close();
        }
        job.nack_after(Duration::ZERO);
    }
    within(member.close()).await.unwrap();
    assert_eq!(counted(&consumer.jobs(1).await), [(1, 6)]);
    assert_eq!(group(&broker).await["users"], "both");
    assert_eq!(records(&broker, "given_up"), 1);
}

#[tokio::test]
async fn no_dead_letter_goes_to_a_topic_that_was_created_again_as_an_unsuitable_one() {
    for spec in [
        json!({"class": "memory"}),
        json!({"class": "durable", "compaction": {}}),
    ] {
        let (broker, mut consumer) = queue(1, &[]).await;
        let mut admin = Member::ready(Kafka::of(&broker).await, GROUP).await;
        let put = async |spec| {
            broker
                .put_stream("dead", serde_json::from_value(spec).unwrap())
                .await
                .unwrap()
        };
        put(json!({"class": "durable"})).await;
        configure(&mut admin.kafka, GROUP, &[dead_letters("dead")])
            .await
            .unwrap();
        broker.delete_stream("dead").await.unwrap();
        put(spec).await;
        let jobs = consumer.jobs(1).await;
        consumer.acknowledge(&jobs, REJECT).await.unwrap();
        assert_eq!(counted(&consumer.jobs(1).await), [(0, 2)]);
        assert_eq!(consumer.join().await, Err(ResponseError::InvalidRequest));
    }
}

#[tokio::test]
async fn a_rejected_record_comes_again_until_its_dead_letter_is_stored() {
    let (broker, mut consumer) = queue(1, &[]).await;
    let mut admin = Member::new(Kafka::of(&broker).await, "");
    let missing = configure(&mut admin.kafka, GROUP, &[dead_letters("dead")]).await;
    assert_eq!(missing, Err(ResponseError::InvalidConfig));
    create(&mut admin, new_topic("dead", 1, 1)).await.unwrap();
    configure(&mut admin.kafka, GROUP, &[dead_letters("dead")])
        .await
        .unwrap();
    delete(&mut admin, "dead").await.unwrap();
    let jobs = consumer.jobs(1).await;
    consumer.acknowledge(&jobs, REJECT).await.unwrap();
    until(async || records(&broker, "dead_letter_failed") == 1).await;
    create(&mut admin, new_topic("dead", 1, 1)).await.unwrap();
    let jobs = consumer.jobs(1).await;
    consumer.acknowledge(&jobs, REJECT).await.unwrap();
    let outcomes = ["dead_letter_failed", "dead_letter", "given_up"];
    until(async || outcomes.map(|outcome| records(&broker, outcome)) == [1, 1, 0]).await;

    let client = client_of(&broker).await;
    let mut letters = within(client.subscribe("dead").start(Start::Earliest).open())
        .await
        .unwrap();
    let Delivery::Record(letter) = next(&mut letters).await else {
        panic!("a gap")
    };
    assert_eq!(number_of(&letter.value), 0);
    let origin: Value = serde_json::from_slice(letter.headers.get(DEAD_LETTER_HEADER).unwrap()).unwrap();
    let fields = ["stream", "group", "offset", "attempts"].map(|field| origin[field].clone());
    assert_eq!(json!(fields), json!([STREAM, GROUP, jobs[0].offset, 2]));
}

#[tokio::test]
async fn a_job_that_is_too_large_for_a_dead_letter_holds_up_no_other() {
    let (broker, mut admin) = managed_broker().await;
    create(&mut admin, new_topic("dead", 1, 1)).await.unwrap();
    configure(&mut admin.kafka, GROUP, &[EARLIEST, dead_letters("dead")])
        .await
        .unwrap();
    let value = |number| numbered(number, if number == 1 { 1_200_000 } else { 8 });
    let mut producer = KafkaProducer::connect(broker.kafka_addr().unwrap()).await;
    producer.produce(&KafkaProducer::request(0..4, value)).await;
    let mut consumer = consumer(&broker, "first").await;
    let jobs = consumer.jobs(4).await;
    for some in jobs.chunks(3) {
        consumer.acknowledge(some, REJECT).await.unwrap();
    }
    let outcomes = ["dead_letter", "dead_letter_failed"];
    until(async || outcomes.map(|outcome| records(&broker, outcome)) == [3, 1]).await;
}

#[tokio::test]
async fn only_committed_records_are_jobs() {
    let (broker, mut consumer) = queue(1, &[]).await;
    let mut producer = Transactor::ready(Kafka::of(&broker).await, "bank").await;
    for (numbers, end) in [(1..2, ABORT), (2..3, COMMIT)] {
        producer.write(numbers).await;
        producer.end(end).await.unwrap();
    }
    assert_eq!(counted(&consumer.jobs(2).await), [(0, 1), (2, 1)]);
}

#[tokio::test]
async fn tools_see_the_members_and_the_position() {
    let (broker, mut consumer) = queue(3, &[]).await;
    let mut tool = Member::ready(Kafka::of(&broker).await, GROUP).await;
    assert_eq!(consumer.join().await, Ok(vec![0]));
    let jobs = consumer.jobs(2).await;
    consumer.acknowledge(&jobs[..1], ACCEPT).await.unwrap();

    let listing = ListGroupsRequest::default().with_types_filter(vec!["Share".into()]);
    let listed = tool.call(&listing).await.groups.remove(0);
    assert_eq!((&**listed.group_id, &*listed.group_state), (GROUP, "Stable"));
    let description = ShareGroupDescribeRequest::default().with_group_ids(vec![tool.group.clone()]);
    assert_eq!(
        &*tool.call(&description).await.groups[0].members[0].member_id,
        "first"
    );
    let group = DescribeShareGroupOffsetsRequestGroup::default()
        .with_group_id(tool.group.clone())
        .with_topics(None);
    let request = DescribeShareGroupOffsetsRequest::default().with_groups(vec![group]);
    let described = tool.kafka.call(&request, 0).await.groups.remove(0);
    assert_eq!(described.topics[0].partitions[0].start_offset, jobs[1].offset);
}

#[tokio::test]
async fn an_ordered_group_takes_no_share_consumer() {
    let (broker, mut consumer) = queue(1, &[]).await;
    let client = client_of(&broker).await;
    let _member = within(client.subscribe(STREAM).group(GROUP).ordered().open())
        .await
        .unwrap();
    Member::ready(Kafka::of(&broker).await, GROUP).await;
    assert_eq!(
        consumer.join().await,
        Err(ResponseError::InconsistentGroupProtocol)
    );
    assert_eq!(consumer.fetch(1, 0).await, Err(ResponseError::UnknownServerError));
}

#[tokio::test]
async fn a_consumer_is_told_that_its_stream_has_no_room_for_its_group() {
    let (broker, _) = broker_of(|_| {}, json!({"class": "memory"})).await;
    Member::ready(Kafka::of(&broker).await, GROUP).await;
    let mut first = consumer(&broker, "first").await;
    for number in 0..100 {
        first.group.0 = format!("group-{number}").into();
        first.epoch = 0;
        first.fetch(1, 0).await.unwrap();
    }
    first.join().await.unwrap();
    let joined = consumer(&broker, "second").await.join().await;
    assert_eq!(joined, Err(ResponseError::GroupMaxSizeReached));
}

#[tokio::test]
async fn a_group_keeps_two_consumers_in_a_partition_while_the_memory_for_groups_is_full() {
    let budget = Some(Bytes(32 << 20));
    let (broker, _) = broker_of(
        |settings| settings.memory_budget = budget,
        json!({"class": "memory"}),
    )
    .await;
    let (_endpoint, connection, _send, _recv) = greeted(&broker).await;
    let mut first = consumer(&broker, "first").await;
    first.fetch(1, 0).await.unwrap();
    for group in ["full", "fuller", "fullest"] {
        let mut member = 0;
        while RawMember::join(&connection, join_request(group, member))
            .await
            .is_ok()
        {
            member += 1;
        }
    }
    let mut second = consumer(&broker, "second").await;
    assert_eq!(second.fetch(1, 0).await, Ok(vec![]));
    let third = consumer(&broker, "third").await.fetch(1, 0).await;
    assert_eq!(third, Err(ResponseError::UnknownServerError));
}

#[tokio::test]
async fn no_lock_is_renewed_after_its_member_has_ended() {
    let (broker, mut admin) = managed_broker().await;
    create(&mut admin, new_topic("jobs", 1, 1)).await.unwrap();
    configure(&mut admin.kafka, GROUP, &[EARLIEST]).await.unwrap();
    let mut kafka = Kafka::of(&broker).await;
    kafka.topic = "jobs";
    until(async || kafka.produce(&batch(0..1, 8)).await.is_ok()).await;
    let mut first = ShareConsumer::new(kafka, GROUP, "first").await;
    let jobs = first.jobs(1).await;
    first.acknowledge(&jobs, RENEW).await.unwrap();
    delete(&mut admin, "jobs").await.unwrap();
    first.acknowledge(&jobs, RENEW).await.unwrap_err();
}

#[tokio::test]
async fn no_reader_reaches_the_share_group_of_another_team() {
    let broker = broker_with_teams().await;
    let connect = async |account| {
        let member = teams::member(&broker, account, "g", "shop.orders").await;
        ShareConsumer::new(member.kafka, "shop.workers", "first").await
    };
    let mut owner = connect("shop/app").await;
    configure(&mut owner.kafka, "shop.workers", &[EARLIEST])
        .await
        .unwrap();
    owner.kafka.produce(&batch(0..2, 8)).await.unwrap();
    owner.join().await.unwrap();
    let jobs = owner.jobs(1).await;

    let mut other = connect("reports/app").await;
    let denied = Some(ResponseError::GroupAuthorizationFailed);
    assert_eq!(
        configure(&mut other.kafka, "shop.workers", &[dead_letters("x")])
            .await
            .err(),
        denied
    );
    assert_eq!(other.join().await.err(), denied);
    other.epoch = owner.epoch;
    assert_eq!(
        other.acknowledge(&jobs, ACCEPT).await,
        Err(ResponseError::ShareSessionNotFound)
    );
    other.epoch = 0;
    assert_eq!(
        other.fetch(1, 0).await,
        Err(ResponseError::TopicAuthorizationFailed)
    );
    let description = ShareGroupDescribeRequest::default().with_group_ids(vec![other.group.clone()]);
    let described = other.kafka.call(&description, 1).await.groups.remove(0);
    assert_eq!(described.error_code, ResponseError::GroupIdNotFound.code());
    owner.acknowledge(&jobs, ACCEPT).await.unwrap();

    let read_only = json!({"class": "durable", "team": "shop", "access": [rule("shop/*", &["subscribe"])]});
    put_spec(&broker, "shop.private", read_only).await;
    let named = configure(&mut owner.kafka, "shop.workers", &[dead_letters("shop.private")]).await;
    assert_eq!(named, Err(ResponseError::TopicAuthorizationFailed));
}

#[tokio::test]
async fn a_consumer_is_assigned_the_shards_that_its_stream_gains() {
    let (broker, mut consumer) = queue(1, &[]).await;
    Member::ready(Kafka::of(&broker).await, GROUP).await;
    consumer.jobs(1).await;
    put_stream(&broker, json!({"class": "durable", "shards": 2})).await;
    until(async || consumer.join().await == Ok(vec![0, 1])).await;
    consumer.kafka.partition = 1;
    until(async || consumer.kafka.produce(&batch(1..2, 8)).await.is_ok()).await;
    assert_eq!(counted(&consumer.jobs(1).await), [(1, 1)]);
}

/// `share-groups-1` has three records, of which a share consumer has accepted the first. Its group has a setting.
#[tokio::test]
async fn the_stored_sample_opens_from_its_state_file_and_from_its_log() {
    for has_state_file in [true, false] {
        let directory = copy("share-groups-1");
        if !has_state_file {
            remove_state_file(directory.path());
        }
        let (broker, _) = broker_in(directory.path(), None).await;
        assert_eq!(
            counted(&consumer(&broker, "first").await.jobs(2).await),
            [(1, 1), (2, 1)]
        );
        let group = group(&broker).await;
        assert_eq!(group["users"], "shareConsumers");
        assert_eq!(
            group["shareSettings"],
            json!({"share.auto.offset.reset": "earliest"})
        );
    }
}
