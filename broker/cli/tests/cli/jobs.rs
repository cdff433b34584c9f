//! `groups show` finds a job, and says what it waits for.

use std::time::{Duration, Instant};

use felix_client::{GroupEvent, Job, Member, Record, Start};
use serde_json::{Value, json};

use crate::support::{BOTH, Broker, in_time};

/// Long enough that nothing expires on a busy machine.
const LONG: Duration = Duration::from_secs(600);

async fn publish_keys(broker: &Broker, stream: &str, keys: &[&str]) {
    for key in keys {
        broker
            .felix(&format!("publish {stream} --key {key} job"))
            .ends(0)
            .await;
    }
}

async fn next_job(member: &Member) -> Job {
    match in_time(member.next()).await.unwrap().unwrap() {
        GroupEvent::Job(job) => job,
        GroupEvent::Gap(gap) => unreachable!("no record is lost, but: {gap}"),
    }
}

/// Waits until the listed jobs have these keys and states.
async fn until_shown(broker: &Broker, arguments: &str, expected: &[(&str, &str)]) -> Vec<Value> {
    in_time(async {
        loop {
            let jobs = broker
                .felix(&format!("groups show {arguments} --json"))
                .ends(0)
                .await
                .json();
            let shown = jobs.iter().map(|job| json!([job["key"], job["state"]]));
            if shown.eq(expected.iter().map(|job| json!(job))) {
                return jobs;
            }
        }
    })
    .await
}

#[tokio::test]
async fn each_unfinished_job_is_listed_with_its_state() {
    let broker = Broker::start().await;
    let client = in_time(broker.client().connect()).await.unwrap();
    for stream in ["orders", "payments"] {
        let joining = client.subscribe(stream).group("billing").session_timeout(LONG);
        let member = in_time(joining.open()).await.unwrap();
        publish_keys(&broker, stream, &["done", "failing", "slow"]).await;
        next_job(&member).await.ack();
        next_job(&member).await.nack_after(LONG);
        let _slow = next_job(&member).await;
        let later = format!("publish {stream} --key later --deliver-at 1h job");
        broker.felix(&later).ends(0).await;

        let all = [("failing", "retrying"), ("slow", "running"), ("later", "delayed")];
        let jobs = until_shown(&broker, &format!("{stream} billing"), &all).await;
        assert_eq!(Vec::from_iter(jobs.iter().map(|job| &job["attempts"])), [1, 1, 0]);
        assert!(jobs[0]["nextAttemptMs"].as_u64() > jobs[0]["publishedMs"].as_u64());
        let clients = broker.felix("clients --json").ends(0).await.json();
        assert!(
            clients
                .iter()
                .any(|client| client["address"] == jobs[1]["holder"]["address"])
        );
        for (flags, job) in [("--failed", all[0]), ("--running", all[1]), ("--key ate", all[2])] {
            until_shown(&broker, &format!("{stream} billing {flags}"), &[job]).await;
        }
        for run in BOTH {
            let first = run(&broker, &format!("groups show {stream} billing --limit 1"))
                .ends(0)
                .await;
            assert_eq!(first.noted(" more; raise --limit").rows(1), ["KEY", "failing"]);
        }
    }
}

#[tokio::test]
async fn a_part_of_a_key_finds_the_job_and_the_one_that_blocks_it() {
    let broker = Broker::start().await;
    let client = in_time(broker.client().connect()).await.unwrap();
    publish_keys(&broker, "payments", &["order-1", "order-2", "order-4711"]).await;
    let joining = client.subscribe("payments").group("ledger").ordered();
    let member = in_time(joining.session_timeout(LONG).open()).await.unwrap();
    next_job(&member).await.nack_after(LONG);
    let expected = [("order-1", "retrying"), ("order-4711", "behind")];
    let jobs = until_shown(&broker, "payments ledger --key 4711", &expected).await;
    assert_eq!(jobs[1]["behindOffset"], jobs[0]["offset"]);
    let whole = broker.felix("groups show payments ledger --key 4711 --exact");
    whole.ends(0).await.noted("no unfinished job matches");
}

#[tokio::test]
async fn a_group_without_members_says_so_and_its_delayed_jobs_are_no_lag() {
    let broker = Broker::start().await;
    let client = in_time(broker.client().connect()).await.unwrap();
    for stream in ["orders", "payments"] {
        let member = in_time(client.subscribe(stream).group("billing").open())
            .await
            .unwrap();
        in_time(member.close()).await.unwrap();
        broker
            .felix(&format!("publish {stream} --deliver-at 1h a b c"))
            .ends(0)
            .await;
        broker.felix(&format!("publish {stream} now")).ends(0).await;
        in_time(async {
            loop {
                let groups = broker
                    .felix(&format!("groups {stream} --json"))
                    .ends(0)
                    .await
                    .json();
                if groups[0]["lag"] == 1 && groups[0]["postponed"] == 3 {
                    return;
                }
            }
        })
        .await;
        let listed = broker.felix(&format!("groups {stream}")).ends(0).await;
        listed.noted("has stopped in shard 0: it has no members");
    }
}

#[tokio::test]
async fn a_wrong_search_names_the_remedy() {
    let broker = Broker::start().await;
    for (arguments, code, words) in [
        ("nowhere billing", 1, "there is no stream nowhere"),
        ("orders billing", 1, "orders has no group billing"),
        ("orders kafka:billing", 1, "only committed offsets"),
        ("orders billing --shard 7", 1, "must be below 1"),
        ("orders billing --from 7", 2, "--shard"),
        ("orders billing --limit 0", 2, "1000"),
    ] {
        let shown = broker.felix(&format!("groups show {arguments}"));
        shown.ends(code).await.noted(words);
    }
}

/// It prints the times.
#[tokio::test]
async fn slow_test_a_million_waiting_jobs_in_a_hundred_shards_are_shown_within_a_second() {
    let broker = Broker::start().await;
    broker
        .stream("big", json!({"class": "durable", "shards": 100}))
        .await;
    let client = in_time(broker.client().connect()).await.unwrap();
    let joining = client.subscribe("big").group("billing").start(Start::Earliest);
    let member = in_time(joining.open()).await.unwrap();
    in_time(member.close()).await.unwrap();
    let publisher = in_time(client.publisher("big").open()).await.unwrap();
    for number in 0..1_000_000 {
        let key = format!("order-{number}");
        let record = Record::new(&[0_u8; 100][..]).key(key.as_bytes());
        // The flush waits for all acks.
        let _ack = publisher.send(record).await.unwrap();
    }
    in_time(publisher.flush()).await.unwrap();
    let timed = async |flags: &str| {
        let began = Instant::now();
        let shown = broker
            .felix(&format!("groups show big billing {flags}"))
            .ends(0)
            .await;
        println!(
            "groups show {flags}: {:?}, {} rows",
            began.elapsed(),
            shown.rows(1).len() - 1
        );
        (began.elapsed(), shown.rows(1))
    };
    let (took, rows) = timed("--limit 20").await;
    assert_eq!(rows.len(), 21);
    assert!(took < Duration::from_secs(1), "{took:?}");
    assert_eq!(
        timed("--key order-999999 --exact").await.1,
        ["KEY", "order-999999"]
    );
    timed("--key 999999").await;
}
