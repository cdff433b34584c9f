//! Tests of authentication: the client presents a token, renews it, and reports the outcome of its records correctly when a right
//! is revoked.

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crate::support::{Broker, STREAM};
use felix_client::{Builder, ConnectError, Delivery, ErrorCode, ErrorKind, PublishError, Publisher, Record};
use tokio::sync::watch;

const TIMEOUT: Duration = Duration::from_secs(60);
const OFTEN: Duration = Duration::from_millis(5);

/// A client whose token function returns these results, and then the last one for ever. The receiver counts the calls.
fn giving(broker: &Broker, answers: &'static [Result<&str, &str>]) -> (Builder, watch::Receiver<usize>) {
    let (count, calls) = watch::channel(0);
    let next = AtomicUsize::new(0);
    let builder = broker.builder().token_from(move || {
        let call = next.fetch_add(1, Ordering::Relaxed);
        count.send_replace(call + 1);
        ready(answers[call.min(answers.len() - 1)].map(str::to_owned))
    });
    (builder, calls)
}

async fn publish(publisher: &Publisher, value: &str) -> Result<(), PublishError> {
    publisher.send(Record::new(value)).await?.await.map(drop)
}

fn is_forbidden(error: &PublishError) -> bool {
    matches!(
        error,
        PublishError::Refused {
            code: ErrorCode::Forbidden,
            ..
        }
    )
}

#[tokio::test]
async fn a_file_is_read_again_when_the_token_has_expired() {
    let broker = Broker::start(1).await;
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "\u{feff}first-secret\r\n").unwrap();
    let builder = broker.builder().token_file(file.path());
    let client = builder.clone().connect().await.unwrap();
    assert!(!format!("{builder:?} {client:?}").contains("secret"));
    let mut subscription = client.subscribe(STREAM).open().await.unwrap();
    let publisher = client.publisher(STREAM).open().await.unwrap();

    broker.refuse_token("first-secret", ErrorCode::Unauthenticated);
    broker.close_connections(ErrorCode::Unauthenticated);
    assert_eq!(broker.tokens(3).await[..3], ["first-secret"; 3]);
    std::fs::write(&file, "second-secret\n").unwrap();
    publish(&publisher, "1").await.unwrap();
    assert_eq!(broker.tokens(4).await.last().unwrap(), "second-secret");
    assert!(matches!(subscription.next().await, Ok(Some(Delivery::Record(_)))));
}

#[tokio::test]
async fn each_new_token_goes_once_over_the_living_connection() {
    let broker = Broker::start(1).await;
    let (builder, _) = giving(
        &broker,
        &[Ok("a"), Ok("a"), Ok("b"), Err("away"), Ok("b"), Ok("c")],
    );
    let client = builder.renew_token_every(OFTEN).connect().await.unwrap();
    assert_eq!(broker.tokens(3).await, ["a", "b", "c"]);
    client.metadata(STREAM).await.unwrap();
    assert_eq!(broker.connections(), 1);
}

#[tokio::test]
async fn a_refused_renewal_is_offered_again_and_harms_nothing() {
    let broker = Broker::start(1).await;
    broker.refuse_token("b", ErrorCode::TokenNotYetValid);
    let (builder, mut calls) = giving(&broker, &[Ok("a"), Ok("b")]);
    let client = builder.renew_token_every(OFTEN).connect().await.unwrap();
    assert_eq!(broker.tokens(3).await[..3], ["a", "b", "b"]);
    client.metadata(STREAM).await.unwrap();
    assert_eq!(broker.connections(), 1);
    // The function is dropped with the client.
    drop(client);
    while calls.changed().await.is_ok() {}
}

#[tokio::test]
async fn the_last_token_serves_while_the_source_fails() {
    let broker = Broker::start(1).await;
    let client = giving(&broker, &[Ok("a"), Err("away")])
        .0
        .connect()
        .await
        .unwrap();
    broker.drop_connections();
    client.metadata(STREAM).await.unwrap();
    assert_eq!(broker.tokens(2).await, ["a", "a"]);
}

#[tokio::test]
async fn a_wrong_token_is_final_and_an_early_one_is_not() {
    let broker = Broker::start(1).await;
    broker.refuse_token("a", ErrorCode::Unauthenticated);
    let connect = || {
        giving(&broker, &[Ok("a"), Ok("b")])
            .0
            .ready_timeout(TIMEOUT)
            .connect()
    };
    let error = connect().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::DoNotRetry);
    assert!(error.to_string().contains("requested by the test"), "{error}");
    broker.refuse_token("a", ErrorCode::TokenNotYetValid);
    connect().await.unwrap();
}

