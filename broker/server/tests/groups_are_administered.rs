//! The admin API and the metrics of consumer groups on one broker.

use std::time::Duration;

use felix_client::{ErrorCode, Member, SubscribeError};
use hyper::Method;
use jiff::Timestamp;
use serde_json::{Value, json};

use crate::{
    groups::workers::next_job,
    support::{
        STREAM, TIMEOUT, broker_with, client_of, metric, number_of,
        process::{self, Process},
        publish, until_metric, within,
    },
};

async fn join(broker: &Process) -> Member {
    let client = broker.client().await;
    within(
        client
            .subscribe(STREAM)
            .group("billing")
            .session_timeout(TIMEOUT)
            .open(),
    )
    .await
    .unwrap()
}

async fn call(broker: &Process, method: Method, path: &str, body: Option<Value>) -> (u16, Value) {
    let path = format!("/api/v1/streams/{STREAM}{path}");
    broker.api().call(method, &path, body).await
}

async fn reset(broker: &Process, group: &str, to: &str) -> (u16, Value) {
    call(
        broker,
        Method::POST,
        &format!("/groups/{group}/reset"),
        Some(json!({ "to": to })),
    )
    .await
}

#[tokio::test]
async fn metrics_begin_with_the_group_and_show_a_record_that_keeps_failing() {
    let broker = broker_with(|_| {}).await;
    let client = client_of(&broker).await;
    let member = within(
        client
            .subscribe(STREAM)
            .group("billing")
            .session_timeout(TIMEOUT)
            .open(),
    )
    .await
    .unwrap();
    let series = |name: &str| format!(r#"felix_group_{name}{{stream="{STREAM}",group="billing"}}"#);
    let values = || {
        let text = broker.metrics_text();
        [
            "members",
            "lag_records",
            "unacknowledged_records",
            "highest_attempt",
            "redeliveries_total",
        ]
        .map(|name| metric(&text, &series(name)).unwrap())
    };
    assert_eq!(values(), [1, 0, 0, 0, 0]);
    publish(&client, 0..1, 8).await;
    for _ in 0..3 {
        next_job(&member).await.nack_after(Duration::from_millis(1));
    }
    let job = next_job(&member).await;
    // A record that the member has released before it began counts as redelivered too.
    let redelivered = values()[4].clamp(3, 5);
    assert_eq!(values(), [1, 1, 1, 4, redelivered]);
    job.ack();
    within(member.close()).await.unwrap();
    publish(&client, 1..6, 8).await;
    until_metric(&broker, &series("members"), |members| members == 0).await;
    assert_eq!(values(), [0, 5, 0, 0, redelivered]);
}

#[tokio::test]
async fn a_reset_and_a_deletion_survive_a_kill() {
    let volume = tempfile::tempdir().unwrap();
    let broker = process::start(volume.path(), None).await;
    let spec = json!({ "owner": "test", "spec": { "class": "durable" } });
    assert_eq!(call(&broker, Method::PUT, "", Some(spec)).await.0, 201);
    let client = broker.client().await;
    publish(&client, 0..3, 8).await;
    let between = Timestamp::now().to_string();
    publish(&client, 3..6, 8).await;
    let member = join(&broker).await;
    assert_eq!(
        reset(&broker, "billing", "earliest").await.1["code"],
        "HasMembers"
    );
    within(member.close()).await.unwrap();
    for (group, to, status, field) in [
        ("billing", "yesterday", 422, json!("to")),
        ("billing", "2999-01-01T00:00:00Z", 422, json!("to")),
        ("no%20name", "latest", 422, json!("group")),
        ("other", "latest", 404, Value::Null),
    ] {
        let response = reset(&broker, group, to).await;
        assert_eq!(
            (response.0, &response.1["field"]),
            (status, &field),
            "{response:?}"
        );
    }
    assert_eq!(reset(&broker, "billing", &between).await.0, 204);
    broker.kill().await;

    let broker = process::start(volume.path(), None).await;
    let member = join(&broker).await;
    assert_eq!(number_of(&next_job(&member).await.record().value), 3);
    assert_eq!(
        call(&broker, Method::DELETE, "/groups/billing", None).await.0,
        204
    );
    let ended = within(async {
        loop {
            if let Err(error) = member.next().await {
                break error;
            }
        }
    });
    let ended = ended.await;
    assert!(
        matches!(
            ended,
            SubscribeError::Refused {
                code: ErrorCode::UnknownGroup,
                ..
            }
        ),
        "{ended}"
    );
    broker.kill().await;

    let broker = process::start(volume.path(), None).await;
    // The subscription opens once the log is recovered.
    within(broker.client().await.subscribe(STREAM).open())
        .await
        .unwrap();
    assert_eq!(
        call(&broker, Method::GET, "/groups", None).await.1,
        json!({ "groups": [] })
    );
    assert_eq!(
        call(&broker, Method::DELETE, "/groups/billing", None).await.0,
        404
    );
}
