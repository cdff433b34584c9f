//! Access rules are checked when a publisher or subscription opens, and end it when its right is revoked.

use std::path::Path;

use felix_catalogue::FileStore;
use felix_wire::{
    Commit, ErrorCode, Frame, Generation, Incarnation, KeyFilter, KeyPattern, SlowPolicy, StreamName,
    SubscriptionName,
};
use quinn::{ReadError, RecvStream};
use serde_json::json;

use super::setup::*;
use crate::conditions::{put_if, version_of};
use crate::support::{STREAM, member::join_request, metric, publish, wire, within};

const FORBIDDEN: Option<ErrorCode> = Some(ErrorCode::Forbidden);

/// The refusals of metadata, a publisher, a subscription and a commit, as far as they are `Forbidden`.
async fn try_all(peer: &mut Peer) -> [Option<Refusal>; 4] {
    let commit = Frame::Commit(Commit {
        stream: StreamName::new(STREAM).unwrap(),
        incarnation: Incarnation(1),
        name: SubscriptionName::new("billing").unwrap(),
        generation: Generation(1),
        positions: Vec::new(),
    });
    let refusals = [
        peer.metadata().await.err(),
        peer.open(wire::open_publish(7)).await.err(),
        peer.open(wire::subscribe(None, 0)).await.err(),
        peer.ask(commit).await.err(),
    ];
    refusals.map(|refusal| refusal.filter(|(code, _)| *code == ErrorCode::Forbidden))
}

/// How many batches are acknowledged before a publisher receives `Forbidden`.
async fn acks_until_forbidden(recv: &mut RecvStream) -> u64 {
    let mut stored = 0;
    loop {
        let next = response(recv).await;
        let Ok(Frame::Acks(acks)) = next else {
            assert_eq!(code(next), FORBIDDEN);
            return stored;
        };
        stored += acks.into_entries().into_iter().flatten().count() as u64;
    }
}

#[tokio::test]
async fn a_subscription_with_a_filter_needs_the_right_and_loses_it_while_it_is_parked() {
    let broker = closed_broker(json!({})).await;
    let client = client_as(&broker, CHECKOUT).await;
    let open = || within(client.subscribe(STREAM).key("quiet").open());
    set_rules(&broker, &[rule(CHECKOUT, &["publish"])]).await;
    let error = open().await.unwrap_err();
    assert!(error.to_string().contains("Forbidden"), "{error}");
    set_rules(&broker, &[rule(CHECKOUT, BOTH)]).await;
    open().await.unwrap();

    let Frame::Subscribe(mut request) = wire::subscribe(None, 0) else {
        panic!()
    };
    request.filter = Some(KeyFilter::new([KeyPattern::Key("quiet".into())]).unwrap());
    let peer = hello(&broker, token(CHECKOUT)).await.unwrap();
    let (_send, mut recv) = peer.open(Frame::Subscribe(request)).await.unwrap();
    set_rules(&broker, &[rule(CHECKOUT, &["publish"])]).await;
    assert_eq!(code(response(&mut recv).await), FORBIDDEN);
}

#[tokio::test]
async fn a_get_and_a_condition_need_the_right_to_subscribe() {
    let broker = closed_broker(json!({})).await;
    set_rules(&broker, &[rule(CHECKOUT, BOTH)]).await;
    let client = client_as(&broker, CHECKOUT).await;
    let publisher = within(client.publisher(STREAM).open()).await.unwrap();
    let version = version_of(&client, "a").await;
    set_rules(&broker, &[rule(CHECKOUT, &["publish"])]).await;
    let error = within(client.get(STREAM, "a")).await.unwrap_err();
    assert!(error.to_string().contains("Forbidden"), "{error}");
    let error = put_if(&publisher, version, "a", "1").await.unwrap_err();
    assert!(
        error.to_string().contains("also needs the right to subscribe"),
        "{error}"
    );
    set_rules(&broker, &[rule(CHECKOUT, BOTH)]).await;
    put_if(&publisher, version, "a", "1").await.unwrap();
}

