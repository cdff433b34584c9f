//! Single records and JSON lines.

use felix_broker::settings::Bytes;
use futures::future::join_all;
use serde_json::json;
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::TcpStream,
};

use super::{PUBLISH, RECORDS, broker, broker_of, connect, fields};
use crate::{
    authentication::setup::{get, put, put_stream},
    support::{
        http_client::{LINES, key_of_shard},
        until_metric, within,
    },
};

const THROTTLED: &str = "felix_publish_throttled_total{stream=\"orders\"}";

fn lines_of_1000_bytes(count: usize) -> String {
    format!("{{\"value\":\"{}\"}}\n", "x".repeat(1000)).repeat(count)
}

#[tokio::test]
async fn a_record_keeps_its_bytes_key_headers_time_and_id() {
    let (_broker, mut http) = broker(json!({"class": "durable", "deduplicationWindow": 1000})).await;
    let line = format!("{PUBLISH}?key=%ff&header=Waiter=a=b&deliver_at=2020-01-01T02:00:00+02:00");
    for (id, duplicate) in [("\"order-17\"", false), ("order-17", true)] {
        let receipt = http.send(&line, &[("idempotency-key", id)], b"\0\xfe").await.ok();
        assert_eq!(receipt, json!({"shard": 0, "offset": 0, "duplicate": duplicate}));
    }
    let page = http.get(RECORDS).await.ok();
    assert_eq!(fields(&page, "valueBase64"), json!(["AP4="]));
    let record = &page["records"][0];
    assert_eq!(record["keyBase64"], "/w==");
    assert_eq!(record["deliverAt"], "2020-01-01T00:00:00Z");
    assert_eq!(record["headers"][1], json!({"name": "Waiter", "value": "a=b"}));
}

#[tokio::test]
async fn lines_are_taken_as_people_save_them_and_a_bad_one_stores_none() {
    let (_broker, mut http) = broker(json!({"class": "durable", "compaction": {}})).await;
    let good = "\u{feff}{\"key\":\"a\",\"value\":{\"n\": 1}}\r\n\r\n{\"key\":\"b\",\"deletes\":true}";
    let too_large = format!("{{\"key\":\"c\",\"value\":\"{}\"}}", "x".repeat(1 << 20));
    for (bad, problem) in [
        ("{\"beers\":2}", "400 BadRequest"),
        ("{\"gap\":{}}", "400 BadRequest"),
        ("{\"value\":1}", "400 KeyRequired"),
        ("{\"key\":1,\"value\":1,\"id\":1}", "409 IdsNotAllowed"),
        (&too_large, "413 RecordTooLarge"),
    ] {
        let reply = http.send(PUBLISH, &[LINES], format!("{good}\n{bad}\n")).await;
        assert_eq!(reply.problem(), problem);
        assert_eq!(reply.json()["outcome"], "not-stored");
        assert!(
            reply.json()["detail"].as_str().unwrap().starts_with("line 4: "),
            "{reply:?}"
        );
    }
    let stored = http.send(PUBLISH, &[LINES], good).await.ok();
    assert_eq!(stored["receipts"][1]["offset"], 1);
    assert_eq!(
        fields(&http.get(RECORDS).await.ok(), "value"),
        json!(["{\"n\": 1}", null])
    );
}

#[tokio::test]
async fn a_refused_record_takes_no_other_request_with_it() {
    let (broker, _) = broker(json!({"class": "durable", "compaction": {}})).await;
    let publish = async |number: u32| {
        let query = if number.is_multiple_of(2) { "?key=a" } else { "" };
        let mut http = connect(&broker).await;
        http.send(&format!("{PUBLISH}{query}"), &[], "x").await.status
    };
    assert_eq!(join_all((0..40).map(publish)).await, [200, 400].repeat(20));
}

#[tokio::test]
async fn what_exceeds_a_limit_or_would_be_ignored_is_refused() {
    let broker = broker_of(json!({}), |settings| settings.max_record_bytes = Bytes(1000)).await;
    let many = "{\"value\":1}\n".repeat(10_001);
    for (line, header, body, problem) in [
        (PUBLISH, ("a", "b"), "x".repeat(1001), "413 RecordTooLarge"),
        (PUBLISH, LINES, many, "413 BodyTooLarge"),
        (PUBLISH, ("if-none-match", "*"), String::new(), "400 BadRequest"),
        (
            PUBLISH,
            ("content-encoding", "gzip"),
            String::new(),
            "415 UnsupportedEncoding",
        ),
        (
            "POST /streams/orders/records?kye=a",
            ("a", "b"),
            String::new(),
            "400 BadRequest",
        ),
        (
            "POST /streams/other/records",
            ("a", "b"),
            String::new(),
            "404 UnknownStream",
        ),
        (
            "PUT /streams/orders/records",
            ("a", "b"),
            String::new(),
            "405 MethodNotAllowed",
        ),
    ] {
        let reply = connect(&broker).await.send(line, &[header], body).await;
        assert_eq!(reply.problem(), problem);
        assert_eq!(reply.json()["outcome"], "not-stored");
    }
    let mut http = connect(&broker).await;
    assert_eq!(http.get(RECORDS).await.ok()["records"], json!([]));
    let long = "x".repeat(64 << 10);
    assert_eq!(http.send(PUBLISH, &[("a", &long)], "").await.status, 431);
}

