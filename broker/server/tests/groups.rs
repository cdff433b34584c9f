//! Consumer groups with the real client and one broker. `several_brokers/groups.rs` has the same for clusters.

mod beyond_retention;
mod dead_letters;
mod postponing;
pub(crate) mod scenarios;
mod sharing;
pub(crate) mod workers;

use std::time::Duration;

use felix_broker::{EmbeddedBroker, StreamClass};
use felix_client::{Client, ErrorKind, GapReason, GroupBuilder, GroupEvent, SlowPolicy};
use hyper::Method;

use crate::support::{
    STREAM, TIMEOUT, broker_with, client_of,
    compression::{KINDS, assert_compressed, compressed_broker},
    number_of, process, publish, within,
};
use workers::{Workers, member_of, next_job, number_and_attempt, open};

const CLASSES: [StreamClass; 2] = [StreamClass::Memory, StreamClass::Durable];

async fn start(class: StreamClass, shards: u16) -> (EmbeddedBroker, Client) {
    let broker = broker_with(|spec| (spec.class, spec.shards) = (class, shards)).await;
    let client = client_of(&broker).await;
    (broker, client)
}

/// The text of the error with which a member fails to open.
async fn refusal(builder: GroupBuilder) -> String {
    let error = within(builder.open()).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::DoNotRetry, "{error}");
    error.to_string()
}

#[tokio::test]
async fn jobs_of_a_memory_stream_are_settled() {
    let (_broker, client) = start(StreamClass::Memory, 3).await;
    scenarios::all(&client).await;
}

#[tokio::test]
async fn jobs_of_a_durable_stream_are_settled() {
    let (_broker, client) = start(StreamClass::Durable, 3).await;
    scenarios::all(&client).await;
}

#[tokio::test]
async fn jobs_of_compressed_streams_are_settled() {
    let run = async |kind| {
        let broker = compressed_broker(kind, |spec| spec.shards = 3).await;
        scenarios::all(&client_of(&broker).await).await;
        assert_compressed(&broker);
    };
    futures::future::join_all(KINDS.map(run)).await;
}

#[tokio::test]
async fn each_group_gets_all_records_from_its_own_start() {
    for class in CLASSES {
        let (_broker, client) = start(class, 2).await;
        publish(&client, 0..10, 8).await;
        let mut from_earliest = Workers::default();
        from_earliest
            .add(
                client.subscribe(STREAM).group("all").session_timeout(TIMEOUT),
                Duration::ZERO,
            )
            .await;
        let from_latest = open(member_of(&client, "new")).await;
        publish(&client, 10..11, 8).await;
        assert_eq!(number_and_attempt(&next_job(&from_latest).await), (10, 1));
        from_earliest.finish_once_each(11).await;
    }
}

#[tokio::test]
async fn the_records_of_a_lost_member_go_to_another_and_only_isolated_attempts_count() {
    for class in CLASSES {
        let (broker, client) = start(class, 1).await;
        let staying = open(member_of(&client, "billing")).await;
        publish(&client, 0..1, 8).await;
        // The record is isolated after two losses, so the third one counts.
        for _ in 0..3 {
            let doomed = client_of(&broker).await;
            let member = open(member_of(&doomed, "billing").session_timeout(Duration::from_secs(3))).await;
            let job = next_job(&member).await;
            assert_eq!(number_and_attempt(&job), (0, 1));
            doomed.close().await;
            assert!(within(member.next()).await.unwrap().is_none());
        }
        assert_eq!(number_and_attempt(&next_job(&staying).await), (0, 2));
    }
}

#[tokio::test]
async fn a_program_that_polls_gets_a_record_that_has_gone_back_to_the_group() {
    let (_broker, client) = start(StreamClass::Memory, 3).await;
    let member = open(member_of(&client, "billing")).await;
    assert!(within(member.try_next()).await.unwrap().is_none());
    publish(&client, 0..1, 8).await;
    let polled = within(async {
        loop {
            // This is longer than a member keeps a prefetched record.
            tokio::time::sleep(Duration::from_millis(300)).await;
            if let Some(event) = member.try_next().await.unwrap() {
                return event;
            }
        }
    });
    assert!(matches!(polled.await, GroupEvent::Job(job) if number_and_attempt(&job) == (0, 1)));
}

#[tokio::test]
async fn heartbeats_keep_a_job_while_the_program_makes_no_call() {
    let (_broker, client) = start(StreamClass::Memory, 1).await;
    let session_timeout = Duration::from_secs(5);
    let busy = open(member_of(&client, "billing").session_timeout(session_timeout)).await;
    publish(&client, 0..1, 8).await;
    let _job = next_job(&busy).await;
    let idle = open(member_of(&client, "billing")).await;
    let taken = tokio::time::timeout(session_timeout * 3 / 2, idle.next()).await;
    assert!(taken.is_err(), "{taken:?}");
}

