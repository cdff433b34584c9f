//! Each broker says what the fullest one has free, so that a benchmark harms none.

use hyper::Method;
use serde_json::json;

use super::test_cluster::{TestCluster, until};
use crate::support::{STREAM, publish};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_broker_reports_the_room_of_the_fullest_and_none_without_a_peer() {
    let mut cluster = TestCluster::new().with_three_brokers().await;
    cluster.put_stream(0, STREAM, json!({ "class": "memory" })).await;
    let ring_bytes = async |number| {
        let (_, room) = cluster.change(number, Method::GET, "room", None).await;
        room["ringBytes"].as_u64().unwrap()
    };
    let empty = ring_bytes(0).await;
    publish(&cluster[0].client().await, 0..40, 100_000).await;
    for number in 0..3 {
        assert!(ring_bytes(number).await < empty - 3_000_000, "{number}");
    }

    cluster.kill(2).await;
    let names_it = |(status, refusal): &(u16, serde_json::Value)| {
        *status == 503
            && refusal["message"]
                .to_string()
                .contains("does not say what it has free")
    };
    until(async || cluster.call(0, Method::GET, "room").await, names_it).await;
}
