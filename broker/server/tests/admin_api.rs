//! The admin API: its token, its responses, and how stream owners and catalogue versions prevent conflicting changes.

use crate::support::{client_of, http::Api, within};
use felix_broker::{EmbeddedBroker, EmbeddedConfig, StreamSpec, embedded};
use felix_client::{Delivery, Record, Start};
use hyper::Method;
use serde_json::{Value, json};

async fn broker_and_api() -> (EmbeddedBroker, Api) {
    let broker = embedded(EmbeddedConfig::default()).await.unwrap();
    let token = broker.admin_token().to_owned();
    let api = Api {
        address: broker.admin_addr(),
        ca_pem: broker.ca_pem().to_vec(),
        token,
    };
    (broker, api)
}

async fn put(api: &Api, name: &str, body: Value) -> (u16, Value) {
    api.call(Method::PUT, &format!("/api/v1/streams/{name}"), Some(body))
        .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_answered_without_the_token() {
    let (broker, api) = broker_and_api().await;
    let stranger = Api {
        token: "not-the-token-at-all".into(),
        ..api
    };
    for path in [
        "/api/v1/broker",
        "/api/v1/streams",
        "/api/v1/streams/x",
        "/nothing",
    ] {
        let (status, response) = stranger.call(Method::GET, path, None).await;
        assert_eq!(
            (status, &response["code"]),
            (401, &json!("Unauthenticated")),
            "{path}"
        );
    }
    let (status, _) = put(&stranger, "orders", json!({"owner": "a"})).await;
    assert_eq!(status, 401);
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_broker_reports_its_identity_and_its_buffers() {
    let (broker, api) = broker_and_api().await;
    let (status, response) = api.call(Method::GET, "/api/v1/broker", None).await;
    assert_eq!(status, 200);
    assert_eq!(response["udpBuffers"]["receive"]["askedBytes"], 8 << 20);
    assert!(response["udpBuffers"]["send"]["grantedBytes"].as_u64().unwrap() > 0);
    assert_eq!(response["version"], env!("CARGO_PKG_VERSION"));
    let identity = std::fs::read_to_string(broker.data_dir().join("identity.json")).unwrap();
    let identity: Value = serde_json::from_str(&identity).unwrap();
    assert_eq!(response["clusterId"], identity["clusterId"]);
    assert_eq!(response["brokerId"], identity["brokerId"]);
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_is_created_changed_listed_and_deleted_by_its_owner() {
    let (broker, api) = broker_and_api().await;
    let spec = json!({"class": "memory", "shards": 2, "ringBytes": 1 << 20, "slowSubscriber": {"windowBytes": 65536}});
    let (status, created) = put(&api, "orders", json!({"owner": "a", "spec": spec})).await;
    assert_eq!(status, 201, "{created}");
    let version = created["catalogueVersion"].as_u64().unwrap();
    assert_eq!(created["stream"]["owner"], "a");
    assert_eq!(created["stream"]["spec"]["slowSubscriber"]["policy"], "drop_new");
    assert!(created["stream"]["createdAt"].as_str().unwrap().ends_with('Z'));

    let (status, same) = put(
        &api,
        "orders",
        json!({"owner": "a", "spec": spec, "catalogueVersion": version}),
    )
    .await;
    assert_eq!((status, &same), (200, &created), "the same again changes nothing");

    let mut larger = spec.clone();
    larger["ringBytes"] = json!(2 << 20);
    let (status, changed) = put(&api, "orders", json!({"owner": "a", "spec": larger})).await;
    assert_eq!(
        (status, changed["catalogueVersion"].as_u64()),
        (200, Some(version + 1))
    );
    assert_eq!(changed["stream"]["incarnation"], created["stream"]["incarnation"]);

    let (_, list) = api.call(Method::GET, "/api/v1/streams", None).await;
    assert_eq!(list["streams"], json!([changed["stream"]]));
    let (_, one) = api.call(Method::GET, "/api/v1/streams/orders", None).await;
    assert_eq!(one, changed);

    let (status, _) = api
        .call(Method::DELETE, "/api/v1/streams/orders?owner=a", None)
        .await;
    assert_eq!(status, 200);
    let (status, gone) = api.call(Method::GET, "/api/v1/streams/orders", None).await;
    assert_eq!((status, &gone["code"]), (404, &json!("NotFound")));
    let (status, _) = api
        .call(Method::DELETE, "/api/v1/streams/orders?owner=a", None)
        .await;
    assert_eq!(status, 404);
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_a_revision_only_a_change_of_the_same_stream_conflicts() {
    let (broker, api) = broker_and_api().await;
    let (_, other) = put(&api, "other", json!({"owner": "a"})).await;
    put(&api, "third", json!({"owner": "a"})).await;
    let stale = |overload| json!({"owner": "a", "catalogueVersion": other["catalogueVersion"], "spec": {"overload": overload}});
    let (status, created) = put(&api, "orders?revision=none", stale("pace")).await;
    assert_eq!(status, 201, "{created}");
    let as_created = format!("orders?revision={}", created["revision"].as_str().unwrap());
    for (path, body, expected) in [
        ("orders?revision=none", stale("shed"), 409),
        (&as_created, json!({"owner": "a"}), 422),
        (&as_created, stale("shed"), 200),
        (&as_created, stale("pace"), 409),
    ] {
        let (status, response) = put(&api, path, body).await;
        assert_eq!(status, expected, "{path}: {response}");
    }
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_owner_and_an_old_version_are_refused() {
    let (broker, api) = broker_and_api().await;
    let (_, created) = put(&api, "orders", json!({"owner": "FelixStream/a/orders"})).await;
    let version = created["catalogueVersion"].as_u64().unwrap();

    let (status, response) = put(&api, "orders", json!({"owner": "FelixStream/b/orders"})).await;
    assert_eq!((status, &response["code"]), (409, &json!("OwnedByAnother")));
    assert_eq!(
        (&response["owner"], &response["retry"]),
        (&json!("FelixStream/a/orders"), &json!("do-not-retry"))
    );
    let (status, response) = api
        .call(Method::DELETE, "/api/v1/streams/orders?owner=b", None)
        .await;
    assert_eq!((status, &response["code"]), (409, &json!("OwnedByAnother")));

    let stale = json!({"owner": "FelixStream/a/orders", "catalogueVersion": version - 1});
    let (status, response) = put(&api, "orders", stale).await;
    assert_eq!((status, &response["code"]), (409, &json!("VersionConflict")));
    assert_eq!(
        (&response["catalogueVersion"], &response["retry"]),
        (&json!(version), &json!("retry"))
    );

    let owner = "owner=FelixStream/a/orders";
    let (status, released) = api
        .call(
            Method::DELETE,
            &format!("/api/v1/streams/orders/owner?{owner}"),
            None,
        )
        .await;
    assert_eq!((status, &released["stream"]["owner"]), (200, &Value::Null));
    let (status, adopted) = put(&api, "orders", json!({"owner": "FelixStream/b/orders"})).await;
    assert_eq!(
        (status, &adopted["stream"]["owner"]),
        (200, &json!("FelixStream/b/orders"))
    );
    assert_eq!(
        adopted["stream"]["incarnation"], created["stream"]["incarnation"],
        "it is the same stream"
    );
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bad_requests_name_the_field() {
    let (broker, api) = broker_and_api().await;
    for (name, body, field) in [
        ("__kafka_groups", json!({"owner": "a"}), "name"),
        ("orders", json!({"owner": ""}), "owner"),
        (
            "orders",
            json!({"owner": "a", "spec": {"shards": 257}}),
            "spec.shards",
        ),
        (
            "orders",
            json!({"owner": "a", "spec": {"ringBytes": 1}}),
            "spec.ringBytes",
        ),
        (
            "orders",
            json!({"owner": "a", "spec": {"slowSubscriber": {"policy": "block"}}}),
            "spec.slowSubscriber.policy",
        ),
        ("orders", json!({"owner": "a", "spec": {"class": "tape"}}), "body"),
        ("orders", json!({"owner": "a", "specs": {}}), "body"),
        ("orders", json!([]), "body"),
    ] {
        let (status, response) = put(&api, name, body).await;
        assert_eq!(
            (status, &response["code"], &response["field"]),
            (422, &json!("Invalid"), &json!(field)),
            "{response}"
        );
        assert_eq!(response["retry"], "do-not-retry");
    }
    let (_, created) = put(&api, "orders", json!({"owner": "a", "spec": {"class": "memory"}})).await;
    let (status, response) = put(&api, "orders", json!({"owner": "a", "spec": {"shards": 2}})).await;
    assert_eq!(
        (status, &response["code"], &response["field"]),
        (409, &json!("Immutable"), &json!("spec.shards"))
    );
    let (status, response) = api
        .call_raw(Method::PUT, "/api/v1/streams/x", b"{".to_vec())
        .await;
    assert_eq!((status, &response["code"]), (422, &json!("Invalid")));
    let (status, _) = api
        .call_raw(Method::PUT, "/api/v1/streams/x", vec![b' '; 100_000])
        .await;
    assert_eq!(status, 422);
    let (status, response) = api.call(Method::DELETE, "/api/v1/streams/orders", None).await;
    assert_eq!((status, &response["field"]), (422, &json!("query")));
    let (status, _) = api.call(Method::POST, "/api/v1/broker", None).await;
    assert_eq!(status, 405);
    let (_, now) = api.call(Method::GET, "/api/v1/streams/orders", None).await;
    assert_eq!(
        now["catalogueVersion"], created["catalogueVersion"],
        "no refusal changed anything"
    );
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_body_may_be_a_file_saved_on_windows() {
    let (broker, api) = broker_and_api().await;
    let body = "\u{feff}{\r\n\r\n\"owner\": \"a\"\r\n}\r\n\r\n";
    let (status, response) = api
        .call_raw(Method::PUT, "/api/v1/streams/orders", body.into())
        .await;
    assert_eq!(status, 201, "{response}");
    broker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_keeps_its_codec_unless_the_request_names_one() {
    let (broker, api) = broker_and_api().await;
    let body = |mut spec: Value| {
        spec["class"] = json!("durable");
        json!({"owner": "a", "spec": spec})
    };
    for (spec, codec) in [
        (json!({}), json!(null)),
        (json!({"compression": "lz4"}), json!("lz4")),
        (json!({"overload": "shed"}), json!("lz4")),
        (json!({"compression": null}), json!("lz4")),
        (json!({"compression": "none"}), json!(null)),
        (json!({"compression": "zstd"}), json!("zstd")),
    ] {
        let (status, response) = put(&api, "orders", body(spec)).await;
        assert!(status < 300, "{response}");
        assert_eq!(response["stream"]["spec"]["compression"], codec);
    }
    let (_, response) = put(&api, "orders", body(json!({"compaction": {}}))).await;
    assert_eq!(response["code"], "Immutable", "{response}");
    broker.shutdown().await;
}

#[tokio::test]
async fn a_stream_keeps_its_class_and_a_longer_age_unless_the_request_names_them() {
    const YEAR: u64 = 365 * 86_400;
    let (broker, api) = broker_and_api().await;
    for (name, spec, class, age) in [
        (
            "ledger",
            json!({"retention": {"ageSeconds": YEAR}}),
            "durable",
            Some(YEAR),
        ),
        (
            "ledger",
            json!({"class": null, "ringBytes": 1 << 25}),
            "durable",
            Some(YEAR),
        ),
        (
            "ledger",
            json!({"retention": {"ageSeconds": 60}}),
            "durable",
            Some(60),
        ),
        ("ledger", json!({}), "durable", None),
        ("prices", json!({"class": "memory"}), "memory", None),
        ("prices", json!({"overload": "shed"}), "memory", None),
    ] {
        let (_, response) = put(&api, name, json!({"owner": "a", "spec": spec})).await;
        let stored = &response["stream"]["spec"];
        assert_eq!(stored["class"], class, "{response}");
        assert_eq!(stored["retention"]["ageSeconds"].as_u64(), age, "{response}");
    }
    broker.shutdown().await;
}

#[tokio::test]
async fn a_stream_without_a_class_keeps_its_records_through_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let config = EmbeddedConfig {
        data_dir: Some(directory.path().to_owned()),
        ..EmbeddedConfig::default()
    };
    let broker = embedded(config.clone()).await.unwrap();
    broker
        .create_stream("by-rust", StreamSpec::default())
        .await
        .unwrap();
    let api = crate::authentication::setup::api(&broker);
    assert_eq!(put(&api, "by-api", json!({"owner": "a"})).await.0, 201);
    let client = client_of(&broker).await;
    for name in ["by-rust", "by-api"] {
        let publisher = within(client.publisher(name).open()).await.unwrap();
        let ack = within(publisher.send(Record::new("paid"))).await.unwrap();
        within(ack).await.unwrap();
    }
    client.close().await;
    broker.shutdown().await;

    let broker = embedded(config).await.unwrap();
    let client = client_of(&broker).await;
    for name in ["by-rust", "by-api"] {
        let stored = client.subscribe(name).start(Start::Earliest).open();
        let first = within(within(stored).await.unwrap().next()).await.unwrap();
        assert!(matches!(first, Some(Delivery::Record(record)) if record.value == "paid"));
    }
    broker.shutdown().await;
}
