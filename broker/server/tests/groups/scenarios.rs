//! What a group does with single records. Each scenario has a group of its own, and runs on streams of every class.

use std::{
    pin::pin,
    time::{Duration, Instant, SystemTime},
};

use felix_client::{Client, Member, Record, Start};
use futures::FutureExt;

use super::workers::{member_of, next_job, number_and_attempt, open};
use crate::support::{STREAM, TIMEOUT, numbered, publish, within};

/// A single record of this size is compressed if its stream says so.
const RECORD_BYTES: usize = 2000;

pub(crate) async fn all(client: &Client) {
    failed_records_are_redelivered(client).await;
    postponed_records_come_later_without_a_failure(client).await;
    jobs_time_out_unless_extended(client).await;
    a_closing_member_finishes_its_jobs_and_returns_the_rest(client).await;
    a_failing_record_holds_up_its_ordered_shard(client).await;
}

/// Expects a new record as the next job. Any other record that the group still has would come first.
async fn assert_nothing_is_left(client: &Client, member: &Member) {
    publish(client, 999..1000, RECORD_BYTES).await;
    let job = next_job(member).await;
    assert_eq!(number_and_attempt(&job), (999, 1));
    job.ack();
    within(member.close()).await.unwrap();
}

async fn failed_records_are_redelivered(client: &Client) {
    let member = open(member_of(client, "failing")).await;
    publish(client, 0..1, RECORD_BYTES).await;
    let expect = async |attempt| {
        let job = next_job(&member).await;
        assert_eq!(number_and_attempt(&job), (0, attempt));
        job
    };
    expect(1).await.release();
    let job = expect(1).await;
    let dropped_at = Instant::now();
    drop(job);
    let job = expect(2).await;
    assert!(dropped_at.elapsed() >= Duration::from_millis(900), "no backoff");
    job.nack_after(Duration::ZERO);
    let job = expect(3).await;
    let nacked_at = Instant::now();
    job.nack_after(Duration::from_millis(200));
    let job = expect(4).await;
    assert!(nacked_at.elapsed() >= Duration::from_millis(190), "no delay");
    // A record that waits for its retry holds up no other.
    job.nack_after(2 * TIMEOUT);
    assert_nothing_is_left(client, &member).await;
}

async fn postponed_records_come_later_without_a_failure(client: &Client) {
    let member = open(member_of(client, "later")).await;
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    let soon = || SystemTime::now() + Duration::from_millis(300);
    let expect = async |time| {
        let job = next_job(&member).await;
        assert_eq!(number_and_attempt(&job), (0, 1));
        assert!(SystemTime::now() + Duration::from_millis(100) >= time, "no delay");
        job
    };
    let time = soon();
    let record = Record::new(numbered(0, RECORD_BYTES)).deliver_at(time);
    within(publisher.send(record).await.unwrap()).await.unwrap();
    let job = expect(time).await;
    let time = soon();
    job.postpone(time).unwrap();
    expect(time).await.postpone(time + 2 * TIMEOUT).unwrap();
    assert_nothing_is_left(client, &member).await;
}

async fn jobs_time_out_unless_extended(client: &Client) {
    // The extension has to reach the broker within this time, also on a busy machine.
    let hasty = member_of(client, "hanging").ack_timeout(Duration::from_secs(2));
    let hasty = open(hasty).await;
    let other = open(member_of(client, "hanging")).await;
    publish(client, 0..2, RECORD_BYTES).await;
    let extended = next_job(&hasty).await;
    extended.extend(TIMEOUT);
    let late = next_job(&hasty).await;
    let again = next_job(&other).await;
    assert_eq!(number_and_attempt(&again), (number_and_attempt(&late).0, 2));
    late.ack();
    extended.ack();
    within(hasty.close()).await.unwrap();
    // The late ack has counted, so the release brings nothing back.
    again.release();
    assert_nothing_is_left(client, &other).await;
}

async fn a_closing_member_finishes_its_jobs_and_returns_the_rest(client: &Client) {
    let leaving = open(member_of(client, "closing")).await;
    publish(client, 0..100, RECORD_BYTES).await;
    let mut numbers = Vec::new();
    for _ in 0..30 {
        let job = next_job(&leaving).await;
        numbers.push(number_and_attempt(&job));
        job.ack();
    }
    let last = next_job(&leaving).await;
    numbers.push(number_and_attempt(&last));
    let mut closed = pin!(leaving.close());
    assert!(closed.as_mut().now_or_never().is_none());
    assert!(within(leaving.next()).await.unwrap().is_none());

    let staying = open(member_of(client, "closing").start(Start::Earliest)).await;
    while numbers.len() < 100 {
        let job = next_job(&staying).await;
        numbers.push(number_and_attempt(&job));
        job.ack();
    }
    numbers.sort_unstable();
    assert!(numbers.into_iter().eq((0..100).map(|number| (number, 1))));
    assert!(closed.as_mut().now_or_never().is_none(), "a job is in progress");
    last.ack();
    within(closed).await.unwrap();
    assert_nothing_is_left(client, &staying).await;
}

async fn a_failing_record_holds_up_its_ordered_shard(client: &Client) {
    let member = open(member_of(client, "in-order").ordered()).await;
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    for number in 0..40 {
        let record = Record::new(numbered(number, RECORD_BYTES)).key("one");
        drop(within(publisher.send(record)).await.unwrap());
    }
    within(publisher.close()).await.unwrap();
    for number in 0..40 {
        let mut job = next_job(&member).await;
        assert_eq!(number_and_attempt(&job), (number, 1));
        if number % 15 == 10 {
            job.nack_after(Duration::from_millis(50));
            job = next_job(&member).await;
            assert_eq!(number_and_attempt(&job), (number, 2));
        }
        job.ack();
    }
    assert_nothing_is_left(client, &member).await;
}
