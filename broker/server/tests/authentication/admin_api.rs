//! The admin API's routes that configure authentication and list clients.

use hyper::Method;
use serde_json::{Value, json};

use super::setup::*;
use crate::support::{publish, wire};

#[tokio::test]
async fn the_document_is_shown_as_it_was_put_and_the_same_again_writes_nothing() {
    let broker = start(|_| {}).await;
    assert_eq!(
        get(&broker, "authentication").await["spec"],
        json!({"type": "none"})
    );
    let (status, error) = put(
        &broker,
        "streams/orders",
        json!({"owner": "me", "spec": {"access": []}}),
    )
    .await;
    assert_eq!((status, &error["field"]), (422, &json!("spec.access")));
    put_stream(&broker, json!({})).await;
    let rules = vec![json!({"user": "unknown:ann", "may": BOTH}); 64];
    // This is longer than other bodies may be.
    let streams = Value::from_iter((0..100).map(|number| (format!("absent-{number}"), rules.clone())));
    let mut absent = Vec::from_iter(streams.as_object().unwrap().keys().cloned());
    absent.sort();
    let body = json!({"spec": document("token"), "streams": with(streams, "orders", rules.clone())});
    let expected = json!({"catalogueVersion": 3, "spec": document("token")});
    for _ in 0..2 {
        assert_eq!(
            put(&broker, "authentication", body.clone()).await,
            (200, with(expected.clone(), "unknownStreams", absent.clone()))
        );
    }
    assert_eq!(get(&broker, "authentication").await, expected);
    assert_eq!(
        get(&broker, "streams/orders").await["stream"]["spec"]["access"],
        json!(rules)
    );
    assert_eq!(
        put(&broker, "authentication", with(body, "catalogueVersion", 2))
            .await
            .0,
        409
    );
}

#[tokio::test]
async fn a_bad_document_is_refused_by_field() {
    let broker = closed_broker(json!({})).await;
    let part = |field, value: Value| with(document("token"), field, value);
    let access = |rule: Value| part("access", json!([rule]));
    let good = json!({"name": "company", "url": "https://127.0.0.1:0", "audience": "felix"});
    let issuer = |field, value: &str| part("issuers", json!([with(good.clone(), field, value)]));
    let key = |key: Value| {
        part(
            "kubernetes",
            json!({"issuer": "i", "audience": "a", "keys": [key]}),
        )
    };
    for (field, spec) in [
        ("body", json!({})),
        (
            "spec.access",
            part("access", vec![rule(CHECKOUT, BOTH); 65].into()),
        ),
        (
            "spec.access[0]",
            access(with(rule(CHECKOUT, BOTH), "user", "a:b")),
        ),
        ("spec.access[0].serviceAccount", access(rule("checkout", BOTH))),
        ("spec.access[0].serviceAccount", access(rule("*/*", BOTH))),
        ("spec.access[0].may", access(rule(CHECKOUT, &[]))),
        (
            "spec.access[0].group",
            access(json!({"group": "a:b", "may": BOTH})),
        ),
        ("spec.issuers", part("issuers", vec![good.clone(); 5].into())),
        ("spec.issuers[1].name", part("issuers", json!([good, good]))),
        ("spec.issuers[0].name", issuer("name", "a:b")),
        ("spec.issuers[0].url", issuer("url", "http://127.0.0.1:0")),
        ("spec.issuers[0].audience", issuer("audience", "")),
        ("spec.issuers[0].caPem", issuer("caPem", "rubbish")),
        ("spec.kubernetes.keys", key(json!({"kty": "RSA"}))),
        ("spec.kubernetes.keys[0]", key(with(KEY.jwk(), "d", "private"))),
    ] {
        let (status, error) = put(&broker, "authentication", json!({"spec": spec})).await;
        assert_eq!((status, &error["field"]), (422, &json!(field)), "{error}");
    }
    let body = json!({"spec": document("audit"), "streams": {"orders": [{"user": "a:*", "may": BOTH}]}});
    assert_eq!(
        put(&broker, "authentication", body).await.1["field"],
        "streams.orders[0].user"
    );
    assert_eq!(get(&broker, "authentication").await["spec"], document("token"));
}

#[tokio::test]
async fn the_slowest_hundred_clients_are_listed() {
    let broker = closed_broker(json!({})).await;
    let mut idle = Vec::new();
    for _ in 0..100 {
        idle.push(hello(&broker, token("shop/idle")).await.unwrap());
    }
    let slow = hello(&broker, token("shop/slow")).await.unwrap();
    // Its credit is enough for one batch.
    let (_send, mut recv) = slow.open(wire::subscribe(None, 1)).await.unwrap();
    let client = client_as(&broker, CHECKOUT).await;
    publish(&client, 0..1, 8).await;
    response(&mut recv).await.unwrap();
    publish(&client, 1..8, 8).await;
    let list = get(&broker, "clients").await;
    assert_eq!(
        (&list["total"], list["clients"].as_array().unwrap().len()),
        (&json!(102), 100)
    );
    let first = &list["clients"][0];
    let shown = ["who", "subscribes", "publishes", "lagRecords", "wouldBeRefused"].map(|field| &first[field]);
    assert_eq!(json!(shown), json!(["shop/slow", ["orders"], [], 7, null]));
    drop(idle);
    until(async || get(&broker, "clients").await["total"] == 2).await;
}

#[tokio::test]
async fn the_token_of_a_reader_shows_the_groups_and_jobs_of_its_stream_and_nothing_else() {
    let broker = closed_broker(json!({"class": "durable"})).await;
    set_rules(
        &broker,
        &[rule("reports/*", &["read"]), rule(CHECKOUT, &["publish"])],
    )
    .await;
    let status = async |account, method, path: &str| {
        let mut api = api(&broker);
        api.token = token(account);
        api.call(method, &format!("/api/v1/{path}"), None).await.0
    };
    let (reader, groups) = ("reports/daily", "streams/orders/groups");
    until(async || status(reader, Method::GET, groups).await == 200).await;
    assert_eq!(
        status(reader, Method::GET, "streams/orders/groups/payers/jobs").await,
        404
    );
    for (method, path) in [
        (Method::GET, "streams"),
        (Method::GET, "authentication"),
        (Method::GET, "streams/orders"),
        (Method::GET, "streams/payments/groups"),
        (Method::GET, "streams/orders/groups/payers/unfinished"),
        (Method::DELETE, "streams/orders/groups/jobs"),
        (Method::POST, "streams/orders/groups/payers/jobs"),
        (Method::POST, "streams/orders/groups/payers/reset"),
    ] {
        assert_eq!(status(reader, method, path).await, 401, "{path}");
    }
    for mode in ["token", "audit"] {
        set_document(&broker, document(mode)).await;
        assert_eq!(status(CHECKOUT, Method::GET, groups).await, 401, "{mode}");
    }
}
