//! `groups redrive` and `publish --deliver-at`.

use std::{collections::BTreeSet, time::Duration};

use felix_client::{Client, Delivery, GroupEvent, Job, Member, Record, Start};
use serde_json::{Value, json};

use crate::{
    support::{BOTH, Broker, in_time},
    tokens::{authenticate, token},
};

const REDRIVE: &str = "groups redrive payments billing --dead-letters dead";

async fn start() -> (Broker, Client) {
    let broker = Broker::start().await;
    broker
        .stream("dead", json!({ "class": "durable", "shards": 2 }))
        .await;
    let client = in_time(broker.client().connect()).await.unwrap();
    (broker, client)
}

async fn join(client: &Client, stream: &str, group: &str) -> Member {
    let builder = client.subscribe(stream).start(Start::Earliest).group(group);
    let builder = builder.session_timeout(Duration::from_secs(180));
    in_time(builder.dead_letters("dead", 1).open()).await.unwrap()
}

#[allow(clippy::panic, reason = "a gap fails the test")]
async fn next_job(member: &Member) -> Job {
    match in_time(member.next()).await.unwrap().unwrap() {
        GroupEvent::Job(job) => job,
        GroupEvent::Gap(gap) => panic!("{gap}"),
    }
}

/// Rejects this many jobs, and waits until their letters and acks are stored.
async fn reject(member: Member, jobs: usize) {
    for _ in 0..jobs {
        next_job(&member).await.reject("no such account").unwrap();
    }
    in_time(member.close()).await.unwrap();
}

/// What a dry run of this command says that it will print.
async fn dry_run(broker: &Broker, line: &str, code: i32) -> Value {
    let ended = broker.felix(&format!("{line} --dry-run")).ends(code).await;
    let mut json = ended.json().remove(0);
    assert_eq!(json.as_object_mut().unwrap().remove("dryRun"), Some(json!(true)));
    json
}

/// The ordered group has rejected the values 1 to 3, has acknowledged 4, and has yet to get 5. The letter of 2 is discarded.
async fn with_ordered_letters() -> Broker {
    let broker = Broker::start().await;
    broker.stream("dead", json!({ "class": "durable" })).await;
    broker.felix("publish payments -K = a=1 b=2 a=3").ends(0).await;
    let client = in_time(broker.client().connect()).await.unwrap();
    let builder = client
        .subscribe("payments")
        .start(Start::Earliest)
        .group("billing");
    let builder = builder.ordered().session_timeout(Duration::from_secs(180));
    reject(in_time(builder.dead_letters("dead", 1).open()).await.unwrap(), 3).await;
    broker.felix("publish payments -K = a=4 a=5").ends(0).await;
    assert_eq!(ordered_jobs(&broker, 1).await, "4\n");
    broker
        .felix(&format!("{REDRIVE} --key b --discard"))
        .ends(0)
        .await;
    broker
}

async fn ordered_jobs(broker: &Broker, count: usize) -> String {
    let line = format!("tail payments -g billing --ordered -c {count}");
    broker.felix(&line).ends(0).await.text
}

#[tokio::test]
async fn an_ordered_group_gets_its_letters_before_the_records_that_wait() {
    let broker = with_ordered_letters().await;
    broker.felix(REDRIVE).ends(0).await;
    assert_eq!(ordered_jobs(&broker, 3).await, "1\n3\n5\n");
}

#[tokio::test]
async fn letters_go_back_once_and_only_to_their_group() {
    let (broker, client) = start().await;
    broker.felix("publish payments a b").ends(0).await;
    broker.felix("publish orders x").ends(0).await;
    for (stream, group, jobs) in [
        ("payments", "billing", 2),
        ("payments", "mail", 2),
        ("orders", "billing", 1),
    ] {
        reject(join(&client, stream, group).await, jobs).await;
    }
    for run in BOTH {
        for redriven in [2, 0] {
            let json = run(&broker, &format!("{REDRIVE} --json")).ends(0).await.json();
            assert_eq!(json[0]["redriven"], redriven);
        }
        let groups = broker.felix("groups payments --json").ends(0).await.json();
        assert_eq!(
            [0, 1].map(|at| groups[at]["unacknowledged"].as_u64()),
            [Some(2), Some(0)]
        );
        // They fail again, which makes new letters.
        reject(join(&client, "payments", "billing").await, 2).await;
    }
    let line = "groups redrive orders billing --dead-letters dead";
    let text = broker.felix(line).ends(0).await.text;
    assert_eq!(text, "records handed back to the group billing of orders: 1\n");
    let job = next_job(&join(&client, "orders", "billing").await).await;
    assert_eq!((&job.record().value[..], job.attempt()), (&b"x"[..], 1));
}