#[tokio::test]
async fn the_right_read_takes_no_job_and_moves_no_position() {
    let broker = closed_broker(json!({"class": "durable"})).await;
    set_rules(&broker, &[rule(CHECKOUT, &["read"])]).await;
    let mut peer = hello(&broker, token(CHECKOUT)).await.unwrap();
    let allowed = try_all(&mut peer).await.map(|refusal| refusal.is_none());
    assert_eq!(allowed, [true, false, true, false]);

    let client = client_as(&broker, CHECKOUT).await;
    within(client.get(STREAM, "a")).await.unwrap();
    let named = within(client.subscribe(STREAM).name("billing").open()).await;
    let member = within(client.subscribe(STREAM).group("payers").open()).await;
    for error in [named.unwrap_err().to_string(), member.unwrap_err().to_string()] {
        assert!(error.contains("the right read allows no group"), "{error}");
    }
    assert_eq!(get(&broker, "streams/orders/groups").await["groups"], json!([]));
}

#[tokio::test]
async fn a_member_ends_when_only_the_right_read_is_left() {
    let broker = closed_broker(json!({})).await;
    let peer = hello(&broker, token(CHECKOUT)).await.unwrap();
    let join = Frame::JoinGroup(join_request("payers", 1));
    let (_send, mut recv) = peer.open(join).await.unwrap();
    set_rules(&broker, &[rule(CHECKOUT, &["read"])]).await;
    let ending = loop {
        if let refused @ Err(_) = response(&mut recv).await {
            break refused;
        }
    };
    assert_eq!(code(ending), FORBIDDEN);
}

#[test]
fn the_stored_sample_with_the_right_read_is_read() {
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/catalogue-read-right");
    let catalogue = FileStore::read(&sample).unwrap().unwrap();
    assert_eq!(
        json!(catalogue.trust().unwrap().spec().access),
        json!([rule("audit/*", &["read"])])
    );
    assert_eq!(
        json!(catalogue.streams()["payments"].spec.access),
        json!([rule("reports/*", &["read"]), rule("shop/payer", &["subscribe"])])
    );
}

fn limited_rule(account: &str, names: &[&str]) -> serde_json::Value {
    with(rule(account, &["subscribe"]), "consumerGroups", names)
}

#[tokio::test]
async fn a_rule_limits_subscribe_to_its_groups() {
    let broker = closed_broker(json!({"class": "durable"})).await;
    set_rules(&broker, &[limited_rule(CHECKOUT, &["payers", "audit-*"])]).await;
    let mut peer = hello(&broker, token(CHECKOUT)).await.unwrap();
    let allowed = try_all(&mut peer).await.map(|refusal| refusal.is_none());
    assert_eq!(allowed, [true, false, true, false]);

    let client = client_as(&broker, CHECKOUT).await;
    let named = |name| within(client.subscribe(STREAM).name(name).open());
    let member = |name| within(client.subscribe(STREAM).group(name).open());
    named("audit-eu").await.unwrap();
    member("payers").await.unwrap();
    for error in [
        named("audit").await.unwrap_err(),
        member("payers2").await.unwrap_err(),
    ] {
        assert!(error.to_string().contains("consumerGroups"), "{error}");
    }
}

#[tokio::test]
async fn a_member_ends_when_its_rule_no_longer_names_its_group() {
    let broker = closed_broker(json!({})).await;
    let peer = hello(&broker, token(CHECKOUT)).await.unwrap();
    let join = Frame::JoinGroup(join_request("payers", 1));
    let (_send, mut recv) = peer.open(join).await.unwrap();
    set_rules(&broker, &[limited_rule(CHECKOUT, &["mailers"])]).await;
    let ending = loop {
        if let refused @ Err(_) = response(&mut recv).await {
            break refused;
        }
    };
    assert_eq!(code(ending), FORBIDDEN);
}

#[test]
fn the_stored_sample_with_consumer_groups_is_read() {
    let sample = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/catalogue-consumer-groups");
    let catalogue = FileStore::read(&sample).unwrap().unwrap();
    assert_eq!(
        json!(catalogue.streams()["payments"].spec.access),
        json!([limited_rule("shop/payer", &["payers", "audit-*"])])
    );
}