#[tokio::test]
async fn a_source_without_a_token_is_named_or_waited_for() {
    let broker = Broker::start(1).await;
    let folder = tempfile::tempdir().unwrap();
    let file = |name| broker.builder().token_file(folder.path().join(name));
    std::fs::write(folder.path().join("large"), vec![b'x'; 1 << 20]).unwrap();
    let late = || giving(&broker, &[Err("away"), Ok("a")]).0;
    let panics = || -> Ready<Result<String, Infallible>> { panic!("as the test wants") };
    for (builder, expected) in [
        (file("missing"), "/missing"),
        (file("large"), "longer than 16384"),
        (file("."), "directory"),
        (late(), "away"),
        (broker.builder().token_from(panics), "panicked"),
    ] {
        let error = builder.connect().await.unwrap_err();
        assert!(matches!(error, ConnectError::Token { .. }), "{error}");
        assert!(error.to_string().contains(expected), "{error}");
    }
    late().ready_timeout(TIMEOUT).connect().await.unwrap();
}

#[tokio::test]
async fn a_rule_is_waited_for_like_a_stream() {
    let broker = Broker::start(1).await;
    broker.close_to_publishers(Some(ErrorCode::Forbidden));
    let hasty = broker.client().await;
    assert!(is_forbidden(&hasty.publisher(STREAM).open().await.unwrap_err()));
    let client = broker.builder().ready_timeout(TIMEOUT).connect().await.unwrap();
    let opening = tokio::spawn(client.publisher(STREAM).open());
    broker.openings(3).await;
    broker.close_to_publishers(None);
    opening.await.unwrap().unwrap();
}

#[tokio::test]
async fn a_publisher_that_loses_its_right_knows_what_is_stored_and_goes_on_later() {
    let broker = Broker::start(1).await;
    let client = broker.client().await;
    let publisher = client.publisher(STREAM).batch_records(1).open().await.unwrap();
    broker.answer(0);
    broker.revoke_after(1);
    let taken = publisher.send(Record::new("taken")).await.unwrap();
    let sent = publisher.send(Record::new("sent")).await.unwrap();
    broker.received(1).await;
    // After a round trip the client has received STOP_SENDING, but not yet its acknowledgement.
    client.metadata(STREAM).await.unwrap();
    let held = publisher.send(Record::new("held")).await.unwrap();
    client.metadata(STREAM).await.unwrap();
    broker.answer(usize::MAX);
    taken.await.unwrap();
    for refused in [sent.await, held.await] {
        assert!(refused.as_ref().is_err_and(is_forbidden), "{refused:?}");
    }
    assert!(is_forbidden(&publish(&publisher, "later").await.unwrap_err()));

    broker.close_to_publishers(None);
    publish(&publisher, "allowed").await.unwrap();
    assert_eq!(broker.stored(0), [&b"taken"[..], b"allowed"]);
}

#[tokio::test]
async fn what_was_sent_on_a_lost_connection_stays_unknown_without_the_right() {
    for is_opened_again in [false, true] {
        let broker = Broker::start(1).await;
        let client = broker.client().await;
        let publisher = client.publisher(STREAM).batch_records(1).open().await.unwrap();
        broker.silent(true);
        let _first = publisher.send(Record::new("1")).await.unwrap();
        let second = publisher.send(Record::new("2")).await.unwrap();
        broker.received(2).await;
        broker.silent(false);
        if is_opened_again {
            broker.revoke_after(3);
        } else {
            broker.close_to_publishers(Some(ErrorCode::Forbidden));
        }
        broker.drop_connections();
        assert_eq!(second.await.unwrap_err().kind(), ErrorKind::Unknown);
    }
}

#[tokio::test]
async fn a_subscription_misses_nothing_if_its_right_comes_back() {
    let broker = Broker::start(1).await;
    let client = broker.client().await;
    let publisher = client.publisher(STREAM).open().await.unwrap();
    let mut subscription = client.subscribe(STREAM).open().await.unwrap();
    broker.close_to_subscribers(Some(ErrorCode::Forbidden));
    publish(&publisher, "meanwhile").await.unwrap();
    tokio::select! {
        next = subscription.next() => panic!("{next:?} without a right"),
        () = broker.openings(4) => broker.close_to_subscribers(None),
    }
    let next = subscription.next().await;
    assert!(matches!(next, Ok(Some(Delivery::Record(record))) if record.value == "meanwhile"));
}