#[tokio::test]
async fn a_redrive_that_is_killed_and_repeated_loses_no_letter() {
    const RECORDS: usize = 7000;
    let (broker, client) = start().await;
    let publisher = in_time(client.publisher("payments").open()).await.unwrap();
    for number in 0..RECORDS {
        drop(in_time(publisher.send(Record::new(number.to_string()))).await);
    }
    in_time(publisher.close()).await.unwrap();
    reject(join(&client, "payments", "billing").await, RECORDS).await;

    let member = join(&client, "payments", "billing").await;
    let mut back = BTreeSet::new();
    let mut take_until = async |records: usize| {
        while back.len() < records {
            let job = next_job(&member).await;
            back.insert(job.record().value.to_vec());
            job.ack();
        }
    };
    // A record reaches the member before its redrive is synced. So each command is killed while it waits for the broker, or soon after.
    for records in [1, 2001, 4001] {
        let mut killed = broker.felix(REDRIVE);
        take_until(records).await;
        killed.0.kill().await.unwrap();
    }
    tokio::join!(broker.felix(REDRIVE).ends(0), take_until(RECORDS));
}

#[tokio::test]
async fn a_letter_whose_record_is_gone_is_reported_until_it_is_published_again() {
    let (broker, client) = start().await;
    broker.felix("publish payments a").ends(0).await;
    reject(join(&client, "payments", "billing").await, 1).await;
    broker.0.delete_stream("payments").await.unwrap();
    broker.stream("payments", json!({ "class": "durable" })).await;
    broker.felix("publish payments b c d").ends(0).await;
    broker
        .felix("tail payments -g billing -o earliest -c 3")
        .ends(0)
        .await;
    let older = r#"felix.dead-letter={"stream":"payments","group":"billing","shard":0,"offset":1}"#;
    broker
        .felix(&format!("publish dead old -H {older}"))
        .ends(0)
        .await;

    broker.felix("publish payments e").ends(0).await;
    reject(join(&client, "payments", "billing").await, 1).await;

    for redriven in [1, 0] {
        let planned = dry_run(&broker, &format!("{REDRIVE} --json"), 1).await;
        let ended = broker.felix(&format!("{REDRIVE} --json")).ends(1).await;
        assert_eq!(ended.json()[0], planned);
        let json = ended
            .noted("payments no longer has its record")
            .noted("0.3.0")
            .json();
        assert_eq!([&json[0]["redriven"], &json[0]["left"]], [redriven, 2]);
    }
    for republished in [2, 0] {
        let json = broker
            .felix(&format!("{REDRIVE} --republish --json"))
            .ends(0)
            .await
            .json();
        assert_eq!([&json[0]["redriven"], &json[0]["republished"]], [0, republished]);
    }
    let jobs = broker.felix("tail payments -g billing -c 3").ends(0).await.text;
    assert_eq!(BTreeSet::from_iter(jobs.lines()), ["a", "e", "old"].into());
}

#[tokio::test]
async fn letters_that_are_not_chosen_wait_and_chosen_ones_go_back_once() {
    for run in BOTH {
        let broker = Broker::start().await;
        broker.stream("dead", json!({ "class": "durable" })).await;
        let client = in_time(broker.client().connect()).await.unwrap();
        broker
            .felix("publish payments -K = a=1 b=2 c=3 d=4 e=5")
            .ends(0)
            .await;
        reject(join(&client, "payments", "billing").await, 5).await;
        for (flags, expected) in [
            ("--key c --reason timeout", [0, 5]),
            ("--key c --reason account", [1, 4]),
            ("--key c", [0, 4]),
            ("--key e --discard", [0, 3]),
            ("--until 1h", [0, 3]),
            ("--offset 900,1000-2000", [0, 3]),
            ("--since 1h --offset 0-900", [3, 0]),
            ("--shard 0", [0, 0]),
        ] {
            let line = format!("{REDRIVE} --json {flags}");
            let planned = dry_run(&broker, &line, 0).await;
            let json = run(&broker, &line).ends(0).await.json();
            assert_eq!(json[0], planned, "{flags}");
            assert_eq!([&json[0]["redriven"], &json[0]["notChosen"]], expected, "{flags}");
        }
        assert_eq!(broker.felix("table dead.redriven").ends(0).await.text, "");
    }
}

