//! The list of losses names groups and named subscriptions, with or without members, and outlives an orderly restart.

use std::path::Path;

use felix_broker::EmbeddedBroker;
use felix_wire::{Frame, SlowPolicy};
use serde_json::{Value, json};

use crate::{
    authentication::setup::{get, put_stream, start, until},
    support::{
        STREAM, client_of,
        member::{RawMember, join_request},
        metric, publish, wire, within,
    },
};

async fn broker_in(directory: &Path) -> EmbeddedBroker {
    start(|config| config.data_dir = Some(directory.to_owned())).await
}

/// The group, members, reason and number of each loss.
async fn losses(broker: &EmbeddedBroker) -> Vec<Value> {
    let list = get(broker, "clients").await;
    let shown = |loss: &Value| {
        json!([
            loss["group"],
            loss["members"],
            loss["reason"],
            loss["lostRecords"]
        ])
    };
    list["losses"].as_array().unwrap().iter().map(shown).collect()
}

#[tokio::test]
async fn a_slow_group_has_the_drops_of_the_counter_also_after_its_gap_and_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let broker = broker_in(directory.path()).await;
    put_stream(&broker, json!({ "class": "memory" })).await;
    let (_endpoint, connection, _send, _recv) = wire::greeted(&broker).await;
    let mut request = join_request("billing", 1);
    request.subscribe.policy = Some(SlowPolicy::DropOld);
    request.subscribe.window = 1;
    let mut member = RawMember::join(&connection, request).await.unwrap();
    publish(&client_of(&broker).await, 0..8, 512 << 10).await;
    let series = format!("felix_subscribe_dropped_total{{stream=\"{STREAM}\",policy=\"drop_old\"}}");
    let dropped = metric(&broker.metrics_text(), &series).unwrap();
    let expected = [json!(["billing", ["127.0.0.1"], "drop_old", dropped])];
    assert_eq!(losses(&broker).await, expected);
    member.credit(1).await;
    while !matches!(member.next().await, Frame::Gap(_)) {}
    assert_eq!(losses(&broker).await, expected);

    connection.close(0_u32.into(), b"");
    within(broker.shutdown()).await;
    let broker = broker_in(directory.path()).await;
    assert_eq!(losses(&broker).await, expected);
}

#[tokio::test]
async fn retention_overtakes_a_group_and_a_named_subscription_that_nobody_reads() {
    let directory = tempfile::tempdir().unwrap();
    let broker = broker_in(directory.path()).await;
    put_stream(
        &broker,
        json!({ "class": "durable", "retention": { "bytes": 1 << 20 } }),
    )
    .await;
    let (_endpoint, connection, _send, _recv) = wire::greeted(&broker).await;
    let member = RawMember::join(&connection, join_request("billing", 1))
        .await
        .unwrap();
    let client = client_of(&broker).await;
    drop(
        within(client.subscribe(STREAM).name("audit").open())
            .await
            .unwrap(),
    );
    drop(member);
    publish(&client, 0..45, 100_000).await;
    until(async || losses(&broker).await.len() == 2).await;
    let losses = losses(&broker).await;
    for name in ["audit", "billing"] {
        assert!(
            losses.iter().any(|loss| loss[0] == name && loss[2] == "not_kept"),
            "{losses:?}"
        );
    }
}
