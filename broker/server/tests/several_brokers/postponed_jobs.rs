//! Postponed and redriven jobs of a quorum shard, while its leader is killed.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant, SystemTime},
};

use felix_client::{Client, Member, Record};
use hyper::Method;
use serde_json::json;
use tokio::sync::watch;

use super::test_cluster::{TestCluster, until};
use crate::{
    groups::workers::{member_of, next_job, number_and_attempt, open},
    support::{STREAM, numbered, publish, within},
};

const SECOND: Duration = Duration::from_secs(1);
/// The broker reads its two clocks one after the other, and a busy machine may stop it in between.
const CLOCK_ERROR: Duration = Duration::from_millis(100);

/// When each job is due: in no order, and spread evenly. Jobs with higher numbers are due at once.
#[derive(Clone, Copy)]
struct Schedule {
    jobs: u64,
    first: SystemTime,
    spread: Duration,
}

impl Schedule {
    fn time_of(self, number: u64) -> Option<SystemTime> {
        let part = (number * 7919 % self.jobs) as f64 / self.jobs as f64;
        (number < self.jobs).then(|| self.first + self.spread.mul_f64(part))
    }

    /// The publisher names the time of the even jobs.
    async fn publish(self, client: &Client) {
        let publisher = within(client.publisher(STREAM).open()).await.unwrap();
        for number in 0..self.jobs {
            let record = Record::new(numbered(number, 100));
            let record = match self.time_of(number).filter(|_| number % 2 == 0) {
                Some(time) => record.deliver_at(time),
                None => record,
            };
            drop(within(publisher.send(record)).await.unwrap());
        }
        within(publisher.close()).await.unwrap();
    }

    /// Postpones each odd job once, and notes when each job is done.
    async fn work(self, member: Member, done: watch::Sender<BTreeMap<u64, SystemTime>>) {
        let mut postponed = BTreeSet::new();
        loop {
            let job = next_job(&member).await;
            let (number, attempt) = number_and_attempt(&job);
            assert_eq!(attempt, 1);
            match self.time_of(number) {
                Some(time) if number % 2 == 1 && postponed.insert(number) => job.postpone(time).unwrap(),
                Some(_) | None => {
                    done.send_modify(|done| assert_eq!(done.insert(number, SystemTime::now()), None));
                    job.ack();
                }
            }
        }
    }
}

/// With `LONG=1` there are 90,000 jobs, and none may be more than a second late while its shard has a leader.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn postponed_jobs_come_at_their_time_across_a_failover() {
    let is_long = std::env::var_os("LONG").is_some();
    let (jobs, lead, spread) = if is_long { (90_000, 30, 60) } else { (3000, 3, 6) };
    let mut cluster = TestCluster::new();
    // A fast machine postpones all 45,000 jobs before any is replicated, and until then each counts three times.
    cluster.flags.insert("memory-budget", "1GiB".to_owned());
    let mut cluster = cluster.with_three_brokers().await;
    let spec = json!({"class": "quorum", "shards": 1});
    cluster.put_stream(0, STREAM, spec).await;
    let leader = cluster.stable_leaders(STREAM).await[0];
    let near = (leader + 1) % 3;
    let client = cluster[near].client().await;
    let member = open(member_of(&client, "billing")).await;
    let schedule = Schedule {
        jobs,
        first: SystemTime::now() + lead * SECOND,
        spread: spread * SECOND,
    };
    let (sender, mut done) = watch::channel(BTreeMap::new());
    let worker = tokio::spawn(schedule.work(member, sender));
    schedule.publish(&client).await;
    let mut time_due_job = async |number| {
        let sent = Instant::now();
        publish(&client, number..number + 1, 8).await;
        let has_come = done.wait_for(|done| done.contains_key(&number));
        drop(within(has_come).await.unwrap());
        sent.elapsed()
    };
    time_due_job(jobs).await;
    let waited = time_due_job(jobs + 1).await;
    let groups = cluster.get(near, &format!("streams/{STREAM}/groups")).await;
    let postponed = &groups["groups"][0]["postponed"];
    println!("beside {postponed} postponed jobs, a due one takes {waited:?}");
    assert!(!is_long || (*postponed == jobs && waited < SECOND / 10));

    drop(done.wait_for(|done| done.len() as u64 > jobs / 4).await.unwrap());
    let killed_at = SystemTime::now();
    cluster.kill(leader).await;
    publish(&client, jobs + 2..jobs + 3, 8).await;
    let back_at = SystemTime::now();
    let all = done.wait_for(|done| done.len() as u64 == jobs + 3);
    let done = all.await.unwrap().clone();
    worker.abort();

    let mut latest = Duration::ZERO;
    for (number, at) in done {
        let Some(time) = schedule.time_of(number) else {
            continue;
        };
        assert!(at + CLOCK_ERROR >= time, "job {number} is early");
        let from = if at > killed_at { time.max(back_at) } else { time };
        latest = latest.max(at.duration_since(from).unwrap_or_default());
    }
    let outage = back_at.duration_since(killed_at).unwrap();
    println!("the failover takes {outage:?}; apart from that, the latest job is {latest:?} late");
    assert!(!is_long || latest < SECOND);
}

#[tokio::test]
async fn any_broker_redrives_into_one_group_and_a_failover_keeps_that() {
    const RECORDS: u64 = 2000;
    let mut cluster = TestCluster::new().with_three_brokers().await;
    let spec = json!({"class": "quorum", "shards": 1});
    cluster.put_stream(0, STREAM, spec).await;
    let leader = cluster.stable_leaders(STREAM).await[0];
    let near = (leader + 1) % 3;
    let client = cluster[near].client().await;
    let members = [
        open(member_of(&client, "billing")).await,
        open(member_of(&client, "mail")).await,
    ];
    publish(&client, 0..RECORDS, 8).await;
    let mut offsets = BTreeSet::new();
    for member in members {
        for _ in 0..RECORDS {
            let job = next_job(&member).await;
            offsets.insert(job.offset());
            job.ack();
        }
        within(member.close()).await.unwrap();
    }
    let incarnation = client.metadata(STREAM).await.unwrap().incarnation.to_string();
    let body = json!({ "shard": 0, "incarnation": incarnation, "offsets": offsets });
    let (api, path) = (
        cluster[near].api(),
        format!("/api/v1/streams/{STREAM}/groups/billing/redrive"),
    );
    let redrive = async || api.call(Method::POST, &path, Some(body.clone())).await;
    let (_, response) = until(redrive, |(status, _)| *status == 200).await;
    assert_eq!(response, json!({ "gone": [], "busy": [] }));

    cluster.kill(leader).await;
    publish(&client, RECORDS..RECORDS + 1, 8).await;
    for (group, first) in [("billing", 0), ("mail", RECORDS)] {
        let member = open(member_of(&client, group)).await;
        let mut jobs = BTreeSet::new();
        while !jobs.contains(&(RECORDS, 1)) || jobs.len() as u64 <= RECORDS - first {
            let job = next_job(&member).await;
            jobs.insert(number_and_attempt(&job));
            job.ack();
        }
        assert!(jobs.into_iter().eq((first..=RECORDS).map(|number| (number, 1))));
    }
}