#[tokio::test]
async fn a_compacted_stream_hands_back_what_it_has_kept_and_names_the_rest() {
    let (broker, client) = start().await;
    broker
        .stream("prices", json!({ "class": "durable", "compaction": {} }))
        .await;
    broker.felix("publish prices -K = beer=4 wine=7").ends(0).await;
    reject(join(&client, "prices", "board").await, 2).await;
    let publisher = in_time(client.publisher("prices").open()).await.unwrap();
    // Two of these make a round due, which removes the first price of beer.
    let late_joiner = || client.subscribe("prices").start(Start::Earliest).open();
    for _ in 0..2 {
        let receipt = in_time(publisher.send(Record::new(vec![5; 600_000]).key("beer"))).await;
        in_time(receipt.unwrap()).await.unwrap();
    }
    in_time(async {
        while !matches!(late_joiner().await.unwrap().next().await, Ok(Some(Delivery::Record(first))) if first.offset > 0) {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    })
    .await;

    let ended = broker
        .felix("groups redrive prices board --dead-letters dead --json")
        .ends(1)
        .await;
    let json = ended.noted("prices no longer has its record").json();
    assert_eq!((&json[0]["redriven"], &json[0]["left"]), (&json!(1), &json!(1)));
    let job = next_job(&join(&client, "prices", "board").await).await;
    assert_eq!(&job.record().value[..], b"7");
    let line = "groups redrive prices board --dead-letters dead --republish";
    broker
        .felix(line)
        .ends(1)
        .await
        .noted("would replace a later value");
    let _member = join(&client, "payments", "billing").await;
    let line = "groups redrive payments billing --dead-letters prices";
    broker.felix(line).ends(1).await.noted("that is not compacted");
}

#[tokio::test]
async fn a_redrive_needs_the_right_to_read_the_letters() {
    let (broker, client) = start().await;
    broker.felix("publish payments a").ends(0).await;
    reject(join(&client, "payments", "billing").await, 1).await;
    let line = format!("{REDRIVE} --token {}", token("checkout", "felix"));
    authenticate(&broker, "token").await;
    broker.felix(&line).ends(1).await.noted("Forbidden");
    authenticate(&broker, "audit").await;
    assert!(broker.felix(&line).ends(0).await.text.ends_with(": 1\n"));
}

#[tokio::test]
async fn mistakes_name_the_remedy() {
    let (broker, client) = start().await;
    let _shared = join(&client, "payments", "billing").await;
    let ordered = client.subscribe("payments").group("ledger").ordered();
    let _ordered = in_time(ordered.open()).await.unwrap();
    broker.stream("other", json!({ "class": "durable" })).await;
    broker.felix("publish other a").ends(0).await;
    for (line, code, words) in [
        (
            "payments billing --dead-letters payments",
            2,
            "stream of the jobs",
        ),
        ("payments billing --dead-letters other", 1, "no record of other"),
        ("payments billing --dead-letters dead", 0, "has no dead letter"),
        (
            "payments billing --dead-letters dead --offset 1",
            2,
            "give the shard",
        ),
        ("payments billing", 2, "--dead-letters"),
        ("payments nobody --dead-letters dead", 1, "has no group nobody"),
        ("payments ledger --dead-letters dead", 0, "has no dead letter"),
        ("payments billing --dead-letters orders", 1, "use a durable"),
        ("payments billing --dead-letters nowhere", 1, "nowhere"),
    ] {
        let line = format!("groups redrive {line}");
        broker.felix(&line).ends(code).await.noted(words);
    }
    for stream in ["payments", "other", "dead"] {
        let line = format!("subscriptions {stream}");
        let left_behind = broker.felix(&line).ends(0).await.text;
        assert!(!left_behind.contains("redrive."), "{left_behind}");
    }
    let line = "publish orders a --deliver-at tomorrow";
    broker.felix(line).ends(2).await.noted("write a delay");
}

#[tokio::test]
async fn a_record_for_later_is_passed_and_shown() {
    let broker = Broker::start().await;
    for run in BOTH {
        run(&broker, "publish orders later --deliver-at 1h").ends(0).await;
    }
    broker
        .felix("publish orders now --deliver-at 2001-01-01T00:00Z")
        .ends(0)
        .await;
    let tail = broker.felix("tail orders -g billing -o earliest -c 1");
    assert_eq!(tail.ends(0).await.text, "now\n");
    let rows = broker.felix("groups orders").ends(0).await.rows(usize::MAX);
    assert!(rows[0].ends_with("DELAYED"), "{rows:?}");
    assert_eq!(rows[1], "billing shared 0 0 0 0 2");
}

#[tokio::test]
async fn a_due_time_is_shown_replaced_and_kept_within_the_retention() {
    let broker = Broker::start().await;
    let publish = broker.felix("publish orders --from-json");
    let line = r#"{"value":"a","deliverAt":"2001-01-01T00:00Z"}"#;
    publish.fed(line).await.ends(0).await;
    let shown = broker.felix("tail orders -e -v").ends(0).await.text;
    assert!(shown.contains("  due 2001-01-01T00:00:00.000Z  "), "{shown}");

    let copied = broker.felix("tail orders -e --json").ends(0).await.text;
    let publish = broker.felix("publish payments --from-json --deliver-at 2002-02-02T00:00Z");
    publish.fed(&copied).await.ends(0).await;
    let copy = &broker.felix("tail payments -e --json").ends(0).await.json()[0];
    assert_eq!(copy["deliverAt"], "2002-02-02T00:00:00Z");
    assert_eq!(copy["headers"].as_array().unwrap().len(), 1);

    let edited = copied.replace("2001-01-01", "2003-01-01");
    let publish = broker.felix("publish payments --from-json").fed(edited).await;
    publish.ends(1).await.noted("deliverAt differs");
    let refused = broker.felix("publish payments a --deliver-at 8d").ends(1).await;
    refused.noted("--deliver-at").noted("retention of 7d");
}
