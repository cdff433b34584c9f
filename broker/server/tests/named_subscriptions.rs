//! Named subscriptions on a whole broker: resuming at the committed offset, takeover, restarts, retention, the admin API, and rejections.

use std::{fmt::Debug, fs, time::Duration};

use crate::support::{
    STREAM, broker_with, client_of, metric, next, next_number,
    process::{self, Process},
    publish,
    wire::{encoded, greeted, read_frame},
    within,
};
use felix_broker::{StreamClass, StreamSpec};
use felix_client::{Client, Delivery, ErrorCode, GapReason, SlowPolicy, Start, SubscribeError, Subscription};
use felix_wire::{Frame, Generation, ShardId, StreamName, Subscribe, SubscribeNamed, SubscriptionName};
use hyper::Method;
use serde_json::{Value, json};
use tempfile::TempDir;

async fn call(broker: &Process, method: Method, path: &str) -> (u16, Value) {
    broker
        .api()
        .call(method, &format!("/api/v1/streams/{STREAM}{path}"), None)
        .await
}

async fn create(broker: &Process, shards: u32) {
    let spec = json!({ "class": "durable", "shards": shards, "retention": { "bytes": 1 << 20 } });
    let body = Some(json!({ "owner": "test", "spec": crate::support::memory_unless_named(spec) }));
    let (status, response) = broker
        .api()
        .call(Method::PUT, &format!("/api/v1/streams/{STREAM}"), body)
        .await;
    assert_eq!(status, 201, "{response}");
}

async fn start(shards: u32) -> (TempDir, Process, Client) {
    let dir = tempfile::tempdir().unwrap();
    let broker = process::start(dir.path(), None).await;
    create(&broker, shards).await;
    let client = broker.client().await;
    (dir, broker, client)
}

/// Kills the broker, and starts another that has nothing but the batches of the logs.
async fn crash(dir: &TempDir, broker: Process) -> Process {
    let addresses = broker.addresses();
    broker.kill().await;
    for folder in fs::read_dir(dir.path().join("logs")).unwrap() {
        fs::remove_file(folder.unwrap().path().join("state")).ok();
    }
    process::start_at(dir.path(), addresses).await
}

