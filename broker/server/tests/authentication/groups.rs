//! A member of a group needs the right to subscribe, and a requester the right to publish.

use std::time::Duration;

use felix_broker::StreamSpec;
use serde_json::json;

use super::setup::{CHECKOUT, client_as, closed_broker, rule, set_rules};
use crate::{
    groups::workers::{Workers, member_of, open},
    requests::{assert_echoed, echo, requester, responder},
    support::{STREAM, TIMEOUT, publish, within},
};

const WORKER: &str = "shop/worker";

#[tokio::test]
async fn members_need_to_subscribe_and_requesters_to_publish() {
    let broker = closed_broker(json!({})).await;
    set_rules(
        &broker,
        &[rule(CHECKOUT, &["publish"]), rule(WORKER, &["subscribe"])],
    )
    .await;
    broker
        .create_stream("closed", StreamSpec::memory())
        .await
        .unwrap();
    let checkout = client_as(&broker, CHECKOUT).await;
    let worker = client_as(&broker, WORKER).await;
    for builder in [
        member_of(&checkout, "billing"),
        responder(&checkout),
        member_of(&worker, "billing").dead_letters("closed", 3),
    ] {
        let error = within(builder.open()).await.unwrap_err();
        assert!(error.to_string().contains("Forbidden"), "{error}");
    }
    let error = within(worker.requester(STREAM).open()).await.unwrap_err();
    assert!(error.to_string().contains("Forbidden"), "{error}");

    let mut workers = Workers::default();
    workers.add(member_of(&worker, "billing"), Duration::ZERO).await;
    echo(&open(responder(&worker)).await);
    assert_echoed(&requester(&checkout, TIMEOUT).await, 0..10, 8).await;
    workers.until_begun(10).await;

    // A member goes on when its right comes back.
    set_rules(&broker, &[rule(CHECKOUT, &["publish"])]).await;
    set_rules(
        &broker,
        &[rule(CHECKOUT, &["publish"]), rule(WORKER, &["subscribe"])],
    )
    .await;
    publish(&checkout, 10..20, 8).await;
    workers.finish_once_each(20).await;
}