#[tokio::test]
async fn each_request_needs_its_right_and_a_refusal_does_not_reveal_whether_the_stream_exists() {
    let broker = closed_broker(json!({"class": "durable"})).await;
    set_rules(
        &broker,
        &[rule(CHECKOUT, &["publish"]), rule("reports/*", &["subscribe"])],
    )
    .await;
    for (account, allowed) in [
        (CHECKOUT, [true, true, false, false]),
        ("reports/daily", [true, false, true, true]),
        ("shop/checkout2", [false; 4]),
        ("reports2/checkout", [false; 4]),
    ] {
        let mut peer = hello(&broker, token(account)).await.unwrap();
        assert_eq!(
            try_all(&mut peer).await.map(|refusal| refusal.is_none()),
            allowed,
            "{account}"
        );
    }
    let forbidden = |action| {
        metric(
            &broker.metrics_text(),
            &format!("felix_forbidden_total{{action=\"{action}\"}}"),
        )
    };
    assert_eq!(
        ["metadata", "publish", "subscribe"].map(forbidden),
        [2, 3, 6].map(Some)
    );

    let mut peer = hello(&broker, token("other/app")).await.unwrap();
    let with_stream = try_all(&mut peer).await;
    broker.delete_stream(STREAM).await.unwrap();
    assert_eq!(try_all(&mut peer).await, with_stream);
    set_document(
        &broker,
        with(document("token"), "access", [rule("other/app", BOTH)]),
    )
    .await;
    assert_eq!(code(peer.metadata().await), Some(ErrorCode::UnknownStream));
}

#[tokio::test]
async fn what_is_open_ends_with_its_rule_or_with_a_token_of_somebody_else() {
    let broker = closed_broker(json!({})).await;
    let mut peer = hello(&broker, token(CHECKOUT)).await.unwrap();
    let mut publisher = peer.open(wire::open_publish(7)).await.unwrap();
    let mut subscription = peer.open(wire::subscribe(None, 0)).await.unwrap();
    set_rules(&broker, &[rule(CHECKOUT, &["publish"])]).await;
    assert_eq!(code(response(&mut subscription.1).await), FORBIDDEN);
    publisher
        .0
        .write_all(&wire::batch(7, 0, b"still allowed"))
        .await
        .unwrap();
    assert_eq!(wire::responses(&mut publisher.1, 1).await, [Ok(0)]);
    peer.renew(token("shop/other")).await.unwrap();
    assert_eq!(code(response(&mut publisher.1).await), FORBIDDEN);
}

#[tokio::test]
async fn a_subscription_that_is_stuck_in_a_write_loses_its_right() {
    let broker = closed_broker(json!({})).await;
    let peer = hello(&broker, token("shop/stuck")).await.unwrap();
    let (_send, mut recv) = peer.open(wire::subscribe(None, 0)).await.unwrap();
    publish(&client_as(&broker, CHECKOUT).await, 0..60, 100_000).await;
    set_rules(&broker, &[]).await;
    until(async || metric(&broker.metrics_text(), "felix_subscriptions") == Some(0)).await;
    let error = loop {
        match within(recv.read_chunk(usize::MAX, true)).await {
            Ok(chunk) => assert!(chunk.is_some()),
            Err(error) => break error,
        }
    };
    assert_eq!(error, ReadError::Reset(ErrorCode::Forbidden.to_wire().into()));
}

#[tokio::test]
async fn a_publisher_that_is_held_up_loses_its_right_and_learns_what_was_stored() {
    let broker = closed_broker(json!({"slowSubscriber": {"allowBlock": true, "windowBytes": 4096}})).await;
    let slow = hello(&broker, token("shop/slow")).await.unwrap();
    let _blocking = slow
        .open(wire::subscribe(Some(SlowPolicy::Block), 1))
        .await
        .unwrap();
    let peer = hello(&broker, token(CHECKOUT)).await.unwrap();
    let (mut send, mut recv) = peer.open(wire::open_publish(7)).await.unwrap();
    for sequence in 0..10 {
        within(send.write_all(&wire::batch(7, sequence, &[0; 3000])))
            .await
            .unwrap();
    }
    let stored = || metric(&broker.metrics_text(), "felix_publish_records_total").unwrap();
    until(async || stored() >= 2).await;
    set_rules(&broker, &[rule("shop/slow", BOTH)]).await;
    assert_eq!(acks_until_forbidden(&mut recv).await, stored());
    assert!(stored() < 10);
}