#[tokio::test]
async fn a_shard_at_its_rate_limit_paces_its_uploader_and_leaves_the_others_alone() {
    let (broker, mut http) = broker(json!({"shards": 2, "publishBytesPerSecond": 65536})).await;
    let [hot, idle] = [0, 1].map(key_of_shard);
    let line = format!("{{\"key\":\"{hot}\",\"value\":\"{}\"}}\n", "x".repeat(1000));
    let mut uploader = connect(&broker).await;
    let beside = async {
        until_metric(&broker, THROTTLED, |times| times > 0).await;
        http.send(&format!("{PUBLISH}?key={idle}"), &[], [0; 5000]).await
    };
    let (uploaded, beside) = tokio::join!(uploader.send(PUBLISH, &[LINES], line.repeat(200)), beside);
    assert_eq!(uploaded.ok()["receipts"][199]["offset"], 199);
    beside.ok();
}

#[tokio::test]
async fn ids_are_taken_as_soon_as_the_stream_has_a_window() {
    let (broker, mut http) = broker(json!({"class": "durable"})).await;
    let id = [("idempotency-key", "17")];
    http.send(PUBLISH, &[], "").await.ok();
    assert_eq!(http.send(PUBLISH, &id, "").await.problem(), "409 IdsNotAllowed");
    put_stream(&broker, json!({"class": "durable", "deduplicationWindow": 1000})).await;
    http.send(PUBLISH, &id, "").await.ok();
}

#[tokio::test]
async fn a_write_that_was_authorized_for_a_deleted_stream_does_not_reach_the_next_one() {
    let (broker, mut http) = broker(json!({})).await;
    let mut slow = BufReader::new(TcpStream::connect(broker.http_addr().unwrap()).await.unwrap());
    let head = format!("{PUBLISH} HTTP/1.1\r\ncontent-length: 1\r\nexpect: 100-continue\r\n\r\n");
    slow.write_all(head.as_bytes()).await.unwrap();
    // The broker asks for the body once it has authorized the request.
    let mut response = String::new();
    within(slow.read_line(&mut response)).await.unwrap();
    broker.delete_stream("orders").await.unwrap();
    put_stream(&broker, json!({})).await;
    slow.write_all(b"x").await.unwrap();
    for _ in 0..2 {
        within(slow.read_line(&mut response)).await.unwrap();
    }
    assert!(response.ends_with("503 Service Unavailable\r\n"), "{response}");
    assert_eq!(http.get(RECORDS).await.ok()["records"], json!([]));
}

#[tokio::test]
async fn records_that_wait_in_the_publisher_do_not_reach_the_next_stream() {
    let (broker, mut http) = broker(json!({"class": "durable", "publishBytesPerSecond": 4096})).await;
    let mut uploader = connect(&broker).await;
    let recreate = async {
        until_metric(&broker, THROTTLED, |times| times > 0).await;
        broker.delete_stream("orders").await.unwrap();
        put_stream(&broker, json!({"class": "durable"})).await;
    };
    let (uploaded, ()) = tokio::join!(
        uploader.send(PUBLISH, &[LINES], lines_of_1000_bytes(100)),
        recreate
    );
    assert_ne!(uploaded.status, 200);
    assert_eq!(http.send(PUBLISH, &[], "new").await.ok()["offset"], 0);
}

#[tokio::test]
async fn records_that_wait_while_a_memory_stream_grows_are_reported_and_the_next_write_is_stored() {
    let (broker, mut http) = broker(json!({"class": "memory", "publishBytesPerSecond": 4096})).await;
    let mut uploader = connect(&broker).await;
    let grow = async {
        until_metric(&broker, THROTTLED, |times| times > 0).await;
        let owner = get(&broker, "streams/orders").await["stream"]["owner"].take();
        let body = json!({"owner": owner, "spec": {"class": "memory", "shards": 2}});
        assert_eq!(
            put(&broker, "streams/orders?discardRecords=true", body).await.0,
            200
        );
    };
    let (uploaded, ()) = tokio::join!(uploader.send(PUBLISH, &[LINES], lines_of_1000_bytes(100)), grow);
    let problem = uploaded.json();
    assert_eq!(problem["code"], "StreamEnded", "{problem}");
    assert_eq!(problem["lines"]["notStored"][0]["to"], 100, "{problem}");
    assert_eq!(http.send(PUBLISH, &[], "new").await.ok()["offset"], 0);
}

#[tokio::test]
async fn slow_test_lines_that_a_rate_limit_holds_back_get_a_response_in_time() {
    let (_broker, mut http) = broker(json!({"publishBytesPerSecond": 16384})).await;
    // At that rate, they would take a minute and a half.
    let lines = lines_of_1000_bytes(1500);
    let problem = http.send(PUBLISH, &[LINES], lines).await.json();
    assert_eq!(problem["outcome"], "partial", "{problem}");
    assert_eq!(problem["lines"]["unknown"], json!([]));
    let first_unsent = problem["lines"]["notStored"][0]["from"].as_u64().unwrap();
    assert_eq!(problem["lines"]["notStored"][0]["to"], 1500);
    assert_eq!(http.send(PUBLISH, &[], "").await.ok()["offset"], first_unsent - 1);
}

#[tokio::test]
async fn a_stream_that_is_created_again_gets_the_next_record() {
    let (broker, mut http) = broker(json!({})).await;
    http.send(PUBLISH, &[], "old").await.ok();
    broker.delete_stream("orders").await.unwrap();
    put_stream(&broker, json!({"shards": 3})).await;
    assert_eq!(http.send(PUBLISH, &[], "new").await.ok()["offset"], 0);
}