#[tokio::test]
async fn cancelled_calls_lose_nothing() {
    let (_broker, client) = start(StreamClass::Memory, 4).await;
    let member = open(member_of(&client, "billing")).await;
    let take_all = async {
        let mut jobs = Vec::new();
        while jobs.len() < 500 {
            tokio::select! {
                biased;
                event = member.next() => if let Some(GroupEvent::Job(job)) = event.unwrap() {
                    jobs.push(number_and_attempt(&job));
                    job.ack();
                },
                () = tokio::task::yield_now() => {}
            }
        }
        jobs
    };
    let (mut jobs, ()) = tokio::join!(within(take_all), publish(&client, 0..500, 8));
    jobs.sort_unstable();
    assert!(jobs.into_iter().eq((0..500).map(|number| (number, 1))));
}

#[tokio::test]
async fn a_slow_group_is_told_what_it_has_lost() {
    const RECORDS: u64 = 2000;
    let broker =
        broker_with(|spec| (spec.ring_bytes, spec.slow_subscriber.window_bytes) = (4 << 20, 256 << 10)).await;
    let client = client_of(&broker).await;
    for (policy, reason) in [
        (SlowPolicy::DropOld, GapReason::DropOld),
        (SlowPolicy::DropNew, GapReason::DropNew),
    ] {
        let member = open(member_of(&client, policy.as_str()).policy(policy)).await;
        publish(&client, 0..RECORDS, 4 << 10).await;
        let mut numbers = std::collections::BTreeSet::new();
        let mut lost = 0;
        while numbers.len() as u64 + lost < RECORDS {
            match within(member.next()).await.unwrap().unwrap() {
                GroupEvent::Job(job) => {
                    assert!(numbers.insert(number_of(&job.record().value)));
                    job.ack();
                }
                GroupEvent::Gap(gap) => {
                    assert_eq!(gap.reason, reason);
                    lost += gap.records().unwrap();
                }
            }
        }
        assert!(lost > 0 && numbers.len() as u64 + lost == RECORDS, "{lost}");
        within(member.close()).await.unwrap();
    }
}

#[tokio::test]
async fn a_group_with_default_settings_drops_no_job_that_the_ring_has() {
    // That is three times the default window of a subscription.
    const RECORDS: u64 = 96;
    let (_broker, client) = start(StreamClass::Memory, 1).await;
    let member = open(member_of(&client, "billing")).await;
    publish(&client, 0..RECORDS, 256 << 10).await;
    let mut numbers = Vec::new();
    for _ in 0..RECORDS {
        let job = next_job(&member).await;
        numbers.push(number_of(&job.record().value));
        job.ack();
    }
    numbers.sort_unstable();
    assert!(numbers.into_iter().eq(0..RECORDS));
}

#[tokio::test]
async fn a_restart_of_the_broker_repeats_no_record() {
    let dir = tempfile::tempdir().unwrap();
    let broker = process::start(dir.path(), None).await;
    let body = serde_json::json!({ "owner": "test", "spec": { "class": "durable", "shards": 2 } });
    let path = format!("/api/v1/streams/{STREAM}");
    assert_eq!(broker.api().call(Method::PUT, &path, Some(body)).await.0, 201);
    let client = broker.client().await;
    let mut workers = Workers::default();
    let holder = open(member_of(&client, "billing")).await;
    publish(&client, 1000..1001, 8).await;
    let held = next_job(&holder).await;
    for _ in 0..2 {
        workers
            .add(member_of(&client, "billing"), Duration::from_millis(2))
            .await;
    }
    publish(&client, 0..600, 8).await;
    workers.until_begun(100).await;
    let addresses = broker.addresses();
    assert!(broker.terminate().await.success());
    let _broker = process::start_at(dir.path(), addresses).await;
    publish(&client, 600..700, 8).await;
    workers.finish_once_each(700).await;
    held.ack();
    within(holder.close()).await.unwrap();
}

#[tokio::test]
async fn bad_settings_are_refused_with_their_remedy() {
    let (_broker, client) = start(StreamClass::Memory, 2).await;
    let subscribe = || client.subscribe(STREAM);
    let billing = || member_of(&client, "billing");
    let _member = open(billing()).await;
    for (builder, words) in [
        (subscribe().group("no spaces"), "1 to 63 ASCII letters"),
        (subscribe().group(""), "1 to 63 ASCII letters"),
        (subscribe().key("a").group("billing"), "remove the keys"),
        (subscribe().name("a").group("billing"), "name(); leave out"),
        (subscribe().shard(0).group("billing"), "shard(); leave out"),
        (client.responder(STREAM).ordered(), "ordered(); leave out"),
        (billing().ack_timeout(Duration::ZERO), "ack_timeout must not be 0"),
        (
            billing().session_timeout(Duration::ZERO),
            "session_timeout must be between",
        ),
        (billing().session_timeout(Duration::from_hours(1)), "30 minutes"),
        (subscribe().group("responders"), "choose another name"),
        (billing().max_in_flight(0), "max_in_flight must not be 0"),
        (billing().dead_letters("dead", 0), "max_attempts must not be 0"),
        (
            billing().dead_letters(STREAM, 3),
            "choose another dead-letter stream",
        ),
        (billing().dead_letters("missing", 3), "create it"),
        (billing().ordered(), "GroupKindMismatch"),
        (client.subscribe("missing").group("billing"), "UnknownStream"),
    ] {
        let text = refusal(builder).await;
        assert!(text.contains(words), "{text}");
    }
}
