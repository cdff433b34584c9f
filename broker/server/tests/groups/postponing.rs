//! Postponed jobs with one broker: what refuses them, what they wait for, and their memory.

use std::time::{Duration, SystemTime};

use felix_broker::{StreamClass, settings::Bytes};
use felix_client::{DELIVER_AT_HEADER, ErrorCode, Job, Record};
use hyper::Method;
use serde_json::json;

use super::{
    start,
    workers::{member_of, next_job, number_and_attempt, open},
};
use crate::support::{
    STREAM, broker_of, client_of, next_number, numbered, process, publish, until_metric, within,
};

const DAY: Duration = Duration::from_hours(24);

#[tokio::test]
async fn a_refusal_names_its_remedy_and_gives_the_job_back() {
    let (_broker, client) = start(StreamClass::Memory, 1).await;
    let shared = open(member_of(&client, "shared")).await;
    let ordered = open(member_of(&client, "ordered").ordered()).await;
    publish(&client, 0..1, 8).await;
    for (member, delay, words) in [
        (&shared, 50 * DAY, "49 days"),
        (&ordered, DAY, "use a shared group"),
    ] {
        let job = next_job(member).await;
        let error = job.postpone(SystemTime::now() + delay).unwrap_err();
        assert!(error.to_string().contains(words), "{error}");
        let error = error.into_job().reject("hopeless").unwrap_err();
        assert!(
            error.to_string().contains("open the member with dead_letters"),
            "{error}"
        );
        error.into_job().release();
        assert_eq!(number_and_attempt(&next_job(member).await), (0, 1));
    }
}

