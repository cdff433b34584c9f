//! The calls of the admin API that these tests share.

use hyper::Method;
use serde_json::{Value, json};

use crate::support::{process::Process, within};

/// Creates or changes a durable stream.
pub(crate) async fn put(broker: &Process, name: &str, mut spec: Value) {
    spec["class"] = json!("durable");
    call(
        broker,
        Method::PUT,
        name,
        Some(json!({"owner": "test", "spec": crate::support::memory_unless_named(spec)})),
    )
    .await;
}

pub(crate) async fn delete(broker: &Process, name: &str) {
    call(broker, Method::DELETE, &format!("{name}?owner=test"), None).await;
}

pub(crate) async fn delete_records(broker: &Process, name: &str) {
    let path = format!("{name}/delete-records");
    call(broker, Method::POST, &path, Some(json!({"all": true}))).await;
}

/// The shards of a stream, as soon as none is in this state.
pub(crate) async fn shards_after(broker: &Process, name: &str, state: &str) -> Vec<Value> {
    within(async {
        loop {
            let response = call(broker, Method::GET, &format!("{name}/shards"), None).await;
            let shards = response["shards"].as_array().unwrap();
            if shards.iter().all(|shard| shard["state"] != state) {
                return shards.clone();
            }
        }
    })
    .await
}

async fn call(broker: &Process, method: Method, path: &str, body: Option<Value>) -> Value {
    let (status, response) = broker
        .api()
        .call(method, &format!("/api/v1/streams/{path}"), body)
        .await;
    assert!(status < 300, "{path}: {status} {response}");
    response
}
