//! Consumer groups, scheduled jobs, dead letters and requests.

use std::time::{Duration, SystemTime};

use felix_client::{DEAD_LETTER_HEADER, Delivery, Record, Start};
use serde_json::{Value, json};

use super::support::{first_record, next_job, next_record, publish, start, within};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_filter_and_a_group_get_their_records() {
    let (broker, client) = start(json!({"class": "memory"})).await;
    let mut room = within(client.subscribe("orders").prefix("room.7.").open())
        .await
        .unwrap();
    let member = within(
        client
            .subscribe("orders")
            .start(Start::Earliest)
            .group("billing")
            .open(),
    )
    .await
    .unwrap();
    let publisher = within(client.publisher("orders").open()).await.unwrap();
    for (key, value) in [("room.8.bob", "wine"), ("room.7.ann", "beer")] {
        let ack = within(publisher.send(Record::new(value).key(key))).await.unwrap();
        within(ack).await.unwrap();
        let job = next_job(&member).await;
        assert!(job.record().value == value && job.attempt() == 1);
        job.ack();
    }
    let delivery = within(room.next()).await.unwrap();
    assert!(matches!(delivery, Some(Delivery::Record(record)) if record.value == "beer"));
    within(member.close()).await.unwrap();
    within(client.close()).await;
    within(broker.shutdown()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_gets_its_reply() {
    let (broker, client) = start(json!({"class": "memory"})).await;
    let responder = within(client.responder("orders").open()).await.unwrap();
    let requester = within(client.requester("orders").open()).await.unwrap();
    let respond = async { next_job(&responder).await.reply("4.20").unwrap() };
    let (reply, ()) = tokio::join!(within(requester.request(Record::new("beer"))), respond);
    assert_eq!(reply.unwrap(), "4.20");
    within(responder.close()).await.unwrap();
    within(client.close()).await;
    within(broker.shutdown()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn jobs_for_later_come_at_their_time() {
    let (broker, client) = start(json!({"class": "durable"})).await;
    let member = within(
        client
            .subscribe("orders")
            .start(Start::Earliest)
            .group("billing")
            .open(),
    )
    .await
    .unwrap();
    let publisher = within(client.publisher("orders").open()).await.unwrap();
    let tomorrow = SystemTime::now() + Duration::from_hours(24);
    for record in [Record::new("wine").deliver_at(tomorrow), Record::new("beer")] {
        within(within(publisher.send(record)).await.unwrap())
            .await
            .unwrap();
    }
    let job = next_job(&member).await;
    assert_eq!(job.record().value, "beer");
    job.postpone(SystemTime::now() + Duration::from_millis(100))
        .unwrap();
    let job = next_job(&member).await;
    assert!(job.record().value == "beer" && job.attempt() == 1);
    job.ack();
    within(member.close()).await.unwrap();
    within(client.close()).await;
    within(broker.shutdown()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_job_has_its_due_time_and_its_dead_letter_has_the_reason() {
    let (broker, client) = start(json!({"class": "durable"})).await;
    let spec = serde_json::from_value(json!({"class": "durable"})).unwrap();
    broker.put_stream("orders-dead", spec).await.unwrap();
    let member = client
        .subscribe("orders")
        .start(Start::Earliest)
        .group("billing")
        .dead_letters("orders-dead", 1);
    let member = within(member.open()).await.unwrap();
    let publisher = within(client.publisher("orders").open()).await.unwrap();
    let due = SystemTime::UNIX_EPOCH + Duration::from_secs(1_700_000_000);
    publish(&publisher, Record::new("beer").deliver_at(due)).await;

    let job = next_job(&member).await;
    assert_eq!(job.deliver_at(), Some(due));
    job.nack_with_reason("sold out");
    let letter = first_record(&client, "orders-dead").await;
    let header = letter.headers.get(DEAD_LETTER_HEADER).unwrap();
    let header: Value = serde_json::from_slice(header).unwrap();
    assert_eq!(header["reason"], "sold out");
    within(member.close()).await.unwrap();
    within(client.close()).await;
    within(broker.shutdown()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_of_an_ordered_group_works_on_several_keys() {
    let (broker, client) = start(json!({"class": "durable"})).await;
    let publisher = within(client.publisher("orders").open()).await.unwrap();
    for (key, value) in [("table-1", "beer"), ("table-2", "tea"), ("table-1", "wine")] {
        publish(&publisher, Record::new(value).key(key)).await;
    }
    let member = client
        .subscribe("orders")
        .start(Start::Earliest)
        .group("billing")
        .ordered()
        .keys_at_once(2);
    let member = within(member.open()).await.unwrap();
    let (beer, tea) = (next_job(&member).await, next_job(&member).await);
    assert_eq!(beer.record().value, "beer");
    assert_eq!(tea.record().value, "tea");
    beer.ack();
    tea.ack();
    let wine = next_job(&member).await;
    assert_eq!(wine.record().value, "wine");
    wine.ack();
    within(member.close()).await.unwrap();
    within(client.close()).await;
    within(broker.shutdown()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_ordered_member_gains_its_shard_and_waits_for_a_scheduled_job() {
    let (broker, client) = start(json!({"class": "durable"})).await;
    let member = client.subscribe("orders").start(Start::Earliest).group("billing");
    let member = within(member.ordered().shard_changes().wait_for_deliver_at().open())
        .await
        .unwrap();
    let publisher = within(client.publisher("orders").open()).await.unwrap();
    let due = SystemTime::now() + Duration::from_millis(200);
    publish(&publisher, Record::new("beer").deliver_at(due)).await;

    let mut changes = Vec::new();
    let follow_changes = async {
        while let Some(change) = member.next_shard_change().await {
            changes.push((change.shard(), change.is_gained()));
        }
    };
    tokio::select! {
        job = next_job(&member) => job.ack(),
        () = follow_changes => panic!("the member has ended"),
    }
    assert_eq!(changes, [(0, true)]);
    assert!(SystemTime::now() >= due);
    within(member.close()).await.unwrap();
    within(client.close()).await;
    within(broker.shutdown()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dead_letter_has_the_last_reason_and_the_time_of_the_failure() {
    let (broker, client) = start(json!({"class": "durable"})).await;
    let spec = serde_json::from_value(json!({"class": "durable"})).unwrap();
    broker.put_stream("orders-dead", spec).await.unwrap();
    let mut letters = within(client.subscribe("orders-dead").open()).await.unwrap();
    let member = client
        .subscribe("orders")
        .start(Start::Earliest)
        .group("billing")
        .dead_letters("orders-dead", 2);
    let member = within(member.open()).await.unwrap();
    let publisher = within(client.publisher("orders").open()).await.unwrap();
    publish(&publisher, Record::new("beer")).await;

    for reason in ["busy", "sold out"] {
        next_job(&member)
            .await
            .nack_after_with_reason(Duration::ZERO, reason);
    }
    let letter = next_record(&mut letters).await;
    let header: Value = serde_json::from_slice(letter.headers.get(DEAD_LETTER_HEADER).unwrap()).unwrap();
    assert_eq!(header["reason"], "sold out");
    assert!(header["failed_at"].is_string(), "{header}");
    within(member.close()).await.unwrap();
    within(client.close()).await;
    within(broker.shutdown()).await;
}