/// Waits until a number in a response of the admin API is as wanted.
async fn until(broker: &Process, path: &str, pointer: &str, wanted: impl Fn(u64) -> bool) {
    within(async {
        while !call(broker, Method::GET, path)
            .await
            .1
            .pointer(pointer)
            .and_then(Value::as_u64)
            .is_some_and(&wanted)
        {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
}

async fn billing(client: &Client) -> Subscription {
    within(
        client
            .subscribe(STREAM)
            .name("billing")
            .start(Start::Latest)
            .open(),
    )
    .await
    .unwrap()
}

async fn refusal<T: Debug>(refused: impl Future<Output = Result<T, SubscribeError>>) -> ErrorCode {
    let error = within(refused).await.unwrap_err();
    let SubscribeError::Refused { code, .. } = error else {
        panic!("{error}")
    };
    code
}

#[tokio::test]
async fn a_named_subscription_resumes_at_its_committed_offset_after_a_stop_and_after_a_crash() {
    let (dir, broker, client) = start(1).await;
    let mut first = billing(&client).await;
    publish(&client, 0..10, 8).await;
    assert_eq!(next_number(&mut first).await, 0);
    first.commit().await.unwrap();
    assert_eq!(next_number(&mut first).await, 1);
    // One offset for the claim, ten for the records, and one for the offset commit.
    until(&broker, "/shards", "/shards/0/nextOffset", |next| next == 12).await;
    let broker = crash(&dir, broker).await;

    let second = client
        .subscribe(STREAM)
        .name("billing")
        .start(Start::Offset(1000));
    let mut second = within(second.open()).await.unwrap();
    assert_eq!(next_number(&mut second).await, 1);
    second.commit().await.unwrap();
    drop(second);
    assert!(broker.terminate().await.success());

    let broker = process::start(dir.path(), None).await;
    assert_eq!(next_number(&mut billing(&broker.client().await).await).await, 2);
    let listed =
        json!([{ "name": "billing", "lag": 8, "shards": [{ "shard": 0, "position": 3, "lag": 8 }] }]);
    assert_eq!(
        call(&broker, Method::GET, "/subscriptions").await.1["subscriptions"],
        listed
    );
    let series = r#"felix_subscription_lag_records{stream="orders",name="billing"}"#;
    assert_eq!(metric(&broker.metrics_text().await, series), Some(8));
}

#[tokio::test]
async fn a_subscription_repeats_the_commit_that_a_crash_took_back() {
    let (dir, broker, client) = start(1).await;
    let mut orders = billing(&client).await;
    publish(&client, 0..1, 8).await;
    next(&mut orders).await;
    orders.commit().await.unwrap();
    let broker = crash(&dir, broker).await;
    tokio::select! {
        yielded = orders.next() => panic!("{yielded:?}"),
        () = until(&broker, "/subscriptions", "/subscriptions/0/lag", |lag| lag == 0) => {}
    }
}

#[tokio::test]
async fn the_newest_subscription_wins_also_across_crashes() {
    let (dir, broker, client) = start(3).await;
    let mut first = billing(&client).await;
    let mut second = billing(&client).await;
    assert_eq!(refusal(first.next()).await, ErrorCode::Superseded);
    assert!(first.next().await.unwrap().is_none());

    let broker = crash(&dir, broker).await;
    let mut third = billing(&client).await;
    let _broker = crash(&dir, broker).await;
    assert_eq!(refusal(second.next()).await, ErrorCode::Superseded);

    let refused = client
        .subscribe(STREAM)
        .name("billing")
        .policy(SlowPolicy::DropOld);
    assert_eq!(refusal(refused.open()).await, ErrorCode::PolicyNotAllowed);
    publish(&client, 0..1, 8).await;
    assert_eq!(next_number(&mut third).await, 0);
    let mut fourth = billing(&client).await;
    assert_eq!(refusal(third.commit()).await, ErrorCode::Superseded);
    assert_eq!(next_number(&mut fourth).await, 0);
}

/// A paused broker may pass a request on long after the client has given it up and tried another broker.
#[tokio::test]
async fn a_takeover_that_arrives_late_does_not_end_the_subscription() {
    let broker = broker_with(|spec| spec.class = StreamClass::Durable).await;
    let client = client_of(&broker).await;
    let (_endpoint, connection, _control, _answers) = greeted(&broker).await;
    let take_over = async |limit| {
        let request = SubscribeNamed {
            name: SubscriptionName::new("billing").unwrap(),
            generation: Generation::NEW,
            committed: None,
            subscribe: Subscribe {
                takeover_limit: Generation(limit),
                ..Subscribe::new(
                    StreamName::new(STREAM).unwrap(),
                    ShardId(0),
                    felix_wire::Start::Latest,
                )
            },
        };
        let (mut send, mut recv) = within(connection.open_bi()).await.unwrap();
        within(send.write_all(&encoded(&Frame::SubscribeNamed(request))))
            .await
            .unwrap();
        read_frame(&mut recv).await
    };
    let mut limit = 1;
    for number in 0..2 {
        let mut reader = billing(&client).await;
        let Frame::Error(error) = take_over(limit).await else {
            panic!("the name is taken over")
        };
        assert_eq!(error.code, ErrorCode::Superseded);
        limit = error.detail + 1;
        publish(&client, number..number + 1, 8).await;
        assert_eq!(next_number(&mut reader).await, number);
        reader.commit().await.unwrap();
    }
    assert!(matches!(take_over(limit).await, Frame::SubscribedNamed(_)));
    // Clients of 0.4.0 send no limit.
    assert!(matches!(take_over(0).await, Frame::SubscribedNamed(_)));
}

#[tokio::test]
async fn of_many_subscriptions_that_open_at_once_each_takes_the_name_once_and_one_keeps_it() {
    let broker = broker_with(|spec| spec.class = StreamClass::Durable).await;
    let client = client_of(&broker).await;
    let open = |_| client.subscribe(STREAM).name("billing").open();
    let openings: tokio::task::JoinSet<_> = (0..8).map(open).collect();
    let opened = within(openings.join_all()).await;
    publish(&client, 0..1, 8).await;
    let mut holders = 0;
    for mut subscription in opened.into_iter().map(Result::unwrap) {
        let handled = match within(subscription.next()).await {
            Ok(_) => subscription.commit().await,
            Err(error) => Err(error),
        };
        match handled {
            Ok(()) => holders += 1,
            refused => assert_eq!(refusal(async { refused }).await, ErrorCode::Superseded),
        }
    }
    assert_eq!(holders, 1);
}

#[tokio::test]
async fn a_named_subscription_ends_when_it_or_its_stream_is_deleted() {
    let (dir, broker, client) = start(2).await;
    let mut first = billing(&client).await;
    publish(&client, 0..1, 8).await;
    next(&mut first).await;
    for (name, status) in [("billing", 204), ("billing", 404), ("-", 422)] {
        assert_eq!(
            call(&broker, Method::DELETE, &format!("/subscriptions/{name}"))
                .await
                .0,
            status
        );
    }
    assert_eq!(refusal(first.next()).await, ErrorCode::UnknownName);

    let broker = crash(&dir, broker).await;
    let mut second = billing(&client).await;
    until(&broker, "/subscriptions", "/subscriptions/0/lag", |lag| lag == 0).await;
    assert_eq!(call(&broker, Method::DELETE, "?owner=test").await.0, 200);
    create(&broker, 2).await;
    // It has the same generation as the first one had in the former stream.
    let _third = billing(&client).await;
    assert_eq!(refusal(first.commit()).await, ErrorCode::UnknownName);
    assert_eq!(refusal(second.next()).await, ErrorCode::UnknownName);
}

#[tokio::test]
async fn a_named_subscription_outlives_retention_and_gets_a_gap() {
    let (dir, broker, client) = start(1).await;
    drop(billing(&client).await);
    publish(&client, 0..64, 64 << 10).await;
    until(&broker, "/shards", "/shards/0/firstOffset", |first| first > 1).await;
    // The first offset may move before the file is gone, so the log could begin at 0 again.
    let broker = crash(&dir, broker).await;
    until(&broker, "/shards", "/shards/0/firstOffset", |first| first > 1).await;
    let Delivery::Gap(gap) = next(&mut billing(&client).await).await else {
        panic!("no gap is reported")
    };
    assert_eq!((gap.from, gap.reason), (1, GapReason::NotKept));
}

#[tokio::test]
async fn a_memory_stream_has_no_named_subscriptions() {
    let broker = broker_with(|_| {}).await;
    let named = client_of(&broker).await.subscribe(STREAM).name("billing");
    assert_eq!(refusal(named.open()).await, ErrorCode::NameNotAllowed);
}

#[tokio::test]
async fn named_subscriptions_and_their_series_are_bounded() {
    let broker = broker_with(|spec| spec.class = StreamClass::Durable).await;
    let spec = StreamSpec {
        class: StreamClass::Durable,
        ..Default::default()
    };
    broker.create_stream("other", spec).await.unwrap();
    let client = client_of(&broker).await;
    let open = |stream, number| client.subscribe(stream).name(&format!("n{number}")).open();
    for round in 0..50 {
        let openings: tokio::task::JoinSet<_> =
            (0..20).map(|number| open(STREAM, 20 * round + number)).collect();
        assert!(within(openings.join_all()).await.iter().all(Result::is_ok));
    }
    assert_eq!(refusal(open(STREAM, 1000)).await, ErrorCode::TooManyNames);
    for number in 0..2 {
        within(open("other", number)).await.unwrap();
    }
    assert_eq!(
        broker
            .metrics_text()
            .matches("felix_subscription_lag_records{")
            .count(),
        1001
    );
}

#[tokio::test]
async fn a_named_subscription_whose_only_entry_is_damaged_skips_nothing() {
    let (dir, broker, client) = start(1).await;
    drop(billing(&client).await);
    // The later batch shows that the earlier ones were synced.
    publish(&client, 0..1, 8).await;
    publish(&client, 1..2, 8).await;
    assert!(broker.terminate().await.success());
    let mut folders = fs::read_dir(dir.path().join("logs"))
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let folder = folders.find(|path| path.is_dir()).unwrap();
    fs::remove_file(folder.join("state")).unwrap();
    let segment = folder.join("00000000000000000000.log");
    let mut bytes = fs::read(&segment).unwrap();
    bytes[30] ^= 1;
    fs::write(segment, bytes).unwrap();

    let broker = process::start(dir.path(), None).await;
    let mut subscription = billing(&broker.client().await).await;
    assert!(matches!(next(&mut subscription).await, Delivery::Gap(gap) if gap.reason == GapReason::Damaged));
    assert_eq!(next_number(&mut subscription).await, 0);
    assert_eq!(next_number(&mut subscription).await, 1);
}