#[tokio::test]
async fn only_a_group_waits_for_the_time_of_a_record_and_an_ordered_one_may_ignore_it() {
    let (broker, client) = start(StreamClass::Memory, 1).await;
    let shared = open(member_of(&client, "shared")).await;
    let ordered = open(member_of(&client, "ordered").ordered().ignore_deliver_at()).await;
    let mut subscription = within(client.subscribe(STREAM).open()).await.unwrap();
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    let record = |number| Record::new(numbered(number, 8));
    for record in [
        record(0).deliver_at(SystemTime::now() + 1000 * DAY),
        record(1).header(DELIVER_AT_HEADER, u64::MAX.to_string()),
        record(2).header(DELIVER_AT_HEADER, "5"),
        record(3).deliver_at(SystemTime::UNIX_EPOCH - DAY),
    ] {
        within(publisher.send(record).await.unwrap()).await.unwrap();
    }
    for misread in ["soon", "1800000000"] {
        let refused = within(publisher.send(record(4).header(DELIVER_AT_HEADER, misread))).await;
        assert!(refused.unwrap_err().to_string().contains("give the milliseconds"));
    }
    assert_eq!(next_number(&mut subscription).await, 0);
    assert_eq!(number_and_attempt(&next_job(&ordered).await), (0, 1));
    for number in [2, 3] {
        let job = next_job(&shared).await;
        assert_eq!(number_and_attempt(&job), (number, 1));
        job.ack();
    }
    let series = format!(r#"felix_group_postponed_records{{stream="{STREAM}",group="shared"}}"#);
    until_metric(&broker, &series, |records| records == 2).await;
}

#[tokio::test]
async fn a_postponement_that_does_not_fit_is_refused_and_holds_up_no_job() {
    const RECORDS: u64 = 20_000;
    let broker = broker_of(
        |settings| settings.memory_budget = Some(Bytes(32 << 20)),
        |spec| (spec.class, spec.shards) = (StreamClass::Durable, 1),
    )
    .await;
    let client = client_of(&broker).await;
    let lazy = open(member_of(&client, "lazy")).await;
    let eager = open(member_of(&client, "eager")).await;
    publish(&client, 0..RECORDS, 8).await;
    let mut postponed = 0;
    let error = loop {
        match next_job(&lazy).await.postpone(SystemTime::now() + DAY) {
            Ok(()) => postponed += 1,
            Err(error) => break error,
        }
    };
    assert_eq!(error.code(), Some(ErrorCode::Overloaded));
    assert!(error.to_string().contains("with deliver_at"), "{error}");
    // The group still gets new records.
    error.into_job().ack();
    for _ in postponed + 1..RECORDS {
        next_job(&lazy).await.ack();
    }

    // While control state is short, a group could hold only 256.
    let mut held = Vec::new();
    for _ in 0..RECORDS {
        held.push(next_job(&eager).await);
        if held.len() == 500 {
            held.drain(..).for_each(Job::ack);
        }
    }
    within(lazy.close()).await.unwrap();
    let series = format!(r#"felix_group_postponed_records{{stream="{STREAM}",group="lazy"}}"#);
    until_metric(&broker, &series, |records| records == postponed).await;
}

#[tokio::test]
async fn a_job_for_now_passes_more_scheduled_jobs_than_fit_into_memory() {
    const RECORDS: u64 = 20_000;
    let broker = broker_of(
        |settings| settings.memory_budget = Some(Bytes(32 << 20)),
        |spec| (spec.class, spec.shards) = (StreamClass::Durable, 1),
    )
    .await;
    let client = client_of(&broker).await;
    let member = open(member_of(&client, "billing")).await;
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    for number in 0..RECORDS {
        let delay = if number == 7777 {
            Duration::from_secs(2)
        } else {
            DAY
        };
        let record = Record::new(numbered(number, 8)).deliver_at(SystemTime::now() + delay);
        drop(within(publisher.send(record)).await.unwrap());
    }
    within(publisher.close()).await.unwrap();
    publish(&client, RECORDS..RECORDS + 1, 8).await;
    let jobs = [next_job(&member).await, next_job(&member).await];
    let mut numbers = jobs.each_ref().map(number_and_attempt);
    numbers.sort_unstable();
    assert_eq!(numbers, [(7777, 1), (RECORDS, 1)]);
    let series = format!(r#"felix_group_postponed_records{{stream="{STREAM}",group="billing"}}"#);
    until_metric(&broker, &series, |records| records == RECORDS - 1).await;
}

#[tokio::test]
async fn postponing_survives_a_crash() {
    let dir = tempfile::tempdir().unwrap();
    let broker = process::start_with(dir.path(), process::own_addresses(), &[]).await;
    let (api, path) = (broker.api(), format!("/api/v1/streams/{STREAM}"));
    let body = json!({ "owner": "test", "spec": { "class": "durable", "shards": 1 } });
    assert_eq!(api.call(Method::PUT, &path, Some(body)).await.0, 201);
    let client = broker.client().await;
    let member = open(member_of(&client, "billing")).await;
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    for number in [0, 1] {
        let time = SystemTime::now() + if number == 0 { DAY } else { Duration::ZERO };
        let record = Record::new(numbered(number, 8)).deliver_at(time);
        within(publisher.send(record).await.unwrap()).await.unwrap();
    }
    let job = next_job(&member).await;
    assert_eq!(number_and_attempt(&job), (1, 1));
    job.postpone(SystemTime::now() + DAY).unwrap();
    let addresses = broker.addresses();
    within(member.close()).await.unwrap();
    broker.kill().await;
    let broker = process::start_at(dir.path(), addresses).await;
    let member = open(member_of(&client, "billing")).await;
    publish(&client, 2..3, 8).await;
    assert_eq!(number_and_attempt(&next_job(&member).await), (2, 1));
    let (_, list) = broker
        .api()
        .call(Method::GET, &format!("{path}/groups"), None)
        .await;
    assert_eq!(list["groups"][0]["postponed"], 2, "{list}");
}

#[tokio::test]
async fn a_responder_gets_no_record_before_its_time() {
    let (_broker, client) = start(StreamClass::Memory, 1).await;
    let responder = open(client.responder(STREAM)).await;
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    let soon = SystemTime::now() + Duration::from_millis(200);
    for (number, time) in [(0, soon + DAY), (1, soon)] {
        let record = Record::new(numbered(number, 8)).deliver_at(time);
        within(publisher.send(record).await.unwrap()).await.unwrap();
    }
    assert_eq!(number_and_attempt(&next_job(&responder).await), (1, 1));
    assert!(SystemTime::now() >= soon);
    within(responder.close()).await.unwrap();
}
