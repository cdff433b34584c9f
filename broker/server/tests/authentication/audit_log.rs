//! What the process writes under the target `felix::audit`.

use std::time::UNIX_EPOCH;

use hyper::Method;
use serde_json::{Value, json};

use super::setup::*;
use crate::support::process::{self, Process};

async fn next_line(broker: &mut Process) -> Value {
    loop {
        let mut line = broker.next_log_line().await;
        assert!(!line.to_string().contains("eyJ"), "a token is in the log: {line}");
        if line["target"] == "felix::audit" {
            return line["fields"].take();
        }
    }
}

#[tokio::test]
async fn the_log_says_who_was_accepted_and_accounts_for_every_refusal() {
    let directory = tempfile::tempdir().unwrap();
    let mut broker = process::start(directory.path(), None).await;
    let body = json!({"spec": document("token")});
    broker
        .api()
        .call(Method::PUT, "/api/v1/authentication", Some(body))
        .await;
    assert_eq!(next_line(&mut broker).await["to"], "Token");
    let claims = with(
        claims(CHECKOUT),
        "exp",
        UNIX_EPOCH.elapsed().unwrap().as_secs() + HOUR,
    );
    let mut peer = hello(&broker, KEY.sign(&claims)).await.unwrap();
    let line = next_line(&mut broker).await;
    assert_eq!([&line["who"], &line["agent"]], [CHECKOUT, r"two\nlines"]);
    assert!(line["address"].as_str().unwrap().starts_with("127.0.0.1:"));

    let foreign = KEY.sign(&with(claims, "iss", "\x1b".repeat(1000)));
    let (_, reason) = peer.renew(foreign).await.unwrap_err();
    assert!(reason.len() < 400 && !reason.contains('\x1b'));
    let line = next_line(&mut broker).await;
    assert_eq!((&line["who"], &line["reason"]), (&Value::Null, &json!(reason)));

    for _ in 0..100 {
        peer.metadata().await.unwrap_err();
    }
    let line = next_line(&mut broker).await;
    assert_eq!(
        [&line["who"], &line["stream"], &line["action"]],
        [CHECKOUT, "orders", "metadata"]
    );
    let mut reported = 1;
    while reported < 100 {
        reported += next_line(&mut broker).await["refusals"].as_u64().unwrap_or(1);
    }
    assert_eq!(reported, 100);
}
