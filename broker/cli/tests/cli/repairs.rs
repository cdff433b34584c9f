//! `groups retry`, `dead-letter` and `skip` free a key that one job holds up.

use std::time::Duration;

use felix_client::{DEAD_LETTER_HEADER, Delivery, GroupEvent, Job, Member, Record, Start};

use crate::support::{BOTH, Broker, in_time};

const HOUR: Duration = Duration::from_hours(1);

async fn next_job(member: &Member) -> Job {
    let Some(GroupEvent::Job(job)) = in_time(member.next()).await.unwrap() else {
        unreachable!("the member is open, and its stream loses nothing")
    };
    job
}

#[tokio::test]
async fn a_stuck_key_goes_on_after_each_repair() {
    for run in BOTH {
        let broker = Broker::start().await;
        for stream in ["jobs", "dead"] {
            broker
                .felix(&format!("streams create {stream} --class durable"))
                .ends(0)
                .await;
        }
        let client = in_time(broker.client().connect()).await.unwrap();
        let builder = client.subscribe("jobs").group("payers").ordered().keys_at_once(4);
        let builder = builder
            .session_timeout(Duration::from_secs(180))
            .dead_letters("dead", 100);
        let member = in_time(builder.open()).await.unwrap();
        let publisher = in_time(client.publisher("jobs").open()).await.unwrap();
        for value in ["first", "second", "third"] {
            let ack = publisher.send(Record::new(value).key("4711")).await;
            in_time(ack.unwrap()).await.unwrap();
        }
        let job = next_job(&member).await;
        let first = format!("jobs payers --offset {}", job.offset());
        run(&broker, &format!("groups retry {first}"))
            .ends(1)
            .await
            .noted("is working on the job");
        job.nack_after(HOUR);
        // Until the nack has arrived, the job is in progress.
        in_time(async {
            while broker.felix("groups jobs --json").ends(0).await.json()[0]["highestAttempt"] != 2 {}
        })
        .await;
        run(&broker, &format!("groups retry {first}")).ends(0).await;
        let hanging = next_job(&member).await;
        assert_eq!(
            (&hanging.record().value[..], hanging.attempt()),
            (&b"first"[..], 2)
        );

        run(&broker, &format!("groups dead-letter {first} --reason refunded"))
            .ends(0)
            .await;
        let mut letters = in_time(client.subscribe("dead").start(Start::Earliest).open())
            .await
            .unwrap();
        let Some(Delivery::Record(letter)) = in_time(letters.next()).await.unwrap() else {
            panic!("no letter")
        };
        let origin: serde_json::Value =
            serde_json::from_slice(letter.headers.get(DEAD_LETTER_HEADER).unwrap()).unwrap();
        assert_eq!(
            (&letter.value[..], origin["reason"].as_str()),
            (&b"first"[..], Some("refunded"))
        );
        run(&broker, &format!("groups skip {first} --yes"))
            .ends(1)
            .await
            .noted("it is done");

        let job = next_job(&member).await;
        let second = format!("groups skip jobs payers --offset {}", job.offset());
        run(&broker, &second).ends(2).await.noted("add --yes");
        run(&broker, &format!("{second} --yes")).ends(0).await;
        assert_eq!(next_job(&member).await.record().value, "third");
    }
}

#[tokio::test]
async fn a_repair_that_cannot_be_made_names_the_remedy() {
    let broker = Broker::start().await;
    broker
        .felix("streams create jobs --class memory --shards 2")
        .ends(0)
        .await;
    broker.felix("publish jobs a").ends(0).await;
    let client = in_time(broker.client().connect()).await.unwrap();
    let member = in_time(client.subscribe("jobs").group("payers").open())
        .await
        .unwrap();
    let job = next_job(&member).await;
    let chosen = format!("--shard {} --offset {}", job.shard(), job.offset());
    for (line, words) in [
        (
            format!("groups dead-letter jobs payers {chosen}"),
            "has no dead-letter stream",
        ),
        (
            format!("groups retry jobs others {chosen}"),
            "has no group others",
        ),
        (
            "groups retry jobs payers --offset 0".to_owned(),
            "the job's shard",
        ),
        (
            "groups retry jobs payers --shard 2 --offset 0".to_owned(),
            "below 2",
        ),
        (
            "groups retry jobs payers --shard 0 --offset 99".to_owned(),
            "no member has got it yet",
        ),
    ] {
        broker.felix(&line).ends(1).await.noted(words);
    }
}
